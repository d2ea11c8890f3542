//! The routes that read. Those that write are in `changes`. `page/types.d.ts` declares the responses, and a test
//! compares the two.

use super::regions::RegionStatus;
use super::{Caller, access, storage, subjects, topics, traffic, traffic_history};
use crate::http::Request;
use crate::watch::Group;
use crate::{Console, Subject, lock, now_ms};
use client::admin::configs::resource::{Kind, Resource};
use client::admin::{configs, groups, health, json};
use client::exit::Exit;
use client::failure::Failure;
use client::lag::rules::Status;
use client::{Client, Isolation, OffsetSpec, Topics};
use protocol::btree::CollectBTree;
use security::acl::Operation;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The route's document, with `stale` set to the reason if it may be out of date.
pub(super) fn read(console: &Console, caller: &Caller, route: &str, request: &Request) -> Result<Value, Failure> {
    let mut document = dispatch(console, caller, route, request)?;

    let stale = match route {
        // These routes do not depend on this node's metadata, or they query the nodes directly.
        "log" | "cluster" | "subjects" | "subject-list" | "subject" | "schema" => None,
        "groups" | "group" | "consumers" if console.watches[0].failure().is_some() => {
            Some("Consumer lag cannot be evaluated at the moment.")
        }
        _ => console.node.staleness(),
    };
    if let Some(why) = stale {
        document["stale"] = why.into();
    }
    Ok(document)
}

