//! The Fetch path on the shard that owns the partitions, for consumers and followers.
//!
//! 1. A follower's fetch first counts as its acknowledgement (`replication/leader.rs`).
//! 2. [`read`] validates the fetch, and reads the records that are in memory.
//! 3. Other records are read from [`disk`], and their result is sent when that read completes. Records that are only in
//!    remote storage come from the cache of `remote/read`, and their result may wait for a download.
//! 4. A fetch that has found fewer than `min_bytes` is [`delayed`], and gets newer results as records arrive.
//!
//! Each partition's result goes to the pending request in `serve`, which decides when to respond to the client. A fetch session skips
//! its [`idle`] and [`parked`] partitions altogether.

pub(super) mod delayed;
pub(super) mod disk;
pub(super) mod error_log;
mod for_repair;
pub(crate) mod idle;
pub(crate) mod parked;
pub(super) mod read;
pub(crate) mod share;

use super::producers::transactions::Transactions;
use super::remote::read::RemoteRead;
use super::replicas::Change;
use super::request::{DownloadWait, FetchClient, FetchParams, FetchResult, PartitionResponse, ReplyTo};
use super::{PartitionKey, Partitions};
use crate::io::Offset;
use crate::store::{ReadFault, ReadRange, Storage};
use disk::DiskRead;
use for_repair::read_for_repair;
use protocol::ErrorCode;
use read::{LogRead, add_aborted_transactions, check_can_serve, producer_batches, read_records};

/// The limits that the partitions of one fetch share on this shard, and what they have used of them.
#[derive(Clone, Copy, Debug, Default)]
struct FetchBudget {
    bytes_left: usize,
    /// The bytes that were found in memory, or requested from disk.
    bytes_found: usize,
    /// The most that the partitions which wait for a download will return. It takes nothing from the other partitions, because
    /// the bucket may fail.
    bytes_awaited: usize,
    /// A partition has an error, a diverging epoch or remote records, so the fetch is not delayed.
    must_respond: bool,
    /// An earlier partition reads from disk, and holds that memory until the fetch is complete.
    has_disk_read: bool,
}

impl FetchBudget {
    fn of(params: &FetchParams) -> FetchBudget {
        FetchBudget { bytes_left: params.shard_bytes_max, ..FetchBudget::default() }
    }
}

impl<S: Storage> Partitions<S> {
    /// Reads this shard's partitions of one Fetch request, in order. If they have fewer than `min_bytes`, the fetch is delayed.
    pub(super) fn fetch(&mut self, parts: &[(ReplyTo, PartitionKey, FetchParams)]) {
        let Some((_, _, first)) = parts.first() else { return };
        let mut budget = FetchBudget::of(first);
        for (reply_to, key, params) in parts {
            if let FetchClient::Follower(fetch) = params.client
                && let Err(code) = self.record_follower_fetch(*key, params, fetch)
            {
                budget.must_respond = true;
                self.fail_fetch(*reply_to, code);
                continue;
            }
            self.fetch_partition(*reply_to, *key, params, &mut budget);
        }

        if budget.bytes_found < first.bytes_min && !budget.must_respond {
            for (reply_to, key, params) in parts {
                self.delay_fetch(*reply_to, *key, *params);
            }
        }
    }

    /// Reads one partition synchronously. Returns `None` if the records must be read from disk, or should be waited for.
    pub(crate) fn read_from_memory(
        &mut self,
        key: PartitionKey,
        params: &FetchParams,
    ) -> Option<FetchResult<S::Chunk>> {
        let partition = self.table.get(&key).ok_or(self.not_open_error());
        match partition.and_then(|it| read_records(&mut self.store, it, params, &FetchBudget::of(params))) {
            Ok(LogRead::Done(result)) => Some(result),
            Ok(LogRead::NeedsDisk(..)) => None,
            Ok(LogRead::Remote(range, result)) => {
                match self.with_tier_reads(|reads| reads.read(key, params, range, result)) {
                    RemoteRead::Done(result) => Some(result),
                    RemoteRead::Continue(params) => self.read_from_memory(key, &params),
                    RemoteRead::Wait => None,
                }
            }
            Err(code) => Some(FetchResult::failed(code)),
        }
    }

