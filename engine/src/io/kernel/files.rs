//! Open files by id.

use super::fs;
use super::pool::PoolId;
use super::slots::Slots;
use crate::io::FileId;
use std::cell::OnceCell;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::Arc;

/// An open file.
struct File {
    descriptor: Arc<OwnedFd>,
    pool_id: PoolId,
    /// It was opened for direct I/O.
    is_direct: bool,
    /// Its synchronous writes overwrite existing blocks, as those of a journal do.
    is_overwritten: bool,
    /// A synchronous overwrite needs no separate flush: see [`fs::needs_no_flush`].
    is_write_through: bool,
    /// Its file system is known to honour RWF_DSYNC. It is checked on the first write, because most files are only
    /// read.
    supports_dsync: OnceCell<bool>,
    /// See [`Files::flush_domain`].
    flush_domain: OnceCell<Option<u64>>,
}

/// The open files of one driver.
pub(in crate::io) struct Files(Slots<File>);

impl Files {
    pub(in crate::io) fn new() -> Files {
        Files(Slots::new())
    }

    pub(in crate::io) fn insert(&mut self, descriptor: OwnedFd, pool_id: PoolId, is_direct: bool) -> FileId {
        FileId(self.0.insert(File {
            descriptor: Arc::new(descriptor),
            pool_id,
            is_direct,
            is_overwritten: false,
            is_write_through: false,
            supports_dsync: OnceCell::new(),
            flush_domain: OnceCell::new(),
        }))
    }

    pub(in crate::io) fn pool_id(&self, file: FileId) -> PoolId {
        self.file(file).pool_id
    }

    pub(in crate::io) fn is_direct(&self, file: FileId) -> bool {
        self.file(file).is_direct
    }

    pub(in crate::io) fn is_write_through(&self, file: FileId) -> bool {
        self.file(file).is_write_through
    }

    /// Records the hint that further writes overwrite existing blocks, and checks whether the device then needs a
    /// flush.
    pub(in crate::io) fn expect_overwrites(&mut self, file: FileId) {
        let is_write_through = fs::needs_no_flush(self.fd(file));
        self.0
            .get_mut(file.0)
            .into_iter()
            .for_each(|file| (file.is_overwritten, file.is_write_through) = (true, is_write_through));
    }

    pub(in crate::io) fn is_overwritten(&self, file: FileId) -> bool {
        self.file(file).is_overwritten
    }

    /// The device number of the file system whose `syncfs` makes the file's writes durable. `None` unless it is known
    /// to, and the writes are direct: `syncfs` cannot say whose dirty pages it has failed to write.
    pub(in crate::io) fn flush_domain(&self, file: FileId) -> Option<u64> {
        let fd = self.fd(file);
        let find = || fs::device(fd).ok().filter(|_| self.supports_dsync(file) && fs::supports_shared_sync(fd));
        *self.file(file).flush_domain.get_or_init(find)
    }

    /// The descriptor of an open file. Panics if the id is not open.
    pub(in crate::io) fn fd(&self, file: FileId) -> RawFd {
        self.file(file).descriptor.as_raw_fd()
    }

    /// Whether RWF_DSYNC makes a write durable. Otherwise it needs a separate fdatasync.
    pub(in crate::io) fn supports_dsync(&self, file: FileId) -> bool {
        let File { descriptor, supports_dsync, .. } = self.file(file);
        *supports_dsync.get_or_init(|| fs::supports_dsync(descriptor.as_raw_fd()))
    }

    /// A shared reference to the descriptor, which keeps it open while a pool thread uses it.
    pub(in crate::io) fn share(&self, file: FileId) -> Arc<OwnedFd> {
        Arc::clone(&self.file(file).descriptor)
    }

    /// Removes the file from the table. It is closed when the last reference to its descriptor is dropped.
    pub(in crate::io) fn take(&mut self, file: FileId) -> Arc<OwnedFd> {
        #[expect(clippy::expect_used, reason = "a FileId is issued by Open only, and valid until Close")]
        self.0.remove(file.0).expect("the file is open").descriptor
    }

    fn file(&self, file: FileId) -> &File {
        #[expect(clippy::expect_used, reason = "a FileId is issued by Open only, and valid until Close")]
        self.0.get(file.0).expect("the file is open")
    }
}
