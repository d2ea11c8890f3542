//! `kafka-delete-records`: Kafka 4.3.1's options and standard output.
//!
//! Differences from Kafka's tool: a failed partition sets the exit code, where Kafka's exits with 0. A missing
//! partition is reported at once instead of after a minute. The text after an exception's class name is Ringlog's.

use super::plan;
use crate::client::Error;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::java;
use crate::options::KafkaArgs;
use clap::Args;
use client::admin::records::purge;
use protocol::ErrorCode;
use std::path::PathBuf;

/// The options of `kafka-delete-records`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct DeleteRecordsArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// A file: {"version": 1, "partitions": [{"topic": "a", "partition": 0, "offset": 42}]}; offset -1 is the end.
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    offset_json_file: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(args: &DeleteRecordsArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let path = args.offset_json_file.as_ref().ok_or_else(|| Failure::usage("--offset-json-file is missing"))?;
    let mut client = args.cluster.connect(io)?;
    let plan = plan::read(path).map_err(|error| Failure::failed(format!("--offset-json-file: {error}")))?;
    writeln!(io.out, "Executing records delete operation")?;
    // Kafka's tool prints the results in an arbitrary order. This one keeps the order of the file.
    let done = purge(&mut client, &plan)?;
    writeln!(io.out, "Records delete operation completed:")?;
    let mut failures = Vec::new();
    for row in done {
        match row.result {
            Ok(first) => writeln!(io.out, "partition: {}-{}\tlow_watermark: {first}", row.topic, row.partition)?,
            Err(error) => {
                writeln!(io.out, "partition: {}-{}\terror: {}", row.topic, row.partition, exception(&error))?;
                failures.push(super::partition_failure(&mut client, &row.topic, error));
            }
        }
    }
    crate::failure::all(failures)
}

/// The error as Java shows an exception.
fn exception(error: &Error) -> String {
    let reason = match error {
        // Standard output keeps the wording of earlier releases.
        Error::Refused { code: ErrorCode::OffsetOutOfRange, message: None, .. } => {
            "the offset lies outside what the partition holds".to_owned()
        }
        _ => error.broker_message(),
    };
    error.code().map_or_else(|| error.broker_message(), |code| format!("{}: {reason}", java::exception_class(code)))
}
