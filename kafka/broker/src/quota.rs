//! Rate limiting for client and replication quotas: measures usage, and computes throttle times.
//!
//! A [`Meter`] is a single atomic timestamp: the time up to which its quota has been used, as in the generic cell rate
//! algorithm. All shards share it without a lock, so a client gains nothing by opening more connections. After being
//! idle, a client may use a whole quota window in one burst, as in Kafka.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// A quota entity: a name for each entity type (user, client id or IP), where `None` is the default entity.
pub type Entity = BTreeMap<String, Option<String>>;
/// The quota values of each entity, by key. Every entity has at least one.
pub type Quotas = BTreeMap<Entity, BTreeMap<String, f64>>;

pub(crate) const USER: &str = "user";
pub(crate) const CLIENT_ID: &str = "client-id";
pub(crate) const IP: &str = "ip";

/// The resource that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of records that are fetched.
    Fetch,
    /// Time that a shard spends on requests, in hundredths of a second.
    Request,
    /// Partitions that are created or deleted.
    Mutation,
    /// Connections from one address.
    Connection,
    /// Wrong passwords for one user from one address. This limit is not configurable.
    Guess,
    /// Bytes that leaders send to throttled replicas.
    ReplicationOut,
    /// Bytes that throttled replicas fetch.
    ReplicationIn,
    /// Bytes that leaders upload to tiered storage.
    RemoteCopy,
    /// Bytes that are downloaded from tiered storage for fetches.
    RemoteFetch,
}

impl Kind {
    pub(crate) const ALL: [Kind; 5] = [Kind::Produce, Kind::Fetch, Kind::Request, Kind::Mutation, Kind::Connection];

    /// Kafka's configuration key for the quota's rate.
    pub(crate) fn key(self) -> &'static str {
        [
            "producer_byte_rate",
            "consumer_byte_rate",
            "request_percentage",
            "controller_mutation_rate",
            "connection_creation_rate",
            "",
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
            "remote.log.manager.copy.max.bytes.per.second",
            "remote.log.manager.fetch.max.bytes.per.second",
        ][self as usize]
    }
}

/// Identifies the clients that share a meter: the kind of quota, a user or an address, and a client id.
type MeterKey = (Kind, Option<String>, Option<String>);

/// The key includes the bits of the rate, so that a changed quota does not inherit the debt of the old one.
type ByQuota = HashMap<(MeterKey, u64), Arc<Meter>>;

/// The time up to which a quota has been used, in monotonic nanoseconds.
#[derive(Debug)]
struct Meter(AtomicI64);

/// The meters of a node. The lock is taken when a connection looks up its quota, not for each request.
#[derive(Debug)]
pub(crate) struct Meters {
    /// The meters, and the count at which unused ones are next removed.
    all: Mutex<(ByQuota, usize)>,
    /// The number of samples in a quota window, and the length of each in milliseconds.
    window: (i64, i64),
    mutation_window: (i64, i64),
    /// Each share session holds a reference.
    share_sessions: Arc<()>,
    /// The bytes that all shards have charged to `group.members.bytes.max`.
    pub(crate) member_bytes: Arc<AtomicUsize>,
    /// The bytes that all shards have charged to `group.offsets.bytes.max`.
    pub(crate) offset_bytes: Arc<AtomicUsize>,
    /// Until when the node reports that one of its shards has refused a client at a memory limit.
    pub(crate) memory_limit_until_ms: AtomicU64,
}

/// Counts against `group.share.max.share.sessions` until it is dropped.
pub(crate) type SessionSlot = Arc<()>;

/// A quota's rate, with the meter of the clients that share it.
#[derive(Clone, Debug)]
pub(crate) struct Allowance {
    meter: Arc<Meter>,
    per_second: f64,
    /// The most unused time that can accumulate for a burst, in nanoseconds.
    burst_ns: i64,
}

impl Meters {
    pub(crate) fn new(window: (i64, i64), mutation_window: (i64, i64)) -> Meters {
        Meters {
            all: Mutex::default(),
            window,
            mutation_window,
            share_sessions: Arc::new(()),
            member_bytes: Arc::default(),
            offset_bytes: Arc::default(),
            memory_limit_until_ms: AtomicU64::default(),
        }
    }

    /// `None` if the shards together have `max` share sessions.
    pub(crate) fn share_session(&self, max: usize) -> Option<SessionSlot> {
        Some(Arc::clone(&self.share_sessions)).filter(|slot| Arc::strong_count(slot) - 1 <= max)
    }

    /// The length of a sample, which is the longest throttle time for request and connection quotas.
    pub(crate) fn sample_ms(&self) -> u64 {
        self.window.1.unsigned_abs()
    }