    /// Reads one partition of a fetch that has waited, by itself.
    pub(super) fn fetch_again(&mut self, reply_to: ReplyTo, key: PartitionKey, params: &FetchParams) {
        self.fetch_partition(reply_to, key, params, &mut FetchBudget::of(params));
    }

    pub(super) fn fail_fetch(&mut self, reply_to: ReplyTo, code: ErrorCode) {
        self.respond(reply_to, PartitionResponse::Fetch(FetchResult::failed(code)));
    }

    /// Reads one partition and sends its result, or starts a disk read.
    fn fetch_partition(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &FetchParams,
        budget: &mut FetchBudget,
    ) {
        // Over the replication quota, a throttled follower still gets the offsets, but no records.
        let is_over_quota = params.is_throttled() && self.leader_throttle.throttled_until_ms() > self.now_ms;
        let params = &FetchParams { bytes_max: if is_over_quota { 0 } else { params.bytes_max }, ..*params };

        let read = match self.table.get(&key) {
            Some(partition) if params.is_for_repair() => read_for_repair(&mut self.store, partition, params),
            Some(partition) => read_records(&mut self.store, partition, params, budget),
            None => Err(self.not_open_error()),
        };

        match read {
            Ok(LogRead::Done(result)) => self.send_fetch_result(reply_to, params, result, budget),
            Ok(LogRead::Remote(range, result)) => self.fetch_remote(reply_to, key, params, range, result, budget),
            Ok(LogRead::NeedsDisk(log, range, result)) => {
                // Waiting for memory could deadlock: an earlier read of this fetch holds its memory until the response
                // is sent.
                let must_not_wait_for_memory = budget.has_disk_read;
                // A read that failed last time will probably fail again, so it must not use up the other partitions' budget.
                if !self.table.get(&key).is_some_and(|partition| partition.disk.has_read_failed()) {
                    budget.has_disk_read = true;
                    budget.bytes_found += range.max_bytes.max(1);
                    budget.bytes_left = budget.bytes_left.saturating_sub(range.max_bytes);
                }
                self.start_disk_read(
                    log,
                    range,
                    DiskRead::Fetch {
                        reply_to,
                        key,
                        params: *params,
                        result: Box::new(result),
                        must_not_wait_for_memory,
                    },
                );
            }
            Err(code) => {
                budget.must_respond = true;
                self.fail_fetch(reply_to, code);
            }
        }
    }

    /// Charges the records of `result` to the fetch's budget, and sends it.
    #[inline]
    fn send_fetch_result(
        &mut self,
        reply_to: ReplyTo,
        params: &FetchParams,
        result: FetchResult<S::Chunk>,
        budget: &mut FetchBudget,
    ) {
        let size_bytes = result.size_bytes();
        if params.is_throttled() {
            self.leader_throttle.charge(size_bytes, self.now_ms);
        }
        budget.bytes_found += size_bytes;
        budget.bytes_left = budget.bytes_left.saturating_sub(size_bytes);
        budget.must_respond |= result.diverging_epoch.is_some() || result.code != ErrorCode::None;
        self.respond(reply_to, PartitionResponse::Fetch(result));
    }

