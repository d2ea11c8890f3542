//! Round-trips every version of every request, response and record: a decoded message is encoded again, and further
//! round trips must not change it. The list of messages is generated along with the samples of the protocol's tests.

use protocol::messages::*;
use protocol::{DecodeError, Reader, VersionRange, Writer};
use std::sync::LazyLock;

use crate::meter;
use crate::sample::{Rng, Sample};
use crate::samples::each_message;

/// One message's codec behind plain functions.
pub struct Message {
    /// Its name in the schema.
    pub name: &'static str,
    /// Versions that it has.
    pub versions: VersionRange,
    /// Decodes it and drops the value.
    pub(crate) read: fn(&mut Reader<'_>, i16) -> Result<(), DecodeError>,
    /// Decodes the message and encodes it again.
    encode: fn(&[u8], i16) -> Vec<u8>,
    /// Bytes of a random value.
    sample: fn(u64, i16) -> Vec<u8>,
}

impl Message {
    /// The number of bytes that the decoder consumed, or `None` if decoding fails.
    fn decode(&self, bytes: &[u8], version: i16) -> Option<usize> {
        let mut reader = Reader::new(bytes);
        (self.read)(&mut reader, version).ok().map(|()| reader.position())
    }
}

/// All messages of the protocol.
pub static MESSAGES: LazyLock<Vec<Message>> = LazyLock::new(messages);

fn messages() -> Vec<Message> {
    let mut all = Vec::new();
    macro_rules! row {
        ($module:ident, $message:ident) => {
            all.push(Message {
                name: stringify!($message),
                versions: $module::$message::VERSIONS,
                read: |reader, version| $module::$message::decode(reader, version).map(drop),
                encode: |bytes, version| {
                    let value = $module::$message::decode(&mut Reader::new(bytes), version);
                    let value = value.expect("it was decoded before");
                    let mut writer = Writer::new();
                    value.encode(&mut writer, version).expect("what was decoded can be encoded");
                    writer.into_bytes().expect("decoded values have their bytes")
                },
                sample: |seed, version| {
                    let value = $module::$message::sample(&mut Rng::new(seed), version);
                    let mut writer = Writer::new();
                    value.encode(&mut writer, version).expect("samples can be encoded");
                    writer.into_bytes().expect("samples have their bytes")
                },
            });
        };
    }
    each_message!(row);
    all
}

/// The first nine bits select the message type, and the next seven its version. The remaining bytes are the message.
pub fn message(data: &[u8]) {
    let &[which, version, ref bytes @ ..] = data else { return };
    let message = &MESSAGES[usize::from(u16::from_le_bytes([which, version >> 7])) % MESSAGES.len()];
    let versions = message.versions;
    let version = versions.min + i16::from(version & 0x7f) % (versions.max - versions.min + 1);
    let Some(taken) = message.decode(bytes, version) else { return };
    meter::unmeasured(|| {
        let what = || format!("{} v{version}", message.name);
        let first = (message.encode)(bytes, version);
        assert!(first.len() <= taken, "{}: {taken} bytes were re-encoded as {}", what(), first.len());
        assert_eq!(message.decode(&first, version), Some(first.len()), "{}", what());
        assert_eq!((message.encode)(&first, version), first, "{}", what());
    });
}

/// Some values of every version of every message.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (which, message) in MESSAGES.iter().enumerate() {
        for version in message.versions.iter() {
            let selector = [which as u8, ((which >> 8) << 7) as u8 | (version - message.versions.min) as u8];
            seeds.extend((0..2).map(|seed| [&selector[..], &(message.sample)(seed, version)].concat()));
        }
    }
    seeds
}

/// The number of bytes consumed by decoding the message with this name.
#[must_use]
pub fn decoded(name: &str, version: i16, bytes: &[u8]) -> Option<usize> {
    let message = find(name, version).or_else(|| MESSAGES.iter().find(|message| message.name == name))?;
    message.decode(bytes, version)
}

/// Bytes of a random value of `version` of the message with this name.
#[must_use]
pub fn sample(name: &str, version: i16, seed: u64) -> Option<Vec<u8>> {
    find(name, version).map(|message| (message.sample)(seed, version))
}

/// A released type and its successor share their name.
fn find(name: &str, version: i16) -> Option<&'static Message> {
    MESSAGES.iter().find(|message| message.name == name && message.versions.contains(version))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The message type is selected by nine bits.
    #[test]
    fn all_messages_can_be_chosen() {
        assert!(MESSAGES.len() <= 512);
        assert!(MESSAGES.iter().all(|message| message.versions.max - message.versions.min < 128));
    }
}
