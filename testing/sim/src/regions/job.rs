//! An exactly-once job in the primary, and an auditor of its follower. The job commits the position of its output as
//! the metadata of a group offset, in the same transaction. Whenever the follower has that offset, it must have the
//! output and its commit marker.

use super::{PARTITIONS, Shared, TOPIC, find_coordinator, leader, send};
use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use protocol::batch::BatchBuilder;
use protocol::messages::{ListOffsetsRequest, ProduceRequest};
use requests::Transactional;
use std::rc::Rc;

/// The group id and transactional id, by region.
const IDS: [&str; 2] = ["job-0", "job-1"];

pub(super) async fn run(mut me: Actor, shared: Rc<Shared>) -> Checked {
    while !me.scene.is_ending.get() {
        me.sleep_about(200).await;
        if let Some(region) = shared.job_region.get().filter(|_| !shared.is_paused.get()) {
            shared.writing.update(|count| count + 1);
            transact(&mut me, region).await?;
            shared.writing.update(|count| count - 1);
        }
    }
    Ok(())
}

pub(super) async fn audit(mut me: Actor, shared: Rc<Shared>) -> Checked {
    while !me.scene.is_ending.get() {
        me.sleep_about(200).await;
        if let Some(region) = shared.job_region.get() {
            check(&mut me, IDS[region], 1 - region).await?;
        }
    }
    Ok(())
}

/// Each transaction has a new epoch, which aborts what the last one has left open.
async fn transact(me: &mut Actor, region: usize) -> Checked {
    let (id, index) = (IDS[region], me.rng.below(PARTITIONS as u64) as i32);
    let nodes = (find_coordinator(me, region, id, 0).await?, find_coordinator(me, region, id, 1).await?);
    let ((Some(groups), Some(to)), Some(leader)) = (nodes, leader(&me.scene, region, (TOPIC, index))) else {
        return Ok(());
    };
    let Some(reply) = me.call(to, 2, &requests::init_producer_id(id, 5_000)).await? else { return Ok(()) };
    let producer = reply.read();
    let (0, producer_id, producer_epoch) = (producer.error_code, producer.producer_id, producer.producer_epoch) else {
        return Ok(());
    };
    let producer = Transactional(id, (producer_id, producer_epoch));

    // If an addition fails, the write that depends on it is rejected.
    me.call(to, 3, &producer.add_partitions(&[(TOPIC, &[index])])).await?;
    me.call(to, 3, &producer.add_offsets(id)).await?;

    let builder = BatchBuilder::new().producer(producer_id, producer_epoch, 0).transactional();
    let batch = me.scene.batch(builder, None, Some(b"output"));
    let produce = ProduceRequest { transactional_id: Some(id.into()), ..requests::produce(TOPIC, index, &batch) };
    let Some(output) = send(me, leader, 9, produce).await? else { return Ok(()) };

    let mut commit = producer.commit_offset(id, TOPIC, 0, 0);
    commit.topics[0].partitions[0].committed_metadata = Some(format!("{index} {output}").into());
    me.call(groups, 3, &commit).await?;
    me.sleep_about(100).await;
    let committed = me.rng.below(5) > 0;
    me.call(to, 3, &producer.end(committed)).await.map(drop)
}

async fn check(me: &mut Actor, group: &str, region: usize) -> Checked {
    let Some(to) = find_coordinator(me, region, group, 0).await? else { return Ok(()) };
    let Some(reply) = me.call(to, 7, &requests::offset_fetch(group, TOPIC, 0)).await? else { return Ok(()) };
    let position = reply.read().topics.first().and_then(|topic| {
        let (index, offset) = topic.partitions.first()?.metadata.as_deref()?.split_once(' ')?;
        index.parse::<i32>().ok().zip(offset.parse::<i64>().ok())
    });
    let Some((partition_index, output)) = position else { return Ok(()) };

    let Some(to) = leader(&me.scene, region, (TOPIC, partition_index)) else { return Ok(()) };
    let request = ListOffsetsRequest { isolation_level: 1, ..requests::list_offsets(TOPIC, partition_index, -1) };
    let Some(reply) = me.call(to, 7, &request).await? else { return Ok(()) };
    let stable = &reply.read().topics[0].partitions[0];
    ensure!(
        stable.error_code != 0 || stable.offset > output,
        "offset ahead: region {region} has the group offset for output {output}, but partition {partition_index} is stable only below {}",
        stable.offset
    );
    Ok(())
}