fn dispatch(console: &Console, caller: &Caller, route: &str, request: &Request) -> Result<Value, Failure> {
    let (name, watch) = (request.parameter("name").unwrap_or_default(), &console.watches[0]);
    match route {
        "overview" => {
            overview(console, caller, request.parameter("seconds").and_then(|it| it.parse().ok()).unwrap_or(3600))
        }
        "cluster" => Ok(json::status(&health::status(&mut caller.connect()?)?)),
        "regions" => RegionStatus::read(caller).map(|status| status.to_json()),
        "configs" => {
            let resource = config_resource(&request.parameter("kind").unwrap_or_default(), &name)?;
            let client = &mut caller.connect()?;
            configs::require(client, &resource)?;
            Ok(json::configs(&resource, &resource.read(client, true)?))
        }
        "log" => caller.require_permission(Operation::DescribeConfigs).map(|()| json!({ "text": console.node.log() })),
        "topics" => {
            let (cluster, view) = (caller.connect()?.metadata(Topics::All)?, watch.view_now());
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
        "topic" => topic(caller, &name),
        "consumers" => consumers(console, caller, &name),
        "sizes" => storage::sizes(caller, &name),
        "retention" => topics::retention(caller),
        "traffic" => traffic::read(caller, &name),
        "traffic-history" => traffic_history::read(console, caller, &name),
        "subjects" | "subject-list" | "subject" | "schema" => subjects::read(console, caller, route, request),
        "disks" => storage::disks(caller),
        "reassignments" => storage::reassignments(caller),
        "acls" => access::list_acls(caller),
        "users" => access::list_users(caller),
        "groups" => {
            let client = &mut caller.connect()?;
            let mut groups = groups::any::list(client)?;
            client::sort::by(&mut groups, |a, b| a.id.cmp(&b.id));

            let (mut listed, topics, view) = (json::groups(&groups), visible_topics(client)?, watch.view());
            for (index, group) in groups.iter().enumerate() {
                let watched = view.as_ref().and_then(|view| view.groups.get(&group.id));
                listed["groups"][index]["verdict"] = watched.map(|it| verdict(it, &topics, false)).into();
            }
            Ok(listed)
        }
        "group" => {
            let client = &mut caller.connect()?;
            let group = groups::any::describe(client, &name).map_err(|error| groups::explain(client, &name, error))?;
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

/// The group's lag evaluation, or null if it reads a topic that the caller may not describe.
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
        "inactive": group.is_inactive(), "uncommitted": group.uncommitted,
        "lag_ms": group.rows.iter().map(|row| row.lag_ms).max(), "partitions": Value::from_iter(rows),
    })
}

/// The groups that have committed offsets for the topic, or are assigned some of it.
fn consumers(console: &Console, caller: &Caller, topic: &str) -> Result<Value, Failure> {
    let client = &mut caller.connect()?;
    client.metadata(Topics::Named(&[topic]))?.require(topic)?;
    let visible = groups::any::list(client)?.into_iter().map(|it| it.id).collect_set();
    let view = console.watches[0].view();
    let view = view.ok_or_else(|| Failure::new(Exit::Unreachable, "Consumer lag has not been evaluated yet."))?;

    let groups = view.groups.iter().filter(|(name, _)| visible.contains(*name)).filter_map(|(name, group)| {
        let rows = group.by_topic().find(|rows| *rows[0].topic == *topic).unwrap_or_default();
        let assigned = group.assigned.iter().find(|(own, _)| **own == *topic).map_or(0, |(_, count)| *count);
        (assigned > 0 || !rows.is_empty()).then(|| {
            json!({
                "group": name, "assigned": assigned, "inactive": group.is_inactive(), "status": rows.iter().map(|row| row.verdict.status).max().map(|it| it.to_string()),
                "lag": rows.iter().map(|row| row.lag).reduce(u64::saturating_add), "lag_ms": rows.iter().map(|row| row.lag_ms).max(),
            })
        })
    });
    Ok(json!({ "groups": Value::from_iter(groups) }))
}

/// The page's URL fragment for the subject of a problem.
fn link(subject: &Subject) -> String {
    match subject {
        Subject::Cluster => "#/cluster".to_owned(),
        Subject::Partitions => "#/unhealthy".to_owned(),
        Subject::Broker(id) => format!("#/broker?name={id}"),
        Subject::LaggingGroups => "#/groups?search=is:lagging".to_owned(),
        Subject::Regions => "#/regions".to_owned(),
        Subject::Settings(text) => format!("#/configs?search={text}"),
        Subject::Log => "#/log".to_owned(),
    }
}

fn overview(console: &Console, caller: &Caller, seconds: i64) -> Result<Value, Failure> {
    caller.require_permission(Operation::Describe)?;
    let (mut summary, mut subjects) = console
        .node
        .summary_with_subjects()
        .ok_or_else(|| Failure::new(Exit::Unreachable, "a shard is not responding"))?;
    let (watch, view) = (&console.watches[0], console.watches[0].view());
    let lagging_count = view
        .iter()
        .flat_map(|view| view.groups.values())
        .filter(|it| it.status != Status::Ok && !it.is_inactive())
        .count();
    let lagging = (lagging_count > 0)
        .then(|| (format!("lagging consumer groups: {lagging_count}; see Groups"), Subject::LaggingGroups));
    let failure = watch.failure().or_else(|| view.is_none().then(|| "their offsets are still being read".to_owned()));
    let unknown = failure.map(|why| (format!("groups cannot be evaluated: {why}"), Subject::Cluster));
    for (text, subject) in lagging.into_iter().chain(unknown) {
        summary.problems.push((false, text));
        subjects.push(subject);
    }

    let mut history = lock(&console.history);
    if history.needs_more_points() {
        history.add(now_ms(), &summary);
    }
    let shards = summary.shards.iter().enumerate().map(|(at, it)| {
        json!({ "busy": history.busy.get(at), "connections": it.connections, "requests": it.requests, "memory_bytes": it.memory_bytes })
    });
    let log_dirs = summary
        .folders
        .iter()
        .map(|it| json!({ "path": it.path, "online": it.is_online, "total": it.total_bytes, "free": it.free_bytes }));
    Ok(json!({
        "problems": Value::from_iter(summary.problems.iter().map(|(is_critical, text)| json!({ "harm": is_critical, "text": text }))),
        "problem_links": Value::from_iter(subjects.iter().map(link)),
        "registered_brokers": console.node.registered_brokers().unwrap_or(summary.brokers),
        "brokers": summary.brokers, "topics": summary.topics, "partitions": summary.partitions, "groups": view.map(|it| it.groups.len()),
        "shards": Value::from_iter(shards), "folders": Value::from_iter(log_dirs), "history": history.document(now_ms(), seconds),
    }))
}

fn topic(caller: &Caller, name: &str) -> Result<Value, Failure> {
    let mut client = caller.connect()?;
    let cluster = client.metadata(Topics::Named(&[name]))?;
    let partitions = &cluster.require(name)?.partitions;
    let wanted = Vec::from_iter(partitions.iter().map(|it| (name, it.index)));
    let mut offsets = |at| client.offsets(&cluster, &wanted, at, Isolation::default()).unwrap_or_default();
    let (starts, ends) = (offsets(OffsetSpec::Earliest), offsets(OffsetSpec::Latest));
    let rows = partitions.iter().map(|it| {
        let at = &(name.to_owned(), it.index);
        json!({ "partition": it.index, "leader": it.leader, "replicas": it.replicas, "isr": it.isr, "start": starts.get(at), "end": ends.get(at) })
    });
    Ok(json!({ "name": name, "partitions": Value::from_iter(rows) }))
}
