//! From Avro's binary encoding to JSON. In both styles, bytes are a string with one character from U+0000 to U+00FF each.

use super::Schema;
use super::binary::{Input, Mismatch};
use super::jackson::{float, write_string};
use super::model::{Kind, Type, TypeId, Types};
use crate::limits::{DECODED_BYTES_MAX, DEPTH_MAX};
use crate::{DecodeError, Style};
use std::fmt::{Display, Write};

pub(super) fn decode(schema: &Schema, payload: &[u8], style: Style) -> Result<String, DecodeError> {
    let mut decoder = Decoder { types: &schema.types, input: Input(payload), output: String::new(), style };
    let root = &schema.types[schema.root];
    let decoded = if matches!(root.kind, Kind::Bytes) {
        // Confluent's serializers write a payload of type `bytes` as it is, without a length.
        decoder.input.take(payload.len()).and_then(|bytes| decoder.bytes(root, bytes))
    } else {
        decoder.value(schema.root, 0)
    };
    decoded.map_err(|mismatch| DecodeError(mismatch.message()))?;
    match decoder.input.0.len() {
        0 => Ok(decoder.output),
        len => {
            let rest = if len == 1 { "1 byte follows".to_owned() } else { format!("{len} bytes follow") };
            Err(DecodeError(format!("{rest} the value, so it was probably written with another schema")))
        }
    }
}

struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    /// Every value adds to it, so its limit also bounds the time.
    output: String,
    style: Style,
}

impl Decoder<'_> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Mismatch> {
        if depth > DEPTH_MAX {
            return Err(format!("the value nests deeper than {DEPTH_MAX} levels").into());
        }
        let this = &self.types[id];
        match &this.kind {
            Kind::Array(item) => {
                self.output.push('[');
                self.blocks(|decoder, index| decoder.value(*item, depth + 1).map_err(|it| it.within(index)))?;
                self.output.push(']');
            }
            Kind::Map(item) => {
                self.output.push('{');
                self.blocks(|decoder, _| decoder.input.string().and_then(|key| decoder.member(key, *item, depth + 1)))?;
                self.output.push('}');
            }
            Kind::Record(record) => {
                self.output.push('{');
                for (index, field) in record.fields.iter().enumerate() {
                    self.output.extend((index > 0).then_some(','));
                    self.member(&field.name, field.type_id, depth + 1)?;
                }
                self.output.push('}');
            }
            Kind::Union(union) => {
                let branch = *self.choice(&union.branches, "branch")?;
                if self.style == Style::Readable || matches!(self.types[branch].kind, Kind::Null) {
                    return self.value(branch, depth);
                }
                self.output.push('{');
                self.member(self.types[branch].label(), branch, depth)?;
                self.output.push('}');
            }
            _ => self.scalar(this)?,
        }
        self.check_room(0)
    }

    fn member(&mut self, name: &str, id: TypeId, depth: usize) -> Result<(), Mismatch> {
        write_string(&mut self.output, name.chars());
        self.output.push(':');
        self.check_room(0).and_then(|()| self.value(id, depth)).map_err(|it| it.within(name))
    }

    /// Reads the items of an array or a map.
    fn blocks(&mut self, mut item: impl FnMut(&mut Self, usize) -> Result<(), Mismatch>) -> Result<(), Mismatch> {
        let mut index = 0;
        loop {
            let count = self.input.long()?;
            if count == 0 {
                return Ok(());
            }
            // A negative count is followed by the block's size, for readers that skip it.
            if count < 0 {
                self.input.long()?;
            }
            self.check_room(count.unsigned_abs())?;
            for _ in 0..count.unsigned_abs() {
                self.output.extend((index > 0).then_some(','));
                item(self, index)?;
                index += 1;
            }
        }
    }

    fn scalar(&mut self, this: &Type) -> Result<(), Mismatch> {
        let logical = this.logical.filter(|_| self.style == Style::Readable);
        match &this.kind {
            Kind::Boolean => match self.input.array()? {
                [byte @ (0 | 1)] => self.write(byte == 1),
                [byte] => return Err(format!("a boolean is {byte}, not 0 or 1").into()),
            },
            Kind::Int | Kind::Long => {
                let number = self.input.long()?;
                if matches!(this.kind, Kind::Int) && i32::try_from(number).is_err() {
                    return Err("an int has more than 32 bits".into());
                }
                match logical.and_then(|logical| logical.format_number(number)) {
                    Some(text) => write_string(&mut self.output, text.chars()),
                    None => self.write(number),
                }
            }
            Kind::Float => self.input.array().map(|bytes| self.write(float(f32::from_le_bytes(bytes))))?,
            Kind::Double => self.input.array().map(|bytes| self.write(float(f64::from_le_bytes(bytes))))?,
            Kind::String => write_string(&mut self.output, self.input.string()?.chars()),
            Kind::Bytes | Kind::Fixed(..) => {
                let bytes =
                    if let Kind::Fixed(_, size) = this.kind { self.input.take(size)? } else { self.input.bytes()? };
                self.bytes(this, bytes)?;
            }
            Kind::Enum(enumeration) => {
                let symbol = self.choice(&enumeration.symbols, "symbol")?;
                write_string(&mut self.output, symbol.chars());
            }
            _ => self.write("null"),
        }
        Ok(())
    }

    fn bytes(&mut self, this: &Type, bytes: &[u8]) -> Result<(), Mismatch> {
        match this.logical.filter(|_| self.style == Style::Readable).and_then(|logical| logical.format_bytes(bytes)) {
            Some(json) => self.write(json),
            None => write_string(&mut self.output, bytes.iter().copied().map(char::from)),
        }
        self.check_room(0)
    }

    fn choice<'c, T>(&mut self, choices: &'c [T], noun: &str) -> Result<&'c T, Mismatch> {
        let index = self.input.long()?;
        let chosen = usize::try_from(index).ok().and_then(|index| choices.get(index));
        Ok(chosen.ok_or_else(|| format!("there is no {noun} {index}; the type has {}", choices.len()))?)
    }

    fn check_room(&self, bytes: u64) -> Result<(), Mismatch> {
        if (self.output.len() as u64).saturating_add(bytes) <= DECODED_BYTES_MAX as u64 {
            return Ok(());
        }
        Err(format!("the decoded value exceeds {DECODED_BYTES_MAX} bytes").into())
    }

    fn write(&mut self, value: impl Display) {
        _ = write!(self.output, "{value}");
    }
}
