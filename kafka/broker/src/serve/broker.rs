//! The [`Broker`] of one shard: its state, and its entry points. Their caller, the *host*, is the event loop that does
//! the broker's I/O (`node/src/shard.rs`). The path of a request continues in `dispatch`.

use crate::access::{AclCache, Audit};
use crate::api;
use crate::connections::heartbeat_hold::HoldEndReason;
use crate::connections::sessions::Sessions;
use crate::connections::traffic::REQUEST_BYTES;
use crate::connections::{Conn, Connections, MovedState};
use crate::counters::{Counters, ReplicationCounters};
use crate::group::query::GroupResult;
use crate::group::service::Groups;
use crate::io::{ConnId, Now, Origin, PartitionKey, ShardId};
use crate::memory::MemoryLimit;
use crate::metadata::{CoordinatorType, MetadataImage};
use crate::partition::Partitions;
use crate::partition::producers::memory::ProducerMemory;
use crate::partition::request::RoutedResponse;
use crate::relay::Relay;
use crate::request::Header;
use crate::serve::cluster::Cluster;
use crate::serve::connections::connection_context;
use crate::serve::controller_host::ControllerHost;
use crate::serve::coordinators::Coordinators;
use crate::serve::group_queries::PendingGroupRequest;
use crate::serve::hanging_transactions::HangingTransactions;
use crate::serve::host::{Effect, Input};
use crate::serve::log_dirs::LogDirs;
use crate::serve::pending_produces::PendingProduces;
use crate::serve::pending_requests::PendingRequests;
use crate::serve::producer_ids::ProducerIds;
use crate::serve::queries::Queries;
use crate::serve::response_buffer::ResponseBuffer;
use crate::serve::shard_message::ShardMessage;
use crate::serve::strays::StrayRequests;
use crate::serve::transactions::TxnCaller;
use crate::serve::{response_memory, scram_users};
use crate::settings::BrokerSettings;
use crate::share::Shares;
use crate::share::message::ShareMessage;
use crate::share_state::coordinator::ShareCoordinator;
use crate::share_state::{Persister, StateResult};
use crate::store::{LogId, Storage, StorageEvent};
use crate::txn::operation::TxnResult;
use crate::txn::service::Transactions;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// One shard's broker.
///
/// Calling order:
///
/// 1. [`Broker::new`], [`Broker::adopt`] for each recovered log, then [`Broker::start`].
/// 2. In each iteration of the event loop, [`Broker::handle_input`] for each input, then [`Broker::poll_shard_effect`]
///    until it returns `None`.
/// 3. An [`Input::Tick`] no later than [`Broker::next_deadline`].
///
/// Responses may complete out of order. The transport puts them back in request order, by `seq`.
#[derive(Debug)]
pub struct Broker<S: Storage> {
    /// The time of the input that is being handled.
    pub(crate) now: Now,
    /// This shard's id.
    pub(crate) shard: ShardId,
    pub(crate) shard_count: u16,
    pub(crate) settings: Arc<BrokerSettings>,
    /// The cluster metadata that this shard has applied.
    pub(crate) image: Arc<MetadataImage>,
    /// The first image has been applied. Partitions that appear in later images are new, not recovered.
    pub(crate) has_image: bool,

    pub(crate) connections: Connections,
    pub(super) scram: scram_users::ScramState,
    pub(crate) audit: Audit,
    pub(crate) acl_cache: AclCache,

    /// The replicas that this shard owns, like Kafka's `ReplicaManager`.
    pub(crate) partitions: Partitions<S>,
    /// Produce requests that wait for their partitions' results.
    pub(crate) pending_produces: PendingProduces,
    /// Fetches and other requests that wait for their partitions' results.
    pub(crate) pending_requests: PendingRequests<S::Chunk>,
    pub(crate) fetch_sessions: Sessions,
    /// Partition results for other shards, collected so that each shard gets one message per input.
    pub(crate) outgoing_responses: BTreeMap<ShardId, Vec<RoutedResponse<S::Chunk>>>,

    pub(crate) coordinators: Coordinators,
    pub(super) group_queries: Queries<PendingGroupRequest, GroupResult>,
    pub(super) txn_operations: Queries<TxnCaller<S::Chunk>, TxnResult>,
    pub(super) hanging_transactions: HangingTransactions,
    pub(super) producer_ids: ProducerIds,

