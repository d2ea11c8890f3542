//! The routes that write. Each connects with the user's own credentials, so the brokers authorize it.

use super::api::config_resource;
use super::{Person, access};
use crate::http::Request;
use client::admin::configs::resource::Change;
use client::admin::groups::plan::Place;
use client::admin::groups::reset::{self, Scenario};
use client::admin::topics::IfMissing;
use client::admin::topics::change::NewTopic;
use client::admin::{configs, groups, json, topics};
use client::failure::Failure;
use client::time::now_ms;
use client::{ProduceTo, Produced, Topics, produce_request};
use protocol::batch::{BatchBuilder, Header};
use serde_json::{Value, json};
use std::time::Duration;

/// What a change is about, for the log. Values may be secrets or records, and are left out.
pub(super) fn subject(request: &Request) -> String {
    let body = request.document().unwrap_or_default();
    let named = [
        "name",
        "topic",
        "setting",
        "to",
        "mechanism",
        "principal",
        "host",
        "permission",
        "operation",
        "resource",
        "pattern",
    ]
    .into_iter()
    .filter(|key| !body[key].is_null());
    Vec::from_iter(named.map(|key| format!("{key}={}", body[key]))).join(" ")
}

pub(super) fn apply(person: &Person, route: &str, request: &Request) -> Result<Value, Failure> {
    let body = request.document().map_err(Failure::usage)?;
    let text = |key: &str| body[key].as_str().unwrap_or_default();
    let name = text("name");
    match route {
        "create-topic" => {
            let partitions = count(&body, "partitions", i32::MAX)?;
            let replication_factor = count(&body, "replication-factor", i16::MAX)?;
            let topic = NewTopic { name: name.to_owned(), partitions, replication_factor, ..NewTopic::default() };
            topics::change::create(&mut person.connect()?, &topic, false)
                .map_err(|error| topics::creation_failure(error, &topic))?;
            Ok(json!({ "said": format!("Created topic {name}.") }))
        }
        "delete-topic" => {
            let results = topics::delete_existing(&mut person.connect()?, &[name.to_owned()], IfMissing::Fail)?;
            results.into_iter().try_for_each(|(_, result)| result)?;
            Ok(json!({ "said": format!("Deleted topic {name}.") }))
        }
        "delete-group" => {
            let client = &mut person.connect()?;
            groups::change::delete(client, name).map_err(|error| inline_hints(groups::explain(client, name, error)))?;
            Ok(json!({ "said": format!("deleted {name}").trim_end() }))
        }
        "plan-reset" => {
            let scenario = Scenario::parse(text("to"))?;
            let topics = Vec::from_iter(Some(text("topic").to_owned()).filter(|it| !it.is_empty()));
            Ok(json::reset(name, &reset::preview(&mut person.connect()?, name, &topics, &scenario)?, false))
        }
        // Commits the offsets that were previewed: "latest" or a time may resolve to others by now.
        "reset" => {
            let offsets = parse_offsets(text("offsets"))
                .ok_or_else(|| Failure::usage("expected lines of topic, partition and offset"))?;
            let client = &mut person.connect()?;
            let kind = groups::any::kind(client, name)?;
            groups::any::set_offsets(client, kind, name, &offsets)?;
            Ok(json!({}))
        }
        "configure" => {
            let resource = config_resource(text("kind"), name)?;
            let change = match body["value"].as_str() {
                Some(value) => Change::parse(text("setting"), value),
                None => Change::Delete(text("setting").to_owned()),
            };
            configs::alter_known(&mut person.connect()?, &resource, &[change], false)?;
            Ok(json!({ "said": format!("1 setting of {} changed.", resource.shown()) }))
        }
        "create-acl" => access::create_acl(person, &body),
        "delete-acl" => access::delete_acl(person, &body),
        "set-user" => access::set_user(person, &body),
        "delete-user" => access::delete_user(person, &body),
        "produce" => produce(person, &body),
        _ => Err(Failure::not_found("there is no such route")),
    }
}

/// A form field from 1 to `max`, the maximum of its type; `None` if it is empty. Errors read like those of `ringlog topics create`.
fn count<N: TryFrom<i64> + std::fmt::Display>(body: &Value, key: &str, max: N) -> Result<Option<N>, Failure> {
    let Some(text) = body[key].as_str().filter(|it| !it.is_empty()) else { return Ok(None) };
    let invalid = |why: String| Failure::usage(format!("invalid value '{text}' for '--{key} <N>': {why}"));
    let number = text.parse::<i64>().map_err(|error| invalid(error.to_string()))?;
    match N::try_from(number) {
        Ok(count) if number >= 1 => Ok(Some(count)),
        _ => Err(invalid(format!("{number} is not in 1..={max}"))),
    }
}

/// The released format of `delete-group` has the hints inside the message.
fn inline_hints(failure: Failure) -> Failure {
    let hints = String::from_iter(failure.hints.iter().map(|hint| format!("\nhint: {hint}")));
    Failure::new(failure.exit, format!("error: {failure}{hints}"))
}

/// One or more lines of `TOPIC PARTITION OFFSET`.
fn parse_offsets(text: &str) -> Option<Vec<(Place, i64)>> {
    let row = |line: &str| {
        let [topic, partition, offset] = <[&str; 3]>::try_from(Vec::from_iter(line.splitn(3, ' '))).ok()?;
        Some(((topic.to_owned(), partition.parse().ok()?), offset.parse().ok()?))
    };
    text.lines().map(row).collect::<Option<Vec<_>>>().filter(|rows| !rows.is_empty())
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
        (Value::Null, Some(key)) => client::producer::for_key(key, count) as i32,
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
