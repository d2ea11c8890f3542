//! The caller's half of a read: fetching batches from a shard, and decoding them into records.

use super::record::timestamp_ms;
use super::reply::Pending;
use super::shard::{Extent, Request};
use super::{Error, Partition, Record, Result, Wait};
use records::batch::{BatchError, Limits, iter_batches};
use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::time::SystemTime;

/// Where a [`Reader`] starts. A plain offset converts into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest record that retention has left.
    Earliest,
    /// At exactly this offset, which may be the partition's end.
    Offset(u64),
    /// At the end that the partition has when the reader is created.
    Latest,
    /// At the first record that was submitted in this millisecond or later. A [`tail`](Partition::tail) waits for one.
    ///
    /// If the search meets damage, the reader scans from the oldest record, and returns [`Error::Corrupt`] on its way.
    Time(SystemTime),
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
    /// Present until it is translated into `fetch_offset`.
    start: Option<Start>,
    /// The offset after `buffered`.
    fetch_offset: u64,
    /// The lowest timestamp of its first record, until it has found one. Meanwhile it passes over deleted records.
    seeking_ms: Option<i64>,
    end: End,
    buffered: VecDeque<Record>,
    /// Requests in flight outlive a cancelled `recv`, so that even the shortest timeouts make progress.
    fetch: Option<Pending<Vec<u8>>>,
    offsets_lookup: Option<Pending<Range<u64>>>,
    time_lookup: Option<Pending<Option<u64>>>,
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
        if let Some(start) = self.start {
            self.fetch_offset = self.look_up_start(start).await?;
            self.start = None;
        }
        if self.end == End::Current {
            self.end = End::At(self.look_up_end().await?);
        }

        while self.buffered.is_empty() && !self.is_at_end() {
            let batches = match self.fetch().await {
                Err(Error::OffsetOutOfRange { available, .. }) if self.seeking_ms.is_some() => {
                    self.fetch_offset = available.start;
                    // The old end may be deleted too, and a partition that always had records must not read as empty.
                    if let End::At(end) = &mut self.end {
                        *end = available.end;
                    }
                    continue;
                }
                fetched => fetched?,
            };
            self.decode(&batches).map_err(|error| Error::corrupt_at(&self.partition.name, self.fetch_offset, error))?;
        }
        Ok(self.buffered.pop_front())
    }

    /// After [`Error::Corrupt`], moves past the damaged batch and returns the offsets that are lost with it. Iteration then
    /// continues. The range is empty if the next record is not damaged.
    pub async fn skip_damage(&mut self) -> Result<Range<u64>> {
        let offset = self.next_offset();
        if self.start.is_some() {
            return Ok(offset..offset);
        }

        let end = self.partition.end_of_damage(offset).await?;
        if end > offset {
            self.buffered.clear();
            (self.fetch_offset, self.fetch) = (end, None);
        }
        self.iteration_failed = false;
        Ok(offset..end)
    }

    pub(super) fn new(partition: Partition, start: Start, end: End) -> Reader {
        // The shard handles this before it sees any later append. If it is gone, the first `recv` finds out again.
        let offsets_lookup = if start == Start::Latest { partition.request_offsets().ok() } else { None };
        let (fetch_offset, unresolved, seeking_ms) = match start {
            Start::Earliest => (0, None, Some(i64::MIN)),
            Start::Offset(offset) => (offset, None, None),
            Start::Latest => (0, Some(start), None),
            Start::Time(time) => (0, Some(start), Some(timestamp_ms(time))),
        };
        Reader {
            partition,
            start: unresolved,
            fetch_offset,
            seeking_ms,
            end,
            buffered: VecDeque::new(),
            fetch: None,
            offsets_lookup,
            time_lookup: None,
            iteration_failed: false,
        }
    }

    fn next_offset(&self) -> u64 {
        self.buffered.front().map_or(self.fetch_offset, |record| record.offset)
    }

    fn is_at_end(&self) -> bool {
        matches!(self.end, End::At(end) if self.fetch_offset >= end)
    }

    async fn look_up_start(&mut self, start: Start) -> Result<u64> {
        let Start::Time(time) = start else { return Ok(self.look_up_offsets().await?.end) };
        let (Partition { log, shard, .. }, timestamp_ms) = (&self.partition, timestamp_ms(time));
        loop {
            let send = || shard.send(|reply| Request::FindTime { log: *log, timestamp_ms, reply });
            match resume(&mut self.time_lookup, send).await {
                Ok(Some(offset)) => return Ok(offset),
                Ok(None) => {}
                // The lookup cannot pass damage. A scan meets it at an offset, where `skip_damage` can.
                Err(Error::Corrupt { .. }) => return Ok(0),
                Err(error) => return Err(error),
            }
        }
    }

    async fn look_up_end(&mut self) -> Result<u64> {
        let (available, offset) = (self.look_up_offsets().await?, self.fetch_offset);
        if offset > available.end {
            return Err(Error::OffsetOutOfRange { partition: self.partition.name.to_string(), offset, available });
        }
        Ok(available.end)
    }

    async fn look_up_offsets(&mut self) -> Result<Range<u64>> {
        resume(&mut self.offsets_lookup, || self.partition.request_offsets()).await
    }

    async fn fetch(&mut self) -> Result<Vec<u8>> {
        resume(&mut self.fetch, || self.partition.request_batches(self.fetch_offset, Extent::ManyBatches)).await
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
                let is_too_early = self.seeking_ms.is_some_and(|lowest| record.timestamp < lowest);
                if record.offset as u64 >= self.fetch_offset && !is_too_early {
                    self.seeking_ms = None;
                    self.buffered.push_back(Record::decode(&record));
                    self.fetch_offset = record.offset as u64 + 1;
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
        f.debug_struct("Reader").field("partition", &self.partition.name).field("offset", &self.next_offset()).finish()
    }
}
