//! Checks a partition's log against the clients' history. Pure: no I/O and no clock.

use crate::history::{Acked, PartitionHistory};
use crate::partitions::Partition;
use crate::record::Identity;
use std::collections::BTreeMap;

/// A partition, read from its first offset to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogContents {
    /// The log start offset.
    pub start: i64,
    /// The offset after the last record.
    pub end: i64,
    /// Every record in log order: its offset, and its identity if the value is valid.
    pub records: Vec<(i64, Option<Identity>)>,
    /// Every batch: base offset, next offset, checksum.
    pub batches: Vec<(i64, i64, u32)>,
    /// Bytes of all batches.
    pub bytes: u64,
}

/// A broken guarantee.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// Acknowledged records are missing.
    #[error("{partition}: {missing} of the acknowledged records {acked:?} are lost; the log has {start}..{end}")]
    Lost {
        /// The partition.
        partition: String,
        /// The batch.
        acked: Acked,
        /// The number of its records that are missing.
        missing: u32,
        /// The log's first offset.
        start: i64,
        /// The log's end.
        end: i64,
    },
    /// An acknowledged batch is at a different offset than the response reported.
    #[error("{partition}: the acknowledged batch {acked:?} is at another offset, {at}")]
    Moved {
        /// The partition.
        partition: String,
        /// The batch.
        acked: Acked,
        /// The actual offset of its first record.
        at: i64,
    },
    /// The log end or the committed offset has moved back from a previously observed value.
    #[error("{partition}: {what} reached {reached}, but the log or the commit is back at {now}")]
    Regressed {
        /// The partition.
        partition: String,
        /// What observed the higher offset.
        what: &'static str,
        /// The offset that was observed.
        reached: i64,
        /// The current offset.
        now: i64,
    },
    /// A consumer saw a different batch at this offset.
    #[error("{partition}: the batch at {base} is not the one that a consumer saw there")]
    Changed {
        /// The partition.
        partition: String,
        /// The batch's base offset.
        base: i64,
    },
    /// A record is in the log twice.
    #[error("{partition}: {identity:?} is duplicated at {at}")]
    Duplicated {
        /// The partition.
        partition: String,
        /// The record.
        identity: Identity,
        /// Its second offset.
        at: i64,
    },
    /// A record follows one that was sent after it, or an earlier record is missing.
    #[error("{partition}: {identity:?} at {at} follows sequence {before:?} of the same producer")]
    Reordered {
        /// The partition.
        partition: String,
        /// The record.
        identity: Identity,
        /// Its offset.
        at: i64,
        /// The sequence that came before it in the log.
        before: Option<u64>,
    },
    /// No producer sent this record to this partition.
    #[error("{partition}: no producer sent the record at {at} ({identity:?})")]
    Phantom {
        /// The partition.
        partition: String,
        /// Its offset.
        at: i64,
        /// The identity in the value, if the value is valid.
        identity: Option<Identity>,
    },
    /// The offsets are not consecutive.
    #[error("{partition}: offset {got} where {expected} should be")]
    Hole {
        /// The partition.
        partition: String,
        /// The actual offset.
        got: i64,
        /// The expected offset.
        expected: i64,
    },
    /// Retention deleted more than its limit allows.
    #[error("{partition}: starts at {start} with {bytes} bytes left, fewer than retention leaves")]
    Deleted {
        /// The partition.
        partition: String,
        /// The log's first offset.
        start: i64,
        /// The bytes that remain.
        bytes: u64,
    },
    /// A producer's next batch was rejected as out of order.
    #[error("{partition}: error {code} for the next sequence {sequence} of producer {producer}")]
    Rejected {
        /// The partition.
        partition: String,
        /// Kafka's error code.
        code: i16,
        /// The producer.
        producer: u32,
        /// Its sequence.
        sequence: u64,
    },
    /// A producer id was allocated twice.
    #[error("producer id {producer_id} was allocated twice")]
    DuplicateProducerId {
        /// The id.
        producer_id: i64,
    },
    /// A topic's existence contradicts its last acknowledged creation or deletion.
    #[error("topic {name}: {what}")]
    Topic {
        /// Its name.
        name: String,
        /// What is wrong.
        what: &'static str,
    },
    /// The node fails to start, exits unexpectedly, or does not respond.
    #[error("the node: {0}")]
    Node(String),
}

