//! The object store of a run. It outlives all nodes, so a write still takes effect after its sender has died.
//!
//! `fault` decides what becomes of each call. `service` runs a process's tiering service against the store.

pub(crate) mod fault;
pub(crate) mod service;

use crate::plan::{Plan, pick};
use engine::io::sim::{Rng, SimWorld};
use engine::time::Mono;
use fault::{Episode, Fault, Outcome};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::rc::Rc;
use tiering::bucket::BucketError;
use tiering::keys;
use tiering::memory::MemoryBucket;
use tiering::relay;

/// Added to the id of a node that has started from a copy of another cluster's disks.
pub(crate) const COPY_HOST_IDS: i32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Method {
    Put,
    Get,
    List,
    Delete,
}

/// One attempt of a node.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) number: u64,
    pub(crate) node: i32,
    pub(crate) method: Method,
    /// Only a deletion has several. A listing has its directory.
    pub(crate) keys: Vec<String>,
    pub(crate) fault: Option<Fault>,
}

/// What the checks learn from the store.
pub(crate) enum Event {
    Sent(Call),
    /// The store has executed the call, whether or not its sender learns that.
    Executed(Call, Result<(), BucketError>),
}

/// What a call does at the store.
type Effect = Box<dyn FnOnce(&MemoryBucket, &mut Rng) -> Result<(), BucketError>>;

/// The loop drains [`SimBucket::poll_event`] before any node has a turn, which executes the calls that are due.
pub(crate) struct SimBucket {
    world: SimWorld,
    latency_ms: Range<u64>,
    /// As MinIO does, it accepts `If-Match` for a key that does not exist.
    matches_missing_keys: bool,
    state: RefCell<State>,
}

struct State {
    objects: MemoryBucket,
    rng: Rng,
    episodes: Vec<Episode>,
    sent: VecDeque<Call>,
    /// The calls that have yet to take effect, by execution time and number.
    in_flight: BTreeMap<(Mono, u64), (Call, Effect)>,
    call_count: u64,
    /// How often the store has returned bytes of a relay object.
    relay_download_count: u64,
    last_call: Option<Call>,
    /// The key prefix of a copy's new history.
    copy_directory: Option<String>,
    foreign_write: Option<Call>,
    fault_counts: BTreeMap<Fault, u64>,
    trace: u64,
}

impl SimBucket {
    pub(crate) fn new(plan: &Plan, world: &SimWorld) -> Rc<SimBucket> {
        let mut rng = plan.rng("bucket");
        Rc::new(SimBucket {
            world: world.clone(),
            latency_ms: pick(&mut rng, &[1..4, 2..15, 5..40]),
            matches_missing_keys: rng.coin(),
            state: RefCell::new(State {
                objects: MemoryBucket::new(),
                rng,
                episodes: Vec::new(),
                sent: VecDeque::new(),
                in_flight: BTreeMap::new(),
                call_count: 0,
                relay_download_count: 0,
                last_call: None,
                copy_directory: None,
                foreign_write: None,
                fault_counts: BTreeMap::new(),
                trace: 0,
            }),
        })
    }

    /// The contents, without latency or faults.
    pub(crate) fn objects(&self) -> MemoryBucket {
        self.state.borrow().objects.clone()
    }

    pub(crate) fn begin(&self, episode: Episode) {
        let (mut state, now) = (self.state.borrow_mut(), self.world.now());
        state.episodes.retain(|it| it.until > now);
        state.episodes.push(episode);
    }

    /// Replaces it with an empty one. No process may be running.
    pub(crate) fn wipe(&self) {
        let mut state = self.state.borrow_mut();
        state.objects = MemoryBucket::new();
        state.sent.clear();
        state.in_flight.clear();
    }

    /// The calls of a copy are executed without an event.
    pub(crate) fn poll_event(&self) -> Option<Event> {
        let (state, now) = (&mut *self.state.borrow_mut(), self.world.now());
        if let Some(call) = state.sent.pop_front() {
            return Some(Event::Sent(call));
        }
        loop {
            let (call, effect) = state.in_flight.first_entry().filter(|entry| entry.key().0 <= now)?.remove();
            let outcome = effect(&state.objects, &mut state.rng);
            if !call.is_of_copy() {
                state.relay_download_count +=
                    u64::from(outcome.is_ok() && call.method == Method::Get && is_relay(&call.keys));
                return Some(Event::Executed(call, outcome));
            }
            if outcome.is_ok() && call.changes_outside(state.copy_directory.as_deref()) {
                state.foreign_write.get_or_insert(call);
            }
        }
    }

