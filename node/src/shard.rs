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

mod cluster;
mod disks;
mod peers;
mod probes;
mod reads;
mod reserve;
mod stop;
mod strays;

pub use crate::transports::ControllerQuic;

use crate::cluster::dial::Dialer;
use crate::cold::{ColdRead, ColdReads, LOOK_AGAIN_MS, WAIT_MS, Wait};
use crate::counts::Counts;
use crate::links::{Arrival, Links, Mail, Parcel};
use crate::live::Outside;
use crate::peer_log::PeerLog;
use crate::place;
use crate::shards::Contents;
use crate::stages::Stages;
use crate::store::{self, EngineStore, Mem};
use broker::controller::plan::TakeOver;
use broker::io::ReplyPart;
use broker::store::LogId;
use broker::{Broker, Effect, Input, Now, Responses};
use engine::io::{Done, Owner};
use engine::log::{LogEvent, ShutdownError};
use engine::mailbox::Parking;
use engine::mem::Slice;
use engine::shard::Io;
use engine::time::{LatencyHistogram, Mono};
use protocol::Uuid;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use stop::Phase;
use transport::replies::Answer;
use transport::{Binding, Event, ListenContext, Namespace, Transport, TransportSet};

/// What the loop does after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Something is due already: take the next turn at once.
    Again,
    /// Nothing to do before this time, unless something completes.
    Park(Option<Mono>),
    /// The shard has ended; [`Shard::ended`] says how.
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
    links: Links,
    stages: Arc<Stages>,
    phase: Phase,
    /// What tasks found, for the broker.
    found: Rc<RefCell<VecDeque<Input<Mem>>>>,
    /// Reads that wait for memory.
    cold: Rc<RefCell<ColdReads>>,
    /// Searches by time that met a segment which left service meanwhile: ticket, log, timestamp.
    searches: Rc<RefCell<Vec<(u64, LogId, i64)>>>,
    /// What this shard last said that it waits for, in bytes.
    wanted_bytes: usize,
    peer_log: PeerLog,
    unidentified: reserve::Unidentified,
    /// On shard 0 of a cluster's node.
    addresses: Option<crate::cluster::addresses::NodeAddresses>,
    /// Of records, in answers.
    fetched: Fetched,
    /// Connections that came before the metadata was known here, or before their transport was open.
    early: Vec<Arrival>,
    /// How often somebody had asked for the counts when they were last logged.
    counts_told: usize,
    /// How long its turns took.
    turn_times: LatencyHistogram,
    /// `log.journal.dirs` waits for its feature level, which was logged.
    external_journals: disks::ExternalJournals,
    probed_dirs: disks::ProbedDirs,
    stray_result: strays::StrayResult,
    dones: Vec<Done>,
    /// Empty between turns; kept for its capacity.
    events: VecDeque<Event>,
    /// Takes what is to be done outside the shards.
    outside: Box<dyn FnMut(Outside)>,
    /// Why a log did not take what the start had to write.
    start_trouble: Option<String>,
    /// Where operators look.
    probes: Option<Receiver<crate::metrics::Probe>>,
    pub(crate) supplement: crate::metrics::SupplementSlot,
    /// The memory budget of each transport.
    pub(crate) transport_budget_bytes: usize,
    pushes: Option<SyncSender<Box<broker::api::telemetry::Pushed>>>,
}

/// Record bytes in answers, and those of them that had to be copied.
#[derive(Clone, Copy, Debug, Default)]
struct Fetched {
    bytes: u64,
    copied_bytes: u64,
}

