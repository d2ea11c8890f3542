//! The event loop. A node runs one shard per core: a thread with its own connections, partitions and I/O driver.
//!
//! The transports, the broker and the logs are state machines that never block. One iteration of the loop, a *turn*,
//! passes the driver's completions to them. The broker does no I/O. The transports return their socket operations,
//! which the loop submits. The logs submit their disk operations, and spawn their I/O tasks, themselves:
//!
//! ```text
//!  completions                                                                   submissions
//!  socket ───► transport ── requests ──► ┌────────┐ ── responses ──► transport ──► socket
//!  disk ─────► logs ─────── durable ───► │ broker │ ── append, truncate ─► logs ──► disk
//!  disk ─────► tasks ────── records ───► │        │ ── disk reads ──────► tasks ──► disk
//!  other shards ─────────── messages ──► └────────┘ ── messages ──────────────────► other shards
//! ```
//!
//! A turn batches its work: it reaps and submits once, sends once per connection, and wakes each other shard at most
//! once. This module only orders the steps. `connections` passes requests to the broker, `effects` carries out what the
//! broker decides, `reads` serves fetches from disk, `cluster` manages the connections to other nodes, and `remote`
//! calls the tiering service.
//!
//! Two test hooks appear all along these paths. `marks::reached!` is a coverage point of the simulator.
//! `marks::injected_bug!` enables a bug that the tests must catch, and is false in a normal build.

mod broker_reserve;
mod cluster;
mod connections;
mod effects;
mod log_dirs;
mod probes;
mod reads;
mod remote;
mod shutdown;
pub(crate) mod startup;
mod stray_dirs;

pub use crate::transports::adopted::ControllerQuic;

use crate::cluster::addresses::NodeAddresses;
use crate::cluster::dial::Dialer;
use crate::disk_reads::{DiskReadQueue, MEMORY_POLL_MS};
use crate::lifecycle::Lifecycle;
use crate::log_throttle::LogThrottle;
use crate::mailboxes::{MailboxItem, Mailboxes, MigratedConnection};
use crate::metrics::{Probe, SupplementSlot};
use crate::reconfig::MainThreadTask;
use crate::store::cluster_files::ClusterSink;
use crate::store::{EngineChunk, EngineStore};
use crate::zero_copy;
use broker::api::telemetry::Pushed;
use broker::internal::{Input, Storage, ViaStore};
use broker::store::LogId;
use broker::{Broker, Now};
use engine::internal::LatencyHistogram;
use engine::io::{OpCompletion, Owner};
use engine::log::ShutdownError;
use engine::mailbox::Parking;
use engine::shard::Io;
use engine::time::Mono;
use shutdown::Phase;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use tiering::request::Port;
use transport::server::ServerTransport;
use transport::{Event, Namespace, TransportSet};

/// What the event loop does after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Work is waiting: run the next turn at once.
    Again,
    /// Park until this deadline, if there is one, or until an operation completes.
    Park(Option<Mono>),
    /// The shard has stopped; [`Shard::take_result`] says how.
    Finished,
}

