//! Which members of a streams group may commit and fetch offsets.

use super::member::Current;
use super::state::StreamsGroup;
use super::tasks::Task;
use crate::group::commit::CommitRequest;
use crate::group::ids::MemberId;
use crate::group::modern::{OffsetRules, check_commit_epoch};
use crate::metadata::MetadataImage;
use protocol::ErrorCode;

impl OffsetRules for StreamsGroup {
    fn check_commit(&self, request: &CommitRequest, _: &MetadataImage) -> Result<(), ErrorCode> {
        let current = &self.members.get(&request.member).ok_or(ErrorCode::UnknownMemberId)?.current;
        check_commit_epoch(request, current.epoch, |topic, partition| self.active_since(current, topic, partition))
    }

    fn check_reader(&self, member: &MemberId, epoch: i32) -> Result<(), ErrorCode> {
        let current = &self.members.get(member).ok_or(ErrorCode::UnknownMemberId)?.current;
        if current.epoch == epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}

impl StreamsGroup {
    /// The epoch since which a member has the active task that consumes a partition. Kafka Streams has one reader per topic.
    fn active_since(&self, current: &Current, topic: &str, partition: i32) -> Option<i32> {
        let topology = self.topology.as_ref()?;
        let reader = &topology.subtopologies[*topology.readers.get(topic)?.last()?];
        current.active_since.get(&Task { subtopology: reader.id.clone(), partition }).copied()
    }
}
