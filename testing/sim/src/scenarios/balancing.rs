//! Jobs that change the set of nodes, which seeds do not draw.

use super::steps::{create, play, produce};
use crate::actor::WAIT_TIMEOUT_MS;
use crate::checks::{Checked, ensure};
use crate::clients::balancing::{JOB, alter_with_retries, check_done};
use crate::scene::Scene;

#[test]
fn a_decommission_keeps_the_vote_while_the_quorum_needs_it() {
    play(async |mut me| {
        create(&mut me, &[1], &[]).await?;
        produce(&mut me, 0, 0, Some(b"moved")).await?;
        me.stop(&[3]).await?;
        me.sleep(3_000).await;

        alter_with_retries(&mut me, &[(JOB, Some("decommission 1"))]).await?;
        me.until(WAIT_TIMEOUT_MS, |scene| check_replicas(scene, &[2])).await?;
        me.sleep(3_000).await;
        // This commits only if node 1 still votes.
        alter_with_retries(&mut me, &[("balancer.interval.ms", Some("5000"))]).await?;
        ensure!(check_done(&me.scene).is_err(), "the job has ended early");

        me.start(&[3]);
        me.until(WAIT_TIMEOUT_MS, check_done).await?;
        let voters = Vec::from_iter(me.scene.image().quorum().voters().into_iter().map(|(id, _)| id));
        ensure!(voters == [2, 3], "the voters are {voters:?}");
        Ok(())
    });
}

#[test]
fn the_balancer_replaces_the_replica_of_a_node_that_stays_down() {
    play(async |mut me| {
        create(&mut me, &[1, 2], &[]).await?;
        produce(&mut me, 0, 0, Some(b"copied")).await?;
        alter_with_retries(
            &mut me,
            &[("balancer.enable", Some("true")), ("balancer.dead.broker.timeout.ms", Some("2000"))],
        )
        .await?;
        me.stop(&[2]).await?;
        me.until(WAIT_TIMEOUT_MS, |scene| check_replicas(scene, &[1, 3])).await?;
        me.until(WAIT_TIMEOUT_MS, check_done).await
    });
}

fn check_replicas(scene: &Scene, expected: &[i32]) -> Checked {
    let replicas = scene.image().topic("t0").ok_or("no topic")?.partitions[0].replicas.clone();
    ensure!(replicas == expected, "the replicas are {replicas:?}");
    Ok(())
}
