//! A producer that retries as KafkaJS does: after an error for any partition of a request, it rolls back the sequence
//! numbers of all of them, and partitions the records again. Another record may then be mistaken for a duplicate, and
//! be lost.
//!
//! No broker can prevent that once a leader changes or a response is lost. But this producer never skips a sequence, so
//! a broker must not cause it by objecting to the order of its batches.

use super::{BY_ID, Batch, Session, init_producer_id, is_sequence_error};
use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use protocol::ErrorCode;
use protocol::messages::produce::ProduceRequest;

/// The producer's state for one partition. Every batch has one record.
struct Cursor {
    session: Session,
    /// An earlier batch has had the current sequence, so an acknowledgement may be for that one.
    is_reused: bool,
    /// The offset that the previous sequence was acknowledged with.
    previous_offset: i64,
}

/// Runs a series of producer ids, each for all partitions of one topic.
pub(crate) async fn produce(mut me: Actor) -> Checked {
    me.enter_zone();
    while !me.scene.is_ending.get() {
        me.sleep_about(200).await;
        let Some(id) = init_producer_id(&mut me).await? else { continue };
        let key = me.any_partition();
        let mut cursors = Vec::new();
        for key in me.scene.partitions().into_iter().filter(|it| it.topic == key.topic) {
            // A nonzero sequence simulates a producer whose state has expired in the partition, as after an idle day.
            let sequence = me.pick(&[0, 40]);
            let session = Session { producer_id: Some(id), sequence, ..Session::new(&me, key) };
            cursors.push(Cursor { session, is_reused: false, previous_offset: -1 });
        }

        for _ in 0..me.pick(&[3, 30]) {
            me.sleep_about(200).await;
            if me.scene.is_ending.get() || !me.scene.exists(key) {
                break;
            }
            send(&mut me, &mut cursors).await?;
        }
        me.disconnect();
    }
    Ok(())
}

/// Sends one request to any of the leaders, with a new record for each of its partitions.
async fn send(me: &mut Actor, cursors: &mut [Cursor]) -> Checked {
    let leaders = Vec::from_iter(cursors.iter().map(|it| me.leader_of(it.session.key)));
    let Some(to) = me.pick(&leaders) else { return Ok(()) };
    let mut parts: Vec<(&mut Cursor, Batch, Option<i32>)> = Vec::new();
    for (cursor, _) in cursors.iter_mut().zip(leaders).filter(|(_, leader)| *leader == Some(to)) {
        let batch = cursor.session.build(me, 1);
        let leader_epoch = me.scene.replica(to, cursor.session.key).map(|it| it.leader_epoch);
        parts.push((cursor, batch, leader_epoch));
    }

    let reply = {
        let entries = parts.iter().map(|(cursor, batch, _)| ("", cursor.session.key.index, &batch.bytes[..]));
        let mut request = ProduceRequest { timeout_ms: 5_000, ..requests::produce_many(entries) };
        request.topic_data[0].topic_id = parts[0].0.session.key.topic;
        me.call(to, BY_ID, &request).await?
    };

    let mut offsets = Vec::new();
    if let Some(reply) = &reply {
        let response = reply.read();
        for (cursor, batch, leader_epoch) in &parts {
            let key = cursor.session.key;
            let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            let result = results.find(|it| it.index == key.index).ok_or("a response lacks a partition")?;
            let code = result.error_code.try_into().unwrap_or(ErrorCode::UnknownServerError);
            me.scene.inspect(key)?;

            // NOT_LEADER_OR_FOLLOWER has a message only when a leader asks for a retry in order.
            if is_sequence_error(code) || (code == ErrorCode::NotLeaderOrFollower && result.error_message.is_some()) {
                tracing::info!(why = ?result.error_message, "{} gets {code}", batch.id);
                cursor.session.check_forgotten(me, batch.id, code, *leader_epoch)?;
            } else if me.succeeded_for(key, result.error_code)? {
                cursor.check_acknowledged(me, batch, result.base_offset)?;
                offsets.push(result.base_offset);
            }
        }
    }

    let has_failed = offsets.len() < parts.len();
    if has_failed {
        me.scene.count_fault("SequenceRollback".to_owned());
    }
    for (nth, (cursor, batch, _)) in parts.into_iter().enumerate() {
        cursor.is_reused = has_failed;
        if has_failed {
            cursor.session.sequence -= 1;
        } else {
            cursor.previous_offset = offsets[nth];
            cursor.session.ends.insert(batch.id, offsets[nth] + 1);
        }
    }
    Ok(())
}

impl Cursor {
    /// A new sequence gets a new offset. That has the batch's own record, unless the sequence was reused.
    fn check_acknowledged(&self, me: &Actor, batch: &Batch, offset: i64) -> Checked {
        let mut log = me.scene.log(self.session.key);
        ensure!(offset > self.previous_offset, "lost: {} is acknowledged at the old offset {offset}", batch.id);
        if self.is_reused {
            log.committed = log.committed.max(offset + 1);
        } else {
            log.acknowledges(batch.id, offset)?;
        }
        Ok(())
    }
}
