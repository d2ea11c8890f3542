//! Scripted repairs of a compacted partition whose replicas have compacted differently: node 1 leads and compacts, node
//! 2 never compacts. Without these rules a deleted key would come back, or the only intact copy of a record would leave
//! service.

use super::steps::{COMPACTED, create, play, produce};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::faults::unlinking::{base_of, delete_active_segments, files_of};
use crate::scene::Scene;
use engine::io::sim::SimWorld;
use protocol::batch::{Limits, iter_batches};
use std::io;
use std::path::Path;

/// The offsets below have a key each, and fill more than a segment. Offset 0 has the key that is deleted.
const UNIQUE_END: i64 = 12;
const TOMBSTONE: i64 = 30;
const END: i64 = 70;

#[test]
fn a_repair_from_another_compaction_does_not_bring_a_deleted_key_back() {
    play(async |mut me| {
        fill(&mut me, &[1, 2, 3]).await?;
        // With a single replica in sync, node 2 is not copied again.
        me.stop(&[3]).await?;
        damage_tombstone(&me, |machine, path| {
            let bytes = machine.read_file(path)?;
            let batches = iter_batches(&bytes).map_while(Result::ok).take_while(|it| it.base_offset() <= TOMBSTONE);
            machine.flip_bit(path, batches.map(|batch| batch.size_bytes() as u64).sum::<u64>() - 1, 0)
        })
        .await?;
        check_keys(&mut me, 2).await
    });
}

#[test]
fn a_replica_is_not_set_aside_while_its_leader_needs_it() {
    play(async |mut me| {
        fill(&mut me, &[1, 2]).await?;
        let machine = me.scene.node(1).machine.clone();
        me.scene.node(1).may_be_damaged = true;
        machine.flip_bit(&files_of(&machine, "t0-0")[0], 2_500, 0)?;
        damage_tombstone(&me, |machine, path| machine.remove_file(path)).await?;
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        check_keys(&mut me, 1).await?;
        check_keys(&mut me, 2).await
    });
}

#[test]
fn a_replica_whose_active_segment_is_deleted_is_restored() {
    play(async |mut me| {
        fill(&mut me, &[1, 2, 3]).await?;
        delete_active_segments(&mut me).await?;
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        for id in me.scene.ids() {
            check_keys(&mut me, id).await?;
        }
        Ok(())
    });
}

async fn fill(me: &mut Actor, replicas: &[i32]) -> Checked {
    create(me, replicas, &COMPACTED).await?;
    for offset in 0..END {
        let key = if offset == TOMBSTONE { 0 } else { offset.min(UNIQUE_END) };
        produce(me, offset, key as u8, (offset != TOMBSTONE).then_some(&[7; 900][..])).await?;
    }
    Ok(())
}

/// Restarts node 2, with `damage` done to the segment that has the tombstone.
async fn damage_tombstone(me: &Actor, damage: fn(&SimWorld, &Path) -> io::Result<()>) -> Checked {
    me.stop(&[2]).await?;
    let machine = me.scene.node(2).machine.clone();
    let files = files_of(&machine, "t0-0");
    damage(&machine, files.iter().rfind(|path| base_of(path) <= TOMBSTONE).ok_or("no segment")?)?;
    me.scene.node(2).record_data_loss();
    me.start(&[2]);
    Ok(())
}

/// The replica on node `id` has a value for every key but the deleted one.
async fn check_keys(me: &mut Actor, id: i32) -> Checked {
    let (topic_id, deadline) = (me.scene.partitions()[0].topic, me.now().plus_millis(WAIT_TIMEOUT_MS));
    let (mut offset, mut has_value) = (0, [false; UNIQUE_END as usize + 1]);
    while offset < END {
        ensure!(me.now() < deadline, "node {id} does not serve offset {offset}");
        me.sleep(20).await;
        let Some(response) = me.call(id, 13, &requests::fetch_by_id(topic_id, 0, offset, 1 << 20)).await? else {
            continue;
        };
        let part = &response.read().responses[0].partitions[0];
        for batch in iter_batches(part.records.bytes().unwrap_or_default()) {
            let batch = batch?;
            for record in batch.records(&Limits::default())?.iter() {
                let record = record?;
                has_value[usize::from(record.key.ok_or("no key")?[0])] = record.value.is_some();
            }
            offset = batch.next_offset();
        }
    }
    ensure!(!has_value[0], "the deleted key is back on node {id}");
    ensure!(has_value[1..].iter().all(|it| *it), "node {id} has lost a key: {has_value:?}");
    Ok(())
}
