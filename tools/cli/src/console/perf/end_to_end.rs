//! `kafka-e2e-latency`: Kafka 4.3.1's options and output. Each record is produced, acknowledged and fetched before the
//! next.
//!
//! Deviation: it commits no offsets, so it leaves no consumer group behind.

use super::config::{self, missing, non_negative, positive};
use super::payload::Random;
use super::sender::{WAIT_MAX, check};
use super::stats::Stats;
use crate::client::{Client, Cluster, Error, FetchFrom, FetchLimits, Fetched, Isolation, OffsetSpec, Topics};
use crate::console::interrupt::Interrupt;
use crate::console::{each_record, kafka_producer, numbers};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use clap::Args;
use client::admin::topics::change::{self, NewTopic};
use client::producer::{Producer, ProducerSettings};
use client::record::ProducerRecord;
use std::borrow::Cow;
use std::time::{Duration, Instant};

/// The options of `kafka-e2e-latency`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, allow_negative_numbers = true)]
pub struct EndToEndArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// A topic without other producers; required. A missing one is created with one partition and one replica.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// How many round trips to time; required.
    #[arg(long, value_name = "N", value_parser = positive)]
    num_records: Option<u64>,
    /// 1 or all; required.
    #[arg(long, value_name = "ACKS")]
    producer_acks: Option<String>,
    /// Size of a value; required.
    #[arg(long, value_name = "BYTES", value_parser = non_negative)]
    record_size: Option<u64>,
    /// Size of a key; 0 sends none.
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = non_negative)]
    record_key_size: u64,
    /// Headers per record.
    #[arg(long, value_name = "N", default_value = "0", value_parser = non_negative)]
    num_headers: u64,
    /// Size of a header's key.
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = non_negative)]
    record_header_key_size: u64,
    /// Size of a header's value; -1 sends null.
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = clap::value_parser!(i64).range(-1..))]
    record_header_size: i64,
    /// The deprecated form, without option names.
    #[arg(hide = true, conflicts_with_all = ["bootstrap_server", "topic", "num_records", "producer_acks", "record_size"])]
    positional: Vec<String>,
}

/// How long an acknowledged record may take to become visible.
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the tool.
pub fn run(args: &EndToEndArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let interrupt = Interrupt::watch();
    let args = args.named(io)?;
    let topic = args.topic.as_deref().ok_or_else(|| missing("--topic"))?;
    let records = args.num_records.ok_or_else(|| missing("--num-records"))?;
    let acks = args.producer_acks.as_deref().ok_or_else(|| missing("--producer-acks"))?;
    if !["1", "all"].contains(&acks) {
        return Err(Failure::usage(format!("--producer-acks {acks} is invalid: expected 1 or all")));
    }

    let known = config::except(kafka_producer::KNOWN, &["acks", "linger.ms"]);
    let (client, keys) = config::load(&args.cluster, &[], &known, "e2e-latency", io)?;
    let settings = config::producer(topic.to_owned(), &keys.with_defaults(&[("acks", acks)]))?;
    let mut record = args.record(&settings)?;

    let mut admin = Client::connect(client.clone())?;
    create_if_missing(&mut admin, topic, io)?;
    let mut producer = Producer::start(Client::connect(client)?, ProducerSettings { sync: true, ..settings })?;
    producer.prepare()?;
    let mut tail = Tail::new(admin, topic)?;

    let (mut stats, mut random) = (Stats::new(Instant::now()), Random::default());
    for index in (0..records).take_while(|_| !interrupt.is_requested()) {
        record.key.iter_mut().chain(&mut record.value).for_each(|bytes| random.fill_with_letters(bytes.to_mut()));

        let begin = Instant::now();
        let partition = producer.place(&record, None);
        while !producer.is_idle() {
            check(&mut producer, io)?;
            producer.wait(None, WAIT_MAX);
            producer.pump();
        }
        check(&mut producer, io)?;
        tail.expect(partition.unwrap_or_default(), &record)?;
        let latency = begin.elapsed();

        stats.record(latency, 0);
        if index % 1_000 == 0 {
            writeln!(io.out, "{index}\t{}", numbers::text(latency.as_nanos() as f64 / 1e6))?;
            io.out.flush()?;
        }
    }

    interrupt.end_line(io);
    let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| stats.quantile_ms(quantile));
    writeln!(io.out, "Avg latency: {:.4} ms", stats.mean_ms())?;
    Ok(writeln!(io.out, "Percentiles: 50th = {p50}, 99th = {p99}, 99.9th = {p999}")?)
}

impl EndToEndArgs {
    /// The same with positional arguments moved to their options.
    fn named(&self, io: &mut Io<'_>) -> Result<Self, Failure> {
        const OPTIONS: &str = "--bootstrap-server, --topic, --num-records, --producer-acks and --record-size";
        let mut args = self.clone();
        match self.positional.as_slice() {
            [] => {}
            [servers, topic, records, acks, size, file @ ..] if file.len() <= 1 => {
                io.notice(format!("positional arguments are deprecated; use {OPTIONS}"));
                let invalid = |option: &str, why: &str| Failure::usage(format!("{option} is invalid: {why}"));
                args.cluster.bootstrap_server = Some(servers.clone());
                (args.topic, args.producer_acks) = (Some(topic.clone()), Some(acks.clone()));
                args.num_records = Some(positive(records).map_err(|why| invalid("--num-records", why))?);
                args.record_size = Some(non_negative(size).map_err(|why| invalid("--record-size", why))?);
                if let Some(file) = file.first().filter(|file| !file.trim().is_empty()) {
                    args.cluster.command_config = Some(file.into());
                }
            }
            other => {
                let text = format!("expected 5 or 6 positional arguments, got {}", other.len());
                return Err(Failure::usage(text).hint(format!("use {OPTIONS}")));
            }
        }
        Ok(args)
    }

