//! The handle of a partition, and the caller's half of an append: backpressure and encoding. Reads are in `reader` and `lookup`.

use super::limits::{BATCH_BYTES_MAX, BATCH_OVERHEAD_BYTES};
use super::reader::End;
use super::record::{Encode, timestamp_ms};
use super::reply::Pending;
use super::shard::{Batch, Extent, Request, ShardHandle};
use super::{Error, NewRecord, Reader, Result, Start};
use crate::log::LogId;
use records::batch::BatchBuilder;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

/// An append-only log of records, with consecutive offsets from 0. Clones are cheap, and usable on any thread.
#[derive(Clone)]
pub struct Partition {
    /// `<topic>-<index>`.
    pub(super) name: Arc<str>,
    pub(super) index: usize,
    pub(super) log: LogId,
    pub(super) shard: Arc<ShardHandle>,
}

impl Partition {
    /// Its index in its topic.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Appends one record, and returns its offset once it is durable. Concurrent appends share their flushes.
    ///
    /// # Errors
    /// Those of [`submit`](Partition::submit) and of its [`Ack`]. An append that is cancelled may still be stored.
    pub async fn append(&self, value: impl AsRef<[u8]>) -> Result<u64> {
        let ack = self.submit(&[value.as_ref()]).await?;
        Ok(ack.await?.start)
    }

    /// Queues a batch of records without waiting for the disk. The returned [`Ack`] tells when it is durable.
    ///
    /// A batch is atomic, also across a crash, and batches are stored in the order in which these calls return. The call waits
    /// while the shard's [write buffer](crate::Builder::write_buffer_bytes) is full. If it is cancelled, nothing is stored.
    ///
    /// ```
    /// # use engine::{Engine, Wait};
    /// # let dir = tempfile::tempdir()?;
    /// # let engine = Engine::open(&dir).wait()?;
    /// # let partition = engine.topic("ledger", 1).wait()?.partition(0)?;
    /// let first = partition.submit(&["debit", "credit"]).wait()?;
    /// let second = partition.submit(&["fee"]).wait()?;
    /// assert_eq!(first.wait()?, 0..2);
    /// assert_eq!(second.wait()?, 2..3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::EmptyBatch`], [`Error::TooLarge`] above 16 MiB, or [`Error::Closed`].
    pub async fn submit(&self, values: &[impl AsRef<[u8]>]) -> Result<Ack> {
        self.submit_batch(values, None).await
    }

    /// As [`submit`](Partition::submit), for records with keys or headers.
    pub async fn submit_records(&self, records: &[NewRecord]) -> Result<Ack> {
        self.submit_batch(records, None).await
    }

    /// As [`submit_records`](Partition::submit_records), but the batch is stored only if it begins at the `expected` offset.
    ///
    /// Batches in flight count, so a partition's only writer can pipeline these calls. If one is rejected, its successors leave no
    /// gap. Competing writers must wait for each [`Ack`]: only the offset is compared, so if a batch loses to another of the same
    /// length, its successor is still stored.
    ///
    /// ```
    /// # use engine::{Engine, Error, NewRecord, Wait};
    /// # let dir = tempfile::tempdir()?;
    /// # let engine = Engine::open(&dir).wait()?;
    /// # let partition = engine.topic("seats", 1).wait()?.partition(0)?;
    /// let first = partition.submit_at(0, &[NewRecord::new("booked by Ann")]).wait()?;
    /// let second = partition.submit_at(0, &[NewRecord::new("booked by Bob")]).wait()?;
    /// assert_eq!(first.wait()?, 0..1);
    /// assert!(matches!(second.wait(), Err(Error::OffsetConflict { actual: 1, .. })));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The [`Ack`] returns [`Error::OffsetConflict`] if the partition continues at another offset.
    pub async fn submit_at(&self, expected: u64, records: &[NewRecord]) -> Result<Ack> {
        self.submit_batch(records, Some(expected)).await
    }

    /// Durably deletes the records before `offset`, which may be the partition's end. Other records keep their offsets.
    ///
    /// Disk space is freed in whole segments, so the rest of the segment that holds `offset` goes with a later truncation.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] beyond the end of the durable records, or [`Error::TruncationNotDurable`].
    pub async fn truncate_before(&self, offset: u64) -> Result<()> {
        self.shard.check_writable()?;
        self.shard.send(|reply| Request::Truncate { log: self.log, offset, reply })?.await
    }

