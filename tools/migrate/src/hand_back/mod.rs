//! `ringlog hand-back`: converts log directories that Ringlog served so that Kafka 4 starts on them with the same
//! state.
//!
//! This file opens the log directories, prints the messages and chooses the exit code. [`target`] reads the
//! `server.properties` that Kafka will start with. [`steps`] does the conversion, with [`member`] for a node of a
//! multi-node cluster.

mod member;
pub mod steps;
pub mod target;
mod tiered;

#[doc(hidden)]
pub use crate::compat::in_hand_back::*;

use broker::BrokerSettings;
use broker::config::Values;
use broker::metadata::MetadataImage;
use broker::metadata::quorum::QuorumState;
use dump::Outcome;
use engine::shard::Io;
use node_storage::data_dir::{self, DataDirError};
use node_storage::identity;
use node_storage::log_dirs::{LogDirsError, Places};
use node_storage::member::{INCARNATIONS, MEMBER, is_member};
use node_storage::metadata_log::{has_kafkas, released};
use node_storage::stopped;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::fmt::Display;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steps::{Job, LogDir, MetadataLogs, Report};
use target::{Target, Voters};

/// Ringlog's private directory inside a log directory.
const PRIVATE_DIR: &str = ".ringlog";

/// Why a log directory cannot be handed back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandBackError {
    /// The operator must fix something first.
    InTheWay(String),
    /// A log directory is in use, or cannot be read or written.
    Unusable(String),
}

impl HandBackError {
    fn unusable(error: impl Display) -> HandBackError {
        HandBackError::Unusable(error.to_string())
    }
}

/// Hands back the log directories in `paths`, or those of the `server.properties` in `paths`. A dry run only reports
/// what would happen.
pub fn hand_back(paths: &[PathBuf], dry_run: bool) -> Outcome {
    let (outcome, reason) = match run(paths, dry_run) {
        Ok(()) => return Outcome::Sound,
        Err(HandBackError::InTheWay(reason)) => (Outcome::Bad, reason),
        Err(HandBackError::Unusable(reason)) => (Outcome::Unreadable, reason),
    };
    eprintln!("ringlog: {reason}");
    outcome
}

fn run(paths: &[PathBuf], dry_run: bool) -> Result<(), HandBackError> {
    let mut target = Target::of(paths).map_err(HandBackError::InTheWay)?;
    // A cluster member keeps its metadata log in Kafka's `metadata.log.dir`, and treats that as its first log
    // directory.
    if let Some(dir) =
        target.metadata_dir.clone().filter(|dir| dir.join(PRIVATE_DIR).is_dir() && !target.dirs.contains(dir))
    {
        target.dirs.insert(0, dir);
    }
    if let Some(Voters::Others(why)) = &target.voters
        && target.dirs.iter().any(|dir| dir.join(released::HOME).is_dir())
    {
        return Err(HandBackError::InTheWay(format!("{}: {why}", paths[0].display())));
    }
    let start = match paths {
        [file] if file.is_file() => format!("Kafka starts with {}", file.display()),
        _ => "Kafka starts on it with the server.properties that it had".to_owned(),
    };
    let shown = target.dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(", ");
    if let Some(other) = target.dirs.iter().find(|dir| !data_dir::is_data_folder(dir)) {
        return Err(HandBackError::InTheWay(format!(
            "{} is not a log directory: neither meta.properties nor a partition is in it. Name the directories of log.dirs",
            other.display()
        )));
    }
    if !target.dirs.iter().any(|dir| dir.join(PRIVATE_DIR).is_dir()) {
        print_line(&format!("{shown}: nothing here is Ringlog's. {start}."));
        return Ok(());
    }
    target.dirs.iter().try_for_each(|dir| check_owner(dir))?;
    let places = Places::open(&target.dirs).map_err(|error| match error {
        LogDirsError::DataDir(DataDirError::InUse { path, holder }) => {
            HandBackError::Unusable(format!("{} is in use by {holder}: stop it first", path.display()))
        }
        error => HandBackError::unusable(error),
    })?;
    let dirs: Vec<PathBuf> = places.usable().iter().map(|dir| dir.path.clone()).collect();
    if dirs.len() < target.dirs.len() {
        return Err(HandBackError::Unusable("not all directories can be used, and Kafka needs all of them".to_owned()));
    }
    let is_member = dirs.iter().any(|dir| is_member(dir));
    let job = if is_member || dirs.iter().any(|dir| dir.join(released::HOME).is_dir()) {
        Some(job(&target, &dirs, dry_run)?)
    } else if let Some(dir) = dirs.iter().find(|dir| dir.join(PRIVATE_DIR).join(INCARNATIONS).exists()) {
        let path = dir.join(MEMBER);
        return Err(HandBackError::InTheWay(format!(
            "{} is missing. Start the node in its cluster, stop it, and hand back again",
            path.display()
        )));
    } else {
        None
    };
    let has_file = target.voters.is_some();
    let outcome = stopped::run(async move |io| {
        Ok(match &job {
            Some(job) if is_member => member::hand_back(io, job, has_file, dry_run, &shown).await,
            Some(job) => hand_back_single_node(io, job, dry_run, &shown).await,
            None => release_unserved(io, &dirs, dry_run, &shown).await,
        })
    });
    drop(places);
    match outcome.map_err(HandBackError::unusable)?? {
        None => print_line("Nothing was changed."),
        Some(done) => {
            print_report(&done);
            print_line(&format!("Done. {start}. Ringlog can take the folder over again at any time."));
        }
    }
    Ok(())
}

