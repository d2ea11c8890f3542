//! A log that Kafka has written: committed and aborted transactions, mixed with messages in the old formats, over
//! several segments. It is taken over, appended to and compacted, and its process is killed at any moment, including
//! during the takeover. A `read_committed` consumer must get exactly the committed records; after compaction, at least
//! the newest of each key.

use super::limits::TURNS_MAX;
use super::run::{Finding, Summary};
use super::shard::{Found, Shard, end_process};
use super::violation::Violation;
use crate::checks::Checked;
use broker::partition::lifecycle::recover_producers;
use broker::partition::producers::Producers;
use broker::partition::snapshot;
use broker::partition::transactions::Transactions;
use engine::io::sim::{Rng, SimWorld};
use engine::log::{Append, CompactionTerms, LogConfig, LogId, LogLimits, ReadError, StorageEvent, base64_url};
use engine::mem::Slice;
use protocol::batch::message_set::{Down, DownRules, First, Magic, down};
use protocol::batch::{BatchBuilder, BatchView, ControlRecord, Limits, iter_batches, patch};
use protocol::compress::Codec;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PARTITION_DIR: &str = "/data/left-0";
const NAME: &str = "left-0";
/// How often the process starts and crashes in a run.
const INCARNATIONS: u64 = 4;
/// The most turns that a start gets before a crash interrupts it.
const START_TURNS_MAX: u64 = 200;

type Record = (Vec<u8>, Vec<u8>);

/// Runs one such log from `seed`.
pub fn run_adopted(seed: u64) -> Result<Summary, Box<Finding>> {
    let mut run = Run::new(seed);
    for incarnation in 0..INCARNATIONS {
        run.run_incarnation(incarnation)
            .map_err(|violation| Box::new(Finding { seed, step: incarnation, violation }))?;
    }
    let time = Duration::from_nanos(run.world.now().0);
    Ok(Summary { time, trace: run.world.trace(), ..run.summary })
}

/// Crashes during and just after compactions of segments whose batches are still in the journal.
pub(crate) fn crashes_around_compaction() -> Checked {
    let mut run = Run { targets_compaction: true, ..Run::new(1) };
    run.config.compact_policy = true;
    (run.limits.journal_bytes, run.limits.journal_flushes_min) = (1 << 20, 1);
    Ok((0..100).try_for_each(|incarnation| run.run_incarnation(incarnation))?)
}

/// The log as Kafka wrote it, and its committed records.
#[derive(Default)]
struct Kafka {
    segments: Vec<(i64, Vec<u8>)>,
    next: i64,
    committed: BTreeMap<i64, Record>,
    /// Records of open transactions, by producer.
    open: BTreeMap<i64, Vec<(i64, Record)>>,
}

impl Kafka {
    fn write(rng: &mut Rng) -> Kafka {
        let mut kafka = Kafka { segments: vec![(0, Vec::new())], ..Kafka::default() };
        for step in 0..30 + rng.below(50) {
            match rng.below(if step < 20 { 12 } else { 10 }) {
                0 if !kafka.segments.last().is_some_and(|(_, bytes)| bytes.is_empty()) => {
                    kafka.segments.push((kafka.next, Vec::new()));
                }
                1..=3 => {
                    let producer = 1 + rng.below(4) as i64;
                    kafka.end(rng, producer);
                }
                4..=6 => kafka.batch(rng, None, None),
                7..=9 => {
                    let producer = 1 + rng.below(4) as i64;
                    kafka.batch(rng, Some(producer), None);
                }
                0 => {}
                _ => {
                    let magic = if rng.coin() { Magic::V0 } else { Magic::V1 };
                    kafka.batch(rng, None, Some(magic));
                }
            }
        }
        (1..=4).for_each(|producer| kafka.end(rng, producer));
        kafka
    }

