//! Restores one topic into any cluster. It is copied whole, as `ringlog mirror` copies one, so it depends on nothing in
//! the old backup.
//!
//! Until the copy is complete the topic is a mirror: producers cannot write to it, and the value of its `mirror.source`
//! config lets a later run resume.

use super::contents::{Contents, OneTopic};
use super::passes::{self, Pass};
use super::source::Source;
use super::stored_log::StoredLog;
use super::target::{RESUME, Target, gap_marker, stopped};
use super::workers::{self, Phase};
use super::{RestoreArgs, drill, replicas, report, running};
use broker::internal::BackupCut;
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{Progress, bytes, counted};
use client::admin::configs::resource::{Change, Kind, Resource};
use client::admin::tiers::Scope;
use client::admin::topics::change::{self, NewTopic};
use client::admin::zones;
use client::{Error, Isolation, OffsetSpec, TopicPartition, Topics};
use protocol::batch::{BatchView, Marker, iter_batches, patch, set_producer_id};
use protocol::btree::CollectBTree;
use protocol::region::revoked_from;
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tiering::backup::{Head, Topic};

const MIRROR_SOURCE: &str = "mirror.source";
/// The suffix of `mirror.source` for a topic in [`Stage::Aborting`].
const COPIED: &str = "/copied";
const RETENTION_MS: &str = "retention.ms";
const TIERED: &str = "remote.storage.enable";
/// This bit is set in every copied producer id, as in a mirror, so that none collides with an id that the cluster
/// assigns.
const FOREIGN_PRODUCER_BIT: i64 = 1 << 62;

/// The least [`Backlog::step_bytes`], so that small segments do not slow the copy down.
const BACKLOG_STEP_BYTES_MIN: u64 = 16 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
const UPLOAD_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How far a restore of the topic has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Copying,
    /// Abort markers take offsets that a live topic's backup may use later, so no run copies after the first of them.
    Aborting,
}

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let (settings, progress_mode) = (Target::settings(&args.cluster, io)?, progress_mode(io));
    let (mut target, bucket) = (Target::connect(&settings)?, source.connect()?);
    let cluster = target.client.metadata(Topics::None)?;

    // The cluster's own backup is the obvious one for a topic that it has deleted.
    let progress = Progress::begin(progress_mode, "looking for this cluster's backup");
    let directory = running::reports(&mut target, Scope::Totals).ok().and_then(|reports| running::directory(&reports));
    let own = directory.or(cluster.id).filter(|id| source.head(&bucket, id).is_ok_and(|head| head.point.is_some()));
    drop(progress);
    let is_candidate = |_: &str, head: &Head| head.point.is_some() && head.claim.is_none();
    let old_id = source.choose(&bucket, args.from.as_deref().or(own.as_deref()), &is_candidate)?;
    let OneTopic { backup, mut topic, contents, cut } =
        Contents::of_topic(source, &bucket, &old_id, args, progress_mode)?;
    report::print_backup(&backup, &contents, io)?;
    report::print_namesakes(&backup, &topic, io)?;
    topic.replication_factor = replicas::await_brokers(&mut target, &[&topic], &[], args, io)?;

    let new_name = args.new_name.as_deref().unwrap_or(&topic.name);
    let at = contents.at_ms.map(|at_ms| format!("-at-{at_ms}")).unwrap_or_default();
    let mark = format!("{old_id}/{}/backup{at}", Uuid(topic.id));
    let resource = Resource::new(Kind::Topics, new_name);
    let stage = create(&mut target, &topic, new_name, &mark, io)?;
    let step_bytes = target.retry(|target| backlog_step_bytes(target, &resource)).map_err(stopped)?;

    let logs = Vec::from_iter(contents.user_logs().filter(|log| log.offsets.end > 0));
    let connect = || Ok((Target::connect(&settings)?, source.connect()?));
    let partition_of = |log: &StoredLog| TopicPartition::new(new_name, log.partition.partition);
    let mut size_bytes = 0;
    if stage == Stage::Copying {
        let backlog =
            || Mutex::new(step_bytes.map(|step_bytes| Backlog { step_bytes, size_bytes: 0, step_ends: [0, 0] }));
        let backlogs = logs.iter().map(|log| (log.key, backlog())).collect_map();
        let (starts, what) = (Vec::from_iter(logs.iter().map(|log| (*log, 0))), "copying partitions");
        size_bytes = passes::run(
            (source, &contents),
            (progress_mode, what),
            &starts,
            connect,
            |(target, bucket), pass, phase| {
                let mut backlog = backlogs[&pass.log.key].lock().unwrap_or_else(PoisonError::into_inner);
                let revoked = cut.as_ref().map(|cut| revoked_producers(cut, pass.log)).unwrap_or_default();
                copy(target, source, bucket, (pass, &partition_of(pass.log), &revoked), backlog.as_mut(), phase)
            },
        )?;
        let finish = [Change::Set(MIRROR_SOURCE.to_owned(), format!("{mark}{COPIED}"))];
        target.retry(|target| resource.change(&mut target.client, &finish, false)).map_err(stopped)?;
    }

    workers::run(progress_mode, "aborting open transactions", &logs, connect, |(target, _), log, _| {
        target.abort_open_transactions(&partition_of(log))
    })?;
    let release = [Change::Delete(MIRROR_SOURCE.to_owned())];
    target.retry(|target| resource.change(&mut target.client, &release, false)).map_err(stopped)?;

    report::print_losses(&contents.skipped(), io)?;
    cut.iter().try_for_each(|cut| report::print_topic_cut(cut, io))?;
    let partitions = counted(contents.user_logs().count() as u64, "partition");
    writeln!(io.out, "Restored topic {new_name}: {partitions}, {} copied.", bytes(size_bytes))?;
    writeln!(
        io.out,
        "Transactions that were open at the end of the backup are aborted. Group offsets are not restored."
    )?;
    let old_retention = topic.configs.iter().find(|it| it.key == RETENTION_MS);
    let old_retention = old_retention.map_or("the brokers' default", |it| &it.value);
    if old_retention != "-1" {
        writeln!(
            io.out,
            "Its {RETENTION_MS} is -1, so that the restored records do not expire at once. It was {old_retention}."
        )?;
    }
    Ok(())
}

