//! What the shards of a connection, its share session and its share partitions send each other.

use super::acquire::Delivery;
use super::sessions::SessionKey;
use super::{Acknowledgements, Budget};
use crate::partition::request::ReplyTo;
use crate::share_state::ShareKey;
use crate::{Client, Header, Origin, PartitionKey, ShardId};
use protocol::ErrorCode;
use std::collections::VecDeque;
use std::sync::Arc;

/// Messages with their destinations, in sending order.
pub(crate) type Outbox<C> = VecDeque<(ShardId, ShareMessage<C>)>;

/// A pending request: its session's shard, and its number there.
pub(crate) type RequestId = (ShardId, u64);

#[derive(Debug)]
pub(crate) enum ShareMessage<C> {
    /// To the session's shard.
    Request(Box<ShareRequest>),
    /// Back to the connection's shard.
    Response(Box<ShareRequest>, Result<ShareResponse<C>, Failure>),
    /// To every shard: see [`ShareRequest::connection`].
    Disconnected(Origin),
    /// To every shard: Metadata must name the true leaders to this member.
    StopSteering(crate::relay::zones::CallerId),

    Acknowledge {
        ticket: ReplyTo,
        key: ShareKey,
        member: Arc<str>,
        acks: Acknowledgements,
    },
    /// The acknowledgements are durable, or have failed.
    Acknowledged(ReplyTo, Result<(), Failure>),
    /// A member's session has ended.
    Release {
        key: ShareKey,
        member: Arc<str>,
    },

    Acquire(Box<Visit<C>>),
    /// Unless its budget is satisfied, the fetch now waits at the sender's share partitions.
    Acquired(Box<Visit<C>>),
    /// It is this fetch's turn at one of them. The next in line is woken after its `Acquire` or `Cancel`.
    Wake(u64),
    /// The fetch wants no more records.
    Cancel(u64),

    /// To the shard that talks to the controller.
    CreateDeadLetterTopic(String),
}

/// A ShareFetch or ShareAcknowledge request whose sender may read the group.
#[derive(Debug)]
pub(crate) struct ShareRequest {
    pub(crate) origin: Origin,
    pub(crate) header: Header,
    pub(crate) client: Client,
    /// The origin of the connection's first share request, which identifies it even after a move to another shard.
    pub(crate) connection: Origin,
    pub(crate) session: SessionKey,
    pub(crate) body: RequestBody,
}

#[derive(Debug)]
pub(crate) struct RequestBody {
    pub(crate) epoch: i32,
    pub(crate) partitions: Vec<(PartitionKey, Result<Acknowledgements, ErrorCode>)>,
    pub(crate) forgotten: Vec<PartitionKey>,
    /// `None` in a ShareAcknowledge.
    pub(crate) budget: Option<Budget>,
    pub(crate) wait_ms: u64,
}

impl RequestBody {
    pub(super) fn has_acknowledgements(&self) -> bool {
        self.partitions.iter().any(|(_, acks)| !acks.as_ref().is_ok_and(Acknowledgements::is_empty))
    }
}

#[derive(Debug)]
pub(crate) struct ShareResponse<C> {
    pub(crate) lock_ms: i32,
    /// Sorted by partition.
    pub(crate) partitions: Vec<PartitionResult<C>>,
}

impl<C> ShareResponse<C> {
    /// The response and its top-level error.
    pub(crate) fn or_empty(result: Result<Self, Failure>) -> (Self, Failure) {
        match result {
            Ok(response) => (response, Failure::NONE),
            Err(failure) => (ShareResponse { lock_ms: 0, partitions: Vec::new() }, failure),
        }
    }
}

#[derive(Debug)]
pub(crate) struct PartitionResult<C> {
    pub(crate) key: PartitionKey,
    pub(crate) acknowledge_error: Failure,
    pub(crate) fetch_error: Failure,
    pub(crate) delivery: Delivery<C>,
}

/// A fetch's visit to one shard.
#[derive(Debug)]
pub(crate) struct Visit<C> {
    pub(super) request: RequestId,
    pub(super) session: SessionKey,
    pub(super) budget: Budget,
    /// The session's partitions on that shard, in this fetch's order.
    pub(super) partitions: Vec<PartitionKey>,
    /// Those that the session has not fetched before.
    pub(super) added: Vec<PartitionKey>,
    /// For the partitions that had records or an error.
    pub(super) results: Vec<(PartitionKey, Result<Delivery<C>, Failure>)>,
}

/// An error code with its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<&'static str>,
}

impl Failure {
    pub(crate) const NONE: Failure = Failure { code: ErrorCode::None, message: None };
    pub(super) const NOT_ACQUIRED: Failure = Failure::new(
        ErrorCode::InvalidRecordState,
        "The record is not acquired: it was acknowledged already, its lock has expired, or the leader has changed.",
    );

    pub(crate) const fn new(code: ErrorCode, message: &'static str) -> Failure {
        Failure { code, message: Some(message) }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure { code, message: None }
    }
}
