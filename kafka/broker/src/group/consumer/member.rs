//! A member of a consumer group: its metadata, and its current assignment.

use super::partitions::{self, PartitionSet};
use crate::group::classic::member::{Protocol, memory_of};
use crate::group::ids::{InstanceId, MemberId};
use crate::group::limits::MEMBER_ID_COPIES;
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::MemberState;
use protocol::Uuid;
use std::sync::Arc;

/// The memory of a topic name besides its characters: the reference counts and the pointer.
const NAME_OVERHEAD_BYTES: usize = 32;

/// A member's metadata and subscription, which are stored as one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// The member's rack id.
    pub(crate) rack: Option<Arc<str>>,
    /// The client id in the header of its last request.
    pub(crate) client_id: Arc<str>,
    /// The client's address, formatted as Java prints it: `/address`.
    pub(crate) client_host: Arc<str>,
    /// The topics that it subscribes to by name, sorted and without duplicates.
    pub(crate) subscribed_topic_names: Arc<[Arc<str>]>,
    /// The regular expression that it subscribes to. An empty one means none.
    pub(crate) regex: Option<Arc<str>>,
    /// How long the member may take to revoke partitions.
    pub(crate) rebalance_timeout_ms: i32,
    /// The assignor that it votes for.
    pub(crate) assignor: Option<Arc<str>>,
    /// Set for a member that uses the classic protocol.
    pub(crate) classic: Option<Classic>,
}

/// The metadata that only classic members have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Classic {
    /// How long the member may go without a heartbeat before it is removed.
    pub(crate) session_timeout_ms: i32,
    /// The protocols of its last JoinGroup, in order of preference.
    pub(crate) protocols: Arc<[Protocol]>,
}

impl Default for MemberMetadata {
    /// The metadata of a member before its first heartbeat.
    fn default() -> Self {
        MemberMetadata {
            instance: None,
            rack: None,
            client_id: "".into(),
            client_host: "".into(),
            subscribed_topic_names: Arc::from([]),
            regex: None,
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
        }
    }
}

impl MemberMetadata {
    /// Estimated bytes in memory of the member `id` with this metadata.
    pub(crate) fn bytes(&self, id: &MemberId) -> usize {
        let instance = self.instance.as_ref().map(InstanceId::as_str);
        let strings = [instance, self.rack.as_deref(), Some(&*self.client_id), self.regex.as_deref()];
        let strings: usize = strings.into_iter().flatten().map(str::len).sum();
        let names: usize = self.subscribed_topic_names.iter().map(|name| name.len() + NAME_OVERHEAD_BYTES).sum();
        let classic = self.classic.as_ref().map_or(0, |classic| memory_of(&classic.protocols));
        id.as_str().len() * MEMBER_ID_COPIES + strings + names + classic
    }

    /// Whether `other` has a different subscription.
    pub(crate) fn subscription_differs(&self, other: &MemberMetadata) -> bool {
        self.subscribed_topic_names != other.subscribed_topic_names || self.pattern() != other.pattern()
    }

    /// Its regular expression, unless that is empty.
    pub(crate) fn pattern(&self) -> Option<&Arc<str>> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }
}

/// Sorts and deduplicates topic names, as [`MemberMetadata`] stores them.
pub(crate) fn sorted_names<'a>(names: impl Iterator<Item = &'a str>) -> Arc<[Arc<str>]> {
    let mut sorted: Vec<Arc<str>> = names.map(Arc::from).collect();
    sorted.sort_unstable();
    sorted.dedup();
    sorted.into()
}

/// A member of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerMember {
    /// Its metadata and subscription.
    pub(crate) metadata: MemberMetadata,
    /// The member epoch: the assignment epoch that it has reached. It is 0 before the first assignment, and
    /// `STATIC_LEAVE_EPOCH` while a static member is away.
    pub(crate) epoch: i32,
    /// The previous member epoch, which a member still sends if it has missed a response.
    pub(crate) previous_epoch: i32,
    /// The member's reconciliation state.
    pub(crate) state: MemberState,
    /// The partitions that the member may consume.
    pub(crate) assigned: PartitionSet,
    /// The partitions that it must revoke, and may still be consuming.
    pub(crate) revoking: PartitionSet,
    /// The member's reservation from the memory limit for members.
    pub(crate) charge: Charge,
}

impl ConsumerMember {
    /// Counts the member's current metadata against the memory limit, in place of the amount that was counted before.
    pub(crate) fn charge_to(&mut self, id: &MemberId, memory: &MemberMemory) {
        self.charge = memory.charge(self.metadata.bytes(id));
    }

    /// Whether the member has reached that assignment epoch, and owns its whole target assignment.
    pub(crate) fn has_reached(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Whether it uses the classic protocol.
    pub(crate) fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }

    /// All partitions that it may be consuming, whether assigned or pending revocation.
    pub(crate) fn assigned_or_revoking(&self) -> impl Iterator<Item = (Uuid, i32)> {
        partitions::iter(&self.assigned).chain(partitions::iter(&self.revoking))
    }
}
