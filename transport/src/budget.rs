//! The memory budget that all channels of a shard share, and the backpressure that enforces it.

use crate::event::ConnId;
use crate::inbound::Inbound;
use crate::limits::{Limits, STALLED_CHECK_MS};
use engine::time::Mono;
use std::collections::BinaryHeap;

/// Accounts for the memory of a shard's channels: partial frames, pending requests and unsent responses.
///
/// New frames are read only while the budget lasts. Once it is exhausted, partial frames fill the buffers that they
/// have, and only one channel may grow its buffer.
#[derive(Debug)]
pub struct Budget {
    /// Backpressure from outside the transport: no new frame is read.
    pub is_pressed: bool,
    /// Bytes that other components are waiting for, and that unsent responses may be pinning.
    pub wanted_bytes: usize,
    /// When to check for stalled peers. Set only under memory pressure.
    pub stalled_check_at: Option<Mono>,
    max_bytes: usize,
    used_bytes: usize,
    /// Dispatched requests without a response. Each will release memory eventually.
    dispatched_count: usize,
    /// The one channel that may grow its frame beyond the budget. Without it, partial frames could exhaust the budget
    /// and deadlock.
    overcommit_permit_holder: Option<ConnId>,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(Limits::default().budget_bytes)
    }
}

impl Budget {
    /// Creates a budget of `max_bytes`.
    pub fn new(max_bytes: usize) -> Budget {
        Budget {
            is_pressed: false,
            wanted_bytes: 0,
            stalled_check_at: None,
            max_bytes,
            used_bytes: 0,
            dispatched_count: 0,
            overcommit_permit_holder: None,
        }
    }

    /// Applies or lifts backpressure from outside the transport. While it is on, no new frame is read.
    #[inline]
    pub fn set_read_pressure(&mut self, on: bool) {
        self.is_pressed = on;
    }

    #[inline]
    fn has_read_pressure(&self) -> bool {
        self.is_pressed
    }

    /// Sets the bytes that other components are waiting for. Stalled peers are evicted to free that much.
    #[inline]
    pub fn set_memory_demand(&mut self, bytes: usize) {
        self.wanted_bytes = bytes;
    }

    #[inline]
    fn memory_demand_bytes(&self) -> usize {
        self.wanted_bytes
    }

    /// Bytes that all channels hold.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// Records that a channel's memory changed from `before_bytes` to `now_bytes`.
    pub fn account(&mut self, before_bytes: usize, now_bytes: usize) {
        debug_assert!(before_bytes <= self.used_bytes, "a channel releases only what it was charged");
        self.used_bytes = self.used_bytes - before_bytes + now_bytes;
    }

    /// Records that a request was dispatched.
    pub fn on_dispatched(&mut self) {
        self.dispatched_count += 1;
    }

    /// Records that `count` dispatched requests were completed or abandoned.
    pub fn on_completed(&mut self, count: usize) {
        self.dispatched_count -= count;
    }

    /// Whether new frames must wait for memory.
    pub fn is_exhausted(&self) -> bool {
        self.has_read_pressure() || self.used_bytes >= self.max_bytes
    }

