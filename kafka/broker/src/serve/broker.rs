//! The machine of one shard: what it holds, and the one place where inputs are told apart. What each request means is in
//! `api`, how requests are split and gathered in `gather`, what a partition does in `partition`.

use crate::access::{Access, Audit, Granted};
use crate::api::{self, Api};
use crate::connections::heartbeat_wait::Ending;
use crate::connections::sessions::Sessions;
use crate::connections::traffic::REQUEST_BYTES;
use crate::connections::{Client, Conn, Connections, MovedState};
use crate::counters::{Counters, ReplicationCounters};
use crate::group::ask::GroupResult;
use crate::group::service::Groups;
use crate::io::{ConnId, Now, Origin, PartitionKey, ShardId};
use crate::memory::MemoryLimit;
use crate::metadata::{Coordinated, MetadataImage};
use crate::partition::Partitions;
use crate::partition::producers::memory::ProducerMemory;
use crate::partition::request::RoutedResponse;
use crate::request::{Disconnect, Header, Request};
use crate::serve::cluster::Cluster;
use crate::serve::connections::connection_context;
use crate::serve::controller_host::ControllerHost;
use crate::serve::coordinators::Coordinators;
use crate::serve::effects::{Effect, Input};
use crate::serve::group_queries::PendingGroupRequest;
use crate::serve::hanging_transactions::HangingTransactions;
use crate::serve::log_dirs::LogDirs;
use crate::serve::pending_produces::PendingProduces;
use crate::serve::pending_requests::PendingRequests;
use crate::serve::producer_ids::ProducerIds;
use crate::serve::queries::Queries;
use crate::serve::response_buffer::ResponseBuffer;
use crate::serve::shard_message::{ShardEffect, ShardMessage};
use crate::serve::strays::StrayRequests;
use crate::serve::transactions::TxnCaller;
use crate::serve::{group_responses, response_memory, scram_users};
use crate::settings::BrokerSettings;
use crate::share::Shares;
use crate::share::message::ShareMessage;
use crate::share_state::coordinator::ShareCoordinator;
use crate::share_state::{Persister, StateResult};
use crate::store::{LogId, Store};
use crate::txn::ask::TxnResult;
use crate::txn::service::Transactions;
use protocol::ApiKey;
use protocol::large_produce::TopicRef;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// One shard's broker.
///
/// Calling order: [`Broker::new`], then for every turn [`Broker::handle`] for each input, [`Broker::poll_shard_effect`] until it is
/// `None`, and a [`Input::Tick`] no later than [`Broker::next_deadline`]. Answers may leave in another order than their
/// requests came: the transport puts them in order by `seq`.
#[derive(Debug)]
pub struct Broker<S: Store> {
    pub(crate) now: Now,
    pub(crate) shard: ShardId,
    pub(crate) shard_count: u16,
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) image: Arc<MetadataImage>,
    /// The metadata of the last run is known; what comes after is new.
    pub(crate) has_image: bool,
    pub(crate) connections: Connections,
    pub(super) scram: scram_users::ScramState,
    pub(crate) audit: Audit,
    pub(crate) acl_cache: Granted,
    pub(crate) counters: Counters,
    pub(crate) replication_counters: ReplicationCounters,
    /// For those alone, in monotonic microseconds.
    pub(super) request_clock_us: u64,
    pub(crate) telemetry_patterns: api::telemetry::Patterns,
    pub(crate) pending_produces: PendingProduces,
    /// Other requests that wait for parts.
    pub(crate) pending_requests: PendingRequests<S::Chunk>,
    pub(crate) fetch_sessions: Sessions,
    /// From the first use of a share group on.
    pub(super) shares: Option<Box<Shares<S::Chunk>>>,
    pub(crate) partitions: Partitions<S>,
    /// What this turn has to tell other shards, one message each.
    pub(crate) outgoing_responses: BTreeMap<ShardId, Vec<RoutedResponse<S::Chunk>>>,
    pub(crate) coordinators: Coordinators,
    pub(super) group_queries: Queries<PendingGroupRequest, GroupResult>,
    pub(crate) persister: Persister,
    pub(super) share_state_requests: Queries<(Origin, Header), (PartitionKey, StateResult)>,
    pub(super) share_offset_requests: FxHashMap<u64, api::k90_describe_share_group_offsets::Description>,
    pub(super) txn_queries: Queries<TxnCaller<S::Chunk>, TxnResult>,
    pub(super) hanging_transactions: HangingTransactions,
    pub(super) producer_ids: ProducerIds,
    /// What is known and asked of log directories.
    pub(crate) log_dirs: LogDirs,
    pub(super) strays: StrayRequests,
    /// Administration.
    pub(crate) controller_host: ControllerHost<S::Chunk>,
    pub(crate) cluster: Cluster<S::Chunk>,
    pub(crate) effects: VecDeque<ShardEffect<S::Chunk>>,
    pub(super) responses: ResponseBuffer,
    pub(crate) response_memory: response_memory::ResponseMemory,
}

