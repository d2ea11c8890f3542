//! The invariants of a backup. If all disks were wiped at any moment, a restore would find a prefix of each log, with
//! whole transactions and the offsets that belong to them. After the faults, that prefix becomes the whole log.
//!
//! The restore is computed from the bucket alone, by the code of `ringlog restore`. It takes no virtual time.
//! `past` checks restores at earlier times, and `new_cluster` performs some restores.

mod new_cluster;
mod past;

pub(crate) use new_cluster::send_steps;

use super::ledger::{BATCHES, LEDGER_TOPIC};
use super::tiering::HEAD_START_MS;
use super::transactor::IDS;
use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use crate::plan::{Plan, pick};
use crate::scene::Scene;
use broker::PartitionKey;
use broker::internal::{BackupCut, CutFinder, History};
use broker::metadata::{INTERNAL_TOPICS, MetadataImage};
use futures_util::future::LocalBoxFuture;
use past::Timeline;
use protocol::batch::{Limits, Marker, iter_batches};
use protocol::region::revoked_from;
use protocol::{Reader, Uuid};
use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tiering::backup::Backup;
use tiering::clock::Clock;
use tiering::past::PastLog;
use tiering::request::{RemotePartition, RemoteTopic};
use tiering::restore::{BackupLog, BackupRead};
use tiering::service::Service;

pub(crate) const PASSWORD: &str = "simulated";

/// The usual pause between two restores. Each reads the whole backup.
const PAUSE_MS: u64 = 3_000;
/// The time between two entries of the timeline.
const RECORD_MS: u64 = 200;
/// Longer than the deadline of a listing that hangs, and the longest backoff after it.
const SETTLE_MS: u64 = 150_000;

/// What a new cluster would get.
pub(crate) struct Restore {
    /// The backup's directory in the bucket.
    directory: String,
    backup: Backup,
    logs: BTreeMap<PartitionKey, RestoredLog>,
    cut: BackupCut,
}

struct RestoredLog {
    source: BackupLog,
    /// Present in a restore at an earlier time.
    past: Option<PastLog>,
    topic: String,
    offsets: Range<i64>,
    batches: Vec<u8>,
}

/// When a run restores its backup into a new cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Disaster {
    Never,
    DuringFaults,
    AtEnd,
}

impl Disaster {
    fn of(plan: &Plan) -> Disaster {
        pick(
            &mut plan.rng("disaster"),
            &[Disaster::Never, Disaster::DuringFaults, Disaster::DuringFaults, Disaster::AtEnd],
        )
    }
}

/// Checks the backup and its past now and then, while the faults last.
pub(super) async fn verify_periodically(mut me: Actor) -> Checked {
    let (plan, mut timeline) = (&me.scene.plan, Timeline::default());
    let after_ms = HEAD_START_MS + plan.rng("time of the disaster").below(plan.seconds * 1_000 + 1);
    let mut disaster_at = (Disaster::of(plan) == Disaster::DuringFaults).then(|| me.now().plus_millis(after_ms));

    while !me.scene.is_ending.get() {
        for _ in 0..=me.rng.below(2 * PAUSE_MS / RECORD_MS) {
            me.sleep(RECORD_MS).await;
            timeline.record(&me.scene)?;
        }
        let Some(latest) = Restore::latest(&me.scene, &me.scene.image())? else { continue };
        latest.check(&me.scene)?;
        let past = timeline.restore_any(&me.scene, &mut me.rng)?;

        if disaster_at.take_if(|at| *at <= me.now()).is_some() {
            past.filter(|_| me.rng.coin())
                .unwrap_or(latest)
                .restore_into_new_cluster(&me.scene, new_cluster::audit_ledger)?;
        }
    }
    Ok(())
}

/// Once clients have ended and all was read: the backup catches up, and then a restore loses nothing.
pub(crate) async fn audit(me: &Actor) -> Checked {
    let restore = await_restore(me, &me.scene.image(), |restore| {
        restore.check(&me.scene)?;
        Ok(restore.check_complete(&me.scene))
    })
    .await?;
    if Disaster::of(&me.scene.plan) == Disaster::AtEnd {
        restore.restore_into_new_cluster(&me.scene, new_cluster::audit_ledger)?;
    }
    Ok(())
}

