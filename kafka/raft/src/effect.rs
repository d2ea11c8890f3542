//! The state machine's outputs: actions for the host, and notifications. The disk operations are in `disk`.

use protocol::ErrorCode;

use crate::disk::DiskOp;
use crate::in_flight::RequestId;
use crate::log::{LogError, OffsetAndEpoch};
use crate::message::{Reply, Request};
use crate::voters::Address;

/// The host's identifier for an inbound request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplyTo(pub u64);

/// The leader and epoch, as far as this replica knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    /// The leader's node id.
    pub leader_id: Option<i32>,
    /// The epoch.
    pub epoch: i32,
}

/// An action or notification for the host. It can be executed immediately, because the state machine emits it only
/// after the votes and records that it depends on are flushed to disk.
#[derive(Debug)]
pub enum Effect {
    /// Send a request in the highest version that both sides support. The state machine handles timeouts and retries.
    Send {
        /// For [`handle_response`](crate::Quorum::handle_response).
        id: RequestId,
        /// The peer.
        to: Address,
        /// The request.
        request: Request<'static>,
    },
    /// Respond to a request. Each request gets exactly one response.
    Reply(ReplyTo, Reply),
    /// Execute this operation, then call [`handle_disk`](crate::Quorum::handle_disk).
    Disk(DiskOp),
    /// All records below this offset are committed and locally durable. Apply them.
    Committed(i64),
    /// Replace the applied state with this snapshot, which came from the leader.
    LoadSnapshot(OffsetAndEpoch),
    /// The leader or epoch has changed. This node is reported as the leader only once the host has applied everything
    /// that earlier leaders wrote. From then until the next such effect, the host may append.
    Leader(LeaderAndEpoch),
    /// A fault to report to the operator. The state machine has rejected the offending message and continues.
    Alarm(Alarm),
    /// After [`shut_down`](crate::Quorum::shut_down): the quorum no longer needs this node.
    Stopped,
}

/// A fault that does not occur in a healthy quorum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Alarm {
    /// A peer rejects this node's requests with an error that is not transient.
    #[error("{} refuses this node's requests: {}{}", .0, .1, if *.1 == ErrorCode::ClusterAuthorizationFailed { "; add the principal that its log names to super.users" } else { "" })]
    Refused(Address, ErrorCode),
    /// A response does not match its request.
    #[error("{0} sent a response that does not match the request")]
    Malformed(Address),
    /// A duplicate node id: the leader at this address has the same `node.id` as this node. A leader omits its id from
    /// responses to a node with that id, so this node cannot follow it. See [`Alarm::as_duplicate_node_id`].
    #[error("the leader at {0} has this node's id")]
    Twin(Address),
    /// Two different nodes are reported as the leader of one epoch.
    #[error("node {got} is reported as leader of epoch {epoch}, whose leader is node {expected}")]
    TwoLeaders {
        /// The epoch.
        epoch: i32,
        /// The leader that a peer named.
        got: i32,
        /// The leader that was known.
        expected: i32,
    },
    /// The leader's log lacks records that a replica knows to be committed.
    #[error("node {replica_id} has committed records up to offset {high_watermark} that the leader does not have")]
    CommittedDiverges {
        /// The replica: this node, or one that fetches from it.
        replica_id: i32,
        /// Its high watermark.
        high_watermark: i64,
    },
    /// The leader sent bytes that cannot be stored.
    #[error("the leader sent invalid data: {0}")]
    Records(#[from] LogError),
}

impl Alarm {
    /// The alarm that the leader at `leader` has this node's `node.id`.
    pub(crate) fn duplicate_node_id(leader: Address) -> Alarm {
        Alarm::Twin(leader)
    }

    /// The leader's address, if this alarm reports that the leader has this node's `node.id`.
    pub fn as_duplicate_node_id(&self) -> Option<&Address> {
        if let Alarm::Twin(leader) = self { Some(leader) } else { None }
    }
}
