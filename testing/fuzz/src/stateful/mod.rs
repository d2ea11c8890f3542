//! Fuzzes a whole node. A byte script makes clients send valid and nearly valid requests of every API and version, send
//! partial frames, go idle and disconnect, while the node is stopped, killed and loses power.
//!
//! Invariants: nothing panics. Every response is well formed, has the requested version, and arrives in request order.
//! A well-behaved client gets its responses within seconds, and reads back all its acknowledged records in order, even
//! after restarts. The node shuts down cleanly.
//!
//! Reading order: `sim::host` is the node in its world, `generate` builds the requests, and `misbehaving` and
//! `well_behaved` are the two kinds of clients.

pub mod mirror;

mod generate;
mod misbehaving;
mod well_behaved;

use crate::mutate::Rng;
use engine::log::LogLimits;
use misbehaving::{Learned, MisbehavingClient};
use sim::host::{self, Ending, Host};
use well_behaved::WellBehavedClient;

/// Memory of a node with its world: its buffers, the simulated disk, and what the clients hold.
pub const MEMORY_BYTES_MAX: usize = 96 << 20;

/// The limit on a script's steps, each of which costs virtual and real time.
const STEPS_MAX: usize = 64;
/// Restarts in one script, for the same reason.
const RESTARTS_MAX: usize = 2;
/// The limit on misbehaving connections.
const MISBEHAVING_MAX: usize = 4;

/// The input as a source of decisions. Yields zeros once it is exhausted.
struct Script<'a>(&'a [u8]);

