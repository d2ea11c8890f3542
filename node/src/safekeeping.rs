//! What a start does about security once it knows the metadata: it keeps other users of the machine from the secrets in it, and tells the
//! operator if nobody can get in.

use crate::first_users;
use crate::metadata_log::FOLDER;
use broker::metadata::MetadataImage;
use security::Protocol;
use security::acl::{Operation, Permission, Resource};
use security::sasl::Mechanism;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// Before the listeners open; blocks.
pub fn begin(image: &MetadataImage, data_dirs: &[PathBuf]) {
    let (settings, clients) = (&image.settings().security, image.clients());
    let has_users = !clients.credentials.is_empty();
    if has_users {
        first_users::forget(data_dirs);
    }
    if has_users || settings.listeners.values().any(|it| it.protocol != Protocol::Plaintext) {
        for folder in
            data_dirs.iter().flat_map(|dir| [dir.join(FOLDER), dir.join(".ringlog")]).filter(|folder| folder.exists())
        {
            let closed = fs::set_permissions(&folder, fs::Permissions::from_mode(0o700));
            closed.unwrap_or_else(|error| {
                tracing::warn!("{} has secrets, and others may read it: {error}", folder.display())
            });
        }
    }
    // A properties file eats single backslashes, which changes a pattern without a word.
    for (name, listener) in settings.listeners.iter().filter(|(_, it)| it.rules.to_string() != "DEFAULT") {
        tracing::info!("{name} maps certificates to principals with {}", listener.rules);
    }
    let mut offers = settings.listeners.values().flat_map(|it| &it.offers);
    if !has_users && settings.first_users.is_empty() && offers.any(|it| matches!(it.mechanism(), Mechanism::Scram(_))) {
        tracing::warn!(
            "SCRAM has no user yet. Add one by kafka-configs at another listener, or stop this node and run: \
             ringlog kafka-storage format --config FILE --add-scram 'SCRAM-SHA-512=[name=admin,password=…]'"
        );
    }
    let may_alter = clients.acls.iter().any(|(_, acl)| {
        (acl.resource, acl.permission) == (Resource::Cluster, Permission::Allow)
            && [Operation::Alter, Operation::All].contains(&acl.operation)
    });
    if settings.authorizer.as_ref().is_some_and(|it| it.super_users.is_empty() && !it.allows_without_rule) && !may_alter
    {
        tracing::warn!("no user is authorized to change ACLs: name a user in super.users, as User:NAME");
    }
}
