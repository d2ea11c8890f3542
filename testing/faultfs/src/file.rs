//! One backing file, with an undo log of its unsynced changes.
//!
//! Overwritten or truncated bytes are kept until the next sync, so that a lossy sync or a power failure can restore
//! them. Directory entries have no undo log: they are durable immediately.

use crate::{errno, lock};
use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Mutex;

/// The free space that a test allows, in bytes. With `None`, only the backing directory limits it.
#[derive(Default)]
pub(crate) struct Room(Mutex<Option<u64>>);

impl Room {
    pub(crate) fn set(&self, bytes: Option<u64>) {
        *lock(&self.0) = bytes;
    }

    pub(crate) fn left(&self) -> Option<u64> {
        *lock(&self.0)
    }

    /// Reserves space for a file to grow by `bytes`, or fails with ENOSPC.
    pub(crate) fn take(&self, bytes: u64) -> io::Result<()> {
        let mut left = lock(&self.0);
        match *left {
            Some(free) if free < bytes => return Err(errno(libc::ENOSPC)),
            Some(free) => *left = Some(free - bytes),
            None => {}
        }
        Ok(())
    }

    pub(crate) fn give(&self, bytes: u64) {
        let mut left = lock(&self.0);
        *left = left.map(|free| free + bytes);
    }
}

/// An undo record: `bytes` were at position `at`, and the file's length was `len`.
struct Undo {
    at: u64,
    bytes: Vec<u8>,
    len: u64,
}

/// A file that was opened at least once.
pub(crate) struct Backed {
    file: File,
    /// What was changed since the last sync, oldest first. Locked for the whole of every change.
    unsynced: Mutex<Vec<Undo>>,
}

impl Backed {
    pub(crate) fn open(path: &Path, new: bool, must_be_new: bool) -> io::Result<Backed> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(new).create_new(must_be_new);
        Ok(Backed { file: options.open(path)?, unsynced: Mutex::default() })
    }

    pub(crate) fn metadata(&self) -> io::Result<Metadata> {
        self.file.metadata()
    }

    pub(crate) fn read(&self, at: u64, room: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; room];
        let mut got = 0;
        while got < room {
            match self.file.read_at(&mut bytes[got..], at + got as u64)? {
                0 => break,
                count => got += count,
            }
        }
        bytes.truncate(got);
        Ok(bytes)
    }

    /// Captures the `count` bytes at `at` as an undo record.
    fn remember(&self, at: u64, count: u64) -> io::Result<Undo> {
        Ok(Undo { at, bytes: self.read(at, count as usize)?, len: self.file.metadata()?.len() })
    }

    pub(crate) fn write(&self, at: u64, data: &[u8], room: &Room) -> io::Result<()> {
        let mut unsynced = lock(&self.unsynced);
        let undo = self.remember(at, data.len() as u64)?;
        room.take((at + data.len() as u64).saturating_sub(undo.len))?;
        unsynced.push(undo);
        self.file.write_all_at(data, at)
    }

    pub(crate) fn allocate(&self, at: u64, len: u64, mode: i32, room: &Room) -> io::Result<()> {
        let mut unsynced = lock(&self.unsynced);
        let undo = self.remember(at, 0)?;
        room.take((at + len).saturating_sub(undo.len))?;
        unsynced.push(undo);
        let mode = nix::fcntl::FallocateFlags::from_bits_retain(mode);
        Ok(nix::fcntl::fallocate(&self.file, mode, at as i64, len as i64)?)
    }

    pub(crate) fn set_len(&self, len: u64, room: &Room) -> io::Result<()> {
        let mut unsynced = lock(&self.unsynced);
        let now = self.file.metadata()?.len();
        room.take(len.saturating_sub(now))?;
        unsynced.push(self.remember(len, now.saturating_sub(len))?);
        self.file.set_len(len)?;
        room.give(now.saturating_sub(len));
        Ok(())
    }

    /// Marks all writes as durable. The backing file is not synced, because durability is only simulated.
    pub(crate) fn sync(&self) {
        lock(&self.unsynced).clear();
    }

    /// Reverts all changes since the last sync.
    pub(crate) fn lose_unsynced(&self, room: &Room) -> io::Result<()> {
        let mut unsynced = lock(&self.unsynced);
        let before = self.file.metadata()?.len();
        for undo in std::mem::take(&mut *unsynced).into_iter().rev() {
            self.file.write_all_at(&undo.bytes, undo.at)?;
            self.file.set_len(undo.len)?;
        }
        room.give(before.saturating_sub(self.file.metadata()?.len()));
        Ok(())
    }
}
