//! The reads and notifications that share groups need from a partition. Their own state is in `crate::share`.

use crate::io::Offset;
use crate::partition::legacy::recompress::recompress_for_consumers;
use crate::partition::request::{DownloadWait, FetchClient, FetchParams, FetchResult};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::iter_batches;

/// The leader epoch and offsets of a partition that this broker leads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderView {
    pub(crate) epoch: i32,
    /// The log start offset. The records below it will not be restored.
    pub(crate) start: i64,
    pub(crate) high_watermark: i64,
    last_stable_offset: i64,
    pub(crate) log_end: i64,
}

impl LeaderView {
    /// The offset up to which a consumer with this isolation level may read.
    pub(crate) fn end(&self, read_committed: bool) -> i64 {
        if read_committed { self.last_stable_offset } else { self.high_watermark }
    }
}

impl FetchParams {
    /// A consumer's read from the leader. It returns at least one batch if there is one, and is never delayed.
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
            download_wait: DownloadWait::Never,
        }
    }
}

impl<S: Storage> Partitions<S> {
    pub(crate) fn leader_view(&self, key: PartitionKey) -> Result<LeaderView, ErrorCode> {
        let partition = self.led_partition(&key, -1)?;
        Ok(LeaderView {
            epoch: partition.metadata.leader_epoch().0,
            start: partition.visible_log_start().0,
            high_watermark: partition.offsets.high_watermark().0,
            last_stable_offset: partition.last_stable_offset().0,
            log_end: partition.offsets.log_end().0,
        })
    }

    /// The first offset that a leader after `epoch` has written, or else the log end offset.
    pub(crate) fn first_offset_after_epoch(&self, key: PartitionKey, epoch: i32) -> Option<i64> {
        let partition = self.table.get(&key)?;
        let end_of = |epoch| partition.find_epoch_end(&self.store, epoch).map(|(_, end)| end);
        // Either the whole log is newer than `epoch`, or it consists of converted messages and has no epochs at all.
        let offsets = &partition.offsets;
        let fallback =
            || if end_of(i32::MAX).is_some() { partition.known_epochs_start().0 } else { offsets.log_end().0 };
        Some(end_of(epoch).unwrap_or_else(fallback))
    }

    /// Recompresses the batches that clients cannot read, and gives the aborted transactions their exact ranges.
    pub(crate) fn prepare_share_fetch_result(
        &mut self,
        key: PartitionKey,
        params: &FetchParams,
        result: &mut FetchResult<S::Chunk>,
    ) {
        let mut records = [std::mem::take(&mut result.chunks)];
        recompress_for_consumers(&mut self.store, &self.settings, &[&*result], &mut records);
        [result.chunks] = records;

        // Records from remote storage already have exact ranges, which the partition no longer knows.
        if !result.aborted.is_empty()
            && let Some(partition) = self.table.get(&key)
            && let Some(last) = result.chunks.last().and_then(|chunk| iter_batches(chunk).flatten().last())
            && !partition.offsets.is_remote(Offset(last.last_offset()))
        {
            result.aborted = partition.producers.transactions.aborted_in_range(params.offset, last.next_offset());
        }
    }

    /// Makes [`Partitions::poll_changed_for_share_groups`] return the partition after its next change.
    pub(crate) fn watch_for_share_groups(&mut self, key: PartitionKey) {
        // Subscribing would discard a change that other groups have not seen.
        if !self.table.changed(Subscriber::Shares).contains(&key) {
            self.table.subscribe(Subscriber::Shares, &key);
        }
    }

    pub(crate) fn poll_changed_for_share_groups(&mut self) -> Option<PartitionKey> {
        self.table.pop_changed(Subscriber::Shares)
    }
}
