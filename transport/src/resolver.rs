//! The addresses of other nodes' host names, cached so that nodes can still connect while DNS is slow or failing.
//!
//! A lookup runs on its own thread and outlives the connection that started it. The process has at most one lookup in
//! flight per name, and reuses its result for a short time. While DNS is slow, connections use the last known
//! addresses, and are closed if those prove outdated.

use engine::shard::Io;
use engine::time::Mono;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, mpsc};

/// How long the result of a lookup, even a failure, is reused, in milliseconds.
const FRESH_MS: u64 = 1_000;
/// How long to wait for a lookup before using the last known addresses, in milliseconds.
const HEAD_START_MS: u64 = 50;
/// A lookup is slow after this many milliseconds. It is below the quorum's request timeout, so that the error names DNS
/// and not the peer.
const SLOW_MS: u64 = 1_500;
const POLL_MS: u64 = 5;
/// The interval at which a lookup checks whether its thread has finished.
const THREAD_POLL_MS: u64 = 2;
/// The interval at which a connection to an unconfirmed address checks for a result.
const CONFIRM_MS: u64 = 250;
const WARN_AGAIN_MS: u64 = 60_000;
/// At this many cached names, those without a lookup in flight are evicted.
const NAMES_MAX: usize = 4_096;

const _: () = assert!(CONFIRM_MS < FRESH_MS, "no result goes unseen");

/// A lookup in flight.
pub type Lookup = Pin<Box<dyn Future<Output = io::Result<Vec<IpAddr>>>>>;
type LookUp = dyn Fn(Io, String) -> Lookup;
type Cache = Arc<Mutex<HashMap<String, Entry>>>;

/// A handle to the cache. The default is the process-wide cache, backed by `getaddrinfo`.
#[derive(Clone)]
pub struct Resolver {
    cache: Cache,
    look_up: Rc<LookUp>,
}

/// The addresses of a host.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// IPv4 first; never empty.
    pub addresses: Vec<IpAddr>,
    /// The last lookup failed or is still in flight.
    pub is_stale: bool,
}

#[derive(Default)]
struct Entry {
    /// The addresses from the last successful lookup.
    addresses: Vec<IpAddr>,
    /// The error of the last lookup, if it failed.
    error: Option<String>,
    in_flight_since: Option<Mono>,
    fresh_until: Mono,
    warn_at: Mono,
}

impl Default for Resolver {
    fn default() -> Resolver {
        static CACHE: LazyLock<Cache> = LazyLock::new(Cache::default);
        Resolver { cache: Arc::clone(&CACHE), look_up: Rc::new(|io, host| Box::pin(system_lookup(io, host))) }
    }
}

impl Resolver {
    /// An empty cache in front of another name service, such as the simulator's.
    pub fn new(look_up: impl Fn(Io, String) -> Lookup + 'static) -> Resolver {
        Resolver { cache: Cache::default(), look_up: Rc::new(look_up) }
    }

    /// Seeds the cache with the addresses that `host` had in an earlier run, unless it already has addresses for it.
    pub fn remember(&self, host: &str, addresses: &[IpAddr]) {
        let mut entries = self.entries();
        let entry = entries.entry(host.to_owned()).or_default();
        if entry.addresses.is_empty() {
            entry.addresses = addresses.to_vec();
            entry.addresses.sort_by_key(IpAddr::is_ipv6);
        }
    }

    /// Starts the first lookup of `host`, so that a failover does not have to wait for it.
    pub fn prefetch(&self, io: &Io, host: &str) {
        if host.parse::<IpAddr>().is_err() && !self.entries().contains_key(host) {
            let _ = self.poll(io, host);
        }
    }

    /// The addresses of `host`. Fails if it has none, or if its first lookup is slow.
    pub async fn resolve(&self, io: &Io, host: &str) -> io::Result<Resolved> {
        if let Ok(ip) = host.parse() {
            return Ok(Resolved { addresses: vec![ip], is_stale: false });
        }

        let until = io.now().plus_millis(SLOW_MS);
        loop {
            if let Some(result) = self.poll(io, host) {
                return result;
            } else if io.now() >= until {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the DNS lookup of its name has not completed"));
            }
            io.sleep_until(io.now().plus_millis(POLL_MS)).await;
        }
    }

