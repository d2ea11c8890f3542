//! Everything that the machine asks of its host or tells it. The operations on files are in `disk`.

use protocol::ErrorCode;

use crate::disk::DiskOp;
use crate::in_flight::RequestId;
use crate::log::{LogError, OffsetAndEpoch};
use crate::message::{Reply, Request};
use crate::voters::Address;

/// The host's own name for a request that it received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplyTo(pub u64);

/// Who leads, as far as this replica knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    /// The leader's node id.
    pub leader_id: Option<i32>,
    /// The epoch.
    pub epoch: i32,
}

/// One thing for the host to do or to know. Each may be acted on at once: what it depends on is durable.
#[derive(Debug)]
pub enum Effect {
    /// Send a request in the newest version that both sides have. The machine keeps the timeout and tries again.
    Send {
        /// For [`handle_response`](crate::Quorum::handle_response).
        id: RequestId,
        /// The peer.
        to: Address,
        /// What to ask.
        request: Request<'static>,
    },
    /// Answer a request. Each gets exactly one answer.
    Reply(ReplyTo, Reply),
    /// Do this, then call [`handle_disk`](crate::Quorum::handle_disk).
    Disk(DiskOp),
    /// All records below this offset are committed and on this disk: apply them.
    Committed(i64),
    /// Replace all that was applied by this snapshot, which came from the leader.
    LoadSnapshot(OffsetAndEpoch),
    /// The leader has changed. This node is named only once the host has applied all that earlier leaders wrote; from
    /// then until the next such effect the host may append.
    Leader(LeaderAndEpoch),
    /// Something that an operator should read. The machine has refused it and goes on.
    Alarm(Alarm),
    /// After [`shut_down`](crate::Quorum::shut_down): the quorum no longer needs this node.
    Stopped,
}

/// What no healthy quorum shows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Alarm {
    /// A peer refuses this node for a reason that will not pass by itself.
    #[error("{} refuses this node's requests: {}{}", .0, .1, if *.1 == ErrorCode::ClusterAuthorizationFailed { "; add the principal that its log names to super.users" } else { "" })]
    Refused(Address, ErrorCode),
    /// An answer does not belong to its request.
    #[error("{0} sent a response that does not match the request")]
    Malformed(Address),
    /// The leader has this node's id. No answer names it, so this node cannot follow it.
    #[error("the leader at {0} has this node's id")]
    Twin(Address),
    /// Two nodes are said to lead one epoch.
    #[error("node {got} is reported as leader of epoch {epoch}, whose leader is node {expected}")]
    TwoLeaders {
        /// The epoch.
        epoch: i32,
        /// The leader that a peer named.
        got: i32,
        /// The leader that was known.
        expected: i32,
    },
    /// The leader's log lacks records that a replica knows as committed.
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
