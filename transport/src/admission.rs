//! Connection limits (total, per IP address and per listener), and the assignment of new connections to shards.

use crate::event::CloseReason;
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The connection counts of all shards. It is locked when a connection opens or closes, never for a request.
///
/// Kafka leaves connections beyond `max.connections` in the listen backlog. Ringlog closes them at once, so that the
/// client sees an error.
#[derive(Debug)]
pub struct Admission {
    counters: Mutex<Counters>,
}

/// The limits of one listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    /// The connection limit (`listener.name.NAME.max.connections`).
    pub max: usize,
    /// For the inter-broker listener: the total and per-IP limits that replace the node's. Its connections still count
    /// against the other listeners.
    pub exemption: Option<(usize, usize)>,
}

/// The connections reserved for other brokers on the inter-broker listener, for when clients have reached a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reserve {
    /// The name of that listener.
    pub listener: String,
    /// The other brokers' addresses, in canonical form.
    pub addresses: HashSet<IpAddr>,
    /// The only limit that applies to them: the total of the process's connections. A per-IP override of 0 still blocks
    /// an address.
    pub max: usize,
}

#[derive(Debug)]
struct Listener {
    name: String,
    /// The bound addresses.
    addresses: Vec<SocketAddr>,
    limits: ListenerLimits,
    count: usize,
}

#[derive(Debug, Default)]
struct Counters {
    /// `max.connections`.
    max: usize,
    /// `max.connections.per.ip`.
    per_ip_max: usize,
    /// `max.connections.per.ip.overrides`.
    overrides: HashMap<IpAddr, usize>,
    total: usize,
    by_ip: HashMap<IpAddr, usize>,
    /// The connection count of each shard that takes part in balancing.
    by_shard: Vec<usize>,
    listeners: Vec<Listener>,
    reserve: Reserve,
}

impl Counters {
    fn per_ip_max(&self, ip: IpAddr) -> usize {
        self.overrides.get(&ip.to_canonical()).copied().unwrap_or(self.per_ip_max)
    }

    /// Fails if a limit forbids another connection from `ip`. `counted` is 1 if that connection is already in the
    /// counts, otherwise 0.
    fn check_limits(&self, ip: IpAddr, listener: Option<&Listener>, counted: usize) -> Result<(), CloseReason> {
        let is_full = |count: usize, max: usize| count.saturating_sub(counted) >= max;
        if let Some(full) = listener.filter(|it| is_full(it.count, it.limits.max)) {
            return Err(CloseReason::TooMany { max: full.limits.max });
        }

        let (max, per_ip_max) = listener.and_then(|it| it.limits.exemption).unwrap_or((self.max, self.per_ip_max));
        if is_full(self.total, max) {
            return Err(CloseReason::TooMany { max });
        }
        let per_ip_max = self.overrides.get(&ip).copied().unwrap_or(per_ip_max);
        if is_full(self.by_ip.get(&ip).copied().unwrap_or(0), per_ip_max) {
            return Err(CloseReason::TooManyFromIp { max: per_ip_max });
        }
        Ok(())
    }

    fn may_use_reserve(&self, ip: IpAddr, listener: Option<&Listener>) -> bool {
        listener.is_some_and(|it| it.name == self.reserve.listener) && self.reserve.addresses.contains(&ip)
    }

    /// The index of the listener that accepted a connection at `local`.
    fn listener_at(&self, local: Option<SocketAddr>) -> Option<usize> {
        let local = local?;
        let matches_local = |bound: &SocketAddr| {
            bound.port() == local.port()
                && (bound.ip().is_unspecified() || bound.ip().to_canonical() == local.ip().to_canonical())
        };
        self.listeners.iter().position(|listener| listener.addresses.iter().any(matches_local))
    }
}

impl Default for Admission {
    fn default() -> Admission {
        Admission::unlimited()
    }
}

impl Admission {
    /// Creates the counters, with no connection open.
    pub fn new(max: usize, per_ip_max: usize, overrides: HashMap<IpAddr, usize>) -> Admission {
        Admission { counters: Mutex::new(Counters { max, per_ip_max, overrides, ..Counters::default() }) }
    }

    /// Replaces the limits, and returns whether they changed. Open connections are not closed.
    pub fn limit(&self, max: usize, per_ip_max: usize, overrides: HashMap<IpAddr, usize>) -> bool {
        let mut counters = self.lock();
        let has_changed = (counters.max, counters.per_ip_max) != (max, per_ip_max) || counters.overrides != overrides;
        (counters.max, counters.per_ip_max, counters.overrides) = (max, per_ip_max, overrides);
        has_changed
    }