/// Waits until the backup of the cluster that has `image` passes `check`. `Ok(Err(_))` is a violation that time may
/// still fix.
pub(crate) async fn await_restore(
    me: &Actor,
    image: &MetadataImage,
    check: impl Fn(&Restore) -> Checked<Checked>,
) -> Checked<Restore> {
    let deadline = me.now().plus_millis(SETTLE_MS);
    loop {
        let missing = match Restore::latest(&me.scene, image)? {
            Some(restore) => match check(&restore)? {
                Ok(()) => return Ok(restore),
                Err(missing) => missing,
            },
            None => "backup behind: there is no restore point".into(),
        };
        ensure!(me.now() < deadline, missing);
        me.sleep(PAUSE_MS).await;
    }
}

impl Restore {
    /// The latest restore of the cluster that has `image`; `None` before its first restore point, and while a failback
    /// has left it incomplete.
    pub(crate) fn latest(scene: &Scene, image: &MetadataImage) -> Checked<Option<Restore>> {
        let (service, directory) = (service_of(scene), History::of(image).directory);
        let Some(backup) = complete(service.read_backup(&directory, &scene.cipher))? else { return Ok(None) };
        let index = complete(service.read_journal_index(&directory))?;
        ensure!(index.damaged().is_empty(), "backup damaged: {:?}", index.damaged());

        let mut logs = BTreeMap::new();
        for (key, partition) in partitions_of(&backup, &directory) {
            let log = complete(service.find_backup_log(&index, partition))?;
            // A follower region is not backed up, so a tail that it truncates is missing until its next restore point.
            if backup.head.writer.generation < image.generation() && !log.plan.missing.is_empty() {
                return Ok(None);
            }
            logs.insert(key, RestoredLog::read(scene, key, &service, log, None)?);
        }
        Restore::cut(directory, backup, logs).map(Some)
    }

    fn cut(directory: String, backup: Backup, logs: BTreeMap<PartitionKey, RestoredLog>) -> Checked<Restore> {
        // The finder skips the batches below its baseline by itself.
        let offsets = BTreeMap::from_iter(logs.iter().map(|(key, log)| (*key, log.offsets.clone())));
        let mut finder = CutFinder::new(&backup, &offsets)?;
        for (key, _) in finder.unread() {
            finder.read(key, &logs[&key].batches)?;
        }
        let cut = finder.finish();
        Ok(Restore { directory, backup, logs, cut })
    }

    /// When its restore point was taken.
    pub(crate) fn taken_ms(&self) -> i64 {
        self.backup.taken_ms
    }

    /// The batches of a partition, without revocations.
    pub(crate) fn batches(&self, topic: &str, index: i32) -> &[u8] {
        let found = self.logs.iter().find(|(key, log)| log.topic == topic && key.index == index);
        found.map_or(&[], |(_, log)| &log.batches)
    }

    /// Whether the restore guarantees atomic transactions.
    pub(crate) fn is_consistent(&self) -> bool {
        self.cut.caveats.is_empty()
    }

    /// The invariants that hold at every moment.
    fn check(&self, scene: &Scene) -> Checked {
        let end_of = |id, index| self.logs.get(&PartitionKey { topic: Uuid(id), index }).map(|log| log.offsets.end);
        for expected in self.backup.checkpoint.partitions.iter().filter(|it| !it.is_waived) {
            let end = end_of(expected.topic_id, expected.index);
            // After a loss in the cluster, an older restore point promises too much, and a restore reports that.
            let key = PartitionKey { topic: Uuid(expected.topic_id), index: expected.index };
            ensure!(
                end >= Some(expected.high_watermark) || scene.log(key).may_have_lost_records(),
                "backup short: it ends at {end:?}, but promises {expected:?}"
            );
        }
        for group in &self.cut.groups {
            let ahead = group.offsets.iter().find(|it| end_of(it.topic_id, it.index) < Some(it.offset));
            ensure!(ahead.is_none(), "restore ahead: group {} is beyond the data with {ahead:?}", group.name);
        }

        for (key, log) in self.logs.iter().filter(|(key, log)| log.is_plain() && scene.exists(**key)) {
            let (model, gaps) = (scene.log(*key), log.gaps());
            model.check_restored(&log.offsets, gaps, &log.batches)?;
            // A deletion waits for the backup, but only for a limited time.
            ensure!(gaps.is_empty() || scene.plan.has_faults(), "past lost: {} lacks {gaps:?}", model.name);
        }
        // A restore that cannot keep transactions whole says so.
        if self.is_consistent() { self.check_transactions(scene) } else { Ok(()) }
    }