/// Creates the topic, unless an interrupted run has.
fn create(target: &mut Target, topic: &Topic, name: &str, mark: &str, io: &mut Io<'_>) -> Result<Stage, Failure> {
    // Delayed uploads would keep the whole history on disk.
    let is_local = |key: &str| {
        ["ringlog.", "region.", "remote.copy.", "remote.log.copy.", "mirror."].iter().any(|it| key.starts_with(it))
            || key.ends_with(".throttled.replicas")
            || key == RETENTION_MS
    };
    let configs = topic.configs.iter().filter(|it| !is_local(&it.key)).map(|it| (it.key.clone(), it.value.clone()));
    // The records have aged in the backup, and could otherwise expire at the next retention check.
    let own = [(MIRROR_SOURCE.to_owned(), mark.to_owned()), (RETENTION_MS.to_owned(), "-1".to_owned())];
    let mut new = NewTopic {
        name: name.to_owned(),
        partitions: Some(topic.partition_count),
        replication_factor: i16::try_from(topic.replication_factor).ok(),
        assignment: Vec::new(),
        configs: configs.chain(own).collect(),
    };
    if topic.is_compacted && new.configs.iter().all(|(key, _)| key != "cleanup.policy") {
        new.configs.push(("cleanup.policy".to_owned(), "compact".to_owned()));
    }

    let mut result = change::create(&mut target.client, &new, false);
    if let Err(error) = &result
        && error.code() == Some(ErrorCode::InvalidConfig)
        && new.configs.iter().any(|(key, _)| key == zones::PATH)
    {
        io.notice(format!("{name} is restored without {}: {error}", zones::PATH));
        new.configs.retain(|(key, _)| key != zones::PATH);
        result = change::create(&mut target.client, &new, false);
    }
    if let Err(error) = &result
        && error.code() == Some(ErrorCode::InvalidConfig)
        && new.configs.iter().any(|(key, _)| key == TIERED)
    {
        io.notice(format!("{name} is restored without tiered storage, so the disks must hold all of it: {error}"));
        new.configs.retain(|(key, _)| !drill::is_about_bucket(key));
        result = change::create(&mut target.client, &new, false);
    }

    if result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::TopicAlreadyExists)) {
        let entry = Resource::new(Kind::Topics, name).entry(&mut target.client, MIRROR_SOURCE)?;
        let found = entry.and_then(|entry| entry.value).unwrap_or_default();
        return match found.strip_prefix(mark) {
            Some("") => Ok(Stage::Copying),
            Some(COPIED) => Ok(Stage::Aborting),
            _ => Err(Failure::failed(format!("the cluster already has a topic {name}; nothing was changed"))
                .hint("restore it under another name with --as")),
        };
    }
    result?;
    Ok(Stage::Copying)
}

/// `None` unless the new topic is tiered.
fn backlog_step_bytes(target: &mut Target, topic: &Resource) -> Result<Option<u64>, Error> {
    let entries = topic.read(&mut target.client, true)?;
    let value = |key: &str| entries.iter().find(|entry| entry.name == key)?.value.as_deref();
    let segment_bytes = value("segment.bytes").and_then(|it| it.parse::<u64>().ok());
    Ok(segment_bytes.filter(|_| value(TIERED) == Some("true")).map(|it| it.max(BACKLOG_STEP_BYTES_MIN)))
}

