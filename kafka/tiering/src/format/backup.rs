//! The bytes of a backup's head, checkpoints and metadata snapshots.

use super::codec::{self, fields};
use super::{FormatError, require};
use crate::backup::{
    Checkpoint, Claim, Config, DeletedTopic, GroupCheckpoint, GroupOffset, Head, PartitionCheckpoint, RestorePoint,
    Snapshot, StoredObject, Topic, Writer,
};
use records::crc::crc32c;

const HEAD: [u8; 4] = *b"RLBH";
const CHECKPOINT: [u8; 4] = *b"RLBC";
const SNAPSHOT: [u8; 4] = *b"RLBS";
const ENCRYPTED: [u8; 4] = *b"RLBE";

/// A snapshot as it is stored.
pub(crate) struct Encrypted {
    pub(crate) nonce: [u8; 12],
    pub(crate) ciphertext: Vec<u8>,
}

fields!(Head: writer, sequence, claim, point);
fields!(Writer: backup_id, generation, controller_epoch, now_ms, interval_ms);
fields!(Claim: cluster_id, claimed_ms);
fields!(RestorePoint: taken_ms, checkpoint, snapshot);
fields!(StoredObject: key, span);
fields!(Checkpoint: partitions, groups);
fields!(PartitionCheckpoint: topic_id, index, high_watermark, scan_from, settled_below, is_waived);
fields!(GroupCheckpoint: name, is_share_group, offsets);
fields!(GroupOffset: topic_id, index, offset, leader_epoch, metadata);
fields!(Snapshot: topics, deleted_topics, records);
fields!(Topic: name, id, remote_id, partition_count, replication_factor, is_compacted, configs);
fields!(Config: key, value);
fields!(DeletedTopic: topic, deleted_at_ms);
fields!(Encrypted: nonce, ciphertext);

impl Head {
    /// Its bytes, which end with their checksum.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = codec::encode(HEAD, self);
        let checksum = crc32c(&bytes);
        bytes.extend_from_slice(&checksum.to_be_bytes());
        bytes
    }

    /// The inverse of [`Head::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Head, FormatError> {
        let (body, checksum) = bytes.split_last_chunk::<4>().ok_or(FormatError::Checksum)?;
        if crc32c(body) != u32::from_be_bytes(*checksum) {
            return Err(FormatError::Checksum);
        }
        let head: Head = codec::decode(HEAD, body)?;
        require(head.sequence < u64::MAX, "its sequence cannot rise")?;
        Ok(head)
    }
}

impl Checkpoint {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(CHECKPOINT, self)
    }

    /// Decodes the object that a head names.
    pub fn decode(bytes: &[u8]) -> Result<Checkpoint, FormatError> {
        codec::decode(CHECKPOINT, bytes)
    }
}

impl Snapshot {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(SNAPSHOT, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Snapshot, FormatError> {
        codec::decode(SNAPSHOT, bytes)
    }
}

impl Encrypted {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(ENCRYPTED, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Encrypted, FormatError> {
        codec::decode(ENCRYPTED, bytes)
    }
}
