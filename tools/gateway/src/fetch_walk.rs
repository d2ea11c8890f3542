//! Finds the leaders' addresses in a Fetch answer that is too large to be held. They stand in a tagged field behind all records, and
//! the frame's length has long gone on when they come: the field cannot become longer or shorter. So its number is changed to one
//! that no client knows, each steps over it, and asks for metadata instead.
//!
//! What precedes the field is stepped over by the shape below, which is that of versions 16 to 18.

use protocol::messages::FetchResponse;

/// A number that no tagged field has. One byte, as the 0 that it replaces.
pub(crate) const NOBODYS_TAG: u8 = 127;

/// One field, as far as its length goes.
#[derive(Clone, Copy, Debug)]
enum Field {
    /// This many bytes.
    Fixed(usize),
    /// Bytes behind their length plus one.
    Bytes,
    /// Items behind their number plus one.
    List(&'static [Field]),
    /// Fields behind their number, each a [`TAG`] or such.
    Tags(&'static [Field]),
    /// The number of a tagged field.
    Number,
    /// The same, where 0 is that of the addresses.
    Marked,
    /// The value of a tagged field behind its length.
    Value,
}
use Field::{Bytes, Fixed, List, Marked, Number, Tags, Value};

const TAG: &[Field] = &[Number, Value];
const LAST_TAG: &[Field] = &[Marked, Value];

/// Length, correlation id; the header's tags; throttle time, error, session; topics.
const ANSWER: &[Field] = &[Fixed(4 + 4), Tags(TAG), Fixed(4 + 2 + 4), List(TOPIC), Tags(LAST_TAG)];
/// Id; partitions.
const TOPIC: &[Field] = &[Fixed(16), List(PARTITION), Tags(TAG)];
/// Index, error, high watermark, last stable offset, log start offset; aborted transactions; preferred replica; records.
const PARTITION: &[Field] = &[Fixed(4 + 2 + 8 + 8 + 8), List(ABORTED), Fixed(4), Bytes, Tags(TAG)];
/// Producer id, first offset.
const ABORTED: &[Field] = &[Fixed(8 + 8), Tags(TAG)];

const _: () =
    assert!(FetchResponse::VERSIONS.max == 18, "look whether the shape above is that of the new version, too");

/// The bytes have another shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a Fetch response that cannot be read")]
pub(crate) struct OtherShape;

/// How far the walk through one answer is.
#[derive(Debug)]
pub(crate) struct FetchWalk {
    /// Structs that were begun, the innermost last; at most one of each kind above.
    open: Vec<Open>,
    /// Bytes to step over.
    skip: usize,
    /// A number of which some bytes were read, and what it is for.
    number: Option<(Field, Varint)>,
}

#[derive(Debug)]
struct Open {
    fields: &'static [Field],
    next: usize,
    /// Further structs of the kind behind this one.
    more: u32,
}

impl FetchWalk {
    /// At the first byte of the frame's length.
    pub(crate) fn new() -> FetchWalk {
        FetchWalk { open: vec![Open { fields: ANSWER, next: 0, more: 0 }], skip: 0, number: None }
    }

    /// Steps over `bytes` up to the number of the field with the addresses, whose position this is; `None` if it is not in them.
    /// What follows it is for the next call.
    pub(crate) fn find(&mut self, bytes: &[u8]) -> Result<Option<usize>, OtherShape> {
        let mut at = 0;
        while at < bytes.len() {
            if self.skip > 0 {
                let now = self.skip.min(bytes.len() - at);
                self.skip -= now;
                at += now;
                continue;
            }
            let (field, mut number) = match self.number.take() {
                Some(begun) => begun,
                None => (self.next().ok_or(OtherShape)?, Varint::default()),
            };
            if let Fixed(len) = field {
                self.skip = len;
                continue;
            }
            at += 1;
            match number.push(bytes[at - 1])? {
                None => self.number = Some((field, number)),
                Some(0) if matches!(field, Marked) => return Ok(Some(at - 1)),
                Some(value) => self.follow(field, value),
            }
        }
        Ok(None)
    }

    /// True when the answer may end here.
    pub(crate) fn is_at_end(&mut self) -> bool {
        self.skip == 0 && self.number.is_none() && self.next().is_none()
    }

    fn follow(&mut self, field: Field, value: u32) {
        match field {
            // Null and empty are the same here.
            Bytes => self.skip = value.saturating_sub(1) as usize,
            Value => self.skip = value as usize,
            List(fields) => self.enter(fields, value.saturating_sub(1)),
            Tags(fields) => self.enter(fields, value),
            Fixed(_) | Number | Marked => {}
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

/// An unsigned number that arrives seven bits a byte.
#[derive(Clone, Copy, Debug, Default)]
struct Varint {
    value: u64,
    bits: u32,
}

impl Varint {
    fn push(&mut self, byte: u8) -> Result<Option<u32>, OtherShape> {
        self.value |= u64::from(byte & 0x7f) << self.bits;
        self.bits += 7;
        match byte {
            0..0x80 => u32::try_from(self.value).map(Some).map_err(|_| OtherShape),
            _ if self.bits >= 35 => Err(OtherShape),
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

    /// An answer with all that the shape has to step over, in front of `endpoints`.
    fn answer(version: i16, endpoints: usize) -> Vec<u8> {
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

    fn found(bytes: &[u8], size: usize) -> Result<Vec<usize>, OtherShape> {
        let (mut walk, mut found) = (FetchWalk::new(), Vec::new());
        for (index, piece) in bytes.chunks(size).enumerate() {
            let mut from = 0;
            while let Some(at) = walk.find(&piece[from..])? {
                found.push(index * size + from + at);
                from += at + 1;
            }
        }
        if walk.is_at_end() { Ok(found) } else { Err(OtherShape) }
    }

    #[test]
    fn the_field_is_found_wherever_the_pieces_are_cut() {
        for version in 16..=18 {
            let (without, with) = (answer(version, 0), answer(version, 2));
            for size in [1, 2, 3, 100, 1400, with.len()] {
                assert_eq!(found(&without, size), Ok(vec![]));
                // It follows the number of tags, which is the last byte of an answer without any.
                assert_eq!(found(&with, size), Ok(vec![without.len()]), "version {version}, pieces of {size}");
            }
            let mut hidden = with.clone();
            hidden[without.len()] = NOBODYS_TAG;
            let response = FetchResponse::decode(&mut protocol::Reader::new(&hidden[9..]), version).unwrap();
            assert!(response.node_endpoints.is_empty() && response.responses.len() == 3);
        }
    }

    #[test]
    fn bytes_that_are_no_answer() {
        let whole = answer(18, 1);
        for len in 0..whole.len() {
            assert_eq!(found(&whole[..len], 100), Err(OtherShape), "{len} bytes");
        }
        assert_eq!(found(&[&whole[..], &[0]].concat(), 100), Err(OtherShape));
        assert_eq!(found(&[0xff; 100], 100), Err(OtherShape));
    }
}
