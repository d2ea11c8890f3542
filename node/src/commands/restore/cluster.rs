//! Restores a whole cluster. Its clients wait from the first step to the last.
//!
//! ```text
//! claim ─► begin ─► settings, topics ─► records ─► revocations ─► group offsets ─► ACLs, users, quotas ─► finish
//! ```
//!
//! A [drill](super::drill) has no claim.
//!
//! | Step | How |
//! |---|---|
//! | Claim | It checks that the old cluster has stopped writing. Then it writes its claim into the head, and the highest leader epoch into the tiered manifests. Nothing else of the old backup ever changes |
//! | Begin | The controller checks that the cluster is empty, and raises its generation. Clients get retriable errors |
//! | Topics | They keep their ids. A tiered topic inherits the old extents, and never deletes them |
//! | Records | Batches keep their offsets, leader epochs and producer ids. Logs are restored to their journaled ends, so a plain consumer repeats input and never skips any |
//! | Cut | The revocations are appended, and then the group offsets committed. From here on, a rerun needs an unchanged backup |
//! | Finish | ACLs, users, quotas and tokens are added. Retention and compaction wait for `cluster recover --finish` |

use super::claim::{IfInUse, claim, claim_manifests};
use super::contents::Contents;
use super::metadata::{self, Mode};
use super::passes::{self, Pass};
use super::source::Source;
use super::stored_log::StoredLog;
use super::target::{RESUME, Target, gap_marker, stopped};
use super::workers::{self, Phase};
use super::{RestoreArgs, drill, replicas, report};
use broker::internal::{BACKUP_ENABLE, BackupCut, RestorePurpose, RestoreStep};
use broker::metadata::INTERNAL_TOPICS;
use bucket::BlockingService;
use cli::exit::Exit;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{Progress, ProgressMode};
use client::admin::configs::resource::{Kind, Resource};
use client::{Cluster, Topics};
use protocol::ErrorCode;
use protocol::batch::patch;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use tiering::backup::{Backup, Head, Topic};

