//! Broker settings change what a client observes, whether they are set statically or, where allowed, dynamically. If
//! this breaks, a setting is accepted and ignored. Settings with their own tests are left out.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, alter_quota, consumer_join, create_acl, encoded};
use broker::config::broker::{Scope, find};
use broker::config::resource::ResourceType;
use broker::config::value::{Kind, Rule};
use broker::config::{TopicSettings, topic};
use broker::testing::{World, fetch, produce, records, settings_with};
use broker::{ConnId, Control};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::client::Api;
use protocol::compress::Codec;
use protocol::messages::*;
use security::acl::{Operation, Permission, Resource};
use security::{Keys, ListenerSecurity, Protocol};
use std::sync::Arc;

/// A key, a value, and an observation that holds with that value and not with the default.
type Effect = (&'static str, &'static str, fn(&mut Node) -> bool);

const EFFECTS: &[Effect] = &[
    ("connection.failed.authentication.delay.ms", "5000", |node| {
        let conn = node.authenticate("wrong");
        node.world.advance(4_999);
        !node.world.controls.iter().any(|(to, control)| *to == conn && matches!(control, Control::End(_)))
    }),
    ("sasl.server.max.receive.size", "777", |node| {
        node.world.controls.iter().any(|(_, control)| matches!(control, Control::FrameBytesMax(Some(777))))
    }),
    ("delegation.token.expiry.time.ms", "777", |node| node.token_lifetimes_ms().0 == 777),
    ("delegation.token.max.lifetime.ms", "777", |node| node.token_lifetimes_ms().1 == 777),
    ("max.connection.creation.rate", "1", |node| {
        (0..12).for_each(|_| _ = node.world.connect(0));
        node.is_throttled()
    }),
    ("quota.window.num", "100", Node::may_produce_a_burst),
    ("quota.window.size.seconds", "10", Node::may_produce_a_burst),
    ("controller.quota.window.num", "100", Node::may_create_a_burst),
    ("controller.quota.window.size.seconds", "10", Node::may_create_a_burst),
    ("delete.topic.enable", "false", |node| {
        node.call(5, &requests::delete_topic("t")).responses[0].error_code == ErrorCode::TopicDeletionDisabled.code()
    }),
    ("fetch.max.bytes", "1024", |node| {
        (0..2).for_each(|_| node.produce(600));
        fetch(&mut node.world, node.conn, &[("t", 0, 0)])[0].batches == [0]
    }),
    ("max.request.partition.size.limit", "1", |node| {
        node.call(0, &DescribeTopicPartitionsRequest::default()).next_cursor.is_some()
    }),
    ("telemetry.max.bytes", "777", |node| {
        assert!(node.set(ResourceType::ClientMetrics, "all", "metrics", "*"));
        node.call(0, &GetTelemetrySubscriptionsRequest::default()).telemetry_max_bytes == 777
    }),
    ("max.decompressed.message.bytes", "1000", |node| produce_sized(node, Codec::Gzip, 1000) != 0),
    ("producer.id.expiration.ms", "1000", |node| {
        let mut builder = BatchBuilder::new().producer(7, 0, 0);
        builder.append(node.world.now.wall_ms, None, Some(b"v"), &[]);
        let batch = builder.build();
        produce(&mut node.world, node.conn, &[("t", 0, &batch)]);
        (0..2).for_each(|_| node.world.advance(600_000));
        produce(&mut node.world, node.conn, &[("t", 0, &batch)])[0].base_offset == 1
    }),
    ("transactional.id.expiration.ms", "1000", |node| {
        assert_eq!(node.call(4, &requests::init_producer_id("x", 1)).error_code, 0);
        (0..2).for_each(|_| node.world.advance(3_600_000));
        node.call(0, &ListTransactionsRequest::default()).transaction_states.is_empty()
    }),
    ("offsets.topic.segment.bytes", "2000000", |node| node.topic(OFFSETS).segment_bytes == 2_000_000),
    ("transaction.state.log.segment.bytes", "2000000", |node| node.topic(TRANSACTIONS).segment_bytes == 2_000_000),
    ("transaction.state.log.min.isr", "1", |node| node.topic(TRANSACTIONS).min_insync_replicas == 1),
    ("offset.metadata.max.bytes", "3", |node| {
        let mut request = requests::offset_commit("g", "t", 0, 0);
        request.topics[0].partitions[0].committed_metadata = Some("four".into());
        node.call(8, &request).topics[0].partitions[0].error_code == ErrorCode::OffsetMetadataTooLarge.code()
    }),
    ("group.members.bytes.max", "1048576", |node| {
        // A node's only member may exceed the limit, which leaves no room for the next.
        let first = node.authenticate("secret");
        node.world.submit(first, encoded(3, &join_request("connect", "p", 1_100_000)));
        node.join("a") == ErrorCode::GroupMaxSizeReached
    }),
    ("group.consumer.assignors", "range", |node| node.join("a") == ErrorCode::UnsupportedAssignor),
    ("group.consumer.max.size", "1", |node| ["a", "b"].map(|id| node.join(id))[1] == ErrorCode::GroupMaxSizeReached),
    ("group.consumer.migration.policy", "disabled", |node| {
        node.join("a");
        // A version 0 subscription to no topics.
        let request = join_request("consumer", "range", 10);
        node.call(5, &request).error_code == ErrorCode::InconsistentGroupProtocol.code()
    }),
    ("group.consumer.max.heartbeat.interval.ms", "6000", |node| {
        !node.set(ResourceType::Group, "g", "consumer.heartbeat.interval.ms", "6001")
    }),
    ("group.consumer.min.assignment.interval.ms", "500", |node| {
        !node.set(ResourceType::Group, "g", "consumer.assignment.interval.ms", "499")
    }),
    ("group.consumer.max.assignment.interval.ms", "2000", |node| {
        !node.set(ResourceType::Group, "g", "consumer.assignment.interval.ms", "2001")
    }),
    ("log.retention.ms", "-2", |node| node.topic("t").retention_ms == -1),
];

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";

