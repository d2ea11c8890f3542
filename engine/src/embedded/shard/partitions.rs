//! One shard's partitions: assigns offsets, and holds appends and fetches until their records are durable.

use super::burst::Burst;
use super::checksum::ChecksumSlot;
use super::{Batch, Request};
use crate::embedded::budget::Permit;
use crate::embedded::control::ControlHandle;
use crate::embedded::limits::{CLOSE_TIMEOUT, FETCH_BYTES, RECOVERIES_AT_ONCE};
use crate::embedded::recovery::{LogSpec, OpenedLog};
use crate::embedded::reply::{self, Reply};
use crate::embedded::{Error, Result};
use crate::io::Done;
use crate::log::{Append, AppendError, LogEvent, LogId, LogSet, Read, ReadError, ShutdownError};
use crate::mem::Slice;
use crate::shard::{Class, Io};
use crate::time::Mono;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// Calling order, once per turn: the `handle_*` methods, [`Partitions::pump`], then park until [`Partitions::next_deadline`].
pub(super) struct Partitions {
    io: Io,
    logs: LogSet,
    /// By [`LogId`].
    states: Vec<PartitionState>,
    burst: Burst,
    checksum: Arc<ChecksumSlot>,
    control: ControlHandle,
    recoveries: Class,
    recoveries_running: usize,
    recovered: Rc<RefCell<Vec<Recovery>>>,
}

struct PartitionState {
    name: String,
    dir: PathBuf,
    /// In offset order.
    appends: VecDeque<PendingAppend>,
    /// Fetches that wait at the durable end, with their offsets.
    fetches: VecDeque<(u64, Reply<Vec<u8>>)>,
    read_only_reason: Option<String>,
}

struct PendingAppend {
    offsets: Range<u64>,
    reply: Reply<Range<u64>>,
    _permit: Permit,
}

/// What a recovery task hands back.
struct Recovery {
    spec: Box<LogSpec>,
    result: Result<OpenedLog>,
    reply: Reply<LogId>,
}

impl Partitions {
    pub(super) fn new(io: Io, logs: LogSet, checksum: Arc<ChecksumSlot>, control: ControlHandle) -> Partitions {
        let recoveries = Class::new(&io, RECOVERIES_AT_ONCE);
        Partitions {
            io,
            logs,
            states: Vec::new(),
            burst: Burst::default(),
            checksum,
            control,
            recoveries,
            recoveries_running: 0,
            recovered: Rc::default(),
        }
    }

    pub(super) fn handle_completion(&mut self, done: Done) {
        self.logs.handle(done);
    }

    pub(super) fn handle_request(&mut self, request: Request) {
        match request {
            Request::Open { spec, reply } => self.recover(spec, reply),
            Request::Append { log, batch, reply } => self.append(log, batch, reply),
            Request::Offsets { log, reply } => reply.send(Ok(self.offsets(log))),
            Request::Fetch { log, offset, reply } => self.fetch(log, offset, reply),
            Request::SetRetention { logs, retention, reply } => {
                for log in logs {
                    self.logs.set_config(log, retention.log_config());
                }
                // Pumping gives the logs the current time.
                self.pump();
                self.logs.check_retention();
                reply.send(Ok(()));
            }
        }
    }

    /// Whether more appends are about to arrive that should share this turn's writes.
    pub(super) fn expects_appends(&mut self) -> bool {
        self.burst.should_wait(self.io.now())
    }

