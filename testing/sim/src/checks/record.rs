//! Self-describing records. Every byte is derived from an id, which is the record's key or, in a compacted topic, a
//! header.

use std::fmt;

/// Identifies a batch by its producer and its serial number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchKey {
    /// The producer's number.
    pub producer: u32,
    /// The batch's number among those of its producer.
    pub serial: u32,
}

impl fmt::Display for BatchKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch {} of producer {}", self.serial, self.producer)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordId {
    pub(crate) batch: BatchKey,
    pub(crate) index: u32,
}

impl RecordId {
    pub(crate) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.batch.producer) << 64 | u128::from(self.batch.serial) << 32 | u128::from(self.index))
            .to_be_bytes()
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<RecordId> {
        let bits = u128::from_be_bytes(bytes.try_into().ok()?);
        let batch = BatchKey { producer: (bits >> 64).try_into().ok()?, serial: (bits >> 32) as u32 };
        Some(RecordId { batch, index: bits as u32 })
    }

    pub(crate) fn value(self, size: usize) -> Vec<u8> {
        // With an odd period, bytes that are shifted by whole blocks differ.
        let mut value = self.to_bytes()[3..].repeat(size.div_ceil(13));
        value.truncate(size);
        value
    }

    /// Its key in a compacted topic, and whether it is a tombstone. Most records share a few keys and are soon
    /// obsolete. The others stay the newest of their key for long.
    pub(crate) fn keyed(self) -> (u8, bool) {
        let mut rng = engine::io::sim::Rng::new(
            u64::from(self.batch.producer) << 36 | u64::from(self.batch.serial) << 4 | u64::from(self.index),
        );
        let key_count = if rng.below(11) == 0 { 256 } else { 11 };
        (rng.below(key_count) as u8, rng.below(5) == 0)
    }
}
