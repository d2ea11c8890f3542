//! A lane is a thread that mirrors some of the partitions that one source broker leads. After any error, a partition's
//! position is resolved again: the lane reads the copy's log end offset, and checks that the source has the same last
//! record.

use super::progress::{DIVERGED, fingerprints};
use super::tiering::Backlog;
use super::{PartitionKey, batches};
use crate::client::{
    Client, Error, FetchFrom, FetchLimits, Isolation, OffsetSpec, ProduceTo, Produced, Settings, Topics,
    produce_request,
};
use client::admin::records::{Until, purge};
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The backoff between attempts to resolve positions.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// If a fetch and its append take longer, the source's log may have been replaced, so all positions are resolved again.
const POSITION_TIMEOUT: Duration = Duration::from_secs(3);
/// The most bytes per fetch, and per partition in a fetch.
const FETCH_BYTES: (i32, i32) = (4 << 20, 1 << 20);

/// The state that all lanes share.
#[derive(Clone, Debug)]
pub(super) struct Shared {
    pub(super) source: Settings,
    pub(super) target: Settings,
    /// Notices for the operator.
    pub(super) notices: Sender<String>,
    pub(super) copied_bytes: Arc<AtomicU64>,
    /// For each tiered copy, the bytes of a partition that may await their upload.
    pub(super) backlog_limits: Arc<Mutex<BTreeMap<String, u64>>>,
}

impl Shared {
    fn backlog_limit(&self, topic: &str) -> Option<u64> {
        self.backlog_limits.lock().unwrap_or_else(PoisonError::into_inner).get(topic).copied()
    }
}

/// Where the mirroring of a partition continues.
#[derive(Clone, Copy, Debug)]
struct Position {
    end: i64,
    /// The source's log start offset.
    start: i64,
    /// The target's leader, and its epoch.
    leader: (i32, i32),
}

struct Lane<'a> {
    shared: &'a Shared,
    /// The source broker that it fetches from.
    broker: i32,
    places: &'a [PartitionKey],
    positions: BTreeMap<PartitionKey, Position>,
    /// The upload backlog of each partition whose copy is tiered.
    backlogs: BTreeMap<PartitionKey, Backlog>,
    /// The partitions that wait for the target's uploads. They have no position.
    paused: BTreeSet<PartitionKey>,
    fetch_count: usize,
}

/// Mirrors until `stops` is set.
pub(super) fn run(shared: &Shared, broker: i32, places: &[PartitionKey], stops: &AtomicBool) {
    let mut lane = Lane {
        shared,
        broker,
        places,
        positions: BTreeMap::new(),
        backlogs: BTreeMap::new(),
        paused: BTreeSet::new(),
        fetch_count: 0,
    };
    while !stops.load(Ordering::Relaxed) {
        if let Err(error) = lane.copy(stops) {
            lane.positions.clear();
            let _ = shared.notices.send(error.to_string());
            std::thread::sleep(RETRY_BACKOFF);
        }
    }
}

