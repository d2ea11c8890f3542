//! Folders and the names that logs want for them: a new log never writes into what is there already, and one that leaves takes no
//! other log's folder along.
//!
//! A folder whose topic id is known belongs to the log of that id, on whatever shard that is: it alone gives the folder another name,
//! when its topic is deleted or another one has the name. A new log waits for that. A folder that no log can belong to is put aside
//! by the new one, under the name that Kafka has for such folders.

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

/// How long a log waits for another one to leave its name, in milliseconds: renaming a folder takes far less.
const PATIENCE_MS: u64 = 10_000;

/// Returns once nothing of another log is at `dir`, where the log `uid` is to have its folder.
pub(crate) async fn wait_until_vacant(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<()> {
    let end = io.now().plus_millis(PATIENCE_MS);
    let (mut pause_ms, mut looked) = (1, None);
    loop {
        let entries = match file_ops::list(io, dir).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return rename_to_stray(io, dir).await,
            listed => listed?,
        };
        let Some(owner) = looked.take() else {
            // It is listed again behind this: a folder that its owner takes away in between would seem to be there without one.
            looked = Some(topic_file::read_topic_id(io, dir, partition).await);
            continue;
        };
        match owner {
            Ok((Some(other), _)) if other != *uid => {
                if io.now() >= end {
                    let other = crate::log::kafka::text_files::base64_url(&other);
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
            // A crash may have left a folder that had not said yet whose it is.
            _ if entries.iter().all(is_begun) => return Ok(()),
            _ => return rename_to_stray(io, dir).await,
        }
    }
}

/// True for what [`create_partition_dir`] puts into a folder.
fn is_begun(entry: &DirEntry) -> bool {
    !entry.is_dir && matches!(FileKind::of(&entry.name), FileKind::Origin | FileKind::Metadata | FileKind::Leftover)
}

/// Gives what lies at `dir` and belongs to no log another name.
pub(crate) async fn rename_to_stray(io: &Io, dir: &Path) -> io::Result<()> {
    let aside = names::stray_dir(dir, &random_id(io));
    tracing::warn!("{} predates its topic and has no topic id: renamed to {}", dir.display(), aside.display());
    file_ops::rename(io, dir, &aside).await?;
    file_ops::sync_dir(io, names::parent(dir)).await
}

/// For the name of a folder.
pub(crate) fn random_id(io: &Io) -> [u8; 16] {
    (u128::from(io.random()) << 64 | u128::from(io.random())).to_be_bytes()
}

/// Whether what lies at `dir` says that it is the folder of the log `uid`.
pub(crate) async fn belongs_to(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<bool> {
    let (found, _) = topic_file::read_topic_id(io, dir, partition).await?;
    Ok(found.as_ref() == Some(uid))
}

/// Makes the folder of a log with its `partition.metadata` and the mark that it is ours, durably. What is there under its name is
/// never written to.
pub async fn create_partition_dir(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<()> {
    claim_dir(io, dir, uid, partition).await?;
    flush_identity(io, dir, uid, partition, None).await?;
    rename_identity(io, dir).await?;
    file_ops::sync_dir(io, dir).await
}

/// Makes a log's folder, or finds the one that is there.
pub(crate) async fn claim_dir(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<()> {
    wait_until_vacant(io, dir, uid, partition).await?;
    match file_ops::make_dir(io, dir).await {
        // A link that leads nowhere.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            rename_to_stray(io, dir).await?;
            file_ops::make_dir(io, dir).await
        }
        made => made,
    }
}

/// Writes a log's identity files, without a flush. `partition.metadata` has a temporary name, and recovery rewrites a torn origin.
pub(crate) async fn write_identity(
    io: &Io,
    dir: &Path,
    uid: &[u8; 16],
    partition: i32,
) -> io::Result<[Rc<OpenFile>; 2]> {
    let origin = file_ops::write_new(io, &dir.join(names::ORIGIN), TopicSeal::of(*uid, partition).to_file()).await?;
    let text = text_files::partition_metadata(uid).into_bytes();
    Ok([origin, file_ops::write_new(io, &temporary_metadata(dir), text).await?])
}

/// Writes those files, and flushes them concurrently with their directory, its parent and the log's first `segment`. An earlier write
/// does not count, because Linux may forget a write-back error once a file is closed.
pub(crate) async fn flush_identity(
    io: &Io,
    dir: &Path,
    uid: &[u8; 16],
    partition: i32,
    segment: Option<Rc<OpenFile>>,
) -> io::Result<()> {
    let files = Vec::from_iter(write_identity(io, dir, uid, partition).await?.into_iter().chain(segment));
    let dirs = [dir, names::parent(dir)].into_iter().filter_map(|dir| file_ops::start_sync_dir(io, dir));
    let flushes = Vec::from_iter(files.iter().map(|file| io.call(Op::SyncData { file: file.id })).chain(dirs));
    file_ops::join_all(flushes).await
}

/// Gives the flushed `partition.metadata` its name, without a flush.
pub(crate) async fn rename_identity(io: &Io, dir: &Path) -> io::Result<()> {
    file_ops::rename(io, &temporary_metadata(dir), &dir.join(names::PARTITION_METADATA)).await
}

pub(crate) fn temporary_metadata(dir: &Path) -> PathBuf {
    names::temporary(&dir.join(names::PARTITION_METADATA))
}
