//! How much larger than the wanted flight the window must be, so that quinn's pacer lets that flight out.
//!
//! The pacer saves up at most 2 ms of its rate. A busy host that comes by less often sends less than the window, would measure a lower
//! rate, get a smaller window, and so sink to ten packets a turn.

use crate::congestion::delivery::Sample;

/// A window of which this part is in flight counts as used.
const USED: f64 = 0.85;
/// Enough for turns of 16 ms. A host that becomes quick again sends so much too fast, for a round.
const FACTOR_MAX: f64 = 8.0;

#[derive(Clone, Debug)]
pub(super) struct Stretch {
    /// From 1 to [`FACTOR_MAX`].
    pub(super) factor: f64,
    /// The largest part of the window that was in flight in this round.
    used: f64,
    /// At some time in this round.
    was_app_limited: bool,
}

impl Stretch {
    pub(super) const NONE: Stretch = Stretch { factor: 1.0, used: 0.0, was_app_limited: false };

    pub(super) fn on_sample(&mut self, sample: &Sample, window: u64) {
        self.used = self.used.max((sample.in_flight_bytes + sample.acked_bytes) as f64 / window as f64);
        self.was_app_limited |= sample.is_app_limited;
        if sample.ends_round {
            let needed = if self.used >= USED { 1.0 } else { self.used.recip() };
            let most = if self.was_app_limited { self.factor } else { FACTOR_MAX };
            *self = Stretch { factor: needed.min(most), ..Stretch::NONE };
        }
    }
}
