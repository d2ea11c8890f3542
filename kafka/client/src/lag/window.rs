//! The sliding window: a fixed number of a partition's most recent commits, oldest first.

/// One commit of a group for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The offset that was committed: the next one to read.
    pub offset: i64,
    /// The commit time in Unix milliseconds.
    pub timestamp_ms: i64,
    /// The consumer lag at that time, if known.
    pub lag: Option<u64>,
}

/// The newest commits of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// Oldest first; never more than `slots`.
    commits: Vec<Commit>,
    pub(super) slots: usize,
    min_distance_ms: i64,
}

impl Window {
    /// An empty window of `slots` commits, none of which begins within `min_distance_ms` of the one before.
    #[must_use]
    pub fn new(slots: usize, min_distance_ms: i64) -> Self {
        assert!(slots > 0, "a window without slots shows nothing");
        Self { commits: Vec::new(), slots, min_distance_ms }
    }

    /// Takes the next commit, in the order of `__consumer_offsets`.
    ///
    /// One that follows too closely replaces the newest and keeps its time, as in Burrow: otherwise a consumer that
    /// commits every record would fill the window within milliseconds.
    pub fn push(&mut self, commit: Commit) {
        if let Some(newest) = self.commits.last_mut()
            && commit.timestamp_ms - newest.timestamp_ms < self.min_distance_ms
        {
            newest.offset = commit.offset;
            newest.lag = commit.lag;
            return;
        }
        if self.commits.len() == self.slots {
            self.commits.remove(0);
        }
        self.commits.push(commit);
    }

    /// The commits, oldest first.
    #[must_use]
    pub fn commits(&self) -> &[Commit] {
        &self.commits
    }

    /// The commits, for filling in their lag.
    pub fn commits_mut(&mut self) -> &mut [Commit] {
        &mut self.commits
    }

    /// The share of its slots that hold a commit.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "a few slots")]
    pub fn complete(&self) -> f32 {
        if self.commits.len() == self.slots { 1.0 } else { self.commits.len() as f32 / self.slots as f32 }
    }
}

/// The input for evaluating one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its last commits.
    pub window: Window,
    /// The log end offsets now and at earlier intervals, in any order.
    pub broker_offsets: Vec<i64>,
    /// The current consumer lag.
    pub current_lag: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(timestamp_ms: i64, offset: i64) -> Commit {
        Commit { offset, timestamp_ms, lag: Some(1) }
    }

    #[test]
    fn the_oldest_commit_is_evicted() {
        let mut window = Window::new(2, 0);
        (1..=3).for_each(|n| window.push(at(n * 1000, n)));
        assert_eq!(window.commits(), [at(2000, 2), at(3000, 3)]);
        assert!((window.complete() - 1.0).abs() < f32::EPSILON);
    }

    #[test]
    fn commits_that_follow_closely_share_a_slot_and_its_time() {
        let mut window = Window::new(4, 1000);
        [(0, 10), (400, 11), (999, 12), (1000, 13), (1500, 14)].iter().for_each(|&(ts, o)| window.push(at(ts, o)));
        assert_eq!(window.commits(), [at(0, 12), at(1000, 14)]);
        assert!((window.complete() - 0.5).abs() < f32::EPSILON);
    }
}
