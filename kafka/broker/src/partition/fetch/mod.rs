//! Serving fetches from one shard's partitions: what can be read now, reads from disk, and watches for what comes later.

pub(super) mod disk;
pub(crate) mod idle;
pub(crate) mod share;

use crate::io::{Offset, ReadFault, ShardId};
use crate::metadata::region::generation_of;
use crate::partition::fetch::disk::DiskWait;
use crate::partition::replica::{Health, Partition, Role};
use crate::partition::request::{FetchClient, FetchParams, FetchResult, PartitionResponse, ReplyTo, SentOffsets};
use crate::partition::{PartitionKey, Partitions};
use crate::replication::repair::REPAIRING_REPLICA;
use crate::store::{Chunk, LogId, ReadRange, Storage, StoreRead};
use protocol::ErrorCode;
use protocol::batch::iter_batches;

/// What the parts of one message may still take of the answer.
#[derive(Clone, Copy, Debug, Default)]
struct Budget {
    left: usize,
    /// Bytes found, and bytes asked of the disk, so far.
    found: usize,
    failed: bool,
    /// An earlier part reads from disk, and holds that memory until the fetch is complete.
    reads_disk: bool,
}

/// What reading a partition came to.
enum Found<C> {
    Now(FetchResult<C>),
    /// Batches up to the high watermark, from disk.
    Disk(LogId, ReadRange, FetchResult<C>),
}

impl<S: Storage> Partitions<S> {
    /// Reads the parts of one fetch that are at this shard, in order, within one budget. If they come to fewer bytes than the
    /// fetch wants, they are watched.
    pub(in crate::partition) fn fetch(&mut self, parts: &[(ReplyTo, PartitionKey, FetchParams)]) {
        let Some((_, _, first)) = parts.first() else { return };
        let mut budget = Budget { left: first.shard_bytes_max, ..Budget::default() };
        for (ticket, key, ask) in parts {
            if let FetchClient::Follower(fetch) = ask.client
                && let Err(code) = self.replica_fetched(*key, ask, fetch)
            {
                budget.failed = true;
                self.tell(*ticket, PartitionResponse::Fetch(FetchResult::failed(code)));
                continue;
            }
            self.read_part(*ticket, *key, ask, &mut budget);
        }
        if budget.found < first.bytes_min && !budget.failed {
            for (ticket, key, ask) in parts {
                self.watch(*ticket, *key, *ask);
            }
        }
    }

    /// Reads one part and tells it, unless it has to come from the disk.
    fn read_part(&mut self, ticket: ReplyTo, key: PartitionKey, ask: &FetchParams, budget: &mut Budget) {
        let is_throttled = matches!(ask.client, FetchClient::Follower(fetch) if fetch.is_throttled);
        let is_held_back = is_throttled && self.leader_throttle.throttled_until_ms() > self.now_ms;
        let ask = &FetchParams { bytes_max: if is_held_back { 0 } else { ask.bytes_max }, ..*ask };
        let found = match self.by_key.get(&key) {
            Some(partition) if is_for_repair(ask) => find_for_repair(&mut self.store, partition, ask),
            Some(partition) => find(&mut self.store, partition, ask, budget),
            None => Err(self.absent()),
        };
        match found {
            Ok(Found::Now(fetched)) => {
                let bytes = fetched.size_bytes();
                if is_throttled {
                    self.leader_throttle.charge(bytes, self.now_ms);
                }
                budget.found += bytes;
                budget.left = budget.left.saturating_sub(bytes);
                budget.failed |= fetched.diverging_epoch.is_some() || fetched.code != ErrorCode::None;
                self.tell(ticket, PartitionResponse::Fetch(fetched));
            }
            Ok(Found::Disk(log, range, fetched)) => {
                let is_optional = budget.reads_disk;
                // What the disk refused last time it will probably refuse again; it must not take the others' place.
                if !self.by_key.get(&key).is_some_and(|partition| partition.refused_by_disk) {
                    budget.reads_disk = true;
                    budget.found += range.max_bytes.max(1);
                    budget.left = budget.left.saturating_sub(range.max_bytes);
                }
                self.read_disk(log, range, DiskWait::Fetch { ticket, key, ask: *ask, fetched, is_optional });
            }
            Err(code) => {
                budget.failed = true;
                self.tell(ticket, PartitionResponse::Fetch(FetchResult::failed(code)));
            }
        }
    }

