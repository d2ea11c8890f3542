//! The segments in which a read has failed, until a repair has examined them.

use crate::log::config::LogId;
use std::cell::RefCell;
use std::rc::Rc;

/// The log and base offset of each segment that a fetch, the scrubber or compaction could not read. Clones share the
/// list.
#[derive(Clone, Default)]
pub(crate) struct SuspectSegments(pub(crate) Rc<RefCell<Vec<(LogId, i64)>>>);

impl SuspectSegments {
    pub(crate) fn add(&self, id: LogId, base: i64) {
        if !self.contains(id, base) {
            self.0.borrow_mut().push((id, base));
        }
    }

    pub(crate) fn remove(&self, id: LogId, base: i64) {
        self.0.borrow_mut().retain(|suspect| *suspect != (id, base));
    }

    pub(crate) fn contains(&self, id: LogId, base: i64) -> bool {
        self.0.borrow().contains(&(id, base))
    }
}
