//! Reconstructs a group's commit history from the records of `__consumer_offsets`.

use super::window::{Commit, Window};
use crate::Fetched;
use crate::failure::Failure;
use protocol::Reader;
use protocol::batch::{BatchError, ControlRecord, Limits, iter_batches};
use protocol::messages::offset_commit_record::{OffsetCommitKey, OffsetCommitValue};
use std::collections::{BTreeMap, HashMap};

/// The key types of an offset commit. Type 0 is Kafka 0.8's and type 1 the current one, with the same fields.
const COMMIT_TYPES: std::ops::RangeInclusive<i16> = 0..=OffsetCommitKey::RECORD_TYPE;

/// The meaning of one record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of the record")]
pub enum Entry {
    /// A commit.
    Commit { group: String, topic: String, partition: i32, offset: i64, timestamp_ms: i64 },
    /// The committed offset was deleted, alone or with its group, or has expired. A commit of offset −1 counts too.
    Forgotten { group: String, topic: String, partition: i32 },
}

/// Reads one partition of `__consumer_offsets` as its coordinator does. A transactional commit takes effect at its
/// commit marker, and does not delay other commits.
#[derive(Debug, Default)]
pub struct Commits {
    /// Where to fetch next, without regard to transactions.
    pub next: i64,
    /// The commits of open transactions, by producer id and record key.
    open: HashMap<i64, BTreeMap<Vec<u8>, Entry>>,
}

impl Commits {
    /// Starts reading at offset `next`.
    #[must_use]
    pub fn at(next: i64) -> Self {
        Self { next, open: HashMap::new() }
    }

    /// Passes the entries that take effect in a fetch response to `take`. The fetch must have started at `next`.
    pub fn read(&mut self, fetched: Fetched, mut take: impl FnMut(Entry)) -> Result<(), Failure> {
        fetched.error.map_or(Ok(()), Err)?;
        let from = self.next;
        let damaged = |cause: BatchError| {
            Failure::failed(format!(
                "{}-{}: a batch at or after offset {from} is damaged: {cause}",
                fetched.topic, fetched.partition
            ))
        };
        for batch in iter_batches(&fetched.records) {
            let batch = match batch {
                // The response may end in the middle of a batch.
                Err(_) if self.next > from => break,
                batch => batch.map_err(damaged)?,
            };
            batch.check_crc().map_err(damaged)?;
            for record in &batch.records(&Limits::default()).map_err(damaged)? {
                let record = record.map_err(damaged)?;
                let Some(key) = record.key.filter(|_| record.offset >= self.next) else { continue };
                if batch.is_control() {
                    let ended = self.open.remove(&batch.producer_id());
                    let committed =
                        ended.filter(|_| matches!(ControlRecord::decode_key(key), Ok(ControlRecord::Commit)));
                    committed.into_iter().flat_map(BTreeMap::into_values).for_each(&mut take);
                } else if let Some(entry) = read(key, record.value) {
                    if batch.is_transactional() {
                        self.open.entry(batch.producer_id()).or_default().insert(key.to_vec(), entry);
                    } else {
                        // The record with the higher offset wins, even if an earlier transaction commits after it.
                        self.open.values_mut().for_each(|open| drop(open.remove(key)));
                        take(entry);
                    }
                }
            }
            self.next = self.next.max(batch.next_offset());
        }
        Ok(())
    }
}

/// Decodes a record. Returns `None` unless it is an offset commit or its tombstone. A group's own tombstone is ignored
/// too, because a change of the group protocol also writes one.
fn read(key: &[u8], value: Option<&[u8]>) -> Option<Entry> {
    let mut reader = Reader::new(key);
    let kind = reader.i16().ok()?;
    if !COMMIT_TYPES.contains(&kind) {
        return None;
    }
    let key = OffsetCommitKey::decode(&mut reader, 0).ok()?;
    let (group, topic, partition) = (key.group.to_string(), key.topic.to_string(), key.partition);
    let Some(value) = value else { return Some(Entry::Forgotten { group, topic, partition }) };
    let mut reader = Reader::new(value);
    let version = reader.i16().ok()?;
    let value = OffsetCommitValue::decode(&mut reader, version).ok()?;
    if value.offset < 0 {
        return Some(Entry::Forgotten { group, topic, partition });
    }
    Some(Entry::Commit { group, topic, partition, offset: value.offset, timestamp_ms: value.commit_timestamp })
}

/// The windows of one group's partitions, fed with records in the order of their offsets.
#[derive(Clone, Debug)]
pub struct History {
    group: String,
    slots: usize,
    min_distance_ms: i64,
    windows: BTreeMap<(String, i32), Window>,
}

impl History {
    /// An empty history for `group`.
    #[must_use]
    pub fn new(group: &str, slots: usize, min_distance_ms: i64) -> Self {
        Self { group: group.to_owned(), slots, min_distance_ms, windows: BTreeMap::new() }
    }

