//! The one loop: a shard's machines around its driver, turn by turn.
//!
//! ```text
//!            ┌────────────── completions ───────────────┐
//!   driver ──┼─► transport ── frames ──► broker ── replies ─► transport ── sends, receives ─► driver
//!            ├─► logs ─────── durable ──►   │  ├─ appends (in the call) ─► logs ── writes ────► driver
//!            ├─► tasks ────── read ─────►   │  └─ reads ──► tasks ── reads ───────────────────► driver
//!   mailbox ─┴─────────────── messages ─►   └──── messages ─► mailbox
//! ```
//! Everything of a turn is batched: one reap, one send a connection, one wake-up a peer, one submit. Meaning is the
//! broker's, bytes are the engine's; here is only the order of things.

mod broker_reserve;
mod cluster;
mod connections;
mod log_dirs;
mod probes;
mod reads;
mod shutdown;
mod stray_dirs;

pub use crate::transports::ControllerQuic;

use crate::cluster::dial::Dialer;
use crate::counters::ShardCounters;
use crate::disk_reads::{DiskRead, DiskReadQueue, MAX_WAIT_MS, MEMORY_POLL_MS, WaitLimit};
use crate::lifecycle::Lifecycle;
use crate::log_throttle::LogThrottle;
use crate::mailboxes::{MailboxItem, Mailboxes, MigratedConnection};
use crate::reconfig::MainThreadTask;
use crate::shards::MetadataCounts;
use crate::store::{self, EngineChunk, EngineStore};
use crate::zero_copy;
use broker::controller::plan::TakeOver;
use broker::internal::ShardEffect;
use broker::io::ReplyPart;
use broker::store::LogId;
use broker::{Broker, Effect, Input, Now, Responses};
use engine::internal::LatencyHistogram;
use engine::io::{Done, Owner};
use engine::log::{LogEvent, ShutdownError};
use engine::mailbox::Parking;
use engine::mem::Slice;
use engine::shard::Io;
use engine::time::Mono;
use protocol::Uuid;
use shutdown::Phase;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use transport::replies::Answer;
use transport::{Binding, Event, ListenContext, Namespace, Transport, TransportSet};

/// What the loop does after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Something is due already: take the next turn at once.
    Again,
    /// Nothing to do before this time, unless something completes.
    Park(Option<Mono>),
    /// The shard has ended; [`Shard::take_result`] says how.
    Finished,
}

/// One core of the broker.
pub struct Shard {
    io: Io,
    pub(crate) transports: TransportSet,
    /// Empty, except on shard 0 of a controller.
    pub(crate) controller: TransportSet,
    dialer: Dialer,
    broker: Broker<EngineStore>,
    mailboxes: Mailboxes,
    lifecycle: Arc<Lifecycle>,
    phase: Phase,
    /// What tasks found, for the broker.
    inbox: Rc<RefCell<VecDeque<Input<EngineChunk>>>>,
    /// Reads that wait for memory.
    disk_reads: Rc<RefCell<DiskReadQueue>>,
    /// Searches by time that met a segment which left service meanwhile: ticket, log, timestamp.
    timestamp_retries: Rc<RefCell<Vec<(u64, LogId, i64)>>>,
    /// What this shard last said that it waits for, in bytes.
    read_demand_bytes: usize,
    log_throttle: LogThrottle,
    unidentified: broker_reserve::Unidentified,
    /// On shard 0 of a cluster's node.
    addresses: Option<crate::cluster::addresses::NodeAddresses>,
    /// Of records, in answers.
    fetched: FetchCounters,
    /// Connections that came before the metadata was known here, or before their transport was open.
    pending_connections: Vec<MigratedConnection>,
    /// How often somebody had asked for the counts when they were last logged.
    counter_requests: usize,
    /// How long its turns took.
    turn_times: LatencyHistogram,
    /// `log.journal.dirs` waits for its feature level, which was logged.
    external_journals: log_dirs::ExternalJournals,
    probed_dirs: log_dirs::ProbedDirs,
    stray_result: stray_dirs::StrayResult,
    completions: Vec<Done>,
    /// Empty between turns; kept for its capacity.
    events: VecDeque<Event>,
    /// Takes what is to be done outside the shards.
    to_main_thread: Box<dyn FnMut(MainThreadTask)>,
    /// Why a log did not take what the start had to write.
    startup_failure: Option<String>,
    /// Where operators look.
    probes: Option<Receiver<crate::metrics::Probe>>,
    pub(crate) supplement: crate::metrics::SupplementSlot,
    /// The memory budget of each transport.
    pub(crate) transport_budget_bytes: usize,
    pushes: Option<SyncSender<Box<broker::api::telemetry::Pushed>>>,
}