/// The category of a violation in the summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Something acknowledged, committed or seen is gone.
    Lost,
    /// A duplicate record.
    Duplicated,
    /// A record out of order or at the wrong offset.
    Reordered,
    /// A record that no producer sent.
    Phantom,
    /// Everything else.
    Other,
}

impl Violation {
    /// The violation's class, and the number of records affected.
    pub fn class(&self) -> (Class, u64) {
        match self {
            Violation::Lost { missing, .. } => (Class::Lost, u64::from(*missing)),
            Violation::Regressed { .. } | Violation::Changed { .. } | Violation::Deleted { .. } => (Class::Lost, 1),
            Violation::Duplicated { .. } => (Class::Duplicated, 1),
            Violation::Moved { .. } | Violation::Reordered { .. } | Violation::Hole { .. } => (Class::Reordered, 1),
            Violation::Phantom { .. } => (Class::Phantom, 1),
            Violation::Rejected { .. }
            | Violation::DuplicateProducerId { .. }
            | Violation::Topic { .. }
            | Violation::Node(_) => (Class::Other, 1),
        }
    }
}

/// Returns all violations in one partition. `number` is its index in the list of partitions, and `is_idempotent`
/// returns whether a producer is idempotent.
pub fn check(
    number: usize,
    partition: &Partition,
    history: &PartitionHistory,
    found: &LogContents,
    is_idempotent: impl Fn(u32) -> bool,
) -> Vec<Violation> {
    let mut check = Check { number, partition, history, found, violations: Vec::new() };
    check.offsets();
    check.identities();
    check.order(is_idempotent);
    check.acknowledged();
    check.seen();
    check.retention();
    check.violations
}

/// Counts the missing records that were acknowledged after a power cut. They are reported, but are not violations.
pub fn late_lost(number: usize, partition: &Partition, history: &PartitionHistory, found: &LogContents) -> u64 {
    let late = PartitionHistory { acked: history.late.clone(), ..PartitionHistory::default() };
    let mut check = Check { number, partition, history: &late, found, violations: Vec::new() };
    check.acknowledged();
    let missing = check
        .violations
        .iter()
        .map(|violation| if let Violation::Lost { missing, .. } = violation { *missing } else { 0 });
    missing.map(u64::from).sum()
}

struct Check<'a> {
    number: usize,
    partition: &'a Partition,
    history: &'a PartitionHistory,
    found: &'a LogContents,
    violations: Vec<Violation>,
}

