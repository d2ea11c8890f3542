//! Record batches, legacy message sets and compression. Requests and responses are tested in `protocol`.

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
