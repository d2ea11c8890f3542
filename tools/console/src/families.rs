//! The cluster-wide metrics, under three sets of names: Ringlog's, kafka_exporter's and Burrow's. Every node serves all
//! of them.

use crate::exposition::Exposition;
use crate::exposition::Kind::{Gauge, Untyped};
use crate::watch::{Group, Row, View};
use client::Partition;
use std::sync::Arc;

/// Each cluster's name and view; `None` if it has no recent view.
type Views<'a> = [(&'a str, Option<Arc<View>>)];
/// A metric name, its help text, and the function that gives its values.
type Family<Value> = (&'static str, &'static str, Value);
type OfGroup = fn(&Group) -> u64;
type OfTopic = fn(&[Row]) -> f64;
type OfEveryRow = fn(&Row) -> i64;
type OfRow = fn(&Row) -> Option<i64>;

fn groups<'a>(views: &'a Views<'a>) -> impl Iterator<Item = (&'a &'a str, &'a String, &'a Group)> {
    views.iter().flat_map(|(cluster, view)| {
        view.iter().flat_map(|it| &it.groups).map(move |(name, group)| (cluster, name, group))
    })
}

pub(crate) fn write_ringlog(views: &Views<'_>, out: &mut Exposition<'_>) {
    out.family(
        "ringlog_cluster_seen_timestamp_seconds",
        Gauge,
        "When all offsets of the cluster were last read; 0 if stale.",
    );
    for (cluster, view) in views {
        out.series(&[("cluster", cluster)], view.as_ref().map_or(0, |it| it.seen_ms / 1000));
    }
    let families: [Family<OfGroup>; 2] = [
        ("ringlog_group_status", "Consumer lag status: 1 OK, 2 WARN, 3 ERR.", |group| group.status as u64),
        ("ringlog_group_members", "Members of the group.", |group| group.members as u64),
    ];
    for (family, help, value) in families {
        out.family(family, Gauge, help);
        groups(views)
            .for_each(|(cluster, name, group)| _ = out.series(&[("cluster", cluster), ("group", name)], value(group)));
    }
    let families: [Family<OfTopic>; 2] = [
        ("ringlog_group_lag_records", "Consumer lag in records.", |rows| {
            rows.iter().map(|it| it.lag).sum::<u64>() as f64
        }),
        ("ringlog_group_lag_seconds", "Age of the oldest unread record, in seconds.", |rows| {
            rows.iter().map(|it| it.lag_ms).max().unwrap_or(0) as f64 / 1e3
        }),
    ];
    for (family, help, value) in families {
        out.family(family, Gauge, help);
        for (cluster, name, group) in groups(views) {
            for rows in group.by_topic() {
                out.series(&[("cluster", cluster), ("group", name), ("topic", &rows[0].topic)], value(rows));
            }
        }
    }
}