/// One core's event loop, and the state machines that it drives.
///
/// Call [`Shard::turn`] until it returns [`Turn::Finished`], and park as it says in between. [`Shard::run`] does that.
///
/// The node runs `Shard<Direct>`; [`EngineStore`] explains `R`. The methods that reach most of the broker are never
/// inlined, so that other crates link to this crate's instance of them and do not compile the broker again.
pub struct Shard<R = ViaStore>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    io: Io,

    /// The transports of the broker's listeners, for clients and followers.
    pub(crate) transports: TransportSet,
    /// The memory budget of each of those transports.
    pub(crate) transport_budget_bytes: usize,
    /// The transports of the controller listeners. Empty, except on shard 0 of a controller.
    pub(crate) controller_transports: TransportSet,
    /// The outgoing connections to other nodes, such as those of the replica fetchers.
    dialer: Dialer,
    /// Connections that migrated here before the metadata was loaded, or before their transport was open.
    pending_connections: Vec<MigratedConnection>,
    /// The connections from a broker's IP address that have not sent a request yet, and so may still be clients.
    unidentified: broker_reserve::Unidentified,
    /// Tracks the other nodes' IP addresses. Only shard 0 of a node in a cluster has it.
    addresses: Option<NodeAddresses>,

    /// This shard's part of the broker. It owns the store, which has the logs of the shard's partitions.
    broker: Broker<EngineStore<R>>,
    mailboxes: Mailboxes,
    lifecycle: Arc<Lifecycle>,
    phase: Phase,
    /// The inputs that tasks and outgoing connections have produced for the broker: disk reads, and responses from
    /// other nodes.
    inbox: Rc<RefCell<VecDeque<Input<EngineChunk>>>>,
    /// Adds the results of cluster I/O to the inbox.
    cluster_sink: ClusterSink,
    to_main_thread: Box<dyn FnMut(MainThreadTask)>,
    /// The first log write that failed before clients could connect.
    startup_failure: Option<String>,

    /// The disk reads that wait for memory.
    disk_reads: Rc<RefCell<DiskReadQueue>>,
    /// The bytes of memory that those reads wait for, as last published to `lifecycle`.
    read_demand_bytes: usize,
    /// Timestamp lookups to repeat, because their segment was replaced or deleted: ticket, log and timestamp.
    timestamp_retries: Rc<RefCell<Vec<(u64, LogId, i64)>>>,
    external_journals: log_dirs::ExternalJournals,
    probed_dirs: log_dirs::ProbedDirs,
    stray_result: stray_dirs::StrayResult,
    /// The connection to the tiering service. Without a bucket it is `None` until the broker makes a request.
    remote: Option<Box<dyn Port>>,

    /// Requests for this shard's metrics.
    probes: Option<Receiver<Probe>>,
    /// The metrics that `ShardReading` has no field for. The shard publishes them before it responds to a request from
    /// `probes`.
    pub(crate) supplement: SupplementSlot,
    /// Receives the metrics that clients push (KIP-714).
    client_metrics: Option<SyncSender<Box<Pushed>>>,
    fetch_counters: FetchCounters,
    turn_times: LatencyHistogram,
    /// The number of SIGUSR1 requests when the counters were last logged.
    counter_requests: usize,
    log_throttle: LogThrottle,

    /// Empty between turns; kept for its capacity.
    completions: Vec<OpCompletion>,
    /// Empty between turns; kept for its capacity.
    events: VecDeque<Event>,
}

/// The record bytes in fetch responses, and the part of them that had to be copied.
#[derive(Clone, Copy, Debug, Default)]
struct FetchCounters {
    bytes: u64,
    copied_bytes: u64,
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Creates a shard around a broker whose logs have been recovered, and starts that broker.
    #[inline(never)]
    pub fn with_transports(
        io: Io,
        transports: TransportSet,
        broker: Broker<EngineStore<R>>,
        mailboxes: Mailboxes,
        lifecycle: Arc<Lifecycle>,
        disk_reads: DiskReadQueue,
    ) -> Self {
        let inbox = Rc::new(RefCell::new(VecDeque::new()));
        let queue = Rc::clone(&inbox);
        let cluster_sink: ClusterSink = Rc::new(move |input| queue.borrow_mut().push_back(Input::Cluster(input)));
        let dialer = Dialer::with_sink(io.clone(), Rc::clone(&cluster_sink));
        let mut shard = Shard {
            io,
            broker,
            mailboxes,
            lifecycle,
            phase: Phase::Serving,
            inbox,
            cluster_sink,
            to_main_thread: Box::new(drop),
            startup_failure: None,
            transports,
            transport_budget_bytes: usize::MAX,
            controller_transports: TransportSet::default(),
            dialer,
            pending_connections: Vec::new(),
            unidentified: broker_reserve::Unidentified::default(),
            addresses: None,
            disk_reads: Rc::new(RefCell::new(disk_reads)),
            read_demand_bytes: 0,
            timestamp_retries: Rc::default(),
            external_journals: log_dirs::ExternalJournals::default(),
            probed_dirs: log_dirs::ProbedDirs::default(),
            stray_result: Rc::default(),
            remote: None,
            probes: None,
            supplement: Arc::default(),
            client_metrics: None,
            fetch_counters: FetchCounters::default(),
            turn_times: LatencyHistogram::default(),
            counter_requests: 0,
            log_throttle: LogThrottle::default(),
            completions: Vec::new(),
            events: VecDeque::new(),
        };

        let now = shard.clock(shard.io.now());
        shard.broker.start(now);
        shard
    }

