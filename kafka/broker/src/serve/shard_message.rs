//! The messages between the shards of one node.
//!
//! A request is received by the shard that holds its connection, but each partition, group and transactional id is owned by one
//! shard. Messages from one shard to another arrive in order, which keeps pipelined appends to a partition in order.

use super::cluster::streams_topics::StreamsTopics;
use super::effects::Effect;
use super::idle_fetches::IdleMessage;
use super::share_state::StateMessage;
use super::shares::SharePayload;
use crate::connections::Client;
use crate::connections::heartbeat_wait::Ending;
use crate::group::ask::{GroupQuery, GroupResult};
use crate::io::{ConnId, Origin, ReplyPart};
use crate::log_dirs::{DirWish, Replica, Wanted};
use crate::metadata::MetadataImage;
use crate::partition::request::{ReplyTo, RoutedRequest, RoutedResponse};
use crate::store::Chunk;
use crate::txn::ask::{TxnQuery, TxnResult};
use std::sync::Arc;

/// An effect as [`Broker::poll_shard_effect`](crate::Broker::poll_shard_effect) returns it.
pub type ShardEffect<C> = Effect<C, ShardMessage<C>>;

/// A message from one shard's broker to another's. The host delivers it to [`Broker::handle_message`](crate::Broker::handle_message).
#[doc(hidden)]
#[allow(private_interfaces, reason = "the host carries messages without looking into them")]
#[derive(Debug)]
pub enum ShardMessage<C: Chunk> {
    /// The parts of a Produce, Fetch or other request whose partitions the receiver owns, in the request's order.
    PartitionRequests { request_id: u64, parts: Vec<RoutedRequest<C>> },
    /// The results of such parts, possibly of several requests.
    PartitionResponses { parts: Vec<RoutedResponse<C>> },
    /// A delayed fetch has completed, so the receiver stops watching partitions for it.
    UnwatchFetch { request_id: u64 },
    /// Watches the idle partitions of fetch sessions, or reports their changes.
    IdleFetch(IdleMessage),
    /// A step of a ShareFetch or ShareAcknowledge request.
    Share(SharePayload<C>),

    /// A whole request, for the shard that owns its group or hosts the controller.
    ForwardedRequest { origin: Origin, frame: C, client: Client },
    /// The length-prefixed response to a forwarded request.
    ForwardedResponse { origin: Origin, parts: Vec<ReplyPart<C>> },
    /// Closes the connection of a request, in place of a response. The reason is logged.
    CloseConnection { origin: Origin, reason: String },
    /// The group coordinator must respond now to the delayed heartbeat of one of the sender's connections.
    EndHeartbeatWait { conn: ConnId, ending: Ending },

    /// A query for the receiver's group coordinator.
    GroupQuery { reply_to: ReplyTo, query: GroupQuery },
    /// The result of a `GroupQuery`.
    GroupResult { reply_to: ReplyTo, result: GroupResult },
    /// A query for the receiver's transaction coordinator.
    TxnQuery { reply_to: ReplyTo, query: TxnQuery },
    /// The result of a `TxnQuery`.
    TxnResult { reply_to: ReplyTo, result: TxnResult },
    /// Operations for the receiver's share coordinator, or their results.
    ShareState(StateMessage),

    /// Lists the receiver's replicas of the `wanted` partitions, for DescribeLogDirs.
    ListReplicas { request_id: u64, wanted: Wanted },
    /// The result of `ListReplicas`.
    ReplicasListed { request_id: u64, replicas: Vec<Replica> },
    /// The log directory that AlterReplicaLogDirs has chosen for a partition that does not exist yet.
    PreferredDir(DirWish),

    /// Shard 0 publishes a newer metadata image.
    Image(Arc<MetadataImage>),
    /// The sender has applied the image with this version.
    ImageApplied { version: i64 },
    /// Shard 0 is to have this topic created, unless it exists.
    EnsureTopic { name: Arc<str> },
    /// Requests the internal topics of a streams group, or reports why they were not created.
    StreamsTopics(StreamsTopics),

    /// The controlled shutdown is over, so the node may stop.
    ShutdownAllowed,
    /// The sender's partitions probably have other leaders by now. Disconnecting clients makes them refresh their metadata.
    DisconnectClients,
    /// Whether the sender has a replica that awaits repair. Sent when that changes.
    Damaged(bool),
    /// Whether a quorum recovery has left this controller an observer. Sent when that changes.
    LostVote(bool),
}
