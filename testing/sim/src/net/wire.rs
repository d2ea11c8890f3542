//! A client's connection: Kafka frames over a simulated peer, answers in the order of the requests.

use crate::checks::Violation;
use crate::net::peer::Peer;
use protocol::client::{AnswerError, Api, InFlight, Incoming};
use protocol::{ApiKey, DecodeError, Reader};
use std::collections::VecDeque;

/// An answer's frame and what it answers.
pub(crate) struct Answer {
    pub(crate) asked: InFlight,
    frame: Vec<u8>,
    /// Where the body begins.
    body: usize,
}

impl Answer {
    /// The response, behind which nothing may stand.
    pub(crate) fn read<Q: Api>(&self, who: &str) -> Result<Q::Response<'_>, Violation> {
        let mut reader = Reader::new(&self.frame[self.body..]);
        let response = Q::decode_response(&mut reader, self.asked.version);
        let whole = response.and_then(|response| reader.finish().map(|()| response));
        whole.map_err(|error| self.wrong(who, error))
    }

    /// What it means that a part of it cannot be read.
    pub(crate) fn wrong(&self, who: &str, error: DecodeError) -> Violation {
        Violation::Answer { who: who.to_owned(), what: self.asked.key.name(), error: error.to_string() }
    }
}

/// One connection of one client.
pub(crate) struct Link {
    peer: Peer,
    incoming: Incoming,
    /// Answers that have come and were not looked at.
    frames: VecDeque<Vec<u8>>,
    next: i32,
    /// Requests without an answer.
    pending: VecDeque<InFlight>,
}

impl Link {
    pub(crate) fn new(peer: Peer) -> Link {
        Link { peer, incoming: Incoming::default(), frames: VecDeque::new(), next: 0, pending: VecDeque::new() }
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// What the oldest unanswered request is.
    pub(crate) fn waits_for(&self) -> Option<ApiKey> {
        self.pending.front().map(|asked| asked.key)
    }

    /// Sends a request that is to be answered.
    pub(crate) fn ask<Q: Api>(&mut self, version: i16, request: &Q) {
        let asked = self.tell(version, request);
        self.pending.push_back(asked);
    }

    /// Sends a request that gets no answer.
    pub(crate) fn tell<Q: Api>(&mut self, version: i16, request: &Q) -> InFlight {
        let asked = InFlight { key: Q::KEY, version, correlation_id: self.next };
        self.next += 1;
        #[expect(clippy::expect_used, reason = "requests of ours are small and valid")]
        let frame = asked.frame("sim", |w| request.encode(w, version)).expect("a request of ours can be written");
        self.peer.write(&frame);
        asked
    }

    /// The next answer, if all of it is there.
    pub(crate) fn poll(&mut self, who: &str) -> Result<Option<Answer>, Violation> {
        let bad = |what: &'static str, error: String| Violation::Answer { who: who.to_owned(), what, error };
        let new = self.peer.read();
        let mut rest = &new[..];
        while let Some(frame) = self.incoming.take(&mut rest).map_err(|error| bad("a frame", error.to_string()))? {
            self.frames.push_back(frame);
        }
        let Some(frame) = self.frames.pop_front() else { return Ok(None) };
        // An answer that nobody waits for has a number, too.
        let nothing = InFlight { key: ApiKey::ApiVersions, version: 0, correlation_id: -2 };
        let asked = self.pending.pop_front().unwrap_or(nothing);
        match asked.body(&frame) {
            Ok(body) => Ok(Some(Answer { asked, body: frame.len() - body.len(), frame })),
            Err(AnswerError::OtherRequest { got, expected }) => {
                Err(Violation::AnswersOutOfOrder { who: who.to_owned(), expected, got })
            }
            Err(AnswerError::Unreadable(error)) => Err(bad(asked.key.name(), error.to_string())),
        }
    }
}