    /// Share sessions and share partitions. Allocated when a share group is first used.
    pub(super) shares: Option<Box<Shares<S::Chunk>>>,
    /// The client of the share coordinators.
    pub(crate) persister: Persister,
    pub(super) share_state_requests: Queries<(Origin, Header), (PartitionKey, StateResult)>,
    pub(super) share_offset_requests: FxHashMap<u64, api::k90_describe_share_group_offsets::PendingDescribeOffsets>,

    pub(crate) controller_host: ControllerHost<S::Chunk>,
    pub(crate) cluster: Cluster<S::Chunk>,
    /// Replication through the bucket.
    pub(crate) relay: Relay<S::Chunk>,
    pub(crate) log_dirs: LogDirs,
    pub(super) strays: StrayRequests,

    pub(crate) counters: Counters,
    pub(crate) replication_counters: ReplicationCounters,
    /// The clock for request latencies, in monotonic microseconds.
    pub(super) request_clock_us: u64,
    pub(crate) telemetry_patterns: api::telemetry::Patterns,

    pub(crate) effects: VecDeque<Effect<S::Chunk>>,
    pub(super) responses: ResponseBuffer,
    pub(crate) response_memory: response_memory::ResponseMemory,
}

impl<S: Storage> Broker<S> {
    /// Creates the broker of `shard`, without connections or partitions.
    pub fn new(store: S, shard: ShardId, shard_count: u16, settings: Arc<BrokerSettings>) -> Self {
        assert!(shard.0 < shard_count, "shard {} of {shard_count}", shard.0);
        let slots = settings.fetch_session_slots;
        let shard_limit = |limit: MemoryLimit| limit.of_shard(&settings.statics, shard_count);
        let mut partitions = Partitions::new(store, Arc::clone(&settings));
        partitions.producer_memory = ProducerMemory::new(shard_limit(MemoryLimit::Producers));
        Broker {
            now: Now::default(),
            shard,
            shard_count,
            image: Arc::new(MetadataImage::new(Arc::clone(&settings))),
            has_image: false,
            connections: Connections::default(),
            scram: scram_users::ScramState::new(shard.0),
            audit: Audit::default(),
            acl_cache: AclCache::default(),
            counters: Counters::default(),
            replication_counters: ReplicationCounters::default(),
            request_clock_us: 0,
            telemetry_patterns: Default::default(),
            pending_produces: PendingProduces::default(),
            response_memory: response_memory::ResponseMemory::new(shard_limit(MemoryLimit::Responses)),
            pending_requests: PendingRequests::new(),
            shares: None,
            fetch_sessions: Sessions::new(
                slots,
                shard_limit(MemoryLimit::FetchSessions),
                settings.incarnation,
                shard,
                shard_count,
            ),
            partitions,
            outgoing_responses: BTreeMap::new(),
            coordinators: Coordinators {
                groups: Groups::new(&settings, shard, shard_count),
                transactions: Transactions::new(&settings, shard_count),
                share_state: ShareCoordinator::new(&settings, shard_count),
            },
            group_queries: Queries::new(),
            persister: Persister::new(shard),
            share_state_requests: Queries::new(),
            share_offset_requests: FxHashMap::default(),
            txn_operations: Queries::new(),
            hanging_transactions: HangingTransactions::default(),
            producer_ids: ProducerIds::default(),
            log_dirs: LogDirs::default(),
            strays: StrayRequests::default(),
            controller_host: ControllerHost::new(settings.loggers.clone()),
            cluster: Cluster::new(&settings),
            relay: Relay::new(),
            effects: VecDeque::new(),
            responses: ResponseBuffer::default(),
            settings,
        }
    }

    /// Starts serving. Call it after adopting all recovered logs. Shard 0 joins the metadata quorum, and publishes the
    /// metadata to the other shards.
    pub fn start(&mut self, now: Now) {
        self.now = now;
        self.partitions.start(now);
        if self.shard == ShardId(0) {
            self.start_quorum();
        }
        self.finish_input();
    }

