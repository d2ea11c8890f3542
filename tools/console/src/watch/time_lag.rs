//! Time lag: the age of the first record that a group has not read, by that record's timestamp.
//!
//! A timestamp costs a fetch of one batch, so it is kept until the group commits another offset, and a round has a
//! budget. A record that arrived moments ago is not fetched at all, which makes groups that keep up free. Where the
//! timestamp is absent, in the future or unreadable, the time lag is the time since the record was seen to arrive.
//!
//! The same fetch shows when [only markers](client::lag::markers) are left, which corrects the group's status.

use super::Group;
use super::ends::EndOffsetHistory;
use super::round::{Logs, TopicPartition};
use client::lag::rules::{Status, Verdict};
use client::{FetchFrom, FetchLimits, Fetched};
use protocol::Uuid;
use protocol::batch::{Limits, iter_batches};
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

/// A record that was seen to arrive within this time is not fetched. It is twice the default interval of automatic
/// commits.
const RECENT_MS: i64 = 10_000;
/// How long until a record without a known timestamp is fetched again.
const RETRY_MS: i64 = 60_000;
/// A round stops fetching at the first of these limits.
const FETCHES_MAX: usize = 256;
const BYTES_MAX: usize = 8 << 20;
const DURATION_MAX: Duration = Duration::from_millis(500);
/// The most that one batch is decompressed to.
const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;
/// Fetches for one committed offset. It takes several where markers or compacted batches come before the record.
const STEPS_MAX: u64 = client::lag::markers::MARKERS_MAX;

/// The timestamps that are known, by group and partition.
#[derive(Default)]
pub(super) struct TimeLags(HashMap<(String, TopicPartition), Sample>);

/// The first record at or after an offset.
#[derive(Clone, Copy)]
struct Sample {
    /// The topic's id, and the offset at which the search began.
    from: (Uuid, i64),
    /// The record's offset, or how far the search came without finding one.
    offset: i64,
    timestamp_ms: Option<i64>,
    fetched_ms: i64,
}

/// A partition in which a group lags.
struct Lagging<'a> {
    key: (String, TopicPartition),
    from: (Uuid, i64),
    lag: u64,
    ends: &'a EndOffsetHistory,
    sample: Option<Sample>,
    lag_ms: &'a mut i64,
    verdict: &'a mut Verdict,
}

/// What a round has spent.
struct Budget {
    fetches: usize,
    bytes: usize,
    started_at: Instant,
}

impl TimeLags {
    /// Sets `lag_ms` in every row that has lag, and discounts markers. `fetch` returns `None` if it fails.
    pub(super) fn measure(
        &mut self,
        groups: &mut BTreeMap<String, Group>,
        logs: &Logs,
        now_ms: i64,
        mut fetch: impl FnMut(FetchFrom<'_>, &FetchLimits) -> Option<Fetched>,
    ) {
        let mut lagging = Vec::new();
        for (name, group) in groups.iter_mut() {
            for row in group.rows.iter_mut().filter(|row| row.lag > 0) {
                let Some((id, partitions)) = logs.get(&*row.topic) else { continue };
                let Some((start, ends)) = partitions.get(row.partition as usize) else { continue };
                let offset = row.offset().max(*start);
                row.lag_ms = observed_ms(ends, offset, now_ms);
                let is_recent = ends.has_seen_arrive(offset) && row.lag_ms < RECENT_MS;
                if !is_recent || row.verdict.may_be_due_to_markers(row.lag) {
                    let key = (name.clone(), (row.topic.clone(), row.partition));
                    let sample = self.0.get(&key).copied().filter(|it| it.from.0 == *id);
                    lagging.push(Lagging {
                        key,
                        from: (*id, offset),
                        lag: row.lag,
                        ends,
                        sample,
                        lag_ms: &mut row.lag_ms,
                        verdict: &mut row.verdict,
                    });
                }
            }
        }

        // The oldest sample goes first, so that no partition starves. Ties go to the largest lag, because metrics show
        // a topic's maximum.
        client::sort::by_key(&mut lagging, |it| (it.sample.map(|sample| sample.fetched_ms), std::cmp::Reverse(it.lag)));
        let mut budget = Budget { fetches: 0, bytes: 0, started_at: Instant::now() };
        self.0.clear();
        for mut it in lagging {
            if it.is_due(now_ms) && !budget.is_spent() {
                it.sample = Some(it.search(now_ms, &mut budget, &mut fetch));
            }
            let Some(sample) = it.sample else { continue };
            *it.lag_ms = it.age_ms(sample, now_ms);
            if it.has_only_markers(sample) {
                it.verdict.discount_markers();
            }
            self.0.insert(it.key, sample);
        }

        for group in groups.values_mut() {
            group.status = group.rows.iter().map(|row| row.verdict.status).max().unwrap_or(Status::Ok).min(Status::Err);
        }
    }
}

impl Lagging<'_> {
    fn is_due(&self, now_ms: i64) -> bool {
        let Some(sample) = self.sample.filter(|it| it.from == self.from) else { return true };
        sample.timestamp_ms.is_none() && self.is_before_end(sample.offset) && now_ms - sample.fetched_ms >= RETRY_MS
    }

