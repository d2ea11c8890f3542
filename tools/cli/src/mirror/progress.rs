//! Measures the lag of the copies and detects divergence. This implements `ringlog mirror status`.

use super::batches::{self, Fingerprint};
use super::topics::{MirrorState, Snapshot};
use super::{PartitionKey, SAME_SELECTION, Sides};
use crate::client::{Client, Cluster, Error, FetchFrom, FetchLimits, Isolation, OffsetSpec};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{Output, print_json};
use crate::progress::counted;
use crate::table::{Table, or_dash};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a comparison waits for a record from tiered storage.
const FINGERPRINT_TIMEOUT: Duration = Duration::from_secs(2);

/// The message for a partition whose source has diverged from the copy.
pub(super) const DIVERGED: &str = "the source has lost or replaced records that the copy has, as after an unclean election. To copy it again, delete the topic at the target";

/// Fingerprints the record before each end offset, if there is one. A partition that cannot be read now is omitted.
pub(super) fn fingerprints(
    client: &mut Client,
    cluster: &Cluster,
    ends: &BTreeMap<PartitionKey, i64>,
) -> Result<BTreeMap<PartitionKey, Option<Fingerprint>>, Error> {
    let mut found: BTreeMap<PartitionKey, _> =
        ends.iter().filter(|(_, end)| **end == 0).map(|(place, _)| (place.clone(), None)).collect_map();
    let by_leader =
        client::grouped(ends.iter().filter(|(_, end)| **end > 0).filter_map(|((topic, partition), end)| {
            Some((cluster.leader(topic, *partition).ok()?, FetchFrom { topic, partition: *partition, offset: end - 1 }))
        }));
    let limits = FetchLimits { min_bytes: 0, partition_max_bytes: 64 << 10, ..FetchLimits::default() };
    for (leader, from) in by_leader {
        client.fetch_existing(leader, &from, &limits, FINGERPRINT_TIMEOUT, |fetched| {
            let place = (fetched.topic, fetched.partition);
            let Some(&end) = ends.get(&place) else { return };
            let batches = batches::complete(fetched.records, end).unwrap_or_default();
            match fetched.error.map(|error| error.code()) {
                Some(Some(ErrorCode::OffsetOutOfRange)) => _ = found.insert(place, None),
                None if !batches.is_empty() => _ = found.insert(place, batches::fingerprint(&batches, end - 1)),
                _ => {}
            }
        })?;
    }
    Ok(found)
}

/// One partition of a mirrored topic. An end offset is `None` while no leader reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) place: PartitionKey,
    pub(super) source_end: Option<i64>,
    pub(super) copy_end: Option<i64>,
    pub(super) has_diverged: bool,
    /// The record before the copy's end offset could be fetched on both sides.
    pub(super) is_compared: bool,
}

impl Row {
    pub(super) fn lag(&self) -> Option<i64> {
        (!self.has_diverged).then_some(self.source_end? - self.copy_end?)
    }
}

