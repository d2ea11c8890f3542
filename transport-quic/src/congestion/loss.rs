//! Estimates a path's random loss: the loss that remains while the sender stays below the rate that the path has
//! delivered. At that rate, the sender itself causes no congestion. `ceiling` decides when to back off.

/// A higher loss rate always counts as congestion, because other traffic can also cause loss that backing off does not
/// stop.
const RANDOM_LOSS_MAX: f64 = 0.15;
/// The length of the moving averages. At 10 % loss their standard deviation is one percentage point.
const MEMORY_PACKETS: f64 = 500.0;
/// Each average starts as if this many packets had been delivered, so that the first few losses do not dominate it.
const PRIOR_PACKETS: f64 = 20.0;

#[derive(Clone, Debug)]
pub(super) struct Loss {
    /// The loss rate of all packets.
    pub(super) overall: LossRate,
    /// The loss rate of the packets sent while backing off.
    pub(super) backed_off: LossRate,
}

impl Loss {
    pub(super) const NONE: Loss = Loss { overall: LossRate::NONE, backed_off: LossRate::NONE };

    /// The fraction of packets that is lost at any sending rate, from 0 to [`RANDOM_LOSS_MAX`].
    pub(super) fn random(&self) -> f64 {
        let overall = self.overall.fraction();
        if overall > RANDOM_LOSS_MAX { 0.0 } else { overall.min(self.backed_off.fraction()) }
    }
}

/// A moving average over about [`MEMORY_PACKETS`].
#[derive(Clone, Debug)]
pub(super) struct LossRate {
    lost_packets: f64,
    packets: f64,
}

impl LossRate {
    const NONE: LossRate = LossRate { lost_packets: 0.0, packets: PRIOR_PACKETS };

    pub(super) fn add(&mut self, acked_packets: f64, lost_packets: f64) {
        let packets = self.packets + acked_packets + lost_packets;
        self.packets = packets.min(MEMORY_PACKETS);
        self.lost_packets = (self.lost_packets + lost_packets) * self.packets / packets;
    }

    fn fraction(&self) -> f64 {
        self.lost_packets / self.packets
    }
}
