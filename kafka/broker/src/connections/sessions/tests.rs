//! Tests of the fetch session cache: incremental responses, pipelined fetches and eviction.

use super::*;
use crate::io::{LeaderEpoch, Offset, PartitionEpoch};
use crate::limits::{PARKED_MS_MAX, SESSION_EVICTION_MS};
use crate::replication::session::OffsetAndEpoch;

const CONSUMER: FetchSender = FetchSender::LeaderOnlyConsumer;
const START: FetchPosition = FetchPosition {
    fetch_offset: Offset(0),
    bytes_max: 100,
    current_leader_epoch: LeaderEpoch::NONE,
    last_fetched_epoch: LeaderEpoch::NONE,
    partition_epoch: PartitionEpoch(-1),
    durable_offset: Offset(0),
    log_start_offset: Offset(0),
    high_watermark: Offset(0),
};
const UNCHANGED: FetchOutcome = FetchOutcome {
    offsets: SentOffsets { high_watermark: 5, last_stable_offset: 5, log_start: 0 },
    has_records: false,
    records_end: None,
    must_respond: false,
};

fn requester() -> Requester {
    let host = IpAddr::from([127, 0, 0, 1]);
    Requester { identity: None, host, sender: CONSUMER, uses_topic_ids: false, read_committed: false }
}

fn partition(index: i32) -> TopicPartition {
    (TopicRef::Name(Arc::from("t")), index)
}

fn at(offset: i64) -> FetchPosition {
    FetchPosition { fetch_offset: Offset(offset), ..START }
}

/// One of three shards, with this many slots for consumers.
fn cache(slots: usize) -> Sessions {
    Sessions::new(3 * slots, Pool::UNLIMITED, 1, ShardId(1), 3)
}

fn open_as(sessions: &mut Sessions, sender: &FetchSender, partition_count: i32, now_ms: u64) -> i32 {
    sessions.open(sender, (0..partition_count).map(|index| (partition(index), START, UNCHANGED)).collect(), now_ms)
}

fn open(sessions: &mut Sessions, partition_count: i32, now_ms: u64) -> i32 {
    open_as(sessions, &CONSUMER, partition_count, now_ms)
}

/// Sends an incremental fetch that lists nothing, and returns the partitions that it reads.
fn fetch(sessions: &mut Sessions, id: i32, epoch: i32) -> Result<Vec<i32>, ErrorCode> {
    let to_read = sessions.update(id, epoch, requester(), Vec::new(), &[], 0)?.unwrap().partitions_to_read(false);
    Ok(to_read.into_iter().map(|((_, index), _)| index).collect())
}

#[test]
fn a_pipelined_fetch_reads_from_the_end_of_the_previous_response() {
    let sessions = &mut cache(1);
    let records_end = Some(OffsetAndEpoch { offset: Offset(9), epoch: LeaderEpoch(2) });
    let urgent = FetchOutcome { has_records: true, records_end, must_respond: true, ..UNCHANGED };
    let id = sessions.open(&CONSUMER, vec![(partition(0), START, urgent)], 0);

    let session = sessions.update(id, 1, requester(), Vec::new(), &[], 0).unwrap().unwrap();
    let expected = FetchPosition { last_fetched_epoch: LeaderEpoch(2), high_watermark: Offset(5), ..at(9) };
    assert_eq!(session.partitions_to_read(true)[0].1, expected);
    assert_eq!([false, true].map(|pipelined| session.partitions_to_read(pipelined)[0].1.fetch_offset), [Offset(0); 2]);
}

const KEY: PartitionKey = PartitionKey { topic: Uuid([1; 16]), index: 0 };
const BUSY: TopicPartition = (TopicRef::Id(KEY.topic), KEY.index);

fn follower() -> Requester {
    Requester { sender: FetchSender::Replica { id: 2, broker_epoch: 1 }, uses_topic_ids: true, ..requester() }
}

fn records_up_to(offset: i64) -> FetchOutcome {
    let records_end = Some(OffsetAndEpoch { offset: Offset(offset), epoch: LeaderEpoch(2) });
    FetchOutcome { has_records: true, records_end, ..UNCHANGED }
}

/// A follower's session whose only partition is parked at offset 9. The next session epoch is 2.
fn with_parked_partition() -> (Sessions, i32) {
    let mut sessions = cache(1);
    let id = sessions.open(&follower().sender, vec![(BUSY, START, records_up_to(9))], 0);
    sessions.unpark(id, 1, true, 0);
    sessions.update(id, 1, follower(), Vec::new(), &[], 0).unwrap().unwrap().partitions_to_read(true);
    sessions.filter_response(id, 1, &[(BUSY, UNCHANGED)]).unwrap();

    let IdlePartition { position, is_parked, .. } = sessions.take_idle_candidates(id).remove(0);
    assert_eq!((position.fetch_offset, is_parked), (Offset(9), true));
    sessions.get_mut(id).unwrap().park(&BUSY);
    (sessions, id)
}