    /// Appends a few records. They belong to a transaction if `producer` is set, and have an old format if `magic` is.
    fn batch(&mut self, rng: &mut Rng, producer: Option<i64>, magic: Option<Magic>) {
        let codecs = if magic.is_some() { 4 } else { 5 };
        let codec = if rng.coin() { Codec::None } else { Codec::ALL[rng.below(codecs) as usize] };
        let mut builder =
            BatchBuilder::new().compression(codec, None).position(self.next, if magic.is_some() { -1 } else { 3 });
        if let Some(producer) = producer {
            builder = builder.producer(producer, 0, 0).transactional();
        }
        let mut offset_delta = 0;
        let mut records = Vec::new();
        for _ in 0..1 + rng.below(3) {
            let offset = self.next + i64::from(offset_delta);
            let record =
                (format!("key-{}", rng.below(6)).into_bytes(), format!("{offset} of {producer:?}").into_bytes());
            builder.append_at(offset_delta, 1000 + offset, Some(&record.0), Some(&record.1), &[]);
            records.push((offset, record));
            offset_delta += 1 + (rng.below(8) == 0) as i32;
        }
        let batch = builder.build();
        let bytes = magic.map_or(batch.clone(), |magic| as_messages(&batch, magic));
        self.put(&bytes, records.last().map_or(self.next, |(offset, _)| offset + 1));
        match producer {
            Some(producer) => self.open.entry(producer).or_default().extend(records),
            None => self.committed.extend(records),
        }
    }

    /// Writes a marker for a producer, whether or not it has an open transaction.
    fn end(&mut self, rng: &mut Rng, producer: i64) {
        let marker = if rng.coin() { ControlRecord::Commit } else { ControlRecord::Abort };
        let builder = BatchBuilder::new().producer(producer, 0, -1).position(self.next, 3);
        let mut builder = builder.transactional().control();
        builder.append(1000 + self.next, Some(&marker.encode_key()), Some(&[0; 6]), &[]);
        self.put(&builder.build(), self.next + 1);
        let records = self.open.remove(&producer).unwrap_or_default();
        if marker == ControlRecord::Commit {
            self.committed.extend(records);
        }
    }

    fn put(&mut self, bytes: &[u8], next: i64) {
        if let Some((_, segment)) = self.segments.last_mut() {
            segment.extend_from_slice(bytes);
        }
        self.next = next;
    }
}

fn as_messages(batch: &[u8], magic: Magic) -> Vec<u8> {
    let rules = DownRules {
        magic,
        from: 0,
        bytes_max: usize::MAX,
        first: First::Whole,
        room_bytes: 1 << 20,
        limits: Limits::default(),
    };
    let Ok(Down { set, .. }) = down([batch], &rules) else { unreachable!("it was just built") };
    set
}

struct Run {
    world: SimWorld,
    rng: Rng,
    limits: LogLimits,
    config: LogConfig,
    /// Every committed record, by offset.
    committed: BTreeMap<i64, Record>,
    /// The producer state, as the partition would keep it.
    producers: Producers,
    /// Crashes follow the start of a compaction, and some keys are unique, so that old segments keep records.
    targets_compaction: bool,
    summary: Summary,
}

impl Run {
    fn new(seed: u64) -> Run {
        let world = SimWorld::new(seed);
        let mut rng = Rng::new(seed ^ 0x6164_6F70_7465_6421);
        let kafka = Kafka::write(&mut rng);
        let text = format!("version: 0\ntopic_id: {}\n", base64_url(b"left by a Kafka."));
        let mut files = vec![(format!("{PARTITION_DIR}/partition.metadata"), text.into_bytes())];
        files
            .extend(kafka.segments.into_iter().map(|(base, bytes)| (format!("{PARTITION_DIR}/{base:020}.log"), bytes)));
        for (path, bytes) in files {
            let Ok(()) = world.write_file(path, &bytes) else { unreachable!("an empty disk takes it") };
        }
        let config = LogConfig {
            segment_bytes: 2 << 10,
            compact_policy: rng.below(3) > 0,
            delete_policy: false,
            min_cleanable_ppm: 10_000,
            delete_retention_ms: 3,
            ..LogConfig::default()
        };
        // Startup trusts the snapshots of a log that a checkpoint covers, and otherwise reads the whole log again.
        let checkpoint_ms = 1 + rng.below(50);
        let limits =
            LogLimits { clean_backoff_ms: Some(2), scrub_interval_ms: 20, checkpoint_ms, ..LogLimits::default() };
        Run {
            world,
            rng,
            limits,
            config,
            committed: kafka.committed,
            producers: Producers::default(),
            targets_compaction: false,
            summary: Summary::default(),
        }
    }

