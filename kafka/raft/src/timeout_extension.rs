//! The time by which timeouts are extended while disks are slow. On healthy disks the extension is zero.
//!
//! Every step of an election waits for a flush, here or on a peer. Peers do not report their latency, so a replica uses
//! its own disk as the estimate. If only the peers' disks are slow, the replica's candidacies keep failing, and the
//! replica extends its timeouts by an exponential backoff instead.

/// The disk latency that the configured timeouts already allow for.
const TOLERATED_DISK_LATENCY_MS: u64 = 100;
/// The sequential disk operations in an election. A candidate saves its own state, then a voter saves the epoch and the
/// vote. One more is the margin.
const DISK_OPS_PER_ELECTION: u64 = 4;
/// An operation that rolls or deletes segments takes up to this many times as long as saving the state.
const SEGMENT_OP_LATENCY_FACTOR: u64 = 8;
const EXTENSION_MS_MAX: u64 = 40_000;
/// How long a measurement or a backoff stays in effect.
const EXPIRY_MS: u64 = 30_000;
/// This many consecutive failed candidacies are attributed to split votes rather than to slow disks, and do not extend
/// the timeouts.
const CANDIDACIES_BEFORE_BACKOFF: u32 = 2;
const BACKOFF_MS_MIN: u64 = 500;
const BACKOFF_MS_MAX: u64 = 16_000;

/// A duration in milliseconds that expires after [`EXPIRY_MS`].
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    ms: u64,
    recorded_ms: u64,
}

impl Recent {
    fn at(self, now_ms: u64) -> u64 {
        if now_ms < self.recorded_ms + EXPIRY_MS { self.ms } else { 0 }
    }
}

#[derive(Debug, Default)]
pub(crate) struct TimeoutExtension {
    latency: Recent,
    backoff: Recent,
    /// When the outstanding disk operation began.
    busy_since_ms: Option<u64>,
    /// The number of candidacies since the last commit.
    candidacies: u32,
}

impl TimeoutExtension {
    /// The time to add to a timeout. A disk operation that is still in progress counts with its duration so far, so
    /// even the first slow flush causes no election.
    pub(crate) fn ms(&self, now_ms: u64) -> u64 {
        if marks::injected_bug!("quorum: keep short timeouts on slow disks") {
            return 0;
        }
        let busy_ms = self.busy_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        let excess_ms = self.latency.at(now_ms).max(busy_ms).saturating_sub(TOLERATED_DISK_LATENCY_MS);
        excess_ms.saturating_mul(DISK_OPS_PER_ELECTION).min(EXTENSION_MS_MAX).max(self.backoff.at(now_ms))
    }

    /// The time that a leader adds to its check quorum timeout. Followers fetch again only after their flush, which may
    /// be queued behind a snapshot, a segment roll and segment deletions. They all take their snapshots at about the
    /// same offset.
    pub(crate) fn check_quorum_extension_ms(&self, now_ms: u64) -> u64 {
        self.ms(now_ms) * SEGMENT_OP_LATENCY_FACTOR / DISK_OPS_PER_ELECTION
    }

    pub(crate) fn disk_started(&mut self, now_ms: u64) {
        self.busy_since_ms = Some(now_ms);
    }

    /// Only raises the estimate, because a fast read or append says nothing about flush latency.
    pub(crate) fn disk_finished(&mut self, now_ms: u64) {
        let ms = self.busy_since_ms.take().map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        if ms >= self.latency.at(now_ms) {
            self.latency = Recent { ms, recorded_ms: now_ms };
        }
    }

    /// Records that a flush took `ms`. The estimate rises immediately, and falls by at most half.
    pub(crate) fn flush_measured(&mut self, now_ms: u64, ms: u64) {
        // Saving the state takes two flushes, of the file and of its directory.
        let (ms, known_ms) =
            (ms.saturating_mul(2).min(EXTENSION_MS_MAX / DISK_OPS_PER_ELECTION), self.latency.at(now_ms));

        if ms >= known_ms || ms <= TOLERATED_DISK_LATENCY_MS.max(known_ms / SEGMENT_OP_LATENCY_FACTOR) {
            self.latency = Recent { ms: ms.max(known_ms / 2), recorded_ms: now_ms };
        } else if now_ms >= self.latency.recorded_ms + EXPIRY_MS / 2 {
            // The flush was slow, though faster than the estimate. So the estimate probably came from a segment roll on a
            // disk that is still slow, and peers may still be rolling theirs. Lower the estimate gradually.
            self.latency = Recent { ms: ms.max(known_ms * 3 / 4), recorded_ms: now_ms };
        }
    }

    pub(crate) fn became_candidate(&mut self, now_ms: u64) {
        self.candidacies = self.candidacies.saturating_add(1);
        if self.candidacies > CANDIDACIES_BEFORE_BACKOFF {
            let ms = (2 * self.backoff.at(now_ms)).clamp(BACKOFF_MS_MIN, BACKOFF_MS_MAX);
            self.backoff = Recent { ms, recorded_ms: now_ms };
        }
    }

    /// Records that the quorum has committed a record, which resets the count of candidacies. The backoff stays until
    /// it expires, because the peers for which the backoff was needed may still be slow.
    pub(crate) fn committed(&mut self) {
        self.candidacies = 0;
    }
}
