//! One simulated machine: its disk and disk faults, its wall clock, and scheduled crashes.

use super::super::{FileId, Op, OpenMode, flush_failed};
use super::disk::Disk;
use super::faults::{Chance, SimFaults};
use super::file::SyncSnapshot;
use super::names::NodeId;
use super::rng::Rng;
use super::world::End;
use crate::mem::{BLOCK, Slice};
use crate::time::Mono;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

struct Handle {
    driver: usize,
    node: NodeId,
    mode: OpenMode,
}

/// What a sync covers, taken when it is submitted.
pub(super) enum Covered {
    Nothing,
    /// Of each file that shares the flush. It has no effect on one that is closed meanwhile.
    Data(Vec<(FileId, SyncSnapshot)>),
    Names(u64),
}

pub(super) struct Machine {
    /// Its IP address.
    pub(super) address: IpAddr,
    /// False from a power cut until something runs on it again.
    pub(super) is_up: bool,
    pub(super) faults: SimFaults,
    pub(super) disk: Disk,
    /// The number of operations that have completed.
    pub(super) completions: u64,
    /// The completion count at which the process ends, if that is scheduled.
    pub(super) ends_at: Option<(u64, End)>,
    /// The number of renames and removals until the process ends, if that is scheduled.
    pub(super) ends_after_dir_changes: Option<(u64, End)>,
    /// How the last process ended.
    pub(super) last_end: Option<End>,
    /// The wall clock's offset from virtual time in milliseconds, and its drift in parts per million.
    pub(super) wall_ahead_ms: i64,
    pub(super) wall_drift_ppm: i64,
    /// Files with silent corruption or a latent sector error.
    pub(super) damaged: BTreeSet<NodeId>,
    /// Files whose flush has failed.
    pub(super) unflushed: Vec<PathBuf>,
    /// Files whose path contains one of these strings are never corrupted.
    pub(super) spared: Vec<&'static str>,
    handles: BTreeMap<u32, Handle>,
    next_handle: u32,
}

pub(super) fn concat_bufs(bufs: &[Slice]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(bufs.iter().map(|buf| buf.len()).sum());
    bufs.iter().for_each(|buf| bytes.extend_from_slice(buf));
    bytes
}

impl Machine {
    /// Creates a machine with an empty disk.
    pub(super) fn new(address: IpAddr) -> Machine {
        Machine {
            address,
            is_up: true,
            faults: SimFaults::default(),
            disk: Disk::new(),
            completions: 0,
            ends_at: None,
            ends_after_dir_changes: None,
            last_end: None,
            wall_ahead_ms: 0,
            wall_drift_ppm: 0,
            damaged: BTreeSet::new(),
            unflushed: Vec::new(),
            spared: Vec::new(),
            handles: BTreeMap::new(),
            next_handle: 0,
        }
    }

    /// The wall clock, in milliseconds since the start of the simulation.
    pub(super) fn wall_ms(&self, now: Mono) -> i64 {
        let ms = (now.0 / 1_000_000) as i64;
        ms + self.wall_ahead_ms + (i128::from(ms) * i128::from(self.wall_drift_ppm) / 1_000_000) as i64
    }

    /// Counts the completion of `op`. Returns how the process ends, if that is scheduled for it.
    pub(super) fn count(&mut self, op: &Op) -> Option<End> {
        let changes_names =
            matches!(op, Op::Rename { .. } | Op::RenameNew { .. } | Op::Unlink { .. } | Op::RemoveDir { .. });
        self.completions += 1;
        let by_names = self.ends_after_dir_changes.take_if(|(left, _)| {
            *left -= u64::from(changes_names && *left > 0);
            *left == 0
        });
        let by_count = self.ends_at.take_if(|(at, _)| *at <= self.completions);
        by_count.or(by_names).map(|(_, end)| end)
    }

    #[expect(clippy::expect_used, reason = "a FileId is issued by Open only, and valid until Close")]
    fn handle(&self, file: FileId) -> &Handle {
        self.handles.get(&file.0).expect("the file is open")
    }

    /// What `op` covers if it is a sync.
    pub(super) fn covers(&mut self, op: &Op, sharing: &[FileId]) -> Covered {
        match op {
            Op::SyncData { file } => {
                let mut snapshots = Vec::new();
                for &file in std::iter::once(file).chain(sharing) {
                    let node = self.handle(file).node;
                    snapshots.push((file, self.disk.file(node).sync_snapshot()));
                }
                Covered::Data(snapshots)
            }
            Op::SyncDir { .. } => Covered::Names(self.disk.names.last_seq()),
            _ => Covered::Nothing,
        }
    }

