//! Sets up Kerberos for a node whose configuration uses it. Any other node neither loads the library nor starts a thread.

use crate::config::listener_security::{Security, read_jaas};
use crate::config::{Config, Environment};
use security::Keys;
use security::internal::kerberos::{AcceptorConfig, Workers};
use security::listener::Certificates;
use security::sasl::client::Credentials;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Checks that the library loads, that each keytab has its principal's key, and that the principal rules admit this node.
/// The KDC may be down.
pub(crate) fn check(config: &Config) -> io::Result<()> {
    for (name, listener) in listeners(config)? {
        let named = |why: String| io::Error::other(format!("listener {name}: {why}"));
        listener.check().map_err(named)?;
        if is_between_nodes(config, &name) {
            listener.check_own_principal().map_err(named)?;
        }
    }
    logins(config)?.iter().try_for_each(|login| login.check_kerberos()).map_err(io::Error::other)
}

/// Starts the worker threads, if a listener or a connection to another node needs them.
pub(crate) fn start(config: &Config) -> io::Result<Option<Arc<Workers>>> {
    let listeners = listeners(config)?;
    if listeners.is_empty() && !logins(config)?.iter().any(|login| login.is_kerberos()) {
        return Ok(None);
    }

    let has_registry = config.statics.get("schema.registry.listener").is_some_and(|it| !it.trim().is_empty());
    let mut served = config.listeners.iter().filter_map(|it| config.security.listeners.get(&it.name));
    let has_other_login = served.any(|it| !it.offers.is_empty() || it.certificates != Certificates::None);
    if has_registry && !listeners.is_empty() && !has_other_login {
        tracing::warn!("no client can log in to the schema registry, which has no Kerberos; add SCRAM to a listener");
    }
    Ok(Some(Arc::new(Workers::start(listeners, &config.data_dirs)?)))
}

/// The settings of the listeners that offer GSSAPI. Loading `config` has validated them.
fn listeners(config: &Config) -> io::Result<BTreeMap<String, AcceptorConfig>> {
    let (environment, mut found) = (Environment::of_process(), BTreeMap::new());
    for (name, _) in config.security.listeners.iter().filter(|(_, it)| it.protocol.has_sasl()) {
        let is_only_dialled = config.cluster.as_ref().is_some_and(|it| match it.controller.is_some() {
            true => !it.is_broker && it.inter_broker_listener_name == *name && it.controller_listener_name != *name,
            false => it.controller_listener_name == *name,
        });
        if is_only_dialled {
            continue;
        }
        let jaas = environment.jaas_file().map(read_jaas).transpose().map_err(io::Error::other)?;
        let keys = Keys::of_listener(&config.statics, name).with_system_properties(environment.system_properties());
        let listener = AcceptorConfig::read(keys, jaas.as_deref()).map_err(io::Error::other)?;
        found.extend(listener.map(|it| (name.clone(), it)));
    }
    Ok(found)
}

/// Whether nodes log in to this listener with Kerberos.
fn is_between_nodes(config: &Config, listener: &str) -> bool {
    let Some(cluster) = &config.cluster else { return false };
    let login = if cluster.controller_listener_name == listener {
        &config.security.to_controllers.login
    } else if cluster.inter_broker_listener_name == listener {
        &config.security.to_brokers.login
    } else {
        return false;
    };
    login.as_ref().is_some_and(|it| it.is_kerberos())
}

fn logins(config: &Config) -> io::Result<Vec<Arc<Credentials>>> {
    let (security, region) = (&config.security, Security::region_login(&config.statics).map_err(io::Error::other)?);
    Ok([security.to_brokers.login.clone(), security.to_controllers.login.clone(), region]
        .into_iter()
        .flatten()
        .collect())
}