    /// Reads at once; `None` if the records are not in memory.
    pub(crate) fn read_from_memory(&mut self, key: PartitionKey, ask: &FetchParams) -> Option<FetchResult<S::Chunk>> {
        let budget = Budget { left: ask.shard_bytes_max, ..Budget::default() };
        match self.by_key.get(&key).ok_or(self.absent()).and_then(|it| find(&mut self.store, it, ask, &budget)) {
            Ok(Found::Now(fetched)) => Some(fetched),
            Ok(Found::Disk(..)) => None,
            Err(code) => Some(FetchResult::failed(code)),
        }
    }

    /// The disk answered a fetch.
    pub(in crate::partition) fn fetched_from_disk(
        &mut self,
        ticket: ReplyTo,
        key: PartitionKey,
        ask: &FetchParams,
        mut fetched: FetchResult<S::Chunk>,
        result: Result<Vec<S::Chunk>, ReadFault>,
    ) {
        let failed = matches!(result, Err(ReadFault::Io(_) | ReadFault::Corrupt(_)));
        // A read that was given up for lack of memory says nothing about the disk.
        if !result.as_ref().is_ok_and(Vec::is_empty)
            && let Some(partition) = self.by_key.get_mut(&key)
        {
            partition.refused_by_disk = failed;
        }
        if failed {
            self.note_damage(key);
        }

        // The log may have been truncated or deleted while it was read.
        let Some(partition) = self.by_key.get(&key).filter(|it| check_fetcher(it, ask).is_ok()) else {
            let code = if self.is_open(&key) { ErrorCode::NotLeaderOrFollower } else { self.absent() };
            return self.tell(ticket, PartitionResponse::Fetch(FetchResult::failed(code)));
        };
        match result {
            // What was aborted below the start is forgotten.
            Ok(_) if ask.read_committed && ask.offset < partition.offsets.start => {
                fetched = FetchResult::failed(ErrorCode::OffsetOutOfRange);
            }
            Ok(pieces) => {
                fetched.chunks = pieces;
                // A read ends with its segment, so it may bring far less than was asked for.
                if matches!(ask.client, FetchClient::Follower(fetch) if fetch.is_throttled) {
                    self.leader_throttle.charge(fetched.size_bytes(), self.now_ms);
                }
                tell_aborted(partition, ask, &mut fetched);
            }
            // Clients retry this error, whereas CORRUPT_MESSAGE reaches the application.
            Err(_) if failed && partition.is_repairing() => {
                fetched = FetchResult::failed(ErrorCode::KafkaStorageError);
            }
            Err(fault) => fetched = FetchResult::failed(fault_code(&fault)),
        }
        self.tell(ticket, PartitionResponse::Fetch(fetched));
    }

    pub(in crate::partition) fn watch(&mut self, ticket: ReplyTo, key: PartitionKey, ask: FetchParams) {
        if let Some(watches) = self.by_key.watches_mut(&key) {
            watches.insert(ticket, ask);
            self.watching.entry((ticket.shard, ticket.request_id)).or_default().push((ticket, key));
        }
    }

    /// Ends the watches of one fetch.
    pub(crate) fn cancel_delayed_fetch(&mut self, shard: ShardId, gather: u64) {
        for (ticket, key) in self.watching.remove(&(shard, gather)).unwrap_or_default() {
            if let Some(watches) = self.by_key.watches_mut(&key) {
                watches.remove(&ticket);
            }
        }
    }

    /// There may be more to read than before: reads again for every fetch that waits at this partition.
    pub(in crate::partition) fn wake(&mut self, key: PartitionKey) {
        if let Some(partition) = self.by_key.get(&key) {
            self.woken.extend(partition.watches.keys().map(|ticket| (*ticket, key)));
        }
    }

    /// Reads again for a fetch, if it still waits.
    pub(in crate::partition) fn read_again(&mut self, ticket: ReplyTo, key: PartitionKey) {
        let Some(ask) = self.by_key.get(&key).and_then(|partition| partition.watches.get(&ticket)).copied() else {
            return;
        };
        let mut budget = Budget { left: ask.shard_bytes_max, ..Budget::default() };
        self.read_part(ticket, key, &ask, &mut budget);
    }
}

