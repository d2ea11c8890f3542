//! Finds the leader addresses in a Fetch response that is too large to buffer. They are in a tagged field after all
//! records. The frame's length has been forwarded by then, so the field cannot change its size. Instead its tag is
//! replaced with one that no client knows: the client skips the field, and refreshes its metadata.
//!
//! The preceding fields are skipped according to the layout below, which is that of versions 16 to 18.

use protocol::messages::FetchResponse;

/// A tag that no field uses. It takes one byte, like the tag 0 that it replaces.
pub(crate) const UNKNOWN_TAG: u8 = 127;

/// A field, described only as far as is needed to skip it.
#[derive(Clone, Copy, Debug)]
enum Field {
    /// This many bytes.
    Fixed(usize),
    /// COMPACT_BYTES: the length plus one, then the bytes.
    Bytes,
    /// COMPACT_ARRAY: the count plus one, then the items.
    List(&'static [Field]),
    /// Tagged fields: their count, then for each a [`TAGGED_FIELD`] or [`TOP_LEVEL_TAGGED_FIELD`].
    Tags(&'static [Field]),
    /// The tag of a tagged field.
    Tag,
    /// The tag of a top-level tagged field, where 0 is `NodeEndpoints`.
    TopLevelTag,
    /// The value of a tagged field: its length, then the bytes.
    Value,
}
use Field::{Bytes, Fixed, List, Tag, Tags, TopLevelTag, Value};

const TAGGED_FIELD: &[Field] = &[Tag, Value];
const TOP_LEVEL_TAGGED_FIELD: &[Field] = &[TopLevelTag, Value];

/// Length, correlation id; the header's tags; throttle time, error, session; topics.
const RESPONSE: &[Field] =
    &[Fixed(4 + 4), Tags(TAGGED_FIELD), Fixed(4 + 2 + 4), List(TOPIC), Tags(TOP_LEVEL_TAGGED_FIELD)];
/// Id; partitions.
const TOPIC: &[Field] = &[Fixed(16), List(PARTITION), Tags(TAGGED_FIELD)];
/// Index, error, high watermark, last stable offset, log start offset; aborted transactions; preferred replica;
/// records.
const PARTITION: &[Field] = &[Fixed(4 + 2 + 8 + 8 + 8), List(ABORTED), Fixed(4), Bytes, Tags(TAGGED_FIELD)];
/// Producer id, first offset.
const ABORTED: &[Field] = &[Fixed(8 + 8), Tags(TAGGED_FIELD)];

const _: () = assert!(FetchResponse::VERSIONS.max == 18, "check that the layout above also holds for the new version");

/// The bytes do not match the layout of a Fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a Fetch response that cannot be read")]
pub(crate) struct MalformedFetch;

/// An incremental scanner of one response.
#[derive(Debug)]
pub(crate) struct FetchWalk {
    /// The structs that are open, the innermost last. There is at most one of each kind above.
    open: Vec<Open>,
    /// Bytes that remain to be skipped.
    skip: usize,
    /// A partly read varint, and the field that it belongs to.
    varint: Option<(Field, Varint)>,
}

#[derive(Debug)]
struct Open {
    fields: &'static [Field],
    next: usize,
    /// The number of array items after this one.
    more: u32,
}

impl FetchWalk {
    /// Starts at the first byte of the frame's length prefix.
    pub(crate) fn new() -> FetchWalk {
        FetchWalk { open: vec![Open { fields: RESPONSE, next: 0, more: 0 }], skip: 0, varint: None }
    }

    /// Scans `bytes`, and returns the position of the `NodeEndpoints` tag if it is in them. The next call must continue
    /// with the byte after that tag.
    pub(crate) fn find(&mut self, bytes: &[u8]) -> Result<Option<usize>, MalformedFetch> {
        let mut at = 0;
        while at < bytes.len() {
            if self.skip > 0 {
                let skipped = self.skip.min(bytes.len() - at);
                self.skip -= skipped;
                at += skipped;
                continue;
            }
            let (field, mut varint) = match self.varint.take() {
                Some(partial) => partial,
                None => (self.next().ok_or(MalformedFetch)?, Varint::default()),
            };
            if let Fixed(len) = field {
                self.skip = len;
                continue;
            }
            at += 1;
            match varint.push(bytes[at - 1])? {
                None => self.varint = Some((field, varint)),
                Some(0) if matches!(field, TopLevelTag) => return Ok(Some(at - 1)),
                Some(value) => self.follow(field, value),
            }
        }
        Ok(None)
    }

    /// Whether the response may end here.
    pub(crate) fn is_at_end(&mut self) -> bool {
        self.skip == 0 && self.varint.is_none() && self.next().is_none()
    }

    fn follow(&mut self, field: Field, value: u32) {
        match field {
            // Null and empty are the same here.
            Bytes => self.skip = value.saturating_sub(1) as usize,
            Value => self.skip = value as usize,
            List(fields) => self.enter(fields, value.saturating_sub(1)),
            Tags(fields) => self.enter(fields, value),
            Fixed(_) | Tag | TopLevelTag => {}
        }
    }

    fn enter(&mut self, fields: &'static [Field], count: u32) {
        if count > 0 {
            self.open.push(Open { fields, next: 0, more: count - 1 });
        }
    }

    /// The next field of the innermost struct that has one.
    fn next(&mut self) -> Option<Field> {
        loop {
            let open = self.open.last_mut()?;
            if let Some(field) = open.fields.get(open.next) {
                open.next += 1;
                return Some(*field);
            }
            if open.more > 0 {
                (open.next, open.more) = (0, open.more - 1);
            } else {
                self.open.pop();
            }
        }
    }
}

/// An unsigned varint that is decoded byte by byte.
#[derive(Clone, Copy, Debug, Default)]
struct Varint {
    value: u64,
    bits: u32,
}

impl Varint {
    fn push(&mut self, byte: u8) -> Result<Option<u32>, MalformedFetch> {
        self.value |= u64::from(byte & 0x7f) << self.bits;
        self.bits += 7;
        match byte {
            0..0x80 => u32::try_from(self.value).map(Some).map_err(|_| MalformedFetch),
            _ if self.bits >= 35 => Err(MalformedFetch),
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::fetch::{
        AbortedTransaction, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    };
    use protocol::{Records, Writer};

    /// A response with every kind of field that must be skipped, followed by `endpoints` addresses.
    fn encoded_response(version: i16, endpoints: usize) -> Vec<u8> {
        let records = vec![0; 300];
        let aborted = |count| Some(vec![AbortedTransaction { producer_id: 1, first_offset: 2 }; count]);
        let partition = |aborted_transactions| PartitionData {
            aborted_transactions,
            records: Records::Bytes(&records),
            current_leader: LeaderIdAndEpoch { leader_id: 3, leader_epoch: 4 },
            ..Default::default()
        };
        let full = FetchableTopicResponse {
            partitions: vec![partition(None), partition(aborted(0)), partition(aborted(200))],
            ..Default::default()
        };
        let response = FetchResponse {
            responses: vec![full.clone(), FetchableTopicResponse::default(), full],
            node_endpoints: vec![NodeEndpoint { host: "far".into(), port: 9, ..Default::default() }; endpoints],
            ..Default::default()
        };
        let mut writer = Writer::new();
        response.encode(&mut writer, version).unwrap();
        // Length, correlation id, and no tags in the header.
        [&[7; 8][..], &[0], &writer.into_bytes().unwrap()[..]].concat()
    }

    fn found(bytes: &[u8], size: usize) -> Result<Vec<usize>, MalformedFetch> {
        let (mut walk, mut found) = (FetchWalk::new(), Vec::new());
        for (index, chunk) in bytes.chunks(size).enumerate() {
            let mut from = 0;
            while let Some(at) = walk.find(&chunk[from..])? {
                found.push(index * size + from + at);
                from += at + 1;
            }
        }
        if walk.is_at_end() { Ok(found) } else { Err(MalformedFetch) }
    }

    #[test]
    fn the_field_is_found_for_any_chunk_size() {
        for version in 16..=18 {
            let (without, with) = (encoded_response(version, 0), encoded_response(version, 2));
            for size in [1, 2, 3, 100, 1400, with.len()] {
                assert_eq!(found(&without, size), Ok(vec![]));
                // The tag follows the count of tagged fields, which is the last byte of a response without any.
                assert_eq!(found(&with, size), Ok(vec![without.len()]), "version {version}, pieces of {size}");
            }
            let mut hidden = with.clone();
            hidden[without.len()] = UNKNOWN_TAG;
            let response = FetchResponse::decode(&mut protocol::Reader::new(&hidden[9..]), version).unwrap();
            assert!(response.node_endpoints.is_empty() && response.responses.len() == 3);
        }
    }

    #[test]
    fn malformed_responses_are_errors() {
        let whole = encoded_response(18, 1);
        for len in 0..whole.len() {
            assert_eq!(found(&whole[..len], 100), Err(MalformedFetch), "{len} bytes");
        }
        assert_eq!(found(&[&whole[..], &[0]].concat(), 100), Err(MalformedFetch));
        assert_eq!(found(&[0xff; 100], 100), Err(MalformedFetch));
    }
}