    /// This shard's index, from 0.
    pub fn index(&self) -> usize {
        usize::from(self.mailboxes.shard_id().0)
    }

    /// This shard's part of the broker.
    pub fn broker(&self) -> &Broker<EngineStore<R>> {
        &self.broker
    }

    /// Returns true until a shutdown begins.
    pub(crate) fn is_serving(&self) -> bool {
        matches!(self.phase, Phase::Serving)
    }

    /// Runs the event loop until `is_done` holds, and returns true. Returns false if the shard stops first.
    pub fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> bool {
        loop {
            match self.turn() {
                Turn::Finished => return false,
                _ if is_done(self) => return true,
                Turn::Again => {}
                Turn::Park(until) => {
                    if let Some(_parking) = self.prepare_park() {
                        self.io.park(until);
                    }
                }
            }
        }
    }

    /// Runs the event loop until the shard has stopped.
    pub fn run(mut self) -> Result<(), ShutdownError> {
        while self.run_until(|_| false) {}
        self.take_result().unwrap_or(Ok(()))
    }

    /// Announces that this shard is about to park. While the guard lives, other shards wake it when they send it a
    /// message. Returns `None` if a message is already waiting.
    pub fn prepare_park(&mut self) -> Option<Parking> {
        self.mailboxes.park()
    }

    /// Whether the logs were closed cleanly. It is available once, after [`Turn::Finished`].
    pub fn take_result(&mut self) -> Option<Result<(), ShutdownError>> {
        match &mut self.phase {
            Phase::Stopped(result) => result.take(),
            _ => None,
        }
    }

    /// Runs one iteration of the event loop. It never blocks.
    #[inline(never)]
    pub fn turn(&mut self) -> Turn {
        let began = self.io.now();
        let now = self.reap_completions();
        if matches!(self.phase, Phase::Closing(_) | Phase::Stopped(_)) {
            return self.turn_closing(now);
        }

        self.transports.values_mut().for_each(|transport| transport.tick(now));
        self.advance_shutdown(now);
        if matches!(self.phase, Phase::Closing(_)) {
            return Turn::Again;
        }

        // The broker measures request latency with this clock. It also needs the bytes by which the transports exceed
        // their memory budgets, which count against `responses.bytes.max`.
        self.broker.set_request_clock(now.0 / 1_000);
        let excess_bytes =
            self.transports.values().map(|it| it.used_bytes().saturating_sub(self.transport_budget_bytes));
        self.broker.record_network_overcommit(|| excess_bytes.sum());
        self.serve_metrics_requests();

        // All requests are handled before any write starts, so that their appends share writes and fsyncs.
        self.process_inputs(now);
        self.drive_stray_dir_task();
        self.process_effects(now);
        self.start_reads();

        self.submit_client_ops();
        self.submit_cluster_ops();
        self.submit_remote_requests();
        self.send_migrating_connections();
        self.forward_datagrams();
        self.mailboxes.flush(&self.io);

        self.log_counters_if_requested();
        self.turn_times.record(self.io.now().since(began));
        self.next_turn(now)
    }

    /// Polls the driver and the tasks, and passes each completion to the state machine that submitted its operation.
    /// Returns the time of this turn.
    fn reap_completions(&mut self) -> Mono {
        let mut completions = std::mem::take(&mut self.completions);
        self.io.turn(&mut completions);

        let now = self.io.now();
        for done in completions.drain(..) {
            match done.token.owner() {
                Owner::Log => self.complete_log_op(done),
                Owner::Net => match Namespace::of_op(done.token) {
                    Namespace::DIALER => self.dialer.transport.handle(done, now),
                    namespace => self.transports.owner_mut(namespace).handle(done, now),
                },
                Owner::Node => self.complete_controller_op(done, now),
                Owner::Task => unreachable!("Io delivers the completions of tasks"),
            }
        }
        self.completions = completions;
        now
    }

