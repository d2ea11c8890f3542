//! `kafka-console-share-consumer`: Kafka 4.3.1's options and output.
//!
//! Deviations: a record is acknowledged only after it was written; `--max-messages` requests only the records it needs,
//! so it does not raise the delivery count of others; deprecation notices go to standard error; errors and failed
//! acknowledgements set the exit code.

use super::consumer_keys;
use super::format::{Formatter, WriteError};
use super::formatter_args::FormatterArgs;
use super::interrupt::Interrupt;
use super::keys::{Keys, invalid, note_aliases};
use crate::client::{Client, Isolation};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use crate::progress::counted;
use clap::Args;
use client::record::ConsumerRecord;
use client::share::{Acknowledge, AcquireMode, ShareConsumer, ShareSettings};
use std::collections::HashSet;
use std::io::ErrorKind;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The default group id and client id.
const NAME: &str = "console-share-consumer";

/// The properties that have an effect, besides those of every client.
const PROPERTIES: &[&str] = &[
    "allow.auto.create.topics",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.id",
    "max.poll.records",
    "share.acquire.mode",
];

/// How often the loop checks for a signal and for `--timeout-ms`.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// The options of `kafka-console-share-consumer`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ShareConsumerArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// The topic to read. A new group starts at its end, unless the group config share.auto.offset.reset says otherwise.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true, required_unless_present = "version")]
    topic: Option<String>,
    /// The share group [default: console-share-consumer].
    #[arg(long, value_name = "GROUP", allow_hyphen_values = true)]
    group: Option<String>,
    /// Stop after this many records.
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    max_messages: Option<i64>,
    /// Stop if no record arrives for this many milliseconds.
    #[arg(long, value_name = "MS", allow_hyphen_values = true, value_parser = crate::duration::signed_millis)]
    timeout_ms: Option<i64>,
    /// Reject records instead of accepting them.
    #[arg(long, conflicts_with = "release")]
    reject: bool,
    /// Release records for another delivery instead of accepting them.
    #[arg(long)]
    release: bool,
    /// Reject a record that cannot be printed, instead of stopping.
    #[arg(long)]
    reject_message_on_error: bool,
    #[command(flatten)]
    format: FormatterArgs,
    /// A setting of the consumer; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    command_property: Vec<String>,
    /// Print `shutdown_complete` at the end.
    #[arg(long)]
    enable_systest_events: bool,
    /// Deprecated alias of --command-property.
    #[arg(
        long,
        value_name = "KEY=VALUE",
        hide = true,
        allow_hyphen_values = true,
        conflicts_with = "command_property"
    )]
    consumer_property: Vec<String>,
    /// Deprecated alias of --command-config.
    #[arg(long, value_name = "FILE", hide = true, conflicts_with = "command_config")]
    consumer_config: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(args: &ShareConsumerArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let interrupt = Interrupt::watch();
    args.report_deprecated(io);

    let properties = [args.consumer_property.as_slice(), args.command_property.as_slice()].concat();
    let (cluster, config) = (args.cluster.clone(), args.consumer_config.clone());
    let (settings, keys) = Keys::load(cluster, config, &properties, PROPERTIES, NAME, io)?;
    let share = args.share_settings(&keys)?;
    let max_poll_records = keys.parsed("max.poll.records", "a number, 1 or more")?.map_or(500, NonZeroU32::get);

    let mut printer = Printer { args, formatter: args.format.formatter()?, count: 0, error: None };
    let mut consumer = ShareConsumer::new(Client::connect(settings)?, share);
    let consumed = printer.consume(&mut consumer, max_poll_records, &interrupt, io);
    let totals = consumer.close();

    if consumed.as_ref().is_err_and(|failure| failure.exit == Exit::Done) {
        _ = writeln!(io.err, "Unable to write to standard out, closing consumer.");
    }
    _ = writeln!(io.err, "Processed a total of {} messages", printer.count);
    if args.enable_systest_events {
        writeln!(io.out, "shutdown_complete")?;
    }
    match consumed.and(totals)?.failed {
        0 => Ok(()),
        failed => Err(Failure::failed(format!(
            "{} could not be acknowledged, and may be delivered again",
            counted(failed, "record")
        ))),
    }
}

