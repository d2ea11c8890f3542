//! Fetch versions 0 to 3, whose responses have message sets: magic 0 up to version 1, and magic 1 from version 2. The
//! connection's shard down-converts the batches. A zstd batch gives UNSUPPORTED_COMPRESSION_TYPE.
//!
//! Control batches have no legacy form. If a partition has returned nothing else, the client would fetch the same
//! offset forever, so the whole fetch is retried with that partition's offset moved past them.

use super::{DelayedFetch, split};
use crate::connections::sender::FetchSender;
use crate::io::Offset;
use crate::partition::legacy::convert::{DownConverted, down_convert};
use crate::partition::request::FetchResult;
use crate::serve::pending_requests::{PendingRequest, RequestKind};
use crate::{Broker, Storage};
use smallvec::SmallVec;

/// How often one fetch is retried. A partition that still has only control batches is then returned empty.
pub(super) const RETRIES_MAX: u8 = 16;

pub(super) enum Conversion<C> {
    /// The results, with message sets as their chunks.
    Done(Vec<FetchResult<C>>),
    /// The same fetch at later offsets.
    Retry(Box<DelayedFetch>),
}

/// Down-converts the selected `records` of each slot.
pub(super) fn down_convert_all<S: Storage>(
    broker: &mut Broker<S>,
    fetch: &DelayedFetch,
    results: &[&FetchResult<S::Chunk>],
    records: &[Vec<S::Chunk>],
) -> Conversion<S::Chunk> {
    let (store, settings) = (broker.partitions.store_mut(), &broker.settings);
    let (mut converted, mut fetch_partitions) = (Vec::with_capacity(results.len()), fetch.fetch_partitions.clone());
    let mut has_skipped = false;
    for (((_, position), result), chunks) in fetch_partitions.iter_mut().zip(results).zip(records) {
        match down_convert(store, settings, fetch.version, position.fetch_offset.0, position.bytes_max, result, chunks)
        {
            DownConverted::Done(result) => converted.push(result),
            DownConverted::SkipTo(offset) => {
                has_skipped = true;
                position.fetch_offset = Offset(offset);
                converted.push(FetchResult { chunks: Vec::new(), ..(*result).clone() });
            }
        }
    }
    if !has_skipped || fetch.retries_left == 0 {
        return Conversion::Done(converted);
    }

    Conversion::Retry(Box::new(DelayedFetch {
        sender: if fetch.is_replica { FetchSender::LeaderOnlyConsumer } else { fetch.sender.clone() },
        is_replica: false,
        fetch_partitions,
        absent_slots: Vec::new(),
        delaying_shards: SmallVec::new(),
        retries_left: fetch.retries_left - 1,
        _memory: None,
        ..*fetch
    }))
}

/// Starts `fetch` in place of `request`, with the same deadline.
pub(super) fn retry<S: Storage>(broker: &mut Broker<S>, request: &PendingRequest<S::Chunk>, mut fetch: DelayedFetch) {
    let Some(conn) = broker.connections.by_id.get(&request.origin.conn) else { return };
    let split = split::by_partition(broker, &conn.client, &mut fetch);
    broker.fan_out(request.origin, &request.header, request.deadline_ms, split, RequestKind::Fetch(fetch));
}
