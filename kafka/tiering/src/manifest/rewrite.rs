//! Replaces extents with a compacted copy of their offsets.

use super::{Entry, Extent, Garbage, Manifest};
use crate::request::Failure;

impl Manifest {
    /// Lists the extents of the page that contains `offset` in the manifest itself, and returns that page's key.
    pub(crate) fn unpage(&mut self, offset: i64, extents: Vec<Extent>) -> Option<String> {
        let index = self.entries.len() - self.entries_from(offset).len();
        let Entry::Page(page) = self.entries.get(index)? else { return None };
        let key = page.key.clone();
        self.entries.splice(index..=index, extents.into_iter().map(Entry::Extent));
        Some(key)
    }

    /// Puts `extent` in the place of those with its offsets. It must begin at the log start offset or where an entry begins,
    /// and must not end inside a page. An extent that reaches beyond it keeps its later offsets.
    pub(crate) fn rewrite(&mut self, extent: &Extent) -> Result<(), Failure> {
        let (start, end) = (extent.offsets.start, extent.offsets.end);
        let index_at = |offset| self.entries.len() - self.entries_from(offset).len();
        let (first, last) = (index_at(start), index_at(end));

        let is_inside = self.offsets.start <= start && start < end && end <= self.offsets.end;
        if !is_inside || (start > self.offsets.start && self.entries[first].offsets().start != start) {
            return Err(Failure::Conflict);
        }
        match self.entries.get_mut(last) {
            Some(Entry::Extent(rest)) => rest.offsets.start = end,
            Some(Entry::Page(page)) if page.offsets.start < end => return Err(Failure::Conflict),
            Some(Entry::Page(_)) | None => {}
        }

        let replaced = self.entries.splice(first..last, [Entry::Extent(extent.clone())]);
        self.garbage.extend(replaced.map(|entry| Garbage { due_ms: None, entry }));
        Ok(())
    }
}
