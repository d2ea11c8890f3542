//! `kafka-producer-perf-test`: Kafka 4.3.1's options. The send loop is in `sender`.
//!
//! Deviation: the first record that fails ends the run with an error. Kafka's tool prints a stack trace for each and
//! exits with 0.

use super::config::{self, missing, non_negative, positive};
use super::payload::{self, Payloads};
use super::sender::{self, Workload};
use super::stats;
use crate::client::Client;
use crate::console::interrupt::Interrupt;
use crate::console::kafka_producer;
use crate::console::keys::{Keys, note_aliases};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use clap::Args;
use client::producer::{Producer, ProducerSettings, TransactionSettings};
use std::path::PathBuf;
use std::time::Duration;

/// The options of `kafka-producer-perf-test`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, allow_negative_numbers = true, args_override_self = true)]
pub struct ProducerPerfArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// The topic to write to; required.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// How many records to send; required.
    #[arg(long, value_name = "N", value_parser = positive)]
    num_records: Option<u64>,
    /// Records per second, or -1 for no limit; required.
    #[arg(long, value_name = "RATE")]
    throughput: Option<String>,
    /// Send values of this many random letters.
    #[arg(long, value_name = "BYTES", value_parser = positive)]
    record_size: Option<u64>,
    /// Send values picked at random from this UTF-8 file.
    #[arg(long, value_name = "FILE")]
    payload_file: Option<PathBuf>,
    /// What separates the values in --payload-file.
    #[arg(long, value_name = "REGEX", default_value = "\\n", allow_hyphen_values = true)]
    payload_delimiter: String,
    /// Send the values 0, 1, 2 and so on.
    #[arg(long)]
    payload_monotonic: bool,
    /// Producer properties, such as acks=1 linger.ms=10 compression.type=lz4.
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    command_property: Vec<String>,
    /// Send in transactions, with this id.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Send in transactions, and commit each after this long [default with an id: 3000].
    #[arg(long, value_name = "MS", value_parser = crate::duration::positive_millis)]
    transaction_duration_ms: Option<u64>,
    /// Print a second summary that leaves out the first N records.
    #[arg(long, value_name = "N", default_value = "0", value_parser = non_negative)]
    warmup_records: u64,
    /// Milliseconds between progress lines.
    #[arg(long, value_name = "MS", default_value = "5000", value_parser = crate::duration::positive_millis)]
    reporting_interval: u64,
    /// Also print the record rate and total as client metrics.
    #[arg(long)]
    print_metrics: bool,
    /// Deprecated alias of --command-property.
    #[arg(long, value_name = "KEY=VALUE", num_args = 1.., hide = true, conflicts_with = "command_property")]
    producer_props: Vec<String>,
    /// Deprecated alias of --command-config.
    #[arg(long = "producer.config", value_name = "FILE", hide = true, conflicts_with = "command_config")]
    producer_config: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(args: &ProducerPerfArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let interrupt = Interrupt::watch();
    let aliases = [
        (!args.producer_props.is_empty(), "--producer-props", "--command-property"),
        (args.producer_config.is_some(), "--producer.config", "--command-config"),
    ];
    note_aliases(&aliases, io);

    let mut cluster = args.cluster.clone();
    cluster.command_config = cluster.command_config.or(args.producer_config.clone());
    let properties = if args.producer_props.is_empty() { &args.command_property } else { &args.producer_props };
    let known = [kafka_producer::KNOWN, &["transactional.id", "transaction.timeout.ms"]].concat();
    let (client, keys) = config::load(&cluster, properties, &known, "perf-producer-client", io)?;
    let settings = args.settings(&keys)?;
    let workload = args.workload(&settings)?;
    let payloads = args.payloads(&settings, io)?;

    let client_id = client.client_id.clone();
    let mut producer = Producer::start(Client::connect(client)?, settings)?;
    producer.prepare()?;
    if let records @ 1.. = args.warmup_records {
        writeln!(
            io.out,
            "Warmup first {records} records. Steady state results will print after the complete test summary."
        )?;
    }
    io.out.flush()?;

    let total = sender::run(producer, &workload, payloads, &interrupt, io)?;
    if args.print_metrics {
        stats::print_meter("producer-metrics:record-send", &client_id, total.records, total.since.elapsed(), io)?;
    }
    Ok(())
}

impl ProducerPerfArgs {
    fn settings(&self, keys: &Keys) -> Result<ProducerSettings, Failure> {
        let settings = config::producer(self.topic.clone().ok_or_else(|| missing("--topic"))?, keys)?;
        let id = match self.transactional_id.as_deref().or(keys.text("transactional.id")) {
            Some("") => return Err(Failure::usage("the transactional id is empty")),
            Some(id) => id.to_owned(),
            None if self.transaction_duration_ms.is_none() => return Ok(settings),
            None => format!("performance-producer-{}", config::unique_suffix()),
        };

        if !settings.idempotent {
            return Err(Failure::usage("transactions need enable.idempotence=true, acks=all and at least one retry"));
        }
        let timeout_ms = keys.parsed("transaction.timeout.ms", "milliseconds")?.unwrap_or(60_000);
        Ok(ProducerSettings { transaction: Some(TransactionSettings { id, timeout_ms }), ..settings })
    }

    fn workload(&self, settings: &ProducerSettings) -> Result<Workload, Failure> {
        let records = self.num_records.ok_or_else(|| missing("--num-records"))?;
        if self.warmup_records >= records {
            return Err(Failure::usage("--warmup-records must be less than --num-records, which includes them"));
        }

        let throughput = self.throughput.as_ref().ok_or_else(|| missing("--throughput").hint("-1 sets no limit"))?;
        let records_per_s = match throughput.parse::<f64>() {
            Ok(rate) if rate < 0.0 => f64::INFINITY,
            Ok(rate) if rate > 0.0 => rate,
            _ => {
                let expected = "records per second above 0, or -1 for no limit";
                return Err(Failure::usage(format!("--throughput {throughput} is invalid: expected {expected}")));
            }
        };

        let duration = Duration::from_millis(self.transaction_duration_ms.unwrap_or(3_000));
        Ok(Workload {
            records,
            warm_up_records: self.warmup_records,
            records_per_s,
            transaction_duration: settings.transaction.is_some().then_some(duration),
            reporting_interval: Duration::from_millis(self.reporting_interval),
        })
    }

    fn payloads(&self, settings: &ProducerSettings, io: &mut Io<'_>) -> Result<Payloads, Failure> {
        match (self.record_size, &self.payload_file, self.payload_monotonic) {
            (Some(bytes), None, false) => {
                config::check_record_size(bytes, settings)?;
                Ok(Payloads::Letters(vec![0; bytes as usize]))
            }
            (None, Some(path), false) => {
                let all = payload::read(path, &self.payload_delimiter)?;
                writeln!(io.out, "Reading payloads from: {}", std::path::absolute(path)?.display())?;
                writeln!(io.out, "Number of records read: {}", all.len())?;
                Ok(Payloads::OneOf(all))
            }
            (None, None, true) => Ok(Payloads::Monotonic(String::new())),
            _ => Err(Failure::usage("exactly one of --record-size, --payload-file and --payload-monotonic is needed")),
        }
    }
}
