//! Takes a [`Checkpoint`] of this cluster, and waits until the bucket has reached it.
//!
//! ```text
//! baseline      log start offsets ─► last stable offsets ─► high watermarks
//! checkpoint    group offsets ─► ongoing transactions ─► high watermarks              ◄─┐ until one
//! positions     last stable offsets ─► open transactions ─► high watermarks           ──┘ is reached
//! coverage      backed-up ends, until they have passed the positions' high watermarks
//! ```
//!
//! The rule for a reached checkpoint is a follower's, applied to the leaders' own logs. It then holds for the bucket too, once
//! that has those logs up to the same high watermarks.

use super::Context;
use super::calls::{CallKind, Calls, Listing, Offsets, by_leader, leaders, partition_name};
use super::damaged::Damaged;
use super::{contents, groups};
use crate::backup::stream::Urgency;
use crate::cluster::links::{Call, Outcome};
use crate::io::Timer;
use crate::metadata::{MetadataImage, TRANSACTIONS_TOPIC};
use crate::region::baseline::Bounds;
use crate::region::checkpoint::{Checkpoint, Pending, Position, Positions};
use crate::region::stalls::{Stalls, WAIVED_AFTER_MS};
use crate::{Chunk, PartitionKey};
use protocol::btree::CollectBTree;
use protocol::messages::{DescribeProducersResponse, ListTransactionsRequest, ListTransactionsResponse};
use std::collections::{BTreeMap, BTreeSet};
use tiering::backup::Snapshot;
use tiering::past::LogPosition;

/// The longest pause before a step is repeated, except that each partition adds a quarter of a millisecond.
const PAUSE_MS_MAX: u64 = 1_000;
/// The same while a restore point is requested.
const URGENT_PAUSE_MS_MAX: u64 = 50;

/// A checkpoint that is reached.
#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) checkpoint: Checkpoint,
    /// The metadata when it was reached, with all pending deletions. The bucket may cover it much later.
    pub(super) snapshot: Snapshot,
    /// The baseline, for the partitions that had a leader when it was read. It is empty if it lacks one that is not waived.
    pub(super) bounds: BTreeMap<PartitionKey, Bounds>,
    /// The [round](crate::region::rounds) that the baseline covers, if there is a baseline.
    pub(super) round: Option<u64>,
    /// How far the bucket must have each partition that has a leader.
    pub(super) high_watermarks: Offsets,
    /// Where each log began, and who led it.
    pub(super) positions: Vec<LogPosition>,
    /// The partitions with a stall that the checkpoint has not waited for.
    pub(super) waived: BTreeSet<PartitionKey>,
    /// What the checkpoint lacks, for the operator.
    pub(super) shortfall: Option<String>,
    /// The request for a restore point that was pending when the sample was begun.
    pub(super) request: Option<u64>,
}

/// A baseline. It is valid for every checkpoint that is taken after it.
#[derive(Debug, Default)]
struct Baseline {
    round: u64,
    bounds: BTreeMap<PartitionKey, Bounds>,
    offline: BTreeSet<PartitionKey>,
}

/// A sample, and its partitions for which the bucket is still behind.
#[derive(Debug)]
struct Awaited {
    sample: Sample,
    behind: BTreeSet<PartitionKey>,
}

/// What the sampler waits for. Times are monotonic.
#[derive(Debug, Default)]
enum Stage {
    #[default]
    Start,
    Idle {
        due_ms: u64,
    },
    LogStarts,
    ScanStarts {
        round: u64,
    },
    SettledEnds {
        round: u64,
        scan_starts: Offsets,
    },
    Retry {
        due_ms: u64,
    },
    Groups {
        coordinator_epochs: Vec<i32>,
    },
    Transactions,
    Ends,
    LastStable,
    Producers,
    HighWatermarks,
    BackedUpEnds(Box<Awaited>),
    Truncations(Box<Awaited>),
    Upload {
        awaited: Box<Awaited>,
        due_ms: u64,
    },
}

/// Call [`Sampler::poll`] after each response, and when the timer is due.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    calls: Calls,
    stage: Stage,
    /// When the current baseline was begun.
    started_ms: u64,
    /// As of the last poll.
    interval_ms: u64,
    log_starts: Offsets,
    baseline: Baseline,
    checkpoint: Checkpoint,
    positions: Positions,
    pending: Pending,
    stalls: Stalls,
    damaged: Damaged,
    /// Since when every checkpoint has been partial.
    partial_since_ms: Option<u64>,
    delay: Option<String>,
    urgency: Urgency,
    /// See [`Sample::request`].
    request: Option<u64>,
}

