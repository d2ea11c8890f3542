//! A model test of the ring and the journal parser: after a crash at any moment, every durable batch that is not
//! flushed to its segment is found in the file, and the crash is never mistaken for corruption.

use super::ring::{BlockSlot, Ring};
use crate::io::sim::Rng;
use crate::log::format::journal::block::{Block, RECORD_HEADER_LEN, RecordHeader, RecordKind};
use crate::log::format::journal::live_records::records_of;
use crate::log::limits::{BLOCK_BYTES, JOURNAL_REGIONS};
use crate::mem::Slice;
use std::collections::BTreeMap;

const BYTES: u64 = JOURNAL_REGIONS as u64 * 4 * BLOCK_BYTES;

/// A log's index, and the segment position at which its record in a block ends.
type LogEnd = (usize, u64);

struct Model {
    rng: Rng,
    ring: Ring<Vec<LogEnd>>,
    file: Vec<u8>,
    /// The blocks in flight: sequence number, file offset and bytes.
    in_flight: Vec<(u64, u64, Slice)>,
    /// For each log, the bytes that were submitted to the journal, are durable there, and are flushed to the segment.
    logs: [(u64, u64, u64); 3],
    /// For each log, the ring position of its oldest durable block whose batches are not flushed to the segment.
    pins: [Option<u64>; 3],
}

impl Model {
    fn new(seed: u64) -> Model {
        let (ring, file) = (Ring::new(2 * BYTES, BYTES), vec![0; 2 * BYTES as usize]);
        Model { rng: Rng::new(seed), ring, file, in_flight: Vec::new(), logs: [(0, 0, 0); 3], pins: [None; 3] }
    }

    fn step(&mut self) {
        if self.rng.below(300) == 0 {
            self.ring.grow(2 * BYTES);
        }
        match self.rng.below(4) {
            0 | 1 => self.begin(),
            2 if !self.in_flight.is_empty() => self.complete_write(),
            _ => self.flush(),
        }
    }

    fn begin(&mut self) {
        if self.in_flight.len() == 3 {
            return;
        }
        let mut records = Vec::new();
        let mut log_ends = Vec::new();
        for (n, log) in self.logs.iter_mut().enumerate() {
            let len = self.rng.below(3000);
            if self.rng.coin() && len > 0 {
                let header = RecordHeader {
                    kind: RecordKind::Batches,
                    topic_id: [n as u8; 16],
                    partition: 0,
                    base: 0,
                    position: log.0,
                };
                records.push((header, vec![Slice::from(vec![n as u8; len as usize])]));
                log.0 += len;
                log_ends.push((n, log.0));
            }
        }
        let payload: usize = records.iter().map(|(_, slices)| RECORD_HEADER_LEN + slices[0].len()).sum();
        let len = Block::len_with(payload);
        let at = match self.ring.next_slot(len) {
            BlockSlot::At(at, len_max) => {
                assert!(len <= len_max);
                at
            }
            BlockSlot::EmptyBlockFirst(at) => {
                self.undo(&log_ends, &records);
                (records, log_ends) = (Vec::new(), Vec::new());
                at
            }
            BlockSlot::Full => return self.undo(&log_ends, &records),
        };
        let sequence = self.ring.next_sequence();
        let block = Block {
            sequence,
            nonce: 77,
            needed: self.ring.oldest_needed_sequence(),
            durable: self.ring.last_durable_sequence(),
        };
        let bytes = block.encode_with_records(records.iter().map(|(header, slices)| (*header, &slices[..])));
        self.ring.begin(at, bytes.len() as u64, log_ends);
        self.in_flight.push((sequence, at, bytes));
    }

    fn undo(&mut self, log_ends: &[LogEnd], records: &[(RecordHeader, Vec<Slice>)]) {
        for (log_end, (header, _)) in log_ends.iter().zip(records) {
            self.logs[log_end.0].0 = header.position;
        }
    }

    fn complete_write(&mut self) {
        let n = self.rng.below(self.in_flight.len() as u64) as usize;
        let (sequence, at, bytes) = self.in_flight.remove(n);
        self.file[at as usize..at as usize + bytes.len()].copy_from_slice(&bytes);
        for (position, log_ends) in self.ring.completed(sequence) {
            for (n, upto) in log_ends {
                self.logs[n].1 = upto;
                self.pins[n].get_or_insert(position);
            }
        }
    }

    fn flush(&mut self) {
        let n = self.rng.below(3) as usize;
        self.logs[n].2 = self.logs[n].1;
        self.pins[n] = None;
        self.ring.release_below(self.pins.into_iter().flatten().min().unwrap_or(u64::MAX));
    }

    /// Simulates a power failure, in which each sector of a write in flight is either written or not.
    fn check(&mut self) {
        let mut after_crash = self.file.clone();
        for (_, at, bytes) in &self.in_flight {
            let keep = self.rng.below(3);
            for (n, sector) in bytes.chunks(512).enumerate() {
                if keep == 1 || (keep == 2 && self.rng.coin()) {
                    let at = *at as usize + n * 512;
                    after_crash[at..at + sector.len()].copy_from_slice(sector);
                }
            }
        }
        let live = records_of(&after_crash).unwrap_or_else(|damage| panic!("{damage:?} after a crash"));
        let mut found: BTreeMap<u8, u64> = BTreeMap::new();
        for (header, bytes) in live {
            let upto = header.position + bytes.len() as u64;
            let known = found.entry(header.topic_id[0]).or_default();
            *known = upto.max(*known);
        }
        for (n, &(_, durable, flushed)) in self.logs.iter().enumerate() {
            let found = found.get(&(n as u8)).copied().unwrap_or(0);
            assert!(
                found.max(flushed) >= durable,
                "log {n}: durable {durable}, flushed {flushed}, in the journal {found}"
            );
        }
    }
}

#[test]
fn durable_batches_survive_a_crash_at_any_moment() {
    for seed in 0..60 {
        let mut model = Model::new(seed);
        for _ in 0..400 {
            model.step();
            model.check();
        }
    }
}
