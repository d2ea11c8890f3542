//! What brokers answer, on its way to the client. An answer that may have a broker's address in it is held until it is whole and gets
//! the gateway's own ([`rewrite`]); all others pass in the pieces in which they come.
//!
//! | answer | |
//! |---|---|
//! | may have addresses | held |
//! | Fetch, longer than [`FETCH_HELD_MAX`] | passes; its addresses get a number that clients step over ([`fetch_walk`](crate::fetch_walk)) |
//! | any other | passes |

use crate::fetch_walk::{FetchWalk, NOBODYS_TAG, OtherShape};
use crate::limits::{FETCH_HELD_MAX, HELD_MAX};
use crate::requests::PendingRequest;
use crate::rewrite::{self, RewriteError, ToLocal, is_looked_into};
use bytes::{Bytes, BytesMut};
use protocol::ApiKey;
use protocol::client::InFlight;
use std::collections::VecDeque;

/// A frame's length and its correlation id.
const FRONT: usize = 4 + 4;

/// Why nothing that a broker says on a stream can be passed on any longer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Broken {
    #[error("a response of {0} bytes")]
    Length(u32),
    #[error("a response to request {got}, expected {expected:?}")]
    Order { got: i32, expected: Option<i32> },
    #[error(transparent)]
    Fetch(#[from] OtherShape),
    #[error(transparent)]
    Rewrite(#[from] RewriteError),
}

/// The answers of one stream.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    state: State,
}

#[derive(Debug)]
enum State {
    /// Fewer bytes of an answer than its front.
    Front(BytesMut),
    /// So many bytes of an answer are still to come, and pass.
    Pass { left: usize },
    /// As `Pass`, with an eye on addresses.
    Walk { left: usize, walk: FetchWalk },
    /// Inside an answer of `len` bytes that is waited for.
    Hold { len: usize, request: InFlight, seen: BytesMut },
}

impl Default for State {
    fn default() -> Self {
        State::Front(BytesMut::new())
    }
}

impl Answers {
    /// Takes the next bytes of the stream, and appends to `out` what the client gets.
    pub(crate) fn push(
        &mut self,
        mut bytes: Bytes,
        asked: &mut VecDeque<PendingRequest>,
        to_local: &mut ToLocal<'_>,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Broken> {
        while !bytes.is_empty() {
            let left = match &mut self.state {
                State::Front(seen) if seen.is_empty() && bytes.len() >= FRONT => {
                    self.state = State::begin(&bytes[..FRONT], asked)?;
                    continue;
                }
                State::Front(seen) => {
                    let missing = FRONT - seen.len();
                    seen.extend_from_slice(&bytes.split_to(missing.min(bytes.len())));
                    if seen.len() == FRONT {
                        let front = seen.split().freeze();
                        self.state = State::begin(&front, asked)?;
                        self.go_on(front, to_local, out)?;
                    }
                    continue;
                }
                State::Pass { left } | State::Walk { left, .. } => *left,
                State::Hold { len, seen, .. } => *len - seen.len(),
            };
            let piece = bytes.split_to(left.min(bytes.len()));
            self.go_on(piece, to_local, out)?;
        }
        Ok(())
    }

    /// Takes a piece of the answer under way.
    fn go_on(&mut self, mut piece: Bytes, to_local: &mut ToLocal<'_>, out: &mut Vec<Bytes>) -> Result<(), Broken> {
        let is_whole = match &mut self.state {
            State::Front(_) => unreachable!("an answer is under way"),
            State::Pass { left } => {
                *left -= piece.len();
                out.push(piece);
                *left == 0
            }
            State::Walk { left, walk } => {
                *left -= piece.len();
                while let Some(at) = walk.find(&piece)? {
                    out.push(piece.split_to(at));
                    piece = piece.split_off(1);
                    out.push(Bytes::from_static(&[NOBODYS_TAG]));
                }
                out.push(piece);
                if *left == 0 && !walk.is_at_end() {
                    return Err(OtherShape.into());
                }
                *left == 0
            }
            State::Hold { len, request, seen } => {
                // Most answers come in one piece, which needs no copy.
                let whole = if piece.len() == *len {
                    piece
                } else {
                    seen.extend_from_slice(&piece);
                    if seen.len() < *len {
                        return Ok(());
                    }
                    seen.split().freeze()
                };
                let changed = rewrite::rewritten(request, &whole[4..], to_local)?;
                out.push(changed.map_or(whole, Bytes::from));
                true
            }
        };
        if is_whole {
            self.state = State::default();
        }
        Ok(())
    }
}

