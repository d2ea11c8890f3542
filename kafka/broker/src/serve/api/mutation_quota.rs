//! The `controller_mutation_rate` quota: how many partitions a client may create and delete per second (KIP-599).

use super::controller_request::Planning;
use crate::controller::plan::Rejection;
use crate::quota::{Allowance, Kind};
use crate::request::Request;
use protocol::ErrorCode;

/// The quota of one request.
pub(super) struct MutationQuota {
    allowance: Option<Allowance>,
    /// The request's version supports THROTTLING_QUOTA_EXCEEDED. Older ones are served, and then throttled.
    is_strict: bool,
    now_ms: u64,
    delay_ms: u64,
}

impl MutationQuota {
    pub(super) fn of<C>(planning: &Planning<'_>, request: &Request<C>, strict_since: i16) -> MutationQuota {
        let (id, now_ms) = (request.header.client_id.as_deref(), planning.now.mono_ms);
        let allowance =
            Allowance::of_client(planning.controller.uncommitted_image(), Kind::Mutation, &request.client, id, now_ms);
        MutationQuota { allowance, is_strict: request.header.version >= strict_since, now_ms, delay_ms: 0 }
    }

    /// Fails if the quota is already exceeded.
    pub(super) fn check(&mut self) -> Result<(), Rejection> {
        let delay_ms = self.allowance.as_ref().filter(|_| self.is_strict).map_or(0, |it| it.charge(0.0, self.now_ms));
        self.delay_ms = self.delay_ms.max(delay_ms);
        if delay_ms > 0 { Err(ErrorCode::ThrottlingQuotaExceeded.into()) } else { Ok(()) }
    }

    /// Charges created or deleted partitions to the quota.
    pub(super) fn count(&mut self, partitions: usize) {
        let delay_ms = self.allowance.as_ref().map_or(0, |it| it.charge(partitions as f64, self.now_ms));
        self.delay_ms = if self.is_strict { self.delay_ms } else { delay_ms };
    }

    /// The throttle time for the response.
    pub(super) fn throttle_time_ms(&self) -> i32 {
        i32::try_from(self.delay_ms).unwrap_or(i32::MAX)
    }
}
