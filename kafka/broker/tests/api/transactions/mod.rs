//! Transactions, request by request, on one shard and on three. The cases come from bugs in Kafka and compatible
//! brokers. If this breaks, a transaction is not atomic, an aborted record is read, or a consumer waits forever.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

mod ending;
mod offsets;
mod reading;
pub(crate) mod rig;
mod writing;
