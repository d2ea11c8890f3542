//! Failovers in which one partition of an exactly-once job was replicated less far than its others, or further. Seeds
//! seldom give such a partition a node of its own.

use super::pipeline::{self, JOBS, STATE, STREAM, STREAM_PARTITIONS};
use super::{Shared, addresses, await_baseline, change_wan_links, check_healthy, fail_over, find_coordinator, set};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::Checked;
use crate::plan::{Links, Plan};
use crate::scene::Scene;
use broker::metadata::region::{PEER, ROLE, RegionRole};
use protocol::messages::create_topics::CreateTopicsRequest;
use std::rc::Rc;

/// The follower region's only node.
const FOLLOWER: i32 = 4;

pub(crate) fn input_lags_behind_its_output() -> Checked {
    run(STREAM, async |me, node| {
        me.scene.change_link([node, FOLLOWER], |link| link.is_cut = true);
        me.sleep(3_000).await;
    })
}

/// The failover revokes the newest state, and needs what that has superseded.
pub(crate) fn compacted_state_overtakes_its_output() -> Checked {
    run(STATE, async |me, node| {
        me.scene.change_link([node, FOLLOWER], |link| link.is_cut = true);
        me.sleep(2_000).await;
        change_wan_links(&me.scene, |link| link.is_cut = true);
        me.sleep(4_000).await;
        me.scene.change_link([node, FOLLOWER], |link| link.is_cut = false);
        me.sleep(6_000).await;
    })
}

/// Runs a job, the `outage` and a failover. The `outage` gets the node that has partition 0 of `topic`, and nothing
/// else of the job.
fn run(topic: &'static str, outage: impl AsyncFnOnce(&Actor, i32) + 'static) -> Checked {
    let plan = Plan { features: [].into(), nodes: 4, voters: 3, far_nodes: 1, links: Links::Tcp, ..Plan::draw(1) };
    let scene = Rc::new(Scene::new(&plan));
    for node in scene.nodes.borrow_mut().iter_mut() {
        (node.setup.log_limits.segment_bytes_max, node.setup.log_limits.clean_backoff_ms) = (8 << 10, Some(200));
    }

    Actor::spawn(&scene, "the story", async move |mut me| {
        let (node, peer) = (create_topics(&mut me, topic).await?, addresses(&me.scene, 0));
        set(&mut me, 1, &[(ROLE, "follower"), (PEER, &peer)], RegionRole::follows).await?;
        await_baseline(&mut me, 1).await?;
        let shared = Rc::new(Shared { pipeline_region: Some(0).into(), ..Shared::default() });
        Actor::spawn(&me.scene, "the job", |me| pipeline::run(me, JOBS[0], shared));
        me.sleep(3_000).await;

        outage(&me, node).await;
        change_wan_links(&me.scene, |link| link.is_cut = true);
        me.scene.is_ending.set(true);
        me.sleep(200).await;
        fail_over(&mut me, 1).await
    });
    crate::run::play(&scene, &mut |_| ())
}

async fn create_topics(me: &mut Actor, separate: &str) -> Checked<i32> {
    me.until(WAIT_TIMEOUT_MS, |scene| check_healthy(scene, 0)).await?;
    let mut coordinators = Vec::new();
    for key_type in [0, 1] {
        // The first request creates the coordinator's topic.
        find_coordinator(me, 0, JOBS[0].id, key_type).await?;
        me.sleep(1_000).await;
        coordinators.push(find_coordinator(me, 0, JOBS[0].id, key_type).await?.ok_or("no coordinator")?);
    }
    let node = (1..FOLLOWER).find(|id| !coordinators.contains(id)).ok_or("no free node")?;

    let topics = [(STREAM, STREAM_PARTITIONS, "delete"), (STATE, 1, "compact")].map(|(name, count, policy)| {
        let assign =
            |partition_index| vec![if (name, partition_index) == (separate, 0) { node } else { coordinators[0] }];
        let configs = [("cleanup.policy", policy), ("min.cleanable.dirty.ratio", "0"), ("min.insync.replicas", "1")];
        requests::create_assigned_topic(name, (0..count).map(assign), &configs).topics
    });
    me.call(1, 7, &CreateTopicsRequest { topics: topics.concat(), timeout_ms: 2_000, validate_only: false }).await?;
    Ok(node)
}