#[test]
fn a_parked_partition_is_skipped_until_a_fetch_is_late_or_not_pipelined() {
    for (is_pipelined, now_ms, listed, expected) in [
        (true, PARKED_MS_MAX - 1, FetchPosition { durable_offset: Offset(9), ..at(9) }, None),
        (true, PARKED_MS_MAX, START, Some(9)),
        (true, 0, FetchPosition { log_start_offset: Offset(1), ..START }, Some(9)),
        (false, 0, START, Some(0)),
    ] {
        let (mut sessions, id) = with_parked_partition();
        // A request with a stale session epoch unparks nothing.
        sessions.unpark(id, 1, false, now_ms);
        sessions.unpark(id, 2, is_pipelined, now_ms);
        let session = sessions.update(id, 2, follower(), vec![(BUSY, listed)], &[], now_ms).unwrap().unwrap();
        assert_eq!(session.partitions_to_read(is_pipelined).first().map(|(_, it)| it.fetch_offset.0), expected);
    }
}

#[test]
fn a_partition_stays_parked_only_if_the_response_has_all_its_records() {
    let urgent = FetchOutcome { must_respond: true, ..records_up_to(12) };
    // The result for a log that ends at 12, and the offset from which the next fetch reads by itself.
    for (outcome, expected) in
        [(records_up_to(12), None), (records_up_to(11), Some(11)), (UNCHANGED, Some(9)), (urgent, Some(12))]
    {
        let (mut sessions, id) = with_parked_partition();
        let session = sessions.update(id, 2, follower(), Vec::new(), &[], 0).unwrap().unwrap();
        session.parked.get_mut(&KEY).unwrap().record_read(Offset(12));
        assert_eq!(session.parked.get_mut(&KEY).unwrap().next_position(), None, "a fetch reads it once");
        assert_eq!(sessions.filter_response(id, 2, &[(BUSY, outcome)]).unwrap(), [outcome.has_records]);

        let session = sessions.update(id, 3, follower(), Vec::new(), &[], 0).unwrap().unwrap();
        assert_eq!(session.partitions_to_read(true).first().map(|(_, it)| it.fetch_offset.0), expected);
        let parked_at = session.parked.get_mut(&KEY).and_then(|it| it.next_position());
        assert_eq!(parked_at.map(|it| it.fetch_offset.0), expected.is_none().then_some(12));
    }
}

#[test]
fn notifications_between_two_fetches_are_kept_once() {
    let (mut sessions, id) = with_parked_partition();
    let parked = &mut sessions.get_mut(id).unwrap().parked;
    [KEY, PartitionKey { index: 1, ..KEY }, KEY].into_iter().for_each(|key| parked.defer(key));
    assert_eq!([parked.take_deferred(), parked.take_deferred()], [vec![KEY], vec![]]);
}

/// As when the next fetch completes before it can read the partition.
#[test]
fn a_notification_can_be_deferred_again() {
    let (mut sessions, id) = with_parked_partition();
    let parked = &mut sessions.get_mut(id).unwrap().parked;
    for _ in 0..2 {
        parked.defer(KEY);
        assert_eq!(parked.take_deferred(), [KEY]);
    }
}

#[test]
fn a_partition_that_rewinds_in_the_quiet_queue_is_included_without_records() {
    let sessions = &mut cache(1);
    let id = sessions.open(&FetchSender::QuietObserver, vec![(partition(0), at(5), UNCHANGED)], 0);
    for (epoch, offset, is_included) in [(1, 5, false), (2, 0, true)] {
        let requester = Requester { sender: FetchSender::QuietObserver, ..requester() };
        let listed = vec![(partition(0), at(offset))];
        sessions.update(id, epoch, requester, listed, &[], 0).unwrap().unwrap().partitions_to_read(false);
        assert_eq!(sessions.filter_response(id, epoch, &[(partition(0), UNCHANGED)]).unwrap(), [is_included]);
    }
}

#[test]
fn an_incremental_response_includes_only_what_changed() {
    let mut sessions = cache(10);
    let id = open(&mut sessions, 4, 0);
    let offsets = |end, log_start| SentOffsets { high_watermark: end, last_stable_offset: end, log_start };
    let advanced = FetchOutcome { offsets: offsets(6, 0), ..UNCHANGED };
    let failed = FetchOutcome { offsets: offsets(-1, -1), must_respond: true, ..UNCHANGED };
    let records = FetchOutcome { has_records: true, ..UNCHANGED };

    for (epoch, outcomes, included) in [
        (1, [UNCHANGED, advanced, failed, records], [false, true, true, true]),
        (2, [UNCHANGED, advanced, UNCHANGED, UNCHANGED], [false, false, true, false]),
    ] {
        assert_eq!(fetch(&mut sessions, id, epoch), Ok(vec![0, 1, 2, 3]));
        let outcomes: Vec<_> = (0..4).map(partition).zip(outcomes).collect();
        assert_eq!(sessions.filter_response(id, epoch, &outcomes), Ok(included.to_vec()));
    }
}