impl<'a> Script<'a> {
    fn byte(&mut self) -> u8 {
        let Some((&byte, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        byte
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::from(self.byte()) % bound
    }

    fn take(&mut self, len: usize) -> &'a [u8] {
        let (bytes, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        bytes
    }
}

/// Everything that a script acts on.
struct Scenario {
    host: Host,
    well_behaved: WellBehavedClient,
    misbehaving: [Option<MisbehavingClient>; MISBEHAVING_MAX],
    learned: Learned,
    restarts: usize,
}

/// Runs a script.
pub fn script(data: &[u8]) {
    let mut script = Script(data);
    let mut host = boot();
    let well_behaved = WellBehavedClient::connect(&mut host);
    let (misbehaving, learned) = (Default::default(), Learned::default());
    let mut scenario = Scenario { host, well_behaved, misbehaving, learned, restarts: 0 };
    for _ in 0..STEPS_MAX {
        if script.0.is_empty() {
            break;
        }
        scenario.step(&mut script);
        scenario.read_responses();
    }
    scenario.host.run_for(1_000);
    scenario.read_responses();
    scenario.well_behaved.produce(&mut scenario.host);
    scenario.well_behaved.read_all(&mut scenario.host);
    scenario.restart(Ending::Clean);
    scenario.well_behaved.read_all(&mut scenario.host);
}

impl Scenario {
    fn step(&mut self, script: &mut Script<'_>) {
        match script.byte() % 16 {
            0..=7 => self.send_request(script),
            8 => {
                let (slot, len) = (script.below(MISBEHAVING_MAX), script.below(96));
                let bytes = script.take(len);
                self.connection(slot).send(bytes);
            }
            9 => self.host.run_for(1 << script.below(14)),
            10 => self.disconnect(script),
            11 => self.well_behaved.produce(&mut self.host),
            12 => self.well_behaved.read_all(&mut self.host),
            13 if self.restarts < RESTARTS_MAX => {
                self.restarts += 1;
                self.restart([Ending::Clean, Ending::Kill, Ending::PowerCut][script.below(3)]);
            }
            14 => {
                let slot = script.below(MISBEHAVING_MAX);
                let frame = generate::any(script.byte(), script.byte(), script.byte());
                self.connection(slot).send_frame(&frame);
            }
            _ => {
                let (slot, times) = (script.below(MISBEHAVING_MAX), 1 + script.below(8));
                let frame = generate::plausible(script.byte(), script.byte(), script.byte(), &self.learned);
                (0..times).for_each(|_| self.connection(slot).send_frame(&frame));
            }
        }
        self.host.run_for(1);
    }

    /// Sends one request, intact or mutated, in one or two parts.
    fn send_request(&mut self, script: &mut Script<'_>) {
        let slot = script.below(MISBEHAVING_MAX);
        let mut frame = generate::plausible(script.byte(), script.byte(), script.byte(), &self.learned);
        let (mutation, split) = (script.byte(), script.byte());
        if mutation >= 128 {
            let mut rng = Rng(u64::from(mutation) << 8 | u64::from(split));
            let other = generate::any(split, mutation, 0);
            crate::mutate::mutate(&mut rng, &mut frame, &other);
        }
        if split < 224 {
            return self.connection(slot).send_frame(&frame);
        }
        let whole = [&(frame.len() as i32).to_be_bytes()[..], &frame].concat();
        let (one, other) = whole.split_at(usize::from(split) % whole.len());
        self.connection(slot).send(one);
        self.host.run_for(u64::from(split % 32));
        self.connection(slot).send(other);
    }

    /// The connection in this slot, which is opened if needed.
    fn connection(&mut self, slot: usize) -> &mut MisbehavingClient {
        let host = &self.host;
        self.misbehaving[slot].get_or_insert_with(|| MisbehavingClient::new(host.connect()))
    }

    fn disconnect(&mut self, script: &mut Script<'_>) {
        let slot = script.below(MISBEHAVING_MAX);
        let Some(client) = self.misbehaving[slot].take() else { return };
        match script.below(3) {
            0 => client.peer.close(),
            1 => client.peer.reset(),
            _ => {}
        }
    }

    /// Reads the responses on the misbehaving connections.
    fn read_responses(&mut self) {
        for slot in &mut self.misbehaving {
            if let Some(client) = slot {
                client.read(&mut self.learned);
                if client.peer.is_closed() {
                    *slot = None;
                }
            }
        }
    }

    fn restart(&mut self, ending: Ending) {
        self.host.end(ending);
        self.misbehaving = Default::default();
        self.host.start();
        self.well_behaved.reconnect(&mut self.host);
    }
}

/// Scripts that send every request once, and some that repeat one action.
#[must_use]
pub fn scripts() -> Vec<Vec<u8>> {
    let request = |kind: u8, version: u8, variant: u8| vec![0, kind, kind, version, variant, 0, 0];
    let mut seeds: Vec<Vec<u8>> = Vec::new();
    for kind in 0..generate::KINDS {
        for version in [0, 3, 255] {
            seeds.push((0..4).flat_map(|variant| request(kind, version, variant)).collect());
        }
    }
    // A topic, records in it, every request that reads them, a restart of each kind, and the records again.
    let workload: Vec<u8> = [(9, 0), (0, 0), (0, 1), (1, 0), (2, 0), (5, 0), (6, 0), (7, 0), (8, 0), (3, 0), (4, 0)]
        .into_iter()
        .flat_map(|(kind, variant)| request(kind, 255, variant))
        .collect();
    for ending in 0..3 {
        seeds.push([&[11][..], &workload, &[9, 9, 11, 12, 13, ending, 12], &workload, &[9, 12]].concat());
    }
    seeds.push([[8, 0, 20].as_slice(), &[255; 20], &[10, 0, 1, 14, 1, 3, 4, 5, 15, 2, 3, 0, 0, 0, 12]].concat());
    seeds
}

/// A node that is small enough for segments to roll and memory to run short within a script.
fn boot() -> Host {
    let log_limits = LogLimits {
        tail_cache_bytes: 256 << 10,
        unwritten_bytes_max: 1 << 20,
        segment_bytes_max: 16 << 10,
        retention_check_ms: 1_000,
        checkpoint_ms: 500,
        ..LogLimits::default()
    };
    let statics = [
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.min.session.timeout.ms", "100"),
        ("max.incremental.fetch.session.cache.slots", "2"),
    ];
    Host::boot(host::setup(1, log_limits, &statics))
}
