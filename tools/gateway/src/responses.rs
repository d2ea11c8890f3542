//! Forwards a broker's responses to the client. A response that may contain broker addresses is buffered until it is
//! complete, and gets the gateway's addresses ([`rewrite`]). All others are streamed in the chunks in which they
//! arrive.
//!
//! | response | handling |
//! |---|---|
//! | may contain addresses | buffered and rewritten |
//! | Fetch, longer than [`FETCH_BUFFERED_BYTES_MAX`] | streamed; [`crate::fetch_walk`] hides its addresses |
//! | any other | streamed |

use crate::fetch_walk::{FetchWalk, MalformedFetch, UNKNOWN_TAG};
use crate::limits::{BUFFERED_BYTES_MAX, FETCH_BUFFERED_BYTES_MAX};
use crate::requests::PendingRequest;
use crate::rewrite::{self, RewriteError, ToLocal, may_need_rewrite};
use bytes::{Bytes, BytesMut};
use protocol::ApiKey;
use protocol::client::InFlight;
use std::collections::VecDeque;

/// The size of a frame's length prefix and correlation id.
const HEADER_BYTES: usize = 4 + 4;

/// Why the rest of a broker's stream cannot be forwarded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResponseError {
    #[error("a response of {0} bytes")]
    Length(u32),
    #[error("a response to request {got}, expected {expected:?}")]
    Order { got: i32, expected: Option<i32> },
    #[error(transparent)]
    Fetch(#[from] MalformedFetch),
    #[error(transparent)]
    Rewrite(#[from] RewriteError),
}

/// The response parser of one stream.
#[derive(Debug, Default)]
pub(crate) struct Responses {
    state: State,
}

#[derive(Debug)]
enum State {
    /// Collecting the first [`HEADER_BYTES`] bytes of a response.
    Header(BytesMut),
    /// Streaming a response, of which `left` bytes remain.
    Forward { left: usize },
    /// As `Forward`, while scanning for the tagged field with the addresses.
    Scan { left: usize, walk: FetchWalk },
    /// Buffering a response of `len` bytes, including its length prefix.
    Buffer { len: usize, request: InFlight, buffered: BytesMut },
}

impl Default for State {
    fn default() -> Self {
        State::Header(BytesMut::new())
    }
}

impl Responses {
    /// Consumes the next bytes of the stream, and appends the bytes for the client to `out`.
    pub(crate) fn push(
        &mut self,
        mut bytes: Bytes,
        pending: &mut VecDeque<PendingRequest>,
        to_local: &mut ToLocal<'_>,
        out: &mut Vec<Bytes>,
    ) -> Result<(), ResponseError> {
        while !bytes.is_empty() {
            let left = match &mut self.state {
                State::Header(buffered) if buffered.is_empty() && bytes.len() >= HEADER_BYTES => {
                    self.state = State::begin(&bytes[..HEADER_BYTES], pending)?;
                    continue;
                }
                State::Header(buffered) => {
                    let missing = HEADER_BYTES - buffered.len();
                    buffered.extend_from_slice(&bytes.split_to(missing.min(bytes.len())));
                    if buffered.len() == HEADER_BYTES {
                        let front = buffered.split().freeze();
                        self.state = State::begin(&front, pending)?;
                        self.consume(front, to_local, out)?;
                    }
                    continue;
                }
                State::Forward { left } | State::Scan { left, .. } => *left,
                State::Buffer { len, buffered, .. } => *len - buffered.len(),
            };
            let chunk = bytes.split_to(left.min(bytes.len()));
            self.consume(chunk, to_local, out)?;
        }
        Ok(())
    }

    /// Consumes a chunk of the current response.
    fn consume(
        &mut self,
        mut chunk: Bytes,
        to_local: &mut ToLocal<'_>,
        out: &mut Vec<Bytes>,
    ) -> Result<(), ResponseError> {
        let is_complete = match &mut self.state {
            State::Header(_) => unreachable!("a response is in progress"),
            State::Forward { left } => {
                *left -= chunk.len();
                out.push(chunk);
                *left == 0
            }
            State::Scan { left, walk } => {
                *left -= chunk.len();
                while let Some(at) = walk.find(&chunk)? {
                    out.push(chunk.split_to(at));
                    chunk = chunk.split_off(1);
                    out.push(Bytes::from_static(&[UNKNOWN_TAG]));
                }
                out.push(chunk);
                if *left == 0 && !walk.is_at_end() {
                    return Err(MalformedFetch.into());
                }
                *left == 0
            }
            State::Buffer { len, request, buffered } => {
                // Most responses arrive in one chunk, which needs no copy.
                let whole = if chunk.len() == *len {
                    chunk
                } else {
                    buffered.extend_from_slice(&chunk);
                    if buffered.len() < *len {
                        return Ok(());
                    }
                    buffered.split().freeze()
                };
                let changed = rewrite::rewritten(request, &whole[4..], to_local)?;
                out.push(changed.map_or(whole, Bytes::from));
                true
            }
        };
        if is_complete {
            self.state = State::default();
        }
        Ok(())
    }
}

impl State {
    /// The state for the response that begins with `front`. The caller must still consume those bytes.
    fn begin(front: &[u8], pending: &mut VecDeque<PendingRequest>) -> Result<State, ResponseError> {
        let number = |at: usize| i32::from_be_bytes([front[at], front[at + 1], front[at + 2], front[at + 3]]);
        let (length, got) = (number(0), number(4));
        let invalid_length = ResponseError::Length(length.cast_unsigned());
        // Every response has at least a correlation id.
        let Some(len) = usize::try_from(length).ok().filter(|len| *len >= 4) else { return Err(invalid_length) };
        let expected = pending.pop_front();
        let Some(PendingRequest { key, version, correlation_id }) =
            expected.filter(|request| request.correlation_id == got)
        else {
            return Err(ResponseError::Order { got, expected: expected.map(|request| request.correlation_id) });
        };
        let left = len + 4;
        match ApiKey::try_from(key).map(|key| InFlight { key, version, correlation_id }) {
            Ok(request) if may_need_rewrite(request.key, version) => match request.key {
                ApiKey::Fetch if left > FETCH_BUFFERED_BYTES_MAX => Ok(State::Scan { left, walk: FetchWalk::new() }),
                _ if left > BUFFERED_BYTES_MAX => Err(invalid_length),
                _ => Ok(State::Buffer { len: left, request, buffered: BytesMut::new() }),
            },
            _ => Ok(State::Forward { left }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rewrite::LocalAddress;
    use protocol::messages::fetch::{FetchableTopicResponse, NodeEndpoint, PartitionData};
    use protocol::messages::{FetchResponse, HeartbeatResponse, MetadataResponse, metadata::MetadataResponseBroker};
    use protocol::{EncodeError, Reader, Records, Writer};

    fn frame(pending: &PendingRequest, body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
        let (key, version) = (ApiKey::try_from(pending.key).unwrap(), pending.version);
        rewrite::framed(&InFlight { key, version, correlation_id: pending.correlation_id }, body).unwrap()
    }

    fn fetched(records: &[u8]) -> FetchResponse<'_> {
        let partition = PartitionData { records: Records::Bytes(records), ..Default::default() };
        let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
        let endpoint = NodeEndpoint { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
        FetchResponse { responses: vec![topic], node_endpoints: vec![endpoint], ..Default::default() }
    }

    fn pushed(stream: &[u8], pending: &[PendingRequest], size: usize) -> Result<Vec<u8>, ResponseError> {
        let (mut responses, mut pending, mut out) =
            (Responses::default(), pending.iter().copied().collect(), Vec::new());
        let mut to_local = |id: i32, host: &str, port: i32| {
            assert_eq!((host, port), ("far", 1));
            Ok(LocalAddress { host: "gateway.here".to_owned(), port: 100 + id as u16 })
        };
        for chunk in stream.chunks(size) {
            responses.push(Bytes::copy_from_slice(chunk), &mut pending, &mut to_local, &mut out)?;
        }
        Ok(out.concat())
    }

    #[test]
    fn each_response_is_handled_according_to_its_request() {
        let request =
            |correlation_id, key: ApiKey, version| PendingRequest { key: key as i16, version, correlation_id };
        let pending = [
            request(0, ApiKey::Metadata, 9),
            request(1, ApiKey::Heartbeat, 4),
            request(2, ApiKey::Fetch, 17),
            request(3, ApiKey::Fetch, 17),
            request(4, ApiKey::Fetch, 15),
        ];
        let brokers = vec![MetadataResponseBroker { node_id: 1, host: "far".into(), port: 1, rack: None }];
        let metadata = MetadataResponse { brokers, ..Default::default() };
        let (small, large) = (vec![1; 1000], vec![2; 100_000]);
        let mut plain = fetched(&large);
        plain.node_endpoints.clear();
        let frames = [
            frame(&pending[0], |w| metadata.encode(w, 9)),
            frame(&pending[1], |w| HeartbeatResponse::default().encode(w, 4)),
            frame(&pending[2], |w| fetched(&small).encode(w, 17)),
            frame(&pending[3], |w| fetched(&large).encode(w, 17)),
            frame(&pending[4], |w| plain.encode(w, 15)),
        ];
        let stream = frames.concat();
        let expect = pushed(&stream, &pending, stream.len()).unwrap();
        for size in [1, 5, 8, 9, 1400] {
            assert!(pushed(&stream, &pending, size).unwrap() == expect, "pieces of {size}");
        }

        let (mut at, mut got) = (0, Vec::new());
        while at < expect.len() {
            let len = i32::from_be_bytes(expect[at..at + 4].try_into().unwrap()) as usize;
            got.push(&expect[at + 4..at + 4 + len]);
            at += 4 + len;
        }
        let body = |index: usize, header: usize| Reader::new(&got[index][header..]);
        let metadata = MetadataResponse::decode(&mut body(0, 5), 9).unwrap();
        assert_eq!((&*metadata.brokers[0].host, metadata.brokers[0].port), ("gateway.here", 101));
        assert_eq!(got[1], &frames[1][4..]);
        let held = FetchResponse::decode(&mut body(2, 5), 17).unwrap();
        assert_eq!((&*held.node_endpoints[0].host, held.node_endpoints[0].port), ("gateway.here", 102));
        let walked = FetchResponse::decode(&mut body(3, 5), 17).unwrap();
        assert!(walked.node_endpoints.is_empty() && got[3].len() == frames[3].len() - 4);
        assert_eq!(walked.responses[0].partitions[0].records, Records::Bytes(&large));
        assert_eq!(got[4], &frames[4][4..]);
    }

    #[test]
    fn unexpected_and_malformed_responses_are_errors() {
        let pending = PendingRequest { key: ApiKey::Metadata as i16, version: 0, correlation_id: 7 };
        let order = |bytes: &[u8], pending: &[PendingRequest]| pushed(bytes, pending, 3).unwrap_err().to_string();
        assert_eq!(order(&[0, 0, 0, 4, 0, 0, 0, 8], &[pending]), "a response to request 8, expected Some(7)");
        assert_eq!(order(&[0, 0, 0, 4, 0, 0, 0, 7], &[]), "a response to request 7, expected None");
        assert_eq!(order(&[0, 0, 0, 3, 0, 0, 0, 7], &[pending]), "a response of 3 bytes");
        assert_eq!(order(&[0xff; 8], &[pending]), "a response of 4294967295 bytes");
        assert_eq!(order(&[0x7f, 0, 0, 0, 0, 0, 0, 7], &[pending]), "a response of 2130706432 bytes");
        assert!(order(&[0, 0, 0, 5, 0, 0, 0, 7, 1], &[pending]).contains("cannot be read"));
    }
}
