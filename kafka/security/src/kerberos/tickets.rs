//! Obtains a client's tickets, and renews them in the background before they expire.
//!
//! A keytab's tickets are kept in memory. A renewal fills a new cache, with a ticket for each broker that the old one had, and
//! then replaces the old one. So a login to a known broker never waits for the KDC while its ticket lasts.
//!
//! A failed login brings the renewal forward, because a clock step or a broker's new key can end a ticket early.

use super::entry::{self, Entry};
use super::library::{self, Context, Error, Name, Usage};
use super::lock;
use crate::settings::{Keys, SettingError};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The minimum interval between failed attempts to get a ticket-granting ticket.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The renewal thread notices a failed login, or that its credentials were dropped, within this time.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// `kinit` is killed after this time. It is enough for the library to give up on a KDC by itself.
const KINIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Part of each error that the KDC's absence causes.
pub(super) const KDC_UNAVAILABLE: &str = "the KDC is unavailable";
/// A cache remembers tickets for this many brokers. Logins to further ones work, but may wait for the KDC.
const HOSTS_MAX: usize = 4096;

// The errors of RFC 4120, section 7.5.9.
const UNKNOWN_SERVER: u8 = 7;
const PREAUTH_FAILED: u8 = 24;
const BAD_INTEGRITY: u8 = 31;
const CLOCK_SKEW: u8 = 37;

/// When and how tickets are renewed.
#[derive(Debug)]
pub(super) struct Renewal {
    window: f64,
    jitter: f64,
    interval_min: Duration,
    kinit: String,
}

/// The tickets of one principal for one service.
#[derive(Debug)]
pub(super) struct TicketSource {
    service: String,
    entry: Entry,
    renewal: Renewal,
    /// Never locked during a call of the library, because shards read it.
    current: Mutex<Option<Arc<Cache>>>,
    /// The last failed login. It is locked during a login, so that concurrent connections share one.
    failure: Mutex<Option<(Instant, String)>>,
    renewal_thread: Once,
}

/// A ticket cache with a ticket-granting ticket.
#[derive(Debug)]
struct Cache {
    /// `None` is the user's default cache.
    name: Option<String>,
    /// Whether this process has created it, and has to free it.
    is_own: bool,
    created_at: Instant,
    renew_at: Instant,
    expires_at: Instant,
    /// Whether a login with these tickets has failed.
    is_suspect: Arc<AtomicBool>,
    /// By host: the service's name that the KDC knows, and when its ticket expires.
    services: Mutex<BTreeMap<String, (Name, Instant)>>,
}

/// A login that has sent its ticket. Dropping it unconfirmed marks the tickets as suspect, since a broker that lacks the key
/// only closes the connection.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(super) context: Context,
    is_confirmed: AtomicBool,
    is_suspect: Arc<AtomicBool>,
}

impl Attempt {
    /// Records that the broker has accepted the ticket.
    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::Relaxed);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if !self.is_confirmed.load(Ordering::Relaxed) {
            self.is_suspect.store(true, Ordering::Relaxed);
        }
    }
}

impl Renewal {
    pub(super) fn read(keys: Keys<'_>) -> Result<Renewal, SettingError> {
        let fraction = |key: &str, default: f64| {
            let value = keys.get(key).map_or(Some(default), |text| text.parse().ok());
            value.filter(|it| (0.0..=1.0).contains(it)).ok_or_else(|| keys.error(key, "expected a number from 0 to 1"))
        };
        let interval_ms: i64 = keys.number("sasl.kerberos.min.time.before.relogin", 60_000)?;
        Ok(Renewal {
            window: fraction("sasl.kerberos.ticket.renew.window.factor", 0.8)?,
            jitter: fraction("sasl.kerberos.ticket.renew.jitter", 0.05)?,
            interval_min: Duration::from_millis(interval_ms.max(0).unsigned_abs()),
            kinit: keys.raw("sasl.kerberos.kinit.cmd").unwrap_or("/usr/bin/kinit").to_owned(),
        })
    }

    /// How long to use a ticket with this lifetime. `random` is from 0 to 1. The minimum interval never lets it expire.
    fn delay(&self, lifetime: Duration, random: f64) -> Duration {
        let delay = lifetime.mul_f64((self.window + self.jitter * random).min(0.95));
        if self.interval_min < lifetime.mul_f64(0.95) { delay.max(self.interval_min) } else { delay }
    }
}

impl TicketSource {
    pub(super) fn new(service: &str, entry: Entry, renewal: Renewal) -> Arc<TicketSource> {
        let (service, current, failure) = (service.to_owned(), Mutex::default(), Mutex::default());
        Arc::new(TicketSource { service, entry, renewal, current, failure, renewal_thread: Once::new() })
    }