/// Record bytes in answers, and those of them that had to be copied.
#[derive(Clone, Copy, Debug, Default)]
struct FetchCounters {
    bytes: u64,
    copied_bytes: u64,
}

impl Shard {
    /// A shard whose broker has adopted its partitions.
    pub fn with_transports(
        io: Io,
        transports: TransportSet,
        broker: Broker<EngineStore>,
        mailboxes: Mailboxes,
        lifecycle: Arc<Lifecycle>,
        disk_reads: DiskReadQueue,
    ) -> Shard {
        let (phase, inbox, disk_reads, completions) =
            (Phase::Serving, Rc::default(), Rc::new(RefCell::new(disk_reads)), Vec::new());
        let (read_demand_bytes, log_throttle, fetched, counter_requests) =
            (0, LogThrottle::default(), FetchCounters::default(), 0);
        let mut shard = Shard {
            dialer: Dialer::new(io.clone(), Rc::clone(&inbox)),
            io,
            transports,
            controller: TransportSet::default(),
            broker,
            mailboxes,
            lifecycle,
            phase,
            inbox,
            disk_reads,
            timestamp_retries: Rc::default(),
            read_demand_bytes,
            log_throttle,
            unidentified: broker_reserve::Unidentified::default(),
            addresses: None,
            fetched,
            pending_connections: Vec::new(),
            counter_requests,
            turn_times: LatencyHistogram::default(),
            external_journals: log_dirs::ExternalJournals::default(),
            probed_dirs: log_dirs::ProbedDirs::default(),
            stray_result: Rc::default(),
            completions,
            events: VecDeque::new(),
            to_main_thread: Box::new(drop),
            startup_failure: None,
            probes: None,
            supplement: Arc::default(),
            transport_budget_bytes: usize::MAX,
            pushes: None,
        };
        let now = shard.clock(shard.io.now());
        shard.broker.start(now);
        shard
    }

    /// Lets connections be dealt out among the shards that say so, and move between them, where the driver can do that.
    pub fn enable_connection_migration(&mut self) {
        if self.io.with_driver(|driver| driver.hands_over()) {
            self.transports.iter_mut().for_each(|transport| transport.share(usize::from(self.mailboxes.shard_id().0)));
        }
    }

    /// Gives what is to be done outside the shards to `outside`, instead of dropping it.
    pub fn set_main_thread_sender(&mut self, to_main_thread: impl FnMut(MainThreadTask) + 'static) {
        self.to_main_thread = Box::new(to_main_thread);
    }

    /// Opens the broker's listeners, unless the shard is draining already.
    pub(crate) fn open_listeners(
        &mut self,
        bindings: &mut [Box<dyn Binding>],
        context: &ListenContext,
    ) -> io::Result<()> {
        if !matches!(self.phase, Phase::Serving | Phase::ControlledShutdown) {
            return Ok(());
        }
        bindings.iter_mut().try_for_each(|binding| binding.listen(context, &mut self.transports))
    }

    /// Which one it is.
    pub fn index(&self) -> usize {
        usize::from(self.mailboxes.shard_id().0)
    }

    /// Whether no stop has begun.
    pub(crate) fn is_serving(&self) -> bool {
        matches!(self.phase, Phase::Serving)
    }

    /// True once the metadata is known here, or known to be unusable: before, every topic would look unknown.
    pub fn is_loaded(&self) -> bool {
        self.broker.is_ready() || self.failure().is_some()
    }

    /// How much the metadata lists.
    pub fn metadata_counts(&self) -> MetadataCounts {
        let image = self.broker.image();
        MetadataCounts { topics: image.topic_count(), partitions: image.partition_count() }
    }

    /// Why this shard cannot serve.
    pub fn failure(&self) -> Option<&str> {
        self.broker.start_failure().or_else(|| self.startup_failure().filter(|_| !self.broker.is_ready()))
    }

    /// Why a log did not take what was written before clients came: only a start does that, and it would wait for ever.
    pub fn startup_failure(&self) -> Option<&str> {
        self.startup_failure.as_deref().or(self.broker.metadata_log_failure())
    }

    /// Makes topics of the logs that the metadata does not know; they exist once [`Shard::has_topics`] their ids. For shard 0.
    /// `producer_id` is the highest in the logs of any shard.
    pub fn take_over(&mut self, found: &TakeOver, producer_id: Option<i64>) -> Vec<Uuid> {
        self.broker.take_over(found, producer_id)
    }

