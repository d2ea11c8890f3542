//! The trait that joins the three parts of the storage interface, and the buffer type that storage shares with the
//! broker.

use super::dirs::DirStorage;
use super::log::LogStorage;
use super::repair::RepairStorage;
use std::ops::{Deref, Range};

/// The storage of one shard. No method has a default, so an implementation cannot omit one by accident.
///
/// The broker calls `Storage<Direct>`, which the node's store implements itself. `Route` has one other value, which
/// serves only programs written for release 0.3's `Store` trait.
pub trait Storage<Route = Direct>: LogStorage<Route> + RepairStorage<Route> + DirStorage<Route> {}

impl<Route, T: LogStorage<Route> + RepairStorage<Route> + DirStorage<Route>> Storage<Route> for T {}

/// Marks the implementation of [`Storage`] that the broker calls.
#[derive(Debug)]
pub enum Direct {}

/// An immutable, reference-counted byte buffer: a received request, or batches of a log. Cloning copies no bytes.
pub trait Chunk: Clone + Deref<Target = [u8]> + Send + std::fmt::Debug + 'static {
    /// A part of these bytes that shares their memory.
    fn slice(&self, range: Range<usize>) -> Self;

    /// Wraps `bytes`, without copying if possible.
    fn from_vec(bytes: Vec<u8>) -> Self;
}
