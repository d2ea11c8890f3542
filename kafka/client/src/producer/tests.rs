//! Tests one accumulator alone, and the whole producer against a faulty broker. Each record must be written once and in
//! order, or be reported as lost.

use super::accumulator::{Accumulator, ProducerIdAndEpoch};
use super::batch::RequestId;
use super::send_error::SendError;
use super::{Producer, ProducerSettings, Totals};
use crate::fake::{self, Peer, ReceivedRequest};
use crate::record::ProducerRecord;
use crate::{Client, Error, Settings};
use protocol::batch::{BatchView, Limits};
use protocol::compress::Codec;
use protocol::messages::produce::{PartitionProduceResponse, TopicProduceResponse};
use protocol::messages::{ProduceRequest, ProduceResponse};
use protocol::{ApiKey, ErrorCode};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { id: 7, epoch: 0 };

fn settings() -> ProducerSettings {
    ProducerSettings {
        topic: "t".to_owned(),
        partition: None,
        acks: -1,
        codec: Codec::None,
        batch_size: 400,
        linger: Duration::from_secs(3600),
        retries: 3,
        retry_backoff: Duration::from_millis(1),
        request_timeout: Duration::from_secs(5),
        delivery_timeout: Duration::from_secs(60),
        max_block: Duration::from_secs(5),
        metadata_max_age: Duration::from_secs(300),
        max_request_size: 1 << 20,
        buffer_memory: 1 << 20,
        in_flight_max: 5,
        idempotent: true,
        sync: false,
        transaction: None,
    }
}

fn typed(value: &str) -> ProducerRecord<'_> {
    ProducerRecord { key: None, value: Some(Cow::Borrowed(value.as_bytes())), headers: Vec::new() }
}

/// A batch as `id:sequence values`.
fn shown(bytes: &[u8]) -> String {
    let (batch, _) = BatchView::parse(bytes).expect("a batch");
    batch.check_crc().expect("its checksum");
    format!("{}:{} {}", batch.producer_id(), batch.base_sequence(), values(&batch).join(","))
}

fn values(batch: &BatchView<'_>) -> Vec<String> {
    let records = batch.records(&Limits::default()).expect("records");
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.expect("a value")).into_owned();
    records.iter().map(|record| text(record.expect("a record").value)).collect()
}

/// An accumulator with scripted responses.
struct AccumulatorRig {
    accumulator: Accumulator,
    settings: ProducerSettings,
    totals: Totals,
    now: Instant,
    sent_count: i32,
}

impl AccumulatorRig {
    /// Queues one batch for each string of comma-separated values.
    fn with(batches: &[&str]) -> Self {
        let (accumulator, settings) = (Accumulator::new(Some(PRODUCER)), settings());
        let mut rig =
            AccumulatorRig { accumulator, settings, totals: Totals::default(), now: Instant::now(), sent_count: 0 };
        for batch in batches {
            for value in batch.split(',') {
                rig.accumulator.append(&typed(value), value.len(), 5, &rig.settings);
            }
            rig.accumulator.complete();
        }
        rig
    }

    /// Sends every sendable batch, and returns their descriptions.
    fn send_all(&mut self) -> Vec<String> {
        self.now += Duration::from_millis(2);
        let mut all = Vec::new();
        while let Some(batch) = self.accumulator.sendable(self.now) {
            all.push(shown(&batch.bytes));
            self.accumulator.sent(RequestId { leader: 1, correlation_id: self.sent_count });
            self.sent_count += 1;
        }
        all
    }

    /// Delivers the response to the request with this correlation id.
    fn respond(&mut self, correlation_id: i32, code: ErrorCode) {
        let outcome = Error::check(code as i16, None, String::new).map_err(SendError::from);
        let matching = |request_id: RequestId| request_id.correlation_id == correlation_id;
        self.accumulator.handle_response(matching, &outcome, self.now, &self.settings, &mut self.totals);
    }

    fn reset_producer_id(&mut self, id: i64) {
        assert!(self.accumulator.needs_producer_id());
        self.accumulator.reset_producer_id(ProducerIdAndEpoch { id, epoch: 0 }, &self.settings);
    }

