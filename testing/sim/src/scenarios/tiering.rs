//! Tiered storage: what must not depend on the bucket, what a new replica learns from it, and who may write to it.

use super::steps::{create, produce, replica, run, state, until_exactly};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::bucket::fault::{Episode, FailureMode, Fault};
use crate::checks::{Checked, ensure};
use crate::clients::tiering::{self, ENABLE};
use crate::faults::last_copy::reassign;
use crate::faults::sickness::{Sickness, set_sickness};
use crate::plan::Feature;
use crate::scene::Scene;
use protocol::batch::BatchBuilder;
use protocol::messages::{DeleteRecordsRequest, ProduceRequest};
use std::ops::Range;

pub(super) const TIERED: [(&str, &str); 3] = [(ENABLE, "true"), ("local.retention.bytes", "1"), ("retention.ms", "-1")];
/// Two of these fill a segment.
pub(super) const VALUE: [u8; 3_000] = [7; 3_000];
pub(super) const OUTAGE_MS: u64 = 20_000;
/// Much longer than a leader needs to trim its manifest.
const ISOLATION_MS: u64 = 2_000;

/// A partition moves to a node that copies only its local log. A producer then retries a batch that only the bucket
/// has.
pub(crate) fn new_replica_knows_uploaded_producers() -> Checked {
    run(&[Feature::Tiered], async |mut me| {
        create(&mut me, &[1], &TIERED).await?;
        let batch = me.scene.batch(BatchBuilder::new().producer(7, 0, 0), None, Some(b"once"));
        ensure!(send(&mut me, 1, &batch).await? == 0, "the first batch is not written");
        fill(&mut me, 1..8).await?;
        retry_on_new_replica(&mut me, &batch).await
    })
}

/// One producer fills three segments, so it is ahead of each extent that is uploaded. After a move, the new replica has
/// some of its five retained batches from the bucket, and the rest from its local log.
pub(crate) fn producer_state_spans_both_tiers() -> Checked {
    run(&[Feature::Tiered], async |mut me| {
        create(&mut me, &[1], &TIERED).await?;
        let batches = [0, 1, 2, 3, 4]
            .map(|sequence| me.scene.batch(BatchBuilder::new().producer(7, 0, sequence), None, Some(&VALUE)));
        for (offset, batch) in (0_i64..).zip(&batches) {
            ensure!(send(&mut me, 1, batch).await? == offset, "offset {offset} is not written");
        }

        retry_on_new_replica(&mut me, &batches[0]).await?;
        ensure!(local_start(&me.scene, 2) < 5, "node 2 has copied no batch");
        Ok(())
    })
}

/// An in-sync follower misses a DeleteRecords request. It would offer the records if it were elected, so the bucket
/// keeps them.
pub(crate) fn trim_waits_for_in_sync_followers() -> Checked {
    run(&[Feature::Tiered], async |mut me| {
        create(&mut me, &[1, 2, 3], &TIERED).await?;
        fill(&mut me, 0..6).await?;
        until_exactly(&me, |scene| local_start(scene, 1) > 2).await?;

        set_sickness(&me, 3, Sickness::Isolated, true);
        let key = me.scene.partitions()[0];
        me.scene.log(key).permit_deletion(2);
        // The request times out, because node 3 does not confirm the new log start offset.
        me.call(1, 2, &DeleteRecordsRequest { timeout_ms: 100, ..requests::delete_records("t0", 0, 2) }).await?;
        until_exactly(&me, |scene| replica(scene, 1).is_some_and(|it| it.offsets.start == 2)).await?;
        ensure!(state(&me.scene).isr.contains(&3), "node 3 has left the ISR before the deletion");

        let end = me.now().plus_millis(ISOLATION_MS);
        while me.now() < end && state(&me.scene).isr.contains(&3) {
            let start = manifest_start(&me.scene);
            ensure!(start == 0, "the manifest starts at {start}, and node 3, which is in sync, at 0");
            me.sleep(1).await;
        }

        set_sickness(&me, 3, Sickness::Isolated, false);
        until_exactly(&me, |scene| manifest_start(scene) == 2).await
    })
}

