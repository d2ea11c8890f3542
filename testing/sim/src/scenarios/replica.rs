//! Scripted faults that need exact timing or an operator's steps, which seeds seldom draw. Node 1 leads partition
//! `t0-0`.

use super::steps::{create, play, play_with, produce, rejoin, replica, state, until_exactly};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::clients::operator::reassignment;
use crate::faults::disasters::blackout;
use crate::faults::sickness::{Sickness, set_sickness, write_everywhere};
use crate::faults::unlinking::files_of;
use crate::scene::Scene;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::messages::ElectLeadersRequest;
use protocol::messages::create_topics::CreateTopicsRequest;
use protocol::messages::fetch::FetchRequest;
use protocol::messages::produce::ProduceRequest;

/// Records of 900 bytes, which fill several segments.
const END: i64 = 30;

#[test]
fn a_forwarded_change_is_applied_before_the_response_although_the_controller_dies() {
    play(async |mut me| {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        let controller = me.scene.image().controller_id().ok_or("no controller")?;
        let broker = controller % 3 + 1;
        me.scene.change_link([controller, broker], |link| link.latency_ns = 100_000_000..100_000_001);

        me.request_timeout_ms = WAIT_TIMEOUT_MS;
        me.send(broker, 7, &CreateTopicsRequest { timeout_ms: 30_000, ..requests::create_topic("t0", 1, 1, &[]) });
        until_exactly(&me, |scene| scene.image().topic("t0").is_some()).await?;
        // The response has reached the broker by then, and the commit has not.
        me.sleep(130).await;
        let has_topic = |me: &Actor| me.scene.node(broker).image().is_some_and(|image| image.topic("t0").is_some());
        ensure!(!has_topic(&me), "the commit arrives too early for this test");
        me.crash(controller);

        let response = me.receive::<CreateTopicsRequest<'_>>().await?.ok_or("no response")?;
        let code = response.read().topics[0].error_code;
        ensure!(code == 0 && has_topic(&me), "the broker responds with {code} before it has the topic");
        Ok(())
    });
}

#[test]
fn a_batch_behind_one_that_came_before_the_election_gets_a_retriable_error() {
    async fn check(me: &mut Actor, node: i32, sequence: i32, expected: ErrorCode) -> Checked {
        let mut builder = BatchBuilder::new().producer(77, 0, sequence);
        builder.append(0, None, Some(b"v"), &[]);
        let batch = builder.build();
        let request = ProduceRequest { timeout_ms: 10_000, ..requests::produce("t0", 0, &batch) };
        let response = me.call(node, 7, &request).await?.ok_or("no response")?;
        let code = response.read().responses[0].partition_responses[0].error_code;
        ensure!(ErrorCode::try_from(code).ok() == Some(expected), "sequence {sequence} got {code}, not {expected:?}");
        Ok(())
    }

    play(async |mut me| {
        fill(&mut me, &[1, 2, 3], &[]).await?;
        check(&mut me, 1, 0, ErrorCode::None).await?;
        check(&mut me, 2, 1, ErrorCode::NotLeaderOrFollower).await?;
        me.stop(&[1]).await?;
        me.sleep(2_000).await;

        for _ in 0..5 {
            check(&mut me, 2, 2, ErrorCode::NotLeaderOrFollower).await?;
        }
        // More batches than can be in flight: the gap is real.
        check(&mut me, 2, 2, ErrorCode::OutOfOrderSequenceNumber).await?;
        check(&mut me, 2, 1, ErrorCode::None).await?;
        check(&mut me, 2, 2, ErrorCode::None).await
    });
}

#[test]
fn repairs_do_not_use_up_the_replication_throttle() {
    play(async |mut me| {
        fill(&mut me, &[1, 2], &[("leader.replication.throttled.replicas", "*")]).await?;
        me.call(1, 1, &requests::set_configs(4, "1", &[("leader.replication.throttled.rate", "1000")])).await?;
        me.stop(&[2]).await?;
        produce(&mut me, END, 0, Some(b"missed")).await?;

        let topic_id = me.scene.partitions()[0].topic;
        let repair = FetchRequest { replica_id: -7_001, ..requests::fetch_by_id(topic_id, 0, 0, 1 << 20) };
        // Charged to the throttle, these would hold the follower back for minutes.
        for _ in 0..200 {
            let response = me.call(1, 13, &repair).await?.ok_or("no response")?;
            let records = &response.read().responses[0].partitions[0].records;
            ensure!(records.bytes().is_some_and(|bytes| !bytes.is_empty()), "a repair gets no records");
        }
        rejoin(&me, 2).await
    });
}

