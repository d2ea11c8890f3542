//! Reads of the offsets that are only in the bucket: the counterpart of the read side of Kafka's `RemoteLogManager`.
//!
//! A fetch reads only from the [`cache`]. After a miss it waits for the download as for a disk read, but only for a limited time.
//! After that it is delayed as if the partition had no records, and the block wakes it.
//! This module connects the cache to fetches, to the quota and to the tiering service.
//!
//! A fetch that waits for a download can be empty below the high watermark. Tools therefore use
//! `Client::fetch_existing`.

mod block;
mod cache;
mod list_offsets;
mod slot;
#[cfg(test)]
mod tests;
mod unserved;

use super::{BucketLink, RemoteCall};
use crate::io::Offset;
use crate::partition::PartitionKey;
use crate::partition::fetch::error_log::{ERROR_INTERVAL_MS, ErrorLog};
use crate::partition::fetch::read::add_aborted_transactions;
use crate::partition::replicas::{Change, FollowUp, Replicas};
use crate::partition::request::{DownloadWait, FetchHint, FetchParams, FetchResult, ReplyTo};
use crate::quota::{Allowance, Kind};
use crate::store::{ReadRange, Storage};
use block::CachedBlock;
use cache::{BlockCache, CacheRead, Download, Schedule, into_runs};
use list_offsets::{Lookup, Lookups};
use protocol::ErrorCode;
use std::collections::BTreeMap;
use tiering::request::{Failure, Operation, Request, Response};

/// One shard's remote reads.
#[derive(Debug)]
pub(in crate::partition) struct RemoteReads<C> {
    cache: BlockCache<C>,
    /// The fetches that get no result before a download ends. Each reads again once its partition's slots change, which at
    /// the latest is when the wait ends. So none is ever cancelled.
    waiting: BTreeMap<PartitionKey, BTreeMap<ReplyTo, FetchParams>>,
    lookups: Lookups,
    corrupt_objects: ErrorLog,
    /// Other failures are not logged before this time, in monotonic milliseconds.
    next_warning_ms: u64,
}

/// A read in flight.
#[derive(Debug)]
pub(crate) struct ReadCall(Purpose);

#[derive(Debug)]
enum Purpose {
    /// Adjacent blocks, with the local log start offset at the time of the request.
    Download(Vec<Download>, Offset),
    Lookup(Box<Lookup>),
}

/// The result of [`TierReads::read`].
pub(in crate::partition) enum RemoteRead<C> {
    Done(FetchResult<C>),
    /// The rest of the remote tier is a gap. This fetch continues in the local log.
    Continue(FetchParams),
    /// The fetch should wait for a download, with [`TierReads::await_download`].
    Wait,
}

impl<C> RemoteReads<C> {
    pub(in crate::partition) fn new() -> Self {
        let (waiting, lookups, corrupt_objects) = Default::default();
        RemoteReads { cache: BlockCache::new(), waiting, lookups, corrupt_objects, next_warning_ms: 0 }
    }

    /// Whether this fetch waits for a download.
    #[inline]
    pub(in crate::partition) fn is_waiting(&self, key: PartitionKey, reply_to: ReplyTo) -> bool {
        self.waiting.get(&key).is_some_and(|fetches| fetches.contains_key(&reply_to))
    }

    /// When [`TierReads::drive`] is due, in monotonic milliseconds.
    pub(in crate::partition) fn next_deadline(&self) -> u64 {
        self.cache.next_deadline()
    }
}

/// The machine that serves one shard's clients from the remote tier.
pub(in crate::partition) struct TierReads<'a, S: Storage> {
    state: &'a mut RemoteReads<S::Chunk>,
    bucket: &'a mut BucketLink,
    replicas: Replicas<'a, S>,
}

impl<'a, S: Storage> TierReads<'a, S> {
    pub(in crate::partition) fn new(
        state: &'a mut RemoteReads<S::Chunk>,
        bucket: &'a mut BucketLink,
        replicas: Replicas<'a, S>,
    ) -> Self {
        TierReads { state, bucket, replicas }
    }

    /// Drops the blocks of a replica that was truncated or closed. Its offsets may come to hold other records.
    pub(in crate::partition) fn handle(&mut self, key: PartitionKey, change: Change<'_>) {
        if matches!(change, Change::Truncated | Change::Closed { remote_id: Some(_) }) {
            self.state.cache.remove_partition(key);
            self.retry_waiting_fetches(key);
        }
    }

