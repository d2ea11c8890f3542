//! Fetch and ListOffsets below the local log, on a whole broker. The tests respond in place of the tiering service.

use super::{Rig, manifest};
use crate::ConnId;
use crate::partition::list_offsets::{EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST_TIERED, MAX_TIMESTAMP};
use crate::partition::request::FetchParams;
use crate::testing::{Call, FetchCall, ask_offsets, body_of, produce, records};
use protocol::batch::{AbortedTransaction, BatchBuilder, Marker};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use protocol::{ApiKey, ErrorCode, Reader, Uuid};
use std::ops::Range;
use tiering::request::{Block, Failure, Operation, Request, Response};
use tiering::summary::Summary;

const LIST_VERSION: i16 = 10;

fn batch(offset: i64, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new().position(offset, 0);
    builder.append(timestamp, None, Some(b"value"), &[]);
    builder.build()
}

fn block(offsets: Range<i64>, present: &[i64]) -> Block {
    let batches = present.iter().flat_map(|offset| batch(*offset, 0)).collect();
    Block { offsets, batches, aborted: Vec::new(), following: Vec::new() }
}

impl Rig {
    /// Offsets 0 to 3 are only in the bucket. Their largest timestamp is `lead_ms` above that of the local records.
    fn offloaded(lead_ms: i64) -> Rig {
        let mut rig = Rig::new();
        rig.delete_locally(4);
        rig.reach_upload_hold();
        let max_timestamp = rig.world.now.wall_ms + lead_ms;
        assert_eq!(rig.describe(&manifest(0, 4).map(|summary| Summary { max_timestamp, ..summary })), 1);
        rig
    }

    /// The reads that the broker has sent after `ms`.
    fn reads_after(&mut self, ms: u64) -> Vec<(u64, Operation)> {
        self.world.run();
        self.world.advance(ms);
        let requests = std::iter::from_fn(|| self.world.brokers[0].poll_remote_request());
        let reads = requests.filter_map(|(ticket, request)| match request {
            Request::Partition(_, it @ (Operation::Read { .. } | Operation::FindTimestamp { .. })) => {
                Some((ticket, it))
            }
            _ => None,
        });
        reads.collect()
    }

    /// Responds to the only pending read, and returns it.
    fn serve_read(&mut self, result: Result<Response, Failure>) -> Operation {
        let [(ticket, operation)] = self.reads_after(0).try_into().unwrap();
        self.world.brokers[0].handle_remote_result(ticket, result, self.world.now);
        self.world.run();
        operation
    }

    fn start_fetch(&mut self, offset: i64) -> (ConnId, u64) {
        let conn = self.world.connect(0);
        let call = FetchCall { max_wait_ms: 20_000, min_bytes: 1 << 19, ..FetchCall::default() };
        (conn, self.world.send(conn, call.frame(&[("t", Uuid::ZERO, 0, offset)])))
    }

    fn fetched(&self, (conn, seq): (ConnId, u64)) -> Option<(ErrorCode, Vec<i64>)> {
        let part = FetchCall::default().read(self.world.outcome(conn, seq)?).2.remove(0);
        Some((part.code, part.batches))
    }

    /// Fetches the offset 0 of `t` together with a record that is in memory.
    fn start_mixed_fetch(&mut self, max_wait_ms: i32) -> (ConnId, u64) {
        let conn = self.world.connect(0);
        if self.world.brokers[0].image().topic("live").is_none() {
            self.world.topic("live", 1, &[]);
            let batch = records(self.world.now.wall_ms, &["value"]);
            produce(&mut self.world, conn, &[("live", 0, &batch[..])]);
        }
        let call = FetchCall { max_wait_ms, ..FetchCall::default() };
        let seq = self.world.send(conn, call.frame(&[("live", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 0, 0)]));
        self.world.run();
        (conn, seq)
    }

    fn batch_counts(&self, (conn, seq): (ConnId, u64)) -> Option<Vec<usize>> {
        let parts = FetchCall::default().read(self.world.outcome(conn, seq)?).2;
        Some(parts.iter().map(|part| part.batches.len()).collect())
    }

    fn start_search(&mut self, timestamp: i64, timeout_ms: i32) -> (ConnId, u64) {
        let partitions = vec![ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level: 0, topics, timeout_ms };
        let frame =
            Call::new(ApiKey::ListOffsets, LIST_VERSION).frame(|writer, version| request.encode(writer, version));
        let conn = self.world.connect(0);
        (conn, self.world.send(conn, frame))
    }

    fn found(&self, (conn, seq): (ConnId, u64)) -> Option<(ErrorCode, i64)> {
        let body = body_of(self.world.outcome(conn, seq)?, ApiKey::ListOffsets, LIST_VERSION);
        let response = ListOffsetsResponse::decode(&mut Reader::new(body), LIST_VERSION).unwrap();
        let part = &response.topics[0].partitions[0];
        Some((ErrorCode::try_from(part.error_code).unwrap(), part.offset))
    }
}

