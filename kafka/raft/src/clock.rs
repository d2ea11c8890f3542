//! Time and randomness, both supplied by the host. Each deadline is stored in the state that it belongs to.

/// The monotonic and wall-clock time of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic milliseconds, used for all deadlines.
    pub mono_ms: u64,
    /// Milliseconds since the Unix epoch, used for the timestamps of control records and DescribeQuorum.
    pub wall_ms: i64,
}

#[derive(Debug)]
pub(crate) struct Clock {
    pub(crate) now: Now,
    /// The earliest unexpired deadline that `is_due` has checked during this event. The host sets its timer to it. It
    /// is always in the future, so the host never busy-loops.
    pub(crate) wake_ms: Option<u64>,
    random: u64,
}

impl Clock {
    pub(crate) fn new(now: Now, seed: u64) -> Self {
        Clock { now, wake_ms: None, random: seed }
    }

    /// Returns whether the deadline has expired. If it has not, the host will wake the state machine for it.
    pub(crate) fn is_due(&mut self, deadline_ms: u64) -> bool {
        let due = deadline_ms <= self.now.mono_ms;
        if !due {
            self.wake_ms = Some(self.wake_ms.map_or(deadline_ms, |wake_ms| wake_ms.min(deadline_ms)));
        }
        due
    }

    pub(crate) fn after(&self, ms: u64) -> u64 {
        self.now.mono_ms.saturating_add(ms)
    }

    /// A deadline between one and two times `ms` from now, drawn by SplitMix64.
    pub(crate) fn after_random(&mut self, ms: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.after(ms + (mixed ^ (mixed >> 31)) % ms)
    }
}
