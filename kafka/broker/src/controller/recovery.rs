//! The records of a forced recovery. `ringlog cluster recover` appends them to the metadata log of the surviving
//! controller (the *survivor*), or to a newer log that replaces it.
//!
//! Even the newest log may be older than the brokers' partition logs, by any amount. So no epoch or id that the lost
//! voters may have issued since is issued again, and no ISR is trusted if the surviving logs can be compared instead.

use crate::config::Values;
use crate::io::Now;
use crate::metadata::batches::{Batches, NO_TIMESTAMP};
use crate::metadata::image::was_in_sync;
use crate::metadata::record::{self, Record};
use crate::metadata::recovery::{LEADER_EPOCH_GAP, Recovery};
use crate::metadata::region::{first_epoch, generation_of};
use crate::metadata::replay::Replay;
use crate::metadata::{MetadataImage, PartitionImage, snapshot};
use crate::settings::{BrokerSettings, ClusterSettings};
use protocol::batch::{BatchView, Limits};
use protocol::messages::{AbortTransactionRecord, BrokerRegistrationChangeRecord};
use protocol::metadata_record::MetadataRecord;
use raft::limits::SNAPSHOT_OFFSET_MAX;
use raft::{DiskOp, OffsetAndEpoch, Quorum, QuorumState};
use std::error::Error;
use std::sync::Arc;

/// The producer ids that the surviving log may have missed: a hundred per second for a year, in whole blocks.
const PRODUCER_ID_GAP: i64 = 4_000_000 * super::limits::PRODUCER_IDS_PER_BLOCK;
/// The offsets that a replaced log skips. Its end is then beyond every other node's, so that each node fetches its
/// snapshot, whatever that node has committed.
const OFFSET_GAP: i64 = 1_000_000;
/// The records per batch, which keeps a batch far below the quorum's size limit.
const BATCH_RECORDS: usize = 1_000;

/// The empty image into which a stopped controller's log is replayed. It has cluster settings, because the image of a
/// standalone broker would hide the other brokers.
pub fn empty_image() -> MetadataImage {
    let cluster = Some(ClusterSettings::new(&Values::new()));
    MetadataImage::new(Arc::new(BrokerSettings { cluster, ..BrokerSettings::default() }))
}

/// Whether `batch` is the last of [`batches`].
pub fn is_last(batch: &BatchView<'_>) -> bool {
    let is_producer_ids = |value: &[u8]| matches!(MetadataRecord::decode(value), Ok(MetadataRecord::ProducerIds(_)));
    let Ok(records) = batch.records(&Limits::default()) else { return false };
    !batch.is_control() && records.iter().flatten().last().and_then(|last| last.value).is_some_and(is_producer_ids)
}

/// The batches for a log that `replay` has read up to `end`, after the nodes `lost` have lost their disks.
pub fn batches(replay: &Replay, lost: &[i32], end: OffsetAndEpoch) -> Vec<u8> {
    encode(replay, lost, None, end)
}

/// Like [`batches`], for a recovery that looks for newer metadata and that the operator has to finish.
pub(crate) fn unfinished_batches(replay: &Replay, recovery: &Recovery, end: OffsetAndEpoch) -> Vec<u8> {
    let recovery = Recovery { last_epoch: end.epoch, ..recovery.clone() };
    encode(replay, &Vec::from_iter(recovery.lost.iter().copied()), Some(recovery.record()), end)
}

/// Whether a forced recovery made `me` the only voter, and it has not been elected since.
pub(crate) fn awaits_first_election_after_recovery(image: &MetadataImage, me: i32) -> bool {
    image.recovery().is_some_and(|it| it.last_epoch == image.quorum().epoch)
        && matches!(image.quorum().voters()[..], [(id, _)] if id == me)
}

/// Repeats `recovery` on the `snapshot` of a log that ends at `newer`, and replaces the survivor's log by the result, in one step.
/// Returns the new metadata, or `None` if the log cannot be replaced right now.
pub(crate) fn adopt(
    snapshot: &[u8],
    newer: OffsetAndEpoch,
    (own, recovery): (&MetadataImage, &Recovery),
    quorum: &mut Quorum,
    now: Now,
) -> Result<Option<(MetadataImage, Recovery)>, Box<dyn Error>> {
    let offset = newer.offset.max(quorum.log_end().offset).min(SNAPSHOT_OFFSET_MAX) + OFFSET_GAP;
    let mut replay = Replay::new(empty_image());
    replay.restore(offset, snapshot)?;
    replay.check_no_unknown_records()?;

    let state = QuorumState { epoch: quorum.leader().epoch, ..QuorumState::default() };
    let start = OffsetAndEpoch { epoch: newer.epoch, offset };
    let ([_, append, _], end) = raft::force_voters(&state, start, quorum.voters(), now.wall_ms);
    let DiskOp::Append(mut batches) = append else { unreachable!("the voters are appended") };
    let recovery = Recovery { included: newer, last_epoch: end.epoch, ..recovery.clone() };
    batches.extend(unfinished_batches(&replay, &recovery, end));
    replay.batches(&batches)?;
    let end = OffsetAndEpoch { offset: replay.next_offset(), ..end };
    replay.batches(&catch_up(replay.image(), own, end))?;

    let image = replay.finish()?;
    let id = OffsetAndEpoch { epoch: end.epoch, offset: image.end_offset() };
    let now = raft::Now { mono_ms: now.mono_ms, wall_ms: now.wall_ms };
    let bytes = snapshot::encode_with_origin(&image, snapshot::origin(snapshot));
    Ok(quorum.replace_log(now, id, bytes)?.then_some((image, recovery)))
}