    /// Handles one input at the time `now`.
    pub fn handle_input(&mut self, input: Input<S::Chunk>, now: Now) {
        let now = self.begin_input(now);
        match input {
            Input::Opened { conn, client } => {
                let quorum_epoch = self.quorum().map(|quorum| quorum.leader().epoch);
                self.connections.open(connection_context!(self), conn, client, quorum_epoch);
                self.connections.by_id.entry(conn).and_modify(|it| it.opened_ms = now.mono_ms);
            }
            Input::Migrated { conn, state } => {
                self.connections.attach(connection_context!(self), &mut self.fetch_sessions, conn, state)
            }
            Input::Closed { conn } => self.handle_closed(conn),
            Input::Frame { conn, seq, frame } => self.receive_frame(conn, seq, frame),
            Input::SplitFrame { conn, seq, frame, records } => self.receive_split_frame(conn, seq, frame, records),
            Input::ReadDone { ticket, result } => {
                self.partitions.handle_disk_read(ticket, result);
                self.drain_partitions();
            }
            Input::TimestampFound { ticket, result } => {
                self.partitions.handle_timestamp_lookup(ticket, result);
                self.drain_partitions();
            }
            Input::DirsMeasured { ticket, volumes } => {
                if let Some(complete) = self.log_dirs.handle_volumes(ticket, volumes) {
                    api::k35_describe_log_dirs::finish(self, complete);
                }
            }
            Input::KeystoresValidated { ticket, result } => self.handle_keystores_validated(ticket, result),
            Input::Cluster(input) => self.handle_cluster_input(input),
            Input::Stopping => {
                self.connections.unmute_all(connection_context!(self));
                self.coordinators.groups.coordinator.end_all_holds(now);
                self.drain_groups();
                self.store_for_next_start();
                self.partitions.with_tiering(|tiering| tiering.end_backup());
            }
            Input::Tick => self.tick(),
        }
        self.finish_input();
    }

    /// Sets the current time for an input, and returns it. It differs from the system clock while this node's clock is
    /// being corrected.
    pub(crate) fn begin_input(&mut self, system: Now) -> Now {
        (self.now, self.partitions.now_ms) = (self.image.time(system), system.mono_ms);
        self.cluster.system_wall_ms = system.wall_ms;
        if let Some(image) = self.cluster.first_image.take() {
            self.apply_first_image(image);
            self.now = self.image.time(system);
        }
        self.now
    }

    /// The fast path for an [`Input::Frame`], the most frequent input. It avoids moving that large enum, and only sets
    /// the time: the input that opened the connection has already applied the first metadata image.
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

    /// Handles an event of this shard's storage, such as a new durable offset. Pass only those that
    /// [affect a partition](StorageEvent::affects_partition).
    pub fn handle_storage_event(&mut self, event: &StorageEvent, now: Now) {
        self.begin_input(now);
        self.dispatch_storage_event(event);
        self.finish_input();
    }

    /// Handles a change of the log start offset that storage has checkpointed for `log`.
    #[doc(hidden)]
    pub fn handle_checkpointed_start(&mut self, log: LogId, now: Now) {
        self.begin_input(now);
        if let Some(key) = self.partitions.key_of(log) {
            self.partitions.handle_log_start_checkpointed(key);
            self.drain_partitions();
        }
        self.finish_input();
    }

    /// Removes a connection that moves to another shard, and returns its state. It must have no request in flight,
    /// because the response would be lost.
    pub fn detach_connection(&mut self, conn: ConnId) -> Option<MovedState> {
        let connection = self.connections.remove(conn)?;
        let session = connection.session.and_then(|id| Some((id, Box::new(self.fetch_sessions.take_for_move(id)?))));
        let Conn { client, auth, software, share_identity, opened_ms, is_fenced, .. } = connection;
        Some(MovedState { client, session, auth, software, share_identity, opened_ms, is_fenced })
    }

    /// Counts a connection's traffic to the partitions of `owner`. If one other shard gets nearly all of it, the
    /// connection is moved there (`core.connection.moves`).
    pub(crate) fn note_traffic(&mut self, origin: Origin, owner: ShardId, bytes: usize) {
        if !self.settings.core_connection_moves || self.shard_count == 1 || origin.shard != self.shard {
            return;
        }
        let window = self.settings.core_connection_moves_bytes;
        let Some(conn) = self.connections.by_id.get_mut(&origin.conn) else { return };
        // Acknowledgements must not wait for a move behind a delayed fetch, so only a result that ends the delay starts one.
        if conn.is_follower && bytes == 0 {
            return;
        }
        if let Some(to) = conn.traffic.record(owner, bytes as u64 + REQUEST_BYTES, window)
            && to != self.shard
        {
            conn.follower_wait.is_moving = conn.is_follower;
            self.effects.push_back(Effect::Move { conn: origin.conn, to });
            // The connection is not read until it has moved, and it moves only once no request is in flight.
            self.end_heartbeat_hold(origin.conn, HoldEndReason::NextRequest);
        }
    }

