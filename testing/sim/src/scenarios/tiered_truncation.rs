//! What a tiered follower must keep when it deletes local records, even if it dies meanwhile.

use super::steps::{create, rejoin, replica, run, run_with, state, until_exactly};
use super::tiering::{OUTAGE_MS, TIERED, VALUE, begin_outage, fill, local_start, send};
use crate::actor::Actor;
use crate::bucket::fault::Fault;
use crate::checks::{Checked, ensure};
use crate::cluster::process::NEVER;
use crate::faults::last_copy::{await_set_aside, elect_unclean, find_batches, reassign, restart};
use crate::faults::sickness::{Sickness, set_sickness};
use crate::plan::Feature;
use crate::scene::Scene;
use protocol::batch::BatchBuilder;
use protocol::messages::{DeleteRecordsRequest, ProduceRequest};
use std::path::PathBuf;

/// Long enough for one retention check to read the manifest, and for the next to delete.
const RETENTION_CHECKS_MS: u64 = 11_000;

/// Node 1 has an uncommitted tail, and its truncation deletes both producer snapshots. With `local.retention.ms` the
/// tail is the whole local log.
#[test]
fn a_kill_during_a_truncation_keeps_the_producers_of_uploaded_records() {
    for (retention, uploaded_end) in [("local.retention.ms", 5), ("local.retention.bytes", 4)] {
        let outcome = run(&[Feature::Tiered], async move |mut me| {
            create(&mut me, &[1, 2, 3], &[TIERED[0], (retention, "1"), TIERED[2]]).await?;
            let first = me.scene.batch(BatchBuilder::new().producer(7, 0, 0), None, Some(&VALUE));
            ensure!(send(&mut me, 1, &first).await? == 0, "the first batch is not written");
            fill(&mut me, 1..5).await?;
            until_exactly(&me, |scene| local_start(scene, 1) >= uploaded_end).await?;

            set_sickness(&me, 1, Sickness::Isolated, true);
            let batch = me.scene.batch(BatchBuilder::new(), None, Some(&VALUE));
            for _ in 0..8 {
                me.call(1, 7, &ProduceRequest { acks: 1, ..requests::produce("t0", 0, &batch) }).await?;
            }
            until_exactly(&me, |scene| state(scene).leader > 1).await?;
            set_sickness(&me, 1, Sickness::Isolated, false);
            until_exactly(&me, |scene| snapshots(scene, 1).is_empty()).await?;
            kill(&me, 1).await?;

            rejoin(&me, 1).await?;
            let key = me.scene.partitions()[0];
            reassign(&mut me, key, &[1]).await?;
            until_exactly(&me, |scene| replica(scene, 1).is_some_and(|it| it.leads)).await?;
            let offset = send(&mut me, 1, &first).await?;
            ensure!(offset == 0, "with {retention}, the retry gets offset {offset}");
            Ok(())
        });
        outcome.unwrap();
    }
}

