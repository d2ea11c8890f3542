//! Which bytes a writer counts as written and durable, for each order of completions.

use super::*;

const OPTIONS: WriteOptions = WriteOptions { direct: true, bytes_max: 1 << 20, in_flight_max: 3, synced: false };

fn writer(appends: &[u64]) -> SegmentWriter {
    let mut writer = SegmentWriter::new(0, BatchEnd { position: 0, offset: 0, header_crc: 0 });
    writer.reserved = 64 << 20;
    for (n, &len) in appends.iter().enumerate() {
        writer.record_append(len, n as i64 + 1, 0);
    }
    writer
}

fn start(writer: &mut SegmentWriter) -> Option<Range<u64>> {
    start_with(writer, &OPTIONS)
}

fn start_with(writer: &mut SegmentWriter, options: &WriteOptions) -> Option<Range<u64>> {
    writer.route_to_segment();
    let plan = writer.next_write(options)?;
    writer.record_write_submitted(&plan, plan.range.end);
    Some(plan.range)
}

#[test]
fn a_partial_block_is_rewritten_only_after_its_write_completes() {
    let mut writer = writer(&[5000]);
    assert_eq!(start(&mut writer), Some(0..5000));
    writer.record_append(3_000_000, 2, 0);
    assert_eq!(start(&mut writer), None);
    writer.record_write_completed(&(0..5000));
    assert_eq!(start(&mut writer), Some(4096..4096 + (1 << 20)));
    assert_eq!(start(&mut writer), Some(4096 + (1 << 20)..4096 + (2 << 20)), "whole blocks are written concurrently");
}

#[test]
fn only_a_contiguous_prefix_counts_as_written() {
    let mut writer = writer(&[1 << 20, 1 << 20, 100]);
    let (a, b) = (start(&mut writer).unwrap(), start(&mut writer).unwrap());
    writer.record_write_completed(&b);
    assert_eq!((writer.written(), writer.advance_durable(false)), (0, 0));
    writer.record_write_completed(&a);
    assert_eq!((writer.written(), writer.advance_durable(false)), (2 << 20, 2));
    assert_eq!(writer.advance_durable(true), 2, "the durable offset never decreases");
}

#[test]
fn writes_after_a_failed_write_do_not_count() {
    for fails_first in [true, false] {
        let mut writer = writer(&[1 << 20, 1 << 20]);
        let (a, b) = (start(&mut writer).unwrap(), start(&mut writer).unwrap());
        if fails_first {
            writer.record_write_failed(&a);
            assert!(!writer.has_no_io_in_flight());
            writer.record_write_completed(&b);
        } else {
            writer.record_write_completed(&b);
            writer.record_write_failed(&a);
        }
        assert!(writer.has_no_io_in_flight());
        assert_eq!(
            (writer.written(), writer.advance_durable(false), writer.last_written_batch_end().offset),
            (0, 0, 0)
        );
    }
}

#[test]
fn a_segment_write_is_durable_only_after_its_fsync_and_the_cancellation_record() {
    let mut writer = writer(&[100]);
    writer.creation = CreationState::AwaitsCancellation;
    let range = start(&mut writer).unwrap();
    writer.record_write_completed(&range);
    assert_eq!(writer.advance_durable(true), 0);
    let upto = writer.begin_sync();
    writer.end_sync(Some(upto));
    assert_eq!(writer.advance_durable(true), 0);
    writer.creation = CreationState::Done;
    assert_eq!(writer.advance_durable(true), 1);
}

#[test]
fn writes_stop_at_the_last_batch_that_fits_the_space() {
    let mut writer = writer(&[3000, 3000]);
    writer.reserved = 4096;
    assert_eq!(start(&mut writer), Some(0..3000));
    writer.record_write_completed(&(0..3000));
    assert_eq!(start(&mut writer), None);
    assert_eq!(writer.last_written_batch_end(), BatchEnd { position: 3000, offset: 1, header_crc: 0 });
    assert_eq!((writer.take_newly_written(), writer.discard_unwritten()), (3000, 3000));
}

