//! Decodes keys and values to JSON, and renders records for the page. JSON travels as a string, so the browser rounds
//! no number.

use super::group_records;
use crate::http::Request;
use base64::prelude::{BASE64_STANDARD, Engine};
use client::failure::Failure;
use client::record::ConsumerRecord;
use registry_client::{Codec, Undecoded};
use schemas::Style;
use schemas::wire::{self, SchemaId};
use serde_json::{Value, json};
use std::borrow::Cow;

/// A small big-endian integer starts like a schema id. The built-in registry is the default, even where producers use
/// another.
const UNKNOWN_ID: &str = "the bytes may only resemble a schema id; for another registry, set admin.schema.registry.url";

/// How much of a record is sent, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    /// The limit for a key, for a value, and for all headers together.
    part: usize,
    header: usize,
}

impl Extent {
    pub(super) const PREVIEW: Extent = Extent { part: 32 << 10, header: 1024 };
    pub(super) const WHOLE: Extent = Extent { part: usize::MAX, header: usize::MAX };
}

#[derive(Clone, Copy)]
pub(super) enum Part {
    Key,
    Value,
}

/// The decoding that a request has selected for the records of one topic.
pub(super) struct Decoder {
    /// Indexed by [`Part`].
    methods: [Method; 2],
    codec: Option<Codec>,
}

#[derive(Clone, Copy)]
enum Method {
    None,
    /// With the schema that the record names, or as a record of `__consumer_offsets`.
    Auto,
    Protobuf,
    Integer,
}

enum Outcome {
    /// There is nothing to decode, or no sign of an encoding.
    Plain,
    Decoded {
        json: String,
        format: &'static str,
        schema: Option<SchemaId>,
    },
    Failed(String),
}

impl Decoder {
    /// From the parameters `decode-key` and `decode-value`. Without them, nothing is decoded.
    pub(super) fn of(request: &Request, registry: Option<registry_client::Client>) -> Result<Decoder, Failure> {
        let method = |name: &str| match request.parameter(name).as_deref() {
            None | Some("none") => Ok(Method::None),
            Some("auto") => Ok(Method::Auto),
            Some("protobuf") => Ok(Method::Protobuf),
            Some("integer") => Ok(Method::Integer),
            Some(other) => {
                Err(Failure::usage(format!("{name}: expected none, auto, protobuf or integer, got `{other}`")))
            }
        };
        Ok(Decoder { methods: [method("decode-key")?, method("decode-value")?], codec: registry.map(Codec::new) })
    }

    /// What a filter searches: the JSON, or else the bytes.
    pub(super) fn searched<'a>(&mut self, record: &'a ConsumerRecord<'_>, part: Part) -> Cow<'a, [u8]> {
        match self.decode(record, part) {
            Outcome::Decoded { json, .. } => Cow::Owned(json.into_bytes()),
            Outcome::Plain | Outcome::Failed(_) => Cow::Borrowed(part.bytes(record).unwrap_or_default()),
        }
    }

    /// A line of the `messages` and `records` streams.
    pub(super) fn render(&mut self, record: &ConsumerRecord<'_>, extent: Extent) -> Value {
        let mut remaining_bytes = extent.part;
        let headers = record.headers.iter().map_while(|(name, value)| {
            remaining_bytes = remaining_bytes
                .checked_sub(name.len() + value.as_ref().map_or(0, |it| it.len()).min(extent.header) + 64)?;
            Some(json!([name, render_bytes(value.as_deref(), extent.header)]))
        });

        let [key, value] = [Part::Key, Part::Value].map(|part| {
            let mut payload = render_bytes(part.bytes(record), extent.part);
            match self.decode(record, part) {
                Outcome::Plain => {}
                Outcome::Decoded { json, format, schema } => {
                    let (text, schema) =
                        (&json[..json.floor_char_boundary(extent.part)], schema.map(|it| it.to_string()));
                    payload["decoded"] =
                        json!({ "json": text, "cut": text.len() < json.len(), "format": format, "schema": schema });
                }
                Outcome::Failed(reason) => payload["undecoded"] = reason.into(),
            }
            payload
        });
        json!({ "record": {
            "partition": record.partition, "offset": record.offset, "timestamp": record.timestamp_ms, "key": key, "value": value,
            "headers": Value::from_iter(headers),
        }})
    }

    fn decode(&mut self, record: &ConsumerRecord<'_>, part: Part) -> Outcome {
        let Some(bytes) = part.bytes(record) else { return Outcome::Plain };
        let (format, result) = match self.methods[part as usize] {
            Method::None => return Outcome::Plain,
            Method::Auto if record.topic == group_records::TOPIC => {
                ("GROUP", group_records::decode(record.key.as_deref().unwrap_or_default(), bytes, part))
            }
            Method::Auto => return self.decode_with_schema(record, part, bytes),
            Method::Protobuf => {
                let decoded = schemas::decode_raw_protobuf(protobuf_message(bytes).unwrap_or(bytes));
                ("RAW_PROTOBUF", decoded.map_err(|error| format!("it is not a Protobuf message: {error}")))
            }
            Method::Integer => ("INTEGER", integer(bytes).map(|it| it.to_string())),
        };
        result.map_or_else(Outcome::Failed, |json| Outcome::Decoded { json, format, schema: None })
    }

