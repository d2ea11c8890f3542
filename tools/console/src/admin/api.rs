//! The documents of the page, and its changes. Where `ringlog` has a command for something, that command is run.

use super::Person;
use crate::http::Request;
use crate::watch::Group;
use crate::{Console, lock, now_ms};
use clap::{CommandFactory, Parser};
use cli::client::{At, Isolation, ProduceTo, Produced, Topics, produce_request};
use cli::exit::Exit;
use cli::failure::Failure;
use cli::io::Io;
use cli::status::rules::Status;
use protocol::batch::{BatchBuilder, Header};
use protocol::btree::CollectBTree;
use security::acl::Operation;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Parser)]
#[expect(clippy::large_enum_variant, reason = "there is one for each request, for a moment")]
enum Line {
    #[command(flatten)]
    Client(cli::Command),
    Status(cli::cluster::status::StatusArgs),
}

/// Runs a command as `person`; its document, or what it has said. What a person has typed stands behind `=` or behind `--`.
fn run(person: &Person, words: &[&str]) -> Result<Value, Failure> {
    let line = Line::try_parse_from(["ringlog"].iter().chain(words));
    let line = line
        .map_err(|error| Failure::usage(error.to_string().lines().next().unwrap_or_default().replace("error: ", "")))?;
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let io = &mut Io { out: &mut out, err: &mut err, watched: false, cluster: Some(&person.settings) };
    let outcome = match line {
        Line::Client(command) => command.run(Line::command(), io),
        Line::Status(args) => cli::cluster::status::run(&args, io),
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match (serde_json::from_slice(&out), outcome) {
        // A status that is bad is a document all the same.
        (Ok(document), _) => Ok(document),
        (_, Err(failure)) if failure.message.is_empty() => Err(Failure { message: text(&err), ..failure }),
        (_, outcome) => outcome.map(|()| json!({ "said": text(&out) })),
    }
}

pub(super) fn read(console: &Console, person: &Person, route: &str, request: &Request) -> Result<Value, Failure> {
    let (name, watch) = (request.parameter("name").unwrap_or_default(), &console.watches[0]);
    match route {
        "overview" => {
            overview(console, person, request.parameter("seconds").and_then(|it| it.parse().ok()).unwrap_or(3600))
        }
        "cluster" => run(person, &["status", "-ojson"]),
        "configs" => run(
            person,
            &["configs", "describe", "--all", "-ojson", "--", &request.parameter("kind").unwrap_or_default(), &name],
        ),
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
            let (mut listed, topics, view) =
                (run(person, &["groups", "list", "-ojson"])?, visible_topics(person)?, watch.view());
            for row in listed["groups"].as_array_mut().into_iter().flatten() {
                let group = view.as_ref().and_then(|view| view.groups.get(row["group"].as_str()?));
                row["verdict"] = group.map(|group| verdict(group, &topics, false)).into();
            }
            Ok(listed)
        }
        "group" => {
            let mut group = run(person, &["groups", "describe", "-ojson", "--", &name])?["groups"][0].take();
            let (topics, view) = (visible_topics(person)?, watch.view());
            group["verdict"] =
                view.as_ref().and_then(|view| view.groups.get(&name)).map(|it| verdict(it, &topics, true)).into();
            group["lags"] = json!(if group["verdict"].is_null() { Vec::new() } else { watch.lags_of(&name) });
            Ok(group)
        }
        _ => Err(Failure::not_found("there is no such route")),
    }
}

