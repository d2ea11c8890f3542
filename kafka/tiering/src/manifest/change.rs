//! The changes to a manifest, as pure functions. The caller loads the one page that a change needs.

use super::{Entry, Extent, Garbage, Manifest, Page, PageEntry};
use crate::request::Failure;
use crate::summary::EpochStart;
use std::mem::take;

/// The number of extents in a page. A terabyte then has about 240 pages.
const PAGE_EXTENTS: usize = 128;

/// The newest extents stay in the manifest, because new leaders and followers need them.
const RECENT_EXTENTS: usize = 16;

/// An uploaded extent that is to be added.
#[derive(Clone, Debug)]
pub(crate) struct Addition {
    pub(crate) extent: Extent,
    pub(crate) epochs: Vec<EpochStart>,
    /// A log start offset that is durable on all in-sync replicas.
    pub(crate) log_start: i64,
}

/// The totals of the part of an extent that lies below a cut.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Kept {
    pub(crate) size_bytes: u64,
    pub(crate) block_count: u32,
    pub(crate) max_timestamp: i64,
}

impl Manifest {
    /// Adds an extent at the tiered end, or at a log start offset that has passed it.
    pub(crate) fn append(&mut self, addition: &Addition) -> Result<(), Failure> {
        let Addition { extent, epochs, log_start } = addition;
        let log_start = self.offsets.start.max(*log_start);
        let continues = extent.offsets.start == self.offsets.end;
        let can_restart = log_start >= self.offsets.end && extent.offsets.contains(&log_start);
        if can_restart && (!continues || self.entries.is_empty()) {
            self.trim(log_start, &[]);
        } else if !continues {
            return Err(Failure::Conflict);
        }

        self.offsets.end = extent.offsets.end;
        self.entries.push(Entry::Extent(extent.clone()));
        for epoch in epochs {
            push_epoch(&mut self.epochs, *epoch);
        }
        self.clip_epochs();
        Ok(())
    }

    /// Raises the log start offset, and turns the extents below it into garbage. `extents` are those of the entry that
    /// contains `log_start`.
    pub(crate) fn trim(&mut self, log_start: i64, extents: &[Extent]) {
        if log_start <= self.offsets.start {
            return;
        }
        let expired_count = self.entries.len() - self.entries_from(log_start).len();
        let mut expired: Vec<Entry> = self.entries.drain(..expired_count).collect();

        // A page is never rewritten: its entry skips the expired extents.
        if let Some(Entry::Page(page)) = self.entries.first_mut() {
            let (below, rest) = extents.split_at(extents.partition_point(|extent| extent.offsets.end <= log_start));
            let skipped_count = page.skipped_count + below.len() as u32;
            if let Some(narrowed) = PageEntry::new(page.key.clone(), page.span, skipped_count, rest) {
                *page = narrowed;
                expired.extend(below.iter().cloned().map(Entry::Extent));
            }
        }

        self.discard(expired);
        self.offsets = log_start..self.offsets.end.max(log_start);
        self.clip_epochs();
    }

    /// Turns every extent into garbage, including those that were set aside.
    pub(crate) fn clear(&mut self) {
        let set_aside = take(&mut self.set_aside);
        let entries = self.reset();
        self.discard(entries);
        self.discard(set_aside);
    }

    /// Sets aside the whole log.
    pub(crate) fn set_all_aside(&mut self) {
        let entries = self.reset();
        self.set_aside.extend(entries);
    }

    /// Sets aside everything from `offset`, which is above the log start offset. `extents` are those of the entry that
    /// contains it, and `kept` describes the part of its extent below it.
    pub(crate) fn set_aside_from(&mut self, offset: i64, extents: &[Extent], kept: Kept) {
        assert!(self.offsets.start < offset && offset < self.offsets.end);
        let later = self.entries.split_off(self.entries.len() - self.entries_from(offset).len());

        // The entry at the cut is replaced by its extents. If it was a page, the sweep deletes that.
        for extent in extents {
            if extent.offsets.end <= offset {
                self.entries.push(Entry::Extent(extent.clone()));
            } else if extent.offsets.start >= offset {
                self.set_aside.push(Entry::Extent(extent.clone()));
            } else {
                let (below, above) = extent.split(offset, kept);
                self.entries.push(Entry::Extent(below));
                self.set_aside.push(Entry::Extent(above));
            }
        }
        self.set_aside.extend(later.into_iter().skip(1));

        self.offsets.end = offset;
        self.clip_epochs();
    }

