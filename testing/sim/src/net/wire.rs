//! A client's connection: Kafka frames over a simulated peer, with responses in the order of the requests.

use crate::checks::Violation;
use crate::net::peer::Peer;
use protocol::client::{Answer, AnswerError, Api, InFlight, Incoming};
use protocol::{ApiKey, Reader};
use std::collections::VecDeque;

/// Decodes the response to `in_flight`. Unlike a real client, the simulator allows no trailing bytes.
pub(crate) fn decode<Q: Api>(in_flight: &InFlight, frame: Vec<u8>) -> Result<Answer<Q>, AnswerError> {
    let mut reader = Reader::new(in_flight.body(&frame)?);
    Q::decode_response(&mut reader, in_flight.version)?;
    reader.finish()?;
    Answer::new(in_flight, frame)
}

/// One connection of one client.
pub(crate) struct Link {
    peer: Peer,
    client_id: &'static str,
    incoming: Incoming,
    /// Responses that have arrived and were not polled yet.
    frames: VecDeque<Vec<u8>>,
    next_correlation_id: i32,
    /// Requests that await their responses.
    pending: VecDeque<InFlight>,
}

impl Link {
    pub(crate) fn new(peer: Peer, client_id: &'static str) -> Link {
        Link {
            peer,
            client_id,
            incoming: Incoming::default(),
            frames: VecDeque::new(),
            next_correlation_id: 0,
            pending: VecDeque::new(),
        }
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The API of the oldest pending request.
    pub(crate) fn oldest_pending_api(&self) -> Option<ApiKey> {
        self.pending.front().map(|in_flight| in_flight.key)
    }

    /// Sends a request that expects a response.
    pub(crate) fn send<Q: Api>(&mut self, version: i16, request: &Q) {
        let in_flight = self.send_oneway(version, request);
        self.pending.push_back(in_flight);
    }

    /// Sends a request without waiting for a response, as for `acks=0`.
    pub(crate) fn send_oneway<Q: Api>(&mut self, version: i16, request: &Q) -> InFlight {
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.next_correlation_id };
        self.next_correlation_id += 1;
        #[expect(clippy::expect_used, reason = "requests of ours are small and valid")]
        let frame =
            in_flight.frame(self.client_id, |w| request.encode(w, version)).expect("a request of ours can be written");
        self.peer.write(&frame);
        in_flight
    }

    /// The next response's request and frame, once the frame is complete.
    pub(crate) fn poll(&mut self, who: &str) -> Result<Option<(InFlight, Vec<u8>)>, Violation> {
        let bad = |what: &'static str, error: String| Violation::MalformedResponse { who: who.to_owned(), what, error };
        let new = self.peer.read();
        let mut rest = &new[..];
        while let Some(frame) = self.incoming.take(&mut rest).map_err(|error| bad("a frame", error.to_string()))? {
            self.frames.push_back(frame);
        }
        let Some(frame) = self.frames.pop_front() else { return Ok(None) };
        // An unsolicited response matches no correlation id, and so is reported as out of order.
        let unsolicited = InFlight { key: ApiKey::ApiVersions, version: 0, correlation_id: -2 };
        let in_flight = self.pending.pop_front().unwrap_or(unsolicited);
        match in_flight.body(&frame) {
            Ok(_) => Ok(Some((in_flight, frame))),
            Err(AnswerError::OtherRequest { got, expected }) => {
                Err(Violation::ResponsesOutOfOrder { who: who.to_owned(), expected, got })
            }
            Err(AnswerError::Unreadable(error)) => Err(bad(in_flight.key.name(), error.to_string())),
        }
    }
}
