//! Converts payloads to and from JSON. A payload starts with the message indexes: the path from the file to its message.
//!
//! The JSON is written here, because `prost-reflect` orders maps randomly, and bounds neither its output nor the nesting of `Any`.

use super::cost::Budget;
use super::{messages, readable};
use crate::Style;
use crate::document::{Json, quoted};
use crate::limits::{DECODED_BYTES_MAX, DEPTH_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost::encoding::{decode_varint, encode_varint};
use prost_reflect::{
    DynamicMessage, FileDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};
use std::collections::HashMap;

pub(super) fn decode(file: &FileDescriptor, mut payload: &[u8], style: Style) -> Result<String, String> {
    let descriptor = read_indexes(file, &mut payload).ok_or("the message indexes name no message of the schema")?;
    let mut writer = Writer { text: String::new(), style, budget: Budget::default() };
    let message = writer.read(descriptor, payload)?;
    writer.message(&message, 0)?;
    Ok(writer.text)
}

pub(super) fn encode(file: &FileDescriptor, json: &str, name: Option<&str>) -> Result<Vec<u8>, String> {
    let all = messages(file);
    let descriptor = match name.map(|it| it.trim_start_matches('.')) {
        None => all.first().ok_or("the schema has no message")?,
        Some(name) => all
            .iter()
            .find(|it| it.full_name() == name)
            .or_else(|| all.iter().find(|it| it.name() == name))
            .ok_or_else(|| {
                let names: Vec<&str> = all.iter().map(MessageDescriptor::full_name).collect();
                format!("the schema has no message {name}; it has {}", names.join(", "))
            })?,
    };
    let mut document = Json::parse(json)?;
    readable::standardize(descriptor, &mut document)?;
    let message = from_json(descriptor, &document.to_string()).map_err(|error| {
        // The error does not name the field, so find the member that fails on its own.
        let fails = |member: &&(String, Json)| {
            from_json(descriptor, &Json::Object(vec![(*member).clone()]).to_string()).is_err()
        };
        match document.as_object().unwrap_or_default().iter().find(fails) {
            Some((name, _)) => format!("field '{name}': {error}"),
            None => error.to_string(),
        }
    })?;
    if let Some(field) = descriptor.fields().find(|it| it.is_required() && !message.has_field(it)) {
        return Err(format!("the required field '{}' is missing", field.name()));
    }
    Ok([indexes(descriptor), message.encode_to_vec()].concat())
}

fn from_json(descriptor: &MessageDescriptor, json: &str) -> serde_json::Result<DynamicMessage> {
    DynamicMessage::deserialize(descriptor.clone(), &mut serde_json::Deserializer::from_str(json))
}

/// The count and the indexes are zigzag varints. A count of 0 stands for the first message.
fn read_indexes(file: &FileDescriptor, payload: &mut &[u8]) -> Option<MessageDescriptor> {
    let mut next = || decode_varint(payload).ok().filter(|it| it & 1 == 0).and_then(|it| usize::try_from(it >> 1).ok());
    let count = next()?;
    let mut message = file.messages().nth(if count == 0 { 0 } else { next()? })?;
    for _ in 1..count {
        // JavaScript's serializer does not count the entries of maps, and an entry is never a record's message.
        let index = next()?;
        let counted = message.child_messages().nth(index).filter(|it| !it.is_map_entry());
        message = counted.or_else(|| message.child_messages().filter(|it| !it.is_map_entry()).nth(index))?;
    }
    Some(message)
}

fn indexes(message: &MessageDescriptor) -> Vec<u8> {
    let mut path = Vec::new();
    for it in std::iter::successors(Some(message.clone()), MessageDescriptor::parent_message) {
        path.push(match it.parent_message() {
            Some(parent) => parent.child_messages().take_while(|sibling| *sibling != it).count(),
            None => it.parent_file().messages().take_while(|sibling| *sibling != it).count(),
        });
    }
    if path == [0] {
        return vec![0];
    }
    path.push(path.len());
    let mut bytes = Vec::new();
    path.iter().rev().for_each(|&it| encode_varint((it as u64) << 1, &mut bytes));
    bytes
}

pub(super) fn sorted_entries(map: &HashMap<MapKey, Value>) -> Vec<(&MapKey, &Value)> {
    let mut entries: Vec<_> = map.iter().collect();
    entries.sort_by_key(|(key, _)| *key);
    entries
}

/// The name of a type that has a JSON form of its own.
fn well_known(message: &MessageDescriptor) -> Option<&str> {
    let file = message.parent_file();
    let file = file.name().strip_prefix("google/protobuf/")?.strip_suffix(".proto")?;
    matches!(file, "any" | "duration" | "field_mask" | "struct" | "timestamp" | "wrappers").then(|| message.name())
}

struct Writer {
    text: String,
    style: Style,
    budget: Budget,
}

impl Writer {
    fn read(&mut self, descriptor: MessageDescriptor, bytes: &[u8]) -> Result<DynamicMessage, String> {
        self.budget.charge(&descriptor, bytes)?;
        DynamicMessage::decode(descriptor.clone(), bytes)
            .map_err(|error| format!("it is not a valid {}: {error}", descriptor.full_name()))
    }

    /// Starts a member or, without a name, an element.
    fn next(&mut self, name: Option<&str>) {
        if !self.text.ends_with(['{', '[']) {
            self.text.push(',');
        }
        if let Some(name) = name {
            self.text.extend([&quoted(name), ":"]);
        }
    }

    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Result<(), String> {
        if depth >= DEPTH_MAX {
            return Err(format!("it nests deeper than {DEPTH_MAX} levels"));
        }
        if self.style == Style::Readable
            && let Some(json) = readable::format(message)
        {
            self.text += &json.to_string();
            return Ok(());
        }
        let descriptor = message.descriptor();
        match well_known(&descriptor) {
            None => {}
            Some("Any") => return self.any(message, depth),
            Some("Timestamp" | "Duration" | "FieldMask") => {
                let json = message.serialize_with_options(serde_json::value::Serializer, &SerializeOptions::new());
                self.text += &json.map_err(|error| format!("invalid {}: {error}", descriptor.name()))?.to_string();
                return Ok(());
            }
            // The others stand for their only field, or for the one that is set.
            Some(_) => {
                if let Some(field) = message.fields().map(|it| it.0).next().or_else(|| descriptor.fields().next()) {
                    return self.value(&message.get_field(&field), &field.kind(), depth);
                }
            }
        }
        self.text.push('{');
        self.members(message, depth)
    }

    /// Writes the fields, and closes the object.
    fn members(&mut self, message: &DynamicMessage, depth: usize) -> Result<(), String> {
        let (descriptor, is_readable) = (message.descriptor(), self.style == Style::Readable);
        for field in descriptor.descriptor_proto().field.iter().filter_map(|it| descriptor.get_field_by_name(it.name()))
        {
            // A zero is not on the wire, but people expect to see it. Confluent's consumer also prints the defaults of proto2.
            let has_default = field.containing_oneof().is_none() && field.kind().as_message().is_none();
            if message.has_field(&field) || !field.supports_presence() || (has_default && !is_readable) {
                self.next(Some(if is_readable { field.name() } else { field.json_name() }));
                self.value(&message.get_field(&field), &field.kind(), depth)?;
            }
        }
        for (extension, value) in message.extensions() {
            self.next(Some(extension.json_name()));
            self.value(value, &extension.kind(), depth)?;
        }
        self.text.push('}');
        Ok(())
    }

    /// A type that the schema does not import is shown in Base64, so that the rest of the record stays readable.
    fn any(&mut self, message: &DynamicMessage, depth: usize) -> Result<(), String> {
        let any: prost_types::Any = message.transcode_to().map_err(|error| error.to_string())?;
        if any == prost_types::Any::default() {
            self.text += "{}";
            return Ok(());
        }
        self.text.extend(["{\"@type\":", &quoted(&any.type_url)]);
        let name = any.type_url.rsplit('/').next().unwrap_or_default();
        match message.descriptor().parent_pool().get_message_by_name(name) {
            Some(descriptor) if well_known(&descriptor).is_none() => {
                let packed = self.read(descriptor, &any.value)?;
                return self.members(&packed, depth + 1);
            }
            Some(descriptor) => {
                self.next(Some("value"));
                let packed = self.read(descriptor, &any.value)?;
                self.message(&packed, depth + 1)?;
            }
            None => self.text.extend([",\"value\":", &quoted(&BASE64_STANDARD.encode(&any.value))]),
        }
        self.text.push('}');
        Ok(())
    }

    fn value(&mut self, value: &Value, kind: &Kind, depth: usize) -> Result<(), String> {
        match value {
            Value::Message(message) => self.message(message, depth + 1)?,
            Value::List(items) => {
                self.text.push('[');
                for item in items {
                    self.next(None);
                    self.value(item, kind, depth)?;
                }
                self.text.push(']');
            }
            Value::Map(entries) => {
                let kind = kind.as_message().map_or(Kind::Bytes, |it| it.map_entry_value_field().kind());
                self.text.push('{');
                for (key, value) in sorted_entries(entries) {
                    let key =
                        key.as_str().map_or_else(|| scalar(&key.clone().into(), &kind, Style::Readable), str::to_owned);
                    self.next(Some(&key));
                    self.value(value, &kind, depth)?;
                }
                self.text.push('}');
            }
            _ => self.text += &scalar(value, kind, self.style),
        }
        if self.text.len() > DECODED_BYTES_MAX {
            return Err(format!("it decodes to more than {DECODED_BYTES_MAX} bytes"));
        }
        Ok(())
    }
}

fn scalar(value: &Value, kind: &Kind, style: Style) -> String {
    let long = |digits: String| if style == Style::Standard { quoted(&digits) } else { digits };
    let float = |digits: String| match digits.as_str() {
        "NaN" => quoted("NaN"),
        "inf" | "-inf" => quoted(&digits.replace("inf", "Infinity")),
        _ => digits,
    };
    match value {
        Value::Bool(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::I64(it) => long(it.to_string()),
        Value::U64(it) => long(it.to_string()),
        Value::F32(it) => float(format!("{it:?}")),
        Value::F64(it) => float(format!("{it:?}")),
        Value::String(it) => quoted(it),
        Value::Bytes(it) => quoted(&BASE64_STANDARD.encode(it)),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|it| it.get_value(*number)) {
            Some(it) if it.parent_enum().full_name() == "google.protobuf.NullValue" => "null".to_owned(),
            Some(it) => quoted(it.name()),
            None => number.to_string(),
        },
        Value::Message(_) | Value::List(_) | Value::Map(_) => unreachable!("the writer handles composite values"),
    }
}