    /// True once the metadata here lists all of `topics`.
    pub fn has_topics(&self, topics: &[Uuid]) -> bool {
        topics.iter().all(|id| self.broker.image().topic_by_id(*id).is_some())
    }

    /// Turns and parks until `enough`, or until the shard has nothing left to do; true in the first case.
    pub fn run_until(&mut self, enough: impl Fn(&Shard) -> bool) -> bool {
        loop {
            match self.turn() {
                Turn::Finished => return false,
                _ if enough(self) => return true,
                Turn::Again => {}
                Turn::Park(until) => {
                    if let Some(_asleep) = self.prepare_park() {
                        self.io.park(until);
                    }
                }
            }
        }
    }

    /// Turns and parks until the shard has ended.
    pub fn run(mut self) -> Result<(), ShutdownError> {
        while self.run_until(|_| false) {}
        self.take_result().unwrap_or(Ok(()))
    }

    /// Announces that this shard sleeps until something completes or its time comes; senders of mail wake it while the
    /// guard lives. `None` when there is mail already: take the next turn.
    pub fn prepare_park(&mut self) -> Option<Parking> {
        self.mailboxes.park()
    }

    /// How the shard ended; to be asked once, after [`Turn::Finished`].
    pub fn take_result(&mut self) -> Option<Result<(), ShutdownError>> {
        match &mut self.phase {
            Phase::Ended(result) => result.take(),
            _ => None,
        }
    }

    /// One turn.
    pub fn turn(&mut self) -> Turn {
        let (mut completions, began) = (std::mem::take(&mut self.completions), self.io.now());
        self.io.turn(&mut completions);
        let now = self.io.now();
        for done in completions.drain(..) {
            match done.token.owner() {
                Owner::Log => self.complete_log_op(done),
                Owner::Net => match Namespace::of_op(done.token) {
                    Namespace::DIALER => self.dialer.transport.handle(done, now),
                    namespace => self.transports.owner(namespace).handle(done, now),
                },
                Owner::Node => self.complete_controller_op(done, now),
                Owner::Task => unreachable!("tasks get theirs from Io"),
            }
        }
        self.completions = completions;
        if matches!(self.phase, Phase::Closing(_) | Phase::Ended(_)) {
            return self.turn_closing(now);
        }
        self.transports.iter_mut().for_each(|transport| transport.tick(now));
        self.advance_shutdown(now);
        if matches!(self.phase, Phase::Closing(_)) {
            return Turn::Again;
        }
        self.broker.set_request_clock(now.0 / 1_000);
        let overdrafts = self.transports.iter().map(|it| it.spent_bytes().saturating_sub(self.transport_budget_bytes));
        self.broker.note_network_overdraft(|| overdrafts.sum());
        self.serve_probes();
        self.process_inputs(now);
        self.drive_stray_task();
        self.process_effects(now);
        self.start_reads();
        for transport in self.transports.iter_mut() {
            zero_copy::lease_buffers(transport, &mut self.broker);
            transport.set_read_pressure(self.mailboxes.is_congested());
            while let Some((token, op)) = transport.poll_op() {
                self.io.submit(token, op);
            }
        }
        self.submit_cluster_ops();
        self.send_connections();
        self.forward_datagrams();
        self.mailboxes.flush(&self.io);
        self.log_counters_if_requested();
        self.turn_times.record(self.io.now().since(began));
        self.next_turn(now)
    }

    fn complete_log_op(&mut self, done: Done) {
        match &mut self.phase {
            Phase::Closing(closing) => closing.logs.handle(done),
            _ => self.broker.store_mut().logs.handle(done),
        }
    }

    /// What was done so far.
    pub fn counters(&self) -> ShardCounters {
        let store = self.broker.store();
        ShardCounters {
            net: self.transports.iter().map(Transport::tally).sum(),
            connections: self.transports.connection_count(),
            driver_bytes: self.io.with_driver(|driver| driver.copied_bytes()),
            produced_bytes: store.produced_bytes(),
            tail_bytes: store.logs.copied_bytes(),
            edge_bytes: store.logs.partial_block_bytes(),
            fetched_bytes: self.fetched.bytes,
            fetch_copied_bytes: self.fetched.copied_bytes,
            mail: self.mailboxes.sent(),
            strays: self.mailboxes.forwarded_datagrams(),
        }
    }