/// Returns the end offset of the copy.
fn copy(
    target: &mut Target,
    source: &Source,
    bucket: &BlockingService,
    (pass, partition, revoked): (&Pass<'_>, &TopicPartition, &Revoked),
    mut backlog: Option<&mut Backlog>,
    phase: &Phase,
) -> Result<i64, Failure> {
    let offsets = &pass.log.offsets;
    let end = target.append_all(partition, |target, position| {
        let batches = pass.read(source, bucket, position.end)?;
        if batches.is_empty() && pass.is_last() && position.end < offsets.end {
            return Ok(gap_marker(offsets.end, position.leader_epoch));
        }
        if let Some(backlog) = &mut backlog {
            backlog.throttle(target, partition, position.end, batches.len())?;
        }
        phase.add_bytes(batches.len());
        let mut batches = abort_revoked(batches, revoked);
        adopt(&mut batches, position.leader_epoch);
        Ok(batches)
    })?;
    if pass.is_last() {
        target.set_log_start(partition, offsets.start)?;
    }
    Ok(end)
}

/// The first revoked offset of each producer in one partition. A cut revokes all of its later transactions too.
type Revoked = BTreeMap<i64, i64>;

fn revoked_producers(cut: &BackupCut, log: &StoredLog) -> Revoked {
    let mut revoked = Revoked::new();
    for batch in cut.revocations.get(&log.key).into_iter().flatten().flat_map(|it| iter_batches(it).flatten()) {
        if let Some(first) = Marker::of(&batch).and_then(|marker| revoked_from(marker, batch.base_offset())) {
            revoked.entry(batch.producer_id()).and_modify(|known| *known = first.min(*known)).or_insert(first);
        }
    }
    revoked
}

/// Turns the commit markers of revoked transactions into abort markers. A revocation at the log's end would come too late
/// for the segments that a tiered copy has uploaded by then.
fn abort_revoked(batches: Vec<u8>, revoked: &Revoked) -> Vec<u8> {
    if revoked.is_empty() {
        return batches;
    }
    let mut out = Vec::with_capacity(batches.len());
    for batch in iter_batches(&batches).flatten() {
        let is_revoked = revoked.get(&batch.producer_id()).is_some_and(|first| *first <= batch.base_offset());
        match Marker::of(&batch).filter(|marker| marker.is_commit && is_revoked) {
            Some(commit) => {
                let abort = Marker { is_commit: false, ..commit };
                let mut marker = abort.to_batch(batch.producer_id(), batch.producer_epoch(), batch.largest_timestamp());
                patch(&mut marker, batch.base_offset(), batch.leader_epoch());
                out.extend(marker);
            }
            None => out.extend_from_slice(batch.bytes()),
        }
    }
    out
}

/// Gives verified batches the leader's epoch, and producer ids that the cluster never assigns.
fn adopt(batches: &mut [u8], leader_epoch: i32) {
    let mut start = 0;
    while let Ok((batch, _)) = BatchView::parse(&batches[start..]) {
        let (base_offset, producer_id, end) = (batch.base_offset(), batch.producer_id(), start + batch.size_bytes());
        if producer_id >= 0 {
            set_producer_id(&mut batches[start..end], producer_id | FOREIGN_PRODUCER_BIT);
        }
        patch(&mut batches[start..end], base_offset, leader_epoch);
        start = end;
    }
}

/// Keeps the copy of a tiered partition within about three segments of its uploads, so that it fits small disks.
struct Backlog {
    /// The bytes between two checks of the upload progress; at least the segment size.
    step_bytes: u64,
    /// The bytes appended since the last check.
    size_bytes: u64,
    /// The log end offsets at the last two checks.
    step_ends: [i64; 2],
}

impl Backlog {
    /// Call it before each append of `size_bytes` at `end`.
    fn throttle(&mut self, target: &mut Target, partition: &TopicPartition, end: i64, size_bytes: usize) -> Outcome {
        self.size_bytes += size_bytes as u64;
        if self.size_bytes < self.step_bytes {
            return Ok(());
        }
        let [older, newer] = self.step_ends;
        (self.step_ends, self.size_bytes) = ([newer, end], 0);

        // The segment with `older` is sealed by now. An open transaction can hold its upload back until more is copied.
        let mut offset = |at, isolation| target.retry(|it| it.offset(partition, at, isolation)).map_err(stopped);
        let started = Instant::now();
        while offset(OffsetSpec::Latest, Isolation::ReadCommitted)? >= newer
            && offset(OffsetSpec::EarliestPendingUpload, Isolation::ReadUncommitted)?.max(0) < older
        {
            if started.elapsed() > UPLOAD_TIMEOUT {
                return Err(Failure::failed(format!("the leader of {partition} does not upload to its bucket"))
                    .hint("see `ringlog cluster status`")
                    .hint(RESUME));
            }
            std::thread::sleep(UPLOAD_POLL_INTERVAL);
        }
        Ok(())
    }
}
