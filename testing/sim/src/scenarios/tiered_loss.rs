//! Tiered partitions that really lose records, which the faults of `story` never cause. What the bucket or the new
//! leader has must be served at its offsets. A tiered seed of several nodes may end with one of these scripts, on a
//! cluster of its own.

use super::histories::{LOSSES, run_loss, run_purge};
use super::steps::{create, replica, run_plan, state, until_exactly};
use super::tiering::{TIERED, VALUE, local_start, send};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::bucket::fault::{Episode, FailureMode, Fault};
use crate::checks::{Checked, ensure};
use crate::faults::last_copy::{elect_unclean, restart};
use crate::faults::unlinking::{base_of, files_of};
use crate::plan::{Feature, Links, Plan, pick};
use crate::scene::Scene;
use protocol::batch::{BatchBuilder, iter_batches};
use protocol::messages::{DeleteRecordsRequest, FetchRequest};
use std::collections::BTreeMap;

/// This node and `SECOND` are brokers, but not voters.
pub(super) const FIRST: i32 = 2;
pub(super) const SECOND: i32 = 3;
/// Longer than a script takes to write its backlog and restart its node.
const OUTAGE_MS: u64 = 6_000;
/// Longer than a new process waits for the bucket before it leads without it.
const CATCH_UP_MS_MAX: u64 = 110_000;
const SEARCHER_COUNT: usize = 4;

/// The checksums of batches by their offsets.
pub(super) type Batches = BTreeMap<i64, u32>;

#[derive(Clone, Copy, Debug)]
enum Script {
    StaleLeader,
    StaleLeaderWithoutBucket,
    EmptyLeader,
    MissingSegments,
    SearchesDuringDeletions,
    DeletionsDuringUploads,
}

/// Runs the script that the scene's seed selects, if any.
pub(crate) fn run_drawn(scene: &Scene) -> Checked {
    use Script::*;
    let rng = &mut scene.plan.rng("tiered loss");
    if scene.plan.is_single() || !scene.plan.has(Feature::Tiered) || rng.below(4) > 0 {
        return Ok(());
    }
    if scene.plan.has(Feature::Backup) {
        if rng.below(LOSSES.len() as u64 + 1) == 0 {
            scene.count_fault("Purge".to_owned());
            return run_purge(rng.next_u64());
        }
        let loss = pick(rng, &LOSSES);
        scene.count_fault(format!("RestoreBefore{loss:?}"));
        return run_loss(loss, rng.next_u64());
    }
    let script = pick(
        rng,
        &[
            StaleLeader,
            StaleLeaderWithoutBucket,
            EmptyLeader,
            MissingSegments,
            SearchesDuringDeletions,
            DeletionsDuringUploads,
        ],
    );
    scene.count_fault(format!("{script:?}"));
    run(script, rng.next_u64())
}

fn run(script: Script, seed: u64) -> Checked {
    tracing::info!("{script:?} on a new cluster");
    let outcome = run_plan(
        &plan_of(seed),
        |_| {},
        async move |mut me| match script {
            Script::StaleLeader => elect_stale_leader(&mut me, true).await,
            Script::StaleLeaderWithoutBucket => elect_stale_leader(&mut me, false).await,
            Script::EmptyLeader => empty_leader_continues_the_bucket(&mut me).await,
            Script::MissingSegments => consumers_skip_only_missing_segments(&mut me).await,
            Script::SearchesDuringDeletions => searches_follow_their_records(&mut me).await,
            Script::DeletionsDuringUploads => uploads_continue_after_deleted_records(&mut me).await,
        },
    );
    outcome.map_err(|error| format!("{script:?}: {error}").into())
}

pub(super) fn plan_of(seed: u64) -> Plan {
    Plan { features: [Feature::Tiered].into(), nodes: 3, voters: 1, links: Links::Tcp, ..Plan::draw(seed) }
}

/// A replica that has missed uploaded records is elected. It continues after them, or replaces them if it cannot reach
/// the bucket. The old leader returns, and has only later ones on its disk.
async fn elect_stale_leader(me: &mut Actor, reaches_bucket: bool) -> Checked {
    let unclean = ("unclean.leader.election.enable", me.pick(&["true", "true", "false"]));
    create(me, &[FIRST, SECOND], &[&TIERED[..], &[unclean]].concat()).await?;
    let mut kept = write(me, FIRST, 1..6).await?;
    me.stop(&[SECOND]).await?;
    let missed = write(me, FIRST, 6..12).await?;
    let (key, end) = (me.scene.partitions()[0], missed.keys().next().copied().unwrap_or_default());
    until_exactly(me, |scene| local_start(scene, FIRST) > end).await?;

    me.stop(&[FIRST]).await?;
    permit_loss(&me.scene);
    let outage_end = me.now().plus_millis(CATCH_UP_MS_MAX + OUTAGE_MS);
    if !reaches_bucket {
        let mode = FailureMode::Outage(Fault::Unavailable);
        me.scene.bucket.begin(Episode { until: outage_end, node: Some(SECOND), mode });
    }
    restart(me, &[SECOND]).await?;
    elect_unclean(me, key).await?;
    if reaches_bucket {
        let tiered_end = |scene: &Scene| scene.tier(key).tiered_end();
        until_exactly(me, |scene| replica(scene, SECOND).is_some_and(|it| it.offsets.end == tiered_end(scene))).await?;
        kept.extend(missed.range(..tiered_end(&me.scene)));
    } else {
        me.sleep(CATCH_UP_MS_MAX).await;
    }
    kept.extend(write(me, SECOND, 6..16).await?);
    until_exactly(me, |scene| local_start(scene, SECOND) > end).await?;

    restart(me, &[FIRST]).await?;
    until_exactly(me, |scene| state(scene).isr.len() == 2).await?;
    check_serves(me, SECOND, &kept).await?;
    check_serves(me, FIRST, &kept).await
}

