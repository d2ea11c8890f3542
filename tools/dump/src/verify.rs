//! `ringlog verify` checks the log directories of a stopped node. `ringlog accept-loss` makes a partition usable again
//! after acknowledged records were lost. The engine does the verification and the writes. This module holds the lock
//! that prevents a node from starting meanwhile, prints the results and chooses the exit code.

use crate::Outcome;
use cli::progress::{Progress, ProgressMode, counted};
use engine::internal::{
    accept_journal_loss, preview_corruption_and_loss, preview_journal_loss, preview_loss, set_strays_aside, verify_logs,
};
use engine::log::{Advice, Finding, TopicSeal, Verified, accept_loss, parse_partition_dir, verify};
use node_storage::member::is_member;
use node_storage::metadata_log;
use node_storage::quorum_log::FLUSHED;
use node_storage::stopped::{self, missing_folders, node_of};
use node_storage::sys;
use node_storage::{data_dir, log_dirs};
use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The lock file of a log directory, named as in Kafka.
const LOCK: &str = ".lock";

/// Verifies each log directory and prints its findings and a summary line. Returns the worst outcome.
pub fn verify_all(dirs: &[PathBuf]) -> Outcome {
    worst_of(dirs, verify_one)
}

/// Runs `command` on every path. An error is printed, and does not stop the others.
fn worst_of(paths: &[PathBuf], command: impl Fn(&Path) -> Result<Outcome, String>) -> Outcome {
    let outcomes = paths.iter().map(|path| {
        command(path).unwrap_or_else(|reason| {
            eprintln!("ringlog: {}: {reason}", path.display());
            Outcome::Unreadable
        })
    });
    outcomes.max().unwrap_or(Outcome::Sound)
}

fn verify_one(dir: &Path) -> Result<Outcome, String> {
    if dir.is_dir() && !data_dir::is_data_folder(dir) {
        return Err("not a log directory: neither meta.properties nor a partition is in it".to_owned());
    }
    let _held = hold(dir)?;
    let begin = Instant::now();
    let progress_mode = if io::stderr().is_terminal() { ProgressMode::Terminal } else { ProgressMode::None };
    let progress = Progress::begin(progress_mode, format!("reading every byte of {}", dir.display()));
    let path = dir.to_owned();
    let read = stopped::run(async move |io| Ok((verify(io, &path).await, metadata_log::verify(io, &path).await)));
    let (verified, of_metadata) = read.map_err(|error| error.to_string())?;
    let mut verified = verified.map_err(|error| format!("cannot be listed: {error}"))?;
    // `accept-loss` cannot repair the metadata log, so advise restoring the file.
    let is_metadata =
        |finding: &&mut Finding| finding.file.parent().is_some_and(|dir| dir.ends_with(metadata_log::FOLDER));
    for finding in
        verified.findings.iter_mut().filter(is_metadata).filter(|finding| finding.advice == Advice::RestoreMissing)
    {
        finding.advice = Advice::RestoreFile;
    }
    let log = dir.join(metadata_log::FOLDER);
    if is_member(dir) || dir.join(FLUSHED).exists() {
        // The engine does not write the metadata log, and does not know what was acknowledged of it.
        verified.findings.retain(|finding| !finding.file.starts_with(&log));
        verified.unreadable &= verified.findings.iter().any(|finding| finding.advice == Advice::CheckDevice);
    }
    verified.unreadable |= of_metadata.iter().any(|finding| finding.advice == Advice::CheckDevice);
    verified.findings.extend(of_metadata);
    verified.findings.extend(missing_folders(dir, &verified.unclaimed));
    let orphans = data_dir::orphans(dir).map_err(|error| format!("cannot be listed: {error}"))?;
    if let Some(log) = orphans.first() {
        let what = format!("missing, and {log} was written by ringlog: what was acknowledged is in it");
        verified.findings.push(Finding {
            file: dir.join(".ringlog"),
            position: 0,
            offsets: None,
            what,
            advice: Advice::RestoreFile,
        });
    }
    drop(progress);
    // A closed pipe, as with `head`, is not an error.
    let _ = print(dir, &verified, begin.elapsed().as_secs_f64());
    Ok(match (verified.unreadable, verified.findings.is_empty()) {
        (true, _) => Outcome::Unreadable,
        (false, true) => Outcome::Sound,
        (false, false) => Outcome::Bad,
    })
}

