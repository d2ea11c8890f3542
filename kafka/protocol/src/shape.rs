//! Messages as data: their fields by name, for tools that show a message and do not act on it. The tables are generated into
//! `messages::shapes`; those who act on a message have a type of its own.

use crate::error::DecodeError;
use crate::reader::Reader;
use crate::types::{Bytes, Str};
use crate::uuid::Uuid;
use crate::version::VersionRange;

/// One message.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Kafka's name, e.g. `OffsetCommitKey`.
    pub name: &'static str,
    /// The number that tells records of this kind from others.
    pub record: Option<i16>,
    /// Versions that are known.
    pub versions: VersionRange,
    /// First version with compact lengths and tagged fields.
    pub flexible: Option<i16>,
    /// In the order of Kafka's definition, which is that of its JSON.
    pub fields: &'static [Field],
}

/// One field of a struct.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// As in Kafka's JSON, e.g. `groupId`.
    pub name: &'static str,
    of: Type,
    versions: VersionRange,
    nullable: Option<VersionRange>,
    tag: Option<u32>,
}

/// The type of a field.
#[derive(Clone, Copy, Debug)]
pub enum Type {
    /// One byte.
    Bool,
    /// Signed, 8 bits.
    I8,
    /// Signed, 16 bits.
    I16,
    /// Unsigned, 16 bits.
    U16,
    /// Signed, 32 bits.
    I32,
    /// Signed, 64 bits.
    I64,
    /// A double.
    F64,
    /// Sixteen bytes.
    Uuid,
    /// Text.
    String,
    /// Bytes.
    Bytes,
    /// Fields of its own.
    Struct(&'static [Field]),
    /// Any number of one type.
    List(&'static Type),
}

/// What a field holds.
#[derive(Clone, Debug, PartialEq)]
pub enum Value<'a> {
    /// Nothing.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A double.
    Double(f64),
    /// An id.
    Uuid(Uuid),
    /// Text.
    Text(Str<'a>),
    /// Bytes.
    Bytes(Bytes<'a>),
    /// Items of one type.
    List(Vec<Value<'a>>),
    /// Fields by name.
    Struct(Vec<(&'static str, Value<'a>)>),
}

impl Field {
    /// A field of the versions `min..=max`.
    #[must_use]
    pub const fn new(name: &'static str, of: Type, min: i16, max: i16) -> Self {
        Self { name, of, versions: VersionRange::new(min, max), nullable: None, tag: None }
    }

    /// It may be null in the versions `min..=max`.
    #[must_use]
    pub const fn nullable(self, min: i16, max: i16) -> Self {
        Self { nullable: Some(VersionRange::new(min, max)), ..self }
    }

    /// It is sent behind the others, and only where it differs from its default.
    #[must_use]
    pub const fn tagged(self, tag: u32) -> Self {
        Self { tag: Some(tag), ..self }
    }
}

impl Shape {
    /// Reads a message of `version`; bytes behind it are left in `r`. Tagged fields that were not sent are left out.
    pub fn read<'a>(&self, r: &mut Reader<'a>, version: i16) -> Result<Value<'a>, DecodeError> {
        if !self.versions.contains(version) {
            return Err(DecodeError::Version { got: version, known: self.versions });
        }
        let is_flexible = self.flexible.is_some_and(|from| version >= from);
        Walk { version, is_flexible }.fields(r, self.fields)
    }
}

/// What all structs of one message share.
#[derive(Clone, Copy)]
struct Walk {
    version: i16,
    is_flexible: bool,
}

impl Walk {
    fn fields<'a>(self, r: &mut Reader<'a>, fields: &'static [Field]) -> Result<Value<'a>, DecodeError> {
        let mut values = vec![None; fields.len()];
        let here = |field: &&(usize, &Field)| field.1.versions.contains(self.version);
        let numbered: Vec<(usize, &Field)> = fields.iter().enumerate().collect();
        for (at, field) in numbered.iter().filter(here).filter(|(_, field)| field.tag.is_none()) {
            values[*at] = Some(self.value(r, field)?);
        }
        if self.is_flexible {
            r.tags(|r, tag| {
                let Some((at, field)) = numbered.iter().filter(here).find(|(_, field)| field.tag == Some(tag)) else {
                    return Ok(false);
                };
                values[*at] = Some(self.value(r, field)?);
                Ok(true)
            })?;
        }
        let named = fields.iter().zip(values).filter_map(|(field, value)| Some((field.name, value?)));
        Ok(Value::Struct(named.collect()))
    }

    fn value<'a>(self, r: &mut Reader<'a>, field: &Field) -> Result<Value<'a>, DecodeError> {
        let may_be_null = field.nullable.is_some_and(|versions| versions.contains(self.version));
        match field.of {
            Type::Struct(_) if may_be_null => {
                let is_there = if field.tag.is_some() { r.present_in_tag()? } else { r.present()? };
                if is_there { self.bare(r, field.of) } else { Ok(Value::Null) }
            }
            Type::String if may_be_null => Ok(r.string_opt(self.is_flexible)?.map_or(Value::Null, Value::Text)),
            Type::Bytes if may_be_null => Ok(r.bytes_opt(self.is_flexible)?.map_or(Value::Null, Value::Bytes)),
            Type::List(item) if may_be_null => {
                let items = r.array_opt(self.is_flexible, 1, |r| self.bare(r, *item))?;
                Ok(items.map_or(Value::Null, Value::List))
            }
            of => self.bare(r, of),
        }
    }

