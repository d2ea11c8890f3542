//! The faults that the state machine reports to the operator.

use protocol::ErrorCode;

use crate::log::LogError;
use crate::voters::Address;

/// A fault that does not occur in a healthy quorum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlarmKind {
    /// A peer rejects this node's requests with an error that is not transient.
    #[error("{} refuses this node's requests: {}{}", .0, .1, if *.1 == ErrorCode::ClusterAuthorizationFailed { "; add this node's principal, which the peer logs, to super.users" } else { "" })]
    RequestRejected(Address, ErrorCode),
    /// A response does not match its request.
    #[error("{0} sent a response that does not match the request")]
    MalformedResponse(Address),
    /// A duplicate node id: the leader at this address has the same `node.id` as this node. A leader omits its id from
    /// responses to a node with that id, so this node cannot follow it.
    #[error("the leader at {0} has this node's id")]
    DuplicateNodeId(Address),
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
    InvalidRecords(#[from] LogError),
}