impl Shard {
    /// A shard whose broker has adopted its partitions.
    pub fn with_transports(
        io: Io,
        transports: TransportSet,
        broker: Broker<EngineStore>,
        links: Links,
        stages: Arc<Stages>,
        cold: ColdReads,
    ) -> Shard {
        let (phase, found, cold, dones) = (Phase::Serving, Rc::default(), Rc::new(RefCell::new(cold)), Vec::new());
        let (wanted_bytes, peer_log, fetched, counts_told) = (0, PeerLog::default(), Fetched::default(), 0);
        let mut shard = Shard {
            dialer: Dialer::new(io.clone(), Rc::clone(&found)),
            io,
            transports,
            controller: TransportSet::default(),
            broker,
            links,
            stages,
            phase,
            found,
            cold,
            searches: Rc::default(),
            wanted_bytes,
            peer_log,
            unidentified: reserve::Unidentified::default(),
            addresses: None,
            fetched,
            early: Vec::new(),
            counts_told,
            turn_times: LatencyHistogram::default(),
            external_journals: disks::ExternalJournals::default(),
            probed_dirs: disks::ProbedDirs::default(),
            stray_result: Rc::default(),
            dones,
            events: VecDeque::new(),
            outside: Box::new(drop),
            start_trouble: None,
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
    pub fn share_connections(&mut self) {
        if self.io.with_driver(|driver| driver.hands_over()) {
            self.transports.iter_mut().for_each(|transport| transport.share(usize::from(self.links.me().0)));
        }
    }

    /// Gives what is to be done outside the shards to `outside`, instead of dropping it.
    pub fn tell_outside(&mut self, outside: impl FnMut(Outside) + 'static) {
        self.outside = Box::new(outside);
    }

    /// Opens the broker's listeners, unless the shard is draining already.
    pub(crate) fn open_listeners(
        &mut self,
        bindings: &mut [Box<dyn Binding>],
        context: &ListenContext,
    ) -> io::Result<()> {
        if !matches!(self.phase, Phase::Serving | Phase::Leaving) {
            return Ok(());
        }
        bindings.iter_mut().try_for_each(|binding| binding.listen(context, &mut self.transports))
    }

    /// Which one it is.
    pub fn number(&self) -> usize {
        usize::from(self.links.me().0)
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
    pub fn contents(&self) -> Contents {
        let image = self.broker.image();
        Contents { topics: image.topic_count(), partitions: image.partition_count() }
    }

    /// Why this shard cannot serve.
    pub fn failure(&self) -> Option<&str> {
        self.broker.start_failure().or_else(|| self.start_trouble().filter(|_| !self.broker.is_ready()))
    }

    /// Why a log did not take what was written before clients came: only a start does that, and it would wait for ever.
    pub fn start_trouble(&self) -> Option<&str> {
        self.start_trouble.as_deref().or(self.broker.metadata_log_failure())
    }

    /// Makes topics of the logs that the metadata does not know; they exist once [`Shard::knows`] their ids. For shard 0.
    /// `producer_id` is the highest in the logs of any shard.
    pub fn take_over(&mut self, found: &TakeOver, producer_id: Option<i64>) -> Vec<Uuid> {
        self.broker.take_over(found, producer_id)
    }

    /// True once the metadata here lists all of `topics`.
    pub fn knows(&self, topics: &[Uuid]) -> bool {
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
                    if let Some(_asleep) = self.fall_asleep() {
                        self.io.park(until);
                    }
                }
            }
        }
    }

    /// Turns and parks until the shard has ended.
    pub fn run(mut self) -> Result<(), ShutdownError> {
        while self.run_until(|_| false) {}
        self.ended().unwrap_or(Ok(()))
    }

    /// Announces that this shard sleeps until something completes or its time comes; senders of mail wake it while the
    /// guard lives. `None` when there is mail already: take the next turn.
    pub fn fall_asleep(&mut self) -> Option<Parking> {
        self.links.park()
    }

    /// How the shard ended; to be asked once, after [`Turn::Finished`].
    pub fn ended(&mut self) -> Option<Result<(), ShutdownError>> {
        match &mut self.phase {
            Phase::Ended(result) => result.take(),
            _ => None,
        }
    }

    /// One turn.
    pub fn turn(&mut self) -> Turn {
        let (mut dones, began) = (std::mem::take(&mut self.dones), self.io.now());
        self.io.turn(&mut dones);
        let now = self.io.now();
        for done in dones.drain(..) {
            match done.token.owner() {
                Owner::Log => self.log_done(done),
                Owner::Net => match Namespace::of_op(done.token) {
                    Namespace::DIALER => self.dialer.transport.handle(done, now),
                    namespace => self.transports.owner(namespace).handle(done, now),
                },
                Owner::Node => self.controller_done(done, now),
                Owner::Task => unreachable!("tasks get theirs from Io"),
            }
        }
        self.dones = dones;
        if matches!(self.phase, Phase::Closing(_) | Phase::Ended(_)) {
            return self.turn_closing(now);
        }
        self.transports.iter_mut().for_each(|transport| transport.tick(now));
        self.advance_stop(now);
        if matches!(self.phase, Phase::Closing(_)) {
            return Turn::Again;
        }
        self.broker.time_requests(now.0 / 1_000);
        let overdrafts = self.transports.iter().map(|it| it.spent_bytes().saturating_sub(self.transport_budget_bytes));
        self.broker.note_network_overdraft(|| overdrafts.sum());
        self.answer_probes();
        self.inputs(now);
        self.drive_strays();
        self.settle(now);
        self.begin_reads();
        for transport in self.transports.iter_mut() {
            place::large_frames(transport, &mut self.broker);
            transport.set_read_pressure(self.links.is_congested());
            while let Some((token, op)) = transport.poll_op() {
                self.io.submit(token, op);
            }
        }
        self.submit_cluster_ops();
        self.send_connections();
        self.send_strays();
        self.links.flush(&self.io);
        self.tell_counts();
        self.turn_times.record(self.io.now().since(began));
        self.next(now)
    }

