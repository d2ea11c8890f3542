//! Produce: record batches, requests and responses.

use super::{ResponseError, check_code, frame, i16_at, i64_at};
use protocol::EncodeError;
use protocol::batch::BatchBuilder;
use protocol::messages::produce::ProduceRequest;

pub(super) const PRODUCE_VERSION: i16 = 7;

/// One uncompressed batch of at most `batch_bytes` bytes (or a single record of `record_bytes`), and its record count.
pub fn batch(batch_bytes: usize, record_bytes: usize, timestamp_ms: i64) -> (Vec<u8>, usize) {
    let mut builder = BatchBuilder::new();
    let mut count = 0;
    // Pseudo-random values defeat compression by a file system or link, and are the same in every run.
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    while count == 0 || builder.plain_size_bytes() + record_bytes <= batch_bytes {
        let value: Vec<u8> = (0..record_bytes)
            .map(|_| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 56) as u8
            })
            .collect();
        builder.append(timestamp_ms, None, Some(&value), &[]);
        count += 1;
    }
    (builder.build(), count)
}

/// A Produce request with one batch for one partition.
pub fn produce(topic: &str, partition: i32, acks: i16, records: &[u8]) -> Result<Vec<u8>, EncodeError> {
    frame(PRODUCE_VERSION, &ProduceRequest { acks, ..requests::produce(topic, partition, records) })
}

/// Like [`produce`], without the records at its end, so that the requests for all partitions can share them.
pub fn produce_head(topic: &str, partition: i32, acks: i16, records: &[u8]) -> Result<Vec<u8>, EncodeError> {
    let mut whole = produce(topic, partition, acks, records)?;
    assert!(whole.ends_with(records), "a Produce {PRODUCE_VERSION} request ends with its records");
    whole.truncate(whole.len() - records.len());
    Ok(whole)
}

/// Checks a Produce response (without its length prefix) and returns the base offset.
pub fn produced(response: &[u8]) -> Result<i64, ResponseError> {
    // correlation, topic count, name, partition count, index, error, base offset
    let name = i16_at(response, 8)?.max(0) as usize;
    let at = 10 + name + 4 + 4;
    check_code(i16_at(response, at)?)?;
    i64_at(response, at + 2)
}

#[cfg(test)]
mod tests {
    use super::super::testing::produce_response;
    use super::*;

    #[test]
    fn a_produce_response_yields_its_offset_or_its_error() {
        assert_eq!(produced(&produce_response(0, 77)[4..]).unwrap(), 77);
        assert!(matches!(produced(&produce_response(10, 77)[4..]), Err(ResponseError::Code(10))));
        let whole = produce_response(0, 77);
        assert!((4..24).all(|cut| produced(&whole[4..cut]).is_err()));
    }

    #[test]
    fn heads_and_the_shared_batch_make_whole_requests() {
        let (records, _) = batch(5_000, 100, 7);
        for partition in [0, 9_999] {
            let head = produce_head("topic", partition, -1, &records).unwrap();
            assert_eq!([head, records.clone()].concat(), produce("topic", partition, -1, &records).unwrap());
        }
    }

    #[test]
    fn a_batch_keeps_to_its_size_and_holds_at_least_one_record() {
        let (records, count) = batch(16_000, 1_000, 0);
        assert!(records.len() <= 16_000 && count == 15, "{} bytes, {count} records", records.len());
        assert_eq!(batch(1, 100, 0).1, 1);
    }
}
