//! `--purge`: erases from the bucket all that has left a running cluster's logs, without waiting for the window.
//!
//! The cluster does the work: it suspends the window, and replaces the objects that deleted records share with others. The
//! command lists those objects first, and then waits until the bucket no longer has them.
//!
//! A purge deletes a tiered extent only as a whole, and one that is set aside only with its topic.

use super::contents::{is_tiered, remote_partitions};
use super::source::Source;
use super::target::{Target, stopped};
use super::{RestoreArgs, running, workers};
use broker::internal::BucketStep;
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{Progress, ProgressMode, counted};
use client::admin::tiers::Scope;
use client::{Isolation, OffsetSpec, Settings, TopicPartition, Topics, time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tiering::backup::Backup;
use tiering::keys;
use tiering::service::Replaceable;
use tiering::task::Task;

/// The purge fails if no object goes for so many of the backup's intervals, and at least this long.
const STALL_INTERVALS: u32 = 30;
const STALL_MIN: Duration = Duration::from_secs(300);

/// What is to be erased.
#[derive(Default)]
struct Doomed {
    /// By directory.
    keys: BTreeMap<String, BTreeSet<String>>,
    /// What stays, and how to erase it.
    notices: BTreeSet<String>,
}

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let (settings, progress_mode) = (Target::settings(&args.cluster, io)?, progress_mode(io));
    let (mut target, bucket) = (Target::connect(&settings)?, source.connect()?);
    let directory = running::require_directory(&running::reports(&mut target, Scope::Totals)?)?;
    let backup = source.read(&bucket, &directory)?;
    let doomed = Doomed::find(source, &bucket, (&mut target, &settings), &directory, &backup, progress_mode)?;
    let count = counted(doomed.keys.values().map(|keys| keys.len() as u64).sum(), "object");

    if args.dry_run {
        writeln!(
            io.out,
            "A purge would erase or replace {count}, and all earlier restore points. Nothing was changed."
        )?;
    } else {
        running::send(&mut target, &BucketStep::BeginPurge)?;
        io.notice("this takes a few minutes, because objects are deleted only after file.delete.delay.ms");
        let interval = Duration::from_millis(backup.head.writer.interval_ms);
        let erased = await_restore_point(&mut target, interval, progress_mode)
            .and_then(|()| doomed.await_erasure(source, &bucket, &directory, interval, progress_mode));
        running::send(&mut target, &BucketStep::EndPurge)?;
        erased?;
        writeln!(io.out, "Erased or replaced {count} in {directory}/. A restore can go back to now at most.")?;
        io.notice(
            "a bucket with versioning keeps them as noncurrent versions, and the brokers' disks may have them too",
        );
    }
    doomed.notices.iter().try_for_each(|notice| writeln!(io.out, "Not erased: {notice}"))?;
    Ok(())
}

