//! Parses a client's requests as they are forwarded, to learn which responses to expect, in which order and version.
//!
//! The caller passes in what it has received, and forwards as many bytes as [`Requests::pass`] returns. Only the start
//! of a frame is ever held back, so that the expected response is known before the broker can send it.

use crate::limits::PRODUCE_PREFIX_BYTES_MAX;
use crate::rewrite;
use protocol::{ApiKey, DecodeError, Reader, RequestHeader};
use std::collections::VecDeque;

/// The size of a frame's length prefix and the first fields of every request: API key, version and correlation id.
const HEADER_BYTES: usize = 4 + 2 + 2 + 4;

/// From this version on, Produce has the transactional id before `acks`.
const TRANSACTIONAL_FROM: i16 = 3;

/// A request that awaits its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingRequest {
    pub(crate) key: i16,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

/// Why a client is disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("a request of {0} bytes")]
    Length(u32),
    #[error(
        "{0:?} in version {1}, whose responses the gateway cannot read; its ApiVersions response lists the supported versions"
    )]
    Version(ApiKey, i16),
    #[error("pre-1.0 SASL (SaslHandshake in version 0); the client has to use version 1")]
    OldSasl,
    #[error("a Produce request that cannot be read: {0}")]
    Unreadable(#[from] DecodeError),
}

/// The request parser of one connection.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// The bytes that remain of the request whose header has been read.
    left: usize,
    /// The bytes needed to read the next header, if that is known to be more than [`HEADER_BYTES`].
    wanted: usize,
}

impl Requests {
    /// Whether the stream is at a boundary between two requests.
    pub(crate) fn is_at_boundary(&self) -> bool {
        self.left == 0
    }

    /// Parses `bytes`, which follow those already forwarded, and returns how many of them may be forwarded now.
    /// Requests that expect a response are appended to `pending`.
    pub(crate) fn pass(&mut self, bytes: &mut [u8], pending: &mut VecDeque<PendingRequest>) -> Result<usize, Refused> {
        let mut at = 0;
        loop {
            let forwardable = self.left.min(bytes.len() - at);
            self.left -= forwardable;
            at += forwardable;
            if let Some(len) = bytes[at..].first_chunk().map(|prefix| u32::from_be_bytes(*prefix))
                && !((HEADER_BYTES - 4) as u32..=i32::MAX.cast_unsigned()).contains(&len)
            {
                return Err(Refused::Length(len));
            }
            if bytes.len() - at < self.wanted.max(HEADER_BYTES) {
                return Ok(at);
            }
            match Header::read(&mut bytes[at..])? {
                Header::Incomplete { wanted } => {
                    self.wanted = wanted;
                    return Ok(at);
                }
                Header::Complete { frame_bytes, awaiting } => {
                    (self.left, self.wanted) = (frame_bytes, 0);
                    pending.extend(awaiting);
                }
            }
        }
    }
}

enum Header {
    /// The header is incomplete, and needs this many bytes.
    Incomplete { wanted: usize },
    /// The frame's length including its prefix, and the request if it expects a response.
    Complete { frame_bytes: usize, awaiting: Option<PendingRequest> },
}

impl Header {
    /// `bytes` must have at least [`HEADER_BYTES`] bytes.
    fn read(bytes: &mut [u8]) -> Result<Header, Refused> {
        let mut reader = Reader::new(bytes);
        let len = reader.i32()?.cast_unsigned();
        let mut pending = PendingRequest { key: reader.i16()?, version: reader.i16()?, correlation_id: reader.i32()? };
        let frame_bytes = 4 + len as usize;
        let whole = |awaiting| Ok(Header::Complete { frame_bytes, awaiting });
        let Ok(key) = ApiKey::try_from(pending.key) else { return whole(Some(pending)) };
        let is_readable = rewrite::readable(key).is_none_or(|versions| versions.contains(pending.version));
        match key {
            ApiKey::ApiVersions if !is_readable => {
                // The broker may support this version, which the gateway cannot read. No broker supports `i16::MAX`, so
                // it responds with UNSUPPORTED_VERSION in version 0, which every client and the gateway can read
                // (KIP-511).
                pending.version = i16::MAX;
                bytes[6..8].copy_from_slice(&pending.version.to_be_bytes());
            }
            // After version 0 the SASL tokens have no request header, so they cannot be told from requests.
            ApiKey::SaslHandshake if pending.version == 0 => return Err(Refused::OldSasl),
            _ if !is_readable => return Err(Refused::Version(key, pending.version)),
            ApiKey::Produce => {
                let front = &bytes[4..bytes.len().min(frame_bytes)];
                let error = match acks(front) {
                    Ok(acks) => return whole((acks != 0).then_some(pending)),
                    Err(error) => error,
                };

                // The rest of a field, or of the header's tagged fields, may be yet to arrive.
                let wanted = match error {
                    DecodeError::Truncated { at, needed, .. } => 4 + at + needed,
                    DecodeError::Count { count, item_bytes, left, .. } => 4 + front.len() - left + count * item_bytes,
                    _ => return Err(error.into()),
                };
                if wanted > frame_bytes {
                    return Err(error.into());
                }
                return if wanted > PRODUCE_PREFIX_BYTES_MAX {
                    Err(Refused::Length(len))
                } else {
                    Ok(Header::Incomplete { wanted })
                };
            }
            _ => {}
        }
        whole(Some(pending))
    }
}

