//! A leader's memory of uploaded batches, and the references made from it. If this breaks, replicas diverge.

use super::*;
use crate::random::Random;
use crate::relay::references::{locations, restore, substitute};
use crate::store::Chunk;
use crate::testing::MemoryChunk;
use protocol::batch::BatchBuilder;
use tiering::relay::{Body, ObjectId, Section};

const REFERENCE_BYTES: usize = HEADER_LEN + Location::BYTES;

fn batch(offset: i64, epoch: i32, value: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new().position(offset, epoch);
    builder.append(0, None, Some(&[value; 300]), &[]);
    builder.build()
}

/// The batch at this offset of the leader's log.
fn stored(offset: i64) -> Vec<u8> {
    batch(offset, 0, offset as u8)
}

fn location(offset: i64) -> Location {
    let size_bytes = (stored(offset).len() - HEADER_LEN) as u32;
    let object = ObjectId { created_ms: offset, node_id: 1, random: 0 };
    Location::new(Section { object, position: 0, size_bytes, checksum: 0 }, 0, size_bytes).unwrap()
}

fn relayed(offset: i64) -> RelayedBatch {
    RelayedBatch::of(&stored(offset), None, location(offset), (Offset(offset), LeaderEpoch(0))).unwrap()
}

fn send(chunks: &[Vec<u8>], uploaded: &[i64]) -> Vec<u8> {
    let chunks = Vec::from_iter(chunks.iter().cloned().map(MemoryChunk::from_vec));
    let known = Vec::from_iter(uploaded.iter().copied().map(relayed));
    substitute(&chunks, &known).iter().flat_map(|chunk| chunk.to_vec()).collect()
}

#[test]
fn every_mix_of_batches_and_chunks_is_restored() {
    let log = Vec::from_iter((0..4).map(stored));
    for (mask, batches_per_chunk) in (0..32).flat_map(|mask| (1..=4).map(move |count| (mask, count))) {
        // The last of these is not in the response.
        let uploaded = Vec::from_iter((0..5_i64).filter(|offset| mask & (1_u32 << offset) != 0));
        let sent = send(&Vec::from_iter(log.chunks(batches_per_chunk).map(|it| it.concat())), &uploaded);

        let referenced = Vec::from_iter(uploaded.iter().copied().filter(|offset| *offset < 4));
        assert_eq!(Vec::from_iter(locations(&sent)), Vec::from_iter(referenced.iter().copied().map(location)));
        assert_eq!(sent.len(), referenced.len() * REFERENCE_BYTES + (4 - referenced.len()) * log[0].len());
        let bodies = Vec::from_iter(referenced.iter().map(|it| Body::copy_from_slice(&stored(*it)[HEADER_LEN..])));
        assert_eq!(restore(&sent, &mut bodies.iter()), log.concat(), "{uploaded:?}, {batches_per_chunk} per chunk");
    }
}

#[test]
fn a_batch_that_has_changed_or_is_incomplete_goes_as_it_is() {
    for other in [batch(1, 0, 9), batch(1, 1, 1), batch(2, 0, 1), stored(1)[..200].to_vec()] {
        assert_eq!(send(std::slice::from_ref(&other), &[1]), other);
    }
}

#[test]
fn a_rewritten_batch_keeps_its_upload_only_if_its_records_are_the_same() {
    let of = |rewritten: &[u8]| RelayedBatch::of(&stored(0), Some(rewritten), location(0), (Offset(5), LeaderEpoch(2)));
    assert!(of(&batch(5, 2, 0)).unwrap().is(&BatchView::parse(&batch(5, 2, 0)).unwrap().0));
    assert!(of(&batch(5, 2, 9)).is_none());
}

#[test]
fn malformed_records_are_left_to_the_replica() {
    let sent = send(&[stored(0), stored(1)], &[0]);
    for size_bytes in 0..REFERENCE_BYTES {
        assert_eq!(locations(&sent[..size_bytes]).count(), 0);
    }

    let mut random = Random::new(1);
    for _ in 0..2000 {
        let mut bytes = sent[..=random.draw() as usize % sent.len()].to_vec();
        let position = random.draw() as usize % bytes.len().min(REFERENCE_BYTES + HEADER_LEN);
        bytes[position] = random.draw() as u8;
        assert_eq!(restore(&bytes, &mut [].iter()), bytes);

        let bodies = Vec::from_iter(locations(&bytes).map(|it| Body::from(vec![0; it.range().len()])));
        assert_eq!(locations(&restore(&bytes, &mut bodies.iter())).count(), 0);
    }
}

#[test]
fn committed_truncated_and_excess_batches_are_forgotten() {
    let mut batches = RelayedBatches::default();
    let offsets = |batches: &RelayedBatches, from, bytes_max| {
        Vec::from_iter(batches.within(Offset(from), bytes_max).iter().map(|it| it.base_offset.0))
    };
    (0..5).for_each(|offset| batches.push(relayed(offset), Offset(0)));
    assert_eq!(offsets(&batches, 1, 0), [1], "a read returns its first batch, whatever its size");
    assert_eq!(offsets(&batches, 1, 400), [1, 2]);

    batches.push(relayed(3), Offset(2));
    assert_eq!(offsets(&batches, 0, usize::MAX), [2, 3]);
    let any = relayed(0);
    (4..5000).for_each(|offset| batches.push(RelayedBatch { base_offset: Offset(offset), ..any }, Offset(2)));
    assert_eq!(offsets(&batches, 0, usize::MAX), Vec::from_iter(5000 - BATCHES_MAX as i64..5000));
}
