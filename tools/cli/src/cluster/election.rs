//! `kafka-leader-election`: Kafka 4.3.1's options and standard output.

use super::{TopicPartition, file, grouped, joined};
use crate::client::{Client, Error};
use crate::failure::{self, Failure, Outcome};
use crate::io::Io;
use crate::java;
use crate::options::KafkaArgs;
use clap::{Args, ValueEnum};
use protocol::ErrorCode;
use protocol::messages::ElectLeadersRequest;
use protocol::messages::elect_leaders::TopicPartitions;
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
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Election {
    /// The first replica, if it is in sync.
    Preferred = 0,
    /// Any live replica, if the partition has no leader. Records that it lacks are lost.
    Unclean = 1,
}

/// Partitions, each with why it got no new leader, if it got none.
type Results = Vec<(TopicPartition, Option<Error>)>;

/// Runs the tool.
pub fn run(args: &ElectionArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let election =
        args.election_type.ok_or_else(|| Failure::usage("--election-type is missing: preferred or unclean"))?;
    let partitions = args.partitions()?;
    let results = elect(&mut args.cluster.connect(io)?, election, partitions.as_deref())?;
    let (mut elected, rest): (Results, Results) = results.into_iter().partition(|(_, error)| error.is_none());
    let is_needless = |error: &Error| error.code() == Some(ErrorCode::ElectionNotNeeded);
    let (mut needless, mut failed): (Results, Results) =
        rest.into_iter().partition(|(_, error)| error.as_ref().is_some_and(is_needless));
    [&mut elected, &mut needless, &mut failed].into_iter().for_each(in_javas_order);
    let what = format!("leader election ({})", format!("{election:?}").to_uppercase());
    for (rows, news) in
        [(elected, format!("Successfully completed {what}")), (needless, "Valid replica already elected".into())]
    {
        if !rows.is_empty() {
            writeln!(io.out, "{news} for partitions {}", joined(rows.iter().map(|(partition, _)| partition), ", "))?;
        }
    }
    let mut failures = Vec::new();
    for (partition, error) in failed.into_iter().filter_map(|(partition, error)| Some((partition, error?))) {
        let class = java::exception_class(error.code().unwrap_or(ErrorCode::UnknownServerError));
        writeln!(io.out, "Error completing {what} for partition: {partition}: {class}: {}", error.words())?;
        failures.push(error.into());
    }
    failure::all(failures)
}

impl ElectionArgs {
    /// The partitions that were named; none stands for all.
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

/// Lets the first replicas lead; of how many that was done.
pub(super) fn preferred(client: &mut Client, partitions: &[TopicPartition]) -> Result<usize, Error> {
    Ok(elect(client, Election::Preferred, Some(partitions))?.iter().filter(|(_, error)| error.is_none()).count())
}

fn elect(client: &mut Client, election: Election, partitions: Option<&[TopicPartition]>) -> Result<Results, Error> {
    let topic_partitions = partitions.map(|partitions| {
        let topics = grouped(partitions.iter().map(|partition| (partition.topic.as_str(), partition.partition)));
        topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic: topic.into(), partitions }).collect()
    });
    let timeout_ms = client.settings().request_timeout_ms();
    let request = ElectLeadersRequest { election_type: election as i8, topic_partitions, timeout_ms };
    let answer = client.active(&request, |response| response.error_code)?;
    let response = answer.read();
    Error::check(response.error_code, None, || "the election".to_owned())?;
    let mut results = Vec::new();
    for topic in &response.replica_election_results {
        for row in &topic.partition_result {
            let partition = TopicPartition::new(&topic.topic, row.partition_id);
            let error = Error::check(row.error_code, row.error_message.as_deref(), || partition.to_string()).err();
            results.push((partition, error));
        }
    }
    in_javas_order(&mut results);
    Ok(results)
}

fn in_javas_order(results: &mut Results) {
    java::hash_order(results, 16, |(partition, _)| java::topic_partition_hash(&partition.topic, partition.partition));
}
