//! Keeps earlier restore points, and reads the backup [as it was](crate::past).

use super::journal::Loaded;
use super::restore::unless_lost;
use super::restore_journal::{CONCURRENT_GETS, TAIL_BYTES_MIN, next_tail_bytes};
use super::restore_point::{directory, unreadable};
use super::{Inner, Service};
use crate::backup::{Backup, Cipher, Head, Topic};
use crate::bucket::BucketError;
use crate::journal::Downloaded;
use crate::manifest::{Entry, Extent, Manifest, push_epoch};
use crate::past::{ListedPoint, LogPosition, PastBackup, PastIndex, PastLog, Pool, StoredPoint};
use crate::request::{Failure, RemotePartition, RemoteTopic};
use crate::restore::{BackupLog, BackupRead};
use crate::summary::EpochStart;
use futures_util::future::try_join_all;
use records::batch::{Marker, NO_TIMESTAMP, iter_batches, patch};
use std::ops::Range;
use std::rc::Rc;

/// A restore reads the journal objects within this time of its point, for brokers whose clocks differ.
const CLOCK_MARGIN_MS: i64 = 3_600_000;

/// How many restore points are tried in place of a head, because the newest may be damaged too.
const POINTS_TRIED_MAX: usize = 8;

impl Service {
    /// The restore points of a backup's window, oldest first. There are none below `ringlog.version` 3.
    pub async fn list_points(&self, cluster_id: &str) -> Result<Vec<ListedPoint>, Failure> {
        let listed = self.0.calls.list(&directory(cluster_id)).await?;
        Ok(points_among(listed.iter().map(|object| object.key.as_str())))
    }