#[test]
fn a_salvage_waits_until_its_epoch_is_durable() {
    play(async |mut me| {
        damage_last_replica_in_sync(&mut me).await?;
        // A directory in the place of the temporary file makes the write fail.
        let machine = me.scene.node(1).machine.clone();
        let obstacles = [0, 1, 2].map(|shard| format!("/data/.ringlog/high-watermarks-{shard}.rtmp"));
        obstacles.iter().try_for_each(|path| machine.write_file(format!("{path}/file"), b""))?;
        me.start(&[1]);
        until_exactly(&me, |scene| replica(scene, 1).is_some_and(|it| it.leads)).await?;
        me.sleep(20_000).await;
        ensure!(replica(&me.scene, 1).is_some_and(|it| it.leads && !it.is_well), "the salvage has not waited");

        for (shard, path) in obstacles.iter().enumerate() {
            machine.link_folder(path, format!("/elsewhere/{shard}"))?;
            machine.remove_file(path)?;
        }
        until_exactly(&me, |scene| replica(scene, 1).is_some_and(|it| it.leads && it.is_well)).await
    });
}

#[test]
fn a_partial_copy_does_not_lead_while_its_source_is_down() {
    play(async |mut me| {
        damage_last_replica_in_sync(&mut me).await?;
        me.start(&[1]);
        until_exactly(&me, |scene| replica(scene, 1).is_some_and(|it| it.leads && it.is_well)).await?;
        me.scene.node(2).cluster_settings()?.replica_fetch_max_bytes = 1;
        me.start(&[2]);
        until_exactly(&me, |scene| replica(scene, 2).is_some_and(|it| (10..END).contains(&it.offsets.end))).await?;
        me.crash(1);

        for _ in ["before a restart", "after it"] {
            me.sleep(15_000).await;
            ensure!(state(&me.scene).leader < 0, "a partial copy leads");
            me.stop(&[2]).await?;
            me.start(&[2]);
        }
        rejoin(&me, 1).await?;
        ensure!(replica(&me.scene, 2).is_some_and(|it| it.offsets.end == END), "records are lost");
        Ok(())
    });
}

#[test]
fn only_a_verified_reassignment_deletes_a_replica() {
    // A cancellation, a new plan without node 2, and a shrink after a plan that completes with it.
    for plans in [&[None][..], &[Some(vec![1])], &[Some(vec![1, 2]), Some(vec![1])]].map(<[_]>::to_vec) {
        play(async |mut me| {
            fill(&mut me, &[1], &[]).await?;
            me.stop(&[3]).await?;
            me.call(1, 0, &reassignment("t0", 0, Some(vec![1, 2, 3]))).await?;
            until_exactly(&me, |scene| state(scene).isr.contains(&2)).await?;

            let is_verified = plans.len() > 1;
            for plan in plans {
                me.call(1, 0, &reassignment("t0", 0, plan.clone())).await?;
                let target = plan.unwrap_or(vec![1]);
                until_exactly(&me, |scene| state(scene).replicas == target).await?;
                me.sleep(2_000).await;
            }
            ensure!(replica(&me.scene, 2).is_none(), "node 2 still has its replica");
            ensure!(has_file(&me.scene, 2, "-stray/") != is_verified, "wrong fate of node 2's log: {is_verified}");
            Ok(())
        });
    }
}

#[test]
fn a_restart_removes_the_markers_of_deleted_logs_but_not_of_lost_ones() {
    play(async |mut me| {
        // A log has no directory before its first record.
        create(&mut me, &[1, 2], &[]).await?;
        me.stop(&[2]).await?;
        let [deleted, lost] = [[9; 16], me.scene.partitions()[0].topic.0]
            .map(|topic| format!("/data/.ringlog/new-segment-{:032x}-0-0", u128::from_be_bytes(topic)));
        for marker in [&deleted, &lost] {
            me.scene.node(2).machine.write_file(marker, b"")?;
        }

        rejoin(&me, 2).await?;
        ensure!(!has_file(&me.scene, 2, &deleted), "the marker of a deleted log stays");
        ensure!(has_file(&me.scene, 2, &lost), "a second restart would not know of the loss");
        Ok(())
    });
}

