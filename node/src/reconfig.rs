//! Applies the dynamic settings that belong to the process rather than to a shard: connection limits, certificates and
//! log levels. Shard 0 sends each change to the main thread, which may block and is not pinned to a core.

use crate::budget::ConnectionBudget;
use crate::zookeeper::ZooKeeper;
use crate::{listen, logging};
use broker::BrokerSettings;
use broker::config::broker::dynamic::{PER_IP_OVERRIDES, per_ip_overrides};
use broker::config::broker::{SettingStatus, classify};
use broker::config::layers::{Layers, Source};
use broker::config::{DurabilityClass, TopicSettings, Values, topic};
use broker::loggers::Loggers;
use broker::metadata::{MetadataImage, ensemble, features};
use engine::shard::Io;
use security::Keys;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError};
use transport::{Admission, ListenerLimits};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::live";

/// Work that a shard hands to the main thread.
#[derive(Debug)]
pub enum MainThreadTask {
    /// Apply the dynamic broker configuration of this metadata image.
    Configs(Arc<MetadataImage>),
    /// Show this metadata image to ZooKeeper clients. Sent only with `zookeeper.listener`.
    Image(Arc<MetadataImage>),
    /// Delete the file with the initial users of `--add-scram`, because the metadata now has SCRAM credentials.
    Users,
    /// Set these log levels.
    Loggers(Loggers),
    /// Validate the keystores and truststores of a config change, for [`broker::internal::Effect::ValidateKeystores`].
    #[expect(missing_docs, reason = "see there")]
    TryStores { values: Values, named: Vec<String>, answer: Sender<Result<(), String>> },
}

/// Lets a shard's task wait for a value from another thread. Returns `None` if the sender is dropped first.
pub async fn recv_from_thread<T>(io: &Io, from: Receiver<T>) -> Option<T> {
    const POLL_MS: u64 = 2;
    loop {
        match from.try_recv() {
            Err(TryRecvError::Empty) => io.sleep_until(io.now().plus_millis(POLL_MS)).await,
            result => return result.ok(),
        }
    }
}

/// The parts of the process that dynamic settings affect.
#[derive(Clone, Debug)]
pub struct Reconfigurer {
    /// The connection counts and limits, which all shards share.
    pub admission: Arc<Admission>,
    /// The file descriptor limit.
    pub descriptors: usize,
    /// The thread of `zookeeper.listener`.
    pub zookeeper: Option<Arc<ZooKeeper>>,
    /// Reloads the certificates of the TLS listeners.
    pub renewal: Option<Arc<crate::credential_reload::CredentialReloader>>,
    /// The log directories, which may hold the users of `--add-scram`.
    pub data_dirs: Vec<std::path::PathBuf>,
}

impl Reconfigurer {
    /// Runs one task; may block.
    pub fn apply(&self, task: &MainThreadTask) {
        match task {
            MainThreadTask::Configs(image) => {
                warn_if_durability_changed(image.layers());
                report_ineffective(image.settings(), image.layers());
                self.limit_connections(image.layers());
                self.limit_listeners(image.settings(), image.layers());
                self.renewal.iter().for_each(|renewal| renewal.apply_config(image.layers()));
            }
            MainThreadTask::Image(image) => self.zookeeper.iter().for_each(|zookeeper| zookeeper.show(image)),
            MainThreadTask::Users => crate::initial_users::remove(&self.data_dirs),
            MainThreadTask::Loggers(loggers) => logging::set(loggers),
            MainThreadTask::TryStores { values, named, answer } => {
                let _ = answer.send(self.renewal.as_ref().map_or(Ok(()), |it| it.validate_stores(values, named)));
            }
        }
    }

    /// Applies `listener.name.NAME.max.connections`, and exempts the inter-broker listener from `max.connections`.
    pub(crate) fn limit_listeners(&self, settings: &BrokerSettings, layers: Layers<'_>) {
        // As in Kafka, a broker's only listener is not exempt: the limit would apply to no connection.
        let exempt = settings.inter_broker_listener().filter(|_| settings.listeners.len() > 1);
        let brokers = ConnectionBudget::for_inter_broker_listener(
            self.descriptors,
            configured_number(layers, "max.connections.per.ip"),
        );
        self.admission.limit_listeners(|name| {
            let own = |values: &Values| {
                values.get(&Keys::of_listener(values, name).own("max.connections"))?.trim().parse().ok()
            };
            ListenerLimits {
                max: [layers.broker, layers.cluster, layers.statics].into_iter().find_map(own).unwrap_or(usize::MAX),
                exemption: exempt.filter(|it| *it == name).map(|_| (brokers.max, brokers.per_ip_max)),
            }
        });
    }

    fn limit_connections(&self, layers: Layers<'_>) {
        let max = configured_number(layers, "max.connections").unwrap_or(usize::MAX);
        let share = ConnectionBudget::share(self.descriptors, max, configured_number(layers, "max.connections.per.ip"));
        let overrides = layers.broker_value(PER_IP_OVERRIDES).and_then(|(value, _)| per_ip_overrides(&value).ok());
        let (overrides, unknown) = listen::addresses_of_all(overrides.unwrap_or_default());
        if self.admission.limit(share.max, share.per_ip_max, overrides) {
            unknown.iter().for_each(|error| tracing::warn!(target: LOGGER, "{PER_IP_OVERRIDES}: {error}"));
            tracing::info!(target: LOGGER, connections = share.max, per_address = share.per_ip_max, "connection limits updated");
        }
    }
}

