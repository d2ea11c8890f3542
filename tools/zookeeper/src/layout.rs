//! The znodes of a cluster, with their JSON as Kafka 3.9 writes it. Scripts parse the JSON with `cut` and `sed`, so the
//! fields keep Kafka's order.

use crate::cluster::{Broker, Cluster, Configs, Endpoint, Partition, Topic};
use crate::tree::{Event, Stamp, Tree};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The empty znodes that a Kafka broker creates at startup.
const EMPTY_ZNODES: [&str; 14] = [
    "/admin/delete_topics",
    "/brokers/ids",
    "/brokers/seqid",
    "/brokers/topics",
    "/config/brokers",
    "/config/changes",
    "/config/clients",
    "/config/ips",
    "/config/topics",
    "/config/users",
    "/consumers",
    "/isr_change_notification",
    "/latest_producer_id_block",
    "/log_dir_event_notification",
];

/// ZooKeeper's own znodes, which lie outside any chroot.
const OWN: [&str; 4] = ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

/// The path under which the cluster is shown, such as `/kafka`; empty for the root.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chroot(String);

/// The string is not a valid [`Chroot`].
#[derive(Debug, thiserror::Error)]
#[error("the path must look like /kafka: at most 255 letters, digits and . _ - /, with a name after each /")]
pub struct ChrootError;

impl FromStr for Chroot {
    type Err = ChrootError;

    fn from_str(path: &str) -> Result<Self, ChrootError> {
        if matches!(path, "" | "/") {
            return Ok(Self::default());
        }
        let is_plain = path.len() <= 255 && path.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
        let has_names = path.starts_with('/') && path.split('/').skip(1).all(|name| !matches!(name, "" | "." | ".."));
        if is_plain && has_names { Ok(Self(path.to_owned())) } else { Err(ChrootError) }
    }
}

