//! Empty files that reserve inodes for startup, which has to create files before retention or an operator can delete
//! any.

use crate::checkpoints::PRIVATE;
use crate::sys;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Several times what a start needs.
const START_INODES: u64 = 16;

/// Enough for several starts, because producers use up what each one leaves.
const RESERVE_INODES: u64 = 4 * START_INODES;

/// Frees as many inodes as startup lacks in the log directory `data`.
pub(crate) fn release(data: &Path) -> io::Result<()> {
    let Some(free) = sys::free_inodes(data)?.filter(|free| *free < START_INODES) else { return Ok(()) };
    tracing::warn!(
        "{}: its file system has {free} free inodes, so new partitions and segments will be refused. Delete topics or other \
         programs' files, or enlarge it",
        data.display()
    );

    for entry in fs::read_dir(path(data))?.take((START_INODES - free) as usize) {
        fs::remove_file(entry?.path())?;
    }
    // Some file systems reuse a freed inode only after an fsync.
    File::open(path(data))?.sync_all()
}

/// Completes the reserve, unless that would take most of what is free.
pub(crate) fn fill(data: &Path) -> io::Result<()> {
    if sys::free_inodes(data)?.is_none_or(|free| free < 2 * RESERVE_INODES) {
        return Ok(());
    }
    match fs::create_dir(path(data)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }

    let files = (0..RESERVE_INODES).map(|number| path(data).join(number.to_string()));
    files.filter(|file| !file.exists()).try_for_each(|file| File::create(file).map(drop))
}

fn path(data: &Path) -> PathBuf {
    data.join(PRIVATE).join("inodes")
}
