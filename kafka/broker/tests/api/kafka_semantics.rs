//! Details of Kafka 4.3.1's responses that its tools and test suites rely on, and the deliberate differences from them.

use crate::calls::{Calls, alter_quota, code, consumer_join};
use broker::ConnId;
use broker::log_dirs::LogDir;
use broker::testing::{World, produce, records, settings_with};
use protocol::messages::*;
use protocol::{ErrorCode, Uuid};

const OFFSETS: &str = "__consumer_offsets";
const CORDONED: &str = "cordoned.log.dirs";
const OK: ErrorCode = ErrorCode::None;

/// A single node with three shards and the log directories `/a` and `/b`.
struct Node {
    world: World,
    conn: ConnId,
}

impl Node {
    fn start(statics: &[(&str, &str)]) -> Node {
        let mut settings = settings_with(&[statics, &[("group.consumer.assignment.interval.ms", "0")]].concat());
        settings.log_dirs = ["/a", "/b"].map(|path| LogDir { path: path.to_owned(), is_offline: false }).into();

        let mut world = World::with(3, 7, settings).started();
        Node { conn: world.connect(2), world }
    }

    /// Like `start`, with `__consumer_offsets` and the topic `t`.
    fn with_topics(statics: &[(&str, &str)]) -> Node {
        let mut node = Node::start(statics);
        assert_eq!([OFFSETS, "t"].map(|name| node.create(name, &[]).error_code), [0, 0]);
        node
    }

    /// Creates a topic with four partitions.
    fn create(&mut self, name: &str, configs: &[(&str, &str)]) -> create_topics::CreatableTopicResult<'static> {
        let request = requests::create_topic(name, 4, 1, configs);
        self.world.call(self.conn, 7, &request).topics.remove(0)
    }

    fn delete(&mut self, name: &str) -> ErrorCode {
        code(self.world.call(self.conn, 5, &requests::delete_topic(name)).responses[0].error_code)
    }

    /// Sets a dynamic key of the broker.
    fn set(&mut self, key: &str, value: &str) -> ErrorCode {
        let request = requests::set_configs(4, "1", &[(key, value)]);
        code(self.world.call(self.conn, 1, &request).responses[0].error_code)
    }

    /// For each log directory, whether it is cordoned and how many topics it has.
    fn log_dirs(&mut self) -> Vec<(bool, usize)> {
        let response = self.world.call(self.conn, 5, &DescribeLogDirsRequest { topics: None });
        response.results.iter().map(|dir| (dir.is_cordoned, dir.topics.len())).collect()
    }

    /// A heartbeat of a member that subscribes to `t` and never acknowledges a revocation.
    fn heartbeat(&mut self, group: &str, member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatResponse<'static> {
        let topic_partitions = (member_epoch == 0).then(Vec::new);
        let request = ConsumerGroupHeartbeatRequest { member_epoch, topic_partitions, ..consumer_join(group, member) };
        self.world.call(self.conn, 1, &request)
    }

    fn describe(&mut self, group: &str) -> consumer_group_describe::DescribedGroup<'static> {
        let request = ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        self.world.call(self.conn, 1, &request).groups.remove(0)
    }
}

#[test]
fn a_described_member_owns_its_partitions_pending_revocation() {
    let mut node = Node::with_topics(&[]);
    assert_eq!(node.heartbeat("g", "a", 0).member_epoch, 2);
    node.heartbeat("g", "b", 0);
    assert_eq!(node.heartbeat("g", "a", 2).assignment.unwrap().topic_partitions[0].partitions.len(), 2);

    let member = node.describe("g").members.remove(0);
    assert_eq!(member.assignment.topic_partitions[0].partitions, [0, 1, 2, 3]);
    assert_eq!(member.target_assignment.topic_partitions[0].partitions.len(), 2);
    assert_eq!(member.subscribed_topic_regex.as_deref(), Some(""));
}

#[test]
fn the_heartbeat_interval_during_a_rebalance_is_configurable() {
    let as_kafka = [("group.consumer.reconciliation.heartbeat.interval.ms", "2147483647")];
    for (statics, interval_ms) in [(&[][..], 500), (&as_kafka, 5_000)] {
        let mut node = Node::with_topics(statics);
        assert_eq!(["a", "b"].map(|id| node.heartbeat("g", id, 0).heartbeat_interval_ms), [5_000, interval_ms]);
    }
}

