//! A producer that retries a batch long after it was acknowledged, when only the bucket may still have it. A replica
//! that has started at a tiered offset knows the batch from the producer state in the bucket, and must not append it
//! again.

use super::{Batch, Session, init_producer_id, is_sequence_error};
use crate::actor::Actor;
use crate::checks::Checked;

/// How many producer ids wait for their retries.
const WAITING_MAX: usize = 8;

/// Each producer id has one batch, so the leader's producer state always has it.
pub(crate) async fn produce(mut me: Actor) -> Checked {
    me.enter_zone();
    let mut waiting: Vec<(Session, Batch, i64)> = Vec::new();
    while !me.scene.is_ending.get() {
        me.sleep_about(200).await;
        let (mut session, batch, lowest_offset) =
            if waiting.is_empty() || (waiting.len() < WAITING_MAX && me.rng.below(8) == 0) {
                let Some(id) = init_producer_id(&mut me).await? else { continue };
                let key = me.any_partition();
                let mut session = Session { producer_id: Some(id), ..Session::new(&me, key) };
                let batch = session.build(&mut me, 4);
                let committed = me.scene.log(key).committed;
                (session, batch, committed)
            } else {
                me.take_any(&mut waiting)
            };

        // A deleted batch may be forgotten.
        let key = session.key;
        let is_kept = {
            let log = me.scene.log(key);
            log.is_tiered() && !log.is_damaged && log.deletable <= lowest_offset
        };
        if !is_kept || !me.scene.exists(key) {
            continue;
        }

        if let Some(to) = me.leader_of(key) {
            let leader_epoch = me.scene.replica(to, key).map(|it| it.leader_epoch);
            session.send(&mut me, to, std::slice::from_ref(&batch)).await;
            let code = session.receive(&mut me, &batch).await?;
            if is_sequence_error(code) {
                session.check_forgotten(&me, batch.id, code, leader_epoch)?;
                continue;
            }
        }
        waiting.push((session, batch, lowest_offset));
    }
    Ok(())
}
