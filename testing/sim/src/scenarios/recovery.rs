//! `ringlog cluster recover` runs on a controller that has missed the creation of a topic.

use super::steps::{produce, replica, run_on};
use crate::actor::PATIENCE_MS;
use crate::checks::{Checked, ensure};
use crate::faults::metadata_loss::{await_metadata, leave_behind, recover_on};
use crate::scene::Scene;
use protocol::messages::create_topics::CreateTopicsRequest;

const SURVIVOR: i32 = 3;
const RECORDS: i64 = 3;

/// Only the brokers 4 and 5 know the topic afterwards.
pub(crate) fn stale_survivor_takes_the_newest_metadata() -> Checked {
    run_on(5, async |mut me| {
        me.until(PATIENCE_MS, Scene::check_whole).await?;
        leave_behind(&me, SURVIVOR).await?;
        me.sleep(5_000).await;
        let request = requests::create_assigned_topic("t0", [vec![1, 4, 5]], &[("retention.ms", "-1")]);
        me.ask(1, 7, &CreateTopicsRequest { timeout_ms: 2_000, ..request }).await?;
        me.sleep(1_000).await;
        for offset in 0..RECORDS {
            produce(&mut me, offset, 0, Some(b"stays")).await?;
        }

        await_metadata(&me, SURVIVOR).await?;
        recover_on(&mut me, SURVIVOR).await?;
        me.until(PATIENCE_MS, Scene::check_whole).await?;
        for id in [1, 4, 5] {
            let end = replica(&me.scene, id).map(|it| it.offsets.end);
            ensure!(end == Some(RECORDS), "the replica on node {id} ends at {end:?}");
        }
        Ok(())
    })
}
