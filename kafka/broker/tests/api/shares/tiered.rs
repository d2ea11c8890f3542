//! The records are only in the bucket, which is slow or fails. If this breaks, an outage makes a queue drop messages.

use super::dead_letters::{ENABLE, enable, letters};
use super::queue::*;
use broker::config::resource::ResourceType;
use broker::internal::{EVER_TIERED, LogStorage, REMOTE_STORAGE_URL};
use broker::metadata::record;
use broker::store::StorageEvent;
use broker::testing::Memory;
use tiering::request::{Block, Failure, Operation, Request, Response};

/// A fetch waits for a download as long as for records.
const BUCKET: &[(&str, &str)] = &[(REMOTE_STORAGE_URL, "file:///bucket"), ("remote.fetch.max.wait.ms", "200")];

/// Enables tiered storage, and deletes the local records of partition 0 below `start`. Returns their block.
fn offload(q: &mut Queue<'_>, start: i64) -> Block {
    let world = &mut q.rig.world;
    let enabling = ["remote.storage.enable", EVER_TIERED];
    world.change(&enabling.map(|key| record::config(ResourceType::Topic, "t", key, Some("true"))));

    let (shard, id) = world.log_of(q.topic, 0);
    let broker = &mut world.brokers[shard];
    let batches = broker.store().bytes_of(id);
    <Memory as LogStorage>::advance_log_start(broker.store_mut(), id, start);
    broker.store_mut().lose_below(id, start);
    broker.handle_storage_event(&StorageEvent::LogStartAdvanced { id, start }, world.now);
    Block { offsets: 0..start, batches, aborted: Vec::new(), following: Vec::new() }
}

/// Responds to the only pending download.
fn serve_download(q: &mut Queue<'_>, result: Result<Block, Failure>) {
    let world = &mut q.rig.world;
    let (shard, _) = world.log_of(q.topic, 0);
    let broker = &mut world.brokers[shard];
    let mut requests = Vec::from_iter(std::iter::from_fn(|| broker.poll_remote_request()));
    requests.retain(|(_, request)| matches!(request, Request::Partition(_, Operation::Read { .. })));
    assert_eq!(requests.len(), 1);
    broker.handle_remote_result(requests[0].0, result.map(Response::Block), world.now);
}

#[test]
fn a_late_or_failed_download_skips_no_record_and_counts_no_delivery() {
    each_queue_with(BUCKET, |q| {
        let [a] = &mut q.members();
        q.produce(0, &[2, 1]);
        let block = offload(q, 2);
        assert_eq!(q.fetch(a, 10), []);

        q.rig.world.advance(WAIT_MS);
        serve_download(q, Err(Failure::Unavailable("timed out".to_owned())));
        let response = q.fetch_with(a, |_| {});
        let partition = response.responses[0].partitions.iter().find(|it| it.partition_index == 0).unwrap();
        assert_eq!(result_of(partition.error_code), Err(ErrorCode::KafkaStorageError));

        q.rig.world.advance(WAIT_MS);
        serve_download(q, Ok(block));
        assert_eq!(q.fetch(a, 10), [(0, 2, 1)]);
    });
}

#[test]
fn a_tiered_partition_gets_its_turn_beside_one_that_always_has_records() {
    each_queue_with(BUCKET, |q| {
        let [a] = &mut q.members();
        assert_eq!(q.fetch(a, 1), []);
        q.produce(0, &[1, 1]);
        q.produce(1, &[1, 1, 1]);
        let block = offload(q, 1);

        let mut fetches = (0..2).filter_map(|_| {
            let sent = q.send_fetch(a, |it| it.max_records = 1);
            q.fetched(sent).is_none().then_some(sent)
        });
        let waiting = fetches.next().unwrap();
        q.rig.world.advance(WAIT_MS / 2);
        serve_download(q, Ok(block));
        assert_eq!(q.fetched(waiting), Some(vec![(0, 0, 1)]));
    });
}

#[test]
fn a_dead_letter_waits_for_the_bucket_without_a_time_limit() {
    each_queue_with(BUCKET, |q| {
        q.rig.world.topic("dlq.g", 1, &[(ENABLE, "true")]);
        enable(q);
        q.set("errors.deadletterqueue.copy.record.enable", "true");
        let a = &mut q.member_holding(1);
        let block = offload(q, 1);

        q.ack(a, &[(0, 0, &[REJECT])]).unwrap();
        (0..30).for_each(|_| q.rig.world.advance(4_000));
        assert_eq!((letters(q).len(), q.stored(0)), (0, (0, 0)));

        serve_download(q, Ok(block));
        q.rig.world.advance(WAIT_MS);
        assert_eq!(letters(q), ["t|0|0|g|1|Offset rejected by client.|value"]);
    });
}