/// The most ACL, user and quota steps in one request. Each topic gets a request of its own, because it can have
/// thousands of partitions.
const CLIENT_STEPS_MAX: usize = 1_000;

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let (settings, progress_mode) = (Target::settings(&args.cluster, io)?, progress_mode(io));
    let (mut target, bucket) = (Target::connect(&settings)?, source.connect()?);
    let cluster = target.client.metadata(Topics::None)?;
    let new_id = cluster.id.as_deref().ok_or_else(|| Failure::failed("the cluster reports no cluster id"))?;
    if args.drill {
        drill::check_isolated(&mut target, &cluster, source, &bucket)?;
    }
    let old_id = choose_backup(args, source, &bucket, new_id)?;

    // A claim ends the old cluster's backup, so all other checks come first.
    let (mut backup, mut contents) = Contents::of_cluster(source, &bucket, &old_id, args, progress_mode)?;
    begin(&mut target, (&backup, &contents), backup.head.writer.generation, args, Mode::Validate)?;
    check_excluded(&mut target, &args.exclude)?;
    if !args.force {
        check_not_superseded(source, &bucket, &backup, new_id)?;
    }
    if args.from.is_none() && Contents::user_topics(&backup).next().is_none() {
        return Err(Failure::usage(format!("the backup of cluster {old_id} has no topics; nothing was changed"))
            .hint(
                "if that cluster was the target of an abandoned restore, name the older backup with --from and --force",
            )
            .hint(format!("--from {old_id} restores it all the same")));
    }
    let topics = Vec::from_iter(Contents::user_topics(&backup));
    let mut factor_max = replicas::await_brokers(&mut target, &topics, &backup.checkpoint.groups, args, io)?;
    if topics.iter().all(|topic| topic.replication_factor <= factor_max) {
        // Nothing is lowered, which then holds for the topics of a newer restore point too.
        factor_max = u16::MAX;
    }

    if !args.drill {
        claim(
            source,
            &bucket,
            &contents,
            new_id,
            if args.force { IfInUse::Force } else { IfInUse::Refuse },
            progress_mode,
        )?;
        // A newer restore point may have more topics to claim.
        while claim_manifests(source, &contents, progress_mode)?
            || (args.at.is_none() && source.head(&bucket, &old_id)?.point != backup.head.point)
        {
            drop(contents);
            (backup, contents) = Contents::of_cluster(source, &bucket, &old_id, args, progress_mode)?;
        }
    }
    report::print_backup(&backup, &contents, io)?;
    let cut = contents.find_cut(source, &backup, progress_mode)?;
    let directories = inherited_directories(source, &contents, progress_mode)?;

    begin(&mut target, (&backup, &contents), cut.generation, args, Mode::Apply)?;
    metadata::restore_settings(&mut target, &backup.snapshot, args, io)?;
    inherit_manifests(&mut target, source, &contents, &cut, new_id, progress_mode)?;
    create_topics(&mut target, &backup, factor_max, progress_mode)?;

    let logs = Vec::from_iter(contents.user_logs().filter(|log| log.offsets.end > 0));
    let connect = || Ok((Target::connect(&settings)?, source.connect()?));
    let (starts, what) = (Vec::from_iter(logs.iter().map(|log| (*log, 0))), "copying partitions");
    let is_resumed = AtomicBool::new(false);
    let size_bytes =
        passes::run((source, &contents), (progress_mode, what), &starts, connect, |(target, bucket), pass, phase| {
            copy(target, source, bucket, pass, new_id, phase, &is_resumed)
        })?;

    let connect = || Target::connect(&settings);
    let pin = RestoreStep::Cut(contents.fingerprint(&backup));
    metadata::send(&mut target, &[pin], Mode::Apply, "the restore").map_err(stopped)?;
    workers::run(progress_mode, "ending transactions in partitions", &logs, connect, |target, log, _| {
        end_transactions(target, log, &cut)
    })?;
    let names = backup.snapshot.topics.iter().map(|topic| (topic.id, topic.name.as_str())).collect_map();
    workers::run(progress_mode, "committing the offsets of groups", &cut.groups, connect, |target, group, _| {
        metadata::commit_offsets(target, group, &names)
    })?;

    if !args.drill && source.head(&bucket, &old_id)?.claim.is_none_or(|claim| claim.cluster_id != new_id) {
        let message =
            format!("the claim on the backup of cluster {old_id} was released or replaced during the restore");
        return Err(Failure::failed(message).hint("stop any other cluster that uses that backup").hint(RESUME));
    }

    // The ACLs may take this command's permissions away, so the last of them share a request with the finish.
    let has_backup = is_backup_enabled(&mut target, &cluster);
    let mut steps = RestoreStep::clients(&backup.snapshot);
    steps.push(RestoreStep::Finish);
    for steps in steps.chunks(CLIENT_STEPS_MAX) {
        metadata::send(&mut target, steps, Mode::Apply, "the ACLs, users and quotas").map_err(stopped)?;
    }

    report::print_restored(&backup, &contents, &cut, &directories, size_bytes, io)?;
    if is_resumed.into_inner() {
        io.notice("the size does not include what an interrupted run had copied");
    }
    if args.drill {
        writeln!(io.out, "This was a drill: the backup is unchanged, and this cluster does not depend on its bucket.")?;
    } else if !has_backup {
        io.notice(format!("this cluster has no backup of its own yet: set {BACKUP_ENABLE}=true"));
    }
    Ok(())
}

/// A backup that another cluster has claimed is superseded by that cluster's own.
fn choose_backup(
    args: &RestoreArgs,
    source: &Source,
    bucket: &BlockingService,
    new_id: &str,
) -> Result<String, Failure> {
    let backups = bucket.run(async |it| it.list_backups().await).map_err(|error| source.explain(&error))?;
    if args.from.is_none() && matches!(&backups[..], [only] if only == new_id) {
        return Err(Failure::usage(format!("the bucket has only the backup of the target itself, cluster {new_id}"))
            .hint("if that is the old cluster, name a new one with -b, or restore one topic with --topic")
            .hint("if it is the new cluster, check the bucket's URL with its prefix, and that the cluster id is new"));
    }

    let is_candidate = |id: &str, head: &Head| {
        id != new_id && head.point.is_some() && head.claim.as_ref().is_none_or(|claim| claim.cluster_id == new_id)
    };
    source.choose(bucket, args.from.as_deref(), &is_candidate)
}