/// A leader reaches neither the bucket nor its peers. When the bucket returns, its successor has uploaded more than it
/// has.
pub(crate) fn deposed_leader_leaves_the_manifest_alone() -> Checked {
    run(&[Feature::Tiered], async |mut me| {
        create(&mut me, &[1, 2, 3], &TIERED).await?;
        begin_outage(&me, Some(1), Fault::Stalled);
        fill(&mut me, 0..6).await?;
        set_sickness(&me, 1, Sickness::Isolated, true);
        until_exactly(&me, |scene| state(scene).leader > 1).await?;

        let leader = state(&me.scene).leader;
        until_exactly(&me, |scene| replica(scene, leader).is_some_and(|it| it.leads)).await?;
        let batch = me.scene.batch(BatchBuilder::new(), None, Some(&VALUE));
        for _ in 0..6 {
            send(&mut me, leader, &batch).await?;
        }
        until_exactly(&me, |scene| local_start(scene, leader) > 6).await?;

        me.sleep(OUTAGE_MS).await;
        set_sickness(&me, 1, Sickness::Isolated, false);
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        tiering::audit(&mut me).await
    })
}

/// Moves the partition from node 1 to node 2 once only the bucket has `first_batch`, and sends that batch again.
async fn retry_on_new_replica(me: &mut Actor, first_batch: &[u8]) -> Checked {
    until_exactly(me, |scene| local_start(scene, 1) > 1).await?;
    let key = me.scene.partitions()[0];
    reassign(me, key, &[2]).await?;
    until_exactly(me, |scene| replica(scene, 2).is_some_and(|it| it.leads)).await?;
    ensure!(local_start(&me.scene, 2) > 1, "node 2 has copied the whole log");

    let offset = send(me, 2, first_batch).await?;
    ensure!(offset == 0, "the retry gets offset {offset}");
    Ok(())
}

pub(super) async fn fill(me: &mut Actor, offsets: Range<i64>) -> Checked {
    for offset in offsets {
        produce(me, offset, 0, Some(&VALUE)).await?;
    }
    Ok(())
}

/// Returns the batch's offset; -1 after an error.
pub(super) async fn send(me: &mut Actor, to: i32, batch: &[u8]) -> Checked<i64> {
    let mut request = ProduceRequest { timeout_ms: 2_000, ..requests::produce("", 0, batch) };
    request.topic_data[0].topic_id = me.scene.partitions()[0].topic;
    let response = me.call(to, 13, &request).await?.ok_or("no response")?;
    let base_offset = response.read().responses[0].partition_responses[0].base_offset;
    Ok(base_offset)
}

pub(super) fn begin_outage(me: &Actor, node: Option<i32>, fault: Fault) {
    me.scene.bucket.begin(Episode { until: me.now().plus_millis(OUTAGE_MS), node, mode: FailureMode::Outage(fault) });
}

pub(super) fn local_start(scene: &Scene, id: i32) -> i64 {
    let key = scene.partitions()[0];
    scene.node(id).local_start(key).unwrap_or(0)
}

fn manifest_start(scene: &Scene) -> i64 {
    let key = scene.partitions()[0];
    scene.tier(key).manifest().map_or(0, |manifest| manifest.offsets.start)
}

#[cfg(test)]
mod tests {
    use super::super::steps::rejoin;
    use super::*;

    #[test]
    fn a_new_replica_rejects_a_duplicate_of_an_uploaded_batch() {
        new_replica_knows_uploaded_producers().unwrap();
    }

    #[test]
    fn a_new_replica_retains_the_last_five_batches_of_both_tiers() {
        producer_state_spans_both_tiers().unwrap();
    }

    #[test]
    fn the_bucket_keeps_records_that_an_in_sync_follower_still_offers() {
        trim_waits_for_in_sync_followers().unwrap();
    }

    #[test]
    fn writes_elections_and_restarts_do_not_wait_for_the_bucket() {
        let outcome = run(&[Feature::Tiered], async |mut me| {
            create(&mut me, &[1, 2, 3], &TIERED).await?;
            fill(&mut me, 0..6).await?;
            until_exactly(&me, |scene| scene.ids().into_iter().all(|id| local_start(scene, id) > 0)).await?;

            let end = me.now().plus_millis(OUTAGE_MS);
            begin_outage(&me, None, Fault::Stalled);
            fill(&mut me, 6..12).await?;
            me.stop(&[1]).await?;
            let leader = state(&me.scene).leader;
            until_exactly(&me, |scene| replica(scene, leader).is_some_and(|it| it.leads)).await?;
            let batch = me.scene.batch(BatchBuilder::new(), None, Some(&VALUE));
            ensure!(send(&mut me, leader, &batch).await? == 12, "the new leader takes no write");
            rejoin(&me, 1).await?;
            ensure!(me.now() < end, "the cluster has waited for the bucket");

            tiering::audit(&mut me).await?;
            ensure!(local_start(&me.scene, leader) > 6, "the segments of the outage stay on disk");
            Ok(())
        });
        outcome.unwrap();
    }
}
