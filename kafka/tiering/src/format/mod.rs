//! The bytes of the objects in a bucket, as `FORMAT.md` specifies them. Decoding trusts nothing.

pub(crate) mod backup;
mod codec;
pub(crate) mod extent;
pub(crate) mod journal;
mod manifest;

use records::crc::crc32c;
use std::ops::Range;

/// The version of all formats that this release writes, and the only one that it reads.
pub const VERSION: u16 = 1;

/// Some bytes of an object, with their checksum. Bytes from any other place fail it, however valid they are there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The position of the first byte.
    pub position: u64,
    /// The number of bytes.
    pub size_bytes: u64,
    /// Their CRC-32C.
    pub checksum: u32,
}

impl Span {
    /// Describes `bytes`, which are stored at `position`.
    pub(crate) fn of(bytes: &[u8], position: usize) -> Span {
        Span { position: position as u64, size_bytes: bytes.len() as u64, checksum: crc32c(bytes) }
    }

    /// The positions of the bytes.
    pub fn range(self) -> Range<u64> {
        self.position..self.position.saturating_add(self.size_bytes)
    }

    /// Checks that `bytes` are the ones described.
    pub(crate) fn verify(self, bytes: &[u8]) -> Result<(), FormatError> {
        if bytes.len() as u64 != self.size_bytes {
            return Err(FormatError::Size { got: bytes.len() as u64, expected: self.size_bytes });
        }
        if crc32c(bytes) == self.checksum { Ok(()) } else { Err(FormatError::Checksum) }
    }
}

/// Why bytes were rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The store returned too few or too many bytes.
    #[error("a read returned {got} bytes instead of {expected}")]
    Size {
        /// What was returned.
        got: u64,
        /// What was requested.
        expected: u64,
    },
    /// The bytes have changed since they were written.
    #[error("its checksum does not match")]
    Checksum,
    /// A later release wrote the object.
    #[error("it has format version {0}, which needs a later release of Ringlog")]
    Version(u16),
    /// The bytes break a rule of the format.
    #[error("{0}")]
    Invalid(&'static str),
}

/// Fails with `problem` unless a rule of the format holds.
fn require(holds: bool, problem: &'static str) -> Result<(), FormatError> {
    if holds { Ok(()) } else { Err(FormatError::Invalid(problem)) }
}