/// A claim with the target's id usually belongs to an interrupted run. But a cluster backs up no topics before its
/// restore has finished. If that id has such a backup, the target is a wiped cluster that has kept its id, and `backup`
/// is outdated.
fn check_not_superseded(source: &Source, bucket: &BlockingService, backup: &Backup, new_id: &str) -> Outcome {
    let Some(claimed_ms) = backup.head.claim.as_ref().filter(|it| it.cluster_id == new_id).map(|it| it.claimed_ms)
    else {
        return Ok(());
    };
    let later = match source.read(bucket, new_id) {
        Ok(later) => later,
        // The new cluster may have no backup, or another password.
        Err(failure) if matches!(failure.exit, Exit::NotFound | Exit::Denied) => return Ok(()),
        Err(failure) => return Err(failure),
    };
    if later.taken_ms <= claimed_ms || Contents::user_topics(&later).next().is_none() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "an earlier cluster with the target's id {new_id} has a newer backup; nothing was changed"
    ))
    .hint("to restore that one, format the target with a new cluster id, and run this command again")
    .hint("--force restores the older backup once more"))
}

/// Closes the target to clients, and raises its generation above `generation`.
fn begin(
    target: &mut Target,
    (backup, contents): (&Backup, &Contents),
    generation: i32,
    args: &RestoreArgs,
    mode: Mode,
) -> Outcome {
    let step = RestoreStep::Begin { source: contents.name(), generation, fingerprint: contents.fingerprint(backup) };
    let resource = step.encode_for(if args.drill { RestorePurpose::Drill } else { RestorePurpose::Takeover });
    metadata::send_encoded(target, vec![resource], mode, "the restore").map_err(|error| match error.code() {
        Some(ErrorCode::TopicAlreadyExists) => {
            Failure::failed(format!("{}; nothing was changed", error.broker_message()))
                .hint("start a new cluster, and keep clients away from it until the restore has begun")
                .hint("--topic restores one topic into any cluster")
        }
        Some(ErrorCode::PolicyViolation) => Failure::failed(format!("{}; nothing was changed", error.broker_message())),
        Some(ErrorCode::InvalidRequest) => {
            Failure::from(error).hint("a restore needs Ringlog 0.4 or later on all nodes")
        }
        _ => Failure::from(error),
    })
}

/// Fails if an earlier run has begun to restore an excluded topic, which would stay incomplete, with its transactions
/// open forever.
fn check_excluded(target: &mut Target, excluded: &[String]) -> Outcome {
    let existing = target.retry(|target| target.client.metadata(Topics::All)).map_err(stopped)?;
    let is_begun = |name: &&str| !INTERNAL_TOPICS.contains(name) && existing.topic(name).is_some();
    let Some(name) = excluded.iter().map(String::as_str).find(is_begun) else { return Ok(()) };
    Err(Failure::failed(format!("an earlier run has begun to restore topic {name}; nothing was changed"))
        .hint("delete that topic from the new cluster, and run this command again"))
}

