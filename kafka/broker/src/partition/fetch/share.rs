//! What share groups need of a partition. Their own state is in `share`.

use crate::partition::legacy::recompress::recompress_for_consumers;
use crate::partition::request::{FetchClient, FetchParams, FetchResult};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::iter_batches;

/// The offsets of a partition that this broker leads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderView {
    pub(crate) epoch: i32,
    /// Records below it are gone for good.
    pub(crate) start: i64,
    pub(crate) high_watermark: i64,
    last_stable_offset: i64,
    pub(crate) log_end: i64,
}

impl LeaderView {
    /// Exclusive end of what a consumer may get.
    pub(crate) fn end(&self, read_committed: bool) -> i64 {
        if read_committed { self.last_stable_offset } else { self.high_watermark }
    }
}

impl FetchParams {
    /// A consumer's read of at least one batch, which does not wait for records.
    pub(crate) fn of_leader(offset: i64, bytes_max: usize, read_committed: bool) -> FetchParams {
        FetchParams {
            offset,
            bytes_max,
            shard_bytes_max: bytes_max,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            bytes_min: 0,
            min_one_batch: true,
            read_committed,
            client: FetchClient::LeaderOnlyConsumer,
        }
    }
}

impl<S: Storage> Partitions<S> {
    pub(crate) fn leader_view(&self, key: PartitionKey) -> Result<LeaderView, ErrorCode> {
        let partition = self.led(&key, -1)?;
        Ok(LeaderView {
            epoch: partition.leader_epoch,
            start: partition.visible_start(),
            high_watermark: partition.high_watermark,
            last_stable_offset: partition.last_stable_offset(),
            log_end: partition.offsets.end,
        })
    }

    /// The first offset that a leader after `epoch` has written, or else the log end offset.
    pub(crate) fn first_offset_after_epoch(&self, key: PartitionKey, epoch: i32) -> Option<i64> {
        let partition = self.by_key.get(&key)?;
        let end_of = |epoch| self.store.end_offset_for_epoch(partition.log, epoch).map(|(_, end)| end);
        // A log of converted messages has no epochs at all.
        let unknown = || if end_of(i32::MAX).is_some() { partition.offsets.start } else { partition.offsets.end };
        Some(end_of(epoch).unwrap_or_else(unknown))
    }

    /// Restores the batches that clients cannot read, and gives the aborted transactions their exact ranges.
    pub(crate) fn prepare_for_sharing(
        &mut self,
        key: PartitionKey,
        ask: &FetchParams,
        fetched: &mut FetchResult<S::Chunk>,
    ) {
        let mut records = [std::mem::take(&mut fetched.chunks)];
        recompress_for_consumers(&mut self.store, &self.settings, &[&*fetched], &mut records);
        [fetched.chunks] = records;

        if !fetched.aborted.is_empty()
            && let Some(partition) = self.by_key.get(&key)
            && let Some(last) = fetched.chunks.last().and_then(|piece| iter_batches(piece).flatten().last())
        {
            fetched.aborted = partition.producers.transactions.touching(ask.offset, last.next_offset());
        }
    }

    /// The partition's next change comes out of [`Partitions::poll_changed_for_sharing`].
    pub(crate) fn watch_for_sharing(&mut self, key: PartitionKey) {
        // Subscribing would discard a change that other groups have not seen.
        if !self.by_key.changed(Subscriber::Shares).contains(&key) {
            self.by_key.subscribe(Subscriber::Shares, &key);
        }
    }

    pub(crate) fn poll_changed_for_sharing(&mut self) -> Option<PartitionKey> {
        self.by_key.pop_changed(Subscriber::Shares)
    }
}