    fn log_done(&mut self, done: Done) {
        match &mut self.phase {
            Phase::Closing(closing) => closing.logs.handle(done),
            _ => self.broker.store_mut().logs.handle(done),
        }
    }

    /// What was done so far.
    pub fn counts(&self) -> Counts {
        let store = self.broker.store();
        Counts {
            net: self.transports.iter().map(Transport::tally).sum(),
            connections: self.transports.connection_count(),
            driver_bytes: self.io.with_driver(|driver| driver.copied_bytes()),
            produced_bytes: store.produced_bytes(),
            tail_bytes: store.logs.copied_bytes(),
            edge_bytes: store.logs.partial_block_bytes(),
            fetched_bytes: self.fetched.bytes,
            fetch_copied_bytes: self.fetched.copied_bytes,
            mail: self.links.sent(),
            strays: self.links.strays(),
        }
    }

    fn tell_counts(&mut self) {
        let asks = self.stages.count_asks();
        if std::mem::replace(&mut self.counts_told, asks) != asks {
            tracing::info!("counters of shard {}: {}", self.links.me().0, self.counts());
        }
    }

    /// Everything that happened outside, to the broker.
    fn inputs(&mut self, mono: Mono) {
        let now = self.clock(mono);
        while let Some((from, parcel)) = self.links.receive_parcel() {
            match parcel {
                Parcel::Bundle(bundle) => self.broker.handle_bundle(from, bundle, now),
                Parcel::Mail(Mail::Message(msg)) => self.broker.handle(Input::Peer { from, msg }, now),
                Parcel::Mail(Mail::Connection(arrival)) => self.early.push(*arrival),
                Parcel::Mail(Mail::Datagrams(stray)) => self.take_stray(*stray, mono),
            }
        }
        if self.is_loaded() {
            std::mem::take(&mut self.early).into_iter().for_each(|arrival| self.arrive(arrival, mono, now));
        }
        self.controller_events(mono, now);
        self.dialer.tick(mono);
        while self.transports.iter_mut().any(|transport| transport.poll_events(&mut self.events)) {
            while let Some(event) = self.events.pop_front() {
                self.transport_event(event, now);
            }
        }
        self.expire_unidentified(mono);
        loop {
            let Some(input) = self.found.borrow_mut().pop_front() else { break };
            self.broker.handle(input, now);
        }
        if self.broker.next_deadline().is_some_and(|at| at <= now.mono_ms) {
            self.note_flushes();
            self.broker.handle(Input::Tick, now);
        }
    }

    /// Effects to where they belong, and what the logs have to say to them, until both are quiet.
    fn settle(&mut self, mono: Mono) {
        let now = self.clock(mono);
        loop {
            self.send_responses();
            while let Some(effect) = self.broker.poll_effect() {
                self.act(effect);
                self.send_responses();
            }
            let wall = engine::time::Wall(self.broker.image().time(now).wall_ms);
            self.broker.store_mut().logs.pump(mono, wall);
            let mut quiet = true;
            while let Some(event) = self.broker.store_mut().logs.poll_event() {
                note(&event);
                if !self.stages.is_open() {
                    self.start_trouble = self.start_trouble.take().or_else(|| refusal(&event));
                }
                if let LogEvent::Relocated { from, to, .. } = &event {
                    self.broker.store_mut().recount(from, to);
                }
                if let Some(event) = store::store_event(&event) {
                    self.broker.handle(Input::Store(event), now);
                    quiet = false;
                }
            }
            while let Some(id) = self.broker.store_mut().logs.poll_checkpointed_start() {
                self.broker.handle_checkpointed_start(store::broker_id(id), now);
                quiet = false;
            }
            if quiet {
                return;
            }
        }
    }

