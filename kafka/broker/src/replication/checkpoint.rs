//! The format of a shard's high watermark checkpoint, the counterpart of Kafka's `replication-offset-checkpoint`. After a restart
//! the checkpoint is a lower bound for each high watermark. Without it, a leader under min ISR would show consumers no records.
//!
//! ```text
//! for each entry: topic id 16 | partition index i32 | leader epoch i32 | high watermark i64      big-endian
//! ```
//!
//! A partition can have further entries, called markers, whose index is modified:
//!
//! | Index | Marker | Meaning |
//! |---|---|---|
//! | complemented | suspect | The log may have lost its tail. Recovery detects that only once, and a second restart must not make the log look complete |
//! | bit 30 set | salvaged | The log gave up unreadable batches (`partition/repair/salvage.rs`). The entry has that leader epoch in place of the high watermark |
//! | bit 29 set | partial copy | The log replaces one that was set aside, and has not caught up yet |

use crate::PartitionKey;
use crate::io::{LeaderEpoch, Offset};
use protocol::{DecodeError, Reader};
use std::collections::BTreeMap;

const SALVAGED_BIT: i32 = 1 << 30;
/// The lowest bit that makes an entry a marker.
const PARTIAL_COPY_BIT: i32 = 1 << 29;

/// The checkpointed high watermarks, each with its leader epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HighWatermarks(BTreeMap<PartitionKey, Entry>);

/// A newer entry compares greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    leader_epoch: LeaderEpoch,
    offset: Offset,
}

impl HighWatermarks {
    /// Merges in one shard's checkpoint file. A partition may have moved between shards, so its newest entry wins.
    pub fn read(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let mut reader = Reader::new(bytes);
        while reader.position() < bytes.len() {
            let key = PartitionKey { topic: reader.uuid()?, index: reader.i32()? };
            let entry = Entry { leader_epoch: LeaderEpoch(reader.i32()?), offset: Offset(reader.i64()?) };
            self.0.entry(key).and_modify(|known| *known = entry.max(*known)).or_insert(entry);
        }
        Ok(())
    }

    /// The contents of the checkpoint file, for [`HighWatermarks::read`].
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (key, entry) in &self.0 {
            bytes.extend(key.topic.0);
            bytes.extend(key.index.to_be_bytes());
            bytes.extend(entry.leader_epoch.0.to_be_bytes());
            bytes.extend(entry.offset.0.to_be_bytes());
        }
        bytes
    }

    /// Adds a high watermark from Kafka's checkpoint, which has no leader epochs, unless the partition has one.
    pub fn inherit(&mut self, key: PartitionKey, offset: i64) {
        self.0.entry(key).or_insert(Entry { leader_epoch: LeaderEpoch::NONE, offset: Offset(offset) });
    }

    /// The high watermark of a partition.
    pub fn get(&self, key: &PartitionKey) -> Option<i64> {
        self.0.get(key).map(|entry| entry.offset.0)
    }

    /// Splits the checkpoint by `group_of`. Each partition keeps its markers.
    pub fn group_by<K: Ord>(&self, group_of: impl Fn(PartitionKey) -> K) -> BTreeMap<K, HighWatermarks> {
        let mut groups = BTreeMap::<K, HighWatermarks>::new();
        for key in self.0.keys().filter(|key| (0..PARTIAL_COPY_BIT).contains(&key.index)) {
            groups.entry(group_of(*key)).or_default().carry_over(self, *key);
        }
        groups
    }

    pub(crate) fn insert(&mut self, key: PartitionKey, leader_epoch: LeaderEpoch, high_watermark: Offset) {
        self.0.insert(key, Entry { leader_epoch, offset: high_watermark });
    }

    pub(crate) fn mark_suspect(&mut self, key: PartitionKey) {
        let entry = self.entry_or_empty(key);
        self.0.insert(suspect_key(key), entry);
    }

    pub(crate) fn mark_salvaged(&mut self, key: PartitionKey, data_loss_epoch: LeaderEpoch) {
        let entry = self.entry_or_empty(key);
        self.0.insert(salvaged_key(key), Entry { offset: Offset(data_loss_epoch.0.into()), ..entry });
    }

    pub(crate) fn mark_partial_copy(&mut self, key: PartitionKey) {
        let entry = self.entry_or_empty(key);
        self.0.insert(partial_copy_key(key), entry);
    }

    /// Removes the salvaged marker, and returns its epoch unless another shard has written a newer entry. Call it before
    /// [`HighWatermarks::take`].
    pub(crate) fn take_data_loss_epoch(&mut self, key: PartitionKey) -> Option<LeaderEpoch> {
        let marker = self.0.remove(&salvaged_key(key))?;
        let is_current = self.0.get(&key).is_some_and(|newest| newest.leader_epoch <= marker.leader_epoch);
        marker.offset.0.try_into().ok().filter(|_| is_current).map(LeaderEpoch)
    }

    /// Removes the partial copy marker, and returns whether it was set and no other shard has written a newer entry. Call it before
    /// [`HighWatermarks::take`].
    pub(crate) fn take_partial_copy(&mut self, key: PartitionKey) -> bool {
        self.0.remove(&partial_copy_key(key)).is_some_and(|marker| Some(&marker) >= self.0.get(&key))
    }

    /// Removes a partition's high watermark, and returns it with whether the log is suspect. A newer entry from another shard voids the
    /// suspect marker.
    pub(crate) fn take(&mut self, key: PartitionKey) -> (Offset, bool) {
        let (entry, marker) = (self.0.remove(&key), self.0.remove(&suspect_key(key)));
        (entry.map_or(Offset(0), |entry| entry.offset), marker.is_some() && marker >= entry)
    }

    /// Copies a partition's high watermark and markers from `other`.
    pub(crate) fn carry_over(&mut self, other: &HighWatermarks, key: PartitionKey) {
        for key in entry_keys(key) {
            self.0.extend(other.0.get(&key).map(|entry| (key, *entry)));
        }
    }

    /// Removes a partition's high watermark and markers.
    pub(crate) fn remove(&mut self, key: PartitionKey) {
        for key in entry_keys(key) {
            self.0.remove(&key);
        }
    }

    /// A marker is compared with its partition's entry, so that entry must exist.
    fn entry_or_empty(&mut self, key: PartitionKey) -> Entry {
        *self.0.entry(key).or_insert(Entry { leader_epoch: LeaderEpoch::NONE, offset: Offset(0) })
    }
}

fn entry_keys(key: PartitionKey) -> [PartitionKey; 4] {
    [key, suspect_key(key), salvaged_key(key), partial_copy_key(key)]
}

fn suspect_key(key: PartitionKey) -> PartitionKey {
    PartitionKey { index: !key.index, ..key }
}

fn salvaged_key(key: PartitionKey) -> PartitionKey {
    PartitionKey { index: key.index | SALVAGED_BIT, ..key }
}

fn partial_copy_key(key: PartitionKey) -> PartitionKey {
    PartitionKey { index: key.index | PARTIAL_COPY_BIT, ..key }
}
