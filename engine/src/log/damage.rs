//! A corrupt range of a segment, as recovery, reads and the scrubber report it.

use std::fmt;

/// A batch that is not what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Where it begins in its file, in bytes.
    pub position: u64,
    /// How many bytes cannot be believed.
    pub bytes: u64,
    /// Its base offset as expected or as it says.
    pub base_offset: i64,
    /// Exclusive end of the offsets that cannot be believed, as far as is known.
    pub end_offset: i64,
    /// What is wrong.
    pub reason: String,
}

impl Damage {
    /// True when the batch at `position` is part of it.
    pub(crate) fn covers(&self, position: u64) -> bool {
        (self.position..self.position.saturating_add(self.bytes.max(1))).contains(&position)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Damage { position, bytes, base_offset, end_offset, reason } = self;
        write!(f, "byte {position} (+{bytes}), offsets {base_offset}..{end_offset}: {reason}")
    }
}
