//! The framing of records that consumer, share and streams groups have in common.
//!
//! Kafka has one key type per record. Those of a group all have the same fields, and so do those of a member.

use crate::group::ids::{GroupId, MemberId};
use crate::group::records::{GroupRecord, prefixed};
use protocol::messages::consumer_group_records::{ConsumerGroupMemberMetadataKey, ConsumerGroupMetadataKey};
use protocol::{EncodeError, Writer};

/// The only version of keys and values.
pub(crate) const VERSION: i16 = 0;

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