impl<S: Store> Broker<S> {
    /// The broker of shard `me` out of `shards`, without connections and without partitions.
    pub fn new(store: S, me: ShardId, shards: u16, settings: Arc<BrokerSettings>) -> Self {
        assert!(me.0 < shards, "shard {} of {shards}", me.0);
        let slots = settings.fetch_session_slots;
        let share = |limit: MemoryLimit| limit.of_shard(&settings.statics, shards);
        let mut partitions = Partitions::new(store, Arc::clone(&settings));
        partitions.producer_memory = ProducerMemory::new(share(MemoryLimit::Producers));
        Broker {
            now: Now::default(),
            shard: me,
            shard_count: shards,
            image: Arc::new(MetadataImage::new(Arc::clone(&settings))),
            has_image: false,
            connections: Connections::default(),
            scram: scram_users::ScramState::new(me.0),
            audit: Audit::default(),
            acl_cache: Granted::default(),
            counters: Counters::default(),
            replication_counters: ReplicationCounters::default(),
            request_clock_us: 0,
            telemetry_patterns: Default::default(),
            pending_produces: PendingProduces::default(),
            response_memory: response_memory::ResponseMemory::new(share(MemoryLimit::Responses)),
            pending_requests: PendingRequests::new(),
            shares: None,
            fetch_sessions: Sessions::new(slots, share(MemoryLimit::FetchSessions), settings.incarnation, me, shards),
            partitions,
            outgoing_responses: BTreeMap::new(),
            coordinators: Coordinators {
                groups: Groups::new(&settings, me, shards),
                transactions: Transactions::new(&settings, shards),
                share_state: ShareCoordinator::new(&settings, shards),
            },
            group_queries: Queries::new(),
            persister: Persister::new(me),
            share_state_requests: Queries::new(),
            share_offset_requests: FxHashMap::default(),
            txn_queries: Queries::new(),
            hanging_transactions: HangingTransactions::default(),
            producer_ids: ProducerIds::default(),
            log_dirs: LogDirs::default(),
            strays: StrayRequests::default(),
            controller_host: ControllerHost::new(settings.loggers.clone()),
            cluster: Cluster::new(&settings),
            effects: VecDeque::new(),
            responses: ResponseBuffer::default(),
            settings,
        }
    }

    /// Begins to serve, after all recovered logs were adopted: shard 0 reads the metadata log and tells the others.
    pub fn start(&mut self, now: Now) {
        self.now = now;
        self.partitions.start(now);
        if self.shard == ShardId(0) {
            self.start_quorum();
        }
        self.finish_input();
    }

