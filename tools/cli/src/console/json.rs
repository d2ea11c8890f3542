//! A record as one line of JSON, as `ringlog consume --output json` prints it and `ringlog produce --input json` reads
//! it.
//!
//! ```text
//! {"topic":"t","partition":0,"offset":7,"timestamp":1795658834902,"timestamp_type":"CreateTime",
//!  "key":"k","value":null,"headers":[{"key":"h","value":"v"}]}
//! ```
//! Bytes that are not UTF-8 go into a separate field, in base64: `"value_base64":"/w=="`.

use super::input::{Line, Parsed, not_utf_8};
use super::internal::base64;
use crate::failure::Failure;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::{Engine, alphabet};
use client::record::ConsumerRecord;
use client::record::ProducerRecord;
use client::text::{escaped_json, joined, plural};
use protocol::batch::BatchView;
use serde_json::{Map, Value, json};
use std::borrow::Cow;
use std::ops::Range;

/// Formats a record, without a newline.
pub(super) fn line(record: &ConsumerRecord<'_>) -> String {
    let mut object = json!({
        "topic": record.topic, "partition": record.partition, "offset": record.offset,
        "timestamp": record.timestamp_ms, "timestamp_type": record.timestamp_type(),
    });
    put(&mut object, "key", record.key.as_deref());
    put(&mut object, "value", record.value.as_deref());
    let header = |(key, value): &(Cow<'_, str>, Option<Cow<'_, [u8]>>)| {
        let mut header = json!({ "key": key });
        put(&mut header, "value", value.as_deref());
        header
    };
    object["headers"] = record.headers.iter().map(header).collect();
    escaped_json(&object.to_string())
}

fn put(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => object[name] = Value::Null,
        Some((_, Ok(text))) => object[name] = json!(text),
        Some((bytes, Err(_))) => object[format!("{name}_base64")] = json!(base64(bytes)),
    }
}

/// The fields that a line may have: those that [`line`] prints.
const FIELDS: [&str; 10] = [
    "topic",
    "partition",
    "offset",
    "timestamp",
    "timestamp_type",
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
];

/// What `ringlog region` adds when it prints the records that a failover set aside.
const TRANSACTION_FIELDS: [&str; 2] = ["producer_id", "outcome"];

/// Unix times in seconds, from 2001 to 2286.
const SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;

const WHOLE_LINES: &str =
    "to write whole lines as they are, leave out --input json, or name the field that is their key: --key-column NAME";

const LIST_TO_LINES: &str = "`jq -c '.[]' FILE` converts a list to lines";

/// What to do if a line is the start of a pretty-printed object.
pub(super) fn multi_line_hint(line: &[u8]) -> Option<&'static str> {
    (line.trim_ascii() == b"{").then_some("each document must be on one line; `jq -c . FILE` converts a file")
}

fn unparsable(line: &[u8], number: u64, what: &str, error: &serde_json::Error) -> Failure {
    if std::str::from_utf8(line).is_err() {
        return not_utf_8(&format!("line {number}"));
    }
    // The parser sees one line at a time, so its own line number is always 1.
    let why = error.to_string().replace(" at line 1 column ", " at column ");
    multi_line_hint(line).into_iter().fold(Failure::failed(format!("line {number}: {what}: {why}")), Failure::hint)
}