    /// Starts the disk I/O that is due, and replies to the requests that have completed.
    pub(super) fn pump(&mut self) {
        for Recovery { spec, result, reply } in self.recovered.take() {
            self.recoveries_running -= 1;
            reply.send(result.map(|log| self.adopt(*spec, log)));
        }

        self.burst.end_turn();
        self.logs.pump(self.io.now(), self.io.wall());
        let (mut has_sealed, mut has_start_moved) = (false, false);
        while let Some(event) = self.logs.poll_event() {
            match event {
                LogEvent::Durable { id, upto } => self.acknowledge(id, upto as u64),
                LogEvent::Rejected { id, from, shortage } => {
                    self.state(id).fail_appends(from as u64, AppendError::Short(shortage));
                }
                LogEvent::Fenced { id, error } => {
                    self.state(id).read_only_reason = Some(error);
                    self.state(id).fail_appends(0, AppendError::Fenced);
                }
                LogEvent::Sealed { .. } => has_sealed = true,
                LogEvent::StartMoved { .. } => has_start_moved = true,
                _ => {}
            }
        }

        if has_start_moved {
            self.control.report_start_moved();
        }

        // A fast writer would overshoot its size limit by gigabytes before the next periodic check.
        if has_sealed {
            self.logs.check_retention();
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.logs.next_deadline()
    }

    /// Whether every recovery and append has had its reply.
    pub(super) fn is_settled(&self) -> bool {
        self.recoveries_running == 0 && self.states.iter().all(|state| state.appends.is_empty())
    }

    pub(super) fn close(self) -> Result<(), ShutdownError> {
        assert!(self.is_settled(), "a shutdown reports no durable offsets");
        let read_only = self.states.iter().find(|state| state.read_only_reason.is_some());
        match (self.logs.shutdown(self.io.now() + CLOSE_TIMEOUT, drop), read_only) {
            (Err(ShutdownError::Fenced), Some(state)) => {
                Err(ShutdownError::Io(std::io::Error::other(state.append_error(AppendError::Fenced))))
            }
            (closed, _) => closed,
        }
    }

    fn recover(&mut self, spec: Box<LogSpec>, reply: Reply<LogId>) {
        self.recoveries_running += 1;
        let (io, recoveries, recovered) = (self.io.clone(), self.recoveries.clone(), Rc::clone(&self.recovered));
        self.io.spawn(async move {
            let _turn = recoveries.acquire().await;
            // Boxed, because thousands of these tasks may wait for their turn.
            let result = Box::pin(spec.open(&io)).await;
            recovered.borrow_mut().push(Recovery { spec, result, reply });
        });
    }

    fn adopt(&mut self, spec: LogSpec, log: OpenedLog) -> LogId {
        let (dir, config) = (spec.location.dir.clone(), spec.retention.log_config());
        let (read_only_reason, id) = match log {
            OpenedLog::Empty { start } => {
                (None, self.logs.create(spec.location, spec.topic_id, spec.index, config, start))
            }
            OpenedLog::Recovered(log) => {
                let damage = log.damage.first();
                let reason = damage
                    .map(|(file, damage)| format!("{}: byte {}: {}", file.display(), damage.position, damage.reason));
                (reason, self.logs.adopt(*log, config))
            }
        };

        assert_eq!(id.0 as usize, self.states.len(), "log ids are consecutive");
        let (appends, fetches) = Default::default();
        self.states.push(PartitionState { name: spec.name, dir, appends, fetches, read_only_reason });
        id
    }

    fn append(&mut self, log: LogId, batch: Batch, reply: Reply<Range<u64>>) {
        let bytes = self.checksum.finish(batch.encoded);
        let base_offset = self.logs.offsets(log).end;
        let end = base_offset + i64::from(batch.records);
        let append = Append {
            bytes: &bytes,
            base_offset,
            last_offset: end - 1,
            leader_epoch: 0,
            max_timestamp: batch.timestamp_ms,
            offset_of_max_timestamp: base_offset,
        };
        if let Err(error) = self.logs.append(log, append) {
            return reply.send(Err(self.state(log).append_error(error)));
        }

        self.burst.handle_append(bytes.len());
        let offsets = base_offset as u64..end as u64;
        let appends = &mut self.state(log).appends;
        assert!(appends.back().is_none_or(|last| last.offsets.end == offsets.start), "pending appends are consecutive");
        appends.push_back(PendingAppend { offsets, reply, _permit: batch.permit });
    }

    fn acknowledge(&mut self, log: LogId, durable: u64) {
        let state = &mut self.states[log.0 as usize];
        while let Some(append) = state.appends.pop_front_if(|append| append.offsets.end <= durable) {
            append.reply.send(Ok(append.offsets));
            self.burst.handle_ack();
        }
        // Or every partition would keep the capacity of its largest burst.
        state.appends.shrink_to(4 * state.appends.len().max(16));

        for (offset, reply) in std::mem::take(&mut state.fetches) {
            self.fetch(log, offset, reply);
        }
    }

    fn fetch(&mut self, log: LogId, offset: u64, reply: Reply<Vec<u8>>) {
        let available = self.offsets(log);
        if offset == available.end {
            return reply::enqueue(&mut self.state(log).fetches, offset, reply);
        }
        let partition = self.state(log).name.clone();
        if !available.contains(&offset) {
            return reply.send(Err(Error::OffsetOutOfRange { partition, offset, available }));
        }

        let missing = move || Error::corrupt(format!("no segment of {partition} has offset {offset}"));
        match self.logs.read(log, offset as i64, FETCH_BYTES, available.end as i64, true) {
            Read::Bytes(slices) => reply.send(Ok(copy_out(&slices))),
            Read::End | Read::OutOfRange => reply.send(Err(missing())),
            Read::Disk(plan) => {
                let read = self.logs.read_disk(plan);
                self.io.spawn(async move {
                    reply.send(match read.await {
                        Ok(slices) if slices.is_empty() => Err(missing()),
                        Ok(slices) => Ok(copy_out(&slices)),
                        // Retention took the segment. The next fetch reports the new start.
                        Err(ReadError::Gone) => Ok(Vec::new()),
                        Err(error) => Err(Error::read(error)),
                    });
                });
            }
        }
    }

    fn offsets(&self, log: LogId) -> Range<u64> {
        let offsets = self.logs.offsets(log);
        offsets.start as u64..offsets.durable as u64
    }

    fn state(&mut self, log: LogId) -> &mut PartitionState {
        &mut self.states[log.0 as usize]
    }
}

impl PartitionState {
    fn fail_appends(&mut self, from: u64, cause: AppendError) {
        while let Some(append) = self.appends.pop_back_if(|append| append.offsets.end > from) {
            append.reply.send(Err(self.append_error(cause)));
        }
    }

    fn append_error(&self, cause: AppendError) -> Error {
        match cause {
            AppendError::Short(shortage) => Error::shortage(&self.dir, shortage),
            AppendError::Fenced => {
                let reason = self.read_only_reason.clone().unwrap_or_else(|| cause.to_string());
                Error::ReadOnly { partition: self.name.clone(), reason }
            }
            AppendError::Busy | AppendError::Deleted => {
                unreachable!("the budget bounds memory, and no log is truncated, moved or deleted: {cause}")
            }
        }
    }
}

/// Pooled buffers stay on the shard. An idle reader would pin them, and each thread that drops one would grow a pool of its own.
fn copy_out(slices: &[Slice]) -> Vec<u8> {
    slices.iter().map(|slice| &slice[..]).collect::<Vec<_>>().concat()
}
