//! Searches a topic's records. The scan runs here, next to the broker. The page receives the matches and the progress
//! as JSON lines, and cancels the search by disconnecting.
//!
//! One fetch is in flight at a time, and a scan is throttled while producers write to this node. Records of aborted
//! transactions are omitted.

use super::Caller;
use super::decoding::{Decoder, Extent};
use super::filter::Filter;
use super::paging::{Direction, Page};
use super::records::{RECORDS_MAX, parse_locations};
use crate::Console;
use crate::http::{Request, Response};
use client::exit::Exit;
use client::failure::Failure;
use client::{Client, Cluster, FetchFrom, FetchLimits, Isolation, OffsetSpec, Topics};
use protocol::btree::CollectBTree;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The most concurrent scans, over all users.
const SCANS_MAX: usize = 8;
/// A live view refreshes its metadata once in this many polls, to find new partitions and leaders.
const METADATA_REFRESH_POLLS: u64 = 10;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// While producers write, a fetch is limited to this size, and the scan then sleeps [`THROTTLE_FACTOR`] times as long
/// as the fetch took.
const THROTTLED_FETCH_BYTES: i32 = 256 << 10;
const THROTTLE_FACTOR: u32 = 4;

static SCANS: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Copy, PartialEq)]
enum Start {
    Newest,
    Live,
    Oldest,
    Offset(i64),
    Time(i64),
}

struct Scan {
    console: Arc<Console>,
    /// The session token. The scan stops when that session ends.
    token: Option<String>,
    /// The node's count of produced records, and whether it has grown since the previous check.
    produced: (u64, bool),
    client: Client,
    cluster: Cluster,
    topic: String,
    filter: Filter,
    decoder: Decoder,
    limit: usize,
    /// The offsets scanned, the total to scan, and the bytes fetched.
    progress: (i64, i64, usize),
    progress_sent_at: Instant,
}