    /// While the logs are closing, they belong to the shutdown and no longer to the broker's store.
    fn complete_log_op(&mut self, done: OpCompletion) {
        match &mut self.phase {
            Phase::Closing(closing) => closing.logs.handle(done),
            _ => self.broker.store_mut().logs.handle(done),
        }
    }

    /// Passes all new input to the broker.
    fn process_inputs(&mut self, mono: Mono) {
        let now = self.clock(mono);

        // Other shards send requests for this shard's partitions, and responses to this shard's requests.
        while let Some((from, item)) = self.mailboxes.receive_item() {
            match item {
                MailboxItem::Bundle(bundle) => self.broker.handle_bundle(from, bundle, now),
                MailboxItem::Message(msg) => self.broker.handle_message(from, msg, now),
                MailboxItem::Connection(migrated) => self.pending_connections.push(*migrated),
                MailboxItem::Datagrams(datagrams) => self.receive_datagrams(*datagrams, mono),
            }
        }

        // Without the metadata, every topic would look unknown to a migrated connection.
        if self.is_loaded() {
            std::mem::take(&mut self.pending_connections)
                .into_iter()
                .for_each(|migrated| self.adopt_connection(migrated, mono, now));
        }

        // Requests to the controller are handled before those of clients and followers.
        self.poll_controller_events(mono, now);
        self.dialer.tick(mono);
        while self.transports.values_mut().any(|transport| transport.poll_events(&mut self.events)) {
            while let Some(event) = self.events.pop_front() {
                self.handle_transport_event(event, now);
            }
        }
        self.expire_unidentified(mono);

        // The inbox has completed disk reads and responses from other nodes, such as a leader's Fetch responses.
        loop {
            let Some(input) = self.inbox.borrow_mut().pop_front() else { break };
            self.broker.handle_input(input, now);
        }
        self.receive_remote_results(now);

        // Timers come last, so that a delayed fetch or produce that these inputs complete does not time out.
        if self.broker.next_deadline().is_some_and(|at| at <= now.mono_ms) {
            self.report_disk_progress();
            self.broker.handle_input(Input::Tick, now);
        }
    }

    /// Submits the accepts, receives and sends of the broker's listeners.
    fn submit_client_ops(&mut self) {
        for transport in self.transports.values_mut() {
            zero_copy::lease_buffers(transport, &mut self.broker);

            // Each request may produce messages to other shards, so full mailboxes apply backpressure to the
            // connections.
            transport.set_read_pressure(self.mailboxes.is_congested());
            while let Some((token, op)) = transport.poll_op() {
                self.io.submit(token, op);
            }
        }
    }

    /// Returns `Turn::Again` if work is left, and otherwise parks until the earliest deadline of any state machine.
    fn next_turn(&self, now: Mono) -> Turn {
        if !self.inbox.borrow().is_empty()
            || (matches!(self.phase, Phase::ControlledShutdown) && self.broker.may_stop())
            || (matches!(self.phase, Phase::BackingUp { .. }) && self.broker.is_backed_up())
        {
            return Turn::Again;
        }

        let broker = self.broker.next_deadline().map(|at| Mono(at.saturating_mul(1_000_000)));
        let drain = match self.phase {
            Phase::Draining { until } => until,
            Phase::BackingUp { until } => Some(until),
            _ => None,
        };
        let logs = self.broker.store().logs.next_deadline();
        let disk_reads = (self.read_demand_bytes > 0).then(|| now.plus_millis(MEMORY_POLL_MS));
        let transports = self.transports.values().filter_map(ServerTransport::next_deadline).min();
        let remote = self.remote_deadline();
        let until = [
            transports,
            self.cluster_deadline(),
            self.unidentified.deadline(),
            broker,
            logs,
            drain,
            disk_reads,
            remote,
        ]
        .into_iter()
        .flatten()
        .min();
        if until.is_some_and(|at| at <= now) { Turn::Again } else { Turn::Park(until) }
    }

    /// The monotonic and the wall clock, for the broker. Milliseconds are rounded down, so that no deadline expires
    /// early.
    fn clock(&self, mono: Mono) -> Now {
        Now { mono_ms: mono.0 / 1_000_000, wall_ms: self.io.wall().0 }
    }
}
