//! A corrupt range of a segment, as recovery, reads and the scrubber report it.

use std::fmt;

/// A corrupt range of a segment: one batch, or several if their boundaries are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The byte position in the segment file at which it begins.
    pub position: u64,
    /// Its length in bytes.
    pub bytes: u64,
    /// The first affected offset, as expected or as the header claims.
    pub base_offset: i64,
    /// The end of the affected offsets, exclusive, as far as it is known.
    pub end_offset: i64,
    /// What is wrong.
    pub reason: String,
}

impl Damage {
    /// Whether the batch at `position` is inside the range.
    pub fn covers(&self, position: u64) -> bool {
        (self.position..self.position.saturating_add(self.bytes.max(1))).contains(&position)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Damage { position, bytes, base_offset, end_offset, reason } = self;
        write!(f, "byte {position} (+{bytes}), offsets {base_offset}..{end_offset}: {reason}")
    }
}
