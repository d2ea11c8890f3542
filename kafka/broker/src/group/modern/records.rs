//! The framing of records that consumer, share and streams groups have in common.
//!
//! Kafka has one key type per record. The keys of a group's records all begin with the group id, and the keys of a
//! member's records with the group id and the member id.

use crate::group::ids::{GroupId, MemberId};
use crate::group::records::{GroupRecord, prefixed};
use protocol::messages::consumer_group_records::{ConsumerGroupMemberMetadataKey, ConsumerGroupMetadataKey};
use protocol::{DecodeError, EncodeError, Reader, Writer};

/// The only version of keys and values.
pub(crate) const VERSION: i16 = 0;

/// The key types of one group type.
pub(crate) struct RecordTypes {
    /// The records of a member, in the order in which Kafka's replay requires their tombstones.
    pub(crate) of_member: [i16; 3],
    pub(crate) of_group: &'static [i16],
    /// The key types whose tombstone deletes the group.
    pub(crate) ending: &'static [i16],
}

/// A record whose key has been read. Its group decodes the rest, in [`Replay`](super::Replay).
#[derive(Debug)]
pub(crate) struct ModernRecord<'a> {
    pub(crate) kind: i16,
    pub(crate) group: GroupId,
    /// Empty in a record that is not about one member.
    pub(crate) member: MemberId,
    /// The fields of the key that follow these ids.
    pub(crate) key: Reader<'a>,
    /// `None` is a tombstone.
    pub(crate) value: Option<&'a [u8]>,
    pub(super) ends_group: bool,
}

impl RecordTypes {
    pub(crate) fn contains(&self, kind: i16) -> bool {
        self.of_member.contains(&kind) || self.of_group.contains(&kind)
    }

    /// `kind` is one of these types, and `key` is positioned after it.
    pub(crate) fn decode<'a>(
        &self,
        kind: i16,
        mut key: Reader<'a>,
        value: Option<&'a [u8]>,
    ) -> Result<ModernRecord<'a>, DecodeError> {
        let group = GroupId::from(&*key.string(false)?);
        let member = if self.of_member.contains(&kind) { key.string(false)? } else { "".into() };
        let ends_group = value.is_none() && self.ending.contains(&kind);
        Ok(ModernRecord { kind, group, member: MemberId::from(&*member), key, value, ends_group })
    }

    pub(crate) fn member_tombstones(&self, group: &GroupId, id: &MemberId) -> [GroupRecord; 3] {
        self.of_member.map(|kind| GroupRecord { key: member_key(kind, group, id), value: None })
    }
}

/// A record with the value that `encode` writes.
pub(crate) fn record(key: Vec<u8>, encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> GroupRecord {
    GroupRecord { key, value: Some(prefixed(VERSION, encode)) }
}

pub(crate) fn group_key(kind: i16, group: &GroupId) -> Vec<u8> {
    prefixed(kind, |w| ConsumerGroupMetadataKey { group_id: group.as_str().into() }.encode(w, VERSION))
}

pub(crate) fn member_key(kind: i16, group: &GroupId, id: &MemberId) -> Vec<u8> {
    let key = ConsumerGroupMemberMetadataKey { group_id: group.as_str().into(), member_id: id.as_str().into() };
    prefixed(kind, |w| key.encode(w, VERSION))
}
