//! What the region link and the backup borrow from their shard, and the requests and metadata changes that
//! need no state of their own.

use super::checkpoint::Committed;
use super::sample::{BY_NAME, list_ends};
use super::{CALL_MS, RegionCall};
use crate::PartitionKey;
use crate::cluster::context::Outbound;
use crate::cluster::links::{Call, Channel};
use crate::controller::Controller;
use crate::controller::plan::Plan;
use crate::io::{LeaderEpoch, Now};
use crate::metadata::region::{RegionRole, TROUBLE};
use crate::metadata::{CoordinatorType, MetadataImage};
use crate::replication::session::by_topic;
use protocol::messages::describe_producers::TopicRequest;
use protocol::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{DescribeProducersRequest, OffsetCommitRequest};
use raft::Address;
use std::collections::BTreeMap;

/// `P` is the caller's tag for a request, which is returned with the response.
pub(crate) struct Context<'a, P = RegionCall> {
    pub(crate) now: Now,
    pub(crate) image: &'a MetadataImage,
    pub(crate) links: &'a mut dyn Outbound<P>,
    /// On shard 0 of the active controller. The caller polls it afterwards for the changes that were staged.
    pub(crate) controller: Option<&'a mut Controller>,
}

impl<P> Context<'_, P> {
    pub(crate) fn call(&mut self, to: &Address, channel: Channel, call: Call, about: P) {
        self.links.call(to, channel, call, about, self.now.mono_ms + CALL_MS);
    }

    /// Stages a change, if this node is the active controller and the cluster's role still is `role`.
    pub(super) fn change_region(&mut self, role: RegionRole, change: impl FnOnce(&mut Plan)) {
        if let Some(controller) = self.controller.as_mut().filter(|it| it.uncommitted_image().region_role() == role) {
            let mut plan = controller.plan();
            change(&mut plan);
            controller.stage(plan);
        }
    }

    /// Logs a problem, and stores it in the metadata so that every broker can report it.
    pub(super) fn note_trouble(&mut self, text: Option<String>) {
        if self.image.region_value(TROUBLE) != text.as_deref() {
            self.change_region(self.image.region_role(), |plan| {
                plan.set_region(TROUBLE, text.as_deref());
                text.into_iter().for_each(|text| plan.warn(text));
            });
        }
    }

    /// Partitions with their leader epochs, by leader.
    pub(super) fn local_leaders(
        &self,
        is_wanted: &dyn Fn(PartitionKey) -> bool,
    ) -> BTreeMap<i32, Vec<(PartitionKey, LeaderEpoch)>> {
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for topic in self.image.topics().filter(|topic| !topic.internal) {
            let keys = (0..).map(|index| PartitionKey { topic: topic.id, index });
            for (key, state) in keys.zip(&topic.partitions).filter(|(key, _)| is_wanted(*key)) {
                by_leader.entry(state.leader).or_default().push((key, LeaderEpoch(state.leader_epoch)));
            }
        }
        by_leader
    }

    /// −1 if there is none.
    pub(super) fn group_coordinator(&self, group: &str) -> i32 {
        CoordinatorType::Groups.partition_for(self.image, group).map_or(-1, |state_partition| state_partition.leader)
    }

    pub(super) fn commit_call(&self, group: &str, offsets: BTreeMap<PartitionKey, Committed>) -> Call {
        let partitions = offsets.into_iter().map(|(key, committed)| {
            let partition = OffsetCommitRequestPartition {
                partition_index: key.index,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                committed_metadata: committed.metadata.map(Into::into),
                ..Default::default()
            };
            (key, partition)
        });
        let topics = by_topic(partitions, |id, partitions| OffsetCommitRequestTopic {
            name: self.image.topic_name(id).into(),
            partitions,
            ..Default::default()
        });
        let call = Call::of(OffsetCommitRequest { group_id: group.to_owned().into(), topics, ..Default::default() });
        Call { versions: BY_NAME, ..call }
    }

    pub(crate) fn producers_call(&self, partitions: &[(PartitionKey, LeaderEpoch)]) -> Call {
        let topics = by_topic(partitions.iter().map(|(key, _)| (*key, key.index)), |id, partition_indexes| {
            TopicRequest { name: self.image.topic_name(id).into(), partition_indexes }
        });
        Call::of(DescribeProducersRequest { topics })
    }

    pub(crate) fn list_call(&self, partitions: &[(PartitionKey, LeaderEpoch)], timestamp: i64) -> Call {
        let mut request = list_ends(partitions, &|id| self.image.topic_name(id));
        request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.timestamp = timestamp);
        Call::of(request)
    }
}