fn visible_topics(person: &Person) -> Result<BTreeSet<String>, Failure> {
    Ok(person.connect()?.metadata(Topics::All)?.topics.into_iter().map(|it| it.name).collect_set())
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

/// What a change is about, for the log. Values may be secrets or records, and are left out.
pub(super) fn subject(request: &Request) -> String {
    let body = request.document().unwrap_or_default();
    let named = ["name", "topic", "setting", "to"].into_iter().filter(|key| !body[key].is_null());
    Vec::from_iter(named.map(|key| format!("{key}={}", body[key]))).join(" ")
}

pub(super) fn change(person: &Person, route: &str, request: &Request) -> Result<Value, Failure> {
    let body = request.document().map_err(Failure::usage)?;
    let text = |key: &str| body[key].as_str().unwrap_or_default();
    let option = |key: &str| Some(text(key)).filter(|it| !it.is_empty()).map(|value| format!("--{key}={value}"));
    let with = |command: &[&str], options: &[&str]| {
        let options = Vec::from_iter(options.iter().filter_map(|key| option(key)));
        run(person, &[command, &Vec::from_iter(options.iter().map(String::as_str)), &["--", text("name")]].concat())
    };
    match route {
        "create-topic" => with(&["topics", "create"], &["partitions", "replication-factor"]),
        "delete-topic" => with(&["topics", "delete"], &[]),
        "delete-group" => with(&["groups", "delete"], &[]),
        "plan-reset" => with(&["groups", "reset", "-ojson"], &["to", "topic"]),
        // To the very offsets that were shown: an end or a time may mean others by now.
        "reset" => {
            let row = |line: &str| {
                let [topic, partition, offset] = <[&str; 3]>::try_from(Vec::from_iter(line.splitn(3, ' '))).ok()?;
                Some(((topic.to_owned(), partition.parse().ok()?), offset.parse().ok()?))
            };
            let offsets: Option<Vec<_>> = text("offsets").lines().map(row).collect();
            let offsets = offsets
                .filter(|it| !it.is_empty())
                .ok_or_else(|| Failure::usage("expected lines of topic, partition and offset"))?;
            cli::groups::commit(&mut person.connect()?, text("name"), &offsets)?;
            Ok(json!({}))
        }
        "configure" => match body["value"].as_str() {
            Some(value) => run(
                person,
                &["configs", "set", "--", text("kind"), text("name"), &format!("{}={value}", text("setting"))],
            ),
            None => run(person, &["configs", "unset", "--", text("kind"), text("name"), text("setting")]),
        },
        "produce" => produce(person, &body),
        _ => Err(Failure::not_found("there is no such route")),
    }
}

/// One record, sent once: without an answer nobody can say whether it is there.
fn produce(person: &Person, body: &Value) -> Result<Value, Failure> {
    fn bytes(value: &Value) -> Option<&[u8]> {
        value.as_str().map(str::as_bytes)
    }
    let (topic, key, mut client) = (body["topic"].as_str().unwrap_or_default(), bytes(&body["key"]), person.connect()?);
    let cluster = client.metadata(Topics::Named(&[topic]))?;
    let count = cluster.require(topic)?.partitions.len().max(1) as u32;
    let partition = match (&body["partition"], key) {
        (Value::Null, Some(key)) => cli::console::for_key(key, count) as i32,
        (Value::Null, None) => (u32::from_le_bytes(security::random()) % count) as i32,
        (chosen, _) => chosen
            .as_i64()
            .and_then(|it| it.try_into().ok())
            .ok_or_else(|| Failure::usage("a partition must be a number"))?,
    };
    let headers = body["headers"].as_array().into_iter().flatten();
    let headers =
        Vec::from_iter(headers.map(|pair| Header { key: bytes(&pair[0]).unwrap_or_default(), value: bytes(&pair[1]) }));
    let mut batch = BatchBuilder::new();
    batch.append(now_ms(), key, bytes(&body["value"]), &headers);
    let batch = batch.build();
    let request = produce_request(-1, Duration::from_secs(5), &[ProduceTo { topic, partition, batch: &batch }]);
    let answer = client.broker(cluster.leader(topic, partition)?, &request);
    let answer = answer.map_err(|error| {
        Failure::from(error).hint("the record may have been written: check before you send it again")
    })?;
    let row =
        Produced::all(&answer.read()).pop().ok_or_else(|| Failure::failed("the broker's response omits the record"))?;
    Ok(json!({ "partition": partition, "offset": row.result? }))
}
