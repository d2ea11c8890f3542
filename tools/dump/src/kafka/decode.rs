//! Formats record keys and values: as plain text for user topics, and as JSON for Kafka's internal topics.

use super::json;
use protocol::batch::Record;
use protocol::messages::shapes::{
    CONSUMER_GROUP_RECORDS, CONSUMER_PROTOCOL, GROUP_METADATA_RECORD, METADATA_RECORDS, OFFSET_COMMIT_RECORD,
    SHARE_GROUP_RECORDS, SHARE_STATE_RECORDS, STREAMS_GROUP_RECORDS, TRANSACTION_LOG_RECORD,
};
use protocol::shape::{Shape, Value};
use protocol::{DecodeError, Reader};

/// Selects how records are decoded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Decoder {
    /// Records of a user topic.
    Plain {
        /// The keys.
        key: Plain,
        /// The values.
        value: Plain,
    },
    /// `__consumer_offsets`.
    Offsets,
    /// `__transaction_state`.
    Transactions,
    /// `__share_group_state`.
    ShareState,
    /// `__cluster_metadata`.
    Metadata,
}

/// Kafka's decoders for plain records, selected by their simple class name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Plain {
    /// UTF-8.
    #[default]
    Text,
    /// 32 bits.
    Integer,
    /// 64 bits.
    Long,
}

impl std::str::FromStr for Plain {
    type Err = String;

    fn from_str(class: &str) -> Result<Self, String> {
        match class.rsplit('.').next() {
            Some("StringDecoder") => Ok(Self::Text),
            Some("IntegerDecoder") => Ok(Self::Integer),
            Some("LongDecoder") => Ok(Self::Long),
            _ => Err("expected StringDecoder, IntegerDecoder or LongDecoder; Kafka's own kafka-dump-log reads the same files with \
                      custom decoder classes"
                .to_owned()),
        }
    }
}

impl Plain {
    fn text(self, bytes: &[u8]) -> String {
        let number = match self {
            Self::Text => None,
            Self::Integer => bytes.try_into().ok().map(|bytes| i32::from_be_bytes(bytes).to_string()),
            Self::Long => bytes.try_into().ok().map(|bytes| i64::from_be_bytes(bytes).to_string()),
        };
        number.unwrap_or_else(|| super::text::as_in_java(bytes).into_owned())
    }
}

/// The schema files that define the record types of one topic.
type Files = &'static [&'static [Shape]];

const OF_OFFSETS: Files =
    &[OFFSET_COMMIT_RECORD, GROUP_METADATA_RECORD, CONSUMER_GROUP_RECORDS, SHARE_GROUP_RECORDS, STREAMS_GROUP_RECORDS];

/// Why a record cannot be rendered as JSON.
enum Trouble {
    /// A record of a later version.
    Unknown(i16),
    /// The record does not match the schema of its type.
    Wrong(DecodeError),
}

impl From<DecodeError> for Trouble {
    fn from(error: DecodeError) -> Self {
        Self::Wrong(error)
    }
}

impl Decoder {
    /// Returns the key and payload as text, each `None` if there is nothing to print.
    pub(super) fn parse(self, record: &Record<'_>) -> (Option<String>, Option<String>) {
        match self {
            Self::Plain { key, value } => {
                (record.key.map(|bytes| key.text(bytes)), record.value.map(|bytes| value.text(bytes)))
            }
            Self::Offsets => of_coordinator(OF_OFFSETS, record),
            Self::Transactions => of_coordinator(&[TRANSACTION_LOG_RECORD], record),
            Self::ShareState => of_coordinator(&[SHARE_STATE_RECORDS], record),
            Self::Metadata => {
                let wrong = |trouble| match trouble {
                    Trouble::Unknown(kind) => {
                        format!("Error at {}, skipping. Unknown metadata id {kind}", record.offset)
                    }
                    Trouble::Wrong(error) => format!("Error at {}, skipping. {error}", record.offset),
                };
                (None, Some(metadata(record.value.unwrap_or_default()).unwrap_or_else(wrong)))
            }
        }
    }
}

