//! Conditional appends, the protection of the registry's topic, and validation of schema ids. If this breaks, two
//! registries give one id to two schemas, or a topic accepts records that its consumers cannot decode.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, code, encoded, with_topic};
use broker::ConnId;
use broker::config::resource::ResourceType;
use broker::internal::{SchemaFeed, SchemaTable};
use broker::metadata::record;
use broker::testing::{World, records};
use protocol::ErrorCode;
use protocol::batch::{BatchBuilder, Header, SchemaRef};
use protocol::compress::Codec;
use protocol::messages::ProduceRequest;
use std::sync::Arc;

type RecordErrors = Vec<(i32, String)>;

const VERSION: i16 = 9;
const MARKED: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("ringlog.schema.registry", "true")];
const VALIDATED: (&str, &str) = ("confluent.value.schema.validation", "true");

/// Id 1 and the GUID of all ones are the record `shop.Order` under this subject.
struct OneSubject(&'static str);

impl SchemaTable for OneSubject {
    fn any_subject(&self, schema: SchemaRef, accepts: &dyn Fn(&str, &[String]) -> bool) -> bool {
        [SchemaRef::Id(1), SchemaRef::Guid([1; 16])].contains(&schema) && accepts(self.0, &["shop.Order".to_owned()])
    }
}

/// Every id is registered under `t-value`, and no schema has been parsed.
struct Unparsed;

impl SchemaTable for Unparsed {
    fn any_subject(&self, _schema: SchemaRef, accepts: &dyn Fn(&str, &[String]) -> bool) -> bool {
        accepts("t-value", &[])
    }

    fn resolve_record_names(&self, _schema: SchemaRef) -> bool {
        false
    }
}

/// One shard with the topic `t`.
struct Node {
    world: World,
    conn: ConnId,
    feed: Arc<SchemaFeed>,
}

impl Node {
    fn new(configs: &[(&str, &str)]) -> Node {
        let (mut world, conn, _) = with_topic(World::new(1, 1).started(), 1);
        let config = |(key, value): &(&str, &str)| record::config(ResourceType::Topic, "t", key, Some(*value));
        world.change(&Vec::from_iter(configs.iter().map(config)));
        let feed = Arc::clone(world.brokers[0].schema_feed());
        Node { world, conn, feed }
    }

    fn batch(&self, codec: Codec, values: &[Option<&[u8]>], headers: &[Header<'_>]) -> Vec<u8> {
        let mut builder = BatchBuilder::new().compression(codec, None);
        for value in values {
            builder.append(self.world.now.wall_ms, Some(&b"key"[..]), *value, headers);
        }
        builder.build()
    }

    fn send(&mut self, batch: &[u8], acks: i16, expected_end: i64) -> u64 {
        let mut request = requests::produce("t", 0, batch);
        (request.acks, request.topic_data[0].partition_data[0].mirror_at) = (acks, expected_end);
        self.world.submit(self.conn, encoded(VERSION, &request))
    }

    /// The error code, the base offset and the records' errors.
    fn result(&mut self, seq: u64) -> Option<(ErrorCode, i64, RecordErrors)> {
        self.world.advance(10);
        let response = self.world.response::<ProduceRequest<'_>>(self.conn, VERSION, seq)?;
        let row = &response.responses[0].partition_responses[0];
        let errors = row.record_errors.iter();
        let errors = errors.map(|it| (it.batch_index, it.batch_index_error_message.as_deref().unwrap().to_owned()));
        Some((code(row.error_code), row.base_offset, errors.collect()))
    }

    fn catch_up(&self, subject: &'static str) {
        self.feed.begin_catch_up();
        self.feed.publish(Arc::new(OneSubject(subject)));
        self.feed.end_catch_up(&Ok(()));
    }

    fn verdict(&mut self, batch: &[u8], subject: &'static str) -> ErrorCode {
        let seq = self.send(batch, -1, -1);
        self.catch_up(subject);
        self.result(seq).unwrap().0
    }
}

#[test]
fn a_conditional_append_needs_the_marker_the_log_end_and_all_acks() {
    let (mut marked, mut plain) = (Node::new(&MARKED), Node::new(&[]));
    let batch = marked.batch(Codec::None, &[Some(b"v")], &[]);
    for (acks, expected_end, expected) in [
        (-1, 1, ErrorCode::OffsetOutOfRange),
        (1, 0, ErrorCode::InvalidRequiredAcks),
        (-1, 0, ErrorCode::None),
        (-1, 0, ErrorCode::OffsetOutOfRange),
        (-1, -1, ErrorCode::None),
        (-1, 2, ErrorCode::None),
    ] {
        let seq = marked.send(&batch, acks, expected_end);
        assert_eq!(marked.result(seq).unwrap().0, expected, "acks={acks} at {expected_end}");
    }

    let seq = plain.send(&batch, -1, 0);
    assert_eq!(plain.result(seq).unwrap().0, ErrorCode::PolicyViolation);
}

#[test]
fn a_conditional_append_is_fenced_by_the_leader_epoch() {
    let mut node = Node::new(&MARKED);
    let mut batch = node.batch(Codec::None, &[Some(b"v")], &[]);
    let epoch = node.feed.image().unwrap().topic("t").unwrap().partitions[0].leader_epoch;
    for (expected_epoch, expected) in [(epoch + 1, ErrorCode::UnknownLeaderEpoch), (epoch, ErrorCode::None)] {
        protocol::batch::patch(&mut batch, 0, expected_epoch);
        let seq = node.send(&batch, -1, 0);
        assert_eq!(node.result(seq).unwrap().0, expected, "epoch {expected_epoch}");
    }
}

#[test]
fn keys_are_validated_under_their_own_subject() {
    let mut node = Node::new(&[("confluent.key.schema.validation", "true")]);
    let mut builder = BatchBuilder::new();
    builder.append(node.world.now.wall_ms, Some(&[0_u8, 0, 0, 0, 1][..]), Some(&b"any value"[..]), &[]);
    let (with_id, without_id) = (builder.build(), node.batch(Codec::None, &[None], &[]));

    assert_eq!(node.verdict(&with_id, "t-value"), ErrorCode::InvalidRecord);
    assert_eq!(node.verdict(&with_id, "t-key"), ErrorCode::None);
    assert_eq!(node.verdict(&without_id, "t-key"), ErrorCode::InvalidRecord);
}

#[test]
fn the_marked_topic_is_protected_until_the_marker_is_removed() {
    let Node { mut world, conn, .. } = Node::new(&MARKED);
    let set = |world: &mut World, key: &str, value: &str| {
        let request = requests::set_configs(ResourceType::Topic as i8, "t", &[(key, value)]);
        code(world.call(conn, 1, &request).responses[0].error_code)
    };
    let delete = |world: &mut World| code(world.call(conn, 5, &requests::delete_topic("t")).responses[0].error_code);

    assert_eq!(delete(&mut world), ErrorCode::PolicyViolation);
    assert_eq!(set(&mut world, "cleanup.policy", "delete"), ErrorCode::InvalidConfig);
    assert_eq!(set(&mut world, "ringlog.schema.registry", "false"), ErrorCode::None);
    assert_eq!(delete(&mut world), ErrorCode::None);
}

#[test]
fn an_unknown_id_waits_for_a_later_catch_up_and_keeps_the_order() {
    let mut node = Node::new(&[VALIDATED]);
    let known = node.batch(Codec::None, &[Some(&[0, 0, 0, 0, 1, 9])], &[]);
    let tombstone = node.batch(Codec::None, &[None], &[]);

    // This catch-up may have looked up the log end before the schema was registered.
    node.feed.begin_catch_up();
    let (first, second) = (node.send(&known, -1, -1), node.send(&tombstone, -1, -1));
    node.feed.end_catch_up(&Ok(()));
    assert_eq!((node.result(first), node.result(second)), (None, None));

    node.catch_up("t-value");
    assert_eq!(node.result(first), Some((ErrorCode::None, 0, Vec::new())));
    assert_eq!(node.result(second), Some((ErrorCode::None, 1, Vec::new())));
}

#[test]
fn errors_name_the_record_the_id_and_the_subject() {
    for codec in [Codec::None, Codec::Gzip, Codec::Zstd] {
        let mut node = Node::new(&[VALIDATED, ("compression.validate", "false")]);
        let batch = node.batch(codec, &[Some(&[0, 0, 0, 0, 1]), Some(&[0, 0, 0, 0, 7])], &[]);
        let seq = node.send(&batch, -1, -1);
        node.catch_up("t-value");

        let (code, _, errors) = node.result(seq).unwrap();
        let expected = "the value's schema id 7 is not registered under the subject t-value".to_owned();
        assert_eq!((code, errors), (ErrorCode::InvalidRecord, vec![(1, expected)]));
        assert_eq!(node.feed.rejected_records(), 1);
    }
}

#[test]
fn each_strategy_accepts_only_its_subject() {
    let subjects = ["t-value", "shop.Order", "t-shop.Order"];
    for (strategy, own) in ["TopicName", "RecordName", "TopicRecordName"].into_iter().zip(subjects) {
        for subject in subjects {
            let class = format!("io.confluent.kafka.serializers.subject.{strategy}Strategy");
            let mut node = Node::new(&[VALIDATED, ("confluent.value.subject.name.strategy", &class)]);
            let batch = node.batch(Codec::None, &[Some(&[0, 0, 0, 0, 1])], &[]);
            assert_eq!(node.verdict(&batch, subject) == ErrorCode::None, subject == own, "{strategy} {subject}");
        }
    }
}

#[test]
fn a_rejection_names_the_subject_that_the_strategy_needs() {
    for (strategy, subject) in [("RecordName", "shop.Order"), ("TopicRecordName", "t-shop.Order")] {
        let class = format!("io.confluent.kafka.serializers.subject.{strategy}Strategy");
        let mut node = Node::new(&[VALIDATED, ("confluent.value.subject.name.strategy", &class)]);
        let batch = node.batch(Codec::None, &[Some(&[0, 0, 0, 0, 1])], &[]);
        let seq = node.send(&batch, -1, -1);
        node.catch_up("t-value");
        let expected = format!("the value's schema id 1 is not registered under the subject {subject}");
        assert_eq!(node.result(seq).unwrap().2, [(0, expected)]);
    }
}

#[test]
fn a_batch_waits_for_its_record_names_and_is_never_rejected_for_lack_of_them() {
    let class = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
    for (is_parsed_in_time, expected) in [(true, ErrorCode::None), (false, ErrorCode::NotEnoughReplicas)] {
        let mut node = Node::new(&[VALIDATED, ("confluent.value.subject.name.strategy", class)]);
        node.feed.publish(Arc::new(Unparsed));
        let batch = node.batch(Codec::None, &[Some(&[0, 0, 0, 0, 1])], &[]);
        let seq = node.send(&batch, -1, -1);
        for _ in 0..3 {
            assert!(node.result(seq).is_none());
            assert!(node.feed.begin_catch_up());
            node.feed.end_catch_up(&Ok(()));
        }

        if is_parsed_in_time {
            node.feed.publish(Arc::new(OneSubject("shop.Order")));
        } else {
            node.world.advance(5000);
        }
        assert_eq!(node.result(seq).unwrap().0, expected);
        assert_eq!(node.feed.rejected_records(), 0);
    }
}

#[test]
fn an_id_in_a_header_overrides_the_prefix() {
    let mut node = Node::new(&[VALIDATED]);
    let header = |value: &'static [u8]| [Header { key: b"__value_schema_id", value: Some(value) }];
    let by_guid = node.batch(Codec::Lz4, &[Some(b"payload")], &header(&[1; 17]));
    let overridden = node.batch(Codec::None, &[Some(&[0, 0, 0, 0, 1])], &header(&[0, 0, 0, 0, 7]));
    let without_id = records(node.world.now.wall_ms, &["text"]);

    assert_eq!(node.verdict(&by_guid, "t-value"), ErrorCode::None);
    assert_eq!(node.verdict(&overridden, "t-value"), ErrorCode::InvalidRecord);
    assert_eq!(node.verdict(&without_id, "t-value"), ErrorCode::InvalidRecord);
}

#[test]
fn an_unavailable_registry_gives_a_retriable_error() {
    let mut node = Node::new(&[VALIDATED]);
    let batch = node.batch(Codec::None, &[Some(&[0, 0, 0, 0, 1])], &[]);

    let failed = node.send(&batch, -1, -1);
    assert!(node.feed.begin_catch_up());
    node.feed.end_catch_up(&Err("no leader".to_owned()));
    assert!(node.result(failed).unwrap().0.is_retriable());

    let timed_out = node.send(&batch, -1, -1);
    node.world.advance(5_000);
    assert!(node.result(timed_out).unwrap().0.is_retriable());
}
