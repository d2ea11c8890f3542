//! Producers: idempotent ones with acks=all and up to five batches in flight, and ones with acks=1 that send each batch once.

use super::actor::Actor;
use super::truth::{Checked, RecordId, ensure};
use broker::PartitionKey;
use protocol::batch::BatchBuilder;
use protocol::messages::InitProducerIdRequest;
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// What a producer sends again after.
const RETRIABLE: [ErrorCode; 7] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::RequestTimedOut,
    ErrorCode::KafkaStorageError,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];

/// One producer id after the other, each for one partition.
pub(super) async fn idempotent(mut me: Actor) -> Checked {
    while !me.scene.is_ending.get() {
        me.sleep_about(50).await;
        let (to, request) = (me.any_node(), InitProducerIdRequest { transactional_id: None, ..Default::default() });
        let Some(answer) = me.ask(to, 4, &request).await? else { continue };
        let answer = answer.read::<InitProducerIdRequest<'_>>("a producer")?;
        if answer.error_code == 0 {
            let id = answer.producer_id;
            ensure!(me.scene.truth.borrow_mut().producer_ids.insert(id), "producer id given twice: {id}");
            session(&mut me, id).await?;
            me.hang_up();
        }
    }
    Ok(())
}

async fn session(me: &mut Actor, producer: i64) -> Checked {
    let (key, records, gap_ms) = (me.any_partition(), me.pick(&[10, 10, 30, 300]), me.pick(&[60, 200]));
    let (mut queue, mut serial, mut leader) = (VecDeque::new(), 0, None);
    // The offset behind each acknowledged batch, by its first serial.
    let mut ends = BTreeMap::new();
    // The first serial of each batch from the oldest unacknowledged one on. A broker remembers five.
    let mut span = Vec::new();
    while me.scene.exists(key) {
        me.sleep_about(gap_ms).await;
        let window = me.pick(&[1, 1, 2, 5]);
        let oldest = queue.front().map_or(serial, |(serials, _): &(Range<i64>, _)| serials.start);
        span.retain(|first| *first >= oldest);
        while span.len() < 5 && queue.len() < window && serial < records && !me.scene.is_ending.get() {
            let serials = serial..serial + me.pick(&[1, 2, 4]);
            span.push(serial);
            serial = serials.end;
            queue.push_back((serials.clone(), batch(me, producer, serials)));
        }
        if queue.is_empty() {
            break;
        }
        leader = leader.or_else(|| leader_of(me, key));
        let Some(to) = leader else { continue };
        // By the time that an answer is read, the node may know better than when it gave it.
        let leader_epoch = me.scene.node(to).replica(key).map(|it| it.leader_epoch);
        for (_, bytes) in &queue {
            send(me, to, key, -1, bytes);
            if !me.is_connected() {
                break;
            } else if me.rng.below(4) == 0 {
                me.sleep_about(5).await;
            }
        }
        // Those that fail stay, in order.
        for (serials, bytes) in std::mem::take(&mut queue) {
            let (code, base) = receive(me).await?;
            me.scene.inspect(key)?;
            let mut truth = me.scene.truth.borrow_mut();
            let log = truth.log(key);
            if code == ErrorCode::None {
                ends.insert(serials.start, base + serials.end - serials.start);
                (base..)
                    .zip(serials)
                    .try_for_each(|(offset, serial)| log.has(offset, RecordId { producer, serial }, None))?;
            } else if RETRIABLE.contains(&code) || !queue.is_empty() {
                leader = None;
                queue.push_back((serials, bytes));
            } else {
                // The batch may have been stored, and removed before this leader copied the log.
                let is_forgotten =
                    matches!(code, ErrorCode::OutOfOrderSequenceNumber | ErrorCode::DuplicateSequenceNumber);
                let earliest = ends.range(..serials.start).next_back().map_or(0, |(_, end)| *end);
                // A leader that has been replaced may lack the batches before it.
                let is_stale = leader_epoch.is_none_or(|epoch| epoch < log.leader_epoch());
                let name = &log.name;
                let is_excused = is_forgotten && (log.compacts || log.start > earliest || is_stale);
                ensure!(
                    is_excused,
                    "refused: node {to} answers {code} to {serials:?} of producer {producer} for {name}"
                );
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Stays with a leader for as long as that takes its records. Nothing is promised of them until they are read.
pub(super) async fn hasty(mut me: Actor) -> Checked {
    let mut producer = 0;
    while !me.scene.is_ending.get() {
        me.sleep_about(50).await;
        let (key, gap_ms) = (me.any_partition(), me.pick(&[5, 80]));
        let Some(to) = leader_of(&mut me, key) else { continue };
        producer -= 1;
        for serial in 0..40 {
            let bytes = batch(&mut me, producer, 2 * serial..2 * serial + 2);
            send(&mut me, to, key, 1, &bytes);
            if receive(&mut me).await?.0 != ErrorCode::None || me.scene.is_ending.get() {
                break;
            }
            me.sleep_about(gap_ms).await;
        }
    }
    Ok(())
}

/// Sends one batch with acks=all to node `to`. True if it is acknowledged within `timeout_ms`.
pub(super) async fn write_once(me: &mut Actor, to: i32, key: PartitionKey, timeout_ms: i32) -> Checked<bool> {
    // The time is unique among these batches, and far from the ids of the producers with acks=1.
    let producer = -(me.now().0 as i64);
    let bytes = batch(me, producer, 0..1);
    let partition_data =
        vec![PartitionProduceData { index: key.index, records: Records::Bytes(&bytes), mirror_at: -1 }];
    let topic_data = vec![TopicProduceData { name: "".into(), topic_id: key.topic, partition_data }];
    me.send(to, 13, &ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topic_data });
    let (code, offset) = receive(me).await?;
    if code == ErrorCode::None {
        me.scene.truth.borrow_mut().log(key).has(offset, RecordId { producer, serial: 0 }, None)?;
    }
    Ok(code == ErrorCode::None)
}

fn leader_of(me: &mut Actor, key: PartitionKey) -> Option<i32> {
    me.look_up(key).map(|state| state.leader).filter(|id| *id >= 0)
}

fn batch(me: &mut Actor, producer: i64, serials: Range<i64>) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    if producer >= 0 {
        builder = builder.producer(producer, 0, serials.start as i32);
    }
    for serial in serials {
        let value = [&producer.to_be_bytes()[..], &serial.to_be_bytes(), &vec![7; me.pick(&[0, 100, 900])]].concat();
        builder.append(
            me.scene.world.wall_ms(),
            Some(RecordId { producer, serial }.key().as_bytes()),
            Some(&value),
            &[],
        );
    }
    builder.build()
}

fn send(me: &mut Actor, to: i32, key: PartitionKey, acks: i16, batch: &[u8]) {
    let partition_data = vec![PartitionProduceData { index: key.index, records: Records::Bytes(batch), mirror_at: -1 }];
    let topic_data = vec![TopicProduceData { name: "".into(), topic_id: key.topic, partition_data }];
    me.send(to, 13, &ProduceRequest { transactional_id: None, acks, timeout_ms: 5_000, topic_data });
}

/// The code and the base offset.
async fn receive(me: &mut Actor) -> Checked<(ErrorCode, i64)> {
    let Some(answer) = me.receive().await? else { return Ok((ErrorCode::RequestTimedOut, -1)) };
    let part = &answer.read::<ProduceRequest<'_>>("a producer")?.responses[0].partition_responses[0];
    Ok((part.error_code.try_into().unwrap_or(ErrorCode::UnknownServerError), part.base_offset))
}