    /// The offsets that can be read: from the oldest retained record to the end of the durable ones.
    pub async fn offsets(&self) -> Result<Range<u64>> {
        self.request_offsets()?.await
    }

    /// The bytes of all batches in its segments. This excludes indexes and preallocated space.
    pub async fn size_bytes(&self) -> Result<u64> {
        self.shard.send(|reply| Request::Size { log: self.log, reply })?.await
    }

    /// Reads from an offset or another [`Start`], to the end that the partition has when the reader is first used.
    ///
    /// If a reader from [`Start::Earliest`] or [`Start::Time`] finds its first record deleted, it takes the current start and end.
    pub fn read(&self, start: impl Into<Start>) -> Reader {
        Reader::new(self.clone(), start.into(), End::Current)
    }

    /// As [`read`](Partition::read), but waits for new records instead of ending.
    ///
    /// ```
    /// # use engine::{Engine, Start, Wait};
    /// # use std::time::Duration;
    /// # let dir = tempfile::tempdir()?;
    /// # let engine = Engine::open(&dir).wait()?;
    /// # let partition = engine.topic("news", 1).wait()?.partition(0)?;
    /// let mut tail = partition.tail(Start::Latest);
    /// assert!(tail.recv().wait_timeout(Duration::from_millis(10)).is_none());
    ///
    /// partition.append("extra").wait()?;
    /// assert_eq!(tail.recv().wait()?.unwrap().value, b"extra");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn tail(&self, start: impl Into<Start>) -> Reader {
        Reader::new(self.clone(), start.into(), End::Never)
    }

    pub(super) fn request_offsets(&self) -> Result<Pending<Range<u64>>> {
        self.shard.send(|reply| Request::Offsets { log: self.log, reply })
    }

    pub(super) fn request_batches(&self, offset: u64, extent: Extent) -> Result<Pending<Vec<u8>>> {
        self.shard.send(|reply| Request::Fetch { log: self.log, offset, extent, reply })
    }

    async fn submit_batch(&self, records: &[impl Encode], expected_offset: Option<u64>) -> Result<Ack> {
        self.shard.check_writable()?;
        let bytes = records.iter().map(Encode::size_bytes).fold(0, usize::saturating_add);
        if records.is_empty() {
            return Err(Error::EmptyBatch);
        }
        if bytes > BATCH_BYTES_MAX {
            return Err(Error::TooLarge { bytes, max: BATCH_BYTES_MAX });
        }

        // The permit comes first, so that waiting callers hold no copy.
        let permit = self.shard.budget.acquire(bytes + BATCH_OVERHEAD_BYTES).await?;

        let timestamp_ms = timestamp_ms(SystemTime::now());
        let mut builder = BatchBuilder::new().reserve(bytes);
        for record in records {
            record.encode(timestamp_ms, &mut builder);
        }
        let (records, encoded) = (builder.record_count(), self.shard.checksum.encode(builder));
        let batch = Batch { encoded, records, timestamp_ms, expected_offset, permit };
        self.shard.send(|reply| Request::Append { log: self.log, batch, reply }).map(|pending| Ack(Some(pending)))
    }
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Partition").field(&self.name).finish()
    }
}

/// Resolves to the offsets of a submitted batch once it is durable. Dropping it does not cancel the append.
///
/// # Errors
/// After [`Error::OffsetConflict`], [`Error::DiskFull`] or [`Error::ResourceExhausted`] the batch is not stored, but later batches may
/// be, so check every `Ack`. After other errors, such as [`Error::ReadOnly`], reopening shows whether it was stored.
/// It resolves once: waiting again returns [`Error::AlreadyResolved`].
#[must_use = "the batch is not known to be durable until its Ack resolves"]
pub struct Ack(Option<Pending<Range<u64>>>);

impl Future for Ack {
    type Output = Result<Range<u64>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(pending) = &mut self.0 else { return Poll::Ready(Err(Error::AlreadyResolved)) };
        let result = ready!(Pin::new(pending).poll(context));
        self.0 = None;
        Poll::Ready(result)
    }
}

impl fmt::Debug for Ack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ack").finish_non_exhaustive()
    }
}
