//! Released names that have been replaced. The crate uses none of them.

use protocol::ErrorCode;

pub use crate::VoterChangeError as Refusal;
use crate::{Now, OffsetAndEpoch, Quorum, Recovery, Request, Response};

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
