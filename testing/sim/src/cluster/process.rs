//! A node's process in a simulated world. All its shards run in one thread, and start, run and stop as they do on the
//! threads of `node`.
//!
//! ```text
//!  Scanning ─► Opening ─► Loading ─► TakingOver ─► Serving ─► Ended
//! ```
//! A shard gets a turn only when its driver has work for it or its deadline has passed. So a lost wake-up has the same
//! effect here as on a real machine.

use crate::bucket::service::ServiceHost;
use crate::quic::plain::Plain;
use crate::quic::random_bytes;
use broker::internal::Direct;
use broker::log_dirs::LogDir;
use broker::{Broker, BrokerSettings, ShardId};
use engine::internal::FlushPolicy;
use engine::io::sim::{Rng, SimDriver, SimWorld};
use engine::io::{Driver, ListenerId, Op, Owner, Token, UdpId};
use engine::log::LogLimits;
use engine::mailbox::Parking;
use engine::shard::Io;
use engine::time::Mono;
use node::cluster::dial::{FRAME_BYTES_MAX, QuicLinks};
use node::cluster::refusals::Refusals;
use node::internal::{self, DiskReadQueue, Lifecycle, Mailboxes, Reconfigurer};
use node::recover::{self, ScanResult};
use node::shard::{ControllerQuic, Shard, Turn};
use node::shards::ShardSettings;
use node::store::EngineStore;
use protocol::Uuid;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use transport::{Admission, Limits};
use transport_quic::congestion::Congestion;
use transport_quic::{QuicDialer, QuicTransport, Server};
use transport_tcp::TcpTransport;

/// The log directories. Most runs use only the first.
pub const DATA: [&str; 3] = ["/data", "/data2", "/data3"];

/// The client port of both transports.
pub(crate) const PORT: u16 = 9092;

/// The same for every start, so that a process resets the QUIC connections of those before it.
const SECRET: &[u8] = b"a simulated node";

/// The configuration of a process.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The number of shards.
    pub shards: usize,
    /// The limits of each shard's logs.
    pub log_limits: LogLimits,
    /// The thresholds of their write path.
    pub policy: FlushPolicy,
    /// What the read caches may borrow, in bytes.
    pub cache_bytes: usize,
    /// The number of log directories.
    pub folders: usize,
    /// The memory budget of a shard's connections, in bytes.
    pub network_bytes: usize,
    /// If set, the process also serves QUIC, with this congestion controller.
    pub quic: Option<Congestion>,
    /// The broker's settings. Each start gets a new incarnation id.
    pub broker: BrokerSettings,
}

/// The lifecycle phase of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Shard 0 scans the log directories.
    Scanning,
    /// The shards recover their logs.
    Opening,
    /// The metadata is read.
    Loading,
    /// Topics that another broker wrote are added to the metadata.
    TakingOver,
    /// Client connections are accepted.
    Serving,
    /// All shards have ended, or the start failed.
    Ended,
}

/// Holds the result of a task once it has completed.
pub(crate) type Slot<T> = Rc<RefCell<Option<T>>>;
type Opened = Result<Broker<EngineStore<Direct>>, recover::RecoverError>;

/// One shard of the process.
struct ShardRunner {
    io: Io,
    /// The number of its driver in the world.
    number: usize,
    mailboxes: Option<Mailboxes>,
    /// Opens QUIC links. No simulated machine reports a closed port, as behind some firewalls.
    dialer: Option<QuicDialer>,
    opening: Slot<Opened>,
    shard: Option<Shard<Direct>>,
    parking: Option<Parking>,
    has_ended: bool,
}

