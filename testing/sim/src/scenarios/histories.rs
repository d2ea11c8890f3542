//! The bucket keeps what it was given: a copy of the cluster's disks leaves it alone, and the backup does not follow a
//! loss.

use super::steps::{create, replica, run_plan, until_exactly};
use super::tiered_loss::{Batches, FIRST, SECOND, permit_loss, plan_of, write};
use super::tiering::{OUTAGE_MS, TIERED, begin_outage, fill, local_start};
use crate::actor::Actor;
use crate::bucket::fault::Fault;
use crate::checks::{Checked, ensure};
use crate::clients::backup::{Restore, await_restore};
use crate::clients::router::Router;
use crate::faults::copies::{DiskCopy, send_step};
use crate::faults::last_copy::{elect_unclean, find_batches, restart};
use crate::faults::unlinking::files_of;
use crate::plan::{Feature, Plan};
use crate::scene::Scene;
use broker::internal::BucketStep;
use protocol::batch::iter_batches;
use protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest};

const SEED: u64 = 1;
/// Two of the windows that plans draw.
const SHORT_WINDOW_MS: u64 = 15_000;
const LONG_WINDOW_MS: u64 = 3_600_000;
/// Longer than a collection of the journal, and than the grace period of an extent.
const AFTERMATH_MS: u64 = 6_000;

/// How records leave a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Retention,
    DeleteRecords,
    UncleanElection,
    MissingFiles,
    TopicDeletion,
}

pub(super) const LOSSES: [Loss; 5] =
    [Loss::Retention, Loss::DeleteRecords, Loss::UncleanElection, Loss::MissingFiles, Loss::TopicDeletion];

/// All nodes return to cold copies of their disks, after the original has uploaded other records.
pub(crate) fn rollback_leaves_the_bucket_alone() -> Checked {
    run_with_copy(async |me, copy| copy.roll_back(me).await)
}

fn run_with_copy(start: impl AsyncFnOnce(&Actor, DiskCopy) -> Checked + 'static) -> Checked {
    run_plan(
        &backup_plan(SEED, LONG_WINDOW_MS),
        |_| {},
        async |mut me| {
            create(&mut me, &[FIRST, SECOND], &TIERED).await?;
            fill_segment(&mut me).await?;
            let copy = DiskCopy::take(&me, true).await?.ok_or("the cluster has no history")?;
            fill_segment(&mut me).await?;
            start(&me, copy).await
        },
    )
}

/// Writes until more records are only in the bucket.
async fn fill_segment(me: &mut Actor) -> Checked {
    let (key, before, mut router) = (me.scene.partitions()[0], local_start(&me.scene, FIRST), Router::new(FIRST));
    for _ in 0..1_000 {
        if local_start(&me.scene, FIRST) > before {
            return Ok(());
        }
        router.write(me, key, 1_000).await?;
    }
    Err("stuck: no segment moves to the bucket".into())
}

/// A restore at the time before each kind of loss has every record.
pub(crate) fn losses_stay_restorable() -> Checked {
    LOSSES.into_iter().try_for_each(|loss| run_loss(loss, SEED))
}

pub(super) fn run_loss(loss: Loss, seed: u64) -> Checked {
    let plan = backup_plan(seed, if loss == Loss::Retention { SHORT_WINDOW_MS } else { LONG_WINDOW_MS });
    let outcome = run_plan(&plan, |_| {}, async move |mut me| lose_and_restore(&mut me, loss).await);
    outcome.map_err(|error| format!("{loss:?}: {error}").into())
}

