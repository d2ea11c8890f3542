//! Matches the catalog's partitions with what is on disk, and opens their logs. The recovery of one log is [`log::recover`].

use super::catalog::TopicEntry;
use super::{Error, Finding, FindingKind, Result, Retention};
use crate::internal::Shortage;
use crate::log::{self, Action, DataDir, FoundLog, LogName, RecoverError, RecoverHints, RecoveredLog};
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
    pub(super) topic: String,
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
    Unreadable(String),
}

pub(super) enum OpenedLog {
    Empty { start: i64 },
    Recovered(Box<RecoveredLog>),
    Unreadable { reason: String },
}

impl Inventory {
    pub(super) fn new(scan: DataDir) -> Inventory {
        Inventory {
            found: scan.logs.into_iter().map(|log| (log.name.dir.clone(), log)).collect(),
            missing: scan.unclaimed.into_iter().map(|log| ((log.uid, log.partition), log.offsets)).collect(),
        }
    }

    pub(super) fn spec(&self, directory: &Path, topic: &TopicEntry, index: i32) -> Result<LogSpec> {
        let (dir, topic_id) = (directory.join(format!("{}-{index}", topic.name)), topic.id.to_be_bytes());
        let source = match self.found.get(&dir) {
            Some(FoundLog { unreadable: Some(reason), .. }) => Source::Unreadable(reason.clone()),
            Some(FoundLog { uid: Some(id), hints, .. }) if *id == topic_id => Source::Disk(*hints),
            Some(FoundLog { uid: Some(_), .. }) => return Err(Error::ForeignEntry { path: dir }),
            // A directory without an id was being created during a crash.
            _ => Source::Absent(self.missing.get(&(topic_id, index)).cloned().unwrap_or(0..0)),
        };
        let (location, retention) = (LogName { dir }, topic.retention);
        Ok(LogSpec { topic: topic.name.clone(), location, topic_id, index, retention, source })
    }
}

impl LogSpec {
    /// `<topic>-<index>`.
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    /// Fails only for a shortage, which says nothing about this log and may pass.
    pub(super) async fn open(&self, io: &Io) -> Result<OpenedLog> {
        match &self.source {
            Source::Unreadable(reason) => Ok(OpenedLog::Unreadable { reason: reason.clone() }),
            Source::Absent(offsets) if offsets.is_empty() => Ok(OpenedLog::Empty { start: offsets.end }),
            Source::Absent(offsets) => {
                let missing = RecoveredLog::missing(self.location.clone(), self.topic_id, self.index, offsets.clone());
                Ok(OpenedLog::Recovered(Box::new(missing)))
            }
            Source::Disk(hints) => match self.recover(io, *hints).await {
                Err(RecoverError::Io { file, error }) if Shortage::of(&error).is_some() => Err(Error::io(&file, error)),
                recovered => Ok(recovered.unwrap_or_else(|error| OpenedLog::Unreadable { reason: error.to_string() })),
            },
        }
    }

    pub(super) fn findings(&self, log: &OpenedLog) -> Vec<Finding> {
        let found = match log {
            OpenedLog::Empty { .. } => Vec::new(),
            OpenedLog::Recovered(log) => losses(log),
            OpenedLog::Unreadable { reason } => vec![(FindingKind::Unreadable, reason.clone())],
        };
        let partition = self.index as usize;
        found.into_iter().map(|(kind, reason)| Finding { topic: self.topic.clone(), partition, kind, reason }).collect()
    }

    async fn recover(&self, io: &Io, hints: RecoverHints) -> Result<OpenedLog, RecoverError> {
        let log = log::recover(io, self.location.clone(), hints).await?;

        // A damaged log starts afresh once truncation or retention has deleted all of its records.
        if let Some(start) = hints.start.filter(|start| log.read_only && *start >= log.end) {
            log.remove_segments(io).await?;
            return Ok(OpenedLog::Empty { start });
        }
        Ok(OpenedLog::Recovered(Box::new(log)))
    }
}

/// What is missing from a recovered log, from its start to its end, with the reasons.
fn losses(log: &RecoveredLog) -> Vec<(FindingKind, String)> {
    let (dir, start, end) = (log.name.dir.display(), log.start as u64, log.end as u64);
    let reason_for = |actions: &[Action]| {
        let repair = log.report.iter().rfind(|repair| actions.contains(&repair.action))?;
        Some(format!("{}: {}", repair.file.display(), repair.reason))
    };

    let mut losses = Vec::new();
    if let Some(missing) = log.missing_start() {
        let kind = FindingKind::OldestMissing { offsets: missing as u64..start };
        losses.push((kind, format!("{dir}: no segment has them")));
    }

    let segments = log.segments();
    for (file, damage) in &log.damage {
        // Recovery may blame everything up to the checkpoint, but the next segment is judged on its own.
        let next_segment = segments.iter().map(|(base, ..)| *base).find(|base| *base > damage.base_offset);
        let damage_end = damage.end_offset.min(next_segment.unwrap_or(i64::MAX));
        let kind = FindingKind::Damaged { offsets: damage.base_offset as u64..damage_end as u64 };
        losses.push((kind, format!("{}: byte {}: {}", file.display(), damage.position, damage.reason)));
    }
    if log.read_only && log.damage.is_empty() {
        let reason = reason_for(&[Action::ReadOnly]).unwrap_or_else(|| format!("{dir}: its files are inconsistent"));
        losses.push((FindingKind::Damaged { offsets: start..end }, reason));
    }

    if log.has_dropped_tail() {
        let reason = reason_for(&[Action::Cut, Action::CutAndDropLater]);
        let reason = reason.unwrap_or_else(|| format!("{dir}: zeros in place of a batch, followed by other data"));
        losses.push((FindingKind::TailDropped { end }, reason));
    }
    losses
}
