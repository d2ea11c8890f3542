//! The big-endian fields, strings and lists that all formats consist of.

use super::{FormatError, Span, VERSION, require};
use crate::summary::EpochStart;
use std::ops::Range;

const TRUNCATED: FormatError = FormatError::Invalid("it ends in the middle of a field");

/// A value with an encoding. Every encoding has at least one byte, which bounds the length of a decoded list.
pub(super) trait Field: Sized {
    fn write(&self, out: &mut Vec<u8>);

    /// Decodes a value from the front of `input`, and advances past it.
    fn read(input: &mut &[u8]) -> Result<Self, FormatError>;
}

/// Encodes a magic number, the format version and `body`.
pub(super) fn encode(magic: [u8; 4], body: &impl Field) -> Vec<u8> {
    let mut out = magic.to_vec();
    VERSION.write(&mut out);
    body.write(&mut out);
    out
}

/// The inverse of [`encode`].
pub(super) fn decode<T: Field>(magic: [u8; 4], mut input: &[u8]) -> Result<T, FormatError> {
    require(<[u8; 4]>::read(&mut input)? == magic, "it has the wrong magic number")?;
    let version = u16::read(&mut input)?;
    if version != VERSION {
        return Err(FormatError::Version(version));
    }

    let body = T::read(&mut input)?;
    require(input.is_empty(), "it has bytes after its last field")?;
    Ok(body)
}

/// Encodes a struct as the listed fields, in that order.
macro_rules! fields {
    ($name:ty: $($field:ident),+) => {
        impl $crate::format::codec::Field for $name {
            fn write(&self, out: &mut Vec<u8>) {
                $($crate::format::codec::Field::write(&self.$field, out);)+
            }

            fn read(input: &mut &[u8]) -> Result<Self, $crate::format::FormatError> {
                Ok(Self { $($field: $crate::format::codec::Field::read(input)?),+ })
            }
        }
    };
}
pub(super) use fields;

fields!(Range<i64>: start, end);
fields!(Range<u64>: start, end);
fields!(Span: position, size_bytes, checksum);
fields!(EpochStart: epoch, start);

macro_rules! integers {
    ($($name:ty),+) => {$(
        impl Field for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
                Field::read(input).map(Self::from_be_bytes)
            }
        }
    )+};
}
integers!(u8, u16, u32, u64, i32, i64);

impl<const N: usize> Field for [u8; N] {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        let (bytes, rest) = input.split_first_chunk().ok_or(TRUNCATED)?;
        *input = rest;
        Ok(*bytes)
    }
}

impl Field for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        let byte = u8::read(input)?;
        require(byte <= 1, "a flag is neither 0 nor 1")?;
        Ok(byte == 1)
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        bool::read(input)?.then(|| T::read(input)).transpose()
    }
}

impl Field for String {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u32).write(out);
        out.extend_from_slice(self.as_bytes());
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        let size = u32::read(input)? as usize;
        let bytes = input.split_off(..size).ok_or(TRUNCATED)?;
        str::from_utf8(bytes).map(str::to_owned).map_err(|_| FormatError::Invalid("a string is not UTF-8"))
    }
}

impl<T: Field> Field for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u32).write(out);
        for item in self {
            item.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        // The count reserves nothing, so memory grows only with the bytes that are really there.
        let mut items = Vec::new();
        for _ in 0..u32::read(input)? {
            items.push(T::read(input)?);
        }
        Ok(items)
    }
}
