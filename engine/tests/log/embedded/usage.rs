//! Appending, reading, tailing, retention and reopening, without faults.

use super::{assert_error, open, open_new, topic, until, values};
use engine::{Engine, Error, Retention, Start, Wait};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tempfile::tempdir;

#[test]
fn records_are_read_from_any_offset_before_and_after_reopening() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("new/nested");
    let (engine, partition) = open(&path);
    let all = ["a", "", "c", "d"];
    assert_eq!(partition.submit(&all[..3]).wait().unwrap().wait().unwrap(), 0..3);
    assert_eq!(partition.append("d").wait().unwrap(), 3);

    let check = |partition| (0..=4).for_each(|offset| assert_eq!(values(&partition, offset as u64), all[offset..]));
    check(partition);
    engine.close().wait().unwrap();
    let (_engine, partition) = open(&path);
    check(partition);
}

#[test]
fn a_read_ends_where_the_partition_ended_when_it_began() {
    let (_dir, _engine, partition) = open_new();
    for _ in 0..3 {
        partition.append(vec![7; 600_000]).wait().unwrap();
    }
    assert_eq!(
        partition.read(0).take(9).map(|_| partition.append("more").wait().unwrap()).collect::<Vec<_>>(),
        [3, 4, 5]
    );
}

#[test]
fn concurrent_writers_keep_their_order_under_backpressure() {
    let (_dir, _engine, partition) = open_new();
    let partition = &partition;
    std::thread::scope(|scope| {
        let write = |writer: u8| {
            let acks: Vec<_> =
                (0..100).map(|n| partition.submit(&[[writer, n].repeat(10_000)]).wait().unwrap()).collect();
            acks.into_iter().map(|ack| ack.wait().unwrap().start).collect::<Vec<_>>()
        };
        let writers = [0, 1, 2, 3].map(|writer| (writer, scope.spawn(move || write(writer))));
        let tailed: Vec<_> = partition.tail(0).take(400).map(Result::unwrap).collect();

        for (writer, thread) in writers {
            let offsets = thread.join().unwrap();
            assert!(offsets.is_sorted());
            for (n, offset) in (0..).zip(offsets) {
                assert!(tailed[offset as usize].value == [writer, n].repeat(10_000), "offset {offset}");
            }
        }
    });
}

#[tokio::test]
async fn everything_runs_in_spawned_tasks_on_one_thread() {
    let task = tokio::spawn(async {
        let dir = tempdir().unwrap();
        let engine = Engine::open(&dir).await?;
        let topic = engine.topic("t", 1).await?;
        topic.set_retention(Retention::bytes(1 << 20)).await?;

        let partition = topic.partition(0)?;
        let mut tail = partition.tail(0);
        let (record, offset) = tokio::try_join!(tail.recv(), partition.append("a"))?;
        assert_eq!((record.unwrap().value, offset), (b"a".to_vec(), 0));
        assert_eq!(partition.submit(&["b", "c"]).await?.await?, 1..3);
        engine.close().await
    });
    task.await.unwrap().unwrap();
}

#[test]
fn a_reader_that_is_always_cancelled_still_gets_every_record() {
    let (_dir, _engine, partition) = open_new();
    partition.submit(&["a", "b"]).wait().unwrap().wait().unwrap();
    for mut reader in [partition.read(0), partition.tail(0)] {
        let mut offsets = Vec::new();
        until(|| {
            offsets.extend(reader.recv().wait_timeout(Duration::ZERO).map(|record| record.unwrap().unwrap().offset));
            offsets.len() == 2
        });
        assert_eq!(offsets, [0, 1]);
    }
}

#[test]
fn dropping_the_engine_completes_submitted_appends() {
    let (dir, engine, partition) = open_new();
    drop(partition.submit(&["a"]).wait().unwrap());
    let ack = partition.submit(&["b"]).wait().unwrap();
    drop(engine);

    assert_eq!(ack.wait().unwrap(), 1..2);
    assert_eq!(values(&open(&dir).1, 0), ["a", "b"]);
}

#[test]
fn a_waker_may_drop_the_engine() {
    struct Task(Mutex<Option<Engine>>);
    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.lock().unwrap().take();
        }
    }

    let (dir, engine, partition) = open_new();
    let waker = Waker::from(Arc::new(Task(Mutex::new(Some(engine)))));
    let mut tail = partition.tail(0);
    assert!(std::pin::pin!(tail.recv()).poll(&mut Context::from_waker(&waker)).is_pending());

    partition.append("a").wait().unwrap();
    until(|| Engine::open(&dir).wait().is_ok());
}

#[test]
fn retention_by_size_survives_reopening_and_overtakes_a_reader() {
    let dir = tempdir().unwrap();
    let retention = Retention::bytes(200_000).or_age(Duration::MAX);
    topic(&open(&dir).0).set_retention(retention).wait().unwrap();

    let (engine, partition) = open(&dir);
    assert_eq!(engine.find_topic("t").wait().unwrap().unwrap().retention().wait().unwrap(), retention);
    for _ in 0..10 {
        partition.append("x".repeat(60_000)).wait().unwrap();
    }
    until(|| partition.offsets().wait().unwrap() == (6..10));
    until(|| !dir.path().join("t-0/00000000000000000000.log").exists());
    assert_error!(partition.read(5).recv().wait(), Error::OffsetOutOfRange { offset: 5, .. });
    assert_eq!(partition.read(Start::Earliest).map(|record| record.unwrap().offset).collect::<Vec<_>>(), [6, 7, 8, 9]);
}

#[test]
fn a_reader_from_the_earliest_record_skips_nothing_once_it_has_begun() {
    let (_dir, engine, partition) = open_new();
    let mut tail = partition.tail(Start::Earliest);
    partition.append("a").wait().unwrap();
    assert_eq!(tail.next().unwrap().unwrap().offset, 0);

    partition.append("b").wait().unwrap();
    topic(&engine).set_retention(Retention::bytes(0)).wait().unwrap();
    assert_error!(tail.recv().wait(), Error::OffsetOutOfRange { offset: 1, .. });
    assert!(partition.read(Start::Earliest).next().is_none());
}

#[test]
fn offsets_continue_after_retention_has_deleted_everything() {
    for retention in [Retention::age(Duration::from_millis(100)), Retention::bytes(0)] {
        let (dir, engine, partition) = open_new();
        partition.append("a").wait().unwrap();
        topic(&engine).set_retention(retention).wait().unwrap();
        until(|| partition.offsets().wait().unwrap() == (1..1));

        engine.close().wait().unwrap();
        assert_eq!(open(&dir).1.append("b").wait().unwrap(), 1);
    }
}
