//! Reading, from leaders and followers alike. Whatever a consumer gets is committed from then on.

use super::actor::{Actor, PATIENCE_MS};
use super::truth::{Checked, RecordId, ensure};
use broker::PartitionKey;
use protocol::Reader;
use protocol::batch::{Limits, iter_batches};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

/// Reads a while at one replica, mostly near the end, then at another.
pub(super) async fn roam(mut me: Actor) -> Checked {
    while !me.scene.is_ending.get() {
        me.sleep_about(100).await;
        let key = me.any_partition();
        let Some(state) = me.look_up(key) else { continue };
        let (from, back) = (me.pick(&state.replicas), me.pick(&[0, 5, 20, 200]));
        check_end(&mut me, from, key).await?;
        let mut offset = me.scene.truth.borrow_mut().log(key).committed - back;
        for _ in 0..4 {
            offset = offset.max(me.scene.truth.borrow_mut().log(key).start);
            let Some(next) = fetch(&mut me, from, key, offset).await? else { break };
            offset = next;
        }
    }
    Ok(())
}

/// Reads all that is committed from every replica.
pub(super) async fn audit(me: &mut Actor) -> Checked {
    // A long run leaves more than one client reads in this time, so it counts from the last progress.
    let mut deadline = me.now().plus_millis(PATIENCE_MS);
    for key in me.scene.partitions() {
        me.scene.inspect(key)?;
        let end = me.scene.truth.borrow_mut().log(key).committed;
        for id in me.scene.ids() {
            let mut offset = 0;
            while let Some(replica) = me.scene.replica(id, key) {
                offset = offset.max(replica.offsets.start);
                if offset >= end {
                    break;
                }
                let name = me.scene.truth.borrow_mut().log(key).name.clone();
                ensure!(
                    me.now() < deadline,
                    "stuck: node {id} does not serve {name} from {offset} to {end}, with {replica:?}"
                );
                match fetch(me, id, key, offset).await? {
                    Some(next) if next > offset => (offset, deadline) = (next, me.now().plus_millis(PATIENCE_MS)),
                    _ => me.sleep(100).await,
                }
            }
        }
    }
    Ok(())
}

/// Where to go on; `None` after an error.
async fn fetch(me: &mut Actor, from: i32, key: PartitionKey, mut offset: i64) -> Checked<Option<i64>> {
    let partition = FetchPartition {
        partition: key.index,
        fetch_offset: offset,
        partition_max_bytes: 32 << 10,
        ..Default::default()
    };
    let topics = vec![FetchTopic { topic_id: key.topic, partitions: vec![partition], ..Default::default() }];
    let request = FetchRequest { max_wait_ms: 200, min_bytes: 1, topics, ..Default::default() };
    let Some(answer) = me.ask(from, 13, &request).await? else { return Ok(None) };
    let part = &answer.read::<FetchRequest<'_>>("a consumer")?.responses[0].partitions[0];
    if part.error_code != 0 {
        return Ok(None);
    }
    me.scene.inspect(key)?;
    let mut truth = me.scene.truth.borrow_mut();
    let log = truth.log(key);
    log.committed = log.committed.max(part.high_watermark);
    for batch in iter_batches(part.records.bytes().unwrap_or_default()) {
        let batch = batch?;
        batch.check_crc()?;
        for record in batch.records(&Limits::default())?.iter() {
            let record = record?;
            let mut value = Reader::new(record.value.unwrap_or_default());
            log.has(
                record.offset,
                RecordId { producer: value.i64()?, serial: value.i64()? },
                Some(batch.leader_epoch()),
            )?;
            log.lacks(offset..record.offset, from)?;
            offset = offset.max(record.offset + 1);
        }
        log.lacks(offset..batch.next_offset(), from)?;
        offset = offset.max(batch.next_offset());
    }
    Ok(Some(offset))
}

/// A leader whose metadata is up to date never says that the log ends below what was committed (KIP-207).
async fn check_end(me: &mut Actor, id: i32, key: PartitionKey) -> Checked {
    let (image, committed) = (me.scene.image(), me.scene.truth.borrow_mut().log(key).committed);
    let Some(topic) = image.topic_by_id(key.topic).filter(|_| me.scene.node(id).version() == image.version()) else {
        return Ok(());
    };
    let partitions = vec![ListOffsetsPartition { partition_index: key.index, timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.name.to_string().into(), partitions }];
    let Some(answer) = me.ask(id, 7, &ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }).await?
    else {
        return Ok(());
    };
    let part = &answer.read::<ListOffsetsRequest<'_>>("a consumer")?.topics[0].partitions[0];
    let is_right = part.error_code != 0 || part.offset >= committed || !me.scene.exists(key);
    ensure!(
        is_right,
        "the end went back: node {id} says {} of {}-{}, after {committed}",
        part.offset,
        topic.name,
        key.index
    );
    Ok(())
}