#[test]
fn a_replica_without_snapshots_takes_the_producers_of_uploaded_records_from_the_bucket() {
    let outcome = run(&[Feature::Tiered], async |mut me| {
        create(&mut me, &[2], &TIERED).await?;
        let batches = [0, 1, 2, 3, 4]
            .map(|sequence| me.scene.batch(BatchBuilder::new().producer(7, 0, sequence), None, Some(&VALUE)));
        for (offset, batch) in (0_i64..).zip(&batches) {
            ensure!(send(&mut me, 2, batch).await? == offset, "offset {offset} is not written");
        }
        until_exactly(&me, |scene| local_start(scene, 2) > 1).await?;
        me.stop(&[2]).await?;
        let machine = me.scene.node(2).machine.clone();
        snapshots(&me.scene, 2).iter().try_for_each(|path| machine.remove_file(path))?;

        // A run without the bucket must not store the incomplete state as a snapshot.
        begin_outage(&me, Some(2), Fault::Unavailable);
        rejoin(&me, 2).await?;
        me.stop(&[2]).await?;
        rejoin(&me, 2).await?;
        me.sleep(3 * OUTAGE_MS).await;
        me.disconnect();

        for (offset, batch) in (0_i64..).zip(&batches) {
            let retried = send(&mut me, 2, batch).await?;
            ensure!(retried == offset, "the retry of offset {offset} gets offset {retried}");
        }
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn a_kill_after_a_restart_at_the_leaders_log_start_does_not_look_like_missing_segments() {
    let outcome = run(&[Feature::Tiered], async |mut me| {
        create(&mut me, &[1, 2, 3], &TIERED).await?;
        fill(&mut me, 0..4).await?;
        me.stop(&[3]).await?;
        fill(&mut me, 4..8).await?;
        let key = me.scene.partitions()[0];
        me.scene.log(key).permit_deletion(7);
        me.call(1, 2, &DeleteRecordsRequest { timeout_ms: 100, ..requests::delete_records("t0", 0, 7) }).await?;

        me.scene.node(3).machine.faults(|faults| faults.flush_delay_ms = 20);
        me.start(&[3]);
        until_exactly(&me, |scene| local_start(scene, 3) == 7).await?;
        kill(&me, 3).await?;

        me.start(&[3]);
        until_exactly(&me, |scene| replica(scene, 3).is_some()).await?;
        let start = replica(&me.scene, 3).map(|it| it.offsets.start);
        ensure!(start == Some(7), "node 3 expects records from offset {start:?} on");
        rejoin(&me, 3).await
    });
    outcome.unwrap();
}

/// Node 4 discards a corrupt record while node 5, which has it intact, is down. The segment is uploaded without it.
/// Node 5 then finds its own segment due for deletion before it can fetch, or finds that its whole log has moved to the
/// bucket.
#[test]
fn the_last_copy_of_a_record_is_set_aside_although_its_segment_is_uploaded() {
    for is_overtaken in [false, true] {
        let outcome = run_with(
            5,
            &[Feature::Tiered],
            |_| {},
            async move |mut me| {
                create(&mut me, &[4, 5], &[&TIERED[..], &[("file.delete.delay.ms", "1")]].concat()).await?;
                begin_outage(&me, None, Fault::Unavailable);
                let (key, batch) = (me.scene.partitions()[0], me.scene.batch(BatchBuilder::new(), None, Some(&VALUE)));
                for offset in 0..5 {
                    ensure!(send(&mut me, 4, &batch).await? == offset, "offset {offset} is not written");
                }
                me.stop(&[5]).await?;
                me.stop(&[4]).await?;

                let machine = me.scene.node(4).machine.clone();
                for (path, bytes, _) in find_batches(&me.scene, 4, key, |batch| batch.base_offset() == 1)? {
                    machine.flip_bit(&path, bytes.end - 1, 0)?;
                    machine.remove_file(path.with_extension("ridx"))?;
                }
                [4, 5].into_iter().for_each(|id| me.scene.node(id).record_data_loss());
                me.scene.log(key).discarded_offsets.push(1);
                restart(&me, &[4]).await?;
                elect_unclean(&mut me, key).await?;
                // The new leader takes no records until it has discarded the corrupt one.
                until_exactly(&me, |scene| state(scene).leader_recovery_state == 0).await?;

                let count = if is_overtaken { 4 } else { 0 };
                for offset in 5..5 + count {
                    ensure!(send(&mut me, 4, &batch).await? == offset, "offset {offset} is not written");
                }
                until_exactly(&me, |scene| local_start(scene, 4) >= 4 + count).await?;
                me.scene.change_link([4, 5], |link| link.is_cut = !is_overtaken);
                restart(&me, &[5]).await?;
                me.sleep(RETENTION_CHECKS_MS).await;
                me.scene.change_link([4, 5], |link| link.is_cut = false);
                await_set_aside(&me, 5, key, 1).await
            },
        );
        outcome.map_err(|error| format!("{is_overtaken}: {error}")).unwrap();
    }
}

/// The node stays down until it is started. Unlike a power cut, this keeps every deletion.
async fn kill(me: &Actor, id: i32) -> Checked {
    me.scene.node(id).down_until = NEVER;
    me.scene.node(id).machine.kill();
    me.await_stop(&[id]).await
}

fn snapshots(scene: &Scene, id: i32) -> Vec<PathBuf> {
    let files = scene.node(id).machine.fs_list().into_iter().map(|(path, _)| path);
    let own = files.filter(|path| path.parent().is_some_and(|dir| dir.ends_with("t0-0")));
    own.filter(|path| path.extension().is_some_and(|extension| extension == "rsnap")).collect()
}