    /// The oldest extents that the manifest lists itself, once there are enough for a page.
    pub(crate) fn next_page(&self) -> Option<Page> {
        let unpaged = &self.entries[self.first_unpaged()..];
        let extents = unpaged.iter().take(PAGE_EXTENTS).filter_map(|entry| entry.as_extent().cloned());
        (unpaged.len() >= PAGE_EXTENTS + RECENT_EXTENTS).then(|| Page { extents: extents.collect() })
    }

    /// Replaces the extents of [`Manifest::next_page`] with the stored page.
    pub(crate) fn spill(&mut self, page: PageEntry) {
        let first = self.first_unpaged();
        self.entries.splice(first..first + PAGE_EXTENTS, [Entry::Page(page)]);
    }

    /// The first run of garbage that fills a page, with its position. During a backup's window, a busy partition has
    /// as much garbage as it uploads in a day.
    pub(crate) fn next_garbage_page(&self) -> Option<(usize, Page)> {
        let is_run = |a: &Garbage, b: &Garbage| {
            let is_next = a.entry.offsets().end == b.entry.offsets().start && a.due_ms.is_some() && b.due_ms.is_some();
            is_next && matches!((&a.entry, &b.entry), (Entry::Extent(_), Entry::Extent(_)))
        };
        let mut position = 0;
        for run in self.garbage.chunk_by(is_run) {
            if run.len() >= PAGE_EXTENTS + RECENT_EXTENTS {
                let extents = run[..PAGE_EXTENTS].iter().filter_map(|garbage| garbage.entry.as_extent().cloned());
                return Some((position, Page { extents: extents.collect() }));
            }
            position += run.len();
        }
        None
    }

    /// Replaces the garbage of [`Manifest::next_garbage_page`] with the stored page, which is due with its last extent.
    pub(crate) fn spill_garbage(&mut self, position: usize, page: PageEntry) {
        let due_ms = self.garbage.drain(position..position + PAGE_EXTENTS).filter_map(|garbage| garbage.due_ms).max();
        self.garbage.insert(position, Garbage { due_ms, entry: Entry::Page(page) });
    }

    fn first_unpaged(&self) -> usize {
        self.entries.iter().rposition(|entry| matches!(entry, Entry::Page(_))).map_or(0, |index| index + 1)
    }

    /// Removes all entries. The log start offset goes too, or it would hide records that the leader still has.
    fn reset(&mut self) -> Vec<Entry> {
        self.offsets = 0..0;
        self.epochs.clear();
        take(&mut self.entries)
    }

    fn discard(&mut self, entries: Vec<Entry>) {
        self.garbage.extend(entries.into_iter().map(|entry| Garbage { due_ms: None, entry }));
    }

    /// Restricts the epoch history to the offsets.
    pub(crate) fn clip_epochs(&mut self) {
        let offsets = &self.offsets;
        self.epochs.retain(|epoch| !offsets.is_empty() && epoch.start < offsets.end);
        let begun_count = self.epochs.partition_point(|epoch| epoch.start <= offsets.start);
        self.epochs.drain(..begun_count.saturating_sub(1));
        if let Some(first) = self.epochs.first_mut() {
            first.start = first.start.max(offsets.start);
        }
    }
}

impl Extent {
    /// The parts below and from `offset`, which share the object.
    fn split(&self, offset: i64, kept: Kept) -> (Extent, Extent) {
        let Kept { size_bytes, block_count, max_timestamp } = kept;
        let offsets = self.offsets.start..offset;
        let below = Extent { offsets, size_bytes, block_count, max_timestamp, is_cut: true, ..self.clone() };

        // Only its size is reported. Its block count and its timestamp are upper bounds.
        let (offsets, size_bytes) = (offset..self.offsets.end, self.size_bytes.saturating_sub(size_bytes));
        (below, Extent { offsets, size_bytes, ..self.clone() })
    }
}

/// Extends an epoch history, unless its last epoch continues. It also continues through a batch with a lower epoch, which
/// a salvage has put in the place of lost ones.
pub(crate) fn push_epoch(epochs: &mut Vec<EpochStart>, next: EpochStart) {
    if epochs.last().is_none_or(|last| last.epoch != next.epoch && !(0..last.epoch).contains(&next.epoch)) {
        epochs.push(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_continues_through_a_salvaged_batch() {
        let mut epochs = Vec::new();
        for (epoch, start) in [(2, 0), (2, 5), (0, 10), (2, 15), (3, 20)] {
            push_epoch(&mut epochs, EpochStart { epoch, start });
        }
        assert_eq!(epochs, [EpochStart { epoch: 2, start: 0 }, EpochStart { epoch: 3, start: 20 }]);
    }
}