    /// Returns the next effect, or `None` when all have been taken.
    pub fn poll_shard_effect(&mut self) -> Option<Effect<S::Chunk>> {
        let effect = self.responses.pop(&mut self.effects);
        if let Some(Effect::Reply { conn, seq, .. } | Effect::NoReply { conn, seq }) = effect {
            self.record_latencies(conn, seq..seq + 1);
        } else if effect.is_none() {
            self.response_memory.record_polled();
        }
        effect
    }

    /// The latest time for the next [`Input::Tick`], in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<u64> {
        let deadlines = [
            self.pending_produces.next_deadline(),
            self.pending_requests.next_deadline(),
            Some(self.partitions.next_deadline(self.now)),
            self.coordinators.next_deadline(),
            self.hanging_transactions.next_deadline(),
            Some(self.cluster.wake_ms),
            self.persister.next_deadline(),
            self.controller_host.deadline(),
            self.connections.timers.first_key_value().map(|((ms, _), _)| *ms),
            self.connections.stall_checks.first().map(|(ms, _)| *ms),
            self.audit.deadline(),
            self.shares.as_ref().and_then(|shares| shares.next_deadline()),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Releases everything that is held for a closed connection.
    fn handle_closed(&mut self, conn: ConnId) {
        self.end_heartbeat_hold(conn, HoldEndReason::Closed);

        // Its share sessions may be on any shard.
        if let Some(identity) = self.connections.by_id.get(&conn).and_then(|connection| connection.share_identity) {
            (0..self.shard_count).for_each(|to| self.send_share(ShardId(to), ShareMessage::Disconnected(identity)));
        }

        if let Some(ms) = self.connections.remove(conn).and_then(|connection| connection.auth?.deadline_ms) {
            self.connections.timers.remove(&(ms, conn));
        }
        self.cancel_fetches(conn);
        self.close_relayed(conn);

        // The connection may have carried a broker's heartbeats to the controller.
        if let Some(controller) = self.controller_host.controller() {
            controller.sessions.disconnected(conn, self.now.mono_ms);
        }
    }

    /// Runs all timers that have expired.
    fn tick(&mut self) {
        api::k00_produce::expire(self);
        while let Some(id) = self.pending_requests.first_expired(self.now.mono_ms) {
            if self.pending_requests.expire(id) {
                self.complete_request(id);
            }
        }

        if self.connections.handle_timers(connection_context!(self)) {
            self.poll_kerberos_logins();
        }
        self.audit.handle_timers(self.now.mono_ms);

        self.partitions.evict_producers(self.now);
        self.deny_remote_requests();
        self.partitions.drive_remote(self.now);
        self.retry_blocked();
        self.partitions.expire_producers(self.now, || self.image.layers().broker_parsed("producer.id.expiration.ms"));

        self.handle_share_timers();
        for &kind in CoordinatorType::KINDS {
            self.coordinators.of(kind).handle_timers(self.now);
            self.drain_coordinator(kind);
        }

        if let Some((suspects, query)) = self.hanging_transactions.poll_query(self.now, &self.image) {
            self.send_txn_operations(TxnCaller::HangingCheck(suspects), [query]);
        }

        self.drive_share_state();
        self.drive_cluster();
    }

    /// Completes the work that an input has made possible. Doing it once, at the end, batches appends and messages.
    pub(crate) fn finish_input(&mut self) {
        self.deliver_append_results();
        self.resume_admin_requests();

        // Route the partitions' queued results, such as those of a Produce request. They may give the transaction
        // coordinator and the share partitions work, which may in turn queue more results.
        loop {
            self.drain_partitions();
            if !(self.drive_transactions() || (self.shares.is_some() && self.drive_shares())) {
                break;
            }
            self.deliver_append_results();
        }

        // Follower fetches complete last, so that they include everything that this input has appended.
        self.drive_idle_fetches();
        self.drive_parked_fetches();
        while let Some(id) = self.pending_requests.pop_ready() {
            self.complete_request(id);
            self.drive_parked_fetches();
        }

        while let Some((to, parts)) = self.outgoing_responses.pop_first() {
            self.effects.push_back(Effect::Send { to, msg: ShardMessage::PartitionResponses { parts } });
        }
    }

    /// The current metadata.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }
}
