//! A message's encoder and decoder as values, so that a test's body is compiled once and not for each of hundreds of messages.

use protocol::{DecodeError, EncodeError, Reader, VersionRange, Writer};

use crate::sample::{Rng, Sample};

type Encode<T> = fn(&T, &mut Writer, i16) -> Result<(), EncodeError>;
type Decode<T> = fn(&mut Reader<'static>, i16) -> Result<T, DecodeError>;

/// The functions of one message type.
pub(crate) struct Typed<T>(pub(crate) Encode<T>, pub(crate) Decode<T>);

/// A value is named by its seed; `None` is the default value.
pub(crate) trait Codec {
    fn encode(&self, seed: Option<u64>, version: i16) -> Result<&'static [u8], EncodeError>;
    /// Whether the bytes decode to that value.
    fn decodes_to(&self, r: &mut Reader<'static>, seed: Option<u64>, version: i16) -> Result<bool, DecodeError>;
}

impl<T: Default + PartialEq + Sample> Codec for Typed<T> {
    fn encode(&self, seed: Option<u64>, version: i16) -> Result<&'static [u8], EncodeError> {
        let mut w = Writer::new();
        self.0(&value(seed, version), &mut w, version)?;
        Ok(leaked(w))
    }

    fn decodes_to(&self, r: &mut Reader<'static>, seed: Option<u64>, version: i16) -> Result<bool, DecodeError> {
        Ok(self.1(r, version)? == value(seed, version))
    }
}

pub(crate) struct Message<'c> {
    pub(crate) name: &'static str,
    pub(crate) versions: VersionRange,
    pub(crate) codec: &'c dyn Codec,
}

/// The [`Message`] of a type.
macro_rules! message {
    ($type:ty) => {
        &crate::codec::Message {
            name: stringify!($type),
            versions: <$type>::VERSIONS,
            codec: &crate::codec::Typed(<$type>::encode, <$type>::decode),
        }
    };
}
pub(crate) use message;

fn value<T: Default + Sample>(seed: Option<u64>, version: i16) -> T {
    match seed {
        Some(seed) => T::sample(&mut Rng::new(seed), version),
        None => T::default(),
    }
}

/// A decoded message borrows its bytes, and has the type of the samples only if they live forever.
fn leaked(w: Writer) -> &'static [u8] {
    w.into_bytes().unwrap().leak()
}
