//! `compaction`: compares the cost of log compaction on Ringlog and Kafka.

use super::host::Host;
use bench::compaction::{self, Figures, Plan};
use bench::estimate::Estimate;
use bench::peers::Contender;
use bench::peers::contender::{KAFKA, RINGLOG};
use bench::scenario::Timing;
use clap::Args;
use protocol::compress::Codec;
use std::time::Duration;

/// The goals: the minimum ratio to Kafka's MB per CPU-second, and the maximum slowdown of the clients' p99 latency.
const CPU_GOAL: f64 = 3.0;
const P99_GOAL: f64 = 1.5;

#[derive(Args)]
pub(crate) struct Compaction {
    /// Gigabytes to compact, twice; one record in ten is the newest of its key. The goal assumes 2.
    #[arg(long, default_value_t = 0.5)]
    gigabytes: f64,
    /// Uncompressed batch size in bytes.
    #[arg(long, default_value_t = Plan::default().batch_bytes)]
    batch: usize,
    /// Record value size in bytes.
    #[arg(long, default_value_t = Plan::default().record_bytes)]
    record: usize,
    /// Compression codecs.
    #[arg(long, value_delimiter = ',', default_value = "none,lz4", value_parser = codec)]
    codecs: Vec<Codec>,
    /// Segment size in bytes.
    #[arg(long, default_value_t = Plan::default().segment_bytes)]
    segment: u64,
    /// Concurrent client load, in requests per second.
    #[arg(long, default_value_t = Plan::default().rate)]
    rate: f64,
    /// Seconds to measure that load before compaction, as a baseline.
    #[arg(long, default_value_t = Plan::default().idle.as_secs())]
    idle: u64,
    /// Number of rounds.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Measure only Ringlog.
    #[arg(long)]
    ours_only: bool,
    #[command(flatten)]
    host: Host,
}

pub(super) fn codec(word: &str) -> Result<Codec, String> {
    let found = Codec::ALL.into_iter().find(|codec| codec.name() == word);
    found.ok_or_else(|| format!("unknown codec {word}; expected one of {}", Codec::ALL.map(Codec::name).join(", ")))
}

impl Compaction {
    pub(crate) fn run(&self) -> Result<(), String> {
        let context = self.host.context(Timing::FULL);
        bench::measure::check_exists(&context.tools.ringlog, "`cargo build --release -p node` first")?;
        bench::peers::process::remove_stale_dirs(&context.dir);
        let load_cpu = context.cpus.load.first();
        bench::machine::pin(load_cpu).map_err(|error| format!("pinning to CPU {load_cpu}: {error}"))?;
        let contenders: &[Contender] = if self.ours_only { &[RINGLOG] } else { &[RINGLOG, KAFKA] };
        println!("{HEAD}");
        for &codec in &self.codecs {
            let plan = self.plan(codec);
            let mut rounds = Vec::new();
            for round in 0..self.rounds {
                // The order alternates (A B, B A, …), so that drift of the disk or the host affects both brokers
                // equally.
                let mut order = contenders.to_vec();
                order.rotate_left(round % contenders.len());
                for contender in order {
                    let figures = compaction::run(contender, &context.tools, &context.cpus.broker, &context.dir, &plan);
                    let figures = figures.map_err(|error| format!("{}: {error}", contender.name()))?;
                    println!("{}", row(contender, codec, &figures));
                    rounds.push((contender, figures));
                }
            }
            println!("{}", verdict(codec, &rounds));
        }
        Ok(())
    }

    fn plan(&self, codec: Codec) -> Plan {
        Plan {
            bytes: (self.gigabytes * 1e9) as u64,
            batch_bytes: self.batch,
            record_bytes: self.record,
            codec,
            segment_bytes: self.segment,
            rate: self.rate,
            idle: Duration::from_secs(self.idle),
        }
    }
}

const HEAD: &str = "\
                  sealed MB                        MB per      others, p99 in ms: produced      delivered, slowest
contender   codec   before    left      s  CPU s   CPU s    s   before  meanwhile   before  meanwhile  meanwhile";

fn row(contender: Contender, codec: Codec, figures: &Figures) -> String {
    let Figures { before, after, seconds, cpu_s, seconds_beside, idle, busy } = figures;
    let (before, after) = (*before as f64 / 1e6, *after as f64 / 1e6);
    let ms = |us: u64| us as f64 / 1e3;
    let (id, name, mb) = (contender.id(), codec.name(), figures.mb_per_cpu_s());
    let cost = format!("{id:<11} {name:<6} {before:>7.0} {after:>7.0} {seconds:>6.1} {cpu_s:>6.2} {mb:>7.0}");
    let others = format!(
        "{seconds_beside:>4.1} {:>8.2} {:>10.2} {:>8.2} {:>10.2} {:>10.2}",
        ms(idle.produced_p99_us),
        ms(busy.produced_p99_us),
        ms(idle.delivered_p99_us),
        ms(busy.delivered_p99_us),
        ms(busy.slowest_us),
    );
    format!("{cost} {others}")
}

/// Compares the medians of the rounds with the goals.
fn verdict(codec: Codec, rounds: &[(Contender, Figures)]) -> String {
    let of = |contender: Contender, figure: fn(&Figures) -> f64| {
        let values: Vec<f64> =
            rounds.iter().filter(|(of, _)| *of == contender).map(|(_, figures)| figure(figures)).collect();
        Estimate::of(&values).map(|it| it.median)
    };
    let word = |is_met: bool| if is_met { "met" } else { "missed" };
    let mut text = format!("{}: ", codec.name());
    if let (Some(ours), Some(theirs)) = (of(RINGLOG, Figures::mb_per_cpu_s), of(KAFKA, Figures::mb_per_cpu_s)) {
        let ratio = ours / theirs;
        text += &format!("{ratio:.2} × Kafka's MB per CPU second (≥ {CPU_GOAL}: {}), ", word(ratio >= CPU_GOAL));
    }
    if let Some(slowdown) = of(RINGLOG, Figures::slowdown) {
        text += &format!("p99 of others {slowdown:.2} × idle (≤ {P99_GOAL}: {})", word(slowdown <= P99_GOAL));
    }
    if let Some(slowdown) = of(KAFKA, Figures::slowdown) {
        text += &format!("; Kafka's {slowdown:.2} ×");
    }
    text + "; medians"
}

#[cfg(test)]
mod tests {
    use super::*;
    use bench::compaction::ClientLatency;

    #[test]
    fn goals_are_judged_by_medians() {
        let figures = |cpu_s: f64, busy: u64| Figures {
            before: 100_000_000,
            after: 10_000_000,
            seconds: 1.0,
            cpu_s,
            seconds_beside: 1.0,
            idle: ClientLatency { produced_p99_us: 100, delivered_p99_us: 200, slowest_us: 300 },
            busy: ClientLatency { produced_p99_us: busy, delivered_p99_us: 200, slowest_us: 900 },
        };
        let rounds = [(RINGLOG, 0.1, 120), (KAFKA, 0.4, 400), (RINGLOG, 0.2, 150), (RINGLOG, 9.0, 999)];
        let rounds = rounds.map(|(contender, cpu_s, busy)| (contender, figures(cpu_s, busy)));
        let text = verdict(Codec::Lz4, &rounds);
        let expected = "lz4: 2.00 × Kafka's MB per CPU second (≥ 3: missed), p99 of others 1.50 × idle (≤ 1.5: met); \
                        Kafka's 4.00 ×; medians";
        assert_eq!(text, expected);
    }
}