    fn log_counters_if_requested(&mut self) {
        let requests = self.lifecycle.counter_requests();
        if std::mem::replace(&mut self.counter_requests, requests) != requests {
            tracing::info!("counters of shard {}: {}", self.mailboxes.shard_id().0, self.counters());
        }
    }

    /// Everything that happened outside, to the broker.
    fn process_inputs(&mut self, mono: Mono) {
        let now = self.clock(mono);
        while let Some((from, item)) = self.mailboxes.receive_item() {
            match item {
                MailboxItem::Bundle(bundle) => self.broker.handle_bundle(from, bundle, now),
                MailboxItem::Message(msg) => self.broker.handle_message(from, msg, now),
                MailboxItem::Connection(migrated) => self.pending_connections.push(*migrated),
                MailboxItem::Datagrams(stray) => self.receive_datagrams(*stray, mono),
            }
        }
        if self.is_loaded() {
            std::mem::take(&mut self.pending_connections)
                .into_iter()
                .for_each(|migrated| self.adopt_connection(migrated, mono, now));
        }
        self.poll_controller_events(mono, now);
        self.dialer.tick(mono);
        while self.transports.iter_mut().any(|transport| transport.poll_events(&mut self.events)) {
            while let Some(event) = self.events.pop_front() {
                self.handle_transport_event(event, now);
            }
        }
        self.expire_unidentified(mono);
        loop {
            let Some(input) = self.inbox.borrow_mut().pop_front() else { break };
            self.broker.handle(input, now);
        }
        if self.broker.next_deadline().is_some_and(|at| at <= now.mono_ms) {
            self.report_disk_progress();
            self.broker.handle(Input::Tick, now);
        }
    }

    /// Effects to where they belong, and what the logs have to say to them, until both are quiet.
    fn process_effects(&mut self, mono: Mono) {
        let now = self.clock(mono);
        loop {
            self.send_responses();
            while let Some(effect) = self.broker.poll_shard_effect() {
                self.apply_effect(effect);
                self.send_responses();
            }
            let wall = engine::time::Wall(self.broker.image().time(now).wall_ms);
            self.broker.store_mut().logs.pump(mono, wall);
            let mut quiet = true;
            while let Some(event) = self.broker.store_mut().logs.poll_event() {
                log_storage_event(&event);
                if !self.lifecycle.is_open() {
                    self.startup_failure = self.startup_failure.take().or_else(|| write_failure(&event));
                }
                if let LogEvent::Relocated { from, to, .. } = &event {
                    self.broker.store_mut().count_moved_log(from, to);
                }
                if let Some(event) = store::store_event(&event) {
                    self.broker.handle(Input::Store(event), now);
                    quiet = false;
                }
            }
            while let Some(id) = self.broker.store_mut().logs.poll_checkpointed_start() {
                self.broker.handle_checkpointed_start(id, now);
                quiet = false;
            }
            if quiet {
                return;
            }
        }
    }

    fn send_responses(&mut self) {
        while let Some(Responses { conn, seqs, frames }) = self.broker.poll_responses() {
            let (transport, conn) = cluster::transport_of(&mut self.transports, &mut self.controller, conn);
            transport.reply_copied(conn, seqs, frames);
        }
    }

    fn next_turn(&self, now: Mono) -> Turn {
        if !self.inbox.borrow().is_empty()
            || (matches!(self.phase, Phase::ControlledShutdown) && self.broker.may_stop())
        {
            return Turn::Again;
        }
        let broker = self.broker.next_deadline().map(|at| Mono(at.saturating_mul(1_000_000)));
        let drain = match self.phase {
            Phase::Draining { until } => until,
            _ => None,
        };
        let logs = self.broker.store().logs.next_deadline();
        let disk_reads = (self.read_demand_bytes > 0).then(|| now.plus_millis(MEMORY_POLL_MS));
        let transports = self.transports.iter().filter_map(Transport::next_deadline).min();
        let until =
            [transports, self.cluster_deadline(), self.unidentified.deadline(), broker, logs, drain, disk_reads]
                .into_iter()
                .flatten()
                .min();
        if until.is_some_and(|at| at <= now) { Turn::Again } else { Turn::Park(until) }
    }

    /// Both clocks. The broker's millisecond is rounded down, so that its deadlines are never seen early.
    fn clock(&self, mono: Mono) -> Now {
        Now { mono_ms: mono.0 / 1_000_000, wall_ms: self.io.wall().0 }
    }