#[test]
fn old_bytes_never_follow_the_end_of_a_recycled_file() {
    for (len, zero_terminator) in [(4096, true), (4096 - 60, true), (4096 - 61, false), (100, false)] {
        let mut writer = writer(&[len]);
        writer.is_recycled = true;
        writer.route_to_segment();
        assert_eq!(writer.next_write(&OPTIONS).unwrap().zero_terminator, zero_terminator, "{len} bytes");
        writer.reserved = 4096;
        assert!(!writer.next_write(&OPTIONS).unwrap().zero_terminator, "nothing follows the end of the file");
    }
}

#[test]
fn a_synced_write_needs_a_flush_only_after_unflushed_bytes() {
    let synced = WriteOptions { synced: true, ..OPTIONS };
    let mut writer = writer(&[5000]);
    let range = start_with(&mut writer, &synced).unwrap();
    writer.record_write_completed(&range);
    assert_eq!((writer.advance_durable(true), writer.needs_sync()), (1, false));
    writer.record_append(300_000, 2, 0);
    writer.record_journal_submitted(5000..305_000);
    writer.handle_journal_flush(305_000);
    writer.write_back();
    let plan = writer.next_write(&synced).unwrap();
    assert!(!plan.synced, "no flush waits for a write-back");
    writer.record_write_submitted(&plan, plan.range.end);
    writer.record_write_completed(&plan.range);
    assert!(!writer.needs_sync());
    writer.record_append(100, 3, 0);
    let range = start_with(&mut writer, &synced).unwrap();
    writer.record_write_completed(&range);
    assert_eq!((writer.advance_durable(true), writer.needs_sync()), (2, true));
}

#[test]
fn journaled_bytes_are_durable_only_if_they_follow_flushed_bytes() {
    let mut writer = writer(&[100, 100, 100]);
    writer.record_journal_submitted(0..100);
    assert_eq!(writer.unrouted_bytes(), 200);
    writer.handle_journal_flush(100);
    assert_eq!((writer.advance_durable(true), writer.wants_write()), (1, false));
    writer.segment_routed_upto = 200;
    assert_eq!(writer.unrouted_bytes(), 100);
    writer.record_journal_submitted(200..300);
    writer.handle_journal_flush(300);
    assert_eq!(writer.advance_durable(true), 1, "the second batch is neither flushed nor journaled");
    writer.flush_journaled();
    let range = writer.next_write(&OPTIONS).unwrap().range;
    writer
        .record_write_submitted(&WritePlan { range: range.clone(), zero_terminator: false, synced: false }, range.end);
    writer.record_write_completed(&range);
    assert_eq!(writer.last_written_batch_end().offset, 3, "written and durable are tracked separately");
    let upto = writer.begin_sync();
    writer.end_sync(Some(upto));
    assert_eq!(writer.advance_durable(true), 3);
}

#[test]
fn a_rejected_journal_record_is_written_to_the_segment_even_if_later_ones_succeed() {
    let mut writer = writer(&[100, 100, 100]);
    [0..100, 100..200, 200..300].into_iter().for_each(|range| writer.record_journal_submitted(range));
    writer.handle_journal_flush(100);
    writer.handle_journal_failure();
    writer.handle_journal_flush(300);
    assert_eq!((writer.unrouted_bytes(), writer.advance_durable(true)), (0, 1));
    assert!(writer.has_unflushed_journal_data() && writer.wants_write());
}

#[test]
fn the_journal_also_serves_a_log_that_needs_no_flush() {
    let mut writer = writer(&[100, 100]);
    let range = start(&mut writer).unwrap();
    writer.record_append(100, 3, 0);
    writer.record_journal_submitted(200..300);
    writer.handle_journal_flush(300);
    assert_eq!(writer.advance_durable(false), 0, "the earlier batches are not written yet");
    writer.record_write_completed(&range);
    assert_eq!((writer.advance_durable(false), writer.journal_only_range()), (3, 200..300));
}
