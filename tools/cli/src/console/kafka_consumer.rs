//! `kafka-console-consumer`: Kafka 4.3.1's options and output.
//!
//! Differences from Kafka's tool: without `--group`, it does not wait for its generated group to rebalance, and reads
//! even if it may not join it. Deprecation notices go to standard error instead of standard output. Errors, such as a
//! missing partition or a record that cannot be deserialized, set the exit code.

use super::consumer_keys as keys;
use super::format::{Formatter, WriteError};
use super::formatter_args::FormatterArgs;
use super::interrupt::Interrupt;
use super::keys::{Keys, note_aliases};
use crate::client::{Client, OffsetSpec};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use crate::progress::Progress;
use crate::topic_filter::TopicFilter;
use clap::Args;
use client::consumer::{self, Bound, GroupSettings, Plan, Reset, Sink, Source};
use client::record::ConsumerRecord;
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long a terminal stays empty before the consumer prints a notice that it is waiting.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The options of `kafka-console-consumer`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ConsumerArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// The topic to read.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Regular expression for whole topic names; also matches topics created later.
    #[arg(long, alias = "whitelist", value_name = "REGEX", allow_hyphen_values = true)]
    include: Option<String>,
    /// Consume as a member of this consumer group, and commit offsets.
    #[arg(long, value_name = "GROUP", allow_hyphen_values = true)]
    group: Option<String>,
    /// Begin with the oldest record, unless the group has committed an offset.
    #[arg(long)]
    from_beginning: bool,
    /// Read this partition only.
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
    /// Start offset in the partition: a number, earliest or latest [default: latest].
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    offset: Option<String>,
    /// Stop after this many records.
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    max_messages: Option<i64>,
    /// Stop if no record arrives for this many milliseconds.
    #[arg(long, value_name = "MS", allow_hyphen_values = true, value_parser = crate::duration::signed_millis)]
    timeout_ms: Option<i64>,
    /// read_committed leaves out records of open and aborted transactions [default: read_uncommitted].
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// Skip records that cannot be printed.
    #[arg(long)]
    skip_message_on_error: bool,
    #[command(flatten)]
    format: FormatterArgs,
    /// A setting of the consumer; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    command_property: Vec<String>,
    /// Print `shutdown_complete` at the end.
    #[arg(long)]
    enable_systest_events: bool,
    /// Deprecated alias of --command-property.
    #[arg(long, value_name = "KEY=VALUE", hide = true, allow_hyphen_values = true)]
    consumer_property: Vec<String>,
    /// Deprecated alias of --command-config.
    #[arg(long = "consumer.config", value_name = "FILE", hide = true)]
    consumer_config: Option<PathBuf>,
    /// Obsolete; accepted for compatibility.
    #[arg(long, hide = true)]
    new_consumer: bool,
}

/// Runs the tool.
pub fn run(args: &ConsumerArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let interrupt = Interrupt::watch();
    args.check(io)?;
    let properties = [args.consumer_property.as_slice(), args.command_property.as_slice()].concat();
    let (cluster, config) = (args.cluster.clone(), args.consumer_config.clone());
    let (settings, keys) = Keys::load(cluster, config, &properties, keys::KNOWN, "console-consumer", io)?;
    let plan = args.plan(&keys)?;
    let formatter = args.format.formatter()?;
    let mut client = Client::connect(settings)?;
    interrupt.attach(&mut client);
    let silent_since = io.watched.then(Instant::now);
    let mut printer = Printer {
        formatter,
        io,
        skips: args.skip_message_on_error,
        count: 0,
        is_closed: false,
        counter: None,
        silent_since,
    };
    let outcome = if plan.group.is_none() && args.partition.is_none() {
        consumer::run_listed(client, plan, generated_group()?, interrupt.flag(), &mut printer)
    } else {
        consumer::run(client, plan, interrupt.flag(), &mut printer)
    };
    let count = printer.count;
    io.out.flush().or_else(|error| if error.kind() == ErrorKind::BrokenPipe { Ok(()) } else { Err(error) })?;
    let _ = writeln!(io.err, "Processed a total of {count} messages");
    if args.enable_systest_events {
        writeln!(io.out, "shutdown_complete")?;
    }
    outcome
}

/// Generates a group for a consumer without `--group`, named as by Kafka's tool.
fn generated_group() -> Result<GroupSettings, Failure> {
    let number = RandomState::new().hash_one(std::process::id()) % 100_000;
    keys::group(&Keys::default(), format!("console-consumer-{number}"))
}

impl ConsumerArgs {
    /// The same options, with this class as the default of `--formatter`.
    pub(crate) fn or_formatter(&self, class: &str) -> ConsumerArgs {
        let mut args = self.clone();
        args.format.formatter.get_or_insert_with(|| class.to_owned());
        args
    }

    fn check(&self, io: &mut Io<'_>) -> Outcome {
        let old = [
            (!self.format.property.is_empty(), "--property", "--formatter-property"),
            (!self.consumer_property.is_empty(), "--consumer-property", "--command-property"),
            (self.consumer_config.is_some(), "--consumer.config", "--command-config"),
        ];
        note_aliases(&old, io);
        if self.topic.is_some() == self.include.is_some() {
            return Err(Failure::usage("exactly one of --topic and --include is needed"));
        }
        if self.partition.is_some() && self.topic.is_none() {
            return Err(Failure::usage("--partition needs --topic"));
        }
        if self.offset.is_some() && self.partition.is_none() {
            return Err(Failure::usage("--offset needs --partition"));
        }
        if self.offset.is_some() && self.from_beginning {
            return Err(Failure::usage("--from-beginning and --offset are mutually exclusive"));
        }
        if self.consumer_config.is_some() && self.cluster.command_config.is_some() {
            return Err(Failure::usage("--consumer.config and --command-config are mutually exclusive"));
        }
        Ok(())
    }

