//! The trait that joins the three parts of the storage interface, and the buffer type that storage shares with the
//! broker.

use super::dirs::DirStorage;
use super::log::LogStorage;
use super::repair::RepairStorage;
use std::ops::{Deref, Range};

/// The storage of one shard. No method has a default, so an implementation cannot omit one by accident.
///
/// The node's store implements `Storage<Native>`. The broker calls `Storage<()>`, which `compat` provides for every
/// implementation of release 0.3's `Store`. For the node's store it forwards each call unchanged, at compile time.
///
/// This one step through `compat` cannot be removed while 0.3 is supported. That release's `Shard::broker` returns a
/// reference to the running `Broker<EngineStore>`, and code that is generic over `S: Store` must accept it. So the
/// running broker is one that works for any `Store`, and without specialization only `Store` can lead it to a native
/// storage. A wrapper type under the released name would not help, because `Shard::broker` would have none to return.
pub trait Storage<Impl = ()>: LogStorage<Impl> + RepairStorage<Impl> + DirStorage<Impl> {}

impl<Impl, T: LogStorage<Impl> + RepairStorage<Impl> + DirStorage<Impl>> Storage<Impl> for T {}

/// Marks a store's own implementation of [`Storage`], which would otherwise overlap the one that every `Store` has.
#[derive(Debug)]
pub enum Native {}

/// An immutable, reference-counted byte buffer: a received request, or batches of a log. Cloning copies no bytes.
pub trait Chunk: Clone + Deref<Target = [u8]> + Send + std::fmt::Debug + 'static {
    /// A part of these bytes that shares their memory.
    fn slice(&self, range: Range<usize>) -> Self;

    /// Wraps `bytes`, without copying if possible.
    fn from_vec(bytes: Vec<u8>) -> Self;
}