impl fmt::Display for Chroot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Updates the tree from `old` to `new`, and returns the watch events. Only the differences are written.
pub(crate) fn update(
    tree: &mut Tree,
    root: &Chroot,
    old: &Cluster,
    new: &Cluster,
    unix_ms: i64,
) -> Vec<(String, Event)> {
    tree.begin(Stamp { zxid: new.version, unix_ms });
    if tree.count() <= 1 {
        OWN.iter().for_each(|path| tree.put(path, Some("")));
        EMPTY_ZNODES.iter().for_each(|path| tree.put(&format!("{root}{path}"), None));
        tree.put(&format!("{root}/feature"), Some(r#"{"features":{},"version":2,"status":1}"#));
    }
    if let Some(id) = &new.id {
        tree.put(&format!("{root}/cluster/id"), Some(&format!(r#"{{"version":"1","id":{}}}"#, json!(id))));
    }
    for (id, broker) in differences(&old.brokers, &new.brokers) {
        let path = format!("{root}/brokers/ids/{id}");
        match broker {
            Some(broker) => tree.put_ephemeral(&path, &broker_json(broker, unix_ms), session_of(*id)),
            None => tree.remove(&path),
        }
    }
    tree.put(&format!("{root}/controller_epoch"), Some(&new.controller_epoch.to_string()));
    if (old.controller, old.controller_epoch) != (new.controller, new.controller_epoch) {
        let path = format!("{root}/controller");
        match new.controller {
            Some(id) => tree.put_ephemeral(&path, &controller_json(id, unix_ms), session_of(id)),
            None => tree.remove(&path),
        }
    }
    for (id, configs) in differences(&old.broker_configs, &new.broker_configs) {
        let path = format!("{root}/config/brokers/{}", id.map_or("<default>".to_owned(), |id| id.to_string()));
        match configs {
            Some(configs) => tree.put(&path, Some(&configs_json(configs))),
            None => tree.remove(&path),
        }
    }
    if old.topics != new.topics {
        update_topics(tree, root, old, new);
    }
    tree.finish()
}

/// Replaces everything below `/` by `cluster` under `root`, and returns the events.
pub(crate) fn rebuild(tree: &mut Tree, root: &Chroot, cluster: &Cluster, unix_ms: i64) -> Vec<(String, Event)> {
    for path in tree.children("/").map(|name| format!("/{name}")).collect::<Vec<_>>() {
        tree.remove(&path);
    }
    update(tree, root, &Cluster::default(), cluster, unix_ms)
}

fn update_topics(tree: &mut Tree, root: &Chroot, old: &Cluster, new: &Cluster) {
    for (name, topic) in differences(&old.topics, &new.topics) {
        let (path, configs_path) = (format!("{root}/brokers/topics/{name}"), format!("{root}/config/topics/{name}"));
        // A topic never loses partitions while its topic id stays the same.
        let before = old.topics.get(name).filter(|before| topic.is_some_and(|topic| topic.id == before.id));
        if before.is_none() {
            tree.remove(&path);
            tree.remove(&configs_path);
        }
        let Some(topic) = topic else { continue };
        tree.put(&configs_path, Some(&configs_json(&topic.configs)));
        tree.put(&path, Some(&topic_json(topic)));
        for (index, partition) in topic.partitions.iter().enumerate() {
            if before.and_then(|before| before.partitions.get(index)) != Some(partition) {
                tree.put(
                    &format!("{path}/partitions/{index}/state"),
                    Some(&state_json(partition, new.controller_epoch)),
                );
            }
        }
    }
}

/// The keys whose values differ, each with its new value.
fn differences<'a, K: Ord, V: Eq>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>)> {
    let gone = old.keys().filter(|key| !new.contains_key(key)).map(|key| (key, None));
    gone.chain(new.iter().filter(|(key, value)| old.get(key) != Some(value)).map(|(key, value)| (key, Some(value))))
}

/// The synthetic session id of a node. Never 0.
pub(crate) fn session_of(node: i32) -> i64 {
    (1 << 56) + i64::from(node)
}

fn broker_json(broker: &Broker, unix_ms: i64) -> String {
    let url = |Endpoint { listener, host, port, .. }: &Endpoint| match host.contains(':') {
        true => format!("{listener}://[{host}]:{port}"),
        false => format!("{listener}://{host}:{port}"),
    };
    let endpoints = json!(broker.endpoints.iter().map(url).collect::<Vec<_>>());
    let mut protocols = json!({});
    broker.endpoints.iter().for_each(|at| protocols[&at.listener] = json!(at.security_protocol));
    let rack = broker.rack.as_ref().map_or(String::new(), |rack| format!(r#""rack":{},"#, json!(rack)));
    // Clients that read only the `host` and `port` fields support only plaintext.
    let plain = broker.endpoints.iter().find(|at| at.security_protocol == "PLAINTEXT");
    let (host, port) = (json!(plain.map(|at| &at.host)), plain.map_or(-1, |at| i32::from(at.port)));
    format!(r#"{{"features":{{}},"listener_security_protocol_map":{protocols},"endpoints":{endpoints},{rack}"#)
        + &format!(r#""jmx_port":-1,"port":{port},"host":{host},"version":5,"timestamp":"{unix_ms}"}}"#)
}

fn controller_json(id: i32, unix_ms: i64) -> String {
    format!(r#"{{"version":2,"brokerid":{id},"timestamp":"{unix_ms}","kraftControllerEpoch":-1}}"#)
}

fn configs_json(configs: &Configs) -> String {
    format!(r#"{{"version":1,"config":{}}}"#, json!(configs))
}

fn topic_json(topic: &Topic) -> String {
    let by_index = |ids_of: fn(&Partition) -> &[i32]| {
        let lists = topic.partitions.iter().map(ids_of).enumerate().filter(|(_, ids)| !ids.is_empty());
        lists.map(|(index, ids)| format!(r#""{index}":{}"#, json!(ids))).collect::<Vec<_>>().join(",")
    };
    format!(
        r#"{{"partitions":{{{}}},"topic_id":{},"adding_replicas":{{{}}},"removing_replicas":{{{}}},"version":3}}"#,
        by_index(|partition| &partition.replicas),
        json!(topic.id),
        by_index(|partition| &partition.adding_replicas),
        by_index(|partition| &partition.removing_replicas),
    )
}

fn state_json(partition: &Partition, controller_epoch: i32) -> String {
    let Partition { leader, leader_epoch, isr, .. } = partition;
    format!(
        r#"{{"controller_epoch":{controller_epoch},"leader":{leader},"version":1,"leader_epoch":{leader_epoch},"isr":{}}}"#,
        json!(isr)
    )
}
