//! Validates the member and epoch of offset commits and fetches in a consumer group.

use super::state::ConsumerGroup;
use crate::group::commit::CommitRequest;
use crate::group::ids::MemberId;
use crate::group::modern::{OffsetRules, check_commit_epoch};
use crate::metadata::MetadataImage;
use protocol::ErrorCode;

impl OffsetRules for ConsumerGroup {
    fn check_commit(&self, request: &CommitRequest, image: &MetadataImage) -> Result<(), ErrorCode> {
        let member = self.members.get(&request.member).ok_or(ErrorCode::UnknownMemberId)?;
        if member.is_classic() {
            let is_current = request.generation == member.epoch;
            return if is_current { Ok(()) } else { Err(ErrorCode::IllegalGeneration) };
        }
        check_commit_epoch(request, member.epoch, |topic, partition| {
            let owner = self.owners.get(&(image.topic(topic)?.id, partition))?;
            (owner.member == request.member).then_some(owner.assignment_epoch)
        })
    }

    fn check_fetch(&self, member: &MemberId, epoch: i32) -> Result<(), ErrorCode> {
        match self.members.get(member) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.epoch == epoch => Ok(()),
            Some(member) if member.is_classic() => Err(ErrorCode::IllegalGeneration),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
