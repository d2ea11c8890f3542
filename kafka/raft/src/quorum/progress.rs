//! Each replica's progress, as the leader learns it from fetches. `lead` derives the high watermark from it.

use std::collections::BTreeMap;

use crate::clock::Now;
use crate::limits::{OBSERVER_SILENCE_MS_MAX, REPLICAS_MAX};
use crate::voters::{ReplicaKey, VoterSet};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// The replica has flushed the leader's log up to this offset.
    pub(super) end_offset: Option<i64>,
    /// The time of its last Fetch or FetchSnapshot.
    pub(super) fetched: Option<Now>,
    /// The latest time at which the replica was caught up: it now has every record that the leader had then. This is
    /// DescribeQuorum's `LastCaughtUpTimestamp`.
    pub(super) caught_up: Option<Now>,
    /// The leader's log end offset at the replica's last Fetch, and the time of that request.
    last_fetch_leader_end: Option<(i64, Now)>,
}

impl Progress {
    /// Records a fetch offset. It can decrease, because a static voter can return with an empty disk (KAFKA-12181).
    pub(super) fn update_fetch_offset(&mut self, now: Now, end_offset: i64, leader_end_offset: i64) {
        assert!(end_offset <= leader_end_offset, "a replica acknowledges records that the leader lacks");
        match self.last_fetch_leader_end.replace((leader_end_offset, now)) {
            _ if end_offset >= leader_end_offset => self.caught_up = Some(now),
            // Under constant appends a replica never reaches the current log end. If it has reached the log end that
            // the leader had at its previous Fetch, it counts as caught up at that time.
            Some((leader_end, time)) if end_offset >= leader_end => self.caught_up = Some(time),
            _ => {}
        }
        self.end_offset = Some(end_offset);
    }

    fn is_recent(&self, now: Now) -> bool {
        self.fetched.is_some_and(|time| now.mono_ms < time.mono_ms + OBSERVER_SILENCE_MS_MAX)
    }
}

/// Progress by replica. A voter has the key of its voter set entry, and an observer the key that it fetches with.
#[derive(Debug, Default)]
pub(super) struct Replicas(BTreeMap<ReplicaKey, Progress>);

impl Replicas {
    pub(super) fn progress(&self, key: ReplicaKey) -> Progress {
        self.0.get(&key).copied().unwrap_or_default()
    }

    /// Records a fetch. Returns `None` for a client that is not a replica, and for an observer beyond the limit.
    pub(super) fn on_fetch(&mut self, now: Now, replica: ReplicaKey, voters: &VoterSet) -> Option<&mut Progress> {
        let voter = voters.find(replica).map(|voter| voter.key);
        if voter.is_none() && !self.0.contains_key(&replica) {
            // Only a new observer makes the map grow beyond the voters, so this is the time to evict the inactive ones.
            self.0.retain(|key, progress| progress.is_recent(now) || voters.contains(*key));
            if replica.id < 0 || self.0.len() >= REPLICAS_MAX {
                return None;
            }
        }
        let progress = self.0.entry(voter.unwrap_or(replica)).or_default();
        progress.fetched = Some(now);
        Some(progress)
    }

    /// Moves a static voter's progress to the key that includes its directory id.
    pub(super) fn replace_key(&mut self, old: ReplicaKey, new: ReplicaKey) {
        if let Some(Progress { fetched, .. }) = self.0.remove(&old) {
            // It is unknown which disk acknowledged the offsets, so only the time of the last fetch is kept.
            self.0.insert(new, Progress { fetched, ..Progress::default() });
        }
    }

    pub(super) fn observers(&self, now: Now, voters: &VoterSet) -> impl Iterator<Item = ReplicaKey> {
        self.0
            .iter()
            .filter(move |(key, progress)| progress.is_recent(now) && !voters.contains(**key))
            .map(|(key, _)| *key)
    }
}

/// The highest value that a majority of the voters has reached.
pub(super) fn majority_value<T: Ord + Copy>(voters: &VoterSet, value: impl Fn(ReplicaKey) -> Option<T>) -> Option<T> {
    let mut values: Vec<Option<T>> = voters.iter().map(|voter| value(voter.key)).collect();
    values.sort_unstable_by(|a, b| b.cmp(a));
    *values.get(values.len() / 2)?
}
