//! The routes that write. Each connects with the user's own credentials, so the brokers authorize it.

use super::api::config_resource;
use super::{Caller, access, produce, subject_changes};
use crate::Console;
use crate::http::Request;
use client::admin::configs::resource::Change;
use client::admin::groups::plan::PartitionKey;
use client::admin::groups::reset::{self, Scenario};
use client::admin::topics::IfMissing;
use client::admin::{configs, groups, json, topics};
use client::failure::Failure;
use serde_json::{Value, json};

/// Describes a change for the audit log. Values are omitted, because they may be secrets or records.
pub(super) fn subject(request: &Request) -> String {
    let body = request.document().unwrap_or_default();
    let named = [
        "name",
        "topic",
        "records",
        "setting",
        "to",
        "mechanism",
        "principal",
        "host",
        "permission",
        "operation",
        "resource",
        "pattern",
        "version",
        "permanent",
    ]
    .into_iter()
    .filter(|key| !body[key].is_null());
    Vec::from_iter(named.map(|key| format!("{key}={}", body[key]))).join(" ")
}

pub(super) fn apply(console: &Console, caller: &Caller, route: &str, request: &Request) -> Result<Value, Failure> {
    let body = request.document().map_err(Failure::usage)?;
    let text = |key: &str| body[key].as_str().unwrap_or_default();
    let name = text("name");
    match route {
        "create-topic" => super::topics::create(caller, name, &body),
        "add-partitions" => super::topics::add_partitions(caller, name, &body),
        "purge-topic" => super::topics::purge(caller, name),
        "delete-topic" => {
            let results = topics::delete_existing(&mut caller.connect()?, &[name.to_owned()], IfMissing::Fail)?;
            results.into_iter().try_for_each(|(_, result)| result)?;
            Ok(json!({ "said": format!("Deleted topic {name}.") }))
        }
        "delete-group" => {
            let client = &mut caller.connect()?;
            groups::change::delete(client, name).map_err(|error| inline_hints(groups::explain(client, name, error)))?;
            Ok(json!({ "said": format!("deleted {name}").trim_end() }))
        }
        "plan-reset" => {
            let scenario = Scenario::parse(text("to"))?;
            let topics = Vec::from_iter(Some(text("topic").to_owned()).filter(|it| !it.is_empty()));
            Ok(json::reset(name, &reset::preview(&mut caller.connect()?, name, &topics, &scenario)?, false))
        }
        // Commits the offsets that were previewed: "latest" or a time may resolve to others by now.
        "reset" => {
            let offsets = parse_offsets(text("offsets"))
                .ok_or_else(|| Failure::usage("expected lines of topic, partition and offset"))?;
            let client = &mut caller.connect()?;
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
            configs::alter_known(&mut caller.connect()?, &resource, &[change], false)?;
            Ok(json!({ "said": format!("1 setting of {} changed.", resource.shown()) }))
        }
        "create-acl" => access::create_acl(caller, &body),
        "delete-acl" => access::delete_acl(caller, &body),
        "set-user" => access::set_user(caller, &body),
        "delete-user" => access::delete_user(caller, &body),
        "produce" => produce::produce(caller, caller.registry(console, request).as_ref(), &body),
        "produce-again" => produce::produce_again(caller, &body),
        "redrive" => produce::redrive(caller, &body),
        _ if subject_changes::ROUTES.contains(&route) => subject_changes::apply(console, caller, route, request, &body),
        _ => Err(Failure::not_found("there is no such route")),
    }
}

/// The released format of `delete-group` has the hints inside the message.
fn inline_hints(failure: Failure) -> Failure {
    let hints = String::from_iter(failure.hints.iter().map(|hint| format!("\nhint: {hint}")));
    Failure::new(failure.exit, format!("error: {failure}{hints}"))
}

/// One or more lines of `TOPIC PARTITION OFFSET`.
fn parse_offsets(text: &str) -> Option<Vec<(PartitionKey, i64)>> {
    let row = |line: &str| {
        let [topic, partition, offset] = <[&str; 3]>::try_from(Vec::from_iter(line.splitn(3, ' '))).ok()?;
        Some(((topic.to_owned(), partition.parse().ok()?), offset.parse().ok()?))
    };
    text.lines().map(row).collect::<Option<Vec<_>>>().filter(|rows| !rows.is_empty())
}
