//! The routes that read. Those that write are in `changes`.

use super::Person;
use super::regions::RegionStatus;
use crate::http::Request;
use crate::watch::Group;
use crate::{Console, lock, now_ms};
use client::admin::configs::resource::{Kind, Resource};
use client::admin::{configs, groups, health, json};
use client::exit::Exit;
use client::failure::Failure;
use client::lag::rules::Status;
use client::{At, Client, Isolation, Topics};
use protocol::btree::CollectBTree;
use security::acl::Operation;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) fn read(console: &Console, person: &Person, route: &str, request: &Request) -> Result<Value, Failure> {
    let (name, watch) = (request.parameter("name").unwrap_or_default(), &console.watches[0]);
    match route {
        "overview" => {
            overview(console, person, request.parameter("seconds").and_then(|it| it.parse().ok()).unwrap_or(3600))
        }
        "cluster" => Ok(json::health(&health::describe(&mut person.connect()?)?)),
        "regions" => RegionStatus::read(person).map(|status| status.to_json()),
        "configs" => {
            let resource = config_resource(&request.parameter("kind").unwrap_or_default(), &name)?;
            let client = &mut person.connect()?;
            configs::require(client, &resource)?;
            Ok(json::configs(&resource, &resource.read(client, true)?))
        }
        "log" => person.needs(Operation::DescribeConfigs).map(|()| json!({ "text": console.node.log() })),
        "topics" => {
            let (cluster, view) = (person.connect()?.metadata(Topics::All)?, watch.view_now());
            let topics = cluster.topics.iter().map(|topic| {
                let offsets = view.as_ref().and_then(|view| view.offsets_of(&topic.name));
                let records = offsets.map(|all| all.iter().flatten().map(|(start, end)| end - start).sum::<i64>());
                let partitions = topic.partitions.iter().map(|it| json!([it.leader, it.replicas, it.isr]));
                json!({ "name": topic.name, "internal": topic.is_internal, "records": records, "partitions": Value::from_iter(partitions) })
            });
            Ok(
                json!({ "brokers": Value::from_iter(cluster.brokers.iter().map(|it| it.id)), "topics": Value::from_iter(topics) }),
            )
        }
        "topic" => topic(person, &name),
        "groups" => {
            let client = &mut person.connect()?;
            let mut groups = groups::read::list(client, &[], &[])?;
            groups.sort_by(|a, b| a.id.cmp(&b.id));

            let (mut listed, topics, view) = (json::groups(&groups), visible_topics(client)?, watch.view());
            for (index, group) in groups.iter().enumerate() {
                let watched = view.as_ref().and_then(|view| view.groups.get(&group.id));
                listed["groups"][index]["verdict"] = watched.map(|it| verdict(it, &topics, false)).into();
            }
            Ok(listed)
        }
        "group" => {
            let client = &mut person.connect()?;
            let group = groups::read::describe(client, &name).map_err(|error| groups::explain(client, &name, error))?;
            let mut group = json::group(&group, &groups::lag::of_group(client, &group)?);

            let (topics, view) = (visible_topics(client)?, watch.view());
            group["verdict"] =
                view.as_ref().and_then(|view| view.groups.get(&name)).map(|it| verdict(it, &topics, true)).into();
            group["lags"] = json!(if group["verdict"].is_null() { Vec::new() } else { watch.lags_of(&name) });
            Ok(group)
        }
        _ => Err(Failure::not_found("there is no such route")),
    }
}

pub(super) fn config_resource(kind: &str, name: &str) -> Result<Resource, Failure> {
    let kind = match kind {
        "topic" | "topics" => Kind::Topics,
        "broker" | "brokers" => Kind::Brokers,
        "broker-logger" | "broker-loggers" => Kind::BrokerLoggers,
        "client-metrics" => Kind::ClientMetrics,
        "group" | "groups" => Kind::Groups,
        "" => return Err(Failure::usage("a value is required for '<KIND>' but none was supplied")),
        _ => return Err(Failure::usage(format!("invalid value '{kind}' for '<KIND>'"))),
    };
    Resource::parse(kind, name)
}

