//! `kafka-console-producer`: Kafka 4.3.1's options.
//!
//! Differences from Kafka's tool: a record that fails sets the exit code and prints the reason, where Kafka's logs it
//! and exits with 0. An unreachable broker is reported after 3 s instead of 60 s. Deprecation notices go to standard
//! error.

use super::encode::SchemaReader;
use super::input::{Form, Input};
use super::keys::{Keys, from_file_and_options, invalid, note_aliases};
use super::reader::LineReader;
use super::typing;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use clap::Args;
use client::producer::ProducerSettings;
use protocol::compress::Codec;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

/// The options of `kafka-console-producer`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ProducerArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// The topic to write to.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Send synchronously: wait for each acknowledgement before the next line.
    #[arg(long)]
    sync: bool,
    /// none, gzip, snappy, lz4 or zstd; gzip if none is named.
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Batch size per partition, in bytes [default: 16384].
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<usize>,
    /// Maximum number of retries [default: 3].
    #[arg(long, value_name = "N")]
    message_send_max_retries: Option<u32>,
    /// Retry backoff in milliseconds [default: 100].
    #[arg(long, value_name = "MS", value_parser = crate::duration::millis)]
    retry_backoff_ms: Option<u64>,
    /// Linger time for batching, in milliseconds [default: 1000].
    #[arg(long, value_name = "MS", value_parser = crate::duration::millis)]
    timeout: Option<u64>,
    /// Required acks: all, -1 (the same), 1 for the leader, 0 for none [default: -1].
    #[arg(long, value_name = "ACKS", allow_hyphen_values = true)]
    request_required_acks: Option<String>,
    /// Request timeout in milliseconds [default: 1500].
    #[arg(long, value_name = "MS", value_parser = crate::duration::positive_millis)]
    request_timeout_ms: Option<u64>,
    /// Milliseconds after which metadata is refreshed [default: 300000].
    #[arg(long, value_name = "MS", value_parser = crate::duration::millis)]
    metadata_expiry_ms: Option<u64>,
    /// Milliseconds to wait for the topic [default: 60000].
    #[arg(long, value_name = "MS", value_parser = crate::duration::millis)]
    max_block_ms: Option<u64>,
    /// Buffer memory for unsent records, in bytes [default: 33554432].
    #[arg(long, value_name = "BYTES")]
    max_memory_bytes: Option<usize>,
    /// Deprecated alias of --batch-size.
    #[arg(long, value_name = "BYTES", hide = true)]
    max_partition_memory_bytes: Option<usize>,
    /// No effect: the kernel sizes its buffers.
    #[arg(long, value_name = "BYTES", hide = true)]
    socket_buffer_size: Option<u64>,
    /// How lines are read: LineMessageReader, AvroMessageReader, ProtobufMessageReader or JsonSchemaMessageReader.
    #[arg(long, value_name = "CLASS")]
    line_reader: Option<String>,
    /// parse.key=true, key.separator=…, parse.headers=true, null.marker=…, value.schema=… and so on; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    reader_property: Vec<String>,
    /// A file of such properties.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// A setting of the producer; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    command_property: Vec<String>,
    /// Deprecated alias of --bootstrap-server.
    #[arg(long, value_name = "HOST:PORT,…", hide = true)]
    broker_list: Option<String>,
    /// Deprecated alias of --reader-property.
    #[arg(long, value_name = "KEY=VALUE", hide = true, allow_hyphen_values = true)]
    property: Vec<String>,
    /// Deprecated alias of --command-property.
    #[arg(long, value_name = "KEY=VALUE", hide = true, allow_hyphen_values = true)]
    producer_property: Vec<String>,
    /// Deprecated alias of --command-config.
    #[arg(long = "producer.config", value_name = "FILE", hide = true)]
    producer_config: Option<PathBuf>,
}

/// The keys that have an effect here, besides those of every client.
pub(super) const KNOWN: &[&str] = &[
    "acks",
    "batch.size",
    "buffer.memory",
    "compression.type",
    "delivery.timeout.ms",
    "enable.idempotence",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.request.size",
    "metadata.max.age.ms",
    "request.timeout.ms",
    "retries",
    "retry.backoff.ms",
];

