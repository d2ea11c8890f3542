//! The parts of `--reset-offsets` and `--delete-offsets` that the group tools share.

use super::common::Stop;
use super::from_file::{self, Plans};
use super::options::{CommonArgs, ScenarioArgs};
use crate::client::{Client, Error, Topics};
use crate::failure::Failure;
use crate::groups::print;
use crate::io::Io;
use crate::java;
use client::admin::groups::plan::{PartitionKey, TopicSelection};
use client::admin::groups::read::{Group, Kind};
use client::admin::groups::reset::{self, Prepared, Scenario};
use client::admin::groups::{any, change};
use client::text::escaped;
use std::collections::BTreeMap;

/// A group and its new offsets.
pub(super) type NewOffsets = (String, Vec<(PartitionKey, i64)>);

/// An offset reset of several groups. For each, call [`admit`](Self::admit) and then [`apply`](Self::apply); last,
/// [`finish`](Self::finish).
pub(super) struct Reset {
    kind: Kind,
    execute: bool,
    /// None if each group has its own plan.
    scenario: Option<Scenario>,
    plans: Plans,
    results: Vec<NewOffsets>,
    failure: Option<Failure>,
}

impl Reset {
    pub(super) fn new(
        kind: Kind,
        args: &CommonArgs,
        to: &ScenarioArgs,
        groups: &[String],
        io: &mut Io<'_>,
    ) -> Result<Reset, Failure> {
        let scenario = to.scenario()?;
        let plans = to.from_file.as_ref().map(|path| from_file::read(path, args, groups, io));
        let plans = plans.transpose()?.unwrap_or_default();
        Ok(Reset { kind, execute: args.execute, scenario, plans, results: Vec::new(), failure: None })
    }

    /// The scenario for a group, unless it is skipped for being active or missing from the plan.
    pub(super) fn admit(
        &mut self,
        name: &str,
        group: Option<&Group>,
        io: &mut Io<'_>,
    ) -> Result<Option<Scenario>, Stop> {
        let scenario = self.scenario.clone().or_else(|| self.plans.get(name).cloned().map(Scenario::Plan));
        let failure = match group.filter(|group| group.is_active()) {
            Some(Group { state, .. }) => Failure::failed(format!(
                "Assignments can only be reset if the group '{name}' is inactive, but the current state is {state}."
            )),
            None if scenario.is_none() => Failure::not_found(format!("No reset plan for group {name} found")),
            None => return Ok(scenario),
        };
        self.skip(name, failure, io).map(|()| None)
    }

    pub(super) fn skip(&mut self, name: &str, failure: Failure, io: &mut Io<'_>) -> Result<(), Stop> {
        writeln!(io.out, "\nError: {}", escaped(&failure))?;
        self.failure = Some(failure);
        self.results.push((name.to_owned(), Vec::new()));
        Ok(())
    }

    pub(super) fn apply(
        &mut self,
        name: &str,
        topic_partitions: &[PartitionKey],
        scenario: &Scenario,
        client: &mut Client,
        io: &mut Io<'_>,
    ) -> Result<(), Stop> {
        let prepared = reset::prepare(client, self.kind, name, topic_partitions, scenario)?;
        prepared.moved.iter().for_each(|moved| io.notice(moved));

        let offsets = in_order(topic_partitions, &prepared, io)?;
        if self.execute && !offsets.is_empty() {
            any::set_offsets(client, self.kind, name, &offsets).map_err(|error| match error {
                // Kafka's message omits the cause, so that becomes a hint.
                Error::Refused { .. } if self.kind != Kind::Consumer => {
                    let names = Vec::from_iter(offsets.iter().map(|((topic, index), _)| format!("{topic}-{index}")));
                    let message =
                        format!("Failed altering group offsets for the following partitions: [{}]", names.join(", "));
                    let cause = error.to_string();
                    Stop::Printed(message, Failure::from(error).hint(cause))
                }
                error => error.into(),
            })?;
        }
        self.results.push((name.to_owned(), offsets));
        Ok(())
    }

    /// What to print, and the failure of a group that was skipped.
    pub(super) fn finish(mut self) -> (Vec<NewOffsets>, Option<Failure>) {
        java::hash_order(&mut self.results, 16, |(name, _)| java::string_hash(name));
        (self.results, self.failure)
    }
}

/// `--delete-offsets` for a group with committed offsets.
pub(super) fn delete(group: &str, parsed: &[TopicSelection], client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let names: Vec<&str> = parsed.iter().map(|(topic, _)| topic.as_str()).collect();
    let cluster = client.metadata(Topics::Named(&names))?;
    let (mut topic_partitions, mut missing): (Vec<PartitionKey>, Vec<String>) = (Vec::new(), Vec::new());
    for (topic, partitions) in parsed {
        match (partitions, cluster.topic(topic)) {
            (Some(partitions), _) => {
                topic_partitions.extend(partitions.iter().map(|partition| (topic.clone(), *partition)))
            }
            (None, Some(found)) => topic_partitions.extend(found.partitions.iter().map(|p| (topic.clone(), p.index))),
            (None, None) => missing.push(topic.clone()),
        }
    }
    let outcome = if topic_partitions.is_empty() {
        Ok(BTreeMap::new())
    } else {
        change::delete_offsets(client, group, &topic_partitions)
    };
    let outcome = match outcome {
        Err(error) if error.code().is_none() => return Err(error.into()),
        outcome => outcome,
    };
    let failed = print::deleted_offsets(group, &topic_partitions, &missing, outcome, io.out)?;
    failed.map_or(Ok(()), |failure| Err(Stop::Other(failure)))
}

/// Returns the offsets in the hash map order in which Kafka's tool prints them. It first prints a warning for each
/// partition that has no record at or after the requested timestamp.
fn in_order(
    topic_partitions: &[PartitionKey],
    prepared: &Prepared,
    io: &mut Io<'_>,
) -> std::io::Result<Vec<(PartitionKey, i64)>> {
    let mut offsets: Vec<_> = prepared.offsets.iter().map(|(place, offset)| (place.clone(), *offset)).collect();
    let at = |place: &PartitionKey| topic_partitions.iter().position(|other| other == place);
    client::sort::by_key(&mut offsets, |(place, _)| at(place));
    java::hash_order(&mut offsets, 16, |((topic, partition), _)| java::topic_partition_hash(topic, *partition));
    for ((topic, partition), _) in offsets.iter().filter(|(place, _)| prepared.without_record.contains(place)) {
        writeln!(
            io.out,
            "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
        )?;
    }
    Ok(offsets)
}
