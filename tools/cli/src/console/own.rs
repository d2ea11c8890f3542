//! `ringlog produce` and `ringlog consume`.

use super::csv::Layout;
use super::decode::Decoder;
use super::encode::EncodeArgs;
use super::format::Formatter;
use super::input::{self, Input};
use super::interrupt::Interrupt;
use super::kafka_consumer::Printer;
use super::keys::Keys;
use super::reader::LineReader;
use super::topic_rules::TopicRules;
use super::{check, consumer_keys, kafka_producer, typing};
use crate::client::{Client, OffsetSpec};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::ClusterArgs;
use crate::progress::{Progress, ProgressMode, counted};
use crate::registry::{self, RegistryArgs};
use crate::topic_filter::TopicFilter;
use clap::{Args, ValueEnum};
use client::consumer::{self, Bound, Plan, Reset, Source};
use client::producer::ProducerSettings;
use client::record::ProducerRecord;
use encoding_rs::Encoding;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// `ringlog produce`.
#[derive(Clone, Debug, Args)]
#[command(after_help = format!("{CSV_HELP}\n\n{}", crate::exit::EXIT_CODES))]
pub struct ProduceArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The topic to write to.
    topic: String,
    /// Files whose lines are written, after all have been checked; standard input if there is none.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Each file is one record.
    #[arg(long, requires = "files")]
    whole: bool,
    /// The key of every record.
    #[arg(short, long, value_name = "KEY", conflicts_with = "key_separator")]
    key: Option<String>,
    /// A header of every record; may be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// Separator between key and value; \t is a tab.
    #[arg(short = 'K', long, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Marker for a null key or value.
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// text for lines; json for what `ringlog consume --output json` prints: {"key":"k","value":"v"}; csv for CSV with a header row.
    #[arg(long, value_enum, default_value_t)]
    input: InputForm,
    /// Input encoding, such as windows-1252 [default: UTF-8 or UTF-16, detected].
    #[arg(long, value_name = "NAME", conflicts_with = "whole")]
    encoding: Option<String>,
    /// Target partition; if omitted, chosen by key, or any partition without a key.
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: String,
    /// all, 1 or 0.
    #[arg(long, value_name = "ACKS", default_value = "all")]
    acks: String,
    /// Linger time for batching; a bare number is milliseconds.
    #[arg(long, value_name = "DURATION", default_value = "5ms", value_parser = crate::duration::millis)]
    linger: u64,
    /// The column that holds the keys; with --input json the field, and then the whole line is the value.
    #[arg(help_heading = CSV_HEADING, long, value_name = "NAME", conflicts_with = "key")]
    key_column: Option<String>,
    /// The column to use as the value, instead of an object of all columns.
    #[arg(help_heading = CSV_HEADING, long, value_name = "NAME")]
    value_column: Option<String>,
    /// Column separator; \t is a tab [default: detected from the first row].
    #[arg(help_heading = CSV_HEADING, long, value_name = "CHARACTER")]
    separator: Option<String>,
    #[command(flatten)]
    schemas: EncodeArgs,
    #[command(flatten)]
    registry: RegistryArgs,
}

/// The `--help` heading of the options for CSV and JSON input.
const CSV_HEADING: &str = "With --input csv or json";
/// The paragraph of `--help` that explains how CSV rows become records.
const CSV_HELP: &str = "CSV: the first row names the columns. Each row below it is a record, and its value an object of
its cells as text: {\"id\":\"7\",\"name\":\"Ann\"}. Two columns called key and value are the record's own.";

/// The input to produce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum InputForm {
    /// A record per line.
    #[default]
    Text,
    /// A record per line, as JSON.
    Json,
    /// A record per row; the first row names the columns.
    Csv,
}

/// The record format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Form {
    /// One line per record.
    #[default]
    Text,
    /// One line of JSON per record.
    Json,
}