impl Check<'_> {
    fn offsets(&mut self) {
        let mut expected = self.found.start;
        for &(got, _) in &self.found.records {
            if got != expected {
                self.violations.push(Violation::Hole { partition: self.partition.to_string(), got, expected });
            }
            expected = got + 1;
        }
        if expected != self.found.end {
            self.violations.push(Violation::Hole {
                partition: self.partition.to_string(),
                got: self.found.end,
                expected,
            });
        }
    }

    fn identities(&mut self) {
        for &(at, identity) in &self.found.records {
            let was_sent = |identity: Identity| {
                identity.partition as usize == self.number
                    && self.history.sent.get(&identity.producer).is_some_and(|&next| identity.sequence < next)
            };
            if !identity.is_some_and(was_sent) {
                self.violations.push(Violation::Phantom { partition: self.partition.to_string(), at, identity });
            }
        }
    }

    /// Each producer's sequences must increase. An idempotent producer's must be consecutive, and start at 0 unless
    /// retention deleted the first ones.
    fn order(&mut self, is_idempotent: impl Fn(u32) -> bool) {
        let mut last: BTreeMap<u32, u64> = BTreeMap::new();
        let mut out_of_order = Vec::new();
        for &(at, identity) in &self.found.records {
            let Some(identity) = identity else { continue };
            let before = last.insert(identity.producer, identity.sequence);
            let has_gap = match before {
                Some(before) => identity.sequence != before + 1,
                None => identity.sequence != 0 && self.found.start == 0,
            };
            let goes_back = before.is_some_and(|before| identity.sequence <= before);
            if goes_back || (has_gap && is_idempotent(identity.producer)) {
                out_of_order.push((at, identity, before));
            }
        }
        for (at, identity, before) in out_of_order {
            let first = self.position_of(identity);
            let partition = self.partition.to_string();
            self.violations.push(match first {
                Some(first) if first < at => Violation::Duplicated { partition, identity, at },
                _ => Violation::Reordered { partition, identity, at, before },
            });
        }
    }

    fn acknowledged(&mut self) {
        for acked in &self.history.acked {
            match acked.offset {
                Some(offset) if offset >= self.found.start => self.acknowledged_at(acked, offset),
                // Retention may have deleted it, which is not a loss.
                _ if self.partition.retained_bytes.is_some() => {}
                _ => self.acknowledged_somewhere(acked),
            }
        }
    }

    fn acknowledged_at(&mut self, acked: &Acked, offset: i64) {
        let here =
            (0..acked.count).filter(|&n| self.at(offset + i64::from(n)) == Some(self.identity(acked, n))).count();
        if here < acked.count as usize {
            self.acknowledged_somewhere(acked);
        }
    }

    /// Reports an acknowledged batch as either lost or at the wrong offset.
    fn acknowledged_somewhere(&mut self, acked: &Acked) {
        let found: Vec<i64> = (0..acked.count).filter_map(|n| self.position_of(self.identity(acked, n))).collect();
        let missing = acked.count - found.len() as u32;
        let (partition, acked) = (self.partition.to_string(), *acked);
        if missing > 0 {
            let LogContents { start, end, .. } = *self.found;
            self.violations.push(Violation::Lost { partition, acked, missing, start, end });
        } else if acked.offset.is_some() {
            self.violations.push(Violation::Moved { partition, acked, at: found[0] });
        }
    }

    fn seen(&mut self) {
        let PartitionHistory { seen, seen_end, .. } = self.history;
        if *seen_end > self.found.end {
            let (partition, reached, now) = (self.partition.to_string(), *seen_end, self.found.end);
            self.violations.push(Violation::Regressed { partition, what: "a consumer", reached, now });
        }
        let in_log: BTreeMap<i64, (i64, u32)> =
            self.found.batches.iter().map(|&(base, next, crc)| (base, (next, crc))).collect();
        for (&base, seen) in seen.range(self.found.start..self.found.end.max(self.found.start)) {
            if in_log.get(&base) != Some(&(seen.next, seen.crc)) {
                self.violations.push(Violation::Changed { partition: self.partition.to_string(), base });
            }
        }
    }

    fn retention(&mut self) {
        // The size that retention saw may have included an unacknowledged tail that recovery has since truncated.
        let left_min = self.partition.retained_bytes.map(|bytes| bytes.saturating_sub(TORN_BYTES_MAX));
        let LogContents { start, bytes, .. } = *self.found;
        if start > 0 && left_min.is_none_or(|min| bytes < min) {
            self.violations.push(Violation::Deleted { partition: self.partition.to_string(), start, bytes });
        }
    }

    fn identity(&self, acked: &Acked, n: u32) -> Identity {
        Identity { producer: acked.producer, partition: self.number as u32, sequence: acked.first + u64::from(n) }
    }

    fn at(&self, offset: i64) -> Option<Identity> {
        let at = self.found.records.binary_search_by_key(&offset, |&(offset, _)| offset).ok()?;
        self.found.records[at].1
    }

    fn position_of(&self, identity: Identity) -> Option<i64> {
        self.found.records.iter().find(|(_, found)| *found == Some(identity)).map(|&(at, _)| at)
    }
}

