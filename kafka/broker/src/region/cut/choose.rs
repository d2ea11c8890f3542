//! Chooses the largest consistent cut that the [`Evidence`] proves. A committed transaction above the baseline is revoked if:
//!
//! 1. its decision, or its marker in one of its partitions, is missing;
//! 2. it follows a revoked transaction of its transactional id;
//! 3. it commits an offset after a revoked transaction did so for the same group and partition; or
//! 4. it commits an offset beyond input that is lost, open or revoked.

use super::super::checkpoint::{Committed, GroupOffsets};
use super::evidence::{Ending, Evidence, Frontier, Kind, Log, Txn, Writes};
use crate::PartitionKey;
use protocol::btree::CollectBTree;
use std::collections::{BTreeSet, HashMap};

/// What makes the region consistent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Cut {
    /// In the order in which to write them.
    pub(super) revocations: Vec<Revocation>,
    pub(super) offsets: GroupOffsets,
    /// Producers whose markers match no decision, as under protocol 1 with an older primary. Their commits are left alone.
    pub(super) unidentified: BTreeSet<i64>,
    /// Partitions of recent transactions whose log start has passed the baseline.
    pub(super) trimmed: BTreeSet<PartitionKey>,
}

/// Aborts a producer's records in a partition, from `first` to its next abort marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revocation {
    pub(super) key: PartitionKey,
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) first: i64,
}

/// The revoked transactions, which are a suffix of each producer's.
struct Revoked<'a> {
    from: HashMap<i64, Txn>,
    settled: &'a Frontier,
    unidentified: BTreeSet<i64>,
}

pub(super) fn choose(evidence: &mut Evidence) -> Cut {
    let decided = evidence.decisions.values().flatten().map(|it| it.txn).collect_set();
    match_by_epoch(evidence, &decided);
    let mut revoked = incomplete(evidence, &decided);
    while revoke_dependents(evidence, &mut revoked) {}

    let mut revocations = Vec::new();
    for (&key, log) in evidence.logs.iter().filter(|(_, log)| log.kind == Kind::Data) {
        for (&producer_id, writes) in &log.producers {
            // Any marker ends the open transaction, so the one that covers it goes first.
            let firsts = revoked.runs(writes).into_iter().rev().filter(|first| !writes.revoked.contains(first));
            revocations.extend(firsts.map(|first| Revocation { key, producer_id, epoch: writes.epoch, first }));
        }
    }
    let mut trimmed = BTreeSet::new();
    trimmed.extend(evidence.decisions.values().flatten().flat_map(|it| it.partitions.iter().flatten().copied()));
    trimmed.retain(|key| evidence.logs.get(key).is_some_and(|log| log.start > log.bounds.settled_below));
    Cut { revocations, trimmed, offsets: offsets(evidence, &revoked), unidentified: revoked.unidentified }
}

/// Gives the markers of protocol 2 the identity of their decisions.
fn match_by_epoch(evidence: &mut Evidence, decided: &BTreeSet<Txn>) {
    let endings = evidence.logs.values_mut().flat_map(|log| log.producers.values_mut()).flat_map(|it| &mut it.endings);
    let of_markers = endings.filter_map(|it| if let Ending::Commit(txn, _) = it { Some(txn) } else { None });
    let of_offsets = evidence.cursors.values_mut().flat_map(|it| it.recent.values_mut()).map(|(txn, _)| txn);
    for txn in of_markers.chain(of_offsets).chain(evidence.settled.iter_mut()) {
        *txn = decided.get(&Txn { decided_ms: Txn::ANY_TIME, ..*txn }).copied().unwrap_or(*txn);
    }
}

/// Rule 1.
fn incomplete<'a>(evidence: &'a Evidence, decided: &BTreeSet<Txn>) -> Revoked<'a> {
    let all_writes = || evidence.logs.iter().flat_map(|(key, log)| log.producers.values().map(move |it| (*key, it)));
    let marked = all_writes().flat_map(|(key, writes)| commits(writes).map(move |(txn, _)| (txn, key))).collect_set();
    let unknown =
        marked.iter().map(|(txn, _)| *txn).filter(|txn| !decided.contains(txn) && !evidence.settled.covers(*txn));
    let unidentified =
        unknown.clone().filter(|txn| evidence.logged.covers(*txn)).map(|txn| txn.producer_id).collect_set();
    let mut revoked = Revoked { from: HashMap::new(), settled: &evidence.settled, unidentified };
    unknown.for_each(|txn| _ = revoked.insert(txn));

    for decision in evidence.decisions.values().flatten() {
        let has_marker = |key: &PartitionKey| {
            marked.contains(&(decision.txn, *key))
                || evidence.logs.get(key).is_some_and(|log| has_deleted(log, decision.txn))
        };
        if !decision.partitions.as_ref().is_some_and(|all| all.iter().all(has_marker))
            && !marks::injected_bug!("region: keep a transaction that lacks a marker")
        {
            revoked.insert(decision.txn);
        }
    }

    // What an interrupted failover has revoked in one partition must be revoked in all.
    for (_, writes) in all_writes() {
        let begun = commits(writes).filter(|(_, first)| first.is_some_and(|first| writes.revoked.contains(&first)));
        begun.for_each(|(txn, _)| _ = revoked.insert(txn));
    }
    revoked
}

