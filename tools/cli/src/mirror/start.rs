//! `ringlog mirror start`: compares both clusters every few seconds, and keeps lanes running for the mirrored
//! partitions.

use super::lane::{self, Shared};
use super::topics::{self, MirrorState, Snapshot};
use super::{PartitionKey, Sides, SidesArgs, groups};
use crate::client::{Error, Isolation, OffsetSpec, Settings};
use crate::console::interrupt::Interrupt;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::progress::{ProgressMode, bytes, counted};
use clap::Args;
use client::admin::records::{Until, purge};
use protocol::Uuid;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// The interval between two rounds: normally, and after a new notice.
const ROUND_INTERVALS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(500));
/// The shortest interval between two progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// A notice is not repeated within this time.
const NOTICE_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Args)]
pub(super) struct StartArgs {
    #[command(flatten)]
    sides: SidesArgs,
    /// Replication factor of the target topics [default: the source's, capped at the number of brokers].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Connections per source broker. Use more on a high-latency WAN link.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    connections: u8,
}

/// A running lane, which stops some time after this is dropped. It may overlap with its successor, because the target
/// never accepts a batch twice.
struct Running {
    /// Each partition with the topic id of its copy, which changes if the copy is deleted and created again.
    places: Vec<(PartitionKey, Uuid)>,
    stops: Arc<AtomicBool>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stops.store(true, Ordering::Relaxed);
    }
}

struct Mirror<'a> {
    args: &'a StartArgs,
    sides: Sides,
    shared: Shared,
    /// Keyed by source broker and connection index.
    lanes: HashMap<(i32, usize), Running>,
    /// The time of the last progress line, the bytes copied by then, and its text.
    reported: (Instant, u64, String),
}

pub(super) fn run(args: &StartArgs, io: &mut Io<'_>) -> Outcome {
    let interrupt = Interrupt::watch();
    let mut sides = args.sides.connect(io)?;
    groups::visibility_warning(&mut sides).into_iter().for_each(|warning| io.notice(warning));
    let quiet = |settings: &Settings| Settings { signs: ProgressMode::None, ..settings.clone() };
    let (notices, received) = mpsc::channel();
    let shared = Shared {
        source: quiet(sides.source.settings()),
        target: quiet(sides.target.settings()),
        notices,
        copied_bytes: Arc::default(),
        backlog_limits: Arc::default(),
    };
    let mut mirror =
        Mirror { args, sides, shared, lanes: HashMap::new(), reported: (Instant::now(), 0, String::new()) };
    let mut noticed: HashMap<String, Instant> = HashMap::new();
    while !interrupt.is_requested() {
        match mirror.round(io).map_err(Failure::from) {
            // An authorization failure before the first report is a misconfiguration. A later one may be transient.
            Err(failure) if mirror.reported.2.is_empty() && failure.exit == Exit::Denied => return Err(failure),
            Err(failure) => mirror.notify(failure.message),
            Ok(()) => {}
        }
        let (round_ended, mut pause) = (Instant::now(), ROUND_INTERVALS.0);
        while round_ended.elapsed() < pause && !interrupt.is_requested() {
            let Ok(line) = received.recv_timeout(Duration::from_millis(100)) else { continue };
            noticed.retain(|_, when| when.elapsed() < NOTICE_INTERVAL);
            if let Entry::Vacant(new) = noticed.entry(line) {
                io.notice(new.key());
                new.insert(Instant::now());
                pause = ROUND_INTERVALS.1;
            }
        }
    }
    interrupt.end_line(io);
    Ok(())
}