/// Runs `ringlog produce`.
pub fn produce(args: &ProduceArgs, io: &mut Io<'_>) -> Outcome {
    let interrupt = Interrupt::watch();
    let known = registry_keys(&args.registry, "--encode", args.schemas.encode)?;
    let (client, file) = args.cluster.settings(io, known)?;
    let settings = args.settings(client.request_timeout)?;
    let input = args.input()?;
    let serializers = if args.schemas.encode {
        let registry = args.registry.open(&client, file.into_iter().map(|it| (it.key, it.value)))?;
        Some(args.schemas.serializers(&registry, &args.topic, io)?)
    } else {
        None
    };
    if matches!(input, Input::Lines { prompts: false, .. }) && std::io::stdin().is_terminal() {
        io.notice("reading records from the terminal; Ctrl-D ends the input");
    }
    let mut client = Client::connect(client)?;
    interrupt.attach(&mut client);
    let rules = check::applies_to(&input).then(|| TopicRules::fetch(&mut client, &settings));
    let written = typing::run(client, settings, &input, serializers.as_ref(), rules.as_ref(), &interrupt, io)?;
    interrupt.end_line(io);
    let _ = writeln!(io.err, "{} written to {}", counted(written, "record"), args.topic);
    Ok(())
}

/// The registry's properties that have an effect, which depends on whether `flag` is set.
fn registry_keys(args: &RegistryArgs, flag: &str, is_set: bool) -> Result<&'static [&'static str], Failure> {
    match (is_set, &args.registry_url) {
        (true, _) => Ok(registry::KEYS),
        (false, None) => Ok(&[]),
        (false, Some(_)) => Err(Failure::usage(format!("--registry-url has no effect without {flag}"))),
    }
}

impl ProduceArgs {
    fn settings(&self, request_timeout: Duration) -> Result<ProducerSettings, Failure> {
        let acks = kafka_producer::parse_acks(&self.acks)?;
        Ok(ProducerSettings {
            topic: self.topic.clone(),
            partition: self.partition,
            acks,
            codec: kafka_producer::parse_codec(&self.compression)?,
            batch_size: 64 << 10,
            linger: Duration::from_millis(self.linger),
            retries: u32::MAX,
            retry_backoff: Duration::from_millis(100),
            request_timeout,
            delivery_timeout: request_timeout,
            max_block: request_timeout,
            metadata_max_age: Duration::from_secs(300),
            max_request_size: 100 << 20,
            buffer_memory: 32 << 20,
            in_flight_max: kafka_producer::IN_FLIGHT_MAX,
            idempotent: acks == -1,
            sync: false,
            transaction: None,
        })
    }

    fn input(&self) -> Result<Input, Failure> {
        // Check the files before any metadata request, which may auto-create the topic.
        self.files.iter().try_for_each(|file| readable(file))?;
        self.check_input_options()?;
        let form = match self.input {
            InputForm::Json => self.key_column.clone().map_or(input::Form::Json, input::Form::Events),
            InputForm::Csv => input::Form::Table(self.layout()?),
            InputForm::Text if self.whole => {
                return Ok(Input::Whole { files: self.files.clone(), template: self.template()? });
            }
            InputForm::Text => input::Form::Typed(self.reader()?.template(self.template()?)),
        };
        let encoding = self.encoding.as_deref().map(encoding).transpose()?;
        if self.files.is_empty() {
            let is_typed = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
            return Ok(Input::Lines { form, encoding, prompts: is_typed && self.input == InputForm::Text });
        }
        Ok(Input::LinesOf { form, encoding, files: self.files.clone() })
    }

    /// Rejects options that do not apply to the input format.
    fn check_input_options(&self) -> Result<(), Failure> {
        let is_fixed = self.key.is_some() || !self.header.is_empty();
        let is_typed = self.key_separator.is_some() || self.whole;
        let is_table = self.value_column.is_some() || self.separator.is_some();
        let has_columns = is_table || self.key_column.is_some();
        match self.input {
            InputForm::Json if is_fixed || is_typed => {
                Err(Failure::usage("with --input json each line is a record with its own key, value and headers"))
            }
            InputForm::Csv if is_typed => Err(Failure::usage("with --input csv each row is a record")
                .hint("--key-column NAME selects the key column, --separator ';' the column separator")),
            InputForm::Json if is_table => {
                Err(Failure::usage("--value-column and --separator apply only to --input csv"))
            }
            InputForm::Text if has_columns => {
                Err(Failure::usage("--key-column, --value-column and --separator apply to CSV input: add --input csv")
                    .hint("with --input json, --key-column names the field of each object that is its key"))
            }
            _ => Ok(()),
        }
    }

