//! The JSON documents that both `ringlog … -o json` and the web console publish. Their fields are a stable interface.

use super::configs::resource::{Entry, Resource};
use super::groups::lag;
use super::groups::plan::PartitionKey;
use super::groups::read::{Group, Listed};
use super::groups::reset::Preview;
use super::health::{ClusterSnapshot, Finding, QuorumRole, Status};
use super::tiers::{PartitionTiers, Report};
use serde_json::{Value, json};

/// The health of a cluster.
pub fn health(snapshot: &ClusterSnapshot) -> Value {
    let nodes = snapshot.nodes.iter().map(|(id, node)| {
        let (leads, replicas) = snapshot.load(*id);
        json!({
            "id": id, "address": node.address.as_ref().map(ToString::to_string), "rack": node.rack, "roles": node.roles(),
            "state": snapshot.node_problem(node).map_or("up", |(word, _)| word), "quorum": node.seat.map(QuorumRole::name),
            "lag": node.lag, "fetched_ms_ago": node.fetched_ms_ago, "leads": leads, "replicas": replicas,
            "causes": Value::from_iter(snapshot.causes(node).iter().map(|cause| cause.label())),
        })
    });
    let findings = snapshot.findings().into_iter().map(|Finding { topic, partition, harm, why }| {
        json!({
            "topic": topic, "partition": partition.index, "state": harm.name(), "leader": partition.leader,
            "replicas": partition.replicas, "isr": partition.isr, "why": why,
        })
    });
    let quorum = snapshot.quorum.as_ref().map(|quorum| {
        json!({ "leader": quorum.leader.replica_id, "epoch": quorum.epoch, "high_watermark": quorum.high_watermark })
    });
    json!({
        "schema": "ringlog.cluster.status/v1", "cluster_id": snapshot.cluster_id, "quorum": quorum,
        "nodes": Value::from_iter(nodes), "problems": snapshot.problems(), "topic_count": snapshot.topics.len(),
        "partition_count": snapshot.partitions().count(), "unhealthy_partitions": Value::from_iter(findings),
    })
}

/// As [`health`], with each node's `version` and `commit`, which are null if it reports none. A node that uses tiered
/// storage also has `tiered_storage`, and a cluster with a backup has `backup`.
pub fn status(status: &Status) -> Value {
    let mut document = health(&status.picture);
    document["problems"] = json!(status.problems());
    for (index, id) in status.picture.nodes.keys().enumerate() {
        let (node, build) = (&mut document["nodes"][index], status.builds.get(id));
        node["version"] = json!(build.map(|build| &build.version));
        node["commit"] = json!(build.map(|build| &build.commit));
        if let Some(report) = status.tiers.get(id) {
            node["tiered_storage"] = node_tiers(report);
        }
    }
    if let Some(zones) = &status.zones {
        document["zones"] = zones.to_json();
    }
    if let Some(backup) = status.backup() {
        document["backup"] = json!({
            "restore_point_age_ms": backup.has_restore_point.then_some(backup.age_ms),
            "stale": backup.is_stale, "problem": backup.problem,
        });
    }
    document
}

fn node_tiers(report: &Report) -> Value {
    let outage = report.outage.as_ref().map(|it| json!({ "cause": it.cause, "duration_ms": it.duration_ms }));
    json!({
        "outage": outage, "remote_bytes": report.remote_bytes, "pending_upload_bytes": report.pending_upload_bytes,
        "set_aside_bytes": report.set_aside_bytes, "disk_full_in_ms": report.disk_full_in_ms,
        "damaged_objects": report.damaged_objects,
    })
}

/// The two tiers of a partition.
pub fn partition_tiers(tiers: &PartitionTiers) -> Value {
    json!({
        "local_bytes": tiers.local_bytes, "remote_bytes": tiers.remote_bytes, "set_aside_bytes": tiers.set_aside_bytes,
        "local_start": tiers.local_start, "tiered_end": tiers.tiered_end,
    })
}

/// The configs of one resource.
pub fn configs(resource: &Resource, entries: &[Entry]) -> Value {
    let configs = Value::from_iter(entries.iter().map(config));
    json!({ "schema": "ringlog.configs/v1", "type": resource.kind.singular(), "name": resource.name, "configs": configs })
}

/// One config with its synonyms.
pub fn config(entry: &Entry) -> Value {
    let synonyms = entry
        .synonyms
        .iter()
        .map(|(source, name, value)| json!({ "source": source.name(), "name": name, "value": value }));
    json!({
        "name": entry.name, "value": entry.value, "source": entry.source.name(), "sensitive": entry.is_sensitive,
        "read_only": entry.is_read_only, "synonyms": synonyms.collect::<Vec<_>>(),
    })
}

/// A list of groups.
pub fn groups(groups: &[Listed]) -> Value {
    let rows = groups.iter().map(|group| json!({ "group": group.id, "type": group.kind, "state": group.state }));
    json!({ "schema": "ringlog.groups/v1", "groups": Value::from_iter(rows) })
}

/// A group with its members, offsets and lag.
pub fn group(group: &Group, rows: &[lag::Row]) -> Value {
    let places = |places: &[PartitionKey]| -> Vec<Value> {
        places.iter().map(|(topic, partition)| json!({ "topic": topic, "partition": partition })).collect()
    };
    let members = group.members.iter().map(|member| {
        json!({
            "member": member.id, "instance": member.instance, "client": member.client, "host": member.host,
            "epoch": member.epoch, "assigned": places(&member.assigned), "target": places(&member.target),
        })
    });
    let offsets = rows.iter().map(|row| {
        let (topic, partition) = &row.place;
        json!({
            "topic": topic, "partition": partition, "offset": row.committed.as_ref().map(|committed| committed.offset),
            "end": row.end, "lag": row.lag(), "member": row.member.map(|at| group.members[at].id.clone()),
        })
    });
    json!({
        "group": group.id,
        "type": format!("{:?}", group.kind),
        "state": group.state,
        "assignor": group.assignor,
        "coordinator": group.coordinator.id,
        "members": members.collect::<Vec<_>>(),
        "offsets": offsets.collect::<Vec<_>>(),
    })
}

/// An offset reset.
pub fn reset(group: &str, preview: &Preview, executed: bool) -> Value {
    let rows = preview.offsets.iter().map(|(place, offset)| {
        json!({ "topic": place.0, "partition": place.1, "before": preview.before.get(place), "offset": offset })
    });
    json!({ "schema": "ringlog.groups.reset/v1", "group": group, "executed": executed, "offsets": Value::from_iter(rows) })
}
