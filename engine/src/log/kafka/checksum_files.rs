//! Checksummed counterparts of Kafka's small files, which have no checksum of their own: the contents of
//! `partition.metadata`, and a copy of other files. They reveal a flipped bit in either file, and which of the two is
//! right. This module only encodes and decodes them.

use super::text_files;
use crate::log::format::envelope::{self, EnvelopeError, Kind};
use records::crc::crc32c;

/// The length of a [`TopicSeal`]'s payload: topic id, partition and checksum.
const TOPIC_LEN: usize = 24;

/// A log's topic id and partition with a checksum (its *seal*), as stored in `ringlog.origin` or `ringlog.adopted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSeal {
    pub(crate) uid: [u8; 16],
    pub(crate) partition: i32,
    /// The CRC-32C of `partition.metadata`.
    pub(crate) crc: u32,
}

impl TopicSeal {
    /// The seal for a `partition.metadata` that Ringlog wrote.
    pub(crate) fn of(uid: [u8; 16], partition: i32) -> TopicSeal {
        TopicSeal::with_text(uid, partition, text_files::partition_metadata(&uid).as_bytes())
    }

    /// The seal for a `partition.metadata` with the contents `text`.
    pub(crate) fn with_text(uid: [u8; 16], partition: i32, text: &[u8]) -> TopicSeal {
        TopicSeal { uid, partition, crc: crc32c(text) }
    }

    /// The topic id.
    pub fn topic_id(&self) -> [u8; 16] {
        self.uid
    }

    /// The file's bytes.
    pub(crate) fn to_file(self) -> Vec<u8> {
        let payload = [&self.uid[..], &self.partition.to_le_bytes(), &self.crc.to_le_bytes()].concat();
        envelope::encode(Kind::Topic, &payload)
    }

    /// Decodes a seal. `None` for an empty file, which older versions wrote.
    pub fn from_file(file: &[u8]) -> Result<Option<TopicSeal>, EnvelopeError> {
        if file.is_empty() {
            return Ok(None);
        }
        let payload = envelope::decode(Kind::Topic, file)?;
        let bad = || EnvelopeError::Payload(format!("{} bytes, expected {TOPIC_LEN}", payload.len()));
        let (uid, rest) = payload.split_first_chunk::<16>().ok_or_else(bad)?;
        let (partition, rest) = rest.split_first_chunk::<4>().ok_or_else(bad)?;
        let crc = <[u8; 4]>::try_from(rest).map_err(|_| bad())?;
        let (partition, crc) = (i32::from_le_bytes(*partition), u32::from_le_bytes(crc));
        Ok(Some(TopicSeal { uid: *uid, partition, crc }))
    }

    /// Whether `text` matches the stored checksum of `partition.metadata`.
    pub(crate) fn matches(&self, text: &[u8]) -> bool {
        crc32c(text) == self.crc
    }
}

/// Encodes a checksummed copy of `bytes`.
pub fn seal_copy(bytes: &[u8]) -> Vec<u8> {
    envelope::encode(Kind::Copy, bytes)
}

/// Verifies a file from [`seal_copy`], and returns the copied bytes.
pub fn open_copy(file: &[u8]) -> Result<&[u8], EnvelopeError> {
    envelope::decode(Kind::Copy, file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seal_round_trips_and_detects_a_flipped_bit() {
        let seal = TopicSeal::of([7; 16], 3);
        assert_eq!(TopicSeal::from_file(&seal.to_file()), Ok(Some(seal)));
        assert_eq!(TopicSeal::from_file(&[]), Ok(None));
        let text = text_files::partition_metadata(&[7; 16]);
        assert!(seal.matches(text.as_bytes()));
        for bit in 0..text.len() * 8 {
            let mut bad = text.clone().into_bytes();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(!seal.matches(&bad), "bit {bit}");
        }
        assert!(TopicSeal::from_file(&envelope::encode(Kind::Topic, &[0; 23])).is_err());
    }

    #[test]
    fn the_first_difference_is_located() {
        for (a, b, at) in [("", "", None), ("abc", "abd", Some(2)), ("ab", "abc", Some(2)), ("x", "", Some(0))] {
            assert_eq!(envelope::first_difference(a.as_bytes(), b.as_bytes()), at);
        }
        assert_eq!(open_copy(&seal_copy(b"text")), Ok(&b"text"[..]));
    }
}