    /// Runs one process from its start to a crash. Crashes may interrupt some starts before that.
    fn run_incarnation(&mut self, incarnation: u64) -> Result<(), Violation> {
        while self.rng.below(3) == 0 {
            let turns = 1 + self.rng.below(START_TURNS_MAX) as usize;
            drop(Shard::boot(&self.world, (self.limits.clone(), Default::default()), 1, turns)?);
            self.crash();
        }
        let (mut shard, found) = Shard::boot_fully(&self.world, (&self.limits, Default::default()), 1)?;
        let Some(Found { recovered, log, .. }) = found.into_iter().find(|found| found.name == NAME) else {
            return Err(Violation::LogLost { log: NAME.to_owned(), durable: 0 });
        };
        if recovered.read_only {
            return Err(Violation::OutOfService { log: NAME.to_owned(), reason: recovered.report.join("; ") });
        }
        let (snapshot, batches) = (recovered.snapshot, log.batches_after_snapshot.clone());
        let (topic, topic_id) = (String::new(), protocol::Uuid::ZERO);
        let found = broker::RecoveredLog { log: broker::LogId(0), topic, topic_id, partition: 0, snapshot, batches };
        self.producers = recover_producers(&found, log.first_dirty(), 0)
            .map_err(|error| Violation::OutOfService { log: NAME.to_owned(), reason: error.to_string() })?;
        let id = shard.set().add_recovered(log, self.config.clone());
        self.check(&mut shard, id)?;
        let mut has_compacted = false;
        for _ in 0..10 + self.rng.below(40) {
            self.append(&mut shard, id, incarnation as i32 + 4)?;
            if self.rng.below(30) == 0 {
                let end = shard.set().offsets(id).end;
                shard.set().write_snapshot(id, end, snapshot::encode(&self.producers));
            }
            for _ in 0..self.rng.below(60) {
                turn(&mut shard, &mut self.producers.transactions, false)?;
                let is_compacting = self.targets_compaction && self.is_compacting();
                has_compacted |= is_compacting;
                // Just after the swap, no index protects the new segment from a replay of the journal.
                if has_compacted && self.rng.below(if is_compacting { 60 } else { 2 }) == 0 {
                    drop(shard);
                    self.crash();
                    return Ok(());
                }
            }
        }
        self.check(&mut shard, id)?;
        drop(shard);
        self.crash();
        Ok(())
    }

    fn is_compacting(&self) -> bool {
        self.world.fs_list().iter().any(|(path, _)| path.extension().is_some_and(|it| it == "cleaned" || it == "swap"))
    }

    fn crash(&mut self) {
        self.summary.crashes += 1;
        end_process(&self.world, self.rng.coin());
    }

    /// Appends a record and waits until it is durable.
    fn append(&mut self, shard: &mut Shard, id: LogId, leader_epoch: i32) -> Result<(), Violation> {
        self.summary.ops += 1;
        let base_offset = shard.set().offsets(id).end;
        let is_unique = self.targets_compaction && base_offset % 16 == 0;
        let key = format!("key-{}", if is_unique { base_offset as u64 } else { self.rng.below(9) }).into_bytes();
        let record = (key, format!("{base_offset} of ours").repeat(5).into_bytes());
        let (mut builder, max_timestamp) = (BatchBuilder::new(), 1000 + base_offset);
        builder.append(max_timestamp, Some(&record.0), Some(&record.1), &[]);
        let mut bytes = builder.build();
        patch(&mut bytes, 0, -1);
        let (last_offset, offset_of_max_timestamp) = (base_offset, base_offset);
        let append =
            Append { bytes: &bytes, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp };
        let appended = shard.set().append_as_leader(id, append);
        appended.map_err(|error| Violation::OutOfService { log: NAME.to_owned(), reason: error.to_string() })?;
        self.committed.insert(base_offset, record);
        for _ in 0..TURNS_MAX {
            if shard.set().offsets(id).durable > base_offset {
                return Ok(());
            }
            turn(shard, &mut self.producers.transactions, false)?;
        }
        Err(Violation::Stuck("an append".to_owned()))
    }