    fn lost(&self) -> u64 {
        self.totals.lost.iter().map(|(records, _)| records).sum()
    }
}

#[test]
fn a_batch_grows_past_its_linger_while_an_earlier_one_is_unsent() {
    let mut rig = AccumulatorRig::with(&["a"]);
    rig.accumulator.append(&typed("b"), 1, 5, &rig.settings);
    let late = Instant::now() + rig.settings.linger;
    assert!(!rig.accumulator.complete_if_due(late, &rig.settings));
    assert_eq!(rig.send_all(), ["7:0 a"]);
    assert!(rig.accumulator.complete_if_due(late, &rig.settings));
}

#[test]
fn a_backoff_that_is_over_is_no_deadline() {
    let mut rig = AccumulatorRig::with(&["a", "b"]);
    rig.send_all();
    (0..2).for_each(|number| rig.respond(number, ErrorCode::NotLeaderOrFollower));
    assert_eq!(rig.send_all(), ["7:0 a"]);
    rig.accumulator.expire(rig.now, &rig.settings, &mut rig.totals);
    assert!(rig.accumulator.deadline(&rig.settings) > Some(rig.now));
}

#[test]
fn sequences_are_consecutive_and_acknowledged_batches_are_removed() {
    let mut rig = AccumulatorRig::with(&["a,b", "c", "d"]);
    assert_eq!(rig.send_all(), ["7:0 a,b", "7:2 c", "7:3 d"]);
    (0..3).for_each(|number| rig.respond(number, ErrorCode::None));
    assert_eq!((rig.accumulator.is_empty(), rig.totals.written, rig.lost()), (true, 4, 0));
}

