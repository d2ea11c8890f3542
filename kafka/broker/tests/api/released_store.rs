//! A program that implements release 0.3's `Store` for its own type can still run the broker on it. Only
//! these tests make the adapter translate calls: the others have a native storage.
#![expect(deprecated, reason = "written against release 0.3")]

use broker::config::CleanerSettings;
use broker::io::ReplyPart;
use broker::log_dirs::DirId;
// The glob must not import a second trait with the same method names.
use broker::store::*;
use broker::testing::{FetchCall, Memory, MemoryChunk, Outcome, Produced, World, produce_frame, produced, records};
use broker::{Broker, Client, ConnId, Effect, Input, Now, ShardId};
use log_types::FollowerAppendError;
use protocol::Uuid;
use protocol::batch::{BatchView, patch};
use std::net::SocketAddr;
use std::sync::Arc;

const LOG: LogId = LogId(0);
const CONN: ConnId = ConnId(0);
const NOW: Now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };

/// A single log of single-record batches, with only the required methods.
#[derive(Default)]
struct OneLog {
    spec: Option<LogSpec>,
    batches: Vec<MemoryChunk>,
    durable: i64,
}

impl Store for OneLog {
    type Chunk = MemoryChunk;

    fn create(&mut self, spec: &LogSpec) -> LogId {
        self.spec = Some(spec.clone());
        LOG
    }

    fn append(&mut self, _: LogId, batch: Append<'_>) -> Result<(), AppendRefused> {
        let mut bytes = batch.bytes.to_vec();
        patch(&mut bytes, batch.base_offset, batch.leader_epoch);
        self.batches.push(MemoryChunk::from_vec(bytes));
        Ok(())
    }

    fn read(&mut self, _: LogId, range: ReadRange) -> StoreRead<MemoryChunk> {
        StoreRead::Bytes(self.batches[range.from as usize..range.upto as usize].to_vec())
    }

    fn offsets(&self, _: LogId) -> LogOffsets {
        LogOffsets { start: 0, durable: self.durable, end: self.batches.len() as i64 }
    }

    fn configure(&mut self, _: LogId, _: &LogSettings) {}
    fn delete(&mut self, _: LogId) {}
    fn put_aside(&mut self, _: LogId) {}
    fn append_verbatim(&mut self, _: LogId, _: &BatchView<'_>) -> Result<(), VerbatimRefused> {
        Err(VerbatimRefused::Batch("invalid".to_owned()))
    }
    fn truncate_by_epoch(&mut self, _: LogId, _: i32, _: i64) -> Result<(), AppendRefused> {
        Err(AppendRefused::Fenced)
    }
    fn empty_at(&mut self, _: LogId, _: i64) -> Result<(), AppendRefused> {
        Err(AppendRefused::Fenced)
    }
    fn retain_from(&mut self, _: LogId, _: i64) {}
    fn is_fenced(&self, _: LogId) -> bool {
        false
    }
    fn advance_start(&mut self, _: LogId, _: i64) {}
    fn end_of_epoch(&self, _: LogId, _: i32) -> Option<(i32, i64)> {
        let (last, _) = BatchView::parse(self.batches.last()?).ok()?;
        Some((last.leader_epoch(), last.last_offset() + 1))
    }
    fn max_timestamp(&self, _: LogId) -> Option<(i64, i64)> {
        None
    }
    fn first_dirty(&self, _: LogId) -> i64 {
        0
    }
    fn size_bytes(&self, _: LogId) -> u64 {
        0
    }
    fn segments(&self, _: LogId) -> Vec<(i64, i64)> {
        Vec::new()
    }
    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> MemoryChunk {
        MemoryChunk::from_vec(bytes)
    }
    fn rebuilt_bytes(&self) -> usize {
        0
    }
    fn place(&self, _: LogId) -> LogPlace {
        LogPlace { dir: Some(DirId(0)), future: None::<Future> }
    }
    fn move_log(&mut self, _: LogId, _: DirId) -> Result<(), MoveRefused> {
        Err(MoveRefused)
    }
    fn compact(&mut self, _: LogId, _: CompactionTerms) {}
    fn set_cleaner(&mut self, _: &CleanerSettings) {}
    fn put_snapshot(&mut self, _: LogId, _: i64, _: Vec<u8>) {}
}

