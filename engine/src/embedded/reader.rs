//! The caller's half of a read: fetching batches from a shard, and decoding them into records.

use super::reply::Pending;
use super::shard::Request;
use super::{Error, Partition, Result, Wait};
use records::batch::{BatchError, Limits, iter_batches};
use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A record of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// Its position in the partition, counted in records.
    pub offset: u64,
    /// When it was submitted, to the millisecond.
    pub timestamp: SystemTime,
    /// The bytes that were appended.
    pub value: Vec<u8>,
}

/// Where a [`Reader`] starts. A plain offset converts into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest record that retention has left.
    Earliest,
    /// At exactly this offset, which may be the partition's end.
    Offset(u64),
}

impl From<u64> for Start {
    fn from(offset: u64) -> Start {
        Start::Offset(offset)
    }
}

/// The durable records of a partition, in order, from [`Partition::read`] or [`Partition::tail`].
///
/// Async code calls [`recv`](Reader::recv). The [`Iterator`] blocks its thread, and ends after an error. A slow reader delays
/// neither appends nor retention.
#[must_use = "a reader does nothing until it is used"]
pub struct Reader {
    partition: Partition,
    /// The offset after `buffered`.
    fetch_offset: u64,
    /// It starts at the earliest record, and has not fetched one yet.
    may_skip: bool,
    end: End,
    buffered: VecDeque<Record>,
    /// Requests in flight outlive a cancelled `recv`, so that even the shortest timeouts make progress.
    fetch: Option<Pending<Vec<u8>>>,
    end_lookup: Option<Pending<Range<u64>>>,
    iteration_failed: bool,
}

/// Where a reader stops.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// At the partition's end, which is yet to be looked up.
    Current,
    At(u64),
    Never,
}

impl Reader {
    /// The next record, or `None` at the end of a [`read`](Partition::read). Cancelling loses no record.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`], also if retention overtakes the reader; [`Error::Corrupt`]; [`Error::Closed`]. Another call
    /// retries at the same offset.
    pub async fn recv(&mut self) -> Result<Option<Record>> {
        if self.end == End::Current {
            self.end = End::At(self.look_up_end().await?);
        }
        while self.buffered.is_empty() && !self.is_at_end() {
            let batches = match self.fetch().await {
                Err(Error::OffsetOutOfRange { available, .. }) if self.may_skip => {
                    self.fetch_offset = available.start;
                    continue;
                }
                fetched => fetched?,
            };
            self.may_skip &= batches.is_empty();
            self.decode(&batches).map_err(|error| {
                Error::corrupt(format!("{}, offset {}: {error}", self.partition.name, self.fetch_offset))
            })?;
        }
        Ok(self.buffered.pop_front())
    }

    pub(super) fn new(partition: Partition, start: Start, end: End) -> Reader {
        let (fetch_offset, may_skip) = match start {
            Start::Earliest => (0, true),
            Start::Offset(offset) => (offset, false),
        };
        let buffered = VecDeque::new();
        Reader {
            partition,
            fetch_offset,
            may_skip,
            end,
            buffered,
            fetch: None,
            end_lookup: None,
            iteration_failed: false,
        }
    }

    fn is_at_end(&self) -> bool {
        matches!(self.end, End::At(end) if self.fetch_offset >= end)
    }

    async fn look_up_end(&mut self) -> Result<u64> {
        let (Partition { name, log, shard }, offset) = (&self.partition, self.fetch_offset);
        let available =
            resume(&mut self.end_lookup, || shard.send(|reply| Request::Offsets { log: *log, reply })).await?;
        if offset > available.end {
            return Err(Error::OffsetOutOfRange { partition: name.to_string(), offset, available });
        }
        Ok(available.end)
    }

    async fn fetch(&mut self) -> Result<Vec<u8>> {
        let (Partition { log, shard, .. }, offset) = (&self.partition, self.fetch_offset);
        resume(&mut self.fetch, || shard.send(|reply| Request::Fetch { log: *log, offset, reply })).await
    }

    fn decode(&mut self, batches: &[u8]) -> Result<(), BatchError> {
        for batch in iter_batches(batches) {
            // A partition's end is always the end of a batch.
            if self.is_at_end() {
                break;
            }
            let batch = batch?;
            for record in &batch.records(&Limits::default())? {
                let record = record?;
                let offset = record.offset as u64;
                if offset >= self.fetch_offset {
                    let timestamp = UNIX_EPOCH + Duration::from_millis(record.timestamp.max(0) as u64);
                    self.buffered.push_back(Record {
                        offset,
                        timestamp,
                        value: record.value.unwrap_or_default().to_vec(),
                    });
                    self.fetch_offset = offset + 1;
                }
            }
            self.fetch_offset = batch.next_offset() as u64;
        }
        Ok(())
    }
}

/// Awaits the request in `slot`, after sending one if there is none.
async fn resume<T>(slot: &mut Option<Pending<T>>, send: impl FnOnce() -> Result<Pending<T>>) -> Result<T> {
    let pending = slot.take().map_or_else(send, Ok)?;
    let result = slot.insert(pending).await;
    *slot = None;
    result
}

impl Iterator for Reader {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Result<Record>> {
        if self.iteration_failed {
            return None;
        }
        let received = self.recv().wait();
        self.iteration_failed = received.is_err();
        received.transpose()
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offset = self.buffered.front().map_or(self.fetch_offset, |record| record.offset);
        f.debug_struct("Reader").field("partition", &self.partition.name).field("offset", &offset).finish()
    }
}
