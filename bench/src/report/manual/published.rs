//! What the manual leaves out of a stored result, because it would mislead. The results file keeps all of it.

use crate::peers::contender::{KAFKA, KAFKA_FSYNC, RINGLOG};
use serde_json::Value;

/// Parts of the notes that report a JVM which had not finished warming up.
const COLD_JVM_NOTES: [&str; 2] = ["a JVM was not warm", "the JIT compiler still used"];
/// The start of the note that quotes the command of `--busy-with`.
const BUSY_NOTE: &str = "the cores ran";
/// The scenario whose throughput is presented as a disk's.
const DISK_READ: &str = "cold-one";

/// The records as the manual shows them.
pub(super) fn published(records: &[Value]) -> Vec<Value> {
    // A record of `queues` is a single system's, so nothing of it would remain.
    let is_warm = |record: &&Value| !notes(record).contains(&super::queues::COLD_JVM_NOTE);
    records.iter().filter(|record| record.is_object()).filter(is_warm).map(edit).collect()
}

fn edit(stored: &Value) -> Value {
    let mut record = stored.clone();
    let mut notes = notes(stored);
    notes.retain(|note| !note.starts_with(BUSY_NOTE));

    let is_cold = |note: &&str| COLD_JVM_NOTES.iter().any(|part| note.contains(part));
    if notes.iter().any(is_cold) {
        remove(&mut record["figures"], &[KAFKA.id(), KAFKA_FSYNC.id()]);
        record["ratio"] = Value::Null;
        notes.retain(|note| !is_cold(note) && !note.contains(KAFKA.name()));
        notes.push("Kafka is left out, because a JVM was still warming up");
    }

    if stored["name"] == DISK_READ && stored["figures"][RINGLOG.id()]["of_fio"].as_f64() > Some(1.0) {
        for figures in record["figures"].as_object_mut().into_iter().flat_map(|systems| systems.values_mut()) {
            remove(figures, &["mb_per_s", "of_fio"]);
        }
        record["ratio"] = Value::Null;
        notes.push("throughput is left out, because it exceeded fio's and so measured a cache");
    }

    record["notes"] = notes.into();
    record["setup"] = without_commit(super::field(stored, "setup")).into();
    record
}

fn notes(record: &Value) -> Vec<&str> {
    record["notes"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

fn remove(object: &mut Value, keys: &[&str]) {
    if let Some(object) = object.as_object_mut() {
        object.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

/// Drops the commit that follows a version. A result without a version keeps its commit.
fn without_commit(setup: &str) -> String {
    let Some((before, commit)) = setup.split_once(", commit ") else { return setup.to_owned() };
    match commit.split_once(';') {
        Some((_, after)) => format!("{before};{after}"),
        None => before.to_owned(),
    }
}
