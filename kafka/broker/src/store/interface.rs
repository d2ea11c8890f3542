//! The trait that joins the three parts of the storage interface, and the buffer type that storage shares with the
//! broker.

use super::dirs::DirStorage;
use super::log::LogStorage;
use super::repair::RepairStorage;
use std::ops::{Deref, Range};

/// The storage of one shard. No method has a default, so an implementation cannot omit one by accident.
pub trait Storage: LogStorage + RepairStorage + DirStorage {}

impl<T: LogStorage + RepairStorage + DirStorage> Storage for T {}

/// An immutable, reference-counted byte buffer: a received request, or batches of a log. Cloning copies no bytes.
pub trait Chunk: Clone + Deref<Target = [u8]> + Send + std::fmt::Debug + 'static {
    /// A part of these bytes that shares their memory.
    fn slice(&self, range: Range<usize>) -> Self;

    /// Wraps `bytes`, without copying if possible.
    fn from_vec(bytes: Vec<u8>) -> Self;
}
