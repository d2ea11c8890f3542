//! Runs the load generator as a pinned child process, and samples the broker's and the host's resource usage.

use super::{Job, MeasureError};
use crate::machine::Ticks;
use crate::peers::process::pinned;
use crate::peers::{Broker, Usage};
use crate::{disk, warm_up};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// What the generator prints when its warm-up is over.
pub const BEGIN: &str = "begin";

const UNTIL_FLAT: &str = "--warm-up-until-flat";

/// The generator's commands that take `--threads`.
const THREADED: &[&str] = &["produce", "keyed", "commit", "fetch", "end-to-end", "catch-up"];

/// A snapshot of the resource usage of the brokers and the host.
pub(super) struct Sample {
    /// The highest of any broker.
    peak_resident: u64,
    compiler_cpu_s: f64,
    usage: Usage,
    ticks: Ticks,
    /// The bytes that all processes have written to the measured disk.
    disk_bytes: Option<u64>,
}

impl Sample {
    pub(super) fn now(brokers: &[Broker], dir: &Path) -> Sample {
        let sum = |a: Usage, b: Usage| Usage { cpu_s: a.cpu_s + b.cpu_s, resident: a.resident + b.resident, ..a };
        let usage = brokers.iter().map(Broker::usage).reduce(sum).unwrap_or_default();
        let peak_resident = brokers.iter().map(Broker::peak_resident).max().unwrap_or(0);
        let compiler_cpu_s = brokers.iter().map(|broker| warm_up::compiler_cpu_s(broker.pid())).sum();
        Sample { peak_resident, compiler_cpu_s, usage, ticks: Ticks::now(), disk_bytes: disk::written_bytes(dir) }
    }
}

impl Job<'_> {
    /// Runs `bench <line>` and returns what it measured, with what the broker used meanwhile. Spaces separate the
    /// arguments.
    pub(super) fn drive(&self, broker: &Broker, line: &str) -> Result<Value, MeasureError> {
        self.drive_all(std::slice::from_ref(broker), line)
    }

    /// Like [`Job::drive`], with the combined usage of several brokers.
    pub(super) fn drive_all(&self, brokers: &[Broker], line: &str) -> Result<Value, MeasureError> {
        let mut generator =
            pinned(&self.context.cpus.load, std::env::current_exe().map_err(|e| failed(e.to_string()))?);
        generator.args(line.split_whitespace()).args(["--bootstrap", &brokers[0].address.to_string(), "--json"]);
        if THREADED.iter().any(|command| line.starts_with(command)) {
            generator.arg(format!("--threads={}", self.context.cpus.load.count()));
        }
        if let Some(tls) = &self.tls {
            generator.arg("--ca").arg(tls.ca_file());
        }
        let until_flat = line.contains(UNTIL_FLAT);
        if until_flat {
            generator.args(brokers.iter().map(|broker| format!("--jvm-pid={}", broker.pid())));
        }

        let figures = self.watch(brokers, generator)?;
        if until_flat {
            self.warm_up_ran_out(Duration::from_secs_f64(figures["warm_up_s"].as_f64().unwrap_or(0.0)));
        }
        Ok(figures)
    }

    /// Runs only the warm-up of a produce load.
    pub(super) fn warm_up(&self, brokers: &[Broker], line: &str) -> Result<(), MeasureError> {
        let window = self.window(disk::free_bytes(&self.context.dir) / 6 / brokers.len() as u64, 0);
        self.drive_all(brokers, &format!("{line} {window}")).map(drop)
    }

    /// One of Kafka's Java tools on the load's CPUs. The locale fixes the decimal point in its output.
    pub(super) fn kafka_tool(&self, class: &str, broker: &Broker) -> Command {
        let mut command = pinned(&self.context.cpus.load, "java");
        command
            .args(["-Xms512m", "-Xmx512m", "-XX:+UseG1GC", "-Duser.language=en", "-Duser.country=US", "-cp"])
            .arg(format!("{}/*", self.context.tools.kafka_libs.display()))
            .arg(format!("org.apache.kafka.tools.{class}"))
            .args(["--bootstrap-server", &broker.address.to_string()])
            .stdin(Stdio::null());
        command
    }

    /// Runs a generator that prints [`BEGIN`], and at its end a line of JSON.
    pub(super) fn watch(&self, brokers: &[Broker], mut generator: Command) -> Result<Value, MeasureError> {
        let (started, mut warm_up) = (Instant::now(), Duration::ZERO);
        let mut child = generator
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|e| failed(format!("setpriv: {e}; is util-linux installed?")))?;
        let mut before = Sample::now(brokers, &self.context.dir);
        let mut last = String::new();
        let stdout = child.stdout.take().ok_or_else(|| failed("no output".into()))?;
        for line in BufReader::new(stdout).lines() {
            let line = line.map_err(|e| failed(e.to_string()))?;
            if line == BEGIN {
                warm_up = started.elapsed();
                before = Sample::now(brokers, &self.context.dir);
            } else {
                last = line;
            }
        }
        let after = Sample::now(brokers, &self.context.dir);
        let mut stderr_text = String::new();
        if let Some(mut stderr) = child.stderr.take() {
            let _ = stderr.read_to_string(&mut stderr_text);
        }
        let status = child.wait().map_err(|e| failed(e.to_string()))?;
        if !status.success() {
            return Err(failed(stderr_text.trim().to_owned()));
        }
        let mut figures: Value = serde_json::from_str(&last).map_err(|e| failed(format!("{e} in '{last}'")))?;
        figures["warm_up_s"] = json!(warm_up.as_secs_f64());
        Ok(with_usage(figures, &before, &after))
    }

    /// The generator's options for the warm-up and the measurement window.
    pub(super) fn window(&self, warm_bytes_max: u64, bytes_max: u64) -> String {
        let t = self.timing();
        let (warm, requests, until_flat) =
            if self.is_jvm() { (t.warm_jvm_s, t.warm_jvm_requests, UNTIL_FLAT) } else { (t.warm_s, 0, "") };
        format!(
            "--seconds {} --warm-up {warm} --warm-up-requests {requests} --warm-up-max {} \
             --warm-up-bytes-max {warm_bytes_max} --bytes-max {bytes_max} {until_flat}",
            t.seconds, t.warm_jvm_max_s
        )
    }

    /// Runs a load for a window without a limit on bytes, and returns the figures of one side.
    pub(super) fn measure(&self, broker: &Broker, load: &str, side: &str) -> Result<Value, MeasureError> {
        let window = self.window(u64::MAX, u64::MAX);
        Ok(of_side(self.drive(broker, &format!("{load} {window}"))?, side))
    }

    /// Writes `bytes` bytes to a topic, without measuring.
    pub(super) fn fill(
        &self,
        broker: &Broker,
        topic: &str,
        partitions: i32,
        batch: usize,
        bytes: u64,
    ) -> Result<(), MeasureError> {
        let line = format!(
            "produce --topic {topic} --partitions {partitions} --connections {partitions} --depth 2 --batch {batch} \
             --record 1000 --warm-up 0 --seconds 600 --bytes-max {bytes}"
        );
        self.drive(broker, &line).map(drop)
    }
}

