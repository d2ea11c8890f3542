//! Offsets that are committed in transactions.

use super::rig::{
    ApiResult, ID, OVERDUE_MS, Producer, Rig, each_rig, each_rig_with, end_request, init_request, result_of,
};
use crate::calls::{Calls, encoded};
use broker::testing::{World, settings_with};
use protocol::ErrorCode;
use protocol::messages::*;

fn stage_request(producer: Producer, offset: i64) -> TxnOffsetCommitRequest<'static> {
    requests::Transactional(ID, producer).commit_offset("g", "t", 0, offset)
}

impl Rig {
    fn stage(&mut self, version: i16, producer: Producer, offset: i64) -> ApiResult {
        result_of(self.ask(version, &stage_request(producer, offset)).topics[0].partitions[0].error_code)
    }

    fn commit(&mut self, committed_offset: i64) {
        let request = requests::offset_commit("g", "t", 0, committed_offset);
        assert_eq!(self.ask(8, &request).topics[0].partitions[0].error_code, 0);
    }

    fn offset(&mut self, require_stable: bool) -> ApiResult<i64> {
        let reply = self.ask(7, &OffsetFetchRequest { require_stable, ..requests::offset_fetch("g", "t", 0) });
        let part = &reply.topics[0].partitions[0];
        result_of(part.error_code).map(|()| part.committed_offset)
    }
}

/// Tries every sequence of four steps, each a transactional offset commit, a plain one, a COMMIT or an ABORT.
#[test]
fn the_newest_committed_offset_wins_before_and_after_a_restart() {
    each_rig(|rig| {
        let (mut producer, mut counting, mut next) = (rig.init(), -1, 0);
        for order in 0..256 {
            let mut staged = None;
            for step in (0..4).map(|place| order >> (2 * place) & 3) {
                next += 1;
                match step {
                    0 => (staged, _) = (Some(next), rig.stage(5, producer, next).unwrap()),
                    1 => (staged, counting, _) = (None, next, rig.commit(next)),
                    _ => {
                        rig.add(3, producer, &[0]);
                        producer = rig.end(5, producer, step == 2).unwrap();
                        counting = staged.take().filter(|_| step == 2).unwrap_or(counting);
                    }
                }
            }
            let expected = (Ok(counting), staged.map_or(Ok(counting), |_| Err(ErrorCode::UnstableOffsetCommit)));
            assert_eq!((rig.offset(false), rig.offset(true)), expected, "order {order}");
            if order % 17 == 3 {
                rig.restart();
                assert_eq!((rig.offset(false), rig.offset(true)), expected, "order {order}, read again");
            }
            producer = rig.end(5, producer, false).unwrap();
        }
    });
}

/// KafkaJS does not retry AddOffsetsToTxn.
#[test]
fn offsets_are_added_at_the_first_attempt_before_any_group_exists() {
    for (shards, shard) in [(1, 0), (3, 2)] {
        let mut world = World::with(shards, 1, settings_with(&[])).started();
        let conn = world.connect(shard);
        world.call(conn, 7, &requests::create_topic("t", 1, 1, &[]));
        world.call(conn, 3, &FindCoordinatorRequest { key: ID.into(), key_type: 1, ..Default::default() });
        let init = world.call(conn, 4, &init_request(ID));
        assert!(world.brokers[0].image().topic("__consumer_offsets").is_none());

        let producer = (init.producer_id, init.producer_epoch);
        let add = requests::Transactional(ID, producer).add_offsets("g");
        assert_eq!(result_of(world.call(conn, 1, &add).error_code), Ok(()));
        assert_eq!(
            result_of(world.call(conn, 3, &stage_request(producer, 5)).topics[0].partitions[0].error_code),
            Ok(())
        );
    }
}