    /// Registers a listener that is bound to `addresses`, without limits of its own. Call it before the listener
    /// accepts a connection.
    pub fn add_listener(&self, name: String, addresses: Vec<SocketAddr>) {
        let limits = ListenerLimits { max: usize::MAX, exemption: None };
        self.lock().listeners.push(Listener { name, addresses, limits, count: 0 });
    }

    /// Sets the limits of each listener, by name. Open connections are not closed.
    pub fn limit_listeners(&self, limits_of: impl Fn(&str) -> ListenerLimits) {
        for listener in &mut self.lock().listeners {
            listener.limits = limits_of(&listener.name);
        }
    }

    /// Replaces the reserve. The caller must close the connections that are [over a limit](Self::check_broker), unless
    /// they belong to a broker.
    pub fn set_reserve(&self, reserve: Reserve) {
        self.lock().reserve = reserve;
    }

    /// Whether an admitted connection is within the limits for clients; `None` unless it may use the
    /// [`Reserve`].
    pub fn check_broker(&self, ip: IpAddr, local: SocketAddr) -> Option<Result<(), CloseReason>> {
        let counters = self.lock();
        let (ip, listener) =
            (ip.to_canonical(), counters.listener_at(Some(local)).map(|index| &counters.listeners[index]));
        counters.may_use_reserve(ip, listener).then(|| counters.check_limits(ip, listener, 1))
    }

    /// The total limit, and the per-IP limit that applies to `ip`.
    pub fn limits_of(&self, ip: IpAddr) -> (usize, usize) {
        let counters = self.lock();
        (counters.max, counters.per_ip_max(ip))
    }

    /// Counts connections without limiting them.
    pub fn unlimited() -> Admission {
        Admission::new(usize::MAX, usize::MAX, HashMap::new())
    }

    /// The number of open connections.
    pub fn open(&self) -> usize {
        self.lock().total
    }

    /// Makes `shard` a candidate for connections that other shards accept. Shards are numbered from 0.
    pub fn add_shard(&self, shard: usize) {
        let mut counters = self.lock();
        let shards = counters.by_shard.len().max(shard + 1);
        counters.by_shard.resize(shards, 0);
    }

    /// Assigns a connection that `own_shard` accepted to the shard with the fewest connections. A tie goes to the
    /// accepting shard.
    pub fn assign_shard(&self, own_shard: usize) -> usize {
        let mut counters = self.lock();
        let fewest = counters.by_shard.iter().enumerate().min_by_key(|(shard, count)| (**count, *shard != own_shard));
        let shard = fewest.map_or(own_shard, |(shard, _)| shard);
        if let Some(count) = counters.by_shard.get_mut(shard) {
            *count += 1;
        }
        shard
    }

    /// Records that a connection migrates between two shards.
    pub fn record_migration(&self, from: usize, to: usize) {
        let mut counters = self.lock();
        counters.by_shard[from] -= 1;
        counters.by_shard[to] += 1;
    }

    /// Counts a new connection from `ip`, or returns the limit that it exceeds.
    pub fn enter(&self, ip: IpAddr) -> Result<(), CloseReason> {
        self.admit(ip, None)
    }

    /// As [`Admission::enter`], and also applies the limits of the listener at `local`.
    pub fn admit(&self, ip: IpAddr, local: Option<SocketAddr>) -> Result<(), CloseReason> {
        let mut counters = self.lock();
        let index = counters.listener_at(local);
        // A dual-stack socket reports IPv4 clients with IPv4-mapped addresses. Count both forms together.
        let (ip, listener) = (ip.to_canonical(), index.map(|index| &counters.listeners[index]));
        let is_blocked = counters.overrides.get(&ip) == Some(&0);
        if is_blocked || !counters.may_use_reserve(ip, listener) || counters.total >= counters.reserve.max {
            counters.check_limits(ip, listener, 0)?;
        }

        *counters.by_ip.entry(ip).or_default() += 1;
        counters.total += 1;
        if let Some(index) = index {
            counters.listeners[index].count += 1;
        }
        Ok(())
    }

    /// Counts a closed connection. `shard` is the shard that it was assigned to, if any.
    pub fn leave(&self, ip: IpAddr, shard: Option<usize>) {
        self.release(ip, None, shard);
    }

