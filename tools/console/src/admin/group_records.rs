//! The records of `__consumer_offsets` as JSON.
//!
//! A key starts with the record's type, and a value with its version. Offset commits and classic groups get a field
//! each. The values of the newer group protocols are rendered as one string.

use super::decoding::Part;
use protocol::messages::consumer_group_records as consumer;
use protocol::messages::group_metadata_record::{GroupMetadataKey, GroupMetadataValue};
use protocol::messages::offset_commit_record::{OffsetCommitKey, OffsetCommitValue};
use protocol::messages::share_group_records as share;
use protocol::messages::streams_group_records as streams;
use protocol::{DecodeError, Reader};
use serde_json::{Value, json};

pub(super) const TOPIC: &str = "__consumer_offsets";

/// Decodes `bytes`, which are that part of the record with this key.
pub(super) fn decode(key: &[u8], bytes: &[u8], part: Part) -> Result<String, String> {
    match fields(key, bytes, part) {
        Ok(Some(fields)) => Ok(fields.to_string()),
        Ok(None) => Err("its record type is unknown".to_owned()),
        Err(error) => Err(format!("it is not a record of a group coordinator: {error}")),
    }
}

fn fields(key: &[u8], bytes: &[u8], part: Part) -> Result<Option<Value>, DecodeError> {
    let record_type = Reader::new(key).i16()?;
    let reader = &mut Reader::new(bytes);
    let version = reader.i16()?;

    macro_rules! newer_protocols {
        ($($module:ident: $key:ident $value:ident,)+) => {
            match (record_type, part) {
                $(
                    ($module::$key::RECORD_TYPE, Part::Key) => {
                        let group = $module::$key::decode(reader, 0)?.group_id;
                        json!({ "type": stringify!($key).trim_end_matches("Key"), "group": &*group })
                    }
                    ($module::$key::RECORD_TYPE, Part::Value) => {
                        json!({ "fields": format!("{:?}", $module::$value::decode(reader, version)?) })
                    }
                )+
                _ => return Ok(None),
            }
        };
    }

    Ok(Some(match (record_type, part) {
        // Type 0 is the legacy commit, which has the same fields.
        (0 | OffsetCommitKey::RECORD_TYPE, Part::Key) => {
            let it = OffsetCommitKey::decode(reader, 0)?;
            json!({ "type": "OffsetCommit", "group": &*it.group, "topic": &*it.topic, "partition": it.partition })
        }
        (0 | OffsetCommitKey::RECORD_TYPE, Part::Value) => {
            let it = OffsetCommitValue::decode(reader, version)?;
            json!({
                "offset": it.offset, "leader_epoch": it.leader_epoch, "metadata": &*it.metadata,
                "commit_timestamp": it.commit_timestamp,
            })
        }
        (GroupMetadataKey::RECORD_TYPE, Part::Key) => {
            let it = GroupMetadataKey::decode(reader, 0)?;
            json!({ "type": "GroupMetadata", "group": &*it.group })
        }
        (GroupMetadataKey::RECORD_TYPE, Part::Value) => classic_group(&GroupMetadataValue::decode(reader, version)?),
        _ => newer_protocols! {
            consumer: ConsumerGroupMetadataKey ConsumerGroupMetadataValue,
            consumer: ConsumerGroupPartitionMetadataKey ConsumerGroupPartitionMetadataValue,
            consumer: ConsumerGroupMemberMetadataKey ConsumerGroupMemberMetadataValue,
            consumer: ConsumerGroupTargetAssignmentMetadataKey ConsumerGroupTargetAssignmentMetadataValue,
            consumer: ConsumerGroupTargetAssignmentMemberKey ConsumerGroupTargetAssignmentMemberValue,
            consumer: ConsumerGroupCurrentMemberAssignmentKey ConsumerGroupCurrentMemberAssignmentValue,
            consumer: ConsumerGroupRegularExpressionKey ConsumerGroupRegularExpressionValue,
            share: ShareGroupMemberMetadataKey ShareGroupMemberMetadataValue,
            share: ShareGroupMetadataKey ShareGroupMetadataValue,
            share: ShareGroupTargetAssignmentMetadataKey ShareGroupTargetAssignmentMetadataValue,
            share: ShareGroupTargetAssignmentMemberKey ShareGroupTargetAssignmentMemberValue,
            share: ShareGroupCurrentMemberAssignmentKey ShareGroupCurrentMemberAssignmentValue,
            share: ShareGroupStatePartitionMetadataKey ShareGroupStatePartitionMetadataValue,
            streams: StreamsGroupMetadataKey StreamsGroupMetadataValue,
            streams: StreamsGroupMemberMetadataKey StreamsGroupMemberMetadataValue,
            streams: StreamsGroupTargetAssignmentMetadataKey StreamsGroupTargetAssignmentMetadataValue,
            streams: StreamsGroupTargetAssignmentMemberKey StreamsGroupTargetAssignmentMemberValue,
            streams: StreamsGroupCurrentMemberAssignmentKey StreamsGroupCurrentMemberAssignmentValue,
            streams: StreamsGroupTopologyKey StreamsGroupTopologyValue,
        },
    }))
}

fn classic_group(group: &GroupMetadataValue<'_>) -> Value {
    let members = group.members.iter().map(|it| {
        json!({
            "member": &*it.member_id, "instance": it.group_instance_id.as_deref(), "client": &*it.client_id,
            "host": &*it.client_host, "session_timeout_ms": it.session_timeout,
        })
    });
    json!({
        "protocol_type": &*group.protocol_type, "protocol": group.protocol.as_deref(), "generation": group.generation,
        "leader": group.leader.as_deref(), "members": Value::from_iter(members),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_decoded_and_other_bytes_are_explained() {
        let key = b"\0\x01\0\x01g\0\x01t\0\0\0\x07";
        let value = [&[0, 1][..], &i64::MAX.to_be_bytes(), &[0; 2 + 8 + 8]].concat();
        let decoded = |bytes: &[u8], part| decode(key, bytes, part).unwrap().parse::<Value>().unwrap();

        assert_eq!(
            decoded(key, Part::Key),
            json!({ "type": "OffsetCommit", "group": "g", "topic": "t", "partition": 7 })
        );
        assert_eq!(decoded(&value, Part::Value)["offset"], i64::MAX);
        assert!(decode(key, &value[..5], Part::Value).is_err());
        assert_eq!(decode(b"\x7f\0", b"\x7f\0", Part::Key).unwrap_err(), "its record type is unknown");
    }
}