async fn lose_and_restore(me: &mut Actor, loss: Loss) -> Checked {
    let tiered = if loss == Loss::Retention || me.rng.coin() { &TIERED[..] } else { &[] };
    create(me, &[FIRST, SECOND], &[tiered, &[("file.delete.delay.ms", "100")]].concat()).await?;
    let (key, mut written) = (me.scene.partitions()[0], write(me, FIRST, 1..6).await?);
    me.stop(&[SECOND]).await?;
    written.extend(write(me, FIRST, 6..12).await?);

    if loss == Loss::Retention {
        // The journal objects expire meanwhile, so that only extents have the older records.
        me.sleep(SHORT_WINDOW_MS + 2 * AFTERMATH_MS).await;
    }
    let written_ms = me.scene.world.wall_ms();
    let is_later = |it: &Restore| if it.taken_ms() > written_ms { Ok(()) } else { Err("no restore point".into()) };
    let mut at_ms = await_restore(me, &me.scene.image(), |it| Ok(is_later(it))).await?.taken_ms();
    if matches!(loss, Loss::DeleteRecords | Loss::TopicDeletion) {
        // These requests wait for the backup, so it need not have the records yet.
        written.extend(write(me, FIRST, 2..4).await?);
        at_ms = me.scene.world.wall_ms();
        me.sleep(2).await;
    }

    let end = written.len() as i64;
    permit_loss(&me.scene);
    match loss {
        Loss::Retention => {
            me.call(FIRST, 1, &requests::set_configs(2, "t0", &[("retention.ms", "7")])).await?;
            restart(me, &[SECOND]).await?;
            until_exactly(me, |scene| replica(scene, FIRST).is_some_and(|it| it.offsets.start == end)).await?;
        }
        Loss::DeleteRecords => {
            let request = requests::delete_records("t0", 0, end - 1);
            me.call(FIRST, 2, &DeleteRecordsRequest { timeout_ms: 2_000, ..request }).await?;
            until_exactly(me, |scene| replica(scene, FIRST).is_some_and(|it| it.offsets.start > 0)).await?;
            write(me, FIRST, 4..8).await?;
        }
        Loss::UncleanElection => {
            me.stop(&[FIRST]).await?;
            restart(me, &[SECOND]).await?;
            elect_unclean(me, key).await?;
            write(me, SECOND, 1..16).await?;
        }
        Loss::MissingFiles => {
            me.stop(&[FIRST]).await?;
            let machine = me.scene.node(FIRST).machine.clone();
            files_of(&machine, "t0-0").iter().rev().skip(1).try_for_each(|path| machine.remove_file(path))?;
            restart(me, &[FIRST]).await?;
            elect_unclean(me, key).await?;
        }
        Loss::TopicDeletion => {
            me.call(FIRST, 5, &DeleteTopicsRequest { timeout_ms: 2_000, ..requests::delete_topic("t0") }).await?;
            until_exactly(me, |scene| !scene.exists(key)).await?;
        }
    }
    me.sleep(AFTERMATH_MS).await;

    // Unlike the log, its past is whole.
    me.scene.log(key).is_damaged = false;
    let restore = Restore::at(&me.scene, at_ms)?.ok_or("past lost: the restore point is gone")?;
    me.scene.log(key).is_damaged = true;
    let batches = iter_batches(restore.batches("t0", 0)).flatten();
    let found = Batches::from_iter(batches.map(|batch| (batch.base_offset(), batch.crc())));
    ensure!(found == written, "past lost: a restore has the offsets and checksums {found:?} instead of {written:?}");
    restore.restore_into_new_cluster(&me.scene, async |_| Ok(()))
}

/// The bucket is down, so no replica may remove a superseded value, although both have sealed its segment.
pub(crate) fn compaction_waits_for_the_backup() -> Checked {
    let script = async |mut me: Actor| {
        create(&mut me, &[1, 3], &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]).await?;
        let key = me.scene.partitions()[0];
        let has_first_value = |scene: &Scene, id: i32| {
            find_batches(scene, id, key, |batch| batch.base_offset() == 1 && batch.record_count() > 0)
                .is_ok_and(|found| !found.is_empty())
        };
        await_restore(&me, &me.scene.image(), |_| Ok(Ok(()))).await?;

        begin_outage(&me, None, Fault::Unavailable);
        fill(&mut me, 0..8).await?;
        me.sleep(AFTERMATH_MS).await;
        for id in [1, 3] {
            ensure!(has_first_value(&me.scene, id), "past lost: node {id} has compacted what the backup lacks");
        }
        me.sleep(OUTAGE_MS).await;
        until_exactly(&me, |scene| !has_first_value(scene, 1) && !has_first_value(scene, 3)).await
    };
    run_plan(&backup_plan(SEED, LONG_WINDOW_MS), |_| {}, script)
}

