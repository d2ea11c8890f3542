//! The invariants of a share partition: a record is delivered until it is acknowledged or reaches the delivery limit,
//! one member holds it at a time, and it is not redelivered after a confirmed accept or reject.
//!
//! As in Kafka, locks exist only in the leader's memory and end with their session's connection, and a deposed leader
//! may deliver from stale state.

use super::{Checked, ensure};
use engine::time::Mono;
use std::collections::{BTreeMap, BTreeSet};

/// `group.share.delivery.count.limit`.
pub(crate) const DELIVERY_LIMIT: i16 = 4;
/// `group.share.record.lock.duration.ms`.
pub(crate) const LOCK_MS: u64 = 1_500;

/// A request that got its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exchange {
    pub(crate) session: u32,
    pub(crate) sent_at: Mono,
    pub(crate) received_at: Mono,
    /// Bounds of the leader epoch in which it was served.
    pub(crate) epoch_min: i32,
    pub(crate) epoch_max: i32,
}

#[derive(Default)]
pub(crate) struct SharePartition {
    /// The highest start offset that was described.
    pub(crate) start: i64,
    records: BTreeMap<i64, Record>,
    /// By session: fetches without a response, each of which may be a delivery that no member has seen. Once one can
    /// have no further effect, its entry has that time and the high watermark then.
    unanswered: BTreeMap<u32, Option<(Mono, i64)>>,
    /// By session: when a record that it held was delivered again. That is legal only if the session had ended.
    overlaps: BTreeMap<u32, (Mono, i64)>,
    /// Offsets that the start offset has passed too early, unless they have no record.
    skipped: BTreeSet<i64>,
}

#[derive(Debug, Default)]
struct Record {
    /// Each delivery, with its delivery count.
    deliveries: Vec<(Exchange, i16)>,
    /// What acquired or renewed the lock, until the holder sends an acknowledgement.
    lock: Option<Exchange>,
    /// An accept or reject was sent, and may have been applied.
    may_be_complete: bool,
    completed_by: Option<Exchange>,
}

impl Exchange {
    /// Whether the lock that it got cannot have expired.
    fn locks_at(&self, now: Mono) -> bool {
        // The broker's clock drops fractions of a millisecond.
        now < self.sent_at.plus_millis(LOCK_MS - 1)
    }

    /// Whether its leader must know all that `other` has stored.
    fn follows(&self, other: &Exchange) -> bool {
        self.epoch_min > other.epoch_max || (self.epoch_min == other.epoch_max && self.sent_at >= other.received_at)
    }
}

impl SharePartition {
    pub(crate) fn fetch_sent(&mut self, session: u32) {
        self.unanswered.insert(session, None);
    }

    /// The session's last fetch got no response, and is no longer in the network or on a node.
    pub(crate) fn fetch_lost(&mut self, session: u32, now: Mono, high_watermark: i64) {
        self.unanswered.entry(session).and_modify(|it| *it = Some((now, high_watermark)));
    }

    /// The node still had the session.
    pub(crate) fn answered(&mut self, exchange: Exchange) -> Checked {
        self.unanswered.remove(&exchange.session);
        match self.overlaps.get(&exchange.session).filter(|(at, _)| *at <= exchange.sent_at) {
            Some((at, offset)) => Err(format!(
                "two holders: offset {offset} was delivered at {at:?}, while session {} held it",
                exchange.session
            )
            .into()),
            None => Ok(()),
        }
    }

    pub(crate) fn delivered(&mut self, offset: i64, count: i16, exchange: Exchange) -> Checked {
        ensure!((1..=DELIVERY_LIMIT).contains(&count), "delivery limit: offset {offset} has the count {count}");
        let (record, now) = (self.records.entry(offset).or_default(), exchange.received_at);
        record.deliveries.push((exchange, count));

        if exchange.locks_at(now)
            && let Some(held) = record.lock.replace(exchange)
            && held.locks_at(now)
            && held.epoch_min.min(exchange.epoch_min) == held.epoch_max.max(exchange.epoch_max)
        {
            self.overlaps.entry(held.session).or_insert((now, offset));
        }
        record.check_not_redelivered(offset)
    }

    /// A renewal was confirmed.
    pub(crate) fn renewed(&mut self, offset: i64, exchange: Exchange) {
        let lock = &mut self.records.entry(offset).or_default().lock;
        *lock = lock.map(|held| if held.session == exchange.session { exchange } else { held });
    }