fn failed(reason: String) -> MeasureError {
    MeasureError::Load { program: "the load generator".into(), reason }
}

pub(super) fn with_usage(mut figures: Value, before: &Sample, after: &Sample) -> Value {
    let (busy, steal) = after.ticks.shares_since(&before.ticks);
    let seconds = figures["seconds"].as_f64().unwrap_or(f64::NAN);
    let cpu_s = after.usage.cpu_s - before.usage.cpu_s;
    figures["cpu_s"] = json!(cpu_s);
    figures["gateway_cpu_s"] = json!(after.usage.gateway_cpu_s.zip(before.usage.gateway_cpu_s).map(|(a, b)| a - b));
    figures["cpu_share"] = json!(cpu_s / seconds);
    figures["jit_cpu_share"] = json!((after.compiler_cpu_s - before.compiler_cpu_s) / seconds);
    figures["resident_mb"] = json!(after.usage.resident as f64 / 1e6);
    figures["peak_resident_mb"] = json!(after.peak_resident as f64 / 1e6);
    figures["disk_bytes"] = json!(after.disk_bytes.zip(before.disk_bytes).map(|(after, before)| after - before));
    figures["machine_busy"] = json!(busy);
    figures["steal"] = json!(steal);
    figures
}

/// Moves the results of one side to the top level, and derives the CPU time and disk writes per unit of its work.
pub(super) fn of_side(mut figures: Value, side: &str) -> Value {
    let mut inner = figures[side].take();
    let cpu_s = figures["cpu_s"].as_f64().unwrap_or(f64::NAN);
    let seconds = figures["seconds"].as_f64().unwrap_or(f64::NAN);
    let per = |key: &str, unit: f64| cpu_s / (inner[key].as_f64().unwrap_or(f64::NAN) / unit);
    figures["cpu_s_per_gb"] = json!(per("bytes", 1e9));
    figures["cpu_us_per_request"] = json!(per("requests", 1e6));
    // A JVM that is still compiling is not charged for it.
    let compiling_s = figures["jit_cpu_share"].as_f64().unwrap_or(0.0).max(0.0) * seconds;
    let records = inner["records_per_s"].as_f64().map(|per_s| per_s * seconds).filter(|records| *records > 0.0);
    figures["records_per_cpu_s"] = json!(records.map(|records| records / (cpu_s - compiling_s)));
    let gateway = figures["gateway_cpu_s"].as_f64().zip(inner["bytes"].as_f64());
    figures["gateway_cpu_s_per_gb"] = json!(gateway.map(|(cpu_s, bytes)| cpu_s / (bytes / 1e9)));
    let written = figures["disk_bytes"].as_f64().zip(inner["bytes"].as_f64());
    figures["disk_bytes_per_byte"] = json!(written.map(|(disk, payload)| disk / payload));
    if let (Some(out), Some(inner)) = (figures.as_object_mut(), inner.as_object_mut()) {
        out.remove(side);
        out.append(inner);
    }
    figures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_related_to_what_was_done() {
        let driven = json!({"cpu_s": 2.0, "disk_bytes": 12e9, "seconds": 4.0, "writes": {"bytes": 8e9, "requests": 1_000_000, "p99_us": 7}});
        let figures = of_side(driven, "writes");
        assert_eq!(figures["cpu_s_per_gb"], 0.25);
        assert_eq!(figures["cpu_us_per_request"], 2.0);
        assert_eq!(figures["disk_bytes_per_byte"], 1.5);
        assert_eq!(figures["p99_us"], 7);
        assert!(figures.get("writes").is_none());
    }

    #[test]
    fn records_per_cpu_second_leave_out_the_jit_compiler() {
        let driven = json!({"cpu_s": 3.0, "jit_cpu_share": 0.25, "seconds": 4.0, "writes": {"records_per_s": 500}});
        assert_eq!(of_side(driven, "writes")["records_per_cpu_s"], 1_000.0);
    }
}