impl Drop for Scan {
    fn drop(&mut self) {
        SCANS.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(super) fn search(console: &Arc<Console>, caller: &Caller, request: &Request) -> Result<Response, Failure> {
    let number = |name: &str| {
        let parsed = |text: String| {
            text.parse::<i64>()
                .ok()
                .filter(|it| *it >= 0)
                .ok_or(format!("{name}: expected a non-negative integer, got `{text}`"))
        };
        request.parameter(name).map(parsed).transpose().map_err(Failure::usage)
    };
    let start = match (request.parameter("from").as_deref(), number("at")?) {
        (None | Some("newest"), _) => Start::Newest,
        (Some("live"), _) => Start::Live,
        (Some("oldest"), _) => Start::Oldest,
        (Some("offset"), Some(offset)) => Start::Offset(offset),
        (Some("time"), Some(ms)) => Start::Time(ms),
        _ => {
            return Err(Failure::usage("expected from=newest, oldest or live; or from=offset or time, with at=NUMBER"));
        }
    };
    let (topic, only, filter) =
        (request.parameter("topic").unwrap_or_default(), number("partition")?, Filter::of(request)?);
    let limit = (number("limit")?.unwrap_or(50) as usize).clamp(1, RECORDS_MAX);
    let decoder = Decoder::of(request, caller.registry(console, request))?;
    let cursor = match request.parameter("page").as_deref() {
        None => None,
        Some("first") => Some(BTreeMap::new()),
        Some(cursor) => Some(parse_locations(cursor)?.into_iter().collect_map()),
    };
    let page = Page::new(if start == Start::Newest { Direction::Backward } else { Direction::Forward }, limit, cursor);

    let mut client = caller.connect()?;
    let cluster = client.metadata(Topics::Named(&[&topic]))?;
    let all = cluster.require(&topic)?.partitions.iter().map(|it| it.index);
    let partitions = Vec::from_iter(all.filter(|at| only.is_none_or(|only| only == i64::from(*at))));
    if partitions.is_empty() {
        return Err(Failure::not_found(format!("topic `{topic}` has no partition {}", only.unwrap_or(0))));
    }
    let is_over_limit = SCANS.fetch_add(1, Ordering::Relaxed) >= SCANS_MAX;
    let mut scan = Scan {
        console: Arc::clone(console),
        token: caller.user.as_ref().map(|_| super::bearer(request).to_owned()),
        produced: (console.node.produced(), false),
        client,
        cluster,
        topic,
        filter,
        decoder,
        limit,
        progress: (0, 0, 0),
        progress_sent_at: Instant::now(),
    };
    if is_over_limit {
        return Err(Failure::new(
            Exit::TimedOut,
            format!("{SCANS_MAX} searches are in progress; try again when one has finished"),
        ));
    }
    Ok(Response::written("application/x-ndjson", move |out| {
        let last = scan
            .run(&partitions, only.is_none(), start, page, out)
            .map_or_else(|failure| super::error(&failure), |()| json!({ "end": true }));
        scan.send_progress(out)?;
        writeln!(out, "{last}")
    }))
}

impl Scan {
    fn run(
        &mut self,
        partitions: &[i32],
        is_all: bool,
        start: Start,
        mut page: Page,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let (partitions, offline): (Vec<i32>, Vec<i32>) =
            partitions.iter().partition(|it| self.cluster.leader(&self.topic, **it).is_ok());
        let ends = self.offsets(&partitions, OffsetSpec::Latest, Isolation::ReadCommitted)?;
        let written = self.offsets(&partitions, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
        // The last stable offset is read again. Otherwise records that were appended between the two requests would
        // seem to be behind an open transaction.
        let stable = self.offsets(&partitions, OffsetSpec::Latest, Isolation::ReadCommitted)?;
        let unstable: i64 =
            written.values().zip(stable.values()).map(|(written, stable)| (written - stable).max(0)).sum();
        let mut note = |text: String| writeln!(out, "{}", json!({ "note": text }));
        if let Some(first) = offline.first() {
            let count = client::text::counted(offline.len() as u64, "partition");
            note(format!("The search skips {count} without a leader, starting with partition {first}."))?;
        }
        if unstable > 0 {
            note(format!("Offsets behind an open transaction are left out: {unstable}."))?;
        }
        if start == Start::Live {
            return self.follow(ends, is_all, out);
        }
        let first = if let Start::Time(ms) = start { OffsetSpec::Time(ms) } else { OffsetSpec::Earliest };
        let mut starts = self.offsets(&partitions, first, Isolation::ReadCommitted)?;
        let ranges = Vec::from_iter(ends.into_iter().map(|(partition, end)| {
            let from = starts.remove(&partition).filter(|from| *from >= 0).unwrap_or(end);
            let from = if let Start::Offset(offset) = start { from.max(offset) } else { from };
            let (from, end) = page.remaining(partition, from.min(end), end);
            (partition, from, end)
        }));
        self.progress.1 = ranges.iter().map(|(_, from, end)| end - from).sum();
        for (partition, first, end) in ranges {
            // A search for the newest records reads backwards in growing ranges, until it has enough matches.
            let (mut until, mut range_len, mut wanted) = (end, self.limit as i64, self.limit);
            while until > first && wanted > 0 {
                let from = if start == Start::Newest { (until - range_len).max(first) } else { first };
                let mut found = self.read(partition, from, until, wanted, start == Start::Newest, out)?;
                (until, range_len, wanted) = (from, (range_len * 4).min(1 << 18), wanted - found.len());
                if page.is_paged() && start == Start::Newest {
                    found.make_contiguous().reverse();
                }
                for (timestamp_ms, offset, mut line) in found {
                    let Some(rank) = page.offer(timestamp_ms, partition, offset) else { continue };
                    if page.is_paged() {
                        line["record"]["rank"] = rank.into();
                    }
                    writeln!(out, "{line}")?;
                }
            }
            if wanted == 0 {
                page.note_stop(first, end);
            }
        }
        if let Some(cursor) = page.next() {
            writeln!(out, "{}", json!({ "next": cursor }))?;
        }
        Ok(())
    }

    fn offsets(
        &mut self,
        partitions: &[i32],
        at: OffsetSpec,
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        let wanted = Vec::from_iter(partitions.iter().map(|partition| (&*self.topic, *partition, at)));
        let found = self.client.list_offsets(&self.cluster, &wanted, isolation)?;
        let mut offsets = BTreeMap::new();
        for row in found {
            offsets.insert(row.partition, row.result?.0);
        }
        Ok(offsets)
    }

    /// The first `wanted` matches in `from..until`, or the last with `keeps_last`. Each comes with its timestamp and
    /// offset.
    fn read(
        &mut self,
        partition: i32,
        mut from: i64,
        until: i64,
        wanted: usize,
        keeps_last: bool,
        out: &mut dyn Write,
    ) -> Result<VecDeque<(i64, i64, Value)>, Failure> {
        let (leader, mut found, mut bytes) = (self.cluster.leader(&self.topic, partition)?, VecDeque::new(), 64 << 10);
        while from < until && (keeps_last || found.len() < wanted) {
            let started_at = Instant::now();
            let limits = FetchLimits {
                max_wait: Duration::ZERO,
                partition_max_bytes: bytes,
                isolation: Isolation::ReadCommitted,
                ..Default::default()
            };
            let Some(row) =
                self.client.fetch(leader, &[FetchFrom { topic: &self.topic, partition, offset: from }], &limits)?.pop()
            else {
                break;
            };
            let is_at_end = row.last_stable_offset <= from;
            self.progress.2 += row.records.len();
            let next = client::consumer::each_record(row, from, |record| {
                let is_wanted = record.offset < until && (keeps_last || found.len() < wanted);
                if is_wanted && self.filter.matches(record, &mut self.decoder) {
                    found.push_back((record.timestamp_ms, record.offset, self.decoder.render(record, Extent::PREVIEW)));
                    found.drain(..found.len().saturating_sub(wanted));
                }
            })?;
            if next == from && is_at_end {
                break;
            } else if next == from {
                // The broker is short of memory for a disk read, so the scan backs off.
                std::thread::sleep(PROGRESS_INTERVAL);
            }
            self.progress.0 += next.min(until) - from;
            let (_, has_producers) = self.produced;
            (from, bytes) = (next, (bytes * 2).min(if has_producers { THROTTLED_FETCH_BYTES } else { 1 << 20 }));
            if has_producers {
                std::thread::sleep((started_at.elapsed() * THROTTLE_FACTOR).min(PROGRESS_INTERVAL));
            }
            if self.progress_sent_at.elapsed() >= PROGRESS_INTERVAL {
                let produced = self.console.node.produced();
                self.produced = (produced, produced > self.produced.0);
                self.check_session()?;
                self.send_progress(out)?;
            }
        }
        Ok(found)
    }

    /// Tails the partitions until the page disconnects. Five times per second it sends the newest matches, up to the
    /// limit.
    fn follow(&mut self, mut positions: BTreeMap<i32, i64>, is_all: bool, out: &mut dyn Write) -> Result<(), Failure> {
        let limits = FetchLimits {
            max_wait: Duration::ZERO,
            max_bytes: 8 << 20,
            isolation: Isolation::ReadCommitted,
            ..Default::default()
        };
        for poll in 1_u64.. {
            if poll % METADATA_REFRESH_POLLS == 0 {
                let known = self.cluster.require(&self.topic)?.partitions.len();
                self.cluster = self.client.metadata(Topics::Named(&[&self.topic]))?;
                let new = self.cluster.require(&self.topic)?.partitions.iter().skip(known);
                positions.extend(new.filter(|_| is_all).map(|it| (it.index, 0)));
            }
            self.check_session()?;
            self.send_progress(out)?;
            let (topic, mut found) = (self.topic.as_str(), VecDeque::new());
            let by_leader = client::grouped(positions.iter().filter_map(|(&partition, &offset)| {
                Some((self.cluster.leader(topic, partition).ok()?, FetchFrom { topic, partition, offset }))
            }));
            for (leader, from) in by_leader {
                for row in self.client.fetch(leader, &from, &limits)? {
                    let Some(position) = positions.get_mut(&row.partition) else { continue };
                    self.progress.2 += row.records.len();
                    *position = client::consumer::each_record(row, *position, |record| {
                        self.progress.0 += 1;
                        if self.filter.matches(record, &mut self.decoder) {
                            found.push_back(self.decoder.render(record, Extent::PREVIEW));
                        }
                        found.drain(..found.len().saturating_sub(self.limit));
                    })?;
                }
            }
            found.iter().try_for_each(|record| writeln!(out, "{record}"))?;
            out.flush()?;
            std::thread::sleep(PROGRESS_INTERVAL);
        }
        Ok(())
    }

    fn check_session(&self) -> Result<(), Failure> {
        let is_open = self.token.as_ref().is_none_or(|token| self.console.sessions.is_open(token));
        if is_open { Ok(()) } else { Err(Failure::new(Exit::Denied, "the session has expired")) }
    }

    fn send_progress(&mut self, out: &mut dyn Write) -> std::io::Result<()> {
        let (scanned, total, bytes) = self.progress;
        self.progress_sent_at = Instant::now();
        writeln!(out, "{}", json!({ "progress": { "scanned": scanned, "total": total, "bytes": bytes } }))
            .and_then(|()| out.flush())
    }
}
