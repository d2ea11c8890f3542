//! Replaces keys and values that name a schema with their JSON, before a formatter prints them.

use super::deserialize::DeserializeError;
use super::format::WriteError;
use crate::failure::Failure;
use crate::registry::{Registry, is_registry_key};
use client::record::ConsumerRecord;
use client::text::{escaped, escaped_message};
use registry_client::subject::context;
use registry_client::{Codec, Decoded, Undecoded};
use schemas::Style;
use schemas::wire::{KEY_HEADER, SchemaId, VALUE_HEADER};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

/// Confluent's classes, without their packages.
const FORMATTERS: [&str; 3] = ["AvroMessageFormatter", "ProtobufMessageFormatter", "JsonSchemaMessageFormatter"];
const DESERIALIZERS: [&str; 3] = ["KafkaAvroDeserializer", "KafkaProtobufDeserializer", "KafkaJsonSchemaDeserializer"];

/// The most distinct reasons that are reported for keys, and for values. Binary data can look like endless new schema
/// ids.
const REASONS_MAX: usize = 10;

/// Decodes the records of one command.
#[derive(Debug)]
pub(super) struct Decoder {
    registry: Registry,
    codec: Codec,
    /// The key and the value, if they are decoded.
    parts: [Option<Part>; 2],
    /// Whether an undecodable record is an error, as in Confluent's tools. Otherwise it stays as it is.
    is_strict: bool,
    /// With `print.schema.ids`: the separator before an id, and the text for null.
    ids: Option<(String, String)>,
}

#[derive(Debug)]
struct Part {
    name: &'static str,
    header: &'static str,
    style: Style,
    reported: BTreeSet<String>,
    /// The ids already checked for a conflict in another context, by subject. Each is registered, which bounds their
    /// number.
    checked: BTreeMap<String, BTreeSet<i32>>,
}

/// Whether this is one of Confluent's formatters.
pub(super) fn is_schema_formatter(class: &str) -> bool {
    FORMATTERS.contains(&simple_name(class))
}

/// A Java class name without its package.
pub(super) fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

impl Decoder {
    /// For `ringlog consume --decode`. Keys are decoded only if they are printed.
    pub(super) fn lenient(registry: Registry, with_keys: bool) -> Decoder {
        Decoder::new(registry, [with_keys.then_some(Style::Readable), Some(Style::Readable)])
    }

    /// For Kafka's consumers, if the formatter or a deserializer is Confluent's. Removes the properties that it has
    /// used.
    pub(super) fn from_properties(
        has_schema_formatter: bool,
        properties: &mut BTreeMap<String, String>,
    ) -> Result<Option<Decoder>, Failure> {
        let [key, value] = ["key.deserializer", "value.deserializer"].map(|name| match properties.get(name).cloned() {
            // Java prints a deserialized record without the wrappers of unions.
            Some(class) if DESERIALIZERS.contains(&simple_name(&class)) => {
                properties.remove(name);
                Some(Style::Readable)
            }
            Some(_) => None,
            None => has_schema_formatter.then_some(Style::Standard),
        });
        if !has_schema_formatter && key.is_none() && value.is_none() {
            return Ok(None);
        }

        let mut connection = BTreeMap::new();
        properties.retain(|name, value| {
            let bare = name.strip_prefix("key.deserializer.").or(name.strip_prefix("value.deserializer."));
            let bare = bare.unwrap_or(name.as_str());
            if is_registry_key(bare) {
                connection.insert(bare.to_owned(), value.clone());
            }
            // A record's id is enough to find its schema, whatever the subject.
            !is_registry_key(bare) && !bare.ends_with(".subject.name.strategy")
        });

        let is_true = |text: &String| text.trim().eq_ignore_ascii_case("true");
        let separator = properties.remove("schema.id.separator").unwrap_or_else(|| "\t".to_owned());
        let null = properties.get("null.literal").cloned().unwrap_or_else(|| "null".to_owned());
        let ids = properties.remove("print.schema.ids").filter(is_true).map(|_| (separator, null));
        let key = key.filter(|_| properties.get("print.key").is_some_and(is_true));
        let value = value.filter(|_| properties.get("print.value").is_none_or(is_true));
        Ok(Some(Decoder { is_strict: true, ids, ..Decoder::new(Registry::of_tool(connection)?, [key, value]) }))
    }

