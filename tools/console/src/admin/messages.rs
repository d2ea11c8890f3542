//! Looking for records. The scan is here, beside the broker; the page gets what matches and how far it is, a line of JSON each, and ends it by
//! hanging up. One fetch is under way at a time, and while producers write to this node a scan rests for most of the time. Records
//! of aborted transactions are left out.

use super::Person;
use crate::Console;
use crate::http::{Request, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use client::exit::Exit;
use client::failure::Failure;
use client::record::Consumed;
use client::{At, Client, Cluster, FetchFrom, FetchLimits, Isolation, Topics};
use memchr::memmem::Finder;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BinaryHeap, HashMap, VecDeque};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Of all people at a time.
const SCANS_MAX: usize = 8;
const RECORDS_MAX: usize = 500;
/// Of a key, a value or all headers, so much is shown.
const SHOWN_BYTES: usize = 32 << 10;
/// A larger value matches no JSON path: looking into it takes some times its size.
const JSON_BYTES_MAX: usize = 4 << 20;
/// A live view asks for new partitions and leaders at every so many turns.
const REFRESH_TURNS: u64 = 10;
const PROGRESS: Duration = Duration::from_millis(200);
/// Beside producers a scan fetches no more than this, and then rests so many times as long as that took.
const MODEST_BYTES: i32 = 256 << 10;
const RESTS: u32 = 4;

static SCANS: AtomicUsize = AtomicUsize::new(0);

/// What must all hold for a record.
struct Filter {
    key: Option<Finder<'static>>,
    value: Option<Finder<'static>>,
    /// A name, and a part of its value.
    header: Option<(String, Finder<'static>)>,
    field: Option<Field>,
}

/// Names and indexes that lead into a value of JSON, and what must stand there.
struct Field(Vec<String>, Option<String>);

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
    /// Of the login, with which it ends.
    token: Option<String>,
    /// The node's count of produced records, and whether that has grown since the look before.
    produced: (u64, bool),
    client: Client,
    cluster: Cluster,
    topic: String,
    filter: Filter,
    limit: usize,
    /// Offsets that were looked at, of so many; and their bytes.
    progress: (i64, i64, usize),
    told_at: Instant,
    /// The places in the page's order of what was sent, no more than it shows.
    shown: BinaryHeap<(i64, i32, i64)>,
}

