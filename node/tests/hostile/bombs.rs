//! Compression bombs: a megabyte that expands to gigabytes, in each codec and framing, sent to topics that must
//! validate, recompress, timestamp or require keys. Each is rejected in bounded time and memory, and the connection
//! stays usable. One that expands beyond the cap gets MESSAGE_TOO_LARGE, which makes the Java producer split the batch.

use crate::batches::with_body;
use crate::common::memory::PEAK_GROWTH_MAX_KIB;
use crate::common::{Broker, timing};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::compress::{Codec, compress};
use std::time::{Duration, Instant};

const NOW_MS: i64 = 1_700_000_000_000;

/// The approximate size of a bomb, just below the default `max.message.bytes`.
const BOMB_BYTES: usize = 1_000_000;

/// The uncompressed size of each piece of a bomb.
const PIECE_BYTES: usize = 4 << 20;

/// The start of a record with a value of two gigabytes: length, attributes, two deltas, null key, value length.
fn record_head() -> Vec<u8> {
    let huge = [0xFE, 0xFF, 0xFF, 0xFF, 0x0F];
    let value = [0x80, 0x80, 0x80, 0xFE, 0x0F];
    [&huge[..], &[0, 0, 0, 1], &value].concat()
}

/// Concatenated members or frames, which gzip, snappy and zstd treat as one stream. Kafka reads only one lz4 frame, so
/// for lz4 the pieces are blocks of one frame.
fn in_pieces(codec: Codec) -> Vec<u8> {
    const LZ4_HEADER: usize = 7;
    const LZ4_END: [u8; 4] = [0; 4];
    let (from, end) = if codec == Codec::Lz4 { (LZ4_HEADER, &LZ4_END[..]) } else { (0, &[][..]) };
    let mut body = compress(codec, None, &record_head());
    body.truncate(body.len() - end.len());
    let piece = compress(codec, None, &vec![0; PIECE_BYTES]);
    let piece = &piece[from..piece.len() - end.len()];
    while body.len() + piece.len() < BOMB_BYTES {
        body.extend_from_slice(piece);
    }
    body.extend_from_slice(end);
    with_body(codec, &body)
}

/// One zstd frame with a window of 2^27 whose blocks say "this byte, 128 Ki times": 32 GiB.
fn zstd_window() -> Vec<u8> {
    let head = record_head();
    let raw_block = ((head.len() as u32) << 3).to_le_bytes();
    let repeated = ((128u32 << 10) << 3 | 1 << 1).to_le_bytes();
    let mut body = [&[0x28, 0xB5, 0x2F, 0xFD, 0, 17 << 3][..], &raw_block[..3], &head].concat();
    while body.len() < BOMB_BYTES {
        body.extend_from_slice(&repeated[..3]);
        body.push(0);
    }
    with_body(Codec::Zstd, &body)
}

/// Snappy without framing: the length, then copies of 64 bytes that take three each.
fn snappy_raw(claimed: u32) -> Vec<u8> {
    let mut body = crate::frames::varint(claimed);
    let head = [record_head(), vec![0; 46]].concat();
    body.push(59 << 2);
    body.extend_from_slice(&head);
    while body.len() < BOMB_BYTES {
        body.extend_from_slice(&[63 << 2 | 2, 1, 0]);
    }
    with_body(Codec::Snappy, &body)
}

fn good() -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.append(NOW_MS, Some(b"k"), Some(b"v"), &[]);
    builder.build()
}

