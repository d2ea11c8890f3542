//! The simulated disk: its file operations and free space. File contents and their crash behaviour are in `file`;
//! directory entries are in `names`.

use super::super::{DirEntry, OpenMode};
use super::errno;
use super::file::{FileData, SECTOR};
use super::names::{Names, NodeId};
use super::rng::Rng;
use crate::mem::BLOCK;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// The files, directories and free space of one machine.
pub(super) struct Disk {
    pub(super) names: Names,
    files: BTreeMap<NodeId, FileData>,
    /// How many handles each open file has.
    open: BTreeMap<NodeId, u32>,
    next_node: NodeId,
    seq: u64,
    /// The cached number of bytes in use; `None` if it must be recounted.
    used: Cell<Option<u64>>,
    /// The file count at which unreachable files are collected.
    sweep_at: usize,
}

/// How many files are added to that threshold, so that collections are rare.
const SWEEP_FILES: usize = 64;

impl Disk {
    pub(super) fn new() -> Disk {
        Disk {
            names: Names::new(),
            files: BTreeMap::new(),
            open: BTreeMap::new(),
            next_node: 1,
            seq: 0,
            used: Cell::new(None),
            sweep_at: SWEEP_FILES,
        }
    }

    fn fresh_node(&mut self) -> NodeId {
        self.next_node += 1;
        self.next_node
    }

    #[expect(clippy::expect_used, reason = "a node lives while a name or a handle refers to it; see crash")]
    pub(super) fn file(&mut self, node: NodeId) -> &mut FileData {
        self.files.get_mut(&node).expect("an open file has its data")
    }

    /// A file's data, if it still has any.
    pub(super) fn file_of(&self, node: NodeId) -> Option<&FileData> {
        self.files.get(&node)
    }

    fn next_seq(&mut self) -> u64 {
        self.seq += 1;
        self.seq
    }

    /// Bytes in use: every file that has a name or a handle counts its whole length, in blocks.
    pub(super) fn used(&self) -> u64 {
        if let Some(used) = self.used.get() {
            return used;
        }
        let named = self.names.named();
        let live = self.files.iter().filter(|(node, _)| named.contains(node) || self.open.contains_key(node));
        let used = live.map(|(_, file)| file.len.next_multiple_of(BLOCK as u64)).sum();
        self.used.set(Some(used));
        used
    }

    /// Applies `change` to a live file, and updates the used space.
    fn resize<T>(&mut self, node: NodeId, change: impl FnOnce(&mut FileData) -> T) -> T {
        let blocks = |file: &FileData| file.len.next_multiple_of(BLOCK as u64);
        let file = self.file(node);
        let before = blocks(file);
        let changed = change(file);
        let after = blocks(file);
        self.used.set(self.used.get().map(|used| used + after - before));
        changed
    }

    pub(super) fn open(&mut self, path: &Path, mode: OpenMode) -> io::Result<NodeId> {
        let key = self.names.parent(path)?;
        let creates = !matches!(mode, OpenMode::Read | OpenMode::ReadDirect);
        let there = self.names.get(&key).map(|_| self.names.find(path)).transpose()?;
        match there {
            Some(_) if mode == OpenMode::CreateDirect => Err(errno(libc::EEXIST)),
            Some(node) if self.names.is_dir(node) => Err(errno(libc::EISDIR)),
            Some(node) => Ok(node),
            None if creates => {
                let node = self.fresh_node();
                self.files.insert(node, FileData::default());
                self.names.put(key, node);
                Ok(node)
            }
            None => Err(errno(libc::ENOENT)),
        }
    }

    pub(super) fn len(&mut self, node: NodeId) -> u64 {
        self.file(node).len
    }

    pub(super) fn read(&mut self, node: NodeId, at: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let file = self.file(node);
        let last = (at + bytes_max as u64).div_ceil(SECTOR as u64);
        if file.latent.range(at / SECTOR as u64..last).next().is_some() {
            return Err(errno(libc::EIO));
        }
        Ok(file.read(at, bytes_max))
    }

    /// Makes one of the sectors in `at..at + len` unreadable.
    pub(super) fn lose_sector(&mut self, node: NodeId, at: u64, len: u64, rng: &mut Rng) {
        let sectors = len.div_ceil(SECTOR as u64).max(1);
        self.file(node).latent.insert(at / SECTOR as u64 + rng.below(sectors));
    }

    /// A random block position other than `at`, for a misdirected write of `len` bytes.
    pub(super) fn misdirected_position(&mut self, node: NodeId, at: u64, len: u64, rng: &mut Rng) -> Option<u64> {
        let blocks = self.file(node).len.saturating_sub(len) / BLOCK as u64 + 1;
        let other = rng.below(blocks) * BLOCK as u64;
        (other != at).then_some(other)
    }