#[test]
fn partitions_with_records_move_to_the_end() {
    let mut sessions = cache(10);
    let id = open(&mut sessions, 3, 0);
    fetch(&mut sessions, id, 1).unwrap();
    sessions.filter_response(id, 1, &[(partition(0), FetchOutcome { has_records: true, ..UNCHANGED })]).unwrap();
    assert_eq!(fetch(&mut sessions, id, 2), Ok(vec![1, 2, 0]));
}

#[test]
fn partitions_are_added_changed_and_forgotten() {
    let mut sessions = cache(10);
    let id = open(&mut sessions, 2, 0);
    let listed = vec![(partition(7), START), (partition(0), at(9))];
    let session = sessions.update(id, 1, requester(), listed, &[partition(1)], 0).unwrap().unwrap();
    assert_eq!(session.partitions_to_read(false), [(partition(0), at(9)), (partition(7), START)]);

    assert!(sessions.update(id, 2, requester(), Vec::new(), &[partition(0), partition(7)], 0).unwrap().is_none());
    assert_eq!(fetch(&mut sessions, id, 3), Err(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn the_session_epoch_and_the_use_of_topic_ids_are_checked() {
    let mut sessions = cache(10);
    let id = open(&mut sessions, 1, 0);
    assert_eq!(fetch(&mut sessions, id, 2), Err(ErrorCode::InvalidFetchSessionEpoch));
    assert_eq!(
        sessions.update(id, 1, Requester { uses_topic_ids: true, ..requester() }, Vec::new(), &[], 0).err(),
        Some(ErrorCode::FetchSessionTopicIdError)
    );
    assert_eq!(fetch(&mut sessions, id + 3, 1), Err(ErrorCode::FetchSessionIdNotFound));

    sessions.by_id.get_mut(&id).unwrap().epoch = i32::MAX;
    assert_eq!(fetch(&mut sessions, id, i32::MAX), Ok(vec![0]));
    assert_eq!(fetch(&mut sessions, id, 1), Ok(vec![0]));
}

#[test]
fn a_full_cache_evicts_unused_sessions_and_old_smaller_ones() {
    let mut sessions = cache(2);
    let small = open(&mut sessions, 1, 0);
    let big = open(&mut sessions, 5, 0);
    assert_eq!(open(&mut sessions, 9, SESSION_EVICTION_MS), 0, "no session is old yet");

    for id in [small, big] {
        sessions.by_id.get_mut(&id).unwrap().last_used_ms = SESSION_EVICTION_MS;
    }
    let late_ms = SESSION_EVICTION_MS + 1;
    assert_eq!(open(&mut sessions, 1, late_ms), 0, "an old session that is in use is evicted only for a larger one");
    let third = open(&mut sessions, 2, late_ms);
    assert!(third != 0 && !sessions.by_id.contains_key(&small) && sessions.by_id.contains_key(&big));

    let fourth = open(&mut sessions, 1, 3 * SESSION_EVICTION_MS);
    assert!(fourth != 0 && !sessions.by_id.contains_key(&big), "an unused session is evicted for any other");
    assert_eq!((sessions.by_id.len(), open(&mut cache(0), 1, 0)), (2, 0));
}

#[test]
fn consumers_cannot_take_the_slots_of_followers() {
    let (sessions, follower) = (&mut cache(1), FetchSender::Replica { id: 2, broker_epoch: 1 });
    let consumer = open(sessions, 5, 0);
    let ids = [(); 4].map(|()| open_as(sessions, &follower, 1, 0));
    assert_eq!(ids.map(|id| id != 0), [true, true, true, false]);

    assert_ne!(open(sessions, 9, SESSION_EVICTION_MS + 1), 0);
    assert!(!sessions.by_id.contains_key(&consumer) && ids[..3].iter().all(|id| sessions.by_id.contains_key(id)));
}

#[test]
fn followers_have_memory_for_the_shards_replicas_and_little_more() {
    let opens = |sessions: &mut Sessions| open_as(sessions, &FetchSender::Observer, 1_000, 0) != 0;
    let sessions = &mut Sessions::new(100, 1 << 20, 1, ShardId(0), 1);
    assert!(!opens(sessions));
    sessions.reserve_for_replicas(1_000);
    assert_eq!((0..10).filter(|_| opens(sessions)).count(), PRIVILEGED_SESSIONS_PER_REPLICA);
    assert_ne!(open(sessions, 1_000, 0), 0, "consumers have their own memory");

    let one_of_eight = &mut Sessions::new(100, 1 << 20, 1, ShardId(0), 8);
    one_of_eight.reserve_for_replicas(1_000 / 8);
    assert_eq!((0..10).filter(|_| opens(one_of_eight)).count(), 2);
}