/// The offsets that a fetch would return now, if it would return nothing else.
pub(in crate::partition) fn peek<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    ask: &FetchParams,
) -> Option<SentOffsets> {
    if ask.offset < read_limit(partition, ask) || is_for_repair(ask) {
        return None;
    }
    match find(store, partition, ask, &Budget::default()) {
        Ok(Found::Now(fetched)) if !fetched.ends_wait() => Some(SentOffsets::of(&fetched)),
        _ => None,
    }
}

/// Exclusive end of the records that a fetch may get.
fn read_limit<C>(partition: &Partition<C>, ask: &FetchParams) -> i64 {
    if matches!(ask.client, FetchClient::Follower(_)) || marks::planted!("leader: serve what is not committed") {
        partition.offsets.end
    } else {
        partition.readable_end(ask.read_committed)
    }
}

fn find<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    ask: &FetchParams,
    budget: &Budget,
) -> Result<Found<S::Chunk>, ErrorCode> {
    check_fetcher(partition, ask)?;
    let offsets = partition.offsets;
    let is_replica = matches!(ask.client, FetchClient::Follower(_));
    let fetched = FetchResult {
        code: ErrorCode::None,
        high_watermark: if marks::planted!("broker: publish the watermark early") {
            offsets.end
        } else {
            partition.high_watermark
        },
        last_stable_offset: partition.last_stable_offset(),
        log_start: if is_replica { partition.intended_start() } else { partition.visible_start() },
        diverging_epoch: diverging(store, partition, ask),
        aborted: Vec::new(),
        may_need_recompression: ask.offset < partition.inherited_end && !is_replica,
        // Followers have no other use for this field.
        preferred_replica: partition.salvage_epoch.filter(|_| is_replica),
        is_urgent: matches!(ask.client, FetchClient::Follower(fetch) if fetch.high_watermark < partition.high_watermark),
        chunks: Vec::new(),
    };
    if fetched.diverging_epoch.is_some() && ask.offset >= offsets.start {
        return Ok(Found::Now(fetched));
    }
    if (partition.intended_start()..offsets.start).contains(&ask.offset) {
        if partition.awaits_start() {
            return Err(ErrorCode::KafkaStorageError);
        } else if is_replica {
            return Ok(out_of_range(partition.intended_start()));
        }
    }
    if ask.offset < offsets.start || ask.offset > offsets.end {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    if let (FetchClient::Consumer { preferred_replica: Some(id) }, Role::Leader(leader)) = (ask.client, &partition.role)
        && leader.follower_has_offset(id, Offset(ask.offset))
    {
        return Ok(Found::Now(FetchResult { preferred_replica: Some(id), is_urgent: true, ..fetched }));
    }
    let range = ReadRange {
        from: ask.offset,
        upto: read_limit(partition, ask),
        max_bytes: ask.bytes_max.min(budget.left),
        // A follower that wants no bytes only acknowledges.
        at_least_one: (budget.found == 0 || ask.min_one_batch) && !(is_replica && ask.bytes_max == 0),
    };
    if range.from >= range.upto || (range.max_bytes == 0 && !range.at_least_one) {
        return Ok(Found::Now(fetched));
    }
    read(store, partition, ask, range, fetched)
}

/// Serves whatever is durable here. The repairing replica decides whether it fits its own log, so the response also has the
/// highest epoch up to the requested one as its diverging epoch, and the log end offset as its last stable offset.
/// OFFSET_OUT_OF_RANGE has the first offset that was never compacted as its high watermark.
fn find_for_repair<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    ask: &FetchParams,
) -> Result<Found<S::Chunk>, ErrorCode> {
    check_fetcher(partition, ask)?;
    let offsets = partition.offsets;
    let may_get_it = ask.offset < offsets.end || (partition.health == Health::Fenced && partition.awaits_repair());
    // Only a source check names a leader epoch. It must not take missing segments for deleted records.
    let awaits_it = ask.current_leader_epoch >= 0 && ask.offset < offsets.start && partition.awaits_start();
    if (ask.offset >= offsets.durable && may_get_it) || awaits_it {
        return Err(ErrorCode::KafkaStorageError);
    } else if !(offsets.start..offsets.durable).contains(&ask.offset) {
        let first_dirty = store.first_dirty_offset(partition.log).max(partition.intended_start());
        let refusal = FetchResult::failed(ErrorCode::OffsetOutOfRange);
        return Ok(Found::Now(FetchResult { log_start: offsets.start, high_watermark: first_dirty, ..refusal }));
    }

    let diverging = store.end_offset_for_epoch(partition.log, ask.last_fetched_epoch);
    let fetched = FetchResult {
        last_stable_offset: offsets.end,
        log_start: offsets.start,
        diverging_epoch: diverging,
        preferred_replica: partition.salvage_epoch,
        ..FetchResult::failed(ErrorCode::None)
    };
    let range = ReadRange {
        from: ask.offset,
        upto: offsets.durable,
        max_bytes: ask.bytes_max.min(ask.shard_bytes_max),
        at_least_one: true,
    };
    read(store, partition, ask, range, fetched)
}