    fn new(registry: Registry, [key, value]: [Option<Style>; 2]) -> Decoder {
        let part =
            |name, header, style| Part { name, header, style, reported: BTreeSet::new(), checked: BTreeMap::new() };
        let parts = [key.map(|it| part("key", KEY_HEADER, it)), value.map(|it| part("value", VALUE_HEADER, it))];
        Decoder { codec: Codec::new(registry.client.clone()), registry, parts, is_strict: false, ids: None }
    }

    /// Returns the record with its key and value as JSON. If one cannot be decoded, `log` gets the reason.
    pub(super) fn decode<'a>(
        &mut self,
        record: &ConsumerRecord<'a>,
        log: &mut dyn Write,
    ) -> Result<ConsumerRecord<'a>, WriteError> {
        let mut decoded = record.clone();
        for (part, slot) in self.parts.iter_mut().zip([&mut decoded.key, &mut decoded.value]) {
            let Some(part) = part else { continue };
            let Some(bytes) = slot.as_deref() else {
                *slot = self.ids.as_ref().map(|(separator, null)| owned(format!("{null}{separator}{null}")));
                continue;
            };

            let header = record.headers.iter().rfind(|it| it.0 == part.header).and_then(|it| it.1.as_deref());
            let subject = format!("{}-{}", record.topic, part.name);
            let result = self.codec.decode(&subject, bytes, header, part.style);
            if let Ok(Decoded { id: SchemaId::Id(id), .. }) | Err(Undecoded::Payload(SchemaId::Id(id), _)) = &result {
                part.report_conflict(&subject, *id, &self.registry, log);
            }
            match (result, &self.ids) {
                (Ok(Decoded { json, .. }), None) => *slot = Some(owned(json)),
                (Ok(Decoded { json, id, .. }), Some((separator, _))) => {
                    *slot = Some(owned(format!("{json}{separator}{id}")));
                }
                (Err(reason), _) if self.is_strict => {
                    let cause = DeserializeError::Schema(explain(&self.registry, &reason));
                    let (topic, partition, offset) = (record.topic.to_owned(), record.partition, record.offset);
                    return Err(WriteError::Record { topic, partition, offset, part: part.name, cause });
                }
                (Err(reason), _) => part.report(record, &reason, &self.registry, log),
            }
        }
        Ok(decoded)
    }
}

impl Part {
    /// Reports once that another context has `id` under the same subject. The wrong schema can decode a record without
    /// an error.
    fn report_conflict(&mut self, subject: &str, id: i32, registry: &Registry, log: &mut dyn Write) {
        if self.checked.get(subject).is_some_and(|ids| ids.contains(&id)) {
            return;
        }
        self.checked.entry(subject.to_owned()).or_default().insert(id);

        // A registry without contexts may reject the query.
        for other in registry.client.conflicting_subjects(id, subject).unwrap_or_default() {
            let (name, subject, context) = (self.name, escaped(subject), escaped(context(&other).trim_matches(':')));
            let _ = writeln!(
                log,
                "notice: {subject} has another schema with id {id} in the context {context}. If a {name} was written with \
                 that one, it is decoded wrongly: add /contexts/{context} to the registry's URL"
            );
        }
    }

