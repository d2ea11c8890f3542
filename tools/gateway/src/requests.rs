//! What a client asks, read off as its bytes pass: which answers are due, in which order, and in which version.
//!
//! The caller shows what it has received and lets on as much as [`Requests::pass`] says. Only the front of a frame is ever waited
//! for, so that it is known which answer is due before the broker can give one.

use crate::limits::PRODUCE_FRONT_MAX;
use crate::rewrite;
use protocol::{ApiKey, DecodeError, Reader, RequestHeader};
use std::collections::VecDeque;

/// A frame's length, and the first fields of every request: key, version, correlation id.
const FRONT: usize = 4 + 2 + 2 + 4;

/// Behind this version of Produce stands the transaction's name before `acks`.
const TRANSACTIONAL_FROM: i16 = 3;

/// A request whose answer is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingRequest {
    pub(crate) key: i16,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

/// Why a client is not served any longer.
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

/// The requests of one connection.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// Bytes that are still to come of the request whose front was read.
    left: usize,
    /// Bytes that are needed to read the next front, if it is known to need more than [`FRONT`].
    wanted: usize,
}

impl Requests {
    /// True between two requests.
    pub(crate) fn is_between(&self) -> bool {
        self.left == 0
    }

    /// Reads `bytes`, which begin behind those that were let on before; how many of them may go on now. Appends to `asked` what is
    /// due for them.
    pub(crate) fn pass(&mut self, bytes: &mut [u8], asked: &mut VecDeque<PendingRequest>) -> Result<usize, Refused> {
        let mut at = 0;
        loop {
            let now = self.left.min(bytes.len() - at);
            self.left -= now;
            at += now;
            if let Some(len) = bytes[at..].first_chunk().map(|prefix| u32::from_be_bytes(*prefix))
                && !((FRONT - 4) as u32..=i32::MAX.cast_unsigned()).contains(&len)
            {
                return Err(Refused::Length(len));
            }
            if bytes.len() - at < self.wanted.max(FRONT) {
                return Ok(at);
            }
            match Front::read(&mut bytes[at..])? {
                Front::Short { wanted } => {
                    self.wanted = wanted;
                    return Ok(at);
                }
                Front::Whole { frame_bytes, due } => {
                    (self.left, self.wanted) = (frame_bytes, 0);
                    asked.extend(due);
                }
            }
        }
    }
}

enum Front {
    /// This many bytes are needed.
    Short { wanted: usize },
    /// Length of the frame with its prefix, and the answer that it will have.
    Whole { frame_bytes: usize, due: Option<PendingRequest> },
}

impl Front {
    /// Reads at least [`FRONT`] bytes.
    fn read(bytes: &mut [u8]) -> Result<Front, Refused> {
        let mut reader = Reader::new(bytes);
        let len = reader.i32()?.cast_unsigned();
        let mut asked = PendingRequest { key: reader.i16()?, version: reader.i16()?, correlation_id: reader.i32()? };
        let frame_bytes = 4 + len as usize;
        let whole = |due| Ok(Front::Whole { frame_bytes, due });
        let Ok(key) = ApiKey::try_from(asked.key) else { return whole(Some(asked)) };
        let is_readable = rewrite::readable(key).is_none_or(|versions| versions.contains(asked.version));
        match key {
            ApiKey::ApiVersions if !is_readable => {
                // The broker may know the version. It does not know this one, and says so in a way that every client and the
                // gateway can read (KIP-511).
                asked.version = i16::MAX;
                bytes[6..8].copy_from_slice(&asked.version.to_be_bytes());
            }
            // Without frames around them the tokens that follow cannot be told from requests.
            ApiKey::SaslHandshake if asked.version == 0 => return Err(Refused::OldSasl),
            _ if !is_readable => return Err(Refused::Version(key, asked.version)),
            ApiKey::Produce => {
                let front = &bytes[4..bytes.len().min(frame_bytes)];
                let error = match acks(front) {
                    Ok(acks) => return whole((acks != 0).then_some(asked)),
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
                return if wanted > PRODUCE_FRONT_MAX {
                    Err(Refused::Length(len))
                } else {
                    Ok(Front::Short { wanted })
                };
            }
            _ => {}
        }
        whole(Some(asked))
    }
}

/// How many acknowledgements a Produce request wants; it has no answer where it wants none.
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
        let asked = InFlight { key: Q::KEY, version, correlation_id };
        asked.frame("client", |w| request.encode(w, version)).unwrap()
    }

    fn produce(acks: i16, transactional_id: Option<&str>) -> ProduceRequest<'_> {
        ProduceRequest { acks, transactional_id: transactional_id.map(Into::into), ..Default::default() }
    }

    /// What arrives on the other side, and what is due: correlation ids and keys.
    type Passed = (Vec<u8>, Vec<(i32, i16)>);

    /// Passes `stream` in pieces of `size`.
    fn passed(stream: &[u8], size: usize) -> Result<Passed, Refused> {
        let (mut requests, mut asked) = (Requests::default(), VecDeque::new());
        let (mut waiting, mut out) = (Vec::new(), Vec::new());
        for piece in stream.chunks(size) {
            waiting.extend_from_slice(piece);
            let now = requests.pass(&mut waiting, &mut asked)?;
            out.extend(waiting.drain(..now));
        }
        assert!(requests.is_between() && waiting.is_empty());
        Ok((out, asked.iter().map(|asked| (asked.correlation_id, asked.version)).collect()))
    }

    #[test]
    fn what_is_due_does_not_depend_on_how_bytes_arrive() {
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
            let (out, asked) = passed(&stream, size).unwrap();
            assert!(out == stream, "pieces of {size}");
            assert_eq!(asked, [(1, 9), (3, 2), (5, 12), (7, 12), (8, 1)], "pieces of {size}");
        }
    }

    #[test]
    fn a_version_of_api_versions_that_is_too_new_becomes_one_that_nobody_knows() {
        let mut stream = frame(&ApiVersionsRequest::default(), 4, 1);
        assert_eq!(passed(&stream, 5).unwrap(), (stream.clone(), vec![(1, 4)]));
        stream[7] = 5;
        let (out, asked) = passed(&stream, 5).unwrap();
        assert_eq!((&out[6..8], asked), (&[0x7f, 0xff][..], vec![(1, i16::MAX)]));
        assert_eq!((&out[..6], &out[8..]), (&stream[..6], &stream[8..]));
    }

    #[test]
    fn what_is_refused() {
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
