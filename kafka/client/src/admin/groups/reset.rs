//! Computes the new offsets of an offset reset, and checks them against the logs.

use super::plan::{self, PartitionKey};
use super::read::{Committed, Kind};
use super::{any, if_found};
use crate::failure::Failure;
use crate::text::{counted, escaped};
use crate::time::{self, TimeError};
use crate::{Client, Cluster, Error, Isolation, OffsetSpec};
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet};

/// The target of an offset reset.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Scenario {
    Earliest,
    Latest,
    /// The committed offset, or the log end if there is none.
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Moment(i64),
    /// Each partition's own offset.
    Plan(BTreeMap<PartitionKey, i64>),
}

/// The offsets to set, and what the user should know about them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Prepared {
    pub offsets: BTreeMap<PartitionKey, i64>,
    /// The partitions without a record at or after the timestamp. They are reset to the log end.
    pub without_record: BTreeSet<PartitionKey>,
    /// A notice for each offset that was out of range and has been clamped.
    pub moved: Vec<String>,
}

/// Why a reset cannot be prepared.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ResetError {
    #[error(transparent)]
    Client(#[from] Error),
    #[error("Cannot shift offset for partition {topic}-{partition} since there is no current committed offset")]
    NothingToShift { topic: String, partition: i32 },
    #[error("The partitions \"{}\" do not exist", places(.0))]
    NoSuchPartitions(Vec<PartitionKey>),
    #[error("The partitions \"{}\" have no leader", places(.0))]
    NoLeader(Vec<PartitionKey>),
}

fn places(places: &[PartitionKey]) -> String {
    places.iter().map(|(topic, partition)| format!("{topic}-{partition}")).collect::<Vec<_>>().join(",")
}

impl From<ResetError> for Failure {
    fn from(error: ResetError) -> Self {
        match error {
            ResetError::Client(error) => error.into(),
            ResetError::NoSuchPartitions(_) => Failure::not_found(error.to_string()),
            error => Failure::failed(error.to_string()),
        }
    }
}

fn invalid_target(text: &str) -> Failure {
    Failure::usage(format!(
        "--to {text}: expected earliest, latest, current, an offset, +N, -N, @TIMESTAMP or @-DURATION"
    ))
}

impl Scenario {
    /// Parses `earliest`, `latest`, `current`, an offset, `+N`, `-N`, `@TIMESTAMP` or `@-DURATION`.
    pub fn parse(text: &str) -> Result<Scenario, Failure> {
        let number = |text: &str| text.parse::<i64>().map_err(|_| invalid_target(text));
        Ok(match text {
            "earliest" | "start" => Scenario::Earliest,
            "latest" | "end" => Scenario::Latest,
            "current" => Scenario::Current,
            _ => match (text.chars().next(), text.get(1..).unwrap_or_default()) {
                (Some('+'), rest) => Scenario::ShiftBy(number(rest)?),
                (Some('-'), rest) => Scenario::ShiftBy(number(rest)?.saturating_neg()),
                (Some('@'), rest) => Scenario::Moment(
                    time::parse_timestamp_or_ago(rest).map_err(|error| Failure::usage(format!("--to: {error}")))?,
                ),
                _ => Scenario::Offset(number(text)?),
            },
        })
    }

    /// The timestamp that lies `duration` before now.
    pub fn ago(duration: &str) -> Result<Self, TimeError> {
        time::before_now(duration).map(Scenario::Moment)
    }
}

/// An offset reset that has not been committed.
#[derive(Clone, Debug)]
pub struct Preview {
    /// The group's type.
    pub kind: Kind,
    /// The new offsets, as [`any::set_offsets`] takes them.
    pub offsets: Vec<(PartitionKey, i64)>,
    /// The offsets that are committed now.
    pub before: BTreeMap<PartitionKey, i64>,
    /// One for each offset that was clamped to its log.
    pub notices: Vec<String>,
}

