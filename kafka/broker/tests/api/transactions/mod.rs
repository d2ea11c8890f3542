//! Transactions request by request, on one shard and on three: the mistakes that Kafka and its relatives have made, and what has to
//! come out instead. If this breaks, a transaction is torn, an aborted record is read, or a reader waits for ever.

#![expect(clippy::unwrap_used, reason = "the helpers of these tests, too, end the test")]

mod ending;
mod offsets;
mod reading;
pub(crate) mod rig;
mod writing;
