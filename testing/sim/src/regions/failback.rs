//! Failbacks of a tiered primary that has committed a transaction which the failover aborted.

use super::pipeline::{STATE, STREAM, STREAM_PARTITIONS, read_all};
use super::{addresses, await_baseline, change_wan_links, check_healthy, fail_over, find_coordinator, role, send, set};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, key_of};
use crate::clients::tiering::ENABLE;
use crate::plan::{Feature, Links, Plan};
use crate::scene::Scene;
use broker::metadata::region::{PEER, ROLE, RegionRole};
use protocol::batch::BatchBuilder;
use protocol::messages::ProduceRequest;
use protocol::messages::create_topics::CreateTopicsRequest;
use requests::Transactional;
use std::rc::Rc;

const PRIMARY: i32 = 1;
const FOLLOWER: i32 = 2;
const ID: &str = "writer";
/// The records in each stage of a run. Each has a segment of its own.
const RECORDS: usize = 4;
/// Longer than a primary holds its uploads back for a silent follower.
const LONG_SPLIT_MS: u64 = 3_700_000;

/// The primary has uploaded the transaction, and still has it on disk.
pub(crate) fn revoked_transaction_is_in_both_tiers() -> Checked {
    run(LONG_SPLIT_MS, "100000000", RECORDS)
}

/// `old_count` records precede the transaction.
fn run(split_ms: u64, local_bytes: &'static str, old_count: usize) -> Checked {
    run_and(&[Feature::Tiered], (split_ms, local_bytes, old_count), async |_| Ok(()))
}

