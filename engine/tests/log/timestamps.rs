//! Timestamp lookups in unreadable segments, and in batches whose header understates their max timestamp, as some
//! producers send them and release 0.1 stored them. If this breaks, `offsetsForTimes` skips records.

use crate::rig::{Rig, limits, new_log, on_a_log_with, small, unscrubbed};
use engine::io::sim::OpKind;
use engine::log::{LogConfig, LogId, LogLimits, ReadError, StorageEvent};
use records::batch::{BatchBuilder, patch, set_max_timestamp};

/// The records of one batch, as milliseconds after its first.
const TIMES: [i64; 3] = [0, 7, 3];

fn append(rig: &mut Rig, id: LogId, first_ms: i64, claimed_ms: i64) {
    let mut builder = BatchBuilder::new();
    TIMES.iter().for_each(|ms| builder.append(first_ms + ms, None, Some(&[7; 900]), &[]));
    let mut bytes = builder.build();
    set_max_timestamp(&mut bytes, claimed_ms);
    let base_offset = rig.set().offsets(id).end;
    patch(&mut bytes, base_offset, 0);
    rig.append_batch(id, &bytes, 0).unwrap();
    rig.until_durable(id);
}

#[test]
fn a_timestamp_is_found_whatever_the_batch_header_claims() {
    let little = LogLimits { tail_cache_bytes: 16 << 10, ..limits() };
    on_a_log_with(LogConfig { segment_ms: i64::MAX, ..small() }, little, |mut rig, id, _| {
        let first_ms = |batch: i64| 1_000_000 + 10 * batch;
        for batch in 0..500 {
            let claimed = [first_ms(batch) + 7, -1, 0, first_ms(batch)][(batch / 7 % 4) as usize];
            append(&mut rig, id, first_ms(batch), claimed);
        }
        // Some of the last batches are in the tail cache, whose headers are correct because appends are validated.
        for batch in 0..100 {
            for ms in [0, 7] {
                let task = rig.set().lookup_timestamp(id, first_ms(batch) + ms);
                let hit = rig.run(task).unwrap().unwrap();
                assert_eq!(hit.base_offset, 3 * batch, "batch {batch}, {ms} ms after its first record");
            }
        }
    });
}

/// A consumer that gets "no such offset" seeks to the end, and skips the records.
#[test]
fn a_lookup_in_an_unreadable_segment_is_an_error() {
    let (world, mut rig, id) = new_log(1, small(), unscrubbed());
    rig.write_many(id, 3, 1, 100);
    rig.pass(1_000);

    world.faults(|faults| faults.fail_nth(OpKind::Read, 1, libc::EIO));
    rig.set().truncate_suffix(id, 2);
    rig.until_event("the truncation to fail", |event| matches!(event, StorageEvent::Unwritable { .. }));

    let task = rig.set().lookup_timestamp(id, 0);
    assert!(matches!(rig.run(task), Err(ReadError::Io { .. })));
}