    pub(super) fn check(&self) -> Result<(), String> {
        match &self.entry {
            Entry::Keytab(keytab) => keytab.check(),
            Entry::Cache { .. } => entry::check_library(),
        }
    }

    pub(super) fn has_ticket(&self, host: &str) -> bool {
        let now = Instant::now();
        let is_valid = |cache: &Cache| lock(&cache.services).get(host).is_some_and(|(_, expiry)| now < *expiry);
        lock(&self.current).as_deref().is_some_and(|cache| now < cache.expires_at && is_valid(cache))
    }

    /// Returns the first token for the broker at `host`; blocks.
    pub(super) fn initiate(self: &Arc<Self>, host: &str) -> Result<(Vec<u8>, Attempt), String> {
        let cache = self.valid_cache()?;
        self.renewal_thread.call_once(|| {
            let source = Arc::downgrade(self);
            if let Err(error) = library::spawn_without_signals("kerberos-renew", move || keep_renewed(&source)) {
                tracing::warn!("Kerberos tickets are replaced only after they expire: no thread can start: {error}");
            }
        });

        let is_suspect = Arc::clone(&cache.is_suspect);
        match self.first_token(&cache, host) {
            Ok((token, context)) => Ok((token, Attempt { context, is_confirmed: AtomicBool::new(false), is_suspect })),
            Err(why) => {
                is_suspect.store(true, Ordering::Relaxed);
                Err(why)
            }
        }
    }

    /// Tries each name of the service, unless the KDC is unavailable.
    fn first_token(&self, cache: &Cache, host: &str) -> Result<(Vec<u8>, Context), String> {
        let known = lock(&cache.services).get(host).map(|(name, _)| vec![name.clone()]);
        let no_ticket = |error: &Error| format!("no Kerberos ticket for {}/{host}: {}", self.service, explained(error));
        let (mut unknown, mut other) = (None, None);
        for name in known.unwrap_or_else(|| self.names(host)) {
            match self.initiate_with(cache, host, &name)? {
                Ok(first) => return Ok(first),
                Err(error) if error.is_kdc_unavailable() => return Err(no_ticket(&error)),
                Err(error) if error.protocol_code() == Some(UNKNOWN_SERVER) => _ = unknown.get_or_insert(error),
                Err(error) => _ = other.get_or_insert(error),
            }
        }
        if let Some(error) = other {
            return Err(no_ticket(&error));
        }
        Err(format!(
            "the KDC does not know the service {}/{host}; check sasl.kerberos.service.name, and use the host name of the \
             broker's principal: {}",
            self.service,
            unknown.map(|error| error.to_string()).unwrap_or_default()
        ))
    }

    /// The names that the service may have. Java's clients use the host as it is written, or the name of an IP address, in
    /// the realm of `[domain_realm]` or else the default one. librdkafka lets the library canonicalize it and choose the realm.
    fn names(&self, host: &str) -> Vec<Name> {
        let host = host.parse().ok().and_then(library::host_name).into_iter().chain([host.to_owned()]);
        let forms = |host: String| {
            let host = host.trim_end_matches('.').to_ascii_lowercase();
            let realm = library::load().ok().and_then(|library| library.host_realm(&host));
            let realm = realm.map(|it| format!("@{it}")).unwrap_or_default();
            [
                Name::Principal(format!("{}/{host}{realm}", self.service)),
                Name::HostBased(format!("{}@{host}", self.service)),
            ]
        };
        host.flat_map(forms).collect()
    }

    /// The outer error is about the client's credentials, and the inner one about the service's ticket.
    fn initiate_with(
        &self,
        cache: &Cache,
        host: &str,
        name: &Name,
    ) -> Result<Result<(Vec<u8>, Context), Error>, String> {
        let (library, started) = (library::load()?, Instant::now());

        // An empty client keytab keeps the library from renewing the cache by itself, during this login.
        let result = library.initiate(&self.open(cache.name.as_deref(), "MEMORY:empty")?, name);
        Ok(result.map(|(token, context, lifetime)| {
            let mut services = lock(&cache.services);
            if services.len() < HOSTS_MAX || services.contains_key(host) {
                services.insert(host.to_owned(), (name.clone(), started + lifetime));
            }
            (token, context)
        }))
    }