#[test]
fn a_retriable_error_resends_all_batches_in_order() {
    let mut rig = AccumulatorRig::with(&["a", "b", "c"]);
    rig.send_all();
    rig.respond(0, ErrorCode::NotLeaderOrFollower);
    rig.respond(1, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(rig.send_all(), [""; 0], "one is still in flight");
    rig.respond(2, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(rig.send_all(), ["7:0 a"], "a retry is sent alone");
    rig.respond(3, ErrorCode::None);
    assert_eq!(rig.send_all(), ["7:1 b", "7:2 c"]);
}

#[test]
fn after_a_fatal_error_later_batches_get_a_new_producer_id() {
    let mut rig = AccumulatorRig::with(&["a,b", "c", "d"]);
    rig.send_all();
    rig.respond(0, ErrorCode::InvalidRecord);
    rig.respond(1, ErrorCode::OutOfOrderSequenceNumber);
    rig.respond(2, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(rig.lost(), 2);
    assert_eq!(rig.send_all(), [""; 0], "with the old producer id nothing can be written");
    rig.reset_producer_id(8);
    assert_eq!(rig.send_all(), ["8:0 c", "8:1 d"]);
}

#[test]
fn an_oversized_batch_is_split_and_only_an_oversized_record_is_lost() {
    let mut rig = AccumulatorRig::with(&["a,b,c", "d"]);
    rig.send_all();
    rig.respond(0, ErrorCode::MessageTooLarge);
    rig.respond(1, ErrorCode::OutOfOrderSequenceNumber);
    rig.reset_producer_id(8);
    assert_eq!(rig.send_all(), ["8:0 a"], "a retry is sent alone");
    rig.respond(2, ErrorCode::MessageTooLarge);
    assert_eq!(rig.lost(), 1);
    rig.reset_producer_id(9);
    assert_eq!(rig.send_all(), ["9:0 b,c"], "a retry is sent alone");
    rig.respond(3, ErrorCode::None);
    assert_eq!(rig.send_all(), ["9:2 d"]);
}

#[test]
fn after_the_last_retry_later_batches_get_a_new_producer_id() {
    let mut rig = AccumulatorRig::with(&["a", "b"]);
    assert_eq!(rig.send_all(), ["7:0 a", "7:1 b"]);
    rig.respond(1, ErrorCode::OutOfOrderSequenceNumber);
    rig.respond(0, ErrorCode::NotEnoughReplicas);
    for number in 2..5 {
        assert_eq!(rig.send_all(), ["7:0 a"], "{number}");
        rig.respond(number, ErrorCode::NotEnoughReplicas);
    }
    assert_eq!(rig.lost(), 1);
    // The outcome of `a` is unknown, so `b` is first retried with its old sequence number.
    assert_eq!(rig.send_all(), ["7:1 b"]);
    rig.respond(5, ErrorCode::OutOfOrderSequenceNumber);
    rig.reset_producer_id(8);
    assert_eq!(rig.send_all(), ["8:0 b"]);
}

#[test]
fn expired_batches_fail_with_the_last_error() {
    let mut rig = AccumulatorRig::with(&["a", "b"]);
    let why = crate::failure::Failure::failed("nobody home");
    rig.accumulator.back_off(rig.now + Duration::from_secs(9), &why);
    assert_eq!(rig.send_all(), [""; 0]);
    rig.accumulator.expire(rig.now + Duration::from_secs(61), &rig.settings, &mut rig.totals);
    let lost: Vec<_> = rig.totals.lost.iter().map(|(records, failure)| (*records, failure.message.as_str())).collect();
    assert_eq!(lost, [(1, "nobody home"), (1, "nobody home")]);
    assert!(rig.accumulator.is_empty());
}

/// With a new producer id, a batch that was written but not acknowledged would be duplicated.
#[test]
fn an_unknown_outcome_is_resolved_before_the_producer_id_changes() {
    let mut rig = AccumulatorRig::with(&["a", "b,c"]);
    rig.send_all();
    rig.respond(0, ErrorCode::RequestTimedOut);
    rig.respond(1, ErrorCode::MessageTooLarge);
    assert_eq!(rig.send_all(), ["7:0 a"]);
    assert!(!rig.accumulator.needs_producer_id());
    rig.respond(2, ErrorCode::None);
    rig.reset_producer_id(8);
    assert_eq!(rig.send_all(), ["8:0 b"]);
}

/// A model of one partition on a broker, with idempotence and injected faults.
#[derive(Default)]
struct Model {
    values: Vec<String>,
    /// The sequence range of each written batch, by producer id. The end is exclusive.
    batches: BTreeMap<i64, Vec<(i32, i32)>>,
    random: u64,
    in_flight_seen: usize,
    /// The most records that a batch may have.
    records_max: i32,
}

impl Model {
    fn draw(&mut self, of: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % of
    }

    fn write(&mut self, batch: &BatchView<'_>) -> ErrorCode {
        let written = self.batches.entry(batch.producer_id()).or_default();
        if written.iter().rev().take(5).any(|(first, _)| *first == batch.base_sequence()) {
            return ErrorCode::None;
        }
        if batch.base_sequence() != written.last().map_or(0, |(_, next)| *next) {
            return ErrorCode::OutOfOrderSequenceNumber;
        }
        written.push((batch.base_sequence(), batch.base_sequence() + batch.record_count()));
        self.values.extend(values(batch));
        ErrorCode::None
    }
}

/// Handles a Produce request, with a fault in three of eight cases. Returning false closes the connection.
fn produce(model: &Mutex<Model>, peer: &mut Peer, asked: &ReceivedRequest) -> bool {
    assert_eq!(asked.key, ApiKey::Produce);
    let request = ProduceRequest::decode(&mut asked.body(), asked.version).expect("a request");
    let mut model = model.lock().expect("the model");
    let fault = model.draw(8);
    let mut rows = Vec::new();
    for row in &request.topic_data[0].partition_data {
        let (batch, _) = BatchView::parse(row.records.bytes().expect("records")).expect("a batch");
        let code = match fault {
            // The batch is not written. The client gets an error, or loses the connection.
            0 => ErrorCode::NotLeaderOrFollower,
            1 => return false,
            _ if batch.record_count() > model.records_max => ErrorCode::MessageTooLarge,
            _ => model.write(&batch),
        };
        rows.push(PartitionProduceResponse { index: row.index, error_code: code as i16, ..Default::default() });
    }
    // The batch is written, but the response is lost.
    if fault == 3 {
        return false;
    }
    let topic = TopicProduceResponse { name: "t".into(), partition_responses: rows, ..Default::default() };
    let response = ProduceResponse { responses: vec![topic], ..Default::default() };
    peer.answer(asked, |w, version| response.encode(w, version).expect("a response"));
    true
}

fn producer(address: crate::Address, settings: ProducerSettings) -> Producer {
    let client = Client::connect(Settings { bootstrap: vec![address], ..Settings::default() }).expect("a broker");
    Producer::start(client, settings).expect("a topic")
}

fn drain(producer: &mut Producer) {
    let end = Instant::now() + Duration::from_secs(60);
    producer.complete();
    while !producer.is_idle() && Instant::now() < end {
        producer.pump();
        producer.wait(None, Duration::from_millis(20));
    }
    assert!(producer.is_idle(), "still {} records", producer.waiting());
}

#[test]
fn whatever_a_broker_does_every_record_is_written_once_and_in_order() {
    for seed in 1..=8_u8 {
        let model = Arc::new(Mutex::new(Model {
            random: u64::from(seed),
            records_max: 12 - i32::from(seed),
            ..Model::default()
        }));
        let seen = Arc::clone(&model);
        let address = fake::serve("t", 1, move |peer, asked| produce(&seen, peer, asked));
        let mut producer = producer(address, ProducerSettings { retries: u32::MAX, ..settings() });
        let values: Vec<String> = (0..400).map(|number| format!("record {number} of seed {seed}")).collect();
        values.iter().for_each(|value| producer.send(&typed(value), None));
        drain(&mut producer);
        let model = model.lock().expect("the model");
        assert!(producer.take_lost().is_empty());
        let wrong = model.values.iter().zip(&values).position(|(got, sent)| got != sent);
        assert_eq!((wrong, model.values.len()), (None, 400), "seed {seed}");
        assert_eq!(producer.written(), 400);
    }
}

/// The producer keeps sending to a slow broker, but only up to `in_flight_max` requests.
#[test]
fn requests_are_pipelined_up_to_the_in_flight_limit() {
    let model = Arc::new(Mutex::new(Model::default()));
    let seen = Arc::clone(&model);
    let address = fake::serve("t", 1, move |_, asked| {
        assert_eq!(asked.key, ApiKey::Produce);
        seen.lock().expect("the model").in_flight_seen += 1;
        // The broker never responds, so every further request must have been pipelined.
        true
    });
    let mut producer = producer(address, settings());
    (0..200).for_each(|number| producer.send(&typed(&format!("a record of some length {number}")), None));
    let end = Instant::now() + Duration::from_secs(20);
    let in_flight = || model.lock().expect("the model").in_flight_seen;
    while in_flight() < 5 && Instant::now() < end {
        producer.pump();
        std::thread::sleep(Duration::from_millis(5));
    }
    std::thread::sleep(Duration::from_millis(50));
    producer.pump();
    assert_eq!(in_flight(), 5);
}

#[test]
fn a_slow_broker_causes_backpressure_at_buffer_memory() {
    let address = fake::serve("t", 2, |_, _| true);
    let mut producer = producer(address, ProducerSettings { buffer_memory: 10_000, ..settings() });
    let mut taken = 0;
    while producer.has_room() {
        producer.send(&typed("a record of some length"), None);
        taken += 1;
        assert!(taken < 1_000, "no end");
    }
    assert!(taken > 100, "{taken}");
}

#[test]
fn a_record_that_is_too_large_is_lost_alone() {
    let model = Arc::new(Mutex::new(Model { records_max: 9, ..Model::default() }));
    let seen = Arc::clone(&model);
    let address = fake::serve("t", 1, move |peer, asked| produce(&seen, peer, asked));
    let mut producer = producer(address, ProducerSettings { max_request_size: 100, retries: u32::MAX, ..settings() });
    producer.send(&typed("before"), None);
    producer.send(&typed(&"x".repeat(100)), None);
    producer.send(&typed("behind"), None);
    drain(&mut producer);
    let lost = producer.take_lost();
    assert_eq!((lost.len(), lost[0].0), (1, 1));
    assert!(lost[0].1.message.starts_with("a record of 121 bytes is larger than max.request.size"), "{lost:?}");
    assert_eq!(model.lock().expect("the model").values, ["before", "behind"]);
}
