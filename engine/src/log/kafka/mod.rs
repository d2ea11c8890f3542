//! The files that Kafka keeps beside its segments, and the checksums that Ringlog adds to them.

pub(crate) mod checksum_files;
pub(crate) mod index_files;
pub(crate) mod text_files;
pub(crate) mod topic_file;