/// A running process. Dropping it without [`Process::request_stop`] is an unclean shutdown.
pub struct Process {
    settings: ShardSettings,
    lifecycle: Arc<Lifecycle>,
    runners: Vec<ShardRunner>,
    phase: Phase,
    scanned: Slot<Result<ScanResult, recover::RecoverError>>,
    /// The scan result, until the controller has taken its topics over.
    found: Option<ScanResult>,
    taken_over: Vec<Uuid>,
    /// The highest producer id in any log.
    producer_id: Option<i64>,
    /// The client listeners, one per shard. They are bound from the start, so an early client waits.
    pub listeners: Vec<ListenerId>,
    /// The broker's other listeners, also one per shard each.
    pub other_listeners: Vec<ListenerId>,
    /// The controller listener, until shard 0 takes it.
    controller: Option<ListenerId>,
    /// One transport per shard, until clients are accepted; empty without QUIC.
    quic: Vec<QuicTransport>,
    failure: Option<String>,
    /// The controller's QUIC socket, until shard 0 takes it.
    controller_quic: Option<ControllerQuic>,
    /// The DNS resolver of its shards, if nodes have host names.
    pub(crate) resolver: Option<node::cluster::dial::Resolver>,
    /// Its tiering service, if it has a bucket.
    pub(crate) tiering: Option<ServiceHost>,
    /// Draws the order of the shards, and the turns that they skip.
    rng: Rng,
}

impl Process {
    /// Starts a process on the world's disk.
    pub fn start(world: &SimWorld, setup: &Setup, mut rng: Rng) -> Process {
        let seed = rng.next_u64();
        let settings = settings(setup, seed);
        let mailboxes = internal::mesh(setup.shards);
        let address = setup.broker.listeners.first().map_or(SocketAddr::from(([127, 0, 0, 1], PORT)), |it| it.bind);
        let mut drivers: Vec<SimDriver> = mailboxes.iter().map(|_| world.driver()).collect();
        let listeners = drivers.iter_mut().map(|driver| driver.listen(address)).collect();
        let mut other_listeners = Vec::new();
        for listener in setup.broker.listeners.iter().skip(1) {
            other_listeners.extend(drivers.iter_mut().map(|driver| driver.listen(listener.bind)));
        }
        let controller = setup.broker.cluster.as_ref().and_then(|cluster| cluster.controller.as_ref());
        let linking =
            setup.quic.filter(|_| setup.broker.cluster.as_ref().is_some_and(|cluster| cluster.has_quic_links));
        let mut seeds = Rng::new(!seed);
        let controller_quic = controller.zip(linking).and_then(|(listener, congestion)| {
            let server = Server::of_controller(Arc::new(Plain), congestion, b"a simulated controller");
            let socket = (bind(&mut drivers[0], listener.bind)?, listener.bind);
            Some(ControllerQuic { server, socket, refusals: Refusals::default(), seed: Some(random_bytes(&mut seeds)) })
        });
        let controller = controller.map(|listener| drivers[0].listen(listener.bind));
        let quic = setup.quic.and_then(|congestion| bind_quic(&mut drivers, &settings, congestion)).unwrap_or_default();
        let runner = |(me, (mut driver, mailboxes)): (usize, (SimDriver, Mailboxes))| {
            let dialer = linking.and_then(|congestion| {
                let mut dialer = QuicDialer::new(me, congestion, FRAME_BYTES_MAX, Some(random_bytes(&mut seeds)));
                let any = SocketAddr::from(([0, 0, 0, 0], 0));
                dialer.send_from(bind(&mut driver, any)?, any);
                Some(dialer)
            });
            ShardRunner::new(driver, mailboxes, dialer)
        };
        let runners: Vec<ShardRunner> = drivers.into_iter().zip(mailboxes).enumerate().map(runner).collect();
        let wakers: Vec<_> = runners.iter().map(|runner| runner.io.with_driver(|driver| driver.waker())).collect();
        for runner in &runners {
            runner.io.with_driver(|driver| driver.set_peers(wakers.clone()));
        }
        let (io, scan_settings) = (runners[0].io.clone(), settings.clone());
        let (shards, policy, cache_bytes) = (setup.shards, setup.policy, setup.cache_bytes);
        let scan = async move {
            let scanned = internal::with_flush_policy(recover::scan(&io, &scan_settings).await?, shards, policy);
            internal::lend_to_caches(&scanned, cache_bytes);
            Ok(scanned)
        };
        let scanned = runners[0].io.spawn_for_result(scan);
        Process {
            settings,
            lifecycle: Arc::new(Lifecycle::new(wakers)),
            runners,
            phase: Phase::Scanning,
            scanned,
            found: None,
            taken_over: Vec::new(),
            producer_id: None,
            listeners,
            other_listeners,
            controller,
            controller_quic,
            quic,
            failure: None,
            resolver: None,
            tiering: None,
            rng,
        }
    }