impl Doomed {
    fn find(
        source: &Source,
        bucket: &BlockingService,
        (target, settings): (&mut Target, &Settings),
        directory: &str,
        backup: &Backup,
        progress_mode: ProgressMode,
    ) -> Result<Doomed, Failure> {
        let mut doomed = Doomed::default();
        for (listed, suffix) in
            [(keys::journal_directory(directory), ".journal"), (format!("backups/{directory}/"), ".point")]
        {
            doomed.add(list(source, bucket, &listed)?.into_iter().filter(|key| key.ends_with(suffix)));
        }

        doomed.notices.extend(source.other_histories(bucket, directory)?.iter().map(|other| {
            format!("another history of this cluster has its own records in {other}/ and backups/{other}/")
        }));

        doomed.notices.extend(source.ancestors(bucket, directory)?.iter().map(|other| {
            format!("this cluster was restored from {other}, whose records are still in {other}/ and backups/{other}/")
        }));

        // A topic may have been deleted since the restore point.
        let cluster = target.retry(|target| target.client.metadata(Topics::All)).map_err(stopped)?;
        let topics = backup.snapshot.topics.iter().chain(backup.snapshot.deleted_topics.iter().map(|it| &it.topic));
        let partitions =
            Vec::from_iter(topics.flat_map(|topic| remote_partitions(directory, topic).map(move |it| (topic, it))));

        let (doomed, connect) = (Mutex::new(doomed), || Ok((Target::connect(settings)?, source.connect()?)));
        workers::run(
            progress_mode,
            "looking for deleted records",
            &partitions,
            connect,
            |(target, bucket), (topic, remote), _| {
                if cluster.topic(&topic.name).is_none_or(|live| live.id.0 != topic.id) {
                    let keys = list(source, bucket, &keys::partition_directory(remote))?;
                    doomed
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .add(keys.into_iter().filter(|it| keys::is_extent(it)));
                    return Ok(());
                }

                let partition = TopicPartition::new(&topic.name, remote.index);
                let log_start = target
                    .retry(|it| it.offset(&partition, OffsetSpec::Earliest, Isolation::ReadUncommitted))
                    .map_err(stopped)?;
                let replaceable = match (is_tiered(topic), topic.is_compacted) {
                    (true, _) => Replaceable::Nothing,
                    (false, false) => Replaceable::First,
                    (false, true) => Replaceable::All,
                };
                let found = bucket.run(async |it| it.find_purgeable(remote, log_start, replaceable).await);
                let found = found.map_err(|error| source.explain(&error))?;

                let mut doomed = doomed.lock().unwrap_or_else(PoisonError::into_inner);
                doomed.add(found.keys.into_iter());
                doomed.notices.extend(found.kept_end.map(|end| {
                    format!(
                        "the last deleted records of {partition} share a tiered object with those up to offset {end}"
                    )
                }));
                doomed.notices.extend(found.has_inherited.then(|| {
                    format!("{partition} has deleted records in the directory of an earlier cluster or history")
                }));
                doomed.notices.extend(found.has_set_aside.then(|| {
                    format!("what an unclean election has removed from {partition} stays until its topic is deleted")
                }));
                Ok(())
            },
        )?;
        Ok(doomed.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    fn add(&mut self, keys: impl Iterator<Item = String>) {
        for key in keys {
            self.keys.entry(key.trim_end_matches(|it| it != '/').to_owned()).or_default().insert(key);
        }
    }

    /// The journal comes last, because its objects go only once the extents have their records.
    fn await_erasure(
        &self,
        source: &Source,
        bucket: &BlockingService,
        directory: &str,
        interval: Duration,
        progress_mode: ProgressMode,
    ) -> Outcome {
        let (journal, progress) = (keys::journal_directory(directory), Progress::begin(progress_mode, "purging"));
        let mut directories = Vec::from_iter(&self.keys);
        directories.sort_by_key(|(listed, _)| **listed == journal);

        for (listed, keys) in directories {
            let (mut fewest, mut progressed) = (usize::MAX, Instant::now());
            loop {
                if *listed == journal {
                    let (overdue_before_ms, window_start_ms, now_ms) = (i64::MAX, i64::MAX, time::now_ms());
                    let task =
                        Task::RetireJournal { directory: directory.into(), overdue_before_ms, now_ms, window_start_ms };
                    bucket.run(async |it| it.handle_task(task).await).map_err(|error| source.explain(&error))?;
                }
                let stored = list(source, bucket, listed)?;
                let Some(first) = keys.intersection(&stored).next() else { break };
                let count = keys.intersection(&stored).count();
                if count < fewest {
                    (fewest, progressed) = (count, Instant::now());
                } else if progressed.elapsed() > STALL_MIN.max(interval * STALL_INTERVALS) {
                    return Err(stalled(&format!("{first} is still in the bucket")));
                }
                progress.set_message(format!("waiting for {} in {listed}", counted(count as u64, "object")));
                std::thread::sleep(interval / 2);
            }
        }
        Ok(())
    }
}

/// Only a cluster that owns its history gets a new restore point. A copy must not purge the original's journal.
fn await_restore_point(target: &mut Target, interval: Duration, progress_mode: ProgressMode) -> Outcome {
    let (_progress, started) = (Progress::begin(progress_mode, "waiting for a restore point"), Instant::now());
    loop {
        std::thread::sleep(interval / 2);
        let waited = started.elapsed();
        let backup = running::reports(target, Scope::Totals).map_err(stopped)?.into_iter().find_map(|it| it.backup);
        if backup.is_some_and(|it| it.has_restore_point && Duration::from_millis(it.age_ms) < waited) {
            return Ok(());
        }
        if waited > STALL_MIN.max(interval * STALL_INTERVALS) {
            return Err(stalled("the cluster takes no restore point"));
        }
    }
}

fn list(source: &Source, bucket: &BlockingService, directory: &str) -> Result<BTreeSet<String>, Failure> {
    bucket.run(async |it| it.list_keys(directory).await).map_err(|error| source.explain(&error))
}

fn stalled(what: &str) -> Failure {
    Failure::failed(format!("the purge is incomplete: {what}"))
        .hint("see `ringlog cluster status`. An offline partition, an open transaction or a long file.delete.delay.ms holds it up")
        .hint("then run this command again")
}
