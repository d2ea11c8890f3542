//! A follower's one-way acknowledgement: a Fetch request that only reports durable offsets, and gets no response.
//!
//! It is marked by its `MaxWaitMs`. Unlike a tagged field, that is at the start of the body, so a transport can recognize the
//! request without decoding it.

use crate::ApiKey;

/// The Fetch version of an acknowledgement.
pub const VERSION: i16 = 18;
/// The `MaxWaitMs` of an acknowledgement.
pub const MAX_WAIT_MS: i32 = i32::MIN;

/// Whether a request frame, without its length prefix, is an acknowledgement.
#[inline]
pub fn is_acknowledgement(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Fetch as i16).to_be_bytes()) && has_marker(frame)
}

fn has_marker(frame: &[u8]) -> bool {
    // The header has the API key, the version, the correlation id, the client id after its length, and no tagged fields.
    let [_, _, version_high, version_low, _, _, _, _, length_high, length_low, rest @ ..] = frame else { return false };
    // A null client id has the length -1. A follower always has one.
    let Ok(client_id_bytes) = usize::try_from(i16::from_be_bytes([*length_high, *length_low])) else { return false };
    let Some([0, body @ ..]) = rest.get(client_id_bytes..) else { return false };
    i16::from_be_bytes([*version_high, *version_low]) == VERSION && body.starts_with(&MAX_WAIT_MS.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::InFlight;
    use crate::messages::FetchRequest;
    use crate::writer::FRAME_LENGTH_BYTES;

    fn frame(version: i16, max_wait_ms: i32) -> Vec<u8> {
        let request = FetchRequest { max_wait_ms, ..FetchRequest::default() };
        let header = InFlight { key: ApiKey::Fetch, version, correlation_id: 7 };
        header.frame("ringlog-1", |writer| request.encode(writer, version)).unwrap().split_off(FRAME_LENGTH_BYTES)
    }

    #[test]
    fn only_a_marked_fetch_of_the_right_version_is_an_acknowledgement() {
        let marked = frame(VERSION, MAX_WAIT_MS);
        assert!(is_acknowledgement(&marked));
        assert!(!is_acknowledgement(&frame(VERSION, 0)));
        assert!(!is_acknowledgement(&frame(VERSION - 1, MAX_WAIT_MS)));
        assert!((0..24).all(|length| !is_acknowledgement(&marked[..length])));
    }

    #[test]
    fn a_null_client_id_is_not_read_as_a_long_one() {
        let mut frame = vec![0, 1, 0, 18, 0, 0, 0, 7, 0xff, 0xff];
        frame.resize(frame.len() + usize::from(u16::MAX) + 1, 0);
        frame.extend(MAX_WAIT_MS.to_be_bytes());
        assert!(!is_acknowledgement(&frame));
    }
}