#[test]
fn a_log_without_a_checkpoint_gets_its_oldest_segment_back() {
    play_with(
        |limits| limits.checkpoint_ms = 600_000,
        async |mut me| {
            fill(&mut me, &[1, 2], &[]).await?;
            blackout(&me).await?;
            let machine = me.scene.node(1).machine.clone();
            machine.remove_file(&files_of(&machine, "t0-0")[0])?;
            me.scene.node(1).record_data_loss();
            restart_all(&me).await?;

            me.sleep(3_000).await;
            let starts = [1, 2].map(|id| me.scene.replica(id, me.scene.partitions()[0]).map(|it| it.offsets.start));
            ensure!(starts == [Some(0); 2], "the logs start at {starts:?}");
            Ok(())
        },
    );
}

#[test]
fn an_unreachable_node_that_is_elected_after_a_power_cut_steps_aside() {
    play(async |mut me| {
        fill(&mut me, &[1, 2, 3], &[("min.insync.replicas", "2")]).await?;
        blackout(&me).await?;
        set_sickness(&me, 1, Sickness::Unreachable, true);
        me.start(&[1, 2, 3]);
        write_everywhere(&mut me, 1, 15_000, 1_000, "a power cut and a firewall").await
    });
}

#[test]
fn an_unreachable_node_that_is_elected_again_steps_aside_again() {
    play(async |mut me| {
        fill(&mut me, &[1, 2, 3], &[("min.insync.replicas", "2")]).await?;
        set_sickness(&me, 1, Sickness::Unreachable, true);
        write_everywhere(&mut me, 1, 10_000, 1_000, "a firewall").await?;
        me.sleep(2_000).await;

        let before = state(&me.scene).leader_epoch;
        let request = ElectLeadersRequest { topic_partitions: None, timeout_ms: 2_000, ..Default::default() };
        me.call(1, 2, &request).await?;
        ensure!(state(&me.scene).leader_epoch > before, "there was no election");
        write_everywhere(&mut me, 1, 10_000, 1_000, "a preferred election and a firewall").await
    });
}

#[test]
fn the_active_controller_gives_up_its_partitions_when_it_cannot_connect_to_its_peers() {
    play(async |mut me| {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        let mute = me.scene.image().controller_id().ok_or("no controller")?;
        create(&mut me, &[mute, mute % 3 + 1], &[]).await?;
        set_sickness(&me, mute, Sickness::Mute, true);
        me.wait_for(10_000, &format!("node {mute} still leads"), |scene| state(scene).leader == mute % 3 + 1).await
    });
}

/// Stops both replicas of a topic with unclean elections. Node 2 is intact and out of sync, and startup will find node
/// 1 damaged.
async fn damage_last_replica_in_sync(me: &mut Actor) -> Checked {
    fill(me, &[1, 2], &[("unclean.leader.election.enable", "true")]).await?;
    me.stop(&[2]).await?;
    me.stop(&[1]).await?;
    let machine = me.scene.node(1).machine.clone();
    let oldest = &files_of(&machine, "t0-0")[0];
    machine.flip_bit(oldest, 2_500, 0)?;
    machine.remove_file(oldest.with_extension("ridx"))?;
    me.scene.node(1).record_data_loss();
    Ok(())
}

async fn restart_all(me: &Actor) -> Checked {
    me.start(&[1, 2, 3]);
    me.sleep(1_000).await;
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await
}

async fn fill(me: &mut Actor, replicas: &[i32], configs: &[(&'static str, &'static str)]) -> Checked {
    create(me, replicas, configs).await?;
    for offset in 0..END {
        produce(me, offset, 0, Some(&[7; 900])).await?;
    }
    Ok(())
}

fn has_file(scene: &Scene, id: i32, part: &str) -> bool {
    scene.node(id).machine.fs_list().iter().any(|(path, _)| path.to_string_lossy().contains(part))
}
