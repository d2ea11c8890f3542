//! The missing and corrupt objects that one shard knows of, and when it checks them again.

use crate::partition::PartitionKey;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use tiering::audit::{Damage, EXTENTS_PER_STEP};

/// Further findings are dropped. A later round finds them again.
const FINDINGS_MAX: usize = 4096;

/// How many findings one recheck reads again.
const RECHECKS_MAX: usize = 64;

/// With the default interval, the pause between rechecks doubles from 10 s to 5 min while nothing changes.
const RECHECKS_PER_INTERVAL_MAX: u64 = 8640;
const DOUBLINGS_MAX: u32 = 5;
const RECHECK_MS_MIN: u64 = 200;

/// A finding stays until its object is intact, or no longer needed.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// By the end of their offsets.
    objects: BTreeMap<(PartitionKey, i64), Damage>,
    /// The offsets that the journal lacks.
    pub(super) journal: BTreeMap<PartitionKey, Range<i64>>,
    /// The last finding that was checked again.
    cursor: Option<(PartitionKey, i64)>,
    /// The time of the last change or recheck, in monotonic milliseconds.
    paused_since_ms: u64,
    unchanged_count: u32,
}

impl Findings {
    pub(super) fn count(&self) -> usize {
        self.objects.len() + self.journal.len()
    }

    /// One finding, for the operator.
    pub(super) fn first(&self) -> Option<(PartitionKey, String)> {
        let object = self.objects.first_key_value().map(|((key, _), damage)| (*key, damage.cause.clone()));
        object.or_else(|| self.journal.first_key_value().map(|(key, offsets)| (*key, describe_journal(offsets))))
    }

    /// Whether a step that begins at `from` would begin with a finding.
    pub(super) fn has_next(&self, key: PartitionKey, from: i64) -> bool {
        self.objects.contains_key(&(key, from + 1))
    }

    /// The blocks that a step from `from` must read again.
    pub(super) fn suspects(&self, key: PartitionKey, from: i64) -> Vec<i64> {
        let later = self.objects.range((key, from + 1)..=(key, i64::MAX));
        later.take(EXTENTS_PER_STEP).map(|(_, damage)| damage.offset).collect()
    }

    /// Takes the result of a step, which has also checked the manifest. Returns the findings that are new.
    pub(super) fn replace<'a>(
        &mut self,
        key: PartitionKey,
        checked: Range<i64>,
        found: &'a [Damage],
        now_ms: u64,
    ) -> Vec<&'a Damage> {
        let mut old = BTreeMap::new();
        let ends = self.objects.range((key, checked.start + 1)..=(key, checked.end)).map(|((_, end), _)| *end);
        for end in Vec::from_iter(ends.chain([i64::MAX])) {
            old.extend(self.objects.remove(&(key, end)).map(|damage| (end, damage)));
        }

        let mut new = Vec::new();
        for damage in found.iter().take(FINDINGS_MAX.saturating_sub(self.objects.len())) {
            new.extend(old.remove(&damage.offsets.end).is_none().then_some(damage));
            self.objects.insert((key, damage.offsets.end), damage.clone());
        }
        if !new.is_empty() || !old.is_empty() {
            self.note_change(now_ms);
        }
        new
    }

    pub(super) fn note_change(&mut self, now_ms: u64) {
        (self.paused_since_ms, self.unchanged_count) = (now_ms, 0);
    }

    pub(super) fn forget(&mut self, key: PartitionKey) {
        if self.count() > 0 {
            self.objects.retain(|(of, _), _| *of != key);
            self.journal.remove(&key);
        }
    }

    /// When [`Findings::begin_recheck`] is due, in monotonic milliseconds.
    pub(super) fn recheck_ms(&self, interval_ms: u64) -> u64 {
        if self.count() == 0 {
            return u64::MAX;
        }
        let pause_ms = (interval_ms / RECHECKS_PER_INTERVAL_MAX).max(RECHECK_MS_MIN);
        self.paused_since_ms.saturating_add(pause_ms << self.unchanged_count.min(DOUBLINGS_MAX))
    }

    /// The offsets from which to check the next findings again.
    pub(super) fn begin_recheck(&mut self, now_ms: u64) -> Vec<(PartitionKey, i64)> {
        (self.paused_since_ms, self.unchanged_count) = (now_ms, self.unchanged_count.saturating_add(1));
        let after = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let wrapped = self.objects.range((after, Bound::Unbounded)).chain(&self.objects);
        let next = Vec::from_iter(wrapped.take(RECHECKS_MAX.min(self.objects.len())).map(|(id, _)| *id));
        self.cursor = next.last().copied();
        next.into_iter().map(|(key, end)| (key, end - 1)).collect()
    }
}

pub(super) fn describe_journal(offsets: &Range<i64>) -> String {
    format!("a journal object with offsets between {} and {} is missing or corrupt", offsets.start, offsets.end - 1)
}
