//! Encodes keys and values that are given as JSON, for `ringlog produce --encode` and Confluent's console producers.

use super::decode::simple_name;
use super::keys::invalid;
use crate::failure::Failure;
use crate::io::Io;
use crate::registry::{Registry, is_registry_key, read_schema};
use clap::Args;
use client::record::ProducerRecord;
use registry_client::{Definition, Encoder, VersionSelector};
use schemas::wire::{KEY_HEADER, VALUE_HEADER};
use schemas::{Format, Strictness};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

const HEADING: &str = "Schema registry";

/// The properties of Confluent's readers that exist with the prefixes `key.` and `value.`.
const PART_PROPERTIES: [&str; 7] =
    ["schema", "schema.file", "schema.id", "schema.full.name", "refs", "serializer", "subject.name.strategy"];
const COMMON_PROPERTIES: [&str; 3] = ["auto.register", "auto.register.schemas", "use.latest.version"];

#[derive(Clone, Debug, Args)]
pub(super) struct EncodeArgs {
    /// Encode each value, given as JSON, with the latest schema of the subject TOPIC-value.
    #[arg(help_heading = HEADING, long)]
    pub(super) encode: bool,
    /// Use this subject for the values instead.
    #[arg(help_heading = HEADING, long, value_name = "SUBJECT", requires = "encode")]
    value_subject: Option<String>,
    /// Encode the keys too, with this subject.
    #[arg(help_heading = HEADING, long, value_name = "SUBJECT", requires = "encode")]
    key_subject: Option<String>,
    /// The Protobuf message of the values [default: the schema's first].
    #[arg(help_heading = HEADING, long, value_name = "NAME", requires = "encode")]
    message: Option<String>,
}

/// How the key and the value are written.
#[derive(Debug)]
pub(super) struct Serializers([Serializer; 2]);

#[derive(Debug)]
enum Serializer {
    Unchanged,
    Integer,
    Long,
    Schema(Box<Encoder>),
}

impl EncodeArgs {
    /// Fetches the schemas.
    pub(super) fn serializers(
        &self,
        registry: &Registry,
        topic: &str,
        io: &mut Io<'_>,
    ) -> Result<Serializers, Failure> {
        let latest = |subject: &str, message: Option<&str>| match Encoder::of_subject(
            &registry.client,
            subject,
            VersionSelector::Latest,
            message,
        ) {
            Ok(encoder) => Ok(Serializer::Schema(Box::new(encoder))),
            Err(error) if error.is_not_found() => {
                Err(registry.failure(&error).hint(format!("`ringlog schemas register {subject} FILE` adds a schema")))
            }
            Err(error) => Err(registry.failure(&error)),
        };
        let value_subject = self.value_subject.clone().unwrap_or_else(|| format!("{topic}-value"));
        let value = latest(&value_subject, self.message.as_deref())?;
        let key = self.key_subject.as_deref().map(|subject| latest(subject, None)).transpose()?;

        if key.is_none() && registry.client.versions(&format!("{topic}-key")).is_ok() {
            io.notice(format!("keys are written as they are; --key-subject {topic}-key encodes them too"));
        }
        Ok(Serializers([key.unwrap_or(Serializer::Unchanged), value]))
    }
}

impl Serializers {
    /// Encodes a record in place. Null stays null, so that tombstones can be written.
    pub(super) fn encode(&self, record: &mut ProducerRecord<'_>) -> Result<(), Failure> {
        let parts = [("key", KEY_HEADER, &mut record.key), ("value", VALUE_HEADER, &mut record.value)];
        for (serializer, (name, header, slot)) in self.0.iter().zip(parts) {
            let (Some(bytes), false) = (slot.as_deref(), matches!(serializer, Serializer::Unchanged)) else { continue };
            let encoded = serializer.encode(bytes);
            let encoded =
                encoded.map_err(|reason| Failure::failed(format!("the {name} cannot be encoded: {reason}")))?;
            *slot = Some(Cow::Owned(encoded));
            // A copied record can name its old schema in a header, which readers would prefer to the new prefix.
            record.headers.retain(|it| it.0 != header);
        }
        Ok(())
    }
}

impl Serializer {
    fn encode(&self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let text = || std::str::from_utf8(bytes).map(str::trim).map_err(|_| "it is not UTF-8".to_owned());
        match self {
            Serializer::Unchanged => Ok(bytes.to_vec()),
            Serializer::Integer => {
                text()?.parse::<i32>().map(|it| it.to_be_bytes().to_vec()).map_err(|it| it.to_string())
            }
            Serializer::Long => text()?.parse::<i64>().map(|it| it.to_be_bytes().to_vec()).map_err(|it| it.to_string()),
            Serializer::Schema(encoder) => encoder.encode(text()?).map_err(|error| error.0),
        }
    }
}

