//! The names of objects. A reader takes an extent's key from the manifest, and never derives it.

use crate::journal::StreamId;
use crate::request::{RemotePartition, RemoteTopic};
use std::ops::RangeInclusive;

/// Longer topic names are truncated, so that a name and an id fit the 255 bytes of a file name in a directory bucket.
const TOPIC_NAME_CHARS_MAX: usize = 200;

/// Separates the cluster id from the name of a later history.
const FORK_INFIX: &str = ".history-";

/// The directory of a cluster's later history. It takes the place of the cluster id in all keys but the probe's.
pub fn fork_directory(cluster_id: &str, random: u32) -> String {
    format!("{cluster_id}{FORK_INFIX}{random:08x}")
}

/// The id of the cluster whose history is in `directory`.
pub fn cluster_id_of(directory: &str) -> &str {
    let is_random = |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    directory.rsplit_once(FORK_INFIX).filter(|(_, random)| is_random(random)).map_or(directory, |(id, _)| id)
}

/// The key of the object with a history's token.
pub fn history(directory: &str) -> String {
    format!("{directory}/history")
}

/// Whether `key` is that of such an object.
pub fn is_history(key: &str) -> bool {
    key.ends_with("/history")
}

/// `<cluster id>/<topic name>-<topic id in hex>/`
pub fn topic_directory(topic: &RemoteTopic) -> String {
    format!("{}/{:.TOPIC_NAME_CHARS_MAX$}-{:032x}/", topic.cluster_id, topic.name, u128::from_be_bytes(topic.id))
}

/// The topic directory of an extent, a page or a manifest.
pub(crate) fn topic_directory_of(key: &str) -> Option<&str> {
    key.rmatch_indices('/').nth(1).map(|(at, _)| &key[..=at])
}

/// `<topic directory><partition index>/`
pub fn partition_directory(partition: &RemotePartition) -> String {
    format!("{}{}/", topic_directory(&partition.topic), partition.index)
}

/// The key of a partition's manifest.
pub fn manifest(partition: &RemotePartition) -> String {
    format!("{}manifest", partition_directory(partition))
}

/// Whether `key` is that of a partition's manifest.
pub fn is_manifest(key: &str) -> bool {
    key.ends_with("/manifest")
}

/// The key of a new extent. The epoch is that of the leader that uploads it.
pub fn extent(partition: &RemotePartition, base_offset: i64, leader_epoch: i32, random: u64) -> String {
    format!("{}{base_offset:020}-{leader_epoch}-{random:016x}.extent", partition_directory(partition))
}

/// Whether `key` is that of an extent.
pub fn is_extent(key: &str) -> bool {
    key.ends_with(".extent")
}

/// The key of a new manifest page.
pub fn page(partition: &RemotePartition, base_offset: i64, leader_epoch: i32, random: u64) -> String {
    format!("{}{base_offset:020}-{leader_epoch}-{random:016x}.page", partition_directory(partition))
}

/// The key of an object that tests conditional writes. Each probe has its own, so that nodes do not disturb each other.
pub fn probe(cluster_id: &str, random: u64) -> String {
    format!("{cluster_id}/probe-{random:016x}")
}

/// Whether `key` is that of a probe's object.
pub fn is_probe(key: &str) -> bool {
    key.rsplit_once('/').is_some_and(|(_, name)| name.starts_with("probe-"))
}

/// `<cluster id>/probe-results/`, which shows the nodes that use this bucket.
pub fn probe_results(cluster_id: &str) -> String {
    format!("{cluster_id}/probe-results/")
}

/// `<cluster id>/journal/`
pub fn journal_directory(cluster_id: &str) -> String {
    format!("{cluster_id}/journal/")
}

/// The key of a journal object.
pub fn journal_object(cluster_id: &str, stream: StreamId, sequence: u64) -> String {
    format!("{}{:010}-{:016x}-{sequence:020}.journal", journal_directory(cluster_id), stream.number, stream.random)
}

/// The stream and the sequence of a journal object; `None` for any other key.
pub fn journal_name(cluster_id: &str, key: &str) -> Option<(StreamId, u64)> {
    let (number, rest) = key.rsplit('/').next()?.strip_suffix(".journal")?.split_once('-')?;
    let (random, sequence) = rest.split_once('-')?;
    let stream = StreamId { number: number.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? };
    let sequence = sequence.parse().ok()?;
    (journal_object(cluster_id, stream, sequence) == key).then_some((stream, sequence))
}

/// The name of a marker: the latest state has not needed these journal objects since that time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Retirement {
    pub(crate) stream: StreamId,
    pub(crate) sequences: RangeInclusive<u64>,
    pub(crate) retired_ms: i64,
}

impl Retirement {
    pub(crate) fn key(&self, cluster_id: &str) -> String {
        let (StreamId { number, random }, first, last) = (self.stream, self.sequences.start(), self.sequences.end());
        format!(
            "{}{number:010}-{random:016x}-{first:020}-{last}-{}.retired",
            journal_directory(cluster_id),
            self.retired_ms
        )
    }

    pub(crate) fn parse(cluster_id: &str, key: &str) -> Option<Retirement> {
        let mut fields = key.rsplit('/').next()?.strip_suffix(".retired")?.splitn(5, '-');
        let stream =
            StreamId { number: fields.next()?.parse().ok()?, random: u64::from_str_radix(fields.next()?, 16).ok()? };
        let sequences = fields.next()?.parse().ok()?..=fields.next()?.parse().ok()?;
        let marker = Retirement { stream, sequences, retired_ms: fields.next()?.parse().ok()? };
        (marker.key(cluster_id) == key).then_some(marker)
    }
}

/// The first offset of an extent's object.
pub(crate) fn base_offset(key: &str) -> Option<i64> {
    key.rsplit('/').next()?.split_once('-')?.0.parse().ok()
}

/// The epoch of the leader that uploaded an extent or a page; `None` for any other key.
pub fn writer_epoch(key: &str) -> Option<i32> {
    let name = key.rsplit('/').next()?;
    let stem = name.strip_suffix(".extent").or_else(|| name.strip_suffix(".page"))?;
    let (base_offset, rest) = stem.split_once('-')?;
    let (epoch, random) = rest.rsplit_once('-')?;
    let is_ours = base_offset.parse::<u64>().is_ok() && u64::from_str_radix(random, 16).is_ok();
    epoch.parse().ok().filter(|_| is_ours)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_topic_name_fits_a_file_name() {
        let topic = RemoteTopic { cluster_id: "c".into(), name: "n".repeat(249).into(), id: [0x11; 16] };
        assert_eq!(topic_directory(&topic), format!("c/{}-{}/", "n".repeat(200), "1".repeat(32)));
    }
}