/// Computes a reset of `topics` (`name` or `name:0,1`), or of all committed partitions if there are none. Fails for an
/// active group.
pub fn preview(client: &mut Client, group: &str, topics: &[String], scenario: &Scenario) -> Result<Preview, Failure> {
    // A reset creates a missing group.
    let described = if_found(any::describe(client, group))?;
    let kind = described.as_ref().map_or(Kind::Classic, |it| it.kind);
    if let Some(active) = described.filter(|it| it.is_active()) {
        let members = counted(active.members.len() as u64, "member");
        let text = format!("group `{}` is {} and has {members}", escaped(group), active.state);
        return Err(Failure::failed(text).hint("stop its consumers first: active members would ignore the reset"));
    }

    let topics = plan::parse_topics(topics)?;
    let before = any::offsets(client, kind, group)?.into_iter().map(|(place, it)| (place, it.offset)).collect_map();
    let places = if topics.is_empty() { before.keys().cloned().collect() } else { existing(client, &topics)? };
    if places.is_empty() {
        let text = format!("group `{}` has no committed offsets", escaped(group));
        return Err(Failure::not_found(text).hint("name topics with --topic"));
    }

    let prepared = prepare(client, kind, group, &places, scenario)?;
    Ok(Preview { kind, offsets: prepared.offsets.into_iter().collect(), before, notices: prepared.moved })
}

/// Expands `wanted` into partitions. A topic without a partition list selects all its partitions.
///
/// # Errors
/// A topic or partition does not exist, or a partition has no leader.
pub fn existing(client: &mut Client, wanted: &[plan::TopicSelection]) -> Result<Vec<PartitionKey>, ResetError> {
    let cluster = client.metadata_of(&mut wanted.iter().map(|(topic, _)| topic.as_str()))?;
    let mut found = Vec::new();
    for (topic, partitions) in wanted {
        let all =
            || -> Result<Vec<i32>, Error> { Ok(cluster.require(topic)?.partitions.iter().map(|p| p.index).collect()) };
        let partitions = partitions.clone().map_or_else(all, Ok)?;
        found.extend(partitions.into_iter().map(|partition| (topic.clone(), partition)));
    }
    check(&cluster, &found)?;
    Ok(found)
}

fn check(cluster: &Cluster, places: &[PartitionKey]) -> Result<(), ResetError> {
    let find = |place: &&PartitionKey| cluster.topic(&place.0)?.partitions.iter().find(|p| p.index == place.1);
    let missing: Vec<_> = places.iter().filter(|place| find(place).is_none()).cloned().collect();
    if !missing.is_empty() {
        return Err(ResetError::NoSuchPartitions(missing));
    }
    let without: Vec<_> =
        places.iter().filter(|place| find(place).is_some_and(|p| p.leader.is_none())).cloned().collect();
    if without.is_empty() { Ok(()) } else { Err(ResetError::NoLeader(without)) }
}

/// Computes the new offsets of a group's partitions.
pub fn prepare(
    client: &mut Client,
    kind: Kind,
    group: &str,
    places: &[PartitionKey],
    scenario: &Scenario,
) -> Result<Prepared, ResetError> {
    match scenario {
        Scenario::Earliest => at(client, places, OffsetSpec::Earliest),
        Scenario::Latest => at(client, places, OffsetSpec::Latest),
        Scenario::Moment(ms) => at_timestamp(client, places, *ms),
        Scenario::Offset(offset) => {
            let requested = places.iter().map(|place| (place.clone(), *offset)).collect_map();
            clamp_to_log(client, requested)
        }
        Scenario::Plan(requested) => {
            let partitions: Vec<_> = requested.keys().cloned().collect();
            check(&cluster_of(client, &partitions)?, &partitions)?;
            clamp_to_log(client, requested.clone())
        }
        Scenario::ShiftBy(by) => shifted(&any::offsets(client, kind, group)?, client, places, *by),
        Scenario::Current => current(&any::offsets(client, kind, group)?, client, places),
    }
}

/// Fetches metadata for the topics of these partitions.
pub(crate) fn cluster_of(client: &mut Client, places: &[PartitionKey]) -> Result<Cluster, Error> {
    client.metadata_of(&mut places.iter().map(|(topic, _)| topic.as_str()))
}

/// Looks up one offset in each partition. Fails if any partition does.
fn list_offsets(
    client: &mut Client,
    places: &[PartitionKey],
    at: OffsetSpec,
) -> Result<BTreeMap<PartitionKey, i64>, ResetError> {
    let cluster = cluster_of(client, places)?;
    let wanted: Vec<_> = places.iter().map(|(topic, partition)| (topic.as_str(), *partition, at)).collect();
    let found = client.list_offsets(&cluster, &wanted, Isolation::ReadUncommitted)?;
    let offsets = found.into_iter().map(|row| Ok(((row.topic, row.partition), row.result?.0)));
    Ok(offsets.collect::<Result<_, Error>>()?)
}

