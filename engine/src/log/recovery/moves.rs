//! Resolves the moves between log directories that a crash or shutdown has interrupted, by deciding which of two
//! partition directories is the log.

use super::data_dir::{DataDir, DataDirError};
use crate::log::maintenance::relocate::{is_moved_copy, remove_copy};
use crate::shard::Io;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The directory of the metadata log, which is neither moved nor journaled.
pub(super) const KAFKA_METADATA: &str = "__cluster_metadata-0";

/// The topic id and partition, which identify a log across log directories.
type Key = ([u8; 16], i32);

/// Leaves one directory for each log. If the source of a move still exists, its copy is removed, and the move starts
/// over. Two directories of which neither is marked as a copy are an operator's error: this fails without changing
/// anything.
pub async fn settle_moves(io: &Io, dirs: &mut [DataDir]) -> Result<(), DataDirError> {
    let mut paths_by_log: BTreeMap<Key, Vec<(usize, PathBuf)>> = BTreeMap::new();
    for (at, dir) in dirs.iter().enumerate() {
        for log in &dir.logs {
            // A metadata log that Kafka has left behind has the same topic id as Ringlog's.
            let is_kafka_metadata = log.name.dir.ends_with(KAFKA_METADATA);
            if let Some(uid) = log.uid.filter(|_| !is_kafka_metadata) {
                paths_by_log.entry((uid, log.partition)).or_default().push((at, log.name.dir.clone()));
            }
        }
    }

    let mut copies = Vec::new();
    for (key, paths) in paths_by_log.iter().filter(|(_, paths)| paths.len() > 1) {
        let redundant = redundant_copies(io, paths).await?;
        copies.extend(redundant.into_iter().map(|(at, path)| (*key, at, path)));
    }

    // Nothing is removed until every duplicate is known to be a copy.
    for (key, at, path) in copies {
        remove_copy(io, &path, &key.0).await.map_err(|error| failed(&path, error))?;
        let Some(dir) = dirs.get_mut(at) else { continue };
        dir.logs.retain(|log| log.name.dir != path);
        dir.futures.push(key);
    }
    Ok(())
}

/// The directories among `paths` that are copies of the one that is the log.
async fn redundant_copies(io: &Io, paths: &[(usize, PathBuf)]) -> Result<Vec<(usize, PathBuf)>, DataDirError> {
    let (mut copies, mut logs) = (Vec::new(), Vec::new());
    for (at, path) in paths {
        let is_copy = is_moved_copy(io, path).await.map_err(|error| failed(path, error))?;
        if is_copy { &mut copies } else { &mut logs }.push((*at, path.clone()));
    }
    match (&logs[..], &copies[..]) {
        ([_], _) => Ok(copies),
        ([(_, first), (_, second), ..], _) | ([], [(_, first), (_, second), ..]) => {
            Err(DataDirError::Twice { first: first.clone(), second: second.clone() })
        }
        ([], _) => Ok(Vec::new()),
    }
}

fn failed(path: &Path, error: std::io::Error) -> DataDirError {
    DataDirError::Io { path: path.to_owned(), error }
}