#[test]
fn group_errors_have_kafkas_messages() {
    let mut node = Node::with_topics(&[]);
    node.heartbeat("g", "a", 0);
    assert_eq!(node.heartbeat("", "a", 0).error_message.unwrap(), "GroupId can't be empty.");
    assert_eq!(node.heartbeat("g", "b", 2).error_message.unwrap(), "Member b is not a member of group g.");
    assert_eq!(node.describe("h").error_message.unwrap(), "Group h not found.");

    let request = DescribeGroupsRequest { groups: vec!["g".into(), "h".into()], ..Default::default() };
    let messages = node.world.call(node.conn, 6, &request).groups.into_iter().filter_map(|it| it.error_message);
    assert_eq!(Vec::from_iter(messages), ["Group g is not a classic group.", "Group h not found."]);
}

#[test]
fn the_consumer_protocol_can_be_disabled() {
    let mut node = Node::with_topics(&[("group.coordinator.rebalance.protocols", "classic")]);
    assert_eq!(code(node.heartbeat("g", "a", 0).error_code), ErrorCode::UnsupportedVersion);
    assert_eq!(code(node.describe("g").error_code), ErrorCode::UnsupportedVersion);
}

#[test]
fn groups_are_listed_by_id() {
    let mut node = Node::with_topics(&[]);
    for group in ["d", "b", "f", "a", "e", "c"] {
        node.heartbeat(group, "m", 0);
    }
    let listed = node.world.call(node.conn, 5, &ListGroupsRequest::default()).groups;
    assert_eq!(String::from_iter(listed.iter().map(|group| &*group.group_id)), "abcdef");
}

#[test]
fn offset_fetch_puts_failed_topics_last() {
    use offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
    let mut node = Node::with_topics(&[]);
    let (unknown, known) = (Uuid([9; 16]), node.create("u", &[]).topic_id);
    let topics = [unknown, known].map(|topic_id| OffsetFetchRequestTopics {
        topic_id,
        partition_indexes: vec![0],
        ..Default::default()
    });
    let group = OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(topics.into()), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let fetched = node.world.call(node.conn, 10, &request).groups.remove(0).topics;
    assert_eq!(Vec::from_iter(fetched.iter().map(|topic| topic.topic_id)), [known, unknown]);
}

#[test]
fn the_offsets_topic_is_deleted_only_where_that_is_enabled() {
    let mut node = Node::with_topics(&[]);
    node.heartbeat("g", "a", 0);
    assert_eq!(node.delete(OFFSETS), ErrorCode::InvalidTopicException);

    assert_eq!((node.set("offsets.topic.delete.enable", "true"), node.delete(OFFSETS)), (OK, OK));
    assert_eq!(code(node.heartbeat("g", "a", 2).error_code), ErrorCode::NotCoordinator);
    node.create(OFFSETS, &[]);
    assert_eq!(code(node.describe("g").error_code), ErrorCode::GroupIdNotFound);
    assert_eq!(node.heartbeat("g", "b", 0).member_epoch, 2);
}

#[test]
fn a_dynamic_cordon_overrides_the_static_one() {
    let mut node = Node::start(&[(CORDONED, "*")]);
    assert_eq!(code(node.create("t", &[]).error_code), ErrorCode::InvalidReplicationFactor);

    assert_eq!(node.set(CORDONED, "/a/"), OK);
    node.create("t", &[]);
    assert_eq!(node.log_dirs(), [(true, 0), (false, 1)]);

    assert_eq!(node.set(CORDONED, ""), OK);
    node.create("u", &[]);
    assert_eq!(node.log_dirs(), [(false, 1), (false, 1)]);
}