    /// The backup as it was at `at_ms`, or `None` if no restore point is that old. A wrong password is [`Failure::Refused`].
    pub async fn read_backup_at(
        &self,
        cluster_id: &str,
        at_ms: i64,
        cipher: &dyn Cipher,
    ) -> Result<Option<PastBackup>, Failure> {
        let points = self.list_points(cluster_id).await?;
        let earlier = points.iter().filter(|point| point.taken_ms <= at_ms);
        let Some(point) = earlier.max_by_key(|point| point.taken_ms) else { return Ok(None) };
        let StoredPoint { mut head, positions } = self.0.fetch_stored_point(&point.key).await?;
        head.claim = self.read_backup_head(cluster_id).await?.and_then(|current| current.claim);
        let Some(backup) = self.0.fetch_point(cluster_id, head, cipher).await? else { return Ok(None) };
        let mut past = PastBackup { backup, at_ms, positions, newer_topics: Vec::new(), next: None };

        let Some(next) = points.iter().find(|next| next.sequence > point.sequence && next.taken_ms > at_ms) else {
            return Ok(Some(past));
        };
        // It only refines the result, so damage or another password does not stop the restore.
        match self.0.fetch_next_point(cluster_id, &next.key, cipher).await {
            Ok(Some((next, positions))) => {
                past.add_newer_topics(next.snapshot);
                past.next = Some((next.checkpoint, positions));
            }
            Ok(None) | Err(Failure::Corrupt(_) | Failure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
        Ok(Some(past))
    }

    /// Reads the footers that describe `topics` at that time. Read the manifests afterwards, with [`Service::find_past_log`].
    pub async fn read_past_journal(
        &self,
        cluster_id: &str,
        past: &PastBackup,
        topics: &[Topic],
    ) -> Result<PastIndex, Failure> {
        let logs = topics.iter().flat_map(|topic| {
            let name = topic.name.as_str().into();
            let remote = RemoteTopic { cluster_id: cluster_id.into(), name, id: topic.remote_id };
            (0..topic.partition_count)
                .map(move |index| (RemotePartition { topic: remote.clone(), index }, past.bounds(topic, index)))
        });
        let mut index = PastIndex::new(past.at_ms, logs);
        let first_ms = past.backup.taken_ms.saturating_sub(CLOCK_MARGIN_MS);
        let last_ms = past.at_ms.max(past.backup.head.writer.now_ms).saturating_add(CLOCK_MARGIN_MS);

        let mut tail_bytes = TAIL_BYTES_MIN;
        for mut objects in self.0.list_whole_journal(cluster_id).await?.streams.into_values() {
            objects.retain(|object| object.retired_ms.is_none_or(|retired_ms| retired_ms >= first_ms));
            for objects in objects.chunks(CONCURRENT_GETS) {
                let tails = try_join_all(objects.iter().map(|object| self.0.load_tail(object, tail_bytes))).await?;
                let mut is_past = false;
                for (object, (loaded, _)) in objects.iter().zip(tails) {
                    match loaded {
                        Loaded::Footer(footer) => {
                            (is_past, tail_bytes) =
                                (footer.written_ms > last_ms, next_tail_bytes(tail_bytes, object, &footer));
                            index.add(&object.key, footer);
                        }
                        Loaded::Gone => {}
                        Loaded::Damaged(problem) => index.add_damaged(problem),
                    }
                }
                if is_past {
                    break;
                }
            }
        }
        Ok(index)
    }

    /// A partition's log at the time of `index`, which was read for its topic. It ends before the first batch after the
    /// restore point that is known to be later. A purged topic is [`Failure::Fenced`].
    pub async fn find_past_log(&self, index: &PastIndex, partition: RemotePartition) -> Result<PastLog, Failure> {
        let stored = self.0.fetch_manifest(&partition).await?;
        let (current, mut extents, mut unreadable) = (stored.live()?, Vec::new(), Vec::new());
        let garbage = current.garbage.iter().map(|garbage| &garbage.entry);
        for entry in current.entries.iter().chain(&current.set_aside).chain(garbage) {
            match unless_lost(self.0.extents(entry).await)? {
                Some(listed) => extents.extend(listed),
                None => unreadable.push(entry.offsets().clone()),
            }
        }

        let resolved = index.resolve(&partition, &Pool::new(extents, unreadable)).ok_or(Failure::NotCovered(0..0))?;
        let manifest = Manifest {
            sequence: current.sequence,
            offsets: resolved.plan.offsets.clone(),
            epochs: current.epochs.clone(),
            entries: resolved.extents.into_iter().map(Entry::Extent).collect(),
            ..Manifest::absent(&partition)
        };
        let log = BackupLog { partition, manifest: manifest.summary(), plan: resolved.plan };
        let mut past = PastLog { log, manifest, deleted: resolved.deleted };
        if let Some(end) = self.first_later_offset(&past, resolved.certain_end, index.at_ms()).await? {
            past.log.plan.truncate(end);
        }
        past.deleted.retain(|offsets| offsets.start < past.log.plan.offsets.end || past.log.plan.offsets.is_empty());
        Ok(past)
    }

    /// As [`Service::read_backup_range`]. The batches after deleted offsets follow a gap marker, which aborts the
    /// transactions whose own markers may have been among those.
    pub async fn read_past_range(
        &self,
        past: &PastLog,
        offsets: Range<i64>,
        journal: &Downloaded,
    ) -> Result<BackupRead, Failure> {
        let from = offsets.start.max(past.log.plan.offsets.start);
        let mut read = self.read_range(&past.log, Some(&past.manifest), offsets, journal).await?;
        if let BackupRead::Batches(batches) = &mut read
            && let Some(first) = iter_batches(batches).flatten().next()
            && let Some(gap) = past.deleted.iter().rfind(|gap| from < gap.end && gap.end <= first.base_offset())
        {
            let marker = Marker { is_commit: false, coordinator_epoch: 0 };
            let mut marker = marker.to_batch(Marker::GAP_PRODUCER_ID, 0, NO_TIMESTAMP);
            patch(&mut marker, gap.end - 1, first.leader_epoch());
            batches.splice(0..0, marker);
        }
        Ok(read)
    }

    /// As [`Service::inherit_manifest`], for the extents of that time. The copy ends before the first gap.
    pub async fn inherit_past_manifest(&self, past: &PastLog, heir_id: &str, end_max: i64) -> Result<(), Failure> {
        let (partition, plan) = (&past.log.partition, &past.log.plan);
        let gaps = plan.missing.iter().chain(&past.deleted).filter(|gap| gap.end > plan.extents.start);
        let end_max = gaps.map(|gap| gap.start).fold(end_max.min(plan.extents.end), i64::min);
        let mut extents = Vec::new();
        for entry in past.manifest.entries.iter().take_while(|entry| entry.offsets().end <= end_max) {
            extents.extend(self.0.extents(entry).await?);
        }
        let Some(end) = extents.last().map(|last| last.offsets.end) else { return Ok(()) };

        let (offsets, epochs) = (plan.extents.start..end, self.0.epochs_of(partition, &extents).await?);
        let entries = extents.into_iter().map(Entry::Extent).collect();
        let mut manifest = Manifest { offsets, epochs, entries, ..past.manifest.clone() };
        manifest.clip_epochs();
        self.0.put_inherited(partition, heir_id, manifest).await
    }

    /// The base offset of the first batch from `from` on that has a timestamp after `at_ms`, unless a loss comes first.
    async fn first_later_offset(&self, past: &PastLog, mut from: i64, at_ms: i64) -> Result<Option<i64>, Failure> {
        let (journal, end) = (Downloaded::default(), past.log.plan.offsets.end);
        loop {
            let batches = match self.read_past_range(past, from..end, &journal).await? {
                BackupRead::Batches(batches) => batches,
                BackupRead::Lost { .. } | BackupRead::End => return Ok(None),
            };
            for batch in iter_batches(&batches).flatten() {
                if batch.base_offset() >= from && batch.largest_timestamp() > at_ms {
                    return Ok(Some(batch.base_offset()));
                }
                from = batch.next_offset();
            }
        }
    }
}

impl Inner {
    /// Stores the restore point of `head`, before that is written.
    pub(super) async fn put_point(
        &self,
        cluster_id: &str,
        head: &Head,
        positions: Vec<LogPosition>,
    ) -> Result<(), Failure> {
        let Some(point) = &head.point else { return Ok(()) };
        let key = format!("{}{:020}-{}.point", directory(cluster_id), head.sequence, point.taken_ms);
        Ok(self.calls.put(&key, StoredPoint { head: head.clone(), positions }.encode().into()).await?)
    }

    /// Deletes the restore points before `start_ms`, and then what only they have named. `head` was just written.
    pub(super) async fn expire_points(&self, cluster_id: &str, head: &Head, start_ms: i64) -> Result<(), Failure> {
        let listed = self.calls.list(&directory(cluster_id)).await?;
        let points = points_among(listed.iter().map(|object| object.key.as_str()));
        // A point from a clock that was ahead must not keep all later ones.
        let kept_ms = start_ms..=head.point.as_ref().map_or(i64::MAX, |point| point.taken_ms);
        let is_kept = |point: &ListedPoint| kept_ms.contains(&point.taken_ms) || point.sequence >= head.sequence;
        let Some(oldest) = points.iter().find(|point| is_kept(point)) else { return Ok(()) };

        // A point names its own objects, or those of the point before it.
        let named = match self.fetch_stored_point(&oldest.key).await {
            Ok(stored) => stored.head.point,
            // It is deleted in its turn, and the objects with it.
            Err(Failure::Corrupt(_)) => return Ok(()),
            Err(failure) => return Err(failure),
        };
        let is_named = |key: &String| {
            named.iter().chain(&head.point).any(|it| it.checkpoint.key == *key || it.snapshot.key == *key)
        };
        let is_expired = |key: &String| sequence_of(key).is_some_and(|it| it < oldest.sequence) && !is_named(key);
        let mut expired = Vec::from_iter(listed.into_iter().map(|object| object.key).filter(is_expired));
        expired.sort_by_key(|key| !key.ends_with(".point"));
        Ok(self.calls.delete(&expired).await?)
    }

    pub(super) async fn head_of_newest_point(&self, cluster_id: &str) -> Result<Option<Head>, Failure> {
        let listed = self.calls.list(&directory(cluster_id)).await?;
        for point in points_among(listed.iter().map(|object| object.key.as_str())).iter().rev().take(POINTS_TRIED_MAX) {
            match self.fetch_stored_point(&point.key).await {
                Err(Failure::Corrupt(_)) => {}
                result => return result.map(|stored| Some(stored.head)),
            }
        }
        Ok(None)
    }

    async fn fetch_next_point(
        &self,
        cluster_id: &str,
        key: &str,
        cipher: &dyn Cipher,
    ) -> Result<Option<(Backup, Vec<LogPosition>)>, Failure> {
        let StoredPoint { head, positions } = self.fetch_stored_point(key).await?;
        Ok(self.fetch_point(cluster_id, head, cipher).await?.map(|backup| (backup, positions)))
    }

    async fn fetch_stored_point(&self, key: &str) -> Result<StoredPoint, Failure> {
        match self.calls.get(key, None).await {
            Err(BucketError::Missing) => Err(unreadable(key, &BucketError::Missing)),
            result => StoredPoint::decode(&result?.bytes).map_err(|error| unreadable(key, &error)),
        }
    }

    /// The leader epochs of consecutive extents. They only rise, so a footer is read only near a change.
    async fn epochs_of(
        self: &Rc<Self>,
        partition: &RemotePartition,
        extents: &[Extent],
    ) -> Result<Vec<EpochStart>, Failure> {
        let (mut epochs, mut rest) = (Vec::<EpochStart>::new(), vec![extents]);
        while let Some(extents) = rest.pop() {
            let Some(last) = extents.last() else { continue };
            let section = self.section(partition, last).await?;
            let own = Vec::from_iter(section.epochs.iter().filter(|it| it.start < last.offsets.end).copied());
            if extents.len() == 1 {
                own.into_iter().for_each(|epoch| push_epoch(&mut epochs, epoch));
            } else if own.is_empty() || own.last().map(|it| it.epoch) != epochs.last().map(|it| it.epoch) {
                let (front, back) = extents.split_at(extents.len() / 2);
                rest.extend([back, front]);
            }
        }
        Ok(epochs)
    }
}

fn points_among<'a>(keys: impl Iterator<Item = &'a str>) -> Vec<ListedPoint> {
    let parse = |key: &str| {
        let (_, taken_ms) = key.rsplit('/').next()?.strip_suffix(".point")?.split_once('-')?;
        Some(ListedPoint { sequence: sequence_of(key)?, taken_ms: taken_ms.parse().ok()?, key: key.to_owned() })
    };
    let mut points = Vec::from_iter(keys.filter_map(parse));
    points.sort_unstable();
    points
}

/// The sequence of the head for which a point, a checkpoint or a snapshot was uploaded.
fn sequence_of(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.split_once('-')?.0.parse().ok()
}
