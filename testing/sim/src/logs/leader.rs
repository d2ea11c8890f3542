//! Batches as the leader of a compacted partition sends them, with adversarial record contents.

use super::batches::Batch;
use engine::io::sim::Rng;
use protocol::batch::layout::{ATTRIBUTES, HEADER_LEN};
use protocol::batch::{BatchBuilder, BatchHeader, ControlRecord};
use protocol::crc::crc32c;

/// The unit that a power cut cannot tear, in bytes.
const SECTOR: u64 = 512;

/// The end of a follower's log, and the values that make the next batch unique.
#[derive(Clone, Copy)]
pub(crate) struct Next {
    pub(crate) end: i64,
    /// The size of the active segment in bytes.
    pub(crate) position: u64,
    pub(crate) epoch: i32,
    pub(crate) serial: u64,
    pub(crate) now_ms: i64,
}

/// The number of offsets to skip before a batch: usually a few, and sometimes more than an index entry can represent.
pub(crate) fn gap(rng: &mut Rng) -> i64 {
    match rng.below(100) {
        0..20 => 0,
        20..95 => 1 + rng.below(6) as i64,
        95..98 => rng.below(70_000) as i64,
        _ => (1 << (31 + rng.below(3).pow(4))) - 3 + rng.below(6) as i64,
    }
}

impl Next {
    /// A random batch after `gap` skipped offsets: a marker, an empty batch, a transactional one, or one with decoys.
    pub(crate) fn any(self, rng: &mut Rng, gap: i64) -> Batch {
        let of_transaction = BatchBuilder::new().producer(9, 0, self.serial as i32).transactional();
        let (header, body) = match rng.below(8) {
            0 => {
                let marker = if rng.coin() { ControlRecord::Commit } else { ControlRecord::Abort };
                self.one_record(of_transaction.control(), &marker.encode_key())
            }
            1 => {
                let (header, _) = self.one_record(of_transaction, b"key");
                (BatchHeader { record_count: 0, last_offset_delta: rng.below(9) as i32, ..header }, Vec::new())
            }
            2 => self.one_record(of_transaction, b"key"),
            _ => return self.of_decoys(gap, rng.below(4), 0),
        };
        self.place(gap, header, &body)
    }

    /// A batch that ends `short` bytes before a sector boundary. `decoys` of its sectors begin with a valid batch at a
    /// very high offset, as any record value may. In a recycled file, these follow whatever a power cut leaves.
    pub(crate) fn of_decoys(self, gap: i64, decoys: u64, short: u64) -> Batch {
        let (header, mut body) = self.one_record(BatchBuilder::new(), &self.serial.to_be_bytes());
        let decoy = seal(BatchHeader { base_offset: 1 << 61, ..header }, &body);
        let from = self.position + HEADER_LEN as u64;
        for _ in 0..decoys {
            body.resize(((from + body.len() as u64).next_multiple_of(SECTOR) - from) as usize, 1);
            body.extend_from_slice(&decoy);
        }
        body.resize(((from + body.len() as u64 + short).next_multiple_of(SECTOR) - short - from) as usize, 1);
        self.place(gap, BatchHeader { last_offset_delta: (self.serial % 4) as i32, ..header }, &body)
    }

    fn one_record(self, mut builder: BatchBuilder, key: &[u8]) -> (BatchHeader, Vec<u8>) {
        builder.append(self.now_ms, Some(key), Some(&[0; 6]), &[]);
        let bytes = builder.build();
        let Some((header, body)) = bytes.split_first_chunk() else { unreachable!("a batch has a header") };
        (BatchHeader::decode(header), body.to_vec())
    }

    fn place(self, gap: i64, header: BatchHeader, body: &[u8]) -> Batch {
        let header = BatchHeader { base_offset: self.end + gap, leader_epoch: self.epoch, ..header };
        Batch {
            follows: self.end,
            epoch: self.epoch,
            base: header.base_offset,
            last: header.last_offset(),
            // A search by timestamp does not find an empty batch.
            max_timestamp: if header.record_count > 0 { header.max_timestamp } else { -1 },
            has_producer: header.producer_id >= 0,
            bytes: seal(header, body),
        }
    }
}

/// The bytes of a batch with the length and the checksum that fit `body`.
fn seal(mut header: BatchHeader, body: &[u8]) -> Vec<u8> {
    header.batch_length = (HEADER_LEN - 12 + body.len()) as i32;
    header.crc = crc32c(&[&header.encode()[ATTRIBUTES..], body].concat());
    [&header.encode()[..], body].concat()
}
