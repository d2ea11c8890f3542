//! Member epochs, and the checks that every heartbeat goes through.

use crate::group::commit::{CommitRequest, CommitTopic};
use crate::group::effects::GroupContext;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::limits::RECORD_TEXT_BYTES_MAX;
use crate::group::records::GroupRecord;
use crate::group::timers::Timer;
use protocol::ErrorCode;
use protocol::batch::HEADER_LEN;
use protocol::types::Str;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Group epoch and assignment epoch of a new group. As in Kafka, this epoch stands for the empty assignment, so the
/// first computed assignment has epoch 2. The initial epoch is not 0, because a heartbeat with member epoch 0 is a
/// join.
pub(crate) const INITIAL_EPOCH: i32 = 1;

/// The member epoch of a heartbeat that joins the group.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The member epoch of a heartbeat that leaves the group.
pub(crate) const LEAVE_EPOCH: i32 = -1;

/// The member epoch of a static member that leaves temporarily, and keeps its assignment (KIP-848).
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The first version of OffsetCommit that supports STALE_MEMBER_EPOCH.
const EPOCHS_SINCE: i16 = 9;

/// A member's reconciliation state. The numbers are those in Kafka's record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has its whole target assignment.
    #[default]
    Stable = 0,
    /// The member must revoke partitions before it gets the next epoch.
    UnrevokedPartitions = 1,
    /// The member waits for other members to revoke partitions of its target assignment.
    UnreleasedPartitions = 2,
}

impl From<i8> for MemberState {
    /// An unknown state, which a later Kafka may write, maps to one in which the member is reconciled again.
    fn from(code: i8) -> Self {
        match code {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            _ => MemberState::UnreleasedPartitions,
        }
    }
}

/// The error of a refused request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupError {
    /// The error code.
    pub(crate) error: ErrorCode,
    /// The error message: what was received, what was expected, and what to do.
    pub(crate) message: Option<String>,
}

impl GroupError {
    /// An error with a message.
    pub(crate) fn new(error: ErrorCode, message: impl Into<String>) -> Self {
        GroupError { error, message: Some(message.into()) }
    }

    /// INVALID_REQUEST.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        GroupError::new(ErrorCode::InvalidRequest, message)
    }

    /// The group exists, but is not of `group_type`.
    pub(crate) fn other_type(group: &GroupId, group_type: &str) -> Self {
        GroupError::new(ErrorCode::GroupIdNotFound, format!("Group {group} is not a {group_type} group."))
    }

    pub(crate) fn unknown_member(group: &GroupId, id: &MemberId) -> Self {
        GroupError::new(ErrorCode::UnknownMemberId, format!("Member {id} is not a member of group {group}."))
    }

    /// The error code and message of a response. The message defaults to that of the code.
    pub(crate) fn fields(refused: Option<&GroupError>) -> (i16, Option<Str<'_>>) {
        refused
            .map_or((0, None), |it| (it.error.code(), Some(it.message.as_deref().unwrap_or(it.error.message()).into())))
    }
}

impl From<ErrorCode> for GroupError {
    fn from(error: ErrorCode) -> Self {
        GroupError { error, message: None }
    }
}

