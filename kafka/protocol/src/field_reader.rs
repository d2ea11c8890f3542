//! Decodes the fields of messages that are not on the produce or fetch path. The bounds and the errors are the [`Reader`]'s.
//!
//! A `?` after each field compiles to a branch, a copy of the error, and code that drops the fields before it. Here the first error
//! is kept instead, and later fields read nothing and get their default. A decoder is then one call per field.

use crate::error::DecodeError;
use crate::reader::Reader;
use crate::types::{Bytes, Records, Str};
use crate::uuid::Uuid;

/// A [`Reader`] and the first error that it returned.
pub(crate) struct FieldReader<'r, 'a> {
    reader: &'r mut Reader<'a>,
    error: Option<DecodeError>,
}

/// Methods that forward to the [`Reader`]'s of the same name.
macro_rules! fields {
    ($($name:ident($($flexible:ident)?) -> $type:ty;)*) => {$(
        #[inline(never)]
        pub(crate) fn $name(&mut self $(, $flexible: bool)?) -> $type {
            self.field(|reader| reader.$name($($flexible)?))
        }
    )*};
}

impl<'r, 'a> FieldReader<'r, 'a> {
    /// Returns what `read` made, unless one of its fields failed.
    #[inline]
    pub(crate) fn run<T>(reader: &'r mut Reader<'a>, read: impl FnOnce(&mut Self) -> T) -> Result<T, DecodeError> {
        let mut fields = FieldReader { reader, error: None };
        let value = read(&mut fields);
        match fields.error {
            None => Ok(value),
            Some(error) => Err(error),
        }
    }

    fields! {
        bool() -> bool;
        i8() -> i8;
        i16() -> i16;
        u16() -> u16;
        i32() -> i32;
        i64() -> i64;
        f64() -> f64;
        uuid() -> Uuid;
        string(flexible) -> Str<'a>;
        string_opt(flexible) -> Option<Str<'a>>;
        bytes(flexible) -> Bytes<'a>;
        bytes_opt(flexible) -> Option<Bytes<'a>>;
        records(flexible) -> Records<'a>;
        present() -> bool;
        present_in_tag() -> bool;
        skip_tags() -> ();
    }

    /// See [`Reader::array`].
    pub(crate) fn array<T>(&mut self, flexible: bool, item_bytes: usize, read: impl Fn(&mut Self) -> T) -> Vec<T> {
        let count = self.count(flexible, item_bytes, size_of::<T>());
        self.items(count, read)
    }

    /// See [`Reader::array_opt`].
    pub(crate) fn array_opt<T>(
        &mut self,
        flexible: bool,
        item_bytes: usize,
        read: impl Fn(&mut Self) -> T,
    ) -> Option<Vec<T>> {
        let count = self.count_opt(flexible, item_bytes, size_of::<T>())?;
        Some(self.items(count, read))
    }

    /// See [`Reader::tags`].
    #[inline(never)]
    pub(crate) fn tags(&mut self, read: &mut dyn FnMut(&mut FieldReader<'_, 'a>, u32) -> bool) {
        self.field(|reader| reader.tags(|reader, tag| FieldReader::run(reader, |fields| read(fields, tag))));
    }

    #[inline(never)]
    fn count(&mut self, flexible: bool, item_bytes: usize, item_size: usize) -> usize {
        let at = self.reader.position();
        self.field(|reader| reader.count(flexible, item_bytes, item_size)?.ok_or(DecodeError::Null { at }))
    }

    #[inline(never)]
    fn count_opt(&mut self, flexible: bool, item_bytes: usize, item_size: usize) -> Option<usize> {
        self.field(|reader| reader.count(flexible, item_bytes, item_size))
    }

    fn items<T>(&mut self, count: usize, read: impl Fn(&mut Self) -> T) -> Vec<T> {
        let mut items = Vec::with_capacity(count);
        while items.len() < count && self.error.is_none() {
            items.push(read(self));
        }
        items
    }

    fn field<T: Default>(&mut self, read: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>) -> T {
        if self.error.is_some() {
            return T::default();
        }
        read(self.reader).unwrap_or_else(|error| {
            self.error = Some(error);
            T::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every prefix of a message, and every change of one byte, gives the same value or error as with `?`, at the same position.
    #[test]
    fn results_are_those_of_the_reader() {
        let whole = [3, 2, b'a', 0, 3, b'b', b'c', 0, 0, 0, 7, 1, 5, 2, 0, 9];
        let prefixes = (0..=whole.len()).map(|len| whole[..len].to_vec());
        let changed = (0..whole.len())
            .flat_map(|at| [0, 1, 0x7f, 0xff].map(|byte| [&whole[..at], &[byte], &whole[at + 1..]].concat()));

        for bytes in prefixes.chain(changed) {
            let (mut plain, mut sticky) = (Reader::new(&bytes), Reader::new(&bytes));
            let expected = (|| {
                let names = plain.array(true, 2, |r| Ok((r.string(true)?, r.skip_tags()?)))?;
                let (numbers, number, mut tagged) = (plain.array_opt(true, 1, Reader::i8)?, plain.i16()?, 0);
                plain.tags(|r, tag| Ok(tag == 5 && r.i16().map(|value| tagged = value).map(|()| true)?))?;
                Ok((names, numbers, number, tagged))
            })();
            let got = FieldReader::run(&mut sticky, |r| {
                let names = r.array(true, 2, |r| (r.string(true), r.skip_tags()));
                let (numbers, number, mut tagged) = (r.array_opt(true, 1, FieldReader::i8), r.i16(), 0);
                r.tags(&mut |r, tag| {
                    if tag == 5 {
                        tagged = r.i16();
                    }
                    tag == 5
                });
                (names, numbers, number, tagged)
            });

            assert!(bytes != whole || got.as_ref().is_ok_and(|message| message.3 == 9), "{got:?}");
            assert_eq!((got, sticky.position()), (expected, plain.position()), "{bytes:02x?}");
        }
    }
}