impl Drop for Scan {
    fn drop(&mut self) {
        SCANS.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(super) fn search(console: &Arc<Console>, person: &Person, request: &Request) -> Result<Response, Failure> {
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
    let mut client = person.connect()?;
    let cluster = client.metadata(Topics::Named(&[&topic]))?;
    let all = cluster.require(&topic)?.partitions.iter().map(|it| it.index);
    let partitions = Vec::from_iter(all.filter(|at| only.is_none_or(|only| only == i64::from(*at))));
    if partitions.is_empty() {
        return Err(Failure::not_found(format!("topic `{topic}` has no partition {}", only.unwrap_or(0))));
    }
    let is_crowded = SCANS.fetch_add(1, Ordering::Relaxed) >= SCANS_MAX;
    let mut scan = Scan {
        console: Arc::clone(console),
        token: person.user.as_ref().map(|_| super::bearer(request).to_owned()),
        produced: (console.node.produced(), false),
        client,
        cluster,
        topic,
        filter,
        limit,
        progress: (0, 0, 0),
        told_at: Instant::now(),
        shown: BinaryHeap::new(),
    };
    if is_crowded {
        return Err(Failure::new(
            Exit::TimedOut,
            format!("{SCANS_MAX} searches are in progress; try again when one has finished"),
        ));
    }
    Ok(Response::written("application/x-ndjson", move |out| {
        let last = scan
            .run(&partitions, only.is_none(), start, out)
            .map_or_else(|failure| super::error(&failure), |()| json!({ "end": true }));
        scan.tell_progress(out)?;
        writeln!(out, "{last}")
    }))
}

impl Scan {
    fn run(&mut self, partitions: &[i32], is_all: bool, start: Start, out: &mut dyn Write) -> Result<(), Failure> {
        let (partitions, offline): (Vec<i32>, Vec<i32>) =
            partitions.iter().partition(|it| self.cluster.leader(&self.topic, **it).is_ok());
        let ends = self.offsets(&partitions, At::Latest, Isolation::ReadCommitted)?;
        let written = self.offsets(&partitions, At::Latest, Isolation::ReadUncommitted)?;
        // Asked again, for what came between the two questions waits behind nothing.
        let stable = self.offsets(&partitions, At::Latest, Isolation::ReadCommitted)?;
        let held: i64 = written.values().zip(stable.values()).map(|(written, stable)| (written - stable).max(0)).sum();
        let mut note = |text: String| writeln!(out, "{}", json!({ "note": text }));
        if let Some(first) = offline.first() {
            let count = client::text::counted(offline.len() as u64, "partition");
            note(format!("The search skips {count} without a leader, starting with partition {first}."))?;
        }
        if held > 0 {
            note(format!("Offsets behind an open transaction are left out: {held}."))?;
        }
        if start == Start::Live {
            return self.follow(ends, is_all, out);
        }
        let first = if let Start::Time(ms) = start { At::Time(ms) } else { At::Earliest };
        let mut starts = self.offsets(&partitions, first, Isolation::ReadCommitted)?;
        let ranges = Vec::from_iter(ends.into_iter().map(|(partition, end)| {
            let from = starts.remove(&partition).filter(|from| *from >= 0).unwrap_or(end);
            (partition, if let Start::Offset(offset) = start { from.max(offset) } else { from }.min(end), end)
        }));
        self.progress.1 = ranges.iter().map(|(_, from, end)| end - from).sum();
        for (partition, first, end) in ranges {
            // From the newest on, stretches that grow are read until they have had enough.
            let (mut until, mut stretch, mut wanted) = (end, self.limit as i64, self.limit);
            while until > first && wanted > 0 {
                let from = if start == Start::Newest { (until - stretch).max(first) } else { first };
                let found = self.read(partition, from, until, wanted, start == Start::Newest, out)?;
                (until, stretch, wanted) = (from, (stretch * 4).min(1 << 18), wanted - found.len());
                for (timestamp_ms, offset, record) in found {
                    let sign = if start == Start::Newest { -1 } else { 1 };
                    let place = (timestamp_ms.saturating_mul(sign), partition, offset * sign);
                    self.shown.push(place);
                    if self.shown.len() <= self.limit || self.shown.pop() != Some(place) {
                        writeln!(out, "{record}")?;
                    }
                }
            }
        }
        Ok(())
    }

    fn offsets(&mut self, partitions: &[i32], at: At, isolation: Isolation) -> Result<BTreeMap<i32, i64>, Failure> {
        let wanted = Vec::from_iter(partitions.iter().map(|partition| (&*self.topic, *partition, at)));
        let found = self.client.list_offsets(&self.cluster, &wanted, isolation)?;
        let mut offsets = BTreeMap::new();
        for row in found {
            offsets.insert(row.partition, row.result?.0);
        }
        Ok(offsets)
    }

    /// The first, or the last, `wanted` matches from `from` up to `until`, each with its time and offset.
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
            let begun = Instant::now();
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
                if record.offset < until && (keeps_last || found.len() < wanted) && self.filter.takes(record) {
                    found.push_back((record.timestamp_ms, record.offset, document(record)));
                    found.drain(..found.len().saturating_sub(wanted));
                }
            })?;
            if next == from && is_at_end {
                break;
            } else if next == from {
                // The broker has no memory for a read from its disk just now.
                std::thread::sleep(PROGRESS);
            }
            self.progress.0 += next.min(until) - from;
            let (_, has_producers) = self.produced;
            (from, bytes) = (next, (bytes * 2).min(if has_producers { MODEST_BYTES } else { 1 << 20 }));
            if has_producers {
                std::thread::sleep((begun.elapsed() * RESTS).min(PROGRESS));
            }
            if self.told_at.elapsed() >= PROGRESS {
                let produced = self.console.node.produced();
                self.produced = (produced, produced > self.produced.0);
                self.check_login()?;
                self.tell_progress(out)?;
            }
        }
        Ok(found)
    }

    /// Until the page hangs up. Of more than it shows, the newest are sent, five times a second.
    fn follow(&mut self, mut positions: BTreeMap<i32, i64>, is_all: bool, out: &mut dyn Write) -> Result<(), Failure> {
        let limits = FetchLimits {
            max_wait: Duration::ZERO,
            max_bytes: 8 << 20,
            isolation: Isolation::ReadCommitted,
            ..Default::default()
        };
        for turn in 1_u64.. {
            if turn % REFRESH_TURNS == 0 {
                let known = self.cluster.require(&self.topic)?.partitions.len();
                self.cluster = self.client.metadata(Topics::Named(&[&self.topic]))?;
                let new = self.cluster.require(&self.topic)?.partitions.iter().skip(known);
                positions.extend(new.filter(|_| is_all).map(|it| (it.index, 0)));
            }
            self.check_login()?;
            self.tell_progress(out)?;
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
                        found.extend(self.filter.takes(record).then(|| document(record)));
                        found.drain(..found.len().saturating_sub(self.limit));
                    })?;
                }
            }
            found.iter().try_for_each(|record| writeln!(out, "{record}"))?;
            out.flush()?;
            std::thread::sleep(PROGRESS);
        }
        Ok(())
    }

    fn check_login(&self) -> Result<(), Failure> {
        let is_open = self.token.as_ref().is_none_or(|token| self.console.sessions.is_open(token));
        if is_open { Ok(()) } else { Err(Failure::new(Exit::Denied, "the session has expired")) }
    }

    fn tell_progress(&mut self, out: &mut dyn Write) -> std::io::Result<()> {
        let (scanned, total, bytes) = self.progress;
        self.told_at = Instant::now();
        writeln!(out, "{}", json!({ "progress": { "scanned": scanned, "total": total, "bytes": bytes } }))
            .and_then(|()| out.flush())
    }
}

