//! The `bootstrap.checkpoint` that Kafka's `kafka-storage format` writes: the feature levels and SCRAM users of a new
//! cluster. Ringlog's `format` writes one too, if it is given feature levels.

use crate::identity;
use broker::metadata::MetadataImage;
use broker::metadata::record::DEFAULT_METADATA_VERSION;
use broker::metadata::replay::Replay;
use std::path::{Path, PathBuf};
use std::{fs, io};

const FILE: &str = "bootstrap.checkpoint";

/// Reads the first valid `bootstrap.checkpoint` in these log directories.
pub(crate) fn read(dirs: &[PathBuf]) -> Option<MetadataImage> {
    dirs.iter().find_map(|dir| {
        let mut replay = Replay::default();
        replay.restore(0, &fs::read(dir.join(FILE)).ok()?).ok()?;
        Some(MetadataImage::clone(replay.image()))
    })
}

/// Writes these feature levels to a log directory, unless there are none.
pub(crate) fn write(dir: &Path, levels: &[(&str, i16)]) -> io::Result<()> {
    if levels.is_empty() {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    identity::replace(&dir.join(FILE), &broker::internal::bootstrap_checkpoint(levels, client::time::now_ms()))
}

/// Whether a private (unreplicated) metadata log can be created at this `metadata.version`. It supports no version
/// below the default.
pub(crate) fn suits_private_log(metadata_version: i16) -> bool {
    metadata_version >= DEFAULT_METADATA_VERSION
}
