//! Formats `__consumer_offsets` records as the JSON that Kafka's `OffsetsMessageFormatter` and
//! `GroupMetadataMessageFormatter` print. Neither appends a newline.

use super::shape_json::render;
use base64::prelude::{BASE64_STANDARD, Engine};
use client::record::ConsumerRecord;
use protocol::messages::shapes::{GROUP_METADATA_RECORD, OFFSET_COMMIT_RECORD};
use protocol::shape::{Shape, Value};
use protocol::{Reader, Uuid};

/// Formats an offset commit. Returns an empty string for other records.
pub(crate) fn commit_json(record: &ConsumerRecord<'_>) -> String {
    document(record, OFFSET_COMMIT_RECORD, "OffsetCommitValue").unwrap_or_default()
}

/// Formats group metadata. Returns an empty string for other records.
pub(crate) fn group_json(record: &ConsumerRecord<'_>) -> String {
    document(record, GROUP_METADATA_RECORD, "GroupMetadataValue").unwrap_or_default()
}

/// Splits off the 16-bit type or version that every key and value begins with.
fn versioned(bytes: &[u8]) -> Option<(i16, Reader<'_>)> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16().ok()?;
    Some((version, reader))
}

/// `None` unless the record's key is one of `shapes`.
fn document(record: &ConsumerRecord<'_>, shapes: &[Shape], value_name: &str) -> Option<String> {
    let (kind, mut reader) = versioned(record.key.as_deref()?)?;
    let key_shape = shapes.iter().find(|shape| shape.record == Some(kind) && shape.name.ends_with("Key"))?;
    let key = render(&key_shape.read(&mut reader, 0).ok()?, quoted);

    let value_shape = shapes.iter().find(|shape| shape.name == value_name)?;
    let value = match record.value.as_deref().and_then(versioned) {
        None => "null".to_owned(),
        Some((version, mut reader)) => {
            let data = value_data(value_shape, &mut reader, version).unwrap_or_else(|| "\"unknown\"".to_owned());
            format!(r#"{{"version":{version},"data":{data}}}"#)
        }
    };
    Some(format!(r#"{{"key":{{"type":{kind},"data":{key}}},"value":{value}}}"#))
}

fn value_data(shape: &Shape, reader: &mut Reader<'_>, version: i16) -> Option<String> {
    let Value::Struct(mut fields) = shape.read(reader, version).ok()? else { return None };
    // The topic id is a tagged field, and is printed even if it was not written.
    if shape.name == "OffsetCommitValue" && version >= 4 && fields.iter().all(|(name, _)| *name != "topicId") {
        fields.push(("topicId", Value::Uuid(Uuid::ZERO)));
    }
    Some(render(&Value::Struct(fields), quoted))
}

/// A JSON string.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Base64 with padding (RFC 4648, section 4), which is how JSON carries bytes.
pub fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::sample;
    use protocol::Writer;
    use protocol::messages::group_metadata_record::{GroupMetadataKey, GroupMetadataValue, MemberMetadata};
    use protocol::messages::offset_commit_record::{OffsetCommitKey, OffsetCommitValue};
    use std::borrow::Cow;

    fn bytes(
        version: i16,
        encode: impl FnOnce(&mut Writer) -> Result<(), protocol::EncodeError>,
    ) -> Option<Cow<'static, [u8]>> {
        let mut writer = Writer::new();
        encode(&mut writer).expect("a good message");
        let mut bytes = version.to_be_bytes().to_vec();
        bytes.extend(writer.into_bytes().expect("plain"));
        Some(Cow::Owned(bytes))
    }

    /// As Kafka 4.3.1 printed commits of a group g1.
    #[test]
    fn a_commit() {
        let mut record = sample(None, None);
        let key = OffsetCommitKey { group: "g1".into(), topic: "abc".into(), partition: 2 };
        record.key = bytes(1, |w| key.encode(w, 0));
        assert_eq!(
            commit_json(&record),
            r#"{"key":{"type":1,"data":{"group":"g1","topic":"abc","partition":2}},"value":null}"#
        );
        let mut value = OffsetCommitValue { offset: 2, commit_timestamp: 1_795_658_836_594, ..Default::default() };
        value.leader_epoch = 0;
        record.value = bytes(3, |w| value.encode(w, 3));
        assert_eq!(
            commit_json(&record),
            r#"{"key":{"type":1,"data":{"group":"g1","topic":"abc","partition":2}},"value":{"version":3,"data":{"offset":2,"leaderEpoch":0,"metadata":"","commitTimestamp":1795658836594}}}"#
        );
        assert_eq!(group_json(&record), "");
        record.value = bytes(4, |w| value.encode(w, 4));
        assert!(commit_json(&record).ends_with(r#"6594,"topicId":"AAAAAAAAAAAAAAAAAAAAAA"}}}"#));
        record.value = Some(Cow::Borrowed(&[0, 99]));
        assert!(commit_json(&record).ends_with(r#""value":{"version":99,"data":"unknown"}}"#));
    }

    #[test]
    fn a_group() {
        let mut record = sample(None, None);
        record.key = bytes(2, |w| GroupMetadataKey { group: "g\"1".into() }.encode(w, 0));
        let member = MemberMetadata { member_id: "m".into(), subscription: vec![0, 3, 0].into(), ..Default::default() };
        let value =
            GroupMetadataValue { protocol_type: "consumer".into(), members: vec![member], ..Default::default() };
        record.value = bytes(3, |w| value.encode(w, 3));
        let json = group_json(&record);
        assert!(
            json.starts_with(
                r#"{"key":{"type":2,"data":{"group":"g\"1"}},"value":{"version":3,"data":{"protocolType":"consumer","#
            ),
            "{json}"
        );
        assert!(
            json.contains(
                r#""members":[{"memberId":"m","groupInstanceId":null,"clientId":"","clientHost":"","rebalanceTimeout":"#
            ),
            "{json}"
        );
        assert!(json.contains(r#""subscription":"AAMA","assignment":""}"#), "{json}");
        assert_eq!(commit_json(&record), "");
    }

    #[test]
    fn base64_pads() {
        assert_eq!([&b""[..], b"f", b"fo", b"foo", b"foob"].map(base64), ["", "Zg==", "Zm8=", "Zm9v", "Zm9vYg=="]);
    }
}
