//! What consumer (KIP-848), share (KIP-932) and streams (KIP-1071) groups have in common. Kafka calls them modern
//! groups: the coordinator computes a target assignment and moves each member towards it through heartbeats.
//!
//! Each type has its own state, records and heartbeat. Through [`ModernGroup`] the coordinator lists, loads, stores,
//! expires and deletes all of them alike, and runs their timers.

mod lookup;
mod membership;
pub(super) mod records;
mod store;
mod update;

pub(crate) use membership::{
    GroupError, INITIAL_EPOCH, JOIN_EPOCH, LEAVE_EPOCH, MemberState, STATIC_LEAVE_EPOCH, cancel_timers,
    check_commit_epoch, check_epoch, check_id_lengths, check_member_record, check_not_blank, check_size, find_member,
    reported_or_previous, unreleased_instance,
};
pub(crate) use store::{DeferredReply, PersistenceState};
pub(crate) use update::{GroupUpdate, NO_TOPICS_HASH, hash_topics, partition_count};

use super::commit::CommitRequest;
use super::effects::GroupContext;
use super::ids::{GroupId, InstanceId, MemberId};
use super::memory::{Charge, MemberMemory};
use super::records::GroupRecord;
use crate::metadata::MetadataImage;
use protocol::{DecodeError, ErrorCode};
use records::ModernRecord;
use std::any::Any;
use std::fmt::Debug;

/// The state of a consumer, share or streams group, as the coordinator sees it.
pub(crate) trait ModernGroup: Replay + Any + Debug + Send {
    /// Kafka's name of the group type, which is also the protocol type.
    fn type_name(&self) -> &'static str;

    /// Kafka's name of the group's state.
    fn state_name(&self) -> &'static str;

    fn member_ids(&self) -> Box<dyn Iterator<Item = &MemberId> + '_>;

    /// The memory reservation of the member with this instance id, or else this member id. `None` if it is not a
    /// member.
    fn charge_of(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&Charge>;

    /// Counts the whole group against the memory limit, after a load or a conversion.
    fn charge_all_to(&mut self, memory: &MemberMemory);

    /// Whether a member consumes the topic.
    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// Removes a member and bumps the group epoch.
    fn fence(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId);

    /// Computes the target assignment if it is stale and may be computed now. Called when `Timer::Assign` fires.
    fn assign_if_due(&mut self, update: &mut GroupUpdate<'_>);

    fn persistence(&mut self) -> &mut PersistenceState;

    /// Records that recreate the whole group.
    fn all_records(&self, group: &GroupId) -> Vec<GroupRecord>;

    /// Tombstones of one member, in the order that Kafka requires on replay.
    fn member_tombstones(&self, group: &GroupId, id: &MemberId) -> Vec<GroupRecord>;

    /// Tombstones of the whole group except its offsets, in the order that Kafka requires on replay.
    fn tombstones(&self, group: &GroupId) -> Vec<GroupRecord>;

    /// The rules for committed offsets, or `None` for share groups. A group without these rules rejects offset commits,
    /// never expires and is never converted.
    fn offset_rules(&self) -> Option<&dyn OffsetRules>;

    fn has_member(&self, id: &MemberId) -> bool {
        self.charge_of(id, None).is_some()
    }

    fn is_empty(&self) -> bool {
        self.member_ids().next().is_none()
    }
}

/// How a group is rebuilt from its records, which compaction may have left in any order.
pub(crate) trait Replay {
    /// Applies a record that does not end the group. One that cannot be decoded changes nothing.
    fn replay(&mut self, record: ModernRecord<'_>) -> Result<(), DecodeError>;

    /// All records were replayed: restores the invariants and starts the timers.
    fn finish_replay(&mut self, cx: &mut GroupContext, group: &GroupId);
}

/// Which members may commit and fetch a group's offsets.
pub(crate) trait OffsetRules {
    /// Validates an OffsetCommit or TxnOffsetCommit that names a member.
    fn check_commit(&self, request: &CommitRequest, image: &MetadataImage) -> Result<(), ErrorCode>;

    /// Validates an OffsetFetch that names a member.
    fn check_fetch(&self, member: &MemberId, epoch: i32) -> Result<(), ErrorCode>;
}
