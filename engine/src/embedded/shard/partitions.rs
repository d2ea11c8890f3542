//! One shard's partitions: opens their logs, assigns offsets, and holds appends until their records are durable.

use super::burst::Burst;
use super::checksum::ChecksumSlot;
use super::removal::PendingTruncation;
use super::state::{PartitionState, PendingAppend, Status};
use super::{Batch, Extent, Request};
use crate::embedded::control::ControlHandle;
use crate::embedded::limits::{CLOSE_TIMEOUT, RECOVERIES_AT_ONCE};
use crate::embedded::recovery::{LogSpec, OpenedLog};
use crate::embedded::reply::Reply;
use crate::embedded::{Error, Finding, FindingKind, Result};
use crate::internal::AppendError;
use crate::io::OpCompletion;
use crate::log::{Append, LogId, LogSet, RecoveredLog, ShutdownError, StorageEvent};
use crate::shard::{Io, Semaphore};
use crate::time::Mono;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// Calling order, once per turn: the `handle_*` methods, [`Partitions::poll`], then park until
/// [`Partitions::next_deadline`].
pub(super) struct Partitions {
    pub(super) io: Io,
    pub(super) logs: LogSet,
    /// By [`LogId`].
    pub(super) states: Vec<PartitionState>,
    pub(super) truncations: Vec<PendingTruncation>,
    /// When retention is next due for read-only partitions.
    pub(super) retention_at: Mono,
    burst: Burst,
    checksum: Arc<ChecksumSlot>,
    control: ControlHandle,
    recoveries: Semaphore,
    recoveries_running: usize,
    recovered: Rc<RefCell<Vec<Recovery>>>,
}

/// What a recovery task hands back.
struct Recovery {
    spec: Box<LogSpec>,
    result: Result<OpenedLog>,
    reply: Reply<(LogId, Vec<Finding>)>,
}

impl Partitions {
    pub(super) fn new(io: Io, logs: LogSet, checksum: Arc<ChecksumSlot>, control: ControlHandle) -> Partitions {
        let recoveries = Semaphore::new(&io, RECOVERIES_AT_ONCE);
        Partitions {
            retention_at: io.now(),
            io,
            logs,
            states: Vec::new(),
            truncations: Vec::new(),
            burst: Burst::default(),
            checksum,
            control,
            recoveries,
            recoveries_running: 0,
            recovered: Rc::default(),
        }
    }

    pub(super) fn handle_completion(&mut self, done: OpCompletion) {
        self.logs.handle(done);
    }

    pub(super) fn handle_request(&mut self, request: Request) {
        match request {
            Request::Open { spec, reply } => self.recover(spec, reply),
            Request::Append { log, batch, reply } => self.append(log, batch, reply),
            Request::Offsets { log, reply } => reply.send(self.offsets(log)),
            Request::Size { log, reply } => reply.send(self.offsets(log).map(|_| self.logs.size_bytes(log))),
            Request::Fetch { log, offset, extent, reply } => self.fetch(log, offset, extent, reply),
            Request::FindTime { log, timestamp_ms, reply } => self.find_time(log, timestamp_ms, reply),
            Request::Truncate { log, offset, reply } => self.truncate(log, offset, reply),
            Request::Delete { log, reply } => self.delete(log, reply),
            Request::SetRetention { logs, retention, reply } => {
                for log in logs {
                    self.logs.set_config(log, retention.log_config());
                }
                // Polling gives the logs the current time.
                self.poll();
                self.logs.check_retention();
                self.retain_read_only();
                reply.send(Ok(()));
            }
        }
    }

    /// Whether more appends are about to arrive that should share this turn's writes.
    pub(super) fn expects_appends(&mut self) -> bool {
        self.burst.should_wait(self.io.now())
    }

