//! Reports lost checkpoints. A broker can do without one, but here it is the only record of truncations.

use super::catalog::TopicEntry;
use super::{Error, Finding, FindingKind, Result};
use crate::log::{CheckpointFile, names};
use std::fs;
use std::path::Path;

/// One finding per partition if a checkpoint is missing or has no valid copy, because it cannot say which partitions it covered.
///
/// Call it before the scan, which replaces the checkpoints.
pub(super) fn findings(directory: &Path, topics: &[TopicEntry]) -> Result<Vec<Finding>> {
    // A new directory has no checkpoint yet.
    if topics.is_empty() {
        return Ok(Vec::new());
    }

    let Some(reason) = first_lost(directory)? else { return Ok(Vec::new()) };
    let finding = |topic: &TopicEntry, partition| Finding {
        topic: topic.name.clone(),
        partition,
        kind: FindingKind::CheckpointLost,
        reason: reason.clone(),
    };
    let partitions = topics.iter().flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index)));
    Ok(partitions.map(|(topic, index)| finding(topic, index)).collect())
}

/// The file and what is wrong with it.
fn first_lost(directory: &Path) -> Result<Option<String>> {
    let (private, merged) = (names::private(directory), names::merged_checkpoint(directory));
    let mut has_merged = false;
    for entry in fs::read_dir(&private).map_err(|error| Error::io(&private, error))? {
        let path = entry.map_err(|error| Error::io(&private, error))?.path();
        if !path.to_string_lossy().ends_with(names::CHECKPOINT) {
            continue;
        }
        let bytes = fs::read(&path).map_err(|error| Error::io(&path, error))?;
        if let Err(error) = CheckpointFile::from_file(&bytes) {
            return Ok(Some(format!("{}: {error}", path.display())));
        }
        has_merged |= path == merged;
    }

    // The merged checkpoint is durable before the first topic is created. A shard's own may be absent after any crash.
    Ok((!has_merged).then(|| format!("{} is missing", merged.display())))
}
