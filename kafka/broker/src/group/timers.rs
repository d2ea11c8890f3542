//! The coordinator's timers. Setting a timer again moves its deadline, and a timer is removed when it fires.

use super::ids::{GroupId, MemberId};
use std::collections::{BTreeSet, HashMap};

/// Every kind of timer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The session timeout of a member, or of a pending member that has only been given its id.
    Session(GroupId, MemberId),
    /// The rebalance timeout of a member of a modern group, within which it must revoke partitions or tasks. A classic
    /// member of a consumer group must rejoin within the same timeout.
    Rebalance(GroupId, MemberId),
    /// The deadline by which a classic member of a consumer group must send SyncGroup.
    MemberSync(GroupId, MemberId),
    /// The end of a heartbeat hold (`hold.rs`): the member gets a response that reports no change.
    Hold(GroupId, MemberId),
    /// The minimum interval between two target assignments of a modern group (KIP-1263) has passed, so the next one is
    /// due.
    Assign(GroupId),
    /// The end of the join phase of a classic rebalance.
    Join(GroupId),
    /// The deadline by which the members of a classic group must send SyncGroup.
    Sync(GroupId),
    /// The periodic check for expired offsets and abandoned groups.
    Expiry,
}

/// Deadlines in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// Ordered by deadline. Invariant: exactly the entries of `due_at`, with key and value swapped.
    queue: BTreeSet<(u64, Timer)>,
    due_at: HashMap<Timer, u64>,
}

impl Timers {
    /// Sets or moves a timer.
    pub(crate) fn set(&mut self, timer: Timer, at_ms: u64) {
        if let Some(old) = self.due_at.insert(timer.clone(), at_ms) {
            self.queue.remove(&(old, timer.clone()));
        }
        self.queue.insert((at_ms, timer));
        assert_eq!(self.queue.len(), self.due_at.len(), "each timer is queued once");
    }

    /// Whether a timer is set.
    pub(crate) fn is_set(&self, timer: &Timer) -> bool {
        self.due_at.contains_key(timer)
    }

    /// Cancels a timer if it is set.
    pub(crate) fn cancel(&mut self, timer: Timer) {
        if let Some(at) = self.due_at.remove(&timer) {
            self.queue.remove(&(at, timer));
        }
    }

    /// The earliest deadline.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// The number of timers that are due.
    pub(crate) fn count_due(&self, now_ms: u64) -> usize {
        self.queue.iter().take_while(|(at, _)| *at <= now_ms).count()
    }

    /// Takes one timer that is due, earliest first.
    pub(crate) fn pop_due(&mut self, now_ms: u64) -> Option<Timer> {
        let due = self.queue.first().is_some_and(|(at, _)| *at <= now_ms);
        let (_, timer) = due.then(|| self.queue.pop_first())??;
        self.due_at.remove(&timer);
        assert_eq!(self.queue.len(), self.due_at.len(), "each timer is queued once");
        Some(timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_set_again_moves() {
        let mut timers = Timers::default();
        timers.set(Timer::Join("a".into()), 10);
        timers.set(Timer::Expiry, 20);
        timers.set(Timer::Join("a".into()), 30);
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(40), Some(Timer::Expiry));
        assert_eq!(timers.next_deadline(), Some(30));
        assert_eq!(timers.pop_due(40), Some(Timer::Join("a".into())));
        assert_eq!(timers.pop_due(40), None);
    }

    #[test]
    fn a_cancelled_timer_is_gone() {
        let mut timers = Timers::default();
        timers.set(Timer::Expiry, 1);
        timers.cancel(Timer::Expiry);
        timers.cancel(Timer::Expiry);
        assert_eq!(timers.next_deadline(), None);
        assert_eq!(timers.pop_due(2), None);
    }
}