/// The batches that raise leader epochs and the next producer id to their values in `own`, the survivor's metadata. The
/// survivor may have issued those values after an earlier recovery.
fn catch_up(image: &MetadataImage, own: &MetadataImage, end: OffsetAndEpoch) -> Vec<u8> {
    let raised = image.partitions().filter_map(|new| {
        let leader_epoch = own.topic_by_id(new.topic_id)?.partition(new.partition_id)?.leader_epoch;
        (leader_epoch > new.leader_epoch).then(|| Record::Partition(PartitionImage { leader_epoch, ..new.clone() }))
    });
    let mut records: Vec<Record> = raised.collect();
    if own.next_producer_id() > image.next_producer_id() {
        records.push(record::producer_ids(own.next_producer_id()));
    }

    let mut out = Batches::new(end.offset, end.epoch, NO_TIMESTAMP);
    for records in records.chunks(BATCH_RECORDS) {
        out.data(records.iter().cloned(), image.metadata_version());
    }
    out.bytes
}

fn encode(replay: &Replay, lost: &[i32], unfinished: Option<Record>, end: OffsetAndEpoch) -> Vec<u8> {
    let image = replay.image();
    // The next controller would abort these records together with an open transaction.
    let mut records = Vec::from_iter(replay.is_in_transaction().then(|| AbortTransactionRecord::default().into()));

    // The first election would otherwise choose a lost broker again, and its partitions would then wait for its log directories.
    for &broker_id in lost.iter().filter(|id| image.has_elr() && image.is_unfenced(**id)) {
        let broker_epoch = image.broker_epoch(broker_id);
        records
            .push(BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced: 1, ..Default::default() }.into());
    }

    // Leader epochs skip those that the lost voters may have issued, but stay within the range of epochs that belongs
    // to the current primary region.
    for old in image.partitions() {
        let last_epoch = first_epoch(generation_of(old.leader_epoch) + 1).wrapping_sub(1);
        let leader_epoch =
            old.leader_epoch.saturating_add(LEADER_EPOCH_GAP).min(last_epoch - LEADER_EPOCH_GAP).max(old.leader_epoch);
        let mut new =
            PartitionImage { leader_epoch, partition_epoch: old.partition_epoch.saturating_add(1), ..old.clone() };
        let survivors = awaited(image, old, lost);
        if !survivors.is_empty() {
            let eligible = survivors.iter().copied().filter(|id| was_in_sync(old, *id)).collect();
            (new.leader, new.isr) = (-1, Vec::new());
            (new.eligible_leader_replicas, new.last_known_elr) = (Some(eligible), Some(survivors));
        } else if image.has_elr() {
            // The operator has declared these replicas lost, so no election waits for them or for their log
            // directories.
            new.last_known_elr.take_if(|awaited| awaited.len() > 1);
            new.isr.retain(|id| !lost.contains(id));
            new.eligible_leader_replicas.iter_mut().for_each(|ids| ids.retain(|id| !lost.contains(id)));
            if lost.contains(&old.leader) {
                (new.leader, new.last_known_elr) = (-1, Some(vec![old.leader]));
            }
        }
        records.push(Record::Partition(new));
    }
    records.extend(unfinished);

    // This record must come last: `is_last` recognizes a complete recovery by it.
    records.push(record::producer_ids(image.next_producer_id().saturating_add(PRODUCER_ID_GAP)));

    let mut out = Batches::new(end.offset, end.epoch, NO_TIMESTAMP);
    for records in records.chunks(BATCH_RECORDS) {
        out.data(records.iter().cloned(), image.metadata_version());
    }
    out.bytes
}

/// The surviving replicas whose logs must all be [compared](super::compare) before one leads, in ascending order.
///
/// The list is empty if only one replica survives. It is also empty if no survivor was in sync: that election is
/// unclean, and waits for all replicas anyway.
pub fn awaited(image: &MetadataImage, partition: &PartitionImage, lost: &[i32]) -> Vec<i32> {
    let mut survivors: Vec<i32> = partition.replicas.iter().copied().filter(|id| !lost.contains(id)).collect();
    survivors.retain(|id| image.broker(*id).is_some());
    survivors.sort_unstable();

    if image.compares_logs(partition) && survivors.len() > 1 && survivors.iter().any(|id| was_in_sync(partition, *id)) {
        survivors
    } else {
        Vec::new()
    }
}