/// Whether the transaction's marker lies below the log start, where the primary has deleted it.
fn has_deleted(log: &Log, txn: Txn) -> bool {
    let is_before = |writes| commits(writes).next().is_some_and(|(first, _)| txn < first);
    log.start > log.bounds.settled_below && log.producers.get(&txn.producer_id).is_some_and(is_before)
}

/// One round of rules 2 to 4. True if it revoked more.
fn revoke_dependents(evidence: &Evidence, revoked: &mut Revoked<'_>) -> bool {
    let mut dependents = Vec::new();
    // A transactional id changes its producer id when the epochs run out.
    for decisions in evidence.decisions.values() {
        dependents.extend(decisions.iter().map(|it| it.txn).skip_while(|txn| !revoked.contains(*txn)));
    }

    let intact_end = |log: &Log| log.producers.values().flat_map(|it| revoked.runs(it)).fold(log.copied_end, i64::min);
    let intact_ends: HashMap<PartitionKey, i64> =
        evidence.logs.iter().map(|(key, log)| (*key, intact_end(log))).collect();
    for ((_, key), commits) in &evidence.cursors {
        let has_input = |offset| {
            intact_ends.get(key).is_some_and(|end| offset <= *end)
                || marks::injected_bug!("region: keep output of revoked input")
        };
        let rest = commits.recent.values().skip_while(|(txn, committed)| {
            evidence.settled.covers(*txn) || (!revoked.contains(*txn) && has_input(committed.offset))
        });
        dependents.extend(rest.map(|(txn, _)| *txn));
    }
    dependents.into_iter().filter(|txn| revoked.insert(*txn)).count() > 0
}

/// The offsets of the last surviving transactions.
fn offsets(evidence: &Evidence, revoked: &Revoked<'_>) -> GroupOffsets {
    let mut offsets = GroupOffsets::new();
    for ((group, key), commits) in evidence.cursors.iter().filter(|(_, it)| it.is_transactional) {
        let is_identified = commits.recent.values().all(|(txn, _)| !revoked.unidentified.contains(&txn.producer_id));
        let Some(log) = evidence.logs.get(key).filter(|_| is_identified) else { continue };
        let last = commits.recent.iter().rfind(|(_, (txn, _))| !revoked.contains(*txn));
        let (last_at, mut last) =
            last.map_or((commits.base_offset, commits.base.as_ref()), |(at, (_, it))| (*at, Some(it)));
        // A later plain commit counts only as a rewind. Otherwise it may be ahead of the surviving output.
        if let Some((at, plain)) = &commits.plain
            && *at > last_at
            && last.is_some_and(|last| plain.offset < last.offset)
        {
            last = Some(plain);
        }

        // Without an offset in range, `auto.offset.reset=latest` would skip input.
        let mut committed = last.cloned().unwrap_or(Committed::at(log.start));
        let in_range = committed.offset.min(log.copied_end).max(log.start);
        if in_range != committed.offset {
            (committed.offset, committed.leader_epoch) = (in_range, -1);
        }
        offsets.entry(group.clone()).or_default().insert(*key, committed);
    }
    offsets
}

fn commits(writes: &Writes) -> impl Iterator<Item = (Txn, Option<i64>)> {
    writes.endings.iter().filter_map(|it| if let Ending::Commit(txn, first) = *it { Some((txn, first)) } else { None })
}

