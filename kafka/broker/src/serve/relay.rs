//! Connects the [relay](crate::relay) to a shard: hands it the requests that concern it, and carries out its outputs.

use super::api::k58_envelope;
use super::api::private_resources::respond_private;
use super::cluster::context;
use super::connections::connection_context;
use super::pending_requests::{InlineVec, RequestKind};
use super::shard_message::ShardMessage;
use super::shares::SharePayload;
use crate::controller::plan::Rejection;
use crate::io::{ShardId, Timer};
use crate::partition::produce::compressed::recompress_before_upload;
use crate::partition::request::{PartitionRequest, PartitionResponse, ProduceError, ProduceParams, ReplyTo};
use crate::relay::outbound::{Part, announce_exemption, is_worth_uploading};
use crate::relay::routes::NEW_ROUTE;
use crate::relay::wire::{self, Message};
use crate::relay::zones::{Caller, CallerId, names_rack, steer};
use crate::relay::{Output, inbound};
use crate::request::{Disconnect, Header, Request};
use crate::settings::ClusterSettings;
use crate::share::message::ShareMessage;
use crate::{Broker, Chunk, Client, ConnId, Origin, PartitionKey, Storage};
use protocol::internal::calls::{PrivateCall, zones};
use protocol::{ApiKey, ErrorCode, Uuid};
use security::acl::Operation;

/// A larger batch that its topic does not allow is rejected by the entry. It might exceed the leader's `socket.request.max.bytes`,
/// and would then break the link for all clients.
const OVERSIZED_BYTES: usize = 1 << 20;

/// The parts of a request, as [`Broker::send_to_shards`] takes them.
type Parts<C> = InlineVec<(ShardId, u32, PartitionKey, PartitionRequest<C>)>;

fn caller<'a>(client: &Client, header: &'a Header) -> Caller<'a> {
    Caller { address: client.peer.ip(), client_id: header.client_id.as_deref().unwrap_or_default() }
}

fn stop_steering<C: Chunk>(id: CallerId) -> ShardMessage<C> {
    ShardMessage::Share(SharePayload(Box::new(ShareMessage::StopSteering(id))))
}

impl<S: Storage> Broker<S> {
    /// The zone that a client names, while that can matter.
    #[inline]
    pub(crate) fn client_zone<'a>(&'a self, client: &Client, header: &'a Header) -> Option<&'a str> {
        self.relay.is_active.then(|| self.relay.zones.zone_of(caller(client, header)))?
    }

    /// The zone to whose replicas Metadata steers a client.
    pub(crate) fn steered_zone<'a>(&'a self, client: &Client, header: &'a Header) -> Option<&'a str> {
        self.relay.is_active.then(|| self.relay.zones.steered_zone(caller(client, header), self.now.mono_ms))?
    }

    /// The replica that a client in `zone` takes for the leader, if the topic steers clients.
    pub(crate) fn steered_leader(&self, key: PartitionKey, zone: &str) -> Option<i32> {
        self.relay.routes.is_relayed(key.topic).then(|| Some(steer(&self.image, self.image.partition(key)?, zone)))?
    }

    /// Refuses a Produce for these partitions that could overtake an earlier one of its connection (`relay::routes`).
    pub(crate) fn check_not_fenced(
        &mut self,
        request: &Request<S::Chunk>,
        mut keys: impl Iterator<Item = PartitionKey>,
    ) -> Result<(), Disconnect> {
        let has_zone = self.client_zone(&request.client, &request.header).is_some();
        let Some(conn) = self.connections.by_id.get_mut(&request.origin.conn) else { return Ok(()) };
        let (routes, opened_ms) = (&self.relay.routes, conn.opened_ms);
        conn.has_zone = has_zone;
        conn.is_fenced |= has_zone && keys.any(|key| routes.has_changed_since(key, opened_ms, self.now.mono_ms));
        if !conn.is_fenced || marks::injected_bug!("relay: let a connection change its route") {
            return Ok(());
        }
        marks::reached!("relay: a producer had to reconnect");
        Err(Disconnect::cannot_respond(NEW_ROUTE.to_owned()))
    }

