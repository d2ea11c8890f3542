//! How much longer than configured the timeouts last while disks are slow. On healthy disks the slack is zero.
//!
//! Every step of an election waits for a flush, here or on a peer. Peers do not report their latency, so a replica takes its own disk
//! as the estimate. If only the others are slow, its candidacies keep failing, and it backs off instead.

/// The configured timeouts already cover disk operations of so many milliseconds.
const COVERED_MS: u64 = 100;
/// A candidate waits for its own state to be saved, then for a voter to save the epoch and the vote. One more is the margin.
const OPERATIONS: u64 = 4;
/// An operation that rolls or deletes segments takes up to so many times as long as saving the state.
const LONGEST_RATIO: u64 = 8;
const SLACK_MS_MAX: u64 = 40_000;
/// A measurement or a backoff counts for so many milliseconds.
const MEMORY_MS: u64 = 30_000;
/// Split votes explain so many candidacies in a row.
const CANDIDACIES_FREE: u32 = 2;
const BACKOFF_MS_MIN: u64 = 500;
const BACKOFF_MS_MAX: u64 = 16_000;

/// A duration in milliseconds that is forgotten after [`MEMORY_MS`].
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    ms: u64,
    noted_ms: u64,
}

impl Recent {
    fn at(self, now_ms: u64) -> u64 {
        if now_ms < self.noted_ms + MEMORY_MS { self.ms } else { 0 }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Slack {
    latency: Recent,
    backoff: Recent,
    /// When the outstanding disk operation began.
    busy_since_ms: Option<u64>,
    /// Since the last commit.
    candidacies: u32,
}

impl Slack {
    /// What is added to a timeout. An outstanding operation counts already, so the first slow flush causes no election.
    pub(crate) fn ms(&self, now_ms: u64) -> u64 {
        if marks::planted!("quorum: keep short timeouts on slow disks") {
            return 0;
        }
        let busy_ms = self.busy_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        let excess_ms = self.latency.at(now_ms).max(busy_ms).saturating_sub(COVERED_MS);
        excess_ms.saturating_mul(OPERATIONS).min(SLACK_MS_MAX).max(self.backoff.at(now_ms))
    }

    /// What a leader adds before it gives up on its followers. They fetch again only after their flush, which may be queued behind a
    /// snapshot, a roll and the deletion of segments. All of them take their snapshots at about the same offset.
    pub(crate) fn for_followers_ms(&self, now_ms: u64) -> u64 {
        self.ms(now_ms) * LONGEST_RATIO / OPERATIONS
    }

    pub(crate) fn disk_started(&mut self, now_ms: u64) {
        self.busy_since_ms = Some(now_ms);
    }

    /// Only raises the estimate: a quick read or append says nothing about flushes.
    pub(crate) fn disk_finished(&mut self, now_ms: u64) {
        let ms = self.busy_since_ms.take().map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        if ms >= self.latency.at(now_ms) {
            self.latency = Recent { ms, noted_ms: now_ms };
        }
    }

    /// A flush took `ms`. The estimate rises at once, and falls by at most half.
    pub(crate) fn flush_measured(&mut self, now_ms: u64, ms: u64) {
        // Saving the state takes two flushes, of the file and of its directory.
        let (ms, known_ms) = (ms.saturating_mul(2).min(SLACK_MS_MAX / OPERATIONS), self.latency.at(now_ms));

        // While the disk is slow enough to explain a long operation, the peers may be in the middle of the same one.
        if ms >= known_ms || ms <= COVERED_MS.max(known_ms / LONGEST_RATIO) {
            self.latency = Recent { ms: ms.max(known_ms / 2), noted_ms: now_ms };
        } else if now_ms >= self.latency.noted_ms + MEMORY_MS / 2 {
            self.latency = Recent { ms: ms.max(known_ms * 3 / 4), noted_ms: now_ms };
        }
    }

    pub(crate) fn became_candidate(&mut self, now_ms: u64) {
        self.candidacies = self.candidacies.saturating_add(1);
        if self.candidacies > CANDIDACIES_FREE {
            let ms = (2 * self.backoff.at(now_ms)).clamp(BACKOFF_MS_MIN, BACKOFF_MS_MAX);
            self.backoff = Recent { ms, noted_ms: now_ms };
        }
    }

    /// The backoff stays until it is forgotten: the peers that needed it are still slow.
    pub(crate) fn committed(&mut self) {
        self.candidacies = 0;
    }
}