/// One of Confluent's readers, before it has contacted the registry.
#[derive(Debug)]
pub(super) struct SchemaReader {
    format: Format,
    properties: BTreeMap<String, String>,
}

impl SchemaReader {
    /// The reader of this class, if it is Confluent's. Removes its properties, and leaves those that split a line.
    pub(super) fn of_class(class: &str, properties: &mut BTreeMap<String, String>) -> Option<SchemaReader> {
        let format = match simple_name(class) {
            "AvroMessageReader" => Format::Avro,
            "ProtobufMessageReader" => Format::Protobuf,
            "JsonSchemaMessageReader" => Format::Json,
            _ => return None,
        };
        let reader = SchemaReader { format, properties: properties.clone() };
        properties.retain(|name, _| {
            let of_part = name.strip_prefix("key.").or(name.strip_prefix("value."));
            let is_own =
                COMMON_PROPERTIES.contains(&name.as_str()) || of_part.is_some_and(|it| PART_PROPERTIES.contains(&it));
            !is_own && !is_registry_key(name)
        });
        Some(reader)
    }

    /// Registers or looks up the schemas.
    pub(super) fn serializers(&self, topic: &str) -> Result<Serializers, Failure> {
        self.serializers_at(&Registry::of_tool(self.properties.clone())?, topic)
    }

    fn serializers_at(&self, registry: &Registry, topic: &str) -> Result<Serializers, Failure> {
        let has_keys = self.flag("parse.key") == Some(true);
        let key = if has_keys { self.serializer(registry, topic, "key")? } else { Serializer::Unchanged };
        Ok(Serializers([key, self.serializer(registry, topic, "value")?]))
    }

    fn serializer(&self, registry: &Registry, topic: &str, part: &str) -> Result<Serializer, Failure> {
        if let Some(class) = self.text(part, "serializer") {
            match simple_name(class) {
                "StringSerializer" | "ByteArraySerializer" => return Ok(Serializer::Unchanged),
                "IntegerSerializer" => return Ok(Serializer::Integer),
                "LongSerializer" => return Ok(Serializer::Long),
                "KafkaAvroSerializer" | "KafkaProtobufSerializer" | "KafkaJsonSchemaSerializer" => {}
                _ => {
                    let expected = "StringSerializer, ByteArraySerializer, IntegerSerializer or LongSerializer";
                    return Err(invalid(&format!("{part}.serializer"), class, expected));
                }
            }
        }
        let id = self.schema_id(registry, topic, part)?;
        let encoder = registry.run(|client| Encoder::of_id(client, id, self.text(part, "schema.full.name")))?;
        Ok(Serializer::Schema(Box::new(encoder)))
    }

    fn schema_id(&self, registry: &Registry, topic: &str, part: &str) -> Result<i32, Failure> {
        if let Some(id) = self.text(part, "schema.id") {
            return id.trim().parse().map_err(|_| invalid(&format!("{part}.schema.id"), id, "a number"));
        }
        let definition = self.definition(part)?;
        let subject = self.subject(registry, topic, part, definition.as_ref())?;
        let registers = self.flag("auto.register").or(self.flag("auto.register.schemas")).unwrap_or(true);

        match definition {
            Some(definition) if registers => registry.run(|client| client.register(&subject, &definition)),
            _ if self.flag("use.latest.version") == Some(true) => {
                Ok(registry.run(|client| client.version(&subject, VersionSelector::Latest))?.id)
            }
            Some(definition) => Ok(registry.run(|client| client.look_up(&subject, &definition))?.id),
            None => Err(Failure::usage(format!("the {part} has no schema")).hint(format!(
                "add --reader-property with {part}.schema, {part}.schema.file, {part}.schema.id or use.latest.version=true"
            ))),
        }
    }

    fn definition(&self, part: &str) -> Result<Option<Definition>, Failure> {
        let text = match (self.text(part, "schema"), self.text(part, "schema.file")) {
            (Some(text), _) => text.to_owned(),
            (None, Some(path)) => read_schema(Path::new(path))?,
            (None, None) => return Ok(None),
        };
        let refs = self.text(part, "refs").unwrap_or("[]");
        let references = refs.parse::<Value>().ok().filter(Value::is_array);
        let body = references.map(|it| json!({"schemaType": self.format.name(), "schema": text, "references": it}));
        let expected = r#"[{"name":"NAME","subject":"SUBJECT","version":1}]"#;
        body.as_ref()
            .and_then(Definition::from_json)
            .map(Some)
            .ok_or_else(|| invalid(&format!("{part}.refs"), refs, expected))
    }

