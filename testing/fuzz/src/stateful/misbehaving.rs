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

/// A request that was sent completely.
struct PendingRequest {
    correlation: i32,
    key: i16,
    version: i16,
}

/// The connection.
pub(super) struct MisbehavingClient {
    pub(super) peer: SimPeer,
    /// Sent bytes that do not yet form a complete frame.
    unfinished: Vec<u8>,
    /// Whether an invalid frame was sent, after which nothing counts as a request.
    broken: bool,
    pending: VecDeque<PendingRequest>,
    incoming: Incoming,
}

impl MisbehavingClient {
    pub(super) fn new(peer: SimPeer) -> MisbehavingClient {
        MisbehavingClient {
            peer,
            unfinished: Vec::new(),
            broken: false,
            pending: VecDeque::new(),
            incoming: Incoming::default(),
        }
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
                    Some(&[k, key, v, version, a, b, c, d]) => self.pending.push_back(PendingRequest {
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
        let received = self.peer.read(usize::MAX);
        let mut rest = &received[..];
        while let Some(frame) = self.incoming.take(&mut rest).expect("a valid response length") {
            let request = self.pending.pop_front().unwrap_or_else(|| panic!("unsolicited response {frame:02x?}"));
            check_response(&request, &frame, learned);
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
fn check_response(request: &PendingRequest, frame: &[u8], learned: &mut Learned) {
    let key = ApiKey::try_from(request.key).expect("only known APIs get a response");
    let served = supported(key).expect("only supported APIs get a response");
    let is_old = legacy(key).is_some_and(|old| old.contains(request.version));
    // An ApiVersions request with an unsupported version gets a version 0 response.
    let version = if served.contains(request.version) || is_old { request.version } else { 0 };
    assert!(version == request.version || key == ApiKey::ApiVersions, "{key:?} v{} got a response", request.version);
    let request = InFlight { key, version, correlation_id: request.correlation };
    let body = request.body(frame).expect("responses are in request order");
    let taken = messages::decoded(&format!("{}Response", key.name()), version, body);
    assert_eq!(taken, Some(body.len()), "{key:?} v{version}: {body:02x?}");
    learned.note(key, version, body);
}

impl Learned {
    fn note(&mut self, key: ApiKey, version: i16, body: &[u8]) {
        let mut reader = Reader::new(body);
        match key {
            ApiKey::JoinGroup => {
                if let Ok(response) = JoinGroupResponse::decode(&mut reader, version)
                    && !response.member_id.is_empty()
                {
                    self.member = response.member_id.into_owned();
                    self.generation = response.generation_id;
                }
            }
            ApiKey::InitProducerId => {
                if let Ok(response) = InitProducerIdResponse::decode(&mut reader, version) {
                    self.producer = (response.producer_id, response.producer_epoch);
                }
            }
            ApiKey::Fetch => {
                if let Ok(response) = FetchResponse::decode(&mut reader, version)
                    && response.session_id != 0
                {
                    self.session = (response.session_id, self.session.1 + 1);
                }
            }
            ApiKey::Metadata => {
                // The well-behaved client's topic is out of bounds: by its id it could be written to, or deleted.
                let usable = |topic: &&MetadataResponseTopic<'_>| {
                    topic.error_code == 0 && topic.name.as_deref() != Some(super::well_behaved::TOPIC)
                };
                if let Ok(response) = MetadataResponse::decode(&mut reader, version)
                    && let Some(topic) = response.topics.iter().find(usable)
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
