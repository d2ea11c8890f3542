//! Access to files: their names, open descriptors, multi-step file operations, and the scheduling of background I/O.
//! Nothing here parses a file.

pub(crate) mod checkpoint_writer;
pub(crate) mod descriptors;
pub(crate) mod file_ops;
pub(crate) mod headroom;
pub(crate) mod names;
pub(crate) mod open_file;
pub(crate) mod scheduler;
