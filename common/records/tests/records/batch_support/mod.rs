//! Helpers for the batch and codec tests: seeded randomness, several kinds of test data, and reading a batch back.

use records::batch::{BatchView, Header, Limits, Record, layout, seal};
use records::compress::Codec;

/// A record that owns its bytes.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OwnedRecord {
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The records of `batch`, which must be exactly one batch with a valid checksum.
pub(crate) fn read(batch: &[u8]) -> Vec<OwnedRecord> {
    let (view, rest) = BatchView::parse(batch).unwrap();
    assert!(rest.is_empty());
    view.check_crc().unwrap();

    let header = |header: Header<'_>| (header.key.to_vec(), header.value.map(<[u8]>::to_vec));
    let owned = |record: Record<'_>| OwnedRecord {
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.map(<[u8]>::to_vec),
        value: record.value.map(<[u8]>::to_vec),
        headers: record.headers().map(header).collect(),
    };
    let records = view.records(&Limits::default()).unwrap();
    records.iter().map(|record| owned(record.unwrap())).collect()
}

/// The header of `batch` in front of another `body`, with length, codec and checksum to match.
pub(crate) fn with_body(batch: &[u8], codec: Codec, body: &[u8]) -> Vec<u8> {
    let mut batch = [&batch[..layout::HEADER_LEN], body].concat();
    let length = (batch.len() - layout::LENGTH_PREFIX_LEN) as i32;
    batch[layout::BATCH_LENGTH..layout::LEADER_EPOCH].copy_from_slice(&length.to_be_bytes());
    batch[layout::ATTRIBUTES + 1] = codec.id();
    seal(&mut batch);
    batch
}

/// SplitMix64: one seed reproduces a test.
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    /// A number below `bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }

    /// Bytes that do not compress.
    pub(crate) fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.next() as u8).collect()
    }

    /// Bytes that compress as log lines do.
    pub(crate) fn text(&mut self, len: usize) -> Vec<u8> {
        const WORDS: [&[u8]; 6] = [b"offset ", b"partition ", b"leader ", b"0123 ", b"committed\n", b"epoch="];
        let mut text = Vec::with_capacity(len + 10);
        while text.len() < len {
            text.extend_from_slice(WORDS[self.below(WORDS.len())]);
        }
        text.truncate(len);
        text
    }
}

/// Decodes a hexadecimal string, ignoring whitespace.
pub(crate) fn hex(digits: &str) -> Vec<u8> {
    let digits: Vec<u8> = digits.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let digit = |byte: u8| match (byte as char).to_digit(16) {
        Some(digit) => digit as u8,
        None => panic!("{byte:#x} is no hexadecimal digit"),
    };
    digits.chunks(2).map(|pair| digit(pair[0]) << 4 | digit(pair[1])).collect()
}