#[test]
fn a_stable_offset_fetch_never_returns_the_old_offset_after_a_commit() {
    each_rig(|rig| {
        let producer = rig.init();
        rig.commit(1);
        assert_eq!(
            [3, 4].map(|version| rig.stage(version, producer, 2)),
            [Err(ErrorCode::InvalidTxnState), Err(ErrorCode::TransactionAbortable)]
        );
        let add = requests::Transactional(ID, producer).add_offsets("g");
        assert_eq!((rig.offset(true), rig.ask(4, &add).error_code, rig.stage(4, producer, 2)), (Ok(1), 0, Ok(())));
        rig.world.flushes = false;
        rig.send(4, &end_request(producer, true));
        let seen = [0; 2].map(|_| {
            rig.flush();
            rig.offset(true)
        });
        assert_eq!(seen, [Err(ErrorCode::UnstableOffsetCommit), Ok(2)]);
    });
}

#[test]
fn pending_offsets_do_not_expire_and_are_dropped_by_the_transaction_timeout() {
    each_rig_with(&[("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")], |rig| {
        rig.commit(1);
        rig.world.advance(50_000);
        let producer = rig.init();
        rig.stage(5, producer, 2).unwrap();
        rig.world.advance(20_000);
        let producer = rig.end(5, producer, true).unwrap();
        rig.restart();
        assert_eq!(rig.offset(true), Ok(2));
        rig.stage(5, producer, 3).unwrap();
        rig.world.advance(OVERDUE_MS);
        rig.world.advance(1_000);
        assert_eq!((rig.offset(true), rig.stage(5, producer, 4)), (Ok(-1), Err(ErrorCode::InvalidProducerEpoch)));
    });
}

#[test]
fn version_6_has_topic_ids_and_reports_a_missing_group() {
    use txn_offset_commit_v6::{TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
    each_rig(|rig| {
        let (producer_id, producer_epoch) = rig.init();
        let known = rig.ask(12, &requests::metadata("t")).topics[0].topic_id;

        for (topic_id, generation_id_or_member_epoch, expected) in [
            (known, 3, Err(ErrorCode::GroupIdNotFound)),
            (protocol::Uuid([9; 16]), -1, Err(ErrorCode::UnknownTopicId)),
            (known, -1, Ok(())),
        ] {
            let partitions = vec![TxnOffsetCommitRequestPartition::default()];
            let topics = vec![TxnOffsetCommitRequestTopic { topic_id, partitions, ..Default::default() }];
            let request = TxnOffsetCommitRequest {
                transactional_id: ID.into(),
                group_id: "g".into(),
                producer_id,
                producer_epoch,
                generation_id_or_member_epoch,
                topics,
                ..Default::default()
            };
            let topic = rig.ask(6, &request).topics.remove(0);
            assert_eq!((topic.topic_id, result_of(topic.partitions[0].error_code)), (topic_id, expected));
        }
        assert_eq!(rig.offset(true), Err(ErrorCode::UnstableOffsetCommit));
    });
}

#[test]
fn a_commit_with_a_generation_requires_membership() {
    each_rig(|rig| {
        let producer = rig.init();
        let zombie =
            TxnOffsetCommitRequest { generation_id: 3, member_id: "gone".into(), ..stage_request(producer, 2) };
        for code in [ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId] {
            assert_eq!(result_of(rig.ask(5, &zombie).topics[0].partitions[0].error_code), Err(code));
            rig.commit(1);
        }
        assert_eq!(rig.offset(true), Ok(1));
    });
}

#[test]
fn a_pending_offset_is_deleted_with_its_topic() {
    each_rig(|rig| {
        let producer = rig.init();
        let other = rig.world.connect(0);
        rig.world.flushes = false;
        rig.world.send(other, encoded(5, &requests::delete_topic("t")));
        rig.send(5, &stage_request(producer, 7));
        rig.flush();
        rig.world.flushes = true;
        rig.flush();
        let _ = rig.end(5, producer, true);
        rig.create("t");
        assert_eq!(rig.offset(true), Ok(-1));
        rig.restart();
        assert_eq!(rig.offset(true), Ok(-1));
    });
}