    fn subject(
        &self,
        registry: &Registry,
        topic: &str,
        part: &str,
        schema: Option<&Definition>,
    ) -> Result<String, Failure> {
        let key = format!("{part}.subject.name.strategy");
        let prefix = match self.properties.get(&key).map(|class| simple_name(class)) {
            None | Some("TopicNameStrategy") => return Ok(format!("{topic}-{part}")),
            Some("RecordNameStrategy") => String::new(),
            Some("TopicRecordNameStrategy") => format!("{topic}-"),
            Some(class) => {
                return Err(invalid(&key, class, "TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy"));
            }
        };
        let name = match (self.text(part, "schema.full.name"), schema) {
            (Some(name), _) => Some(name.to_owned()),
            (None, Some(schema)) => {
                registry.run(|client| client.parse(schema, Strictness::Stored))?.0.record_names().into_iter().next()
            }
            (None, None) => None,
        };
        name.map(|name| format!("{prefix}{name}"))
            .ok_or_else(|| Failure::usage(format!("{key} needs a schema with a record name")))
    }

    fn text(&self, part: &str, name: &str) -> Option<&str> {
        self.properties.get(&format!("{part}.{name}")).map(String::as_str)
    }

    fn flag(&self, name: &str) -> Option<bool> {
        self.properties.get(name).map(|value| value.trim().eq_ignore_ascii_case("true"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::fake::Fake;

    const SCHEMA: &str = r#"{"type":"integer"}"#;

    /// Also returns the registry's writes.
    fn serializers(properties: &[(&str, &str)]) -> (Result<Serializers, Failure>, Vec<String>) {
        let version = json!({"subject": "t-value", "version": 1, "id": 7, "schemaType": "JSON", "schema": SCHEMA});
        let routes = [
            "GET /schemas/ids/7",
            "GET /subjects/t-value/versions/latest",
            "POST /subjects/t-value/versions",
            "POST /subjects/t-value",
        ];
        let fake = Fake::new(routes.map(|route| (route, version.clone())));
        let mut properties: BTreeMap<String, String> =
            properties.iter().map(|&(k, v)| (k.to_owned(), v.to_owned())).collect();
        let reader = SchemaReader::of_class("a.JsonSchemaMessageReader", &mut properties).unwrap();
        assert!(properties.keys().all(|name| name == "parse.key"), "{properties:?}");
        (reader.serializers_at(&fake.registry(), "t"), fake.writes())
    }

    #[test]
    fn the_properties_choose_between_registering_and_looking_up() {
        let schema = ("value.schema", SCHEMA);
        for (properties, expected) in [
            (vec![schema], vec!["POST /subjects/t-value/versions"]),
            (vec![schema, ("auto.register", "false")], vec!["POST /subjects/t-value"]),
            (vec![("use.latest.version", "true")], vec![]),
            (vec![("value.schema.id", "7")], vec![]),
        ] {
            let (result, writes) = serializers(&properties);
            result.unwrap();
            assert_eq!(writes, expected);
        }
        assert_eq!(serializers(&[]).0.unwrap_err().message, "the value has no schema");
    }

    #[test]
    fn a_record_gets_the_prefix_and_loses_a_stale_header() {
        let properties = [("value.schema.id", "7"), ("parse.key", "true"), ("key.serializer", "IntegerSerializer")];
        let serializers = serializers(&properties).0.unwrap();
        let bytes = |text: &'static str| Some(Cow::Borrowed(text.as_bytes()));
        let mut record =
            ProducerRecord { key: bytes("2"), value: bytes("5"), headers: vec![(VALUE_HEADER.into(), None)] };
        serializers.encode(&mut record).unwrap();
        assert_eq!(
            record,
            ProducerRecord { key: bytes("\0\0\0\x02"), value: bytes("\0\0\0\0\x075"), headers: Vec::new() }
        );

        let mut tombstone = ProducerRecord::default();
        serializers.encode(&mut tombstone).unwrap();
        assert_eq!(tombstone, ProducerRecord::default());
        assert!(serializers.encode(&mut ProducerRecord { value: bytes("true"), ..ProducerRecord::default() }).is_err());
    }
}
