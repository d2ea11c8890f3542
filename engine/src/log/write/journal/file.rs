//! Creating, growing and removing a journal's file.

use super::spare;
use crate::io::{Op, OpenMode};
use crate::log::disk::open_file::{OpenFile, write_mode};
use crate::log::disk::scheduler::{Background, DiskScheduler};
use crate::log::disk::{file_ops, names};
use crate::log::format::journal::block::Link;
use crate::log::limits::{
    BLOCK_BYTES, JOURNAL_BYTES_MIN, JOURNAL_REGIONS, JOURNAL_TRAILER_BYTES, JOURNAL_UNIT, ZERO_BYTES,
};
use crate::mem::Buf;
use crate::shard::{Io, join_bounded};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

/// A journal takes at most the free space divided by this number, to leave the rest to segments.
pub(super) const FREE_SPACE_DIVISOR: u64 = 16;

/// The paths of a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct Location {
    /// The file in the log directory: the journal itself, or a link to it.
    entry: PathBuf,
    /// The journal's path, if it is on another device.
    external: Option<PathBuf>,
}

/// The result of [`create`].
pub(crate) struct Created {
    pub(crate) location: Location,
    pub(crate) nonce: u64,
    pub(crate) accepts_creation_records: bool,
    /// The size to which the ring can grow.
    pub(crate) file_bytes: u64,
    /// The initial size of the ring.
    pub(crate) bytes: u64,
}

/// How far a ring has grown, and can grow.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RingSize {
    pub(crate) bytes: u64,
    pub(crate) file_bytes: u64,
}

/// The parameters of [`create`].
pub(crate) struct CreateOptions {
    /// The journal's path in the log directory.
    pub(crate) entry: PathBuf,
    /// The prefix of its path, if it is on another device. Files with the same prefix are earlier journals of this log
    /// directory.
    pub(crate) external_prefix: Option<PathBuf>,
    pub(crate) accepts_creation_records: bool,
    /// The size to which the ring can grow, if the disk has enough space.
    pub(crate) file_bytes: u64,
    /// The initial size of the ring.
    pub(crate) bytes: u64,
}

impl Location {
    pub(crate) fn file(&self) -> &Path {
        self.external.as_ref().unwrap_or(&self.entry)
    }