    /// Waits, while the connection `is_open`, for addresses that are not stale. A stale address may have been
    /// reassigned to another node.
    pub async fn confirm(&self, io: &Io, host: &str, is_open: &dyn Fn() -> bool) -> Option<Vec<IpAddr>> {
        while is_open() {
            if let Some(Ok(Resolved { addresses, is_stale: false })) = self.poll(io, host) {
                return Some(addresses);
            }
            io.sleep_until(io.now().plus_millis(CONFIRM_MS)).await;
        }
        None
    }

    /// Starts a lookup if one is due. Returns `None` while the caller should wait for its result.
    fn poll(&self, io: &Io, host: &str) -> Option<io::Result<Resolved>> {
        let (now, mut entries) = (io.now(), self.entries());
        if entries.len() >= NAMES_MAX && !entries.contains_key(host) {
            entries.retain(|_, entry| entry.in_flight_since.is_some());
        }

        let entry = entries.entry(host.to_owned()).or_default();
        if entry.in_flight_since.is_none() && now >= entry.fresh_until {
            entry.in_flight_since = Some(now);
            io.spawn(self.clone().refresh(io.clone(), host.to_owned()));
        }

        match (entry.in_flight_since, &entry.error) {
            (Some(since), _) if entry.addresses.is_empty() || now < since.plus_millis(HEAD_START_MS) => None,
            (None, Some(error)) if entry.addresses.is_empty() => Some(Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("its name cannot be resolved (DNS: {error})"),
            ))),
            (in_flight, error) => {
                let is_stale = in_flight.is_some() || error.is_some();
                Some(Ok(Resolved { addresses: entry.addresses.clone(), is_stale }))
            }
        }
    }

    async fn refresh(self, io: Io, host: String) {
        let began = io.now();
        let result = (self.look_up)(io.clone(), host.clone()).await;

        let (now, mut entries) = (io.now(), self.entries());
        let Some(entry) = entries.get_mut(&host) else { unreachable!("an entry stays while it is looked up") };
        (entry.in_flight_since, entry.fresh_until) = (None, now.plus_millis(FRESH_MS));
        match result {
            Ok(addresses) if addresses.is_empty() => entry.error = Some("it has no address".to_owned()),
            Ok(addresses) => (entry.addresses, entry.error) = (addresses, None),
            Err(error) => entry.error = Some(error.to_string()),
        }
        entry.addresses.sort_by_key(IpAddr::is_ipv6);

        // A name that has never resolved is reported by the connection that needs it.
        let problem = match &entry.error {
            _ if now < entry.warn_at => return,
            Some(error) if !entry.addresses.is_empty() => format!("failed: {error}"),
            _ if now >= began.plus_millis(SLOW_MS) => format!("took {} ms", now.since(began).as_millis()),
            _ => return,
        };
        entry.warn_at = now.plus_millis(WARN_AGAIN_MS);
        drop(entries);
        // The logger's name starts with `node`, because operators configure its level under that prefix.
        tracing::warn!(
            target: "node::cluster::dial::resolver",
            "the DNS lookup of {host} {problem}. Connections use its last known address meanwhile; check the name servers in \
             /etc/resolv.conf"
        );
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `getaddrinfo` blocks, so it runs neither on the shard nor on the driver's disk threads. Its thread inherits the
/// shard's signal mask.
async fn system_lookup(io: Io, host: String) -> io::Result<Vec<IpAddr>> {
    let (sender, receiver) = mpsc::channel();
    let look_up = move || drop(sender.send((host, 0).to_socket_addrs()));
    std::thread::Builder::new().name("resolver".to_owned()).spawn(look_up)?;
    loop {
        match receiver.try_recv() {
            Ok(found) => return Ok(found?.map(|address| address.ip()).collect()),
            Err(mpsc::TryRecvError::Empty) => io.sleep_until(io.now().plus_millis(THREAD_POLL_MS)).await,
            Err(mpsc::TryRecvError::Disconnected) => return Err(io::ErrorKind::Interrupted.into()),
        }
    }
}