#[test]
fn each_key_has_its_effect() {
    for (key, value, holds) in EFFECTS {
        assert!(!holds(&mut Node::start(&[])), "the observation of {key} holds without it");
        for (how, mut node) in nodes_with(key, value) {
            assert!(holds(&mut node), "{how} {key}={value} has no effect");
        }
    }
}

/// A JoinGroup for `g` with one protocol, whose metadata is `metadata_bytes` zeros.
fn join_request(protocol_type: &'static str, name: &'static str, metadata_bytes: usize) -> JoinGroupRequest<'static> {
    let protocol = join_group::JoinGroupRequestProtocol { name: name.into(), metadata: vec![0; metadata_bytes].into() };
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 30_000,
        protocol_type: protocol_type.into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// The error code for a batch of three records, the last with a value of this size.
fn produce_sized(node: &mut Node, codec: Codec, value_bytes: usize) -> i16 {
    let mut builder = BatchBuilder::new().compression(codec, None);
    for size in [900, 900, value_bytes] {
        builder.append(node.world.now.wall_ms, None, Some(&vec![0; size]), &[]);
    }
    produce(&mut node.world, node.conn, &[("t", 0, &builder.build())])[0].code.code()
}

#[test]
fn a_producer_that_recovery_found_in_the_log_lasts_for_its_expiration_time() {
    let mut node = Node::start(&[]);
    let mut builder = BatchBuilder::new().producer(7, 0, 0);
    builder.append(node.world.now.wall_ms, None, Some(b"v"), &[]);
    let batch = builder.build();
    assert_eq!(produce(&mut node.world, node.conn, &[("t", 0, &batch)])[0].base_offset, 0);

    node.world.restart_from_metadata(2);
    (0..2).for_each(|_| node.world.advance(600_000));
    let conn = node.authenticate("secret");
    assert_eq!(produce(&mut node.world, conn, &[("t", 0, &batch)])[0].base_offset, 0);
}

#[test]
fn a_topic_limits_each_decompressed_record() {
    let mut node = Node::start(&[]);
    // A record has 7 bytes besides its value.
    assert!(node.set(ResourceType::Topic, "t", "max.decompressed.message.bytes", "1007"));
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let codes = [1000, 1001].map(|size| produce_sized(&mut node, codec, size));
        assert_eq!(codes, [0, ErrorCode::InvalidRecord.code()], "{codec:?}");
    }
    assert_eq!(produce_sized(&mut node, Codec::None, 1001), 0);
}

