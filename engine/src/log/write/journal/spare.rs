//! Keeps a journal's file across a restart, among the log directory's spare files. Earlier releases delete those.
//!
//! A journal grows by zeroing its space. A broker that restarts under load has no bandwidth left for that, because with
//! a small journal it flushes thousands of logs for a few bytes each.
//!
//! ```text
//!   journal ── shutdown or replay ──▶ retired ── startup ──▶ erased ── on demand ──▶ journal
//! ```
//!
//! Erasing zeroes only the first block of each region. Replay takes the nonce from those, and so ignores the stale
//! blocks that follow. The file's name has the bytes of the ring that are written, which need no zeroing again.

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
const ERASED: &str = "erased";

/// Durably removes `journal`, whose records are no longer needed. `bytes` of its ring are written, which can grow to
/// `file_bytes`. The file is kept if that is more than a new journal starts with, or than half of a small one.
pub(crate) async fn retire(io: &Io, journal: &Path, bytes: u64, file_bytes: u64) -> io::Result<()> {
    let is_worth_keeping = bytes >= JOURNAL_BYTES_MIN && bytes > JOURNAL_INITIAL_BYTES.min(file_bytes / 2);
    let is_kept = match log_dir_of(journal).filter(|_| is_worth_keeping) {
        // A rename can need space, which a removal does not.
        Some(log_dir) => file_ops::rename(io, journal, &path(log_dir, bytes, RETIRED)).await.is_ok(),
        None => false,
    };
    if !is_kept {
        file_ops::unlink(io, journal).await?;
    }
    file_ops::sync_dir(io, names::parent(journal)).await
}

/// At startup: erases a retired journal. Any kept file is removed instead if the disk has no room for it.
pub(crate) async fn prepare(io: &Io, log_dir: &Path) -> io::Result<()> {
    let spares = names::spares(log_dir);
    let has_room = async |bytes: u64| {
        let free = file_ops::free_bytes(io, &spares).await;
        free.is_ok_and(|free| free / FREE_SPACE_DIVISOR >= bytes)
    };
    for entry in file_ops::list(io, &spares).await? {
        let found = spares.join(&entry.name);
        match parse(&entry.name) {
            Some((bytes, ERASED)) if has_room(bytes).await => continue,
            Some((bytes, RETIRED)) if has_room(bytes).await => {
                let temporary = names::temporary(&found);
                if let Err(error) = erase(io, log_dir, &found, &temporary, bytes).await {
                    tracing::debug!(path = %found.display(), %error, "the last journal's file is not reused");
                    file_ops::unlink(io, &temporary).await?;
                }
            }
            _ => {}
        }
        file_ops::unlink(io, &found).await?;
    }
    Ok(())
}

/// Whether there is an erased file for `journal`.
pub(crate) async fn exists(io: &Io, journal: &Path) -> bool {
    let Some(log_dir) = log_dir_of(journal) else { return false };
    let entries = file_ops::list(io, &names::spares(log_dir)).await.unwrap_or_default();
    entries.iter().any(|entry| matches!(parse(&entry.name), Some((_, ERASED))))
}

/// Moves the erased file for `journal` to `to`, if there is one whose ring can grow to `file_bytes`. Returns the bytes
/// of the ring that are written. Any other such file is removed.
pub(super) async fn take(io: &Io, journal: &Path, file_bytes: u64, to: &Path) -> io::Result<Option<u64>> {
    let Some(log_dir) = log_dir_of(journal) else { return Ok(None) };
    let mut taken = None;
    for entry in file_ops::if_exists(file_ops::list(io, &names::spares(log_dir)).await)?.unwrap_or_default() {
        let Some((bytes, ERASED)) = parse(&entry.name) else { continue };
        let found = path(log_dir, bytes, ERASED);
        let fits = entry.len - entry.len % JOURNAL_UNIT == file_bytes && bytes <= file_bytes;
        if taken.is_some() || !fits {
            file_ops::unlink(io, &found).await?;
        } else if file_ops::rename_new(io, &found, to).await? {
            // It has another hard link.
            file_ops::unlink(io, to).await?;
        } else {
            // The old name must not return for a file that has records again.
            file_ops::sync_dir(io, &names::spares(log_dir)).await?;
            marks::reached!("engine: a journal was kept across a restart");
            taken = Some(bytes);
        }
    }
    Ok(taken)
}

async fn erase(io: &Io, log_dir: &Path, retired: &Path, temporary: &Path, bytes: u64) -> io::Result<()> {
    // Through another hard link, as in a copy of the directory, the file can still be a journal.
    if file_ops::rename_new(io, retired, temporary).await? {
        return Err(io::Error::other("it has another link, or is open"));
    }
    // A power failure must not bring back the journal's name for a file that is partly erased.
    file_ops::sync_dir(io, &names::private(log_dir)).await?;

    let mut zeros = Buf::with_capacity(BLOCK_BYTES as usize);
    zeros.fill_zero(BLOCK_BYTES as usize);
    let (zeros, file) = (zeros.freeze(), OpenFile::open(io, temporary, write_mode(io)).await?);
    let stride = file.len / JOURNAL_UNIT * BLOCK_BYTES;
    let count =
        if marks::injected_bug!("engine: reuse a journal without erasing it") { 0 } else { JOURNAL_REGIONS as u64 };
    for region in 0..count {
        io.call(Op::WriteV { file: file.id, at: region * stride, bufs: vec![zeros.clone()] }).await.result?;
    }
    file_ops::sync_data(io, &file).await?;
    file_ops::rename(io, temporary, &path(log_dir, bytes, ERASED)).await
}

/// `None` unless it is the first journal. Shards that share none number theirs, and a restart may have fewer.
fn log_dir_of(journal: &Path) -> Option<&Path> {
    journal.parent()?.parent().filter(|log_dir| names::journal(log_dir, 0) == journal)
}

fn path(log_dir: &Path, bytes: u64, state: &str) -> PathBuf {
    names::spares(log_dir).join(format!("{bytes}{}.{state}", names::JOURNAL))
}

/// The inverse of [`path`].
fn parse(name: &str) -> Option<(u64, &str)> {
    let (rest, state) = name.rsplit_once('.')?;
    let bytes: u64 = rest.strip_suffix(names::JOURNAL)?.parse().ok()?;
    (bytes >= JOURNAL_BYTES_MIN && bytes.is_multiple_of(JOURNAL_UNIT)).then_some((bytes, state))
}