impl Filter {
    fn of(request: &Request) -> Result<Filter, Failure> {
        let finder = |text: &str| Finder::new(text).into_owned();
        let header = request.parameter("header").map(|text| {
            let (name, value) = text.split_once('=').unwrap_or((&text, ""));
            (name.to_owned(), finder(value))
        });
        let [key, value] = ["key", "value"].map(|name| request.parameter(name).as_deref().map(finder));
        Ok(Filter { key, value, header, field: request.parameter("path").as_deref().map(Field::of).transpose()? })
    }

    fn takes(&self, record: &Consumed<'_>) -> bool {
        let has = |part: &Finder<'_>, bytes: Option<&[u8]>| part.find(bytes.unwrap_or_default()).is_some();
        self.key.as_ref().is_none_or(|it| has(it, record.key.as_deref()))
            && self.value.as_ref().is_none_or(|it| has(it, record.value.as_deref()))
            && self.header.as_ref().is_none_or(|(name, part)| {
                record.headers.iter().any(|(own, value)| own == name && has(part, value.as_deref()))
            })
            && self.field.as_ref().is_none_or(|it| it.is_in(record.value.as_deref().unwrap_or_default()))
    }
}

impl Field {
    /// `$.a['b.c'][0]`, with `=VALUE` behind it or not.
    fn of(text: &str) -> Result<Field, Failure> {
        let wrong = || Failure::usage(format!("{text}: expected a path such as $.items[0].id, or $.items[0].id=7"));
        let (mut rest, mut steps) = (text.trim().trim_start_matches('$'), Vec::new());
        while !rest.is_empty() && !rest.starts_with('=') {
            let (step, behind) = if let Some(quoted) = rest.strip_prefix("['").or(rest.strip_prefix("[\"")) {
                quoted.split_once(&format!("{}]", &rest[1..2])).ok_or_else(wrong)?
            } else {
                let bare = rest.strip_prefix(['.', '[']).unwrap_or(rest);
                let (step, behind) = bare.split_at(bare.find(['.', '[', ']', '=']).unwrap_or(bare.len()));
                if step.trim().is_empty() || step.contains(['*', '?', '(', '<', '>', '!']) {
                    return Err(wrong());
                }
                (step.trim(), behind.strip_prefix(']').unwrap_or(behind))
            };
            steps.push(step.to_owned());
            rest = behind.trim_start();
        }
        Ok(Field(steps, rest.starts_with('=').then(|| rest.trim_start_matches('=').trim().to_owned())))
    }

