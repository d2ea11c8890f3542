//! Fetch: a request whose offset is patched in place, and the fields that precede a response's records.

use super::{ResponseError, check_code, frame, i16_at, i32_at, i64_at};
use protocol::EncodeError;
use protocol::messages::fetch::FetchRequest;

pub(crate) const FETCH_VERSION: i16 = 11;

/// An encoded Fetch request for one partition, with the position of its fetch offset.
#[derive(Clone, Debug)]
pub struct FetchTemplate {
    bytes: Vec<u8>,
    offset_at: usize,
}

impl FetchTemplate {
    /// A sessionless Fetch of one partition.
    pub fn new(topic: &str, partition: i32, max_bytes: i32, max_wait_ms: i32) -> Result<FetchTemplate, EncodeError> {
        let with = |offset: i64| {
            let request = requests::fetch_many([(topic, partition, offset)], max_bytes);
            frame(FETCH_VERSION, &FetchRequest { max_wait_ms, min_bytes: 1, max_bytes, ..request })
        };
        // The field is found by encoding two offsets that differ in their first byte.
        let (bytes, other) = (with(0)?, with(0x7f << 56)?);
        let offset_at = bytes.iter().zip(&other).position(|(a, b)| a != b).unwrap_or_default();
        Ok(FetchTemplate { bytes, offset_at })
    }

    /// The request for `offset`.
    pub fn at(&mut self, offset: i64) -> &[u8] {
        self.bytes[self.offset_at..self.offset_at + 8].copy_from_slice(&offset.to_be_bytes());
        &self.bytes
    }
}

/// The fields of a Fetch response up to the first batch's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchHead {
    /// The partition's high watermark.
    pub high_watermark: i64,
    /// The length of the records in bytes, including a truncated last batch.
    pub records_len: usize,
    /// The first batch, where there is one.
    pub first: Option<FirstBatch>,
}

/// The first batch of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstBatch {
    /// Offset of its first record.
    pub base_offset: i64,
    /// Its length in bytes, header included.
    pub len: usize,
    /// The number of offsets that it covers.
    pub records: i64,
}

/// Parses the head of a response of `len` bytes (without its length prefix) from the bytes received so far. Returns
/// `None` if more are needed.
pub fn fetch_head(received: &[u8], len: usize) -> Result<Option<FetchHead>, ResponseError> {
    match read_head(received) {
        Err(ResponseError::Short(_)) if received.len() < len => Ok(None),
        other => other.map(Some),
    }
}

fn read_head(received: &[u8]) -> Result<FetchHead, ResponseError> {
    // correlation, throttle, error, session, topic count, name, partition count, index, error
    check_code(i16_at(received, 8)?)?;
    let name = i16_at(received, 18)?.max(0) as usize;
    let at = 20 + name + 4 + 4;
    check_code(i16_at(received, at)?)?;
    let high_watermark = i64_at(received, at + 2)?;
    // high watermark, last stable offset, log start, aborted transactions (16 bytes each), preferred replica, length
    let aborted = i32_at(received, at + 26)?.max(0) as usize;
    let len_at = at + 30 + aborted * 16 + 4;
    let records_len = i32_at(received, len_at)?.max(0) as usize;
    let first = if records_len < protocol::batch::HEADER_LEN { None } else { Some(first_batch(received, len_at + 4)?) };
    Ok(FetchHead { high_watermark, records_len, first })
}

fn first_batch(received: &[u8], at: usize) -> Result<FirstBatch, ResponseError> {
    Ok(FirstBatch {
        base_offset: i64_at(received, at)?,
        len: 12 + i32_at(received, at + 8)?.max(0) as usize,
        records: i64::from(i32_at(received, at + 23)?) + 1,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{batch, testing::fetch_response};
    use super::*;

    #[test]
    fn the_head_is_parsed_once_it_is_complete() {
        let (one, count) = batch(1000, 100, 0);
        let response = fetch_response(0, 500, &[&one[..], &one].concat());
        let first = FirstBatch { base_offset: 0, len: one.len(), records: count as i64 };
        let expected = FetchHead { high_watermark: 500, records_len: 2 * one.len(), first: Some(first) };
        let body = &response[4..];
        let enough = (0..body.len()).find(|n| fetch_head(&body[..*n], body.len()).unwrap().is_some()).unwrap();
        assert!(enough < 200, "{enough} bytes were needed");
        for n in enough..body.len() {
            assert_eq!(fetch_head(&body[..n], body.len()).unwrap(), Some(expected));
        }
        let short = fetch_head(&body[..30], 30);
        assert!(matches!(short, Err(ResponseError::Short(30))), "a response that ends early is an error: {short:?}");
    }

    #[test]
    fn an_error_is_seen_before_records_are_looked_for() {
        let response = fetch_response(3, 0, &[]);
        assert!(matches!(fetch_head(&response[4..], response.len() - 4), Err(ResponseError::Code(3))));
    }

    #[test]
    fn the_wanted_offset_is_patched_in_place() {
        let mut template = FetchTemplate::new("t", 0, 1 << 20, 100).unwrap();
        let (a, b) = (template.at(1).to_vec(), template.at(2).to_vec());
        assert_eq!(a.iter().zip(&b).filter(|(x, y)| x != y).count(), 1);
    }
}
