//! `kafka-streams-groups`.
//!
//! A deviation: internal topics are kept if the group's offsets were not reset. Kafka's tool deletes them even after it
//! has refused `--input-topic`.

mod describe;

use super::common::{self, Stop, reported};
use super::offsets::{self, Reset};
use super::options::{Action, CommonArgs, Rule, ScenarioArgs, require};
use crate::client::{Client, Error};
use crate::failure::{Failure, Outcome};
use crate::groups::print;
use crate::groups::table::{self, Width::Fixed};
use crate::io::Io;
use clap::Args;
use client::admin::groups::plan::{self, PartitionKey};
use client::admin::groups::read::{self, Kind};
use client::admin::groups::streams::{self, StreamsGroup};
use client::admin::groups::{if_found, reset};
use client::admin::topics;
use client::text::escaped;
use protocol::ErrorCode;

const STATES: [&str; 6] = ["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"];

/// The options of `kafka-streams-groups`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct StreamsGroupsArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// An input topic, or some of its partitions as topic:0,1,2; may be repeated.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    input_topic: Vec<String>,
    /// Every source topic of the topology that has committed offsets.
    #[arg(long)]
    all_input_topics: bool,
    /// With --reset-offsets --execute: also delete this internal topic; may be repeated.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    delete_internal_topic: Vec<String>,
    /// With --delete or --reset-offsets --execute: also delete the repartition and changelog topics.
    #[arg(long)]
    delete_all_internal_topics: bool,
    /// Print the reset's offsets as lines that --from-file reads.
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

/// Runs the tool.
pub fn run(args: &StreamsGroupsArgs, io: &mut Io<'_>) -> Outcome {
    if args.common.cluster.version {
        return crate::applet::print_version(io);
    }
    let action = args.action()?;

    let client = &mut args.common.connect(io)?;
    let done = match action {
        Action::List => common::list(&args.common, Kind::Streams, &STATES, client, io),
        Action::Describe => describe::run(&args.common, client, io),
        Action::Delete => delete(args, client, io),
        Action::ResetOffsets => reset_offsets(args, client, io),
        Action::DeleteOffsets => delete_offsets(args, client, io),
        Action::ValidateRegex => unreachable!("this tool has no such option"),
    };
    done.or_else(|stop| stop.report(Kind::Streams, io))
}

impl StreamsGroupsArgs {
    fn action(&self) -> Result<Action, Failure> {
        use Action::{Delete, DeleteOffsets, ResetOffsets};
        let rules: [Rule; 6] = [
            (!self.input_topic.is_empty(), "--input-topic", &[ResetOffsets, DeleteOffsets]),
            (self.all_input_topics, "--all-input-topics", &[ResetOffsets, DeleteOffsets]),
            (!self.delete_internal_topic.is_empty(), "--delete-internal-topic", &[ResetOffsets]),
            (self.delete_all_internal_topics, "--delete-all-internal-topics", &[Delete, ResetOffsets]),
            (self.export, "--export", &[ResetOffsets]),
            (self.scenario.given() > 0, "an offset reset option", &[ResetOffsets]),
        ];
        let action = self.common.action(&[], &rules)?;

        let has_topics = !self.input_topic.is_empty() || self.all_input_topics;
        if action == DeleteOffsets {
            require(self.common.group.len() == 1, "--delete-offsets needs one --group")?;
            require(has_topics, "--delete-offsets needs --input-topic or --all-input-topics")?;
        }
        if action == ResetOffsets {
            self.scenario.check()?;
            let has_scope = has_topics || self.scenario.from_file.is_some();
            let deletes = self.delete_all_internal_topics || !self.delete_internal_topic.is_empty();
            require(has_scope, "--reset-offsets needs --input-topic or --all-input-topics")?;
            require(self.common.dry_run || self.common.execute, "--reset-offsets needs --dry-run or --execute")?;
            require(self.common.execute || !deletes, "deleting internal topics needs --execute")?;
        }
        Ok(action)
    }
}

fn delete(args: &StreamsGroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let names = args.common.groups(client, Kind::Streams)?;

    // The topology is gone once the group is deleted.
    let mut internal = Vec::new();
    for name in names.iter().filter(|_| args.delete_all_internal_topics) {
        if let Some(group) = if_found(streams::describe(client, name))?.filter(|it| !it.group.is_active()) {
            internal.push((name, deletable_topics(&group, io)?));
        }
    }
    let (deleted, failure) = common::delete(&names, Kind::Streams, client, io)?;

    let (mut cleaned, mut failed) = (Vec::new(), Vec::new());
    for name in &deleted {
        let Some((_, topics)) = internal.iter().find(|(owner, topics)| *owner == name && !topics.is_empty()) else {
            continue;
        };
        let mut errors = delete_topics(client, topics)?;
        errors
            .iter()
            .try_for_each(|(topic, _)| writeln!(io.out, "Failed to delete internal topic: {}", escaped(topic)))?;
        match errors.pop() {
            Some((_, error)) => failed.push((name, error)),
            None => cleaned.push(name.as_str()),
        }
    }

    if !failed.is_empty() {
        writeln!(io.out, "Deletion of some associated internal topics failed:")?;
    } else if !cleaned.is_empty() {
        let names = escaped(cleaned.join("', '"));
        writeln!(io.out, "Deletion of associated internal topics of the streams groups ('{names}') was successful.")?;
    }
    for (name, error) in &failed {
        let (name, cause) = (escaped(name), print::exception_of(error));
        writeln!(io.out, "* Internal topics of the streams group '{name}' could not be deleted due to: {cause}")?;
    }
    reported(failure.or(failed.pop().map(|(_, error)| error.into())))
}