/// Releases log directories that Ringlog opened at a start but never served. Their data is unchanged.
async fn release_unserved(
    io: &Io,
    dirs: &[PathBuf],
    dry_run: bool,
    shown: &str,
) -> Result<Option<Report>, HandBackError> {
    print_line(&format!("{shown}: Ringlog never served this. Only its own folder, {PRIVATE_DIR}, goes."));
    if dry_run {
        return Ok(None);
    }
    for dir in dirs {
        engine::log::remove_private_dir(io, dir).await.map_err(HandBackError::unusable)?;
    }
    Ok(Some(Report::default()))
}

/// Hands back the log directories of a single-node cluster. Returns `None` after a dry run.
async fn hand_back_single_node(
    io: &Io,
    job: &Job,
    dry_run: bool,
    shown: &str,
) -> Result<Option<Report>, HandBackError> {
    let dirs = if dry_run { Vec::new() } else { steps::open(io, job).await? };
    let known = steps::read_metadata(io, job).await?;
    steps::check(io, job, &known).await?;
    if let Some(notice) = known.image.as_ref().and_then(tiered::notice) {
        print_line(&notice);
    }
    print_unenforced_rules(known.image.as_ref());
    if dry_run {
        print_line(&format!("{shown} would go back to Kafka: {}.", summary(&known)));
        return Ok(None);
    }
    print_line(&format!("{shown} goes back to Kafka: {}.", summary(&known)));
    steps::convert(io, job, &known, dirs).await.map(Some)
}

fn summary(known: &MetadataLogs) -> String {
    let Some(image) = &known.image else {
        return "no topic was ever served here, so only files of Ringlog's go".to_owned();
    };
    let metadata = match &known.kafka {
        Some(_) => "Kafka's metadata log gets a newer checkpoint",
        None => "it gets a metadata log, as kafka-storage format makes one",
    };
    format!("{} topics with {} partitions; {metadata}", image.topic_count(), image.partition_count())
}

fn print_unenforced_rules(image: Option<&MetadataImage>) {
    image.into_iter().flat_map(broker::hand_back::unenforced_rules).for_each(print_line);
}

fn print_report(done: &Report) {
    if !done.left_out.is_empty() {
        let names = done.left_out.iter().cloned().collect::<Vec<_>>().join(", ");
        print_line(&format!("Left out, because Kafka does not know them: settings of topics named {names}."));
    }
    if !done.strays.is_empty() {
        let names = done.strays.join(", ");
        print_line(&format!("Of no topic that is served here, so Kafka will rename them to …-stray: {names}."));
    }
}

