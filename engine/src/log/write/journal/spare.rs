//! Keeps a journal's file across a restart, under names that no release replays.
//!
//! A journal grows by zeroing its space. A broker that restarts under load has no bandwidth left for that, because with a
//! small journal it flushes thousands of logs for a few bytes each.
//!
//! ```text
//!   journal ── shutdown or replay ──▶ retired ── startup erases it ──▶ spare ── on demand ──▶ journal
//! ```
//!
//! Erasing zeroes only the first block of each region. Replay takes the nonce from those, and so ignores the stale blocks
//! that follow. Both names have the bytes of the ring that are written, which need no zeroing again.

use super::file::FREE_SPACE_DIVISOR;
use crate::io::Op;
use crate::log::disk::open_file::{OpenFile, write_mode};
use crate::log::disk::{file_ops, names};
use crate::log::limits::{BLOCK_BYTES, JOURNAL_BYTES_MIN, JOURNAL_INITIAL_BYTES, JOURNAL_REGIONS, JOURNAL_UNIT};
use crate::mem::Buf;
use crate::shard::Io;
use std::io;
use std::path::{Path, PathBuf};

const RETIRED: &str = "retired";
const SPARE: &str = "spare";

/// Durably removes `journal`, whose records are no longer needed. `bytes` of its ring are written, which can grow to
/// `file_bytes`. The file is kept if that is more than a new journal would start with, or half of a small one.
pub(crate) async fn retire(io: &Io, journal: &Path, bytes: u64, file_bytes: u64) -> io::Result<()> {
    let is_worth_keeping = bytes >= JOURNAL_BYTES_MIN && bytes > JOURNAL_INITIAL_BYTES.min(file_bytes / 2);
    // A rename can need space, which a removal does not.
    if !is_worth_keeping || file_ops::rename(io, journal, &name(journal, bytes, RETIRED)).await.is_err() {
        file_ops::unlink(io, journal).await?;
    }
    file_ops::sync_dir(io, names::parent(journal)).await
}

/// At startup: makes the file at `path` a spare if it is a retired journal. It is removed if it is no spare then, or if the
/// disk has no room for one.
pub(crate) async fn keep_or_remove(io: &Io, path: &Path) -> io::Result<()> {
    let has_room = async |bytes: u64| {
        let free = file_ops::free_bytes(io, names::parent(path)).await;
        free.is_ok_and(|free| free / FREE_SPACE_DIVISOR >= bytes)
    };
    match parse(path) {
        Some((_, bytes, SPARE)) if has_room(bytes).await => return Ok(()),
        Some((journal, bytes, RETIRED)) if has_room(bytes).await => {
            let temporary = names::temporary(path);
            if let Err(error) = erase(io, path, &temporary, &name(&journal, bytes, SPARE)).await {
                tracing::debug!(path = %path.display(), %error, "the last journal's file is not reused");
                file_ops::unlink(io, &temporary).await?;
            }
        }
        _ => {}
    }
    file_ops::unlink(io, path).await
}

/// Moves the spare of `journal` to `to`, if it has one whose ring can grow to `file_bytes`. Returns the bytes of the ring that
/// are written. Any other spare of that journal is removed.
pub(super) async fn take(io: &Io, journal: &Path, file_bytes: u64, to: &Path) -> io::Result<Option<u64>> {
    let (dir, mut taken) = (names::parent(journal), None);
    for entry in file_ops::list(io, dir).await? {
        let path = dir.join(&entry.name);
        let Some((_, bytes, SPARE)) = parse(&path).filter(|(of, ..)| of == journal) else { continue };
        let fits = entry.len - entry.len % JOURNAL_UNIT == file_bytes && bytes <= file_bytes;
        if taken.is_some() || !fits {
            file_ops::unlink(io, &path).await?;
        } else if file_ops::rename_new(io, &path, to).await? {
            file_ops::unlink(io, to).await?;
        } else {
            marks::reached!("engine: a journal was kept across a restart");
            taken = Some(bytes);
        }
    }
    Ok(taken)
}

async fn erase(io: &Io, retired: &Path, temporary: &Path, spare: &Path) -> io::Result<()> {
    // Through another hard link, as in a copy of the directory, the file can still be a journal.
    if file_ops::rename_new(io, retired, temporary).await? {
        return Err(io::Error::other("it has another link, or is open"));
    }
    // A power failure must not bring back the journal's name for a file that is partly erased.
    file_ops::sync_dir(io, names::parent(retired)).await?;

    let mut zeros = Buf::with_capacity(BLOCK_BYTES as usize);
    zeros.fill_zero(BLOCK_BYTES as usize);
    let (zeros, file) = (zeros.freeze(), OpenFile::open(io, temporary, write_mode(io)).await?);
    let stride = file.len / JOURNAL_UNIT * BLOCK_BYTES;
    for region in (0..JOURNAL_REGIONS as u64).filter(|_| !marks::planted!("engine: reuse a journal without erasing it"))
    {
        io.call(Op::WriteV { file: file.id, at: region * stride, bufs: vec![zeros.clone()] }).await.result?;
    }
    file_ops::sync_data(io, &file).await?;
    file_ops::rename(io, temporary, spare).await
}

fn name(journal: &Path, bytes: u64, state: &str) -> PathBuf {
    let mut name = journal.as_os_str().to_owned();
    name.push(format!(".{bytes}.{state}"));
    name.into()
}

/// The inverse of [`name`].
fn parse(path: &Path) -> Option<(PathBuf, u64, &str)> {
    let (rest, state) = path.file_name()?.to_str()?.rsplit_once('.')?;
    let (journal, bytes) = rest.rsplit_once('.')?;
    let bytes =
        bytes.parse().ok().filter(|bytes: &u64| *bytes >= JOURNAL_BYTES_MIN && bytes.is_multiple_of(JOURNAL_UNIT))?;
    journal.ends_with(names::JOURNAL).then(|| (path.with_file_name(journal), bytes, state))
}
