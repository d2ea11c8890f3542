//! Serves a follower's one-way acknowledgement (`protocol::internal::acknowledgement`).
//!
//! It arrives on the connection of the follower's fetches, overtakes those that are queued, and leaves their session and their
//! delay alone. It gets no response. A partition that cannot accept it is skipped, and the fetches report the error.
//!
//! Any other sender of the marker is disconnected. Kafka would serve its fetch, but the transport has not serialized it.

use crate::connections::sender::FetchSender;
use crate::connections::sessions::FetchPosition;
use crate::io::ShardId;
use crate::metadata::TopicImage;
use crate::partition::request::{DownloadWait, FetchParams, PartitionRequest};
use crate::request::{Disconnect, Request};
use crate::serve::host::Effect;
use crate::serve::pending_requests::InlineVec;
use crate::{Broker, Origin, PartitionKey, Storage};
use protocol::messages::FetchRequest;
use protocol::messages::fetch::FetchPartition;
use protocol::{ApiKey, ErrorCode};

/// Passes the durable offsets to the shards that own the partitions.
pub(super) fn handle<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    body: &FetchRequest<'_>,
) -> Result<(), Disconnect> {
    let sender = FetchSender::of(body, request.header.version);
    let is_authorized = matches!(sender, FetchSender::Replica { .. })
        && broker.settings.has_inter_broker_listener()
        && broker.access(request).as_inter_broker().cluster().is_ok();
    if !is_authorized {
        return Err(Disconnect::Denied(ApiKey::Fetch));
    }

    // The transport stops counting the request before the owning shards have handled it, so its limits do not bound their queues.
    let Origin { conn, seq, .. } = request.origin;
    if let Some(connection) = broker.connections.by_id.get_mut(&conn)
        && !connection.follower_wait.admit_acknowledgement()
    {
        return Err(Disconnect::cannot_respond("too many acknowledgements without a fetch".to_owned()));
    }
    broker.effects.push_back(Effect::NoReply { conn, seq });
    marks::reached!("leader: a follower acknowledged without a response");

    let mut parts = InlineVec::new();
    for listed in &body.topics {
        let Ok(topic) = broker.access(request).as_inter_broker().topic_by_id(listed.topic_id) else { continue };
        parts.reserve(listed.partitions.len());
        for partition in &listed.partitions {
            if let Ok((owner, key, params)) = route(broker, &sender, &topic, partition) {
                parts.push((owner, 0, key, PartitionRequest::Acknowledge(params)));
            }
        }
    }

    // A request that repeats a partition must not grow the message to its shard.
    parts.sort_unstable_by_key(|(_, _, key, _)| *key);
    parts.dedup_by_key(|(_, _, key, _)| *key);
    let request_id = broker.pending_requests.next_id();
    broker.send_to_shards(request_id, parts);
    Ok(())
}

/// Locates a partition, and describes its acknowledgement as a fetch for no records.
fn route<S: Storage>(
    broker: &Broker<S>,
    sender: &FetchSender,
    topic: &TopicImage,
    partition: &FetchPartition,
) -> Result<(ShardId, PartitionKey, FetchParams), ErrorCode> {
    let (owner, key) = broker.locate(topic, partition.partition)?;
    let params = FetchParams {
        offset: partition.fetch_offset,
        bytes_max: 0,
        shard_bytes_max: 0,
        current_leader_epoch: partition.current_leader_epoch,
        last_fetched_epoch: partition.last_fetched_epoch,
        bytes_min: 0,
        min_one_batch: false,
        read_committed: false,
        client: sender.client_for(&broker.image, topic, partition.partition, &FetchPosition::of(partition))?,
        download_wait: DownloadWait::Never,
    };
    Ok((owner, key, params))
}