/// The only replica loses its disk.
async fn empty_leader_continues_the_bucket(me: &mut Actor) -> Checked {
    create(me, &[FIRST], &TIERED).await?;
    let (key, mut kept) = (me.scene.partitions()[0], write(me, FIRST, 5..12).await?);
    until_exactly(me, |scene| local_start(scene, FIRST) > 0).await?;

    me.crash(FIRST);
    me.await_stop(&[FIRST]).await?;
    permit_loss(&me.scene);
    me.scene.node(FIRST).wipe();
    restart(me, &[FIRST]).await?;
    elect_unclean(me, key).await?;

    let tiered_end = |scene: &Scene| scene.tier(key).tiered_end();
    until_exactly(me, |scene| replica(scene, FIRST).is_some_and(|it| it.offsets.end == tiered_end(scene))).await?;
    kept.split_off(&tiered_end(&me.scene));
    kept.extend(write(me, FIRST, 1..6).await?);
    check_serves(me, FIRST, &kept).await
}

/// The only replica loses segments that wait for their upload.
async fn consumers_skip_only_missing_segments(me: &mut Actor) -> Checked {
    create(me, &[FIRST], &TIERED).await?;
    let (key, mut kept) = (me.scene.partitions()[0], write(me, FIRST, 5..6).await?);
    until_exactly(me, |scene| local_start(scene, FIRST) == 4).await?;
    // The segments after the gap are to stay on disk once they are uploaded.
    me.call(FIRST, 1, &requests::set_configs(2, "t0", &[("local.retention.bytes", "1000000")])).await?;
    begin_outage(me);
    kept.extend(write(me, FIRST, 8..12).await?);

    me.stop(&[FIRST]).await?;
    permit_loss(&me.scene);
    let (lost, machine) = (4..me.pick(&[6, 8]), me.scene.node(FIRST).machine.clone());
    for path in files_of(&machine, "t0-0").into_iter().filter(|path| base_of(path) < lost.end) {
        machine.remove_file(path)?;
    }
    kept.retain(|offset, _| !lost.contains(offset));

    for _ in 0..2 {
        restart(me, &[FIRST]).await?;
        elect_unclean(me, key).await?;
        check_serves(me, FIRST, &kept).await?;
        until_exactly(me, |scene| scene.tier(key).tiered_end() > lost.end).await?;
        check_serves(me, FIRST, &kept).await?;
        me.stop(&[FIRST]).await?;
    }
    Ok(())
}

/// Searches by timestamp read the oldest segment from disk while a backlog is uploaded and deleted.
async fn searches_follow_their_records(me: &mut Actor) -> Checked {
    create(me, &[FIRST], &TIERED).await?;
    begin_outage(me);
    write(me, FIRST, 8..16).await?;
    me.stop(&[FIRST]).await?;
    me.scene.node(FIRST).machine.faults(|faults| faults.disk_latency_ns = 10_000_000..30_000_000);
    restart(me, &[FIRST]).await?;

    for n in 0..SEARCHER_COUNT {
        Actor::spawn(&me.scene, &format!("searcher {n}"), async |mut me| {
            let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
            while local_start(&me.scene, FIRST) == 0 {
                ensure!(me.now() < deadline, "stuck: the backlog is not deleted");
                me.sleep_about(2).await;
                let Some(reply) = me.call(FIRST, 7, &requests::list_offsets("t0", 0, 1)).await? else { continue };
                let found = &reply.read().topics[0].partitions[0];
                ensure!(found.error_code != 0 || found.offset == 0, "a search for the first record finds {found:?}");
            }
            Ok(())
        });
    }
    Ok(())
}

