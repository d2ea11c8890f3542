//! Shares the checksumming of large batches between callers and their shard.
//!
//! The disk idles while a caller encodes a burst, and the checksum is half of that work. The shard waits for the burst meanwhile, so it
//! takes one checksum at a time. Callers compute the others: a shard with many callers does not become their bottleneck.

use crate::embedded::limits::SHARED_CHECKSUM_BYTES_MIN;
use records::batch::{self, BatchBuilder};
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether the shard has a checksum to compute. This only balances load, so it needs no memory ordering.
#[derive(Default)]
pub(in crate::embedded) struct ChecksumSlot(AtomicBool);

/// A record batch on its way to the shard.
pub(in crate::embedded) struct Encoded {
    bytes: Vec<u8>,
    has_checksum: bool,
}

impl ChecksumSlot {
    /// The caller's half.
    pub(in crate::embedded) fn encode(&self, builder: BatchBuilder) -> Encoded {
        let has_checksum =
            builder.plain_size_bytes() < SHARED_CHECKSUM_BYTES_MIN || self.0.swap(true, Ordering::Relaxed);
        Encoded { bytes: if has_checksum { builder.build() } else { builder.build_unsealed() }, has_checksum }
    }

    /// The shard's half: the complete batch.
    pub(super) fn finish(&self, Encoded { mut bytes, has_checksum }: Encoded) -> Vec<u8> {
        if !has_checksum {
            batch::seal(&mut bytes);
            self.0.store(false, Ordering::Relaxed);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shard_takes_one_large_batch_at_a_time() {
        let builder = |bytes| {
            let mut builder = BatchBuilder::new();
            builder.append(0, None, Some(&vec![7; bytes]), &[]);
            builder
        };
        let (slot, large) = (ChecksumSlot::default(), SHARED_CHECKSUM_BYTES_MIN);
        for _ in 0..2 {
            let encoded = [1, large, large].map(|bytes| (bytes, slot.encode(builder(bytes))));
            assert_eq!(encoded.each_ref().map(|(_, it)| it.has_checksum), [true, false, true]);
            for (bytes, it) in encoded {
                assert_eq!(slot.finish(it), builder(bytes).build());
            }
        }
    }
}
