//! Compares what clients depend on besides topics: group settings, ACLs, users, quotas, broker defaults and feature
//! levels.
//!
//! A difference may be intended, so it does not stop a switchover.

use crate::client::{Client, Error};
use client::admin::configs::resource::Kind;
use client::admin::{acls, region, users};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::internal::state::is_cluster_state;
use protocol::messages::describe_configs::DescribeConfigsResource;
use protocol::messages::{DescribeClientQuotasRequest, DescribeConfigsRequest, ListConfigResourcesRequest};
use security::printable;
use std::collections::{BTreeMap, BTreeSet};

/// The most differences of each kind that are listed.
const SHOWN_MAX: usize = 20;
/// Groups per request.
const BATCH: usize = 200;
/// Kafka's `ConfigSource` id for a dynamic group config.
const GROUP_SOURCE: i8 = 8;
/// Broker defaults that concern only one cluster: the settings of its balancer, and state that a later release has added.
const LOCAL_PREFIXES: [&str; 2] = ["balancer.", "ringlog."];
/// The features that decide which APIs clients can use.
const FEATURES: [&str; 4] = ["group.version", "share.version", "streams.version", "transaction.version"];

/// Values by a descriptive name. An ACL has an empty value.
type Items = BTreeMap<String, String>;
type Read = fn(&mut Client) -> Result<Items, Error>;

/// The differences among the kinds that can be replicated.
pub(super) fn compare_replicable(follower: &mut Client, primary: &mut Client) -> Vec<String> {
    let kinds: [(&str, Read); 4] =
        [("group settings", read_groups), ("ACLs", read_acls), ("users", read_users), ("quotas", read_quotas)];
    kinds.into_iter().flat_map(|(kind, read)| compare(kind, read, follower, primary)).collect()
}

/// The differences among the kinds that are never replicated.
pub(super) fn compare_local(follower: &mut Client, primary: &mut Client) -> Vec<String> {
    let kinds: [(&str, Read); 2] = [("broker defaults", read_defaults), ("features", read_features)];
    kinds.into_iter().flat_map(|(kind, read)| compare(kind, read, follower, primary)).collect()
}

/// Names the users whose credentials are not copies of each other. With different salts, equal passwords cannot be
/// recognized.
pub(super) fn compare_passwords(follower: &mut Client, primary: &mut Client) -> Option<String> {
    let (own, theirs) = match (region::salts(follower), region::salts(primary)) {
        (Ok(own), Ok(theirs)) => (own, theirs),
        (Ok(salts), _) | (_, Ok(salts)) if salts.is_empty() => return None,
        (Err(error), _) | (_, Err(error)) => return Some(format!("the passwords could not be compared: {error}")),
    };

    let differing = own.iter().filter(|(key, salt)| theirs.get(*key).is_some_and(|other| other != *salt));
    let mut users = Vec::from_iter(differing.map(|((user, _), _)| printable(user)).collect_set());
    if users.len() > SHOWN_MAX {
        let more = users.split_off(SHOWN_MAX).len();
        users.push(format!("and {more} more"));
    }
    let list = users.join(", ");
    (!users.is_empty())
        .then(|| format!("these users' passwords were set separately in each region, and may differ: {list}"))
}

fn compare(kind: &str, read: Read, follower: &mut Client, primary: &mut Client) -> Vec<String> {
    let (own, theirs) = match (read(follower), read(primary)) {
        (Ok(own), Ok(theirs)) => (own, theirs),
        (Err(error), _) | (_, Err(error)) => return vec![format!("the {kind} could not be compared: {error}")],
    };

    let names: BTreeSet<&String> = own.keys().chain(theirs.keys()).collect_set();
    let mut lines = Vec::from_iter(names.into_iter().filter_map(|name| {
        let with = |value: &str| if value.is_empty() { name.clone() } else { format!("{name}={value}") };
        Some(printable(&match (own.get(name), theirs.get(name)) {
            (Some(own), None) => format!("only this region has {}", with(own)),
            (None, Some(theirs)) => format!("only the other region has {}", with(theirs)),
            (Some(own), Some(theirs)) if own != theirs => format!("{name} is {own} here and {theirs} there"),
            _ => return None,
        }))
    }));
    if lines.len() > SHOWN_MAX {
        let more = lines.split_off(SHOWN_MAX).len();
        lines.push(format!("and {more} more {kind} differ"));
    }
    lines
}

fn read_groups(client: &mut Client) -> Result<Items, Error> {
    let resource_type = Kind::Groups.code();
    let reply = client.any(&ListConfigResourcesRequest { resource_types: vec![resource_type] })?;
    let listed = reply.read();
    Error::check(listed.error_code, None, || "the list of groups".to_owned())?;

    let mut items = Items::new();
    for groups in listed.config_resources.chunks(BATCH) {
        let resources = groups.iter().map(|it| DescribeConfigsResource {
            resource_type,
            resource_name: it.resource_name.clone(),
            configuration_keys: None,
        });
        let reply = client.any(&DescribeConfigsRequest { resources: resources.collect(), ..Default::default() })?;
        for result in reply.read().results {
            let group = format!("group {:?}", &*result.resource_name);
            Error::check(result.error_code, result.error_message.as_deref(), || group.clone())?;
            for it in result.configs.iter().filter(|it| it.config_source == GROUP_SOURCE) {
                items.insert(
                    format!("{group}: setting {}", it.name),
                    it.value.as_deref().unwrap_or_default().to_owned(),
                );
            }
        }
    }
    Ok(items)
}

fn read_acls(client: &mut Client) -> Result<Items, Error> {
    let all = match acls::list(client, acls::ALL) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        other => other?,
    };
    let names = all.iter().map(|it| {
        let (permission, operation, pattern, resource) = (it.permission, it.operation, it.pattern, it.resource);
        format!("ACL {permission} {} {operation} on {pattern} {resource} {} from {}", it.principal, it.name, it.host)
    });
    Ok(names.map(|name| (name, String::new())).collect_map())
}

fn read_users(client: &mut Client) -> Result<Items, Error> {
    let mut items = Items::new();
    for user in users::list(client, None)? {
        let names = user.credentials.iter().map(|(mechanism, _)| format!("user {} with {mechanism}", user.name));
        items.extend(names.map(|name| (name, String::new())));
    }
    Ok(items)
}

fn read_quotas(client: &mut Client) -> Result<Items, Error> {
    let reply = client.any(&DescribeClientQuotasRequest { components: Vec::new(), strict: false })?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), String::new)?;

    let mut items = Items::new();
    for entry in response.entries.unwrap_or_default() {
        let parts = entry
            .entity
            .iter()
            .map(|it| format!("{} {}", it.entity_type, it.entity_name.as_deref().unwrap_or("<default>")));
        let entity = Vec::from_iter(parts.collect_set()).join(" and ");
        items.extend(entry.values.iter().map(|it| (format!("{entity}: quota {}", it.key), it.value.to_string())));
    }
    Ok(items)
}

fn read_defaults(client: &mut Client) -> Result<Items, Error> {
    let mut values = region::values(client)?;
    values.retain(|key, _| !is_cluster_state(key) && !LOCAL_PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
    Ok(values.into_iter().map(|(key, value)| (format!("broker default {key}"), value)).collect_map())
}

fn read_features(client: &mut Client) -> Result<Items, Error> {
    let address = client.bootstrap_connection()?.address().clone();
    let levels = client.hello(&address)?.finalized.clone();
    let item = |name: &&str| (format!("feature {name}"), levels.get(*name).copied().unwrap_or(0).to_string());
    Ok(FEATURES.iter().map(item).collect_map())
}