    fn open(&self, cache: Option<&str>, keytab: &str) -> Result<library::Credential<'static>, String> {
        let principal = match &self.entry {
            Entry::Keytab(keytab) => Some(keytab.principal.as_str()),
            Entry::Cache { principal, .. } => principal.as_deref(),
        };
        let store = Vec::from_iter(cache.map(|name| ("ccache", name)).into_iter().chain([("client_keytab", keytab)]));
        library::load()?.acquire(principal, Usage::Initiate, &store).map_err(|error| match &self.entry {
            Entry::Keytab(keytab) if matches!(error.protocol_code(), Some(PREAUTH_FAILED | BAD_INTEGRITY)) => format!(
                "{} cannot log in to Kerberos: {error}; the KDC has another key than {}, so export a new keytab",
                keytab.principal,
                keytab.name()
            ),
            Entry::Keytab(keytab) => format!("{} cannot log in to Kerberos: {}", keytab.principal, explained(&error)),
            Entry::Cache { .. } => {
                self.after_keytab_error(&format!("the Kerberos ticket cache has no valid ticket; run kinit: {error}"))
            }
        })
    }

    /// Puts the reason why a ticket cache stands in for a keytab before an error of that cache.
    fn after_keytab_error(&self, why: &str) -> String {
        match &self.entry {
            Entry::Cache { keytab_error: Some(error), .. } => format!("{error}, and {why}"),
            Entry::Cache { .. } | Entry::Keytab(_) => why.to_owned(),
        }
    }

    fn cache(&self) -> Option<Arc<Cache>> {
        lock(&self.current).clone()
    }

    /// Returns the current cache, and logs in first if it has expired.
    fn valid_cache(&self) -> Result<Arc<Cache>, String> {
        let valid = || self.cache().filter(|cache| Instant::now() < cache.expires_at);
        if let Some(cache) = valid() {
            return Ok(cache);
        }

        let mut failure = lock(&self.failure);
        match (valid(), &*failure) {
            (Some(cache), _) => Ok(cache),
            (None, Some((at, why))) if at.elapsed() < PAUSE_MIN => Err(why.clone()),
            (None, _) => {
                let result = self.log_in().map(|cache| self.publish(cache));
                *failure = result.as_ref().err().map(|why| (Instant::now(), why.clone()));
                result
            }
        }
    }

    /// Gets a ticket-granting ticket with the keytab, or reads the expiry time of the one in the user's cache.
    fn log_in(&self) -> Result<Cache, String> {
        static CACHES: AtomicU64 = AtomicU64::new(0);
        self.check()?;
        let (name, keytab, is_own) = match &self.entry {
            Entry::Keytab(keytab) => {
                (Some(format!("MEMORY:ringlog-{}", CACHES.fetch_add(1, Ordering::Relaxed))), keytab.name(), true)
            }
            Entry::Cache { name, .. } => (name.clone(), "MEMORY:empty".to_owned(), false),
        };

        // The cache exists before the login, so that a failure frees it too.
        let now = Instant::now();
        let (is_suspect, services) = (Arc::default(), Mutex::default());
        let mut cache = Cache { name, is_own, created_at: now, renew_at: now, expires_at: now, is_suspect, services };
        let lifetime = self.open(cache.name.as_deref(), &keytab)?.lifetime;
        if lifetime.is_zero() {
            return Err(self.after_keytab_error("the Kerberos ticket has expired; run kinit, and check the clock"));
        }
        let random = f64::from(crate::random::<1>()[0]) / 255.0;
        (cache.renew_at, cache.expires_at) = (now + self.renewal.delay(lifetime, random), now + lifetime);
        Ok(cache)
    }

    fn publish(&self, cache: Cache) -> Arc<Cache> {
        let cache = Arc::new(cache);
        let old = lock(&self.current).replace(Arc::clone(&cache));
        // Freeing a cache calls the library, so the lock is released first.
        drop(old);
        cache
    }

    fn renew(&self, old: &Cache) -> Result<(), String> {
        let extended = if old.is_own { Ok(()) } else { self.extend(old) };
        let cache = self.log_in()?;
        let services = lock(&old.services).clone();
        for (host, (name, _)) in services {
            match self.initiate_with(&cache, &host, &name)? {
                Err(error) if error.is_kdc_unavailable() => return Err(explained(&error)),
                // A broker whose principal was removed or disabled is forgotten.
                _ => {}
            }
        }
        self.publish(cache);
        extended
    }

    /// Renews the ticket in a user's cache with `kinit -R`, as Kafka does.
    fn extend(&self, cache: &Cache) -> Result<(), String> {
        let kinit = &self.renewal.kinit;
        if kinit.is_empty() {
            return Ok(());
        }
        let options = cache.name.iter().flat_map(|name| ["-c", name]);
        run_within(Command::new(kinit).arg("-R").args(options), KINIT_TIMEOUT)
            .map_err(|error| format!("sasl.kerberos.kinit.cmd: {kinit}: {error}"))
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        if let Some(name) = self.name.as_deref().filter(|_| self.is_own)
            && let Ok(library) = library::load()
        {
            library.destroy_cache(name);
        }
    }
}

