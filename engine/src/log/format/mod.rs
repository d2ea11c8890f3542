//! The formats of a segment and of Ringlog's own files, and the code that verifies them. `engine/FORMAT.md` is the
//! specification.

pub(crate) mod batch_header;
pub(crate) mod check;
pub(crate) mod checkpoint;
pub(crate) mod cleaner_checkpoint;
pub(crate) mod envelope;
pub(crate) mod epochs;
pub(crate) mod filler;
pub(crate) mod gaps;
pub(crate) mod index;
pub(crate) mod journal;
pub(crate) mod scan;
pub(crate) mod versions;
