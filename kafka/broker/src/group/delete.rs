//! DeleteGroups, OffsetDelete (KIP-496), and the removal of a deleted topic's offsets. A deletion writes tombstones.
//! Until they are durable, a deleted group is hidden but kept, so that it can be restored if the append fails.

use super::coordinator::GroupCoordinator;
use super::effects::{Continuation, GroupContext, Reply, append_error};
use super::ids::{GroupId, RequestTicket};
use super::offsets::TopicPartition;
use super::records;
use super::share::state::ShareGroup;
use super::state::{Group, GroupKind};
use super::timers::Timer;
use crate::Now;
use crate::coordinator::LoadState;
use protocol::ErrorCode;
use std::sync::Arc;

/// Partitions of one topic whose offsets are to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetDeleteTopic {
    /// The topic name.
    pub(crate) name: Arc<str>,
    /// The partitions, each with an error if the caller has already refused it.
    pub(crate) partitions: Vec<(i32, ErrorCode)>,
}

/// An OffsetDelete response: a top-level error, or the result of each partition in the order of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetDeleteReply {
    /// For the whole request.
    pub(crate) error: ErrorCode,
    /// By topic; empty with an error.
    pub(crate) topics: Vec<OffsetDeleteTopic>,
}

impl OffsetDeleteReply {
    fn error(error: ErrorCode) -> Self {
        Self { error, topics: Vec::new() }
    }
}

impl GroupCoordinator {
    /// Handles DeleteGroups for one group. The response waits until the tombstones are durable.
    pub(crate) fn delete_group(&mut self, now: Now, to: RequestTicket, id: &GroupId) {
        self.cx.now = now;
        let outcome = self.check_active(id).and_then(|()| match self.groups.get(id) {
            None => Err(ErrorCode::GroupIdNotFound),
            Some(group) if !group.is_empty() => Err(ErrorCode::NonEmptyGroup),
            Some(_) => Ok(()),
        });
        match outcome {
            Ok(()) if self.modern_mut::<ShareGroup>(id).is_some() => self.delete_share_group(to, id),
            Ok(()) => self.write_group_tombstones(id, Some(to)),
            Err(error) => self.cx.reply(to, Reply::Deleted(error)),
        }
    }

    /// Writes the tombstones of an Empty group and of all its offsets, including those that are still being written.
    pub(crate) fn write_group_tombstones(&mut self, id: &GroupId, ticket: Option<RequestTicket>) {
        let Some(mut group) = self.groups.remove(id) else { return };
        assert!(group.is_empty(), "only an Empty group is deleted");
        let offsets = group.offsets.keys();
        let mut tombstones: Vec<_> = offsets.iter().map(|at| records::offset_tombstone(id, at)).collect();
        match &mut group.kind {
            GroupKind::Modern(state) => tombstones.extend(state.all_tombstones(id)),
            GroupKind::OffsetsOnly | GroupKind::Classic(_) => tombstones.push(records::group_tombstone(id)),
        }
        for member in group.classic().iter().flat_map(|classic| classic.pending_members.keys()) {
            self.cx.timers.cancel(Timer::Session(id.clone(), member.clone()));
        }

        // The group's own tombstones come after those of its offsets, and only the last batch completes the deletion.
        let mut batches = records::batches(tombstones, self.cx.settings.batch_bytes_max);
        let Some(last) = batches.pop() else { unreachable!("a group has a tombstone of its own") };
        let mut offsets = offsets.into_iter();
        for batch in batches {
            let removed = offsets.by_ref().take(batch.len()).collect();
            self.cx.append(
                group.partition,
                batch,
                group.append_callback(Continuation::DeleteOffsets { removed, ticket: None }),
            );
        }
        let then = Continuation::DeleteGroup { removed: offsets.collect(), ticket };
        self.cx.append(group.partition, last, group.append_callback(then));
        let previous = self.deleting.insert(group.incarnation, group);
        assert!(previous.is_none(), "an incarnation has one deletion in flight");
    }

    /// Completes a group's deletion with the result of its last batch. If that batch failed, the group is restored, or
    /// merged into a group that has since been created with the same id. Offsets whose tombstones failed in an earlier
    /// batch are restored in the same way.
    pub(crate) fn on_group_deleted(
        &mut self,
        group: Option<Group>,
        removed: &[TopicPartition],
        ticket: Option<RequestTicket>,
        mut result: Result<(), ErrorCode>,
    ) {
        let group = group.map(|mut group| {
            group.apply_offset_tombstones(removed, result);
            if result.is_ok() && !group.offsets.is_empty() {
                result = Err(ErrorCode::CoordinatorNotAvailable);
                group.kind = GroupKind::OffsetsOnly;
            }
            group
        });
        if let Some(ticket) = ticket {
            let error = result.err().map_or(ErrorCode::None, |e| append_error(e, ErrorCode::UnknownServerError));
            self.cx.reply(ticket, Reply::Deleted(error));
        }
        let (Err(error), Some(group)) = (result, group) else { return };
        tracing::warn!(group = %group.id, ?error, "a deletion was not stored");

        // The partition may have been unloaded by now, or be loading the group from the log again.
        if self.partitions.get(&group.partition) != Some(&LoadState::Active) {
            return;
        }
        match self.groups.get_mut(&group.id) {
            Some(successor) => successor.offsets.absorb(group.offsets),
            None => _ = self.groups.insert(group.id.clone(), group),
        }
    }