/// Prints a line. A closed pipe, as with `head`, is not a failure.
fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

/// Requires the directory's owner to run the command. Otherwise Kafka could not write to the files that it creates.
fn check_owner(dir: &Path) -> Result<(), HandBackError> {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.uid()).map_err(HandBackError::unusable);
    let (dir_uid, own_uid) = (owner(dir)?, owner(Path::new("/proc/self"))?);
    if dir_uid == own_uid {
        return Ok(());
    }
    let dir = dir.display();
    Err(HandBackError::InTheWay(format!(
        "{dir} belongs to user {dir_uid}, and Kafka could not write what user {own_uid} creates in it. Run this as its \
         owner: sudo -u '#{dir_uid}' ringlog hand-back …"
    )))
}

/// Resolves the directory ids, Kafka's metadata log directory and the voters.
fn job(target: &Target, dirs: &[PathBuf], dry_run: bool) -> Result<Job, HandBackError> {
    let identity = identity::establish(dirs, target.node_id).map_err(HandBackError::unusable)?;
    let read_log_dir = |path: &Path| -> Result<LogDir, HandBackError> {
        let id = match identity::directory_id(path).map_err(HandBackError::unusable)? {
            None if !dry_run => identity::complete(path, &identity).map_err(HandBackError::unusable)?,
            id => id.unwrap_or_else(|| Uuid::default().to_string()),
        };
        let invalid_id =
            |_| HandBackError::InTheWay(format!("{}: directory.id={id} is not a valid Kafka UUID", path.display()));
        Ok(LogDir { path: path.to_owned(), id: id.parse().map_err(invalid_id)? })
    };
    let log_dirs = dirs.iter().map(|dir| read_log_dir(dir)).collect::<Result<Vec<_>, _>>()?;
    let metadata = match &target.metadata_dir {
        Some(dir) => read_log_dir(&std::fs::canonicalize(dir).unwrap_or_else(|_| dir.clone()))?,
        None => kafka_metadata_dir(target, &log_dirs)?,
    };
    let voters = target.voters.as_ref().map(|voters| match voters {
        Voters::InFile | Voters::Others(_) => QuorumState::default(),
        Voters::InLog(name, host, port) => QuorumState::single_voter(identity.node_id, metadata.id, name, host, *port),
    });
    let statics: Values = target.statics.clone().into_iter().collect_map();
    let settings = Arc::new(BrokerSettings::new(identity.node_id, Vec::new(), statics));
    Ok(Job { folders: log_dirs, metadata, voters, settings })
}

/// The directory in which Kafka looks for its metadata log: the first of `log.dirs`. Without a `server.properties`, it
/// is the one that already has the log.
fn kafka_metadata_dir(target: &Target, log_dirs: &[LogDir]) -> Result<LogDir, HandBackError> {
    let has_log = |log_dir: &&LogDir| has_kafkas(&log_dir.path);
    let with_log = log_dirs.iter().find(has_log);
    let first = target.dirs.first().and_then(|dir| std::fs::canonicalize(dir).ok());
    let first = log_dirs.iter().find(|log_dir| Some(&log_dir.path) == first.as_ref());
    match (with_log, first) {
        (Some(with_log), Some(first)) if target.voters.is_some() && with_log != first => {
            Err(HandBackError::InTheWay(format!(
                "Kafka's metadata log is in {}, and Kafka looks for it in the first directory of log.dirs, {}. Add this \
             line to the file, and hand back again:\nmetadata.log.dir={}",
                with_log.path.display(),
                first.path.display(),
                with_log.path.display()
            )))
        }
        (Some(log_dir), _) | (None, Some(log_dir)) => Ok(log_dir.clone()),
        (None, None) => Err(HandBackError::Unusable("no directory was named".to_owned())),
    }
}
