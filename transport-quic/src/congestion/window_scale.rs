//! Compensates for quinn's pacer, by making the window larger than the intended bytes in flight.
//!
//! The pacer's burst is at most 2 ms of its rate. A busy host that polls less often sends less than the window. It
//! would then measure a lower rate, get a smaller window, and end up sending only ten packets per turn of its event
//! loop.

use crate::congestion::delivery::Sample;

/// The window counts as fully used if this fraction is in flight.
const USED: f64 = 0.85;
/// The largest scale factor, which is enough for a host that polls every 16 ms. A host that recovers overshoots by this
/// factor for one round.
const FACTOR_MAX: f64 = 8.0;

#[derive(Clone, Debug)]
pub(super) struct WindowScale {
    /// The factor by which the window is scaled, from 1 to [`FACTOR_MAX`].
    pub(super) factor: f64,
    /// The largest fraction of the window that was in flight in this round.
    used: f64,
    /// Any sample of this round was application-limited.
    was_app_limited: bool,
}

impl WindowScale {
    pub(super) const NONE: WindowScale = WindowScale { factor: 1.0, used: 0.0, was_app_limited: false };

    pub(super) fn on_sample(&mut self, sample: &Sample, window: u64) {
        self.used = self.used.max((sample.in_flight_bytes + sample.acked_bytes) as f64 / window as f64);
        self.was_app_limited |= sample.is_app_limited;
        if sample.ends_round {
            let needed = if self.used >= USED { 1.0 } else { self.used.recip() };
            let factor_max = if self.was_app_limited { self.factor } else { FACTOR_MAX };
            *self = WindowScale { factor: needed.min(factor_max), ..WindowScale::NONE };
        }
    }
}
