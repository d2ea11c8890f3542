//! What security needs anew while the node runs: certificates whose files or settings have changed, the keys of OAuth providers, the node's own
//! tokens. All of it blocks, so it has threads beside the shards. Whatever fails, the old thing stays in use.

use crate::config::protection::{Certified, Security};
use crate::quic::Renewable;
use crate::sys;
use broker::config::broker::dynamic::is_of_stores;
use broker::config::{Layers, Values};
use security::sasl::server::Check;
use security::tls::Stores;
use security::tls::config::{Acceptor, Connector};
use security::{Keys, SettingError};
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// Between two looks at files and at what is due.
const PAUSE: Duration = Duration::from_secs(1);
/// A certificate that expires within so many days is a warning.
const WARN_DAYS: i64 = 30;
const DAY: Duration = Duration::from_secs(86_400);

/// The certificates of a node.
#[derive(Debug)]
pub struct Renewal(Mutex<Watched>);

#[derive(Debug)]
struct Watched {
    statics: Values,
    /// The same with what was set at run time.
    values: Values,
    /// Each with what its settings and files were when it was last read.
    listeners: Vec<(Certified, Option<Seen>)>,
    warn_at: Instant,
}

/// The values that name stores, and inode, size and time of their files.
type Seen = (Vec<(String, String)>, [Option<(u64, u64, i64, i64)>; 2]);

impl Renewal {
    /// Fetches what logins need, and starts the threads that there is work for. They end with the process.
    pub fn start(security: &Security, statics: &Values) -> io::Result<Option<Arc<Renewal>>> {
        let offers = security.listeners.values().flat_map(|listener| &listener.offers);
        let validators: Vec<_> = offers
            .filter_map(|it| if let Check::Bearer(it) = &it.check { Some(Arc::clone(it)) } else { None })
            .collect();
        let logins: Vec<_> =
            [&security.to_brokers, &security.to_controllers].into_iter().filter_map(|it| it.login.clone()).collect();
        if !validators.is_empty() {
            let refresh = move || {
                let results = validators.iter().map(|it| it.refresh()).chain(logins.iter().map(|it| it.refresh()));
                results.filter_map(Result::err).for_each(|why| tracing::error!("{why}; retrying"));
            };
            refresh();
            sys::spawn_undisturbed("oauth", move || every_pause(refresh))?;
        }
        if security.certified.is_empty() {
            return Ok(None);
        }
        let listeners = security.certified.iter().map(|it| (it.clone(), None)).collect();
        let watched = Watched { statics: statics.clone(), values: statics.clone(), listeners, warn_at: Instant::now() };
        let renewal = Arc::new(Renewal(Mutex::new(watched)));
        let own = Arc::clone(&renewal);
        sys::spawn_undisturbed("certificates", move || {
            every_pause(|| own.0.lock().unwrap_or_else(PoisonError::into_inner).look())
        })?;
        Ok(Some(renewal))
    }

    /// The broker's configuration is this now.
    pub fn follow(&self, layers: Layers<'_>) {
        let watched = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        watched.values = watched.with(layers.broker);
        watched.look();
    }

    /// Each listener with the days until its certificate expires.
    pub fn days_left(&self) -> Vec<(String, i64)> {
        let watched = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let left = watched
            .listeners
            .iter()
            .filter_map(|(it, _)| Some((it.name.clone(), it.stores.identity.as_ref()?.days_left())));
        std::collections::BTreeMap::from_iter(left).into_iter().collect()
    }

    /// Keeps these up to date too.
    pub fn add(&self, sides: &[Renewable]) {
        for (listener, _) in &mut self.0.lock().unwrap_or_else(PoisonError::into_inner).listeners {
            listener.over_quic.extend(sides.iter().filter(|side| side.listener == listener.name).cloned());
            // A node may have waited long for its cluster.
            listener.over_quic.iter().flat_map(|side| (side.remake)(&listener.stores)).for_each(|change| change());
        }
    }

    /// Whether the listeners that the `named` keys are about could change to what `dynamic` values say. Nothing changes.
    pub fn try_stores(&self, dynamic: &Values, named: &[String]) -> Result<(), String> {
        let watched = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let values = watched.with(dynamic);
        for (listener, _) in &watched.listeners {
            let prefix = format!("listener.name.{}.", listener.name.to_ascii_lowercase());
            if named.iter().any(|key| key.to_ascii_lowercase().starts_with(&prefix)) {
                let keys = Keys::of_listener(&values, &listener.name);
                let tried = Stores::of(keys).and_then(|stores| prepare(listener, keys, &stores));
                tried.map_err(|why| format!("Validation of dynamic config update of SSLFactory failed: {why}"))?;
            }
        }
        Ok(())
    }
}

