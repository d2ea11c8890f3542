//! Which records one fetch takes from one share partition. Only batch headers are read, and batches are sent as they are stored.

use super::config::ShareConfig;
use super::limits::OVERSHOOT_MAX;
use super::window::Window;
use crate::Chunk;
use protocol::batch::{AbortedTransaction, BatchView, iter_batches};
use protocol::messages::share_fetch::AcquiredRecords;
use std::ops::Range;
use std::sync::Arc;

/// What a fetch may still take. It travels from shard to shard with the fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) records: i64,
    pub(crate) bytes_min: usize,
    pub(crate) bytes_max: usize,
    pub(crate) bytes_taken: usize,
    /// The size of acquired ranges that the client prefers.
    pub(crate) batch_size: i64,
    /// Acquire mode 1: `records` holds even inside a batch (KIP-1206).
    pub(crate) is_record_limit: bool,
    /// No partition has missed in tiered storage yet. They are read one after another, so their waits would add up.
    pub(crate) may_wait_for_download: bool,
}

impl Budget {
    pub(super) fn is_spent(&self) -> bool {
        self.records <= 0 || self.bytes_taken >= self.bytes_max
    }

    /// Whether the fetch need not wait for more.
    pub(super) fn is_satisfied(&self) -> bool {
        self.is_spent() || self.bytes_taken >= self.bytes_min.max(1)
    }
}

/// Acquired offsets and the whole batches that contain them, both ascending.
#[derive(Debug)]
pub(crate) struct Delivery<C> {
    pub(crate) ranges: Vec<AcquiredRecords>,
    pub(crate) pieces: Vec<C>,
}

impl<C> Default for Delivery<C> {
    fn default() -> Self {
        Delivery { ranges: Vec::new(), pieces: Vec::new() }
    }
}

impl<C: Chunk> Delivery<C> {
    /// Adds what the same fetch has acquired later, while it waited for `min_bytes`.
    pub(super) fn merge(&mut self, later: Delivery<C>) {
        let Some((last, first)) = self.ranges.last().zip(later.ranges.first()) else { return *self = later };
        let last_batch = self.pieces.last().and_then(|piece| iter_batches(piece).flatten().last());
        if last_batch.map_or(last.last_offset, |batch| batch.last_offset()) < first.first_offset {
            self.ranges.extend(later.ranges);
            return self.pieces.extend(later.pieces);
        }

        // Released records lie before or among the others. Ranges overlap only if the earlier lock was lost.
        for range in later.ranges {
            let from = self.ranges.partition_point(|it| it.last_offset < range.first_offset);
            let upto = self.ranges.partition_point(|it| it.first_offset <= range.last_offset);
            self.ranges.drain(from..upto);
            self.ranges.insert(from, range);
        }
        let mut batches: Vec<(i64, C)> = Vec::new();
        for piece in self.pieces.iter().chain(&later.pieces) {
            for (bytes, batch) in positioned(piece) {
                if let Err(index) = batches.binary_search_by_key(&batch.base_offset(), |(offset, _)| *offset) {
                    batches.insert(index, (batch.base_offset(), piece.slice(bytes)));
                }
            }
        }
        self.pieces = batches.into_iter().map(|(_, batch)| batch).collect();
    }
}

/// Calling order: read the log at [`Acquisition::next_offset`] and [`Acquisition::take`] from that, repeatedly; then
/// [`Acquisition::finish`].
pub(super) struct Acquisition<'a, C> {
    window: &'a mut Window,
    config: &'a ShareConfig,
    member: &'a Arc<str>,
    deadline_ms: u64,
    pub(super) budget: &'a mut Budget,
    delivery: Delivery<C>,
    /// The offsets that are still of interest.
    remaining: Range<i64>,
    /// How many more records may be taken, once the first is one that has failed repeatedly.
    suspects_left: Option<i64>,
}

impl<'a, C: Chunk> Acquisition<'a, C> {
    /// `end` is the high watermark or the last stable offset.
    pub(super) fn new(
        window: &'a mut Window,
        config: &'a ShareConfig,
        member: &'a Arc<str>,
        budget: &'a mut Budget,
        end: i64,
        now_ms: u64,
    ) -> Self {
        let (delivery, deadline_ms) = (Delivery::default(), now_ms + config.lock_ms);
        Acquisition { window, config, member, deadline_ms, budget, delivery, remaining: 0..end, suspects_left: None }
    }

    pub(super) fn next_offset(&self) -> Option<i64> {
        let (offset, _) = self.window.next_available(self.remaining.start, self.config)?;
        (offset < self.remaining.end && !self.budget.is_spent()).then_some(offset)
    }

    /// Acquires from batches that were read at offset `from`.
    pub(super) fn take(&mut self, from: i64, pieces: &[C], aborted: &[AbortedTransaction]) {
        self.remaining.start = from;
        for piece in pieces {
            let mut wanted = 0..0;
            for (bytes, batch) in positioned(piece) {
                if batch.base_offset() > self.remaining.start {
                    // Compaction has removed these offsets (KAFKA-17351).
                    self.window.skip(self.remaining.start..batch.base_offset());
                }
                let Some(first) = self.next_offset() else {
                    self.remaining.end = 0;
                    return self.send(piece, wanted);
                };

                if is_aborted(&batch, aborted) {
                    self.window.skip(batch.base_offset()..batch.next_offset());
                } else if first < batch.next_offset() && self.take_batch(first, &batch) {
                    if wanted.end < bytes.start {
                        self.send(piece, std::mem::replace(&mut wanted, bytes.clone()));
                    }
                    wanted.end = bytes.end;
                }
                self.remaining.start = batch.next_offset();
            }
            self.send(piece, wanted);
        }
    }

