//! A topic's life cycle: creation with settings, more partitions, purging, and the retention of all topics.

use super::Caller;
use client::admin::configs::resource::Kind;
use client::admin::records::{self, Until};
use client::admin::topics::change::{self, MorePartitions, NewTopic};
use client::failure::Failure;
use client::{Topics, units};
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs::DescribeConfigsResource;
use serde_json::{Value, json};

/// The most topics in one DescribeConfigs request, so that it occupies a shard only briefly.
const TOPICS_PER_REQUEST: usize = 200;
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

pub(super) fn create(caller: &Caller, name: &str, body: &Value) -> Result<Value, Failure> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: count(body, "partitions", i32::MAX)?,
        replication_factor: count(body, "replication-factor", i16::MAX)?,
        configs: parse_settings(body["settings"].as_str().unwrap_or_default())?,
        ..NewTopic::default()
    };
    change::create(&mut caller.connect()?, &topic, false)
        .map_err(|error| client::admin::topics::creation_failure(error, &topic))?;
    Ok(json!({ "said": format!("Created topic {name}.") }))
}

/// `partitions` is the new total.
pub(super) fn add_partitions(caller: &Caller, name: &str, body: &Value) -> Result<Value, Failure> {
    let count = count(body, "partitions", i32::MAX)?.ok_or_else(|| Failure::usage("partitions is required"))?;
    let more = MorePartitions { topic: name.to_owned(), count, assignment: Vec::new() };
    change::grow(&mut caller.connect()?, &[more])?.into_iter().try_for_each(|(_, result)| result)?;
    Ok(json!({ "said": format!("Topic {name} has {count} partitions.") }))
}

/// Deletes all records. A partition that fails does not stop the others.
pub(super) fn purge(caller: &Caller, name: &str) -> Result<Value, Failure> {
    let client = &mut caller.connect()?;
    let cluster = client.metadata(Topics::Named(&[name]))?;
    let partitions = cluster.require(name)?.partitions.iter();
    let plan = Vec::from_iter(partitions.map(|it| Until { topic: name.to_owned(), partition: it.index, offset: -1 }));

    let results = records::purge(client, &plan)?;
    let purged = results.iter().filter(|it| it.result.is_ok()).count();
    match results.into_iter().find_map(|it| it.result.err()) {
        Some(error) => Err(Failure::from(error).hint(format!("{purged} of {} partitions were purged", plan.len()))),
        None => Ok(json!({ "said": format!("Purged topic {name}.") })),
    }
}

/// The cleanup policy and retention of each topic whose settings the user may describe.
pub(super) fn retention(caller: &Caller) -> Result<Value, Failure> {
    let client = &mut caller.connect()?;
    let cluster = client.metadata(Topics::All)?;
    let mut rows = Vec::new();
    for topics in cluster.topics.chunks(TOPICS_PER_REQUEST) {
        let resources = topics.iter().map(|topic| DescribeConfigsResource {
            resource_type: Kind::Topics.code(),
            resource_name: topic.name.as_str().into(),
            configuration_keys: Some(Vec::from(RETENTION_KEYS.map(Into::into))),
        });
        let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let response = client.any(&request)?;

        for result in response.read().results.iter().filter(|it| it.error_code == 0) {
            let [policy, ms, bytes] = RETENTION_KEYS
                .map(|key| result.configs.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref()));
            let [ms, bytes] = [ms, bytes].map(|text| text.and_then(|it| it.parse::<i64>().ok()));
            rows.push(json!({ "name": &*result.resource_name, "policy": policy, "ms": ms, "bytes": bytes }));
        }
    }
    Ok(json!({ "topics": rows }))
}

/// Lines of `NAME=VALUE`. A value can have a unit, such as `7d`.
fn parse_settings(text: &str) -> Result<Vec<(String, String)>, Failure> {
    let parse = |line: &str| match line.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), units::plain(name.trim(), value.trim()))),
        None => Err(Failure::usage(format!("settings: expected NAME=VALUE, got `{line}`"))),
    };
    text.lines().filter(|line| !line.trim().is_empty()).map(parse).collect()
}

/// A form field from 1 to `max`, the maximum of its type; `None` if it is empty. Errors read like those of
/// `ringlog topics create`.
fn count<N: TryFrom<i64> + std::fmt::Display>(body: &Value, key: &str, max: N) -> Result<Option<N>, Failure> {
    let Some(text) = body[key].as_str().filter(|it| !it.is_empty()) else { return Ok(None) };
    let invalid = |why: String| Failure::usage(format!("invalid value '{text}' for '--{key} <N>': {why}"));
    let number = text.parse::<i64>().map_err(|error| invalid(error.to_string()))?;
    match N::try_from(number) {
        Ok(count) if number >= 1 => Ok(Some(count)),
        _ => Err(invalid(format!("{number} is not in 1..={max}"))),
    }
}
