//! One shard's pins. A pin keeps a part of the journal from being overwritten, because it holds batches that are not
//! yet flushed to their segment.
//!
//! A log is due for a flush when its oldest pin is one flush interval old, which is measured in bytes written to the
//! journal. Its first flush comes earlier, by its [stagger](Stagger), so that the flushes of all logs are spread evenly.
//!
//! The last, partial block of a segment has a pin of its own, so a flush can leave that block in the journal:
//!
//! ```text
//!   segment   | synced |  whole blocks  |  whole blocks  | partial
//!   pins               '--------- the oldest ------------'--- the last: from the record that has begun this block
//! ```

use super::status::PinSummary;
use crate::log::config::LogId;
use crate::log::limits::BLOCK_BYTES;
use crate::log::write::policy::Stagger;
use std::collections::BTreeSet;

/// The logs that pin the journal.
#[derive(Default)]
pub(crate) struct Pins {
    /// Ordered by the ring position of each log's oldest pin.
    by_age: BTreeSet<(u64, LogId)>,
    /// Ordered by the ring position at which each log's flush is due. A log is absent while it is being flushed.
    by_due: BTreeSet<(u64, LogId)>,
    /// Counts the due flushes that have begun, and the pins that were released.
    progress: u64,
}

/// What decides when a log's flush is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    pub(crate) stagger: Stagger,
    pub(crate) interval_bytes: u64,
    /// The ring's position. Nothing becomes due before it, which would make producers wait.
    pub(crate) position: u64,
    /// Pins below this ring position block the ring, so they are due at once.
    pub(crate) blocked_below: u64,
}

/// The pins of one log, oldest first.
#[derive(Default)]
pub(crate) struct LogPins {
    pins: Vec<Pin>,
    /// The ring position at which the log's next flush is due.
    due: u64,
    /// The flush interval over which the log was staggered.
    interval_bytes: u64,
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

    /// The base offset and the end of a segment's whole blocks, if their flush leaves only one pin, which is not below
    /// the ring position `position_min`.
    pub(crate) fn whole_blocks(&self, position_min: u64) -> Option<(i64, u64)> {
        let [whole, partial] = self.pins.last_chunk()?;
        let is_split = whole.base == partial.base && whole.upto.is_multiple_of(BLOCK_BYTES);
        let is_partial = partial.upto < whole.upto + BLOCK_BYTES;
        (is_split && is_partial && partial.position >= position_min).then_some((whole.base, whole.upto))
    }

    fn push(&mut self, pin: Pin, flushing_upto: u64) {
        let is_open = |earlier: &Pin| earlier.base == pin.base && earlier.upto > flushing_upto;
        let Some(last) = self.pins.last_mut().filter(|last| is_open(last)) else { return self.pins.push(pin) };
        let whole_upto = pin.upto - pin.upto % BLOCK_BYTES;
        if whole_upto < last.upto {
            last.upto = pin.upto;
            return;
        }

        // The record completes a block. One pin takes all whole blocks, and a new one the rest.
        last.upto = whole_upto;
        if let Some([earlier, _]) = self.pins.last_chunk_mut().filter(|[earlier, _]| is_open(earlier)) {
            earlier.upto = whole_upto;
            self.pins.pop();
        }
        self.pins.extend((pin.upto > whole_upto).then_some(pin));
    }
}

impl Pins {
    /// Adds a pin, or extends the log's last one. A pin that ends at or below `flushing_upto` is not extended, because
    /// a requested flush is about to release it.
    pub(crate) fn add(&mut self, (id, log): (LogId, &mut LogPins), pin: Pin, flushing_upto: u64, schedule: Schedule) {
        let is_first = log.is_empty();
        log.push(pin, flushing_upto);
        if is_first {
            log.interval_bytes = 0;
            self.index(id, log, schedule);
        }
    }

    /// Removes the pins for which `is_released` holds. Returns whether the log's oldest was among them.
    pub(crate) fn release(
        &mut self,
        (id, log): (LogId, &mut LogPins),
        is_released: impl Fn(&Pin) -> bool,
        schedule: Schedule,
    ) -> bool {
        let oldest = log.pins.first().filter(|oldest| is_released(oldest)).map(|oldest| oldest.position);
        log.pins.retain(|pin| !is_released(pin));
        let Some(position) = oldest else { return false };

        assert!(self.by_age.remove(&(position, id)), "a log with pins is indexed");
        self.by_due.remove(&(log.due, id));
        if log.pins.is_empty() {
            log.pins.shrink_to_fit();
        }
        self.index(id, log, schedule);
        self.progress += 1;
        true
    }

