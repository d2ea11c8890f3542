//! A shard's caches of open segment files, loaded indexes and verified extents. Whatever deletes or replaces a segment
//! must invalidate all three.

use super::index_cache::IndexCache;
use super::read_cache::ReadCache;
use crate::log::config::LogId;
use crate::log::disk::open_file::ReadFileCache;
use std::cell::RefCell;
use std::rc::Rc;

/// Disk reads in progress share these caches.
pub(crate) struct SegmentCaches {
    pub(crate) files: Rc<RefCell<ReadFileCache>>,
    pub(crate) indexes: Rc<RefCell<IndexCache>>,
    pub(crate) extents: Rc<RefCell<ReadCache>>,
}

impl SegmentCaches {
    pub(crate) fn new(open_files_max: usize, extents: ReadCache) -> SegmentCaches {
        SegmentCaches {
            files: Rc::new(RefCell::new(ReadFileCache::new(open_files_max))),
            indexes: Rc::default(),
            extents: Rc::new(RefCell::new(extents)),
        }
    }

    pub(crate) fn invalidate_segment(&self, id: LogId, base: i64) {
        self.files.borrow_mut().forget(id, base);
        self.indexes.borrow_mut().forget(id, base);
        self.extents.borrow_mut().forget(id, base);
    }

    pub(crate) fn invalidate_log(&self, id: LogId) {
        self.files.borrow_mut().forget_log(id);
        self.indexes.borrow_mut().forget_log(id);
        self.extents.borrow_mut().forget_log(id);
    }
}