/// The most in-flight requests per broker for an idempotent producer, because brokers cache that many batches for it.
pub(super) const IN_FLIGHT_MAX: usize = 5;

/// The only reader without a schema.
const READER: &str = "LineMessageReader";

/// Runs the tool.
pub fn run(args: &ProducerArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let interrupt = super::interrupt::Interrupt::watch();
    args.notices(io);
    let topic = args.topic.clone().ok_or_else(|| Failure::usage("--topic is missing"))?;
    let (reader, schema_reader) = args.reader()?;
    let mut cluster = args.cluster.clone();
    cluster.bootstrap_server = cluster.bootstrap_server.or(args.broker_list.clone());
    let properties = [args.producer_property.as_slice(), args.command_property.as_slice()].concat();
    let (client, keys) = Keys::load(cluster, args.producer_config.clone(), &properties, KNOWN, "console-producer", io)?;
    let settings = args.settings(topic, &keys)?;
    let client = Client::connect(client)?;
    let serializers = schema_reader.map(|it| it.serializers(&settings.topic)).transpose()?;
    // As in Kafka's tool, only a terminal gets a prompt.
    let prompts = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    // Documents to encode are text, in whatever encoding their editor chose.
    let form = if serializers.is_some() { Form::Typed(reader) } else { Form::Exact(reader) };
    let input = Input::Lines { form, encoding: None, prompts };
    // As in Kafka's tool, a redirected file is a stream like any other, and is not checked first.
    typing::run(client, settings, &input, serializers.as_ref(), None, &interrupt, io).map(|_| ())
}

impl ProducerArgs {
    /// The same options, with this class as the default of `--line-reader`.
    pub(crate) fn or_reader(&self, class: &str) -> ProducerArgs {
        let mut args = self.clone();
        args.line_reader.get_or_insert_with(|| class.to_owned());
        args
    }

    fn notices(&self, io: &mut Io<'_>) {
        let old = [
            (!self.property.is_empty(), "--property", "--reader-property"),
            (!self.producer_property.is_empty(), "--producer-property", "--command-property"),
            (self.producer_config.is_some(), "--producer.config", "--command-config"),
            (self.broker_list.is_some(), "--broker-list", "--bootstrap-server"),
            (self.max_partition_memory_bytes.is_some(), "--max-partition-memory-bytes", "--batch-size"),
        ];
        note_aliases(&old, io);
        if self.socket_buffer_size.is_some() {
            io.notice("--socket-buffer-size has no effect: the kernel sizes its buffers");
        }
    }

    fn reader(&self) -> Result<(LineReader, Option<SchemaReader>), Failure> {
        let class = self.line_reader.as_deref().unwrap_or(READER);
        let mut properties =
            from_file_and_options(self.reader_config.as_deref(), &[&self.property, &self.reader_property])?;
        let schema_reader = SchemaReader::of_class(class, &mut properties);
        if schema_reader.is_none() && super::decode::simple_name(class) != READER {
            return Err(Failure::usage(format!("unsupported reader {class}; expected {READER}")));
        }
        Ok((LineReader::new(&properties)?, schema_reader))
    }

