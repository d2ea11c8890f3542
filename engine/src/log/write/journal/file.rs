//! Creating, growing and removing a journal's file.

use crate::io::{Op, OpenMode};
use crate::log::disk::open_file::{OpenFile, write_mode};
use crate::log::disk::scheduler::{Background, DiskScheduler};
use crate::log::disk::{file_ops, names};
use crate::log::format::journal::block::Link;
use crate::log::limits::{
    BLOCK_BYTES, JOURNAL_BYTES_MIN, JOURNAL_REGIONS, JOURNAL_TRAILER_BYTES, JOURNAL_UNIT, ZERO_BYTES,
};
use crate::mem::Buf;
use crate::shard::{Io, side_by_side};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

/// A journal takes at most this part of the free space: room for records comes first.
const SPACE_SHARE: u64 = 16;

/// Where a journal is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    /// In the log directory: the journal, or the link to it.
    entry: PathBuf,
    /// The journal on another device.
    external: Option<PathBuf>,
}

/// A new journal.
pub(crate) struct Created {
    pub(crate) location: Location,
    pub(crate) nonce: u64,
    pub(crate) takes_creations: bool,
    pub(crate) file_bytes: u64,
    pub(crate) bytes: u64,
}

/// What [`create`] is to create.
pub(crate) struct CreateOptions {
    /// Its name in the log directory.
    pub(crate) entry: PathBuf,
    /// The start of its path on another device. Files whose paths start the same are earlier journals of this log directory.
    pub(crate) external_prefix: Option<PathBuf>,
    pub(crate) takes_creations: bool,
    pub(crate) file_bytes: u64,
    pub(crate) bytes: u64,
}

impl Location {
    pub(crate) fn file(&self) -> &Path {
        self.external.as_ref().unwrap_or(&self.entry)
    }

    /// Fails unless its disk can spare `bytes` more.
    pub(crate) async fn check_free_space(&self, io: &Io, bytes: u64) -> io::Result<()> {
        let free = file_ops::free_bytes(io, names::parent(self.file())).await?;
        if free / SPACE_SHARE >= bytes { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    /// Removes the journal durably. A link goes first, because one without its journal prevents a start.
    pub(crate) async fn remove(&self, io: &Io) -> io::Result<()> {
        file_ops::unlink(io, &self.entry).await?;
        file_ops::sync_dir(io, names::parent(&self.entry)).await?;
        if let Some(external) = &self.external {
            // The next journal's creation removes one that stays.
            let _ = file_ops::unlink(io, external).await;
        }
        Ok(())
    }
}

/// Creates an empty journal durably, a smaller one where there is little room. A shutdown does not wait for it.
pub(crate) async fn create(
    io: &Io,
    scheduler: &DiskScheduler,
    order: CreateOptions,
    closing: &Cell<bool>,
) -> io::Result<Created> {
    let nonce = io.random();
    // On the disk that needs a journal most, each flush takes a second.
    let private = names::parent(&order.entry);
    if file_ops::if_exists(file_ops::list(io, private).await)?.is_none() {
        file_ops::create_private_dirs(io, names::parent(private)).await?;
    }
    let external = match &order.external_prefix {
        Some(prefix) => {
            // An earlier attempt may have left its link, which must not outlive its journal.
            file_ops::unlink(io, &order.entry).await?;
            file_ops::sync_dir(io, private).await?;
            Some(replace_external(io, prefix, nonce).await?)
        }
        None => None,
    };
    let location = Location { entry: order.entry, external };

    let free = file_ops::free_bytes(io, names::parent(location.file())).await?;
    let file_bytes = fitting(order.file_bytes, free).ok_or(io::ErrorKind::StorageFull)?;
    let bytes = (order.bytes / JOURNAL_UNIT * JOURNAL_UNIT).clamp(JOURNAL_BYTES_MIN, file_bytes);

    let temporary = names::temporary(location.file());
    let prepare = async {
        file_ops::unlink(io, &temporary).await?;
        let file = OpenFile::open(io, &temporary, write_mode(io)).await?;
        file_ops::set_len(io, &file, file_bytes + if order.takes_creations { JOURNAL_TRAILER_BYTES } else { 0 })
            .await?;
        grow(io, scheduler, &file, file_bytes, 0..bytes, closing).await?;
        file_ops::rename(io, &temporary, location.file()).await
    };
    if let Err(error) = prepare.await {
        // It is the first error that counts; a start removes what stays.
        let _ = file_ops::unlink(io, &temporary).await;
        return Err(error);
    }

    // From here on a failure leaves an empty journal, which a start removes.
    file_ops::sync_dir(io, names::parent(location.file())).await?;
    if let Some(external) = &location.external {
        file_ops::replace(io, &location.entry, Link { target: external.clone() }.encode()).await?;
    }
    Ok(Created { location, nonce, takes_creations: order.takes_creations, file_bytes, bytes })
}

/// Zeroes the part of each region that a ring of `sizes.end` bytes has beyond one of `sizes.start`, durably. Commits then overwrite
/// existing blocks, which needs no flush of the file system's metadata.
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
    // Each region gets one extent, however small the writes are.
    let allocate = |region| io.call(Op::Allocate { file: file.id, at: region * stride + from, len: to - from });
    for done in side_by_side(JOURNAL_REGIONS, (0..JOURNAL_REGIONS as u64).map(allocate)).await {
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

        // All regions advance together: on the disk that needs a journal most, each round waits behind a flush of every log.
        let wanted = ZERO_BYTES.min((to - at) as usize) * JOURNAL_REGIONS;
        let admitted = scheduler.admit(io, Background::Maintenance, wanted).await;
        let len = (admitted / JOURNAL_REGIONS).next_multiple_of(BLOCK_BYTES as usize);
        let write =
            |region| io.call(Op::WriteV { file: file.id, at: region * stride + at, bufs: vec![zeros.slice(0..len)] });
        for done in side_by_side(JOURNAL_REGIONS, (0..JOURNAL_REGIONS as u64).map(write)).await {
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

/// The size of a journal that is to have `wanted` bytes where `free` are: halved until it fits, down to what is worth having.
fn fitting(wanted: u64, free: u64) -> Option<u64> {
    let sizes = std::iter::successors(Some(wanted), |bytes| Some(bytes / 2 / JOURNAL_UNIT * JOURNAL_UNIT));
    sizes.take_while(|bytes| *bytes >= JOURNAL_BYTES_MIN).find(|bytes| free / SPACE_SHARE >= *bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn little_room_makes_a_smaller_journal() {
        const MIB: u64 = 1 << 20;
        for (free, bytes) in
            [(4096 * MIB, Some(64 * MIB)), (1023 * MIB, Some(32 * MIB)), (100 * MIB, Some(4 * MIB)), (MIB, None)]
        {
            assert_eq!(fitting(64 * MIB, free), bytes, "{free} bytes free");
        }
        assert_eq!(fitting(96 << 10, 4096 * MIB), None, "it would hold next to nothing");
    }
}
