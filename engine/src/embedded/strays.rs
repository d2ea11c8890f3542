//! `-stray` directories, in which recovery keeps the journal's records of a segment that is missing.
//!
//! The id in such a directory's name begins with the upper half of the topic id and the partition's index. So a later open
//! can tell whose records it has, even if a topic name was shortened or reused.

use super::catalog::TopicEntry;
use super::{Error, Finding, FindingKind, Result};
use crate::internal::{LogKey, REPLAY_WINDOW_BYTES, StrayLabel, list_strays, scan_data_dir_keeping};
use crate::log::DataDir;
use crate::shard::Io;
use std::path::{Path, PathBuf};

/// Scans the directory, keeps the records of `topics` that have no segment, and reports all that were ever kept.
pub(super) async fn scan(io: Io, path: PathBuf, topics: Vec<TopicEntry>) -> Result<(DataDir, Vec<Finding>)> {
    // The records of deleted topics are dropped.
    let choose = async |logs: Vec<LogKey>| Vec::from_iter(logs.into_iter().filter_map(|log| describe(&topics, log)));
    let scan = scan_data_dir_keeping(&io, &path, REPLAY_WINDOW_BYTES, choose).await.map_err(Error::scan)?;

    let mut strays = list_strays(&io, &path).await.map_err(|error| Error::io(&path, error))?;
    strays.sort();
    Ok((scan.dir, strays.into_iter().filter_map(|(stray, _)| finding(&topics, stray)).collect()))
}

/// The partition of `topic` whose records are in `path`, if that is one of its stray directories.
pub(super) fn partition_of(topic: &TopicEntry, path: &Path) -> Option<usize> {
    let (_, digits) = path.file_name()?.to_str()?.strip_suffix("-stray")?.rsplit_once('.')?;
    let id = u128::from_str_radix(digits, 16).ok()?;
    (id >> 64 == topic.id >> 64).then_some(usize::from((id >> 48) as u16))
}

/// The topic name and label of the log's stray directory.
fn describe(topics: &[TopicEntry], log: LogKey) -> Option<(LogKey, String, StrayLabel)> {
    let (topic_id, index) = log;
    let topic = topics.iter().find(|topic| topic.id.to_be_bytes() == topic_id)?;
    let mut label = StrayLabel::default();
    label[..8].copy_from_slice(&topic_id[..8]);
    label[8..].copy_from_slice(&u16::try_from(index).ok()?.to_be_bytes());
    Some((log, topic.name.clone(), label))
}

fn finding(topics: &[TopicEntry], path: PathBuf) -> Option<Finding> {
    let (topic, partition) = topics.iter().find_map(|topic| Some((topic.name.clone(), partition_of(topic, &path)?)))?;
    let reason = "the journal had them, but their segment was missing".to_owned();
    Some(Finding { topic, partition, kind: FindingKind::SetAside { path }, reason })
}
