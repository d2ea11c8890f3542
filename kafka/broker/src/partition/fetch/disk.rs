//! Reads that are out at the disk, and who wants them.

use crate::io::ReadFault;
use crate::partition::request::{FetchParams, FetchResult, ListOffsetsParams, ReplyTo};
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::store::{LogId, ReadRange, Storage};
use rustc_hash::FxHashMap;

/// Who wants what was read.
#[derive(Clone, Debug)]
pub(crate) enum DiskWait<C> {
    /// A part of a fetch; the answer but for its pieces.
    Fetch { ticket: ReplyTo, key: PartitionKey, ask: FetchParams, fetched: FetchResult<C>, is_optional: bool },
    /// A look-up of an offset that needs one batch.
    Lookup { ticket: ReplyTo, key: PartitionKey, ask: ListOffsetsParams },
    /// The replay of an internal log.
    Replay(LogId),
}

/// Clients retry a failed read many times per second. A shard logs each error once in this time, and only so many different ones.
const ERROR_QUIET_MS: u64 = 60_000;
const ERRORS_LOGGED_MAX: usize = 100;

/// The reads of one shard, by a number that is never reused.
#[derive(Debug)]
pub(crate) struct Disk<C> {
    waits: FxHashMap<u64, DiskWait<C>>,
    next: u64,
    /// The errors that are not logged again before `quiet_until_ms`.
    logged: Vec<String>,
    quiet_until_ms: u64,
}

impl<C> Disk<C> {
    pub(in crate::partition) fn new() -> Self {
        Disk { waits: FxHashMap::default(), next: 0, logged: Vec::new(), quiet_until_ms: 0 }
    }

    fn open(&mut self, wait: DiskWait<C>) -> u64 {
        let ticket = self.next;
        self.next += 1;
        self.waits.insert(ticket, wait);
        ticket
    }

    /// What is being read for the replay of a log is not wanted any more.
    pub(in crate::partition) fn forget_replay(&mut self, log: LogId) {
        self.waits.retain(|_, wait| !matches!(wait, DiskWait::Replay(of) if *of == log));
    }

    /// Whether a fetch of committed records waits for a read of that partition.
    pub(in crate::partition) fn is_fetching(&self, partition: PartitionKey) -> bool {
        self.waits
            .values()
            .any(|wait| matches!(wait, DiskWait::Fetch { key, ask, .. } if *key == partition && ask.read_committed))
    }

    fn log_error(&mut self, fault: &ReadFault, now_ms: u64) {
        let message = match fault {
            ReadFault::Gone => return,
            ReadFault::Corrupt(error) => format!("stored records are damaged: {error}"),
            ReadFault::Io(error) => format!("cannot read: {error}"),
        };
        if now_ms >= self.quiet_until_ms {
            (self.logged, self.quiet_until_ms) = (Vec::new(), now_ms + ERROR_QUIET_MS);
        }
        if self.logged.len() < ERRORS_LOGGED_MAX && !self.logged.contains(&message) {
            tracing::error!("{message}");
            self.logged.push(message);
        }
    }
}

impl<S: Storage> Partitions<S> {
    pub(in crate::partition) fn read_disk(&mut self, log: LogId, range: ReadRange, wait: DiskWait<S::Chunk>) {
        let may_be_empty = matches!(wait, DiskWait::Fetch { .. });
        let ticket = self.disk.open(wait);
        self.outputs.push_back(PartitionOutput::ReadDisk { ticket, log, range, may_be_empty });
    }

    /// See [`Broker::is_read_optional`](crate::Broker::is_read_optional).
    pub(crate) fn is_read_optional(&self, ticket: u64) -> bool {
        matches!(self.disk.waits.get(&ticket), Some(DiskWait::Fetch { is_optional: true, .. }))
    }

    pub(in crate::partition) fn find_time(&mut self, log: LogId, timestamp: i64, wait: DiskWait<S::Chunk>) {
        let ticket = self.disk.open(wait);
        self.outputs.push_back(PartitionOutput::FindTime { ticket, log, timestamp });
    }

    /// The disk answered [`PartitionOutput::ReadDisk`].
    pub(crate) fn handle_disk_read(&mut self, ticket: u64, result: Result<Vec<S::Chunk>, ReadFault>) {
        let result = result.inspect_err(|fault| self.disk.log_error(fault, self.now_ms));
        match self.disk.waits.remove(&ticket) {
            Some(DiskWait::Fetch { ticket, key, ask, fetched, .. }) => {
                self.fetched_from_disk(ticket, key, &ask, fetched, result);
            }
            Some(DiskWait::Lookup { ticket, key, ask }) => self.looked_up(ticket, key, &ask, result),
            Some(DiskWait::Replay(log)) => self.replay_read(log, result),
            None => {}
        }
    }

    /// The disk answered [`PartitionOutput::FindTime`].
    pub(crate) fn handle_timestamp_lookup(&mut self, ticket: u64, result: Result<Option<S::Chunk>, ReadFault>) {
        let result = result.inspect_err(|fault| self.disk.log_error(fault, self.now_ms));
        if let Some(DiskWait::Lookup { ticket, key, ask }) = self.disk.waits.remove(&ticket) {
            self.looked_up(ticket, key, &ask, result.map(|batch| batch.into_iter().collect()));
        }
    }
}
