//! Pure functions that decide what a survey of the cluster means for a migration. Nothing here sends a request.
//!
//! A node does not start if it cannot load a truststore that was set dynamically, or if `ssl.client.auth=required` was
//! set only dynamically. Other dynamic listener, TLS and SASL settings have no effect. `plan` warns of both.

use broker::config::broker::{self as keys, SettingStatus};
use broker::config::topic::OWN;
use broker::metadata::features::{self, RINGLOG_VERSION, SUPPORTED};
use broker::metadata::record::METADATA_VERSION;
use cli::cluster::survey::{Inventory, Node, Survey, Topic};
use cli::failure::Failure;
use cli::progress::{bytes, counted};
use client::{Partition, Program};
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

/// The highest `metadata.version` of Kafka 4.0.
const KAFKA_4_0: i16 = 25;
/// The free bytes that a log directory needs: for journals, indexes, and rewriting a segment of an old message format.
const FREE_BYTES_MIN: i64 = 1 << 30;
/// The most names that one message lists.
const NAMES_MAX: usize = 5;

fn list_names(names: impl IntoIterator<Item = String>) -> Option<String> {
    let names = Vec::from_iter(names);
    let more = if names.len() > NAMES_MAX { format!(" and {} more", names.len() - NAMES_MAX) } else { String::new() };
    (!names.is_empty()).then(|| names[..names.len().min(NAMES_MAX)].join(", ") + &more)
}

/// The topics that match, for a message.
fn list_topics(survey: &Survey, matches: impl Fn(&Topic) -> bool) -> Option<String> {
    list_names(survey.topics.iter().filter(|topic| matches(topic)).map(|topic| topic.name.clone()))
}