    fn decode_with_schema(&mut self, record: &ConsumerRecord<'_>, part: Part, bytes: &[u8]) -> Outcome {
        let (suffix, header_name) = match part {
            Part::Key => ("key", wire::KEY_HEADER),
            Part::Value => ("value", wire::VALUE_HEADER),
        };
        let header = record.headers.iter().rfind(|(name, _)| name == header_name).and_then(|it| it.1.as_deref());
        let Some((id, _)) = header.and_then(wire::split).or_else(|| wire::split(bytes)) else { return Outcome::Plain };
        let Some(codec) = &mut self.codec else {
            return Outcome::Failed(format!("it may have schema {id}, but no schema registry is configured"));
        };

        match codec.decode(&format!("{}-{suffix}", record.topic), bytes, header, Style::Readable) {
            Ok(it) => Outcome::Decoded { json: it.json, format: it.format.name(), schema: Some(it.id) },
            Err(Undecoded::NoSchemaId) => Outcome::Plain,
            Err(Undecoded::Lookup(id, error)) if error.is_not_found() => {
                Outcome::Failed(format!("schema {id} is not available ({error}): {UNKNOWN_ID}"))
            }
            Err(reason) => Outcome::Failed(reason.to_string()),
        }
    }
}

impl Part {
    fn bytes<'a>(self, record: &'a ConsumerRecord<'_>) -> Option<&'a [u8]> {
        match self {
            Part::Key => record.key.as_deref(),
            Part::Value => record.value.as_deref(),
        }
    }
}

/// What follows a schema id and the message indexes. A bare message never has that prefix, because field numbers start
/// at 1.
fn protobuf_message(bytes: &[u8]) -> Option<&[u8]> {
    let (_, mut rest) = wire::split(bytes)?;
    let zigzag_count = prost::encoding::decode_varint(&mut rest).ok()?;
    for _ in 0..zigzag_count / 2 {
        prost::encoding::decode_varint(&mut rest).ok()?;
    }
    Some(rest)
}

/// As Kafka's serializers write a short, an int and a long.
fn integer(bytes: &[u8]) -> Result<i64, String> {
    match bytes {
        [first, rest @ ..] if matches!(bytes.len(), 2 | 4 | 8) => {
            Ok(rest.iter().fold(i64::from(first.cast_signed()), |high, byte| (high << 8) | i64::from(*byte)))
        }
        _ => Err(format!("an integer has 2, 4 or 8 bytes, and it has {}", bytes.len())),
    }
}

/// As text if it is UTF-8, else as Base64; truncated to `bytes_max`.
fn render_bytes(bytes: Option<&[u8]>, bytes_max: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let (encoding, content) = match str::from_utf8(bytes) {
        Ok(text) => ("text", text[..text.floor_char_boundary(bytes_max)].to_owned()),
        Err(_) => ("base64", BASE64_STANDARD.encode(&bytes[..bytes.len().min(bytes_max)])),
    };
    json!({ encoding: content, "bytes": bytes.len(), "cut": bytes.len() > bytes_max })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_signed_and_big_endian() {
        assert_eq!(integer(&(-2_i32).to_be_bytes()), Ok(-2));
        assert_eq!(integer(&i64::MIN.to_be_bytes()), Ok(i64::MIN));
        assert_eq!(integer(&[1, 0x80]), Ok(384));
        assert!(integer(&[0; 3]).is_err());
    }

    #[test]
    fn a_schema_id_and_message_indexes_are_skipped() {
        assert_eq!(protobuf_message(&wire::join(7, &[0, 8, 1])), Some(&[8, 1][..]));
        assert_eq!(protobuf_message(&wire::join(7, &[4, 2, 0, 8, 1])), Some(&[8, 1][..]));
        assert_eq!(protobuf_message(&wire::join(7, &[0xfe, 0x7f])), None);
        assert_eq!(protobuf_message(&[8, 1]), None);
    }

    #[test]
    fn without_a_registry_the_bytes_come_with_their_schema_id() {
        let record = ConsumerRecord { value: Some(wire::join(42, b"x").into()), ..ConsumerRecord::default() };
        let render = |method| Decoder { methods: [method; 2], codec: None }.render(&record, Extent::PREVIEW);

        assert!(render(Method::Auto)["record"]["value"]["undecoded"].as_str().unwrap().contains("schema 42"));
        assert_eq!(render(Method::None)["record"]["value"], json!({ "text": "\0\0\0\0*x", "bytes": 6, "cut": false }));
    }
}
