//! Retention is the leader's decision, and needs a clock that another node confirms.

use super::steps::{create, produce, rejoin, replica, run, until_exactly};
use crate::checks::{Checked, ensure};
use crate::faults::clocks::{CHECKED_MS, ERROR_MS, RETENTION_MS, is_skewed};
use crate::faults::disasters::segments;

const RECORDS: i64 = 3;

/// The records expire while the leader does not check its retention, and later when it does.
pub(crate) fn follower_deletes_only_after_its_leader() -> Checked {
    run(&[], async |mut me| {
        let interval_ms = std::mem::replace(&mut me.scene.node(1).setup.log_limits.retention_check_ms, 3_600_000);
        me.stop(&[1]).await?;
        me.start(&[1]);
        create(&mut me, &[1, 2, 3], &[("retention.ms", "1000"), ("retention.bytes", "-1")]).await?;
        for offset in 0..RECORDS {
            produce(&mut me, offset, 0, Some(b"expires")).await?;
        }
        me.sleep(1_000 + CHECKED_MS).await;
        for id in me.scene.ids() {
            let start = replica(&me.scene, id).map(|it| it.offsets.start);
            ensure!(start == Some(0), "node {id} starts at {start:?}, and its leader has deleted nothing");
        }

        me.scene.node(1).setup.log_limits.retention_check_ms = interval_ms;
        me.stop(&[1]).await?;
        rejoin(&me, 1).await?;
        until_exactly(&me, |scene| {
            scene.ids().into_iter().all(|id| replica(scene, id).is_some_and(|it| it.offsets.start == RECORDS))
        })
        .await?;

        // The followers free their active segments too.
        me.sleep(CHECKED_MS).await;
        for id in me.scene.ids() {
            let files = segments(&me.scene.node(id).machine);
            let is_freed = files.values().flatten().all(|path| !path.ends_with(format!("{:020}.log", 0)));
            ensure!(is_freed, "node {id} keeps {files:?}");
        }
        Ok(())
    })
}

/// The node of the only replica boots with a wrong clock while one of the two others is down.
pub(crate) fn two_clocks_that_differ_delete_nothing() -> Checked {
    run(&[], async |mut me| {
        create(&mut me, &[1], &[("retention.ms", RETENTION_MS)]).await?;
        produce(&mut me, 0, 0, Some(b"stays")).await?;
        me.stop(&[3]).await?;
        me.sleep(CHECKED_MS).await;
        me.stop(&[1]).await?;
        me.scene.node(1).machine.jump_wall(ERROR_MS);
        me.start(&[1]);

        until_exactly(&me, |scene| is_skewed(scene, 1) && is_skewed(scene, 2)).await?;
        me.sleep(CHECKED_MS).await;
        let state = replica(&me.scene, 1);
        ensure!(state.is_some_and(|it| it.leads && it.offsets.start == 0), "the record is not served: {state:?}");
        Ok(())
    })
}