#[test]
fn one_download_completes_every_fetch_that_waits_for_it() {
    let mut rig = Rig::offloaded(0);
    let fetches = [rig.start_fetch(1), rig.start_fetch(1)];
    assert_eq!(rig.fetch(4), (ErrorCode::None, vec![4, 5]));
    assert_eq!(fetches.map(|fetch| rig.fetched(fetch)), [None, None]);

    rig.serve_read(Ok(Response::Block(block(0..6, &[0, 1, 2, 3, 4, 5]))));
    for fetch in fetches {
        assert_eq!(rig.fetched(fetch), Some((ErrorCode::None, vec![1, 2, 3])));
    }
}

#[test]
fn a_fetch_with_local_records_waits_for_its_download() {
    let mut rig = Rig::offloaded(0);
    let fetch = rig.start_mixed_fetch(1);
    rig.world.advance(400);
    rig.serve_read(Ok(Response::Block(block(0..4, &[0, 1, 2, 3]))));
    assert_eq!(rig.batch_counts(fetch), Some(vec![1, 4]));
}

#[test]
fn a_fetch_waits_for_all_downloads_that_fit_its_response_and_no_others() {
    for (partition_bytes, expected) in [(1 << 19, None), (1 << 20, Some(vec![2, 0]))] {
        let mut rig = Rig::offloaded(0);
        let conn = rig.world.connect(0);
        let call = FetchCall { max_wait_ms: 500, max_bytes: 1 << 20, partition_bytes, ..FetchCall::default() };
        let fetch = (conn, rig.world.send(conn, call.frame(&[("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 0, 2)])));
        rig.serve_read(Ok(Response::Block(block(0..2, &[0, 1]))));
        assert_eq!(rig.batch_counts(fetch), expected);

        rig.world.advance(100);
        rig.serve_read(Ok(Response::Block(block(2..4, &[2, 3]))));
        assert_eq!(rig.batch_counts(fetch), expected.or(Some(vec![2, 2])));
    }
}

#[test]
fn a_hanging_download_delays_local_records_once() {
    let mut rig = Rig::offloaded(0);
    let fetch = rig.start_mixed_fetch(20_000);
    assert_eq!((rig.reads_after(499).len(), rig.batch_counts(fetch)), (1, None));
    rig.world.advance(1);
    assert_eq!(rig.batch_counts(fetch), Some(vec![1, 0]));

    let fetch = rig.start_mixed_fetch(20_000);
    assert_eq!(rig.batch_counts(fetch), Some(vec![1, 0]));
}

#[test]
fn a_consumer_that_came_back_too_late_waits_for_a_slow_bucket() {
    for max_wait_ms in [0, 500] {
        let mut rig = Rig::offloaded(0);
        for expected in [[1, 0], [1, 4]] {
            let fetch = rig.start_mixed_fetch(max_wait_ms);
            rig.world.advance(1);
            rig.world.advance(4_000);
            rig.serve_read(Ok(Response::Block(block(0..4, &[0, 1, 2, 3]))));
            assert_eq!(rig.batch_counts(fetch), Some(expected.to_vec()), "{max_wait_ms}");
            rig.world.advance(600_000);
        }
    }
}

#[test]
fn a_read_of_deleted_records_raises_the_log_start_offset() {
    let mut rig = Rig::offloaded(0);
    rig.fetch(0);
    rig.serve_read(Err(Failure::NotCovered(2..4)));
    assert_eq!(rig.describe(&manifest(2, 4)), 1);
    assert_eq!((rig.starts(), rig.fetch(0).0), ((2, 4), ErrorCode::OffsetOutOfRange));
}

#[test]
fn no_failure_of_the_bucket_is_out_of_range() {
    let cause = || "cause".to_owned();
    for failure in
        [Failure::Unavailable(cause()), Failure::Corrupt(cause()), Failure::Fenced, Failure::NotCovered(2..4)]
    {
        let mut rig = Rig::offloaded(0);
        let fetch = rig.start_fetch(1);
        rig.serve_read(Err(failure));
        assert_eq!(rig.fetched(fetch), Some((ErrorCode::KafkaStorageError, vec![])));

        assert_eq!(rig.fetch(1), (ErrorCode::None, vec![]));
        assert_eq!((rig.reads_after(50).len(), rig.reads_after(50).len()), (0, 1));
    }
}

#[test]
fn a_fetch_in_a_gap_at_the_end_of_the_remote_tier_gets_local_records() {
    let mut rig = Rig::offloaded(0);
    rig.fetch(2);
    rig.serve_read(Ok(Response::Block(block(2..4, &[]))));
    assert_eq!(rig.fetch(2), (ErrorCode::None, vec![4, 5]));
}

#[test]
fn a_share_group_gets_the_aborted_transactions_of_the_block() {
    let mut rig = Rig::offloaded(0);
    let aborted = vec![AbortedTransaction { producer_id: 7, first: 1, last: 2 }];
    rig.fetch(0);
    rig.serve_read(Ok(Response::Block(Block { aborted: aborted.clone(), ..block(0..4, &[0, 1, 2, 3]) })));

    let (partitions, params) = (&mut rig.world.brokers[0].partitions, FetchParams::of_leader(0, 1 << 20, true));
    let mut result = partitions.read_from_memory(rig.key, &params).unwrap();
    partitions.prepare_share_fetch_result(rig.key, &params, &mut result);
    assert_eq!(result.aborted, aborted);
}

#[test]
fn aborted_transactions_below_the_local_log_are_forgotten_and_come_from_the_block() {
    let mut rig = Rig::new();
    let (partitions, wall_ms) = (&mut rig.world.brokers[0].partitions, rig.world.now.wall_ms);
    let mut builder = BatchBuilder::new().producer(7, 0, 0).transactional();
    builder.append(wall_ms, None, Some(b"value"), &[]);
    let marker = Marker { is_commit: false, coordinator_epoch: 0 }.to_batch(7, 0, wall_ms);
    assert!(partitions.with_replicas(|replicas| replicas.append_unvalidated(rig.key, &builder.build())).is_ok());
    assert!(partitions.with_replicas(|replicas| replicas.append_unvalidated(rig.key, &marker)).is_ok());
    rig.world.run();
    assert!(rig.partition().producers.transactions.has_aborted_from(0));

    rig.delete_locally(8);
    rig.reach_upload_hold();
    assert_eq!(rig.describe(&manifest(0, 8)), 1);
    assert!(!rig.partition().producers.transactions.has_aborted_from(0));

    let aborted = vec![AbortedTransaction { producer_id: 7, first: 6, last: 7 }];
    rig.fetch(6);
    rig.serve_read(Ok(Response::Block(Block { aborted: aborted.clone(), ..block(6..8, &[6, 7]) })));
    let params = FetchParams::of_leader(6, 1 << 20, true);
    assert_eq!(rig.world.brokers[0].partitions.read_from_memory(rig.key, &params).unwrap().aborted, aborted);
}

#[test]
fn downloads_keep_to_the_fetch_quota() {
    let mut rig = Rig::offloaded(0);
    rig.world.brokers[0].partitions.bucket.settings.fetch_bytes_per_s = 1 << 18;
    rig.fetch(0);
    assert_eq!(rig.reads_after(0).len(), 1);

    // One block takes four seconds of the quota, of which one was unused before.
    rig.fetch(2);
    assert_eq!((rig.reads_after(2_900).len(), rig.reads_after(1_200).len()), (0, 1));
}

#[test]
fn the_sentinels_tell_the_tiers_apart_without_a_request() {
    let mut rig = Rig::offloaded(-1);
    let conn = rig.world.connect(0);
    let timestamps = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD, MAX_TIMESTAMP];
    let offsets = timestamps.map(|timestamp| ask_offsets(&mut rig.world, conn, 11, &[("t", 0, timestamp)])[0].2);
    assert_eq!((offsets, rig.reads_after(0).len()), ([0, 4, 3, 4, 4], 0));
}

#[test]
fn a_search_tries_the_bucket_and_then_the_local_log() {
    let mut rig = Rig::offloaded(10);
    let now_ms = rig.world.now.wall_ms;
    for (timestamp, result, expected) in [
        (now_ms, Ok(Some(batch(3, now_ms))), (ErrorCode::None, 3)),
        (now_ms, Ok(None), (ErrorCode::None, 4)),
        (MAX_TIMESTAMP, Ok(Some(batch(2, now_ms + 10))), (ErrorCode::None, 2)),
        (now_ms, Err(Failure::NotCovered(0..2)), (ErrorCode::KafkaStorageError, -1)),
    ] {
        let search = rig.start_search(timestamp, 0);
        rig.serve_read(result.map(Response::Batch));
        assert_eq!(rig.found(search), Some(expected));
    }
}

#[test]
fn a_search_covers_what_local_retention_deletes_meanwhile() {
    let mut rig = Rig::offloaded(0);
    let now_ms = rig.world.now.wall_ms;
    let search = rig.start_search(now_ms, 0);
    rig.world.run();
    rig.delete_locally(5);
    rig.serve_read(Ok(Response::Batch(None)));

    let second = rig.serve_read(Ok(Response::Batch(Some(batch(4, now_ms)))));
    assert!(matches!(second, Operation::FindTimestamp { offsets: Range { start: 4, end: 5 }, .. }), "{second:?}");
    assert_eq!(rig.found(search), Some((ErrorCode::None, 4)));
}

#[test]
fn a_search_ends_at_the_timeout_of_its_request() {
    let mut rig = Rig::offloaded(0);
    let search = rig.start_search(0, 700);
    assert_eq!((rig.reads_after(699).len(), rig.found(search)), (1, None));
    rig.world.advance(1);
    assert_eq!(rig.found(search), Some((ErrorCode::RequestTimedOut, -1)));
}
