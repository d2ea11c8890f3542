//! Who sends a Fetch, and what the metadata says of that for each partition.

use crate::connections::sessions::FetchPosition;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::list_offsets::DEBUGGING_REPLICA;
use crate::partition::request::{FetchClient, ReplicaFetch};
use crate::replication::repair::REPAIRING_REPLICA;
use protocol::ErrorCode;
use protocol::messages::FetchRequest;

/// From this version on a consumer can be served by a follower.
const FOLLOWERS_SINCE: i16 = 11;
/// From this version on a follower names its broker epoch.
pub(crate) const REPLICA_STATE_SINCE: i16 = 15;

/// A session keeps its consumer's rack, so a longer one is ignored. Kafka's strings have the same limit.
const RACK_BYTES_MAX: usize = i16::MAX as usize;

/// The replica id of a leader in a follower region. It gets what is committed, counts for nothing, and may have fetches in flight.
pub(crate) const OBSERVER: i32 = -7_000;
/// The rack id by which an observer marks the fetches of its quiet queue. Release 19c43844 ignores it.
pub(crate) const QUIET_RACK: &str = "quiet";

/// Who sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FetchSender {
    LeaderOnlyConsumer,
    Observer,
    QuietObserver,
    Consumer { rack: Box<str> },
    Replica { id: i32, broker_epoch: i64 },
}

impl FetchSender {
    pub(crate) fn of(body: &FetchRequest<'_>, version: i16) -> Self {
        match if version >= REPLICA_STATE_SINCE { body.replica_state.replica_id } else { body.replica_id } {
            id @ (0.. | REPAIRING_REPLICA) => {
                FetchSender::Replica { id, broker_epoch: body.replica_state.replica_epoch }
            }
            OBSERVER if &*body.rack_id == QUIET_RACK => FetchSender::QuietObserver,
            OBSERVER => FetchSender::Observer,
            id if id == DEBUGGING_REPLICA || version >= FOLLOWERS_SINCE => {
                let rack = if body.rack_id.len() <= RACK_BYTES_MAX { &*body.rack_id } else { "" };
                FetchSender::Consumer { rack: rack.into() }
            }
            _ => FetchSender::LeaderOnlyConsumer,
        }
    }

    /// Whether it is a follower, or an observer in another region.
    pub(crate) fn is_node(&self) -> bool {
        matches!(self, FetchSender::Replica { .. } | FetchSender::Observer | FetchSender::QuietObserver)
    }

    /// What it is to one partition.
    pub(crate) fn at(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        index: i32,
        want: &FetchPosition,
    ) -> Result<FetchClient, ErrorCode> {
        let state = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let me = image.settings().node_id;
        match *self {
            FetchSender::LeaderOnlyConsumer | FetchSender::Observer | FetchSender::QuietObserver => {
                Ok(FetchClient::LeaderOnlyConsumer)
            }
            // At a replica that has fallen behind it would wait for records that the leader has.
            FetchSender::Consumer { .. } if !state.isr.contains(&me) => Ok(FetchClient::LeaderOnlyConsumer),
            FetchSender::Consumer { ref rack } => {
                let selects = image.settings().cluster().selects_by_rack;
                let is_nearer = |id: &i32| selects && image.rack(me) != Some(rack) && image.rack(*id) == Some(rack);
                Ok(FetchClient::Consumer { preferred_replica: state.isr.iter().copied().find(is_nearer) })
            }
            FetchSender::Replica { id, broker_epoch }
                if broker_epoch != -1 && broker_epoch < image.broker_epoch(id) =>
            {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            FetchSender::Replica { id, broker_epoch } => Ok(FetchClient::Follower(ReplicaFetch {
                id,
                broker_epoch,
                partition_epoch: want.partition_epoch,
                flushed: want.flushed_offset,
                log_start: want.log_start_offset,
                high_watermark: want.high_watermark,
                may_join: image.is_usable(state, id) && [-1, image.broker_epoch(id)].contains(&broker_epoch),
                // A repair always gets a batch, so charging it would only starve the followers.
                is_throttled: id != REPAIRING_REPLICA
                    && !state.isr.contains(&id)
                    && (topic.settings.leader_throttled_replicas.has(index, me)
                        || image.is_throttled_by_job(state, id)),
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
