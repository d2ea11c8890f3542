//! The messages between the shards of one node.
//!
//! A request is received by the shard that holds its connection, but each partition, group and transactional id is
//! owned by one shard. Messages from one shard to another arrive in order, which keeps pipelined appends to a partition
//! in order.

use super::cluster::streams_topics::StreamsTopics;
use super::connections::connection_context;
use super::group_responses;
use super::host::Effect;
use super::idle_fetches::IdleMessage;
use super::share_state::StateMessage;
use super::shares::SharePayload;
use crate::connections::Client;
use crate::connections::heartbeat_hold::HoldEndReason;
use crate::group::query::{GroupQuery, GroupResult};
use crate::io::{ConnId, Origin, ReplyPart};
use crate::log_dirs::{PartitionFilter, PreferredLogDir, Replica};
use crate::metadata::MetadataImage;
use crate::partition::request::{ReplyTo, RoutedRequest, RoutedResponse};
use crate::request::Request;
use crate::store::Chunk;
use crate::txn::operation::{TxnOperation, TxnResult};
use crate::{Broker, ShardId, Storage, api};
use std::sync::Arc;

/// A message from one shard's broker to another's. The host delivers it to [`Broker::handle_message`].
#[doc(hidden)]
#[allow(private_interfaces, reason = "the host carries messages without looking into them")]
#[derive(Debug)]
pub enum ShardMessage<C: Chunk> {
    /// The parts of a Produce, Fetch or other request whose partitions the receiver owns, in the request's order.
    PartitionRequests { request_id: u64, parts: Vec<RoutedRequest<C>> },
    /// The results of such parts, possibly of several requests.
    PartitionResponses { parts: Vec<RoutedResponse<C>> },
    /// A delayed fetch has completed, so the receiver removes it from its partitions' purgatories.
    CancelDelayedFetch { request_id: u64 },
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
    /// Ends a heartbeat hold (`group/hold.rs`): the group coordinator must respond now to the held heartbeat of the
    /// sender's connection `conn`. `ending` is the reason.
    EndHeartbeatWait { conn: ConnId, ending: HoldEndReason },

    /// A query for the receiver's group coordinator.
    GroupQuery { reply_to: ReplyTo, query: GroupQuery },
    /// The result of a `GroupQuery`.
    GroupResult { reply_to: ReplyTo, result: GroupResult },
    /// An operation for the receiver's transaction coordinator.
    TxnOperation { reply_to: ReplyTo, operation: TxnOperation },
    /// The result of a `TxnOperation`.
    TxnResult { reply_to: ReplyTo, result: TxnResult },
    /// Operations for the receiver's share coordinator, or their results.
    ShareState(StateMessage),

    /// Lists the receiver's replicas of the `wanted` partitions, for DescribeLogDirs.
    ListReplicas { request_id: u64, wanted: PartitionFilter },
    /// The result of `ListReplicas`.
    ReplicasListed { request_id: u64, replicas: Vec<Replica> },
    /// The log directory that AlterReplicaLogDirs has chosen for a partition that does not exist yet.
    PreferredDir(PreferredLogDir),

    /// Shard 0 publishes a newer metadata image.
    Image(Arc<MetadataImage>),
    /// The sender has applied the image whose end offset in the metadata log is `version`.
    ImageApplied { version: i64 },
    /// Asks shard 0 to request the creation of this topic, unless it exists.
    EnsureTopic { name: Arc<str> },
    /// Requests the internal topics of a streams group, or reports why they were not created.
    StreamsTopics(StreamsTopics),

    /// The controlled shutdown is over, so the node may stop.
    ShutdownAllowed,
    /// The sender's partitions probably have other leaders by now. Disconnecting clients makes them refresh their
    /// metadata.
    DisconnectClients,
    /// Whether the sender has a corrupt replica that awaits repair. Sent when that changes.
    Damaged(bool),
    /// Whether a forced recovery of the quorum has turned this controller from a voter into an observer. Sent when that
    /// changes.
    LostVote(bool),
}

impl<S: Storage> Broker<S> {
    /// Sends a message to a shard. A message to this shard is handled before the call returns.
    pub(super) fn send(&mut self, to: ShardId, msg: ShardMessage<S::Chunk>) {
        if to == self.shard {
            self.dispatch_message(to, msg);
        } else {
            self.effects.push_back(Effect::Send { to, msg });
        }
    }

