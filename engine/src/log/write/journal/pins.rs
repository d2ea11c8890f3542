//! One shard's pins. A pin keeps a part of the journal from being overwritten, because it holds batches that are not
//! yet flushed to their segment.
//!
//! Each log is flushed once per flush interval, which is measured in bytes written to the journal. The logs are
//! [staggered](Stagger), so that their flushes are spread evenly.

use super::status::PinSummary;
use crate::log::config::LogId;
use crate::log::write::policy::Stagger;
use std::collections::BTreeSet;

/// The logs that pin the journal.
#[derive(Default)]
pub(crate) struct Pins {
    /// Ordered by the ring position of each log's oldest pin.
    by_age: BTreeSet<(u64, LogId)>,
    /// Ordered by the ring position at which each log's flush is due. A log is absent while it is being flushed.
    by_due: BTreeSet<(u64, LogId)>,
}

/// The pins of one log, oldest first. There are several only while a flush is in flight.
#[derive(Default)]
pub(crate) struct LogPins {
    pins: Vec<Pin>,
    /// The ring position at which the log's next flush is due.
    due: u64,
}

/// Prevents the journal from being overwritten from the ring `position` on, until the segment with the base offset
/// `base` is flushed up to the byte position `upto`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pin {
    pub(crate) position: u64,
    pub(crate) base: i64,
    pub(crate) upto: u64,
}

impl LogPins {
    pub(crate) fn is_empty(&self) -> bool {
        self.pins.is_empty()
    }
}

impl Pins {
    /// Adds a pin, or extends the log's last one. A pin that ends at or below `flushing_upto` is not extended, because
    /// a requested flush is about to release it.
    pub(crate) fn add(
        &mut self,
        (id, log): (LogId, &mut LogPins),
        pin: Pin,
        flushing_upto: u64,
        (stagger, period): (Stagger, u64),
    ) {
        let is_first = log.is_empty();
        match log.pins.last_mut() {
            Some(last) if last.base == pin.base && last.upto > flushing_upto => last.upto = pin.upto,
            _ => log.pins.push(pin),
        }
        if is_first {
            self.index(id, log, stagger, period);
        }
    }

    /// Removes the pins for which `is_released` holds. Returns whether the log's oldest was among them.
    pub(crate) fn release(
        &mut self,
        (id, log): (LogId, &mut LogPins),
        is_released: impl Fn(&Pin) -> bool,
        (stagger, period): (Stagger, u64),
    ) -> bool {
        let oldest = log.pins.first().filter(|oldest| is_released(oldest)).map(|oldest| oldest.position);
        log.pins.retain(|pin| !is_released(pin));
        let Some(position) = oldest else { return false };

        assert!(self.by_age.remove(&(position, id)), "a log with pins is indexed");
        self.by_due.remove(&(log.due, id));
        log.pins.shrink_to_fit();
        self.index(id, log, stagger, period);
        true
    }

    fn index(&mut self, id: LogId, log: &mut LogPins, stagger: Stagger, period: u64) {
        let Some(oldest) = log.pins.first() else { return };
        log.due = stagger.next_due_position(oldest.position, period);
        self.by_age.insert((oldest.position, id));
        self.by_due.insert((log.due, id));
    }

    /// How many logs are due for a flush at `position`, up to `count_max`.
    pub(crate) fn count_due(&self, position: u64, count_max: usize) -> usize {
        self.by_due.iter().take_while(|(due, _)| *due <= position).take(count_max).count()
    }

    /// Takes the log whose flush is due next.
    pub(crate) fn pop_next_due(&mut self) -> Option<LogId> {
        self.by_due.pop_first().map(|(_, id)| id)
    }

    pub(crate) fn older_than(&self, position: u64) -> impl Iterator<Item = LogId> {
        self.by_age.range(..(position, LogId(0))).map(|(_, id)| *id)
    }

    pub(crate) fn summary(&self) -> PinSummary {
        let [oldest, next_due] = [&self.by_age, &self.by_due].map(|set| set.first().map(|(position, _)| *position));
        PinSummary { oldest, next_due, logs: self.by_age.len(), is_stuck: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_releases_only_the_pins_that_it_covers() {
        let (mut pins, mut log, id) = (Pins::default(), LogPins::default(), LogId(3));
        let schedule = (Stagger::of(&[0; 16], 0), 1 << 20);
        let pin = |position, upto| Pin { position, base: 0, upto };
        pins.add((id, &mut log), pin(10, 100), 0, schedule);
        pins.add((id, &mut log), pin(20, 200), 0, schedule);
        assert_eq!([pins.count_due((1 << 20) - 1, 9), pins.count_due(1 << 20, 9)], [0, 1]);
        assert_eq!([pins.pop_next_due(), pins.pop_next_due()], [Some(id), None]);

        // This batch arrives during the flush.
        pins.add((id, &mut log), pin(1 << 20, 300), 200, schedule);
        assert!(!pins.release((id, &mut log), |pin| pin.upto <= 100, schedule));
        assert!(pins.release((id, &mut log), |pin| pin.upto <= 200, schedule));
        assert_eq!((pins.summary().oldest, pins.summary().next_due), (Some(1 << 20), Some(2 << 20)));

        pins.release((id, &mut log), |_| true, schedule);
        assert_eq!((pins.summary(), log.is_empty()), (PinSummary::default(), true));
    }
}