    /// Each partition of the ledger has the transactions that the restored offsets count, once and in order.
    fn check_transactions(&self, scene: &Scene) -> Checked {
        let attempts = scene.attempts.borrow();
        for (key, log) in self.logs.iter().filter(|(_, log)| log.topic == LEDGER_TOPIC) {
            let revocations = self.cut.revocations.get(key).map(|markers| markers.concat()).unwrap_or_default();
            let committed = committed_batches(&[&log.batches[..], &revocations[..]].concat())?;
            let dirty = committed.iter().find(|(attempt, _)| !attempts[*attempt].may_count);
            ensure!(dirty.is_none(), "restore dirty: ledger-{} has the attempt and batch {dirty:?}", key.index);

            for id in IDS {
                let own = committed.iter().filter(|(attempt, _)| attempts[*attempt].id == id);
                let found = Vec::from_iter(own.map(|(attempt, batch)| (attempts[*attempt].number, *batch)));
                let offset = self.ledger_offset(id, key.topic);
                let wanted = (0..offset).flat_map(|number| (0..BATCHES).map(move |batch| (number, batch)));
                ensure!(
                    found.iter().copied().eq(wanted),
                    "restore torn: {id} is at offset {offset}, and ledger-{} has its numbers and batches {found:?}",
                    key.index
                );
            }
        }
        Ok(())
    }

    /// The invariants that hold once the backup has caught up.
    fn check_complete(&self, scene: &Scene) -> Checked {
        // A partition that stays damaged is waived.
        let has_damage = scene.oracle.borrow().has_damage();
        ensure!(self.is_consistent() || has_damage, "backup behind: {:?}", self.cut.caveats);
        let ledger = scene.partitions_of(LEDGER_TOPIC);
        for key in scene.partitions().into_iter().chain(ledger.iter().copied()) {
            let model = scene.log(key);
            let log = self.logs.get(&key).ok_or_else(|| format!("backup behind: it lacks {}", model.name))?;
            let (end, committed) = (log.offsets.end, model.committed);
            ensure!(
                end >= committed || model.is_damaged,
                "backup behind: {} ends at {end} instead of {committed}",
                model.name
            );
            if log.is_plain() {
                model.check_restored_keys(&log.offsets, &log.batches)?;
            }
        }

        let Some(first) = ledger.first().filter(|_| self.is_consistent()) else { return Ok(()) };
        for attempt in scene.attempts.borrow().iter().filter(|attempt| attempt.counts) {
            let offset = self.ledger_offset(attempt.id, first.topic);
            ensure!(attempt.number < offset, "backup behind: {attempt:?} is not below the restored offset {offset}");
        }
        Ok(())
    }

    /// How many transactions a transactional id has committed, by its group's offset.
    fn ledger_offset(&self, id: &str, ledger: Uuid) -> i64 {
        let mut offsets = self.cut.groups.iter().filter(|group| group.name == id).flat_map(|group| &group.offsets);
        offsets.find(|it| (it.topic_id, it.index) == (ledger.0, 0)).map_or(0, |it| it.offset)
    }
}

impl RestoredLog {
    fn read(
        scene: &Scene,
        key: PartitionKey,
        service: &Service,
        source: BackupLog,
        past: Option<PastLog>,
    ) -> Checked<RestoredLog> {
        let (topic, plan) = (source.partition.topic.name.to_string(), &source.plan);
        let name = format!("{topic}-{}", key.index);
        // Records that the cluster has lost before their upload are in no backup.
        let is_whole = plan.missing.is_empty() || scene.log(key).may_have_lost_records();
        ensure!(is_whole, "backup damaged: {name} lacks {:?}", plan.missing);

        let (mut offset, mut batches) = (plan.offsets.start, Vec::new());
        loop {
            let read = match &past {
                Some(past) => complete(service.read_past_range(past, offset..plan.offsets.end, &Default::default())),
                None => complete(service.read_backup_log(&source, offset)),
            };
            match read? {
                BackupRead::Batches(read) => {
                    offset = iter_batches(&read).flatten().last().ok_or("a read has no batch")?.next_offset();
                    batches.extend(read);
                }
                BackupRead::Lost { offsets, problem } => {
                    return Err(format!("backup damaged: {name} lacks {offsets:?}: {problem}").into());
                }
                BackupRead::End => {
                    return Ok(RestoredLog { topic, offsets: plan.offsets.clone(), batches, source, past });
                }
            }
        }
    }

