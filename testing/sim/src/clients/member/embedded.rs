//! The embedded protocol of classic consumers: subscriptions and assignments. The broker decodes them when it converts
//! a group.

use protocol::messages::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition};
use protocol::{DecodeError, EncodeError, Reader, Writer};

/// Version 1 has all fields that these members need.
const VERSION: i16 = 1;

/// The subscription of a member that reads one topic, and owns no partitions while it joins.
pub(super) fn subscription(topic: &str) -> Vec<u8> {
    let subscription = ConsumerProtocolSubscription { topics: vec![topic.into()], ..Default::default() };
    written(|writer| subscription.encode(writer, VERSION))
}

/// An assignment of partitions of one topic.
pub(super) fn assignment(topic: &str, partitions: Vec<i32>) -> Vec<u8> {
    let assigned_partitions = vec![TopicPartition { topic: topic.into(), partitions }];
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    written(|writer| assignment.encode(writer, VERSION))
}

fn written(body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
    let mut writer = Writer::new();
    let written = body(&mut writer).ok().and_then(|()| writer.into_bytes().ok());
    #[expect(clippy::expect_used, reason = "a topic's name and a few numbers can be written")]
    let bytes = written.expect("a few names and numbers can be written");
    [&VERSION.to_be_bytes()[..], &bytes].concat()
}

/// The partitions of an assignment; none if it is empty.
pub(crate) fn assigned(bytes: &[u8]) -> Result<Vec<i32>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    let assignment = ConsumerProtocolAssignment::decode(&mut reader, version)?;
    Ok(assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect())
}