/// All partitions of the mirrored topics.
pub(super) fn rows(sides: &mut Sides, snapshot: &Snapshot) -> Result<Vec<Row>, Error> {
    let places = snapshot.places();
    // Read the target first, so that a copy never appears to be ahead of a source that has not diverged.
    let copy_ends = sides.target.offsets(&snapshot.target, &places, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
    let source_ends =
        sides.source.offsets(&snapshot.source, &places, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
    let here = fingerprints(&mut sides.target, &snapshot.target, &copy_ends)?;
    let there = fingerprints(&mut sides.source, &snapshot.source, &copy_ends)?;
    let row = |place: PartitionKey| {
        let (source_end, copy_end) = (source_ends.get(&place).copied(), copy_ends.get(&place).copied());
        let compared = here.get(&place).zip(there.get(&place));
        let differs = matches!(compared, Some((Some(here), Some(there))) if here != there);
        let has_diverged = differs || source_end.is_some_and(|end| Some(end) < copy_end);
        Row { place, source_end, copy_end, has_diverged, is_compared: compared.is_some() }
    };
    Ok(snapshot
        .mirrored()
        .flat_map(|pair| pair.source.topic.partitions.iter().map(|it| (pair.name().to_owned(), it.index)))
        .map(row)
        .collect())
}

/// The topics that waiting will never mirror completely, each with the reason.
pub(super) fn stuck(sides: &mut Sides, snapshot: &Snapshot) -> Result<Vec<(String, String)>, Error> {
    let of = |state| snapshot.pairs.iter().filter(move |pair| pair.state() == state);
    let own = of(MirrorState::Writable)
        .flat_map(|pair| pair.source.topic.partitions.iter().map(|it| (pair.name(), it.index)));
    let own: Vec<_> = own.collect();
    let here = sides.target.offsets(&snapshot.target, &own, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
    let there = sides.source.offsets(&snapshot.source, &own, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
    let mut shorter: Vec<&str> = there
        .iter()
        .filter(|(place, end)| **end > here.get(*place).copied().unwrap_or(0))
        .map(|((topic, _), _)| topic.as_str())
        .collect();
    shorter.dedup();
    let why = "the target has a topic of this name that is not a copy and is shorter. A client may have created it. To copy it, delete it there";
    let others =
        of(MirrorState::OtherSource).map(|pair| (pair.name(), MirrorState::OtherSource.problem().unwrap_or_default()));
    let all = shorter
        .into_iter()
        .map(|topic| (topic, why))
        .chain(others)
        .map(|(topic, why)| (topic.to_owned(), why.to_owned()));
    Ok(all.chain(snapshot.unseen.iter().cloned()).collect())
}

pub(super) fn status(sides: &mut Sides, all: bool, output: Output, io: &mut Io<'_>) -> Outcome {
    let snapshot = Snapshot::of(sides)?;
    let rows = rows(sides, &snapshot)?;
    let stuck = stuck(sides, &snapshot)?;
    let mut others: BTreeMap<&str, &str> =
        snapshot.pairs.iter().filter_map(|pair| Some((pair.name(), pair.state().problem()?))).collect_map();
    others.extend(stuck.iter().map(|(topic, why)| (topic.as_str(), why.as_str())));
    let lag: i64 = rows.iter().filter_map(Row::lag).sum();
    if output == Output::Json {
        let partition = |row: &Row| json!({"topic": row.place.0, "partition": row.place.1, "source_end": row.source_end, "copy_end": row.copy_end, "lag": row.lag(), "diverged": row.has_diverged});
        let others: Value = others.iter().map(|(topic, why)| json!({"topic": topic, "why": why})).collect();
        print_json(
            io,
            &json!({"schema": "ringlog.mirror.status/v1", "lag": lag, "partitions": Value::from_iter(rows.iter().map(partition)), "not_mirrored": others}),
        )?;
    } else {
        let listed: Vec<&Row> = rows.iter().filter(|row| all || row.lag() != Some(0)).collect();
        let mut table = Table::new(&["TOPIC", "PARTITION", "SOURCE-END", "COPY-END", "LAG"]);
        for row in &listed {
            let numbers = [row.source_end, row.copy_end, row.lag()].map(or_dash);
            table.row([row.place.0.clone(), row.place.1.to_string()].into_iter().chain(numbers).collect());
        }
        if !listed.is_empty() {
            table.print(io.out)?;
        }
        for Row { place: (topic, index), .. } in rows.iter().filter(|row| row.has_diverged) {
            writeln!(io.out, "{topic}-{index}: {DIVERGED}")?;
        }
        others.iter().try_for_each(|(topic, why)| writeln!(io.out, "{topic} is not mirrored: {why}"))?;
        let unknown = rows.iter().filter(|row| row.lag().is_none()).count();
        let but = if unknown > 0 { format!(", and unknown for {unknown}") } else { String::new() };
        writeln!(
            io.out,
            "Mirrored: {} with {}. Lag: {}{but}.",
            counted(snapshot.mirrored().count() as u64, "topic"),
            counted(rows.len() as u64, "partition"),
            counted(lag.unsigned_abs(), "record")
        )?;
    }
    if !stuck.is_empty() || snapshot.pairs.iter().any(|pair| pair.state() == MirrorState::Missing) {
        io.out.flush()?;
        io.notice(SAME_SELECTION);
    }
    let is_stuck = rows.iter().any(|row| row.has_diverged) || !stuck.is_empty();
    if is_stuck { Err(Failure::failed("")) } else { Ok(()) }
}
