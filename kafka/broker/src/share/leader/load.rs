//! Loads the state of a share partition, and rewinds it if the log has lost records that it covers. New records reuse those offsets,
//! and the group would skip them.
//!
//! ```text
//! peek ─► summarize ─┬───────────────┬─► read ─┬─► loaded
//!                    └─► initialize ─┘         │
//!                            ▲─────────────────┘ the state ends after the log
//! ```
//!
//! The last leader has delivered only records of its own epoch or an earlier one, so the log has diverged if a later epoch begins
//! within the state. A read overwrites the last leader's epoch, and does not return it. It therefore comes last.
//!
//! | Evidence | The state is rewound to |
//! |---|---|
//! | The log has a leader epoch that is later than the state's and begins within it | The start of that epoch |
//! | The state ends after the log | The log end offset |
//!
//! The first check needs an exact leader epoch in the state, which only a cluster without Kafka brokers stores.
//! Otherwise, and between an offset reset and the next fetch, only the second check applies. It misses the new records
//! that precede the group's next fetch. A second unclean election, back to the first leader, can escape both checks.

use crate::share_state::{Operation, ShareKey, ShareState, StateBatch};
use protocol::ErrorCode;

/// Calling order: [`Load::begin`], then [`Load::advance`] with the result of each operation.
#[derive(Debug)]
pub(super) enum Load {
    /// Reading without a leader epoch.
    Peeking,
    /// Reading the last leader's epoch. This follows the peek, so that the epoch is not older than the state.
    Summarizing(ShareState),
    /// Replacing the state, since no write can lower its start offset. This is the part that remains valid.
    Rewinding(ShareState),
    /// With the same, after a rewind.
    Reading(Option<ShareState>),
}

pub(super) enum Step {
    Next(Load, Operation),
    Loaded(ShareState),
    /// The coordinator lacks the batches of this state.
    Rewound(ShareState),
    Failed(ErrorCode),
}

/// The leader's log.
pub(super) struct Log<'a> {
    pub(super) leader_epoch: i32,
    /// `None` in a follower region, whose log may yet catch up.
    pub(super) end: Option<i64>,
    pub(super) first_offset_after_epoch: &'a dyn Fn(i32) -> Option<i64>,
}

impl Load {
    /// Without exact epochs, only a state that ends after the log is rewound.
    pub(super) fn begin(leader_epoch: i32, has_exact_epochs: bool) -> (Load, Operation) {
        if leader_epoch > 0 && has_exact_epochs {
            (Load::Peeking, Operation::Read { leader_epoch: -1 })
        } else {
            (Load::Reading(None), Operation::Read { leader_epoch })
        }
    }

    pub(super) fn advance(self, key: &ShareKey, result: ShareState, log: &Log<'_>) -> Step {
        let read = |rewound| Step::Next(Load::Reading(rewound), Operation::Read { leader_epoch: log.leader_epoch });
        match self {
            Load::Peeking => Step::Next(Load::Summarizing(result), Operation::Summarize),
            Load::Summarizing(state) => {
                let is_comparable =
                    result.state_epoch == state.state_epoch && (0..log.leader_epoch).contains(&result.leader_epoch);
                match (log.first_offset_after_epoch)(result.leader_epoch) {
                    Some(offset) if is_comparable && offset < state.end_offset() => rewind(key, state, offset),
                    _ => read(None),
                }
            }
            Load::Rewinding(rewound) => read(Some(rewound)),
            Load::Reading(rewound) => match (log.end.filter(|end| *end < result.end_offset()), rewound) {
                (Some(end), None) => rewind(key, result, end),
                // Another change has come in between. The next load begins after a backoff.
                (Some(_), Some(_)) => Step::Failed(ErrorCode::OffsetNotAvailable),
                (None, Some(rewound)) if is_unchanged(&result, &rewound) => Step::Rewound(rewound),
                (None, _) => Step::Loaded(result),
            },
        }
    }
}

/// Forgets the offsets from `end` on. The new state epoch fences writes that still have them. It is odd, since resets use even ones.
fn rewind(key: &ShareKey, state: ShareState, end: i64) -> Step {
    tracing::warn!(
        "share partition {key} has state up to offset {}, but the log has lost the records from {end} on; \
         new records at those offsets will be delivered",
        state.end_offset()
    );
    let (state_epoch, start_offset) = (state.state_epoch.saturating_add(1) | 1, state.start_offset.min(end));
    let kept = state.batches.iter().filter(|batch| batch.first_offset < end);
    let batches = kept.map(|batch| StateBatch { last_offset: batch.last_offset.min(end - 1), ..*batch }).collect();

    let rewound = ShareState { state_epoch, start_offset, batches, ..ShareState::NONE };
    Step::Next(Load::Rewinding(rewound), Operation::Initialize { state_epoch, start_offset })
}

fn is_unchanged(stored: &ShareState, rewound: &ShareState) -> bool {
    (stored.state_epoch, stored.start_offset) == (rewound.state_epoch, rewound.start_offset)
        && stored.batches.is_empty()
}
