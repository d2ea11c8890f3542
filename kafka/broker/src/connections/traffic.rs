//! Measures which shard owns the partitions that a connection uses, so that the connection can move to the shard that does nearly all of
//! its work (`core.connection.moves`).

use crate::connections::Client;
use crate::connections::sessions::Session;
use crate::io::{Origin, ShardId};

/// The bytes that each request counts in addition to its records, because every message between shards has a fixed cost.
pub(crate) const REQUEST_BYTES: u64 = 1 << 10;

/// The percentage of a window's bytes that one shard must account for before the connection moves to it.
const SHARE_PERCENT: u64 = 90;

/// The bytes of the current window. Only the shard of the window's first request is counted separately.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    candidate: ShardId,
    candidate_bytes: u64,
    total_bytes: u64,
}

impl Traffic {
    /// Counts `bytes` for a partition of `owner`. At the end of each window of `window` bytes, returns the candidate if it had nearly all.
    pub(crate) fn record(&mut self, owner: ShardId, bytes: u64, window: u64) -> Option<ShardId> {
        if self.total_bytes == 0 {
            self.candidate = owner;
        }
        self.total_bytes += bytes;
        self.candidate_bytes += if owner == self.candidate { bytes } else { 0 };
        if self.total_bytes < window {
            return None;
        }
        let Traffic { candidate, candidate_bytes, total_bytes } = std::mem::take(self);
        (candidate_bytes * 100 >= total_bytes * SHARE_PERCENT).then_some(candidate)
    }
}

/// The state that moves to another shard with a connection.
#[derive(Debug)]
pub struct MovedState {
    pub(crate) auth: Option<Box<super::auth::Authentication>>,
    pub(crate) software: Option<Box<(String, String)>>,
    pub(crate) client: Client,
    pub(crate) share_identity: Option<Origin>,
    pub(crate) opened_ms: u64,
    pub(crate) is_fenced: bool,
    /// The connection's fetch session, with its id.
    pub(crate) session: Option<(i32, Box<Session>)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(owners: &[(u16, u64)], window: u64) -> Vec<Option<u16>> {
        let mut traffic = Traffic::default();
        owners
            .iter()
            .map(|(owner, bytes)| traffic.record(ShardId(*owner), *bytes, window).map(|shard| shard.0))
            .collect()
    }

    #[test]
    fn a_shard_needs_90_percent_of_a_window() {
        assert_eq!(targets(&[(1, 50), (1, 40), (0, 10)], 100), [None, None, Some(1)]);
        assert_eq!(targets(&[(1, 50), (1, 39), (0, 11)], 100), [None, None, None]);
        assert_eq!(targets(&[(0, 10), (1, 90), (1, 90), (1, 10)], 100), [None, None, None, Some(1)]);
        assert_eq!(targets(&[(2, 1), (3, 1)], 1), [Some(2), Some(3)]);
    }
}