    /// Every path under the root that leads to one of `nodes`.
    pub(super) fn paths_of(&self, nodes: &BTreeSet<NodeId>) -> Vec<PathBuf> {
        let paths = self.tree().into_iter().map(|(path, _)| path);
        paths.filter(|path| self.names.find(path).is_ok_and(|node| nodes.contains(&node))).collect()
    }

    /// Erases everything, as on a new disk.
    pub(super) fn wipe(&mut self) {
        *self = Disk { next_node: self.next_node, seq: self.seq, ..Disk::new() };
    }

    /// Fails with ENOSPC when the file would grow beyond what `capacity` leaves.
    fn check_space(&mut self, node: NodeId, end: u64, capacity: u64) -> io::Result<()> {
        let grows = end.saturating_sub(self.len(node).next_multiple_of(BLOCK as u64));
        let fits = grows == 0 || capacity == u64::MAX || self.used().saturating_add(grows) <= capacity;
        if fits { Ok(()) } else { Err(errno(libc::ENOSPC)) }
    }

    pub(super) fn write(&mut self, node: NodeId, at: u64, bytes: &[u8], capacity: u64) -> io::Result<()> {
        self.check_space(node, at + bytes.len() as u64, capacity)?;
        let seq = self.next_seq();
        self.resize(node, |file| file.write(at, bytes, seq, || true));
        Ok(())
    }

    /// A torn write: each sector is written or not, at random.
    pub(super) fn tear(&mut self, node: NodeId, at: u64, bytes: &[u8], rng: &mut Rng) {
        let seq = self.next_seq();
        let len = self.len(node);
        self.resize(node, |file| {
            file.write(at, bytes, seq, || rng.coin());
            if rng.coin() {
                file.forget_growth(len, seq);
            }
        });
    }

    pub(super) fn allocate(&mut self, node: NodeId, end: u64, capacity: u64) -> io::Result<()> {
        self.check_space(node, end, capacity)?;
        let seq = self.next_seq();
        self.resize(node, |file| file.grow(end, seq));
        Ok(())
    }

    pub(super) fn set_len(&mut self, node: NodeId, len: u64, capacity: u64) -> io::Result<()> {
        self.check_space(node, len, capacity)?;
        let seq = self.next_seq();
        self.resize(node, |file| file.set_len(len, seq));
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let is_elsewhere = self.names.device(from) != self.names.device(to);
        let (from, to) = (self.names.parent(from)?, self.names.parent(to)?);
        let node = self.names.get(&from).ok_or_else(|| errno(libc::ENOENT))?;
        if is_elsewhere {
            return Err(errno(libc::EXDEV));
        }
        match self.names.get(&to) {
            // As in rename(2), nothing happens if both names refer to the same file.
            Some(there) if there == node => return Ok(()),
            Some(there) if self.names.is_dir(there) && !self.names.is_dir(node) => {
                return Err(errno(libc::EISDIR));
            }
            Some(there) if !self.names.is_dir(there) && self.names.is_dir(node) => {
                return Err(errno(libc::ENOTDIR));
            }
            Some(there) if self.names.is_dir(there) && !self.names.is_empty_dir(there) => {
                return Err(errno(libc::ENOTEMPTY));
            }
            Some(_) => self.invalidate_used_space(),
            None => {}
        }
        self.names.rename(from, to, node);
        Ok(())
    }

    pub(super) fn unlink(&mut self, path: &Path) -> io::Result<()> {
        let key = self.names.parent(path)?;
        let node = self.names.get(&key).ok_or_else(|| errno(libc::ENOENT))?;
        if self.names.is_dir(node) {
            return Err(errno(libc::EISDIR));
        }
        self.names.take(key);
        self.invalidate_used_space();
        Ok(())
    }

    fn invalidate_used_space(&mut self) {
        self.used.set(None);
    }

    pub(super) fn make_dir(&mut self, path: &Path) -> io::Result<()> {
        match self.names.find(path) {
            Ok(node) if self.names.is_dir(node) => return Ok(()),
            Ok(_) => return Err(errno(libc::EEXIST)),
            Err(_) => {}
        }
        let key = self.names.parent(path)?;
        if self.names.get(&key).is_some() {
            return Err(errno(libc::EEXIST));
        }
        let node = self.fresh_node();
        self.names.add_dir(key, node);
        Ok(())
    }

