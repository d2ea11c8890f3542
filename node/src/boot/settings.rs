//! Builds the shards' settings from the configuration, the machine's limits and the bound sockets.

use super::storage::LockedDirs;
use super::{StartError, system};
use crate::budget::{self, CleanerShare, ConnectionBudget, ShardBudget};
use crate::config::Config;
use crate::config::listener_security::Security;
use crate::driver::Choice;
use crate::endpoints::BoundListener;
use crate::identity::Identity;
use crate::machine::Machine;
use crate::reconfig::Reconfigurer;
use crate::shards::ShardSettings;
use crate::{initial_users, kafka_bootstrap, logging, request_kinds, sys};
use broker::BrokerSettings;
use broker::config::{Layers, Values};
use broker::internal::HOST_DEFAULT_PREFIX;
use broker::metadata::features::BOOTSTRAP_PREFIX;
use broker::settings::ListenerSettings;
use engine::log::LogLimits;
use std::io;
use std::sync::Arc;
use transport::{Admission, Limits};

/// The number of shards, and the memory of each.
pub(super) struct Sizing {
    pub(super) shards: usize,
    pub(super) budget: ShardBudget,
}

pub(super) fn for_shards(
    Sizing { shards, budget }: Sizing,
    config: &Config,
    machine: &Machine,
    identity: &Identity,
    choice: &Choice,
    dirs: &LockedDirs,
    sockets: &[BoundListener],
) -> Result<ShardSettings, StartError> {
    let cleaner = CleanerShare::whole(shards, budget.tail_bytes);

    // Without `log.dir`, DescribeConfigs would report Kafka's default, which is not where the data is.
    let log_dirs = dirs.log_dirs.log_dirs();
    let log_dir_list = Vec::from_iter(log_dirs.iter().map(|dir| dir.path.as_str())).join(",");
    let mut statics = config.statics.clone();
    statics.extend(budget::client_memory_defaults(machine.memory_bytes, shards));
    statics.insert("log.dir".to_owned(), log_dir_list.clone());

    let mut broker = broker_settings(config, identity, sockets, statics)?;
    broker.legacy_bytes_max = budget.legacy_bytes;
    broker.log_dirs = log_dirs;

    let (live, none) = (reconfigurer(config)?, Values::new());
    broker.statics.extend(host_defaults(config, live.descriptors, log_dir_list));
    for bound in sockets {
        live.admission.add_listener(bound.name.clone(), bound.addresses().collect());
    }
    live.limit_listeners(&broker, Layers { broker: &none, cluster: &none, statics: &config.statics });

    Ok(ShardSettings {
        shards,
        // Shards are pinned only if they use every core. Otherwise all containers on a host would choose the same
        // cores.
        cores: (machine.quota.is_none() && shards == machine.cores.len()).then(|| machine.cores.clone()),
        driver: choice.kind,
        rings: choice.rings.clone(),
        data_dirs: dirs.usable_paths(),
        log_dirs: dirs.log_dirs.paths(),
        running: dirs.log_dirs.usable().iter().map(|dir| Arc::clone(&dir.running)).collect(),
        log_limits: LogLimits {
            scrub_interval_ms: config.scrub_interval_ms,
            scrub_bytes_per_s: config.scrub_bytes_per_s,
            relocate_bytes_per_s: config.relocate_bytes_per_s,
            clean_backoff_ms: Some(config.clean_backoff_ms),
            clean_keys_bytes: cleaner.keys_bytes(config.clean_keys_bytes),
            clean_bytes_per_s: cleaner.bytes_per_s(config.clean_bytes_per_s),
            read_files_max: budget::read_files_max(live.descriptors, shards),
            ..budget.log_limits(config.retention_check_ms)
        },
        cold_bytes: budget.cold_bytes,
        limits: Limits {
            frame_bytes_max: config.request_bytes_max,
            idle_ms: config.idle_ms,
            budget_bytes: budget.network_bytes,
            is_large_ask: request_kinds::is_one_at_a_time,
            may_overtake: request_kinds::may_overtake,
            is_brief: request_kinds::is_produce,
            ..Limits::default()
        },
        live,
        share_connections: !config.core_endpoints,
        security: config.security.clone(),
        pushes: None,
        broker: Arc::new(broker),
    })
}

