//! The `bootstrap.checkpoint` that Kafka's `kafka-storage format` writes: the feature levels and SCRAM users of a new
//! cluster.

use broker::metadata::MetadataImage;
use broker::metadata::replay::Replay;
use std::fs;
use std::path::PathBuf;

/// The contents of the first readable one in these log directories.
pub(crate) fn read(dirs: &[PathBuf]) -> Option<MetadataImage> {
    dirs.iter().find_map(|dir| {
        let mut replay = Replay::default();
        replay.restore(0, &fs::read(dir.join("bootstrap.checkpoint")).ok()?).ok()?;
        Some(MetadataImage::clone(replay.image()))
    })
}