    /// The current phase.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Why the process failed, if it did: its data cannot be opened, or a clean shutdown failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// False once it was killed or the power failed.
    pub(crate) fn is_alive(&self, world: &SimWorld) -> bool {
        self.runners.iter().all(|runner| world.is_alive(runner.number))
    }

    /// Requests a clean shutdown, as SIGTERM does.
    pub fn request_stop(&mut self) {
        self.lifecycle.request_stop();
    }

    /// A stop may wait for a restore point, and the process serves meanwhile.
    pub(crate) fn is_stop_requested(&self) -> bool {
        self.lifecycle.is_stop_requested()
    }

    /// Gives a turn to every shard that has work. Returns false if none had.
    pub fn step(&mut self, world: &SimWorld) -> bool {
        let first = self.rng.below(self.runners.len() as u64) as usize;
        let mut ran = self.tiering.as_ref().is_some_and(ServiceHost::turn);
        for at in 0..self.runners.len() {
            let at = (first + at) % self.runners.len();
            let runner = &mut self.runners[at];
            if runner.has_ended || !world.is_awake(runner.number) {
                continue;
            }
            runner.parking = None;
            ran = true;
            // Simulates a thread that is preempted for a moment.
            if self.runners.len() > 1 && self.rng.below(16) == 0 {
                continue;
            }
            if let Some(failure) = self.runners[at].turn() {
                self.failure.get_or_insert(failure);
            }
        }
        if ran {
            self.advance();
        }
        ran
    }

    fn advance(&mut self) {
        match self.phase {
            Phase::Scanning => self.distribute_logs(),
            Phase::Opening => self.collect_opened(),
            Phase::Loading => self.take_over(),
            Phase::TakingOver => self.open(),
            Phase::Serving => {}
            Phase::Ended => return,
        }
        if (self.settings.broker.cluster.is_some() || self.phase == Phase::Serving) && self.failure.is_none() {
            self.failure = self.runners[0].shard.as_ref().and_then(Shard::failure).map(str::to_owned);
        }
        if self.failure.is_some() || self.runners.iter().all(|runner| runner.has_ended) {
            self.phase = Phase::Ended;
        }
    }

    fn distribute_logs(&mut self) {
        let found = match self.scanned.take() {
            None => return,
            Some(Err(error)) => return self.failure = Some(error.to_string()),
            Some(Ok(found)) => found,
        };
        for (at, (runner, share)) in self.runners.iter_mut().zip(found.split_by_shard(self.settings.shards)).enumerate()
        {
            let (io, settings, me) = (runner.io.clone(), self.settings.clone(), ShardId(at as u16));
            runner.opening = runner
                .io
                .spawn_for_result(async move { Box::pin(internal::open_broker(&io, me, &settings, share)).await });
        }
        self.found = Some(found);
        self.wake_all();
        self.phase = Phase::Opening;
    }

