//! Reads with gaps, stale caches and damaged objects. A failure here serves wrong records, or costs too many requests.

use super::rig::{Rig, THIRD_OF_BLOCK, append, base_offsets, batch, extent};
use super::world::{Fault::*, LATENCY_MS};
use crate::bucket::Condition;
use crate::clock::Clock;
use crate::request::{Failure, NewExtent, Operation, Response};
use records::batch::{AbortedTransaction, BatchBuilder};
use std::ops::Range;

#[test]
fn a_block_costs_one_read_and_its_hints_cross_extents() {
    let writer = Rig::new();
    writer.run(append(0, extent(0..7, 0, THIRD_OF_BLOCK))).unwrap();
    writer.run(append(0, extent(7..40, 0, THIRD_OF_BLOCK))).unwrap();
    for offset in 40..162 {
        writer.append(0, offset..offset + 1).unwrap();
    }

    let reader = writer.other_broker();
    let started_ms = reader.world.now_ms();
    let first = reader.read(1).unwrap();
    assert_eq!(reader.world.now_ms() - started_ms, 3 * LATENCY_MS);
    assert_eq!(reader.world.take_calls(), ["get manifest", "get extent", "get extent", "get extent"]);
    assert_eq!((first.offsets, first.following.len()), (0..3, 128));

    let mut offsets = base_offsets(&first.batches);
    for hint in first.following {
        let block = reader.read(hint.offsets.start).unwrap();
        assert_eq!((block.offsets, block.batches.len()), (hint.offsets.clone(), hint.size_bytes));
        assert_eq!(reader.world.take_calls().len(), if hint.offsets.start < 40 { 1 } else { 2 });
        offsets.extend(base_offsets(&block.batches));
    }
    assert_eq!(offsets, (0..155).collect::<Vec<_>>());
}

#[test]
fn a_run_costs_one_read_per_extent_and_no_damaged_block_of_it_is_served() {
    let rig = Rig::new();
    rig.run(append(0, extent(0..9, 0, THIRD_OF_BLOCK))).unwrap();
    rig.run(append(0, extent(9..15, 0, THIRD_OF_BLOCK))).unwrap();
    let starts = [3, 6, 9, 12];
    let expected = starts.map(|offset| rig.read(offset).unwrap().batches);

    for (faults, read_count) in [(&[][..], 2), (&[FlipBit][..], 3)] {
        rig.world.take_calls();
        rig.world.inject("get extent", faults);
        let response = rig.run(Operation::ReadRun { offsets: starts.to_vec(), min_sequence: 0 });
        let Ok(Response::Blocks(blocks)) = response else { panic!("{response:?}") };
        assert!(blocks.iter().map(|block| &block.batches).eq(&expected));
        assert_eq!(rig.world.take_calls().len(), read_count);
    }
}

#[test]
fn concurrent_reads_share_the_manifest_the_page_and_the_footer() {
    let writer = Rig::new();
    writer.fill(150);
    let reader = writer.other_broker();
    let results = reader.run_all([0, 1].map(|offset| Operation::Read { offset, min_sequence: 1 }));
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(reader.world.take_calls(), ["get manifest", "get page", "get extent", "get extent", "get extent"]);
}

#[test]
fn a_hung_prefetch_does_not_hold_back_the_block() {
    let rig = Rig::new();
    rig.append(0, 0..1).unwrap();
    rig.run(append(0, extent(1..5, 0, THIRD_OF_BLOCK))).unwrap();
    rig.world.inject("get extent", &[Slow(1), Slow(1), Hang]);
    let started_ms = rig.world.now_ms();
    assert_eq!(rig.read(0).unwrap().following, []);
    assert!(rig.world.now_ms() - started_ms < 200);
    assert_eq!(rig.read(0).unwrap().following.len(), 2);
}

#[test]
fn a_read_in_a_gap_leads_to_the_next_batch() {
    let rig = Rig::new();
    let sparse = |offsets, at: &[i64]| {
        let batches = at.iter().flat_map(|offset| batch(*offset, 0, 1)).collect();
        NewExtent { offsets, batches, aborted: Vec::new(), producers: Vec::new() }
    };
    for extent in [sparse(0..10, &[2, 5]), sparse(10..20, &[]), sparse(20..30, &[22, 29])] {
        rig.run(append(0, extent)).unwrap();
    }
    rig.resume(1, 0..25, &[(0, 0)]).unwrap();

    for (offset, offsets, expected) in
        [(3, 0..6, &[2, 5][..]), (6, 6..10, &[]), (15, 10..20, &[]), (20, 20..23, &[22]), (23, 23..25, &[])]
    {
        let block = rig.read(offset).unwrap();
        assert_eq!((block.offsets, &base_offsets(&block.batches)[..]), (offsets, expected));
    }
}

#[test]
fn a_block_has_the_aborted_transactions_that_overlap_it() {
    let rig = Rig::new();
    let aborted = [(0, 2), (1, 3), (2, 500), (5, 7), (6, 7)];
    let aborted = aborted.map(|(first, last)| AbortedTransaction { producer_id: first, first, last });
    rig.run(append(0, NewExtent { aborted: aborted.to_vec(), ..extent(0..8, 0, THIRD_OF_BLOCK) })).unwrap();
    assert_eq!(rig.read(4).unwrap().aborted, aborted[1..4]);
}