/// The most unacknowledged bytes that the clients can have in one partition.
const TORN_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Seen;

    const PARTITION: Partition = Partition { topic: "t", index: 0, retained_bytes: None };

    fn identity(producer: u32, sequence: u64) -> Identity {
        Identity { producer, partition: 0, sequence }
    }

    /// Producer 0 is idempotent, 1 is plain; both sent ten records, 0.0-2 and 1.0 were acknowledged, one batch was seen.
    fn history() -> PartitionHistory {
        PartitionHistory {
            sent: BTreeMap::from([(0, 10), (1, 10)]),
            acked: vec![
                Acked { offset: Some(0), producer: 0, first: 0, count: 3 },
                Acked { offset: Some(3), producer: 1, first: 0, count: 1 },
            ],
            seen: BTreeMap::from([(0, Seen { next: 3, crc: 77 })]),
            seen_end: 3,
            ..PartitionHistory::default()
        }
    }

    /// Builds a log with one record for each entry.
    fn found(records: &[(u32, u64)]) -> LogContents {
        let records: Vec<_> =
            (0..).zip(records).map(|(at, &(producer, n))| (at, Some(identity(producer, n)))).collect();
        LogContents { end: records.len() as i64, records, batches: vec![(0, 3, 77)], ..LogContents::default() }
    }

    fn classes(partition: &Partition, found: &LogContents) -> Vec<Class> {
        check(0, partition, &history(), found, |producer| producer == 0)
            .iter()
            .map(|violation| violation.class().0)
            .collect()
    }

    const INTACT: &[(u32, u64)] = &[(0, 0), (0, 1), (0, 2), (1, 0)];

    #[test]
    fn unacknowledged_records_may_follow_acknowledged_ones() {
        assert_eq!(classes(&PARTITION, &found(INTACT)), []);
        let more = [INTACT, &[(0, 3), (1, 7)]].concat();
        assert_eq!(classes(&PARTITION, &found(&more)), [], "what was sent may be there, a plain producer's with gaps");
    }

    #[test]
    fn each_kind_of_violation_is_reported() {
        let with = |tail: &[(u32, u64)]| found(&[INTACT, tail].concat());
        assert_eq!(classes(&PARTITION, &found(&INTACT[..3])), [Class::Lost], "an acknowledged tail");
        assert_eq!(classes(&PARTITION, &with(&[(0, 3), (0, 3)])), [Class::Duplicated]);
        assert_eq!(classes(&PARTITION, &with(&[(1, 5), (1, 4)])), [Class::Reordered]);
        assert_eq!(classes(&PARTITION, &with(&[(0, 4)])), [Class::Reordered], "an idempotent producer leaves no gap");
        assert_eq!(classes(&PARTITION, &with(&[(1, 10)])), [Class::Phantom], "not sent yet");
        assert_eq!(classes(&PARTITION, &with(&[(2, 0)])), [Class::Phantom], "no such producer");
        assert_eq!(classes(&PARTITION, &found(&[(1, 0), (0, 0), (0, 1), (0, 2)])), [Class::Reordered; 2], "moved");
    }

    #[test]
    fn values_offsets_and_consumed_batches_are_checked() {
        let mut bad = found(INTACT);
        bad.records[2].1 = None;
        assert_eq!(classes(&PARTITION, &bad), [Class::Phantom, Class::Lost]);
        let mut bad = found(INTACT);
        bad.records[3].0 = 4;
        assert!(classes(&PARTITION, &bad).contains(&Class::Reordered), "a hole in the offsets");
        let mut bad = found(INTACT);
        bad.batches[0].2 = 78;
        assert_eq!(classes(&PARTITION, &bad), [Class::Lost], "not the bytes that a consumer saw");
        let mut history = history();
        history.seen_end = 5;
        let violations = check(0, &PARTITION, &history, &found(INTACT), |_| false);
        assert!(matches!(violations[..], [Violation::Regressed { reached: 5, now: 4, .. }]));
    }

    #[test]
    fn only_retention_advances_the_log_start_and_within_its_limit() {
        let mut trimmed = found(INTACT);
        (trimmed.start, trimmed.bytes) = (3, 1000);
        trimmed.records.drain(..3);
        assert_eq!(classes(&PARTITION, &trimmed), [Class::Lost, Class::Lost], "the records and the start");
        assert_eq!(classes(&Partition { retained_bytes: Some(1000), ..PARTITION }, &trimmed), []);
        assert_eq!(
            classes(&Partition { retained_bytes: Some(TORN_BYTES_MAX + 1001), ..PARTITION }, &trimmed),
            [Class::Lost]
        );
    }
}
