//! Matches the catalog's partitions with what is on disk, and opens their logs. The recovery of one log is [`log::recover`].

use super::catalog::TopicEntry;
use super::{Error, Result, Retention};
use crate::log::{self, DataDir, FoundLog, LogName, RecoverError, RecoverHints, RecoveredLog};
use crate::shard::Io;
use std::collections::HashMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// What a scan of the directory found. It is empty for a new topic.
#[derive(Default)]
pub(super) struct Inventory {
    found: HashMap<PathBuf, FoundLog>,
    /// Checkpointed offsets of logs without a directory, by topic id and partition.
    missing: HashMap<([u8; 16], i32), Range<i64>>,
}

/// A log for a shard to open.
pub(super) struct LogSpec {
    /// `<topic>-<index>`.
    pub(super) name: String,
    pub(super) location: LogName,
    pub(super) topic_id: [u8; 16],
    pub(super) index: i32,
    pub(super) retention: Retention,
    source: Source,
}

enum Source {
    Disk(RecoverHints),
    /// There are no files, although these offsets were durable. The range is empty for a log without records.
    Absent(Range<i64>),
}

pub(super) enum OpenedLog {
    Empty { start: i64 },
    Recovered(Box<RecoveredLog>),
}

impl Inventory {
    pub(super) fn new(scan: DataDir) -> Inventory {
        Inventory {
            found: scan.logs.into_iter().map(|log| (log.name.dir.clone(), log)).collect(),
            missing: scan.unclaimed.into_iter().map(|log| ((log.uid, log.partition), log.offsets)).collect(),
        }
    }

    pub(super) fn spec(&self, directory: &Path, topic: &TopicEntry, index: i32) -> Result<LogSpec> {
        let (name, topic_id) = (format!("{}-{index}", topic.name), topic.id.to_be_bytes());
        let dir = directory.join(&name);
        let source = match self.found.get(&dir) {
            Some(FoundLog { unreadable: Some(reason), .. }) => {
                return Err(Error::io(&dir, std::io::Error::other(reason.clone())));
            }
            Some(FoundLog { uid: Some(id), hints, .. }) if *id == topic_id => Source::Disk(*hints),
            Some(FoundLog { uid: Some(_), .. }) => return Err(Error::ForeignEntry { path: dir }),
            // A directory without an id was being created during a crash.
            _ => Source::Absent(self.missing.get(&(topic_id, index)).cloned().unwrap_or(0..0)),
        };
        Ok(LogSpec { name, location: LogName { dir }, topic_id, index, retention: topic.retention, source })
    }
}

impl LogSpec {
    pub(super) async fn open(&self, io: &Io) -> Result<OpenedLog> {
        let location = self.location.clone();
        let recovered = match &self.source {
            Source::Absent(offsets) if offsets.is_empty() => return Ok(OpenedLog::Empty { start: offsets.end }),
            Source::Absent(offsets) => RecoveredLog::missing(location, self.topic_id, self.index, offsets.clone()),
            Source::Disk(hints) => log::recover(io, location, *hints).await.map_err(|error| match error {
                RecoverError::Io { file, error } => Error::io(&file, error),
                other => Error::corrupt(other),
            })?,
        };

        // This is no error, because retention on a full disk also deletes segments without a checkpoint.
        if let Some(start) = recovered.missing_start() {
            tracing::warn!("{}: the segments of offsets {start}..{} are missing", self.name, recovered.start);
        }
        Ok(OpenedLog::Recovered(Box::new(recovered)))
    }
}