    pub(super) fn finish(self) -> Delivery<C> {
        for range in self.delivery.ranges.iter().filter(|range| range.delivery_count == 1) {
            self.window.form_cohort(range.first_offset..range.last_offset + 1);
        }
        self.delivery
    }

    fn send(&mut self, piece: &C, bytes: Range<usize>) {
        if !bytes.is_empty() {
            self.delivery.pieces.push(piece.slice(bytes));
        }
    }

    /// Whether any record of the batch was acquired.
    fn take_batch(&mut self, mut from: i64, batch: &BatchView<'_>) -> bool {
        // The first batch of a response is sent whatever its size.
        if self.budget.bytes_taken > 0 && self.budget.bytes_taken + batch.size_bytes() > self.budget.bytes_max {
            self.budget.bytes_max = 0;
            return false;
        }

        let records_before = self.budget.records;
        while from < batch.next_offset()
            && let Some(end) = self.take_run(from..batch.next_offset())
        {
            from = end;
        }
        let has_acquired = self.budget.records < records_before;
        self.budget.bytes_taken += if has_acquired { batch.size_bytes() } else { 0 };
        has_acquired
    }

    /// Acquires from the first available run `within` a batch. Returns the end of what it took.
    fn take_run(&mut self, within: Range<i64>) -> Option<i64> {
        let (first, run) = self.window.next_available(within.start, self.config)?;
        let (failures, cohort) = (run.delivery_count, run.cohort.clone());
        let mut count = run.offsets.end.min(within.end).min(self.remaining.end) - first;
        if failures == 0 {
            let overshoot = if self.budget.is_record_limit { 0 } else { OVERSHOOT_MAX };
            count = count.min(self.config.locks_max + overshoot - (first - self.window.start()));
        }
        if self.budget.is_record_limit {
            count = count.min(self.budget.records);
        }
        if count <= 0 {
            return None;
        }

        // Records that keep failing are delivered apart from others, so that one of them does not use up the others' attempts.
        match suspects_max(failures, &cohort, self.config.delivery_limit) {
            Some(max) if self.delivery.ranges.is_empty() => {
                (self.suspects_left, self.remaining.end) = (Some(max), self.remaining.end.min(cohort.end));
            }
            Some(max) if max == 1 || self.suspects_left.is_none() => self.suspects_left = Some(0),
            _ => {}
        }
        if let Some(left) = &mut self.suspects_left {
            count = count.min(*left);
            *left -= count;
            if *left == 0 {
                (self.remaining.end, self.budget.bytes_min) = (0, 0);
            }
        }
        if count == 0 {
            return None;
        }

        self.window.lock(first..first + count, self.member, self.deadline_ms);
        self.budget.records -= count;
        self.add_range(first..first + count, failures.saturating_add(1), &cohort);
        Some(first + count)
    }

    fn add_range(&mut self, offsets: Range<i64>, delivery_count: i16, cohort: &Range<i64>) {
        let (first_offset, last_offset) = (offsets.start, offsets.end - 1);
        let continues = |last: &&mut AcquiredRecords| {
            let has_room = self.budget.is_record_limit || first_offset - last.first_offset < self.budget.batch_size;
            (last.last_offset + 1, last.delivery_count) == (first_offset, delivery_count)
                && if delivery_count == 1 { has_room } else { cohort.contains(&last.last_offset) }
        };
        match self.delivery.ranges.last_mut().filter(continues) {
            Some(last) => last.last_offset = last_offset,
            None => self.delivery.ranges.push(AcquiredRecords { first_offset, last_offset, delivery_count }),
        }
    }
}

/// From half the delivery limit on, each failure halves what is delivered together, and the last attempt is for one record (KAFKA-17541).
fn suspects_max(failures: i16, cohort: &Range<i64>, limit: i16) -> Option<i64> {
    let halvings = u32::try_from(failures - (limit - limit / 2).max(2)).ok()? + 1;
    Some(if failures >= limit - 1 { 1 } else { (cohort.end - cohort.start).unbounded_shr(halvings).max(1) })
}

/// As in Kafka, markers are delivered, and the client acknowledges them as gaps.
fn is_aborted(batch: &BatchView<'_>, aborted: &[AbortedTransaction]) -> bool {
    let covers = |it: &AbortedTransaction| {
        it.producer_id == batch.producer_id() && it.first <= batch.last_offset() && batch.base_offset() <= it.last
    };
    batch.is_transactional() && !batch.is_control() && aborted.iter().any(covers)
}

/// The batches of a piece of log, with their positions in it.
fn positioned(piece: &[u8]) -> impl Iterator<Item = (Range<usize>, BatchView<'_>)> {
    iter_batches(piece).map_while(Result::ok).scan(0, |end, batch| {
        *end += batch.size_bytes();
        Some((*end - batch.size_bytes()..*end, batch))
    })
}