impl Lane<'_> {
    fn copy(&mut self, stops: &AtomicBool) -> Result<(), Error> {
        let (mut source, mut target) =
            (Client::connect(self.shared.source.clone())?, Client::connect(self.shared.target.clone())?);
        let mut resolve_at = Instant::now();
        while !stops.load(Ordering::Relaxed) {
            self.apply_backpressure(&mut target)?;
            if self.positions.len() + self.paused.len() < self.places.len() && resolve_at <= Instant::now() {
                let started_at = Instant::now();
                self.resolve_positions(&mut source, &mut target)?;
                // Back off in proportion to the time spent, so that a stuck partition does not slow the others down.
                resolve_at = Instant::now() + RETRY_BACKOFF.max(4 * started_at.elapsed());
            }
            let started_at = Instant::now();
            if self.positions.is_empty() {
                std::thread::sleep(RETRY_BACKOFF)
            } else {
                self.fetch_and_append(&mut source, &mut target)?
            }
            if started_at.elapsed() > POSITION_TIMEOUT {
                self.positions.clear();
                resolve_at = started_at;
            }
        }
        Ok(())
    }

    /// Pauses the partitions that are too far ahead of the target's uploads, and resumes the others.
    fn apply_backpressure(&mut self, target: &mut Client) -> Result<(), Error> {
        let shared = self.shared;
        let exceeds =
            |place: &PartitionKey, bytes: u64| shared.backlog_limit(&place.0).is_some_and(|limit| bytes > limit);
        let ahead = self.backlogs.iter().filter(|(place, backlog)| exceeds(place, backlog.size_bytes()));
        let ahead = Vec::from_iter(ahead.map(|(place, _)| place.clone()));
        if ahead.is_empty() {
            self.paused.clear();
            return Ok(());
        }

        let wanted = Vec::from_iter(ahead.iter().map(|(topic, index)| (topic.as_str(), *index)));
        let names = Vec::from_iter(wanted.iter().map(|(topic, _)| *topic).collect_set());
        let cluster = target.metadata(Topics::Named(&names))?;
        let pending =
            target.offsets(&cluster, &wanted, OffsetSpec::EarliestPendingUpload, Isolation::ReadUncommitted)?;
        let stable = target.offsets(&cluster, &wanted, OffsetSpec::Latest, Isolation::ReadCommitted)?;

        self.paused.clear();
        for place in ahead {
            let Some(backlog) = self.backlogs.get_mut(&place) else { continue };
            // A leader that has not reached its bucket reports no offset, so the partition waits.
            backlog.mark_uploaded(pending.get(&place).copied().unwrap_or(-1));
            if exceeds(&place, backlog.uploadable_bytes(stable.get(&place).copied().unwrap_or(i64::MAX))) {
                let _ = shared.notices.send(format!(
                    "{}: waiting for the target to upload to its bucket. If this lasts, see `ringlog cluster status`",
                    place.0
                ));
                self.positions.remove(&place);
                self.paused.insert(place);
            }
        }
        Ok(())
    }

    fn invalidate(&mut self, place: &PartitionKey, why: &dyn std::fmt::Display) {
        self.positions.remove(place);
        let (name, why) = (format!("{}-{}: ", place.0, place.1), why.to_string());
        let _ = self.shared.notices.send(format!("{name}{}", why.trim_start_matches(&name)));
    }

    fn resolve_positions(&mut self, source: &mut Client, target: &mut Client) -> Result<(), Error> {
        let unresolved =
            self.places.iter().filter(|place| !self.positions.contains_key(*place) && !self.paused.contains(*place));
        let unresolved: Vec<(&str, i32)> = unresolved.map(|(topic, index)| (topic.as_str(), *index)).collect();
        let names = Vec::from_iter(unresolved.iter().map(|(topic, _)| *topic).collect_set());
        let (source_cluster, target_cluster) =
            (source.metadata(Topics::Named(&names))?, target.metadata(Topics::Named(&names))?);
        let ends = target.offsets(&target_cluster, &unresolved, OffsetSpec::Latest, Isolation::Appended)?;
        let starts = source.offsets(&source_cluster, &unresolved, OffsetSpec::Earliest, Isolation::ReadUncommitted)?;
        let source_ends =
            source.offsets(&source_cluster, &unresolved, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
        let (copied, original) =
            (fingerprints(target, &target_cluster, &ends)?, fingerprints(source, &source_cluster, &ends)?);
        for (place, &end) in &ends {
            let partition = target_cluster.topic(&place.0).and_then(|topic| topic.partitions.get(place.1 as usize));
            let leader = partition.and_then(|it| Some((it.leader?, it.leader_epoch)));
            match (leader, starts.get(place), source_ends.get(place), copied.get(place).zip(original.get(place))) {
                (_, _, Some(&source_end), _) if source_end < end => self.invalidate(place, &DIVERGED),
                (.., Some((Some(copied), Some(original)))) if copied != original => self.invalidate(place, &DIVERGED),
                (Some(leader), Some(&start), Some(_), Some(_)) => {
                    _ = self.positions.insert(place.clone(), Position { end, start, leader })
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Fetches once from the source, and appends the result to the target.
    fn fetch_and_append(&mut self, source: &mut Client, target: &mut Client) -> Result<(), Error> {
        let from = self.positions.iter().map(|((topic, partition), at)| FetchFrom {
            topic,
            partition: *partition,
            offset: at.end.max(at.start),
        });
        let mut from: Vec<_> = from.collect();
        // Rotate the partitions so that none starves: a response is filled in order, and only its first batch may
        // exceed the limits.
        self.fetch_count += 1;
        let first = self.fetch_count % from.len();
        from.rotate_left(first);
        let limits =
            FetchLimits { max_bytes: FETCH_BYTES.0, partition_max_bytes: FETCH_BYTES.1, ..FetchLimits::default() };
        let mut by_leader: BTreeMap<i32, BTreeMap<PartitionKey, (Vec<u8>, i64)>> = BTreeMap::new();
        for fetched in source.fetch(self.broker, &from, &limits)? {
            let place = (fetched.topic, fetched.partition);
            let Some(&Position { end, start, leader: (leader, epoch) }) = self.positions.get(&place) else { continue };
            let records = match fetched.error {
                Some(error) => Err(format!("the source responded with an error: {error}")),
                None => batches::complete(fetched.records, end),
            };
            let records = records.and_then(|batches| {
                let next = batches::base_offset(&batches).or((fetched.high_watermark == start).then_some(start));
                let Some(next) = next.filter(|next| start > end && *next > end) else { return Ok(batches) };
                self.skip_deleted(target, &place, end..next)?;
                Ok([batches::gap(next), batches].concat())
            });
            match records.and_then(|mut it| Ok((batches::for_target(&mut it, end, epoch)?, it))) {
                Ok((next, batches)) if next > end => {
                    _ = by_leader.entry(leader).or_default().insert(place, (batches, next))
                }
                Ok(_) => {}
                Err(why) => self.invalidate(&place, &why),
            }
        }
        by_leader.into_iter().try_for_each(|(leader, sets)| self.append(target, leader, &sets))
    }

    /// Handles offsets that the source deleted before they were mirrored. It has also deleted all that the copy holds,
    /// so the copy's records are deleted too.
    fn skip_deleted(
        &self,
        target: &mut Client,
        (topic, partition): &PartitionKey,
        missed: Range<i64>,
    ) -> Result<(), String> {
        if missed.start > 0 {
            let purged = purge(target, &[Until { topic: topic.clone(), partition: *partition, offset: missed.start }]);
            purged
                .and_then(|rows| rows.into_iter().try_for_each(|row| row.result.map(drop)))
                .map_err(|error| error.to_string())?;
            let _ = self.shared.notices.send(format!(
                "{topic}-{partition}: the source has deleted the offsets {} to {} before they were copied",
                missed.start,
                missed.end - 1
            ));
        }
        Ok(())
    }

    /// Produces the batches with `acks=all`, and waits for the response. Each set comes with the log end offset after
    /// it.
    fn append(
        &mut self,
        target: &mut Client,
        leader: i32,
        sets: &BTreeMap<PartitionKey, (Vec<u8>, i64)>,
    ) -> Result<(), Error> {
        let rows: Vec<_> = sets
            .iter()
            .map(|((topic, partition), (batch, _))| ProduceTo { topic, partition: *partition, batch })
            .collect();
        let within = target.settings().request_timeout;
        let mut request = produce_request(-1, within, &rows);
        for topic in &mut request.topic_data {
            for row in &mut topic.partition_data {
                row.mirror_at = self.positions[&(topic.name.to_string(), row.index)].end;
            }
        }
        for produced in Produced::all(&target.broker_within(leader, &request, 2 * within)?.read()) {
            let place = (produced.topic, produced.partition);
            match (produced.result, self.positions.get_mut(&place).zip(sets.get(&place))) {
                (Ok(_), Some((position, (batches, next)))) => {
                    position.end = *next;
                    self.shared.copied_bytes.fetch_add(batches.len() as u64, Ordering::Relaxed);
                    if self.shared.backlog_limit(&place.0).is_some() {
                        self.backlogs.entry(place).or_default().push(*next, batches.len() as u64);
                    }
                }
                (Ok(_), None) => {}
                (Err(error), _) => self.invalidate(&place, &error),
            }
        }
        Ok(())
    }
}
