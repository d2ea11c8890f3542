//! One member of a consumer group: what it said about itself, and how far it is on the way to its target.

use super::partitions::{self, PartitionSet};
use crate::group::classic::member::{Protocol, memory_of};
use crate::group::ids::{InstanceId, MemberId};
use crate::group::limits::MEMBER_ID_COPIES;
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::MemberState;
use protocol::Uuid;
use std::sync::Arc;

/// Bytes of a name of a topic in memory besides its letters: reference counts, and the pointer to it.
const NAME_OVERHEAD_BYTES: usize = 32;

/// What a member said about itself; one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    /// Of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// Where it is.
    pub(crate) rack: Option<Arc<str>>,
    /// As in the header of its last request.
    pub(crate) client_id: Arc<str>,
    /// `/address`, as Java prints it.
    pub(crate) client_host: Arc<str>,
    /// Topics it subscribes to by name. Sorted, each once.
    pub(crate) names: Arc<[Arc<str>]>,
    /// Topics it subscribes to by pattern; an empty one is none.
    pub(crate) regex: Option<Arc<str>>,
    /// Longest wait for it to give partitions up.
    pub(crate) rebalance_timeout_ms: i32,
    /// The assignor that it votes for.
    pub(crate) assignor: Option<Arc<str>>,
    /// Set for a member that speaks the classic protocol.
    pub(crate) classic: Option<Classic>,
}

/// What only members of the classic protocol have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Classic {
    /// Longest silence.
    pub(crate) session_timeout_ms: i32,
    /// In order of preference, as it joined with.
    pub(crate) protocols: Arc<[Protocol]>,
}

impl Default for Facts {
    /// Of a member that has said nothing yet.
    fn default() -> Self {
        Facts {
            instance: None,
            rack: None,
            client_id: "".into(),
            client_host: "".into(),
            names: Arc::from([]),
            regex: None,
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
        }
    }
}

impl Facts {
    /// Estimated bytes in memory of the member `id` with this metadata.
    pub(crate) fn bytes(&self, id: &MemberId) -> usize {
        let instance = self.instance.as_ref().map(InstanceId::as_str);
        let strings = [instance, self.rack.as_deref(), Some(&*self.client_id), self.regex.as_deref()];
        let strings: usize = strings.into_iter().flatten().map(str::len).sum();
        let names: usize = self.names.iter().map(|name| name.len() + NAME_OVERHEAD_BYTES).sum();
        let classic = self.classic.as_ref().map_or(0, |classic| memory_of(&classic.protocols));
        id.as_str().len() * MEMBER_ID_COPIES + strings + names + classic
    }

    /// Whether the other one subscribes to something else.
    pub(crate) fn subscription_differs(&self, other: &Facts) -> bool {
        self.names != other.names || self.pattern() != other.pattern()
    }

    /// Its pattern, if that is one.
    pub(crate) fn pattern(&self) -> Option<&Arc<str>> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }
}

/// Topic names as [`Facts`] keep them.
pub(crate) fn sorted_names<'a>(names: impl Iterator<Item = &'a str>) -> Arc<[Arc<str>]> {
    let mut sorted: Vec<Arc<str>> = names.map(Arc::from).collect();
    sorted.sort_unstable();
    sorted.dedup();
    sorted.into()
}

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerMember {
    /// What it said.
    pub(crate) facts: Facts,
    /// The target it has reached; 0 before the first, `STATIC_LEAVE_EPOCH` while it is away.
    pub(crate) epoch: i32,
    /// The epoch before: what a member says that missed an answer.
    pub(crate) previous_epoch: i32,
    /// How far it is.
    pub(crate) state: MemberState,
    /// What it may use.
    pub(crate) assigned: PartitionSet,
    /// What it has to give up, and may still be using.
    pub(crate) revoking: PartitionSet,
    /// What it costs.
    pub(crate) charge: Charge,
}

impl ConsumerMember {
    /// It costs what it says now.
    pub(crate) fn charge_to(&mut self, id: &MemberId, memory: &MemberMemory) {
        self.charge = memory.charge(self.facts.bytes(id));
    }

    /// Whether it has all of the target of that epoch.
    pub(crate) fn has_reached(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Whether it speaks the classic protocol.
    pub(crate) fn is_classic(&self) -> bool {
        self.facts.classic.is_some()
    }

    /// Everything it may be using.
    pub(crate) fn held(&self) -> impl Iterator<Item = (Uuid, i32)> {
        partitions::iter(&self.assigned).chain(partitions::iter(&self.revoking))
    }
}
