//! Appends of `ringlog mirror`: batches of another cluster, which keep their offsets, gaps, timestamps and markers. They are believed as
//! a follower believes its leader, so they need CLUSTER_ACTION.
//!
//! A request says where the log has to end. So none is taken twice or behind one that was lost, however many mirrors run.

use crate::io::Now;
use crate::partition::produce::validate::failure;
use crate::partition::produce::{Outcome, storage_failure};
use crate::partition::replica::Partition;
use crate::partition::request::{ProduceError, ProduceParams, ProduceResult, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{AppendRefused, Chunk, Storage, VerbatimRefused};
use protocol::ErrorCode;
use protocol::batch::{BatchView, NO_TIMESTAMP, ProducerBatch};

/// No mirrored batch begins above this, which leaves producers room behind it.
const OFFSET_MAX: i64 = 1 << 62;

impl<S: Storage> Partitions<S> {
    /// Appends to a log that takes appends. Where memory runs out, `ask` keeps what is left.
    pub(in crate::partition) fn try_mirror(
        &mut self,
        now: Now,
        ticket: ReplyTo,
        key: PartitionKey,
        ask: &mut ProduceParams<S::Chunk>,
    ) -> Result<Outcome, ProduceError> {
        let Some(partition) = self.by_key.get_mut(&key) else { return Ok(Outcome::Settled) };
        if partition.is_replicated {
            self.unsent.insert(key);
        }
        let (base_offset, log_start) = (partition.offsets.end, partition.offsets.start);
        let outcome = append(&mut self.store, partition, ask, now)?;
        if let Outcome::Settled = outcome {
            let produced = ProduceResult { base_offset, append_time_ms: NO_TIMESTAMP, log_start };
            partition.acknowledge(ticket, ask.acks, partition.offsets.end, produced, &mut self.acknowledged);
        }
        Ok(outcome)
    }
}

fn append<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    ask: &mut ProduceParams<S::Chunk>,
    now: Now,
) -> Result<Outcome, ProduceError> {
    let refuse = |code, why: &str| Err(failure(code, why.to_owned()));
    match ask.mirror_end_offset {
        None => {
            return refuse(
                ErrorCode::PolicyViolation,
                "this topic mirrors another, and is read-only until `ringlog mirror cutover`",
            );
        }
        Some(_) if !partition.rules.is_mirrored => {
            return refuse(ErrorCode::PolicyViolation, "this topic is not a mirror, or has been cut over");
        }
        Some(at) if at != partition.offsets.end => {
            return refuse(
                ErrorCode::OffsetOutOfRange,
                &format!("the copy ends at offset {}, not {at}", partition.offsets.end),
            );
        }
        Some(_) => {}
    }
    let mut rest = &ask.records[..];
    while !rest.is_empty() {
        let (batch, after) =
            BatchView::parse(rest).map_err(|error| failure(ErrorCode::CorruptMessage, error.to_string()))?;
        if batch.leader_epoch() != partition.leader_epoch {
            return refuse(ErrorCode::FencedLeaderEpoch, "the batch is for another epoch of this leader");
        } else if batch.base_offset() > OFFSET_MAX {
            return refuse(ErrorCode::CorruptMessage, &format!("no log reaches offset {}", batch.base_offset()));
        }
        match store.append_as_follower(partition.log, &batch) {
            Ok(()) => {}
            Err(VerbatimRefused::Log(AppendRefused::Busy)) => {
                let left = ask.records.len() - rest.len()..ask.records.len();
                (ask.records, ask.mirror_end_offset) = (ask.records.slice(left), Some(partition.offsets.end));
                return Ok(Outcome::Busy);
            }
            Err(VerbatimRefused::Log(refused)) => return Err(storage_failure(refused)),
            Err(VerbatimRefused::Batch(why)) => return refuse(ErrorCode::CorruptMessage, &why),
        }
        partition.offsets.end = batch.next_offset();
        if let Some(noted) = ProducerBatch::of(&batch) {
            partition.producers.learn(&noted, now.wall_ms);
            partition.count_for_snapshot(batch.size_bytes());
        }
        rest = after;
    }
    Ok(Outcome::Settled)
}
