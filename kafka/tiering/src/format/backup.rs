//! The bytes of a backup's head, restore points, checkpoints and metadata snapshots, and of a history's token.

use super::codec::{self, Field, fields};
use super::{FormatError, require};
use crate::backup::{
    Checkpoint, Claim, Config, DeletedTopic, GroupCheckpoint, GroupOffset, Head, PartitionCheckpoint, RestorePoint,
    Snapshot, StoredObject, Topic, Writer,
};
use crate::history::{Record, Token};
use crate::past::{LogPosition, StoredPoint};
use records::crc::crc32c;

const HEAD: [u8; 4] = *b"RLBH";
const POINT: [u8; 4] = *b"RLBP";
const HISTORY: [u8; 4] = *b"RLHI";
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
fields!(StoredPoint: head, positions);
fields!(LogPosition: topic_id, index, leader_epoch, log_start);
fields!(Record: token, place, interval_ms, write_id);
fields!(Token: offset, random);

impl Head {
    /// Its bytes, which end with their checksum.
    pub fn encode(&self) -> Vec<u8> {
        encode_with_checksum(HEAD, self)
    }

    /// The inverse of [`Head::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Head, FormatError> {
        let head: Head = decode_with_checksum(HEAD, bytes)?;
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

impl StoredPoint {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_with_checksum(POINT, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<StoredPoint, FormatError> {
        decode_with_checksum(POINT, bytes)
    }
}

impl Record {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_with_checksum(HISTORY, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Record, FormatError> {
        decode_with_checksum(HISTORY, bytes)
    }
}

/// For an object that no other names, and so has the checksum of.
fn encode_with_checksum(magic: [u8; 4], body: &impl Field) -> Vec<u8> {
    let mut bytes = codec::encode(magic, body);
    crc32c(&bytes).write(&mut bytes);
    bytes
}

fn decode_with_checksum<T: Field>(magic: [u8; 4], bytes: &[u8]) -> Result<T, FormatError> {
    let (body, checksum) = bytes.split_last_chunk::<4>().ok_or(FormatError::Checksum)?;
    if crc32c(body) != u32::from_be_bytes(*checksum) {
        return Err(FormatError::Checksum);
    }
    codec::decode(magic, body)
}