    /// Starts the disk I/O that is due, and replies to the requests that have completed.
    pub(super) fn poll(&mut self) {
        for Recovery { spec, result, reply } in self.recovered.take() {
            self.recoveries_running -= 1;
            reply.send(result.map(|log| self.adopt(&spec, log)));
        }

        self.burst.end_turn();
        self.logs.poll(self.io.now(), self.io.wall());
        let (mut has_sealed, mut has_start_moved) = (false, false);
        while let Some(event) = self.logs.poll_storage_event() {
            match event {
                StorageEvent::Durable { id, upto } => self.acknowledge(id, upto as u64),
                StorageEvent::NonDurableDropped { id, from, shortage } => {
                    self.state(id).fail_appends(from as u64, AppendError::Exhausted(shortage));
                }
                StorageEvent::Unwritable { id, error } if self.state(id).check_readable().is_ok() => {
                    self.state(id).status = Status::ReadOnly { reason: error };
                    self.state(id).fail_appends(0, AppendError::Unwritable);
                }
                StorageEvent::SegmentSealed { .. } => has_sealed = true,
                StorageEvent::LogStartAdvanced { .. } => has_start_moved = true,
                StorageEvent::DirRenamed { id } => self.handle_left(id),
                StorageEvent::Deleted { id } => self.handle_deleted(id),
                _ => {}
            }
        }
        self.finish_truncations();

        if has_start_moved {
            self.control.report_start_moved();
        }

        // A fast writer would overshoot its size limit by gigabytes before the next periodic check.
        if has_sealed {
            self.logs.check_retention();
        }
        if self.io.now() >= self.retention_at {
            self.retain_read_only();
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.logs.next_deadline().map(|deadline| deadline.min(self.retention_at))
    }

    /// Whether every recovery, truncation and append has had its reply.
    pub(super) fn is_settled(&self) -> bool {
        self.recoveries_running == 0
            && self.truncations.is_empty()
            && self.states.iter().all(|state| state.appends.is_empty())
    }

    pub(super) fn close(self) -> Result<(), ShutdownError> {
        assert!(self.is_settled(), "a shutdown reports no durable offsets");
        let read_only = self.states.iter().find(|state| matches!(state.status, Status::ReadOnly { .. }));
        match (self.logs.shutdown(self.io.now() + CLOSE_TIMEOUT, drop), read_only) {
            (Err(ShutdownError::Fenced), Some(state)) => {
                Err(ShutdownError::Io(std::io::Error::other(state.append_error(AppendError::Unwritable))))
            }
            (closed, _) => closed,
        }
    }

    pub(super) fn state(&mut self, log: LogId) -> &mut PartitionState {
        &mut self.states[log.0 as usize]
    }

    fn recover(&mut self, spec: Box<LogSpec>, reply: Reply<(LogId, Vec<Finding>)>) {
        self.recoveries_running += 1;
        let (io, recoveries, recovered) = (self.io.clone(), self.recoveries.clone(), Rc::clone(&self.recovered));
        self.io.spawn(async move {
            let _turn = recoveries.acquire().await;
            // Boxed, because thousands of these tasks may wait for their turn.
            let result = Box::pin(spec.open(&io)).await;
            recovered.borrow_mut().push(Recovery { spec, result, reply });
        });
    }

    fn adopt(&mut self, spec: &LogSpec, log: OpenedLog) -> (LogId, Vec<Finding>) {
        let findings = spec.findings(&log);
        let (location, config) = (spec.location.clone(), spec.retention.log_config());
        let (id, status) = match log {
            OpenedLog::Empty { start } => {
                (self.logs.create(location, spec.topic_id, spec.index, config, start), Status::Writable)
            }
            OpenedLog::Recovered(log) => {
                let damage = findings.iter().find(|finding| matches!(finding.kind, FindingKind::Damaged { .. }));
                let status = damage.map_or(Status::Writable, |it| Status::ReadOnly { reason: it.reason.clone() });
                (self.logs.add_recovered(*log, config), status)
            }
            OpenedLog::Unreadable { reason } => {
                // The set leaves the files and the checkpoint of such a log as they are.
                let log = RecoveredLog::hidden(location, spec.topic_id, spec.index);
                (self.logs.add_recovered(log, config), Status::Unreadable { reason })
            }
        };

        assert_eq!(id.0 as usize, self.states.len(), "log ids are consecutive");
        self.states.push(PartitionState::new(spec, status));
        (id, findings)
    }

    fn append(&mut self, log: LogId, batch: Batch, reply: Reply<Range<u64>>) {
        let bytes = self.checksum.finish(batch.encoded);
        let base_offset = self.logs.offsets(log).end;
        let state = &mut self.states[log.0 as usize];
        if let Err(error) = state.check_writable() {
            return reply.send(Err(error));
        }

        // The loser of a conflict waits behind the appends in flight, so that it can then read what it has missed.
        if let Some(expected) = batch.expected_offset.filter(|expected| *expected != base_offset as u64) {
            let actual = state.appends.back().map_or(base_offset as u64, |last| last.offsets.end);
            let result = Err(Error::OffsetConflict { partition: state.name.clone(), expected, actual });
            if state.appends.is_empty() {
                return reply.send(result);
            }
            return state.appends.push_back(PendingAppend {
                offsets: actual..actual,
                result,
                reply,
                _permit: batch.permit,
            });
        }

        let end = base_offset + i64::from(batch.records);
        let append = Append {
            bytes: &bytes,
            base_offset,
            last_offset: end - 1,
            leader_epoch: 0,
            max_timestamp: batch.timestamp_ms,
            offset_of_max_timestamp: base_offset,
        };
        if let Err(error) = self.logs.append_as_leader(log, append) {
            return reply.send(Err(state.append_error(error)));
        }

        self.burst.handle_append(bytes.len());
        let (appends, offsets) = (&mut state.appends, base_offset as u64..end as u64);
        assert!(appends.back().is_none_or(|last| last.offsets.end == offsets.start), "pending appends are consecutive");
        appends.push_back(PendingAppend { result: Ok(offsets.clone()), offsets, reply, _permit: batch.permit });
    }

    fn acknowledge(&mut self, log: LogId, durable: u64) {
        let state = &mut self.states[log.0 as usize];
        while let Some(append) = state.appends.pop_front_if(|append| append.offsets.end <= durable) {
            append.reply.send(append.result);
            self.burst.handle_ack();
        }
        // Or every partition would keep the capacity of its largest burst.
        state.appends.shrink_to(4 * state.appends.len().max(16));

        for (offset, reply) in std::mem::take(&mut state.fetches) {
            self.fetch(log, offset, Extent::ManyBatches, reply);
        }
    }
}
