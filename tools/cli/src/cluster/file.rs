//! Reads the JSON files that list topics or partitions. An error includes its path, such as `partitions[2].replicas`.

use super::{TopicPartition, unique_keys};
use crate::failure::Failure;
use client::input;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;

/// Reads a JSON file and passes the document to `parse`.
pub(super) fn read<T>(path: &Path, parse: impl FnOnce(&Value) -> Result<T, String>) -> Result<T, Failure> {
    load(path).and_then(|document| parse(&document)).map_err(|why| Failure::failed(why).within(path))
}

/// The document in a file. The error does not name the file.
pub(crate) fn load(path: &Path) -> Result<Value, String> {
    document(&input::read(path).map_err(|error| error.to_string())?)
}

/// Parses the text of a file.
pub(crate) fn document(text: &str) -> Result<Value, String> {
    let unix = input::with_unix_line_endings(text);
    unique_keys::check(&unix).and_then(|()| serde_json::from_str(&unix)).map_err(|error| {
        let start: String = text.trim_start().chars().take_while(|c| !c.is_control()).take(40).collect();
        match start.chars().next() {
            None => "invalid JSON: the file is empty".to_owned(),
            Some('{') if text.contains(['“', '”']) => {
                format!("invalid JSON: {error}; replace the typographic quotes “ and ” with \"")
            }
            Some('{') => format!("invalid JSON: {error}"),
            Some(_) => format!("invalid JSON: the file starts with `{start}`; it must hold only one object, {{…}}"),
        }
    })
}

/// Parses the rows of the array `name`, sorted by key. A duplicate key is an error.
pub(super) fn rows<K: Ord + Display, V>(
    document: &Value,
    name: &str,
    parse: impl Fn(&Value) -> Result<(K, V), String>,
) -> Result<Vec<(K, V)>, String> {
    let (mut rows, mut seen) = (Vec::new(), BTreeSet::new());
    for (at, row) in array(document, name)?.iter().enumerate() {
        let (key, value) = parse(row).map_err(|why| format!("{name}[{at}].{why}"))?;
        if !seen.insert(key.to_string()) {
            return Err(format!("{name}[{at}]: {key} is named twice"));
        }
        rows.push((key, value));
    }
    client::sort::by(&mut rows, |a, b| a.0.cmp(&b.0));
    Ok(rows)
}

/// Returns the array `name`, after checking the document's version.
pub(crate) fn array<'v>(document: &'v Value, name: &str) -> Result<&'v Vec<Value>, String> {
    if let Some(version) = document.get("version").filter(|version| version.as_i64() != Some(1)) {
        return Err(format!("version {version}: only 1 is supported"));
    }
    field(document, name, "an array", Value::as_array)
}

pub(crate) fn field<'v, T>(
    row: &'v Value,
    name: &str,
    expected: &str,
    parse: impl FnOnce(&'v Value) -> Option<T>,
) -> Result<T, String> {
    let got = row.get(name).ok_or_else(|| format!("{name}: expected {expected}"))?;
    parse(got).ok_or_else(|| format!("{name}: expected {expected}, got {got}"))
}

pub(super) fn topic(row: &Value) -> Result<&str, String> {
    field(row, "topic", "a topic's name", Value::as_str)
}

pub(crate) fn partition(row: &Value) -> Result<TopicPartition, String> {
    Ok(TopicPartition::new(topic(row)?, field(row, "partition", "a partition's number", number)?))
}

/// Parses a partition index or a broker id.
pub(super) fn number(value: &Value) -> Option<i32> {
    value.as_u64()?.try_into().ok()
}