/// A purge moves the journal's records to an extent, and DeleteRecords removes most of them while that reads a slow
/// disk.
pub(super) fn run_purge(seed: u64) -> Checked {
    let script = async |mut me: Actor| {
        create(&mut me, &[FIRST], &[("file.delete.delay.ms", "100")]).await?;
        let (key, mut kept) = (me.scene.partitions()[0], write(&mut me, FIRST, 40..50).await?);
        let has_offsets = |restore: &Restore, wanted: &Batches| {
            let batches = iter_batches(restore.batches("t0", 0)).flatten();
            let found = Batches::from_iter(batches.map(|batch| (batch.base_offset(), batch.crc())));
            Ok(if found == *wanted { Ok(()) } else { Err(format!("the backup has {:?}", found.keys()).into()) })
        };
        await_restore(&me, &me.scene.image(), |restore| has_offsets(restore, &kept)).await?;
        me.stop(&[FIRST]).await?;
        restart(&me, &[FIRST]).await?;
        me.sleep(AFTERMATH_MS).await;

        me.scene.node(FIRST).machine.faults(|faults| faults.disk_latency_ns = 20_000_000..40_000_000);
        send_step(&mut me, &BucketStep::BeginPurge).await?;
        me.sleep(300).await;
        let start = kept.len() as i64 - 3;
        me.scene.log(key).permit_deletion(start);
        let request = DeleteRecordsRequest { timeout_ms: 5_000, ..requests::delete_records("t0", 0, start) };
        me.call(FIRST, 2, &request).await?;
        me.sleep(AFTERMATH_MS).await;
        send_step(&mut me, &BucketStep::EndPurge).await?;

        let kept = kept.split_off(&start);
        await_restore(&me, &me.scene.image(), |restore| has_offsets(restore, &kept)).await.map(drop)
    };
    run_plan(&backup_plan(seed, LONG_WINDOW_MS), |_| {}, script).map_err(|error| format!("purge: {error}").into())
}

/// The plan of a seed near `seed` with the shortest backup interval and this window.
fn backup_plan(seed: u64, window_ms: u64) -> Plan {
    let plans = (0..).map(|step| Plan { features: [Feature::Tiered, Feature::Backup].into(), ..plan_of(seed ^ step) });
    let mut suitable = plans.filter(|plan| plan.backup_interval_ms() <= 100 && plan.backup_window_ms() == window_ms);
    suitable.next().unwrap_or_else(|| unreachable!("the seeds do not end"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_leaves_the_bucket_alone_and_continues_as_a_new_history() {
        rollback_leaves_the_bucket_alone().unwrap();
    }

    #[test]
    fn a_clone_leaves_the_bucket_alone() {
        run_with_copy(async |me, copy| copy.run_clone(me).await).unwrap();
    }

    #[test]
    fn a_restore_has_what_was_acknowledged_just_before_a_deletion() {
        run_loss(Loss::DeleteRecords, SEED).unwrap();
        run_loss(Loss::TopicDeletion, SEED).unwrap();
    }

    #[test]
    fn no_replica_compacts_records_that_the_backup_lacks() {
        compaction_waits_for_the_backup().unwrap();
    }

    #[test]
    fn a_purge_survives_the_deletion_of_the_records_that_it_uploads() {
        // The deletion comes between two reads in the first schedule, and during one in the others.
        [SEED, 300, 400].into_iter().try_for_each(run_purge).unwrap();
        assert!(marks::reached().contains(&"tiering: an upload skipped deleted or lost records"));
        assert!(marks::reached().contains(&"tiering: records were deleted during their upload"));
    }

    #[test]
    fn a_restore_goes_back_before_an_unclean_election() {
        run_loss(Loss::UncleanElection, SEED).unwrap();
    }
}
