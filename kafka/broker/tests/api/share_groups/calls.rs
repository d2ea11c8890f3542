//! Requests about the share group `g` and the topic `t`. Those to the share coordinator are about partition 0.

pub(super) use crate::transactions::rig::{ApiResult, Rig, result_of};
use broker::internal::LogStorage;
use broker::testing::Memory;
use protocol::batch::{Limits, iter_batches};
use protocol::messages::*;

pub(super) const STATE_TOPIC: &str = "__share_group_state";
pub(super) const GROUP: &str = "g";
pub(super) const PRUNE_MS: u64 = 300_000;

/// First offset, last offset, delivery state and delivery count.
pub(super) type Batch = (i64, i64, i8, i16);

pub(super) fn each_rig(statics: &[(&str, &str)], test: impl Fn(&mut Rig)) {
    let defaults = [("share.coordinator.state.topic.num.partitions", "1"), ("group.share.assignment.interval.ms", "0")];
    crate::transactions::rig::each_rig_with(&[&defaults, statics].concat(), test);
}

/// Like `each_rig`, where `g` is empty, has epoch 2, and starts at offset 0 of `t-0`.
pub(super) fn each_group(statics: &[(&str, &str)], test: impl Fn(&mut Rig)) {
    each_rig(statics, |rig| {
        let seq = rig.send(0, &alter_request(0, 0));
        settle(rig);
        assert_eq!(altered(rig, seq), Some(Ok(())));
        test(rig);
    });
}

/// Lets the persister retry once.
pub(super) fn settle(rig: &mut Rig) {
    rig.world.run();
    rig.world.advance(500);
}

pub(super) fn heartbeat_request(member: &str, member_epoch: i32) -> ShareGroupHeartbeatRequest<'static> {
    let (member_id, subscribed_topic_names) = (member.to_owned().into(), Some(vec!["t".into()]));
    ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id,
        member_epoch,
        rack_id: None,
        subscribed_topic_names,
    }
}

/// The member's epoch and partitions.
pub(super) fn heartbeat(rig: &mut Rig, member: &str, epoch: i32) -> ApiResult<(i32, Vec<i32>)> {
    let response = rig.ask(1, &heartbeat_request(member, epoch));
    let topics = response.assignment.unwrap_or_default().topic_partitions;
    result_of(response.error_code)
        .map(|()| (response.member_epoch, topics.into_iter().flat_map(|it| it.partitions).collect()))
}

pub(super) fn describe(rig: &mut Rig) -> share_group_describe::DescribedGroup<'static> {
    rig.ask(1, &ShareGroupDescribeRequest { group_ids: vec![GROUP.into()], ..Default::default() }).groups.remove(0)
}

pub(super) fn alter_request(partition_index: i32, start_offset: i64) -> AlterShareGroupOffsetsRequest<'static> {
    use alter_share_group_offsets::*;
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index, start_offset }];
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
    AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics }
}

pub(super) fn altered(rig: &mut Rig, seq: u64) -> Option<ApiResult> {
    let response = rig.poll_response::<AlterShareGroupOffsetsRequest>(0, seq)?;
    Some(result_of(response.error_code).and_then(|()| result_of(response.responses[0].partitions[0].error_code)))
}

pub(super) fn alter(rig: &mut Rig, partition: i32, start_offset: i64) -> ApiResult {
    let seq = rig.send(0, &alter_request(partition, start_offset));
    altered(rig, seq).unwrap()
}

/// The start offset and lag of each initialized partition.
pub(super) fn offsets(rig: &mut Rig) -> Vec<(i64, i64)> {
    let group =
        describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup { group_id: GROUP.into(), topics: None };
    let group = rig.ask(1, &DescribeShareGroupOffsetsRequest { groups: vec![group] }).groups.remove(0);
    assert_eq!(group.error_code, 0);
    group.topics.iter().flat_map(|it| &it.partitions).map(|it| (it.start_offset, it.lag)).collect()
}

pub(super) fn send_write(
    rig: &mut Rig,
    (state_epoch, leader_epoch): (i32, i32),
    start_offset: i64,
    batches: &[Batch],
) -> u64 {
    use write_share_group_state::*;
    let batch = |&(first_offset, last_offset, delivery_state, delivery_count): &Batch| StateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count,
    };
    let (state_batches, delivery_complete_count) = (batches.iter().map(batch).collect(), batches.len() as i32);
    let partition =
        PartitionData { partition: 0, state_epoch, leader_epoch, start_offset, delivery_complete_count, state_batches };
    let topics = vec![WriteStateData { topic_id: rig.topic_id("t"), partitions: vec![partition] }];
    rig.send(1, &WriteShareGroupStateRequest { group_id: GROUP.into(), topics })
}

pub(super) fn written(rig: &mut Rig, seq: u64) -> Option<ApiResult> {
    Some(result_of(rig.poll_response::<WriteShareGroupStateRequest>(1, seq)?.results[0].partitions[0].error_code))
}

/// `epochs` are the state epoch and the leader epoch.
pub(super) fn write(rig: &mut Rig, epochs: (i32, i32), start_offset: i64, batches: &[Batch]) -> ApiResult {
    let seq = send_write(rig, epochs, start_offset, batches);
    written(rig, seq).unwrap()
}

pub(super) fn read_request(rig: &mut Rig, leader_epoch: i32) -> ReadShareGroupStateRequest<'static> {
    use read_share_group_state::*;
    let topic =
        ReadStateData { topic_id: rig.topic_id("t"), partitions: vec![PartitionData { partition: 0, leader_epoch }] };
    ReadShareGroupStateRequest { group_id: GROUP.into(), topics: vec![topic] }
}

pub(super) fn read(rig: &mut Rig, leader_epoch: i32) -> ApiResult<(i64, Vec<Batch>)> {
    let request = read_request(rig, leader_epoch);
    let response = rig.ask(0, &request);
    let state = &response.results[0].partitions[0];
    let batches =
        state.state_batches.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_state, it.delivery_count));
    result_of(state.error_code).map(|()| (state.start_offset, batches.collect()))
}

pub(super) fn state_log(rig: &mut Rig) -> (&mut Memory, broker::LogId) {
    let (shard, log) = rig.world.log_of(rig.topic_id(STATE_TOPIC), 0);
    (rig.world.brokers[shard].store_mut(), log)
}

/// A letter for each record from the log start on: snapshot, update or tombstone.
pub(super) fn state_records(rig: &mut Rig) -> String {
    let (store, log) = state_log(rig);
    let (start, mut letters) = (<Memory as LogStorage>::offsets(store, log).start, String::new());
    for batch in iter_batches(&store.bytes_of(log)).flatten().filter(|batch| batch.base_offset() >= start) {
        for record in batch.records(&Limits { decompressed_bytes_max: 1 << 20 }).unwrap().iter().flatten() {
            letters.push(record.value.map_or('T', |_| ['S', 'U'][usize::from(record.key.unwrap()[1])]));
        }
    }
    letters
}