fn at(client: &mut Client, places: &[PartitionKey], at: OffsetSpec) -> Result<Prepared, ResetError> {
    Ok(Prepared { offsets: list_offsets(client, places, at)?, ..Prepared::default() })
}

fn at_timestamp(client: &mut Client, places: &[PartitionKey], ms: i64) -> Result<Prepared, ResetError> {
    let mut offsets = list_offsets(client, places, OffsetSpec::Time(ms.max(0)))?;
    let without: Vec<PartitionKey> =
        offsets.iter().filter(|(_, offset)| **offset < 0).map(|(place, _)| place.clone()).collect();
    offsets.extend(list_offsets(client, &without, OffsetSpec::Latest)?);
    Ok(Prepared { offsets, without_record: without.into_iter().collect_set(), ..Prepared::default() })
}

fn clamp_to_log(client: &mut Client, requested: BTreeMap<PartitionKey, i64>) -> Result<Prepared, ResetError> {
    let places: Vec<PartitionKey> = requested.keys().cloned().collect();
    let log_starts = list_offsets(client, &places, OffsetSpec::Earliest)?;
    let ends = list_offsets(client, &places, OffsetSpec::Latest)?;
    let mut prepared = Prepared::default();
    for (place, requested) in requested {
        let log_start = log_starts.get(&place).copied().unwrap_or(0);
        let end = ends.get(&place).copied().unwrap_or(i64::MAX);
        let (offset, moved) = plan::clamp(requested, log_start, end);
        if let Some(why) = moved {
            let (topic, partition) = &place;
            let text = format!(
                "New offset ({requested}) is {why} for topic partition {topic}-{partition}. Value will be set to {offset}"
            );
            prepared.moved.push(text);
        }
        prepared.offsets.insert(place, offset);
    }
    Ok(prepared)
}

fn shifted(
    committed: &BTreeMap<PartitionKey, Committed>,
    client: &mut Client,
    places: &[PartitionKey],
    by: i64,
) -> Result<Prepared, ResetError> {
    let mut requested = BTreeMap::new();
    for place in places {
        let nothing = || ResetError::NothingToShift { topic: place.0.clone(), partition: place.1 };
        let offset = committed.get(place).ok_or_else(nothing)?.offset;
        requested.insert(place.clone(), offset.saturating_add(by));
    }
    clamp_to_log(client, requested)
}

fn current(
    committed: &BTreeMap<PartitionKey, Committed>,
    client: &mut Client,
    places: &[PartitionKey],
) -> Result<Prepared, ResetError> {
    let without: Vec<PartitionKey> = places.iter().filter(|place| !committed.contains_key(*place)).cloned().collect();
    let mut offsets = list_offsets(client, &without, OffsetSpec::Latest)?;
    for place in places {
        if let Some(committed) = committed.get(place) {
            offsets.insert(place.clone(), committed.offset);
        }
    }
    Ok(Prepared { offsets, ..Prepared::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_targets_are_parsed() {
        assert_eq!(Scenario::parse("latest").expect("good"), Scenario::Latest);
        assert_eq!(Scenario::parse("+5").expect("good"), Scenario::ShiftBy(5));
        assert_eq!(Scenario::parse("-5").expect("good"), Scenario::ShiftBy(-5));
        assert_eq!(Scenario::parse("17").expect("good"), Scenario::Offset(17));
        assert_eq!(Scenario::parse("@1970-01-01T00:00:01").expect("good"), Scenario::Moment(1000));
        assert!(matches!(Scenario::parse("@-PT1H").expect("good"), Scenario::Moment(_)));
        assert_eq!(Scenario::parse("--9223372036854775808").expect("good"), Scenario::ShiftBy(i64::MAX));
        for wrong in ["soon", "@x", "@-x", "+", "", "@2024-01-01T00:00+€1", "@999999999-01-01"] {
            assert_eq!(Scenario::parse(wrong).expect_err("wrong").exit, crate::exit::Exit::Usage, "{wrong}");
        }
    }
}