    /// Adds the cached records of `range`, which begins in the remote tier, to `result`.
    #[cold]
    pub(in crate::partition) fn read(
        &mut self,
        key: PartitionKey,
        params: &FetchParams,
        range: ReadRange,
        mut result: FetchResult<S::Chunk>,
    ) -> RemoteRead<S::Chunk> {
        let partition = &self.replicas.table[&key];
        let Offset(local_start) = partition.client_visible_local_start();
        let remote_range = ReadRange { upto: range.upto.min(local_start), ..range };

        match self.state.cache.read(key, remote_range, self.replicas.now_ms) {
            CacheRead::Hit(chunks, aborted) => {
                // Waiting for `min_bytes` would not help, because appends add nothing to this result.
                result.is_urgent = !chunks.is_empty();
                // These batches may have been written by any release on any replica.
                result.may_need_recompression = true;
                result.chunks = chunks;
                if marks::injected_bug!("tiering: list the partition's aborted transactions for a remote read") {
                    add_aborted_transactions(partition, params, &mut result);
                } else if params.read_committed {
                    result.aborted = aborted;
                }
            }
            CacheRead::Gap if local_start < range.upto => {
                marks::reached!("tiering: a fetch crossed a gap into the local log");
                return RemoteRead::Continue(FetchParams { offset: local_start, last_fetched_epoch: -1, ..*params });
            }
            CacheRead::Gap => {}
            CacheRead::Miss if self.should_wait(key, range.from, params.download_wait) => return RemoteRead::Wait,
            CacheRead::Miss => result.hint = FetchHint::AwaitsRemoteRead,
            CacheRead::Failed if marks::injected_bug!("tiering: report a failed remote read as out of range") => {
                result = FetchResult::failed(ErrorCode::OffsetOutOfRange);
            }
            CacheRead::Failed => {
                marks::reached!("tiering: a fetch met a failed download");
                result = FetchResult::failed(ErrorCode::KafkaStorageError);
                result.hint = FetchHint::AwaitsRemoteRead;
            }
        }
        RemoteRead::Done(result)
    }

    /// Repeats the fetch when the download for which [`TierReads::read`] has returned [`RemoteRead::Wait`] is no longer awaited.
    pub(in crate::partition) fn await_download(&mut self, reply_to: ReplyTo, key: PartitionKey, params: FetchParams) {
        self.state.waiting.entry(key).or_default().insert(reply_to, params);
    }

    /// Starts the downloads that the cache has queued, and lets its blocks expire.
    pub(in crate::partition) fn drive(&mut self) {
        let now_ms = self.replicas.now_ms;
        if self.state.next_deadline() > now_ms {
            return;
        }

        let quota = self.download_quota();
        let admit = |size_bytes: usize| {
            let Some(quota) = &quota else { return true };
            let is_admitted = quota.throttle_ms(now_ms) == 0;
            if is_admitted {
                quota.charge(size_bytes as f64, now_ms);
            }
            is_admitted
        };
        let Schedule { downloads, forgotten } =
            self.state.cache.schedule(self.bucket.limits.cache_bytes, now_ms, admit);

        for run in into_runs(downloads) {
            let (key, offsets) = (run[0].key, Vec::from_iter(run.iter().map(|download| download.offset)));
            let local_start =
                self.replicas.table.get(&key).map_or(Offset(0), |partition| partition.client_visible_local_start());
            let operation = |min_sequence| match offsets.len() {
                1 => Operation::Read { offset: offsets[0], min_sequence },
                _ => Operation::ReadRun { offsets, min_sequence },
            };
            self.send_read(key, operation, Purpose::Download(run, local_start));
        }
        forgotten.into_iter().for_each(|key| self.wake_fetches(key));
    }

    /// Completes a read even if its replica is gone, because the read holds memory or a client waits for it.
    /// [`TierReads::send_lookups`] must follow.
    pub(in crate::partition) fn handle_result(&mut self, call: ReadCall, result: Result<Response, Failure>) {
        self.complete_remote_read(call.0, result);
    }

    fn should_wait(&mut self, key: PartitionKey, offset: i64, wait: DownloadWait) -> bool {
        let first_wait_ms = match wait {
            DownloadWait::Never => return false,
            DownloadWait::IfRepeated => 0,
            DownloadWait::Always => self.bucket.settings.fetch_wait_ms,
        };
        self.state.cache.wait_for(key, offset, first_wait_ms, self.replicas.now_ms)
    }

