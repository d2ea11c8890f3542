//! Consumers: the last stable offset, and the aborted transactions in fetch responses.

use super::rig::{Read, each_rig, fetch_request, read_of};
use broker::internal::LogStorage;
use broker::testing::Memory;
use protocol::ErrorCode;
use protocol::messages::*;

#[test]
fn a_reader_from_any_offset_gets_what_was_committed() {
    each_rig(|rig| {
        let mut producer = rig.init();
        for (value, is_commit) in [("a", true), ("b", false), ("c", true), ("d", false)] {
            producer = rig.transact(producer, value, is_commit);
        }
        // This transaction has no records, so no fetch lists it as aborted.
        rig.add(3, producer, &[0]);
        producer = rig.end(5, producer, false).unwrap();
        rig.write(12, producer, 0, 0, "open").unwrap();
        for turn in 0..3 {
            let table: [(i64, &[&str], &[i64]); 6] = [
                (0, &["a", "c"], &[2, 6]),
                (2, &["c"], &[2, 6]),
                (3, &["c"], &[2, 6]),
                (4, &["c"], &[6]),
                (8, &[], &[]),
                (9, &[], &[]),
            ];
            for (offset, values, aborted) in table {
                let values = values.iter().map(|value| (*value).to_owned()).collect();
                assert_eq!(
                    rig.read(0, offset, true),
                    Read { values, last_stable_offset: 9, aborted: Some(aborted.into()) },
                    "{turn}: {offset}"
                );
            }
            let all = rig.read(0, 0, false);
            assert_eq!((all.values.len(), all.last_stable_offset, all.aborted), (5, 9, None));
            // The state is rebuilt first from the log's batches, and then from a snapshot.
            if turn == 1 {
                rig.world.brokers.iter_mut().for_each(broker::Broker::snapshot_producer_state);
            }
            rig.restart();
        }
    });
}

#[test]
fn offsets_are_listed_up_to_the_last_stable_one() {
    each_rig(|rig| {
        rig.begin("open");
        let mut listed = |isolation_level, timestamp| {
            let request = ListOffsetsRequest { isolation_level, ..requests::list_offsets("t", 0, timestamp) };
            rig.ask(7, &request).topics[0].partitions[0].offset
        };
        assert_eq!(
            [-1, 5, -3].map(|timestamp| [0, 1].map(|level| listed(level, timestamp))),
            [[1, 0], [0, -1], [0, -1]]
        );
    });
}

#[test]
fn a_marker_completes_a_waiting_fetch() {
    each_rig(|rig| {
        let producer = rig.init();
        let fetch = rig.send(12, &FetchRequest { max_wait_ms: 60_000, min_bytes: 1, ..fetch_request(0, 0, true) });
        rig.write(12, producer, 0, 0, "a").unwrap();
        assert!(rig.poll_response::<FetchRequest<'_>>(12, fetch).is_none());
        rig.end(5, producer, false).unwrap();
        let read = read_of(&rig.poll_response::<FetchRequest<'_>>(12, fetch).unwrap());
        assert_eq!(read, Read { values: vec![], last_stable_offset: 2, aborted: Some(vec![0]) });
    });
}

#[test]
fn a_transaction_whose_beginning_was_deleted_can_end() {
    each_rig(|rig| {
        let producer = rig.init();
        (0..3).for_each(|sequence| _ = rig.write(12, producer, 0, sequence, "a").unwrap());
        rig.ask(2, &requests::delete_records("t", 0, 2));
        for _ in 0..2 {
            assert_eq!(rig.read(0, 2, true), Read { values: vec![], last_stable_offset: 2, aborted: Some(vec![]) });
            rig.restart();
        }
        rig.end(5, producer, false).unwrap();
        let read = rig.read(0, 2, true);
        assert_eq!((read.values.len(), read.last_stable_offset), (0, 4));
    });
}

#[test]
fn compaction_stops_at_the_last_stable_offset_and_aborted_transactions_are_listed_until_compacted() {
    each_rig(|rig| {
        let mut producer = rig.init();
        producer = rig.transact(producer, "a", false);
        producer = rig.transact(producer, "b", false);
        rig.write(12, producer, 0, 0, "open").unwrap();
        for (first_dirty, aborted) in [(0, vec![0, 2]), (3, vec![2])] {
            let (store, log) = rig.log(0);
            store.first_dirty = first_dirty;
            store.ask_for_compaction(log);
            rig.flush();
            let (store, log) = rig.log(0);
            assert_eq!(store.compaction_of(log), Some(&(4, vec![4])));
            assert_eq!(rig.read(0, 0, true).aborted, Some(aborted));
        }
    });
}

#[test]
fn a_partition_whose_snapshot_is_not_understood_is_neither_read_nor_written_nor_compacted() {
    each_rig(|rig| {
        let producer = rig.init();
        let producer = rig.transact(producer, "a", false);
        let (store, log) = rig.log(0);
        <Memory as LogStorage>::write_snapshot(store, log, 2, vec![99]);
        rig.restart();
        let fetched = rig.ask(12, &fetch_request(0, 0, true)).responses[0].partitions[0].error_code;
        assert_eq!(fetched, ErrorCode::KafkaStorageError.code());
        assert_eq!(rig.write(12, producer, 0, 0, "b"), Err(ErrorCode::KafkaStorageError));
        let (store, log) = rig.log(0);
        store.ask_for_compaction(log);
        rig.flush();
        let (store, log) = rig.log(0);
        assert_eq!(store.compaction_of(log), None);
    });
}