fn broker_settings(
    config: &Config,
    identity: &Identity,
    sockets: &[BoundListener],
    statics: Values,
) -> Result<BrokerSettings, StartError> {
    // A listener with port 0 advertises the port that the system has chosen.
    let listeners = config.listeners.iter().zip(sockets).map(|(listener, bound)| ListenerSettings {
        name: listener.name.clone(),
        bind: bound.address(),
        advertised: listener.advertised.clone(),
    });
    let mut broker = BrokerSettings::new(identity.node_id, listeners.collect(), statics);
    if config.core_endpoints {
        broker.core_ports = sockets.iter().map(BoundListener::ports).collect();
    }

    broker.cluster.clone_from(&config.cluster);
    if let Some(bootstrap) = kafka_bootstrap::read(&config.data_dirs)
        && (config.shares_metadata_log() || kafka_bootstrap::suits_private_log(bootstrap.metadata_version()))
    {
        for (feature, level) in bootstrap.features() {
            broker.statics.insert(format!("{BOOTSTRAP_PREFIX}{feature}"), level.to_string());
        }
    }

    config.security.fill(&mut broker.security);
    broker.security.kerberos = crate::kerberos::start(config).map_err(super::system("use Kerberos"))?;
    broker.security.region_login = Security::region_login(&broker.statics)
        .map_err(|error| io::Error::other(error.why))
        .map_err(system("read region.sasl.jaas.config"))?;
    broker.security.first_users =
        initial_users::read(&config.data_dirs).map_err(system("read the users of --add-scram"))?;
    broker.security.kafkas_first_users = initial_users::of_kafka(&config.data_dirs, !config.shares_metadata_log());
    broker.security.secret = security::Secret(security::random::<32>().into());

    broker.loggers = logging::loggers();
    broker.cluster_id = Some(identity.cluster_id.clone());
    broker.incarnation = u64::from_ne_bytes(security::random());
    Ok(broker)
}

/// The defaults that depend on this host, for DescribeConfigs.
fn host_defaults(config: &Config, descriptors: usize, log_dirs: String) -> impl Iterator<Item = (String, String)> {
    let connections = ConnectionBudget::share(descriptors, usize::MAX, None).max.min(i32::MAX as usize);
    let mut defaults = vec![("log.dirs", log_dirs), ("max.connections", connections.to_string())];

    let backlog = std::fs::read_to_string("/proc/sys/net/core/somaxconn").ok();
    defaults.extend(backlog.map(|text| ("socket.listen.backlog.size", text.trim().to_owned())));
    let ports = config.console.metrics.iter().chain(&config.console.admin);
    defaults.extend(ports.filter(|port| port.is_default).map(|port| (port.key, port.bind.to_string())));
    defaults.into_iter().map(|(key, value)| (format!("{HOST_DEFAULT_PREFIX}{key}"), value))
}

/// Raises the file descriptor limit, and derives the connection limits from it.
fn reconfigurer(config: &Config) -> Result<Reconfigurer, StartError> {
    let descriptors = sys::raise_descriptors().map_err(system("read the file descriptor limit"))?;
    // The schema registry's connections must not use the file descriptors that are reserved for log files.
    let has_registry = crate::config::console::registry_port(config).is_some();
    let of_registry = if has_registry { http_server::affordable_connections(registry::CONNECTIONS_MAX) } else { 0 };
    let descriptors = descriptors - of_registry.min(descriptors / 2);
    let share = ConnectionBudget::share(descriptors, config.connections_max, config.connections_per_ip_max);
    tracing::debug!(descriptors, connections = share.max, per_address = share.per_ip_max, "connections are limited");
    let admission = Admission::new(share.max, share.per_ip_max, config.connections_per_ip_overrides.clone());
    Ok(Reconfigurer {
        admission: Arc::new(admission),
        descriptors,
        zookeeper: None,
        renewal: None,
        data_dirs: config.data_dirs.clone(),
    })
}