/// Accepts the loss of the missing records of these partition directories or lost journals, and prints the lost
/// offsets. The outcome is sound only if the partitions work afterwards.
pub fn accept_all(partition_dirs: &[PathBuf]) -> Outcome {
    accept_each(partition_dirs, Mode::Apply)
}

/// Prints the offsets whose loss [`accept_all`] would accept, and changes nothing.
pub fn preview_all(partition_dirs: &[PathBuf]) -> Outcome {
    accept_each(partition_dirs, Mode::DryRun)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Apply,
    DryRun,
}

fn accept_each(partition_dirs: &[PathBuf], mode: Mode) -> Outcome {
    worst_of(partition_dirs, |path| {
        let is_journal = path.extension().is_some_and(|extension| extension == "rjnl");
        if is_journal { accept_journal(path, mode) } else { accept_one(path, mode) }
    })
}

fn accept_journal(journal: &Path, mode: Mode) -> Result<Outcome, String> {
    let journal = journal.canonicalize().map_err(|error| error.to_string())?;
    let data = journal.parent().filter(|private| private.ends_with(".ringlog")).and_then(Path::parent);
    let data = data.ok_or("not the journal of a log directory; expected LOG-DIR/.ringlog/journal-0.rjnl")?;
    let lock = |dir: &Path| hold(dir)?.ok_or_else(|| format!("{} has no {LOCK}: is its disk mounted?", dir.display()));
    let _held = lock(data)?;

    let (node_id, image) = node_of(data).ok_or("the metadata cannot be read, so the partitions are unknown")?;
    if !image.has_only_node(node_id) {
        let why =
            "other brokers or another region may have these records. Rebuild this node from an empty log directory";
        return Err(why.to_owned());
    }

    let others = log_dirs::remembered(data);
    let _others_held = others.iter().map(|other| lock(other)).collect::<Result<Vec<_>, _>>()?;
    for other in others.iter().filter(|_| mode == Mode::Apply) {
        // Its journal may record the creation of a partition. If that journal is lost too, it is accepted separately.
        let _ = stopped::replay_journals(other);
    }

    let mut logs = Vec::new();
    for topic in image.topics() {
        for (partition, _) in (0..).zip(&topic.partitions) {
            let name = format!("{}-{partition}", topic.name);
            if data.join(&name).exists() || !others.iter().any(|other| other.join(&name).exists()) {
                logs.push((data.join(name), topic.id.0, partition));
            }
        }
    }

    let (path, task_logs) = (journal.clone(), logs.clone());
    let given_up = stopped::run(async move |io| match mode {
        Mode::Apply => accept_journal_loss(io, &path, &task_logs).await,
        Mode::DryRun => preview_journal_loss(io, &path, &task_logs).await,
    });
    for ((partition_dir, _, _), offsets) in logs.iter().zip(given_up.map_err(|error| error.to_string())?) {
        print_given_up(partition_dir, offsets, mode);
    }
    let outcome = match mode {
        Mode::Apply => "the journal is given up, and the broker can start",
        Mode::DryRun => "it is unknown how many of these offsets had records in the journal; nothing was changed",
    };
    // A closed pipe is not an error.
    let _ = writeln!(io::stdout(), "{}: {outcome}", journal.display());
    if mode == Mode::DryRun {
        eprintln!(
            "ringlog: the bucket was not checked, because this command has no bucket settings. With a backup, `ringlog restore \
             server.properties --dry-run` says how far that reaches; it may have records of the lost journal"
        );
    }
    check_result(data, logs.into_iter().map(|(partition_dir, ..)| partition_dir).collect(), mode)
}