    /// Queues one partition of a Produce request for its upload or its leader. Returns it if it can be appended at once.
    #[inline(never)]
    pub(crate) fn relay_produce(
        &mut self,
        request: &Request<S::Chunk>,
        reply_to: ReplyTo,
        key: PartitionKey,
        mut params: ProduceParams<S::Chunk>,
    ) -> Option<ProduceParams<S::Chunk>> {
        let image = std::sync::Arc::clone(&self.image);
        let Some((topic, state)) = image.topic_by_id(key.topic).and_then(|it| Some((it, it.partition(key.index)?)))
        else {
            return Some(params);
        };
        let has_zone = self.client_zone(&request.client, &request.header).is_some();
        let leader = self.relay.routes.forwards_to(&image, key).filter(|_| has_zone);
        self.count_client_bytes(&request.client, &request.header, key.topic, params.records.len());

        // Under min ISR, `acks=1` cannot wait for the followers, so they must not lag by a download.
        let is_wanted = self.relay.routes.is_relayed(key.topic)
            && state.isr.len() >= topic.min_isr_to_commit(state)
            && (leader.is_some() || state.leader == self.settings.node_id)
            && state.isr.iter().any(|id| image.is_worth_relaying_with(*id))
            && image.has_bucket(state.leader);
        let is_possible = self.relay.transfers.is_available(self.now.mono_ms) && self.partitions.bucket.admits_relay();
        let is_oversized = params.records.len() > topic.settings.max_message_bytes.unsigned_abs() as usize;
        let uploads = is_wanted && is_possible && is_worth_uploading(params.records.len()) && !is_oversized;
        if !uploads && leader.is_none() && !self.relay.outbound.has_local(&key) {
            return Some(params);
        }

        self.cluster.wake_ms = 0;
        if is_oversized && leader.is_some() && params.records.len() > OVERSIZED_BYTES {
            let message = format!("a batch of {} bytes exceeds max.message.bytes", params.records.len());
            let error = ProduceError::new(ErrorCode::MessageTooLarge, message);
            self.relay.outputs.push_back(Output::Result(reply_to, PartitionResponse::Produce(Err(error))));
            return None;
        }

        // The records are copied in any case, so that they do not pin a receive buffer.
        let may_grow = uploads && self.relay.outbound.has_spare_memory();
        let recompressed = may_grow.then(|| recompress_before_upload(&image, topic, &params)).flatten();
        params.zstd_allowed |= recompressed.is_some();
        params.records = S::Chunk::from_vec(recompressed.unwrap_or_else(|| params.records.to_vec()));

        let mut part = Part::new(request.origin.conn, reply_to, key, PartitionRequest::Produce(params));
        if uploads {
            part.upload(&mut self.relay.transfers, state);
        }
        self.relay.outbound.push(part, leader);

        // Waiting requests must not exhaust the transport's budget, or it could not read the acknowledgements that end them.
        if self.relay.outbound.held_bytes() > self.partitions.bucket.limits.upload_bytes {
            let throttled_ms = self.counters.throttled_ms;
            self.connections.mute(connection_context!(self), request.origin.conn, self.relay.transfers.window_ms());
            self.counters.throttled_ms = throttled_ms;
        }
        None
    }

    /// Takes the parts of a pending request that only a partition's leader can answer, if its client takes this broker for that.
    #[inline(never)]
    pub(super) fn relay_queries(&mut self, request_id: u64, parts: Parts<S::Chunk>) -> Parts<S::Chunk> {
        let Some(conn) = self.zoned_connection(request_id) else { return parts };
        let mut own = Parts::new();
        for (owner, slot, key, request) in parts {
            let is_query = wire::is_forwardable(&request) && !matches!(request, PartitionRequest::Fetch(_));
            match self.relay.routes.forwards_to(&self.image, key).filter(|_| is_query) {
                Some(leader) => {
                    self.forward_query(conn, ReplyTo { shard: self.shard, request_id, slot }, key, request, leader)
                }
                None => own.push((owner, slot, key, request)),
            }
        }
        own
    }