    fn layout(&self) -> Result<Layout, Failure> {
        let separator = |text: &String| match text.replace("\\t", "\t").as_bytes() {
            [byte] if byte.is_ascii() && !b"\"\r\n".contains(byte) => Ok(*byte),
            _ => Err(Failure::usage(format!("--separator {text}: expected one character, such as ';' or '\\t'"))),
        };
        Ok(Layout {
            separator: self.separator.as_ref().map(separator).transpose()?,
            key: self.key_column.clone(),
            value: self.value_column.clone(),
            null: self.null.clone(),
            template: self.template()?,
        })
    }

    fn template(&self) -> Result<ProducerRecord<'static>, Failure> {
        let header = |text: &String| {
            let (name, value) =
                text.split_once('=').ok_or_else(|| Failure::usage(format!("--header {text}: expected NAME=VALUE")))?;
            Ok((Cow::Owned(name.to_owned()), Some(Cow::Owned(value.as_bytes().to_vec()))))
        };
        let headers = self.header.iter().map(header).collect::<Result<_, Failure>>()?;
        Ok(ProducerRecord {
            key: self.key.as_ref().map(|key| Cow::Owned(key.clone().into_bytes())),
            value: None,
            headers,
        })
    }

    fn reader(&self) -> Result<LineReader, Failure> {
        let mut properties = BTreeMap::new();
        if let Some(separator) = &self.key_separator {
            properties.insert("parse.key".to_owned(), "true".to_owned());
            // A shell passes `\t` as two characters, not as a tab.
            properties.insert("key.separator".to_owned(), separator.replace("\\t", "\t"));
        }
        if let Some(null) = &self.null {
            properties.insert("null.marker".to_owned(), null.clone());
        }
        LineReader::new(&properties)
    }
}

fn encoding(name: &str) -> Result<&'static Encoding, Failure> {
    client::input::encoding(name).ok_or_else(|| {
        Failure::usage(format!("--encoding {name}: expected a name such as utf-8, utf-16le, windows-1252 or shift_jis"))
    })
}

fn readable(path: &Path) -> Result<(), Failure> {
    let invalid = |what: &dyn std::fmt::Display| Failure::failed(format!("{}: {what}", path.display()));
    let kind = std::fs::metadata(path).map_err(|error| invalid(&error))?;
    if kind.is_dir() {
        return Err(invalid(&"a directory; expected a file"));
    }
    // Opening a FIFO and closing it again would break its writer's pipe.
    if kind.is_file() { File::open(path).map(drop).map_err(|error| invalid(&error)) } else { Ok(()) }
}

/// `ringlog consume`.
#[derive(Clone, Debug, Args)]
#[command(after_help = concat!(
    "Offsets: start, end, an offset, +N after the start, -N before the end, @TIMESTAMP or @-DURATION (@-1h);\n",
    "FROM:TO reads up to TO, :end up to where the topic ends now.",
))]
pub struct ConsumeArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The topics to read.
    #[arg(value_name = "TOPIC", required_unless_present = "pattern")]
    topics: Vec<String>,
    /// Regular expression for whole topic names; also matches topics created later.
    #[arg(long = "match", value_name = "REGEX", conflicts_with = "topics")]
    pattern: Option<String>,
    /// Consume as a member of this consumer group, and commit offsets.
    #[arg(short, long, value_name = "GROUP", conflicts_with = "partition")]
    group: Option<String>,
    /// Read this partition only.
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// Start offset, and after a colon the end offset [default: start; end for a group].
    #[arg(short = 's', long, value_name = "FROM[:TO]", allow_hyphen_values = true)]
    offset: Option<String>,
    /// Stop after this many records.
    #[arg(short = 'n', long, value_name = "N")]
    max: Option<u64>,
    /// Stop at the current end offsets; the same as --offset FROM:end.
    #[arg(short, long)]
    exit: bool,
    /// Stop if no record arrives for this long, as in 10s; a bare number is milliseconds. Exits with 1 if a partition cannot be read then.
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::millis)]
    timeout: Option<u64>,
    /// Columns before the value: key, partition, offset, timestamp, headers.
    #[arg(short, long, value_name = "COLUMN,…", value_delimiter = ',')]
    with: Vec<String>,
    /// Omit records of open and aborted transactions.
    #[arg(long)]
    committed: bool,
    /// A setting of the consumer; may be repeated.
    #[arg(short = 'X', long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// How records are printed.
    #[arg(short, long, value_enum, default_value_t)]
    output: Form,
    /// Print Avro, Protobuf and JSON Schema keys and values as JSON. Others are printed as they are.
    #[arg(help_heading = "Schema registry", long)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryArgs,
}