fn accept_one(partition_dir: &Path, mode: Mode) -> Result<Outcome, String> {
    let partition_dir = std::path::absolute(partition_dir).map_err(|error| error.to_string())?;
    let name = partition_dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let Some((topic, partition)) = parse_partition_dir(&name) else {
        return Err("not the directory of a partition; expected LOG-DIR/TOPIC-PARTITION".to_owned());
    };
    if topic == metadata_log::TOPIC {
        return Err("the metadata log needs all of its records: restore its files".to_owned());
    }
    let data = partition_dir.parent().unwrap_or(Path::new("/"));
    let _held = hold(data)?.ok_or_else(|| format!("{} is not a log directory: it has no {LOCK}", data.display()))?;
    let sealed =
        ["ringlog.origin", "ringlog.adopted"].iter().find_map(|name| std::fs::read(partition_dir.join(name)).ok());
    let sealed = sealed.and_then(|file| TopicSeal::from_file(&file).ok().flatten()).map(|seal| seal.topic_id());
    let uid = sealed.map_or_else(|| topic_id_of_only_replica(data, topic, partition), Ok)?;
    let (path, is_only_replica) = (partition_dir.clone(), topic_id_of_only_replica(data, topic, partition) == Ok(uid));
    let mut set_aside = Vec::new();
    if mode == Mode::Apply {
        let path = path.clone();
        let moved = stopped::run(async move |io| Box::pin(set_strays_aside(io, &path, uid, partition)).await);
        set_aside = moved.map_err(|error| error.to_string())?;
    }
    for repair in &set_aside {
        let _ = writeln!(io::stdout(), "{}: {}", repair.file.display(), repair.reason);
    }

    let given_up = stopped::run(async move |io| match mode {
        Mode::DryRun if is_only_replica => Box::pin(preview_corruption_and_loss(io, &path, uid, partition)).await,
        Mode::DryRun => preview_loss(io, &path, uid, partition).await,
        Mode::Apply => {
            let mut given_up = Vec::new();
            if is_only_replica {
                given_up = Box::pin(node_storage::corruption::accept(io, &path, uid, partition)).await?;
            }
            given_up.extend(accept_loss(io, &path, uid, partition).await?);
            Ok(given_up)
        }
    });
    let given_up = given_up.map_err(|error| error.to_string())?;
    if given_up.is_empty() {
        // A closed pipe is not an error.
        let rest = if set_aside.is_empty() { "nothing was changed" } else { "nothing is given up" };
        let _ = writeln!(io::stdout(), "{}: no segment is missing, {rest}", partition_dir.display());
    }
    let has_loss = !given_up.is_empty();
    print_given_up(&partition_dir, given_up, mode);
    if has_loss && mode == Mode::Apply {
        eprintln!(
            "ringlog: the bucket was not checked. If the node has a backup, `ringlog restore --topic {topic} --as NAME --at TIME` \
             copies the records that it had before"
        );
    } else if has_loss {
        eprintln!(
            "ringlog: the bucket was not checked, because this command has no bucket settings. With a backup or tiered \
             storage, start the broker instead, which repairs the partition from the bucket. `ringlog skip-corrupt {name} \
             --dry-run` then says what remains, and which of it the bucket has. If the whole directory is missing, run \
             `ringlog restore --topic {topic} --as NAME` first"
        );
    }
    check_result(data, vec![partition_dir.clone()], mode)
}

/// Verifies these partition directories of `data` after a loss was accepted, and prints what a start would not fix.
fn check_result(data: &Path, mut partition_dirs: Vec<PathBuf>, mode: Mode) -> Result<Outcome, String> {
    if mode == Mode::DryRun {
        return Ok(Outcome::Sound);
    }
    // A partition that never had a record has no directory.
    partition_dirs.retain(|partition_dir| partition_dir.exists());
    let path = data.to_owned();
    let verified = stopped::run(async move |io| Box::pin(verify_logs(io, &path, &partition_dirs)).await);
    let mut verified = verified.map_err(|error| format!("the result cannot be verified: {error}"))?;
    verified.findings.retain(|finding| finding.advice != Advice::NextStart);
    if verified.findings.is_empty() {
        return Ok(Outcome::Sound);
    }

    eprintln!("ringlog: {}: these faults remain, so their partitions do not work yet:", data.display());
    let _ = print_findings(&mut io::stderr().lock(), data, &verified.findings);
    Ok(if verified.unreadable { Outcome::Unreadable } else { Outcome::Bad })
}

fn print_given_up(partition_dir: &Path, given_up: Vec<Range<i64>>, mode: Mode) {
    let fate = match mode {
        Mode::Apply => "are given up; consumers pass over them",
        Mode::DryRun => "would be given up",
    };
    for offsets in given_up {
        let (first, last) = (offsets.start, offsets.end - 1);
        let _ = writeln!(io::stdout(), "{}: the records from offset {first} to {last} {fate}", partition_dir.display());
    }
}