fn of_coordinator(files: &[&'static [Shape]], record: &Record<'_>) -> (Option<String>, Option<String>) {
    let offset = record.offset;
    let Some(key) = record.key else {
        return (Some(format!("Error at offset {offset}, skipping. The record has no key")), None);
    };
    match entry(files, key, record.value) {
        Ok((key, value)) => (Some(key), Some(value)),
        Err(Trouble::Unknown(kind)) => {
            (Some(format!("Unknown record type {kind} at offset {offset}, skipping.")), None)
        }
        Err(Trouble::Wrong(error)) => (Some(format!("Error at offset {offset}, skipping. {error}")), None),
    }
}

/// The key begins with the type, the value with its version.
fn entry(files: &[&'static [Shape]], key: &[u8], value: Option<&[u8]>) -> Result<(String, String), Trouble> {
    let mut reader = Reader::new(key);
    let kind = reader.i16()?;
    let find = |part: &str| {
        let mut all = files.iter().flat_map(|file| file.iter());
        all.find(|shape| shape.record == Some(kind) && shape.name.ends_with(part)).ok_or(Trouble::Unknown(kind))
    };
    let data = find("Key")?.read(&mut reader, 0)?;
    let key = format!("{{\"type\":\"{kind}\",\"data\":{}}}", json::render(&data));
    let Some(value) = value else { return Ok((key, "<DELETE>".to_owned())) };
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    let shape = find("Value")?;
    let mut data = shape.read(&mut reader, version)?;
    if shape.name == "GroupMetadataValue" {
        open_members(&mut data);
    }
    Ok((key, format!("{{\"version\":\"{version}\",\"data\":{}}}", json::render(&data))))
}

/// Decodes the subscriptions and assignments of a classic consumer group's members, which brokers treat as opaque.
fn open_members(group: &mut Value<'_>) {
    let Value::Struct(fields) = group else { return };
    let is_of_consumers = fields.contains(&("protocolType", Value::Text("consumer".into())));
    let Some((_, Value::List(members))) = fields.iter_mut().find(|(name, _)| *name == "members" && is_of_consumers)
    else {
        return;
    };
    for member in members {
        let Value::Struct(fields) = member else { continue };
        for (name, value) in fields {
            let message = match *name {
                "subscription" => "ConsumerProtocolSubscription",
                "assignment" => "ConsumerProtocolAssignment",
                _ => continue,
            };
            if let Some(opened) = opened(message, value) {
                *value = opened;
            }
        }
    }
}

/// Decodes an embedded message. For a newer version, only the known fields are read.
fn opened<'a>(message: &str, value: &Value<'a>) -> Option<Value<'a>> {
    let Value::Bytes(std::borrow::Cow::Borrowed(bytes)) = value else { return None };
    let shape = CONSUMER_PROTOCOL.iter().find(|shape| shape.name == message)?;
    let mut reader = Reader::new(bytes);
    let version = reader.i16().ok()?;
    shape.read(&mut reader, version.min(shape.versions.max)).ok()
}

/// Decodes a KRaft metadata record. It starts with three varints: frame version, record type and record version.
fn metadata(value: &[u8]) -> Result<String, Trouble> {
    let mut reader = Reader::new(value);
    let (_, kind, version) = (reader.varint()?, reader.varint()?, reader.varint()?);
    let (kind, version) = (i16::try_from(kind).unwrap_or(i16::MAX), i16::try_from(version).unwrap_or(i16::MAX));
    let shape = METADATA_RECORDS.iter().find(|shape| shape.record == Some(kind)).ok_or(Trouble::Unknown(kind))?;
    let data = shape.read(&mut reader, version)?;
    reader.finish()?;
    Ok(format!("{{\"type\":\"{}\",\"version\":{version},\"data\":{}}}", constant(shape.name), json::render(&data)))
}

/// `TopicRecord` as `TOPIC_RECORD`.
fn constant(name: &str) -> String {
    let mut out = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
}