    /// Moves a directory to `to` and leaves a symbolic link behind, as an operator does when a disk fills up.
    pub(super) fn link_dir(&mut self, path: &Path, to: &Path) -> io::Result<()> {
        let there = self.names.get(&self.names.parent(path)?).ok_or_else(|| errno(libc::ENOENT))?;
        if self.names.is_link(there) {
            return Err(errno(libc::ENOTDIR));
        }
        for dir in to.ancestors().skip(1).collect::<Vec<_>>().into_iter().rev().skip(1) {
            self.make_dir(dir)?;
        }
        self.rename(path, to)?;
        let (key, node) = (self.names.parent(path)?, self.fresh_node());
        self.names.add_link(key, node, to.to_owned());
        self.names.sync_all();
        Ok(())
    }

    pub(super) fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let node = self.names.find(path)?;
        let key = self.names.parent(path)?;
        let is_link = self.names.get(&key).is_some_and(|node| self.names.is_link(node));
        match (self.names.is_dir(node), self.names.is_empty_dir(node)) {
            (false, _) => Err(errno(libc::ENOTDIR)),
            (true, false) if !is_link => Err(errno(libc::ENOTEMPTY)),
            (true, _) => {
                self.names.take(key);
                Ok(())
            }
        }
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let entries = self.names.list(path)?.into_iter();
        Ok(entries
            .map(|(name, node)| DirEntry {
                is_dir: self.names.is_dir(node)
                    || (self.names.is_link(node)
                        && self.names.find(&path.join(&name)).is_ok_and(|to| self.names.is_dir(to))),
                is_link: self.names.is_link(node),
                len: self.files.get(&node).map_or(0, |file| file.len),
                name,
            })
            .collect())
    }

    /// Every file under the root with its length, sorted by path.
    pub(super) fn tree(&self) -> Vec<(PathBuf, u64)> {
        let mut files = Vec::new();
        let mut queue = vec![PathBuf::from("/")];
        while let Some(dir) = queue.pop() {
            for entry in self.list(&dir).unwrap_or_default() {
                let path = dir.join(&entry.name);
                if entry.is_dir { queue.push(path) } else { files.push((path, entry.len)) }
            }
        }
        files.sort();
        files
    }

    /// Makes the entries of `dir` durable. It also collects unreachable files from time to time.
    pub(super) fn sync_names(&mut self, dir: NodeId, upto_seq: u64) {
        self.names.sync(dir, upto_seq);
        if self.files.len() < self.sweep_at {
            return;
        }
        let reachable = self.names.reachable();
        let open = &self.open;
        self.files.retain(|node, _| reachable.contains(node) || open.contains_key(node));
        self.sweep_at = 2 * self.files.len() + SWEEP_FILES;
    }

    /// Increments the handle count of `node`.
    pub(super) fn open_handle(&mut self, node: NodeId) {
        *self.open.entry(node).or_default() += 1;
    }

    /// Decrements the handle count of `node`.
    pub(super) fn close_handle(&mut self, node: NodeId) {
        self.used.set(None);
        let left = self.open.remove(&node).unwrap_or_default().saturating_sub(1);
        if left > 0 {
            self.open.insert(node, left);
        }
    }

    /// Simulates a power failure.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        self.open.clear();
        self.used.set(None);
        let reached = self.names.crash(rng);
        self.files.retain(|node, _| reached.contains(node));
        for file in self.files.values_mut() {
            file.crash(rng);
        }
    }

    /// Creates a durable file and its parent directories, for fixtures.
    pub(super) fn create_durable(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        for dir in path.ancestors().skip(1).collect::<Vec<_>>().into_iter().rev().skip(1) {
            self.make_dir(dir)?;
        }
        let node = self.open(path, OpenMode::Write)?;
        let seq = self.next_seq();
        self.resize(node, |file| file.set_len(0, seq));
        let seq = self.next_seq();
        self.resize(node, |file| file.write(0, bytes, seq, || true));
        let file = self.file(node);
        let snapshot = file.sync_snapshot();
        file.sync(snapshot);
        self.names.sync_all();
        Ok(())
    }

    /// Flips one bit, both on the device and in the cache.
    pub(super) fn flip_bit(&mut self, path: &Path, at: u64, bit: u8) -> io::Result<()> {
        let node = self.names.find(path)?;
        let file = self.files.get(&node).ok_or_else(|| errno(libc::EISDIR))?;
        assert!(at < file.len && bit < 8, "bit {bit} of byte {at} is not inside {} bytes", file.len);
        self.file(node).flip_bit(at, bit);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn used_space_follows_planted_and_replaced_files() {
        let (mut disk, old, new) = (Disk::new(), Path::new("/old"), Path::new("/new"));
        disk.create_durable(old, &[1; 2 * BLOCK]).unwrap();
        assert_eq!(disk.used(), 2 * BLOCK as u64);

        disk.create_durable(new, &[2; BLOCK]).unwrap();
        assert_eq!(disk.used(), 3 * BLOCK as u64);

        disk.rename(new, old).unwrap();
        assert_eq!(disk.used(), BLOCK as u64);
    }
}