    /// The session is about to give up the record in any way.
    pub(crate) fn unlocks(&mut self, offset: i64, session: u32) {
        self.records.entry(offset).or_default().lock.take_if(|held| held.session == session);
    }

    /// An accept or reject is about to be sent.
    pub(crate) fn completes(&mut self, offset: i64) {
        self.records.entry(offset).or_default().may_be_complete = true;
    }

    /// An accept or reject was confirmed.
    pub(crate) fn completed(&mut self, offset: i64, exchange: Exchange) -> Checked {
        let record = self.records.entry(offset).or_default();
        // As in Kafka, a late acknowledgement below the start offset succeeds too.
        record.completed_by.get_or_insert(exchange);
        record.check_not_redelivered(offset)
    }

    /// The group will never get the records below `start` again. They are judged now, before more lost fetches excuse
    /// them.
    pub(crate) fn starts_at(&mut self, start: i64) {
        for offset in self.start..start {
            let unseen_since = |since: Mono| {
                self.unanswered.values().filter(|it| it.is_none_or(|(at, end)| at >= since && offset < end)).count()
            };
            let record = self.records.entry(offset).or_default();
            let mut counts = record.deliveries.iter().map(|(it, count)| (it.sent_at, *count)).chain([(Mono(0), 0)]);
            let may_be_at_limit = counts.any(|(at, count)| unseen_since(at) >= (DELIVERY_LIMIT - count) as usize);

            if !record.may_be_complete && !may_be_at_limit {
                self.skipped.insert(offset);
            }
        }
        self.start = self.start.max(start);
    }

    /// `is_kept` selects the offsets whose records were never deleted or compacted away.
    pub(crate) fn check_none_skipped(&self, is_kept: impl Fn(i64) -> bool) -> Checked {
        match self.skipped.iter().find(|offset| is_kept(**offset)) {
            Some(offset) => {
                Err(format!("not delivered: offset {offset} was dropped with {:?}", self.records[offset]).into())
            }
            None => Ok(()),
        }
    }
}

impl Record {
    fn check_not_redelivered(&self, offset: i64) -> Checked {
        let is_back = self.completed_by.is_some_and(|done| self.deliveries.iter().any(|(it, _)| it.follows(&done)));
        ensure!(!is_back, "redelivered: offset {offset} has {self:?}");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64, session: u32, epoch: i32) -> Exchange {
        let sent_at = Mono(0).plus_millis(ms);
        Exchange { session, sent_at, received_at: sent_at.plus_millis(1), epoch_min: epoch, epoch_max: epoch }
    }

    #[test]
    fn a_lock_ends_with_its_time_or_its_leader_epoch() {
        for (second, is_legal) in [(at(10, 2, 0), false), (at(LOCK_MS, 2, 0), true), (at(10, 2, 1), true)] {
            let mut partition = SharePartition::default();
            partition.delivered(0, 1, at(0, 1, 0)).unwrap();
            partition.delivered(0, 2, second).unwrap();
            assert_eq!(partition.answered(at(2 * LOCK_MS, 1, 0)).is_ok(), is_legal, "{second:?}");
        }
    }

    #[test]
    fn only_a_deposed_leader_or_an_earlier_fetch_delivers_a_completed_record() {
        for (fetch, is_legal) in
            [(at(20, 2, 1), false), (at(0, 2, 2), false), (at(20, 2, 0), true), (at(0, 2, 1), true)]
        {
            let mut partition = SharePartition::default();
            partition.completed(0, at(10, 1, 1)).unwrap();
            assert_eq!(partition.delivered(0, 1, fetch).is_ok(), is_legal, "{fetch:?}");
        }
    }

    #[test]
    fn a_lost_fetch_counts_as_a_delivery_if_it_could_have_been_one() {
        for (lost_ms, high_watermark, is_legal) in [(20, 1, true), (5, 1, false), (20, 0, false)] {
            let mut partition = SharePartition::default();
            partition.delivered(0, DELIVERY_LIMIT - 1, at(10, 1, 0)).unwrap();
            partition.fetch_sent(2);
            partition.fetch_lost(2, Mono(0).plus_millis(lost_ms), high_watermark);
            partition.starts_at(1);
            assert_eq!(partition.check_none_skipped(|_| true).is_ok(), is_legal);
        }
    }
}
