//! Reads how the log directories were formatted: their identity, and the standalone marker. The configuration depends
//! on both. [`cluster`](crate::cluster) formats the directories, and writes the marker.

use crate::identity::{self, Identity, IdentityError};
use crate::stopped;
use broker::metadata::MetadataImage;
use node_storage::member::Past;
use node_storage::quorum_log::Inspected;
use std::path::PathBuf;

/// An empty file in the first log directory. It makes the controller listener [optional](crate::cluster::standalone).
pub(crate) const STANDALONE_MARKER: &str = ".ringlog/standalone";

/// The identity in the first log directory that has one.
pub fn stored(dirs: &[PathBuf]) -> Result<Option<Identity>, IdentityError> {
    dirs.iter()
        .find_map(|dir| identity::stored(dir).ok().flatten())
        .map_or_else(|| identity::stored(&dirs[0]), |found| Ok(Some(found)))
}

/// Whether a log directory has the marker file.
pub(crate) fn is_standalone(dirs: &[PathBuf]) -> bool {
    dirs.iter().any(|dir| dir.join(STANDALONE_MARKER).exists())
}

/// Whether a log directory has the marker file, and no other node depends on the controller listener; `None` if the
/// metadata is unreadable. Leaves the shared metadata log in `log`, if it had to read it.
pub(crate) fn is_listener_optional(dirs: &[PathBuf], log: &mut Option<Inspected>) -> Option<bool> {
    let Some(home) = dirs.iter().find(|dir| dir.join(STANDALONE_MARKER).exists()) else { return Some(false) };
    match Past::of(dirs) {
        Past::Unused | Past::Alone => Some(true),
        Past::Joined => {
            *log = stopped::inspect(home).ok();
            let image = image_of(log.as_ref()).or_else(|| stopped::metadata_of_member(home))?;
            Some(image.has_only_node(image.quorum().voters().first()?.0))
        }
        Past::Member | Past::Newer => Some(false),
    }
}

/// The metadata in `log`, unless it is empty or unreadable.
pub(crate) fn image_of(log: Option<&Inspected>) -> Option<MetadataImage> {
    log?.image(MetadataImage::default()).filter(|image| image.end_offset() > 0)
}
