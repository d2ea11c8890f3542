//! Maps an API key to its request type, for every request that the protocol crate can decode.

use crate::messages::MESSAGES;
use protocol::messages::keys::{TELEMETRY_VERSIONS, VERSIONS};
use protocol::{ApiKey, DecodeError, Reader};

/// The keys of the requests that a broker advertises.
pub const KEYS: &[ApiKey] = &{
    let (mut keys, mut index) = ([ApiKey::Produce; VERSIONS.len() + TELEMETRY_VERSIONS.len()], 0);
    while index < keys.len() {
        keys[index] =
            if index < VERSIONS.len() { VERSIONS[index].key } else { TELEMETRY_VERSIONS[index - VERSIONS.len()].key };
        index += 1;
    }
    keys
};

/// Decodes the body of a request; versions out of range and unknown keys are errors like any other.
pub fn decode(key: i16, version: i16, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    let name = ApiKey::try_from(key)?.name();
    // A released type and its successor share their name, and the broker decodes with the successor.
    let types = MESSAGES.iter().filter(|message| message.name.strip_suffix("Request") == Some(name));
    types.max_by_key(|message| message.versions.max).map_or(Ok(()), |message| (message.read)(reader, version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_supported_request_is_decoded() {
        for key in KEYS.iter().filter(|key| protocol::supported(**key).is_some()) {
            assert!(decode(*key as i16, i16::MAX, &mut Reader::new(&[])).is_err(), "{key:?} has no decoder");
        }
    }
}