    /// As [`Admission::leave`], for a connection from [`Admission::admit`]. Pass the same `local`.
    pub fn release(&self, ip: IpAddr, local: Option<SocketAddr>, shard: Option<usize>) {
        let mut counters = self.lock();
        counters.total -= 1;
        if let Some(index) = counters.listener_at(local) {
            counters.listeners[index].count -= 1;
        }
        if let Some(count) = shard.and_then(|shard| counters.by_shard.get_mut(shard)) {
            *count -= 1;
        }

        let ip = ip.to_canonical();
        if let Some(from_ip) = counters.by_ip.get_mut(&ip) {
            *from_ip -= 1;
            if *from_ip == 0 {
                counters.by_ip.remove(&ip);
            }
        }
    }

    /// Nothing panics between two counter updates, so the counts behind a poisoned lock are still correct.
    fn lock(&self) -> MutexGuard<'_, Counters> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_change_while_connections_are_open() {
        let ip = IpAddr::from([10, 0, 0, 1]);
        let admission = Admission::new(1, 9, HashMap::new());
        assert!(admission.enter(ip).is_ok());
        assert!(admission.enter(ip).is_err());
        assert!(admission.limit(2, 9, HashMap::new()));
        assert!(!admission.limit(2, 9, HashMap::new()), "nothing new");
        assert!(admission.enter(ip).is_ok());
        assert!(admission.limit(1, 9, HashMap::new()));
        assert_eq!(admission.open(), 2, "what is open stays");
        assert!(admission.enter(ip).is_err());
    }

    #[test]
    fn enforces_total_and_per_ip_limits() {
        let [a, b, c] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let admission = Admission::new(3, 1, HashMap::from([(b, 2)]));
        assert!(admission.enter(a).is_ok());
        assert!(matches!(admission.enter(a), Err(CloseReason::TooManyFromIp { max: 1 })));
        assert!(admission.enter(b).is_ok());
        let mapped = IpAddr::from([0, 0, 0, 0, 0, 0xffff, 0x0a00, 2]);
        assert!(admission.enter(mapped).is_ok(), "{b} as a socket for both families has it");
        assert!(admission.enter(b).is_err());
        assert!(matches!(admission.enter(c), Err(CloseReason::TooMany { max: 3 })));
        admission.leave(a, None);
        assert!(admission.enter(c).is_ok());
        assert_eq!(admission.open(), 3);
    }

    #[test]
    fn only_brokers_at_their_listener_pass_the_limits_of_clients() {
        let [client, broker, blocked] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let [shared, other] = [1, 2].map(|port| SocketAddr::from(([10, 0, 0, 9], port)));
        let admission = Admission::new(2, 2, HashMap::from([(blocked, 0)]));
        admission.add_listener("SHARED".to_owned(), vec![shared]);
        admission.add_listener("OTHER".to_owned(), vec![other]);
        admission.set_reserve(Reserve { listener: "SHARED".to_owned(), addresses: [broker, blocked].into(), max: 5 });
        let admitted = |ip, local| (0..9).take_while(|_| admission.admit(ip, Some(local)).is_ok()).count();

        assert!(admission.admit(broker, Some(shared)).is_ok());
        assert_eq!([admitted(client, shared), admitted(broker, other), admitted(blocked, shared)], [1, 0, 0]);
        assert!(matches!(admission.check_broker(broker, shared), Some(Ok(()))));
        assert_eq!(admitted(broker, shared), 3);
        assert!(matches!(admission.check_broker(broker, shared), Some(Err(CloseReason::TooMany { max: 2 }))));
        assert!(admission.check_broker(client, shared).is_none());
    }

    #[test]
    fn the_least_loaded_shard_gets_the_next_connection() {
        let admission = Admission::unlimited();
        (0..3).for_each(|shard| admission.add_shard(shard));
        let ip = IpAddr::from([10, 0, 0, 1]);
        let assign = |own_shard| {
            assert!(admission.enter(ip).is_ok());
            admission.assign_shard(own_shard)
        };
        assert_eq!([assign(1), assign(1), assign(1), assign(1)], [1, 0, 2, 1]);
        admission.record_migration(1, 0);
        assert_eq!([assign(0), assign(0)], [1, 2]);
        admission.leave(ip, Some(0));
        admission.leave(ip, Some(0));
        assert_eq!([assign(2), assign(2), assign(2)], [0, 0, 2]);
    }
}
