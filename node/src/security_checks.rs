//! The startup security checks that need the metadata. They restrict the directories that hold secrets to their owner,
//! and warn if no user can authenticate or administer ACLs, or if dynamic settings are not applied.

use crate::config::providers::PROVIDERS;
use crate::initial_users;
use crate::metadata_log::FOLDER;
use broker::config::broker::dynamic::{self, BrokerTarget};
use broker::config::{Layers, Values};
use broker::metadata::MetadataImage;
use security::Protocol;
use security::acl::{Operation, Permission, Resource};
use security::sasl::Mechanism;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::safekeeping";

/// Runs the checks. Call it before the listeners open; it blocks.
pub fn run(image: &MetadataImage, data_dirs: &[PathBuf]) {
    let (settings, clients) = (&image.settings().security, image.clients());
    let unapplied = unapplied(image.layers()).join(", ");
    if !unapplied.is_empty() {
        tracing::warn!(target: LOGGER,
            "these dynamic settings, stored under Kafka, have no effect; only the file's values count: {unapplied}"
        );
    }
    let has_users = !clients.credentials.is_empty();
    if has_users {
        initial_users::remove(data_dirs);
    }
    if has_users || settings.listeners.values().any(|it| it.protocol != Protocol::Plaintext) {
        for private_dir in data_dirs
            .iter()
            .flat_map(|dir| [dir.join(FOLDER), dir.join(".ringlog")])
            .filter(|private_dir| private_dir.exists())
        {
            let closed = fs::set_permissions(&private_dir, fs::Permissions::from_mode(0o700));
            closed.unwrap_or_else(|error| {
                tracing::warn!(target: LOGGER, "{} has secrets, and others may read it: {error}", private_dir.display())
            });
        }
    }
    // A properties file drops single backslashes, which silently changes a pattern.
    for (name, listener) in settings.listeners.iter().filter(|(_, it)| it.rules.to_string() != "DEFAULT") {
        tracing::info!(target: LOGGER, "{name} maps certificates to principals with {}", listener.rules);
    }
    let mut offers = settings.listeners.values().flat_map(|it| &it.offers);
    if !has_users && settings.first_users.is_empty() && offers.any(|it| matches!(it.mechanism(), Mechanism::Scram(_))) {
        tracing::warn!(target: LOGGER,
            "SCRAM has no user yet. Add one with kafka-configs on another listener, or stop this node and run: \
             ringlog kafka-storage format --config FILE --add-scram 'SCRAM-SHA-512=[name=admin,password=…]'"
        );
    }
    let may_alter = clients.acls.iter().any(|(_, acl)| {
        (acl.resource, acl.permission) == (Resource::Cluster, Permission::Allow)
            && [Operation::Alter, Operation::All].contains(&acl.operation)
    });
    if settings.authorizer.as_ref().is_some_and(|it| it.super_users.is_empty() && !it.allows_without_rule) && !may_alter
    {
        tracing::warn!(target: LOGGER, "no user is authorized to change ACLs: name a user in super.users, as User:NAME");
    }
}

/// The dynamic keys that Ringlog would refuse from a client. They can still be in the metadata log of a cluster that
/// was migrated from Kafka.
fn unapplied(layers: Layers<'_>) -> Vec<&str> {
    let mut keys = Vec::new();
    for (values, target) in [(layers.broker, BrokerTarget::One), (layers.cluster, BrokerTarget::All)] {
        // Config providers do take effect, for dynamic keystores and truststores.
        for (key, value) in values.iter().filter(|(key, _)| !key.starts_with(PROVIDERS)) {
            let is_refused = dynamic::validate(&Values::from([(key.clone(), value.clone())]), target).is_err();
            if is_refused && layers.statics.get(key) != Some(value) {
                keys.push(key.as_str());
            }
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_dynamic_settings_without_effect_are_named() {
        const JAAS: &str = "listener.name.in.plain.sasl.jaas.config";
        let values = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let statics: Values = values(&[("listeners", "A://:1")]);
        let broker = values(&[(JAAS, "x"), ("listeners", "A://:1"), ("log.retention.ms", "5"), (PROVIDERS, "file")]);
        let cluster = values(&[("log.roll.ms", "${file:/a:b}")]);
        assert_eq!(unapplied(Layers { broker: &broker, cluster: &cluster, statics: &statics }), [JAAS, "log.roll.ms"]);
    }
}
