//! The consistent cut of a backup. A restore reads the [`Evidence`] from the bucket, so it needs no cluster, and a rehearsal finds
//! the same cut. The coordinators' own topics take the place of the shadow topics.

use super::super::baseline::Bounds;
use super::super::checkpoint::{Committed, GroupOffsets};
use super::ENTRIES_MAX;
use super::choose::{Revocation, choose};
use super::evidence::{Evidence, Kind, Log};
use crate::PartitionKey;
use crate::config::resource::ResourceType;
use crate::metadata::region::{GENERATION, GENERATION_MAX, generation_of};
use crate::metadata::{MetadataImage, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, record};
use protocol::Uuid;
use protocol::batch::{iter_batches, patch};
use protocol::btree::CollectBTree;
use protocol::region::revocation;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tiering::backup::{Backup, GroupCheckpoint, GroupOffset};

const FOLLOWED: &str = "the cluster has followed another region since its last restore point, so some partitions are \
                        far ahead of the others and of the group offsets. That region's backup may be newer";

/// Calling order: [`CutFinder::new`], [`CutFinder::read`] for all of [`CutFinder::unread`], then [`CutFinder::finish`].
#[derive(Debug)]
pub struct CutFinder<'a> {
    backup: &'a Backup,
    /// The backup's topics, in a generation above that of every batch.
    image: MetadataImage,
    evidence: Evidence,
    /// The highest of the restore point and of the batches that were read.
    generation: i32,
    /// The logs that have changed since the restore point. Their last batches are read for their generation.
    changed: BTreeSet<PartitionKey>,
}

/// What makes a restored cluster consistent.
#[derive(Debug, Default)]
pub struct BackupCut {
    /// The markers that follow the backup's records in each partition, one batch each, without a leader epoch.
    pub revocations: BTreeMap<PartitionKey, Vec<Vec<u8>>>,
    /// The lowest offset that they abort in each partition.
    pub first_revoked: BTreeMap<PartitionKey, i64>,
    /// The offsets of all groups. None exceeds the end of its partition.
    pub groups: Vec<GroupCheckpoint>,
    /// The highest region generation in the backup. The new cluster must rise above it.
    pub generation: i32,
    /// Where the cut falls short.
    pub caveats: Vec<String>,
}

impl<'a> CutFinder<'a> {
    /// `offsets` are those that the bucket has of each partition of the backup's topics.
    pub fn new(backup: &'a Backup, offsets: &BTreeMap<PartitionKey, Range<i64>>) -> Result<Self, String> {
        let image = image_of(backup).map_err(|error| format!("the backup's metadata is inconsistent: {error}"))?;
        let has_transactions = image.topic(TRANSACTIONS_TOPIC).is_some();
        let baselines = backup.checkpoint.partitions.iter().map(|it| {
            // Without a transaction log, any transaction has begun after the checkpoint.
            let (scan_from, settled_below) = if has_transactions {
                (it.scan_from, it.settled_below)
            } else {
                (it.high_watermark, it.high_watermark)
            };
            (PartitionKey { topic: Uuid(it.topic_id), index: it.index }, Bounds { scan_from, settled_below })
        });
        let baselines: BTreeMap<PartitionKey, Bounds> = baselines.collect_map();

        let mut evidence = Evidence::default();
        for (key, &Range { start, end }) in offsets {
            let Some(topic) = image.topic_by_id(key.topic) else { continue };
            let bounds = baselines.get(key).copied().unwrap_or_default();
            let (kind, next) = match &*topic.name {
                TRANSACTIONS_TOPIC => (Kind::Transactions, start),
                OFFSETS_TOPIC if has_transactions => (Kind::Offsets, start),
                _ if topic.internal => continue,
                // A mirror's transactions belong to its source.
                _ if topic.settings.is_mirrored => (Kind::Data, end),
                _ => (Kind::Data, bounds.scan_from.max(start)),
            };
            evidence.logs.insert(*key, Log { kind, bounds, start, end, copied_end: end, next, ..Log::default() });
        }

        let mut changed =
            evidence.logs.iter().filter(|(_, log)| log.start < log.end).map(|(key, _)| *key).collect_set();
        for partition in &backup.checkpoint.partitions {
            let key = PartitionKey { topic: Uuid(partition.topic_id), index: partition.index };
            if offsets.get(&key).is_some_and(|offsets| offsets.end == partition.high_watermark) {
                changed.remove(&key);
            }
        }
        Ok(CutFinder { backup, image, evidence, generation: backup.head.writer.generation, changed })
    }