pub(crate) fn write_kafka_exporter(view: &View, out: &mut Exposition<'_>) {
    out.family("kafka_brokers", Gauge, "Active brokers.").series(&[], view.cluster.brokers.len());
    out.family("kafka_broker_info", Gauge, "One series per active broker.");
    view.cluster
        .brokers
        .iter()
        .for_each(|it| _ = out.series(&[("address", &it.address.to_string()), ("id", &it.id)], 1));
    out.family("kafka_topic_partitions", Gauge, "Partitions of the topic.");
    view.cluster.topics.iter().for_each(|it| _ = out.series(&[("topic", &it.name)], it.partitions.len()));
    type Value = fn(&Partition, Option<(i64, i64)>) -> Option<i64>;
    let families: [Family<Value>; 7] = [
        ("current_offset", "The high watermark.", |_, offsets| Some(offsets?.1)),
        ("oldest_offset", "Log start offset.", |_, offsets| Some(offsets?.0)),
        ("in_sync_replica", "In-sync replicas.", |it, _| Some(it.isr.len() as i64)),
        ("leader", "The leader's id, or -1.", |it, _| Some(it.leader.unwrap_or(-1).into())),
        ("leader_is_preferred", "1 if the preferred replica is the leader.", |it, _| {
            Some((it.leader.as_ref() == it.replicas.first()).into())
        }),
        ("replicas", "Replicas.", |it, _| Some(it.replicas.len() as i64)),
        ("under_replicated_partition", "1 if the partition is under-replicated.", |it, _| {
            Some((it.isr.len() < it.replicas.len()).into())
        }),
    ];
    for (family, help, value) in families {
        out.family(&format!("kafka_topic_partition_{family}"), Gauge, help);
        for (topic, partition, offsets) in view.partitions() {
            value(partition, offsets)
                .map(|value| out.series(&[("partition", &partition.index), ("topic", &topic)], value));
        }
    }
    let families: [Family<OfEveryRow>; 2] = [
        ("current_offset", "The committed offset.", Row::offset),
        ("lag", "Consumer lag in records.", |row| row.lag as i64),
    ];
    for (family, help, value) in families {
        out.family(&format!("kafka_consumergroup_{family}"), Gauge, help);
        for (name, row) in view.groups.iter().flat_map(|(name, group)| group.rows.iter().map(move |row| (name, row))) {
            out.series(&[("consumergroup", name), ("partition", &row.partition), ("topic", &row.topic)], value(row));
        }
        out.family(&format!("kafka_consumergroup_{family}_sum"), Untyped, "Sum over the topic's partitions.");
        for (name, rows) in view.groups.iter().flat_map(|(name, group)| group.by_topic().map(move |rows| (name, rows)))
        {
            out.series(
                &[("consumergroup", name), ("topic", &rows[0].topic)],
                rows.iter().map(value).fold(0, i64::saturating_add),
            );
        }
    }
    out.family("kafka_consumergroup_members", Gauge, "Members of the group.");
    view.groups.iter().for_each(|(name, group)| _ = out.series(&[("consumergroup", name)], group.members));
}

pub(crate) fn write_burrow(views: &Views<'_>, out: &mut Exposition<'_>) {
    let families: [(&str, _, &str, OfGroup); 2] = [
        ("burrow_kafka_consumer_lag_total", Untyped, "Total consumer lag of the group.", Group::lag),
        ("burrow_kafka_consumer_status", Gauge, "Consumer lag status: 1 OK, 2 WARN, 3 ERR.", |group| {
            group.status as u64
        }),
    ];
    for (family, kind, help, value) in families {
        out.family(family, kind, help);
        groups(views).for_each(|(cluster, name, group)| {
            _ = out.series(&[("cluster", cluster), ("consumer_group", name)], value(group))
        });
    }
    let families: [Family<OfRow>; 3] = [
        ("burrow_kafka_consumer_partition_lag", "Consumer lag of the partition.", |row| Some(row.lag as i64)),
        ("burrow_kafka_consumer_current_offset", "The committed offset, once the window is full.", |row| {
            row.is_complete().then(|| row.offset())
        }),
        (
            "burrow_kafka_topic_partition_status",
            "Partition status, once the window is full: 1 OK, 2 WARN, 4 STOP, 5 STALL, 6 REWIND.",
            |row| row.is_complete().then_some(row.verdict.status as i64),
        ),
    ];
    for (family, help, value) in families {
        out.family(family, Gauge, help);
        for (cluster, name, group) in groups(views) {
            for (row, value) in group.rows.iter().filter_map(|row| Some((row, value(row)?))) {
                out.series(
                    &[
                        ("cluster", cluster),
                        ("consumer_group", name),
                        ("partition", &row.partition),
                        ("topic", &row.topic),
                    ],
                    value,
                );
            }
        }
    }
    out.family("burrow_kafka_topic_partition_offset", Gauge, "The high watermark.");
    for (cluster, view) in views {
        for (topic, partition, offsets) in view.iter().flat_map(|view| view.partitions()) {
            offsets.map(|(_, end)| {
                out.series(&[("cluster", cluster), ("partition", &partition.index), ("topic", &topic)], end)
            });
        }
    }
}
