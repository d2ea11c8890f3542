//! `-stray` directories: their unique names, which can carry a label of the log's owner, and their listing and removal.

use super::partition_dir;
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::shard::Io;
use std::io;
use std::path::{Path, PathBuf};

/// The first bytes of the id in a `-stray` directory's name. The other six are random.
pub type StrayLabel = [u8; 10];

/// A new path for a `-stray` directory that takes data of the log in `dir`.
pub(crate) fn new_path(io: &Io, dir: &Path, label: Option<StrayLabel>) -> PathBuf {
    let mut id = partition_dir::random_id(io);
    if let Some(label) = label {
        id[..label.len()].copy_from_slice(&label);
    }
    names::stray_dir(dir, &id)
}

/// The `-stray` directories in a log directory, each with the size of its segments in bytes.
pub async fn list_strays(io: &Io, log_dir: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut strays = Vec::new();
    for entry in file_ops::list(io, log_dir).await? {
        if !entry.is_dir || !entry.name.ends_with(names::STRAY_SUFFIX) {
            continue;
        }
        let path = log_dir.join(entry.name);
        let Some(files) = file_ops::if_exists(file_ops::list(io, &path).await)? else { continue };
        let segments = files.iter().filter(|file| matches!(FileKind::of(&file.name), FileKind::Segment(_)));
        strays.push((path, segments.map(|file| file.len).sum()));
    }
    Ok(strays)
}

/// Durably removes a `-stray` directory. Of a symbolic link, only the link is removed.
pub async fn remove_stray(io: &Io, path: &Path) -> io::Result<()> {
    let (log_dir, name) = (names::parent(path), path.file_name().unwrap_or_default().to_string_lossy());
    let entries = file_ops::list(io, log_dir).await?;
    match entries.iter().find(|entry| entry.is_dir && entry.name == name && name.ends_with(names::STRAY_SUFFIX)) {
        None => Err(io::Error::new(io::ErrorKind::NotFound, "no such stray directory")),
        Some(entry) if entry.is_link => {
            file_ops::unlink(io, path).await?;
            file_ops::sync_dir(io, log_dir).await
        }
        Some(_) => file_ops::remove_dir_all(io, path).await,
    }
}
