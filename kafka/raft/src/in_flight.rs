//! The requests that are out, and the pauses between them. Connections are the host's.

use std::collections::BTreeMap;

use crate::clock::Clock;
use crate::voters::Address;

/// The machine's name for a request that it sent. Each machine counts from 1, so none may get another's answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Why a request has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// There was no connection, it broke, or the answer could not be decoded.
    Unreachable,
    /// Nothing listens at the address: the process has ended.
    Refused,
    /// The request cannot be encoded in any version that the peer has.
    UnsupportedVersion,
}

/// What a request is for; one of each is out at a time. Numbers are node ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// Log or snapshot.
    Fetch,
    Vote(i32),
    BeginEpoch(i32),
    EndEpoch(i32),
    /// Whether a voter can be reached at its new address.
    Probe,
    /// To change this node's entry in the voters.
    OwnEntry,
}

#[derive(Debug)]
struct Slot {
    /// `None` in a pause.
    request: Option<(RequestId, Address)>,
    deadline_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    slots: BTreeMap<Purpose, Slot>,
    sent_count: u64,
}

impl InFlight {
    pub(crate) fn is_free(&self, purpose: Purpose) -> bool {
        !self.slots.contains_key(&purpose)
    }

    /// An earlier request of this purpose is forgotten.
    pub(crate) fn start(&mut self, purpose: Purpose, to: Address, deadline_ms: u64) -> RequestId {
        self.sent_count += 1;
        let id = RequestId(self.sent_count);
        self.slots.insert(purpose, Slot { request: Some((id, to)), deadline_ms });
        id
    }

    /// `None` for a request that has timed out or was forgotten.
    pub(crate) fn finish(&mut self, id: RequestId) -> Option<(Purpose, Address)> {
        let (&purpose, _) =
            self.slots.iter().find(|(_, slot)| slot.request.as_ref().is_some_and(|(out, _)| *out == id))?;
        Some((purpose, self.slots.remove(&purpose)?.request?.1))
    }

    pub(crate) fn pause(&mut self, purpose: Purpose, deadline_ms: u64) {
        self.slots.insert(purpose, Slot { request: None, deadline_ms });
    }

    /// Ends the pauses that are over, and gives the requests that have timed out.
    pub(crate) fn expire(&mut self, clock: &mut Clock) -> Vec<Purpose> {
        let over = self.slots.extract_if(.., |_, slot| clock.poll(slot.deadline_ms));
        over.filter_map(|(purpose, slot)| slot.request.map(|_| purpose)).collect()
    }

    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        self.slots.values().map(|slot| slot.deadline_ms).min()
    }

    pub(crate) fn forget_all(&mut self) {
        self.slots.clear();
    }
}