    /// Handles OffsetDelete. The response waits until any tombstones are durable.
    pub(crate) fn delete_offsets(&mut self, now: Now, to: RequestTicket, id: &GroupId, topics: Vec<OffsetDeleteTopic>) {
        self.cx.now = now;
        let checked = self.check_group_id_and_active(id);
        let group = self.groups.get(id).ok_or(ErrorCode::GroupIdNotFound);
        let group = checked.and(group).and_then(Group::check_offset_delete);
        let group = match group {
            Ok(group) => group,
            Err(error) => return self.cx.reply(to, Reply::OffsetsDeleted(OffsetDeleteReply::error(error))),
        };
        let (reply, removed) = group.split_offset_delete(topics);
        if removed.is_empty() {
            return self.cx.reply(to, Reply::OffsetsDeleted(reply));
        }
        let tombstones = removed.iter().map(|at| records::offset_tombstone(id, at)).collect();
        let then = Continuation::DeleteOffsets { removed, ticket: Some((to, reply)) };
        self.cx.append(group.partition, tombstones, group.append_callback(then));
    }

    /// Removes a deleted topic's offsets from all groups. Otherwise a new topic with the same name would be consumed
    /// from the middle.
    pub(crate) fn on_topic_deleted(&mut self, now: Now, topic: &str) {
        self.cx.now = now;
        for (&partition, load) in &self.partitions {
            if *load == LoadState::Loading {
                self.topics_deleted_during_load.entry(partition).or_default().insert(topic.into());
            }
        }
        for group in self.groups.values_mut() {
            if self.partitions.get(&group.partition) == Some(&LoadState::Active) {
                group.drop_topic(&mut self.cx, topic);
            }
        }
    }

    /// Removes the offsets of topics that were deleted while the partition was loading.
    pub(super) fn drop_topics_deleted_during_load(&mut self, partition: i32) {
        let deleted = self.topics_deleted_during_load.remove(&partition).unwrap_or_default();
        for group in self.groups.values_mut().filter(|group| group.partition == partition) {
            for topic in &deleted {
                group.drop_topic(&mut self.cx, topic);
            }
        }
    }

    /// Responds to an OffsetDelete, if there is one, with the result of its append.
    pub(crate) fn on_offsets_deleted(
        &mut self,
        ticket: Option<(RequestTicket, OffsetDeleteReply)>,
        result: Result<(), ErrorCode>,
    ) {
        let Some((ticket, mut reply)) = ticket else { return };
        if let Err(error) = result {
            reply = OffsetDeleteReply::error(append_error(error, ErrorCode::UnknownServerError));
        }
        self.cx.reply(ticket, Reply::OffsetsDeleted(reply));
    }
}

impl Group {
    /// A group with members allows OffsetDelete only if the coordinator can tell which topics they subscribe to.
    fn check_offset_delete(&self) -> Result<&Self, ErrorCode> {
        match &self.kind {
            GroupKind::Classic(classic) if !classic.is_empty() && !classic.has_consumer_protocol_type() => {
                Err(ErrorCode::NonEmptyGroup)
            }
            GroupKind::Modern(_) if !self.commits_offsets() => Err(ErrorCode::GroupIdNotFound),
            GroupKind::OffsetsOnly | GroupKind::Classic(_) | GroupKind::Modern(_) => Ok(self),
        }
    }

    fn split_offset_delete(&self, mut topics: Vec<OffsetDeleteTopic>) -> (OffsetDeleteReply, Vec<TopicPartition>) {
        let mut removed = Vec::new();
        for topic in &mut topics {
            let is_subscribed = self.is_subscribed_to(&topic.name);
            for (partition, error) in topic.partitions.iter_mut().filter(|(_, e)| *e == ErrorCode::None) {
                if is_subscribed {
                    *error = ErrorCode::GroupSubscribedToTopic;
                } else if self.offsets.holds(&topic.name, *partition) {
                    removed.push(TopicPartition { topic: topic.name.clone(), partition: *partition });
                }
            }
        }
        // Remove duplicates. Each tombstone repeats the group id, so a request that repeats a partition could otherwise
        // produce a huge batch.
        removed.sort_unstable();
        removed.dedup();
        (OffsetDeleteReply { error: ErrorCode::None, topics }, removed)
    }

    /// Removes a deleted topic's offsets from memory at once, without waiting for their tombstones, which cannot be
    /// written while `__consumer_offsets` is under min ISR.
    fn drop_topic(&mut self, cx: &mut GroupContext, topic: &str) {
        self.forget_share_topic(cx, topic);
        let removed = self.offsets.keys_of(topic);
        self.apply_offset_tombstones(&removed, Ok(()));
        self.write_offset_tombstones(cx, removed);
    }

    /// Writes the tombstones of offsets in as many batches as necessary. No request waits for them.
    pub(crate) fn write_offset_tombstones(&self, cx: &mut GroupContext, removed: Vec<TopicPartition>) {
        let tombstones = removed.iter().map(|at| records::offset_tombstone(&self.id, at)).collect();
        let mut removed = removed.into_iter();
        for batch in records::batches(tombstones, cx.settings.batch_bytes_max) {
            let removed = removed.by_ref().take(batch.len()).collect();
            cx.append(
                self.partition,
                batch,
                self.append_callback(Continuation::DeleteOffsets { removed, ticket: None }),
            );
        }
    }

    /// Removes offsets from memory if their tombstones are durable.
    pub(crate) fn apply_offset_tombstones(&mut self, removed: &[TopicPartition], result: Result<(), ErrorCode>) {
        if result.is_ok() {
            removed.iter().for_each(|at| self.offsets.delete(at));
        }
    }
}