    fn record(&self, settings: &ProducerSettings) -> Result<ProducerRecord<'static>, Failure> {
        let value_size = self.record_size.ok_or_else(|| missing("--record-size"))?;
        let header_value_size = u64::try_from(self.record_header_size).ok();
        // A header's two lengths take a byte each, even if it is empty.
        let header_size = self.record_header_key_size.saturating_add(header_value_size.unwrap_or(0) + 2);
        let size = header_size.saturating_mul(self.num_headers).saturating_add(self.record_key_size);
        config::check_record_size(size.saturating_add(value_size), settings)?;

        let bytes = |size: u64| Cow::Owned(vec![b'A'; size as usize]);
        let header = |_| ("A".repeat(self.record_header_key_size as usize).into(), header_value_size.map(bytes));
        Ok(ProducerRecord {
            key: (self.record_key_size > 0).then(|| bytes(self.record_key_size)),
            value: Some(bytes(value_size)),
            headers: (0..self.num_headers).map(header).collect(),
        })
    }
}

fn create_if_missing(client: &mut Client, name: &str, io: &mut Io<'_>) -> Outcome {
    if !client.metadata(Topics::Named(&[name]))?.is_missing(name) {
        return Ok(());
    }
    writeln!(
        io.out,
        "Topic \"{name}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1"
    )?;
    let topic = NewTopic { name: name.into(), partitions: Some(1), replication_factor: Some(1), ..NewTopic::default() };
    change::create(client, &topic, false)?;

    // The controller responds before the brokers know the topic.
    let deadline = Instant::now() + client.settings().request_timeout;
    while client.metadata(Topics::Named(&[name]))?.is_missing(name) && Instant::now() < deadline {
        std::thread::sleep(WAIT_MAX);
    }
    Ok(())
}

/// A consumer at the end of every partition of a topic.
struct Tail<'a> {
    client: Client,
    topic: &'a str,
    /// Refreshed after any error.
    cluster: Option<Cluster>,
    /// By partition.
    offsets: Vec<i64>,
}

impl<'a> Tail<'a> {
    fn new(mut client: Client, topic: &'a str) -> Result<Self, Error> {
        let cluster = client.metadata(Topics::Named(&[topic]))?;
        let ends: Vec<_> =
            cluster.require(topic)?.partitions.iter().map(|it| (topic, it.index, OffsetSpec::Latest)).collect();
        let rows = client.list_offsets(&cluster, &ends, Isolation::ReadUncommitted)?;

        let mut tail = Tail { client, topic, cluster: Some(cluster), offsets: Vec::new() };
        for row in rows {
            *tail.offset(row.partition) = row.result?.0;
        }
        Ok(tail)
    }

    /// Waits for the partition's next record, and fails unless it is `sent` and the only one.
    fn expect(&mut self, partition: i32, sent: &ProducerRecord<'_>) -> Outcome {
        let (topic, begin) = (self.topic, Instant::now());
        while begin.elapsed() < FETCH_TIMEOUT {
            let Some(fetched) = self.fetch(partition)? else { continue };
            let (offset, mut count, mut is_same) = (self.offset(partition), 0, true);
            *offset = each_record(fetched, *offset, |read| {
                count += 1;
                is_same &= read.key == sent.key && read.value == sent.value && read.headers == sent.headers;
            })?;

            match count {
                0 => {}
                1 if is_same => return Ok(()),
                _ => {
                    let text = format!("{topic}-{partition} returned other records than the one that was sent");
                    return Err(Failure::failed(text).hint("use a topic without other producers"));
                }
            }
        }
        let text = format!("{topic}-{partition} did not return an acknowledged record within {FETCH_TIMEOUT:?}");
        Err(Failure::new(Exit::TimedOut, text))
    }

    fn fetch(&mut self, partition: i32) -> Result<Option<Fetched>, Error> {
        let from = FetchFrom { topic: self.topic, partition, offset: *self.offset(partition) };
        self.client.retrying(|client| {
            let cluster = self.cluster.take().map_or_else(|| client.metadata(Topics::Named(&[from.topic])), Ok)?;
            match client.fetch(cluster.leader(from.topic, partition)?, &[from], &FetchLimits::default())?.pop() {
                Some(Fetched { error: Some(error), .. }) => Err(error),
                fetched => {
                    self.cluster = Some(cluster);
                    Ok(fetched)
                }
            }
        })
    }

    fn offset(&mut self, partition: i32) -> &mut i64 {
        let index = usize::try_from(partition).unwrap_or(0);
        self.offsets.resize(self.offsets.len().max(index + 1), 0);
        &mut self.offsets[index]
    }
}
