//! Kafka's own `kafka-producer-perf-test` and `kafka-e2e-latency` with their defaults, as an evaluator runs them.

use super::drive::{Sample, with_usage};
use super::produce::TOPIC;
use super::{Job, MeasureError};
use crate::disk;
use crate::peers::Broker;
use crate::peers::process::cpu_s;
use crate::warm_up::WarmUp;
use rigs::process::Process;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Lines};
use std::path::PathBuf;
use std::process::{ChildStdout, Stdio};
use std::slice;
use std::time::Instant;

const RECORD_BYTES: f64 = 1_000.0;

/// Round trips for each second of `--seconds`: the tool takes a count, not a duration.
const ROUND_TRIPS_PER_S: u64 = 1_000;

pub(super) fn producer_performance(job: &Job<'_>) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    job.topic(&broker, TOPIC, 6, None)?;
    let options = ["--num-records", "2000000000", "--throughput", "-1", "--reporting-interval", "1000"];
    let mut tool = Tool::start(job, &broker, "ProducerPerformance", &options)?;
    // Warm-up and run together may take half of the free space.
    let records_max = disk::free_bytes(&job.context.dir) as f64 / 4.0 / RECORD_BYTES;

    // The client is a JVM too, so it gets the same warm-up against either broker.
    let (begin, mut warm_up) = (Instant::now(), WarmUp::new(vec![broker.pid(), tool.child.0.id()]));
    while !is_warm(job, begin, &warm_up) && warm_up.rates.iter().sum::<f64>() < records_max {
        let report = tool.next(Report::parse)?;
        warm_up.sample(Instant::now(), report.records_per_s);
    }

    let sample = || Sample::now(slice::from_ref(&broker), &job.context.dir);
    let (before, client_cpu_s, begin) = (sample(), cpu_s(&tool.child), Instant::now());
    let (mut records, mut latency_ms, mut timeline) = (0.0, 0.0, Vec::new());
    while begin.elapsed().as_secs() < job.timing().seconds && records < records_max {
        let report = tool.next(Report::parse)?;
        records += report.records;
        latency_ms += report.records * report.mean_ms;
        timeline.push([report.records_per_s * RECORD_BYTES / 1e6, report.max_ms * 1e3]);
    }

    let (seconds, bytes) = (begin.elapsed().as_secs_f64(), records * RECORD_BYTES);
    let figures = json!({"seconds": seconds, "mb_per_s": bytes / 1e6 / seconds, "mean_us": latency_ms * 1e3 / records,
        "timeline": timeline, "generator_busy": (cpu_s(&tool.child) - client_cpu_s) / seconds});
    let mut figures = with_usage(figures, &before, &sample());
    figures["cpu_s_per_gb"] = json!(figures["cpu_s"].as_f64().map(|cpu_s| cpu_s / (bytes / 1e9)));
    Ok(figures)
}

pub(super) fn end_to_end_latency(job: &Job<'_>) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    job.topic(&broker, TOPIC, 1, None)?;
    let start = |records: u64| {
        Tool::start(job, &broker, "EndToEndLatency", &["--producer-acks", "all", "--num-records", &records.to_string()])
    };

    // The tool's mean covers all of its records, so the broker is warmed by a separate run. It prints a line per 1,000
    // records.
    if job.is_jvm() {
        let (mut tool, begin, mut warm_up) = (start(10_000_000)?, Instant::now(), WarmUp::new(vec![broker.pid()]));
        while !is_warm(job, begin, &warm_up) {
            let since = Instant::now();
            tool.next(|line| line.contains('\t').then_some(()))?;
            warm_up.sample(Instant::now(), since.elapsed().as_secs_f64().recip());
        }
    }

    let sample = || Sample::now(slice::from_ref(&broker), &job.context.dir);
    let (before, begin) = (sample(), Instant::now());
    let mean_us = start(job.timing().seconds.max(1) * ROUND_TRIPS_PER_S)?.next(mean_ms)? * 1e3;

    // Only Ringlog waits for a flush.
    let flush_us = if job.is_jvm() { Some(0.0) } else { job.baseline.flush_us };
    let figures = json!({"seconds": begin.elapsed().as_secs_f64(), "mean_us": mean_us,
        "fio_flush_us": job.baseline.flush_us, "mean_less_flush_us": flush_us.map(|flush_us| mean_us - flush_us)});
    Ok(with_usage(figures, &before, &sample()))
}

fn is_warm(job: &Job<'_>, begin: Instant, warm_up: &WarmUp) -> bool {
    let lasted = begin.elapsed();
    job.warm_up_ran_out(lasted) || lasted.as_secs() >= job.timing().warm_jvm_s && warm_up.is_done()
}

/// A running tool. Dropping it kills the process.
struct Tool {
    class: &'static str,
    child: Process,
    lines: Option<Lines<BufReader<ChildStdout>>>,
    errors: PathBuf,
}

impl Tool {
    fn start(job: &Job<'_>, broker: &Broker, class: &'static str, options: &[&str]) -> Result<Tool, MeasureError> {
        let failed = |error: io::Error| MeasureError::Load { program: class.into(), reason: error.to_string() };
        let errors = broker.dir().join("tool.log");
        let mut child = job
            .kafka_tool(class, broker)
            .args(["--topic", TOPIC, "--record-size", &RECORD_BYTES.to_string()])
            .args(options)
            .stdout(Stdio::piped())
            .stderr(File::create(&errors).map_err(failed)?)
            .spawn()
            .map_err(failed)?;
        let lines = child.stdout.take().map(|stdout| BufReader::new(stdout).lines());
        Ok(Tool { class, lines, child: Process(child), errors })
    }

    /// The next line of output that `parse` accepts.
    fn next<T>(&mut self, parse: impl Fn(&str) -> Option<T>) -> Result<T, MeasureError> {
        self.lines.iter_mut().flatten().map_while(Result::ok).find_map(|line| parse(&line)).ok_or_else(|| {
            let errors = fs::read_to_string(&self.errors).unwrap_or_default();
            MeasureError::Load { program: self.class.into(), reason: format!("exited early: {errors:.2000}") }
        })
    }
}

/// One progress line of ProducerPerformance.
#[derive(Debug, PartialEq)]
pub(super) struct Report {
    pub(super) records: f64,
    records_per_s: f64,
    mean_ms: f64,
    max_ms: f64,
}

impl Report {
    pub(super) fn parse(line: &str) -> Option<Report> {
        let before = |unit: &str| line.split_once(unit)?.0.rsplit(' ').next()?.parse().ok();
        Some(Report {
            records: before(" records sent")?,
            records_per_s: before(" records/sec")?,
            mean_ms: before(" ms avg")?,
            max_ms: before(" ms max")?,
        })
    }
}

fn mean_ms(line: &str) -> Option<f64> {
    line.strip_prefix("Avg latency: ")?.strip_suffix(" ms")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_parsed_and_other_lines_ignored() {
        let line = "250 records sent, 50.5 records/sec (0.05 MB/sec), 0.7 ms avg latency, 4.0 ms max latency.";
        assert_eq!(
            Report::parse(line),
            Some(Report { records: 250.0, records_per_s: 50.5, mean_ms: 0.7, max_ms: 4.0 })
        );
        assert_eq!(Report::parse("WARN no records sent"), None);
        assert_eq!(mean_ms("Avg latency: 1.2500 ms"), Some(1.25));
        assert_eq!(mean_ms("1000\t0.83"), None);
    }
}