/// The value of a numeric setting, or `None` if Kafka's default applies.
fn configured_number(layers: Layers<'_>, name: &'static str) -> Option<usize> {
    let (value, source) = layers.broker_value(name)?;
    value.trim().parse().ok().filter(|_| source != Source::Default)
}

/// Logs the dynamic configs that are stored but have no effect. A successful response to AlterConfigs cannot carry a
/// warning.
fn report_ineffective(settings: &BrokerSettings, layers: Layers<'_>) {
    const NAMED_MAX: usize = 20;
    let controllers = || {
        let outbound = settings.cluster.as_ref().map(|cluster| cluster.controller_listener_name.as_str());
        settings.controller_listeners().map(|(name, _)| name).chain(outbound)
    };
    let lacks_listener = |key: &str| {
        let named = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
        let mut names = settings.listeners.iter().map(|listener| listener.name.as_str()).chain(controllers());
        named.is_some_and(|(named, _)| !names.any(|name| name.eq_ignore_ascii_case(named)))
    };
    let is_internal = |key: &str| {
        key.starts_with(ensemble::PREFIX)
            || [features::UPGRADE_PENDING, broker::internal::RECOVERY_KEY, broker::internal::RESTORE_KEY].contains(&key)
    };
    let mut ignored =
        layers.broker.iter().chain(layers.cluster).filter(|(key, _)| !is_internal(key)).filter(|(key, value)| {
            classify(key, value) != Ok(SettingStatus::Used)
                || topic::validate_inherited(key, value).is_err()
                || lacks_listener(key)
        });
    let mut names = Vec::from_iter(ignored.by_ref().take(NAMED_MAX).map(|(key, _)| security::printable(key)));
    names.extend(ignored.next().map(|_| "and more".to_owned()));
    if !names.is_empty() {
        tracing::info!(target: LOGGER, "dynamic settings without effect: {}", names.join(", "));
    }
}

/// Warns if a dynamic config changes the default durability from that in the banner, which is printed before the
/// dynamic configuration is known.
fn warn_if_durability_changed(layers: Layers<'_>) {
    let none = Values::new();
    let [stated, in_force] = [Layers { broker: &none, cluster: &none, ..layers }, layers]
        .map(|layers| DurabilityClass::word_of(TopicSettings::default_durability(layers)));
    if in_force != stated {
        tracing::warn!(target: LOGGER,
            "the default durability is {in_force}, not {stated}, because of a dynamic log.flush.interval.* setting; \
             see `ringlog configs describe broker`"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker::config::resource::ResourceType;
    use broker::metadata::record;
    use std::collections::HashMap;
    use std::net::IpAddr;

    fn reconfigurer(admission: &Arc<Admission>, descriptors: usize) -> Reconfigurer {
        Reconfigurer {
            admission: Arc::clone(admission),
            descriptors,
            zookeeper: None,
            renewal: None,
            data_dirs: Vec::new(),
        }
    }

    #[test]
    fn connection_limits_follow_the_dynamic_configuration() {
        let admission = Arc::new(Admission::new(10, 10, HashMap::new()));
        let reconfigurer = reconfigurer(&admission, 1_000);
        let config = |key: &str, value: &str| record::config(ResourceType::Broker, "", key, Some(value));
        let records = [
            config("max.connections", "100"),
            config("max.connections.per.ip", "5"),
            config(PER_IP_OVERRIDES, "10.0.0.1:7,localhost:8"),
        ];
        let image = MetadataImage::default().with(&records, 3).expect("records fit");
        reconfigurer.apply(&MainThreadTask::Configs(Arc::new(image)));
        let of = |last: u8| admission.limits_of(IpAddr::from([10, 0, 0, last]));
        assert_eq!((of(1), of(2)), ((100, 7), (100, 5)));
        assert_eq!(admission.limits_of(IpAddr::from([127, 0, 0, 1])), (100, 8), "by its name");
        reconfigurer.apply(&MainThreadTask::Configs(Arc::default()));
        assert_eq!(of(1), (750, 675), "what descriptors allow, as at a start");
    }

    #[test]
    fn clients_cannot_use_up_the_connections_of_the_inter_broker_listener() {
        use broker::settings::{ClusterSettings, ListenerSettings};
        use std::net::SocketAddr;
        let admission = Arc::new(Admission::new(3, 2, HashMap::new()));
        let reconfigurer = reconfigurer(&admission, 16);
        let listener = |(name, port): (&str, u16)| {
            let bind = SocketAddr::from(([0, 0, 0, 0], port));
            admission.add_listener(name.to_owned(), vec![bind]);
            ListenerSettings { name: name.to_owned(), bind, advertised: None }
        };
        let none = Values::new();
        let mut settings = BrokerSettings::new(1, [("OUT", 1), ("IN", 2)].map(listener).into(), none.clone());
        settings.cluster =
            Some(ClusterSettings { inter_broker_listener_name: "IN".to_owned(), ..ClusterSettings::new(&none) });
        reconfigurer.limit_listeners(&settings, Layers { broker: &none, cluster: &none, statics: &none });

        let admitted = |port: u16, host: u8| {
            let (ip, local) = (IpAddr::from([10, 0, 0, host]), SocketAddr::from(([10, 0, 0, 9], port)));
            (0..99).take_while(|_| admission.admit(ip, Some(local)).is_ok()).count()
        };
        assert_eq!([admitted(1, 1), admitted(1, 2)], [2, 1]);
        assert_eq!([admitted(2, 1), admitted(2, 3)], [9, 1], "only descriptors bound it: 11 per address, 13 in all");
    }
}