#[test]
fn a_topic_that_trusts_its_producers_does_not_decompress() {
    let mut node = Node::start(&[]);
    // Only decompression shows that the second record's timestamp is out of range.
    let is_stored = |node: &mut Node, codec, is_timestamp_set: bool| {
        let (mut builder, now_ms) = (BatchBuilder::new().compression(codec, None), node.world.now.wall_ms);
        [now_ms, now_ms + 86_400_000].into_iter().for_each(|ms| builder.append(ms, Some(b"k"), Some(b"v"), &[]));
        let mut batch = builder.build();
        protocol::batch::set_max_timestamp(&mut batch, if is_timestamp_set { now_ms } else { -1 });
        produce(&mut node.world, node.conn, &[("t", 0, &batch)])[0].code.code() == 0
    };
    assert!(!is_stored(&mut node, Codec::Lz4, true));

    assert!(node.set(ResourceType::Topic, "t", "compression.validate", "false"));
    assert!(is_stored(&mut node, Codec::Lz4, true) && is_stored(&mut node, Codec::Zstd, true));
    assert!(!is_stored(&mut node, Codec::None, true) && !is_stored(&mut node, Codec::Lz4, false));

    let mut builder = BatchBuilder::new().compression(Codec::Lz4, None);
    builder.append(node.world.now.wall_ms, None, Some(b"v"), &[]);
    let mut inflated_count = builder.build();
    // The last offset delta, and the record count.
    inflated_count[23..27].copy_from_slice(&(i32::MAX - 1).to_be_bytes());
    inflated_count[57..61].copy_from_slice(&i32::MAX.to_be_bytes());
    protocol::batch::seal(&mut inflated_count);
    assert_ne!(produce(&mut node.world, node.conn, &[("t", 0, &inflated_count)])[0].code.code(), 0);

    assert!(node.set(ResourceType::Topic, "t", "compression.type", "zstd"));
    assert!(!is_stored(&mut node, Codec::Lz4, true) && is_stored(&mut node, Codec::Zstd, true));
    assert!(node.set(ResourceType::Topic, "t", "cleanup.policy", "compact"));
    assert!(!is_stored(&mut node, Codec::Zstd, true));
}

/// The effects of the topic keys themselves are observed in `test_topic_configs.py`.
#[test]
fn each_default_for_topics_acts_like_the_topic_key() {
    for key in topic::KEYS {
        let value = match (key.kind, key.rule) {
            (_, Rule::OneOf(words) | Rule::AnyOf(words)) => words.iter().find(|word| **word != key.default).unwrap(),
            (Kind::Boolean, _) => "true",
            (Kind::Double, _) => "0.25",
            (_, Rule::Min(6..)) => "2000000",
            _ => "5",
        };
        for synonym in key.synonyms {
            let mut overridden = Node::start(&[]);
            let default = overridden.topic("t");
            assert!(overridden.set(ResourceType::Topic, "t", key.name, &synonym.convert(value)), "{}", key.name);
            assert_ne!(overridden.topic("t"), default, "{}", key.name);
            for (how, node) in nodes_with(synonym.key, value) {
                assert_eq!(node.topic("t"), overridden.topic("t"), "{how} {}", synonym.key);
            }
        }
    }
}

/// New topics are matched anyway, so the interval shows only when ACLs change.
#[test]
fn a_regex_is_matched_again_after_the_refresh_interval() {
    for (interval_ms, is_refreshed) in [("10000", true), ("600000", false)] {
        let mut node = Node::start(&[
            ("group.consumer.regex.refresh.interval.ms", interval_ms),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("allow.everyone.if.no.acl.found", "true"),
        ]);
        let mut request = consumer_join("g", "a");
        (request.subscribed_topic_names, request.subscribed_topic_regex) = (None, Some("t".into()));
        let mut epoch_after_pause = |node: &mut Node| {
            node.world.advance(10_000);
            let response = node.call(1, &request);
            assert_eq!(response.error_code, 0);
            request.member_epoch = response.member_epoch;
            request.member_epoch
        };
        let [_, before] = [(); 2].map(|()| epoch_after_pause(&mut node));

        // Allowing bob to read the topic hides it from alice.
        let acl = create_acl(Permission::Allow, "User:bob", Operation::Read, Resource::Topic, "t");
        assert_eq!(node.call(3, &acl).results[0].error_code, 0);
        let [_, after] = [(); 2].map(|()| epoch_after_pause(&mut node));
        assert_eq!(after > before, is_refreshed, "{interval_ms}");
    }
}

/// These only shift the timers of the `raft` crate, so this follows them as far as its configuration.
#[test]
fn the_quorum_gets_its_backoffs() {
    let statics = [("election.backoff.max.ms", "777"), ("retry.backoff.ms", "77")]
        .map(|(key, value)| (format!("controller.quorum.{key}"), value.to_owned()));
    let timeouts = broker::settings::ClusterSettings::new(&statics.into()).quorum_timeouts;
    assert_eq!((timeouts.election_backoff_ms_max, timeouts.retry_backoff_ms), (777, 77));
}

