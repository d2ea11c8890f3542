//! A member of a classic group: its protocols, its assignment, and its waiting request.

use crate::group::ids::{InstanceId, MemberId, RequestTicket};
use crate::group::limits::{MEMBER_ID_COPIES, PROTOCOL_OVERHEAD_BYTES};
use crate::group::memory::{Charge, MemberMemory};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A protocol that a member supports. For consumers, it is an assignor together with the member's subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Protocol {
    /// For example `range`, `cooperative-sticky` or `default`.
    pub(crate) name: Arc<str>,
    /// Opaque to the coordinator, except for the subscription of protocol type `consumer`.
    pub(crate) metadata: Arc<[u8]>,
}

/// The member's request that waits for its response. There is at most one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Awaiting {
    /// No request waits.
    #[default]
    Nothing,
    /// JoinGroup, until the join phase completes.
    Join(RequestTicket),
    /// SyncGroup, until the leader's assignment is durable.
    Sync(RequestTicket),
}

/// A member of a classic group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    /// Set for a static member. The group indexes its members by it.
    pub(crate) instance: Option<InstanceId>,
    /// The client id in the header of the member's JoinGroup.
    pub(crate) client_id: Arc<str>,
    /// The client's address, formatted as Java prints it: `/address`.
    pub(crate) client_host: Arc<str>,
    /// How long a rebalance waits for the member to rejoin.
    pub(crate) rebalance_timeout_ms: i32,
    /// How long the member may go without a heartbeat before it is removed.
    pub(crate) session_timeout_ms: i32,
    /// The supported protocols, in order of preference. The names are unique unless the client misbehaves.
    pub(crate) protocols: Vec<Protocol>,
    /// The assignment from the leader's last SyncGroup. It is empty before the first, and after a generation that ended
    /// without one.
    pub(crate) assignment: Arc<[u8]>,
    /// The member's first JoinGroup has had no response yet. Until then `NEW_MEMBER_JOIN_TIMEOUT_MS` applies in place
    /// of its session timeout.
    pub(crate) is_new: bool,
    /// Its request that waits for a response.
    pub(crate) awaiting: Awaiting,
    /// The member's reservation from the memory limit for members.
    pub(crate) charge: Charge,
}

/// The total size of the protocols' names and metadata, in bytes.
pub(crate) fn bytes_of(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum()
}

/// The estimated memory of the protocols, in bytes.
pub(crate) fn memory_of(protocols: &[Protocol]) -> usize {
    bytes_of(protocols) + protocols.len() * PROTOCOL_OVERHEAD_BYTES
}

impl Member {
    /// The size of the fields that a JoinGroup does not replace, in bytes.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.instance.as_ref().map_or(0, |instance| instance.as_str().len())
            + self.client_id.len()
            + self.assignment.len()
    }

    /// Counts the member's current metadata against the memory limit, in place of the amount that was counted before.
    pub(crate) fn charge_to(&mut self, id: &MemberId, memory: &MemberMemory) {
        self.charge =
            memory.charge(id.as_str().len() * MEMBER_ID_COPIES + self.kept_bytes() + memory_of(&self.protocols));
    }

    /// Whether it has joined in the current join phase, and waits for the response.
    pub(crate) fn has_joined(&self) -> bool {
        matches!(self.awaiting, Awaiting::Join(_))
    }

    /// A member cannot send heartbeats while its request waits, so its session does not expire then. A new member still
    /// times out, because an abandoned JoinGroup could otherwise stay for the whole rebalance timeout.
    pub(crate) fn is_exempt_from_session_timeout(&self) -> bool {
        !self.is_new && self.awaiting != Awaiting::Nothing
    }

    /// Its metadata for the protocol, which is empty if it does not support that protocol.
    pub(crate) fn metadata(&self, protocol: &str) -> Arc<[u8]> {
        let found = self.protocols.iter().find(|p| &*p.name == protocol);
        found.map_or_else(|| Arc::from([]), |p| p.metadata.clone())
    }

    /// Its most preferred protocol among the candidates.
    pub(crate) fn vote(&self, candidates: &BTreeSet<Arc<str>>) -> Option<Arc<str>> {
        self.protocols.iter().map(|p| &p.name).find(|name| candidates.contains(*name)).cloned()
    }

    /// Whether it supports a protocol.
    pub(crate) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|p| &*p.name == protocol)
    }
}
