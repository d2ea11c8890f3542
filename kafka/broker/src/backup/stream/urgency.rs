//! The period after a request for a restore point, in which the streams and the sampler do not wait for their intervals.

/// A request that takes longer waits for something else, and must not multiply the requests to the bucket meanwhile.
const URGENT_MS: u64 = 10_000;

/// Follows [`MetadataImage::pending_point_request`](crate::metadata::MetadataImage::pending_point_request).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Urgency {
    pending: Option<u64>,
    /// In monotonic milliseconds.
    until_ms: u64,
}

impl Urgency {
    /// Returns whether the request is a new one.
    pub(crate) fn update(&mut self, pending: Option<u64>, now_ms: u64) -> bool {
        let is_new = pending > std::mem::replace(&mut self.pending, pending);
        if is_new {
            self.until_ms = now_ms + URGENT_MS;
        }
        is_new
    }

    pub(crate) fn is_urgent(&self, now_ms: u64) -> bool {
        self.pending.is_some() && now_ms < self.until_ms
    }
}