/// Parses a line into a record. `topic`, `partition` and `offset` are ignored.
///
/// Only an explicit null value makes a tombstone. A line without a value is an error: it is an application's event or
/// has a mistyped field, and a tombstone in its place would delete the key's data.
pub(super) fn parse(line: &[u8], number: u64) -> Parsed<'static> {
    let invalid = |what: String| Failure::failed(format!("line {number}: {what}"));
    if number == 1 && line.trim_ascii_start().starts_with(b"[") {
        let what = "a list, where each line is to be a record such as {\"value\":\"…\"}";
        return Err(invalid(what.to_owned()).hint(LIST_TO_LINES));
    }
    let value: Value =
        serde_json::from_slice(line).map_err(|error| unparsable(line, number, "invalid JSON", &error))?;
    let object = value.as_object().ok_or_else(|| invalid("expected an object such as {\"value\":\"…\"}".to_owned()))?;
    let is_printed = object.contains_key("timestamp_type");
    let is_known = |name: &str| FIELDS.contains(&name) || (is_printed && TRANSACTION_FIELDS.contains(&name));
    let unknown = Vec::from_iter(object.keys().filter(|name| !is_known(name)));
    if !object.contains_key("value") && !object.contains_key("value_base64") {
        let beside = unknown.first().map_or_else(String::new, |name| format!(", and a record has no field `{name}`"));
        return Err(invalid(format!("there is no field `value`{beside}"))
            .hint(format!("\"value\":null writes a tombstone; {WHOLE_LINES}")));
    }
    if !unknown.is_empty() {
        let names = joined(unknown.iter().map(|name| format!("`{name}`")), ", ");
        let what = format!("a record has no field{} {names}, which would be lost", plural(unknown.len()));
        return Err(invalid(what).hint(WHOLE_LINES));
    }

    let timestamp = match object.get("timestamp") {
        None | Some(Value::Null) => None,
        Some(value) => {
            Some(value.as_i64().ok_or_else(|| invalid("timestamp: expected milliseconds since 1970".to_owned()))?)
        }
    };
    // A record that Ringlog printed is copied whatever its timestamp is.
    if let Some(seconds) = timestamp.filter(|it| SECONDS.contains(it) && !is_printed) {
        return Err(invalid(format!("timestamp: {seconds} looks like seconds; as milliseconds it is in 1970"))
            .hint(format!("write {seconds}000, or add \"timestamp_type\":\"CreateTime\" if 1970 is meant"))
            .hint(WHOLE_LINES));
    }

    let mut typed = ProducerRecord {
        key: take(object, "key").map_err(invalid)?,
        value: take(object, "value").map_err(invalid)?,
        headers: vec![],
    };
    let none = Vec::new();
    let headers = match object.get("headers") {
        None | Some(Value::Null) => &none,
        Some(Value::Array(list)) => list,
        // Other tools write headers as an object of names and values.
        Some(Value::Object(pairs)) => {
            for name in pairs.keys() {
                typed.headers.push((Cow::Owned(name.clone()), take(pairs, name).map_err(invalid)?));
            }
            &none
        }
        Some(_) => return Err(invalid("headers: expected a list, or an object of names and values".to_owned())),
    };
    for header in headers {
        let key = header.get("key").and_then(Value::as_str).filter(|_| is_header(header));
        let (Some(header), Some(key)) = (header.as_object(), key) else {
            return Err(invalid("headers: expected {\"key\":\"…\",\"value\":\"…\"}".to_owned()));
        };
        typed.headers.push((Cow::Owned(key.to_owned()), take(header, "value").map_err(invalid)?));
    }
    Ok(Line { typed, timestamp_ms: timestamp })
}

/// A record whose value is the line as it is, and whose key is the field `key` of that object.
pub(super) fn event<'a>(line: &'a [u8], number: u64, key: &str) -> Parsed<'a> {
    let invalid = |what: String| Failure::failed(format!("line {number}: {what}"));
    let object: Map<String, Value> = serde_json::from_slice(line).map_err(|error| {
        let failure = unparsable(line, number, "not a JSON object", &error);
        if line.trim_ascii_start().starts_with(b"[") { failure.hint(LIST_TO_LINES) } else { failure }
    })?;
    let text = match object.get(key) {
        Some(Value::String(text)) => text.clone(),
        Some(value @ (Value::Number(_) | Value::Bool(_))) => value.to_string(),
        Some(_) => return Err(invalid(format!("`{key}` must be a string or a number to be used as the key"))),
        None => {
            let names = object.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            return Err(invalid(format!("there is no field `{key}`; the fields are {names}")));
        }
    };
    let (key, value) = (Some(Cow::Owned(text.into_bytes())), Some(Cow::Borrowed(line)));
    Ok(Line { typed: ProducerRecord { key, value, headers: vec![] }, timestamp_ms: None })
}

/// Whether `header` has only known fields. Otherwise a mistyped `value` would become null.
fn is_header(header: &Value) -> bool {
    let is_known = |name: &String| matches!(name.as_str(), "key" | "value" | "value_base64");
    header.as_object().is_some_and(|fields| fields.keys().all(is_known))
}

