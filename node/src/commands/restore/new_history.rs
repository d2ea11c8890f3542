//! `--new-history`: lets a cluster go on whose bucket belongs to another history, as after a rollback of its disks. It
//! moves to a directory of its own, and leaves the old one as it is.
//!
//! ```text
//! leave ─► fork each tiered partition's manifest ─► continue
//! ```
//!
//! In between the cluster changes nothing in the bucket, and deletes no segment because it is uploaded.

use super::source::Source;
use super::target::{Target, stopped};
use super::{RestoreArgs, running, workers};
use broker::internal::BucketStep;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{Progress, ProgressMode};
use client::admin::tiers::{Report, Scope};
use client::{Isolation, OffsetSpec, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tiering::keys;
use tiering::request::{RemotePartition, RemoteTopic};

const LEADERS_TIMEOUT: Duration = Duration::from_secs(30);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// From each tiered partition's local log start offset to its tiered end. The other history has the same records below that.
type Ends = BTreeMap<RemotePartition, Range<i64>>;

/// What the new history has of the tiered partitions.
#[derive(Default)]
struct Inheritance {
    /// The directories of the earlier histories and clusters that have its extents.
    directories: BTreeSet<String>,
    /// The records that the other history has deleted from the bucket, although this one's logs have them only there.
    losses: Vec<String>,
}

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let (settings, progress_mode) = (Target::settings(&args.cluster, io)?, progress_mode(io));
    let (mut target, bucket) = (Target::connect(&settings)?, source.connect()?);
    let reports = running::reports(&mut target, Scope::Totals)?;
    let old = running::require_directory(&reports)?;
    let cluster_id = keys::cluster_id_of(&old);

    if !bucket.run(async |it| it.is_used_by(cluster_id).await).map_err(|error| source.explain(&error))? {
        return Err(Failure::usage(format!("cluster {cluster_id} does not use this bucket; nothing was changed"))
            .hint("give this command the settings of one of its nodes"));
    }
    if !has_problem(&reports) && !args.force {
        return Err(Failure::failed(format!(
            "the cluster has no problem with {old}/ in its bucket; nothing was changed"
        ))
        .hint("--force begins a new history anyway, and uploads the whole backup again"));
    }

    let new = keys::fork_directory(cluster_id, RandomState::new().hash_one(&old) as u32);
    running::send(&mut target, &BucketStep::Leave(new.clone()))?;
    let (mut forked, mut inheritance) = (None, Inheritance::default());
    loop {
        // An upload that was in flight may end meanwhile.
        let ends = await_ends(&mut target, &old, progress_mode)?;
        if forked.as_ref() == Some(&ends) {
            break;
        }
        inheritance = fork(source, &settings, &ends, &new, progress_mode)?;
        forked = Some(ends);
    }
    running::send(&mut target, &BucketStep::Continue(new.clone()))?;

    super::report::print_losses(&inheritance.losses, io)?;
    writeln!(io.out, "The cluster continues as a new history, in {new}/ of its bucket. Its backup begins anew there.")?;
    writeln!(io.out, "The old history is unchanged, and --from {old} restores it.")?;
    for directory in &inheritance.directories {
        writeln!(
            io.out,
            "Tiered topics still read older records from {directory}/, so keep it until those have expired."
        )?;
    }
    if inheritance.directories.contains(&old) {
        io.notice("if the old history's cluster still runs, its retention deletes those tiered records for both");
    }
    await_recovery(&mut target, progress_mode);
    Ok(())
}

fn has_problem(reports: &[Report]) -> bool {
    reports.iter().any(|it| it.outage.is_some() || it.backup.as_ref().is_some_and(|it| it.problem.is_some()))
}

/// While the brokers report the old history's problem, the same command would begin yet another history.
fn await_recovery(target: &mut Target, progress_mode: ProgressMode) {
    let (_progress, started) = (Progress::begin(progress_mode, "waiting for the first upload"), Instant::now());
    while started.elapsed() < RECOVERY_TIMEOUT
        && running::reports(target, Scope::Totals).is_ok_and(|it| has_problem(&it))
    {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until every broker has stopped its uploads, and every tiered partition has a leader.
fn await_ends(target: &mut Target, directory: &str, progress_mode: ProgressMode) -> Result<Ends, Failure> {
    let (_progress, started) =
        (Progress::begin(progress_mode, "waiting for the leaders of tiered partitions"), Instant::now());
    loop {
        let (reports, mut ends) = (running::reports(target, Scope::AllTopics).map_err(stopped)?, Ends::new());
        for it in reports.iter().flat_map(|report| &report.partitions) {
            let topic =
                RemoteTopic { cluster_id: directory.into(), name: it.topic.as_str().into(), id: it.remote_id.0 };
            let uploaded = it.local_start..it.tiered_end.unwrap_or(0).max(it.local_start);
            ends.insert(RemotePartition { topic, index: it.partition }, uploaded);
        }
        if reports.iter().all(|it| it.outage.is_some() && it.tiered_partition_count == ends.len()) {
            return Ok(ends);
        }
        if started.elapsed() > LEADERS_TIMEOUT {
            return Err(Failure::failed("a tiered partition has no leader, so its place in the bucket is unknown")
                .hint(
                    "see `ringlog cluster status`. The cluster uploads nothing until you have run this command again",
                ));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn fork(
    source: &Source,
    settings: &client::Settings,
    ends: &Ends,
    directory: &str,
    progress_mode: ProgressMode,
) -> Result<Inheritance, Failure> {
    let (inheritance, connect) =
        (Mutex::new(Inheritance::default()), || Ok((Target::connect(settings)?, source.connect()?)));
    workers::run(
        progress_mode,
        "forking tiered partitions",
        &Vec::from_iter(ends),
        connect,
        |(target, bucket), job, _| {
            let (remote, uploaded) = *job;
            let kept = bucket.run(async |it| it.fork_manifest(remote, directory, uploaded.clone()).await);
            let kept = kept.map_err(|error| source.explain(&error))?;
            if !kept.is_empty() {
                let mut heir = remote.clone();
                heir.topic.cluster_id = directory.into();
                let topics = bucket.run(async |it| it.extent_directories(&heir).await);
                let topics = topics.map_err(|error| source.explain(&error))?;
                let roots = topics.iter().filter_map(|it| it.split('/').next()).filter(|root| *root != directory);
                inheritance.lock().unwrap_or_else(PoisonError::into_inner).directories.extend(roots.map(str::to_owned));
            }

            let partition = TopicPartition::new(&remote.topic.name, remote.index);
            let mut offset =
                |at| target.retry(|it| it.offset(&partition, at, Isolation::ReadUncommitted)).map_err(stopped);
            let (log_start, local_start) = (offset(OffsetSpec::Earliest)?, offset(OffsetSpec::EarliestLocal)?);
            let lost_end = if kept.is_empty() { local_start } else { kept.start.min(local_start) };
            if log_start < lost_end {
                let loss = format!(
                    "{partition} lacks the offsets {log_start} to {}, which the old history has deleted",
                    lost_end - 1
                );
                inheritance.lock().unwrap_or_else(PoisonError::into_inner).losses.push(loss);
            }
            Ok(())
        },
    )?;
    Ok(inheritance.into_inner().unwrap_or_else(PoisonError::into_inner))
}