    /// Sends what is cached of a range in the remote tier, or waits for its download.
    #[cold]
    fn fetch_remote(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &FetchParams,
        range: ReadRange,
        result: FetchResult<S::Chunk>,
        budget: &mut FetchBudget,
    ) {
        // A fetch waits only for as many partitions as fit its response. Clients and sessions put the others first next time.
        let is_full = budget.bytes_awaited >= params.shard_bytes_max.max(1);
        let download_wait = if is_full { DownloadWait::Never } else { params.download_wait };
        let params = &FetchParams { download_wait, ..*params };

        match self.with_tier_reads(|reads| reads.read(key, params, range, result)) {
            RemoteRead::Done(mut result) => {
                // After a region failover, a producer's aborted transactions may overlap, which some consumers
                // mishandle. So list one entry for each batch at which the consumer must start to skip records.
                if !result.aborted.is_empty() && self.table[&key].metadata.has_followed_region() {
                    result.aborted = Transactions::aborted_runs_of(result.aborted, &producer_batches(&result.chunks));
                }
                // The request may still wait for other partitions, and another read could find the block evicted.
                if result.ends_wait() {
                    budget.must_respond = true;
                    self.table.remove_delayed_fetch(&key, reply_to);
                }
                self.send_fetch_result(reply_to, params, result, budget);
            }
            RemoteRead::Wait => {
                budget.bytes_awaited += range.max_bytes.max(1);
                let params = FetchParams { bytes_max: range.max_bytes, ..*params };
                self.with_tier_reads(|reads| reads.await_download(reply_to, key, params));
            }
            RemoteRead::Continue(params) => self.fetch_partition(reply_to, key, &params, budget),
        }
    }

    /// Adds the records of a disk read to `result`, which has the offsets from when the read began, and sends it.
    fn complete_fetch_from_disk(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &FetchParams,
        mut result: FetchResult<S::Chunk>,
        read: Result<Vec<S::Chunk>, ReadFault>,
    ) {
        let has_failed = matches!(read, Err(ReadFault::Io(_) | ReadFault::Corrupt(_)));
        // An empty result says nothing about the disk, because the read may have been abandoned for lack of memory.
        if !read.as_ref().is_ok_and(Vec::is_empty)
            && let Some(partition) = self.table.get_mut(&key)
        {
            if has_failed { partition.disk.record_read_failure() } else { partition.disk.clear_read_failure() }
        }
        if has_failed {
            self.report(key, Change::MayBeDamaged);
        }

        // The log may have been truncated or deleted during the read.
        let Some(partition) = self.table.get(&key).filter(|it| check_can_serve(it, params).is_ok()) else {
            let code = if self.is_open(&key) { ErrorCode::NotLeaderOrFollower } else { self.not_open_error() };
            return self.fail_fetch(reply_to, code);
        };

        // Local retention may have deleted the segment during the read, along with its aborted transactions. The
        // records are still in the log, so the result is empty, and the next fetch finds them in remote storage.
        let from = partition.skip_tier_gap(Offset(params.offset));
        let is_in_tiered_log =
            partition.tiered().is_some() && partition.offsets.is_in_range(from) && !params.is_for_repair();
        match read {
            Err(ReadFault::OffsetOutOfRange) if is_in_tiered_log => {
                result.mark_moved_to_remote_tier(params);
                result.is_urgent |= partition.offsets.is_remote(from);
            }
            Ok(_) if params.read_committed && is_in_tiered_log && partition.offsets.is_remote(from) => {
                result.mark_moved_to_remote_tier(params);
                result.is_urgent = true;
            }
            // The log start offset has passed these records, so their aborted transactions are no longer known.
            Ok(_) if params.read_committed && Offset(params.offset) < partition.offsets.log_start() => {
                result = FetchResult::failed(ErrorCode::OffsetOutOfRange);
            }
            Ok(chunks) => {
                result.chunks = chunks;
                // The quota is charged only now, because a read ends with its segment and may return far less than its limit.
                if params.is_throttled() {
                    self.leader_throttle.charge(result.size_bytes(), self.now_ms);
                }
                add_aborted_transactions(partition, params, &mut result);
            }
            // Clients retry this error, whereas CORRUPT_MESSAGE reaches the application.
            Err(_) if has_failed && partition.is_repairing() => {
                result = FetchResult::failed(ErrorCode::KafkaStorageError)
            }
            Err(fault) => result = FetchResult::failed(disk::error_code(&fault)),
        }
        self.respond(reply_to, PartitionResponse::Fetch(result));
    }
}