impl ShareConsumerArgs {
    fn report_deprecated(&self, io: &mut Io<'_>) {
        let deprecated = [
            (!self.format.property.is_empty(), "--property", "--formatter-property"),
            (!self.consumer_property.is_empty(), "--consumer-property", "--command-property"),
            (self.consumer_config.is_some(), "--consumer-config", "--command-config"),
        ];
        note_aliases(&deprecated, io);
    }

    fn share_settings(&self, keys: &Keys) -> Result<ShareSettings, Failure> {
        let acquire_mode = match keys.text("share.acquire.mode").map(str::to_lowercase).as_deref() {
            None if self.limit() < u64::MAX => AcquireMode::RecordLimit,
            None | Some("batch_optimized") => AcquireMode::BatchOptimized,
            Some("record_limit") => AcquireMode::RecordLimit,
            Some(other) => return Err(invalid("share.acquire.mode", other, "batch_optimized or record_limit")),
        };
        let limits = consumer_keys::limits(keys, Isolation::default())?;
        Ok(ShareSettings {
            group: consumer_keys::group_id(self.group.clone(), keys)?.unwrap_or(NAME.to_owned()),
            topics: Vec::from_iter(self.topic.clone()),
            auto_create: keys.is("allow.auto.create.topics")?.unwrap_or(true),
            acquire_mode,
            max_wait: limits.max_wait,
            min_bytes: limits.min_bytes,
            max_bytes: limits.max_bytes,
        })
    }

    fn limit(&self) -> u64 {
        self.max_messages.and_then(|max| u64::try_from(max).ok()).unwrap_or(u64::MAX)
    }
}

struct Printer<'a> {
    args: &'a ShareConsumerArgs,
    formatter: Formatter,
    count: u64,
    /// Ends the run after the current poll, whose remaining records are released.
    error: Option<WriteError>,
}

impl Printer<'_> {
    fn consume(
        &mut self,
        consumer: &mut ShareConsumer,
        max_poll_records: u32,
        interrupt: &Interrupt,
        io: &mut Io<'_>,
    ) -> Outcome {
        let timeout =
            self.args.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map_or(Duration::MAX, Duration::from_millis);
        let (mut last_record, mut reported) = (Instant::now(), HashSet::new());

        while self.count < self.args.limit() && !interrupt.is_requested() && last_record.elapsed() <= timeout {
            let before = self.count;
            let wanted = i32::try_from((self.args.limit() - before).min(max_poll_records.into())).unwrap_or(i32::MAX);
            let warnings = consumer.poll(wanted, POLL_TIMEOUT, &mut |record, count| self.print(record, count, io));

            // The next request carries the acknowledgements, so the records must have left the buffer by then.
            self.flush(io).inspect_err(|_| consumer.discard_acknowledgements())?;
            if let Some(error) = &self.error {
                return Err(Failure::failed(error.to_string()).hint("--reject-message-on-error rejects such records"));
            }
            if crate::io::is_stdout_closed() {
                return Err(std::io::Error::from(ErrorKind::BrokenPipe).into());
            }

            if self.count > before {
                last_record = Instant::now();
                reported.clear();
            }
            for warning in warnings?.iter().filter(|warning| reported.insert(warning.to_string())) {
                io.notice(format!("{warning}; continuing"));
            }
        }
        Ok(())
    }

    fn print(&mut self, record: &ConsumerRecord<'_>, delivery_count: i16, io: &mut Io<'_>) -> Acknowledge {
        if self.error.is_some() || self.count == self.args.limit() {
            return Acknowledge::Release;
        }
        self.count += 1;
        match self.formatter.write(record, Some(delivery_count), io.out, io.err) {
            Ok(()) if self.args.reject => Acknowledge::Reject,
            Ok(()) if self.args.release => Acknowledge::Release,
            Ok(()) => Acknowledge::Accept,
            Err(error @ WriteError::Record { .. }) if self.args.reject_message_on_error => {
                io.notice(format!("{error}; rejected"));
                Acknowledge::Reject
            }
            Err(error) => {
                self.error = Some(error);
                Acknowledge::Release
            }
        }
    }

    fn flush(&mut self, io: &mut Io<'_>) -> std::io::Result<()> {
        match self.error.take_if(|error| matches!(error, WriteError::Output(_))) {
            Some(WriteError::Output(error)) => Err(error),
            _ => io.out.flush(),
        }
    }
}
