//! A plain or idempotent producer that outlives many faults, with several requests in flight and several batches per
//! request.
//!
//! An idempotent producer retries unacknowledged batches in order and with the same sequences, as Kafka's clients do. A
//! plain producer never retries, so any duplicate is the broker's fault.

use crate::check::Violation;
use crate::history::{Acked, History};
use crate::partitions::Partition;
use crate::random::Random;
use crate::record::{Identity, value};
use crate::requests::{self, ProduceEntry, Produced};
use crate::wire::{Connection, WireError};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::client::InFlight;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Kafka's brokers remember the last five batches of a producer and partition, so no more may be unacknowledged.
const IN_FLIGHT_MAX: usize = 5;
/// The most that one producer sends between two faults, so that reading everything back stays fast.
const BYTES_MAX: usize = 3 << 20;
/// The same limit for a long load, most of which retention deletes.
const LONG_BYTES_MAX: usize = 24 << 20;
/// The percentage of a long load's requests that go only to the logs with retention.
const RETAINED_PERCENT: u64 = 96;
const RECORDS_MAX: u64 = 20;
const ENTRIES_MAX: u64 = 3;
/// How long a producer waits before it retries after an error.
const BACK_OFF: Duration = Duration::from_millis(3);
const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// The state of one producer, which is kept across faults.
#[derive(Debug)]
pub struct Producer {
    number: u32,
    /// The producer id and epoch, once an idempotent producer has obtained them.
    id: Option<(i64, i16)>,
    is_idempotent: bool,
    random: Random,
    /// The next sequence for each partition.
    next: Vec<u64>,
    /// Batches to be sent, or sent again.
    pending: VecDeque<Request>,
}

/// A request that still has unacknowledged batches.
#[derive(Clone, Debug)]
struct Request {
    batches: Vec<Batch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Batch {
    partition: usize,
    first: u64,
    count: u32,
}

/// What a load runs against.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// The broker.
    pub address: SocketAddr,
    /// The partitions.
    pub partitions: &'a [Partition],
    /// Where the clients record their history.
    pub history: &'a History,
    /// Set when the fault has happened.
    pub stop: &'a AtomicBool,
    /// Whether this is a long load, which writes heavily to a few logs.
    pub is_long: bool,
}

impl Producer {
    /// Creates producer `number` of a trial. Even-numbered producers are idempotent.
    pub fn new(number: u32, partitions: usize, seed: u64) -> Producer {
        Producer {
            number,
            id: None,
            is_idempotent: Producer::is_idempotent(number),
            random: Random::new(seed),
            next: vec![0; partitions],
            pending: VecDeque::new(),
        }
    }

    /// Whether the producer of that number is idempotent.
    pub fn is_idempotent(number: u32) -> bool {
        number.is_multiple_of(2)
    }

    /// Produces until the connection breaks or `stop` is set. Connection errors are expected; wrong responses are
    /// reported.
    pub fn run(&mut self, target: Target<'_>) {
        let pause = match self.random.below(3) {
            _ if target.is_long => None,
            0 => None,
            1 => Some(Duration::from_micros(300)),
            _ => Some(Duration::from_millis(2)),
        };
        let mut session = Session { producer: self, target, in_flight: VecDeque::new(), rejected: VecDeque::new() };
        let result = session.run(pause);
        session.end();
        target.history.report_error(result);
    }

    /// Builds a request for up to three partitions, in ascending order.
    fn build_request(&mut self, target: Target<'_>) -> Request {
        let Target { partitions, history, .. } = target;
        let only_retained = target.is_long && self.random.chance(RETAINED_PERCENT);
        let eligible: Vec<usize> =
            (0..partitions.len()).filter(|&at| !only_retained || partitions[at].retained_bytes.is_some()).collect();
        let mut chosen: Vec<usize> = (0..=self.random.below(ENTRIES_MAX))
            .map(|_| eligible[self.random.below(eligible.len() as u64) as usize])
            .collect();
        chosen.sort_unstable();
        chosen.dedup();
        let batches = chosen.into_iter().map(|partition| {
            let (first, count) = (self.next[partition], 1 + self.random.below(RECORDS_MAX) as u32);
            self.next[partition] += u64::from(count);
            // Record this before sending, so that the check never takes these records for phantoms.
            history.partition(partition).sent.insert(self.number, self.next[partition]);
            Batch { partition, first, count }
        });
        Request { batches: batches.collect() }
    }

    fn encode(&self, salt: u64, batch: &Batch) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        if let Some((id, epoch)) = self.id {
            builder = builder.producer(id, epoch, batch.first as i32);
        }
        for n in 0..u64::from(batch.count) {
            let identity =
                Identity { producer: self.number, partition: batch.partition as u32, sequence: batch.first + n };
            builder.append(TIMESTAMP_MS, None, Some(&value(salt, identity)), &[]);
        }
        builder.build()
    }
}

/// A producer's state for one connection.
struct Session<'a> {
    producer: &'a mut Producer,
    target: Target<'a>,
    in_flight: VecDeque<(InFlight, Request)>,
    /// Requests that got an error, oldest first. They are retried only once all later requests have their responses.
    rejected: VecDeque<Request>,
}

