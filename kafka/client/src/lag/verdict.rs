//! Collects the inputs of the lag evaluation from the cluster: commits from `__consumer_offsets`, and the log end
//! offsets at their times. The rules are in [`rules`](super::rules).
//!
//! The log end at a past time is estimated as the offset of the first record at or after that time. With `CreateTime`,
//! it is only as accurate as the producers' clocks.

use super::history::{self, Commits, History};
use super::{Partition, Window};
use crate::admin::groups::plan::PartitionKey;
use crate::admin::groups::{lag, read, reset};
use crate::failure::Failure;
use crate::{Client, Cluster, Error, FetchFrom, FetchLimits, Isolation, OffsetSpec};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// The topic that stores committed offsets.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The number of its newest records that the first scan reads. Each further scan reads eight times as many.
const SCAN_RECORDS_MIN: i64 = 2_000;
/// Scanning stops once a scan has covered at least this many records.
const SCAN_RECORDS_MAX: i64 = 2_000_000;

/// The size and resolution of the evaluation window.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The number of commits per partition, and of log end samples.
    pub slots: usize,
    /// The time between two log end samples.
    pub interval: Duration,
    /// Commits that follow each other more closely count as one.
    pub min_distance: Duration,
}

/// The partitions of a group with their windows, sorted. Existing partitions whose end offset cannot be fetched are
/// added to `unavailable`.
pub fn partitions(
    client: &mut Client,
    group: &str,
    span: Span,
    now_ms: i64,
    unavailable: &mut Vec<PartitionKey>,
) -> Result<Vec<(String, i32, Partition)>, Failure> {
    let committed = read::committed(client, group)?;
    let places: Vec<PartitionKey> = committed.keys().cloned().collect();
    if places.is_empty() {
        return Ok(Vec::new());
    }
    let mut windows = windows(client, group, &places, span)?;
    let ends = lag::ends(client, &places)?;
    let cluster = reset::cluster_of(client, &places)?;
    with_lags(client, &cluster, &mut windows, &ends)?;
    let past = past_ends(client, &cluster, &ends, span, now_ms)?;
    let mut partitions = Vec::new();
    for (place, committed) in committed {
        let Some(&end) = ends.get(&place) else {
            // A topic that was deleted has nothing left to read.
            let exists =
                cluster.topic(&place.0).is_some_and(|topic| topic.partitions.iter().any(|it| it.index == place.1));
            unavailable.extend(exists.then_some(place));
            continue;
        };
        let window = windows.remove(&place).unwrap_or_else(|| Window::new(span.slots, 0));
        let current_lag = u64::try_from(end - committed.offset).unwrap_or(0);
        let broker_offsets = past.get(&place).cloned().unwrap_or_default();
        partitions.push((place.0, place.1, Partition { window, broker_offsets, current_lag }));
    }
    Ok(partitions)
}

/// The last commits of these partitions, without their lags.
fn windows(
    client: &mut Client,
    group: &str,
    places: &[PartitionKey],
    span: Span,
) -> Result<BTreeMap<PartitionKey, Window>, Failure> {
    let of_topic = [(OFFSETS_TOPIC.to_owned(), 0)];
    let cluster = reset::cluster_of(client, &of_topic)?;
    let count = i32::try_from(cluster.require(OFFSETS_TOPIC)?.partitions.len()).unwrap_or(i32::MAX);
    let partition = history::partition_of(group, count);
    let begin = list_offset(client, &cluster, partition, OffsetSpec::Earliest)?;
    let end = list_offset(client, &cluster, partition, OffsetSpec::Latest)?;
    let mut scan_records = SCAN_RECORDS_MIN;
    loop {
        let from = end.saturating_sub(scan_records).max(begin);
        let mut history = History::new(group, span.slots, millis(span.min_distance));
        read_commits(client, &cluster, partition, from, end, &mut history)?;
        if from <= begin || scan_records >= SCAN_RECORDS_MAX || history.is_full_for(places) {
            return Ok(history.into_windows());
        }
        scan_records = scan_records.saturating_mul(8);
    }
}

