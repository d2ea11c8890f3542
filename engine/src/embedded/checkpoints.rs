//! Reports unusable checkpoints. A broker can do without one, but here it is the only record of truncations.

use super::catalog::TopicEntry;
use super::{Finding, FindingKind};
use crate::log::{CheckpointFile, names};
use std::fs;
use std::path::Path;

/// One finding per partition if a checkpoint has no valid copy, because it cannot say which partitions it covered.
///
/// Call it before the scan, which replaces the checkpoints.
pub(super) fn findings(directory: &Path, topics: &[TopicEntry]) -> Vec<Finding> {
    let Some(reason) = first_unusable(directory) else { return Vec::new() };
    let finding = |topic: &TopicEntry, partition| Finding {
        topic: topic.name.clone(),
        partition,
        kind: FindingKind::CheckpointLost,
        reason: reason.clone(),
    };
    let partitions = topics.iter().flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index)));
    partitions.map(|(topic, index)| finding(topic, index)).collect()
}

/// The file and what is wrong with it. I/O errors are left to the scan, which reads the same files.
fn first_unusable(directory: &Path) -> Option<String> {
    let paths = fs::read_dir(names::private(directory)).ok()?.flatten().map(|entry| entry.path());
    paths.filter(|path| path.to_string_lossy().ends_with(names::CHECKPOINT)).find_map(|path| {
        let error = CheckpointFile::from_file(&fs::read(&path).ok()?).err()?;
        Some(format!("{}: {error}", path.display()))
    })
}