    fn plan(&self, keys: &Keys) -> Result<Plan, Failure> {
        let group = self.group_id(keys)?;
        let isolation = self.isolation_level.as_deref().or(keys.text("isolation.level")).unwrap_or("read_uncommitted");
        let in_group = group.is_some();
        Ok(Plan {
            source: self.source()?,
            from: self.partition.map(|_| self.start_offset()).transpose()?,
            until: None,
            reset: self.reset(keys)?,
            all: None,
            group: group.map(|group| keys::group(keys, group)).transpose()?,
            auto_commit: keys::auto_commit(keys, in_group)?,
            limits: keys::limits(keys, keys::isolation(isolation)?)?,
            max_messages: self.max_messages.and_then(|max| u64::try_from(max).ok()),
            timeout: self.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
            // Kafka's tool exits with 0 whatever stopped it from reading.
            fails_if_stalled: false,
            metadata_max_age: keys.millis("metadata.max.age.ms")?.unwrap_or(Duration::from_secs(300)),
            auto_create: keys.is("allow.auto.create.topics")?.unwrap_or(true),
        })
    }

    fn group_id(&self, keys: &Keys) -> Result<Option<String>, Failure> {
        let group = keys::group_id(self.group.clone(), keys)?;
        if group.is_some() && self.partition.is_some() {
            return Err(Failure::usage(
                "--group and --partition are mutually exclusive: a group assigns partitions itself",
            ));
        }
        Ok(group)
    }

    fn source(&self) -> Result<Source, Failure> {
        Ok(match (&self.topic, self.partition, &self.include) {
            (Some(topic), Some(partition), _) => Source::Partition((topic.clone(), partition)),
            (Some(topic), None, _) => Source::Topics(vec![topic.clone()]),
            (None, _, include) => {
                Source::Matching(TopicFilter::new("--include", include.as_deref().unwrap_or_default())?)
            }
        })
    }

    fn start_offset(&self) -> Result<Bound, Failure> {
        match self.offset.as_deref().map(str::to_lowercase).as_deref() {
            None if self.from_beginning => Ok(Bound::At(OffsetSpec::Earliest)),
            None | Some("latest") => Ok(Bound::At(OffsetSpec::Latest)),
            Some("earliest") => Ok(Bound::At(OffsetSpec::Earliest)),
            Some(text) => match text.parse() {
                Ok(offset) if offset >= 0 => Ok(Bound::Offset(offset)),
                _ => Err(Failure::usage(format!("--offset {text}: expected earliest, latest or an offset, 0 or more"))),
            },
        }
    }

    fn reset(&self, keys: &Keys) -> Result<Reset, Failure> {
        match keys::reset(keys)? {
            Some(reset) if self.from_beginning && reset != Reset::Earliest => {
                Err(Failure::usage("--from-beginning contradicts auto.offset.reset; leave out one of them"))
            }
            Some(reset) => Ok(reset),
            None if self.from_beginning => Ok(Reset::Earliest),
            None => Ok(Reset::Latest),
        }
    }
}

/// Prints consumed records.
pub(super) struct Printer<'p, 'io> {
    pub(super) formatter: Formatter,
    pub(super) io: &'p mut Io<'io>,
    /// Whether a record that cannot be printed is skipped.
    pub(super) skips: bool,
    pub(super) count: u64,
    /// The closed output has been reported, or needs no report.
    pub(super) is_closed: bool,
    /// Shows a record count on the terminal while the records go to a file.
    pub(super) counter: Option<Progress>,
    /// The start time, until the terminal has shown a record or a notice.
    pub(super) silent_since: Option<Instant>,
}

impl Printer<'_, '_> {
    fn report_closed_output(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            let _ = writeln!(self.io.err, "Unable to write to standard out, closing consumer.");
        }
    }
}

impl Sink for Printer<'_, '_> {
    fn take(&mut self, record: &ConsumerRecord<'_>) -> Result<bool, Failure> {
        self.count += 1;
        if let Some(counter) = &self.counter {
            counter.has_read(self.count);
        }

        match self.formatter.write(record, None, self.io.out, self.io.err) {
            Ok(()) => Ok(true),
            Err(WriteError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {
                self.report_closed_output();
                Ok(false)
            }
            Err(WriteError::Output(error)) => Err(error.into()),
            Err(error) if self.skips => {
                self.io.notice(format!("{error}; skipped"));
                Ok(true)
            }
            Err(error) => Err(Failure::failed(error.to_string()).hint("--skip-message-on-error skips such records")),
        }
    }

    fn flush(&mut self) -> Result<bool, Failure> {
        if self.count == 0 && self.silent_since.take_if(|since| since.elapsed() > SILENCE_MAX).is_some() {
            self.io.notice("waiting for new records; Ctrl-C stops");
        }
        match self.io.out.flush() {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                self.report_closed_output();
                Ok(false)
            }
            Ok(()) if crate::io::is_stdout_closed() => {
                self.report_closed_output();
                Ok(false)
            }
            outcome => Ok(outcome.map(|()| true)?),
        }
    }

    fn notice(&mut self, text: String) {
        self.silent_since = None;
        self.io.notice(text);
    }
}