impl State {
    /// The answer that begins with `front`, which is still to be taken.
    fn begin(front: &[u8], asked: &mut VecDeque<PendingRequest>) -> Result<State, Broken> {
        let number = |at: usize| i32::from_be_bytes([front[at], front[at + 1], front[at + 2], front[at + 3]]);
        let (length, got) = (number(0), number(4));
        let wrong = Broken::Length(length.cast_unsigned());
        // The correlation id is the least that an answer has.
        let Some(len) = usize::try_from(length).ok().filter(|len| *len >= 4) else { return Err(wrong) };
        let expected = asked.pop_front();
        let Some(PendingRequest { key, version, correlation_id }) =
            expected.filter(|asked| asked.correlation_id == got)
        else {
            return Err(Broken::Order { got, expected: expected.map(|asked| asked.correlation_id) });
        };
        let left = len + 4;
        match ApiKey::try_from(key).map(|key| InFlight { key, version, correlation_id }) {
            Ok(request) if is_looked_into(request.key, version) => match request.key {
                ApiKey::Fetch if left > FETCH_HELD_MAX => Ok(State::Walk { left, walk: FetchWalk::new() }),
                _ if left > HELD_MAX => Err(wrong),
                _ => Ok(State::Hold { len: left, request, seen: BytesMut::new() }),
            },
            _ => Ok(State::Pass { left }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rewrite::Local;
    use protocol::messages::fetch::{FetchableTopicResponse, NodeEndpoint, PartitionData};
    use protocol::messages::{FetchResponse, HeartbeatResponse, MetadataResponse, metadata::MetadataResponseBroker};
    use protocol::{EncodeError, Reader, Records, Writer};

    fn frame(asked: &PendingRequest, body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
        let (key, version) = (ApiKey::try_from(asked.key).unwrap(), asked.version);
        rewrite::framed(&InFlight { key, version, correlation_id: asked.correlation_id }, body).unwrap()
    }

    fn fetched(records: &[u8]) -> FetchResponse<'_> {
        let partition = PartitionData { records: Records::Bytes(records), ..Default::default() };
        let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
        let endpoint = NodeEndpoint { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
        FetchResponse { responses: vec![topic], node_endpoints: vec![endpoint], ..Default::default() }
    }

    fn pushed(stream: &[u8], asked: &[PendingRequest], size: usize) -> Result<Vec<u8>, Broken> {
        let (mut answers, mut asked, mut out) = (Answers::default(), asked.iter().copied().collect(), Vec::new());
        let mut to_local = |id: i32, host: &str, port: i32| {
            assert_eq!((host, port), ("far", 1));
            Ok(Local { host: "gateway.here".to_owned(), port: 100 + id as u16 })
        };
        for piece in stream.chunks(size) {
            answers.push(Bytes::copy_from_slice(piece), &mut asked, &mut to_local, &mut out)?;
        }
        Ok(out.concat())
    }

    #[test]
    fn each_answer_is_treated_by_what_was_asked() {
        let request =
            |correlation_id, key: ApiKey, version| PendingRequest { key: key as i16, version, correlation_id };
        let asked = [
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
            frame(&asked[0], |w| metadata.encode(w, 9)),
            frame(&asked[1], |w| HeartbeatResponse::default().encode(w, 4)),
            frame(&asked[2], |w| fetched(&small).encode(w, 17)),
            frame(&asked[3], |w| fetched(&large).encode(w, 17)),
            frame(&asked[4], |w| plain.encode(w, 15)),
        ];
        let stream = frames.concat();
        let expect = pushed(&stream, &asked, stream.len()).unwrap();
        for size in [1, 5, 8, 9, 1400] {
            assert!(pushed(&stream, &asked, size).unwrap() == expect, "pieces of {size}");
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
    fn answers_that_nobody_asked_for() {
        let asked = PendingRequest { key: ApiKey::Metadata as i16, version: 0, correlation_id: 7 };
        let order = |bytes: &[u8], asked: &[PendingRequest]| pushed(bytes, asked, 3).unwrap_err().to_string();
        assert_eq!(order(&[0, 0, 0, 4, 0, 0, 0, 8], &[asked]), "a response to request 8, expected Some(7)");
        assert_eq!(order(&[0, 0, 0, 4, 0, 0, 0, 7], &[]), "a response to request 7, expected None");
        assert_eq!(order(&[0, 0, 0, 3, 0, 0, 0, 7], &[asked]), "a response of 3 bytes");
        assert_eq!(order(&[0xff; 8], &[asked]), "a response of 4294967295 bytes");
        assert_eq!(order(&[0x7f, 0, 0, 0, 0, 0, 0, 7], &[asked]), "a response of 2130706432 bytes");
        assert!(order(&[0, 0, 0, 5, 0, 0, 0, 7, 1], &[asked]).contains("cannot be read"));
    }
}