    fn index(&mut self, id: LogId, log: &mut LogPins, schedule: Schedule) {
        let Some(oldest) = log.pins.first() else { return };
        let Schedule { stagger, interval_bytes, position, blocked_below } = schedule;
        let due = if oldest.position < blocked_below {
            position
        } else if interval_bytes <= log.interval_bytes + log.interval_bytes / 8 {
            oldest.position + interval_bytes
        } else {
            // The log is new, or the journal has grown. Either way it is spread over the whole interval.
            log.interval_bytes = interval_bytes;
            stagger.next_due_position(oldest.position, interval_bytes)
        };
        log.due = due.max(position);
        self.by_age.insert((oldest.position, id));
        self.by_due.insert((log.due, id));
    }

    /// How many logs are due for a flush at `position`, up to `count_max`.
    pub(crate) fn count_due(&self, position: u64, count_max: usize) -> usize {
        self.by_due.iter().take_while(|(due, _)| *due <= position).take(count_max).count()
    }

    /// Takes the log whose flush is due next.
    pub(crate) fn pop_next_due(&mut self) -> Option<LogId> {
        self.progress += 1;
        self.by_due.pop_first().map(|(_, id)| id)
    }

    /// Makes the log's flush due at `position` at the latest, unless it has begun.
    pub(crate) fn make_due(&mut self, (id, log): (LogId, &mut LogPins), position: u64) {
        if log.due > position && self.by_due.remove(&(log.due, id)) {
            log.due = position;
            self.by_due.insert((position, id));
        }
    }

    pub(crate) fn older_than(&self, position: u64) -> impl Iterator<Item = LogId> {
        self.by_age.range(..(position, LogId(0))).map(|(_, id)| *id)
    }

    pub(crate) fn summary(&self) -> PinSummary {
        let [oldest, next_due] = [&self.by_age, &self.by_due].map(|set| set.first().map(|(position, _)| *position));
        PinSummary {
            oldest,
            next_due,
            sweep_due: next_due,
            logs: self.by_age.len(),
            progress: self.progress,
            is_stuck: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(interval_bytes: u64) -> Schedule {
        Schedule { stagger: Stagger::of(&[0; 16], 0), interval_bytes, position: 0, blocked_below: 0 }
    }

    fn pin(position: u64, upto: u64) -> Pin {
        Pin { position, base: 0, upto }
    }

    #[test]
    fn a_flush_of_the_whole_blocks_leaves_the_record_that_has_begun_the_last_block() {
        let (mut pins, mut log, id, schedule) = (Pins::default(), LogPins::default(), LogId(3), schedule(1 << 20));
        for (number, whole_blocks) in
            (1..).zip([None, None, Some(4096), Some(4096), Some(4096), Some(8192), Some(8192)])
        {
            pins.add((id, &mut log), pin(number * 10, number * 1500), 0, schedule);
            assert_eq!(log.whole_blocks(0), whole_blocks.map(|upto| (0, upto)), "record {number}");
            assert!(log.pins.len() <= 2);
        }
        assert_eq!((log.whole_blocks(60), log.whole_blocks(61)), (Some((0, 8192)), None));

        // Blocks that are completed during the flush do not delay the release.
        pins.pop_next_due();
        pins.add((id, &mut log), pin(80, 13_000), 8192, schedule);
        assert!(pins.release((id, &mut log), |pin| pin.upto <= 8192, schedule));
        assert_eq!((pins.summary().oldest, pins.summary().next_due), (Some(60), Some(60 + (1 << 20))));
        assert_eq!(log.whole_blocks(0), Some((0, 12_288)));
    }

    #[test]
    fn a_flush_releases_only_the_pins_that_it_covers() {
        let (mut pins, mut log, id) = (Pins::default(), LogPins::default(), LogId(3));
        let schedule = schedule(1 << 20);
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
        assert_eq!((pins.summary(), log.is_empty()), (PinSummary { progress: 4, ..PinSummary::default() }, true));
    }
}
