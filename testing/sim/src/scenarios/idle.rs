//! Partitions without traffic, which fetches and replica checks skip, and the shards that own partitions. Seeds keep
//! their few partitions busy.

use super::steps::{create, play, produce, rejoin, state, until_exactly};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::scene::Scene;
use broker::metadata::shard_of;
use broker::replication::checkpoint::HighWatermarks;
use protocol::messages::create_topics::CreateTopicsRequest;

#[test]
fn followers_of_an_idle_partition_stay_in_the_isr_when_it_is_written_again() {
    play(async |mut me| {
        create(&mut me, &[1, 2, 3], &[]).await?;
        let lag_ms_max = me.scene.node(1).cluster_settings()?.replica_lag_time_max_ms;
        me.sleep(lag_ms_max + 5_000).await;
        let before = state(&me.scene);

        // A replica check then finds the follower behind.
        me.scene.node(3).paused_until = me.now().plus_millis(550);
        produce(&mut me, 0, 0, Some(b"late")).await?;
        me.sleep(2_000).await;
        ensure!(state(&me.scene) == before, "{before:?} has become {:?}", state(&me.scene));
        Ok(())
    });
}

#[test]
fn the_leader_of_an_idle_partition_hands_over_when_its_follower_cannot_reach_it() {
    play(async |mut me| {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        let controller = me.scene.image().controller_id().ok_or("no controller")?;
        let (leader, follower) = (controller % 3 + 1, (controller + 1) % 3 + 1);
        create(&mut me, &[leader, follower], &[]).await?;
        me.sleep(5_000).await;

        let [from, to] = [follower, leader].map(|id| me.scene.node(id).machine.clone());
        from.link(&to, |link| link.blocks_calls = true);
        me.wait_for(6_000, &format!("node {leader} still leads"), |scene| state(scene).leader == follower).await
    });
}

#[test]
fn a_restart_spreads_the_partitions_that_a_node_prefers_to_lead() {
    play(async |mut me| {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        me.call(1, 7, &CreateTopicsRequest { timeout_ms: 2_000, ..requests::create_topic("t0", 9, 3, &[]) }).await?;
        me.sleep(1_000).await;
        restart_with(&me, 3).await?;
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;

        let (image, mut keys) = (me.scene.image(), me.scene.partitions());
        keys.retain(|key| image.topic("t0").unwrap().partitions[key.index as usize].replicas[0] == 1);
        for broker in me.scene.node(1).process.iter().flat_map(|process| process.brokers()) {
            let count = keys.iter().filter(|key| broker.replica_state(key).is_some()).count();
            ensure!(count == 1, "a shard has {count} of {keys:?}");
        }
        Ok(())
    });
}

#[test]
fn a_high_watermark_is_in_its_new_owners_file_before_any_shard_runs() {
    play(async |mut me| {
        create(&mut me, &[1, 2, 3], &[]).await?;
        produce(&mut me, 0, 0, Some(b"committed")).await?;
        let (key, machine) = (me.scene.partitions()[0], me.scene.node(1).machine.clone());

        // The node has had at most three shards, so this owner has no file yet.
        let mut owners = (4..).map(|shards| (shards, shard_of(key.topic, 0, shards).0));
        let (shards, owner) = owners.find(|(_, owner)| *owner >= 3).ok_or("no such shard")?;

        // A directory in the place of the temporary file makes the write fail.
        let obstacle = format!("/data/.ringlog/high-watermarks-{owner}.rtmp");
        machine.write_file(format!("{obstacle}/file"), b"")?;
        me.stop(&[1]).await?;
        me.scene.node(1).setup.shards = shards.into();
        me.scene.node(1).disk_faults += 1;
        let starts = me.scene.node(1).starts;
        me.start(&[1]);
        until_exactly(&me, |scene| has_recovered(scene) || scene.node(1).starts > starts + 1).await?;
        ensure!(!has_recovered(&me.scene), "a shard runs although the hand-over has failed");

        machine.link_folder(&obstacle, "/elsewhere/obstacle")?;
        machine.remove_file(&obstacle)?;
        me.scene.node(1).disk_faults -= 1;
        until_exactly(&me, has_recovered).await?;
        let sealed = machine.read_file(format!("/data/.ringlog/high-watermarks-{owner}"))?;
        let mut stored = HighWatermarks::default();
        stored.read(engine::log::open_copy(&sealed).unwrap()).unwrap();
        ensure!(stored.get(&key) == Some(1), "the new owner has {stored:?}");
        Ok(())
    });
}

/// Recovery marks such a log as suspect on one shard. Any other would create it empty and take it for complete.
#[test]
fn a_lost_log_that_only_a_marker_names_is_opened_by_the_shard_that_recovered_it() {
    play(async |mut me| {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        me.stop(&[1]).await?;
        me.sleep(5_000).await;
        let request = requests::create_assigned_topic("t0", (0..4).map(|index| vec![2 + index % 2, 1]), &[]);
        me.call(2, 7, &CreateTopicsRequest { timeout_ms: 2_000, ..request }).await?;

        let topic = me.scene.image().topic("t0").ok_or("no topic")?.id;
        let marker = format!("/data/.ringlog/new-segment-{:032x}-1-0", u128::from_be_bytes(topic.0));
        me.scene.node(1).machine.write_file(marker, b"")?;
        me.scene.node(1).setup.shards = 2;
        rejoin(&me, 1).await?;

        let owner = me.scene.node(1).image().ok_or("no image")?.owner(topic, 1, 2);
        ensure!(owner == shard_of(topic, 1, 2), "the partition has moved to {owner:?}");
        Ok(())
    });
}

/// Restarts node 1, and returns as soon as one of its shards has recovered.
async fn restart_with(me: &Actor, shards: usize) -> Checked {
    me.stop(&[1]).await?;
    me.scene.node(1).setup.shards = shards;
    me.start(&[1]);
    until_exactly(me, has_recovered).await
}

fn has_recovered(scene: &Scene) -> bool {
    scene.node(1).process.iter().any(|process| process.brokers().next().is_some())
}
