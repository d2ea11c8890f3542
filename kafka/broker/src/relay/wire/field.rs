//! The encodings of numbers, strings and containers, from which the messages are built.

use std::sync::Arc;

/// A value with one encoding.
pub(super) trait Field: Sized {
    fn put(&self, to: &mut Vec<u8>);

    /// Consumes its bytes. `None` if they are malformed.
    fn get(from: &mut &[u8]) -> Option<Self>;
}

/// Appends values in order.
macro_rules! put {
    ($to:expr; $($value:expr),+) => {{
        let to: &mut Vec<u8> = $to;
        $($value.put(to);)+
    }};
}
pub(super) use put;

/// Encodes a struct as its fields in this order.
macro_rules! fields {
    ($name:ident: $($field:ident),+) => {
        impl Field for $name {
            fn put(&self, to: &mut Vec<u8>) {
                $(self.$field.put(to);)+
            }

            fn get(from: &mut &[u8]) -> Option<$name> {
                Some($name { $($field: Field::get(from)?),+ })
            }
        }
    };
}
pub(super) use fields;

pub(super) fn get<T: Field>(from: &mut &[u8]) -> Option<T> {
    T::get(from)
}

pub(super) fn put_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    put!(to; bytes.len() as u32);
    to.extend_from_slice(bytes);
}

pub(super) fn get_bytes<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size_bytes = get::<u32>(from)? as usize;
    from.split_off(..size_bytes)
}

/// The count reserves no memory, and each item consumes a byte, so a wrong count fails at the end of the input.
pub(super) fn get_list<T>(from: &mut &[u8], item: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..get::<u32>(from)?).map(|_| item(from)).collect()
}

macro_rules! integers {
    ($($integer:ty),+) => {$(
        impl Field for $integer {
            fn put(&self, to: &mut Vec<u8>) {
                to.extend(self.to_be_bytes());
            }

            fn get(from: &mut &[u8]) -> Option<$integer> {
                from.split_off(..size_of::<$integer>())?.try_into().ok().map(<$integer>::from_be_bytes)
            }
        }
    )+};
}
integers!(u8, i16, i32, u32, i64, u64);

macro_rules! strings {
    ($($string:ty),+) => {$(
        impl Field for $string {
            fn put(&self, to: &mut Vec<u8>) {
                put_bytes(to, self.as_bytes());
            }

            fn get(from: &mut &[u8]) -> Option<$string> {
                str::from_utf8(get_bytes(from)?).ok().map(Into::into)
            }
        }
    )+};
}
strings!(String, Arc<str>);

impl Field for () {
    fn put(&self, _: &mut Vec<u8>) {}

    fn get(_: &mut &[u8]) -> Option<()> {
        Some(())
    }
}

impl Field for bool {
    fn put(&self, to: &mut Vec<u8>) {
        to.push(u8::from(*self));
    }

    fn get(from: &mut &[u8]) -> Option<bool> {
        Some(get::<u8>(from)? != 0)
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, to: &mut Vec<u8>) {
        put!(to; self.0, self.1);
    }

    fn get(from: &mut &[u8]) -> Option<(A, B)> {
        Some((get(from)?, get(from)?))
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, to: &mut Vec<u8>) {
        put!(to; self.is_some());
        self.iter().for_each(|value| value.put(to));
    }

    fn get(from: &mut &[u8]) -> Option<Option<T>> {
        if get(from)? { get(from).map(Some) } else { Some(None) }
    }
}

impl<T: Field, E: Field> Field for Result<T, E> {
    fn put(&self, to: &mut Vec<u8>) {
        match self {
            Ok(value) => put!(to; true, value),
            Err(error) => put!(to; false, error),
        }
    }

    fn get(from: &mut &[u8]) -> Option<Result<T, E>> {
        if get(from)? { get(from).map(Ok) } else { get(from).map(Err) }
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, to: &mut Vec<u8>) {
        put!(to; self.len() as u32);
        self.iter().for_each(|item| item.put(to));
    }

    fn get(from: &mut &[u8]) -> Option<Vec<T>> {
        get_list(from, get)
    }
}