    /// Takes the next record, which may belong to any group.
    ///
    /// Burrow ignores deleted commits. Here they remove the window, since nothing is left to evaluate.
    pub fn take(&mut self, entry: Entry) {
        match entry {
            Entry::Commit { group, topic, partition, offset, timestamp_ms } if group == self.group => {
                let (slots, min_distance_ms) = (self.slots, self.min_distance_ms);
                let window =
                    self.windows.entry((topic, partition)).or_insert_with(|| Window::new(slots, min_distance_ms));
                window.push(Commit { offset, timestamp_ms, lag: None });
            }
            Entry::Forgotten { group, topic, partition } if group == self.group => {
                self.windows.remove(&(topic, partition));
            }
            _ => {}
        }
    }

    /// Every partition that has a commit, in order.
    #[must_use]
    pub fn into_windows(self) -> BTreeMap<(String, i32), Window> {
        self.windows
    }

    /// True when reading further back could not add anything for these partitions.
    #[must_use]
    pub fn is_full_for(&self, partitions: &[(String, i32)]) -> bool {
        partitions.iter().all(|partition| self.windows.get(partition).is_some_and(|window| window.complete() >= 1.0))
    }
}

/// The partition of `__consumer_offsets` that stores a group: Java's `String.hashCode`, made positive as in Kafka.
#[must_use]
pub fn partition_of(group: &str, partitions: i32) -> i32 {
    // Kafka's `Utils.abs` maps `i32::MIN` to 0.
    crate::java::string_hash(group).checked_abs().unwrap_or(0) % partitions
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Writer;

    fn key(group: &str, topic: &str, partition: i32) -> Vec<u8> {
        let mut bytes = 1_i16.to_be_bytes().to_vec();
        let mut writer = Writer::new();
        let key = OffsetCommitKey { group: group.into(), topic: topic.into(), partition };
        key.encode(&mut writer, 0).expect("a good key");
        bytes.extend(writer.into_bytes().expect("plain"));
        bytes
    }

    fn value(offset: i64, commit_timestamp: i64) -> Vec<u8> {
        let mut bytes = 3_i16.to_be_bytes().to_vec();
        let mut writer = Writer::new();
        let value = OffsetCommitValue { offset, commit_timestamp, leader_epoch: -1, ..Default::default() };
        value.encode(&mut writer, 3).expect("a good value");
        bytes.extend(writer.into_bytes().expect("plain"));
        bytes
    }

    #[test]
    fn a_commit_and_its_tombstone() {
        let entry = read(&key("g", "t", 3), Some(&value(17, 99))).expect("a commit");
        let commit = Entry::Commit { group: "g".into(), topic: "t".into(), partition: 3, offset: 17, timestamp_ms: 99 };
        assert_eq!(entry, commit);
        let gone = Entry::Forgotten { group: "g".into(), topic: "t".into(), partition: 3 };
        assert_eq!(read(&key("g", "t", 3), None), Some(gone));
    }

    #[test]
    fn other_records_are_skipped() {
        assert_eq!(read(&[0, 9, 1, 2, 3], Some(&[0, 0])), None);
        assert_eq!(read(&[0], None), None);
        assert_eq!(read(&key("g", "t", 3)[..6], Some(&value(1, 1))), None);
        assert_eq!(read(&key("g", "t", 3), Some(&[0, 77])), None);
    }

    #[test]
    fn only_the_groups_own_commits_count_and_a_deletion_forgets_them() {
        let mut history = History::new("g", 2, 0);
        for (group, offset) in [("g", 1), ("other", 5), ("g", 2), ("g", 3)] {
            history.take(read(&key(group, "t", 0), Some(&value(offset, offset * 10))).expect("a commit"));
        }
        assert!(history.is_full_for(&[("t".into(), 0)]));
        assert!(!history.is_full_for(&[("t".into(), 0), ("t".into(), 1)]));
        let windows = history.clone().into_windows();
        let offsets: Vec<_> = windows[&("t".to_owned(), 0)].commits().iter().map(|commit| commit.offset).collect();
        assert_eq!(offsets, [2, 3]);
        history.take(read(&key("g", "t", 0), Some(&value(-1, 40))).expect("none from now on"));
        assert!(history.into_windows().is_empty());
    }

    #[test]
    fn groups_map_to_the_same_partitions_as_in_kafka() {
        // Utils.abs("g1".hashCode()) % 50 and so on, from Kafka's own arithmetic.
        assert_eq!(partition_of("g1", 50), 42);
        assert_eq!(partition_of("test-consumer-group", 50), 31);
        // "polygenelubricants".hashCode() is i32::MIN; "retention.ms".hashCode() is -1339220362.
        assert_eq!(partition_of("polygenelubricants", 50), 0);
        assert_eq!(partition_of("retention.ms", 50), 12);
    }
}