fn is_for_repair(ask: &FetchParams) -> bool {
    matches!(ask.client, FetchClient::Follower(fetch) if fetch.id == REPAIRING_REPLICA)
}

/// Unlike Kafka's response, this one has a log start offset.
fn out_of_range<C: Chunk>(log_start: i64) -> Found<C> {
    Found::Now(FetchResult { log_start, ..FetchResult::failed(ErrorCode::OffsetOutOfRange) })
}

fn read<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    ask: &FetchParams,
    range: ReadRange,
    mut fetched: FetchResult<S::Chunk>,
) -> Result<Found<S::Chunk>, ErrorCode> {
    match store.read(partition.log, range) {
        StoreRead::Bytes(pieces) => {
            fetched.chunks = pieces;
            tell_aborted(partition, ask, &mut fetched);
        }
        StoreRead::End => {}
        StoreRead::Disk => return Ok(Found::Disk(partition.log, range, fetched)),
        StoreRead::OutOfRange => return Err(ErrorCode::OffsetOutOfRange),
    }
    Ok(Found::Now(fetched))
}

/// Adds for a reader of committed records whose records were aborted.
fn tell_aborted<C: Chunk>(partition: &Partition<C>, ask: &FetchParams, fetched: &mut FetchResult<C>) {
    let transactions = &partition.producers.transactions;
    if !ask.read_committed || !transactions.has_aborted_from(ask.offset) {
        return;
    }
    let last = fetched.chunks.last().and_then(|piece| iter_batches(piece).filter_map(Result::ok).last());
    let Some(upto) = last.map(|last| last.next_offset()) else { return };
    // Only a region that has been a follower can hold revocations.
    fetched.aborted = if generation_of(partition.leader_epoch) == 0 {
        transactions.touching(ask.offset, upto)
    } else {
        let batches = fetched.chunks.iter().flat_map(|piece| iter_batches(piece).filter_map(Result::ok));
        transactions.runs(&Vec::from_iter(batches.filter_map(|batch| protocol::batch::ProducerBatch::of(&batch))), upto)
    };
}

/// Where the epoch of the client's last record ended, if that is before what the client has.
pub(in crate::partition) fn diverging<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    ask: &FetchParams,
) -> Option<(i32, i64)> {
    if ask.last_fetched_epoch < 0 {
        return None;
    }
    let (epoch, end) = end_of_epoch(store, partition, ask.last_fetched_epoch);
    let end = if marks::planted!("leader: let every epoch end with the log") { partition.offsets.end } else { end };
    (epoch < ask.last_fetched_epoch || end < ask.offset).then_some((epoch, end))
}

/// The largest epoch of the log that is not above `epoch`, and its end. One that is older than all of the log ended at its start.
pub(in crate::partition) fn end_of_epoch<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    epoch: i32,
) -> (i32, i64) {
    store.end_offset_for_epoch(partition.log, epoch).unwrap_or((epoch, partition.offsets.start))
}

/// Whether this replica serves the fetch. Only the leader says that an offset is out of range, since a consumer gives it up then.
fn check_fetcher<C>(partition: &Partition<C>, ask: &FetchParams) -> Result<(), ErrorCode> {
    partition.check_epoch(ask.current_leader_epoch)?;
    let has_offset = partition.is_serving() && (partition.offsets.start..=partition.offsets.end).contains(&ask.offset);
    match ask.client {
        FetchClient::Consumer { .. } if has_offset => Ok(()),
        _ if is_for_repair(ask) && !partition.is_truncating => Ok(()),
        _ => partition.leader().map(drop),
    }
}

/// Kafka's code for a failed read.
pub(in crate::partition) fn fault_code(fault: &ReadFault) -> ErrorCode {
    match fault {
        ReadFault::Corrupt(_) => ErrorCode::CorruptMessage,
        ReadFault::Io(_) => ErrorCode::KafkaStorageError,
        ReadFault::Gone => ErrorCode::OffsetOutOfRange,
    }
}
