//! ShareFetch and ShareAcknowledge on one shard and on three. If this breaks, a queue loses a record, gives it to two
//! workers, or repeats one that was accepted.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

mod dead_letters;
mod delivery;
mod durability;
mod lost_records;
mod model;
mod queue;
mod sessions;
mod tiered;
