//! Folders and the names that logs want for them: a new log never writes into what is there already, and one that leaves takes no
//! other log's folder along.
//!
//! A folder whose topic id is known belongs to the log of that id, on whatever shard that is: it alone gives the folder another name,
//! when its topic is deleted or another one has the name. A new log waits for that. A folder that no log can belong to is put aside
//! by the new one, under the name that Kafka has for such folders.

use crate::io::DirEntry;
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::kafka::topic_file;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// How long a log waits for another one to leave its name, in milliseconds: renaming a folder takes far less.
const PATIENCE_MS: u64 = 10_000;

/// Returns once nothing of another log is at `dir`, where the log `uid` is to have its folder.
pub(crate) async fn clear(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<()> {
    let end = io.now().plus_millis(PATIENCE_MS);
    let (mut pause_ms, mut looked) = (1, None);
    loop {
        let entries = match file_ops::list(io, dir).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return put_aside(io, dir).await,
            listed => listed?,
        };
        let Some(owner) = looked.take() else {
            // It is listed again behind this: a folder that its owner takes away in between would seem to be there without one.
            looked = Some(topic_file::look(io, dir, partition).await);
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
            _ => return put_aside(io, dir).await,
        }
    }
}

/// True for what [`file_ops::make_folder`] puts into a folder.
fn is_begun(entry: &DirEntry) -> bool {
    !entry.is_dir && matches!(FileKind::of(&entry.name), FileKind::Origin | FileKind::Metadata | FileKind::Leftover)
}

/// Gives what lies at `dir` and belongs to no log another name.
pub(crate) async fn put_aside(io: &Io, dir: &Path) -> io::Result<()> {
    let aside = names::stray_folder(dir, &random_id(io));
    tracing::warn!("{} predates its topic and has no topic id: renamed to {}", dir.display(), aside.display());
    file_ops::rename(io, dir, &aside).await?;
    file_ops::sync_dir(io, names::parent(dir)).await
}

/// For the name of a folder.
pub(crate) fn random_id(io: &Io) -> [u8; 16] {
    (u128::from(io.random()) << 64 | u128::from(io.random())).to_be_bytes()
}

/// Whether what lies at `dir` says that it is the folder of the log `uid`.
pub(crate) async fn is_own(io: &Io, dir: &Path, uid: &[u8; 16], partition: i32) -> io::Result<bool> {
    let (found, _) = topic_file::look(io, dir, partition).await?;
    Ok(found.as_ref() == Some(uid))
}