    fn is_in(&self, value: &[u8]) -> bool {
        fn within<'a>(outer: &'a RawValue, step: &String) -> Option<&'a RawValue> {
            if outer.get().starts_with('[') {
                serde_json::from_str::<Vec<&RawValue>>(outer.get()).ok()?.get(step.parse::<usize>().ok()?).copied()
            } else {
                serde_json::from_str::<HashMap<String, &RawValue>>(outer.get()).ok()?.remove(step)
            }
        }
        let whole = (value.len() <= JSON_BYTES_MAX).then(|| serde_json::from_slice::<&RawValue>(value).ok()).flatten();
        let Some(found) = whole.and_then(|whole| self.0.iter().try_fold(whole, within)).map(RawValue::get) else {
            return false;
        };
        // 7 is 7.0; of long numbers every digit counts.
        let number = |text: &str| text.parse::<f64>().ok().filter(|_| text.len() < 16);
        self.1.as_ref().is_none_or(|wanted| {
            found == wanted
                || serde_json::from_str::<String>(found).is_ok_and(|text| text == *wanted)
                || number(found).is_some_and(|it| Some(it) == number(wanted))
        })
    }
}

fn document(record: &Consumed<'_>) -> Value {
    let mut room = SHOWN_BYTES;
    let headers = record.headers.iter().map_while(|(name, value)| {
        room = room.checked_sub(name.len() + value.as_ref().map_or(0, |it| it.len()).min(1024) + 64)?;
        Some(json!([name, shown(value.as_deref(), 1024)]))
    });
    let (key, value) = (shown(record.key.as_deref(), SHOWN_BYTES), shown(record.value.as_deref(), SHOWN_BYTES));
    json!({ "record": {
        "partition": record.partition, "offset": record.offset, "timestamp": record.timestamp_ms, "key": key, "value": value,
        "headers": Value::from_iter(headers),
    }})
}

/// As text if it is UTF-8, else as base64; cut after `most` bytes.
fn shown(bytes: Option<&[u8]>, most: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let (encoding, content) = match str::from_utf8(bytes) {
        Ok(text) => ("text", text[..text.floor_char_boundary(most)].to_owned()),
        Err(_) => ("base64", BASE64_STANDARD.encode(&bytes[..bytes.len().min(most)])),
    };
    json!({ encoding: content, "bytes": bytes.len(), "cut": bytes.len() > most })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_what_it_names_and_no_neighbour() {
        let value = br#"{"a.b": 1, "a": {"b": 2}, "n": 7.0, "long": 123456789012345678901234, "list": [{"s": "x=y"}]}"#;
        let finds = |path: &str| Field::of(path).expect("a path").is_in(value);
        assert!(
            ["$['a.b']=1", "a.b == 2", "$.n=7", "$.long=123456789012345678901234", "$.list[0].s=x=y", "$.a"]
                .into_iter()
                .all(finds)
        );
        assert!(!["$.a.b=1", "$.long=123456789012345678901235", "$.list[1]", "$.n.x"].into_iter().any(finds));
        assert!(["$..n", "$.list[*]", "$['a", "$.n>1", "]"].into_iter().all(|path| Field::of(path).is_err()));
    }
}
