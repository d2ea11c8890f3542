//! One node without injected faults, for tests and fuzz targets that script their own requests. It starts, runs and
//! stops as in production.

#![expect(clippy::expect_used, reason = "a broken set-up ends the test")]

use crate::cluster::process::{DATA, Phase, Process, Setup};
use broker::BrokerSettings;
use broker::settings::ListenerSettings;
use engine::io::sim::{Rng, SimPeer, SimWorld};
use engine::log::LogLimits;
use engine::time::Mono;
use std::net::SocketAddr;
use std::path::Path;

/// The timeout of a start or a stop, in virtual milliseconds.
const WAIT_TIMEOUT_MS: u64 = 60_000;
/// Turns at one moment of virtual time before the node counts as spinning.
const TURNS_MAX: usize = 100_000;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A controlled shutdown.
    Clean,
    /// `kill -9`.
    Kill,
    /// Unflushed data is lost.
    PowerCut,
}

/// The node and its world.
pub struct Host {
    /// Its disk, network and clock.
    pub world: SimWorld,
    /// A counter that is read around each turn, such as the number of heap allocations.
    pub meter: fn() -> u64,
    /// How far `meter` has risen during turns.
    pub metered: u64,
    setup: Setup,
    /// `None` while the node is down.
    process: Option<Process>,
    starts: u64,
}

/// The set-up of node 1 with one log directory and one TCP listener.
pub fn setup(shards: usize, log_limits: LogLimits, statics: &[(&str, &str)]) -> Setup {
    let bind = SocketAddr::from(([127, 0, 0, 1], 9092));
    let listeners = vec![ListenerSettings { name: "PLAINTEXT".to_owned(), bind, advertised: None }];
    let statics = statics.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    let mut broker = BrokerSettings::new(1, listeners, statics);
    broker.cluster_id = Some("a simulated cluster 00".to_owned());
    Setup {
        shards,
        folders: 1,
        log_limits,
        policy: Default::default(),
        cache_bytes: 0,
        network_bytes: 4 << 20,
        quic: None,
        broker,
    }
}

impl Host {
    /// Creates a world with an empty disk, and starts a node in it.
    pub fn boot(setup: Setup) -> Host {
        let world = SimWorld::new(1);
        world.take_the_clock();
        // A real node creates the log directory before any shard runs.
        world.write_file(Path::new(DATA[0]).join(".keep"), b"").expect("an empty disk takes a file");
        let mut host = Host { world, meter: || 0, metered: 0, setup, process: None, starts: 0 };
        host.start();
        host
    }

    /// Starts the node on what the disk holds.
    pub fn start(&mut self) {
        self.starts += 1;
        self.process = Some(Process::start(&self.world, &self.setup, Rng::new(self.starts)));
        let serves = self.run_until(WAIT_TIMEOUT_MS, |host| host.phase() >= Phase::Serving);
        assert!(serves && self.phase() == Phase::Serving, "{:?}: {:?}", self.phase(), self.process().failure());
    }

    /// Ends the process. A clean shutdown must not report a failure.
    pub fn end(&mut self, ending: Ending) {
        match ending {
            Ending::Clean => {
                self.process_mut().request_stop();
                assert!(self.run_until(WAIT_TIMEOUT_MS, |host| host.phase() == Phase::Ended), "it does not stop");
                assert_eq!(self.process().failure(), None);
            }
            Ending::Kill => self.world.kill(),
            Ending::PowerCut => self.world.crash(),
        }
        self.process = None;
    }

    /// A connection to the node.
    pub fn connect(&self) -> SimPeer {
        self.world.connect(self.process().listeners[0]).expect("the node listens as long as it runs")
    }

    /// Lets virtual time pass.
    pub fn run_for(&mut self, ms: u64) {
        self.run_until(ms, |_| false);
    }

    /// Advances virtual time until `done` returns true. Returns false if that takes longer than `ms`.
    pub fn run_until(&mut self, ms: u64, mut done: impl FnMut(&Host) -> bool) -> bool {
        let end = self.world.now().plus_millis(ms);
        let mut turns = 0;
        loop {
            if done(self) {
                return true;
            }
            let before = (self.meter)();
            let has_run = self.process.as_mut().is_some_and(|process| process.step(&self.world));
            self.metered += (self.meter)() - before;
            if has_run {
                turns += 1;
                assert!(turns < TURNS_MAX, "the node is busy and time stands still");
                continue;
            }
            turns = 0;
            let now = self.world.now();
            if now >= end {
                return false;
            }
            let next = self.world.next_time().unwrap_or(end);
            self.world.advance_to(next.max(Mono(now.0 + 1)).min(end));
        }
    }

    fn phase(&self) -> Phase {
        self.process().phase()
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("it was started")
    }

    fn process_mut(&mut self) -> &mut Process {
        self.process.as_mut().expect("it was started")
    }
}
