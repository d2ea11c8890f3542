//! A follower's disk is restored from a copy that predates a tombstone, which the leader has compacted away since.

use super::steps::{COMPACTED, create, produce, rejoin, run, until_exactly};
use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use protocol::batch::iter_batches;

/// Node 2 never compacts, so its leader would keep every tombstone.
const FOLLOWER: i32 = 3;

pub(crate) fn deleted_key_stays_deleted() -> Checked {
    run(&[], async |mut me| {
        create(&mut me, &[1, FOLLOWER], &COMPACTED).await?;
        produce(&mut me, 0, 0, Some(b"deleted")).await?;
        fence(&me).await?;
        let backup = me.scene.node(FOLLOWER).back_up();

        // The leader keeps tombstones while a replica is out of sync.
        rejoin(&me, FOLLOWER).await?;
        produce(&mut me, 1, 0, None).await?;
        let mut offset = 2;
        while first_offset(&mut me, 1).await? <= 1 {
            ensure!(offset < 500, "the leader still has the tombstone");
            produce(&mut me, offset, 1, Some(&[7; 900])).await?;
            offset += 1;
        }

        fence(&me).await?;
        me.scene.node(FOLLOWER).restore(&backup);
        rejoin(&me, FOLLOWER).await?;
        ensure!(first_offset(&mut me, FOLLOWER).await? > 0, "the deleted key is back");
        Ok(())
    })
}

async fn fence(me: &Actor) -> Checked {
    me.crash(FOLLOWER);
    until_exactly(me, |scene| !scene.image().is_unfenced(FOLLOWER)).await
}

/// The offset of the first record that node `id` serves.
async fn first_offset(me: &mut Actor, id: i32) -> Checked<i64> {
    let mut fetch_offset = 0;
    loop {
        let reply = me.call(id, 12, &requests::fetch_many([("t0", 0, fetch_offset)], 1)).await?.ok_or("no response")?;
        let records = &reply.read().responses[0].partitions[0].records;
        let batch = iter_batches(records.bytes().unwrap_or_default()).next().ok_or("no records")??;
        if batch.record_count() > 0 {
            return Ok(batch.base_offset());
        }
        fetch_offset = batch.next_offset();
    }
}
