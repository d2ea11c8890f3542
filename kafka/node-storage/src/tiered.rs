//! Finds tiered topics in Kafka's log directories before a start locks or changes them.
//! The broker's `cluster/tiered.rs` says why they are refused, and covers a node that joins with empty directories.

use crate::checkpoints::PRIVATE;
use crate::member::Past;
use crate::metadata_log::{FOLDER, segment_base};
use crate::{kafka_folder, stopped};
use engine::log;
use std::path::{Path, PathBuf};
use std::{fs, io, slice};

/// Kafka's log start offsets. That of a tiered partition counts its remote segments.
const LOG_STARTS: &str = "log-start-offset-checkpoint";

/// A broker with tiered storage has a directory whose name starts with one of these.
const TIERING_DIRECTORIES: [&str; 2] = ["remote-log-index-cache", "__remote_log_metadata-"];

/// Fails, with names and a remedy, if starting on `dirs` would take over a tiered topic. `metadata_dir` is `metadata.log.dir`.
///
/// Directories that Ringlog has served pass, so that a node which an earlier release took over keeps starting.
pub fn check(dirs: &[PathBuf], metadata_dir: Option<&Path>) -> Result<(), String> {
    let foreign = Vec::from_iter(dirs.iter().filter(|dir| !was_served(dir)).map(PathBuf::as_path));
    let metadata_dir = metadata_dir.filter(|_| Past::of(dirs) == Past::Unused);

    let by_metadata = metadata_dir.iter().chain(&foreign).find_map(|dir| by_metadata(&dir.join(FOLDER)));
    broker::internal::refuse_tiered_topics(&by_metadata.unwrap_or_else(|| by_log_starts(&foreign)))
}

fn was_served(dir: &PathBuf) -> bool {
    Past::of(slice::from_ref(dir)) != Past::Unused || names(&dir.join(PRIVATE)).any(|name| name.ends_with(".rckp"))
}

/// `None` if the metadata log is missing, empty or unreadable.
fn by_metadata(metadata_log_dir: &Path) -> Option<Vec<String>> {
    let metadata_log_dir = metadata_log_dir.is_dir().then(|| metadata_log_dir.to_owned())?;
    let replay = stopped::run(async move |io| {
        kafka_folder::read_log(io, &metadata_log_dir, None).await.map_err(io::Error::other)
    });
    replay.ok()?.filter(|it| it.next_offset() > 0).map(|it| broker::internal::tiered_topics(it.image()))
}

/// Without metadata, as in ZooKeeper mode: the topics with a partition that starts below its first local segment.
fn by_log_starts(dirs: &[&Path]) -> Vec<String> {
    // Without tiered storage, such an offset is only out of date.
    let mut entries = dirs.iter().flat_map(|dir| names(dir));
    if !entries.any(|name| TIERING_DIRECTORIES.iter().any(|prefix| name.starts_with(prefix))) {
        return Vec::new();
    }

    let mut topics = Vec::new();
    for dir in dirs {
        let starts = fs::read_to_string(dir.join(LOG_STARTS)).ok().and_then(|text| log::offsets_of_text(&text));
        for (topic, partition, start) in starts.into_iter().flatten() {
            let files = names(&dir.join(format!("{topic}-{partition}")));
            if files.filter_map(|name| segment_base(&name)).min().is_some_and(|first_local| start < first_local) {
                topics.push(topic);
            }
        }
    }
    topics
}

fn names(dir: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok())
}
