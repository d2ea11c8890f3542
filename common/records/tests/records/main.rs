//! Record batches, legacy message sets and compression. Requests and responses are tested in `protocol`.
#![allow(clippy::unwrap_used, reason = "helpers of tests may panic as tests do")]

mod batch_compacted;
mod batch_damage;
mod batch_for_consumers;
mod batch_golden;
mod batch_oracle;
mod batch_produce;
mod batch_support;
mod batch_thin;
mod compress_hostile;
mod compress_round_trip;
mod message_set;