/// DeleteRecords keeps overtaking the uploads of a backlog, which read a slow disk.
async fn uploads_continue_after_deleted_records(me: &mut Actor) -> Checked {
    create(me, &[FIRST], &TIERED).await?;
    begin_outage(me);
    let (key, mut kept) = (me.scene.partitions()[0], write(me, FIRST, 30..40).await?);
    me.stop(&[FIRST]).await?;
    me.scene.node(FIRST).machine.faults(|faults| faults.disk_latency_ns = 1_000_000..60_000_000);
    restart(me, &[FIRST]).await?;

    until_exactly(me, |scene| scene.tier(key).tiered_end() > 0).await?;
    let end = kept.len() as i64;
    for _ in 0..4 {
        let tiered_end = me.scene.tier(key).tiered_end();
        let offset = (tiered_end.max(me.scene.log(key).start) + 8).min(end - 4);
        me.scene.log(key).permit_deletion(offset);
        let request = DeleteRecordsRequest { timeout_ms: 5_000, ..requests::delete_records("t0", 0, offset) };
        me.call(FIRST, 2, &request).await?;
        me.scene.inspect(key)?;
    }

    until_exactly(me, |scene| scene.tier(key).tiered_end() >= end - 2).await?;
    let start = replica(&me.scene, FIRST).ok_or("the replica is gone")?.offsets.start;
    check_serves_from(me, FIRST, start, &kept.split_off(&start)).await
}

/// Writes a random number of batches, of which two fill a segment.
pub(super) async fn write(me: &mut Actor, to: i32, counts: std::ops::Range<u64>) -> Checked<Batches> {
    until_exactly(me, |scene| replica(scene, to).is_some_and(|it| it.leads)).await?;
    let mut written = Batches::new();
    for _ in 0..counts.start + me.rng.below(counts.end - counts.start) {
        let batch = me.scene.batch(BatchBuilder::new(), Some(&me.rng.next_u64().to_be_bytes()), Some(&VALUE));
        let (deadline, mut offset) = (me.now().plus_millis(WAIT_TIMEOUT_MS), send(me, to, &batch).await?);
        // A new leader rejects writes while it catches up from the bucket.
        while offset < 0 && written.is_empty() && me.now() < deadline {
            me.sleep(100).await;
            offset = send(me, to, &batch).await?;
        }
        ensure!(offset >= 0, "node {to} takes no write");
        written.extend(iter_batches(&batch).flatten().map(|batch| (offset, batch.crc())));
    }
    Ok(written)
}

/// A consumer that begins at offset 0 of node `id` gets exactly these records.
async fn check_serves(me: &mut Actor, id: i32, wanted: &Batches) -> Checked {
    check_serves_from(me, id, 0, wanted).await
}

async fn check_serves_from(me: &mut Actor, id: i32, mut offset: i64, wanted: &Batches) -> Checked {
    let (deadline, mut found) = (me.now().plus_millis(WAIT_TIMEOUT_MS), Batches::new());
    while wanted.range(offset..).next().is_some() {
        ensure!(
            me.now() < deadline,
            "stuck: node {id} does not serve offset {offset}, with {:?}",
            replica(&me.scene, id)
        );
        me.sleep(20).await;
        let request = FetchRequest { max_wait_ms: 200, min_bytes: 1, ..requests::fetch_many([("t0", 0, offset)], 1) };
        let Some(reply) = me.call(id, 12, &request).await? else { continue };
        let records = &reply.read().responses[0].partitions[0].records;
        for batch in iter_batches(records.bytes().unwrap_or_default()).map_while(Result::ok) {
            found.extend((!batch.is_control() && batch.record_count() > 0).then(|| (batch.base_offset(), batch.crc())));
            offset = batch.next_offset();
        }
    }
    ensure!(found == *wanted, "node {id} serves the offsets and checksums {found:?} instead of {wanted:?}");
    Ok(())
}

/// From now on only the script knows what the log must have.
pub(super) fn permit_loss(scene: &Scene) {
    let key = scene.partitions()[0];
    scene.log(key).is_damaged = true;
    scene.nodes.borrow_mut().iter_mut().for_each(|node| node.may_be_damaged = true);
}

fn begin_outage(me: &Actor) {
    let mode = FailureMode::Outage(Fault::Unavailable);
    me.scene.bucket.begin(Episode { until: me.now().plus_millis(OUTAGE_MS), node: None, mode });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(script: Script, marks: &[&str]) {
        run(script, 1).unwrap();
        for mark in marks {
            assert!(marks::reached().contains(&format!("tiering: {mark}").as_str()), "never reached: {mark}");
        }
    }

    #[test]
    fn a_stale_leader_continues_after_the_uploaded_records() {
        check(Script::StaleLeader, &[]);
    }

    #[test]
    fn a_stale_leader_that_cannot_reach_the_bucket_replaces_the_tail_in_both_tiers() {
        let marks = ["a manifest diverged from its leader's log", "a follower diverged below its local start"];
        check(Script::StaleLeaderWithoutBucket, &marks);
    }

    #[test]
    fn an_empty_leader_continues_after_the_uploaded_records() {
        check(Script::EmptyLeader, &["an empty leader adopted the manifest"]);
    }

    #[test]
    fn consumers_skip_only_the_records_that_neither_tier_has() {
        let marks = ["records between the tiers were given up", "a fetch crossed a gap into the local log"];
        check(Script::MissingSegments, &marks);
    }

    #[test]
    fn uploads_continue_after_their_records_are_deleted() {
        check(Script::DeletionsDuringUploads, &["an upload skipped deleted or lost records"]);
    }

    #[test]
    fn a_search_by_timestamp_follows_its_record_into_the_bucket() {
        check(Script::SearchesDuringDeletions, &["local retention overtook a search by timestamp"]);
    }
}