/// The member that a request names. A static member must be the current holder of its instance id.
pub(crate) fn find_member<'a, M>(
    group: &GroupId,
    members: &'a BTreeMap<MemberId, M>,
    static_members: &HashMap<InstanceId, MemberId>,
    id: &MemberId,
    instance: Option<&InstanceId>,
) -> Result<&'a M, GroupError> {
    if let Some(instance) = instance {
        match static_members.get(instance) {
            None => {
                return Err(GroupError::new(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown.")));
            }
            Some(current) if current != id => {
                let message = format!("Static member {id} with instance id {instance} was fenced by member {current}.");
                return Err(GroupError::new(ErrorCode::FencedInstanceId, message));
            }
            Some(_) => {}
        }
    }
    members.get(id).ok_or_else(|| GroupError::unknown_member(group, id))
}

/// Validates the member epoch of a heartbeat. A response may have been lost, so the previous epoch is accepted as long
/// as the member owns nothing outside its current assignment.
pub(crate) fn check_epoch(
    group_type: &str,
    received: i32,
    current: i32,
    previous: i32,
    owns_only_assigned: impl FnOnce() -> bool,
) -> Result<(), GroupError> {
    let missed_response = received == previous && received < current && owns_only_assigned();
    if received == current || missed_response || marks::injected_bug!("broker: accept a stale member epoch") {
        return Ok(());
    }

    marks::reached!("broker: a member of an old epoch was fenced");
    let message = format!(
        "The {group_type} group member has a {} member epoch ({received}) than the one known by the group coordinator \
         ({current}). The member must abandon all its partitions and rejoin.",
        if received > current { "greater" } else { "smaller" },
    );
    Err(GroupError::new(ErrorCode::FencedMemberEpoch, message))
}

/// Validates the member epoch of a commit. The epoch may have risen while the commit was in flight, so an older one is
/// accepted for partitions that the member has owned ever since (KIP-1251). `owned_since` gives the epoch in which it
/// got a partition.
pub(crate) fn check_commit_epoch(
    request: &CommitRequest,
    current: i32,
    owned_since: impl Fn(&str, i32) -> Option<i32>,
) -> Result<(), ErrorCode> {
    if request.version < EPOCHS_SINCE && request.transaction.is_none() {
        return Err(ErrorCode::UnsupportedVersion);
    }

    let received = request.generation;
    let has_owned = |topic: &CommitTopic| {
        topic.partitions.iter().all(|it| owned_since(&topic.name, it.index).is_some_and(|since| since <= received))
    };
    if received == current
        || (received < current && request.topics.iter().all(has_owned))
        || marks::injected_bug!("broker: accept a commit of a former owner")
    {
        return Ok(());
    }
    marks::reached!("broker: a commit of an old member epoch was refused");
    Err(ErrorCode::StaleMemberEpoch)
}

/// The UNRELEASED_INSTANCE_ID error, for a static member that joins while another member still has its instance id.
pub(crate) fn unreleased_instance(id: &MemberId, instance: &InstanceId, holder: &MemberId) -> GroupError {
    let message = format!(
        "Static member {id} with instance id {instance} cannot join the group because the instance id is owned by {holder} member."
    );
    GroupError::new(ErrorCode::UnreleasedInstanceId, message)
}

/// Checks that a group with this many members has room for one more.
pub(crate) fn check_size(group_type: &str, members: usize, members_max: usize) -> Result<(), GroupError> {
    if members < members_max {
        return Ok(());
    }
    let message = format!("The {group_type} group has reached its maximum capacity of {members_max} members.");
    Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message))
}

/// Refuses ids and topic names that Kafka could not load from a record.
pub(crate) fn check_id_lengths<'a>(ids: impl IntoIterator<Item = &'a str>) -> Result<(), GroupError> {
    let Some(long) = ids.into_iter().map(str::len).find(|len| *len > RECORD_TEXT_BYTES_MAX) else { return Ok(()) };
    Err(GroupError::invalid(format!("an id has {long} bytes; at most {RECORD_TEXT_BYTES_MAX} are allowed")))
}

/// Refuses the first of the named fields that is present but blank.
pub(crate) fn check_not_blank(fields: &[(&str, Option<&str>)]) -> Result<(), GroupError> {
    match fields.iter().find(|(_, text)| text.is_some_and(|text| text.trim().is_empty())) {
        Some((name, _)) => Err(GroupError::invalid(format!("{name} can't be empty."))),
        None => Ok(()),
    }
}

/// Refuses a member whose metadata record, which holds its subscription, would not fit a batch.
pub(crate) fn check_member_record(cx: &GroupContext, record: &GroupRecord) -> Result<(), GroupError> {
    let (bytes, bytes_max) = (HEADER_LEN + record.size_bytes_max(), cx.settings.batch_bytes_max);
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(GroupError::invalid(format!(
        "the subscription takes {bytes} bytes; max.message.bytes of __consumer_offsets allows {bytes_max}"
    )))
}

/// Cancels all of a member's timeouts.
pub(crate) fn cancel_timers(cx: &mut GroupContext, group: &GroupId, id: &MemberId) {
    for timer in [Timer::Session, Timer::Rebalance, Timer::MemberSync] {
        cx.timers.cancel(timer(group.clone(), id.clone()));
    }
}

/// The value in a heartbeat, or the previous one if the field is null. An unchanged value keeps its allocation.
pub(crate) fn reported_or_previous(reported: Option<&str>, before: &Option<Arc<str>>) -> Option<Arc<str>> {
    match reported {
        Some(reported) if before.as_deref() == Some(reported) => before.clone(),
        Some(reported) => Some(reported.into()),
        None => before.clone(),
    }
}