impl Mirror<'_> {
    fn notify(&self, line: String) {
        let _ = self.shared.notices.send(line);
    }

    fn round(&mut self, io: &mut Io<'_>) -> Result<(), Error> {
        let mut snapshot = Snapshot::of(&mut self.sides)?;
        if self.follow_topics(&snapshot)? {
            snapshot = Snapshot::of(&mut self.sides)?;
        }
        *self.shared.backlog_limits.lock().unwrap_or_else(PoisonError::into_inner) = snapshot.backlog_limits();
        self.assign(&snapshot);
        let places = snapshot.places();
        let Sides { source, target, .. } = &mut self.sides;
        let ends = target.offsets(&snapshot.target, &places, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
        let source_ends = source.offsets(&snapshot.source, &places, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
        let lag = ends.iter().filter_map(|(place, end)| Some((source_ends.get(place)? - end).max(0))).sum();
        self.report(&snapshot, lag, io);
        self.follow_starts(&snapshot, &ends)?;
        groups::copy(&mut self.sides, &ends, true)?.failed.iter().for_each(|error| self.notify(error.to_string()));
        Ok(())
    }

    /// Creates and updates the copies. Returns whether the target has new partitions.
    fn follow_topics(&mut self, snapshot: &Snapshot) -> Result<bool, Error> {
        let mut has_new = false;
        snapshot.unseen.iter().for_each(|(name, why)| self.notify(format!("{name} is not mirrored: {why}")));
        for pair in &snapshot.pairs {
            let name = pair.name();
            if let state @ (MirrorState::Writable | MirrorState::OtherSource) = pair.state() {
                self.notify(format!("{name} is not mirrored: {}", state.problem().unwrap_or_default()));
                continue;
            }
            let replicas = pair
                .source
                .topic
                .partitions
                .first()
                .map_or(1, |it| it.replicas.len())
                .min(snapshot.target.brokers.len());
            let mut refused =
                |key: &str, error: &Error| _ = self.shared.notices.send(format!("{key} is not copied: {error}"));
            match topics::reconcile(
                &mut self.sides.target,
                pair,
                self.args.replication_factor.unwrap_or(replicas as i16),
                &mut refused,
            ) {
                Ok(has_grown) => has_new |= has_grown,
                Err(error @ Error::Refused { .. }) => self.notify(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        Ok(has_new)
    }

    /// Distributes the partitions over lanes. A lane whose partitions are unchanged keeps running.
    fn assign(&mut self, snapshot: &Snapshot) {
        let by_broker = client::grouped(snapshot.places().into_iter().filter_map(|(topic, index)| {
            Some((
                snapshot.source.leader(topic, index).ok()?,
                ((topic.to_owned(), index), snapshot.target.topic(topic)?.id),
            ))
        }));
        let mut wanted: HashMap<(i32, usize), Vec<(PartitionKey, Uuid)>> = HashMap::new();
        for (broker, places) in by_broker {
            for (at, place) in places.into_iter().enumerate() {
                wanted.entry((broker, at % usize::from(self.args.connections))).or_default().push(place);
            }
        }
        self.lanes.retain(|key, lane| wanted.get(key) == Some(&lane.places));
        for (key, places) in wanted {
            self.lanes.entry(key).or_insert_with(|| {
                let (shared, own, stops) = (
                    self.shared.clone(),
                    Vec::from_iter(places.iter().map(|(place, _)| place.clone())),
                    Arc::<AtomicBool>::default(),
                );
                let seen = Arc::clone(&stops);
                std::thread::spawn(move || lane::run(&shared, key.0, &own, &seen));
                Running { places, stops }
            });
        }
    }

    /// Advances the copies' log start offsets to those of the source.
    fn follow_starts(&mut self, snapshot: &Snapshot, ends: &BTreeMap<PartitionKey, i64>) -> Result<(), Error> {
        let places = snapshot.places();
        let here =
            self.sides.target.offsets(&snapshot.target, &places, OffsetSpec::Earliest, Isolation::ReadUncommitted)?;
        let there =
            self.sides.source.offsets(&snapshot.source, &places, OffsetSpec::Earliest, Isolation::ReadUncommitted)?;
        let due = there
            .into_iter()
            .filter(|(place, start)| here.get(place).is_some_and(|own| own < start) && ends.get(place) >= Some(start));
        let plan: Vec<Until> = due.map(|((topic, partition), offset)| Until { topic, partition, offset }).collect();
        let purged = if plan.is_empty() { Vec::new() } else { purge(&mut self.sides.target, &plan)? };
        purged.into_iter().filter_map(|row| row.result.err()).for_each(|error| self.notify(error.to_string()));
        Ok(())
    }

    /// Prints a progress line if something has changed, at most once per [`REPORT_INTERVAL`].
    fn report(&mut self, snapshot: &Snapshot, lag: i64, io: &mut Io<'_>) {
        let (then, before, last_text) = &self.reported;
        let copied = self.shared.copied_bytes.load(Ordering::Relaxed);
        let (topics, partitions) = (
            counted(snapshot.mirrored().count() as u64, "topic"),
            counted(snapshot.places().len() as u64, "partition"),
        );
        let text = format!(
            "mirroring {topics} with {partitions}: {} copied, lag {}",
            bytes(copied),
            counted(lag.unsigned_abs(), "record")
        );
        if text != *last_text && (last_text.is_empty() || then.elapsed() >= REPORT_INTERVAL) {
            let rate = (copied - before) as f64 / then.elapsed().as_secs_f64();
            let _ = writeln!(io.out, "{text}, {}/s", bytes(rate as u64)).and_then(|()| io.out.flush());
            self.reported = (Instant::now(), copied, text);
        }
    }
}
