//! A misbehaving connection. It tracks the requests it sent, and checks the responses against them.

use engine::io::sim::SimPeer;
use protocol::client::{InFlight, Incoming};
use protocol::messages::metadata::MetadataResponseTopic;
use protocol::messages::{FetchResponse, InitProducerIdResponse, JoinGroupResponse, MetadataResponse, ProduceRequest};
use protocol::writer::FRAME_LENGTH_BYTES;
use protocol::{ApiKey, Reader, RequestHeader, Uuid, legacy, supported};
use std::collections::VecDeque;

use crate::messages;

/// The node's configured frame size limit.
const FRAME_BYTES_MAX: usize = 100 << 20;

/// Values from the node's responses, used to build nearly valid requests.
#[derive(Default)]
pub(super) struct Learned {
    pub(super) member: String,
    pub(super) generation: i32,
    pub(super) producer: (i64, i16),
    pub(super) session: (i32, i32),
    pub(super) topic_id: Uuid,
}

/// A request that was sent whole.
struct PendingRequest {
    correlation: i32,
    key: i16,
    version: i16,
}

/// The connection.
pub(super) struct Rogue {
    pub(super) peer: SimPeer,
    /// Sent bytes that do not yet form a complete frame.
    unfinished: Vec<u8>,
    /// Whether an invalid frame was sent, after which nothing counts as a request.
    broken: bool,
    asked: VecDeque<PendingRequest>,
    incoming: Incoming,
}

impl Rogue {
    pub(super) fn new(peer: SimPeer) -> Rogue {
        Rogue { peer, unfinished: Vec::new(), broken: false, asked: VecDeque::new(), incoming: Incoming::default() }
    }

    /// Sends a frame with its length prefix.
    pub(super) fn send_frame(&mut self, frame: &[u8]) {
        self.send(&[&(frame.len() as i32).to_be_bytes()[..], frame].concat());
    }

    /// Sends bytes, and takes note of the requests that they complete.
    pub(super) fn send(&mut self, bytes: &[u8]) {
        self.peer.write(bytes);
        self.unfinished.extend_from_slice(bytes);
        while !self.broken {
            let Some((len, rest)) = self.unfinished.split_first_chunk() else { return };
            let len = i32::from_be_bytes(*len);
            if !(1..=FRAME_BYTES_MAX as i32).contains(&len) {
                self.broken = true;
            } else if rest.len() < len as usize {
                return;
            } else {
                let frame: Vec<u8> = self.unfinished.drain(..4 + len as usize).skip(4).collect();
                match frame.first_chunk::<8>() {
                    Some(_) if is_silent(&frame) => {}
                    Some(&[k, key, v, version, a, b, c, d]) => self.asked.push_back(PendingRequest {
                        key: i16::from_be_bytes([k, key]),
                        version: i16::from_be_bytes([v, version]),
                        correlation: i32::from_be_bytes([a, b, c, d]),
                    }),
                    None => self.broken = true,
                }
            }
        }
    }

    /// Reads the responses. Each must match a request, in request order.
    pub(super) fn read(&mut self, learned: &mut Learned) {
        let came = self.peer.read(usize::MAX);
        let mut rest = &came[..];
        while let Some(frame) = self.incoming.take(&mut rest).expect("a length that an answer can have") {
            let asked = self.asked.pop_front().unwrap_or_else(|| panic!("nobody asked for {frame:02x?}"));
            check_answer(&asked, &frame, learned);
        }
    }
}

/// Whether this is Produce with acks=0, the only request without a response.
fn is_silent(frame: &[u8]) -> bool {
    let mut reader = Reader::new(frame);
    let Ok(header) = RequestHeader::decode(&mut reader) else { return false };
    let produce = header.api_key == ApiKey::Produce as i16;
    produce && ProduceRequest::decode(&mut reader, header.api_version).is_ok_and(|request| request.acks == 0)
}

/// The whole response must decode as its API and version.
fn check_answer(asked: &PendingRequest, frame: &[u8], learned: &mut Learned) {
    let key = ApiKey::try_from(asked.key).expect("what is answered is known");
    let served = supported(key).expect("what is answered is served");
    let is_old = legacy(key).is_some_and(|old| old.contains(asked.version));
    // An ApiVersions request with an unsupported version gets a version 0 response.
    let version = if served.contains(asked.version) || is_old { asked.version } else { 0 };
    assert!(version == asked.version || key == ApiKey::ApiVersions, "{key:?} v{} was answered", asked.version);
    let asked = InFlight { key, version, correlation_id: asked.correlation };
    let body = asked.body(frame).expect("answers are in the order of the requests");
    let taken = messages::decoded(&format!("{}Response", key.name()), version, body);
    assert_eq!(taken, Some(body.len()), "{key:?} v{version}: {body:02x?}");
    learned.note(key, version, body);
}

impl Learned {
    fn note(&mut self, key: ApiKey, version: i16, body: &[u8]) {
        let mut reader = Reader::new(body);
        match key {
            ApiKey::JoinGroup => {
                if let Ok(answer) = JoinGroupResponse::decode(&mut reader, version)
                    && !answer.member_id.is_empty()
                {
                    self.member = answer.member_id.into_owned();
                    self.generation = answer.generation_id;
                }
            }
            ApiKey::InitProducerId => {
                if let Ok(answer) = InitProducerIdResponse::decode(&mut reader, version) {
                    self.producer = (answer.producer_id, answer.producer_epoch);
                }
            }
            ApiKey::Fetch => {
                if let Ok(answer) = FetchResponse::decode(&mut reader, version)
                    && answer.session_id != 0
                {
                    self.session = (answer.session_id, self.session.1 + 1);
                }
            }
            ApiKey::Metadata => {
                // The honest client's topic is out of bounds: by its id it could be written to, or deleted.
                let usable = |topic: &&MetadataResponseTopic<'_>| {
                    topic.error_code == 0 && topic.name.as_deref() != Some(super::honest::TOPIC)
                };
                if let Ok(answer) = MetadataResponse::decode(&mut reader, version)
                    && let Some(topic) = answer.topics.iter().find(usable)
                {
                    self.topic_id = topic.topic_id;
                }
            }
            _ => {}
        }
    }
}

/// A request's header and body, without a length.
pub(super) fn frame(key: ApiKey, version: i16, correlation_id: i32, body: &[u8]) -> Vec<u8> {
    let header = InFlight { key, version, correlation_id }.frame("rogue", |_| Ok(())).expect("a short client id fits");
    [&header[FRAME_LENGTH_BYTES..], body].concat()
}
