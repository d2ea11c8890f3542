//! Makes all shards release the space that they have preallocated on a full device, before a produce request is
//! rejected.
//!
//! A shard that runs out of space begins a round, or joins the one in progress. It tries again once every shard has
//! finished.

use crate::log::sharing::ShardIndex;

#[derive(Default)]
pub(crate) struct SpaceRelease {
    /// Indexed by [`ShardIndex`].
    shards: Vec<Progress>,
    /// The number of shards that are `Due` or `Begun`.
    unfinished: usize,
    pub(super) notified: Vec<ShardIndex>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Done,
    Due,
    Begun,
    /// The shard has stopped.
    Left,
}

impl SpaceRelease {
    pub(super) fn join(&mut self, shard: ShardIndex) {
        assert_eq!(shard.0, self.shards.len(), "shards join in order");
        self.shards.push(Progress::Done);
    }

    pub(super) fn leave(&mut self, me: ShardIndex) {
        self.finish(me);
        self.shards[me.0] = Progress::Left;
    }

    /// Begins a round, unless one is in progress.
    pub(crate) fn request(&mut self) {
        if self.is_in_progress() {
            return;
        }
        for progress in self.shards.iter_mut().filter(|progress| **progress == Progress::Done) {
            *progress = Progress::Due;
            self.unfinished += 1;
        }
        self.notify_all();
    }

    /// Returns true once per round. The shard must then release its space and call [`SpaceRelease::finish`].
    pub(crate) fn begin(&mut self, me: ShardIndex) -> bool {
        let is_due = self.shards[me.0] == Progress::Due;
        if is_due {
            self.shards[me.0] = Progress::Begun;
        }
        is_due
    }

    pub(crate) fn finish(&mut self, me: ShardIndex) {
        if !matches!(std::mem::replace(&mut self.shards[me.0], Progress::Done), Progress::Due | Progress::Begun) {
            return;
        }
        self.unfinished -= 1;
        if !self.is_in_progress() {
            self.notify_all();
        }
    }

    pub(crate) fn is_in_progress(&self) -> bool {
        self.unfinished > 0
    }

    fn notify_all(&mut self) {
        self.notified.extend((0..self.shards.len()).map(ShardIndex));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_ends_when_every_running_shard_has_finished() {
        let (mut release, [a, b, c]) = (SpaceRelease::default(), [0, 1, 2].map(ShardIndex));
        [a, b, c].into_iter().for_each(|shard| release.join(shard));
        release.leave(c);

        release.request();
        assert_eq!([a, a, c].map(|shard| release.begin(shard)), [true, false, false]);
        release.finish(a);
        release.request();
        assert!(release.is_in_progress() && !release.begin(a), "a second request joins the round");

        release.notified.clear();
        release.leave(b);
        assert!(!release.is_in_progress() && release.notified.contains(&a));
    }
}