    fn report(&mut self, record: &ConsumerRecord<'_>, reason: &Undecoded, registry: &Registry, log: &mut dyn Write) {
        let kind = match reason {
            Undecoded::NoSchemaId => String::new(),
            Undecoded::Lookup(id, error) if error.is_not_found() => format!("missing {id}"),
            Undecoded::Lookup(_, error) => error.to_string(),
            Undecoded::Payload(id, _) => format!("mismatch {id}"),
        };
        if self.reported.len() == REASONS_MAX || !self.reported.insert(kind) {
            return;
        }

        let (name, ConsumerRecord { topic, partition, offset, .. }) = (self.name, record);
        let reason = escaped_message(explain(registry, reason));
        // A closed standard error is no reason to stop.
        let _ = writeln!(
            log,
            "notice: {topic}-{partition}, offset {offset}: this {name} and others like it are not decoded: {reason}"
        );
        if self.reported.len() == REASONS_MAX {
            let _ = writeln!(log, "notice: further reasons why a {name} is not decoded are not shown");
        }
    }
}

/// The reason, with any hints on reaching the registry.
fn explain(registry: &Registry, reason: &Undecoded) -> String {
    let hints = match reason {
        Undecoded::Lookup(_, error) if !error.is_not_found() => registry.failure(error).hints,
        _ => Vec::new(),
    };
    hints.iter().fold(reason.to_string(), |text, hint| format!("{text}\nhint: {hint}"))
}

fn owned<'a>(text: String) -> Cow<'a, [u8]> {
    Cow::Owned(text.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::sample;
    use crate::registry::fake::Fake;
    use serde_json::json;

    fn registry() -> Registry {
        Fake::new([("GET /schemas/ids/7", json!({"schemaType": "JSON", "schema": "{}"}))]).registry()
    }

    #[test]
    fn an_undecodable_value_stays_and_each_reason_is_reported_once() {
        let (mut decoder, mut log) = (Decoder::lenient(registry(), false), Vec::new());
        for (value, expected) in
            [("a", "a"), ("\0\0\0\0\x07[1]", "[1]"), ("b", "b"), ("\0\0\0\0\x08x", "\0\0\0\0\x08x")]
        {
            let decoded = decoder.decode(&sample(Some("k"), Some(value)), &mut log).unwrap();
            assert_eq!(decoded, sample(Some("k"), Some(expected)));
        }
        let log = String::from_utf8(log).unwrap();
        assert_eq!(log.lines().count(), 2, "{log}");
        assert!(log.contains("no schema id") && log.contains("schema 8 is not available"), "{log}");
    }

    #[test]
    fn an_id_with_another_schema_in_another_context_is_reported_once() {
        let schema = |text: &str| json!({"schemaType": "JSON", "schema": text});
        let fake = Fake::new([
            ("GET /subjects", json!(["t-value", ":.copy:t-value", ":.eu:t-value", ":.eu:t-value2", ":.us:t-value"])),
            ("GET /schemas/ids/7/subjects", json!([":.copy:t-value", ":.eu:t-value", ":.eu:t-value2"])),
            ("GET /schemas/ids/7", schema("true")),
            ("GET /schemas/ids/7?subject=t-value", schema("{}")),
            ("GET /schemas/ids/7?subject=%3A.copy%3At-value", schema("{}")),
        ]);
        let (mut decoder, mut log) = (Decoder::lenient(fake.registry(), false), Vec::new());
        for _ in 0..2 {
            let decoded = decoder.decode(&sample(None, Some("\0\0\0\0\x07[1]")), &mut log).unwrap();
            assert_eq!(decoded, sample(None, Some("[1]")));
        }
        let log = String::from_utf8(log).unwrap();
        assert!(log.lines().count() == 1 && log.contains("add /contexts/.eu to"), "{log}");
    }

    #[test]
    fn confluents_formatter_prints_ids_and_stops_at_an_undecodable_record() {
        let ids = Some(("|".to_owned(), "null".to_owned()));
        let mut decoder = Decoder { is_strict: true, ids, ..Decoder::lenient(registry(), true) };
        let decoded = decoder.decode(&sample(None, Some("\0\0\0\0\x07[1]")), &mut Vec::new()).unwrap();
        assert_eq!(decoded, sample(Some("null|null"), Some("[1]|7")));

        let error = decoder.decode(&sample(Some("k"), None), &mut Vec::new()).unwrap_err();
        assert_eq!(error.to_string(), "t-1, offset 7, key: it has no schema id");
    }
}