    /// Sends a message to every other shard.
    pub(super) fn broadcast(&mut self, msg: impl Fn() -> ShardMessage<S::Chunk>) {
        let others = (0..self.shard_count).map(ShardId).filter(|shard| *shard != self.shard);
        self.effects.extend(others.map(|to| Effect::Send { to, msg: msg() }));
    }

    pub(crate) fn dispatch_message(&mut self, from: ShardId, msg: ShardMessage<S::Chunk>) {
        match msg {
            ShardMessage::ForwardedRequest { origin, client, frame } => match Request::decode(origin, client, frame) {
                Ok(request) => self.serve_request(&request),
                Err(error) => self.close_connection(origin, &error),
            },
            ShardMessage::EndHeartbeatWait { conn, ending: reason } => {
                self.coordinators.groups.end_hold(self.now, from, conn, reason);
                self.drain_groups();
            }
            ShardMessage::ForwardedResponse { origin, parts } => self.deliver_response(origin, parts),
            ShardMessage::CloseConnection { origin, reason } => {
                self.effects.push_back(Effect::Close { conn: origin.conn, seq: origin.seq, reason });
            }
            ShardMessage::PartitionRequests { request_id, parts } => {
                self.handle_partition_requests(from, request_id, parts)
            }
            ShardMessage::PartitionResponses { parts } => {
                for (reply_to, response) in parts {
                    self.handle_partition_response(from, reply_to, response);
                }
            }
            ShardMessage::CancelDelayedFetch { request_id } => self.partitions.cancel_delayed_fetch(from, request_id),
            ShardMessage::Share(payload) => self.handle_share_message(from, *payload.0),
            ShardMessage::IdleFetch(message) => self.handle_idle_message(from, message),
            ShardMessage::GroupQuery { reply_to, query } => {
                match self.coordinators.groups.query(self.now, reply_to, query) {
                    Some(result) => self.send_group_result(reply_to, result),
                    None => self.drain_groups(),
                }
            }
            ShardMessage::GroupResult { reply_to, result } => {
                if let Some((pending, results)) = self.group_queries.fill(reply_to, result) {
                    group_responses::respond_to_queries(self, &pending, results);
                }
            }
            ShardMessage::TxnOperation { reply_to, operation } => {
                if let Err(code) = self.coordinators.transactions.submit(self.now, &self.image, reply_to, operation) {
                    self.send_txn_result(reply_to, Err(code));
                }
            }
            ShardMessage::TxnResult { reply_to, result } => {
                if let Some((caller, results)) = self.txn_operations.fill(reply_to, result) {
                    self.complete_txn_operations(caller, &results);
                }
            }
            ShardMessage::ShareState(message) => self.handle_state_message(message),
            ShardMessage::ListReplicas { request_id, wanted } => {
                let replicas = self.partitions.describe_log_dirs(&wanted);
                self.send(from, ShardMessage::ReplicasListed { request_id, replicas });
            }
            ShardMessage::ReplicasListed { request_id, replicas } => {
                if let Some(complete) = self.log_dirs.handle_replicas(request_id, replicas) {
                    api::k35_describe_log_dirs::finish(self, complete);
                }
            }
            ShardMessage::PreferredDir(preference) => self.log_dirs.set_preferred_dir(preference),
            ShardMessage::Image(image) => {
                let end_offset = image.end_offset();
                self.apply_image(image);
                self.effects
                    .push_back(Effect::Send { to: from, msg: ShardMessage::ImageApplied { version: end_offset } });
            }
            ShardMessage::ImageApplied { version: end_offset } => self.cluster.shard_applied(from, end_offset),
            ShardMessage::ShutdownAllowed => self.cluster.complete_shutdown(),
            ShardMessage::DisconnectClients => {
                self.connections.disconnect_clients(connection_context!(self), self.request_clock_us)
            }
            ShardMessage::Damaged(is_damaged) => _ = self.cluster.faults.note_damage(from, is_damaged),
            ShardMessage::LostVote(has_lost_vote) => self.cluster.faults.has_lost_vote = has_lost_vote,
            ShardMessage::EnsureTopic { name } => self.ensure_topic(&name),
            ShardMessage::StreamsTopics(message) => self.handle_streams_topics(message),
        }
    }
}