/// The `acks` of a Produce request. With `acks=0` there is no response.
fn acks(front: &[u8]) -> Result<i16, DecodeError> {
    let mut reader = Reader::new(front);
    let version = RequestHeader::decode(&mut reader)?.api_version;
    if version >= TRANSACTIONAL_FROM {
        reader.string_opt(ApiKey::Produce.is_flexible(version))?;
    }
    reader.i16()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::client::{Api, InFlight};
    use protocol::messages::{ApiVersionsRequest, FetchRequest, MetadataRequest, ProduceRequest, SaslHandshakeRequest};

    fn frame<Q: Api>(request: &Q, version: i16, correlation_id: i32) -> Vec<u8> {
        let pending = InFlight { key: Q::KEY, version, correlation_id };
        pending.frame("client", |w| request.encode(w, version)).unwrap()
    }

    fn produce(acks: i16, transactional_id: Option<&str>) -> ProduceRequest<'_> {
        ProduceRequest { acks, transactional_id: transactional_id.map(Into::into), ..Default::default() }
    }

    /// The forwarded bytes, and the correlation id and version of each expected response.
    type Passed = (Vec<u8>, Vec<(i32, i16)>);

    /// Passes `stream` in chunks of `size`.
    fn passed(stream: &[u8], size: usize) -> Result<Passed, Refused> {
        let (mut requests, mut pending) = (Requests::default(), VecDeque::new());
        let (mut waiting, mut out) = (Vec::new(), Vec::new());
        for chunk in stream.chunks(size) {
            waiting.extend_from_slice(chunk);
            let forwardable = requests.pass(&mut waiting, &mut pending)?;
            out.extend(waiting.drain(..forwardable));
        }
        assert!(requests.is_at_boundary() && waiting.is_empty());
        Ok((out, pending.iter().map(|pending| (pending.correlation_id, pending.version)).collect()))
    }

    #[test]
    fn expected_responses_do_not_depend_on_chunk_size() {
        let long = "t".repeat(3000);
        let stream = [
            frame(&MetadataRequest::default(), 9, 1),
            frame(&produce(0, None), 2, 2),
            frame(&produce(1, None), 2, 3),
            frame(&produce(0, Some("t")), 8, 4),
            frame(&produce(-1, Some(&long)), 12, 5),
            frame(&produce(0, Some(&long)), 12, 6),
            frame(&FetchRequest::default(), 12, 7),
            // A key that the gateway does not know.
            vec![0, 0, 0, 9, 3, 0, 0, 1, 0, 0, 0, 8, 77],
        ]
        .concat();
        for size in [1, 2, 7, 11, 12, 13, 1000, stream.len()] {
            let (out, pending) = passed(&stream, size).unwrap();
            assert!(out == stream, "pieces of {size}");
            assert_eq!(pending, [(1, 9), (3, 2), (5, 12), (7, 12), (8, 1)], "pieces of {size}");
        }
    }

    #[test]
    fn a_too_new_api_versions_request_gets_an_unsupported_version() {
        let mut stream = frame(&ApiVersionsRequest::default(), 4, 1);
        assert_eq!(passed(&stream, 5).unwrap(), (stream.clone(), vec![(1, 4)]));
        stream[7] = 5;
        let (out, pending) = passed(&stream, 5).unwrap();
        assert_eq!((&out[6..8], pending), (&[0x7f, 0xff][..], vec![(1, i16::MAX)]));
        assert_eq!((&out[..6], &out[8..]), (&stream[..6], &stream[8..]));
    }

    #[test]
    fn malformed_and_unsupported_requests_are_refused() {
        let mut metadata = frame(&MetadataRequest::default(), 9, 1);
        metadata[7] = 99;
        let mut long_name = frame(&produce(1, None), 12, 1);
        long_name[..4].copy_from_slice(&i32::MAX.to_be_bytes());
        let at = long_name.len() - 9;
        long_name.splice(at..at + 1, [0xff, 0xff, 0xff, 0x7f]);
        for (stream, expect) in [
            (metadata, Refused::Version(ApiKey::Metadata, 99)),
            (frame(&SaslHandshakeRequest { mechanism: "PLAIN".into() }, 0, 1), Refused::OldSasl),
            (vec![0, 0, 0, 7, 0, 3, 0, 1, 0, 0, 0, 1], Refused::Length(7)),
            (vec![0xff; 12], Refused::Length(u32::MAX)),
            (long_name, Refused::Length(i32::MAX.cast_unsigned())),
        ] {
            assert_eq!(passed(&stream, 5), Err(expect));
        }
        // A frame that ends inside its header.
        let cut = passed(&[0, 0, 0, 8, 0, 0, 0, 9, 0, 0, 0, 1], 12);
        assert!(matches!(cut, Err(Refused::Unreadable(DecodeError::Truncated { .. }))), "{cut:?}");
    }
}
