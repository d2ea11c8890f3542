//! Finds keys that the source of a compacted topic has deleted, and that its copy still has.
//!
//! The source removes a tombstone or an abort marker after `delete.retention.ms`. A mirror that pauses for longer never
//! sees it, and nothing in the offsets shows that, because compaction leaves gaps anyway. So both logs are read.

use super::topics::{Pair, Snapshot};
use super::{PartitionKey, Sides};
use crate::client::{Client, Cluster, FetchFrom, FetchLimits, Isolation, OffsetSpec};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::progress_mode;
use crate::progress::{Progress, counted};
use client::consumer::each_record;
use client::record::ConsumerRecord;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};

/// Fails if a copy has such keys. Both sides must be idle, and end at `ends`.
pub(super) fn check(
    sides: &mut Sides,
    snapshot: &Snapshot,
    ends: &BTreeMap<PartitionKey, i64>,
    io: &mut Io<'_>,
) -> Outcome {
    let is_compacted = |pair: &&Pair| pair.source.value("cleanup.policy").is_some_and(|it| it.contains("compact"));
    let progress = Progress::begin(progress_mode(io), "comparing the keys of compacted topics");
    for topic in snapshot.mirrored().filter(is_compacted).map(Pair::name) {
        for ((_, partition), &end) in ends.range((topic.to_owned(), 0)..=(topic.to_owned(), i32::MAX)) {
            progress.set_message(format!("comparing the keys of {topic}-{partition}"));
            let stale = stale_offsets(sides, snapshot, (topic, *partition), end)?;
            let Some(first) = stale.iter().min() else { continue };

            let keys = counted(stale.len() as u64, "key");
            return Err(Failure::failed(format!(
                "nothing was cut over: the copy of {topic}-{partition} has {keys} that the source has deleted, the first at offset {first}"
            ))
            .hint("mirroring paused for longer than delete.retention.ms. To copy the topic again, delete it at the target")
            .hint("--skip-key-check cuts over with these keys"));
        }
    }
    Ok(())
}

/// The offsets of the copy's latest values whose keys have no committed record in the source.
fn stale_offsets(
    sides: &mut Sides,
    snapshot: &Snapshot,
    partition: (&str, i32),
    end: i64,
) -> Result<Vec<i64>, Failure> {
    // A collision of hashes can only hide a key.
    let (hasher, mut live) = (RandomState::new(), HashMap::new());
    read(&mut sides.target, &snapshot.target, partition, end, |record| {
        let Some(key) = record.key.as_deref().map(|key| hasher.hash_one(key)) else { return };
        if record.value.is_some() {
            live.insert(key, record.offset);
        } else {
            live.remove(&key);
        }
    })?;
    let start = read(&mut sides.source, &snapshot.source, partition, end, |record| {
        if let Some(key) = record.key.as_deref() {
            live.remove(&hasher.hash_one(key));
        }
    })?;

    // Retention has removed the others, and the copy follows its log start offset.
    Ok(live.into_values().filter(|offset| *offset >= start).collect())
}

/// Visits the committed records of a partition, at least those below `end`. Returns its log start offset afterwards.
fn read(
    client: &mut Client,
    cluster: &Cluster,
    (topic, partition): (&str, i32),
    end: i64,
    mut visit: impl FnMut(&ConsumerRecord<'_>),
) -> Result<i64, Failure> {
    let leader = cluster.leader(topic, partition)?;
    let limits = FetchLimits { min_bytes: 0, isolation: Isolation::ReadCommitted, ..FetchLimits::default() };
    let unreadable = |offset: i64| Failure::failed(format!("{topic}-{partition} cannot be read at offset {offset}"));

    let mut offset = log_start(client, cluster, (topic, partition))?;
    while offset < end {
        let fetched = client.fetch(leader, &[FetchFrom { topic, partition, offset }], &limits)?.pop();
        let next = each_record(fetched.ok_or_else(|| unreadable(offset))?, offset, &mut visit)?;
        if next <= offset {
            return Err(unreadable(offset));
        }
        offset = next;
    }
    log_start(client, cluster, (topic, partition))
}

fn log_start(client: &mut Client, cluster: &Cluster, (topic, partition): (&str, i32)) -> Result<i64, Failure> {
    let starts = client.offsets(cluster, &[(topic, partition)], OffsetSpec::Earliest, Isolation::ReadUncommitted)?;
    starts.into_values().next().ok_or_else(|| Failure::failed(format!("{topic}-{partition} has no leader")))
}
