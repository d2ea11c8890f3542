//! The trait that joins the three parts of the storage interface, and the buffer type that storage shares with the
//! broker.

use super::dirs::DirStorage;
use super::log::LogStorage;
use super::repair::RepairStorage;
use std::ops::{Deref, Range};

/// The storage of one shard. No method has a default, so an implementation cannot omit one by accident.
///
/// The broker calls `Storage<()>`, which every implementation of release 0.3's `Store` trait has. For the node's store,
/// each such call is forwarded unchanged, at compile time, to the same method of its `Storage<Native>`.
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