    fn collect_opened(&mut self) {
        if self.runners.iter().any(|runner| runner.opening.borrow().is_none()) {
            return;
        }
        let opened: Result<Vec<_>, _> = self.runners.iter().filter_map(|runner| runner.opening.take()).collect();
        let brokers = match opened {
            Err(error) => return self.failure = Some(error.to_string()),
            Ok(brokers) => brokers,
        };
        self.producer_id = brokers.iter().filter_map(Broker::highest_producer_id).max();
        for (runner, broker) in self.runners.iter_mut().zip(brokers) {
            let transport = TcpTransport::new(self.settings.limits.clone(), Arc::clone(&self.settings.live.admission));
            let Some(mailboxes) = runner.mailboxes.take() else { continue };
            let (io, disk_reads) = (runner.io.clone(), DiskReadQueue::new(self.settings.cold_bytes));
            let mut shard = Shard::new(io, transport, broker, mailboxes, Arc::clone(&self.lifecycle), disk_reads);
            if let Some(tiering) = &self.tiering {
                tiering.attach(&mut shard, runner.io.with_driver(|driver| driver.waker()));
            }
            shard.enable_connection_migration();
            if let Some(listener) = self.controller.take() {
                shard.listen_as_controller(listener, None, self.controller_quic.take());
            }
            if let Some(dialer) = runner.dialer.take() {
                shard.set_quic_dialer(QuicLinks::new(
                    runner.io.clone(),
                    dialer,
                    Refusals::default(),
                    (None, Arc::new(Plain)),
                ));
            }
            self.resolver.iter().for_each(|resolver| shard.set_resolver(resolver.clone()));
            runner.shard = Some(shard);
        }
        self.wake_all();
        self.phase = Phase::Loading;
    }

    fn take_over(&mut self) {
        if !self.shards().all(|shard| shard.is_loaded()) {
            return;
        }
        let failure = self.shards().find_map(|shard| shard.failure().map(str::to_owned));
        if let Some(reason) = failure {
            return self.failure = Some(format!("the metadata cannot be used: {reason}"));
        }
        if let (Some(first), Some(found)) = (&mut self.runners[0].shard, &self.found) {
            if !first.has_joined() {
                return;
            }
            self.taken_over = first.take_over(&found.take_over(), self.producer_id);
        }
        self.wake_all();
        self.phase = Phase::TakingOver;
    }

    fn open(&mut self) {
        let taken = &self.taken_over;
        let Some(shard) = &self.runners[0].shard else { return };
        if !shard.has_topics(taken) {
            self.failure = shard.startup_failure().map(|reason| format!("the metadata cannot be used: {reason}"));
            return;
        }
        let (io, dir) = (self.runners[0].io.clone(), self.settings.data_dirs[0].clone());
        let kafka = self.found.take().map(|found| found.kafka).unwrap_or_default();
        self.runners[0].io.spawn(async move { recover::finish_take_over(&io, &dir, &kafka).await });
        self.lifecycle.open();
        for (at, listener) in (0..self.runners.len()).cycle().zip(self.listeners.iter().chain(&self.other_listeners)) {
            if let Some(shard) = &mut self.runners[at].shard {
                shard.listen(*listener);
            }
        }
        let shards = self.runners.iter_mut().filter_map(|runner| runner.shard.as_mut());
        shards.zip(self.quic.drain(..)).for_each(|(shard, quic)| shard.listen_quic(quic));
        self.wake_all();
        self.phase = Phase::Serving;
    }

    /// The brokers of all running shards, in shard order.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = &Broker<EngineStore<Direct>>> {
        self.shards().map(Shard::broker)
    }

    fn shards(&self) -> impl Iterator<Item = &Shard<Direct>> {
        self.runners.iter().filter_map(|runner| runner.shard.as_ref())
    }

    fn wake_all(&self) {
        self.runners.iter().for_each(|runner| runner.io.with_driver(|driver| driver.waker()).wake());
    }
}