/// Renews the tickets whenever they are due, until their source is dropped.
fn keep_renewed(source: &Weak<TicketSource>) {
    let mut retry_at = Instant::now();
    while let Some(source) = source.upgrade()
        && let Some(cache) = source.cache()
    {
        let early = cache.created_at.checked_add(source.renewal.interval_min);
        let early = early.filter(|_| cache.is_suspect.load(Ordering::Relaxed));
        let due_at = early.map_or(cache.renew_at, |at| at.min(cache.renew_at));
        let pause = due_at.max(retry_at).saturating_duration_since(Instant::now());
        if pause.is_zero() {
            let result = source.renew(&cache);
            let (left, interval) =
                (cache.expires_at.saturating_duration_since(Instant::now()), source.renewal.interval_min);
            retry_at = Instant::now() + PAUSE_MIN;
            if let Err(why) = result {
                // Retries become more frequent towards the expiry. After it, each login tries by itself.
                retry_at += if left.is_zero() { interval } else { interval.min(left / 4) };
                tracing::warn!("cannot renew the Kerberos ticket, which expires in {} s: {why}", left.as_secs());
            }
        }
        drop((source, cache));
        thread::sleep(pause.min(SLEEP_MAX));
    }
}

/// Runs a program, and kills it after `timeout`. If it fails, the error has its standard error.
fn run_within(command: &mut Command, timeout: Duration) -> io::Result<()> {
    // Unlike a pipe, a socket can be read without waiting for the program's own children.
    let (mut reader, writer) = UnixStream::pair()?;
    reader.set_nonblocking(true)?;
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(OwnedFd::from(writer)).spawn()?;

    let started = Instant::now();
    while child.try_wait()?.is_none() {
        if started.elapsed() >= timeout {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(format!("killed after {} ms", timeout.as_millis())));
        }
        thread::sleep(Duration::from_millis(20));
    }
    let status = child.wait()?;
    if status.success() {
        return Ok(());
    }

    let mut text = Vec::new();
    // This ends with `WouldBlock`, after all that was written.
    let _ = reader.read_to_end(&mut text);
    Err(io::Error::other(format!("{status}: {}", crate::printable(String::from_utf8_lossy(&text).trim()))))
}

fn explained(error: &Error) -> String {
    match error.protocol_code() {
        _ if error.is_kdc_unavailable() => format!("{KDC_UNAVAILABLE}: {error}"),
        Some(CLOCK_SKEW) => format!("{error}; synchronize the clocks of this machine and the KDC"),
        _ => format!("{error}{}", entry::missing_config_hint(&entry::config_file())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_krb5_conf_is_named() {
        assert!(entry::missing_config_hint("/no/such/file").contains("/no/such/file does not exist"));
        assert_eq!(entry::missing_config_hint("/no/such/file:/"), "");
    }

    #[test]
    fn a_kinit_that_hangs_is_killed() {
        let run = |script: &str, timeout_ms: u64| {
            let result = run_within(Command::new("sh").args(["-c", script]), Duration::from_millis(timeout_ms));
            result.map_err(|error| error.to_string())
        };
        assert_eq!(run("true", 60_000), Ok(()));
        assert_eq!(run("echo expired >&2; exit 1", 60_000), Err("exit status: 1: expired".to_owned()));
        assert_eq!(run("exec sleep 60", 50), Err("killed after 50 ms".to_owned()));
    }

    #[test]
    fn a_ticket_is_renewed_before_it_expires() {
        for (window, interval_s, lifetime_s, random, expect_s) in [
            (0.8, 60, 1000, 0.0, 800),
            (0.8, 60, 1000, 1.0, 850),
            (0.1, 600, 1000, 0.0, 600),
            (0.8, 60, 50, 0.0, 40),
            (1.0, 60, 1000, 1.0, 950),
        ] {
            let renewal =
                Renewal { window, jitter: 0.05, interval_min: Duration::from_secs(interval_s), kinit: String::new() };
            let delay = renewal.delay(Duration::from_secs(lifetime_s), random);
            assert_eq!(delay.as_secs_f64().round() as u64, expect_s, "{window} {interval_s} {lifetime_s}");
        }
    }
}
