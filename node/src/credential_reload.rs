//! Reloads credentials while the node runs: certificates whose files or settings have changed, the keys of OAuth
//! providers, and the node's own tokens. This blocks, so it runs on threads of its own. If a reload fails, the old
//! credential stays in use.

use crate::config::listener_security::{ListenerTls, Renewable, Security};
use crate::config::providers::{self, PROVIDERS};
use crate::sys;
use broker::config::broker::dynamic::is_of_stores;
use broker::config::{Layers, Values};
use protocol::btree::CollectBTree;
use security::listener::Certificates;
use security::sasl::Mechanism;
use security::sasl::server::Check;
use security::tls::Stores;
use security::tls::config::{Acceptor, Connector};
use security::{Keys, SettingError};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::renewal";

/// How often files and expiry times are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A warning is logged for a certificate that expires within this many days.
const WARN_DAYS: i64 = 30;
const DAY: Duration = Duration::from_secs(86_400);

/// Keeps the listeners' keystores and truststores up to date.
#[derive(Debug)]
pub struct CredentialReloader(Mutex<Watched>);

#[derive(Debug)]
struct Watched {
    statics: Values,
    /// This broker's dynamic configuration, with its placeholders unresolved.
    dynamic: Values,
    /// Config providers that were set at run time under Kafka. Ringlog refuses them from clients.
    providers: Values,
    /// Each TLS listener, with the version of its stores that was last loaded.
    listeners: Vec<(ListenerTls, Option<StoreVersion>)>,
    /// The listeners that could not load that version.
    rejecting: BTreeSet<String>,
    /// Tells the shards whether there are any.
    has_rejected_store: Arc<AtomicBool>,
    warn_at: Instant,
}

/// The keystore and truststore settings, and the inode, size and change time of their files.
type StoreVersion = (Vec<(String, String)>, [Option<(u64, u64, i64, i64)>; 2]);

impl CredentialReloader {
    /// Fetches the OAuth keys and tokens, and starts the threads that are needed. They run until the process exits.
    /// Returns `None` if no listener has a certificate.
    pub fn start(security: &Security, statics: &Values) -> io::Result<Option<Arc<CredentialReloader>>> {
        let offers = security.listeners.values().flat_map(|listener| &listener.offers);
        let validators: Vec<_> = offers
            .filter_map(|it| if let Check::Bearer(it) = &it.check { Some(Arc::clone(it)) } else { None })
            .collect();
        let logins: Vec<_> =
            [&security.to_brokers, &security.to_controllers].into_iter().filter_map(|it| it.login.clone()).collect();
        if !validators.is_empty() || logins.iter().any(|it| it.mechanism() == Mechanism::Bearer) {
            let refresh = move || {
                let results = validators.iter().map(|it| it.refresh()).chain(logins.iter().map(|it| it.refresh()));
                results.filter_map(Result::err).for_each(|why| tracing::error!(target: LOGGER, "{why}; retrying"));
            };
            tracing::info!(target: LOGGER, "fetching keys and tokens from the OAuth provider");
            refresh();
            sys::spawn_without_signals("oauth", move || poll_forever(refresh))?;
        }
        if security.certified.is_empty() {
            return Ok(None);
        }
        let listeners = security.certified.iter().map(|it| (it.clone(), None)).collect();
        let watched = Watched {
            statics: statics.clone(),
            dynamic: Values::new(),
            providers: Values::new(),
            listeners,
            rejecting: BTreeSet::new(),
            has_rejected_store: Arc::default(),
            warn_at: Instant::now(),
        };
        let reloader = Arc::new(CredentialReloader(Mutex::new(watched)));
        let own = Arc::clone(&reloader);
        sys::spawn_without_signals("certificates", move || poll_forever(|| own.watched().poll()))?;
        Ok(Some(reloader))
    }

    fn watched(&self) -> MutexGuard<'_, Watched> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a new broker configuration.
    pub fn apply_config(&self, layers: Layers<'_>) {
        let watched = &mut *self.watched();
        watched.dynamic.clone_from(layers.broker);
        watched.providers.clear();
        for (key, value) in layers.cluster.iter().chain(layers.broker).filter(|(key, _)| key.starts_with(PROVIDERS)) {
            watched.providers.insert(key.clone(), value.clone());
        }
        watched.poll();
    }