/// Runs `ringlog consume`.
pub fn consume(args: &ConsumeArgs, io: &mut Io<'_>) -> Outcome {
    let interrupt = Interrupt::watch();
    let known = [consumer_keys::KNOWN, registry_keys(&args.registry, "--decode", args.decode)?].concat();
    let (mut settings, file) = args.cluster.settings(io, &known)?;
    let keys = Keys::new(file, &args.property, &mut settings, &known, io)?;
    let plan = args.plan(&keys)?;
    let mut formatter = args.formatter()?;
    if args.decode {
        let with_keys = args.output == Form::Json || args.with.iter().any(|column| column == "key");
        formatter = formatter.with_decoder(Decoder::lenient(args.registry.open(&settings, keys.entries())?, with_keys));
    }
    let mut client = Client::connect(settings)?;
    interrupt.attach(&mut client);
    let counter = (io.watched && crate::io::is_stdout_a_file())
        .then(|| Progress::begin(ProgressMode::Terminal, "0 records read"));
    let silent_since = (io.watched && counter.is_none()).then(Instant::now);
    // A user who pipes into `head` expects the output to close early, so that is not reported.
    let mut printer = Printer { formatter, io, skips: false, count: 0, is_closed: true, counter, silent_since };
    let outcome = consumer::run(client, plan, interrupt.flag(), &mut printer);
    drop(printer);
    interrupt.end_line(io);
    outcome
}

impl ConsumeArgs {
    fn plan(&self, keys: &Keys) -> Result<Plan, Failure> {
        let (from, until) = self.bounds()?;
        let isolation =
            if self.committed { "read_committed" } else { keys.text("isolation.level").unwrap_or("read_uncommitted") };
        let group = self.group.clone().or(keys.text("group.id").map(str::to_owned));
        let in_group = group.is_some();
        let reset = consumer_keys::reset(keys)?.unwrap_or(if in_group { Reset::Latest } else { Reset::Earliest });
        Ok(Plan {
            source: self.source()?,
            from,
            until,
            reset,
            all: Some("--offset start"),
            group: group.map(|group| consumer_keys::group(keys, group)).transpose()?,
            auto_commit: consumer_keys::auto_commit(keys, in_group)?,
            limits: consumer_keys::limits(keys, consumer_keys::isolation(isolation)?)?,
            max_messages: self.max,
            timeout: self.timeout.map(Duration::from_millis),
            fails_if_stalled: true,
            metadata_max_age: keys.millis("metadata.max.age.ms")?.unwrap_or(Duration::from_secs(300)),
            auto_create: keys.is("allow.auto.create.topics")?.unwrap_or(false),
        })
    }

    fn source(&self) -> Result<Source, Failure> {
        match (&self.pattern, self.partition, self.topics.as_slice()) {
            (Some(pattern), None, _) => Ok(Source::Matching(TopicFilter::new("--match", pattern)?)),
            (None, Some(partition), [topic]) => Ok(Source::Partition((topic.clone(), partition))),
            (_, Some(_), _) => Err(Failure::usage("--partition needs exactly one topic")),
            (None, None, topics) => Ok(Source::Topics(topics.to_vec())),
        }
    }

