//! Refuses a log directory in which a newer release has left files that this one would discard as corrupt.

use crate::checkpoints::PRIVATE;
use crate::log_dirs::LogDirsError;
use crate::metadata_log::FILE_BYTES_MAX;
use crate::quorum_log::reserve;
use engine::mem::BLOCK;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Checks the format version of every file in the private directory, and changes nothing.
pub(crate) fn check(data: &Path) -> Result<(), LogDirsError> {
    // The step that needs an unreadable directory or file reports it.
    let entries = fs::read_dir(data.join(PRIVATE)).into_iter().flatten().flatten();
    for path in entries.map(|entry| entry.path()).filter(|path| path.is_file()) {
        let Ok(file) = read(&path) else { continue };
        engine::internal::check_version(&path, &file)
            .map_err(|error| LogDirsError::Io { path: data.join(PRIVATE), error })?;
    }
    Ok(())
}

/// The first block of the large files: recovery checks the rest of a journal, and the reserve only holds space.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let is_large =
        path.file_name().is_some_and(|name| name.to_string_lossy().contains(".rjnl")) || path.ends_with(reserve::FILE);
    let bytes_max = if is_large { BLOCK as u64 } else { FILE_BYTES_MAX };
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}
