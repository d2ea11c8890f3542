//! `kafka-get-offsets`: Kafka 4.3.1's options and standard output.
//!
//! Only standard error and the exit codes differ: a failed partition exits with 1, where Kafka's tool exits with 0.
//! `--help` exits with 0, a usage error with 2 and a missing topic with 5.

use super::which::{self, Rule};
use crate::client::{FoundOffset, Isolation, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use clap::Args;

/// The options of `kafka-get-offsets`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct GetOffsetsArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// The name of --bootstrap-server before Kafka 3.0.
    #[arg(long, value_name = "HOST:PORT,…", hide = true, allow_hyphen_values = true)]
    broker_list: Option<String>,
    /// The topic, as a regular expression; all topics if omitted.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Partitions of it; all if omitted.
    #[arg(long, value_name = "N,…", allow_hyphen_values = true)]
    partitions: Option<String>,
    /// Topics with partitions: t1:1, t2:0-3 (without 3), t3, t4:5-, t5:-3.
    #[arg(long, value_name = "TOPIC:PARTITIONS,…", allow_hyphen_values = true)]
    topic_partitions: Option<String>,
    /// Offset to look up: latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4), latest-tiered (-5), earliest-pending-upload
    /// (-6), or milliseconds since 1970.
    #[arg(long, value_name = "POINT", default_value = "latest", allow_hyphen_values = true)]
    time: String,
    /// Exclude internal topics.
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Runs the tool.
pub fn run(args: &GetOffsetsArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let rules = match &args.topic_partitions {
        Some(_) if args.topic.is_some() || args.partitions.is_some() => {
            return Err(Failure::usage("--topic-partitions cannot be used with --topic or --partitions"));
        }
        Some(list) => Rule::list(list)?,
        None => vec![Rule::of(args.topic.as_deref(), args.partitions.as_deref())?],
    };
    let at = which::point(&args.time)?;
    let mut client = args.cluster.or_deprecated_alias("--broker-list", args.broker_list.as_deref(), io).connect(io)?;
    let cluster = client.metadata(Topics::All)?;
    let partitions = which::partitions(&cluster, &rules, !args.exclude_internal_topics);
    if partitions.is_empty() {
        let failure = Failure::not_found("no partition of any topic matches");
        let known = cluster.topics.iter().map(|topic| topic.name.as_str());
        return Err(failure.did_you_mean(args.topic.as_deref().unwrap_or_default(), known));
    }
    let wanted: Vec<_> = partitions.into_iter().map(|(topic, partition)| (topic, partition, at)).collect();
    print(client.list_offsets(&cluster, &wanted, Isolation::ReadUncommitted)?, io)
}

/// Prints the offsets sorted as text, as Kafka's tool does: `a-10` comes before `a-2`.
fn print(mut found: Vec<FoundOffset>, io: &mut Io<'_>) -> Outcome {
    client::sort::by_key(&mut found, |found| format!("{}-{}", found.topic, found.partition));
    let mut failures = Vec::new();
    for found in found {
        match found.result {
            // No record matches the query.
            Ok((-1, _)) => {}
            Ok((offset, _)) => writeln!(io.out, "{}:{}:{offset}", found.topic, found.partition)?,
            Err(error) => failures.push(Failure::from(error)),
        }
    }
    crate::failure::all(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_sorted_as_text_and_unknown_offsets_left_out() {
        let row = |partition, offset| FoundOffset { topic: "a".into(), partition, result: Ok((offset, -1)) };
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io::unwatched(&mut out, &mut err);
        print(vec![row(2, 5), row(10, 7), row(0, -1)], &mut io).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "a:10:7\na:2:5\n");
    }
}