impl Sampler {
    pub(super) fn new(run: u64) -> Sampler {
        Sampler { calls: Calls::new(run), ..Sampler::default() }
    }

    /// What the next sample is waiting for.
    pub(super) fn delay(&self) -> Option<&str> {
        self.delay.as_deref()
    }

    /// Begins the next stage when the last one is over. Returns a sample once the bucket covers it, at most once per interval
    /// or request.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, interval_ms: u64, timer: &mut Timer) -> Option<Sample> {
        let mut covered = None;
        let request = cx.image.pending_point_request();
        let is_shortened = interval_ms < std::mem::replace(&mut self.interval_ms, interval_ms);
        if (self.urgency.update(request, timer.now_ms) || is_shortened)
            && let Stage::Idle { due_ms } | Stage::Retry { due_ms } | Stage::Upload { due_ms, .. } = &mut self.stage
        {
            *due_ms = 0;
        }
        let pause_ms_max = if self.urgency.is_urgent(timer.now_ms) { URGENT_PAUSE_MS_MAX } else { PAUSE_MS_MAX };

        while self.calls.is_done() {
            if let Stage::Idle { due_ms } | Stage::Retry { due_ms } | Stage::Upload { due_ms, .. } = self.stage
                && !timer.is_due(due_ms)
            {
                break;
            }

            let (now_ms, listed) = (timer.now_ms, self.calls.take_listed());
            let due_ms = now_ms + (interval_ms / 4).clamp(1, pause_ms_max) + cx.image.partition_count() as u64 / 4;
            self.stage = match std::mem::take(&mut self.stage) {
                Stage::Start | Stage::Idle { .. } => {
                    (self.started_ms, self.pending, self.request) = (now_ms, Pending::default(), request);
                    let keeps_points = cx.image.has_histories();
                    self.calls.list(cx, Listing::LogStart, &|_| keeps_points);
                    Stage::LogStarts
                }
                Stage::LogStarts => {
                    self.log_starts = listed;
                    self.calls.list(cx, Listing::LastStable, &|_| true);
                    Stage::ScanStarts { round: cx.image.round().unwrap_or(0) }
                }
                Stage::ScanStarts { round } => {
                    self.calls.list(cx, Listing::HighWatermark, &|_| true);
                    Stage::SettledEnds { round, scan_starts: listed }
                }
                Stage::SettledEnds { round, scan_starts } => {
                    match Baseline::of(cx.image, &self.calls, round, &scan_starts, &listed) {
                        Ok(baseline) => {
                            self.baseline = baseline;
                            Stage::Retry { due_ms: 0 }
                        }
                        Err(key) => {
                            self.note_delay(format!(
                                "the leader of {} does not respond",
                                partition_name(cx.image, key)
                            ));
                            Stage::Idle { due_ms }
                        }
                    }
                }
                Stage::Retry { .. } => {
                    self.checkpoint = Checkpoint { started_ms: now_ms, ..Checkpoint::default() };
                    groups::request(cx, &mut self.calls);
                    Stage::Groups { coordinator_epochs: groups::coordinator_epochs(cx.image) }
                }
                Stage::Groups { coordinator_epochs } => {
                    self.checkpoint.is_partial |= listed.len() != coordinator_epochs.len()
                        || coordinator_epochs != groups::coordinator_epochs(cx.image);
                    self.request_transactions(cx);
                    Stage::Transactions
                }
                Stage::Transactions => {
                    self.request_ends(cx);
                    Stage::Ends
                }
                Stage::Ends => {
                    self.checkpoint.ends.iter_mut().for_each(|(key, end)| *end = listed.get(key).copied());
                    self.checkpoint.taken_ms = now_ms;
                    self.calls.list(cx, Listing::LastStable, &|_| true);
                    Stage::LastStable
                }
                Stage::LastStable => {
                    self.request_producers(cx, &listed);
                    Stage::Producers
                }
                Stage::Producers => {
                    self.calls.list(cx, Listing::HighWatermark, &|_| true);
                    Stage::HighWatermarks
                }
                Stage::HighWatermarks => match self.take_reached(cx.image, listed) {
                    Some(sample) => Stage::Upload { awaited: Box::new(Awaited::of(sample)), due_ms: 0 },
                    None => Stage::Retry { due_ms },
                },
                Stage::Upload { awaited, .. } => {
                    self.calls.list(cx, Listing::BackedUpEnd, &|key| awaited.behind.contains(&key));
                    Stage::BackedUpEnds(awaited)
                }
                Stage::BackedUpEnds(mut awaited) => {
                    awaited.handle_backed_up_ends(cx.image, &listed);
                    self.damaged.observe(&listed, self.calls.damaged(), &awaited.behind, now_ms);
                    awaited.waive_damaged(cx.image, |key| self.damaged.waived_end(key, now_ms, interval_ms));
                    self.calls.list(cx, Listing::HighWatermark, &|key| awaited.behind.contains(&key));
                    Stage::Truncations(awaited)
                }
                Stage::Truncations(mut awaited) => {
                    awaited.handle_high_watermarks(&listed);
                    match awaited.behind.first().copied() {
                        None => {
                            (covered, self.delay) = (Some(awaited.sample), None);
                            self.calls.take_refusal();
                            let interval_ms = if request > self.request { 0 } else { interval_ms };
                            Stage::Idle { due_ms: (self.started_ms + interval_ms).max(now_ms + 1) }
                        }
                        // Only new checkpoints can waive it.
                        Some(_) if awaited.has_offline(cx.image, &self.calls) => Stage::Idle { due_ms },
                        Some(key) => {
                            let why = if self.damaged.contains(key) { "damaged" } else { "still being uploaded" };
                            self.note_delay(format!("{} is {why}", partition_name(cx.image, key)));
                            Stage::Upload { awaited, due_ms }
                        }
                    }
                }
            };
        }
        covered
    }

    pub(super) fn handle_response(&mut self, cx: &mut Context<'_>, call_kind: CallKind, outcome: &Outcome<impl Chunk>) {
        self.calls.handle_completed();
        match call_kind {
            CallKind::Listing => self.calls.handle_listing(cx.image, outcome),
            CallKind::Permission | CallKind::Groups(_) | CallKind::GroupOffsets | CallKind::ShareOffsets => {
                groups::handle_response(cx, &mut self.calls, &mut self.checkpoint, call_kind, outcome);
            }
            // A failure of these two leaves an open transaction unexplained, which only delays the checkpoint.
            CallKind::Transactions => {
                let listed = outcome.read(ListTransactionsResponse::decode).unwrap_or_default().transaction_states;
                self.checkpoint.ongoing.extend(listed.iter().map(|it| it.producer_id));
            }
            CallKind::Producers => {
                self.handle_producers(cx.image, &outcome.read(DescribeProducersResponse::decode).unwrap_or_default());
            }
        }
    }

    fn request_transactions(&mut self, cx: &mut Context<'_>) {
        let topic = cx.image.topic(TRANSACTIONS_TOPIC).map(|topic| topic.id);
        for broker in by_leader(cx.image, &|key| Some(key.topic) == topic).into_keys() {
            let request = ListTransactionsRequest { state_filters: vec!["Ongoing".into()], ..Default::default() };
            self.calls.send(cx, broker, Call::of(request), CallKind::Transactions);
        }
    }

    /// The partitions are those that exist after the offsets were read, so they include every one with output.
    fn request_ends(&mut self, cx: &mut Context<'_>) {
        for (key, leader) in leaders(cx.image) {
            self.checkpoint.ends.insert(key, None);
            self.checkpoint.offline.extend(self.calls.is_offline(key, leader).then_some(key));
        }
        self.calls.list(cx, Listing::HighWatermark, &|_| true);
    }

    /// Requests the open transactions of the partitions that have one below the checkpoint.
    fn request_producers(&mut self, cx: &mut Context<'_>, last_stable: &Offsets) {
        let ends = &self.checkpoint.ends;
        let position = |key: &PartitionKey| Position {
            last_stable: last_stable.get(key).copied(),
            is_compared: true,
            ..Position::default()
        };
        self.positions = ends.keys().map(|key| (*key, position(key))).collect_map();

        let has_open = |key: PartitionKey| last_stable.get(&key).copied() < ends.get(&key).copied().flatten();
        for (leader, partitions) in by_leader(cx.image, &has_open) {
            let call = cx.producers_call(&partitions);
            self.calls.send(cx, leader, call, CallKind::Producers);
        }
    }

    fn handle_producers(&mut self, image: &MetadataImage, response: &DescribeProducersResponse<'_>) {
        for topic in &response.topics {
            let Some(id) = image.topic(&topic.name).map(|topic| topic.id) else { continue };
            for partition in &topic.partitions {
                self.calls.note_error("topic", &topic.name, partition.error_code);
                let key = PartitionKey { topic: id, index: partition.partition_index };
                let Some(position) = self.positions.get_mut(&key) else { continue };
                let all = partition.active_producers.iter().map(|it| (it.producer_id, it.current_txn_start_offset));
                position.open = all.filter(|(_, first)| *first >= 0).collect();
            }
        }
    }

    /// Adds the new checkpoint to the pending ones, and returns the newest that is reached.
    fn take_reached(&mut self, image: &MetadataImage, mut high_watermarks: Offsets) -> Option<Sample> {
        self.positions.iter_mut().for_each(|(key, it)| it.high_watermark = high_watermarks.get(key).copied());
        let mut checkpoint = std::mem::take(&mut self.checkpoint);
        self.stalls.waive(&mut checkpoint, &self.positions);

        let now_ms = checkpoint.taken_ms;
        self.partial_since_ms = checkpoint.is_partial.then(|| self.partial_since_ms.unwrap_or(now_ms));
        if let Some((key, _)) = checkpoint.blocker(&self.positions) {
            let has_responded = checkpoint.ends[&key].is_some() && high_watermarks.contains_key(&key);
            let why = if has_responded { "has a transaction without its marker" } else { "has no reachable leader" };
            self.note_delay(format!("{} {why}", partition_name(image, key)));
        } else if checkpoint.is_partial {
            self.note_delay("a group coordinator does not respond".to_owned());
        }
        if self.partial_since_ms.is_none_or(|since_ms| now_ms >= since_ms + WAIVED_AFTER_MS) {
            self.pending.push(checkpoint);
        }

        let mut checkpoint = self.pending.take_reached(&self.positions)?;
        checkpoint.ends.retain(|key, _| image.partition(*key).is_some());
        high_watermarks.retain(|key, _| checkpoint.ends.contains_key(key));
        let stalled = self.stalls.reasons().map(|(key, _)| key);
        let waived = stalled.chain(checkpoint.waived.iter().copied()).collect_set();
        let shortfall = match waived.first() {
            Some(&key) => Some(format!(
                "the restore point has not waited for {}, which is offline or has a hanging transaction",
                partition_name(image, key)
            )),
            None => checkpoint.is_partial.then(|| {
                format!("the restore point has old offsets for some groups: {}", self.delay().unwrap_or_default())
            }),
        };

        // A baseline replaces the previous one whole, or not at all. With older bounds in a transaction log than in a data
        // partition, a restore would miss the markers of complete transactions there, and revoke them everywhere else.
        let Baseline { round, bounds, offline } = std::mem::take(&mut self.baseline);
        let (round, bounds) = if offline.is_subset(&waived) { (Some(round), bounds) } else { Default::default() };
        let (positions, snapshot) = (contents::positions(image, &self.log_starts), contents::snapshot(image));
        Some(Sample {
            checkpoint,
            snapshot,
            bounds,
            round,
            high_watermarks,
            positions,
            waived,
            shortfall,
            request: self.request,
        })
    }

    /// A broker's refusal explains more than its effect.
    fn note_delay(&mut self, effect: String) {
        self.delay = Some(self.calls.take_refusal().unwrap_or(effect));
    }
}