fn visible_topics(client: &mut Client) -> Result<BTreeSet<String>, Failure> {
    Ok(client.metadata(Topics::All)?.topics.into_iter().map(|it| it.name).collect_set())
}

/// Nothing if the group reads a topic that is not among those that the person may know of.
fn verdict(group: &Group, topics: &BTreeSet<String>, with_rows: bool) -> Value {
    if !group.rows.iter().all(|row| topics.contains(&*row.topic)) {
        return Value::Null;
    }
    let rows = group.rows.iter().filter(|_| with_rows).map(|row| {
        let (status, reason) = (row.verdict.status.to_string(), row.verdict.reason.to_string());
        json!({ "topic": &*row.topic, "partition": row.partition, "offset": row.offset(), "status": status, "reason": reason })
    });
    json!({
        "status": group.status.to_string(), "reason": group.reason(), "lag": group.lag(), "members": group.members,
        "lag_ms": group.rows.iter().map(|row| row.lag_ms).max(), "partitions": Value::from_iter(rows),
    })
}

fn overview(console: &Console, person: &Person, seconds: i64) -> Result<Value, Failure> {
    person.needs(Operation::Describe)?;
    let mut summary =
        console.node.summary().ok_or_else(|| Failure::new(Exit::Unreachable, "a shard is not responding"))?;
    let (watch, view) = (&console.watches[0], console.watches[0].view_now());
    let behind = view.iter().flat_map(|view| view.groups.values()).filter(|it| it.status != Status::Ok).count();
    summary.problems.extend((behind > 0).then(|| (false, format!("lagging consumer groups: {behind}; see Groups"))));
    summary.problems.extend(watch.failure().map(|why| (false, format!("groups cannot be evaluated: {why}"))));
    let mut history = lock(&console.history);
    if history.is_young() {
        history.add(now_ms(), &summary);
    }
    let shards = summary.shards.iter().enumerate().map(|(at, it)| {
        json!({ "busy": history.busy.get(at), "connections": it.connections, "requests": it.requests, "memory_bytes": it.memory_bytes })
    });
    let folders = summary
        .folders
        .iter()
        .map(|it| json!({ "path": it.path, "online": it.is_online, "total": it.total_bytes, "free": it.free_bytes }));
    Ok(json!({
        "problems": Value::from_iter(summary.problems.iter().map(|(is_harm, text)| json!({ "harm": is_harm, "text": text }))),
        "brokers": summary.brokers, "topics": summary.topics, "partitions": summary.partitions, "groups": view.map(|it| it.groups.len()),
        "shards": Value::from_iter(shards), "folders": Value::from_iter(folders), "history": history.document(now_ms(), seconds),
    }))
}

fn topic(person: &Person, name: &str) -> Result<Value, Failure> {
    let mut client = person.connect()?;
    let cluster = client.metadata(Topics::Named(&[name]))?;
    let partitions = &cluster.require(name)?.partitions;
    let mut offsets = |at| {
        let found = client.list_offsets(
            &cluster,
            &Vec::from_iter(partitions.iter().map(|it| (name, it.index, at))),
            Isolation::default(),
        );
        Vec::from_iter(found.into_iter().flatten().map(|row| row.result.ok().map(|(offset, _)| offset)))
    };
    let (starts, ends) = (offsets(At::Earliest), offsets(At::Latest));
    let rows = partitions.iter().enumerate().map(|(at, it)| {
        json!({ "partition": it.index, "leader": it.leader, "replicas": it.replicas, "isr": it.isr, "start": starts.get(at), "end": ends.get(at) })
    });
    Ok(json!({ "name": name, "partitions": Value::from_iter(rows) }))
}
