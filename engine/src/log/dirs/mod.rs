//! Partition directories: claiming, deleting, and preserving data in `-stray` directories.

pub(crate) mod markers;
pub(crate) mod partition_dir;
pub(crate) mod recover_hints;
pub(crate) mod stray_segments;
pub(crate) mod strays;
