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
