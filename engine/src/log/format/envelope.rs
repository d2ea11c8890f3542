//! The envelope around each of Ringlog's own files that is written as a whole: magic, version, kind, length and
//! checksum.
//!
//! A payload is only parsed after [`decode`] has verified it.

use records::crc::crc32c;

/// The first bytes of each such file.
pub(crate) const MAGIC: [u8; 8] = *b"RINGLOG\0";
/// Oldest version that is read.
const VERSION_OLDEST: u16 = 1;

const VERSION_AT: usize = 8;
const KIND_AT: usize = 10;
const LENGTH_AT: usize = 16;
/// Where the payload begins; a multiple of 16, so that archives are aligned in an aligned buffer.
pub(crate) const HEADER_LEN: usize = 32;
const CRC_LEN: usize = 4;
/// Bytes that the envelope adds.
pub(crate) const OVERHEAD: usize = HEADER_LEN + CRC_LEN;

/// What the payload is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub(crate) enum Kind {
    /// A sealed index, `.ridx`.
    Index = 1,
    /// A snapshot of the state of the log's owner, `.rsnap`.
    Snapshot = 2,
    /// A shard's durable-offset checkpoint, `.rckp`.
    Checkpoint = 3,
    /// The topic id and partition of a partition directory. Kind 4 is reserved for the journal.
    Topic = 5,
    /// A checksummed copy of a small file.
    Copy = 6,
    /// A log's cleaner checkpoint.
    Compaction = 7,
    /// A tiered log's remote state.
    RemoteState = 8,
}

impl Kind {
    pub(crate) const ALL: [Kind; 7] =
        [Kind::Index, Kind::Snapshot, Kind::Checkpoint, Kind::Topic, Kind::Copy, Kind::Compaction, Kind::RemoteState];

    /// The version that is written; all from [`VERSION_OLDEST`] on are read.
    pub(crate) fn version(self) -> u16 {
        match self {
            Kind::Index | Kind::Checkpoint => 2,
            Kind::Snapshot | Kind::Topic | Kind::Copy | Kind::Compaction | Kind::RemoteState => 1,
        }
    }
}

/// Why one of Ringlog's own files is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    /// The file is shorter than a header, or than its length field says.
    #[error("{got} bytes, {needed} expected")]
    Short {
        /// The file's length.
        got: usize,
        /// The expected length.
        needed: u64,
    },
    /// The file is not one of Ringlog's.
    #[error("the file does not begin with RINGLOG")]
    Magic,
    /// The format version is unknown.
    #[error("format version {got}, this program knows {VERSION_OLDEST} to {newest}")]
    Version {
        /// The version in the file.
        got: u16,
        /// The newest version that this release knows.
        newest: u16,
    },
    /// The file is of another kind.
    #[error("kind {got}, expected {expected}")]
    Kind {
        /// The kind in the file.
        got: u16,
        /// The expected kind.
        expected: u16,
    },
    /// The checksum does not match.
    #[error("CRC-32C {computed:#010x}, the file says {stored:#010x}")]
    Crc {
        /// The checksum in the file.
        stored: u32,
        /// The checksum of the file's contents.
        computed: u32,
    },
    /// The checksum matches, but the payload cannot be parsed.
    #[error("the payload is not valid: {0}")]
    Payload(String),
}

/// Wraps `payload` in an envelope of the current version.
pub(crate) fn encode(kind: Kind, payload: &[u8]) -> Vec<u8> {
    let mut file = vec![0; HEADER_LEN];
    file[..MAGIC.len()].copy_from_slice(&MAGIC);
    file[VERSION_AT..VERSION_AT + 2].copy_from_slice(&kind.version().to_le_bytes());
    file[KIND_AT..KIND_AT + 2].copy_from_slice(&(kind as u16).to_le_bytes());
    file[LENGTH_AT..LENGTH_AT + 8].copy_from_slice(&(payload.len() as u64).to_le_bytes());
    file.extend_from_slice(payload);
    let crc = crc32c(&file);
    file.extend_from_slice(&crc.to_le_bytes());
    file
}