#[test]
fn damaged_bytes_are_fetched_once_more_and_never_served() {
    let writer = Rig::new();
    writer.fill(150);
    for fault in [FlipBit, Short] {
        for (call, good_count) in [("get manifest", 0), ("get page", 0), ("get extent", 0), ("get extent", 1)] {
            for fault_count in [1, 2] {
                let reader = writer.other_broker();
                reader.world.inject(call, &[vec![Slow(1); good_count], vec![fault; fault_count]].concat());
                match reader.read(0) {
                    Ok(block) => assert_eq!((fault_count, block.batches), (1, extent(0..2, 0, 1).batches)),
                    Err(failure) => assert!(fault_count == 2 && matches!(failure, Failure::Corrupt(_)), "{failure}"),
                }
            }
        }
    }
}

#[test]
fn a_swapped_or_missing_object_is_corruption() {
    let rig = Rig::new();
    rig.fill(2);
    let (keys, store) = (rig.keys(".extent"), rig.world.store());
    store.put_now(&keys[0], store.object(&keys[1]).unwrap(), &Condition::None).unwrap();
    store.delete_now(&keys[1..]);
    assert!(matches!(rig.read(0), Err(Failure::Corrupt(message)) if message.contains("checksum")));
    assert!(matches!(rig.read(2), Err(Failure::Corrupt(message)) if message.contains("missing")));

    store.delete_now(&rig.keys("manifest"));
    let read = rig.other_broker().run(Operation::Read { offset: 0, min_sequence: 1 });
    assert!(matches!(read, Err(Failure::Corrupt(_))));
}

#[test]
fn a_stale_manifest_is_read_again_before_a_read_fails() {
    let writer = Rig::new();
    writer.append(0, 0..2).unwrap();
    let reader = writer.other_broker();
    reader.read(0).unwrap();
    writer.append(0, 2..4).unwrap();
    assert_eq!(reader.read(2).unwrap().offsets, 2..4);

    writer.trim(0, Some(2), 0).unwrap();
    assert_eq!(reader.read(0).unwrap().offsets, 0..2);
    writer.trim(0, Some(2), 5000).unwrap();
    assert_eq!(reader.read(0).unwrap_err(), Failure::NotCovered(2..4));
}

#[test]
fn a_timestamp_is_found_only_within_the_offsets() {
    let writer = Rig::new();
    writer.fill(150);
    let mut unordered = BatchBuilder::new().position(300, 0);
    for timestamp in [9000, 1, 1] {
        unordered.append(timestamp, None, None, &[]);
    }
    let batches = [unordered.build(), batch(303, 0, 1)].concat();
    writer.run(append(0, NewExtent { batches, ..extent(300..304, 0, 1) })).unwrap();

    let rig = writer.other_broker();
    let find = |timestamp, offsets: Range<i64>| {
        rig.run(Operation::FindTimestamp { timestamp, offsets, min_sequence: 0 }).map(|response| match response {
            Response::Batch(batch) => batch.map(|batch| base_offsets(&batch)[0]),
            other => panic!("{other:?}"),
        })
    };
    assert_eq!(find(2901, 0..304), Ok(Some(291)));
    assert_eq!(rig.world.take_calls(), ["get manifest", "get extent", "get extent"]);
    assert_eq!(find(0, 7..304), Ok(Some(7)));
    assert_eq!(find(70, 0..7), Ok(None));
    assert_eq!(find(3000, 0..304), Ok(Some(300)));
    assert_eq!(find(3000, 301..304), Ok(Some(303)));
    assert_eq!(find(9001, 0..304), Ok(None));
    assert_eq!(find(9001, 0..305), Err(Failure::NotCovered(0..304)));
}

#[test]
fn a_follower_starts_at_the_end_of_an_extent() {
    let rig = Rig::new();
    let start = |at_least| {
        let resumed = rig.resumed(Operation::FindFollowerStart { at_least })?;
        Ok((resumed.offset, String::from_utf8(resumed.producers).unwrap()))
    };
    assert_eq!(start(None), Ok((0, String::new())));

    rig.other_broker().fill(150);
    for (at_least, offset) in [(None, 300), (Some(0), 2), (Some(4), 4), (Some(5), 6), (Some(300), 300)] {
        assert_eq!(start(at_least), Ok((offset, offset.to_string())));
    }
    assert_eq!(start(Some(301)), Err(Failure::NotCovered(0..300)));
}

#[test]
fn parts_do_not_depend_on_how_the_response_is_split() {
    for piece_bytes in 1..12 {
        let mut parts = crate::bucket::Parts::new(vec![1, 4, 3]);
        b"0123456789".chunks(piece_bytes).for_each(|piece| parts.extend(piece));
        assert_eq!(parts.finish(), [&b"0"[..], b"1234", b"567"]);
    }
}