    /// This follower has refused a consumer's fetch, for example of an offset that it lacks. Returns true if the leader will
    /// answer instead: Metadata would only send the consumer back here.
    #[cold]
    pub(super) fn relay_refused_fetch(&mut self, reply_to: ReplyTo) -> bool {
        let forwarded = self.zoned_connection(reply_to.request_id).and_then(|conn| {
            let RequestKind::Fetch(fetch) = &self.pending_requests.get(reply_to.request_id)?.kind else { return None };
            let ((topic, index), position) = fetch.fetch_partitions.get(reply_to.slot as usize)?;
            let (name, id) = topic.name_and_id();
            let topic = if id == Uuid::ZERO { self.image.topic(&name) } else { self.image.topic_by_id(id) }?;
            let key = PartitionKey { topic: topic.id, index: *index };

            let leader = self.relay.routes.forwards_to(&self.image, key).filter(|_| !fetch.is_replica)?;
            let mut params = fetch.partition_params(&self.image, topic, *index, position).ok()?;
            params.bytes_max = params.bytes_max.min(params.shard_bytes_max / fetch.fetch_partitions.len());
            Some((conn, key, params, leader))
        });
        let Some((conn, key, params, leader)) = forwarded else { return false };
        marks::reached!("relay: an entry forwarded a fetch");
        self.forward_query(conn, reply_to, key, PartitionRequest::Fetch(params), leader);
        true
    }

    /// Only leaders serve share groups. If a member has been steered here, all brokers stop steering it.
    pub(crate) fn exempt_share_consumer(
        &mut self,
        request: &Request<S::Chunk>,
        mut keys: impl Iterator<Item = PartitionKey>,
    ) {
        if self.client_zone(&request.client, &request.header).is_none()
            || !keys.any(|key| self.relay.routes.forwards_to(&self.image, key).is_some())
        {
            return;
        }
        let id = caller(&request.client, &request.header).id();
        if self.relay.zones.exempt(id, self.now.mono_ms) {
            self.broadcast(|| stop_steering(id));
            announce_exemption(context!(self), id);
        }
    }

    /// Serves another broker's message, which is `data` of an Envelope. A location gives access to any topic's records.
    pub(crate) fn serve_relay_message(&mut self, request: &Request<S::Chunk>, data: &[u8]) -> Result<(), Disconnect> {
        let Request { origin, ref header, ref client, .. } = *request;
        let is_node = self.settings.inter_broker_listener() == Some(self.settings.listener_at(client.local))
            && self.access(request).as_inter_broker().cluster().is_ok();
        if !is_node {
            return Err(Disconnect::Denied(ApiKey::Envelope));
        }

        self.connections.by_id.entry(origin.conn).and_modify(|conn| conn.is_follower = true);
        match wire::decode_message(data) {
            Some(Message::Forward(forward)) => {
                self.relay.inbound.receive(
                    origin,
                    header.clone(),
                    forward,
                    &mut self.relay.transfers,
                    self.now.mono_ms,
                );
                self.cluster.wake_ms = 0;
            }
            Some(Message::Exempt(id)) => {
                self.relay.zones.exempt(id, self.now.mono_ms);
                self.broadcast(|| stop_steering(id));
                k58_envelope::respond(self, origin, header, Ok(&[]));
            }
            None => return Err(Disconnect::cannot_respond("its forwarded request is malformed".to_owned())),
        }
        Ok(())
    }

    /// Handles a replica's result for an entry, whose slot is among [`inbound::SLOTS`].
    #[cold]
    pub(crate) fn handle_forwarded_result(&mut self, reply_to: ReplyTo, result: PartitionResponse<S::Chunk>) {
        debug_assert!(inbound::SLOTS.contains(&reply_to.slot));
        self.relay.inbound.handle_result(reply_to, result, &mut self.relay.outputs);
        if !self.relay.outputs.is_empty() {
            self.cluster.wake_ms = 0;
        }
    }

    /// A Produce has timed out. What is still queued must not be written after its retry, or after the batches behind it.
    pub(crate) fn abandon_relayed(&mut self, conn: ConnId) {
        if self.relay.outbound.has_parts_of(conn) {
            self.relay.outbound.cancel(conn);
            self.execute_relay_output(Output::Fence(conn));
            self.cluster.wake_ms = 0;
        }
    }

    pub(super) fn close_relayed(&mut self, conn: ConnId) {
        if !self.relay.outbound.is_empty() {
            self.relay.outbound.cancel(conn);
            self.cluster.wake_ms = 0;
        }
        self.relay.inbound.handle_closed(conn, &mut self.relay.transfers);
    }