    /// Compares what a `read_committed` consumer gets with the committed records.
    fn check(&mut self, shard: &mut Shard, id: LogId) -> Result<(), Violation> {
        let mut at = self.rng.below(20) as i64;
        let from = at;
        let mut read = BTreeMap::new();
        while at < shard.set().offsets(id).end {
            let max_bytes = self.rng.below(3000) as usize;
            let slices = match fetch(shard, &mut self.producers.transactions, id, at, max_bytes)? {
                Err(ReadError::STALE_PLAN) => continue,
                Err(error) => {
                    return Err(Violation::Read { log: NAME.to_owned(), offset: at, error: error.to_string() });
                }
                Ok(slices) => slices,
            };
            let batches = slices.iter().flat_map(|slice| iter_batches(slice)).map_while(Result::ok);
            let batches: Vec<BatchView<'_>> = batches.collect();
            let Some(last) = batches.last() else {
                return Err(Violation::Hole { log: NAME.to_owned(), expected: at, got: None });
            };
            let next = last.next_offset();
            collect_committed(&self.producers.transactions, &batches, at, &mut read);
            at = next;
        }
        let changed = |offset: i64| Violation::Changed { log: NAME.to_owned(), offset };
        let foreign = read.iter().find(|(offset, record)| self.committed.get(offset) != Some(record));
        foreign.map_or(Ok(()), |(offset, _)| Err(changed(*offset)))?;
        let newest: BTreeMap<&Vec<u8>, i64> = self.committed.iter().map(|(offset, (key, _))| (key, *offset)).collect();
        let must_be = |offset: &&i64, key: &Vec<u8>| !self.config.compact_policy || newest.get(key) == Some(*offset);
        let mut wanted = self.committed.range(from..).filter(|(offset, (key, _))| must_be(offset, key));
        wanted.find(|(offset, _)| !read.contains_key(*offset)).map_or(Ok(()), |(offset, _)| Err(changed(*offset)))
    }
}

/// Adds the committed records at or above `from` to `read`, filtering as Kafka's consumer does.
fn collect_committed(
    transactions: &Transactions,
    batches: &[BatchView<'_>],
    from: i64,
    read: &mut BTreeMap<i64, Record>,
) {
    let end = batches.last().map_or(from, BatchView::next_offset);
    let mut aborted_txns = transactions.aborted_in_range(from, end).into_iter().peekable();
    let mut aborting = BTreeSet::new();
    for batch in batches {
        while let Some(transaction) = aborted_txns.next_if(|transaction| transaction.first <= batch.last_offset()) {
            aborting.insert(transaction.producer_id);
        }
        let Ok(records) = batch.records(&Limits::default()) else { continue };
        for record in records.iter().map_while(Result::ok) {
            let key = record.key.unwrap_or_default();
            if batch.is_control() {
                if ControlRecord::decode_key(key) == Ok(ControlRecord::Abort) {
                    aborting.remove(&batch.producer_id());
                }
            } else if record.offset >= from && !(batch.is_transactional() && aborting.contains(&batch.producer_id())) {
                read.insert(record.offset, (key.to_vec(), record.value.unwrap_or_default().to_vec()));
            }
        }
    }
}

fn fetch(
    shard: &mut Shard,
    transactions: &mut Transactions,
    id: LogId,
    from: i64,
    max_bytes: usize,
) -> Result<Result<Vec<Slice>, ReadError>, Violation> {
    let slot = shard.read(id, from, max_bytes);
    for _ in 0..TURNS_MAX {
        if let Some(read) = slot.take() {
            return Ok(read);
        }
        turn(shard, transactions, true)?;
    }
    Err(Violation::Stuck("a read".to_owned()))
}

/// Runs one turn, and starts any compaction that is due.
fn turn(shard: &mut Shard, transactions: &mut Transactions, is_reading: bool) -> Result<(), Violation> {
    shard.turn();
    while let Some(event) = shard.set().poll_storage_event() {
        match event {
            StorageEvent::CompactionDue { id } => {
                if !is_reading {
                    transactions.trim(0, shard.set().first_dirty_offset(id));
                }
                let aborted = transactions.aborted().collect();
                shard.set().compact(id, CompactionTerms { upto: i64::MAX, last_batches: Vec::new(), aborted });
            }
            StorageEvent::Unwritable { .. }
            | StorageEvent::NonDurableDropped { .. }
            | StorageEvent::CorruptionFound { .. } => {
                return Err(Violation::OutOfService { log: NAME.to_owned(), reason: format!("{event:?}") });
            }
            _ => {}
        }
    }
    Ok(())
}
