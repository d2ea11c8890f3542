//! The records of `__share_group_state`, in Kafka's format.
//!
//! ```text
//! key    type i16 │ group │ topic id │ partition
//! value  version i16 │ type 0: a snapshot, or a tombstone │ type 1: an update to the last snapshot
//! ```
//!
//! A record whose leader epoch is [exact](super::has_exact_epochs) has the header `exact`. Kafka ignores headers, and writes none.

use super::operation::convert_batches;
use super::{ShareKey, ShareState, StateBatch};
use crate::io::PartitionKey;
use protocol::batch::{BatchBuilder, Header};
use protocol::messages::share_state_records::{
    self as schema, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
};
use protocol::{DecodeError, Reader, Writer};

const VERSION: i16 = 0;

pub(super) const EXACT: Header<'static> = Header { key: b"exact", value: None };

/// `S` is a [`ShareState`] or a reference to one.
#[derive(Debug)]
pub(super) enum Record<S> {
    Snapshot {
        snapshot_epoch: i32,
        state: S,
    },
    /// Has no state epoch.
    Update {
        snapshot_epoch: i32,
        change: S,
    },
    Tombstone,
}

/// Adds a record to `batch`, and returns its size. The group id must fit a classic string.
pub(super) fn append(
    batch: &mut BatchBuilder,
    key: &ShareKey,
    record: &Record<&ShareState>,
    header: Option<Header<'_>>,
    wall_ms: i64,
) -> usize {
    let mut writer = Writer::from_vec(Vec::with_capacity(256));
    let is_update = matches!(record, Record::Update { .. });
    let kind = if is_update { ShareUpdateKey::RECORD_TYPE } else { ShareSnapshotKey::RECORD_TYPE };
    writer.put_encoded(&kind.to_be_bytes());

    // Both types of key have the same fields.
    let PartitionKey { topic: topic_id, index: partition } = key.partition;
    let key_result =
        ShareSnapshotKey { group_id: (&*key.group).into(), topic_id, partition }.encode(&mut writer, VERSION);
    let key_bytes = writer.len();

    writer.put_encoded(&VERSION.to_be_bytes());
    let value_result = match *record {
        Record::Snapshot { snapshot_epoch, state } => ShareSnapshotValue {
            snapshot_epoch,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            create_timestamp: wall_ms,
            write_timestamp: wall_ms,
            state_batches: convert_batches!(state.batches => schema::StateBatch),
        }
        .encode(&mut writer, VERSION),
        Record::Update { snapshot_epoch, change } => ShareUpdateValue {
            snapshot_epoch,
            leader_epoch: change.leader_epoch,
            start_offset: change.start_offset,
            delivery_complete_count: change.delivery_complete_count,
            state_batches: convert_batches!(change.batches => schema::StateBatch),
        }
        .encode(&mut writer, VERSION),
        Record::Tombstone => Ok(()),
    };
    assert!(key_result.and(value_result).is_ok(), "the group id was checked on arrival");

    let (key, value) = writer.as_bytes().split_at(key_bytes);
    batch.append(wall_ms, Some(key), (!matches!(record, Record::Tombstone)).then_some(value), header.as_slice());
    writer.len()
}

/// `None` for a type that later versions may write.
pub(super) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<(ShareKey, Record<ShareState>)>, DecodeError> {
    let mut reader = Reader::new(key);
    let kind = reader.i16()?;
    if kind != ShareSnapshotKey::RECORD_TYPE && kind != ShareUpdateKey::RECORD_TYPE {
        return Ok(None);
    }
    let ShareSnapshotKey { group_id, topic_id, partition } = ShareSnapshotKey::decode(&mut reader, VERSION)?;
    if group_id.len() > protocol::limits::CLASSIC_STRING_BYTES_MAX {
        return Err(DecodeError::Length { at: 0, got: group_id.len() as i64 });
    }
    let key = ShareKey { partition: PartitionKey { topic: topic_id, index: partition }, group: (&*group_id).into() };

    let Some(mut reader) = value.map(Reader::new) else { return Ok(Some((key, Record::Tombstone))) };
    let version = reader.i16()?;
    let record = if kind == ShareSnapshotKey::RECORD_TYPE {
        let value = ShareSnapshotValue::decode(&mut reader, version)?;
        let ShareSnapshotValue { state_epoch, leader_epoch, start_offset, delivery_complete_count, .. } = value;
        let batches = convert_batches!(value.state_batches => StateBatch);
        let mut state = ShareState { state_epoch, leader_epoch, start_offset, delivery_complete_count, batches };
        state.normalize();
        Record::Snapshot { snapshot_epoch: value.snapshot_epoch, state }
    } else {
        let value = ShareUpdateValue::decode(&mut reader, version)?;
        let ShareUpdateValue { leader_epoch, start_offset, delivery_complete_count, .. } = value;
        let batches = convert_batches!(value.state_batches => StateBatch);
        let change = ShareState { state_epoch: -1, leader_epoch, start_offset, delivery_complete_count, batches };
        Record::Update { snapshot_epoch: value.snapshot_epoch, change }
    };
    Ok(Some((key, record)))
}
