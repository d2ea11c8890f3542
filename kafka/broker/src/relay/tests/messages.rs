//! The bytes between an entry and a leader. If this breaks, brokers of two releases misread each other, or a peer's bytes panic us.

use super::{KEY, location, produce_params};
use crate::partition::producers::ActiveProducer;
use crate::partition::request::{
    DownloadWait, FetchClient, FetchParams, FetchResult, ListOffsetsParams, PartitionRequest, PartitionResponse,
    ProduceError, ProduceParams, ProduceResult, SentOffsets, TimestampAndOffset, TxnMarkerParams, TxnVerification,
};
use crate::random::Random;
use crate::relay::wire::{Message, Verdict, decode_message, encode_exemption, encode_forward};
use crate::store::Chunk;
use crate::testing::MemoryChunk;
use protocol::ErrorCode;
use protocol::batch::{AbortedTransaction, HEADER_LEN, Marker};

type PartResult = Result<PartitionResponse<MemoryChunk>, ErrorCode>;

/// Each word is a big-endian number in hexadecimal, with a colon and its size unless that is one byte.
fn golden(text: &str) -> Vec<u8> {
    let word = |word: &str| {
        let (value, size_bytes) = word.split_once(':').unwrap_or((word, "1"));
        u128::from_str_radix(value, 16).unwrap().to_be_bytes()[16 - size_bytes.parse::<usize>().unwrap()..].to_vec()
    };
    text.split(' ').flat_map(word).collect()
}

fn requests() -> Vec<(PartitionRequest<MemoryChunk>, &'static str)> {
    use PartitionRequest::*;
    let txn_verification =
        Some(TxnVerification { transactional_id: "t".into(), adds_partition: true, is_verified: false });
    let direct = ProduceParams { txn_verification, expected_end_offset: Some(9), ..produce_params(vec![0xaa, 0xbb]) };
    let uploaded = ProduceParams { location: Some(Box::new(location(5))), ..produce_params(vec![0; HEADER_LEN]) };
    let fetch = FetchParams {
        offset: 2,
        bytes_max: 3,
        shard_bytes_max: 3,
        current_leader_epoch: 4,
        last_fetched_epoch: 5,
        bytes_min: 0,
        min_one_batch: false,
        read_committed: true,
        client: FetchClient::LeaderOnlyConsumer,
        download_wait: DownloadWait::IfRepeated,
    };
    let lookup = ListOffsetsParams { timestamp: 3, current_epoch: 4, replica_id: -1, read_committed: true };
    let marker = Marker { is_commit: true, coordinator_epoch: 4 };
    let marker =
        TxnMarkerParams { producer_id: 2, epoch: 3, marker, bumps_epoch: false, checks_coordinator_epoch: true };
    vec![
        (Produce(direct), "0 2 1 0 1 1:4 74 1 0 1 9:8 0 2:4 aa bb"),
        (Produce(uploaded), "0 2 1 0 0 0 1 0:8 1:4 5:8 0:4 12c:4 0:4 0:4 12c:4 3d:4 0:16 0:16 0:16 0:13"),
        (Fetch(fetch), "1 2:8 3:4 4:4 5:4 1"),
        (ListOffsets(lookup), "2 3:8 4:4 ffffffff:4 1"),
        (ListSegments { timestamp: 4, count_max: 5 }, "3 4:8 5:4"),
        (DeleteRecords { offset: 5 }, "4 5:8"),
        (OffsetForLeaderEpoch { current_epoch: 6, epoch: 7 }, "5 6:4 7:4"),
        (DescribeProducers, "6"),
        (WriteTxnMarker(marker, Some(5)), "7 2:8 3:2 1 4:4 0 1 1 5:8"),
    ]
}

