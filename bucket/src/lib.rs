//! Connects a node to its bucket: implements [`tiering::bucket::Bucket`] for cloud stores and for a directory, and runs
//! the tiering service on threads beside the shards.