    /// Fails if a listener would trust more peers than the dynamic configuration allows. Call it at startup, after
    /// [`CredentialReloader::apply_config`], because the truststore of `server.properties` may hold a CA that was
    /// removed long ago.
    pub(crate) fn check_trust(&self) -> Result<(), String> {
        let watched = self.watched();
        let (values, unresolved) = watched.resolve(&watched.dynamic);
        let (wanted, of_file) = (truststore_keys(&values), truststore_keys(&watched.statics));
        for (listener, _) in &watched.listeners {
            let (name, dynamic) = (&listener.name, Keys::of_listener(&watched.dynamic, &listener.name));
            let auth = dynamic.own("ssl.client.auth");
            let is_required = dynamic.get(&auth).is_some_and(|word| word.eq_ignore_ascii_case("required"));
            if is_required && listener.acceptor.is_some() && listener.certificates != Certificates::Required {
                return Err(format!(
                    "{auth}=required was set under Kafka, and is read only from the file here; add it there"
                ));
            }

            let verifies_peers = listener.certificates != Certificates::None || listener.secures_links();
            let prefix = dynamic.own("ssl.truststore.");
            let is_replaced = |(key, value): (&String, &String)| {
                key.to_ascii_lowercase().starts_with(&prefix) && of_file.get(key) != Some(value)
            };
            if !verifies_peers || !wanted.iter().any(is_replaced) {
                continue;
            }
            let keys = Keys::of_listener(&wanted, name);
            let why = match Stores::of(keys) {
                Ok(stores) if stores.trusted == listener.stores.trusted => continue,
                Ok(_) => "it was rejected for the reason logged above".to_owned(),
                Err(why) => unresolved.iter().find(|it| wanted.contains_key(&it.key)).unwrap_or(&why).to_string(),
            };
            return Err(format!(
                "{name} cannot load the truststore that was set at run time, and does not fall back to the one in the file: {why}"
            ));
        }
        Ok(())
    }

    /// The flag that is set while a listener keeps an old store.
    pub(crate) fn has_rejected_store(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.watched().has_rejected_store)
    }

    /// The stores that a listener uses now.
    pub(crate) fn stores(&self, name: &str) -> Option<Stores> {
        self.watched().listeners.iter().find(|(it, _)| it.name == name).map(|(it, _)| it.stores.clone())
    }

    /// Each listener with the days until its certificate expires.
    pub fn days_left(&self) -> Vec<(String, i64)> {
        let watched = self.watched();
        let left = watched
            .listeners
            .iter()
            .filter_map(|(it, _)| Some((it.name.clone(), it.stores.identity.as_ref()?.days_left())));
        left.into_iter().collect_map().into_iter().collect()
    }

    /// Reloads these QUIC configurations too.
    pub fn attach_quic(&self, configs: &[Renewable]) {
        self.watched().listeners.iter_mut().for_each(|(listener, _)| listener.attach(configs));
    }

    /// Checks that each listener with a key in `named` could load the keystore and truststore that `dynamic`
    /// configures. Changes nothing.
    pub fn validate_stores(&self, dynamic: &Values, named: &[String]) -> Result<(), String> {
        let watched = self.watched();
        let (values, unresolved) = watched.resolve(dynamic);
        for (listener, _) in &watched.listeners {
            let prefix = format!("listener.name.{}.", listener.name.to_ascii_lowercase());
            if named.iter().any(|key| key.to_ascii_lowercase().starts_with(&prefix)) {
                let keys = Keys::of_listener(&values, &listener.name);
                let tried = Stores::of(keys).and_then(|stores| prepare(listener, keys, &stores));
                tried.map_err(|why| {
                    let why = unresolved.iter().find(|it| named.contains(&it.key)).unwrap_or(&why);
                    format!("Validation of dynamic config update of SSLFactory failed: {why}")
                })?;
            }
        }
        Ok(())
    }
}

fn poll_forever(work: impl Fn()) {
    loop {
        work();
        thread::sleep(POLL_INTERVAL);
    }
}

