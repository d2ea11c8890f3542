//! The records of `__consumer_offsets`. They have exactly Kafka's format, because Burrow, kminion and Kafka's own tools
//! read them.
//!
//! ```text
//! key    kind i16 │ body v0          kind 0, 1: offset   2: classic group   3 to 8, 16: `consumer::records`
//! value  version i16 │ body, or no value at all: a tombstone
//! ```
//! Values are read in every version, and written in version 3: deployed Burrow releases cannot read group values of
//! version 4, and misread offset values of version 4 with 127 or more bytes of metadata. As in Kafka, offsets with
//! their own retention are written in version 1, the only one that has that field.

use super::classic::state::ClassicGroup;
use super::consumer::records as consumer;
use super::ids::{GroupId, MemberId};
use super::limits::{RECORD_OVERHEAD_BYTES_MAX, RECORD_TEXT_BYTES_MAX};
use super::modern::records::ModernRecord;
use super::offsets::{Committed, TopicPartition};
use super::share::records as share;
use super::streams::records as streams;
use super::transactional::InTransaction;
use crate::metadata::MetadataImage;
use protocol::batch::{BatchBuilder, HEADER_LEN, Header};
use protocol::messages::group_metadata_record::{GroupMetadataKey, GroupMetadataValue, MemberMetadata};
use protocol::messages::offset_commit_record::{LegacyOffsetCommitKey, OffsetCommitKey, OffsetCommitValue};
use protocol::{Bytes, DecodeError, EncodeError, Reader, Uuid, Writer};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

const OFFSET_VALUE_VERSION: i16 = 3;
const OFFSET_VALUE_VERSION_WITH_EXPIRY: i16 = 1;
const GROUP_VALUE_VERSION: i16 = 3;
const KEY_VERSION: i16 = 0;
/// In a cluster, an offset's record carries its topic id in this header, because the topic may be deleted while the
/// group has no coordinator to write tombstones. Other readers ignore headers.
const TOPIC_ID_HEADER: &[u8] = b"topic.id";

/// One record to be appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupRecord {
    /// Identifies the group, member or offset.
    pub(crate) key: Vec<u8>,
    /// None is a tombstone.
    pub(crate) value: Option<Vec<u8>>,
}

impl GroupRecord {
    /// An upper bound on its size in a batch, in bytes.
    pub(crate) fn size_bytes_max(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len) + RECORD_OVERHEAD_BYTES_MAX
    }
}