    /// Takes one input, as of `now`.
    pub fn handle(&mut self, input: Input<S::Chunk>, now: Now) {
        let now = self.begin_input(now);
        match input {
            Input::Opened { conn, client } => {
                let quorum_epoch = self.quorum().map(|quorum| quorum.leader().epoch);
                self.connections.open(connection_context!(self), conn, client, quorum_epoch);
            }
            Input::Arrived { conn, state } => {
                self.connections.arrive(connection_context!(self), &mut self.fetch_sessions, conn, state)
            }
            Input::Closed { conn } => {
                self.end_heartbeat_wait(conn, Ending::Closed);
                if let Some(identity) = self.connections.by_id.get(&conn).and_then(|known| known.share_identity) {
                    (0..self.shard_count)
                        .for_each(|to| self.send_share(ShardId(to), ShareMessage::Disconnected(identity)));
                }
                if let Some(ms) = self.connections.remove(conn).and_then(|known| known.auth?.deadline_ms) {
                    self.connections.timers.remove(&(ms, conn));
                }
                self.cancel_fetches(conn);
                if let Some(controller) = self.controller_host.controller() {
                    controller.sessions.disconnected(conn, now.mono_ms);
                }
            }
            Input::Frame { conn, seq, frame } => self.receive_frame(conn, seq, frame),
            Input::SplitFrame { conn, seq, frame, records } => self.receive_split_frame(conn, seq, frame, records),
            Input::Peer { from, msg } => self.handle_released_message(from, msg),
            Input::Store(event) => self.handle_store_event(event),
            Input::ReadDone { ticket, result } => {
                self.partitions.handle_disk_read(ticket, result);
                self.drain_partitions();
            }
            Input::TimeFound { ticket, result } => {
                self.partitions.handle_timestamp_lookup(ticket, result);
                self.drain_partitions();
            }
            Input::DirsMeasured { ticket, volumes } => {
                if let Some(complete) = self.log_dirs.handle_volumes(ticket, volumes) {
                    api::k35_describe_log_dirs::finish(self, complete);
                }
            }
            Input::StoresTried { ticket, result } => self.handle_keystores_validated(ticket, result),
            Input::Cluster(input) => self.handle_cluster_input(input),
            Input::Stopping => {
                self.connections.unmute_all(connection_context!(self));
                self.coordinators.groups.coordinator.end_all_holds(now);
                self.drain_groups();
                self.store_for_next_start();
            }
            Input::Tick => self.tick(),
        }
        self.finish_input();
    }

    /// Returns the time to act on.
    pub(super) fn begin_input(&mut self, system: Now) -> Now {
        (self.now, self.partitions.now_ms) = (self.image.time(system), system.mono_ms);
        self.cluster.system_wall_ms = system.wall_ms;
        if let Some(image) = self.cluster.first_image.take() {
            self.apply_first_image(image);
            self.now = self.image.time(system);
        }
        self.now
    }

    /// Equivalent to [`Broker::handle`] with an [`Input::Frame`], the most frequent input, without moving that large enum.
    pub fn handle_frame(&mut self, conn: ConnId, seq: u64, frame: S::Chunk, now: Now) {
        (self.now, self.partitions.now_ms) = (self.image.time(now), now.mono_ms);
        self.receive_frame(conn, seq, frame);
        self.finish_input();
    }

    /// Handles a message from another shard's broker.
    #[doc(hidden)]
    pub fn handle_message(&mut self, from: ShardId, message: ShardMessage<S::Chunk>, now: Now) {
        self.begin_input(now);
        self.dispatch_message(from, message);
        self.finish_input();
    }

    /// The log's [`Store::previous_start`] has risen or ended.
    #[doc(hidden)]
    pub fn handle_checkpointed_start(&mut self, log: crate::store::LogId, now: Now) {
        self.begin_input(now);
        if let Some(key) = self.partitions.key_of(log) {
            self.partitions.handle_log_start_checkpointed(key);
            self.drain_partitions();
        }
        self.finish_input();
    }

    /// A connection goes to another shard. None of its requests is under way; later answers to it would be lost.
    pub fn detach_connection(&mut self, conn: ConnId) -> Option<MovedState> {
        let known = self.connections.remove(conn)?;
        let session = known.session.and_then(|id| Some((id, Box::new(self.fetch_sessions.take_for_move(id)?))));
        let Conn { client, auth, software, share_identity, .. } = known;
        Some(MovedState { client, session, auth, software, share_identity })
    }

