//! `kafka-consumer-perf-test`: Kafka 4.3.1's options and output.
//!
//! Deviations: it stops at exactly `--num-records`, verifies checksums, and prints times in UTC.

use super::config::{self, missing, non_negative, positive};
use super::date_format;
use super::stats::{self, MIB, per_second};
use crate::client::{Client, FetchLimits};
use crate::console::interrupt::Interrupt;
use crate::console::keys::{Keys, note_aliases};
use crate::console::{ConsumerRecord, consumer_keys};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::KafkaArgs;
use crate::topic_filter::TopicFilter;
use clap::Args;
use client::consumer::{self, Plan, Reset, Sink, Source};
use client::time::now_ms;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The options of `kafka-consumer-perf-test`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, allow_negative_numbers = true)]
pub struct ConsumerPerfArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    /// The topic to read.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Read the topics whose whole names match, instead of --topic.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// How many records to read; required.
    #[arg(long, value_name = "N", value_parser = positive)]
    num_records: Option<u64>,
    /// The consumer group, whose offsets are committed [default: a new one].
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Start at the end of partitions that have no committed offset.
    #[arg(long)]
    from_latest: bool,
    /// Maximum bytes per partition in a fetch response.
    #[arg(long, value_name = "BYTES", default_value = "1048576", value_parser = non_negative)]
    fetch_size: u64,
    /// Stop if no record arrives for this many milliseconds.
    #[arg(long, value_name = "MS", default_value = "10000", value_parser = crate::duration::millis)]
    #[arg(num_args = 0..=1, default_missing_value = "10000")]
    timeout: u64,
    /// A consumer property; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Print a line per reporting interval instead of the summary.
    #[arg(long)]
    show_detailed_stats: bool,
    /// Reporting interval in milliseconds.
    #[arg(long, value_name = "MS", default_value = "5000", value_parser = crate::duration::positive_millis)]
    reporting_interval: u64,
    /// How times are printed, in UTC: the numeric fields of Java's SimpleDateFormat.
    #[arg(long, value_name = "PATTERN", default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    date_format: String,
    /// Omit the column names.
    #[arg(long)]
    hide_header: bool,
    /// Also print the record rate and total as client metrics.
    #[arg(long)]
    print_metrics: bool,
    /// No effect: the kernel sizes its buffers.
    #[arg(long, value_name = "BYTES", hide = true)]
    socket_buffer_size: Option<i64>,
    /// No effect; older scripts pass it.
    #[arg(long, value_name = "N", hide = true)]
    threads: Option<u64>,
    /// Deprecated alias of --num-records.
    #[arg(long, value_name = "N", hide = true, value_parser = positive, conflicts_with = "num_records")]
    messages: Option<u64>,
    /// Deprecated alias of --command-config.
    #[arg(long = "consumer.config", value_name = "FILE", hide = true, conflicts_with = "command_config")]
    consumer_config: Option<PathBuf>,
    /// Deprecated alias of --bootstrap-server.
    #[arg(long, value_name = "HOST:PORT,…", hide = true)]
    broker_list: Option<String>,
}

/// Only options set these, as in Kafka's tool. An application's properties file must not make a test commit that
/// application's offsets.
const SET_BY_OPTIONS: &[&str] = &["group.id", "auto.offset.reset", "max.partition.fetch.bytes"];

const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
    rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

/// Runs the tool.
pub fn run(args: &ConsumerPerfArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let interrupt = Interrupt::watch();
    args.notices(io);

    let mut cluster = args.cluster.or_deprecated_alias("--broker-list", args.broker_list.as_deref(), io);
    cluster.command_config = cluster.command_config.or(args.consumer_config.clone());
    let known = config::except(consumer_keys::KNOWN, SET_BY_OPTIONS);
    let (settings, keys) = config::load(&cluster, &args.command_property, &known, "perf-consumer-client", io)?;
    let wanted = args.num_records.or(args.messages).ok_or_else(|| missing("--num-records"))?;
    let plan = args.plan(wanted, &keys)?;
    date_format::format(&args.date_format, 0)?;

    let client_id = settings.client_id.clone();
    let client = Client::connect(settings)?;
    if !args.hide_header {
        let first = if args.show_detailed_stats { "time, threadId" } else { "start.time, end.time" };
        writeln!(io.out, "{first}, {COLUMNS}")?;
    }

    let (start_ms, start) =
        (now_ms(), Totals { at: Instant::now(), records: 0, bytes: 0, rebalancing: Duration::ZERO });
    let mut meter = Meter { args, io, wanted, totals: start, reported: start, rebalance_since: Some(start.at) };
    consumer::run(client, plan, interrupt.flag(), &mut meter)?;
    let mut end = meter.totals;

    interrupt.end_line(io);
    if end.records < wanted {
        end.at = Instant::now();
        if !interrupt.is_requested() {
            writeln!(
                io.out,
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. \
                 You can use the --timeout option to increase the timeout.",
                args.timeout
            )?;
        }
    }

    let elapsed = end.at - start.at;
    if !args.show_detailed_stats {
        let date = |ms| date_format::format(&args.date_format, ms);
        let end_ms = start_ms + elapsed.as_millis() as i64;
        writeln!(io.out, "{}, {}, {}", date(start_ms)?, date(end_ms)?, end.columns(&start))?;
    }
    if args.print_metrics {
        stats::print_meter("consumer-fetch-manager-metrics:records-consumed", &client_id, end.records, elapsed, io)?;
    }
    Ok(())
}