impl ShardRunner {
    fn new(driver: SimDriver, mailboxes: Mailboxes, dialer: Option<QuicDialer>) -> ShardRunner {
        let number = driver.number();
        let (opening, shard, parking) = (Slot::default(), None, None);
        ShardRunner {
            io: Io::new(Box::new(driver)),
            number,
            mailboxes: Some(mailboxes),
            dialer,
            opening,
            shard,
            parking,
            has_ended: false,
        }
    }

    /// Runs one turn, and parks the shard if it has no more work. Returns the shard's error, if it failed.
    fn turn(&mut self) -> Option<String> {
        let Some(shard) = &mut self.shard else {
            let mut dones = Vec::new();
            self.io.turn(&mut dones);
            assert!(dones.is_empty(), "before a shard runs, all ops are its tasks'");
            self.io.park(None);
            return None;
        };
        match shard.turn() {
            Turn::Again => None,
            Turn::Park(until) => {
                self.parking = shard.prepare_park();
                if self.parking.is_some() {
                    self.io.park(until);
                }
                None
            }
            Turn::Finished => {
                self.has_ended = true;
                shard.take_result().and_then(Result::err).map(|error| error.to_string())
            }
        }
    }
}

impl Drop for ShardRunner {
    fn drop(&mut self) {
        self.io.abandon_tasks();
    }
}

/// A transport for each shard, all at one port; `None` if the process ended meanwhile.
fn bind_quic(
    drivers: &mut [SimDriver],
    settings: &ShardSettings,
    congestion: Congestion,
) -> Option<Vec<QuicTransport>> {
    let server = Server::new(&[Arc::new(Plain)], drivers.len(), congestion, SECRET);
    let mut rng = Rng::new(settings.broker.incarnation);
    let transports = drivers.iter_mut().enumerate().map(|(me, driver)| {
        let (admission, seed) = (Arc::clone(&settings.live.admission), Some(random_bytes(&mut rng)));
        let mut quic = QuicTransport::new(settings.limits.clone(), admission, &server, me, seed);
        let address = SocketAddr::new(driver.world().address(), PORT);
        quic.listen(bind(driver, address)?, address);
        Some(quic)
    });
    transports.collect()
}

/// Binds a UDP socket on a driver without operations in flight; `None` if its process has ended.
pub(crate) fn bind(driver: &mut SimDriver, address: SocketAddr) -> Option<UdpId> {
    driver.submit(Token::new(Owner::Node, 0), Op::UdpBind { address });
    let mut dones = Vec::new();
    driver.reap(&mut dones);
    dones.pop()?.result.ok().map(UdpId)
}

fn settings(setup: &Setup, incarnation: u64) -> ShardSettings {
    let dirs = &DATA[..setup.folders];
    let log_dirs = dirs.iter().map(|path| LogDir { path: (*path).to_owned(), is_offline: false }).collect();
    let paths: Vec<PathBuf> = dirs.iter().map(PathBuf::from).collect();
    let broker = BrokerSettings { incarnation, log_dirs, ..setup.broker.clone() };
    ShardSettings {
        pushes: None,
        shards: setup.shards,
        cores: None,
        driver: node::driver::Kind::Posix,
        rings: node::driver::Rings::default(),
        data_dirs: paths.clone(),
        log_dirs: paths,
        running: Vec::new(),
        log_limits: setup.log_limits.clone(),
        cold_bytes: setup.network_bytes / 4,
        limits: Limits {
            budget_bytes: setup.network_bytes,
            is_large_ask: internal::is_one_at_a_time,
            may_overtake: internal::may_overtake,
            is_brief: internal::is_produce,
            ..Limits::default()
        },
        live: Reconfigurer {
            data_dirs: Vec::new(),
            admission: Arc::new(Admission::unlimited()),
            descriptors: usize::MAX,
            zookeeper: None,
            renewal: None,
        },
        security: Default::default(),
        share_connections: true,
        broker: Arc::new(broker),
    }
}

/// A moment that is never reached.
pub(crate) const NEVER: Mono = Mono(u64::MAX);