impl Watched {
    /// Returns the static settings, overlaid with the keystore and truststore settings of `dynamic`, and an error for
    /// each placeholder that cannot be resolved. As in Kafka such a value stays as it is: it may be a password that
    /// only looks like a placeholder.
    fn resolve(&self, dynamic: &Values) -> (Values, Vec<SettingError>) {
        let setting = |key: &str| self.providers.get(key).or_else(|| self.statics.get(key)).cloned();
        let (mut values, mut unresolved) = (self.statics.clone(), Vec::new());
        for (key, text) in dynamic.iter().filter(|(key, _)| is_of_stores(key)) {
            let value = providers::substitute(text, &setting).unwrap_or_else(|why| {
                unresolved.push(SettingError { key: key.clone(), why });
                text.clone()
            });
            values.insert(key.clone(), value);
        }
        (values, unresolved)
    }

    fn poll(&mut self) {
        let is_new_day = self.warn_at <= Instant::now();
        if is_new_day {
            self.warn_at = Instant::now() + DAY;
        }
        // Placeholders are resolved at every poll, so that a secret that appears or changes later is picked up like a
        // store.
        let (values, unresolved) = self.resolve(&self.dynamic);
        for (listener, loaded) in &mut self.listeners {
            let name = listener.name.clone();
            let keys = Keys::of_listener(&values, &name);
            let file =
                |key| fs::metadata(keys.get(key)?).ok().map(|it| (it.ino(), it.size(), it.ctime(), it.ctime_nsec()));
            let now =
                (values.clone().into_iter().filter(|(name, _)| is_of_stores(name)).collect(), Stores::FILES.map(file));
            let has_changed = loaded.as_ref() != Some(&now);
            // The same file may be accepted later, as when its certificate was not valid yet.
            if self.rejecting.remove(&name) || has_changed {
                *loaded = Some(now);
                if let Err(why) = Stores::of(keys).and_then(|stores| reload(listener, keys, stores)) {
                    self.rejecting.insert(name.clone());
                    let mut errors = vec![format!("{name} keeps its old certificate: {why}")];
                    errors.extend(unresolved.iter().map(ToString::to_string));
                    // A bad keystore must not delay the removal of a CA from the truststore.
                    let of_trust = truststore_keys(&values);
                    if let Ok(Stores { trusted, .. }) = Stores::of(Keys::of_listener(&of_trust, &name)) {
                        let stores = Stores { trusted, identity: listener.stores.identity.clone() };
                        errors.extend(
                            reload(listener, keys, stores)
                                .err()
                                .map(|why| format!("{name} keeps its truststore: {why}")),
                        );
                    }
                    errors.iter().filter(|_| has_changed).for_each(|error| tracing::error!(target: LOGGER, "{error}"));
                }
            }
            if let Some(own) = listener
                .stores
                .identity
                .as_ref()
                .filter(|own| (is_new_day || has_changed) && own.days_left() < WARN_DAYS)
            {
                let when = own.untimely().unwrap_or_else(|| format!("expires in {} days", own.days_left()));
                tracing::warn!(target: LOGGER, "the certificate of {name} {when}; a new one in its file is loaded without a restart");
            }
        }
        self.has_rejected_store.store(!self.rejecting.is_empty(), Ordering::Relaxed);
    }
}

fn truststore_keys(values: &Values) -> Values {
    let mut values = values.clone();
    values.retain(|key, _| key.contains("ssl.truststore."));
    values
}

fn reload(listener: &mut ListenerTls, keys: Keys<'_>, stores: Stores) -> Result<(), SettingError> {
    if stores != listener.stores {
        prepare(listener, keys, &stores)?.into_iter().for_each(|change| change());
        listener.stores = stores;
        tracing::info!(target: LOGGER, "{} has new certificates; connections that are open keep theirs", listener.name);
    }
    Ok(())
}