impl Session<'_> {
    fn run(&mut self, pause: Option<Duration>) -> Result<(), WireError> {
        let mut connection = Connection::open(self.target.address)?;
        if self.producer.is_idempotent && self.producer.id.is_none() {
            let id = requests::init_producer_id(&mut connection)?;
            self.target.history.note_producer_id(id.0);
            self.producer.id = Some(id);
        }
        let (mut bytes, bytes_max) = (0, if self.target.is_long { LONG_BYTES_MAX } else { BYTES_MAX });
        while !self.target.stop.load(Ordering::Relaxed) {
            if self.is_backing_off() || self.in_flight.len() == IN_FLIGHT_MAX || bytes > bytes_max {
                self.wait(&mut connection)?;
            } else if let Err(error) = self.send(&mut connection, &mut bytes) {
                // Responses that arrived before the connection broke still count as acknowledgements.
                while !self.in_flight.is_empty() {
                    self.wait(&mut connection)?;
                }
                return Err(error);
            }
            pause.inspect(|&pause| std::thread::sleep(pause));
        }
        while !self.in_flight.is_empty() {
            self.wait(&mut connection)?;
        }
        Ok(())
    }

    fn is_backing_off(&self) -> bool {
        self.producer.is_idempotent && !self.rejected.is_empty()
    }

    fn send(&mut self, connection: &mut Connection, bytes: &mut usize) -> Result<(), WireError> {
        let Target { history, partitions, .. } = self.target;
        let request = self.producer.pending.pop_front().unwrap_or_else(|| self.producer.build_request(self.target));
        let batches: Vec<Vec<u8>> =
            request.batches.iter().map(|batch| self.producer.encode(history.salt, batch)).collect();
        let entries: Vec<ProduceEntry<'_>> = std::iter::zip(&request.batches, &batches)
            .map(|(batch, bytes)| ProduceEntry { partition: &partitions[batch.partition], batch: bytes })
            .collect();
        *bytes += batches.iter().map(Vec::len).sum::<usize>();
        let acks = if self.producer.random.chance(50) { 1 } else { -1 };
        match requests::produce(connection, acks, &entries) {
            Ok(sent) => self.in_flight.push_back((sent, request)),
            Err(error) => {
                // The request may have arrived anyway, after all those in flight.
                self.producer.pending.push_front(request);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Receives one response, or sleeps if no request is in flight.
    fn wait(&mut self, connection: &mut Connection) -> Result<(), WireError> {
        let Some(&(sent, _)) = self.in_flight.front() else {
            if self.producer.is_idempotent {
                self.requeue();
            }
            std::thread::sleep(BACK_OFF);
            return Ok(());
        };
        let results = requests::produced(connection, sent)?;
        if let Some((_, request)) = self.in_flight.pop_front() {
            self.handle_response(request, &results);
        }
        Ok(())
    }

    fn handle_response(&mut self, request: Request, results: &[Produced]) {
        let is_first_rejection = self.rejected.is_empty();
        let unacked: Vec<Batch> =
            request.batches.into_iter().filter(|batch| !self.settle(batch, results, is_first_rejection)).collect();
        if !unacked.is_empty() {
            self.rejected.push_back(Request { batches: unacked });
        }
    }

    /// Records the batch's result in the history. Returns true if the batch is acknowledged.
    fn settle(&self, batch: &Batch, results: &[Produced], is_first_rejection: bool) -> bool {
        let Target { history, partitions, .. } = self.target;
        let partition = &partitions[batch.partition];
        let result = results.iter().find(|a| a.topic == partition.topic && a.partition == partition.index);
        let (code, offset) = result.map_or((ErrorCode::UnknownServerError.code(), -1), |a| (a.code, a.offset));
        let is_duplicate = code == ErrorCode::DuplicateSequenceNumber.code();
        if code == 0 || is_duplicate {
            let offset = (!is_duplicate && offset >= 0).then_some(offset);
            let acked = Acked { offset, producer: self.producer.number, first: batch.first, count: batch.count };
            let is_late = history.is_power_cut();
            let mut known = history.partition(batch.partition);
            if is_late {
                known.late.push(acked)
            } else {
                known.acked.push(acked)
            }
            return !is_late;
        }
        let is_out_of_order = [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::UnknownProducerId]
            .iter()
            .any(|error| error.code() == code);
        if is_out_of_order && is_first_rejection {
            // Everything before it in this partition was acknowledged, so it cannot be out of order.
            history.report(Violation::Rejected {
                partition: partition.to_string(),
                code,
                producer: self.producer.number,
                sequence: batch.first,
            });
        }
        false
    }

    /// Queues all unacknowledged requests for retry, in their original order.
    fn requeue(&mut self) {
        while let Some(request) = self.rejected.pop_back() {
            self.producer.pending.push_front(request);
        }
    }

    /// Handles a closed connection. An idempotent producer keeps its unacknowledged requests.
    fn end(&mut self) {
        if !self.producer.is_idempotent {
            self.producer.pending.clear();
            return;
        }
        while let Some((_, request)) = self.in_flight.pop_back() {
            self.producer.pending.push_front(request);
        }
        self.requeue();
    }
}