    /// An option overrides a property, which overrides the option's default.
    pub(super) fn settings(&self, topic: String, keys: &Keys) -> Result<ProducerSettings, Failure> {
        let ms = |option: Option<u64>, key: &str, default: u64| -> Result<Duration, Failure> {
            let option = option.map(Duration::from_millis);
            Ok(option.map_or_else(|| keys.millis(key), |it| Ok(Some(it)))?.unwrap_or(Duration::from_millis(default)))
        };
        let bytes = |option: Option<usize>, key: &str, default: usize| -> Result<usize, Failure> {
            Ok(option.map_or_else(|| keys.parsed(key, "a number of bytes"), |it| Ok(Some(it)))?.unwrap_or(default))
        };
        let retries = match self.message_send_max_retries {
            Some(retries) => retries,
            None => keys.parsed("retries", "a number, 0 or more")?.unwrap_or(3),
        };
        let acks = self.request_required_acks.as_deref().or(keys.text("acks")).unwrap_or("-1");
        let acks = parse_acks(acks)?;
        let codec = self.compression_codec.as_deref().or(keys.text("compression.type")).unwrap_or("none");
        let batch_size = self.batch_size.or(self.max_partition_memory_bytes);
        Ok(ProducerSettings {
            topic,
            partition: None,
            acks,
            codec: parse_codec(codec)?,
            batch_size: bytes(batch_size, "batch.size", 16_384)?,
            linger: ms(self.timeout, "linger.ms", 1_000)?,
            retries,
            retry_backoff: ms(self.retry_backoff_ms, "retry.backoff.ms", 100)?,
            request_timeout: ms(self.request_timeout_ms, "request.timeout.ms", 1_500)?,
            delivery_timeout: ms(None, "delivery.timeout.ms", 120_000)?,
            max_block: ms(self.max_block_ms, "max.block.ms", 60_000)?,
            metadata_max_age: ms(self.metadata_expiry_ms, "metadata.max.age.ms", 300_000)?,
            max_request_size: bytes(None, "max.request.size", 1 << 20)?,
            buffer_memory: bytes(self.max_memory_bytes, "buffer.memory", 32 << 20)?,
            idempotent: is_idempotent(keys.is("enable.idempotence")?, acks, retries)?,
            in_flight_max: in_flight_max(keys)?,
            sync: self.sync,
            transaction: None,
        })
    }
}

/// Idempotence is on unless `acks` or `retries` rule it out. If it was enabled explicitly, that conflict is an error.
fn is_idempotent(configured: Option<bool>, acks: i16, retries: u32) -> Result<bool, Failure> {
    let is_possible = acks == -1 && retries > 0;
    if configured == Some(true) && !is_possible {
        return Err(Failure::usage("enable.idempotence=true needs acks=all and at least one retry"));
    }
    Ok(configured.unwrap_or(true) && is_possible)
}

fn in_flight_max(keys: &Keys) -> Result<usize, Failure> {
    const KEY: &str = "max.in.flight.requests.per.connection";
    let max = keys.parsed(KEY, "a number, 1 or more")?.unwrap_or(IN_FLIGHT_MAX);
    if max == 0 {
        return Err(invalid(KEY, "0", "a number, 1 or more"));
    }
    if max > IN_FLIGHT_MAX && keys.is("enable.idempotence")? != Some(false) {
        let text = format!("{KEY}={max} is more than the {IN_FLIGHT_MAX} that an idempotent producer may have");
        return Err(
            Failure::usage(text).hint("with enable.idempotence=false more are allowed, but records may be reordered")
        );
    }
    Ok(max)
}

/// `all`, `-1`, `1` or `0`.
pub(super) fn parse_acks(text: &str) -> Result<i16, Failure> {
    match text {
        "all" | "-1" => Ok(-1),
        "1" => Ok(1),
        "0" => Ok(0),
        other => Err(invalid("acks", other, "all, -1, 1 or 0")),
    }
}

/// A codec by its name.
pub(super) fn parse_codec(text: &str) -> Result<Codec, Failure> {
    let known = Codec::ALL.into_iter().find(|codec| codec.name() == text);
    known.ok_or_else(|| {
        let names = Codec::ALL.map(Codec::name);
        let message = format!("there is no codec {text}: expected {}", names.join(", "));
        Failure::usage(message).did_you_mean(text, names)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicting_settings_disable_idempotence_unless_it_is_explicit() {
        assert!(is_idempotent(None, -1, 3).expect("fine"));
        assert!(!is_idempotent(None, 1, 3).expect("fine"));
        assert!(!is_idempotent(Some(false), -1, 3).expect("fine"));
        assert!(is_idempotent(Some(true), 1, 3).is_err());
        assert!(is_idempotent(Some(true), -1, 0).is_err());
    }

    #[test]
    fn acks_and_codecs() {
        assert_eq!(parse_acks("all").expect("known"), -1);
        assert_eq!(parse_acks("7").expect_err("unknown").message, "acks=7 is invalid: expected all, -1, 1 or 0");
        assert_eq!(parse_codec("lz4").expect("known"), Codec::Lz4);
        assert!(parse_codec("gzipp").expect_err("unknown").hints[0].contains("gzip"));
    }
}
