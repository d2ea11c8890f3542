//! The write path: an appended batch is held in `tail_cache`, `policy` decides how it becomes durable, and either the
//! segment's `writer` or the `journal` takes it to disk.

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