/// The directories that the new cluster reads. They include those that the old cluster has inherited itself.
fn inherited_directories(
    source: &Source,
    contents: &Contents,
    progress_mode: ProgressMode,
) -> Result<BTreeSet<String>, Failure> {
    let logs = Vec::from_iter(contents.user_logs().filter(|log| log.is_inherited()));
    let (directories, connect) = (Mutex::new(BTreeSet::new()), || source.connect());
    workers::run(progress_mode, "locating tiered partitions", &logs, connect, |bucket, log, _| {
        let found = bucket.run(async |it| log.origin.extent_directories(it).await);
        let found = found.map_err(|error| source.explain(&error))?;
        directories.lock().unwrap_or_else(PoisonError::into_inner).extend(found);
        Ok(())
    })?;
    Ok(directories.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// A tiered topic's manifests are written before it is created, because a new leader looks for its manifest only once.
fn inherit_manifests(
    target: &mut Target,
    source: &Source,
    contents: &Contents,
    cut: &BackupCut,
    new_id: &str,
    progress_mode: ProgressMode,
) -> Outcome {
    let existing = target.retry(|target| target.client.metadata(Topics::All)).map_err(stopped)?;
    let is_inherited = |log: &&StoredLog| log.is_inherited() && existing.topic(&log.partition.topic).is_none();
    let inherited = Vec::from_iter(contents.user_logs().filter(is_inherited));
    workers::run(
        progress_mode,
        "inheriting tiered partitions",
        &inherited,
        || source.connect(),
        |bucket, log, _| {
            bucket
                .run(async |it| log.origin.inherit(it, new_id, log.inherited_end_max(cut)).await)
                .map_err(|error| source.explain(&error))
        },
    )?;
    Ok(())
}

fn create_topics(target: &mut Target, backup: &Backup, factor_max: u16, progress_mode: ProgressMode) -> Outcome {
    let progress = Progress::begin(progress_mode, "creating topics");
    for topic in Contents::user_topics(backup) {
        progress.set_message(format!("creating topic {}", topic.name));
        let what = format!("topic `{}`", topic.name);
        let topic = Topic { replication_factor: topic.replication_factor.min(factor_max), ..topic.clone() };
        metadata::send(target, &[RestoreStep::topic(&topic)], Mode::Apply, &what).map_err(stopped)?;
    }
    Ok(())
}

/// The batches keep their offsets, leader epochs and producer ids. The new cluster has a higher generation, so the
/// epochs and producer ids that it assigns cannot collide with them. Returns the end offset of the copy.
fn copy(
    target: &mut Target,
    source: &Source,
    bucket: &BlockingService,
    pass: &Pass<'_>,
    new_id: &str,
    phase: &Phase,
    is_resumed: &AtomicBool,
) -> Result<i64, Failure> {
    let log = pass.log;
    let mut first_offset = pass.is_first.then_some(0);
    if pass.is_first && log.is_tiered() {
        let tiered_end = log.manifest_in(source, bucket, new_id)?.offsets.end;
        target.await_adoption(&log.partition, tiered_end)?;
        first_offset = Some(tiered_end);
    }
    let end = target.append_all(&log.partition, |_, position| {
        is_resumed.fetch_or(first_offset.take().is_some_and(|first| position.end > first), Relaxed);
        let batches = pass.read(source, bucket, position.end)?;
        phase.add_bytes(batches.len());
        if batches.is_empty() && pass.is_last() && position.end < log.offsets.end {
            // The lowest epoch leaves higher ones for records that a running cluster has yet to back up.
            return Ok(gap_marker(log.offsets.end, if position.end == 0 { 0 } else { position.leader_epoch }));
        }
        Ok(batches)
    })?;
    if pass.is_last() {
        target.set_log_start(&log.partition, log.offsets.start)?;
    }
    Ok(end)
}

/// Appends the revocations: the markers that abort transactions which the backup does not have in full. The log end
/// offset shows how many of them an interrupted run has already appended.
fn end_transactions(target: &mut Target, log: &StoredLog, cut: &BackupCut) -> Outcome {
    let Some(revocations) = cut.revocations.get(&log.key) else { return Ok(()) };
    target.append_all(&log.partition, |_, position| {
        let Ok(done_count) = usize::try_from(position.end - log.offsets.end) else {
            return Err(Failure::failed(format!("{} has lost records during the restore", log.partition)).hint(RESUME));
        };
        let mut batches = Vec::new();
        for (marker, offset) in revocations.iter().skip(done_count).zip(position.end..) {
            let start = batches.len();
            batches.extend_from_slice(marker);
            patch(&mut batches[start..], offset, position.leader_epoch);
        }
        Ok(batches)
    })?;
    Ok(())
}

/// Whether the new cluster has backups enabled, according to one broker's configuration. Returns true if that cannot be
/// read.
fn is_backup_enabled(target: &mut Target, cluster: &Cluster) -> bool {
    let Some(broker) = cluster.brokers.first() else { return true };
    let entry = Resource::new(Kind::Brokers, broker.id.to_string()).entry(&mut target.client, BACKUP_ENABLE);
    entry.ok().flatten().and_then(|entry| entry.value).is_none_or(|value| value.trim().eq_ignore_ascii_case("true"))
}