impl Baseline {
    /// Fails with a partition whose leader has not responded.
    fn of(
        image: &MetadataImage,
        calls: &Calls,
        round: u64,
        scan_starts: &Offsets,
        ends: &Offsets,
    ) -> Result<Baseline, PartitionKey> {
        let mut baseline = Baseline { round, ..Baseline::default() };
        for (key, leader) in leaders(image) {
            match (scan_starts.get(&key), ends.get(&key)) {
                (Some(&start), Some(&end)) => {
                    baseline.bounds.insert(key, Bounds { scan_from: start.min(end), settled_below: end });
                }
                _ if calls.is_offline(key, leader) => _ = baseline.offline.insert(key),
                _ => return Err(key),
            }
        }
        Ok(baseline)
    }
}

impl Awaited {
    fn of(sample: Sample) -> Awaited {
        let behind =
            sample.high_watermarks.iter().filter(|(_, offset)| **offset > 0).map(|(key, _)| *key).collect_set();
        Awaited { sample, behind }
    }

    /// A partition that is deleted while it is behind stays in the restore point, which has its topic. Nobody can tell any
    /// more how far the bucket has it, so it is waived.
    fn handle_backed_up_ends(&mut self, image: &MetadataImage, ends: &Offsets) {
        let sample = &mut self.sample;
        self.behind.retain(|key| ends.get(key) < sample.high_watermarks.get(key));
        for deleted in self.behind.extract_if(.., |key| image.partition(*key).is_none()) {
            sample.high_watermarks.remove(&deleted);
            sample.waived.insert(deleted);
        }
    }

