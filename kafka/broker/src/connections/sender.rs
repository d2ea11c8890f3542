//! Classifies the sender of a Fetch request: a consumer, a follower, or an observer in another region.

use crate::connections::sessions::FetchPosition;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::list_offsets::DEBUGGING_REPLICA;
use crate::partition::request::{FetchClient, ReplicaFetch};
use crate::replication::repair::REPAIRING_REPLICA;
use protocol::ErrorCode;
use protocol::messages::FetchRequest;

/// From this version on, a consumer can fetch from a follower (KIP-392).
const FETCH_FROM_FOLLOWER_SINCE: i16 = 11;
/// From this version on, a follower sends its broker epoch (KIP-903).
pub(crate) const REPLICA_STATE_SINCE: i16 = 15;

/// A longer rack id is ignored, because a fetch session keeps it in memory. Kafka's strings have the same limit.
const RACK_BYTES_MAX: usize = i16::MAX as usize;

/// The replica id of an observer, which is a partition leader in a follower region. It reads up to the high watermark, is never in the
/// ISR, and may pipeline its fetches.
pub(crate) const OBSERVER: i32 = -7_000;
/// The rack id by which an observer marks its fetches for low-traffic partitions (its quiet queue). Release 0.2 ignores
/// it.
pub(crate) const QUIET_RACK: &str = "quiet";

/// The sender of a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FetchSender {
    /// A consumer whose Fetch version does not allow fetching from followers.
    LeaderOnlyConsumer,
    Consumer {
        rack: Box<str>,
    },
    /// An observer's fetcher for busy partitions, a *bulk queue* (`replication::wan`).
    Observer,
    /// An observer's fetcher for partitions with little traffic, its *quiet queue*.
    QuietObserver,
    /// A follower, or a replica that fetches for a repair.
    Replica {
        id: i32,
        broker_epoch: i64,
    },
}

impl FetchSender {
    pub(crate) fn of(body: &FetchRequest<'_>, version: i16) -> Self {
        match if version >= REPLICA_STATE_SINCE { body.replica_state.replica_id } else { body.replica_id } {
            id @ (0.. | REPAIRING_REPLICA) => {
                FetchSender::Replica { id, broker_epoch: body.replica_state.replica_epoch }
            }
            OBSERVER if &*body.rack_id == QUIET_RACK => FetchSender::QuietObserver,
            OBSERVER => FetchSender::Observer,
            id if id == DEBUGGING_REPLICA || version >= FETCH_FROM_FOLLOWER_SINCE => {
                let rack = if body.rack_id.len() <= RACK_BYTES_MAX { &*body.rack_id } else { "" };
                FetchSender::Consumer { rack: rack.into() }
            }
            _ => FetchSender::LeaderOnlyConsumer,
        }
    }

    /// Whether the sender is a broker: a follower or an observer.
    pub(crate) fn is_replica(&self) -> bool {
        matches!(self, FetchSender::Replica { .. } | FetchSender::Observer | FetchSender::QuietObserver)
    }

    /// Combines the sender with the metadata of one partition, for the shard that owns the partition.
    pub(crate) fn client_for(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        index: i32,
        position: &FetchPosition,
    ) -> Result<FetchClient, ErrorCode> {
        let state = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let this_broker = image.settings().node_id;
        match *self {
            // To the partition an observer is a consumer: it reads only committed records, and acknowledges nothing.
            FetchSender::LeaderOnlyConsumer | FetchSender::Observer | FetchSender::QuietObserver => {
                Ok(FetchClient::LeaderOnlyConsumer)
            }
            // A replica outside the ISR does not serve consumers, which would wait there for records that the leader has.
            FetchSender::Consumer { .. } if !state.isr.contains(&this_broker) => Ok(FetchClient::LeaderOnlyConsumer),
            FetchSender::Consumer { ref rack } => {
                let selects_by_rack =
                    image.settings().cluster().selects_by_rack || (!rack.is_empty() && image.is_relayed(topic));
                let is_preferred_replica = |id: &i32| {
                    selects_by_rack && image.rack(this_broker) != Some(rack) && image.rack(*id) == Some(rack)
                };
                Ok(FetchClient::Consumer { preferred_replica: state.isr.iter().copied().find(is_preferred_replica) })
            }
            // The broker epoch is stale: the follower has restarted since it sent this fetch.
            FetchSender::Replica { id, broker_epoch }
                if broker_epoch != -1 && broker_epoch < image.broker_epoch(id) =>
            {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            FetchSender::Replica { id, broker_epoch } => Ok(FetchClient::Follower(ReplicaFetch {
                may_join: image.is_usable(state, id) && [-1, image.broker_epoch(id)].contains(&broker_epoch),
                // A repair fetch gets a batch even over the replication quota, so counting it would only starve the
                // throttled followers.
                is_throttled: id != REPAIRING_REPLICA
                    && !state.isr.contains(&id)
                    && (topic.settings.leader_throttled_replicas.has(index, this_broker)
                        || image.is_throttled_by_balancer(state, id)),
                ..position.replica_fetch(id, broker_epoch)
            })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_rack_is_not_kept() {
        for (sent, kept) in [(RACK_BYTES_MAX, RACK_BYTES_MAX), (RACK_BYTES_MAX + 1, 0)] {
            let request = FetchRequest { replica_id: -1, rack_id: "r".repeat(sent).into(), ..Default::default() };
            assert!(matches!(FetchSender::of(&request, 12), FetchSender::Consumer { rack } if rack.len() == kept));
        }
    }
}