fn list_offset(client: &mut Client, cluster: &Cluster, partition: i32, at: OffsetSpec) -> Result<i64, Failure> {
    let found = client.list_offsets(cluster, &[(OFFSETS_TOPIC, partition, at)], Isolation::ReadUncommitted)?;
    let missing = || Failure::failed(format!("{OFFSETS_TOPIC}-{partition}: the start and end offsets are unavailable"));
    Ok(found.into_iter().next().ok_or_else(missing)?.result?.0)
}

fn read_commits(
    client: &mut Client,
    cluster: &Cluster,
    partition: i32,
    from: i64,
    end: i64,
    into: &mut History,
) -> Result<(), Failure> {
    let mut commits = Commits::at(from);
    while commits.next < end {
        let from = commits.next;
        let leader = cluster.leader(OFFSETS_TOPIC, partition)?;
        let wanted = FetchFrom { topic: OFFSETS_TOPIC, partition, offset: from };
        for row in client.fetch(leader, &[wanted], &FetchLimits::default())? {
            commits.read(row, |entry| into.take(entry))?;
            // Compaction leaves gaps, but never at the log end, so a fetch without progress is an error.
            if commits.next <= from {
                let text =
                    format!("{OFFSETS_TOPIC}-{partition} returns no records from offset {from} on, and ends at {end}");
                return Err(Failure::failed(text));
            }
        }
    }
    Ok(())
}

/// The log end offset of each partition at its timestamp. If no record is that recent, it is the current end from
/// `ends`.
fn ends_at(
    client: &mut Client,
    cluster: &Cluster,
    timestamps: &[(PartitionKey, i64)],
    ends: &BTreeMap<PartitionKey, i64>,
) -> Result<BTreeMap<PartitionKey, i64>, Error> {
    let wanted: Vec<_> = timestamps
        .iter()
        .filter(|(place, _)| ends.contains_key(place))
        .map(|((topic, partition), ms)| (topic.as_str(), *partition, OffsetSpec::Time((*ms).max(0))))
        .collect();
    if wanted.is_empty() {
        return Ok(BTreeMap::new());
    }
    let found = client.list_offsets(cluster, &wanted, Isolation::ReadUncommitted)?;
    let mut at = BTreeMap::new();
    for row in found {
        let place = (row.topic, row.partition);
        let end = ends.get(&place).copied().unwrap_or(0);
        let offset = row.result?.0;
        at.insert(place, if offset < 0 { end } else { offset });
    }
    Ok(at)
}

/// Fills in each commit's lag at its time. It makes one ListOffsets round per window slot, for all partitions together.
pub fn with_lags(
    client: &mut Client,
    cluster: &Cluster,
    windows: &mut BTreeMap<PartitionKey, Window>,
    ends: &BTreeMap<PartitionKey, i64>,
) -> Result<(), Error> {
    let longest = windows.values().map(|window| window.commits().len()).max().unwrap_or(0);
    for slot in 0..longest {
        let timestamp =
            |(place, window): (&PartitionKey, &Window)| Some((place.clone(), window.commits().get(slot)?.timestamp_ms));
        let timestamps: Vec<_> = windows.iter().filter_map(timestamp).collect();
        let at = ends_at(client, cluster, &timestamps, ends)?;
        for (place, window) in windows.iter_mut() {
            if let (Some(end), Some(commit)) = (at.get(place), window.commits_mut().get_mut(slot)) {
                commit.lag = Some(u64::try_from(end - commit.offset).unwrap_or(0));
            }
        }
    }
    Ok(())
}

/// Samples the log end offsets now, one interval ago, two intervals ago, and so on.
fn past_ends(
    client: &mut Client,
    cluster: &Cluster,
    ends: &BTreeMap<PartitionKey, i64>,
    span: Span,
    now_ms: i64,
) -> Result<HashMap<PartitionKey, Vec<i64>>, Error> {
    let mut past: HashMap<PartitionKey, Vec<i64>> =
        ends.iter().map(|(place, end)| (place.clone(), vec![*end])).collect();
    for back in 1..span.slots {
        let ago = millis(span.interval).saturating_mul(i64::try_from(back).unwrap_or(i64::MAX));
        let timestamps: Vec<_> = ends.keys().map(|place| (place.clone(), now_ms.saturating_sub(ago))).collect();
        for (place, end) in ends_at(client, cluster, &timestamps, ends)? {
            past.entry(place).or_default().push(end);
        }
    }
    Ok(past)
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
