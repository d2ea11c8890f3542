//! Which batches Kafka's consumers can read. If this breaks, Java consumers get stuck on an acknowledged batch, or on
//! one that release 0.1 stored.

use crate::batch_support::{Rng, read, with_body};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use records::batch::{
    BatchBuilder, BatchView, Depth, Limits, ProduceRules, for_consumers, layout, set_log_append_time,
    set_max_timestamp, validate_produce,
};
use records::compress::{Codec, compress};
use std::io::Write;

const RECORDS: i64 = 600;
const FIRST_MS: i64 = 1_700_000_000_000;

/// About 200 KB, uncompressed.
fn plain() -> Vec<u8> {
    let mut builder = BatchBuilder::new().producer(7, 3, 42);
    for index in 0..RECORDS {
        builder.append(FIRST_MS + index % 50, Some(&index.to_be_bytes()), Some(&Rng(index as u64).text(330)), &[]);
    }
    builder.build()
}

fn frame(plain: &[u8], mode: BlockMode) -> Vec<u8> {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(mode).content_checksum(true);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

/// The error code for the batch, or 0 if it is accepted.
fn code_of(batch: &[u8]) -> i16 {
    let verdict = validate_produce(batch, &ProduceRules::new(1 << 20, Depth::Deep));
    verdict.map_or_else(|error| error.kafka_error(), |_| 0)
}

#[test]
fn lz4_that_they_cannot_read_is_refused_and_restored_where_it_is_stored() {
    let plain = plain();
    let records = &plain[layout::HEADER_LEN..];
    let (independent, linked) = (BlockMode::Independent, BlockMode::Linked);
    let (first, second) = records.split_at(records.len() / 2);
    let skippable = [0x50, 0x2A, 0x4D, 0x18, 3, 0, 0, 0, 9, 9, 9];
    let two = [frame(first, independent), frame(second, independent)].concat();
    for (what, body, code) in [
        ("linked blocks", frame(records, linked), -1),
        ("two frames", two, 87),
        ("a skippable frame first", [&skippable[..], &frame(records, independent)].concat(), -1),
    ] {
        let stored = with_body(&plain, Codec::Lz4, &body);
        assert_eq!(code_of(&stored), code, "{what}");
        assert_eq!(read(&stored), read(&plain), "{what}: what was stored is not lost");
        let (view, _) = BatchView::parse(&stored).unwrap();
        let restored = for_consumers(&view, &Limits::default()).unwrap().expect(what);
        assert_eq!(code_of(&restored), 0, "{what}");
        assert_eq!(read(&restored), read(&plain), "{what}");
        let (again, _) = BatchView::parse(&restored).unwrap();
        assert_eq!((again.producer_id(), again.base_sequence(), again.codec()), (7, 42, Codec::Lz4));
        assert_eq!(for_consumers(&again, &Limits::default()), Ok(None), "{what}");
    }
}

#[test]
fn what_they_pass_over_is_taken_and_not_lost() {
    let plain = plain();
    let records = &plain[layout::HEADER_LEN..];
    let lz4 = frame(records, BlockMode::Independent);
    let mut wrong_hash = lz4.clone();
    *wrong_hash.last_mut().unwrap() ^= 1;
    let skippable = [0x50, 0x2A, 0x4D, 0x18, 0, 0, 0, 0];
    let gzip = compress(Codec::Gzip, None, records);
    for (what, codec, body) in [
        ("lz4", Codec::Lz4, lz4.clone()),
        ("bytes behind lz4", Codec::Lz4, [&lz4[..], b"abcd"].concat()),
        ("an empty frame behind lz4", Codec::Lz4, [&lz4[..], &skippable].concat()),
        ("a wrong content hash of lz4", Codec::Lz4, wrong_hash),
        ("zeros behind gzip", Codec::Gzip, [&gzip[..], &[0; 40]].concat()),
        ("bytes behind gzip", Codec::Gzip, [&gzip[..], b"abcdefgh"].concat()),
    ] {
        let stored = with_body(&plain, codec, &body);
        assert_eq!(code_of(&stored), 0, "{what}");
        assert_eq!(read(&stored), read(&plain), "{what}");
        let (view, _) = BatchView::parse(&stored).unwrap();
        assert_eq!(for_consumers(&view, &Limits::default()), Ok(None), "{what}: it stays as it is");
    }
}

#[test]
fn snappy_in_one_block_of_any_size() {
    let mut builder = BatchBuilder::new();
    let text = Rng(1).text(10_000);
    (0..1_000).for_each(|_| builder.append(0, None, Some(&text), &[]));
    let plain = builder.build();
    let block = snap::raw::Encoder::new().compress_vec(&plain[layout::HEADER_LEN..]).unwrap();
    let batch = with_body(&plain, Codec::Snappy, &block);
    assert!(plain.len() > 10_000_000 && batch.len() < 1 << 20, "{} {}", plain.len(), batch.len());
    assert_eq!(code_of(&batch), 0);
    assert_eq!(read(&batch).len(), 1_000);
}

#[test]
fn the_base_timestamp_of_a_compacted_batch_is_not_its_largest() {
    let mut builder = BatchBuilder::new();
    builder.append(FIRST_MS, None, None, &[]);
    let mut batch = builder.build();
    // As if a first record that was 1 ms newer had been removed: the delta becomes -1, in zigzag encoding.
    batch[layout::BASE_TIMESTAMP..][..8].copy_from_slice(&(FIRST_MS + 1).to_be_bytes());
    batch[layout::HEADER_LEN + 2] = 1;
    set_max_timestamp(&mut batch, FIRST_MS);
    assert_eq!(BatchView::parse(&batch).unwrap().0.largest_timestamp(), FIRST_MS);
}

/// Some producers leave the maximum timestamp unset, or set it wrongly.
#[test]
fn the_records_know_their_largest_timestamp() {
    let mut batch = with_body(&plain(), Codec::Zstd, &compress(Codec::Zstd, None, &plain()[layout::HEADER_LEN..]));
    for (claimed, largest) in [
        (FIRST_MS + 49, FIRST_MS + 49),
        (-1, FIRST_MS + 49),
        (0, FIRST_MS + 49),
        (FIRST_MS - 1, FIRST_MS + 49),
        // Plausible: only reading the records could show that it is wrong.
        (FIRST_MS, FIRST_MS),
    ] {
        set_max_timestamp(&mut batch, claimed);
        let (view, _) = BatchView::parse(&batch).unwrap();
        assert_eq!(view.largest_timestamp(), largest, "{claimed}");
        assert!(view.reaches_timestamp(FIRST_MS + 49) && !view.reaches_timestamp(FIRST_MS + 50), "{claimed}");
    }
    set_log_append_time(&mut batch, 5);
    let (view, _) = BatchView::parse(&batch).unwrap();
    assert_eq!((view.largest_timestamp(), view.reaches_timestamp(6)), (5, false), "the broker's own time holds");
}