#[test]
fn bombs_are_refused_and_cost_no_memory() {
    let broker = Broker::fresh(&["--shards", "1"]);
    let mut client = broker.client();
    let topics = [
        ("plain", vec![]),
        ("recompressed", vec![("compression.type", "zstd")]),
        ("uncompressed", vec![("compression.type", "uncompressed")]),
        ("stamped", vec![("message.timestamp.type", "LogAppendTime")]),
        ("compacted", vec![("cleanup.policy", "compact")]),
    ];
    for (name, settings) in &topics {
        assert_eq!(client.create_topic_with(name, 1, settings), 0);
    }
    let too_large = ErrorCode::MessageTooLarge.code();
    // Snappy expands at most 21-fold, which is within the cap, so its record merely turns out shorter than it claims. A
    // block that is shorter than it claims is corrupt, for which Kafka returns UNKNOWN_SERVER_ERROR.
    let bombs = [
        ("gzip", in_pieces(Codec::Gzip), too_large),
        ("snappy", in_pieces(Codec::Snappy), ErrorCode::InvalidRecord.code()),
        ("raw snappy that claims 4 GiB", snappy_raw(u32::MAX), ErrorCode::UnknownServerError.code()),
        ("raw snappy of 20 MiB", snappy_raw(20 << 20), ErrorCode::UnknownServerError.code()),
        ("lz4", in_pieces(Codec::Lz4), too_large),
        ("zstd", in_pieces(Codec::Zstd), too_large),
        ("zstd with a large window", zstd_window(), too_large),
    ];
    // Warm up the buffers for one-megabyte requests, including those in each log's tail.
    let warm_up = [&good()[..], &vec![0; BOMB_BYTES]].concat();
    for (name, _) in &topics {
        assert_eq!(client.produce_batch(name, 0, &good()).0, 0);
        (0..3).for_each(|_| assert_ne!(client.produce_batch(name, 0, &warm_up).0, 0));
    }
    for (what, bomb, code) in &bombs {
        let before_kib = broker.peak_kib();
        let mut slowest = Duration::ZERO;
        for (name, _) in &topics {
            let begin = Instant::now();
            assert_eq!(client.produce_batch(name, 0, bomb), (*code, -1), "{what} to {name}");
            slowest = slowest.max(begin.elapsed());
            let (error, _) = client.produce_batch(name, 0, &good());
            assert_eq!(error, 0, "after {what} to {name}");
        }
        let peak_growth_kib = broker.peak_growth_kib(before_kib);
        println!(
            "figure: {what}: {} bytes moved the peak by {peak_growth_kib} KiB, refused within {slowest:.1?}",
            bomb.len()
        );
        assert!(peak_growth_kib <= PEAK_GROWTH_MAX_KIB, "{what}: {peak_growth_kib} KiB");
        timing::report("bomb-refused", what, slowest);
    }
    for (name, _) in &topics {
        assert_eq!(client.fetch_all(name, 0).len(), 1 + bombs.len(), "{name}");
    }
}

/// A batch that expands greatly but within the cap is stored, and is scanned without being decompressed as a whole.
#[test]
fn a_large_expansion_within_the_cap_is_processed_in_a_stream() {
    let broker = Broker::fresh(&["--shards", "1"]);
    let mut client = broker.client();
    assert_eq!(client.create_topic_with("plain", 1, &[]), 0);
    assert_eq!(client.create_topic_with("recompressed", 1, &[("compression.type", "gzip")]), 0);
    assert_eq!(client.produce_batch("plain", 0, &good()).0, 0);
    for codec in [Codec::Gzip, Codec::Lz4, Codec::Zstd] {
        let mut builder = BatchBuilder::new().compression(codec, None);
        let value = vec![0; 1 << 20];
        for record in 0..30 {
            builder.append(NOW_MS + record, None, Some(&value), &[]);
        }
        let large = builder.build();
        let before_kib = broker.peak_kib();
        for name in ["plain", "recompressed"] {
            let (error, base) = client.produce_batch(name, 0, &large);
            assert_eq!(error, 0, "{}", codec.name());
            let (error, offset) = client.list_offset(name, 0, NOW_MS + 29);
            assert!(error == 0 && (29..base + 30).contains(&offset), "{}: {offset} of {base}", codec.name());
        }
        let peak_growth_kib = broker.peak_growth_kib(before_kib);
        println!("figure: {}: 30 MiB in {} bytes moved the peak by {peak_growth_kib} KiB", codec.name(), large.len());
        assert!(peak_growth_kib <= PEAK_GROWTH_MAX_KIB, "{}: {peak_growth_kib} KiB", codec.name());
    }
}