    /// The offsets that were deleted before they reached the bucket.
    fn gaps(&self) -> &[Range<i64>] {
        self.past.as_ref().map_or(&[], |past| &past.deleted)
    }

    /// Whether producers without transactions have written it.
    fn is_plain(&self) -> bool {
        self.topic != LEDGER_TOPIC && !INTERNAL_TOPICS.contains(&self.topic.as_str())
    }
}

/// The partitions of a backup's topics, and their names in the bucket.
fn partitions_of(backup: &Backup, directory: &str) -> Vec<(PartitionKey, RemotePartition)> {
    let mut partitions = Vec::new();
    for topic in &backup.snapshot.topics {
        let remote =
            RemoteTopic { cluster_id: directory.into(), name: topic.name.as_str().into(), id: topic.remote_id };
        partitions.extend((0..topic.partition_count).map(|index| {
            (PartitionKey { topic: Uuid(topic.id), index }, RemotePartition { topic: remote.clone(), index })
        }));
    }
    partitions
}

/// The attempt and the number of each batch that a `read_committed` consumer gets from a partition of the ledger.
fn committed_batches(log: &[u8]) -> Checked<Vec<(usize, i64)>> {
    // The producer id, the attempt and the number of each batch, by offset.
    type Batches = BTreeMap<i64, (i64, usize, i64)>;
    let (mut open, mut committed) = (Batches::new(), Batches::new());
    // The producer id and the offset of each abort marker.
    let mut aborts = Vec::<(i64, i64)>::new();
    for batch in iter_batches(log) {
        let batch = batch?;
        let (offset, producer_id) = (batch.base_offset(), batch.producer_id());
        let Some(marker) = Marker::of(&batch) else {
            let records = batch.records(&Limits::default())?;
            let record = records.iter().next().ok_or("a batch of the ledger is empty")??;
            let mut value = Reader::new(record.value.unwrap_or_default());
            open.insert(offset, (producer_id, value.i64()? as usize, value.i64()?));
            continue;
        };

        if marker.is_commit {
            committed.extend(open.iter().filter(|(_, it)| it.0 == producer_id).map(|(at, it)| (*at, *it)));
        } else {
            // A revocation reaches from its first offset to the producer's next abort marker.
            if let Some(first) = revoked_from(marker, offset) {
                let end = aborts.iter().find(|it| it.0 == producer_id && it.1 > first).map_or(offset, |it| it.1);
                committed.retain(|at, it| it.0 != producer_id || !(first..end).contains(at));
            }
            aborts.push((producer_id, offset));
        }
        open.retain(|_, it| it.0 != producer_id);
    }

    ensure!(open.is_empty(), "restore hanging: the ledger has open transactions at {:?}", open.keys());
    Ok(committed.into_values().map(|(_, attempt, number)| (attempt, number)).collect())
}

/// A service that reaches the scene's bucket without latency or faults.
pub(crate) fn service_of(scene: &Scene) -> Service {
    Service::new(Rc::new(scene.bucket.objects()), Rc::new(StoppedClock), Arc::default())
}

/// Runs a call of the service. It never waits, because a bucket in memory responds at once.
pub(crate) fn complete<T>(call: impl Future<Output = T>) -> T {
    let (mut call, mut context) = (pin!(call), Context::from_waker(Waker::noop()));
    for _ in 0..100_000 {
        if let Poll::Ready(result) = call.as_mut().poll(&mut context) {
            return result;
        }
    }
    unreachable!("a restore waits for a timer, although no call has failed")
}

struct StoppedClock;

impl Clock for StoppedClock {
    fn now_ms(&self) -> u64 {
        0
    }

    fn sleep_until(&self, _at_ms: u64) -> LocalBoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    fn random(&self) -> u64 {
        0
    }
}
