//! Sequences, retries and eviction in one partition.

use super::eviction::Cutoffs;
use super::retries::FIRST_BATCH_WAIT_MS;
use super::*;

fn seq(epoch: i16, first: i32, last: i32) -> BatchSequence {
    BatchSequence { producer_id: 7, epoch, first, last }
}

/// Appends batches of ten records; batch `i` has sequences and offsets `10 i ..= 10 i + 9`.
fn after(batches: i32) -> Producers {
    let mut producers = Producers::default();
    for i in 0..batches {
        let batch = seq(0, 10 * i, 10 * i + 9);
        assert_eq!(producers.check(&batch), Ok(None));
        producers.record(&batch, i64::from(10 * i), 5, 1000);
    }
    producers
}

#[test]
fn an_old_message_set_has_no_sequence() {
    assert_eq!(BatchSequence::peek(&[1; 100]), None);
    assert!(BatchSequence::peek(&[2; 100]).is_some());
}

#[test]
fn peeking_reads_the_same_fields_as_decoding_the_header() {
    let mut header: [u8; layout::HEADER_LEN] = std::array::from_fn(|at| at as u8);
    header[layout::MAGIC] = 2;
    let decoded = BatchSequence::of(&BatchHeader::decode(&header));
    assert!(decoded.is_some());
    assert_eq!(BatchSequence::peek(&header), decoded);
    assert_eq!(BatchSequence::peek(&header[..layout::HEADER_LEN - 1]), None);
}

#[test]
fn the_gap_behind_a_refused_batch_is_tolerated() {
    let mut producers = after(1);
    assert!(!producers.tolerate_gap(&seq(0, 20, 29)));
    producers.record_storage_rejection(&seq(0, 10, 19), 1000);
    assert!(producers.tolerate_gap(&seq(0, 20, 29)));
}

#[test]
fn a_full_table_evicts_the_producer_that_was_idle_longest() {
    let (mut producers, max) = (Producers::default(), PRODUCERS_PER_PARTITION_MAX as i64);
    // Producer 0 writes again before the eviction index is built, and producer 2 after.
    for (now_ms, producer_id) in (0..).zip((0..max).chain([0, max, 2, max + 1])) {
        producers.record(&BatchSequence { producer_id, ..seq(0, 0, 0) }, now_ms, 5, now_ms);
    }
    assert_eq!(Vec::from_iter((0..max + 2).filter(|id| !producers.has_batches(*id))), [1, 3]);
}

#[test]
fn batches_are_classified_by_epoch_and_sequence() {
    let producers = after(7);
    let offset_of = |batch| producers.check(&batch).map(|found| found.map(|batch| batch.base_offset));
    assert_eq!(offset_of(seq(0, 70, 79)), Ok(None));
    assert_eq!(offset_of(seq(0, 60, 69)), Ok(Some(60)));
    assert_eq!(offset_of(seq(0, 20, 29)), Ok(Some(20)));
    assert_eq!(offset_of(seq(0, 10, 19)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 70, got: 10 }));
    assert_eq!(offset_of(seq(0, 80, 89)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 70, got: 80 }));
    assert_eq!(offset_of(seq(0, 60, 64)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 70, got: 60 }));
    assert_eq!(offset_of(seq(1, 0, 3)), Ok(None));
    assert_eq!(offset_of(seq(1, 70, 71)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 0, got: 70 }));
    assert_eq!(offset_of(BatchSequence { producer_id: 8, ..seq(3, 500, 501) }), Ok(None));
}

fn overtakes(producers: &mut Producers, epoch: i16, first: i32) -> bool {
    producers.note_arrival(&seq(epoch, first, first + 9));
    producers.overtakes_first_batch(&seq(epoch, first, first + 9))
}

#[test]
fn an_unknown_producer_begins_with_the_lowest_batch_of_its_newest_epoch() {
    let mut producers = Producers::default();
    // None of them is appended.
    let arrivals = [(1, 20), (1, 10), (1, 20), (0, 0), (1, 20), (1, 10), (2, 30)];
    let overtaking = arrivals.map(|(epoch, first)| overtakes(&mut producers, epoch, first));
    assert_eq!(overtaking, [false, false, true, false, true, false, false]);
}

#[test]
fn a_first_batch_outlasts_frequent_expiration_checks() {
    let mut producers = Producers::default();
    producers.note_arrival(&seq(0, 0, 9));
    let overtaking = [1000, 2000, 1000 + FIRST_BATCH_WAIT_MS].map(|now_ms| {
        producers.expire(now_ms, 1);
        overtakes(&mut producers, 0, 10)
    });
    assert_eq!(overtaking, [true, true, false]);
}