#[test]
fn broker_values_are_validated_against_the_node() {
    let mut node = Node::start(&[("log.cleaner.dedupe.buffer.size", "2097152")]);
    let threads = "log.cleaner.threads";
    for (key, value) in [(CORDONED, "/c"), (CORDONED, "/a,/c"), (CORDONED, "*,/a"), (threads, "0"), (threads, "2")] {
        assert_eq!(node.set(key, value), ErrorCode::InvalidRequest, "{key}={value}");
    }
    assert_eq!(node.log_dirs(), [(false, 0); 2]);
    assert_eq!((node.set("log.cleaner.dedupe.buffer.size", "2097154"), node.set(threads, "2")), (OK, OK));
}

#[test]
fn internal_segment_bytes_applies_and_is_listed_only_where_set() {
    const KEY: &str = "internal.segment.bytes";
    let mut node = Node::start(&[]);
    let batch = records(0, &[&"x".repeat(1_000)]);
    for (name, configs, expected) in
        [("small", &[(KEY, "1000")][..], ErrorCode::RecordListTooLarge), ("usual", &[], OK)]
    {
        let listed = node.create(name, configs).configs.unwrap();
        assert_eq!(listed.iter().filter(|config| config.name == KEY).count(), configs.len());
        assert_eq!(produce(&mut node.world, node.conn, &[(name, 0, &batch)])[0].code, expected);
    }
}

#[test]
fn a_quota_for_an_empty_name_is_refused() {
    let mut node = Node::start(&[]);
    for kind in ["user", "client-id"] {
        for (name, expected) in [(Some(""), ErrorCode::InvalidRequest), (None, OK)] {
            let request = alter_quota(&[(kind, name)], "producer_byte_rate", 1e6);
            assert_eq!(code(node.world.call(node.conn, 1, &request).entries[0].error_code), expected);
        }
    }
}

/// The test suite of @platformatic/kafka compares these lists as they are.
#[test]
fn quota_responses_are_in_kafkas_order() {
    let mut node = Node::start(&[]);
    let (user, client) = (("user", Some("User1")), ("client-id", Some("Client1")));
    for key in ["producer_byte_rate", "consumer_byte_rate", "request_percentage"] {
        let mut request = alter_quota(&[user, client], key, 1000.0);
        request.entries.extend(alter_quota(&[user], key, 1000.0).entries);
        let response = node.world.call(node.conn, 1, &request);
        let types = response.entries.iter().map(|it| Vec::from_iter(it.entity.iter().map(|it| &*it.entity_type)));
        assert_eq!(Vec::from_iter(types), [vec!["user"], vec!["client-id", "user"]]);
    }

    let component = describe_client_quotas::ComponentData {
        entity_type: "user".into(),
        match_type: 0,
        match_: Some("User1".into()),
    };
    let request = DescribeClientQuotasRequest { components: vec![component], strict: false };
    let entries = node.world.call(node.conn, 1, &request).entries.unwrap();
    let types = entries.iter().map(|it| Vec::from_iter(it.entity.iter().map(|it| &*it.entity_type)));
    assert_eq!(Vec::from_iter(types), [vec!["user"], vec!["client-id", "user"]]);
    for entry in &entries {
        let keys = Vec::from_iter(entry.values.iter().map(|it| &*it.key));
        assert_eq!(keys, ["consumer_byte_rate", "request_percentage", "producer_byte_rate"]);
    }
}

/// Kafka stores it, and the user can no longer authenticate.
#[test]
fn a_salted_password_of_the_wrong_length_is_refused() {
    let mut node = Node::start(&[]);
    for (size, expected) in [(31, ErrorCode::UnacceptableCredential), (32, OK)] {
        let upsertion = alter_user_scram_credentials::ScramCredentialUpsertion {
            name: "alice".into(),
            mechanism: 1,
            iterations: 4096,
            salt: vec![1; 16].into(),
            salted_password: vec![2; size].into(),
        };
        let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] };
        assert_eq!(code(node.world.call(node.conn, 0, &request).results[0].error_code), expected);
    }
}

#[test]
fn too_many_partitions_have_kafkas_message() {
    let mut node = Node::start(&[]);
    let request = requests::create_topic("t", 10_001, 1, &[]);
    let refused = node.world.call(node.conn, 7, &request).topics.remove(0);
    assert_eq!(refused.error_message.unwrap(), "Excessively large number of partitions per request.");
}
