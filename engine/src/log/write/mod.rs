//! The write path, from an appended batch to the disk.
//!
//! 1. An append copies the batch into the log's `tail_cache`, after `space` has decided whether the segment is rolled.
//! 2. `policy` chooses, from the size of the pending batches and the log's `rate`, how they become durable.
//! 3. Large group commits go to the segment file, as its `writer` plans. Small ones go to the `journal`, which shares
//!    one flush among all logs of a log directory, and are written back to the segment later.
//! 4. The writer derives the log's durable offset from the completions.
//!
//! `new_segment` creates segment files, and `lost_file` detects one that was deleted while in use. `LogSet` calls these
//! parts and submits the I/O.

pub(crate) mod journal;
pub(crate) mod lost_file;
pub(crate) mod new_segment;
pub(crate) mod policy;
pub(crate) mod rate;
pub(crate) mod space;
pub(crate) mod stats;
pub(crate) mod tail_cache;
#[cfg(test)]
mod tail_cache_model;
pub(crate) mod writer;