    /// The last one that was neither a renewal of the history nor a search for old relay objects, which even an idle
    /// cluster makes.
    pub(crate) fn last_call(&self) -> Option<Call> {
        self.state.borrow().last_call.clone()
    }

    /// The first call by which a copy has changed an object of its original.
    pub(crate) fn foreign_write(&self) -> Option<Call> {
        self.state.borrow().foreign_write.clone()
    }

    /// A copy begins a new history in this directory.
    pub(crate) fn permit_copy(&self, directory: &str) {
        self.state.borrow_mut().copy_directory = Some(format!("{directory}/"));
    }

    pub(crate) fn relay_download_count(&self) -> u64 {
        self.state.borrow().relay_download_count
    }

    /// Whether any call has met a fault.
    pub(crate) fn has_failed(&self) -> bool {
        !self.state.borrow().fault_counts.is_empty()
    }

    pub(crate) fn count(&self, faults: &mut BTreeMap<String, u64>) {
        faults
            .extend(self.state.borrow().fault_counts.iter().map(|(fault, count)| (format!("Bucket{fault:?}"), *count)));
        faults
            .extend(Some(self.relay_download_count()).filter(|it| *it > 0).map(|it| ("RelayDownload".to_owned(), it)));
    }

    /// A hash of all calls; 0 if there was none.
    pub(crate) fn trace(&self) -> u64 {
        self.state.borrow().trace
    }

    /// Starts a call. `effect` gets the call's fault, and is dropped if the call never reaches the store.
    fn send(
        &self,
        node: i32,
        method: Method,
        keys: Vec<String>,
        effect: impl FnOnce(Option<Fault>) -> Effect,
    ) -> Outcome {
        let (state, now) = (&mut *self.state.borrow_mut(), self.world.now());
        let is_relay = is_relay(&keys);
        let injected = state
            .episodes
            .iter()
            .find_map(|it| Some((it.fault_for(node, method, is_relay, now, &mut state.rng)?, it.until)));
        let mut latency_ms = || self.latency_ms.start + state.rng.below(self.latency_ms.end - self.latency_ms.start);
        let arrival = now.plus_millis(latency_ms());
        let normal = Outcome::normal(arrival, arrival.plus_millis(latency_ms() / 2));
        let outcome = match injected {
            Some((fault, until)) => {
                *state.fault_counts.entry(fault).or_default() += 1;
                fault.change(normal, until, &mut state.rng)
            }
            None => normal,
        };

        state.call_count += 1;
        let number = state.call_count;
        let call = Call { number, node, method, keys, fault: injected.map(|(fault, _)| fault) };
        let mut hasher = DefaultHasher::new();
        (state.trace, now.0, node, method, &call.keys).hash(&mut hasher);
        state.trace = hasher.finish();

        if let Some(at) = outcome.executed_at {
            state.in_flight.insert((at, number), (call.clone(), effect(call.fault)));
        }
        let is_sweep = is_relay && method == Method::List;
        if !call.is_of_copy() && !is_sweep && !call.keys.iter().all(|key| keys::is_history(key)) {
            state.sent.push_back(call.clone());
            state.last_call = Some(call);
        }
        outcome
    }
}

fn is_relay(keys: &[String]) -> bool {
    keys.first().is_some_and(|key| relay::is_relay(key))
}

impl Call {
    fn is_of_copy(&self) -> bool {
        self.node > COPY_HOST_IDS
    }

    /// Whether it writes or deletes an object that is neither in `directory` or its backup, nor a probe's. A copy
    /// that has a directory may also use the relay.
    fn changes_outside(&self, directory: Option<&str>) -> bool {
        let is_own = |key: &String| {
            key.contains("/probe-") || directory.is_some_and(|it| key.contains(it) || relay::is_relay(key))
        };
        matches!(self.method, Method::Put | Method::Delete) && !self.keys.iter().all(is_own)
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "call {} of node {}: {:?}", self.number, self.node, self.method)?;
        // The reader knows the partition.
        for key in &self.keys {
            write!(f, " {}", key.rsplit('/').next().unwrap_or_default())?;
        }
        self.fault.map_or(Ok(()), |fault| write!(f, " ({fault:?})"))
    }
}
