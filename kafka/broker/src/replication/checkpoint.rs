//! The high watermarks of a shard as bytes. They are a floor after a restart: without them, a leader whose ISR is too small would show
//! consumers nothing.
//!
//! ```text
//! for each partition: topic id 16 | index i32 | leader epoch i32 | high watermark i64      big-endian
//! ```
//!
//! A second entry, with the index complemented, marks a log that may have lost its end. Recovery sees that only once, and a second
//! restart must not make the log look complete. An entry with bit 30 of the index set has the log's salvage epoch in place of
//! the high watermark (`partition/salvage.rs`). One with bit 29 set marks the unfinished copy that replaces a log which was set aside.

use crate::PartitionKey;
use protocol::{DecodeError, Reader};
use std::collections::BTreeMap;

/// The lowest bit of an index that makes its entry a mark.
const PARTIAL_COPY_BIT: i32 = 1 << 29;

/// Leader epoch and high watermark, by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HighWatermarks(pub(crate) BTreeMap<PartitionKey, (i32, i64)>);

impl HighWatermarks {
    /// Adds what a shard wrote. A partition may have had several shards in turn; its newest entry counts.
    pub fn read(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let mut r = Reader::new(bytes);
        while r.position() < bytes.len() {
            let (key, entry) = (PartitionKey { topic: r.uuid()?, index: r.i32()? }, (r.i32()?, r.i64()?));
            self.0.entry(key).and_modify(|known| *known = entry.max(*known)).or_insert(entry);
        }
        Ok(())
    }

    /// Adds one of Kafka's, which has no epoch.
    pub fn inherit(&mut self, key: PartitionKey, offset: i64) {
        self.0.entry(key).or_insert((-1, offset));
    }

    /// That of a partition.
    pub fn get(&self, key: &PartitionKey) -> Option<i64> {
        self.0.get(key).map(|(_, offset)| *offset)
    }

    pub(crate) fn mark_suspect(&mut self, key: PartitionKey) {
        let entry = *self.0.entry(key).or_insert((-1, 0));
        self.0.insert(suspect_key(key), entry);
    }

    pub(crate) fn mark_salvaged(&mut self, key: PartitionKey, salvage_epoch: i32) {
        let (leader_epoch, _) = *self.0.entry(key).or_insert((-1, 0));
        self.0.insert(salvage_key(key), (leader_epoch, salvage_epoch.into()));
    }

    /// Call it before [`HighWatermarks::take`]. A newer entry from another shard voids it.
    pub(crate) fn take_salvage_epoch(&mut self, key: PartitionKey) -> Option<i32> {
        let (leader_epoch, salvage_epoch) = self.0.remove(&salvage_key(key))?;
        let is_current = self.0.get(&key).is_some_and(|(newest, _)| *newest <= leader_epoch);
        salvage_epoch.try_into().ok().filter(|_| is_current)
    }

    pub(crate) fn mark_partial_copy(&mut self, key: PartitionKey) {
        let entry = *self.0.entry(key).or_insert((-1, 0));
        self.0.insert(partial_copy_key(key), entry);
    }

    /// Call it before [`HighWatermarks::take`]. A newer entry from another shard voids the mark.
    pub(crate) fn take_partial_copy(&mut self, key: PartitionKey) -> bool {
        self.0.remove(&partial_copy_key(key)).is_some_and(|mark| Some(&mark) >= self.0.get(&key))
    }

    /// Copies what `other` has for a partition.
    pub(crate) fn carry_over(&mut self, other: &HighWatermarks, key: PartitionKey) {
        for key in entry_keys(key) {
            self.0.extend(other.0.get(&key).map(|entry| (key, *entry)));
        }
    }

    /// Removes all entries of a partition.
    pub(crate) fn remove(&mut self, key: PartitionKey) {
        for key in entry_keys(key) {
            self.0.remove(&key);
        }
    }

    /// Removes a partition's high watermark, and whether its log is suspect. A newer entry from another shard voids the mark.
    pub(crate) fn take(&mut self, key: PartitionKey) -> (i64, bool) {
        let (entry, mark) = (self.0.remove(&key), self.0.remove(&suspect_key(key)));
        (entry.map_or(0, |(_, offset)| offset), mark.is_some() && mark >= entry)
    }

    /// Groups the partitions, each with its marks.
    pub fn group_by<K: Ord>(&self, group_of: impl Fn(PartitionKey) -> K) -> BTreeMap<K, HighWatermarks> {
        let mut groups = BTreeMap::<K, HighWatermarks>::new();
        for key in self.0.keys().filter(|key| (0..PARTIAL_COPY_BIT).contains(&key.index)) {
            groups.entry(group_of(*key)).or_default().carry_over(self, *key);
        }
        groups
    }

    /// What [`HighWatermarks::read`] takes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (key, (epoch, offset)) in &self.0 {
            for field in [&key.topic.0[..], &key.index.to_be_bytes(), &epoch.to_be_bytes(), &offset.to_be_bytes()] {
                bytes.extend_from_slice(field);
            }
        }
        bytes
    }
}

fn entry_keys(key: PartitionKey) -> [PartitionKey; 4] {
    [key, suspect_key(key), salvage_key(key), partial_copy_key(key)]
}

fn salvage_key(key: PartitionKey) -> PartitionKey {
    PartitionKey { index: key.index | 1 << 30, ..key }
}

fn partial_copy_key(key: PartitionKey) -> PartitionKey {
    PartitionKey { index: key.index | PARTIAL_COPY_BIT, ..key }
}

fn suspect_key(key: PartitionKey) -> PartitionKey {
    PartitionKey { index: !key.index, ..key }
}
