//! The state machine's outputs: actions for the host, and notifications. The disk operations are in `disk`.

use crate::Alarm;
use crate::disk::DiskOp;
use crate::in_flight::RequestId;
use crate::log::OffsetAndEpoch;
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
    /// A fault to report to the operator. [`Alarm::kind`] says which one. The state machine has rejected the offending
    /// message and continues.
    Alarm(Alarm),
    /// After [`shut_down`](crate::Quorum::shut_down): the quorum no longer needs this node.
    Stopped,
}