    /// Records that an unclean leader election has lost never reach the bucket.
    fn handle_high_watermarks(&mut self, current: &Offsets) {
        for (key, &offset) in current {
            self.sample.high_watermarks.entry(*key).and_modify(|wanted| *wanted = offset.min(*wanted));
        }
    }

    /// The restore point has a damaged partition as far as the bucket has it, or else as the previous one had it.
    fn waive_damaged(&mut self, image: &MetadataImage, waived_end: impl Fn(PartitionKey) -> Option<i64>) {
        let sample = &mut self.sample;
        self.behind.retain(|key| {
            let Some(end) = waived_end(*key) else { return true };
            sample.high_watermarks.remove(key);
            sample.high_watermarks.extend((end > 0).then_some((*key, end)));
            sample.waived.insert(*key);
            sample.shortfall.get_or_insert_with(|| {
                let name = partition_name(image, *key);
                format!("the restore point lacks the newer records of {name}, whose log or manifest is damaged")
            });
            false
        });
    }

    fn has_offline(&self, image: &MetadataImage, calls: &Calls) -> bool {
        self.behind.iter().any(|key| image.partition(*key).is_some_and(|it| calls.is_offline(*key, it.leader)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::record;
    use crate::region::checkpoint::Committed;
    use protocol::Uuid;
    use tiering::backup as bucket;

    const DATA: PartitionKey = PartitionKey { topic: Uuid([1; 16]), index: 0 };
    const DECISIONS: PartitionKey = PartitionKey { topic: Uuid([2; 16]), index: 0 };

    fn image(coordinator: i32) -> MetadataImage {
        let mut image = MetadataImage::default();
        for (name, key, leader) in [("orders", DATA, 1), (TRANSACTIONS_TOPIC, DECISIONS, coordinator)] {
            image.apply(&record::topic(name, key.topic)).unwrap();
            image.apply(&record::partition(key.topic, 0, vec![leader], 0)).unwrap();
        }
        image
    }

    /// The sample of two logs that end at `end`. While the baseline is read, `coordinator` leads the transaction log.
    fn sample(coordinator: i32, end: i64) -> Sample {
        let ends = Offsets::from([(DATA, end), (DECISIONS, end)]);
        let mut listed = ends.clone();
        listed.retain(|key, _| *key == DATA || coordinator >= 0);
        let mut sampler = Sampler::new(1);
        sampler.baseline = Baseline::of(&image(coordinator), &sampler.calls, 1, &listed, &listed).unwrap();

        for key in [DATA, DECISIONS] {
            sampler.checkpoint.ends.insert(key, Some(end));
            sampler
                .positions
                .insert(key, Position { last_stable: Some(end), is_compared: true, ..Position::default() });
        }
        sampler.take_reached(&image(1), ends).unwrap()
    }

    fn restore_point(coordinator: i32, end: i64, previous: &bucket::Checkpoint) -> bucket::Checkpoint {
        contents::checkpoint(&sample(coordinator, end), previous)
    }

    #[test]
    fn a_topic_that_is_deleted_after_the_sample_keeps_its_offsets() {
        let previous = restore_point(1, 10, &bucket::Checkpoint::default());
        let mut deleted = image(1);
        deleted.apply(&record::remove_topic(DATA.topic)).unwrap();

        for (backed_up_end, expected) in [(20, (20, false)), (15, (10, true))] {
            let mut awaited = Awaited::of(sample(1, 20));
            awaited.sample.checkpoint.offsets.entry("group".to_owned()).or_default().insert(DATA, Committed::at(7));
            awaited.handle_backed_up_ends(&image(1), &Offsets::from([(DATA, backed_up_end)]));
            awaited.handle_backed_up_ends(&deleted, &Offsets::from([(DECISIONS, 20)]));
            assert!(awaited.behind.is_empty());

            let bucket::Checkpoint { partitions, groups } = contents::checkpoint(&awaited.sample, &previous);
            assert_eq!((partitions[0].high_watermark, partitions[0].is_waived), expected);
            assert_eq!(groups[0].offsets[0].offset, 7);
        }
    }

    #[test]
    fn a_restore_point_does_not_mix_two_baselines() {
        let first = restore_point(1, 10, &bucket::Checkpoint::default());
        for (coordinator, baseline) in [(1, 20), (-1, 10)] {
            let partitions = restore_point(coordinator, 20, &first).partitions;
            let found = Vec::from_iter(partitions.iter().map(|it| (it.high_watermark, it.scan_from, it.settled_below)));
            assert_eq!(found, [(20, baseline, baseline); 2], "{coordinator}");
        }
    }
}
