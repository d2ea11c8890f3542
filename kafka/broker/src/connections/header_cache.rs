//! A connection's previous request header. The next one usually differs only in its correlation id, so comparing bytes replaces
//! decoding it and allocating its client id.

use crate::limits::CACHED_HEADER_BYTES_MAX;
use crate::request::{Disconnect, Header};

/// The API key, the version and the correlation id.
const FIXED_BYTES: usize = 8;

#[derive(Clone, Debug, Default)]
pub(crate) struct HeaderCache {
    header: Option<Header>,
    /// The header's bytes after the correlation id: the client id and any tagged fields.
    rest: Vec<u8>,
}

impl HeaderCache {
    /// Equivalent to [`Header::decode`].
    #[inline]
    pub(crate) fn decode(&mut self, frame: &[u8]) -> Result<(Header, usize), Disconnect> {
        if let Some(header) = &self.header
            && let Some((&[k0, k1, v0, v1, id @ ..], rest)) = frame.split_first_chunk::<FIXED_BYTES>()
            && (i16::from_be_bytes([k0, k1]), i16::from_be_bytes([v0, v1])) == (header.key as i16, header.version)
            && rest.starts_with(&self.rest)
        {
            let header = Header { correlation_id: i32::from_be_bytes(id), ..header.clone() };
            return Ok((header, FIXED_BYTES + self.rest.len()));
        }
        self.replace(frame)
    }

    fn replace(&mut self, frame: &[u8]) -> Result<(Header, usize), Disconnect> {
        let (header, size) = Header::decode(frame)?;
        if size <= CACHED_HEADER_BYTES_MAX {
            self.header = Some(header.clone());
            frame[FIXED_BYTES..size].clone_into(&mut self.rest);
        }
        Ok((header, size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_truncated_header_decodes_as_without_the_cache() {
        // Produce v9, correlation id 7, client "ab", no tags, and a body.
        let frame = [0, 0, 0, 9, 0, 0, 0, 7, 0, 2, b'a', b'b', 0, 5, 0];
        let mut cache = HeaderCache::default();
        for at in 0..frame.len() {
            let mut changed = frame;
            changed[at] ^= 1;
            for next in [&frame, &frame[..at], &frame, &changed] {
                assert_eq!(cache.decode(next), Header::decode(next), "{next:?}");
            }
        }
    }
}