    fn bare<'a>(self, r: &mut Reader<'a>, of: Type) -> Result<Value<'a>, DecodeError> {
        Ok(match of {
            Type::Bool => Value::Bool(r.bool()?),
            Type::I8 => Value::Int(r.i8()?.into()),
            Type::I16 => Value::Int(r.i16()?.into()),
            Type::U16 => Value::Int(r.u16()?.into()),
            Type::I32 => Value::Int(r.i32()?.into()),
            Type::I64 => Value::Int(r.i64()?),
            Type::F64 => Value::Double(r.f64()?),
            Type::Uuid => Value::Uuid(r.uuid()?),
            Type::String => Value::Text(r.string(self.is_flexible)?),
            Type::Bytes => Value::Bytes(r.bytes(self.is_flexible)?),
            Type::Struct(fields) => self.fields(r, fields)?,
            Type::List(item) => Value::List(r.array(self.is_flexible, 1, |r| self.bare(r, *item))?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::consumer_group_records::{ClassicMemberMetadata, ConsumerGroupMemberMetadataValue};
    use crate::messages::shapes;
    use crate::writer::Writer;

    fn shape(name: &str) -> &'static Shape {
        let all = shapes::CONSUMER_GROUP_RECORDS.iter().chain(shapes::TRANSACTION_LOG_RECORD);
        all.into_iter().find(|shape| shape.name == name).unwrap()
    }

    #[test]
    fn fields_in_their_order_with_the_tags_that_were_sent() {
        let seven = vec![("sessionTimeoutMs", Value::Int(7)), ("supportedProtocols", Value::List(Vec::new()))];
        for (classic, expect) in [
            (Some(ClassicMemberMetadata::default()), None),
            (None, Some(Value::Null)),
            (Some(ClassicMemberMetadata { session_timeout_ms: 7, ..Default::default() }), Some(Value::Struct(seven))),
        ] {
            let value = ConsumerGroupMemberMetadataValue {
                client_id: "c".into(),
                classic_member_metadata: classic,
                ..Default::default()
            };
            let mut writer = Writer::new();
            value.encode(&mut writer, 0).unwrap();
            let bytes = writer.into_bytes().unwrap();
            let mut reader = Reader::new(&bytes);
            let Value::Struct(fields) = shape("ConsumerGroupMemberMetadataValue").read(&mut reader, 0).unwrap() else {
                panic!("a message is a struct")
            };
            reader.finish().unwrap();
            assert_eq!(fields[2], ("clientId", Value::Text("c".into())));
            let tagged = fields.iter().find(|(name, _)| *name == "classicMemberMetadata");
            assert_eq!(tagged.map(|(_, value)| value), expect.as_ref());
        }
    }

    #[test]
    fn versions_and_bounds() {
        let value = shape("TransactionLogValue");
        let unknown = value.read(&mut Reader::new(&[]), 2);
        assert_eq!(unknown, Err(DecodeError::Version { got: 2, known: value.versions }));
        assert!(matches!(value.read(&mut Reader::new(&[0; 9]), 1), Err(DecodeError::Truncated { .. })));
    }
}