    fn wake_fetches(&mut self, key: PartitionKey) {
        self.retry_waiting_fetches(key);
        self.replicas.wake_delayed_fetches(key);
    }

    /// They read before anything is evicted, so a block of any cache reaches them.
    fn retry_waiting_fetches(&mut self, key: PartitionKey) {
        for (reply_to, params) in self.state.waiting.remove(&key).unwrap_or_default() {
            self.replicas.follow_up(FollowUp::Fetch { reply_to, key, params });
        }
    }

    fn complete_remote_read(&mut self, purpose: Purpose, result: Result<Response, Failure>) {
        match purpose {
            Purpose::Download(run, local_start) => self.handle_run(&run, local_start, result),
            Purpose::Lookup(lookup) => self.handle_lookup_result(*lookup, result),
        }
    }

    fn handle_run(&mut self, run: &[Download], local_start: Offset, result: Result<Response, Failure>) {
        let key = run[0].key;
        let blocks = match result.inspect_err(|failure| self.handle_read_failure(key, failure)) {
            Ok(Response::Block(block)) => vec![block],
            Ok(Response::Blocks(blocks)) => blocks,
            Ok(_) | Err(_) => Vec::new(),
        };

        let mut blocks = blocks.into_iter().map(|block| CachedBlock::<S::Chunk>::new(block, local_start.0));
        for download in run {
            self.handle_download(download, blocks.next());
        }
        self.wake_fetches(key);
    }

    fn handle_download(&mut self, download: &Download, block: Option<CachedBlock<S::Chunk>>) {
        // The quota was charged with an estimate.
        if let Some(quota) = self.download_quota() {
            let size_bytes = block.as_ref().map_or(0, CachedBlock::size_bytes);
            quota.charge(size_bytes as f64 - download.expected_bytes as f64, self.replicas.now_ms);
        }
        self.state.cache.handle_download(download, block, self.replicas.now_ms);
    }

    /// `operation` gets the sequence number of a manifest that covers this replica's remote tier.
    fn send_read(&mut self, key: PartitionKey, operation: impl FnOnce(u64) -> Operation, purpose: Purpose) {
        let remote = self.replicas.table.get(&key).and_then(|partition| partition.tiered());
        let request = remote.map(|remote| {
            let min_sequence = remote.summary().map_or(0, |summary| summary.sequence);
            Request::Partition(remote.id().clone(), operation(min_sequence))
        });

        let failure = match request {
            Some(request) if self.bucket.settings.has_bucket => {
                return self.bucket.send(request, RemoteCall::Read(ReadCall(purpose)), self.replicas.now_ms);
            }
            Some(_) => Failure::Refused("remote.log.storage.url is not set on this broker".to_owned()),
            None => Failure::NotCovered(0..0),
        };
        self.complete_remote_read(purpose, Err(failure));
    }

    /// `remote.log.manager.fetch.max.bytes.per.second`, whose meter all shards share.
    fn download_quota(&self) -> Option<Allowance> {
        let rate = Some(self.bucket.settings.fetch_bytes_per_s).filter(|rate| *rate < u64::MAX)?;
        Some(self.replicas.settings.security.meters.allowance(
            (Kind::RemoteFetch, None, None),
            rate as f64,
            self.replicas.now_ms,
        ))
    }

    fn handle_read_failure(&mut self, key: PartitionKey, failure: &Failure) {
        // Another leader may have deleted these records while this replica was away. Only the manifest can show that.
        if matches!(failure, Failure::NotCovered(_)) {
            self.replicas.follow_up(FollowUp::Report(key, Change::RemoteOffsetMissing));
        }
        self.log_read_failure(key, failure);
    }

    fn log_read_failure(&mut self, key: PartitionKey, failure: &Failure) {
        let Some(partition) = self.replicas.table.get(&key).filter(|partition| partition.tiered().is_some()) else {
            return;
        };
        let message = format!("{}-{}: cannot read from tiered storage: {failure}", partition.name, key.index);

        // An outage must not hide the key of a corrupt object, which blocks consumers until the operator acts.
        let reads = &mut self.state;
        if matches!(failure, Failure::Corrupt(_)) {
            if reads.corrupt_objects.admit(&message, self.replicas.now_ms) {
                tracing::error!("{message}. Restore the object, or skip its records with DeleteRecords");
            }
        } else if self.replicas.now_ms >= reads.next_warning_ms {
            reads.next_warning_ms = self.replicas.now_ms + ERROR_INTERVAL_MS;
            tracing::warn!("{message}");
        }
    }
}
