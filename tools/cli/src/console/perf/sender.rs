//! The send loop of `kafka-producer-perf-test`: it paces records, commits transactions and times each acknowledgement.

use super::payload::{Payloads, Random};
use super::stats::Stats;
use crate::console::interrupt::Interrupt;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use client::producer::{Decision, Producer};
use client::record::ProducerRecord;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The longest wait before an interrupt is noticed.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(100);

/// Responses are read at least this often while records are generated, which bounds the error of a latency.
const POLL_INTERVAL: Duration = Duration::from_micros(200);

pub(super) struct Workload {
    pub(super) records: u64,
    pub(super) warm_up_records: u64,
    /// Infinite when unthrottled.
    pub(super) records_per_s: f64,
    pub(super) transaction_duration: Option<Duration>,
    pub(super) reporting_interval: Duration,
}

/// A record that awaits its acknowledgement.
struct Pending {
    since: Instant,
    bytes: usize,
    is_warm_up: bool,
}

struct Sender<'a, 'io> {
    producer: Producer,
    workload: &'a Workload,
    io: &'a mut Io<'io>,
    /// By partition, in the order of their acknowledgements.
    pending: Vec<VecDeque<Pending>>,
    polled: Instant,
    total: Stats,
    window: Stats,
    /// From the first record after the warm-up, if there is one.
    steady: Option<Stats>,
    has_announced_steady: bool,
}

/// Sends until the workload ends, an interrupt or the first failed record, and prints the summary of what was
/// acknowledged.
pub(super) fn run(
    producer: Producer,
    workload: &Workload,
    payloads: Payloads,
    interrupt: &Interrupt,
    io: &mut Io<'_>,
) -> Result<Stats, Failure> {
    let now = Instant::now();
    let mut sender = Sender {
        producer,
        workload,
        io,
        pending: Vec::new(),
        polled: now,
        total: Stats::new(now),
        window: Stats::new(now),
        steady: None,
        has_announced_steady: false,
    };
    let outcome = sender.send_all(payloads, interrupt);
    let end = Instant::now();
    if outcome.is_err() {
        // An open transaction would block `read_committed` consumers. If this fails too, the coordinator times it out.
        let _ = sender.producer.end_transaction(Decision::Abort);
    }

    interrupt.end_line(sender.io);
    writeln!(sender.io.out, "{}", sender.total.summary_line("records", end))?;
    if let Some(steady) = &sender.steady {
        writeln!(sender.io.out, "{}", steady.summary_line("steady state records", end))?;
    }
    outcome.map(|()| sender.total)
}

/// Prints the producer's notices, and fails if a record has failed permanently.
pub(super) fn check(producer: &mut Producer, io: &mut Io<'_>) -> Outcome {
    producer.take_notices().into_iter().for_each(|notice| io.notice(notice));
    producer.take_lost().into_iter().next().map_or(Ok(()), |(_, failure)| Err(failure))
}

impl Sender<'_, '_> {
    fn send_all(&mut self, mut payloads: Payloads, interrupt: &Interrupt) -> Outcome {
        let (mut random, mut transaction_since, mut index) = (Random::default(), None, 0);
        while index < self.workload.records && !interrupt.is_requested() {
            let now = Instant::now();
            let age = transaction_since.map(|since| now - since);
            if age.zip(self.workload.transaction_duration).is_some_and(|(age, duration)| age >= duration) {
                transaction_since = None;
                self.flush_and_commit()?;
                continue;
            }

            let early_s = index as f64 / self.workload.records_per_s - (now - self.total.since).as_secs_f64();
            if early_s > 0.0 {
                self.wait(Duration::from_secs_f64(early_s.min(WAIT_MAX.as_secs_f64())))?;
                continue;
            }

            transaction_since.get_or_insert(now);
            self.send(index, payloads.value(index, &mut random), now)?;
            index += 1;
        }
        self.flush_and_commit()
    }

    /// As in Kafka's tool, the latency includes any wait for room in the buffer.
    fn send(&mut self, index: u64, value: &[u8], now: Instant) -> Outcome {
        if index > 0 && index == self.workload.warm_up_records {
            (self.steady, self.window) = (Some(Stats::new(now)), Stats::new(now));
        }
        while !self.producer.has_room() {
            self.wait(WAIT_MAX)?;
        }

        if let Some(partition) =
            self.producer.place(&ProducerRecord { value: Some(value.into()), ..ProducerRecord::default() }, None)
        {
            let partition = partition as usize;
            self.pending.resize_with(self.pending.len().max(partition + 1), VecDeque::new);
            self.pending[partition].push_back(Pending {
                since: now,
                bytes: value.len(),
                is_warm_up: self.steady.is_none(),
            });
        }
        if now - self.polled >= POLL_INTERVAL {
            self.producer.pump();
            self.polled = Instant::now();
        }
        self.collect()
    }

    fn flush_and_commit(&mut self) -> Outcome {
        self.producer.complete();
        self.collect()?;
        while !self.producer.is_idle() {
            self.wait(WAIT_MAX)?;
        }
        self.producer.end_transaction(Decision::Commit)
    }

    fn wait(&mut self, at_most: Duration) -> Outcome {
        self.producer.wait(None, at_most);
        self.producer.pump();
        self.polled = Instant::now();
        self.collect()
    }

    /// Times the records that were acknowledged since the last call.
    fn collect(&mut self) -> Outcome {
        if self.producer.written() > self.total.records {
            let now = Instant::now();
            for (partition, count) in self.producer.take_written() {
                for record in self.pending[partition as usize].drain(..count as usize) {
                    let latency = now - record.since;
                    self.total.record(latency, record.bytes);
                    match &mut self.steady {
                        Some(_) if record.is_warm_up => continue,
                        Some(steady) => steady.record(latency, record.bytes),
                        None => {}
                    }
                    self.window.record(latency, record.bytes);
                }
            }
            self.report_if_due(now)?;
        }
        check(&mut self.producer, self.io)
    }

    fn report_if_due(&mut self, now: Instant) -> Outcome {
        if self.window.records == 0 || now - self.window.since < self.workload.reporting_interval {
            return Ok(());
        }
        if self.steady.is_some() && !std::mem::replace(&mut self.has_announced_steady, true) {
            writeln!(self.io.out, "In steady state.")?;
        }
        writeln!(self.io.out, "{}", self.window.progress_line(now))?;
        self.window = Stats::new(now);
        Ok(self.io.out.flush()?)
    }
}