    /// Passes on what is no longer waiting, after the responses of other brokers have been handled.
    pub(super) fn drive_relay(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        let relay = &mut self.relay;
        relay.transfers.expire(timer);
        if !relay.outbound.is_empty() {
            relay.outbound.drive(context!(self), &mut relay.transfers, &mut relay.outputs);
        }
        if !relay.inbound.is_empty() {
            relay.inbound.drive(&self.image, &mut relay.transfers, timer, &mut relay.outputs);
        }
        while let Some(output) = self.relay.outputs.pop_front() {
            self.execute_relay_output(output);
        }

        // The responses that it releases make room for further downloads.
        let transfers = &mut self.relay.transfers;
        self.cluster.fetchers.release_responses(context!(self), &mut self.partitions, transfers, cluster);

        let relay = &mut self.relay;
        relay.transfers.drive(&self.image, self.now, timer);
        if relay.is_active {
            relay.update_activity(self.now.mono_ms);
        }
        if self.shard == ShardId(0)
            && self.settings.rack.is_some()
            && self.partitions.bucket.admits_relay()
            && self.image.supports_relay()
        {
            relay.transfers.sweep_if_due(&self.image, self.now, relay.routes.has_topics());
        }
    }

    fn execute_relay_output(&mut self, output: Output<S::Chunk>) {
        match output {
            Output::Submit(reply_to, key, request) => {
                // A topic that was deleted meanwhile has no replica on any shard.
                let owner = self
                    .image
                    .partition(key)
                    .map_or(self.shard, |_| self.image.owner(key.topic, key.index, self.shard_count));
                self.send_to_shards(reply_to.request_id, InlineVec::from([(owner, reply_to.slot, key, request)]));
            }
            Output::Result(reply_to, result @ PartitionResponse::Fetch(_)) => {
                self.store_partition_response(reply_to, result)
            }
            Output::Result(reply_to, result) => self.handle_partition_response(self.shard, reply_to, result),
            Output::Fence(conn) => {
                self.connections.by_id.entry(conn).and_modify(|conn| conn.is_fenced = true);
                self.relay.routes.note_hazard(self.now.mono_ms);
            }
            Output::Respond(origin, header, data) => k58_envelope::respond(self, origin, &header, Ok(&data)),
            Output::Close(origin, reason) => {
                self.close_connection(origin, &Disconnect::cannot_respond(reason.to_owned()))
            }
        }
    }

    /// Counts the records that a client has sent or received, unless it is in this broker's zone.
    pub(crate) fn count_client_bytes(&mut self, client: &Client, header: &Header, topic: Uuid, bytes: usize) {
        let zones = self.client_zone(client, header).zip(self.settings.rack.as_deref());
        if self.relay.routes.is_relayed(topic) && !zones.is_some_and(|(zone, rack)| names_rack(zone, rack)) {
            self.relay.transfers.traffic.of(topic).other_client_bytes += bytes as u64;
        }
    }

    /// This shard's traffic between zones.
    #[doc(hidden)]
    pub fn zone_report(&self) -> zones::Response {
        let transfers = &self.relay.transfers;
        let (fallback, topics) = (transfers.fallback(self.now.mono_ms), transfers.traffic.report(&self.image));
        zones::Response { shards: self.shard_count, fallback, topics }
    }

    /// Serves [`PrivateCall::Zones`], which needs DESCRIBE on the cluster. `line` names the shard.
    pub(super) fn serve_zones(&mut self, request: &Request<S::Chunk>, line: Option<&str>) {
        let shard = line.and_then(zones::Request::decode).map(|wanted| wanted.shard);
        let result = match shard.filter(|shard| *shard < self.shard_count) {
            Some(shard) if ShardId(shard) != self.shard => return self.forward(ShardId(shard), request),
            Some(_) if self.access(request).may_on_cluster(Operation::Describe) => Ok(self.zone_report().encode()),
            Some(_) => Err(Rejection::from(ErrorCode::ClusterAuthorizationFailed)),
            None => Err(Rejection::from(ErrorCode::InvalidRequest)),
        };
        respond_private(self, request.origin, &request.header, PrivateCall::Zones, result.as_ref().cloned());
    }

    /// The connection of a pending request whose client names a zone.
    fn zoned_connection(&self, request_id: u64) -> Option<ConnId> {
        let request = self.pending_requests.get(request_id)?;
        let Origin { shard, conn, .. } = request.origin;
        let client = &self.connections.by_id.get(&conn).filter(|_| shard == self.shard)?.client;
        self.client_zone(client, &request.header).map(|_| conn)
    }

    fn forward_query(
        &mut self,
        conn: ConnId,
        reply_to: ReplyTo,
        key: PartitionKey,
        request: PartitionRequest<S::Chunk>,
        leader: i32,
    ) {
        self.relay.outbound.push(Part::new(conn, reply_to, key, request), Some(leader));
        self.cluster.wake_ms = 0;
    }
}