/// A decoded record. A value of `None` is a tombstone.
#[derive(Debug)]
pub(crate) enum DecodedRecord<'a> {
    /// An offset was committed or deleted.
    Offset {
        /// The group id.
        group: GroupId,
        /// The partition.
        at: TopicPartition,
        /// The offset and its metadata.
        committed: Option<Committed>,
    },
    /// A classic group changed or was deleted.
    Group {
        /// The group id.
        group: GroupId,
        /// Its new metadata.
        value: Option<GroupMetadataValue<'a>>,
    },
    /// A share group changed.
    Share(ModernRecord<'a>),
    /// A consumer group changed.
    Consumer(ModernRecord<'a>),
    /// A streams group changed.
    Streams(ModernRecord<'a>),
    /// A record type that this coordinator does not use.
    Foreign {
        /// The record type, which precedes the key.
        kind: i16,
    },
}

/// Encodes the records as one batch with wall-clock timestamps. The log assigns the offsets.
pub(crate) fn batch(
    records: &[GroupRecord],
    transaction: Option<&InTransaction>,
    wall_ms: i64,
    image: &MetadataImage,
) -> Vec<u8> {
    // As in Kafka, the sequence number is 0 and is never checked.
    let mut builder = transaction
        .map_or_else(BatchBuilder::new, |it| BatchBuilder::new().producer(it.producer_id, it.epoch, 0).transactional());
    for record in records {
        let topic = match record.value.is_some().then(|| decode(&record.key, None)) {
            Some(Ok(DecodedRecord::Offset { at, .. })) => image.topic(&at.topic),
            _ => None,
        };
        let header = topic.map(|topic| Header { key: TOPIC_ID_HEADER, value: Some(&topic.id.0) });
        builder.append(wall_ms, Some(&record.key), record.value.as_deref(), header.as_slice());
    }
    builder.build()
}

/// Whether a record with this header is an offset in a topic that has been deleted.
pub(crate) fn belongs_to_deleted_topic(header: Header<'_>, image: &MetadataImage) -> bool {
    let id = header.value.filter(|_| header.key == TOPIC_ID_HEADER).and_then(|id| id.try_into().ok());
    id.is_some_and(|id| image.topic_by_id(Uuid(id)).is_none())
}

/// Splits records, in order, into batches of at most `bytes_max`. Only a full rewrite, the deletion of a whole group, or
/// the offsets of thousands of partitions need more than one.
pub(crate) fn batches(records: Vec<GroupRecord>, bytes_max: usize) -> Vec<Vec<GroupRecord>> {
    let mut batches: Vec<Vec<GroupRecord>> = Vec::new();
    let mut bytes = 0;
    for record in records {
        let size = record.size_bytes_max();
        match batches.last_mut() {
            Some(batch) if HEADER_LEN + bytes + size <= bytes_max => {
                bytes += size;
                batch.push(record);
            }
            Some(_) | None => {
                bytes = size;
                batches.push(vec![record]);
            }
        }
    }
    batches
}

/// The record of a committed offset.
pub(crate) fn offset(group: &GroupId, at: &TopicPartition, committed: &Committed) -> GroupRecord {
    let version = if committed.expires_ms.is_some() { OFFSET_VALUE_VERSION_WITH_EXPIRY } else { OFFSET_VALUE_VERSION };
    let value = OffsetCommitValue {
        offset: committed.offset,
        leader_epoch: committed.leader_epoch,
        metadata: Cow::Borrowed(&committed.metadata),
        commit_timestamp: committed.committed_ms,
        expire_timestamp: committed.expires_ms.unwrap_or(-1),
        ..OffsetCommitValue::default()
    };
    GroupRecord { key: offset_key(group, at), value: Some(prefixed(version, |w| value.encode(w, version))) }
}

/// The tombstone of an offset.
pub(crate) fn offset_tombstone(group: &GroupId, at: &TopicPartition) -> GroupRecord {
    GroupRecord { key: offset_key(group, at), value: None }
}

/// The metadata record of a classic group, with these assignments.
pub(crate) fn group_metadata(group: &ClassicGroup, assignments: &HashMap<MemberId, Arc<[u8]>>) -> GroupRecord {
    let protocol = group.protocol();
    let members = group.members.iter().map(|(id, member)| MemberMetadata {
        member_id: Cow::Borrowed(id.as_str()),
        group_instance_id: member.instance.as_ref().map(|i| Cow::Borrowed(i.as_str())),
        client_id: Cow::Borrowed(&member.client_id),
        client_host: Cow::Borrowed(&member.client_host),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: Bytes::Owned(protocol.map(|p| member.metadata(p).to_vec()).unwrap_or_default()),
        assignment: Bytes::Owned(assignments.get(id).map(|a| a.to_vec()).unwrap_or_default()),
    });
    let value = GroupMetadataValue {
        protocol_type: Cow::Borrowed(group.protocol_type.as_deref().unwrap_or_default()),
        generation: group.generation,
        protocol: protocol.map(|p| Cow::Borrowed(&**p)),
        leader: group.leader.as_ref().map(|l| Cow::Borrowed(l.as_str())),
        current_state_timestamp: group.state_since_wall_ms.unwrap_or(-1),
        members: members.collect(),
    };
    let value = prefixed(GROUP_VALUE_VERSION, |w| value.encode(w, GROUP_VALUE_VERSION));
    GroupRecord { key: group_key(&group.id), value: Some(value) }
}

/// The tombstone of a classic group.
pub(crate) fn group_tombstone(group: &GroupId) -> GroupRecord {
    GroupRecord { key: group_key(group), value: None }
}

/// Decodes one record.
pub(crate) fn decode<'a>(key: &'a [u8], value: Option<&'a [u8]>) -> Result<DecodedRecord<'a>, DecodeError> {
    let mut r = Reader::new(key);
    match r.i16()? {
        LegacyOffsetCommitKey::RECORD_TYPE => {
            let key = LegacyOffsetCommitKey::decode(&mut r, KEY_VERSION)?;
            decode_offset(&key.group, &key.topic, key.partition, value)
        }
        OffsetCommitKey::RECORD_TYPE => {
            let key = OffsetCommitKey::decode(&mut r, KEY_VERSION)?;
            decode_offset(&key.group, &key.topic, key.partition, value)
        }
        GroupMetadataKey::RECORD_TYPE => {
            let group = GroupId::from(&*GroupMetadataKey::decode(&mut r, KEY_VERSION)?.group);
            let value = versioned(value, GroupMetadataValue::decode)?;
            value.iter().flat_map(texts).try_for_each(check_text)?;
            Ok(DecodedRecord::Group { group, value })
        }
        kind if consumer::TYPES.contains(kind) => consumer::TYPES.decode(kind, r, value).map(DecodedRecord::Consumer),
        kind if share::TYPES.contains(kind) => share::TYPES.decode(kind, r, value).map(DecodedRecord::Share),
        kind if streams::TYPES.contains(kind) => streams::TYPES.decode(kind, r, value).map(DecodedRecord::Streams),
        kind => Ok(DecodedRecord::Foreign { kind }),
    }
}

/// Decodes a value that is prefixed with its version.
pub(crate) fn versioned<'a, T>(
    value: Option<&'a [u8]>,
    decode: impl FnOnce(&mut Reader<'a>, i16) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    let Some(value) = value else { return Ok(None) };
    let mut r = Reader::new(value);
    let version = r.i16()?;
    decode(&mut r, version).map(Some)
}

fn decode_offset(
    group: &str,
    topic: &str,
    partition: i32,
    value: Option<&[u8]>,
) -> Result<DecodedRecord<'static>, DecodeError> {
    let at = TopicPartition { topic: topic.into(), partition };
    let committed = versioned(value, decode_offset_value)?;
    Ok(DecodedRecord::Offset { group: group.into(), at, committed })
}

fn decode_offset_value(reader: &mut Reader<'_>, version: i16) -> Result<Committed, DecodeError> {
    let value = OffsetCommitValue::decode(reader, version)?;
    check_text(&value.metadata)?;
    Ok(Committed {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: value.metadata.as_ref().into(),
        committed_ms: value.commit_timestamp,
        expires_ms: (value.expire_timestamp >= 0).then_some(value.expire_timestamp),
    })
}

/// All strings in a group's metadata record.
fn texts<'a>(value: &'a GroupMetadataValue<'_>) -> impl Iterator<Item = &'a str> {
    let members = value.members.iter().flat_map(|member| {
        [Some(&member.member_id), member.group_instance_id.as_ref(), Some(&member.client_id), Some(&member.client_host)]
    });
    [Some(&value.protocol_type), value.protocol.as_ref(), value.leader.as_ref()]
        .into_iter()
        .chain(members)
        .flatten()
        .map(|text| &**text)
}

/// Refuses a string that only version 4 can hold, because the record will be rewritten in version 3.
pub(crate) fn check_text(text: &str) -> Result<(), DecodeError> {
    match text.len() {
        0..=RECORD_TEXT_BYTES_MAX => Ok(()),
        len => Err(DecodeError::Length { at: 0, got: len as i64 }),
    }
}

fn offset_key(group: &GroupId, at: &TopicPartition) -> Vec<u8> {
    let key = OffsetCommitKey {
        group: Cow::Borrowed(group.as_str()),
        topic: Cow::Borrowed(&at.topic),
        partition: at.partition,
    };
    prefixed(OffsetCommitKey::RECORD_TYPE, |w| key.encode(w, KEY_VERSION))
}

fn group_key(group: &GroupId) -> Vec<u8> {
    let key = GroupMetadataKey { group: Cow::Borrowed(group.as_str()) };
    prefixed(GroupMetadataKey::RECORD_TYPE, |w| key.encode(w, KEY_VERSION))
}

#[expect(
    clippy::expect_used,
    reason = "every string was checked against RECORD_TEXT_BYTES_MAX on input, and nothing is external"
)]
pub(crate) fn prefixed(number: i16, encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
    const TYPICAL_BYTES: usize = 96;
    let mut bytes = Vec::with_capacity(TYPICAL_BYTES);
    bytes.extend_from_slice(&number.to_be_bytes());
    let mut writer = Writer::from_vec(bytes);
    encode(&mut writer).expect("every text fits a classic string");
    writer.into_bytes().expect("no external bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::classic::member::{Member, Protocol};
    use crate::group::classic::state::{Generation, State};
    use crate::group::ids::Incarnation;
    use crate::group::state::Group;
    use protocol::batch::iter_batches;

    const OFFSET_KEY: &[u8] = b"\0\x01\0\x01g\0\x01t\0\0\0\x07";
    const GROUP_KEY: &[u8] = b"\0\x02\0\x01g";

    fn place() -> TopicPartition {
        TopicPartition { topic: "t".into(), partition: 7 }
    }

    fn committed(expires_ms: Option<i64>) -> Committed {
        Committed { offset: 258, leader_epoch: 5, metadata: "m".into(), committed_ms: 1, expires_ms }
    }

    #[track_caller]
    fn decoded(value: &[u8]) -> Committed {
        match decode(OFFSET_KEY, Some(value)) {
            Ok(DecodedRecord::Offset { group, at, committed: Some(committed) })
                if group.as_str() == "g" && at == place() =>
            {
                committed
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_offset_byte_for_byte() {
        let record = offset(&"g".into(), &place(), &committed(None));
        assert_eq!(record.key, OFFSET_KEY);
        let value = b"\0\x03\0\0\0\0\0\0\x01\x02\0\0\0\x05\0\x01m\0\0\0\0\0\0\0\x01";
        assert_eq!(record.value.as_deref(), Some(&value[..]));
        assert_eq!(decoded(value), committed(None));
    }

    #[test]
    fn an_offset_with_a_retention_of_its_own_byte_for_byte() {
        let record = offset(&"g".into(), &place(), &committed(Some(9)));
        let value = b"\0\x01\0\0\0\0\0\0\x01\x02\0\x01m\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x09";
        assert_eq!(record.value.as_deref(), Some(&value[..]));
        assert_eq!(decoded(value), Committed { leader_epoch: -1, ..committed(Some(9)) });
    }

    #[test]
    fn offsets_of_other_versions_are_read() {
        let without_epoch = Committed { leader_epoch: -1, ..committed(None) };
        assert_eq!(decoded(b"\0\0\0\0\0\0\0\0\x01\x02\0\x01m\0\0\0\0\0\0\0\x01"), without_epoch);
        assert_eq!(decoded(b"\0\x02\0\0\0\0\0\0\x01\x02\0\x01m\0\0\0\0\0\0\0\x01"), without_epoch);
        // Version 4 as Kafka 4.1 and later write it: compact string, and the topic's id in tag 0.
        let mut version_4 = b"\0\x04\0\0\0\0\0\0\x01\x02\0\0\0\x05\x02m\0\0\0\0\0\0\0\x01\x01\0\x10".to_vec();
        version_4.extend([8; 16]);
        assert_eq!(decoded(&version_4), committed(None));
        assert!(matches!(
            decode(b"\0\0\0\x01g\0\x01t\0\0\0\x07", None),
            Ok(DecodedRecord::Offset { committed: None, .. })
        ));
    }

    #[test]
    fn metadata_of_any_length_is_written_with_two_length_bytes() {
        let long = Committed { metadata: "x".repeat(300).into(), ..committed(None) };
        let record = offset(&"g".into(), &place(), &long);
        assert_eq!(record.value.as_ref().map(|v| v[14..16].to_vec()), Some(vec![1, 44]));
        assert_eq!(decoded(&record.value.unwrap()), long);
    }

    #[test]
    fn tombstones_have_a_key_and_no_value() {
        assert_eq!(offset_tombstone(&"g".into(), &place()), GroupRecord { key: OFFSET_KEY.to_vec(), value: None });
        assert_eq!(group_tombstone(&"g".into()), GroupRecord { key: GROUP_KEY.to_vec(), value: None });
    }

    fn group() -> ClassicGroup {
        let mut group = ClassicGroup::new(&Group::new("g".into(), Incarnation(1), 0, &Default::default()), Some(3));
        let member = Member {
            instance: Some("i".into()),
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout_ms: 10,
            session_timeout_ms: 6,
            protocols: vec![Protocol { name: "range".into(), metadata: (*b"sub").into() }],
            ..Member::default()
        };
        group.add("m".into(), member, &"consumer".into());
        group.generation = 2;
        group.state = State::Stable(Generation { protocol: "range".into(), pending_sync: Default::default() });
        group
    }

    #[test]
    fn a_group_byte_for_byte() {
        let assignments = HashMap::from([(MemberId::from("m"), Arc::from(*b"asg"))]);
        let record = group_metadata(&group(), &assignments);
        assert_eq!(record.key, GROUP_KEY);
        let mut value = b"\0\x03\0\x08consumer\0\0\0\x02\0\x05range\0\x01m\0\0\0\0\0\0\0\x03\0\0\0\x01".to_vec();
        value.extend(b"\0\x01m\0\x01i\0\x01c\0\x02/h\0\0\0\x0a\0\0\0\x06\0\0\0\x03sub\0\0\0\x03asg");
        assert_eq!(record.value, Some(value));
    }

    #[test]
    fn a_group_without_members_byte_for_byte() {
        let empty = ClassicGroup::new(&Group::new("g".into(), Incarnation(1), 0, &Default::default()), None);
        let record = group_metadata(&empty, &HashMap::new());
        let value = b"\0\x03\0\0\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0";
        assert_eq!(record.value.as_deref(), Some(&value[..]));
    }

    #[test]
    fn groups_of_version_0_are_read() {
        let value = b"\0\0\0\x01x\0\0\0\x02\0\x01p\0\x01m\0\0\0\x01\0\x01m\0\x01c\0\x02/h\0\0\0\x06\0\0\0\0\0\0\0\0";
        let Ok(DecodedRecord::Group { value: Some(value), .. }) = decode(GROUP_KEY, Some(value)) else {
            panic!("not read")
        };
        assert_eq!((value.generation, value.members.len(), value.members[0].rebalance_timeout), (2, 1, -1));
    }

    #[test]
    fn a_batch_holds_the_records_in_order() {
        let records = [offset(&"g".into(), &place(), &committed(None)), group_tombstone(&"g".into())];
        let bytes = batch(&records, None, 1_700_000_000_000, &Default::default());
        let batches: Vec<_> = iter_batches(&bytes).collect::<Result<_, _>>().unwrap();
        let plain = batches[0].records(&protocol::batch::Limits::default()).unwrap();
        let keys: Vec<_> = plain.iter().map(|r| r.map(|r| (r.timestamp, r.key.unwrap().to_vec())).unwrap()).collect();
        assert_eq!(keys, records.map(|r| (1_700_000_000_000, r.key)));
    }

    #[test]
    fn a_batch_is_never_larger_than_estimated() {
        let records: Vec<_> = (0..50).map(|_| offset(&"g".into(), &place(), &committed(None))).collect();
        let estimate: usize = records.iter().map(GroupRecord::size_bytes_max).sum();
        assert!(
            batch(&records, None, 1_700_000_000_000, &Default::default()).len()
                <= protocol::batch::HEADER_LEN + estimate
        );
    }
}
