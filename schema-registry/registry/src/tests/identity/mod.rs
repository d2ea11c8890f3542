//! A schema is found in every form that a client prints it in, and is stored so that Confluent's registry finds it too.

mod avro;
mod printers;
mod protobuf;
mod records;

use super::simulation::Random;
use super::*;

impl Random {
    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// The id that a request responds with, or `None` for "schema not found".
#[track_caller]
fn id_of(node: &Registry, line: &str, body: &Value) -> Option<i64> {
    match send(node, line, body) {
        Ok(response) => response["id"].as_i64(),
        Err(error) if error["error_code"] == 40403 => None,
        Err(error) => panic!("{line}: {error}\n{}", body["schema"].as_str().unwrap()),
    }
}

fn proto(text: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": text })
}

/// Writes a version as another registry or release would, and lets Ringlog take over.
fn produce_version(cluster: &Cluster, text: &str) {
    let value: Value = serde_json::from_str(text).unwrap();
    let key = json!({ "keytype": "SCHEMA", "subject": value["subject"], "version": value["version"], "magic": 1 });
    cluster.world().produce(&key.to_string(), Some(text));
    cluster.world().access.is_marked = true;
}

/// Ends a batch as 0.4 does.
fn produce_old_mark(cluster: &Cluster, highest: &Value) {
    let value = json!({ "history": null, "floor": 0, "highest": highest });
    cluster.world().produce(r#"{"keytype":"NOOP","subject":"__ringlog_ids","magic":0}"#, Some(&value.to_string()));
}