/// Passes `input` to the broker, and returns the response that it causes.
fn handle<S: Store>(broker: &mut Broker<S>, input: Input<S::Chunk>) -> Option<Outcome> {
    broker.handle(input, NOW);

    let mut response = None;
    while let Some(effect) = broker.poll_effect() {
        let Effect::Reply { parts, .. } = effect else { continue };
        let bytes = parts.into_iter().flat_map(|part| match part {
            ReplyPart::Bytes(bytes) => bytes,
            ReplyPart::Chunk(chunk) => chunk.to_vec(),
        });
        response = Some(Outcome::Reply(bytes.skip(size_of::<i32>()).collect()));
    }
    response
}

#[test]
fn the_broker_produces_to_and_fetches_from_a_released_store() {
    // Another broker builds the metadata image.
    let mut world = World::new(1, 1);
    world.topic("t", 1, &[("retention.ms", "1234")]);
    let image = Arc::clone(world.brokers[0].image());

    let mut broker = Broker::new(OneLog::default(), ShardId(0), 1, Arc::clone(image.settings()));
    broker.publish_image(&image);
    let spec = broker.store().spec.clone().unwrap();
    assert_eq!((spec.topic.as_str(), spec.home, spec.settings.retention_ms), ("t", Home::Any, 1234));

    let address = SocketAddr::from(([127, 0, 0, 1], 9092));
    handle(&mut broker, Input::Opened { conn: CONN, client: Client::new(address, address) });
    let request = |seq, frame| Input::Frame { conn: CONN, seq, frame: MemoryChunk::from_vec(frame) };

    // The response waits until the store reports the record as durable.
    let produce = produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &records(NOW.wall_ms, &["a"]))]);
    assert_eq!(handle(&mut broker, request(0, produce)), None);
    assert_eq!(broker.store().offsets(LOG).end, 1);
    broker.store_mut().durable = 1;
    let response = handle(&mut broker, Input::Store(StoreEvent::Durable { log: LOG, upto: 1 })).unwrap();
    assert_eq!(produced(&response, 9), [Produced::at(0)]);

    let fetch = FetchCall::default();
    let response = handle(&mut broker, request(1, fetch.frame(&[("t", Uuid::ZERO, 0, 0)]))).unwrap();
    assert_eq!(fetch.read(&response).2[0].batches, [0]);
}

#[test]
fn the_adapter_finds_out_why_a_released_store_rejects_a_batch() {
    let batch_of = |epoch| {
        let mut bytes = records(NOW.wall_ms, &["a"]);
        patch(&mut bytes, 0, epoch);
        bytes
    };
    let mut store = OneLog { batches: vec![MemoryChunk::from_vec(batch_of(3))], ..OneLog::default() };

    for (epoch, flipped_bits, expected) in [
        (3, 1, FollowerAppendError::Checksum),
        (2, 0, FollowerAppendError::OlderEpoch { got: 2, last: 3 }),
        (3, 0, FollowerAppendError::BelowEnd { got: 0, end: 1 }),
    ] {
        let mut bytes = batch_of(epoch);
        *bytes.last_mut().unwrap() ^= flipped_bits;
        let (batch, _) = BatchView::parse(&bytes).unwrap();
        let result = <OneLog as broker::internal::LogStorage>::append_as_follower(&mut store, LOG, &batch);
        assert_eq!(result, Err(expected));
    }
}

#[test]
fn the_test_double_is_still_a_released_store() {
    let mut world = World::new(1, 1);
    let topic = world.topic("t", 1, &[("retention.ms", "1234")]);
    let (_, log) = world.log_of(topic, 0);
    let store: &mut Memory = world.brokers[0].store_mut();
    assert_eq!(store.settings_of(log).0.retention_ms, 1234);

    let facts = BatchFacts { base_offset: 0, last_offset: 0, leader_epoch: 0, max_timestamp: NOW.wall_ms };
    let bytes = records(NOW.wall_ms, &["a"]);
    store.full = true;
    assert_eq!(store.append(log, facts.with(&bytes)), Err(AppendRefused::Full));
    store.full = false;
    assert_eq!(store.append(log, facts.with(&bytes)), Ok(()));

    store.flush();
    assert_eq!(store.take_events(), [StoreEvent::Durable { log, upto: 1 }]);
    assert_eq!((store.offsets(log).durable, store.size_bytes(log)), (1, bytes.len() as u64));
}
