//! Makes all shards give up the space that they have preallocated on a full device, before a producer is refused.
//!
//! A shard that runs out of space begins a round, or joins the one in progress. It tries again once every shard has finished.

use crate::log::sharing::Member;

#[derive(Default)]
pub(crate) struct SpaceRelease {
    /// By member.
    duties: Vec<Duty>,
    /// How many of them are due or begun.
    unfinished: usize,
    pub(super) notified: Vec<Member>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Duty {
    Done,
    Due,
    Begun,
    /// The shard has ended.
    Exempt,
}

impl SpaceRelease {
    pub(super) fn join(&mut self, member: Member) {
        assert_eq!(member.0, self.duties.len(), "members join in order");
        self.duties.push(Duty::Done);
    }

    pub(super) fn leave(&mut self, me: Member) {
        self.finish(me);
        self.duties[me.0] = Duty::Exempt;
    }

    pub(crate) fn request(&mut self) {
        if self.is_in_progress() {
            return;
        }
        for duty in self.duties.iter_mut().filter(|duty| **duty == Duty::Done) {
            *duty = Duty::Due;
            self.unfinished += 1;
        }
        self.notify_all();
    }

    /// True once per round: the member has to release its space, and then call [`SpaceRelease::finish`].
    pub(crate) fn begin(&mut self, me: Member) -> bool {
        let is_due = self.duties[me.0] == Duty::Due;
        if is_due {
            self.duties[me.0] = Duty::Begun;
        }
        is_due
    }

    pub(crate) fn finish(&mut self, me: Member) {
        if !matches!(std::mem::replace(&mut self.duties[me.0], Duty::Done), Duty::Due | Duty::Begun) {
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
        self.notified.extend((0..self.duties.len()).map(Member));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_ends_when_every_running_shard_has_finished() {
        let (mut release, [a, b, c]) = (SpaceRelease::default(), [0, 1, 2].map(Member));
        [a, b, c].into_iter().for_each(|member| release.join(member));
        release.leave(c);

        release.request();
        assert_eq!([a, a, c].map(|member| release.begin(member)), [true, false, false]);
        release.finish(a);
        release.request();
        assert!(release.is_in_progress() && !release.begin(a), "a second request joins the round");

        release.notified.clear();
        release.leave(b);
        assert!(!release.is_in_progress() && release.notified.contains(&a));
    }
}