/// `finish` runs once the old primary follows the new one.
fn run_and(
    features: &[Feature],
    (split_ms, local_bytes, old_count): (u64, &'static str, usize),
    finish: impl AsyncFnOnce(&mut Actor) -> Checked + 'static,
) -> Checked {
    let features = features.iter().copied().collect();
    let plan = Plan { features, nodes: 2, voters: 1, far_nodes: 1, links: Links::Tcp, ..Plan::draw(1) };
    let scene = Rc::new(Scene::new(&plan));
    Actor::spawn(&scene, "the story", async move |mut me| {
        let producer = follow_with_open_transaction(&mut me, local_bytes, old_count).await?;
        change_wan_links(&me.scene, |link| link.is_cut = true);
        end(&mut me, producer).await?;
        write_segments(&mut me, PRIMARY, "tail", RECORDS).await?;
        fail_over(&mut me, 1).await?;
        write_segments(&mut me, FOLLOWER, "new", RECORDS).await?;

        for id in [PRIMARY, FOLLOWER] {
            me.scene.node(id).machine.forget_deadlines();
            me.scene.node(id).paused_until = me.now().plus_millis(split_ms);
        }
        me.sleep(split_ms + 15_000).await;
        change_wan_links(&me.scene, |link| link.is_cut = false);
        me.wait_for(WAIT_TIMEOUT_MS, "the old primary stays writable", |scene| {
            role(scene, 0).is_some_and(RegionRole::follows)
        })
        .await?;
        me.sleep(5_000).await;
        set(&mut me, 0, &[(ROLE, "cutting")], |role| role == RegionRole::Cutting).await?;
        me.sleep(20_000).await;

        // Only a read from the bucket shows what its extents list as aborted.
        me.call(FOLLOWER, 1, &requests::set_configs(2, STREAM, &[("local.retention.bytes", "1")])).await?;
        me.sleep(15_000).await;
        check_same_records(&mut me, old_count).await?;
        finish(&mut me).await
    });
    crate::run::play(&scene, &mut |_| ())
}

/// Returns the producer, whose one record both regions have in a sealed segment.
async fn follow_with_open_transaction(me: &mut Actor, local_bytes: &str, old_count: usize) -> Checked<(i64, i16)> {
    me.until(WAIT_TIMEOUT_MS, |scene| check_healthy(scene, 0)).await?;
    me.sleep(3_000).await;
    let configs = [(ENABLE, "true"), ("local.retention.bytes", local_bytes), ("segment.ms", "200")];
    let topics =
        [requests::create_topic(STREAM, STREAM_PARTITIONS, 1, &configs), requests::create_topic(STATE, 1, 1, &[])];
    let topics = topics.map(|request| request.topics).concat();
    me.call(PRIMARY, 7, &CreateTopicsRequest { topics, timeout_ms: 2_000, validate_only: false }).await?;
    for key_type in [0, 1] {
        find_coordinator(me, 0, ID, key_type).await?;
        me.sleep(1_000).await;
    }
    write_segments(me, PRIMARY, "old", old_count).await?;

    let peer = addresses(&me.scene, 0);
    set(me, 1, &[(ROLE, "follower"), (PEER, &peer)], RegionRole::follows).await?;
    await_baseline(me, 1).await?;

    let reply = me.call(PRIMARY, 2, &requests::init_producer_id(ID, 60_000)).await?.ok_or("no producer id")?;
    let producer = (reply.read().producer_id, reply.read().producer_epoch);
    let builder = BatchBuilder::new().producer(producer.0, producer.1, 0).transactional();
    let batch = me.scene.batch(builder, None, Some(b"revoked"));
    let request = ProduceRequest { transactional_id: Some(ID.into()), ..requests::produce(STREAM, 0, &batch) };
    send(me, PRIMARY, 12, request).await?.ok_or("the transactional record is refused")?;
    write_segments(me, PRIMARY, "shared", RECORDS).await?;

    let key = super::image(&me.scene, 0).and_then(|image| image.topic(STREAM)?.partition(0).map(key_of));
    let key = key.ok_or("no topic")?;
    me.wait_for(WAIT_TIMEOUT_MS, "the follower lags", |scene| {
        let [primary, follower] = [PRIMARY, FOLLOWER].map(|id| scene.replica(id, key).map(|it| it.offsets.end));
        primary == follower
    })
    .await?;
    Ok(producer)
}

async fn end(me: &mut Actor, producer: (i64, i16)) -> Checked {
    let reply = me.call(PRIMARY, 5, &Transactional(ID, producer).end(true)).await?.ok_or("no response to EndTxn")?;
    ensure!(reply.read().error_code == 0, "the commit fails with {}", reply.read().error_code);
    Ok(())
}

async fn write_segments(me: &mut Actor, to: i32, value: &str, count: usize) -> Checked {
    for _ in 0..count {
        me.sleep(400).await;
        let batch = me.scene.batch(BatchBuilder::new(), None, Some(value.as_bytes()));
        send(me, to, 9, requests::produce(STREAM, 0, &batch)).await?.ok_or("a record is refused")?;
    }
    Ok(())
}

async fn check_same_records(me: &mut Actor, old_count: usize) -> Checked {
    let expected = [vec!["old"; old_count], vec!["shared"; RECORDS], vec!["new"; RECORDS]].concat();
    for region in [0, 1] {
        let records = read_all(me, region, (STREAM, 0)).await?.ok_or("a region is unreadable")?;
        let values = Vec::from_iter(records.iter().map(|record| &*record.value));
        ensure!(values == expected, "region {region} has {values:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::backup::await_restore;

    const REVOKED_IN_BUCKET: &str = "region: a failover revoked uploaded records";

    #[test]
    fn a_demoted_primary_uploads_nothing_that_the_failover_has_revoked() {
        run(0, "1", RECORDS).unwrap();
    }

    #[test]
    fn a_failback_sets_aside_the_extents_of_a_revoked_transaction() {
        revoked_transaction_is_in_both_tiers().unwrap();
        assert!(marks::reached().contains(&REVOKED_IN_BUCKET));
    }

    #[test]
    fn a_failback_rewinds_to_a_revoked_transaction_that_is_only_in_the_bucket() {
        run(LONG_SPLIT_MS, "1", RECORDS).unwrap();
    }

    #[test]
    fn a_log_that_is_copied_again_in_full_does_not_adopt_its_old_manifest() {
        run(LONG_SPLIT_MS, "1", 0).unwrap();
    }

    #[test]
    fn the_backup_of_a_demoted_primary_is_restored_with_what_it_has_tiered_since() {
        run_and(&[Feature::Tiered, Feature::Backup], (0, "1", RECORDS), async |me| {
            let image = crate::regions::image(&me.scene, 0).ok_or("no metadata")?;
            let has_caveat =
                |is_consistent| if is_consistent { Err("the restore has no caveat".into()) } else { Ok(()) };
            let restore = await_restore(me, &image, |restore| Ok(has_caveat(restore.is_consistent()))).await?;
            restore.restore_into_new_cluster(&me.scene, async |_| Ok(()))
        })
        .unwrap();
    }
}
