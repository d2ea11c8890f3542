//! In-flight requests, their timeouts and retry backoffs. The host manages the connections.

use std::collections::BTreeMap;

use crate::clock::Clock;
use crate::voters::Address;

/// Identifies an outbound request. Each `Quorum` numbers its requests from 1, so the host must never pass a new
/// `Quorum` the response to a request of an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The connection could not be established or broke, or the response could not be decoded.
    Unreachable,
    /// The connection was refused, which means that the peer's process has exited.
    Refused,
    /// The request cannot be encoded in any version that the peer supports.
    UnsupportedVersion,
}

/// What a request is for. At most one request per kind is in flight. The numbers are node ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequestKind {
    /// Fetch or FetchSnapshot.
    Fetch,
    Vote(i32),
    BeginEpoch(i32),
    EndEpoch(i32),
    /// ApiVersions, which a leader sends during a voter change to check that a voter is reachable at its new address.
    ApiVersions,
    /// A change to this node's own entry in the voter set.
    UpdateLocalVoter,
}

#[derive(Debug)]
struct Slot {
    /// `None` during a backoff.
    request: Option<(RequestId, Address)>,
    deadline_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    slots: BTreeMap<RequestKind, Slot>,
    sent_count: u64,
}

impl InFlight {
    pub(crate) fn is_free(&self, kind: RequestKind) -> bool {
        !self.slots.contains_key(&kind)
    }

    /// Registers a request. It replaces an earlier one of the same kind.
    pub(crate) fn start(&mut self, kind: RequestKind, to: Address, deadline_ms: u64) -> RequestId {
        self.sent_count += 1;
        let id = RequestId(self.sent_count);
        self.slots.insert(kind, Slot { request: Some((id, to)), deadline_ms });
        id
    }

    /// Returns `None` for a request that has timed out or was discarded.
    pub(crate) fn finish(&mut self, id: RequestId) -> Option<(RequestKind, Address)> {
        let (&kind, _) =
            self.slots.iter().find(|(_, slot)| slot.request.as_ref().is_some_and(|(sent, _)| *sent == id))?;
        Some((kind, self.slots.remove(&kind)?.request?.1))
    }

    pub(crate) fn back_off(&mut self, kind: RequestKind, deadline_ms: u64) {
        self.slots.insert(kind, Slot { request: None, deadline_ms });
    }

    /// Ends the expired backoffs, and returns the kinds of the requests that have timed out.
    pub(crate) fn expire(&mut self, clock: &mut Clock) -> Vec<RequestKind> {
        let expired = self.slots.extract_if(.., |_, slot| clock.is_due(slot.deadline_ms));
        expired.filter_map(|(kind, slot)| slot.request.map(|_| kind)).collect()
    }

    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        self.slots.values().map(|slot| slot.deadline_ms).min()
    }

    pub(crate) fn discard_all(&mut self) {
        self.slots.clear();
    }
}