    fn bounds(&self) -> Result<(Option<Bound>, Option<Bound>), Failure> {
        let (from, until) = match self.offset.as_deref() {
            None => (None, None),
            Some(text) => range(text)?,
        };
        if self.exit && until.is_some() {
            return Err(Failure::usage("--exit and an offset to stop at are mutually exclusive"));
        }
        Ok((from, until.or(self.exit.then_some(Bound::At(OffsetSpec::Latest)))))
    }

    fn formatter(&self) -> Result<Formatter, Failure> {
        let columns = ["key", "partition", "offset", "timestamp", "headers"];
        let mut properties = BTreeMap::new();
        for column in &self.with {
            if !columns.contains(&column.as_str()) {
                let text = format!("--with {column}: expected {}", columns.join(", "));
                return Err(Failure::usage(text).did_you_mean(column, columns));
            }
            properties.insert(format!("print.{column}"), "true".to_owned());
        }
        let formatter = Formatter::new(None, &properties)?;
        Ok(if self.output == Form::Json { formatter.into_json() } else { formatter })
    }
}

/// Parses `FROM:TO`. Timestamps contain colons too, so it splits at the first colon where both sides parse.
fn range(text: &str) -> Result<(Option<Bound>, Option<Bound>), Failure> {
    let one = |text: &str| if text.is_empty() { Ok(None) } else { bound(text).map(Some) };
    if let Ok(from) = one(text) {
        return Ok((from, None));
    }
    let mut last = None;
    for (at, _) in text.match_indices(':') {
        match (one(&text[..at]), one(&text[at + 1..])) {
            (Ok(from), Ok(until)) => return Ok((from, until)),
            (Err(failure), _) | (_, Err(failure)) => last = Some(failure),
        }
    }
    Err(last.unwrap_or_else(|| invalid_bound(text)))
}

fn invalid_bound(text: &str) -> Failure {
    Failure::usage(format!("--offset {text}: expected start, end, an offset, +N, -N, @TIMESTAMP or @-DURATION"))
        .hint("a timestamp is written as @2026-01-31T09:00:00Z or @2026-01-31, and a duration as @-1h")
}

fn bound(text: &str) -> Result<Bound, Failure> {
    let number = |digits: &str| digits.parse::<i64>().ok().filter(|n| *n >= 0).ok_or_else(|| invalid_bound(text));
    Ok(match text {
        "start" | "earliest" => Bound::At(OffsetSpec::Earliest),
        "end" | "latest" => Bound::At(OffsetSpec::Latest),
        _ => match (text.chars().next(), text.get(1..).unwrap_or_default()) {
            (Some('+'), rest) => Bound::AfterBegin(number(rest)?),
            (Some('-'), rest) => Bound::BeforeEnd(number(rest)?),
            (Some('@'), rest) => Bound::At(OffsetSpec::Time(
                client::time::parse_timestamp_or_ago(rest).map_err(|_| invalid_bound(text))?,
            )),
            _ => Bound::Offset(number(text)?),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_and_ranges() {
        let (start, end) = (Bound::At(OffsetSpec::Earliest), Bound::At(OffsetSpec::Latest));
        for (text, expect) in [
            ("start", (Some(start), None)),
            ("start:end", (Some(start), Some(end))),
            (":end", (None, Some(end))),
            ("10:20", (Some(Bound::Offset(10)), Some(Bound::Offset(20)))),
            ("-5", (Some(Bound::BeforeEnd(5)), None)),
            ("+5", (Some(Bound::AfterBegin(5)), None)),
            ("@1970-01-01T00:00:01", (Some(Bound::At(OffsetSpec::Time(1000))), None)),
            (
                "@1970-01-01T00:00:01:@1970-01-01T00:00:02Z",
                (Some(Bound::At(OffsetSpec::Time(1000))), Some(Bound::At(OffsetSpec::Time(2000)))),
            ),
        ] {
            assert_eq!(range(text).expect("good"), expect, "{text}");
        }
        assert!(matches!(range("@-PT1H").expect("good").0, Some(Bound::At(OffsetSpec::Time(_)))));
        for invalid in ["soon", "5:soon", "--5", "@", "+-5"] {
            assert_eq!(range(invalid).expect_err("wrong").exit, crate::exit::Exit::Usage, "{invalid}");
        }
    }
}
