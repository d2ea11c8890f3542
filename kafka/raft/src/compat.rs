//! Released names that have been replaced. The crate uses none of them, except that `Effect::Alarm` carries an
//! [`Alarm`].

use std::fmt;

use protocol::ErrorCode;

pub use crate::VoterChangeError as Refusal;
use crate::{Address, AlarmKind, LogError, Now, OffsetAndEpoch, Quorum, Recovery, Request, Response};

impl Request<'_> {
    /// An alias of [`Self::error_response`].
    #[doc(hidden)]
    #[deprecated(note = "use `error_response`")]
    pub fn refusal(&self, error: ErrorCode) -> Response<'static> {
        self.error_response(error)
    }
}

impl Recovery {
    /// An alias of [`Self::with_log_end_before_loss`].
    #[doc(hidden)]
    #[deprecated(note = "use `with_log_end_before_loss`")]
    #[must_use]
    pub fn lost_until(self, end: OffsetAndEpoch) -> Self {
        self.with_log_end_before_loss(end)
    }

    /// An alias of [`Self::with_candidacy_suspended`].
    #[doc(hidden)]
    #[deprecated(note = "use `with_candidacy_suspended`")]
    #[must_use]
    pub fn held(self) -> Self {
        self.with_candidacy_suspended()
    }
}

impl Quorum {
    /// An alias of [`Self::resume_candidacy`].
    #[doc(hidden)]
    #[deprecated(note = "use `resume_candidacy`")]
    pub fn release(&mut self, now: Now) {
        self.resume_candidacy(now);
    }

    /// An alias of [`Self::unfetched_committed_end`].
    #[doc(hidden)]
    #[deprecated(note = "use `unfetched_committed_end`")]
    pub fn missing_end(&self) -> Option<OffsetAndEpoch> {
        self.unfetched_committed_end()
    }

    /// An alias of [`Self::is_leader_missing_committed`].
    #[doc(hidden)]
    #[deprecated(note = "use `is_leader_missing_committed`")]
    pub fn leads_without(&self, epoch: i32, end: OffsetAndEpoch) -> bool {
        self.is_leader_missing_committed(epoch, end)
    }

    /// An alias of [`Self::timeout_extension_ms`].
    #[doc(hidden)]
    #[deprecated(note = "use `timeout_extension_ms`")]
    pub fn slack_ms(&self) -> u64 {
        self.timeout_extension_ms()
    }
}

/// An [`AlarmKind`], as [`Effect::Alarm`](crate::Effect::Alarm) carries it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Alarm {
    /// A peer rejects this node's requests with an error that is not transient.
    Refused(Address, ErrorCode),
    /// A response does not match its request.
    Malformed(Address),
    /// The leader at this address has the same `node.id` as this node.
    Twin(Address),
    /// Two different nodes are reported as the leader of one epoch.
    TwoLeaders {
        /// The epoch.
        epoch: i32,
        /// The leader that a peer named.
        got: i32,
        /// The leader that was known.
        expected: i32,
    },
    /// The leader's log lacks records that a replica knows to be committed.
    CommittedDiverges {
        /// The replica: this node, or one that fetches from it.
        replica_id: i32,
        /// Its high watermark.
        high_watermark: i64,
    },
    /// The leader sent bytes that cannot be stored.
    Records(#[from] LogError),
}

impl Alarm {
    /// The fault that this alarm reports.
    pub fn kind(&self) -> AlarmKind {
        match self.clone() {
            Alarm::Refused(at, error) => AlarmKind::RequestRejected(at, error),
            Alarm::Malformed(at) => AlarmKind::MalformedResponse(at),
            Alarm::Twin(at) => AlarmKind::DuplicateNodeId(at),
            Alarm::TwoLeaders { epoch, got, expected } => AlarmKind::TwoLeaders { epoch, got, expected },
            Alarm::CommittedDiverges { replica_id, high_watermark } => {
                AlarmKind::CommittedDiverges { replica_id, high_watermark }
            }
            Alarm::Records(error) => AlarmKind::InvalidRecords(error),
        }
    }
}

impl From<AlarmKind> for Alarm {
    fn from(kind: AlarmKind) -> Self {
        match kind {
            AlarmKind::RequestRejected(at, error) => Alarm::Refused(at, error),
            AlarmKind::MalformedResponse(at) => Alarm::Malformed(at),
            AlarmKind::DuplicateNodeId(at) => Alarm::Twin(at),
            AlarmKind::TwoLeaders { epoch, got, expected } => Alarm::TwoLeaders { epoch, got, expected },
            AlarmKind::CommittedDiverges { replica_id, high_watermark } => {
                Alarm::CommittedDiverges { replica_id, high_watermark }
            }
            AlarmKind::InvalidRecords(error) => Alarm::Records(error),
        }
    }
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.kind(), f)
    }
}