    fn apply_effect(&mut self, effect: ShardEffect<EngineChunk>) {
        match effect {
            Effect::Reply { conn, seq, parts } => {
                let parts = parts.into_iter().map(|part| self.slice_of(part)).collect();
                self.respond(conn, seq, Answer::Send(parts));
            }
            Effect::NoReply { conn, seq } => self.respond(conn, seq, Answer::Silence),
            Effect::Close { conn, seq, reason } => self.respond(conn, seq, Answer::Close(reason)),
            Effect::Control { conn, control } => self.control(conn, control),
            Effect::Move { conn, to } => self.move_connection(conn, to),
            Effect::Send { to, msg } => self.mailboxes.send_bundled(to, msg),
            Effect::ReadDisk { ticket, log, range, may_be_empty } => {
                let wait = if may_be_empty {
                    WaitLimit::Until(self.io.now().plus_millis(MAX_WAIT_MS))
                } else {
                    WaitLimit::Endless
                };
                self.queue_read(DiskRead { ticket, log, range, wait, cost_bytes: 0 });
            }
            Effect::MeasureDirs { ticket } => self.measure_dirs(ticket),
            Effect::TryStores { ticket, values, named } => self.try_stores(ticket, values, named),
            Effect::FindTime { ticket, log, timestamp } => self.find_time(ticket, log, timestamp),
            Effect::Reconfigured => (self.to_main_thread)(MainThreadTask::Configs(Arc::clone(self.broker.image()))),
            Effect::Published => {
                self.apply_journal_dirs();
                let image = self.broker.image();
                self.dialer.prefetch(image);
                self.addresses.iter_mut().for_each(|addresses| addresses.follow(image));
                if image.settings().statics.contains_key("zookeeper.listener") {
                    (self.to_main_thread)(MainThreadTask::Image(Arc::clone(image)));
                }
                if !image.settings().security.first_users.is_empty() && !image.clients().credentials.is_empty() {
                    (self.to_main_thread)(MainThreadTask::Users);
                }
            }
            Effect::Telemetry(pushed) => drop(self.pushes.as_ref().map(|pushes| pushes.try_send(pushed))),
            Effect::Cluster(effect) => self.apply_cluster_effect(effect),
            Effect::Loggers(loggers) => (self.to_main_thread)(MainThreadTask::Loggers(loggers)),
        }
    }

    fn slice_of(&mut self, part: ReplyPart<EngineChunk>) -> Slice {
        let chunk = match part {
            ReplyPart::Bytes(bytes) => return Slice::from(bytes),
            ReplyPart::Chunk(chunk) => chunk,
        };
        self.fetched.bytes += chunk.len() as u64;
        self.fetched.copied_bytes += if matches!(chunk, EngineChunk::Slice(_)) { 0 } else { chunk.len() as u64 };
        chunk.into_slice()
    }
}

/// Why a log takes no records, if `event` says so.
fn write_failure(event: &LogEvent) -> Option<String> {
    match event {
        LogEvent::Fenced { error, .. } => Some(error.clone()),
        LogEvent::Rejected { shortage, .. } => Some(shortage.to_string()),
        _ => None,
    }
}

/// Storage trouble goes to the operator's log here; clients hear of it from the broker.
fn log_storage_event(event: &LogEvent) {
    match event {
        LogEvent::Fenced { error, .. } => {
            marks::reached!("node: a log was fenced");
            tracing::error!("a partition is offline until a restart has verified it: {error}");
        }
        // The log set has said so once, for all logs that meet the same.
        LogEvent::Rejected { id, from, shortage } => {
            tracing::debug!(log = id.0, "{shortage}: records from offset {from} on were not stored");
        }
        LogEvent::Damaged { file, damage, .. } => {
            tracing::error!(
                "{}: {damage}; these records are not served: restore the file, unless it is repaired from another replica",
                file.display()
            );
        }
        LogEvent::Healed { id } => {
            marks::reached!("node: a full log healed");
            tracing::debug!(log = id.0, "appends are accepted again");
        }
        LogEvent::Relocated { id, from, to } => {
            marks::reached!("node: a log was moved to another directory");
            tracing::info!(log = id.0, "moved from {} to {}", from.display(), to.display());
        }
        LogEvent::NotRelocated { id, error } => {
            tracing::error!(log = id.0, "not moved to another log directory, it is served where it was: {error}");
        }
        LogEvent::Durable { .. }
        | LogEvent::StartMoved { .. }
        | LogEvent::Sealed { .. }
        | LogEvent::Uncompacted { .. }
        | LogEvent::Truncated { .. }
        | LogEvent::Left { .. }
        | LogEvent::Deleted { .. } => {}
    }
}
