//! The cluster begins as a single node, which the operator grows while its machine keeps losing power.

use super::disasters::blackout;
use super::metadata_loss::interrupt;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::scene::Scene;
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::create_topics::CreateTopicsRequest;

/// Node 1 starts without quorum settings, and is restarted with a controller listener. Then the other nodes join it.
pub(crate) async fn grow_from_one_node(me: &mut Actor) -> Checked {
    me.scene.count_fault("Growth".to_owned());
    blackout(me).await?;
    for id in me.scene.ids() {
        let mut node = me.scene.node(id);
        node.wipe();
        // A real node learns this when it joins.
        node.cluster_settings()?.voters_are_in_log = true;
    }
    let quorum_settings = me.scene.node(1).setup.broker.cluster.take();
    me.start(&[1]);
    me.wait_for(WAIT_TIMEOUT_MS, "the single node does not start", |scene| scene.node(1).is_serving()).await?;

    let request = requests::create_assigned_topic("grown", [vec![1]], &[("min.insync.replicas", "1")]);
    me.call(1, 7, &CreateTopicsRequest { timeout_ms: 2_000, ..request }).await?;
    let key = *me.scene.partitions_of("grown").first().ok_or("the single node creates no topic")?;
    for _ in 0..3 {
        ensure!(crate::clients::producer::write_once(me, 1, key, 2_000).await?, "the single node takes no record");
    }

    me.stop(&[1]).await?;
    me.scene.node(1).setup.broker.cluster = quorum_settings;
    let machine = me.scene.node(1).machine.clone();
    me.start_within(me.scene.ids(), 2_000);
    interrupt(me, &machine, 15).await;
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    let end = me.scene.replica(1, key).map(|it| it.offsets.end);
    ensure!(end == Some(3), "lost: the partition of the single node ends at {end:?}");

    // The workload knows only its own topics, and other faults rely on a second replica.
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while me.scene.exists(key) {
        ensure!(me.now() < deadline, "stuck: the topic of the single node is not deleted");
        me.call(1, 5, &DeleteTopicsRequest { timeout_ms: 2_000, ..requests::delete_topic("grown") }).await?;
        me.sleep(200).await;
    }
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await
}