/// The topic id for a partition whose directory is gone. Its records are not lost if another broker has a replica.
fn topic_id_of_only_replica(data: &Path, topic: &str, partition: i32) -> Result<[u8; 16], &'static str> {
    const UNKNOWN: &str = "the metadata knows no such partition";
    let (node_id, image) = node_of(data).ok_or(UNKNOWN)?;
    let topic = image.topic(topic).ok_or(UNKNOWN)?;
    if topic.partition(partition).ok_or(UNKNOWN)?.replicas.iter().any(|replica| *replica != node_id) {
        return Err(
            "another broker has a replica of this partition: start this node, which fetches the records from there",
        );
    }
    Ok(topic.id.0)
}

/// Locks the log directory, or reports which process holds the lock. Returns `None` if there is no lock file, which
/// means that no node has used the directory.
fn hold(dir: &Path) -> Result<Option<File>, String> {
    let path = dir.join(LOCK);
    let lock = match OpenOptions::new().read(true).write(true).open(&path) {
        Ok(lock) => lock,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot open {}: {error}", path.display())),
    };
    match sys::lock_whole(&lock).map_err(|error| format!("cannot lock {}: {error}", path.display()))? {
        Ok(()) => Ok(Some(lock)),
        Err(held) => {
            let holder = held.pid.map_or("another process".to_owned(), |pid| format!("process {pid}"));
            Err(format!(
                "in use by {holder}, which holds {}. Its files are changing: stop it first; a running node verifies \
                 itself (log.scrub.interval.ms)",
                path.display()
            ))
        }
    }
}

fn print_findings(out: &mut dyn Write, dir: &Path, findings: &[Finding]) -> io::Result<()> {
    let home = stopped::shared_home(dir);
    let has_peers = home.is_some() && node_of(dir).is_none_or(|(node_id, image)| !image.has_only_node(node_id));
    let is_only_voter = home.is_some_and(|home| stopped::inspect(&home).is_ok_and(|log| log.is_only_voter()));
    for finding in findings {
        let is_metadata = finding.file.ends_with(metadata_log::FOLDER);
        let is_in_metadata = finding.file.starts_with(dir.join(metadata_log::FOLDER));
        let advice = match finding.advice {
            Advice::RestoreFile if is_in_metadata && is_only_voter => Some(
                "this node is the only voter. Replace __cluster_metadata-0 by a broker's copy or, in a single-node cluster, restore \
                 the whole log directory from a backup. Without either, `ringlog rebuild-metadata` keeps a single node's records",
            ),
            Advice::RestoreFile if is_in_metadata && !has_peers => Some(
                "restore the whole log directory from a backup. Without one, `ringlog rebuild-metadata` keeps the records",
            ),
            _ if !has_peers => None,
            Advice::NextStart if is_metadata && !is_only_voter => {
                Some("start the node. That succeeds only if another node has an intact copy")
            }
            advice => advice_in_cluster(advice),
        };
        match advice {
            Some(advice) => writeln!(out, "{}", finding.to_string().replace(&finding.advice.to_string(), advice))?,
            None => writeln!(out, "{finding}")?,
        }
    }
    Ok(())
}

fn print(dir: &Path, verified: &Verified, seconds: f64) -> io::Result<()> {
    let mut out = io::stdout().lock();
    print_findings(&mut out, dir, &verified.findings)?;
    let Verified { findings, logs, files, bytes, batches, .. } = verified;
    let rate = *bytes as f64 / 1e6 / seconds.max(1e-6);
    writeln!(
        out,
        "{}: {} in {logs} logs, {files} files, {batches} batches, {bytes} bytes; {seconds:.2} s, {rate:.0} MB/s",
        dir.display(),
        counted(findings.len() as u64, "finding"),
    )
}

/// Replaces the engine's advice where that is for a standalone broker. A backup would claim records and votes that the node lacks.
fn advice_in_cluster(advice: Advice) -> Option<&'static str> {
    match advice {
        Advice::RestoreSegment | Advice::RestoreMissing => Some(
            "start the node, which fetches these records from another replica. Restore files only if the partition has no \
             other replica",
        ),
        Advice::RestoreFile => Some(
            "do not restore a backup onto one node of a cluster. Rebuild the node from an empty log directory while the other \
             replicas are in sync. If this is the only voter's metadata log, replace it by a broker's copy instead",
        ),
        Advice::NextStart | Advice::PutBackCopy | Advice::CheckDevice => None,
    }
}