fn every_pause(work: impl Fn()) {
    loop {
        work();
        thread::sleep(PAUSE);
    }
}

impl Watched {
    fn with(&self, dynamic: &Values) -> Values {
        self.statics
            .clone()
            .into_iter()
            .chain(dynamic.clone().into_iter().filter(|(name, _)| is_of_stores(name)))
            .collect()
    }

    fn look(&mut self) {
        let is_new_day = self.warn_at <= Instant::now();
        if is_new_day {
            self.warn_at = Instant::now() + DAY;
        }
        for (listener, seen) in &mut self.listeners {
            let name = listener.name.clone();
            let keys = Keys::of_listener(&self.values, &name);
            let file =
                |key| fs::metadata(keys.get(key)?).ok().map(|it| (it.ino(), it.size(), it.ctime(), it.ctime_nsec()));
            let now = (
                self.values.clone().into_iter().filter(|(name, _)| is_of_stores(name)).collect(),
                Stores::FILES.map(file),
            );
            let has_changed = seen.as_ref() != Some(&now);
            if has_changed {
                *seen = Some(now);
                if let Err(why) = Stores::of(keys).and_then(|stores| renew(listener, keys, stores)) {
                    tracing::error!("{name} keeps its old certificate: {why}");
                    // An authority that is taken out must not wait for that.
                    let of_trust = Values::from_iter(
                        self.values.clone().into_iter().filter(|(key, _)| key.contains("ssl.truststore.")),
                    );
                    if let Ok(Stores { trusted, .. }) = Stores::of(Keys::of_listener(&of_trust, &name)) {
                        let stores = Stores { trusted, identity: listener.stores.identity.clone() };
                        renew(listener, keys, stores)
                            .unwrap_or_else(|why| tracing::error!("{name} keeps its trust store: {why}"));
                    }
                }
            }
            if let Some(own) = listener
                .stores
                .identity
                .as_ref()
                .filter(|own| (is_new_day || has_changed) && own.days_left() < WARN_DAYS)
            {
                let when = own.untimely().unwrap_or_else(|| format!("expires in {} days", own.days_left()));
                tracing::warn!("the certificate of {name} {when}; a new one in its file is loaded without a restart");
            }
        }
    }
}

fn renew(listener: &mut Certified, keys: Keys<'_>, stores: Stores) -> Result<(), SettingError> {
    if stores != listener.stores {
        prepare(listener, keys, &stores)?.into_iter().for_each(|change| change());
        listener.stores = stores;
        tracing::info!("{} has new certificates; connections that are open keep theirs", listener.name);
    }
    Ok(())
}

/// What has to be called to make `stores` count. With Kafka's checks: clients and rules know a broker by its subject and its hosts.
fn prepare(listener: &Certified, keys: Keys<'_>, stores: &Stores) -> Result<Vec<Box<dyn FnOnce()>>, SettingError> {
    let refuse = |why: String| Err(keys.error(Stores::FILES[0], why));
    if let Some((old, new)) =
        listener.stores.identity.as_ref().zip(stores.identity.as_ref()).filter(|(old, new)| old != new)
    {
        let lost = Vec::from_iter(old.hosts().difference(&new.hosts()).cloned());
        if old.subject() != new.subject() && !keys.is_on("ssl.allow.dn.changes") {
            return refuse(format!(
                "it is for {}, not {}; ssl.allow.dn.changes=true allows that",
                new.subject(),
                old.subject()
            ));
        } else if !lost.is_empty() && !keys.is_on("ssl.allow.san.changes") {
            return refuse(format!(
                "it does not name {} any more; ssl.allow.san.changes=true allows that",
                lost.join(", ")
            ));
        } else if let Some(when) = new.untimely() {
            return refuse(format!("the new certificate {when}"));
        }
    }
    if listener.connector.is_some() || listener.over_quic.iter().any(|side| side.is_of_nodes) {
        stores.check_mutual(keys)?;
    }
    let of_quic: Result<Vec<_>, _> = listener.over_quic.iter().map(|side| (side.remake)(stores)).collect();
    let mut changes = of_quic.map_err(|why| keys.error(Stores::FILES[0], why))?;
    if let Some(old) = listener.acceptor.clone() {
        let new = Acceptor::read(keys, stores, listener.certificates, &mut Vec::new())?;
        changes.push(Box::new(move || old.renew(&new)));
    }
    if let Some(old) = listener.connector.clone() {
        let new = Connector::with(keys, stores)?;
        changes.push(Box::new(move || old.renew(&new)));
    }
    Ok(changes)
}
