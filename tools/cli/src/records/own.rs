//! `ringlog delete-records`: `TOPIC:PARTITION:OFFSET` on the command line, or Kafka's file.

use super::plan;
use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::ClusterArgs;
use clap::Args;
use client::admin::records::{Until, purge};
use std::path::PathBuf;

/// `ringlog delete-records`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct DeleteRecordsArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Partitions with their new log start offset; `end` empties the partition, and `orders:all:end` the whole topic.
    #[arg(value_name = "TOPIC:PARTITION:OFFSET", required_unless_present = "file", value_parser = until)]
    partitions: Vec<Until>,
    /// Read them from a JSON file in the format of kafka-delete-records.
    #[arg(long, value_name = "FILE", conflicts_with = "partitions")]
    file: Option<PathBuf>,
}

/// Stands for every partition of a topic.
const ALL: i32 = -1;

fn until(text: &str) -> Result<Until, String> {
    let parts: Vec<&str> = text.rsplitn(3, ':').collect();
    let [offset, partition, topic] = parts[..] else {
        return Err("expected TOPIC:PARTITION:OFFSET; TOPIC:all:end empties a topic".to_owned());
    };
    let partition = match partition {
        "all" => ALL,
        digits => digits
            .parse()
            .ok()
            .filter(|number| *number >= 0)
            .ok_or("the partition must be a non-negative integer, or `all`")?,
    };
    let offset = match offset {
        "end" => -1,
        digits => digits
            .parse()
            .ok()
            .filter(|number| *number >= 0)
            .ok_or("the offset must be a non-negative integer, or `end`")?,
    };
    Ok(Until { topic: topic.to_owned(), partition, offset })
}

/// Runs the command.
pub fn run(args: &DeleteRecordsArgs, io: &mut Io<'_>) -> Outcome {
    let plan = match &args.file {
        Some(path) => plan::read(path).map_err(|error| Failure::usage(format!("--file: {error}")))?,
        None => args.partitions.clone(),
    };
    let mut client = args.cluster.connect(io)?;
    let plan = expand(&mut client, plan)?;
    let mut failures = Vec::new();
    for row in purge(&mut client, &plan)? {
        match row.result {
            Ok(first) => writeln!(io.out, "{}-{} begins at {first}.", row.topic, row.partition)?,
            Err(error) => failures.push(super::partition_failure(&mut client, &row.topic, error)),
        }
    }
    crate::failure::all(failures)
}

/// Replaces `all` with the partitions of its topic, except those that are named themselves.
fn expand(client: &mut Client, plan: Vec<Until>) -> Result<Vec<Until>, Failure> {
    let (whole, mut named): (Vec<Until>, Vec<Until>) = plan.into_iter().partition(|it| it.partition == ALL);
    for until in whole {
        let cluster = client.metadata(Topics::Named(&[&until.topic]))?;
        for partition in cluster.require(&until.topic)?.partitions.iter().map(|it| it.index) {
            if !named.iter().any(|it| it.partition == partition && it.topic == until.topic) {
                named.push(Until { partition, ..until.clone() });
            }
        }
    }
    Ok(named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_on_the_command_line() {
        let expect = |topic: &str, partition, offset| Until { topic: topic.to_owned(), partition, offset };
        assert_eq!(until("a:0:42"), Ok(expect("a", 0, 42)));
        assert_eq!(until("a:3:end"), Ok(expect("a", 3, -1)));
        for text in ["a", "a:0", "a:x:1", "a:-1:1", "a:0:-1", "a:0:x"] {
            assert!(until(text).is_err(), "{text}");
        }
    }
}
