//! Describing a share group, and altering or deleting its offsets or the group itself.

use super::change::Cause;
use super::memory::check_room;
use super::state::{Assignment, MemberMetadata, ShareGroup, StateTopic};
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::Reply;
use crate::group::ids::{GroupId, MemberId, RequestTicket};
use crate::group::modern::{GroupError, ModernGroup, check_id_lengths};
use crate::group::query::OffsetsTopic;
use crate::io::{Now, PartitionKey};
use protocol::btree::CollectBTree;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct DescribedShareGroup {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) assignment_epoch: i32,
    pub(crate) members: Vec<(MemberId, MemberMetadata, Assignment)>,
}

/// A topic in the response to AlterShareGroupOffsets, which has errors by partition, or DeleteShareGroupOffsets, which
/// has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicResult {
    pub(crate) name: Arc<str>,
    /// Zero if the topic is unknown or the client is not authorized.
    pub(crate) id: Uuid,
    pub(crate) error: Option<GroupError>,
    pub(crate) partitions: Vec<(i32, Option<ErrorCode>)>,
}

impl GroupCoordinator {
    /// `None` unless it is a share group.
    pub(crate) fn describe_share(&self, id: &GroupId) -> Result<Option<DescribedShareGroup>, ErrorCode> {
        self.check_group_id_and_active(id)?;
        Ok(self.groups.get(id).and_then(|group| group.kind.of::<ShareGroup>()).map(|state| DescribedShareGroup {
            state: state.state_name(),
            epoch: state.epoch,
            assignment_epoch: state.assignment_epoch,
            members: state
                .members
                .iter()
                .map(|(id, it)| (id.clone(), it.metadata.clone(), it.current.clone()))
                .collect(),
        }))
    }

    /// Empty unless it is a share group.
    pub(crate) fn initialized_share_partitions(&self, id: &GroupId) -> Result<Vec<OffsetsTopic>, ErrorCode> {
        self.check_active(id)?;
        let listed = |(id, topic): (&Uuid, &StateTopic)| {
            let name = Arc::clone(&self.cx.image.topic_by_id(*id)?.name);
            Some(OffsetsTopic { name, id: id.0, partitions: topic.initialized.iter().copied().collect() })
        };
        let state = self.groups.get(id).and_then(|group| group.kind.of::<ShareGroup>());
        Ok(state
            .into_iter()
            .flat_map(|state| &state.topics)
            .filter_map(listed)
            .filter(|it| !it.partitions.is_empty())
            .collect())
    }

    /// Sets the start offsets of distinct, existing partitions, and creates the group if necessary.
    pub(crate) fn alter_share_offsets(
        &mut self,
        now: Now,
        to: RequestTicket,
        id: &GroupId,
        starts: Vec<(PartitionKey, i64)>,
        topics: Vec<TopicResult>,
    ) {
        self.cx.now = now;
        let has_room = |state| check_room(&self.cx, id, state, starts.iter().map(|(key, _)| *key));
        match self.find_idle_share_group(id).and_then(has_room) {
            Err(refused) => self.cx.reply(to, Reply::ShareOffsets(Err(refused))),
            Ok(()) if starts.is_empty() => self.cx.reply(to, Reply::ShareOffsets(Ok(topics))),
            Ok(()) => self.begin_reset(id, Cause::Offsets(to, topics), starts, 1),
        }
    }

    /// Deletes the state of those `topics` that have no error yet.
    pub(crate) fn delete_share_offsets(
        &mut self,
        now: Now,
        to: RequestTicket,
        id: &GroupId,
        mut topics: Vec<TopicResult>,
    ) {
        self.cx.now = now;
        let not_found = || GroupError::new(ErrorCode::GroupIdNotFound, format!("Group {id} not found."));
        let state = match self.find_idle_share_group(id).and_then(|state| state.ok_or_else(not_found)) {
            Ok(state) => state,
            Err(refused) => return self.cx.reply(to, Reply::ShareOffsets(Err(refused))),
        };

        for topic in topics.iter_mut().filter(|it| it.error.is_none() && !state.topics.contains_key(&it.id)) {
            topic.error =
                Some(GroupError::new(ErrorCode::UnknownTopicOrPartition, "There is no offset information to delete."));
        }
        let wanted = topics.iter().filter(|it| it.error.is_none()).map(|it| it.id).collect_set();
        self.begin_change(id, Cause::Offsets(to, topics), None, |state, step| {
            state.plan_deletion(step, &|id| wanted.contains(&id))
        });
    }

    /// Deletes the state of an existing share group, and then the group.
    pub(in crate::group) fn delete_share_group(&mut self, to: RequestTicket, id: &GroupId) {
        match self.find_idle_share_group(id) {
            Ok(_) => {
                self.begin_change(id, Cause::DeleteGroup(to), None, |state, step| state.plan_deletion(step, &|_| true))
            }
            Err(refused) => self.cx.reply(to, Reply::Deleted(refused.error)),
        }
    }

    /// Refuses a group that has members or a change in progress. Clients retry the latter.
    fn find_idle_share_group(&self, id: &GroupId) -> Result<Option<&ShareGroup>, GroupError> {
        check_id_lengths([id.as_str()])?;
        match self.find_share_group(id)? {
            Some(state) if !state.members.is_empty() => Err(ErrorCode::NonEmptyGroup.into()),
            Some(state) if state.change.is_some() => Err(ErrorCode::CoordinatorLoadInProgress.into()),
            state => Ok(state),
        }
    }
}