#[test]
fn a_rejected_batch_is_awaited_after_the_state_is_rebuilt_from_the_log() {
    let mut producers = Producers::default();
    producers.note_arrival(&seq(0, 0, 9));
    producers.expect_retry(7);
    producers.replace(Producers::default());
    assert!(overtakes(&mut producers, 0, 10));

    // Now the log has the first batch, so the next one is accepted, and a sequence gap gets a retriable error.
    producers.replace(after(1));
    assert!(!overtakes(&mut producers, 0, 10));
    assert!(producers.tolerate_gap(&seq(0, 20, 29)));
}

#[test]
fn an_old_epoch_is_fenced() {
    let mut producers = after(1);
    producers.record(&seq(2, 0, 4), 10, 5, 1000);
    let stale = SequenceError::StaleEpoch { producer_id: 7, current: 2, got: 0 };
    assert_eq!(producers.check(&seq(0, 0, 9)), Err(stale));
    assert_eq!(producers.check(&seq(2, 0, 4)).unwrap().unwrap().base_offset, 10);
}

#[test]
fn sequences_wrap() {
    let mut producers = Producers::default();
    producers.record(&seq(0, i32::MAX - 1, i32::MAX), 0, 5, 1000);
    assert_eq!(producers.check(&seq(0, 0, 0)), Ok(None));
    producers.record(&seq(0, 0, 0), 2, 5, 1000);
    let over = seq(0, i32::MAX - 1, 1);
    producers.record(&over, 100, 5, 1000);
    assert_eq!(producers.check(&over).unwrap().unwrap().last_offset, 103);
}

#[test]
fn truncated_batches_are_forgotten() {
    let mut producers = after(4);
    producers.truncate_to(20);
    assert_eq!(producers.check(&seq(0, 20, 29)), Ok(None));
    assert_eq!(producers.check(&seq(0, 10, 19)).unwrap().unwrap().base_offset, 10);
    producers.truncate_to(0);
    assert!(producers.is_empty() && producers.by_age.is_none());
}

#[test]
fn no_batch_overtakes_a_dropped_one() {
    let mut producers = after(3);
    producers.truncate_to(0);
    assert!(matches!(producers.check(&seq(0, 10, 19)), Err(SequenceError::OutOfOrder { expected: 0, got: 10, .. })));
    assert_eq!(producers.check(&seq(0, 0, 9)), Ok(None));
    assert_eq!(producers.check(&seq(1, 0, 9)), Ok(None), "a new epoch starts at sequence 0");
    producers.record(&seq(0, 0, 9), 0, 5, 1000);
    assert_eq!(producers.check(&seq(0, 10, 19)), Ok(None));
}

#[test]
fn idle_producers_expire() {
    let mut producers = after(1);
    producers.record(&BatchSequence { producer_id: 9, ..seq(0, 0, 0) }, 10, 5, 2000);
    producers.expire(2500, 1500);
    assert_eq!(producers.iter().map(|(id, _)| id).collect::<Vec<_>>(), [9]);
    producers.expire(3500, 1500);
    assert!(producers.is_empty() && producers.by_age.is_none());
}

#[test]
fn a_producer_is_evictable_only_once_it_has_expired() {
    // Its records are much older than their append.
    let mut producers = after(1);
    let is_evictable = |producers: &Producers, expired_ms| {
        producers.evictable(Cutoffs { expired_ms, fenced_ms: i64::MAX }).count() == 1
    };
    assert_eq!([999, 1000].map(|ms| is_evictable(&producers, ms)), [false, true]);

    producers.record_catch_up_end(10);
    assert_eq!([4, 5].map(|ms| is_evictable(&producers, ms)), [false, true]);
    producers.record(&seq(0, 10, 19), 10, 5, 1000);
    assert!(!is_evictable(&producers, 999), "the time of this append is known");
}

#[test]
fn older_batches_are_added_only_if_the_known_ones_continue_them() {
    let whole = after(3);
    for (known, duplicate_at) in [(None, Some(10)), (Some(seq(0, 30, 39)), Some(10)), (Some(seq(0, 0, 9)), None)] {
        let mut producers = Producers::default();
        known.iter().for_each(|batch| producers.record(batch, 30, 5, 1000));
        producers.add_batches_below(&whole, 30);
        let found = producers.check(&seq(0, 10, 19)).map(|found| found.map(|batch| batch.base_offset));
        assert_eq!(found, Ok(duplicate_at), "{known:?}");
    }
}
