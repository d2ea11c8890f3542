//! Tests of the leader: its state machine alone, and a shard that runs it against the real service.

mod machine;
mod shard;
mod store;
