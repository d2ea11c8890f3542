//! Bounds the peak memory of journal replay. Otherwise, a broker whose memory limit was lowered after a crash would be
//! killed at every start.

use crate::counting::peak_of;
use crate::rig::{Rig, UID, block_on, small, stored_batch};
use engine::internal::scan_data_dir_within;
use engine::io::posix::PosixDriver;
use engine::log::{LogLimits, create_partition_dir};
use engine::shard::Io;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

const REGIONS: u64 = 8;
const BLOCKS_PER_REGION: u64 = 200;
const BLOCK: u64 = 40 << 10;
const BATCH: u64 = 40_000;
const WINDOW: usize = 2 << 20;

/// A block as `FORMAT.md` specifies it, with the batch at `offset` of the first segment of `t-0`.
fn block(offset: u64) -> Vec<u8> {
    let place = [&UID[..], &[0; 4], &(BATCH as u32).to_le_bytes(), &[0; 8], &(offset * BATCH).to_le_bytes()].concat();
    let record = [place, stored_batch(offset as i64, 1, BATCH as usize, 1000)].concat();

    let mut block = [&b"RINGLOG\0\x01\0\x04\0"[..], &(record.len() as u32).to_le_bytes()].concat();
    let (sequence, nonce, needed, durable) = (offset + 1, 7, 1, offset);
    block.extend([sequence, nonce, needed, durable, 0, 0].into_iter().flat_map(u64::to_le_bytes));
    block.extend(record);
    block.extend(crc32c::crc32c(&block).to_le_bytes());
    block
}

/// A log whose records are all in a full journal.
fn write_crashed(io: &Io, data: &Path) {
    let (task_io, dir) = (io.clone(), data.join("t-0"));
    let create = async move { create_partition_dir(&task_io, &dir, &UID, 0).await.map_err(|error| error.to_string()) };
    block_on(io, usize::MAX, create).unwrap();
    fs::write(data.join("t-0/00000000000000000000.log"), b"").unwrap();

    fs::create_dir(data.join(".ringlog")).unwrap();
    let journal = fs::File::create(data.join(".ringlog/journal-0.rjnl")).unwrap();
    journal.set_len(REGIONS * BLOCKS_PER_REGION * BLOCK).unwrap();
    (0..REGIONS * BLOCKS_PER_REGION).for_each(|offset| journal.write_all_at(&block(offset), offset * BLOCK).unwrap());
}

pub(crate) fn a_replay_holds_a_small_part_of_its_journal() {
    let temp = tempfile::tempdir().unwrap();
    let io = Io::new(Box::new(PosixDriver::new().unwrap()));
    write_crashed(&io, temp.path());

    let (task_io, data) = (io.clone(), temp.path().to_owned());
    let scan = async move { scan_data_dir_within(&task_io, &data, WINDOW).await.map_err(|error| error.to_string()) };
    let peak = peak_of(|| drop(block_on(&io, usize::MAX, scan).unwrap()));
    assert!(peak < 24 << 20, "{peak} bytes for a journal of 62 MiB");
    io.abandon_tasks();

    let rig = Rig::boot(Box::new(PosixDriver::new().unwrap()), temp.path(), &small(), LogLimits::default());
    let (mut rig, id) = rig.with_log("t-0");
    assert_eq!(rig.set().offsets(id).end as u64, REGIONS * BLOCKS_PER_REGION);
}
