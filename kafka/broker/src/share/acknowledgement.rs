//! A member's acknowledgements for one partition, validated and run-length encoded.

use super::limits::ACK_RANGES_MAX;
use protocol::ErrorCode;
use smallvec::SmallVec;
use std::ops::Range;

/// In the order of their numbers on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AckType {
    /// The client found no record at the offset.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

/// Non-empty ranges of offsets, ascending and disjoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acknowledgements(pub(super) SmallVec<(Range<i64>, AckType), 1>);

impl Acknowledgements {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Parses the partitions of one request.
pub(crate) struct AckParser {
    is_renew_ack: bool,
    ranges_left: usize,
}

impl AckParser {
    pub(crate) fn new(is_renew_ack: bool) -> AckParser {
        AckParser { is_renew_ack, ranges_left: ACK_RANGES_MAX }
    }

    /// Each batch has its first and last offset, and one type for all offsets or one for each.
    pub(crate) fn parse<'a>(
        &mut self,
        batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
    ) -> Result<Acknowledgements, ErrorCode> {
        let mut parsed = Acknowledgements::default();
        for (first, last, types) in batches {
            let previous_end = parsed.0.last().map_or(0, |(offsets, _)| offsets.end);
            let is_ordered = previous_end <= first && first <= last && last < i64::MAX;
            if !is_ordered || (types.len() != 1 && types.len() as i64 != last - first + 1) {
                return Err(ErrorCode::InvalidRequest);
            }

            let mut start = first;
            for same in types.chunk_by(|a, b| a == b) {
                let kind = match same[0] {
                    0 => AckType::Gap,
                    1 => AckType::Accept,
                    2 => AckType::Release,
                    3 => AckType::Reject,
                    4 if self.is_renew_ack => AckType::Renew,
                    _ => return Err(ErrorCode::InvalidRequest),
                };
                let end = if types.len() == 1 { last + 1 } else { start + same.len() as i64 };
                self.ranges_left = self.ranges_left.checked_sub(1).ok_or(ErrorCode::InvalidRequest)?;
                parsed.0.push((start..end, kind));
                start = end;
            }
        }
        Ok(parsed)
    }
}
