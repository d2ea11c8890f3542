//! The output of `kafka-topics --describe`: one line per topic, and one per partition.

use super::TopicsArgs;
use crate::client::{Cluster, Partition};
use crate::io::Io;
use crate::java;
use client::admin::configs::resource::Source;
use client::admin::topics::read::Described;
use client::text::escaped;

pub(super) fn print_topic(
    args: &TopicsArgs,
    topic: &Described,
    cluster: &Cluster,
    io: &mut Io<'_>,
) -> std::io::Result<()> {
    let troubles = args.troubles();
    let has_overrides = topic.overrides().next().is_some();
    if troubles.is_empty() && (!args.topics_with_overrides || has_overrides) {
        writeln!(io.out, "{}", head(topic))?;
    }
    if args.topics_with_overrides {
        return Ok(());
    }
    for partition in &topic.topic.partitions {
        if troubles.is_empty() || troubles.iter().any(|trouble| trouble.is_that_of(topic, partition, cluster)) {
            writeln!(io.out, "{}", line(topic, partition))?;
        }
    }
    Ok(())
}

/// A topic's first line.
fn head(topic: &Described) -> String {
    let mut settings: Vec<_> = topic.configs.iter().collect();
    java::hash_order(&mut settings, 16, |setting| java::string_hash(&setting.name));
    let changed = settings.iter().filter(|setting| setting.source != Source::DEFAULT);
    let changed: Vec<String> =
        changed.map(|setting| format!("{}={}", setting.name, setting.value.as_deref().unwrap_or("null"))).collect();
    let id = if topic.topic.id.is_zero() { String::new() } else { format!("\tTopicId: {}", topic.topic.id) };
    let replicas = topic.topic.partitions.first().map_or(0, |partition| topic.replica_count(partition));
    format!(
        "Topic: {}{id}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
        topic.topic.name,
        topic.topic.partitions.len(),
        escaped(changed.join(","))
    )
}

/// A partition's line.
fn line(topic: &Described, partition: &Partition) -> String {
    let ids = |ids: &[i32]| client::text::joined(ids, ",");
    let leader = partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
    let elr = topic.elr.get(&partition.index);
    let moving = topic.moving.get(&partition.index).map_or_else(String::new, |moving| {
        format!("\tAdding Replicas: {}\tRemoving Replicas: {}", ids(&moving.adding), ids(&moving.removing))
    });
    format!(
        "\tTopic: {}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{moving}\tElr: {}\tLastKnownElr: {}",
        topic.topic.name,
        partition.index,
        ids(&partition.replicas),
        ids(&partition.isr),
        elr.map_or_else(|| "N/A".to_owned(), |elr| ids(&elr.eligible)),
        elr.map_or_else(|| "N/A".to_owned(), |elr| ids(&elr.last_known)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Topic;
    use client::admin::configs::resource::Entry;
    use client::admin::topics::read::{Elr, OngoingReassignment};
    use std::collections::BTreeMap;

    fn setting(name: &str, value: &str, source: Source) -> Entry {
        Entry { name: name.to_owned(), value: Some(value.to_owned()), source, ..Entry::default() }
    }

    fn topic() -> Described {
        let partition =
            |index, leader| Partition { index, leader, replicas: vec![1, 2], isr: vec![1], ..Default::default() };
        Described {
            topic: Topic {
                name: "t1".into(),
                id: "aXT7qwddSlKLrBKfS6NqUw".parse().unwrap(),
                is_internal: false,
                partitions: vec![partition(0, Some(1)), partition(1, None)],
            },
            elr: BTreeMap::from([(0, Elr { eligible: vec![2], last_known: vec![] })]),
            configs: vec![
                setting("retention.ms", "5000", Source::TOPIC),
                setting("segment.ms", "1", Source::DEFAULT),
                setting("cleanup.policy", "compact", Source::TOPIC),
            ],
            moving: BTreeMap::from([(
                1,
                OngoingReassignment { replicas: vec![1, 2], adding: vec![2], removing: vec![] },
            )]),
        }
    }

    #[test]
    fn the_line_of_a_topic() {
        let mut topic = topic();
        let expect = "Topic: t1\tTopicId: aXT7qwddSlKLrBKfS6NqUw\tPartitionCount: 2\tReplicationFactor: 2\t\
                      Configs: cleanup.policy=compact,retention.ms=5000";
        assert_eq!(head(&topic), expect);
        topic.topic.id = protocol::Uuid::default();
        assert!(head(&topic).starts_with("Topic: t1\tPartitionCount: 2"), "a broker without topic ids");
    }

    #[test]
    fn the_lines_of_partitions() {
        let topic = topic();
        let [first, second] = &topic.topic.partitions[..] else { panic!("two partitions") };
        assert_eq!(
            line(&topic, first),
            "\tTopic: t1\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1\tElr: 2\tLastKnownElr: "
        );
        assert_eq!(
            line(&topic, second),
            "\tTopic: t1\tPartition: 1\tLeader: none\tReplicas: 1,2\tIsr: 1\tAdding Replicas: 2\tRemoving Replicas: \tElr: N/A\t\
             LastKnownElr: N/A"
        );
    }
}