    /// Whether `bytes` more fit within the budget.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.used_bytes + bytes <= self.max_bytes
    }

    /// Whether `channel` may start another receive.
    ///
    /// A partial frame grows only within the budget. One channel may overcommit it if no response is pending, or if the
    /// budget is not exhausted yet: with long polls, a response can be pending forever.
    pub fn may_receive(&mut self, channel: ConnId, inbound: &Inbound) -> bool {
        if !inbound.is_in_body() {
            return !self.is_exhausted();
        }

        let growth_bytes = inbound.growth_bytes(self.is_exhausted());
        if growth_bytes == 0 || self.has_room(growth_bytes) {
            return true;
        }

        if self.overcommit_permit_holder.is_none() && self.can_resume() {
            self.overcommit_permit_holder = Some(channel);
        }
        self.overcommit_permit_holder == Some(channel)
    }

    /// Whether a channel may exceed the budget, by at most half, because its unread bytes block another channel's frame
    /// (QUIC streams share a flow-control window).
    pub fn may_overcommit(&self, inbound: &Inbound) -> bool {
        !self.has_read_pressure()
            && self.used_bytes + inbound.growth_bytes(true) < self.max_bytes.saturating_add(self.max_bytes / 2)
    }

    /// Ends `channel`'s permission to exceed the budget, if [`Budget::may_receive`] has granted it. Call it when the
    /// channel's frame is complete or abandoned.
    pub fn revoke_overcommit_permit(&mut self, channel: ConnId) {
        self.overcommit_permit_holder = self.overcommit_permit_holder.filter(|holder| *holder != channel);
    }

    /// Whether paused channels may be able to read again.
    pub fn can_resume(&self) -> bool {
        self.used_bytes < self.max_bytes || self.dispatched_count == 0
    }

    /// The bytes that must be released before all channels can read again.
    pub fn excess_bytes(&self) -> usize {
        // While a channel overcommits, other frames wait for memory even though the budget may not be quite
        // exhausted.
        let headroom_bytes = if self.overcommit_permit_holder.is_some() { self.max_bytes / 32 } else { 0 };
        (self.used_bytes + 1).saturating_sub(self.max_bytes - headroom_bytes).max(self.memory_demand_bytes())
    }

    /// Schedules a check for stalled peers if memory is short. Call it last in every turn: responses may exhaust the
    /// budget, and with reads paused and sends blocked, no completion follows.
    #[inline]
    pub fn schedule_stalled_check(&mut self, now: Mono) {
        if self.stalled_check_at.is_none() && self.excess_bytes() > 0 {
            self.stalled_check_at = Some(now.plus_millis(STALLED_CHECK_MS));
        }
    }

    /// Whether that check is due and memory is still short. Schedules the next one.
    #[inline]
    pub fn take_stalled_check(&mut self, now: Mono) -> bool {
        let is_due = self.stalled_check_at.take_if(|at| *at <= now).is_some();
        if is_due {
            self.schedule_stalled_check(now);
        }
        is_due && self.excess_bytes() > 0
    }

    /// Chooses which of the `stalled` peers to close, given the bytes that each holds: the largest first, until enough
    /// is freed.
    pub fn to_evict<T: Ord>(&self, stalled: impl Iterator<Item = (usize, T)>) -> Vec<(usize, T)> {
        let mut stalled: BinaryHeap<_> = stalled.filter(|(bytes, _)| *bytes > 0).collect();
        let (mut evicted, mut excess_bytes) = (Vec::new(), self.excess_bytes());
        while excess_bytes > 0
            && let Some(largest) = stalled.pop()
        {
            excess_bytes = excess_bytes.saturating_sub(largest.0);
            evicted.push(largest);
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::GROWTH_FACTOR;

    const HELD: usize = 12_000;

    /// A partial frame of 100,000 bytes whose buffer is full.
    fn partial_frame() -> Inbound {
        let (mut inbound, mut frames) = (Inbound::new(1 << 20), Vec::new());
        let mut start = 100_000i32.to_be_bytes().to_vec();
        start.resize(start.len() + HELD / GROWTH_FACTOR, 0);
        for bytes in [&start[..], &[0; HELD - HELD / GROWTH_FACTOR]] {
            inbound.push(bytes, &mut frames).expect("the length is allowed");
        }
        assert!(inbound.held_bytes() == HELD && inbound.growth_bytes(true) > 0, "{inbound:?}");
        inbound
    }

    #[test]
    fn one_partial_frame_may_overcommit_an_exhausted_budget() {
        let (partials, [one, other]) = ([partial_frame(), partial_frame()], [ConnId(1), ConnId(2)]);
        let mut budget = Budget::new(2 * HELD);
        assert!(budget.may_receive(one, &Inbound::new(100)), "a frame may start");
        budget.account(0, 2 * HELD);
        assert!(!budget.may_receive(one, &Inbound::new(100)), "and now none may");
        budget.on_dispatched();
        assert!(!budget.may_receive(one, &partials[0]) && !budget.can_resume(), "a response will make room");
        budget.on_completed(1);
        assert!(budget.can_resume());
        assert_eq!([budget.may_receive(one, &partials[0]), budget.may_receive(other, &partials[1])], [true, false]);
        budget.revoke_overcommit_permit(other);
        assert!(!budget.may_receive(other, &partials[1]));
        budget.revoke_overcommit_permit(one);
        assert!(budget.may_receive(other, &partials[1]));
        budget.account(1, 0);
        assert_eq!(budget.excess_bytes(), 2 * HELD / 32, "stalled peers are evicted while frames wait");
    }

    #[test]
    fn the_excess_includes_bytes_that_others_want() {
        let mut budget = Budget::new(100);
        budget.account(0, 99);
        assert_eq!((budget.excess_bytes(), budget.is_exhausted()), (0, false));
        budget.account(9, 20);
        assert_eq!((budget.excess_bytes(), budget.is_exhausted(), budget.used_bytes()), (11, true, 110));
        budget.set_memory_demand(50);
        assert_eq!(budget.excess_bytes(), 50);
    }
}
