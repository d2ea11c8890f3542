//! The wire format without a schema.

use crate::DecodeError;
use crate::document::quoted;
use crate::limits::DECODED_BYTES_MAX;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::encoding::{WireType, decode_key, decode_varint};
use std::collections::BTreeMap;

/// Bytes that are nested deeper are not tried as a message. Each level can add an object and an array to the output.
const GUESS_DEPTH_MAX: usize = crate::limits::DEPTH_MAX / 2 - 1;

pub(super) enum Raw<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Takes one field from the input. Groups are obsolete, and accepting them would make more bytes look like a message.
pub(super) fn field<'a>(input: &mut &'a [u8]) -> Option<(u32, Raw<'a>)> {
    let (number, wire_type) = decode_key(input).ok()?;
    let fixed = |bytes: &[u8]| Raw::Number(bytes.iter().rfold(0, |sum, &byte| (sum << 8) | u64::from(byte)));
    let value = match wire_type {
        WireType::Varint => Raw::Number(decode_varint(input).ok()?),
        WireType::ThirtyTwoBit => fixed(input.split_off(..4)?),
        WireType::SixtyFourBit => fixed(input.split_off(..8)?),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(input).ok()?).ok()?;
            Raw::Bytes(input.split_off(..length)?)
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}

/// Decodes a Protobuf message without a schema, into JSON whose names are field numbers. Numbers are unsigned. A value with a length is
/// shown as text if it is printable, else as a message if it parses, else in Base64.
pub fn decode_raw(message: &[u8]) -> Result<String, DecodeError> {
    let text = object(message, 0)
        .map_err(|offset| DecodeError(format!("it is not Protobuf: no valid field at byte {offset}")))?;
    if text.len() > DECODED_BYTES_MAX {
        return Err(DecodeError(format!("it decodes to more than {DECODED_BYTES_MAX} bytes")));
    }
    Ok(text)
}

/// The error is the offset of the first invalid field.
fn object(message: &[u8], depth: usize) -> Result<String, usize> {
    let (mut rest, mut fields) = (message, BTreeMap::<u32, Vec<Raw<'_>>>::new());
    while !rest.is_empty() {
        let offset = message.len() - rest.len();
        let (number, value) = field(&mut rest).ok_or(offset)?;
        fields.entry(number).or_default().push(value);
    }
    let members = fields.iter().map(|(number, values)| {
        let text = values.iter().map(|it| guess(it, depth)).collect::<Vec<_>>().join(",");
        if values.len() == 1 { format!("\"{number}\":{text}") } else { format!("\"{number}\":[{text}]") }
    });
    Ok(format!("{{{}}}", members.collect::<Vec<_>>().join(",")))
}

fn guess(value: &Raw<'_>, depth: usize) -> String {
    let bytes = match value {
        Raw::Number(number) => return number.to_string(),
        Raw::Bytes(bytes) => bytes,
    };
    let text = str::from_utf8(bytes).ok();
    // A line feed is also the key of field 1, so text with control characters is tried as a message first.
    if text.is_none_or(|it| it.contains(char::is_control))
        && depth < GUESS_DEPTH_MAX
        && let Ok(message) = object(bytes, depth + 1)
    {
        return message;
    }
    text.map_or_else(|| quoted(&BASE64_STANDARD.encode(bytes)), quoted)
}