impl Revoked<'_> {
    fn contains(&self, txn: Txn) -> bool {
        self.from.get(&txn.producer_id).is_some_and(|from| *from <= txn)
    }

    /// False if it is revoked already, or cannot be.
    fn insert(&mut self, txn: Txn) -> bool {
        let is_new = !self.contains(txn) && !self.settled.covers(txn) && !self.unidentified.contains(&txn.producer_id);
        if is_new {
            marks::reached!("region: a committed transaction was revoked");
            self.from.insert(txn.producer_id, txn);
        }
        is_new
    }

    /// Where each run of revoked or open records begins. A consumer stops skipping at any abort marker, so that ends a run.
    fn runs(&self, writes: &Writes) -> Vec<i64> {
        let first_revoked = |ending: &Ending| match *ending {
            Ending::Commit(txn, first) if self.contains(txn) => first,
            _ => None,
        };
        let runs = writes.endings.split(|it| matches!(it, Ending::Abort));
        let mut firsts: Vec<_> = runs.map(|run| run.iter().find_map(first_revoked)).collect();
        firsts.last_mut().into_iter().for_each(|last| *last = last.or(writes.open));
        firsts.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::evidence::{Commits, Decision};
    use super::*;

    const INPUT: i32 = 9;

    fn key(index: i32) -> PartitionKey {
        PartitionKey { topic: protocol::Uuid::ZERO, index }
    }

    fn txn(producer_id: i64, decided_ms: i64) -> Txn {
        Txn { producer_id, epoch: 0, decided_ms }
    }

    impl Evidence {
        fn decided(mut self, id: &str, txn: Txn, partitions: &[i32]) -> Self {
            let partitions = Some(partitions.iter().copied().map(key).collect());
            self.decisions.entry(id.into()).or_default().push(Decision { txn, partitions });
            self.logged.raise(txn);
            self
        }

        /// Appends a record and its marker.
        fn marked(mut self, txn: Txn, index: i32) -> Self {
            let log = self.logs.entry(key(index)).or_default();
            log.producers.entry(txn.producer_id).or_default().endings.push(Ending::Commit(txn, Some(log.copied_end)));
            log.copied_end += 2;
            self
        }

        fn whole(self, id: &str, txn: Txn, index: i32) -> Self {
            self.decided(id, txn, &[index]).marked(txn, index)
        }

        fn consumed(mut self, txn: Txn, index: i32, offset: i64) -> Self {
            let commits: &mut Commits = self.cursors.entry(("group".into(), key(index))).or_default();
            commits.is_transactional = true;
            commits.recent.insert(offset, (txn, Committed { offset, leader_epoch: -1, metadata: None }));
            self
        }

        /// The partition and first offset of each revocation, and the group's offsets.
        #[track_caller]
        fn check(mut self, revocations: &[(i32, i64)], offsets: &[i64]) {
            self.logs.entry(key(INPUT)).or_default().copied_end = 100;
            let cut = choose(&mut self);
            assert_eq!(Vec::from_iter(cut.revocations.iter().map(|it| (it.key.index, it.first))), revocations);
            assert_eq!(Vec::from_iter(cut.offsets.values().flat_map(|it| it.values()).map(|it| it.offset)), offsets);
        }
    }

    /// Producer 1 has a whole transaction in partition 0, then one at offset 2 that partition 1 lacks.
    fn torn() -> Evidence {
        Evidence::default().whole("a", txn(1, 10), 0).decided("a", txn(1, 20), &[0, 1]).marked(txn(1, 20), 0)
    }

    #[test]
    fn only_what_is_incomplete_is_revoked() {
        torn().whole("b", txn(2, 30), 0).check(&[(0, 2)], &[]);
        torn().marked(txn(1, 20), 1).check(&[], &[]);
        torn().marked(txn(1, 20), 1).marked(txn(1, 30), 1).check(&[(1, 2)], &[]);
        let mut settled = torn();
        settled.settled.raise(txn(1, 20));
        settled.check(&[], &[]);
    }

    #[test]
    fn a_later_offset_reset_stands_if_it_rewinds() {
        for (at, offset, expected) in [(50, 2, 2), (50, 30, 9), (1, 2, 9)] {
            let mut evidence = Evidence::default().whole("a", txn(1, 10), 0).consumed(txn(1, 10), INPUT, 9);
            let reset = Committed { offset, leader_epoch: -1, metadata: None };
            evidence.cursors.values_mut().next().unwrap().plain = Some((at, reset));
            evidence.check(&[], &[expected]);
        }
    }

    #[test]
    fn dependents_are_revoked() {
        let next = txn(2, 30);
        torn().whole("a", next, 2).check(&[(0, 2), (2, 0)], &[]);
        let rebalanced = torn().consumed(txn(1, 10), INPUT, 5).consumed(txn(1, 20), INPUT, 6);
        rebalanced.whole("b", next, 2).consumed(next, INPUT, 7).check(&[(0, 2), (2, 0)], &[5]);
        torn().whole("b", next, 2).consumed(next, 0, 2).check(&[(0, 2)], &[2]);
        torn().whole("b", next, 2).consumed(next, 0, 3).check(&[(0, 2), (2, 0)], &[0]);
        torn().whole("b", next, 2).consumed(next, INPUT, 101).check(&[(0, 2), (2, 0)], &[0]);
    }

    #[test]
    fn an_interrupted_failover_is_completed() {
        let mut evidence = torn().marked(txn(1, 20), 1);
        evidence.logs.get_mut(&key(0)).unwrap().producers.get_mut(&1).unwrap().revoked.push(2);
        evidence.check(&[(1, 0)], &[]);
    }

    #[test]
    fn markers_of_an_older_primary_match_only_under_protocol_2() {
        let late = |decided| {
            Evidence::default().decided("a", decided, &[0, 1]).marked(txn(1, 11), 0).consumed(txn(1, 12), INPUT, 5)
        };
        late(txn(1, Txn::ANY_TIME)).check(&[(0, 0)], &[0]);
        late(txn(1, Txn::ANY_TIME)).marked(txn(1, 13), 1).check(&[], &[5]);
        late(txn(1, 10)).decided("a", txn(1, 20), &[0]).check(&[], &[]);
    }
}