impl ConsumerPerfArgs {
    fn notices(&self, io: &mut Io<'_>) {
        let aliases = [
            (self.messages.is_some(), "--messages", "--num-records"),
            (self.consumer_config.is_some(), "--consumer.config", "--command-config"),
        ];
        note_aliases(&aliases, io);
        if self.socket_buffer_size.is_some() {
            io.notice("--socket-buffer-size has no effect: the kernel sizes its buffers");
        }
        if self.threads.is_some() {
            io.notice("--threads has no effect: start several processes with the same --group");
        }
    }

    fn plan(&self, records: u64, keys: &Keys) -> Result<Plan, Failure> {
        let source = match (&self.topic, &self.include) {
            (Some(topic), None) => Source::Topics(vec![topic.clone()]),
            (None, Some(include)) => Source::Matching(TopicFilter::new("--include", include)?),
            _ => return Err(Failure::usage("exactly one of --topic and --include is needed")),
        };
        let group = self.group.clone().unwrap_or_else(|| format!("perf-consumer-{}", config::unique_suffix()));
        let isolation = consumer_keys::isolation(keys.text("isolation.level").unwrap_or("read_uncommitted"))?;
        let partition_max_bytes = i32::try_from(self.fetch_size).unwrap_or(i32::MAX);

        Ok(Plan {
            source,
            from: None,
            until: None,
            reset: if self.from_latest { Reset::Latest } else { Reset::Earliest },
            all: None,
            group: Some(consumer_keys::group(keys, group)?),
            auto_commit: consumer_keys::auto_commit(keys, true)?,
            limits: FetchLimits { partition_max_bytes, ..consumer_keys::limits(keys, isolation)? },
            max_messages: Some(records),
            timeout: Some(Duration::from_millis(self.timeout)),
            fails_if_stalled: false,
            metadata_max_age: keys.millis("metadata.max.age.ms")?.unwrap_or(Duration::from_secs(300)),
            auto_create: keys.is("allow.auto.create.topics")?.unwrap_or(true),
        })
    }
}

/// What was consumed from the start until `at`.
#[derive(Clone, Copy)]
struct Totals {
    at: Instant,
    records: u64,
    bytes: usize,
    rebalancing: Duration,
}

impl Totals {
    /// The values of [`COLUMNS`]: amounts since the start, rates and times since `earlier`.
    fn columns(&self, earlier: &Totals) -> String {
        let (mib, records) = ((self.bytes - earlier.bytes) as f64 / MIB, (self.records - earlier.records) as f64);
        let (elapsed, rebalancing) = (self.at - earlier.at, self.rebalancing - earlier.rebalancing);
        let fetching = elapsed.saturating_sub(rebalancing);
        format!(
            "{:.4}, {:.4}, {}, {:.4}, {}, {}, {:.4}, {:.4}",
            self.bytes as f64 / MIB,
            per_second(mib, elapsed),
            self.records,
            per_second(records, elapsed),
            rebalancing.as_millis(),
            fetching.as_millis(),
            per_second(mib, fetching),
            per_second(records, fetching),
        )
    }
}

struct Meter<'a, 'io> {
    args: &'a ConsumerPerfArgs,
    io: &'a mut Io<'io>,
    wanted: u64,
    totals: Totals,
    reported: Totals,
    rebalance_since: Option<Instant>,
}

impl Sink for Meter<'_, '_> {
    fn take(&mut self, record: &ConsumerRecord<'_>) -> Result<bool, Failure> {
        self.totals.records += 1;
        self.totals.bytes +=
            record.key.as_deref().map_or(0, <[u8]>::len) + record.value.as_deref().map_or(0, <[u8]>::len);

        // The run ends with its last record, not with the commit and LeaveGroup that follow.
        if self.args.show_detailed_stats || self.totals.records == self.wanted {
            self.totals.at = Instant::now();
        }
        let interval = Duration::from_millis(self.args.reporting_interval);
        if self.args.show_detailed_stats && self.totals.at - self.reported.at >= interval {
            let date = date_format::format(&self.args.date_format, now_ms())?;
            writeln!(self.io.out, "{date}, 0, {}", self.totals.columns(&self.reported))?;
            self.reported = self.totals;
            return self.flush();
        }
        Ok(true)
    }

    fn flush(&mut self) -> Result<bool, Failure> {
        self.io.out.flush()?;
        Ok(true)
    }

    fn notice(&mut self, text: String) {
        self.io.notice(text);
    }

    fn rebalance_started(&mut self) {
        self.rebalance_since.get_or_insert_with(Instant::now);
    }

    fn rebalance_ended(&mut self) {
        self.totals.rebalancing += self.rebalance_since.take().map_or(Duration::ZERO, |since| since.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_cumulative_and_fetch_rates_exclude_rebalances() {
        let seconds = Duration::from_secs;
        let earlier = Totals { at: Instant::now(), records: 100, bytes: 1 << 20, rebalancing: seconds(3) };
        let later = Totals { at: earlier.at + seconds(5), records: 300, bytes: 21 << 20, rebalancing: seconds(4) };
        assert_eq!(later.columns(&earlier), "21.0000, 4.0000, 300, 40.0000, 1000, 4000, 5.0000, 50.0000");
    }
}