    /// Fails unless the journal's disk can spare `bytes` more.
    pub(crate) async fn check_free_space(&self, io: &Io, bytes: u64) -> io::Result<()> {
        let free = file_ops::free_bytes(io, names::parent(self.file())).await?;
        if free / FREE_SPACE_DIVISOR >= bytes { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    /// As [`Location::remove`], but may [keep the file](spare). On another device, a journal grows without competing
    /// with write-back, so there it does not.
    pub(crate) async fn retire(&self, io: &Io, RingSize { bytes, file_bytes }: RingSize) -> io::Result<()> {
        match self.external {
            Some(_) => self.remove(io).await,
            None => spare::retire(io, &self.entry, bytes, file_bytes).await,
        }
    }

    /// Removes the journal durably. If it has a link, that is removed first, because a link without its journal makes
    /// startup fail.
    pub(crate) async fn remove(&self, io: &Io) -> io::Result<()> {
        file_ops::unlink(io, &self.entry).await?;
        file_ops::sync_dir(io, names::parent(&self.entry)).await?;
        if let Some(external) = &self.external {
            // If this fails, the creation of the next journal removes the file.
            let _ = file_ops::unlink(io, external).await;
        }
        Ok(())
    }
}

/// Durably creates an empty journal, which is smaller than requested if the disk is nearly full. It is interrupted once
/// `closing` is set, so that a shutdown does not wait for it.
pub(crate) async fn create(
    io: &Io,
    scheduler: &DiskScheduler,
    options: CreateOptions,
    closing: &Cell<bool>,
) -> io::Result<Created> {
    let nonce = io.random();
    // Skip the directory flushes if the directory exists: on the slow disks that need a journal most, each takes a
    // second.
    let journal_dir = names::parent(&options.entry);
    if file_ops::if_exists(file_ops::list(io, journal_dir).await)?.is_none() {
        file_ops::create_private_dirs(io, names::parent(journal_dir)).await?;
    }
    let external = match &options.external_prefix {
        Some(prefix) => {
            // An earlier attempt may have left its link, which must not outlive its journal.
            file_ops::unlink(io, &options.entry).await?;
            file_ops::sync_dir(io, journal_dir).await?;
            Some(replace_external(io, prefix, nonce).await?)
        }
        None => None,
    };
    let location = Location { entry: options.entry, external };

    let free = file_ops::free_bytes(io, names::parent(location.file())).await?;
    let file_bytes = size_that_fits(options.file_bytes, free).ok_or(io::ErrorKind::StorageFull)?;
    let bytes_min = (options.bytes / JOURNAL_UNIT * JOURNAL_UNIT).clamp(JOURNAL_BYTES_MIN, file_bytes);

    let temporary = names::temporary(location.file());
    let prepare = async {
        file_ops::unlink(io, &temporary).await?;
        // No spare fits a journal on another device.
        let wanted = if location.external.is_none() { file_bytes } else { 0 };
        let zeroed = spare::take(io, &location.entry, wanted, &temporary).await?.unwrap_or(0);
        let file = OpenFile::open(io, &temporary, write_mode(io)).await?;
        let len = file_bytes + if options.accepts_creation_records { JOURNAL_TRAILER_BYTES } else { 0 };
        let bytes = zeroed.max(bytes_min);
        if file.len != len {
            file_ops::set_len(io, &file, len).await?;
        }
        if zeroed < bytes {
            grow(io, scheduler, &file, file_bytes, zeroed..bytes, closing).await?;
        } else if file.len != len {
            file_ops::sync_data(io, &file).await?;
        }
        file_ops::rename(io, &temporary, location.file()).await.map(|()| bytes)
    };
    let bytes = match prepare.await {
        Ok(bytes) => bytes,
        Err(error) => {
            // The first error is the one to report. Startup removes any leftover.
            let _ = file_ops::unlink(io, &temporary).await;
            return Err(error);
        }
    };

    // From here on, a failure leaves an empty journal, which startup removes.
    file_ops::sync_dir(io, names::parent(location.file())).await?;
    if let Some(external) = &location.external {
        file_ops::replace(io, &location.entry, Link { target: external.clone() }.encode()).await?;
    }
    Ok(Created { location, nonce, accepts_creation_records: options.accepts_creation_records, file_bytes, bytes })
}

/// Grows the ring from `sizes.start` to `sizes.end` bytes, by durably zeroing the added part of each region. Group
/// commits then overwrite existing blocks, which needs no flush of the file system's metadata.
pub(crate) async fn grow(
    io: &Io,
    scheduler: &DiskScheduler,
    file: &OpenFile,
    file_bytes: u64,
    sizes: std::ops::Range<u64>,
    closing: &Cell<bool>,
) -> io::Result<()> {
    let mut zeros = Buf::with_capacity(ZERO_BYTES);
    zeros.fill_zero(ZERO_BYTES);
    let zeros = zeros.freeze();

    let [stride, from, to] = [file_bytes, sizes.start, sizes.end].map(|bytes| bytes / JOURNAL_REGIONS as u64);
    // Preallocate, so that the added part of each region is one extent, however small the writes are.
    let allocate = |region| io.call(Op::Allocate { file: file.id, at: region * stride + from, len: to - from });
    for done in join_bounded(JOURNAL_REGIONS, (0..JOURNAL_REGIONS as u64).map(allocate)).await {
        match done.result {
            Err(error) if !file_ops::is_unsupported(&error) => return Err(error),
            _ => {}
        }
    }

    let mut at = from;
    while at < to {
        if closing.get() {
            return Err(io::ErrorKind::Interrupted.into());
        }

        // Zero all regions concurrently, because on a slow disk each round of writes queues behind a flush of every
        // log.
        let wanted = ZERO_BYTES.min((to - at) as usize) * JOURNAL_REGIONS;
        let admitted = scheduler.admit(io, Background::Maintenance, wanted).await;
        let len = (admitted / JOURNAL_REGIONS).next_multiple_of(BLOCK_BYTES as usize);
        let write =
            |region| io.call(Op::WriteV { file: file.id, at: region * stride + at, bufs: vec![zeros.slice(0..len)] });
        for done in join_bounded(JOURNAL_REGIONS, (0..JOURNAL_REGIONS as u64).map(write)).await {
            done.result?;
        }
        at += len as u64;
    }
    file_ops::sync_data(io, file).await
}

/// Removes the earlier journals with this prefix, which startup has replayed, and returns the path of the next.
async fn replace_external(io: &Io, prefix: &Path, nonce: u64) -> io::Result<PathBuf> {
    let (dir, stem) = (names::parent(prefix), prefix.file_name().unwrap_or_default().to_string_lossy());
    for entry in file_ops::list(io, dir).await? {
        if entry.name.starts_with(&*stem) && entry.name.contains(names::JOURNAL) {
            file_ops::unlink(io, &dir.join(entry.name)).await?;
        }
    }

    // With the nonce in the name, the link in a restored backup cannot lead to a later journal.
    Ok(dir.join(format!("{stem}{nonce:016x}{}", names::JOURNAL)))
}

/// Opens a journal for writing. Unlike a plain open, it does not create a missing one.
pub(crate) async fn open(io: &Io, path: &Path) -> io::Result<std::rc::Rc<OpenFile>> {
    drop(OpenFile::open(io, path, OpenMode::Read).await?);
    let file = OpenFile::open(io, path, write_mode(io)).await?;
    io.with_driver(|driver| driver.expect_overwrites(file.id));
    Ok(file)
}

/// Halves the `wanted` size until it fits the `free` space. `None` if it would become too small to be useful.
fn size_that_fits(wanted: u64, free: u64) -> Option<u64> {
    let sizes = std::iter::successors(Some(wanted), |bytes| Some(bytes / 2 / JOURNAL_UNIT * JOURNAL_UNIT));
    sizes.take_while(|bytes| *bytes >= JOURNAL_BYTES_MIN).find(|bytes| free / FREE_SPACE_DIVISOR >= *bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journal_is_smaller_on_a_nearly_full_disk() {
        const MIB: u64 = 1 << 20;
        for (free, bytes) in
            [(4096 * MIB, Some(64 * MIB)), (1023 * MIB, Some(32 * MIB)), (100 * MIB, Some(4 * MIB)), (MIB, None)]
        {
            assert_eq!(size_that_fits(64 * MIB, free), bytes, "{free} bytes free");
        }
        assert_eq!(size_that_fits(96 << 10, 4096 * MIB), None, "it would hold next to nothing");
    }
}
