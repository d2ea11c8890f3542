//! The read path for batches that are no longer in tail memory: `reader` serves a fetch from the segment files, with
//! `read_ahead` for sequential consumers and caches for data and indexes.

pub(crate) mod index_cache;
pub(crate) mod read_ahead;
pub(crate) mod read_cache;
pub(crate) mod reader;
pub(crate) mod suspects;
