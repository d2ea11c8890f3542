//! What a shard knows of one partition besides its log: what it accepts, and the requests that wait for the log.

use crate::embedded::budget::Permit;
use crate::embedded::recovery::LogSpec;
use crate::embedded::reply::Reply;
use crate::embedded::{Error, Result};
use crate::internal::AppendError;
use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;

pub(super) struct PartitionState {
    topic: String,
    /// `<topic>-<index>`.
    pub(super) name: String,
    dir: PathBuf,
    pub(super) status: Status,
    /// In offset order.
    pub(super) appends: VecDeque<PendingAppend>,
    /// Fetches that wait at the durable end, with their offsets.
    pub(super) fetches: VecDeque<(u64, Reply<Vec<u8>>)>,
}

pub(super) enum Status {
    Writable,
    ReadOnly { reason: String },
    Unreadable { reason: String },
    Deleting { has_left: bool, reply: Reply<bool> },
    Deleted,
}

pub(super) struct PendingAppend {
    /// Empty for an append that has lost a conflict.
    pub(super) offsets: Range<u64>,
    /// Its reply, once everything up to the end of `offsets` is durable.
    pub(super) result: Result<Range<u64>>,
    pub(super) reply: Reply<Range<u64>>,
    pub(super) _permit: Permit,
}

impl PartitionState {
    pub(super) fn new(spec: &LogSpec, status: Status) -> PartitionState {
        let (topic, dir) = (spec.topic.clone(), spec.location.dir.clone());
        PartitionState { topic, name: spec.name(), dir, status, appends: VecDeque::new(), fetches: VecDeque::new() }
    }

    pub(super) fn check_readable(&self) -> Result<()> {
        match &self.status {
            Status::Writable | Status::ReadOnly { .. } => Ok(()),
            Status::Unreadable { reason } => {
                Err(Error::Unreadable { partition: self.name.clone(), reason: reason.clone() })
            }
            Status::Deleting { .. } | Status::Deleted => Err(self.append_error(AppendError::Deleted)),
        }
    }

    pub(super) fn check_writable(&self) -> Result<()> {
        match &self.status {
            Status::ReadOnly { .. } => Err(self.append_error(AppendError::Unwritable)),
            _ => self.check_readable(),
        }
    }

    pub(super) fn fail_appends(&mut self, from: u64, cause: AppendError) {
        while let Some(append) = self.appends.pop_back_if(|append| append.offsets.end > from) {
            append.reply.send(Err(self.append_error(cause)));
        }
    }

    pub(super) fn append_error(&self, cause: AppendError) -> Error {
        let partition = self.name.clone();
        match (cause, &self.status) {
            (AppendError::Exhausted(shortage), _) => Error::shortage(&self.dir, shortage),
            (AppendError::Deleted, _) => Error::TopicDeleted { topic: self.topic.clone() },
            (AppendError::Unwritable, Status::ReadOnly { reason }) => {
                Error::ReadOnly { partition, reason: reason.clone() }
            }
            (AppendError::Unwritable, _) => Error::ReadOnly { partition, reason: cause.to_string() },
            (AppendError::Busy, _) => unreachable!("the budget bounds memory, and no log is moved or loses its end"),
        }
    }

    pub(super) fn out_of_range(&self, offset: u64, available: Range<u64>) -> Error {
        Error::OffsetOutOfRange { partition: self.name.clone(), offset, available }
    }
}
