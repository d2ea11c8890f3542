//! Checkpoints of the primary, and the rule for when a follower has reached one. No I/O: [`sample`](super::sample) takes them, and
//! [`offsets`](super::offsets) applies them.

use crate::PartitionKey;
use std::collections::{BTreeMap, BTreeSet};

/// Checkpoints kept while the follower lags.
const PENDING_MAX: usize = 32;
/// The one reason for a wait that needs no operator.
pub(super) const LAGS: &str = "lags";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Committed {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Option<String>,
}

impl Committed {
    /// Without an epoch and metadata.
    pub(crate) fn at(offset: i64) -> Self {
        Committed { offset, leader_epoch: -1, metadata: Some(String::new()) }
    }
}

/// By group.
pub(crate) type GroupOffsets = BTreeMap<String, BTreeMap<PartitionKey, Committed>>;

/// The primary's `offsets`, `ongoing` and `ends`, read strictly in that order. So all output that was acknowledged before one of the
/// offsets was committed lies below `ends`.
#[derive(Debug, Default)]
pub(crate) struct Checkpoint {
    pub(crate) offsets: GroupOffsets,
    /// The groups whose `offsets` are [start offsets](super::share_offsets).
    pub(crate) share_groups: BTreeSet<String>,
    /// Producers with an ongoing transaction. The markers of their earlier transactions lie below `ends` too.
    pub(crate) ongoing: BTreeSet<i64>,
    /// The high watermark of every partition that can be replicated; `None` if its leader did not respond.
    pub(crate) ends: BTreeMap<PartitionKey, Option<i64>>,
    /// A group coordinator did not respond, so `offsets` may lack groups.
    pub(crate) is_partial: bool,
    /// Partitions without a leader in the primary. One that only this region cannot reach still takes records.
    pub(crate) offline: BTreeSet<PartitionKey>,
    /// Partitions whose [stalls](super::stalls) no longer count.
    pub(crate) waived: BTreeSet<PartitionKey>,
    /// The primary's [round](super::rounds) before anything was read.
    pub(crate) round: u64,
    pub(crate) started_ms: u64,
    pub(crate) taken_ms: u64,
}

/// A partition of the follower, as its leader describes it.
#[derive(Debug, Default)]
pub(crate) struct Position {
    pub(crate) log_start: Option<i64>,
    pub(crate) high_watermark: Option<i64>,
    pub(crate) last_stable: Option<i64>,
    /// A fetch has compared the log with the primary's.
    pub(crate) is_compared: bool,
    pub(crate) tail: Option<i64>,
    /// Producer id and first offset of each open transaction.
    pub(crate) open: Vec<(i64, i64)>,
}

pub(crate) type Positions = BTreeMap<PartitionKey, Position>;

impl Checkpoint {
    /// A partition that may lack output which was committed with these offsets, and what it waits for.
    pub(crate) fn blocker(&self, positions: &Positions) -> Option<(PartitionKey, &'static str)> {
        let mut awaited = self.ends.iter().filter(|(key, _)| !self.waived.contains(key));
        awaited.find_map(|(key, end)| Some((*key, self.blocks(*end, positions.get(key))?)))
    }

    fn blocks(&self, end: Option<i64>, position: Option<&Position>) -> Option<&'static str> {
        let Some(end) = end else { return Some("has no reachable leader in the primary") };
        if end == 0 {
            return None;
        }
        let Some(Position {
            high_watermark: Some(high),
            last_stable: Some(stable),
            is_compared: true,
            tail: None,
            open,
            ..
        }) = position
        else {
            return Some("is not being replicated");
        };
        if *high < end {
            return Some(LAGS);
        }

        // Offsets can become visible before their transaction's other markers are written, and a failover aborts a transaction
        // whose marker is missing. So each open transaction must be known to have been undecided.
        let is_explained = open.iter().any(|(_, first)| first <= stable)
            && open.iter().all(|(producer, first)| *first >= end || self.ongoing.contains(producer));
        (*stable < end && !is_explained).then_some("has an open transaction that the primary does not list as ongoing")
    }
}

/// The checkpoints that the follower has yet to reach, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Pending(Vec<Checkpoint>);