    /// The offsets to read. Partitions can be read in any order, each from front to back.
    pub fn unread(&self) -> Vec<(PartitionKey, Range<i64>)> {
        let ranges = self.evidence.logs.iter().map(|(key, log)| {
            let start = if self.changed.contains(key) { log.next.min(log.end - 1) } else { log.next };
            (*key, start..log.end)
        });
        ranges.filter(|(_, offsets)| !offsets.is_empty()).collect()
    }

    /// Takes in a partition's next batches.
    pub fn read(&mut self, key: PartitionKey, batches: &[u8]) -> Result<(), String> {
        for batch in iter_batches(batches) {
            let batch = batch.map_err(|error| error.to_string())?;
            let generation = generation_of(batch.leader_epoch());
            self.generation = self.generation.max(generation);
            // The transaction log knows only the transactions of the restore point's generation.
            if let Some(log) = self.evidence.logs.get_mut(&key).filter(|log| log.kind == Kind::Data) {
                match generation.cmp(&self.backup.head.writer.generation) {
                    // An earlier restore or failover has settled these.
                    Ordering::Less => log.next = log.next.max(batch.next_offset()),
                    Ordering::Equal => {}
                    // The cluster has followed another region since. Markers count, and only open transactions are aborted.
                    Ordering::Greater => log.bounds.settled_below = log.bounds.settled_below.max(batch.next_offset()),
                }
            }
            let unreadable = |error| format!("the batch at offset {} is unreadable: {error}", batch.base_offset());
            self.evidence.read(&self.image, key, &batch).map_err(unreadable)?;
        }

        if self.evidence.entries > ENTRIES_MAX {
            return Err(format!("the backup has more than {ENTRIES_MAX} transaction markers above its baseline"));
        }
        Ok(())
    }

    /// Chooses the cut.
    pub fn finish(mut self) -> BackupCut {
        let mut cut = choose(&mut self.evidence);
        if marks::injected_bug!("tiering: restore without revocations") {
            cut.revocations.clear();
        }
        let mut result =
            BackupCut { groups: self.groups(cut.offsets), generation: self.generation, ..BackupCut::default() };
        if self.generation > self.backup.head.writer.generation {
            result.caveats.push(FOLLOWED.to_owned());
        }
        for Revocation { key, producer_id, epoch, first } in cut.revocations {
            let markers = result.revocations.entry(key).or_default();
            let offset = self.evidence.logs[&key].end + markers.len() as i64;
            let mut marker = revocation(first, offset).to_batch(producer_id, epoch, self.backup.taken_ms);
            patch(&mut marker, offset, -1);
            markers.push(marker);
            result.first_revoked.entry(key).and_modify(|known| *known = first.min(*known)).or_insert(first);
        }

        let name = |key: &PartitionKey| format!("{}-{}", self.image.topic_name(key.topic), key.index);
        for id in cut.unidentified {
            result.caveats.push(format!("the markers of producer {id} match no decision, so they may be torn"));
        }
        for (key, log) in &self.evidence.logs {
            let has_transactions = log.kind != Kind::Data || !log.producers.is_empty();
            let what = if log.has_gap && has_transactions {
                "was compacted before it was backed up, so complete transactions may be aborted, or keys lack their last value"
            } else if cut.trimmed.contains(key) {
                "had lost recent records to retention or DeleteRecords, so its jobs may skip or repeat input"
            } else {
                continue;
            };
            result.caveats.push(format!("{} {what}", name(key)));
        }
        for waived in self.backup.checkpoint.partitions.iter().filter(|it| it.is_waived) {
            let name = name(&PartitionKey { topic: Uuid(waived.topic_id), index: waived.index });
            result.caveats.push(format!("the backup of {name} was stalled, so older output to it may be missing"));
        }
        result
    }

    /// The checkpoint's offsets, overridden by those of the last surviving transactions.
    fn groups(&self, mut transactional: GroupOffsets) -> Vec<GroupCheckpoint> {
        let mut groups = self.backup.checkpoint.groups.clone();
        for group in groups.iter_mut().filter(|group| !group.is_share_group) {
            let newer = transactional.remove(&group.name).unwrap_or_default();
            group.offsets.retain(|it| !newer.contains_key(&key_of(it)));
            group.offsets.extend(newer.into_iter().map(group_offset));
        }
        groups.extend(transactional.into_iter().map(|(name, offsets)| GroupCheckpoint {
            name,
            is_share_group: false,
            offsets: offsets.into_iter().map(group_offset).collect(),
        }));

        // An offset beyond the end would skip new records.
        for group in &mut groups {
            group.offsets.retain_mut(|it| {
                let Some(log) = self.evidence.logs.get(&key_of(it)).filter(|log| log.kind == Kind::Data) else {
                    return false;
                };
                it.offset = it.offset.min(log.end);
                true
            });
        }
        groups.retain(|group| !group.offsets.is_empty());
        groups
    }
}