fn results() -> Vec<(PartResult, &'static str)> {
    use PartitionResponse::*;
    let records = vec![(3, "r".to_owned())];
    let rejected = ProduceError { code: ErrorCode::InvalidRecord, message: Some("m".to_owned()), records };
    let fetched = FetchResult {
        diverging_epoch: Some((5, 6)),
        aborted: vec![AbortedTransaction { producer_id: 7, first: 8, last: 9 }],
        may_need_recompression: true,
        is_urgent: true,
        chunks: vec![MemoryChunk::from_vec(vec![0xaa, 0xbb])],
        ..SentOffsets { high_watermark: 4, last_stable_offset: 3, log_start: 2 }.to_result()
    };
    let producer = ActiveProducer {
        producer_id: 1,
        epoch: 2,
        last_sequence: 3,
        last_timestamp: 4,
        coordinator_epoch: 5,
        transaction_start: 6,
    };
    vec![
        (Ok(Produce(Ok(ProduceResult { base_offset: 2, append_time_ms: 3, log_start: 4 }))), "0 1 2:8 3:8 4:8"),
        (Ok(Produce(Err(rejected))), "0 0 57:2 1 1:4 6d 1:4 3:4 1:4 72"),
        (Ok(Fetch(fetched)), "1 4:8 3:8 2:8 0:2 1 5:4 6:8 1:4 7:8 8:8 9:8 1 2:4 aa bb"),
        (Ok(ListOffsets(Ok(TimestampAndOffset { timestamp: 3, offset: 4, epoch: 5 }))), "2 1 3:8 4:8 5:4"),
        (Ok(ListSegments(Ok(vec![5, 4]))), "3 1 2:4 5:8 4:8"),
        (Ok(DeleteRecords(Err(ErrorCode::OffsetOutOfRange))), "4 0 1:2"),
        (Ok(OffsetForLeaderEpoch(Ok((6, 7)))), "5 1 6:4 7:8"),
        (Ok(DescribeProducers(Ok(vec![producer]))), "6 1 1:4 1:8 2:2 3:4 4:8 5:4 6:8"),
        (Ok(WriteTxnMarker(Ok(()))), "7 1"),
        (Err(ErrorCode::RequestTimedOut), "ff 7:2"),
    ]
}

#[test]
fn every_request_has_these_bytes() {
    for (request, expected) in requests() {
        let bytes = encode_forward(2, 5, true, [(KEY, &request)].into_iter());
        assert_eq!(
            bytes,
            golden(&format!("ff fe 1 0 2:4 5:8 1 1:4 {}:16 0:4 {expected}", "07".repeat(16))),
            "{request:?}"
        );

        let Some(Message::Forward(forward)) = decode_message::<MemoryChunk>(&bytes) else { panic!("{request:?}") };
        assert_eq!((forward.entry, forward.metadata_offset, forward.is_resent), (2, 5, true));
        assert_eq!(format!("{:?}", forward.parts), format!("{:?}", [(KEY, request)]));
    }
    assert_eq!(encode_exemption(9), golden("ff fe 1 1 9:8"));
    assert!(matches!(decode_message::<MemoryChunk>(&encode_exemption(9)), Some(Message::Exempt(9))));
}

#[test]
fn every_result_has_these_bytes() {
    let all = results().into_iter().map(|(result, bytes)| (Verdict::Results(vec![result]), format!("0 1:4 {bytes}")));
    for (verdict, expected) in all.chain([(Verdict::SendDirectly, "1".to_owned())]) {
        assert_eq!(verdict.encode(), golden(&expected), "{verdict:?}");
        let decoded = Verdict::<MemoryChunk>::decode(&golden(&expected)).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{verdict:?}"));
    }
}

#[test]
fn unknown_versions_and_kinds_and_excessive_counts_are_malformed() {
    for text in
        ["ff fe 2 1 9:8", "ff fe 1 2 9:8", "ff fe 1 0 2:4 5:8 0 1:4 0:16 0:4 8", "ff fe 1 0 2:4 5:8 0 ffffffff:4"]
    {
        assert!(decode_message::<MemoryChunk>(&golden(text)).is_none(), "{text}");
    }
    for text in ["2", "0 1:4 8", "0 ffffffff:4 7 1", "0 1:4 0 0 57:2 1 1:4 ff 0:4"] {
        assert!(Verdict::<MemoryChunk>::decode(&golden(text)).is_none(), "{text}");
    }
}

#[test]
fn every_truncation_is_malformed_and_no_mutation_panics() {
    let requests = requests();
    let forward = encode_forward(2, 5, false, requests.iter().map(|(request, _)| (KEY, request)));
    check_damaged(&forward, |bytes| decode_message::<MemoryChunk>(bytes).is_some());
    let verdict = Verdict::Results(results().into_iter().map(|(result, _)| result).collect()).encode();
    check_damaged(&verdict, |bytes| Verdict::<MemoryChunk>::decode(bytes).is_some());
}

fn check_damaged(bytes: &[u8], is_valid: fn(&[u8]) -> bool) {
    for size_bytes in 0..=bytes.len() {
        assert_eq!(is_valid(&bytes[..size_bytes]), size_bytes == bytes.len(), "{size_bytes} bytes");
    }

    let mut random = Random::new(1);
    let valid_count = (0..2000).filter(|round| {
        let mut mutated = bytes.to_vec();
        for _ in 0..=round % 3 {
            let position = random.draw() as usize % bytes.len();
            mutated[position] = random.draw() as u8;
        }
        is_valid(&mutated)
    });
    assert!((1..2000).contains(&valid_count.count()), "the mutations reach both outcomes");
}