    /// Notes whose partitions a connection of ours works on, and lets it go there if that is nearly all it does.
    pub(crate) fn note_traffic(&mut self, origin: Origin, owner: ShardId, bytes: usize) {
        if !self.settings.core_connection_moves || self.shard_count == 1 || origin.shard != self.shard {
            return;
        }
        let window = self.settings.core_connection_moves_bytes;
        let Some(conn) = self.connections.by_id.get_mut(&origin.conn) else { return };
        if let Some(to) = conn.traffic.record(owner, bytes as u64 + REQUEST_BYTES, window)
            && to != self.shard
        {
            self.effects.push_back(Effect::Move { conn: origin.conn, to });
            // It goes when nothing of it is under way, and reads nothing until then.
            self.end_heartbeat_wait(origin.conn, Ending::NextRequest);
        }
    }

    /// The next effect, until there is none.
    pub fn poll_shard_effect(&mut self) -> Option<ShardEffect<S::Chunk>> {
        let effect = self.responses.pop(&mut self.effects);
        if let Some(Effect::Reply { conn, seq, .. } | Effect::NoReply { conn, seq }) = effect {
            self.record_latencies(conn, seq..seq + 1);
        } else if effect.is_none() {
            self.response_memory.note_taken();
        }
        effect
    }

    /// When [`Input::Tick`] is due at the latest, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<u64> {
        let (produces, waits) = (self.pending_produces.next_deadline(), self.pending_requests.next_deadline());
        let partitions = Some(self.partitions.next_deadline(self.now));
        let suspects = self.hanging_transactions.next_deadline();
        let cluster = Some(self.cluster.wake_ms.min(self.persister.next_deadline().unwrap_or(u64::MAX)));
        let connections = self.connections.timers.first_key_value().map(|((ms, _), _)| *ms);
        let (coordinators, changes) = (self.coordinators.next_deadline(), self.controller_host.deadline());
        [produces, waits, partitions, coordinators, suspects, cluster, changes, connections, self.audit.deadline()]
            .into_iter()
            .flatten()
            .chain(self.shares.as_ref().and_then(|shares| shares.next_deadline()))
            .chain(self.connections.stall_checks.first().map(|(ms, _)| *ms))
            .min()
    }

    fn tick(&mut self) {
        api::k00_produce::expire(self);
        while let Some(id) = self.pending_requests.first_expired(self.now.mono_ms) {
            if self.pending_requests.expire(id) {
                self.complete_request(id);
            }
        }
        self.connections.on_time(connection_context!(self));
        self.audit.on_time(self.now.mono_ms);
        self.partitions.evict_producers(self.now);
        self.retry_parked();
        self.partitions.expire_producers(self.now, || self.image.layers().broker_parsed("producer.id.expiration.ms"));
        self.shares_on_time();
        for &kind in Coordinated::KINDS {
            self.coordinators.of(kind).on_time(self.now);
            self.drain_coordinator(kind);
        }
        if let Some((suspects, query)) = self.hanging_transactions.poll_query(self.now, &self.image) {
            self.send_txn_queries(TxnCaller::Suspects(suspects), [query]);
        }
        self.drive_share_state();
        self.drive_cluster();
    }

    /// Ends a turn: calls back our own askers and sends what is to be told.
    pub(super) fn finish_input(&mut self) {
        self.deliver_append_results();
        self.resume_admin_requests();
        while self.drive_transactions() || (self.shares.is_some() && self.drive_shares()) {
            self.deliver_append_results();
        }
        self.drive_idle_fetches();
        while let Some(id) = self.pending_requests.pop_ready() {
            self.complete_request(id);
        }
        while let Some((to, parts)) = self.outgoing_responses.pop_first() {
            self.effects.push_back(Effect::Send { to, msg: ShardMessage::PartitionResponses { parts } });
        }
    }

    /// What the sender of a request may do.
    pub(crate) fn access<'a>(&'a self, request: &'a Request<S::Chunk>) -> Access<'a> {
        self.access_of(&request.client, request.header.key)
    }

    pub(crate) fn access_of<'a>(&'a self, client: &'a Client, key: ApiKey) -> Access<'a> {
        Access::new(&self.image, client, key).audited(&self.audit, self.now.mono_ms).cached(&self.acl_cache)
    }

    /// The current metadata.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// The log that a connection's large batch for this partition would be appended to, if that is one of this shard which takes
    /// batches as they come, now: there, room may be made for it while it arrives.
    pub fn log_for_in_place_receive(
        &self,
        conn: ConnId,
        topic: &TopicRef<'_>,
        partition: i32,
        batch_bytes: usize,
    ) -> Option<LogId> {
        let known = self.connections.by_id.get(&conn).filter(|known| known.is_authenticated(self.now))?;
        api::k00_produce::log_for_in_place_receive(self, &known.client, topic, partition, batch_bytes)
    }

    fn receive_frame(&mut self, conn: ConnId, seq: u64, frame: S::Chunk) {
        let Some(known) = self.connections.by_id.get_mut(&conn) else { return };
        if known.open_heartbeat.is_some() {
            self.end_heartbeat_wait(conn, Ending::NextRequest);
            return self.receive_frame(conn, seq, frame);
        }

        let (origin, client, bytes) = (Origin { shard: self.shard, conn, seq }, known.client.clone(), &frame[..]);
        known.note_request(seq, bytes, self.request_clock_us);
        if !known.is_authenticated(self.now) {
            return self.receive_unauthenticated_frame(origin, client, frame);
        }

        let (decoded, size) = (known.header_cache.decode(bytes), bytes.len());
        if let Some(gather) = known.follower_wait.interrupt(seq)
            && self.pending_requests.expire(gather)
        {
            self.complete_request(gather);
        }
        match decoded {
            Ok((mut header, body)) => {
                header.throttle_ms = client.throttle_ms;
                let mut request = Request { origin, header, frame, body, client };
                self.throttle(&mut request, size);
                self.serve_request(&request);
            }
            Err(refusal) => self.close_connection(origin, &refusal),
        }
    }

    fn receive_split_frame(&mut self, conn: ConnId, seq: u64, frame: S::Chunk, records: S::Chunk) {
        self.end_heartbeat_wait(conn, Ending::NextRequest);
        let Some(known) = self.connections.by_id.get_mut(&conn) else { return };
        known.note_request(seq, &frame, self.request_clock_us);
        let (origin, client, bytes) =
            (Origin { shard: self.shard, conn, seq }, known.client.clone(), frame.len() + records.len());
        if !known.is_authenticated(self.now) {
            return self.receive_unauthenticated_frame(origin, client, frame);
        }
        let served = Request::decode(origin, client, frame).and_then(|mut request| {
            self.throttle(&mut request, bytes);
            api::k00_produce::handle_split(self, &request, records)
        });
        if let Err(refusal) = served {
            self.close_connection(origin, &refusal);
        }
    }

    /// Serves a request whose header is known.
    pub(crate) fn serve_request(&mut self, request: &Request<S::Chunk>) {
        if let Err(refusal) = self.dispatch(request) {
            self.close_connection(request.origin, &refusal);
        }
    }

    fn dispatch(&mut self, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
        let key = request.header.key;
        let version = request.header.version;
        // The keys that only controllers have are in no table for clients; their decoders know their versions.
        let is_served = request.client.is_at_controller || self.settings.legacy_clients.serves(key, version);
        let api = api::lookup(self, &request.client, key);
        // What goes on to the active controller is authorized there.
        let is_served_here = match api {
            Api::Local(_) | Api::Group(_) | Api::AnyVersion(_) => is_served,
            Api::Quorum => request.client.is_at_controller,
            Api::Controller(_) | Api::TelemetryDisabled | Api::NotServed => false,
        };
        // The quorum has a Fetch of its own, which is not the consumers'.
        let access = self.access(request);
        let access = if matches!(api, Api::Quorum) && key == ApiKey::Fetch { access.as_node() } else { access };
        if is_served_here && let Err(code) = access.cluster() {
            self.deny(request, code);
            return Ok(());
        }
        match api {
            Api::AnyVersion(handle) => handle(self, request),
            Api::Local(handle) if is_served => handle(self, request),
            Api::Group(handle) if is_served => self.serve_group(request, handle),
            Api::Controller(planner) if is_served => self.serve_controller_request(request, planner),
            Api::Quorum => self.serve_quorum_request(request),
            Api::NotServed if key == ApiKey::Envelope => api::k58_envelope::handle_proxy(self, request),
            Api::Local(_) | Api::Group(_) | Api::Controller(_) | Api::NotServed => {
                Err(Disconnect::Version { key, version })
            }
            Api::TelemetryDisabled => api::telemetry::refuse(self, request),
        }
    }

    /// Sends a message to a shard. This shard handles its own at once.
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
                Err(refusal) => self.close_connection(origin, &refusal),
            },
            ShardMessage::EndHeartbeatWait { conn, ending } => {
                self.coordinators.groups.end_hold(self.now, from, conn, ending);
                self.drain_groups();
            }
            ShardMessage::ForwardedResponse { origin, parts } => self.deliver_response(origin, parts),
            ShardMessage::CloseConnection { origin, reason } => {
                self.effects.push_back(Effect::Close { conn: origin.conn, seq: origin.seq, reason });
            }
            ShardMessage::PartitionRequests { request_id: gather, parts } => {
                self.handle_partition_requests(from, gather, parts)
            }
            ShardMessage::PartitionResponses { parts } => {
                for (ticket, tell) in parts {
                    self.handle_partition_response(from, ticket, tell);
                }
            }
            ShardMessage::UnwatchFetch { request_id: gather } => self.partitions.cancel_delayed_fetch(from, gather),
            ShardMessage::Share(payload) => self.handle_share_message(from, *payload.0),
            ShardMessage::IdleFetch(message) => self.handle_idle_message(from, message),
            ShardMessage::GroupQuery { reply_to: ticket, query } => {
                match self.coordinators.groups.query(self.now, ticket, query) {
                    Some(answer) => self.send_group_result(ticket, answer),
                    None => self.drain_groups(),
                }
            }
            ShardMessage::GroupResult { reply_to: ticket, result } => {
                if let Some((gather, answers)) = self.group_queries.fill(ticket, result) {
                    group_responses::respond_to_queries(self, &gather, answers);
                }
            }
            ShardMessage::TxnQuery { reply_to: ticket, query } => {
                if let Err(code) = self.coordinators.transactions.query(self.now, &self.image, ticket, query) {
                    self.send_txn_result(ticket, Err(code));
                }
            }
            ShardMessage::TxnResult { reply_to: ticket, result } => {
                if let Some((asker, answers)) = self.txn_queries.fill(ticket, result) {
                    self.complete_txn_queries(asker, &answers);
                }
            }
            ShardMessage::ShareState(message) => self.handle_state_message(message),
            ShardMessage::ListReplicas { request_id: gather, wanted } => {
                let replicas = self.partitions.describe_log_dirs(&wanted);
                self.send(from, ShardMessage::ReplicasListed { request_id: gather, replicas });
            }
            ShardMessage::ReplicasListed { request_id: gather, replicas } => {
                if let Some(complete) = self.log_dirs.handle_replicas(gather, replicas) {
                    api::k35_describe_log_dirs::finish(self, complete);
                }
            }
            ShardMessage::PreferredDir(wish) => self.log_dirs.wish(wish),
            ShardMessage::Image(image) => {
                let version = image.version();
                self.apply_image(image);
                self.effects.push_back(Effect::Send { to: from, msg: ShardMessage::ImageApplied { version } });
            }
            ShardMessage::ImageApplied { version } => self.cluster.shard_applied(from, version),
            ShardMessage::ShutdownAllowed => self.cluster.leave(),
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