/// One node for each way in which the key can be set.
fn nodes_with(key: &str, value: &str) -> Vec<(&'static str, Node)> {
    let mut nodes = vec![("static", Node::start(&[(key, value)]))];
    if find(key).unwrap().scope == Scope::Cluster {
        for (how, name) in [("cluster-wide", ""), ("per-broker", "1")] {
            let mut node = Node::start(&[]);
            assert!(node.set(ResourceType::Broker, name, key, value), "{how} {key}");
            nodes.push((how, node));
        }
    }
    nodes
}

/// A single node with two shards, the internal topics, the topic `t` and an authenticated connection.
pub(crate) struct Node {
    pub(crate) world: World,
    conn: ConnId,
}

impl Node {
    pub(crate) fn start(statics: &[(&str, &str)]) -> Node {
        let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";"#;
        let base = [
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.plaintext.plain.sasl.jaas.config", jaas),
            ("delegation.token.secret.key", "key"),
        ];
        let mut settings = settings_with(&[&base, statics].concat());
        let keys = Keys::of_listener(&settings.statics, "PLAINTEXT");
        let listener = ListenerSecurity::read(keys, Protocol::SaslPlaintext, false, None, &mut Vec::new()).unwrap();
        settings.security.listeners.insert("PLAINTEXT".to_owned(), Arc::new(listener));

        let mut world = World::with(2, 7, settings);
        world.restart_from_metadata(2);
        let mut node = Node { conn: world.connect(1), world };
        node.conn = node.authenticate("secret");
        [OFFSETS, TRANSACTIONS, "t"].into_iter().for_each(|name| node.create(name, 1));
        node
    }

    fn authenticate(&mut self, password: &str) -> ConnId {
        let conn = self.world.connect(1);
        self.world.ask(conn, encoded(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }));
        let auth_bytes = format!("\0alice\0{password}").into_bytes().into();
        self.world.submit(conn, encoded(1, &SaslAuthenticateRequest { auth_bytes }));
        conn
    }

    pub(crate) fn call<Q: Api>(&mut self, version: i16, request: &Q) -> Q::Response<'static> {
        self.world.call(self.conn, version, request)
    }

    fn create(&mut self, name: &str, num_partitions: i32) {
        let response = self.call(5, &requests::create_topic(name, num_partitions, 1, &[]));
        assert_eq!(response.topics[0].error_code, 0, "{name}");
    }

    /// Whether the change is accepted.
    fn set(&mut self, kind: ResourceType, name: &str, key: &str, value: &str) -> bool {
        self.call(1, &requests::set_configs(kind as i8, name, &[(key, value)])).responses[0].error_code == 0
    }

    pub(crate) fn topic(&self, name: &str) -> TopicSettings {
        TopicSettings::clone(&self.world.brokers[1].image().topic(name).unwrap().settings)
    }

    fn produce(&mut self, bytes: usize) {
        let batch = records(self.world.now.wall_ms, &[&"v".repeat(bytes)]);
        assert_eq!(produce(&mut self.world, self.conn, &[("t", 0, &batch)])[0].code, ErrorCode::None);
    }

    fn join(&mut self, member: &str) -> ErrorCode {
        let request =
            ConsumerGroupHeartbeatRequest { server_assignor: Some("uniform".into()), ..consumer_join("g", member) };
        self.call(1, &request).error_code.try_into().unwrap()
    }

    /// The lifetime of a new delegation token without renewal, and its maximum lifetime.
    fn token_lifetimes_ms(&mut self) -> (i64, i64) {
        let token = self.call(3, &CreateDelegationTokenRequest::default());
        (token.expiry_timestamp_ms - token.issue_timestamp_ms, token.max_timestamp_ms - token.issue_timestamp_ms)
    }

    /// Whether a burst of 20 seconds' worth of the produce quota passes without throttling.
    fn may_produce_a_burst(&mut self) -> bool {
        self.call(1, &alter_quota(&[("user", None)], "producer_byte_rate", 100.0));
        self.produce(2_000);
        !self.is_throttled()
    }

    /// The same for the controller mutation quota.
    fn may_create_a_burst(&mut self) -> bool {
        self.call(1, &alter_quota(&[("user", None)], "controller_mutation_rate", 1.0));
        self.create("burst", 20);
        !self.is_throttled()
    }

    fn is_throttled(&self) -> bool {
        self.world.brokers.iter().any(|broker| broker.counters().throttled_ms > 0)
    }
}