    /// Asserts that direct I/O is block-aligned in the file and in memory. Only some real file systems would fail with
    /// EINVAL.
    pub(super) fn check_alignment(&self, op: &Op) {
        let block = BLOCK as u64;
        let is_direct = |file| {
            matches!(self.handle(file).mode, OpenMode::ReadDirect | OpenMode::WriteDirect | OpenMode::CreateDirect)
        };
        match op {
            Op::WriteV { file, at, bufs } | Op::WriteSynced { file, at, bufs } if is_direct(*file) => {
                assert!(at.is_multiple_of(block), "a direct write at {at} is not block-aligned");
                assert!(bufs.iter().all(crate::mem::Slice::is_aligned), "a direct write of unaligned memory: {bufs:?}");
            }
            Op::Read { file, at, buf } if is_direct(*file) => {
                assert!(at.is_multiple_of(block), "a direct read at {at} is not block-aligned");
                let whole = buf.len().is_multiple_of(BLOCK) && buf.spare_len().is_multiple_of(BLOCK);
                assert!(whole, "a direct read into {buf:?} is not whole blocks");
            }
            _ => {}
        }
    }

    /// Fails `op` with errno `code`, and applies its partial effects.
    pub(super) fn fail(&mut self, op: &Op, covered: &Covered, code: i32, rng: &mut Rng) -> io::Result<u32> {
        match (op, covered) {
            (Op::SyncData { .. }, Covered::Data(snapshots)) => {
                for (file, snapshot) in snapshots {
                    let Some(&Handle { node, mode, .. }) = self.handles.get(&file.0) else { continue };
                    let is_direct = matches!(mode, OpenMode::WriteDirect | OpenMode::CreateDirect);
                    self.unflushed.extend(self.disk.paths_of(&BTreeSet::from([node])));
                    let data = self.disk.file(node);
                    if is_direct { data.sync_failed_direct(snapshot, rng) } else { data.sync_failed(snapshot) }
                }
            }
            (Op::WriteV { .. } | Op::WriteSynced { .. }, _) if code == libc::EIO => self.tear(op, rng),
            _ => {}
        }
        let error = io::Error::from_raw_os_error(code);
        let is_unopened = matches!(code, libc::EMFILE | libc::ENFILE | libc::ENOMEM);
        match op {
            Op::SyncData { .. } => Err(flush_failed(error)),
            // A directory must be opened before it is flushed, and these errors come from the open.
            Op::SyncDir { .. } if !is_unopened => Err(flush_failed(error)),
            _ => Err(error),
        }
    }

    /// Applies a random subset of the sectors that `op` writes.
    pub(super) fn tear(&mut self, op: &Op, rng: &mut Rng) {
        if let Op::WriteV { file, at, bufs } | Op::WriteSynced { file, at, bufs } = op {
            let node = self.handle(*file).node;
            self.disk.tear(node, *at, &concat_bufs(bufs), rng);
        }
    }