fn take(object: &Map<String, Value>, name: &str) -> Result<Option<Cow<'static, [u8]>>, String> {
    let encoded = format!("{name}_base64");
    match (object.get(name), object.get(&encoded)) {
        (None | Some(Value::Null), None | Some(Value::Null)) => Ok(None),
        (Some(Value::String(text)), None) => Ok(Some(Cow::Owned(text.clone().into_bytes()))),
        (None, Some(Value::String(text))) => {
            from_base64(text).map(|bytes| Some(Cow::Owned(bytes))).ok_or(format!("{encoded}: invalid base64"))
        }
        (Some(other), None) => Ok(Some(Cow::Owned(other.to_string().into_bytes()))),
        _ => Err(format!("{name}: expected text, or {encoded}, not both")),
    }
}

/// Standard base64, with or without padding.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    let lenient = GeneralPurpose::new(&alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    lenient.decode(text.trim_end_matches('=')).ok()
}

/// The records of a batch, as `ringlog consume` prints them in JSON.
pub(crate) fn json_lines(batch: &BatchView<'_>, topic: &str, partition: i32) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    client::consumer::each_in_batch(batch, topic, partition, |record| lines.push(line(record)))?;
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::sample;

    #[test]
    fn printed_records_round_trip() {
        let mut record = sample(Some("k\"1"), Some("v"));
        record.headers = vec![("h".into(), Some(b"x"[..].into())), ("n".into(), None)];
        for value in [Some(&[0xff, 0, 1][..]), Some(b"text"), None, Some(&[0xff])] {
            record.value = value.map(Cow::Borrowed);
            let read = parse(line(&record).as_bytes(), 1).expect("its own line");
            assert_eq!(read.typed.headers, record.headers);
            assert_eq!((read.typed.key, read.typed.value), (record.key.clone(), record.value.clone()));
            assert_eq!(read.timestamp_ms, Some(99));
        }
    }

    #[test]
    fn a_field_of_an_event_is_its_key() {
        let line = br#"{"user":"ann","n":7,"tags":[]}"#;
        for (field, key) in [("user", "ann"), ("n", "7")] {
            let read = event(line, 1, field).expect("it has that field");
            assert_eq!(read.typed.key.as_deref(), Some(key.as_bytes()));
            assert_eq!(read.typed.value.as_deref(), Some(&line[..]), "the line stays as it is");
        }
        for (field, expect) in [
            ("usr", "line 4: there is no field `usr`; the fields are n, tags, user"),
            ("tags", "line 4: `tags` must be a string or a number to be used as the key"),
        ] {
            assert_eq!(event(line, 4, field).expect_err("no key").message, expect);
        }
    }

    #[test]
    fn errors_name_their_line() {
        for (text, expect) in [
            ("x", "line 3: invalid JSON: expected value at column 1"),
            ("[]", "line 3: expected an object such as {\"value\":\"…\"}"),
            ("{\"user\":1}", "line 3: there is no field `value`, and a record has no field `user`"),
            ("{\"key\":\"k\",\"vaule\":1}", "line 3: there is no field `value`, and a record has no field `vaule`"),
            ("{\"key\":\"k\"}", "line 3: there is no field `value`"),
            ("{\"value\":1,\"timestamp\":\"now\"}", "line 3: timestamp: expected milliseconds since 1970"),
            ("{\"value_base64\":\"!\"}", "line 3: value_base64: invalid base64"),
            ("{\"value\":1,\"headers\":[{}]}", "line 3: headers: expected {\"key\":\"…\",\"value\":\"…\"}"),
            (
                "{\"value\":1,\"headers\":[{\"key\":\"h\",\"vaule\":\"v\"}]}",
                "line 3: headers: expected {\"key\":\"…\",\"value\":\"…\"}",
            ),
        ] {
            assert_eq!(parse(text.as_bytes(), 3).expect_err("wrong").message, expect);
        }
        assert_eq!(parse(b"{\"value\":\"\xfc\"}", 3).expect_err("wrong").message, "line 3: this is not UTF-8");
        assert_eq!(
            parse(b"{\"value\":{\"a\":1}}", 1).expect("an object").typed.value,
            Some(Cow::Borrowed(&b"{\"a\":1}"[..]))
        );
        let read = parse(b"{\"value\":1,\"headers\":{\"a\":\"b\",\"n\":null}}", 1).expect("an object of headers");
        assert_eq!(
            read.typed.headers,
            [(Cow::Borrowed("a"), Some(Cow::Borrowed(&b"b"[..]))), (Cow::Borrowed("n"), None)]
        );
    }
}