fn reset_offsets(args: &StreamsGroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let names = args.common.groups(client, Kind::Streams)?;
    let mut reset = Reset::new(Kind::Streams, &args.common, &args.scenario, &names, io)?;
    let mut deletion_failure = None;
    for name in names {
        let group = if_found(streams::describe(client, &name))?;
        let Some(scenario) = reset.admit(&name, group.as_ref().map(|it| &it.group), io)? else { continue };

        let topic_partitions = if args.all_input_topics {
            input_partitions(client, &name)?
        } else {
            reset::existing(client, &plan::parse_topics(&args.input_topic)?)?
        };
        let committed = read::committed(client, &name)?;
        if !topic_partitions.iter().all(|place| committed.contains_key(place)) {
            let message = format!("One or more topics are not part of the group '{name}'.");
            reset.skip(&name, Failure::not_found(message), io)?;
            continue;
        }

        reset.apply(&name, &topic_partitions, &scenario, client, io)?;
        if let Some(group) = group.filter(|_| args.common.execute) {
            deletion_failure = delete_after_reset(args, &group, client, io)?.or(deletion_failure);
        }
    }

    let (results, failure) = reset.finish();
    if args.export {
        print::export(&results, args.common.group.len() == 1, io.out)?;
    } else {
        writeln!(io.out)?;
        if !results.is_empty() {
            let columns =
                [("GROUP", Fixed(30)), ("TOPIC", Fixed(30)), ("PARTITION", Fixed(10)), ("NEW-OFFSET", Fixed(15))];
            table::print(&columns, print::reset_rows(&results), io.out)?;
        }
    }
    reported(failure.or(deletion_failure))
}

/// Deletes the internal topics that the options select. Returns a failure that it has printed.
fn delete_after_reset(
    args: &StreamsGroupsArgs,
    group: &StreamsGroup,
    client: &mut Client,
    io: &mut Io<'_>,
) -> Result<Option<Failure>, Stop> {
    let topics =
        if args.delete_all_internal_topics { &deletable_topics(group, io)? } else { &args.delete_internal_topic };
    let Some((_, error)) = delete_topics(client, topics)?.pop() else { return Ok(None) };

    let cause = match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => "because the topics do not exist.".to_owned(),
        _ => format!("due to {}", print::exception_of(&error)),
    };
    writeln!(io.out, "\nError: Deleting internal topics for group '{}' failed {cause}", escaped(&group.group.id))?;
    Ok(Some(error.into()))
}

fn delete_offsets(args: &StreamsGroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let name = &args.common.group[0];
    let topics = if args.all_input_topics {
        input_partitions(client, name)?.into_iter().map(|(topic, index)| (topic, Some(vec![index]))).collect()
    } else {
        plan::parse_topics(&args.input_topic)?
    };
    offsets::delete(name, &topics, client, io)
}

/// The partitions of source topics that have a committed offset.
fn input_partitions(client: &mut Client, name: &str) -> Result<Vec<PartitionKey>, Stop> {
    let group = streams::describe(client, name).map_err(|error| match Stop::describing(client, name, error) {
        Stop::Printed(cause, failure) => {
            Stop::Printed(format!("java.util.concurrent.ExecutionException: {cause}"), failure)
        }
        stop => stop,
    })?;
    Ok(read::committed(client, name)?.into_keys().filter(|(topic, _)| group.input_topics.contains(topic)).collect())
}

/// Returns the topics that were not deleted.
fn delete_topics(client: &mut Client, names: &[String]) -> Result<Vec<(String, Error)>, Error> {
    let results = topics::change::delete(client, &Vec::from_iter(names.iter().map(String::as_str)))?;
    Ok(results.into_iter().filter_map(|(topic, result)| Some((topic, result.err()?))).collect())
}

/// A topology can declare any topic as internal, so only those with a generated name are deleted.
fn deletable_topics(group: &StreamsGroup, io: &mut Io<'_>) -> std::io::Result<Vec<String>> {
    let id = &group.group.id;
    let (deletable, kept): (Vec<_>, Vec<_>) =
        group.internal_topics.iter().cloned().partition(|it| is_generated(it, id));
    let id = escaped(id);
    for topic in kept.iter().map(escaped) {
        writeln!(
            io.out,
            "\nError: The internal topic '{topic}' is not inferred as internal and thus will not be deleted with the group '{id}'."
        )?;
    }
    Ok(deletable)
}

/// Whether Kafka Streams generates such a name for this application.
fn is_generated(topic: &str, application: &str) -> bool {
    const SUFFIXES: [&str; 4] =
        ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    const JOINS: [&str; 2] = ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];

    let Some(name) = topic.strip_prefix(application).filter(|name| name.starts_with('-')) else { return false };
    let (stem, number) = name.strip_suffix("-topic").and_then(|it| it.rsplit_once('-')).unwrap_or_default();
    SUFFIXES.iter().any(|it| name.ends_with(it))
        || (number.parse::<u64>().is_ok() && JOINS.iter().any(|it| stem.ends_with(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_names_are_deleted() {
        for topic in ["app-counts-changelog", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic"] {
            assert!(is_generated(topic, "app"), "{topic}");
        }
        for topic in ["app2-counts-changelog", "app-orders", "app-7-topic", "app"] {
            assert!(!is_generated(topic, "app"), "{topic}");
        }
    }
}