    /// Whether the search has passed all of the lag without finding a record.
    fn has_only_markers(&self, sample: Sample) -> bool {
        sample.from == self.from && sample.timestamp_ms.is_none() && sample.offset.abs_diff(self.from.1) >= self.lag
    }

    fn is_before_end(&self, offset: i64) -> bool {
        self.ends.latest().is_some_and(|end| offset < end)
    }

    fn search(
        &self,
        now_ms: i64,
        budget: &mut Budget,
        fetch: &mut impl FnMut(FetchFrom<'_>, &FetchLimits) -> Option<Fetched>,
    ) -> Sample {
        // A broker returns the first batch whatever the limits. It waits only if that is in tiered storage.
        let limits =
            FetchLimits { max_wait: DURATION_MAX / 2, max_bytes: 1, partition_max_bytes: 1, ..Default::default() };
        let (topic, partition) = (&*self.key.1.0, self.key.1.1);
        let mut sample = Sample { from: self.from, offset: self.from.1, timestamp_ms: None, fetched_ms: now_ms };

        for _ in 0..STEPS_MAX {
            if !self.is_before_end(sample.offset) {
                break;
            }
            budget.fetches += 1;
            let Some(fetched) = fetch(FetchFrom { topic, partition, offset: sample.offset }, &limits) else { break };
            budget.bytes += fetched.records.len();
            let Some(Ok(batch)) = iter_batches(&fetched.records).next() else { break };
            // If a batch is too large to decompress, its maximum timestamp still gives a lower bound for the lag.
            let Ok(records) = batch.records(&Limits { decompressed_bytes_max: DECOMPRESSED_BYTES_MAX }) else {
                return Sample { timestamp_ms: Some(batch.max_timestamp()), ..sample };
            };

            let first = (&records).into_iter().map_while(Result::ok).find(|it| it.offset >= sample.offset);
            if let Some(record) = first.filter(|_| !batch.is_control()) {
                return Sample { offset: record.offset, timestamp_ms: Some(record.timestamp), ..sample };
            }
            sample.offset = batch.next_offset();
        }
        sample
    }

    fn age_ms(&self, sample: Sample, now_ms: i64) -> i64 {
        // If the group has advanced and has no new sample yet, its lag is assumed to be unchanged.
        let (offset, at_ms) =
            if sample.from == self.from { (sample.offset, now_ms) } else { (self.from.1, sample.fetched_ms) };
        let by_timestamp = sample.timestamp_ms.filter(|ms| *ms > 0).map_or(0, |ms| at_ms - ms);
        by_timestamp.max(observed_ms(self.ends, offset, now_ms))
    }
}

impl Budget {
    fn is_spent(&self) -> bool {
        self.fetches >= FETCHES_MAX || self.bytes >= BYTES_MAX || self.started_at.elapsed() >= DURATION_MAX
    }
}

/// For how long the record at `offset` is known to have been there.
fn observed_ms(ends: &EndOffsetHistory, offset: i64, now_ms: i64) -> i64 {
    ends.arrival_ms(offset).map_or(0, |ms| (now_ms - ms).max(0))
}