fn image_of(backup: &Backup) -> Result<MetadataImage, crate::metadata::ApplyError> {
    let mut image = MetadataImage::default();
    image.apply(&record::config(ResourceType::Broker, "", GENERATION, Some(&GENERATION_MAX.to_string())))?;
    for topic in &backup.snapshot.topics {
        image.apply(&record::topic(&topic.name, Uuid(topic.id)))?;
        for config in &topic.configs {
            image.apply(&record::config(ResourceType::Topic, &topic.name, &config.key, Some(&config.value)))?;
        }
        for index in 0..topic.partition_count {
            image.apply(&record::partition(Uuid(topic.id), index, vec![0], 0))?;
        }
    }
    Ok(image)
}

fn key_of(offset: &GroupOffset) -> PartitionKey {
    PartitionKey { topic: Uuid(offset.topic_id), index: offset.index }
}

fn group_offset((key, committed): (PartitionKey, Committed)) -> GroupOffset {
    let Committed { offset, leader_epoch, metadata } = committed;
    GroupOffset { topic_id: key.topic.0, index: key.index, offset, leader_epoch, metadata }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::region::first_epoch;
    use protocol::batch::{BatchBuilder, Marker};
    use tiering::backup::{Checkpoint, Head, PartitionCheckpoint, Snapshot, Topic, Writer};

    const KEY: PartitionKey = PartitionKey { topic: Uuid([1; 16]), index: 0 };

    /// The cut of a log with the first `end` batches of a committed transaction at the offsets 0 and 1, in a backup
    /// without a transaction log.
    fn cut(generation: i32, batch_generation: i32, high_watermark: i64, end: i64) -> BackupCut {
        let (topic_id, index) = (KEY.topic.0, KEY.index);
        let topic = Topic {
            name: "t".to_owned(),
            id: topic_id,
            remote_id: topic_id,
            partition_count: 1,
            replication_factor: 1,
            is_compacted: false,
            configs: Vec::new(),
        };
        let partition =
            PartitionCheckpoint { topic_id, index, high_watermark, scan_from: 0, settled_below: 0, is_waived: false };
        let offsets = vec![group_offset((KEY, Committed::at(9)))];
        let group = GroupCheckpoint { name: "g".to_owned(), is_share_group: false, offsets };
        let writer = Writer { backup_id: 1, generation, controller_epoch: 1, now_ms: 0, interval_ms: 1 };
        let backup = Backup {
            head: Head { writer, sequence: 1, claim: None, point: None },
            taken_ms: 0,
            checkpoint: Checkpoint { partitions: vec![partition], groups: vec![group] },
            snapshot: Snapshot { topics: vec![topic], ..Snapshot::default() },
        };

        let mut data = BatchBuilder::new().position(0, first_epoch(batch_generation)).producer(7, 0, 0).transactional();
        data.append(0, None, Some(b"value"), &[]);
        let mut marker = Marker { is_commit: true, coordinator_epoch: 0 }.to_batch(7, 0, 0);
        patch(&mut marker, 1, first_epoch(batch_generation));

        let mut finder = CutFinder::new(&backup, &BTreeMap::from([(KEY, 0..end)])).unwrap();
        let batches = [data.build(), marker];
        for (key, offsets) in finder.unread() {
            finder.read(key, &batches[offsets.start as usize..offsets.end as usize].concat()).unwrap();
        }
        finder.finish()
    }

    #[test]
    fn a_commit_without_its_decision_is_revoked_unless_it_is_settled() {
        for (generation, batch_generation, high_watermark, expected) in
            [(0, 0, 0, Some(0)), (0, 0, 2, None), (1, 1, 0, Some(0)), (1, 0, 0, None)]
        {
            let cut = cut(generation, batch_generation, high_watermark, 2);
            assert_eq!(cut.first_revoked.get(&KEY).copied(), expected, "{generation} {batch_generation}");
            assert_eq!((cut.groups[0].offsets[0].offset, cut.caveats.len()), (2, 0));
        }
    }

    #[test]
    fn records_of_a_later_generation_raise_the_new_clusters_and_keep_their_commits() {
        // The last log is shorter than the restore point promises, so nothing is above its baseline.
        for (high_watermark, end, first_revoked) in [(0, 2, None), (0, 1, Some(0)), (5, 2, None)] {
            let cut = cut(1, 3, high_watermark, end);
            assert_eq!((cut.generation, cut.first_revoked.get(&KEY).copied()), (3, first_revoked));
            assert_eq!(cut.caveats, [FOLLOWED]);
        }
    }
}