    /// Records a wrong password, and returns whether there have been too many recently.
    pub(crate) fn is_guessing(&self, from: IpAddr, user: String, now_ms: u64) -> bool {
        let meter_key = (Kind::Guess, Some(from.to_canonical().to_string()), Some(user));
        let allowance = self.allowance(meter_key, f64::from(crate::limits::GUESSES_FREE) / 60.0, now_ms);
        let is_beyond = allowance.charge(1.0, now_ms) > 0;
        // Attempts beyond the limit are refunded, so that a minute without failures always resets it.
        allowance.charge(-f64::from(is_beyond), now_ms);
        is_beyond
    }

    pub(crate) fn allowance(&self, meter_key: MeterKey, per_second: f64, now_ms: u64) -> Allowance {
        let burst_ms = match (meter_key.0, self.window, self.mutation_window) {
            (Kind::Guess, ..) => 60_000,
            // A throttled fetch is read again only when its wait has expired.
            (Kind::ReplicationOut, ..) => 1_000,
            // A follower paces itself, and a burst would delay the acknowledgements on its disk.
            (Kind::ReplicationIn, ..) => 100,
            // Kafka's window for these quotas is ten times as long, but a burst competes with replication.
            (Kind::RemoteCopy | Kind::RemoteFetch, ..) => 1_000,
            (Kind::Mutation, _, (count, ms)) => count.saturating_mul(ms),
            (_, (count, ms), _) => (count - 1).max(1).saturating_mul(ms),
        };
        let burst_ns = burst_ms.saturating_mul(1_000_000);
        let (meters, sweep_at) = &mut *self.all.lock().unwrap_or_else(PoisonError::into_inner);
        if meters.len() >= *sweep_at {
            let is_rested = |meter: &Meter| meter.0.load(Ordering::Relaxed) < nanos(now_ms).saturating_sub(burst_ns);
            meters.retain(|_, meter| Arc::strong_count(meter) > 1 || !is_rested(meter));
            *sweep_at = 2 * meters.len() + 1_024;
            meters.shrink_to(*sweep_at);
        }
        let meter = Arc::clone(
            meters
                .entry((meter_key, per_second.to_bits()))
                .or_insert_with(|| Arc::new(Meter(AtomicI64::new(i64::MIN)))),
        );
        Allowance { meter, per_second, burst_ns }
    }
}

impl Allowance {
    /// Records the use of `amount`, which is negative for a refund. Returns the throttle time in milliseconds.
    pub(crate) fn charge(&self, amount: f64, now_ms: u64) -> u64 {
        let (cost_ns, now_ns) = ((amount * 1e9 / self.per_second) as i64, nanos(now_ms));
        let after = |used_ns: i64| used_ns.max(now_ns.saturating_sub(self.burst_ns)).saturating_add(cost_ns);
        let (Ok(before) | Err(before)) =
            self.meter.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(after(it)));
        after(before).saturating_sub(now_ns).max(0).unsigned_abs() / 1_000_000
    }

    /// The current throttle time in milliseconds, without recording any use.
    pub(crate) fn throttle_ms(&self, now_ms: u64) -> u64 {
        self.meter.0.load(Ordering::Relaxed).saturating_sub(nanos(now_ms)).max(0).unsigned_abs() / 1_000_000
    }

    /// How much can be charged at `at_ms` without being throttled.
    pub(crate) fn saved(&self, at_ms: u64) -> f64 {
        let saved_ns = nanos(at_ms).saturating_sub(self.meter.0.load(Ordering::Relaxed));
        saved_ns.min(self.burst_ns).max(0) as f64 * self.per_second / 1e9
    }

    /// When throttling ends, in monotonic milliseconds.
    pub(crate) fn throttled_until_ms(&self) -> u64 {
        self.throttle_ms(0)
    }

    /// How much one request may use now. It is zero while the debt is at its limit, which is the quota window or the
    /// longest throttle time.
    ///
    /// Without unused quota, each connection gets an equal share of that limit. They then take turns, and none starves
    /// another.
    pub(crate) fn available(&self, now_ms: u64) -> f64 {
        let saved_ns = nanos(now_ms).saturating_sub(self.meter.0.load(Ordering::Relaxed)).min(self.burst_ns);
        let debt_ns_max = self.burst_ns.min(nanos(crate::limits::THROTTLE_MS_MAX));
        if saved_ns <= -debt_ns_max {
            return 0.0;
        }

        // The registry holds one reference, and each connection another.
        let connections = Arc::strong_count(&self.meter).saturating_sub(1).max(1);
        self.per_second * (saved_ns as f64).max(debt_ns_max as f64 / connections as f64) / 1e9
    }
}

fn nanos(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1_000_000)
}