    /// Performs a disk op.
    pub(super) fn perform(&mut self, driver: usize, op: &mut Op, covered: Covered, rng: &mut Rng) -> io::Result<u32> {
        let capacity = self.faults.capacity;
        match op {
            Op::Open { path, mode, len } => {
                let node = self.disk.open(path, *mode)?;
                *len = self.disk.len(node);
                self.disk.open_handle(node);
                self.next_handle += 1;
                self.handles.insert(self.next_handle, Handle { driver, node, mode: *mode });
                return Ok(self.next_handle);
            }
            Op::Close { file } => {
                let handle = self.handles.remove(&file.0);
                assert!(handle.as_ref().is_some_and(|handle| handle.driver == driver), "{file:?} is not open here");
                handle.into_iter().for_each(|handle| self.disk.close_handle(handle.node));
            }
            Op::Read { file, at, buf } => {
                let (node, mode) = (self.handle(*file).node, self.handle(*file).mode);
                let bytes = self.disk.read(node, *at, buf.spare_len())?;
                if matches!(mode, OpenMode::ReadDirect | OpenMode::WriteDirect | OpenMode::CreateDirect) {
                    self.disk.file(node).record_direct_read(*at, bytes.len() as u64);
                }
                buf.extend_from_slice(&bytes);
                return Ok(bytes.len() as u32);
            }
            Op::ReadSmall { path, max, bytes } => {
                let node = self.disk.open(path, OpenMode::Read)?;
                let len = self.disk.len(node);
                if len > *max {
                    return Err(io::Error::from_raw_os_error(libc::EFBIG));
                }
                *bytes = self.disk.read(node, 0, len as usize)?;
            }
            Op::WriteV { file, at, bufs } => {
                let node = self.handle(*file).node;
                let (at, bytes) = (*at, concat_bufs(bufs));
                self.write(node, at, &bytes, rng)?;
                return Ok(bytes.len() as u32);
            }
            Op::WriteSynced { file, at, bufs } => {
                let node = self.handle(*file).node;
                let (at, bytes) = (*at, concat_bufs(bufs));
                self.write(node, at, &bytes, rng)?;
                self.disk.file(node).sync_range(at, bytes.len() as u64);
                return Ok(bytes.len() as u32);
            }
            Op::SyncData { .. } => {
                let Covered::Data(snapshots) = covered else { unreachable!("taken when it was submitted") };
                for (file, snapshot) in snapshots {
                    let Some(&Handle { node, .. }) = self.handles.get(&file.0) else { continue };
                    self.disk.file(node).sync(snapshot);
                }
            }
            Op::Allocate { file, at, len } => {
                let node = self.handle(*file).node;
                self.disk.allocate(node, *at + *len, capacity)?;
            }
            Op::SetLen { file, len } => {
                let node = self.handle(*file).node;
                self.disk.set_len(node, *len, capacity)?;
            }
            Op::Rename { from, to } => self.disk.rename(from, to)?,
            Op::RenameNew { to, .. } if self.disk.names.find(to).is_ok() => {
                return Err(io::Error::from_raw_os_error(libc::EEXIST));
            }
            Op::RenameNew { from, to } => self.disk.rename(from, to)?,
            Op::Unlink { path } => self.disk.unlink(path)?,
            Op::MakeDir { path } => self.disk.make_dir(path)?,
            Op::RemoveDir { path } => self.disk.remove_dir(path)?,
            Op::SyncDir { path } => {
                let dir = self.disk.names.find(path)?;
                let Covered::Names(upto_seq) = covered else { unreachable!("taken when it was submitted") };
                self.disk.sync_names(dir, upto_seq);
            }
            Op::List { path, entries } => *entries = self.disk.list(path)?,
            Op::FreeSpace { path, free, total } => {
                self.disk.names.find(path)?;
                // An unlimited disk need not count its files.
                let used = if capacity == u64::MAX { 0 } else { self.disk.used() };
                (*free, *total) = (capacity.saturating_sub(used), capacity);
            }
            other => unreachable!("{other:?} is not a disk operation"),
        }
        Ok(0)
    }

    /// Performs a write, possibly with silent corruption.
    fn write(&mut self, node: NodeId, at: u64, bytes: &[u8], rng: &mut Rng) -> io::Result<()> {
        let (capacity, len) = (self.faults.capacity, bytes.len() as u64);
        match self.damage(node, rng) {
            Some(Chance::Phantom) => {}
            Some(Chance::Misdirected) => match self.disk.misdirected_position(node, at, len, rng) {
                Some(other) => self.disk.write(node, other, bytes, capacity)?,
                None => self.disk.write(node, at, bytes, capacity)?,
            },
            Some(Chance::BitFlip) => {
                self.disk.write(node, at, bytes, capacity)?;
                let (byte, bit) = (at + rng.below(len.max(1)), rng.below(8) as u8);
                self.disk.file(node).flip_bit(byte, bit);
            }
            Some(Chance::LatentSector) => {
                self.disk.write(node, at, bytes, capacity)?;
                self.disk.lose_sector(node, at, len, rng);
            }
            _ => self.disk.write(node, at, bytes, capacity)?,
        }
        Ok(())
    }

    /// Draws whether and how a write to `node` is silently corrupted.
    fn damage(&mut self, node: NodeId, rng: &mut Rng) -> Option<Chance> {
        let kinds = [Chance::LatentSector, Chance::BitFlip, Chance::Misdirected, Chance::Phantom];
        let struck = kinds.into_iter().find(|kind| self.faults.draw(*kind, rng))?;
        let paths = self.disk.paths_of(&BTreeSet::from([node]));
        let is_spared = |path: &std::path::PathBuf| {
            let path = path.to_string_lossy();
            self.spared.iter().any(|part| path.contains(part))
        };
        if paths.iter().any(is_spared) {
            return None;
        }
        self.damaged.insert(node);
        Some(struck)
    }

    /// Closes the files of `driver`, or of all drivers.
    pub(super) fn close_files(&mut self, driver: Option<usize>) {
        let is_affected = |handle: &Handle| driver.is_none_or(|driver| handle.driver == driver);
        let closed: Vec<_> = self.handles.extract_if(.., |_, handle| is_affected(handle)).collect();
        closed.into_iter().for_each(|(_, handle)| self.disk.close_handle(handle.node));
    }
}