    fn send_responses(&mut self) {
        while let Some(Responses { conn, seqs, frames }) = self.broker.poll_responses() {
            let (transport, conn) = cluster::wire(&mut self.transports, &mut self.controller, conn);
            transport.reply_copied(conn, seqs, frames);
        }
    }

    fn next(&self, now: Mono) -> Turn {
        if !self.found.borrow().is_empty() || (matches!(self.phase, Phase::Leaving) && self.broker.may_stop()) {
            return Turn::Again;
        }
        let broker = self.broker.next_deadline().map(|at| Mono(at.saturating_mul(1_000_000)));
        let drain = match self.phase {
            Phase::Draining { until } => until,
            _ => None,
        };
        let logs = self.broker.store().logs.next_deadline();
        let cold = (self.wanted_bytes > 0).then(|| now.plus_millis(LOOK_AGAIN_MS));
        let wires = self.transports.iter().filter_map(Transport::next_deadline).min();
        let until = [wires, self.cluster_deadline(), self.unidentified.deadline(), broker, logs, drain, cold]
            .into_iter()
            .flatten()
            .min();
        if until.is_some_and(|at| at <= now) { Turn::Again } else { Turn::Park(until) }
    }

    /// Both clocks. The broker's millisecond is rounded down, so that its deadlines are never seen early.
    fn clock(&self, mono: Mono) -> Now {
        Now { mono_ms: mono.0 / 1_000_000, wall_ms: self.io.wall().0 }
    }

    fn act(&mut self, effect: Effect<Mem>) {
        match effect {
            Effect::Reply { conn, seq, parts } => {
                let parts = parts.into_iter().map(|part| self.slice_of(part)).collect();
                self.answer(conn, seq, Answer::Send(parts));
            }
            Effect::NoReply { conn, seq } => self.answer(conn, seq, Answer::Silence),
            Effect::Close { conn, seq, reason } => self.answer(conn, seq, Answer::Close(reason)),
            Effect::Control { conn, control } => self.control(conn, control),
            Effect::Move { conn, to } => self.move_connection(conn, to),
            Effect::Send { to, msg } => self.links.send_bundled(to, msg),
            Effect::ReadDisk { ticket, log, range, may_be_empty } => {
                let wait = if may_be_empty { Wait::Until(self.io.now().plus_millis(WAIT_MS)) } else { Wait::Endless };
                self.queue_read(ColdRead { ticket, log, range, wait, cost_bytes: 0 });
            }
            Effect::MeasureDirs { ticket } => self.measure_dirs(ticket),
            Effect::TryStores { ticket, values, named } => self.try_stores(ticket, values, named),
            Effect::FindTime { ticket, log, timestamp } => self.find_time(ticket, log, timestamp),
            Effect::Reconfigured => (self.outside)(Outside::Configs(Arc::clone(self.broker.image()))),
            Effect::Published => {
                self.place_journals();
                let image = self.broker.image();
                self.dialer.prefetch(image);
                self.addresses.iter_mut().for_each(|addresses| addresses.follow(image));
                if image.settings().statics.contains_key("zookeeper.listener") {
                    (self.outside)(Outside::Image(Arc::clone(image)));
                }
                if !image.settings().security.first_users.is_empty() && !image.clients().credentials.is_empty() {
                    (self.outside)(Outside::Users);
                }
            }
            Effect::Telemetry(pushed) => drop(self.pushes.as_ref().map(|pushes| pushes.try_send(pushed))),
            Effect::Cluster(effect) => self.act_in_cluster(effect),
            Effect::Loggers(loggers) => (self.outside)(Outside::Loggers(loggers)),
        }
    }

    fn slice_of(&mut self, part: ReplyPart<Mem>) -> Slice {
        let chunk = match part {
            ReplyPart::Bytes(bytes) => return Slice::from(bytes),
            ReplyPart::Chunk(chunk) => chunk,
        };
        self.fetched.bytes += chunk.len() as u64;
        self.fetched.copied_bytes += if matches!(chunk, Mem::Slice(_)) { 0 } else { chunk.len() as u64 };
        chunk.into_slice()
    }
}

/// Why a log takes no records, if `event` says so.
fn refusal(event: &LogEvent) -> Option<String> {
    match event {
        LogEvent::Fenced { error, .. } => Some(error.clone()),
        LogEvent::Rejected { shortage, .. } => Some(shortage.to_string()),
        _ => None,
    }
}

/// Storage trouble goes to the operator's log here; clients hear of it from the broker.
fn note(event: &LogEvent) {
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
