//! Share group membership and the share coordinator, on one shard and on three. If this breaks, an acknowledged record
//! is delivered again, a partition stays unassigned, or a deleted group leaves state behind.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

mod admin;
mod calls;
mod membership;
mod state;
