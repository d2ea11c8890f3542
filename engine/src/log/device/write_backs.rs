//! Limits the write-backs in flight on one device, and grants them to the waiting shards round-robin.
//!
//! Group commits queue behind write-backs on the disk, so only two run as long as that keeps up. The limit rises with
//! the most urgent backlog.

use crate::log::limits::WRITE_BACKS;
use crate::log::sharing::ShardIndex;
use std::collections::VecDeque;

#[derive(Default)]
pub(crate) struct WriteBacks {
    /// Indexed by [`ShardIndex`].
    shares: Vec<Share>,
    /// The write-backs that are running or granted, over all shards.
    used: usize,
    /// The shards that wait for more than they were granted.
    queue: VecDeque<ShardIndex>,
    pub(super) notified: Vec<ShardIndex>,
}

#[derive(Default)]
struct Share {
    running: usize,
    /// The write-backs that are reserved for the shard until its next update.
    granted: usize,
    waiting: usize,
    /// From 0 to 1,000: see [`WriteBacks::update`].
    urgency: u64,
}

impl WriteBacks {
    pub(super) fn join(&mut self, shard: ShardIndex) {
        assert_eq!(shard.0, self.shares.len(), "shards join in order");
        self.shares.push(Share::default());
    }

    pub(super) fn leave(&mut self, me: ShardIndex) {
        self.update(me, 0, 0, 0);
    }

    /// Records that a shard has `running` write-backs, and `waiting` logs that need one. Returns how many it may
    /// start.
    ///
    /// `urgency` rises from 0 to 1,000 as its backlog approaches the point at which producers have to wait.
    pub(crate) fn update(&mut self, me: ShardIndex, running: usize, waiting: usize, urgency: u64) -> usize {
        let share = &mut self.shares[me.0];
        assert!(running <= share.running, "{running} write-backs run, and {} were allowed", share.running);
        let granted = share.granted.min(waiting);
        self.used -= (share.running - running) + (share.granted - granted);
        *share = Share { running, granted, waiting, urgency };
        match (waiting > granted, self.queue.iter().position(|shard| *shard == me)) {
            (true, None) => self.queue.push_back(me),
            (false, Some(at)) => _ = self.queue.remove(at),
            _ => {}
        }

        // Free slots go to the waiting shards, one at a time.
        let limit = self.limit();
        while self.used < limit
            && let Some(next) = self.queue.pop_front()
        {
            let share = &mut self.shares[next.0];
            share.granted += 1;
            self.used += 1;
            self.queue.extend((share.waiting > share.granted).then_some(next));
            self.notified.extend((next != me).then_some(next));
        }

        let share = &mut self.shares[me.0];
        let granted = std::mem::take(&mut share.granted);
        share.running += granted;
        share.waiting -= granted;
        granted
    }

    fn limit(&self) -> usize {
        let urgency = self.queue.iter().map(|shard| self.shares[shard.0].urgency).max().unwrap_or(0);
        WRITE_BACKS.start() + (WRITE_BACKS.end() - WRITE_BACKS.start()) * urgency.min(1000) as usize / 1000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ShardIndex = ShardIndex(0);
    const B: ShardIndex = ShardIndex(1);

    fn two_shards() -> WriteBacks {
        let mut write_backs = WriteBacks::default();
        [A, B].into_iter().for_each(|shard| write_backs.join(shard));
        write_backs
    }

    #[test]
    fn shards_share_one_limit_and_take_turns() {
        let mut write_backs = two_shards();
        assert_eq!([write_backs.update(A, 0, 9, 0), write_backs.update(B, 0, 9, 0)], [2, 0]);
        assert_eq!(write_backs.update(A, 0, 7, 0), 1, "the other one is B's");
        assert_eq!(write_backs.notified, [B]);
        assert_eq!(write_backs.update(B, 0, 9, 0), 1);
    }

    #[test]
    fn the_limit_rises_with_urgency() {
        for (urgency, limit) in [(0, 2), (500, 17), (1000, 32), (9000, 32)] {
            assert_eq!(two_shards().update(A, 0, 100, urgency), limit);
        }
    }

    #[test]
    fn a_shard_that_leaves_frees_its_grants() {
        let mut write_backs = two_shards();
        write_backs.update(A, 0, 2, 0);
        write_backs.update(B, 0, 2, 0);
        write_backs.update(A, 0, 0, 0);
        write_backs.leave(B);
        assert_eq!(write_backs.update(A, 0, 9, 0), 2);
    }
}