/// Changes the version of an encoded file, and updates its checksum.
#[cfg(any(test, feature = "testing"))]
pub(crate) fn set_version(file: &mut [u8], version: u16) {
    file[VERSION_AT..VERSION_AT + 2].copy_from_slice(&version.to_le_bytes());
    let end = file.len() - CRC_LEN;
    let crc = crc32c(&file[..end]);
    file[end..].copy_from_slice(&crc.to_le_bytes());
}

/// The verified payload of `file`. Bytes after the envelope are ignored.
pub(crate) fn decode(kind: Kind, file: &[u8]) -> Result<&[u8], EnvelopeError> {
    decode_versioned(kind, file).map(|(_, payload)| payload)
}

/// As [`decode`], with the version that wrote the file.
pub(crate) fn decode_versioned(kind: Kind, file: &[u8]) -> Result<(u16, &[u8]), EnvelopeError> {
    let short = EnvelopeError::Short { got: file.len(), needed: OVERHEAD as u64 };
    let header: &[u8; HEADER_LEN] = file.first_chunk().ok_or(short)?;
    if header[..MAGIC.len()] != MAGIC {
        return Err(EnvelopeError::Magic);
    }
    let version = u16::from_le_bytes([header[VERSION_AT], header[VERSION_AT + 1]]);
    let got = u16::from_le_bytes([header[KIND_AT], header[KIND_AT + 1]]);
    if got != kind as u16 {
        return Err(EnvelopeError::Kind { got, expected: kind as u16 });
    }
    if !(VERSION_OLDEST..=kind.version()).contains(&version) {
        return Err(EnvelopeError::Version { got: version, newest: kind.version() });
    }
    checked_payload(file).map(|payload| (version, payload))
}

/// The version of an intact envelope, if it is newer than the one that this release writes for its kind.
pub(crate) fn newer_version(file: &[u8]) -> Option<u16> {
    Kind::ALL.into_iter().find_map(|kind| match decode(kind, file) {
        Err(EnvelopeError::Version { got, newest }) if got > newest && checked_payload(file).is_ok() => Some(got),
        _ => None,
    })
}

/// Verifies length and checksum, which are in the same place in every version.
fn checked_payload(file: &[u8]) -> Result<&[u8], EnvelopeError> {
    let short = |needed: u64| EnvelopeError::Short { got: file.len(), needed };
    let header: &[u8; HEADER_LEN] = file.first_chunk().ok_or(short(OVERHEAD as u64))?;
    let mut length = [0; 8];
    length.copy_from_slice(&header[LENGTH_AT..LENGTH_AT + 8]);
    let needed = u64::from_le_bytes(length).saturating_add(OVERHEAD as u64);
    let end = usize::try_from(needed).map_err(|_| short(needed))?.checked_sub(CRC_LEN).ok_or(short(needed))?;
    let (body, crc) = file.split_at_checked(end).ok_or(short(needed))?;
    let stored = u32::from_le_bytes(*crc.first_chunk().ok_or(short(needed))?);
    let computed = crc32c(body);
    if stored != computed {
        return Err(EnvelopeError::Crc { stored, computed });
    }
    Ok(&body[HEADER_LEN..])
}

/// The position of the first byte in which two files differ.
pub fn first_difference(a: &[u8], b: &[u8]) -> Option<usize> {
    let common = a.iter().zip(b).position(|(a, b)| a != b);
    common.or((a.len() != b.len()).then_some(a.len().min(b.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_round_trips() {
        let mut file = encode(Kind::Snapshot, b"state");
        assert_eq!(decode(Kind::Snapshot, &file), Ok(&b"state"[..]));
        file.extend_from_slice(&[0; 100]);
        assert_eq!(decode(Kind::Snapshot, &file), Ok(&b"state"[..]), "trailing padding is ignored");
        assert_eq!(decode(Kind::Checkpoint, &file), Err(EnvelopeError::Kind { got: 2, expected: 3 }));
    }

    #[test]
    fn every_flipped_bit_and_truncation_is_detected() {
        let file = encode(Kind::Index, b"payload");
        for bit in 0..file.len() * 8 {
            let mut bad = file.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(Kind::Index, &bad).is_err(), "bit {bit}");
        }
        for len in 0..file.len() {
            assert!(decode(Kind::Index, &file[..len]).is_err(), "{len} bytes");
        }
    }
}