impl Pending {
    /// When full, it thins out so that gaps grow with age: whatever the lag, a checkpoint lies a fraction of it ahead.
    pub(crate) fn push(&mut self, checkpoint: Checkpoint) {
        let now_ms = checkpoint.taken_ms;
        assert!(self.newest().is_none_or(|last| last.taken_ms <= now_ms), "checkpoints are taken one at a time");
        self.0.push(checkpoint);
        if self.0.len() > PENDING_MAX {
            let ms = |at: usize| self.0[at].taken_ms;
            let densest = (1..PENDING_MAX).min_by_key(|&at| (ms(at + 1) - ms(at - 1)) * 1_000 / (now_ms - ms(at) + 1));
            self.0.remove(densest.unwrap_or(1));
        }
    }

    /// Returns the newest checkpoint that is reached, and drops the older ones.
    pub(crate) fn take_reached(&mut self, positions: &Positions) -> Option<Checkpoint> {
        let is_reached = |it: &Checkpoint| {
            it.blocker(positions).is_none() || marks::injected_bug!("region: copy offsets ahead of their output")
        };
        let at = self.0.iter().rposition(is_reached)?;
        self.0.drain(..=at).next_back()
    }

    pub(crate) fn newest(&self) -> Option<&Checkpoint> {
        self.0.last()
    }

    pub(crate) fn share_groups(&self) -> impl Iterator<Item = &String> {
        self.0.iter().flat_map(|it| &it.share_groups)
    }

    /// Lower bounds for the offsets that have been held back since `since_ms` or longer. A group whose offset is missing or out of
    /// range would fall back to `auto.offset.reset`, which by default skips to the end, so it is kept at the log start.
    pub(crate) fn floors(&self, positions: &Positions, since_ms: u64) -> GroupOffsets {
        let mut floors = GroupOffsets::new();
        for (group, offsets) in self.0.iter().rfind(|it| it.taken_ms <= since_ms).into_iter().flat_map(|it| &it.offsets)
        {
            floors.entry(group.clone()).or_default().extend(offsets.iter().filter_map(|(key, held)| {
                let offset = positions.get(key)?.log_start?.min(held.offset);
                Some((*key, Committed::at(offset)))
            }));
        }
        floors
    }

    /// When the primary was first seen to have the record at `offset`.
    pub(crate) fn first_seen_ms(&self, key: PartitionKey, offset: i64) -> Option<u64> {
        self.0.iter().find(|it| it.ends.get(&key).is_some_and(|end| *end > Some(offset))).map(|it| it.taken_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: PartitionKey = PartitionKey { topic: protocol::Uuid::ZERO, index: 0 };
    const ONGOING: i64 = 1;
    const DECIDED: i64 = 2;

    fn at(high: i64, stable: i64, open: &[(i64, i64)]) -> Position {
        Position {
            log_start: Some(0),
            high_watermark: Some(high),
            last_stable: Some(stable),
            is_compared: true,
            tail: None,
            open: open.into(),
        }
    }

    #[test]
    fn a_checkpoint_is_reached_once_its_output_would_survive_a_failover() {
        let checkpoint = Checkpoint { ongoing: [ONGOING].into(), ..Default::default() };
        for (end, position, is_reached) in [
            (Some(10), Some(at(10, 10, &[])), true),
            (Some(10), Some(at(9, 9, &[])), false),
            (Some(10), Some(at(12, 5, &[(ONGOING, 5), (DECIDED, 10)])), true),
            (Some(10), Some(at(12, 5, &[(ONGOING, 5), (DECIDED, 9)])), false),
            (Some(10), Some(at(12, 5, &[])), false),
            (Some(10), Some(Position { tail: Some(3), ..at(12, 12, &[]) }), false),
            (Some(10), Some(Position { is_compared: false, ..at(12, 12, &[]) }), false),
            (Some(10), None, false),
            (Some(0), None, true),
            (None, Some(at(10, 10, &[])), false),
        ] {
            assert_eq!(checkpoint.blocks(end, position.as_ref()).is_none(), is_reached, "{end:?} {position:?}");
        }
    }

    #[test]
    fn offsets_keep_advancing_under_constant_lag() {
        for lag in [3, 100, 3_000] {
            let (mut pending, mut applied) = (Pending::default(), 0);
            for second in 1..10_000_i64 {
                let (ends, taken_ms) = ([(KEY, Some(second))].into(), second.unsigned_abs() * 1_000);
                pending.push(Checkpoint { ends, taken_ms, ..Default::default() });
                let reached = pending.take_reached(&[(KEY, at(second - lag, second - lag, &[]))].into());
                applied = reached.and_then(|it| it.ends[&KEY]).unwrap_or(applied);
                assert!(second - applied <= 2 * lag && pending.0.len() <= PENDING_MAX, "{lag}: {applied} at {second}");
            }
        }
    }
}