/// Returns the closures that switch the listener to `stores`. As in Kafka, a new certificate must keep the subject and
/// the host names, by which ACLs and clients identify the broker.
fn prepare(listener: &ListenerTls, keys: Keys<'_>, stores: &Stores) -> Result<Vec<Box<dyn FnOnce()>>, SettingError> {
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
    if listener.secures_links() {
        stores.check_mutual(keys)?;
    }
    let mut changes = listener.rebuild_quic_configs(stores).map_err(|why| keys.error(Stores::FILES[0], why))?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::start_args::StartArgs;
    use security::tls::authority::Authority;
    use security::tls::{Trusted, self_signed};
    use std::path::Path;

    const TRUSTSTORE: &str = "listener.name.ssl.ssl.truststore.location";
    const PROVIDER: [(&str, &str); 2] = [
        (PROVIDERS, "file"),
        ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
    ];

    fn values(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// A node with one TLS listener, which trusts its own certificate.
    fn started(dir: &Path, more: &[(&str, &str)]) -> Arc<CredentialReloader> {
        let pem = dir.join("old.pem");
        fs::write(&pem, self_signed(&["localhost".to_owned()]).unwrap()).unwrap();
        let mut text = format!(
            "listeners=SSL://127.0.0.1:0\nssl.keystore.location={0}\nssl.truststore.location={0}",
            pem.display()
        );
        more.iter().for_each(|(key, value)| text += &format!("\n{key}={value}"));
        let config = Config::from_parts(&StartArgs::default(), Some((Path::new("f"), text.as_bytes()))).unwrap();
        CredentialReloader::start(&config.security, &config.statics).unwrap().unwrap()
    }

    fn follow(reloader: &CredentialReloader, dynamic: &[(&str, &str)]) -> Result<Option<Trusted>, String> {
        reloader.apply_config(Layers { broker: &values(dynamic), cluster: &Values::new(), statics: &Values::new() });
        reloader.check_trust()?;
        Ok(reloader.0.lock().unwrap().listeners[0].0.stores.trusted.clone())
    }

    #[test]
    fn a_dynamic_truststore_is_resolved_and_never_falls_back() {
        let dir = tempfile::tempdir().unwrap();
        let (store, secrets) = (dir.path().join("new.pem"), dir.path().join("secrets"));
        let certificate = Authority::new("new").unwrap().certificate;
        let new = Trusted::from_pem(certificate.as_bytes()).ok();
        fs::write(&store, certificate).unwrap();
        fs::write(&secrets, format!("store={}", store.display())).unwrap();
        let placeholder = format!("${{file:{}:store}}", secrets.display());
        let (dynamic, mtls) = ((TRUSTSTORE, placeholder.as_str()), ("ssl.client.auth", "required"));

        let reloader = started(dir.path(), &[mtls]);
        let error = follow(&reloader, &[dynamic]).unwrap_err();
        assert!(error.contains("does not fall back") && error.contains("`file` is not in config.providers"), "{error}");
        assert_eq!(follow(&reloader, &[dynamic, PROVIDER[0], PROVIDER[1]]), Ok(new.clone()), "as Kafka stores it");

        let reloader = started(dir.path(), &[mtls, PROVIDER[0], PROVIDER[1]]);
        assert_eq!(reloader.validate_stores(&values(&[dynamic]), &[TRUSTSTORE.to_owned()]), Ok(()));
        assert!(follow(&reloader, &[(TRUSTSTORE, "/no/such/file")]).is_err());
        assert_eq!(follow(&reloader, &[dynamic]), Ok(new));
    }

    #[test]
    fn mtls_that_was_required_under_kafka_is_not_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let required = [("listener.name.ssl.ssl.client.auth", "required")];
        assert!(follow(&started(dir.path(), &[]), &required).is_err());
        assert!(follow(&started(dir.path(), &required), &required).is_ok());
    }

    #[test]
    fn a_broker_without_an_oauth_listener_fetches_its_own_token() {
        use security::sasl::client::{Login, Progress};
        let dir = tempfile::tempdir().unwrap();
        let token = dir.path().join("token");
        fs::write(&token, "the-token").unwrap();
        let text = format!(
            "node.id=2\nprocess.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:0\ncontroller.listener.names=C\n\
             controller.quorum.voters=1@127.0.0.1:1\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:SASL_PLAINTEXT\n\
             sasl.mechanism.controller.protocol=OAUTHBEARER\n\
             listener.name.c.oauthbearer.sasl.oauthbearer.token.endpoint.url=file:{}",
            token.display()
        );
        let config = Config::from_parts(&StartArgs::default(), Some((Path::new("f"), text.as_bytes()))).unwrap();
        CredentialReloader::start(&config.security, &config.statics).unwrap();

        // A SaslHandshake response: the correlation id, no error, no mechanisms.
        let accepted = [&i32::MAX.to_be_bytes()[..], &[0; 6]].concat();
        let (mut login, _) = Login::begin(config.security.to_controllers.login.unwrap());
        let Ok(Progress::Send(frame)) = login.answered(&accepted) else { panic!("the login goes on") };
        assert!(String::from_utf8_lossy(&frame).contains("auth=Bearer the-token"));
    }
}
