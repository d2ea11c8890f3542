//! Bounds the cost of decoding a payload before it is decoded. Four bytes can become a message that takes almost a kilobyte.

use crate::limits::{DECODED_BYTES_MAX, DEPTH_MAX};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Kind, MessageDescriptor, Value};

/// The memory of the decoded messages. Work that takes only time is converted into bytes.
const BYTES_MAX: usize = 4 * DECODED_BYTES_MAX;
/// A value in a list, which can have twice the capacity that it needs.
const VALUE_BYTES: usize = 2 * size_of::<Value>();
/// The first node of the B-tree that holds a message's fields.
const MESSAGE_BYTES: usize = 12 * size_of::<Value>();
/// One look at a field that the schema declares.
const STEP_BYTES: usize = 4;

/// What one payload has cost, together with the contents of its `Any` values.
#[derive(Default)]
pub(super) struct Budget {
    spent: usize,
}

impl Budget {
    /// Charges for decoding `bytes`. It rejects a malformed message too, which the decoder would read beyond its end.
    pub(super) fn charge(&mut self, descriptor: &MessageDescriptor, mut bytes: &[u8]) -> Result<(), String> {
        let length = bytes.len();
        match self.spend(length).and_then(|()| self.message(Some(descriptor), &mut bytes, 0)) {
            Some(()) if bytes.is_empty() => Ok(()),
            _ if self.spent > BYTES_MAX => Err(format!("decoding it would take more than {BYTES_MAX} bytes")),
            _ => Err(format!(
                "it is not a valid {}: a field is truncated, has the wrong wire type, or nests deeper than {DEPTH_MAX} levels",
                descriptor.full_name()
            )),
        }
    }

    /// Reads to the end of the input or of a group. An unknown group has no descriptor.
    fn message(&mut self, descriptor: Option<&MessageDescriptor>, input: &mut &[u8], depth: usize) -> Option<()> {
        (depth <= DEPTH_MAX).then_some(())?;
        let declared = descriptor.map_or(0, |it| it.fields().len());
        self.spend(declared * STEP_BYTES + if input.is_empty() { 0 } else { MESSAGE_BYTES })?;

        while !input.is_empty() {
            let (number, wire_type) = decode_key(input).ok()?;
            if wire_type == WireType::EndGroup {
                return (depth > 0).then_some(());
            }
            let (kind, is_group, extra) = descriptor.map_or((None, false, 0), |it| lookup(it, number));
            self.spend(VALUE_BYTES + extra)?;
            match (wire_type, &kind) {
                (WireType::StartGroup, None) => self.message(None, input, depth + 1)?,
                (WireType::StartGroup, Some(Kind::Message(group))) if is_group => {
                    self.message(Some(group), input, depth + 1)?
                }
                (WireType::LengthDelimited, _) if !is_group => {
                    let length = usize::try_from(decode_varint(input).ok()?).ok()?;
                    self.delimited(kind.as_ref(), input.split_off(..length)?, depth)?;
                }
                (WireType::StartGroup, _) | (_, Some(Kind::Message(_))) => return None,
                (WireType::ThirtyTwoBit, _) => *input = input.get(4..)?,
                (WireType::SixtyFourBit, _) => *input = input.get(8..)?,
                _ => _ = decode_varint(input).ok()?,
            }
        }
        Some(())
    }

    fn delimited(&mut self, kind: Option<&Kind>, mut bytes: &[u8], depth: usize) -> Option<()> {
        let packed = match kind {
            Some(Kind::Message(nested)) => {
                return self.message(Some(nested), &mut bytes, depth + 1).filter(|()| bytes.is_empty());
            }
            None | Some(Kind::String | Kind::Bytes) => 0,
            Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => bytes.len() / 4,
            Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => bytes.len() / 8,
            Some(_) => bytes.iter().filter(|&&byte| byte < 0x80).count(),
        };
        self.spend(packed.saturating_mul(VALUE_BYTES))
    }

    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.spent = self.spent.saturating_add(bytes);
        (self.spent <= BYTES_MAX).then_some(())
    }
}

/// A field's type, whether it is a group, and what else it costs: the decoder copies its default, clears the rest of its oneof, and
/// searches the extensions one by one.
fn lookup(message: &MessageDescriptor, number: u32) -> (Option<Kind>, bool, usize) {
    if let Some(field) = message.get_field(number) {
        let siblings = field.containing_oneof().map_or(0, |it| it.fields().len());
        let extra = field.field_descriptor_proto().default_value().len() + siblings * STEP_BYTES;
        return (Some(field.kind()), field.is_group() && !field.is_map(), extra);
    }
    let search = message.extensions().len() * STEP_BYTES;
    message.get_extension(number).map_or((None, false, search), |it| {
        (Some(it.kind()), it.is_group() && !it.is_map(), it.field_descriptor_proto().default_value().len() + search)
    })
}
