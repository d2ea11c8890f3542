//! The read path for batches that are no longer in the tail cache.
//!
//! `reader` serves a fetch from the segment files. It finds the starting position in the `index_cache`, loads extents
//! through `read_ahead` into the `read_cache`, and validates each batch with a `cursor`. A segment in which a read
//! fails is added to the `suspects`, for repair. `growth` lets the read cache use free memory.

mod cursor;
pub(crate) mod growth;
pub(crate) mod index_cache;
pub(crate) mod read_ahead;
pub(crate) mod read_cache;
pub(crate) mod reader;
pub(crate) mod segment_caches;
pub(crate) mod suspects;
