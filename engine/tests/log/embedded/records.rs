//! What an event store needs: keys and headers, appends at an expected offset, single records, and the start of a reader.

use super::{assert_error, open, open_new, topic, until, values};
use engine::{Error, NewRecord, Partition, Start, Wait};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[path = "../../../examples/event_store.rs"]
#[expect(dead_code, reason = "the example's main")]
mod event_store;

#[test]
fn the_event_store_example_never_overdraws_and_resumes_from_its_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(event_store::run(dir.path()).unwrap(), "3 withdrawals paid, balance 10, offsets 4..5 stored");
    assert_eq!(event_store::run(dir.path()).unwrap(), "3 withdrawals paid, balance 20, offsets 9..10 stored");
}

#[test]
fn keys_and_headers_survive_reopening() {
    let (dir, engine, partition) = open_new();
    let full = NewRecord::new("a").key("k").header("h", "1").header("", "").header("h", "2");
    let batch = [full, NewRecord::new("b").key(""), NewRecord::new("c")];
    assert_eq!(partition.submit_records(&batch).wait().unwrap().wait().unwrap(), 0..3);
    drop(engine);

    let records: Vec<_> = open(&dir).1.read(0).map(Result::unwrap).collect();
    assert_eq!(Vec::from_iter(records.iter().map(|it| it.key.as_deref())), [Some(&b"k"[..]), Some(b""), None]);
    let headers = Vec::from_iter(records[0].headers.iter().map(|it| (&*it.name, &*it.value)));
    assert_eq!(headers, [("h", &b"1"[..]), ("", b""), ("h", b"2")]);
    assert_eq!((records[0].header("h"), records[1].header("h")), (Some(&b"1"[..]), None));
}

#[test]
fn keys_and_headers_count_towards_the_batch_limit() {
    let (_dir, _engine, partition) = open_new();
    let record = NewRecord::new("").key(vec![7; 8 << 20]).header("h", vec![7; 8 << 20]);
    assert_error!(partition.submit_records(&[record]).wait(), Error::TooLarge { .. });
}

#[test]
fn only_the_batch_at_the_expected_offset_is_stored() {
    let (_dir, _engine, partition) = open_new();
    let submit = |offset, value| partition.submit_at(offset, &[NewRecord::new(value)]).wait().unwrap();
    let [first, behind, ahead, second] = [(0, "a"), (0, "x"), (u64::MAX, "y"), (1, "b")].map(|it| submit(it.0, it.1));

    assert_error!(behind.wait(), Error::OffsetConflict { expected: 0, actual: 1, .. });
    assert_eq!(partition.get(0).wait().unwrap().value, b"a", "the loser can read the winner's record");
    assert_error!(ahead.wait(), Error::OffsetConflict { actual: 1, .. });
    assert_eq!((first.wait().unwrap(), second.wait().unwrap()), (0..1, 1..2));
    assert_error!(submit(1, "z").wait(), Error::OffsetConflict { actual: 2, .. });
    assert_eq!(values(&partition, 0), ["a", "b"]);
}

#[test]
fn one_record_is_read_from_memory_and_from_disk() {
    let (dir, engine, partition) = open_new();
    for first in [0, 3, 6] {
        let batch = [first, first + 1, first + 2].map(|byte| [byte; 3000]);
        partition.submit(&batch).wait().unwrap().wait().unwrap();
    }

    let check = |partition: &Partition| {
        for offset in (0..9).rev() {
            let record = partition.get(offset).wait().unwrap();
            assert!(record.offset == offset && record.value == [offset as u8; 3000], "offset {offset}");
        }
        assert_error!(partition.get(9).wait(), Error::OffsetOutOfRange { offset: 9, .. });
        assert!((27_000..28_000).contains(&partition.size_bytes().wait().unwrap()));
    };
    check(&partition);
    assert_eq!(Vec::from_iter(topic(&engine).partitions().iter().map(Partition::index)), [0, 1]);
    drop(engine);
    check(&open(&dir).1);
}

#[test]
fn a_tail_from_the_latest_offset_gets_what_is_appended_after_its_creation() {
    let (_dir, _engine, partition) = open_new();
    partition.append("old").wait().unwrap();
    assert!(partition.read(Start::Latest).next().is_none());

    let mut tail = partition.tail(Start::Latest);
    partition.append("new").wait().unwrap();
    assert_eq!(tail.next().unwrap().unwrap().value, b"new");
}

#[test]
fn a_reader_starts_at_a_time() {
    let (dir, engine, partition) = open_new();
    let millisecond = Duration::from_millis(1);
    let times = [0, 2, 4].map(|offset| {
        partition.submit(&["a", "b"]).wait().unwrap().wait().unwrap();
        let time = partition.get(offset).wait().unwrap().timestamp;
        until(|| SystemTime::now() > time + 2 * millisecond);
        time
    });
    partition.truncate_before(1).wait().unwrap();

    let check = |partition: &Partition| {
        let starts = [UNIX_EPOCH, times[0] + millisecond, times[1], times[2], times[2] + millisecond];
        let first = |time| partition.read(Start::Time(time)).next().map(|record| record.unwrap().offset);
        assert_eq!(starts.map(first), [Some(1), Some(2), Some(2), Some(4), None]);
    };
    check(&partition);
    drop(engine);
    check(&open(&dir).1);
}

#[test]
fn a_tail_from_a_future_time_passes_over_earlier_records() {
    let (_dir, _engine, partition) = open_new();
    let mut tail = partition.tail(Start::Time(SystemTime::now() + Duration::from_hours(1)));
    for _ in 0..3 {
        partition.append("too early").wait().unwrap();
        assert!(tail.recv().wait_timeout(Duration::from_millis(50)).is_none());
    }
}
