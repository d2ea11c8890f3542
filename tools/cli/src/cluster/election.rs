//! `kafka-leader-election`: Kafka 4.3.1's options and standard output, a dry run of an unclean election, and a check of
//! the result.

use super::usable::await_partitions;
use super::{TopicPartition, file, joined};
use crate::client::{Client, Error};
use crate::failure::{self, Failure, Outcome};
use crate::in_bucket;
use crate::io::Io;
use crate::java;
use crate::options::KafkaArgs;
use crate::skip_corrupt::await_service;
use clap::{Args, ValueEnum};
use client::admin::cluster::{ElectionType, describe_unclean_elections, elect_leaders};
use protocol::ErrorCode;
use std::path::PathBuf;

/// The options of `kafka-leader-election`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, mut_arg("command_config", |arg| arg.alias("admin.config")))]
pub struct ElectionArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// Election type; required.
    #[arg(long, value_name = "TYPE", ignore_case = true)]
    election_type: Option<Election>,
    /// The topic of one partition.
    #[arg(long, allow_hyphen_values = true)]
    topic: Option<String>,
    /// That partition's number.
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
    /// Every partition that needs it.
    #[arg(long)]
    all_topic_partitions: bool,
    /// A file: {"partitions": [{"topic": "a", "partition": 0}]}.
    #[arg(long, value_name = "FILE")]
    path_to_json_file: Option<PathBuf>,
    /// Print which replicas an unclean election would choose and what would be lost, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Then read the leaders' logs, and fail unless the partitions are readable and writable. Records may still be lost.
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Election {
    /// The first replica, if it is in sync.
    Preferred,
    /// Any live replica, if the partition has no leader. Records that it lacks are lost.
    Unclean,
}

/// Each partition, with an error if no leader was elected for it.
type Results = Vec<(TopicPartition, Option<Error>)>;

/// Runs the tool.
pub fn run(args: &ElectionArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let election =
        args.election_type.ok_or_else(|| Failure::usage("--election-type is missing: preferred or unclean"))?;
    let partitions = args.partitions()?;
    let kind = if matches!(election, Election::Unclean) { ElectionType::Unclean } else { ElectionType::Preferred };
    if args.dry_run {
        if kind != ElectionType::Unclean {
            return Err(Failure::usage("--dry-run needs --election-type unclean: a preferred election loses nothing"));
        }
        return dry_run(&mut args.cluster.connect(io)?, partitions.as_deref(), io);
    }

    let mut client = args.cluster.connect(io)?;
    let mut results = elect_leaders(&mut client, kind, partitions.as_deref())?;
    sort_in_java_hash_order(&mut results);
    let (mut elected, rest): (Results, Results) = results.into_iter().partition(|(_, error)| error.is_none());
    let is_not_needed = |error: &Error| error.code() == Some(ErrorCode::ElectionNotNeeded);
    let (mut not_needed, mut failed): (Results, Results) =
        rest.into_iter().partition(|(_, error)| error.as_ref().is_some_and(is_not_needed));
    [&mut elected, &mut not_needed, &mut failed].into_iter().for_each(sort_in_java_hash_order);
    let led = Vec::from_iter(elected.iter().chain(&not_needed).map(|(partition, _)| partition.clone()));
    let what = format!("leader election ({})", format!("{election:?}").to_uppercase());
    for (rows, message) in
        [(elected, format!("Successfully completed {what}")), (not_needed, "Valid replica already elected".into())]
    {
        if !rows.is_empty() {
            writeln!(io.out, "{message} for partitions {}", joined(rows.iter().map(|(partition, _)| partition), ", "))?;
        }
    }
    let mut failures = Vec::new();
    for (partition, error) in failed.into_iter().filter_map(|(partition, error)| Some((partition, error?))) {
        let class = java::exception_class(error.code().unwrap_or(ErrorCode::UnknownServerError));
        writeln!(io.out, "Error completing {what} for partition: {partition}: {class}: {}", error.broker_message())?;
        failures.push(error.into());
    }
    if args.check {
        failures.extend(led.iter().filter_map(|partition| await_service(&mut client, partition).err()));
        if failures.is_empty() {
            return await_partitions(&mut client, partitions.as_deref());
        }
    }
    failure::all(failures)
}

fn dry_run(client: &mut Client, partitions: Option<&[TopicPartition]>, io: &mut Io<'_>) -> Outcome {
    let (mut failures, described) = (Vec::new(), describe_unclean_elections(client, partitions)?);
    let offline = Vec::from_iter(described.iter().filter(|(_, result)| result.is_ok()).map(|(it, _)| it.clone()));
    let mut in_bucket = in_bucket::find(client, &offline).into_iter();
    for (partition, result) in described {
        match result {
            Ok(description) => {
                writeln!(io.out, "{partition}: {description}")?;
                in_bucket.next().map_or(Ok(()), |found| in_bucket::report_election(&partition, found, io))?;
            }
            Err(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => {
                writeln!(io.out, "{partition}: it has a leader")?
            }
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
                return Err(Failure::failed("--dry-run needs a controller of Ringlog 0.4 or later"));
            }
            Err(error) => failures.push(error.into()),
        }
    }
    io.notice("nothing was changed");
    failure::all(failures)
}

impl ElectionArgs {
    /// The selected partitions. `None` means all.
    fn partitions(&self) -> Result<Option<Vec<TopicPartition>>, Failure> {
        match (&self.topic, self.partition, &self.path_to_json_file, self.all_topic_partitions) {
            (Some(topic), Some(index), None, false) => Ok(Some(vec![TopicPartition::new(topic, index)])),
            (None, None, Some(path), false) => file::read(path, |document| {
                let rows = file::rows(document, "partitions", |row| Ok((file::partition(row)?, ())))?;
                Ok(Some(rows.into_iter().map(|(partition, ())| partition).collect()))
            }),
            (None, None, None, true) => Ok(None),
            _ => Err(Failure::usage(
                "exactly one is needed of --topic with --partition, --path-to-json-file and --all-topic-partitions",
            )),
        }
    }
}

/// Runs a preferred leader election, and returns the number of partitions for which it succeeded.
pub(super) fn preferred(client: &mut Client, partitions: &[TopicPartition]) -> Result<usize, Error> {
    let results = elect_leaders(client, ElectionType::Preferred, Some(partitions))?;
    Ok(results.iter().filter(|(_, error)| error.is_none()).count())
}

fn sort_in_java_hash_order(results: &mut Results) {
    java::hash_order(results, 16, |(partition, _)| java::topic_partition_hash(&partition.topic, partition.partition));
}
