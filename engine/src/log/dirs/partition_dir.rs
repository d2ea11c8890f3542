//! Creates partition directories. A new log never writes into a directory that belongs to another, and a deleted log
//! never removes another's directory.
//!
//! A directory with a topic id belongs to that topic's log, on whichever shard it is. Only that log renames it, when
//! its topic is deleted or recreated, and a new log with the same name waits for that. A directory without an owner is
//! renamed to `-stray` by the new log, as in Kafka.

use crate::io::{DirEntry, Op};
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::disk::open_file::OpenFile;
use crate::log::kafka::checksum_files::TopicSeal;
use crate::log::kafka::{text_files, topic_file};
use crate::log::shortage::Shortage;
use crate::shard::Io;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// How long a new log waits for an old one to free its directory name, in milliseconds. A rename takes far less.
const VACATE_TIMEOUT_MS: u64 = 10_000;

/// Returns once `dir` is missing, is empty, or belongs to `topic_id`.
pub(crate) async fn wait_until_vacant(io: &Io, dir: &Path, topic_id: &[u8; 16], partition: i32) -> io::Result<()> {
    let deadline = io.now().plus_millis(VACATE_TIMEOUT_MS);
    let (mut pause_ms, mut identity) = (1, None);
    loop {
        let entries = match file_ops::list(io, dir).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return rename_to_stray(io, dir).await,
            listed => listed?,
        };
        let Some(owner) = identity.take() else {
            // The directory is listed again after its topic id is read. If its owner renamed it in between, it would
            // otherwise seem to exist without an owner.
            identity = Some(topic_file::read_topic_id(io, dir, partition).await);
            continue;
        };
        match owner {
            Ok((Some(other), _)) if other != *topic_id => {
                if io.now() >= deadline {
                    let other = text_files::base64_url(&other);
                    return Err(io::Error::other(format!(
                        "{} already exists and holds records of the topic id {other}. Stop the broker and move it away",
                        dir.display()
                    )));
                }
                io.sleep_until(io.now().plus_millis(pause_ms)).await;
                pause_ms = (2 * pause_ms).min(1_000);
            }
            Ok((Some(_), _)) => return Ok(()),
            Err(error) if Shortage::of(&error).is_some() => return Err(error),
            // A crash may have interrupted the directory's creation before it had a topic id.
            _ if entries.iter().all(is_from_creation) => return Ok(()),
            _ => return rename_to_stray(io, dir).await,
        }
    }
}

/// Whether `entry` is one of the files that [`create_partition_dir`] writes.
fn is_from_creation(entry: &DirEntry) -> bool {
    !entry.is_dir && matches!(FileKind::of(&entry.name), FileKind::Origin | FileKind::Metadata | FileKind::Leftover)
}

/// Durably renames whatever is at `dir`, which belongs to no log, to a `-stray` name.
pub(crate) async fn rename_to_stray(io: &Io, dir: &Path) -> io::Result<()> {
    let stray = names::stray_dir(dir, &random_id(io));
    tracing::warn!("{} predates its topic and has no topic id: renamed to {}", dir.display(), stray.display());
    file_ops::rename(io, dir, &stray).await?;
    file_ops::sync_dir(io, names::parent(dir)).await
}

/// A random id that makes a directory's name unique.
pub(crate) fn random_id(io: &Io) -> [u8; 16] {
    (u128::from(io.random()) << 64 | u128::from(io.random())).to_be_bytes()
}

/// Whether the identity files in `dir` have this topic id.
pub(crate) async fn belongs_to(io: &Io, dir: &Path, topic_id: &[u8; 16], partition: i32) -> io::Result<bool> {
    let (found, _) = topic_file::read_topic_id(io, dir, partition).await?;
    Ok(found.as_ref() == Some(topic_id))
}

/// Durably creates a partition directory with its identity files, `partition.metadata` and `ringlog.origin`. It never
/// writes into a directory of that name that belongs to another topic.
pub async fn create_partition_dir(io: &Io, dir: &Path, topic_id: &[u8; 16], partition: i32) -> io::Result<()> {
    claim_dir(io, dir, topic_id, partition).await?;
    flush_identity(io, dir, topic_id, partition, None).await?;
    rename_identity(io, dir).await?;
    file_ops::sync_dir(io, dir).await
}

/// Creates a partition directory, unless the log already has it.
pub(crate) async fn claim_dir(io: &Io, dir: &Path, topic_id: &[u8; 16], partition: i32) -> io::Result<()> {
    wait_until_vacant(io, dir, topic_id, partition).await?;
    match file_ops::make_dir(io, dir).await {
        // The name is taken by a dangling symbolic link.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            rename_to_stray(io, dir).await?;
            file_ops::make_dir(io, dir).await
        }
        created => created,
    }
}

/// Writes a log's identity files, without a flush. A crash cannot leave them permanently torn: `partition.metadata`
/// gets a temporary name, and recovery rewrites a torn `ringlog.origin`.
pub(crate) async fn write_identity(
    io: &Io,
    dir: &Path,
    topic_id: &[u8; 16],
    partition: i32,
) -> io::Result<[Rc<OpenFile>; 2]> {
    let origin =
        file_ops::write_new(io, &dir.join(names::ORIGIN), TopicSeal::of(*topic_id, partition).to_file()).await?;
    let text = text_files::partition_metadata(topic_id).into_bytes();
    Ok([origin, file_ops::write_new(io, &temporary_metadata(dir), text).await?])
}

/// Writes those files, and flushes them concurrently with their directory, its parent and the log's first `segment`. An
/// earlier write does not count, because Linux may forget a write-back error once a file is closed.
pub(crate) async fn flush_identity(
    io: &Io,
    dir: &Path,
    topic_id: &[u8; 16],
    partition: i32,
    segment: Option<Rc<OpenFile>>,
) -> io::Result<()> {
    let files = Vec::from_iter(write_identity(io, dir, topic_id, partition).await?.into_iter().chain(segment));
    let dirs = [dir, names::parent(dir)].into_iter().filter_map(|dir| file_ops::start_sync_dir(io, dir));
    let flushes = Vec::from_iter(files.iter().map(|file| io.call(Op::SyncData { file: file.id })).chain(dirs));
    file_ops::join_all(flushes).await
}

/// Renames the flushed `partition.metadata` to its final name, without flushing the directory.
pub(crate) async fn rename_identity(io: &Io, dir: &Path) -> io::Result<()> {
    file_ops::rename(io, &temporary_metadata(dir), &dir.join(names::PARTITION_METADATA)).await
}

pub(crate) fn temporary_metadata(dir: &Path) -> PathBuf {
    names::temporary(&dir.join(names::PARTITION_METADATA))
}