fn partitions(survey: &Survey) -> impl Iterator<Item = (&Topic, &Partition)> {
    survey.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

/// The finalized level of a feature, or 0.
pub(super) fn finalized_level(survey: &Survey, feature: &str) -> i16 {
    let of_kafka = survey.nodes.values().filter_map(|node| node.hello.as_ref()?.finalized.get(feature));
    of_kafka.copied().max().unwrap_or(0)
}

/// The problems that prevent any node from switching to `to`, each with a hint for the operator.
pub(super) fn blockers(survey: &Survey, inventory: &Inventory, to: Program) -> Vec<Failure> {
    let hidden = list_names(inventory.hidden.iter().cloned()).map(|topics| {
        Failure::failed(format!("not authorized to describe these topics, so their ISR is unknown: {topics}"))
            .hint("name a broker's server.properties, or a super user in --command-config")
    });
    let found = match to {
        Program::Ringlog => {
            [version_blockers(survey), tiered_storage_blockers(survey), broker_blockers(survey, inventory)].concat()
        }
        Program::Kafka => {
            ringlog_setting_blockers(survey, inventory).into_iter().chain(ringlog_version_blocker(survey)).collect()
        }
    };
    hidden.into_iter().chain(found).collect()
}

/// Whether a broker reads groups from OAuth tokens, on any listener. Otherwise the ACLs of groups have no effect.
pub(super) fn reads_groups(inventory: &Inventory) -> bool {
    let mut names = inventory.settings.values().flat_map(|settings| settings.keys());
    names.any(|name| name.ends_with("sasl.oauthbearer.groups.claim.name"))
}

/// Kafka stores the ACLs of groups but ignores them, so members would gain what these groups are denied.
pub(super) fn group_denial_blocker(denied_groups: impl IntoIterator<Item = String>) -> Option<Failure> {
    list_names(denied_groups).map(|groups| {
        Failure::failed(format!("Kafka would ignore the DENY ACLs of these groups: {groups}"))
            .hint("replace all ACLs for groups by ACLs for their members; `ringlog acls list` prints them")
    })
}

/// The topics whose records Ringlog acknowledges without an fsync.
pub(super) fn unflushed_topics(survey: &Survey) -> Option<String> {
    list_topics(survey, |topic| topic.is_lazy)
}

/// Warns of a broker's dynamic security settings. They block nothing, because its file may have the same values.
pub(super) fn dynamic_warnings(id: i32, names: &[String]) -> Vec<String> {
    const PREFIXES: [&str; 5] = ["listener", "advertised.listeners", "ssl.", "sasl.", "config.providers"];
    let is_security =
        |name: &&String| PREFIXES.iter().any(|it| name.starts_with(it)) && !name.contains(".max.connection");
    let (stores, ignored): (Vec<_>, Vec<_>) =
        names.iter().filter(is_security).cloned().partition(|name| keys::dynamic::is_of_stores(name));

    let ignored = (!ignored.is_empty()).then(|| {
        format!(
            "broker {id} has dynamic settings that Ringlog reads only from the file; add them there first: {}",
            ignored.join(", ")
        )
    });
    let truststores = list_names(stores.into_iter().filter(|name| name.contains("ssl.truststore."))).map(|names| {
        format!("broker {id} has a dynamic truststore, and Ringlog does not start unless it can load it: {names}")
    });
    ignored.into_iter().chain(truststores).collect()
}

fn version_blockers(survey: &Survey) -> Vec<Failure> {
    let hellos = || survey.nodes.iter().filter_map(|(id, node)| Some((id, node.hello.as_ref()?)));
    let old = hellos().filter(|(_, hello)| hello.supported.get(METADATA_VERSION).is_none_or(|max| *max < KAFKA_4_0));
    let mut found = Vec::from_iter(list_names(old.map(|(id, _)| id.to_string())).map(|ids| {
        Failure::failed(format!("these nodes run a Kafka before 4.0: {ids}"))
            .hint("upgrade them to Kafka 4.0 to 4.4, or copy the cluster with `ringlog mirror`")
    }));
    let finalized_levels: BTreeMap<&str, i16> =
        hellos().flat_map(|(_, hello)| &hello.finalized).map(|(name, level)| (name.as_str(), *level)).collect_map();
    let highest = |name: &str| SUPPORTED.iter().find(|(known, ..)| *known == name).map_or(0, |(.., max)| *max);
    let unsupported = finalized_levels.into_iter().filter(|(name, level)| !features::has(SUPPORTED, name, *level));
    let (newer, lowered): (Vec<_>, Vec<_>) = unsupported.partition(|(name, _)| *name == METADATA_VERSION);
    found.extend(newer.first().map(|(name, level)| {
        Failure::failed(format!("the cluster has {name}={level}, of a Kafka after 4.4, and Kafka does not lower that"))
            .hint("take a newer Ringlog, or copy the cluster with `ringlog mirror`")
    }));
    found.extend(list_names(lowered.iter().map(|(name, level)| format!("{name}={level}"))).map(|levels| {
        let options: String = lowered.iter().map(|(name, _)| format!(" --feature {name}={}", highest(name))).collect();
        let at =
            survey.nodes.values().find_map(|node| node.broker.as_ref()).map(ToString::to_string).unwrap_or_default();
        Failure::failed(format!("the cluster has {levels}, which Ringlog lacks"))
            .hint(format!("if no client needs it: kafka-features.sh --bootstrap-server {at} downgrade{options}"))
    }));
    found
}

fn tiered_storage_blockers(survey: &Survey) -> Vec<Failure> {
    let is_tiered = |topic: &Topic| {
        topic.own.get("remote.storage.enable").is_some_and(|word| word.trim().eq_ignore_ascii_case("true"))
    };
    // Ringlog's own tiered topics need `ringlog.version` 2, and Kafka cannot join such a cluster.
    let is_of_kafka = finalized_level(survey, RINGLOG_VERSION) < 2;
    let tiered = list_topics(survey, is_tiered).filter(|_| is_of_kafka).map(|topics| {
        Failure::failed(format!("these topics have records in Kafka's tiered storage, which Ringlog does not read: {topics}"))
            .hint("`ringlog mirror` copies them whole. remote.storage.enable=false with remote.log.delete.on.disable=true DELETES those records")
    });
    Vec::from_iter(tiered)
}

fn broker_blockers(survey: &Survey, inventory: &Inventory) -> Vec<Failure> {
    let is_kafka = |id: &i32| survey.nodes.get(id).and_then(Node::program) == Some(Program::Kafka);
    let mut refused: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (id, settings) in inventory.settings.iter().filter(|(id, _)| is_kafka(id)) {
        for (key, value) in settings {
            let why = match keys::classify(key, value) {
                Ok(SettingStatus::Refused(why)) => why,
                _ if key == "remote.log.storage.system.enable" && value.trim().eq_ignore_ascii_case("true") => {
                    "Ringlog cannot use Kafka's tiered storage. If a topic has remote.storage.enable=true, copy the \
                     cluster with `ringlog mirror`; otherwise remove this setting"
                }
                _ => continue,
            };
            refused.entry(format!("{key}={value}: {why}")).or_default().push(id.to_string());
        }
    }
    let settings = refused.into_iter().map(|(what, ids)| {
        Failure::failed(format!("broker {} has {what}", ids.join(", ")))
            .hint("let Kafka and its clients do without it first")
    });
    let log_dirs =
        inventory.folders.iter().filter(|(id, ..)| is_kafka(id)).filter_map(|(id, path, free)| match *free {
            None => Some(
                Failure::failed(format!("{path} of broker {id} has failed"))
                    .hint("repair it or remove it from log.dirs while the node still runs Kafka"),
            ),
            Some(free) if free < FREE_BYTES_MIN => Some(
                Failure::failed(format!("{path} of broker {id} has {} free", bytes(free.unsigned_abs())))
                    .hint(format!("make room for {}", bytes(FREE_BYTES_MIN.unsigned_abs()))),
            ),
            Some(_) => None,
        });
    settings.chain(log_dirs).collect()
}

fn ringlog_version_blocker(survey: &Survey) -> Option<Failure> {
    (finalized_level(survey, RINGLOG_VERSION) > 0).then(|| {
        Failure::failed(format!("the cluster has finalized {RINGLOG_VERSION}, so Kafka cannot join it"))
            .hint(format!("kafka-features --bootstrap-server HOST:PORT disable --feature {RINGLOG_VERSION}"))
    })
}

/// The Ringlog-only topic settings and region roles that are in use, which Kafka does not know.
fn ringlog_setting_blockers(survey: &Survey, inventory: &Inventory) -> Vec<Failure> {
    let with = |key: &&str| {
        let topics = list_topics(survey, |topic| topic.own.contains_key(*key))?;
        let hint = match *key {
            "mirror.source" => "end the mirror with `ringlog mirror cutover`".to_owned(),
            _ => format!("kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic NAME --delete-config {key}"),
        };
        Some(Failure::failed(format!("Kafka does not know {key}, which these topics have: {topics}")).hint(hint))
    };
    let is_region =
        inventory.settings.values().any(|settings| settings.get("region.role").is_some_and(|role| !role.is_empty()));
    let region = is_region.then(|| {
        Failure::failed("this cluster is one of two regions, which Kafka does not know")
            .hint("copy it with MirrorMaker")
    });
    OWN.iter().filter_map(with).chain(region).collect()
}

/// Describes the partitions and the quorum that are unavailable while this node is down.
pub(super) fn unavailability(survey: &Survey, id: i32) -> Vec<String> {
    let own = || partitions(survey).filter(|(_, partition)| partition.replicas.contains(&id));
    let name = |(topic, partition): (&Topic, &Partition)| format!("{}-{}", topic.name, partition.index);
    let offline = list_names(own().filter(|(_, it)| it.replicas.len() == 1).map(name));
    let under_min_isr =
        list_names(own().filter(|(topic, it)| (2..=topic.min_isr).contains(&it.replicas.len())).map(name));
    let voters = survey.nodes.values().filter(|node| node.votes).count();
    let is_needed_for_majority = voters < 3 && survey.nodes.get(&id).is_some_and(|node| node.votes);
    [
        offline.map(|names| format!("without node {id}, these partitions have no replica: {names}")),
        under_min_isr
            .map(|names| format!("without node {id}, these partitions have fewer than min.insync.replicas: {names}")),
        is_needed_for_majority
            .then(|| format!("without node {id}, the quorum of {} has no majority", counted(voters as u64, "voter"))),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Why the cluster is unhealthy, or with `only`, why that node is. `None` means healthy.
pub(super) fn health_problem(survey: &Survey, only: Option<i32>) -> Option<String> {
    let is_selected = |id: &i32| only.is_none_or(|only| only == *id);
    for (id, node) in survey.nodes.iter().filter(|(id, _)| is_selected(id)) {
        // A decommissioned broker stays registered, so a broker without replicas is ignored.
        let has_replicas = || partitions(survey).any(|(_, partition)| partition.replicas.contains(id));
        let serves = !node.is_fenced && node.hello.as_ref().is_some_and(|hello| !hello.is_joining);
        if node.broker.is_some() && !serves && (only.is_some() || has_replicas()) {
            return Some(format!("broker {id} does not serve"));
        } else if node.votes && node.hello.is_none() && survey.hears_controllers {
            return Some(format!("controller {id} does not answer"));
        } else if node.votes && !node.is_in_step {
            return Some(format!("controller {id} is behind the metadata log"));
        }
    }
    let is_under_replicated = |partition: &Partition| {
        partition.leader.is_none() && partition.replicas.iter().any(is_selected)
            || partition.replicas.iter().any(|id| is_selected(id) && !partition.isr.contains(id))
    };
    let behind = partitions(survey).filter(|(_, partition)| is_under_replicated(partition));
    list_names(behind.map(|(topic, partition)| format!("{}-{}", topic.name, partition.index)))
        .map(|names| format!("replicas are not in sync: {names}"))
}

/// Whether all other nodes are healthy, so that the cluster can do without this one.
pub(super) fn can_spare(survey: &Survey, id: i32) -> bool {
    survey.nodes.keys().filter(|other| **other != id).all(|other| health_problem(survey, Some(*other)).is_none())
}

/// The nodes that do not run `to`, in migration order. Brokers go before controllers, because a controller's failure
/// affects the whole cluster. A rollback uses the reverse order. The order is deterministic, so that steps on two
/// machines do not overlap.
pub(super) fn migration_order(survey: &Survey, to: Program) -> Vec<i32> {
    let is_remaining = |id: &i32, node: &Node| match node.program() {
        Some(program) => program != to && (node.votes || node.broker.is_some()),
        None => node.votes || partitions(survey).any(|(_, partition)| partition.replicas.contains(id)),
    };
    let mut left: Vec<_> = survey
        .nodes
        .iter()
        .filter(|(id, node)| is_remaining(id, node))
        .map(|(id, node)| (node.votes, node.broker.is_none(), *id))
        .collect();
    client::sort::ascending(&mut left);
    if to == Program::Kafka {
        left.reverse();
    }
    left.into_iter().map(|(.., id)| id).collect()
}

/// Counts the partitions whose ISR has only Kafka brokers, both kinds, and only Ringlog brokers.
pub(super) fn isr_composition(survey: &Survey) -> [usize; 3] {
    let is_ringlog = |id: &&i32| survey.nodes.get(id).and_then(Node::program) == Some(Program::Ringlog);
    let mut counts = [0; 3];
    for (_, partition) in partitions(survey) {
        let ours = partition.isr.iter().filter(is_ringlog).count();
        counts[usize::from(ours > 0) + usize::from(ours > 0 && ours == partition.isr.len())] += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{Address, NodeInfo};

    fn levels(pairs: &[(&str, i16)]) -> BTreeMap<String, i16> {
        pairs.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect()
    }

    fn topic(name: &str, replicas: &[i32], min_isr: usize) -> Topic {
        let (replicas, isr) = (replicas.to_vec(), replicas.to_vec());
        let partition = Partition { leader: Some(replicas[0]), replicas, isr, ..Partition::default() };
        Topic { name: name.to_owned(), partitions: vec![partition], min_isr, ..Topic::default() }
    }

    /// Node 1 is a controller, 2 and 3 are both, 4 is a broker.
    fn kafka() -> Survey {
        let version = levels(&[(METADATA_VERSION, 30)]);
        let hello =
            NodeInfo { program: Program::Kafka, is_joining: false, supported: version.clone(), finalized: version };
        let node = |id: i32| Node {
            broker: (id > 1).then(|| Address::new("h", 1)),
            votes: id < 4,
            is_in_step: true,
            hello: Some(hello.clone()),
            ..Node::default()
        };
        Survey {
            nodes: (1..=4).map(|id| (id, node(id))).collect(),
            topics: vec![topic("t", &[2, 3, 4], 2)],
            ..Survey::default()
        }
    }

    fn hello(survey: &mut Survey, id: i32) -> &mut NodeInfo {
        survey.nodes.get_mut(&id).and_then(|node| node.hello.as_mut()).expect("the node responds")
    }

    #[test]
    fn brokers_go_first_and_come_back_last() {
        let mut survey = kafka();
        assert_eq!(
            (migration_order(&survey, Program::Ringlog), isr_composition(&survey)),
            (vec![4, 2, 3, 1], [1, 0, 0])
        );
        [4, 2].into_iter().for_each(|id| hello(&mut survey, id).program = Program::Ringlog);
        assert_eq!(
            (migration_order(&survey, Program::Ringlog), migration_order(&survey, Program::Kafka)),
            (vec![3, 1], vec![2, 4])
        );
        assert_eq!(isr_composition(&survey), [0, 1, 0]);
    }

    #[test]
    fn each_blocker_is_named() {
        type Change = fn(&mut Survey, &mut Inventory);
        fn set(inventory: &mut Inventory, key: &str, value: &str) {
            inventory.settings.entry(2).or_default().insert(key.to_owned(), value.to_owned());
        }
        let cases: [(Change, &str); 8] = [
            (|_, it| _ = it.hidden.insert("secret".into()), "not authorized to describe"),
            (|it, _| hello(it, 2).supported = levels(&[(METADATA_VERSION, 21)]), "before 4.0: 2"),
            (|it, _| hello(it, 4).finalized = levels(&[(METADATA_VERSION, 34)]), "after 4.4"),
            (|it, _| hello(it, 2).finalized = levels(&[("share.version", 3)]), "downgrade --feature share.version=2"),
            (|it, _| _ = it.topics[0].own.insert("remote.storage.enable".into(), "true".into()), "tiered storage"),
            (|_, it| set(it, "authorizer.class.name", "com.example.Own"), "com.example.Own"),
            (|_, it| it.folders.push((3, "/d".into(), Some(5))), "/d of broker 3 has 5 B free"),
            (|_, it| it.folders.push((3, "/d".into(), None)), "has failed"),
        ];
        let mut with_kerberos = Inventory::default();
        set(&mut with_kerberos, "sasl.mechanism.inter.broker.protocol", "GSSAPI");
        assert!(blockers(&kafka(), &with_kerberos, Program::Ringlog).is_empty());
        for (change, expect) in cases {
            let (mut survey, mut inventory) = (kafka(), Inventory::default());
            change(&mut survey, &mut inventory);
            let found = blockers(&survey, &inventory, Program::Ringlog);
            assert!(found.len() == 1 && format!("{found:?}").contains(expect), "{expect}: {found:?}");
        }
        let mut survey = kafka();
        survey.topics[0].own.insert("durability".into(), "none".into());
        assert_eq!(blockers(&survey, &Inventory::default(), Program::Kafka).len(), 1);
    }

    #[test]
    fn a_groups_denial_blocks_the_rollback() {
        let mut inventory = Inventory::default();
        assert!(!reads_groups(&inventory));
        let claim = "listener.name.sso.sasl.oauthbearer.groups.claim.name";
        inventory.settings.insert(1, [(claim.to_owned(), "groups".to_owned())].into());
        assert!(reads_groups(&inventory));

        assert!(group_denial_blocker(Vec::<String>::new()).is_none());
        assert!(format!("{:?}", group_denial_blocker(["Group:interns".to_owned()])).contains("Group:interns"));
    }

    #[test]
    fn unavailability_and_unhealthy_nodes_are_reported() {
        let mut survey = kafka();
        assert_eq!((unavailability(&survey, 2), health_problem(&survey, None)), (Vec::new(), None));
        survey.topics.extend([topic("one", &[2], 1), topic("two", &[2, 3], 2), topic("spare", &[2, 3], 1)]);
        assert!(
            matches!(&unavailability(&survey, 2)[..], [offline, under_min_isr] if offline.ends_with(": one-0") && under_min_isr.ends_with(": two-0"))
        );
        survey.topics[0].partitions[0].isr.pop();
        assert_eq!(
            (health_problem(&survey, None).as_deref(), health_problem(&survey, Some(2))),
            (Some("replicas are not in sync: t-0"), None)
        );
        hello(&mut survey, 2).is_joining = true;
        assert_eq!(health_problem(&survey, Some(2)).as_deref(), Some("broker 2 does not serve"));
        survey.nodes.remove(&1);
        assert!(unavailability(&survey, 3).last().is_some_and(|why| why.contains("no majority")));
    }
}
