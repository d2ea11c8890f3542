//! Fuzzes a whole node. A byte script makes clients send valid and nearly valid requests of every API and version, send
//! partial frames, go idle and disconnect, while the node is stopped, killed and loses power.
//!
//! Invariants: nothing panics. Every response is well formed, has the requested version, and arrives in request order.
//! A well-behaved client gets its responses within seconds, and reads back all its acknowledged records in order, even
//! after restarts. The node shuts down cleanly.
//!
//! Reading order: `sim::host` is the node in its world, `asks` the requests, `rogue` and `honest` the two kinds of clients.

pub mod mirror;

mod asks;
mod honest;
mod rogue;

use crate::mutate::Rng;
use engine::log::LogLimits;
use honest::Honest;
use rogue::{Learned, Rogue};
use sim::host::{self, Ending, Host};

/// Memory of a node with its world: its buffers, the simulated disk, and what the clients hold.
pub const MEMORY_BYTES_MAX: usize = 96 << 20;

/// The limit on a script's steps, each of which costs virtual and real time.
const STEPS_MAX: usize = 64;
/// Restarts in one script, for the same reason.
const RESTARTS_MAX: usize = 2;
/// Connections that misbehave.
const ROGUES: usize = 4;

/// Bytes as a source of decisions; zeros once they have ended.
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
struct Scene {
    host: Host,
    honest: Honest,
    rogues: [Option<Rogue>; ROGUES],
    learned: Learned,
    restarts: usize,
}

/// Runs a script.
pub fn script(data: &[u8]) {
    let mut script = Script(data);
    let mut host = boot();
    let honest = Honest::arrive(&mut host);
    let (rogues, learned) = (Default::default(), Learned::default());
    let mut scene = Scene { host, honest, rogues, learned, restarts: 0 };
    for _ in 0..STEPS_MAX {
        if script.0.is_empty() {
            break;
        }
        scene.step(&mut script);
        scene.listen();
    }
    scene.host.run_for(1_000);
    scene.listen();
    scene.honest.produce(&mut scene.host);
    scene.honest.read_all(&mut scene.host);
    scene.restart(Ending::Clean);
    scene.honest.read_all(&mut scene.host);
}

impl Scene {
    fn step(&mut self, script: &mut Script<'_>) {
        match script.byte() % 16 {
            0..=7 => self.ask(script),
            8 => {
                let (slot, len) = (script.below(ROGUES), script.below(96));
                let bytes = script.take(len);
                self.rogue(slot).send(bytes);
            }
            9 => self.host.run_for(1 << script.below(14)),
            10 => self.hang_up(script),
            11 => self.honest.produce(&mut self.host),
            12 => self.honest.read_all(&mut self.host),
            13 if self.restarts < RESTARTS_MAX => {
                self.restarts += 1;
                self.restart([Ending::Clean, Ending::Kill, Ending::PowerCut][script.below(3)]);
            }
            14 => {
                let slot = script.below(ROGUES);
                let frame = asks::any(script.byte(), script.byte(), script.byte());
                self.rogue(slot).send_frame(&frame);
            }
            _ => {
                let (slot, times) = (script.below(ROGUES), 1 + script.below(8));
                let frame = asks::sensible(script.byte(), script.byte(), script.byte(), &self.learned);
                (0..times).for_each(|_| self.rogue(slot).send_frame(&frame));
            }
        }
        self.host.run_for(1);
    }

    /// Sends one request, intact or mutated, in one or two parts.
    fn ask(&mut self, script: &mut Script<'_>) {
        let slot = script.below(ROGUES);
        let mut frame = asks::sensible(script.byte(), script.byte(), script.byte(), &self.learned);
        let (damage, cut) = (script.byte(), script.byte());
        if damage >= 128 {
            let mut rng = Rng(u64::from(damage) << 8 | u64::from(cut));
            let other = asks::any(cut, damage, 0);
            crate::mutate::mutate(&mut rng, &mut frame, &other);
        }
        if cut < 224 {
            return self.rogue(slot).send_frame(&frame);
        }
        let whole = [&(frame.len() as i32).to_be_bytes()[..], &frame].concat();
        let (one, other) = whole.split_at(usize::from(cut) % whole.len());
        self.rogue(slot).send(one);
        self.host.run_for(u64::from(cut % 32));
        self.rogue(slot).send(other);
    }

    /// The connection in this slot, which is opened if needed.
    fn rogue(&mut self, slot: usize) -> &mut Rogue {
        let host = &self.host;
        self.rogues[slot].get_or_insert_with(|| Rogue::new(host.connect()))
    }

    fn hang_up(&mut self, script: &mut Script<'_>) {
        let slot = script.below(ROGUES);
        let Some(rogue) = self.rogues[slot].take() else { return };
        match script.below(3) {
            0 => rogue.peer.close(),
            1 => rogue.peer.reset(),
            _ => {}
        }
    }

    /// Reads the responses on the misbehaving connections.
    fn listen(&mut self) {
        for slot in &mut self.rogues {
            if let Some(rogue) = slot {
                rogue.read(&mut self.learned);
                if rogue.peer.is_closed() {
                    *slot = None;
                }
            }
        }
    }

    fn restart(&mut self, ending: Ending) {
        self.host.end(ending);
        self.rogues = Default::default();
        self.host.start();
        self.honest.come_back(&mut self.host);
    }
}

/// Scripts that send every request once, and some that repeat one action.
#[must_use]
pub fn scripts() -> Vec<Vec<u8>> {
    let ask = |kind: u8, version: u8, variant: u8| vec![0, kind, kind, version, variant, 0, 0];
    let mut seeds: Vec<Vec<u8>> = Vec::new();
    for kind in 0..asks::KINDS {
        for version in [0, 3, 255] {
            seeds.push((0..4).flat_map(|variant| ask(kind, version, variant)).collect());
        }
    }
    // A topic, records in it, everything that asks for them, a restart of each kind, and the records again.
    let life: Vec<u8> = [(9, 0), (0, 0), (0, 1), (1, 0), (2, 0), (5, 0), (6, 0), (7, 0), (8, 0), (3, 0), (4, 0)]
        .into_iter()
        .flat_map(|(kind, variant)| ask(kind, 255, variant))
        .collect();
    for ending in 0..3 {
        seeds.push([&[11][..], &life, &[9, 9, 11, 12, 13, ending, 12], &life, &[9, 12]].concat());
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
