//! `ringlog cluster recover` runs on a node that has missed the creation of a topic.

use super::steps::{produce, replica, run_on};
use crate::actor::WAIT_TIMEOUT_MS;
use crate::checks::{Checked, ensure};
use crate::faults::metadata_loss::leave_behind;
use crate::faults::recovery::{await_metadata, recover_on};
use crate::scene::Scene;
use protocol::messages::create_topics::CreateTopicsRequest;

const RECORDS: i64 = 3;
/// Broker 5 always keeps its disk.
const REPLICAS: [i32; 3] = [1, 2, 5];

/// The survivor is a voter, a broker, and a broker beside a voter that has kept its disk.
pub(crate) fn stale_survivor_takes_the_newest_metadata() -> Checked {
    check(3, &[1, 2])?;
    check(4, &[1, 2, 3])?;
    check(4, &[1, 3])
}

fn check(survivor: i32, lost: &'static [i32]) -> Checked {
    run_on(5, async move |mut me| {
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        leave_behind(&me, survivor).await?;
        me.sleep(5_000).await;
        let request = requests::create_assigned_topic("t0", [REPLICAS.to_vec()], &[("retention.ms", "-1")]);
        me.call(1, 7, &CreateTopicsRequest { timeout_ms: 2_000, ..request }).await?;
        me.sleep(1_000).await;
        for offset in 0..RECORDS {
            produce(&mut me, offset, 0, Some(b"stays")).await?;
        }

        await_metadata(&me, survivor).await?;
        recover_on(&mut me, survivor, lost).await?;
        me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
        ensure!(me.scene.image().topic("t0").is_some(), "lost: the recovered metadata lacks the topic");
        for id in REPLICAS {
            let end = replica(&me.scene, id).map(|it| it.offsets.end);
            ensure!(end == Some(RECORDS), "the replica on node {id} ends at {end:?}");
        }
        Ok(())
    })
}
