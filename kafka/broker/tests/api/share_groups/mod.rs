//! Share group membership and the share coordinator, on one shard and on three. If this breaks, an acknowledged record is delivered
//! again, a partition stays unassigned, or a deleted group leaves state behind.

#![expect(clippy::unwrap_used, reason = "the helpers of these tests, too, end the test")]

mod admin;
mod calls;
mod membership;
mod state;
