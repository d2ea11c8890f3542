//! The parts of a Fetch response that concern zones: references in place of batches, and the count of what crosses.

use super::delayed::DelayedFetch;
use super::response::size_bytes;
use crate::connections::sender::FetchSender;
use crate::partition::request::FetchResult;
use crate::relay::references;
use crate::serve::pending_requests::PendingRequest;
use crate::{Broker, Chunk, Storage};
use protocol::Uuid;

/// Call it after the session has recorded where the records end.
pub(super) fn substitute_references<C: Chunk>(results: &[&FetchResult<C>], records: &mut [Vec<C>]) {
    for (result, chunks) in results.iter().zip(records).filter(|(result, _)| !result.relayed.is_empty()) {
        *chunks = references::substitute(chunks, &result.relayed);
    }
}

pub(super) fn count_traffic<S: Storage>(
    broker: &mut Broker<S>,
    request: &PendingRequest<S::Chunk>,
    fetch: &DelayedFetch,
    records: &[Vec<S::Chunk>],
) {
    let consumer = match &fetch.sender {
        FetchSender::Replica { id, .. } if broker.image.is_in_other_rack(*id) => None,
        FetchSender::Consumer { rack } if broker.settings.rack.as_deref() == Some(rack) => return,
        _ if fetch.is_replica || !broker.relay.is_active => return,
        _ => {
            let Some(conn) = broker.connections.by_id.get(&request.origin.conn) else { return };
            Some(conn.client.clone())
        }
    };

    let mut slots = records.iter();
    for topic in &request.topics {
        let bytes: usize = slots.by_ref().take(topic.partitions.len()).map(|chunks| size_bytes(chunks)).sum();
        if bytes == 0 {
            continue;
        }
        let id = if topic.id == Uuid::ZERO { broker.image.topic(&topic.name).map(|it| it.id) } else { Some(topic.id) };
        match (id, &consumer) {
            (Some(id), Some(client)) => broker.count_client_bytes(client, &request.header, id, bytes),
            (Some(id), None) => broker.relay.transfers.traffic.of(id).cross_zone_bytes += bytes as u64,
            (None, _) => {}
        }
    }
}
