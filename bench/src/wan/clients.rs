//! The cells in which Kafka's Java client, with its default settings, reaches a broker across the link. `Client.java`
//! drives it.

use super::cells::Impairment;
use super::line::Shrink;
use super::progress::Progress;
use super::traffic::Batch;
use super::{CLEAN, Failure, Link, SETTLE, TOPIC};
use crate::frames;
use crate::load::send_request;
use crate::measure::Context;
use crate::peers::process::pinned;
use crate::peers::regions::RemoteBroker;
use rigs::process::Process;
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

/// How the client reaches the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Gateway,
    /// With this congestion control, and Linux's default buffer limits.
    Tls(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Producer,
    Consumer,
}

/// One cell.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) route: Route,
    pub(super) role: Role,
    pub(super) partitions: usize,
    /// Measures the stall that this causes, instead of the throughput at 1% loss.
    pub(super) shrink: Option<Shrink>,
}

impl Role {
    pub(super) fn name(self) -> &'static str {
        if self == Role::Producer { "producer" } else { "consumer" }
    }
}

impl Client {
    pub(super) fn measure(self, time: Duration, context: &Context) -> Result<Value, Failure> {
        // Over CUBIC, one fetch response takes many seconds.
        let time = if self.shrink.is_some() { time / 2 } else { time * 3 / 2 };
        let link = Link::untuned(CLEAN, if let Route::Tls(congestion) = self.route { congestion } else { "cubic" }, 1)?;
        let mut remote = RemoteBroker::start(self.partitions, &link, context)?;
        if self.route == Route::Gateway {
            remote.add_gateway(&link, context)?;
        }
        if self.role == Role::Consumer {
            link.near.within(|| self.fill(&remote, CLEAN.bytes_per_s * (SETTLE + time).as_secs_f64()))?;
        }

        let [source, settings, log] =
            ["Client.java", "client.properties", "client.log"].map(|name| remote.broker.dir().join(name));
        fs::write(&source, include_str!("Client.java"))?;
        fs::write(&settings, &remote.client_properties)?;
        let mut command = pinned(context.cpus.all(), "java");
        command
            .args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"])
            .args([context.tools.kafka_libs.join("*"), source, self.role.name().into(), settings, TOPIC.into()])
            .stdout(Stdio::piped())
            .stderr(fs::File::create(&log)?);
        Impairment::loss(if self.shrink.is_some() { 0.0 } else { 0.01 }).apply(&link);
        let mut java = link.far.within(|| Ok(Process(command.spawn()?)))?;
        let exited = || format!("the Java client has exited: {}", fs::read_to_string(&log).unwrap_or_default());

        let mut reports = BufReader::new(java.0.stdout.take().ok_or("no pipe")?).lines().map_while(Result::ok);
        reports.next().ok_or_else(exited)?;
        let reader = std::thread::spawn(|| {
            let mut progress = Progress::default();
            reports.filter_map(|line| line.parse().ok()).for_each(|bytes| progress.add(Instant::now(), bytes));
            progress
        });
        std::thread::sleep(SETTLE);
        let seen = self.shrink.map_or(Ok(()), |shrink| link.shrink_mtu(shrink)).map(|()| link.observe(time));
        if java.0.try_wait()?.is_some() {
            return Err(exited().into());
        }
        drop(java);

        let (seen, progress) = (seen?, reader.join().map_err(|_| "the reader panicked")?);
        let link_rate = seen.payload_rates[usize::from(self.role == Role::Producer)];
        Ok(json!({
            "mbit_per_s": progress.rate(&seen.window, link_rate).json(8e-6),
            "stall_ms": progress.longest_stall(&seen.window).json(1e3),
            "host_busy": seen.host_busy,
        }))
    }

    fn fill(self, remote: &RemoteBroker, bytes: f64) -> Result<(), Failure> {
        // Four fit into the default `max.partition.fetch.bytes`.
        let batch = Batch::new(260_000, 1_000).bytes;
        for index in 0..bytes as usize / batch.len() {
            let request = frames::produce(TOPIC, (index % self.partitions) as i32, 1, &batch)?;
            frames::produced(&send_request(remote.broker.address, &request)?)?;
        }
        Ok(())
    }
}
