//! Which members of a streams group may commit and fetch offsets.

use super::state::StreamsGroup;
use super::tasks::{Role, Task};
use crate::group::commit::{CommitRequest, CommitTopic};
use crate::group::ids::MemberId;
use crate::group::modern::{OffsetRules, check_commit_epoch};
use crate::metadata::MetadataImage;
use protocol::ErrorCode;

impl OffsetRules for StreamsGroup {
    fn check_commit(&self, request: &CommitRequest, _: &MetadataImage) -> Result<(), ErrorCode> {
        let current = &self.members.get(&request.member).ok_or(ErrorCode::UnknownMemberId)?.current;
        let active_since = |topic: &str, partition| current.active_since.get(&self.task_of(topic, partition)?).copied();
        check_commit_epoch(request, current.epoch, active_since)?;

        // Kafka accepts any partition from the current epoch. But a task is released as soon as a report lacks it, and
        // the client may send that report just before it starts the task. Its commits would then race with those of the
        // new owner.
        let has_moved = |topic: &CommitTopic| {
            let mut tasks = topic.partitions.iter().filter_map(|it| self.task_of(&topic.name, it.index));
            tasks.any(|task| self.other_holders(&task, &request.member).any(|(_, role)| *role == Role::Active))
        };
        if request.topics.iter().any(has_moved) { Err(ErrorCode::StaleMemberEpoch) } else { Ok(()) }
    }

    fn check_fetch(&self, member: &MemberId, epoch: i32) -> Result<(), ErrorCode> {
        let current = &self.members.get(member).ok_or(ErrorCode::UnknownMemberId)?.current;
        if current.epoch == epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}

impl StreamsGroup {
    /// The task that consumes a partition. Kafka Streams has one reader per topic.
    fn task_of(&self, topic: &str, partition: i32) -> Option<Task> {
        let topology = self.topology.as_ref()?;
        let reader = &topology.subtopologies[*topology.readers.get(topic)?.last()?];
        Some(Task { subtopology: reader.id.clone(), partition })
    }
}
