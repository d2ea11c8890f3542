//! The admin APIs for topics, configs, the cluster and producer ids, on one shard and on three, in every version. If
//! this breaks, topics are created twice, vanish, or are announced before they are writable.

use crate::calls::{Calls, encoded};
use broker::ConnId;
use broker::settings::BrokerSettings;
use broker::testing::{World, settings_with};
use protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::messages::create_topics::{CreatableTopicConfig, CreateTopicsRequest};
use protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use protocol::messages::describe_cluster::DescribeClusterRequest;
use protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResult};
use protocol::messages::describe_topic_partitions::{Cursor, DescribeTopicPartitionsRequest, TopicRequest};
use protocol::messages::init_producer_id::InitProducerIdRequest;
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use protocol::{ErrorCode, Uuid};

const OK: i16 = 0;

/// Started brokers of one and of three shards, with a connection at the last shard.
fn worlds() -> impl Iterator<Item = (World, ConnId)> {
    [(1, 1), (3, 2), (3, 3)].into_iter().map(|(shards, seed)| started(shards, seed, BrokerSettings::default()))
}

fn started(shards: u16, seed: u64, settings: BrokerSettings) -> (World, ConnId) {
    let mut world = World::with(shards, seed, settings).started();
    assert!(world.brokers.iter().all(broker::Broker::is_ready));
    let conn = world.connect(usize::from(shards) - 1);
    (world, conn)
}

fn create(name: &str, partitions: i32) -> CreateTopicsRequest<'_> {
    requests::create_topic(name, partitions, -1, &[])
}

/// Creates a topic through the API, and returns its id.
pub(crate) fn make(world: &mut World, conn: ConnId, name: &str, partitions: i32) -> Uuid {
    let created = world.call(conn, 7, &create(name, partitions));
    assert_eq!(created.topics[0].error_code, OK, "{:?}", created.topics[0]);
    created.topics[0].topic_id
}

fn fresh_producer() -> InitProducerIdRequest<'static> {
    InitProducerIdRequest { transactional_id: None, producer_id: -1, producer_epoch: -1, ..Default::default() }
}

#[test]
fn topics_are_created_described_and_deleted_in_every_version() {
    for (mut world, conn) in worlds() {
        for version in 2..=7 {
            let name = format!("t{version}");
            let created = world.call(conn, version, &create(&name, 3));
            let [topic] = &created.topics[..] else { panic!("{created:?}") };
            assert_eq!((topic.error_code, &*topic.name), (OK, &*name));
            assert_eq!(topic.topic_id.is_zero(), version < 7);
            assert_eq!(topic.num_partitions, if version < 5 { -1 } else { 3 });
            let again = world.call(conn, version, &create(&name, 3));
            assert_eq!(again.topics[0].error_code, ErrorCode::TopicAlreadyExists.code());
        }
        for version in 0..=13 {
            let shown = world.call(conn, version, &requests::metadata("t7"));
            let [topic] = &shown.topics[..] else { panic!("{shown:?}") };
            assert_eq!((topic.error_code, topic.partitions.len()), (OK, 3), "version {version}");
            assert_eq!(topic.topic_id.is_zero(), version < 10);
            assert_eq!(shown.brokers[0].port, 9092);
            assert_eq!(topic.partitions[2].leader_id, 1);
        }
        for version in 1..=6 {
            let name = format!("t{}", version + 1);
            let names = if version < 6 { vec![name.clone().into()] } else { Vec::new() };
            let topics = vec![DeleteTopicState { name: Some(name.clone().into()), topic_id: Uuid::ZERO }];
            let topics = if version < 6 { Vec::new() } else { topics };
            let request = DeleteTopicsRequest { topics, topic_names: names, timeout_ms: 1000 };
            for code in [OK, ErrorCode::UnknownTopicOrPartition.code()] {
                let deleted = world.call(conn, version, &request);
                assert_eq!(deleted.responses[0].error_code, code, "version {version}");
            }
        }
    }
}

#[test]
fn a_restart_keeps_the_metadata_and_never_reuses_producer_ids() {
    let (mut world, conn) = started(3, 5, BrokerSettings::default());
    let id = make(&mut world, conn, "kept", 4);
    let first = world.call(conn, 4, &fresh_producer());
    let cluster = world.brokers[0].image().cluster_id().map(str::to_owned);
    world.restart_from_metadata(2);
    let conn = world.connect(1);
    assert_eq!(world.brokers[1].image().cluster_id().map(str::to_owned), cluster);
    assert_eq!(world.brokers[1].image().topic("kept").unwrap().id, id);
    let next = world.call(conn, 4, &fresh_producer());
    assert!(next.producer_id > first.producer_id, "{next:?} after {first:?}");
}

#[test]
fn metadata_names_lists_and_ids() {
    for (mut world, conn) in worlds() {
        let id = make(&mut world, conn, "a", 1);
        make(&mut world, conn, "b", 1);
        let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let none = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
        assert_eq!(world.call(conn, 0, &none).topics.len(), 2, "version 0: empty is all");
        assert_eq!(world.call(conn, 1, &none).topics.len(), 0);
        assert_eq!(world.call(conn, 1, &all).topics.len(), 2);
        for (requested, version, code) in [
            (id, 12, ErrorCode::None),
            (Uuid([9; 16]), 13, ErrorCode::UnknownTopicId),
            (id, 11, ErrorCode::InvalidRequest),
        ] {
            let topic = MetadataRequestTopic { topic_id: requested, name: (version < 12).then(|| "a".into()) };
            let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
            let reply = world.call(conn, version, &request);
            assert_eq!(reply.topics[0].error_code, code.code(), "version {version}");
        }
        let invalid = world.call(conn, 9, &requests::metadata("no spaces"));
        assert_eq!(invalid.topics[0].error_code, ErrorCode::InvalidTopicException.code());
    }
}

#[test]
fn metadata_auto_creates_a_topic_if_client_and_broker_allow_it() {
    for (mut world, conn) in worlds() {
        let kept = MetadataRequest { allow_auto_topic_creation: false, ..requests::metadata("auto") };
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(world.call(conn, 12, &kept).topics[0].error_code, unknown);
        let created = world.call(conn, 12, &requests::metadata("auto"));
        assert_eq!((created.topics[0].error_code, created.topics[0].partitions.len()), (OK, 1));
        let offsets = world.call(conn, 12, &requests::metadata("__consumer_offsets"));
        assert_eq!((offsets.topics[0].is_internal, offsets.topics[0].partitions.len()), (true, 50));
    }
    let strict = BrokerSettings { auto_create_topics_enable: false, ..BrokerSettings::default() };
    let (mut world, conn) = started(1, 1, strict);
    let reply = world.call(conn, 12, &requests::metadata("auto"));
    assert_eq!(reply.topics[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
}

#[test]
fn create_topics_waits_for_the_flush_and_times_out() {
    let (mut world, conn) = started(1, 1, BrokerSettings::default());
    world.flushes = false;
    let request = CreateTopicsRequest { timeout_ms: 500, ..create("late", 1) };
    let seq = world.submit(conn, encoded(7, &request));
    assert_eq!(world.outcome(conn, seq), None, "nothing is durable yet");
    world.advance(499);
    assert_eq!(world.outcome(conn, seq), None);
    world.advance(1);
    let reply = world.response::<CreateTopicsRequest>(conn, 7, seq).unwrap();
    assert_eq!(reply.topics[0].error_code, ErrorCode::RequestTimedOut.code());
}

#[test]
fn topic_already_exists_waits_until_the_topic_is_durable() {
    let (mut world, conn) = started(1, 1, BrokerSettings::default());
    world.flushes = false;
    let ask = |world: &mut World, conn| {
        let request = CreateTopicsRequest { timeout_ms: 60_000, ..create("twice", 1) };
        (conn, world.send(conn, encoded(7, &request)))
    };
    let other = world.connect(0);
    let requested = [ask(&mut world, conn), ask(&mut world, other)];
    world.run();
    for (conn, seq) in requested {
        assert_eq!(world.outcome(conn, seq), None, "a power cut would leave no topic");
    }
    world.flushes = true;
    world.flush();
    world.run();
    for ((conn, seq), code) in requested.into_iter().zip([ErrorCode::None, ErrorCode::TopicAlreadyExists]) {
        let reply = world.response::<CreateTopicsRequest>(conn, 7, seq).unwrap();
        assert_eq!(reply.topics[0].error_code, code.code());
    }
}

#[test]
fn requests_that_change_nothing() {
    for (mut world, conn) in worlds() {
        let dry = CreateTopicsRequest { validate_only: true, ..create("dry", 2) };
        assert_eq!(world.call(conn, 7, &dry).topics[0].error_code, OK);
        let twice =
            CreateTopicsRequest { topics: [create("x", 1).topics, create("x", 1).topics].concat(), ..create("x", 1) };
        let reply = world.call(conn, 7, &twice);
        assert_eq!((reply.topics.len(), reply.topics[0].error_code), (1, ErrorCode::InvalidRequest.code()));
        let null = CreatableTopicConfig { name: "retention.ms".into(), value: None };
        let mut configured = create("x", 1);
        configured.topics[0].configs = vec![null];
        let reply = world.call(conn, 7, &configured);
        assert_eq!(reply.topics[0].error_code, ErrorCode::InvalidConfig.code());
        assert_eq!(world.brokers[0].image().topic_count(), 0);
    }
    let kept = BrokerSettings { delete_topic_enable: false, ..BrokerSettings::default() };
    let (mut world, conn) = started(1, 1, kept);
    make(&mut world, conn, "t", 1);
    for (version, code) in [(1, ErrorCode::InvalidRequest), (3, ErrorCode::TopicDeletionDisabled)] {
        let reply = world.call(conn, version, &requests::delete_topic("t"));
        assert_eq!(reply.responses[0].error_code, code.code());
    }
}

#[test]
fn partitions_are_added_on_every_shard() {
    for (mut world, conn) in worlds() {
        let id = make(&mut world, conn, "t", 1);
        for (version, count, code) in [
            (0, 2, ErrorCode::None),
            (1, 3, ErrorCode::None),
            (2, 6, ErrorCode::None),
            (3, 6, ErrorCode::InvalidPartitions),
            (3, 1, ErrorCode::InvalidPartitions),
        ] {
            let topic = CreatePartitionsTopic { name: "t".into(), count, assignments: None };
            let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false };
            let reply = world.call(conn, version, &request);
            assert_eq!(reply.results[0].error_code, code.code(), "version {version}");
        }
        for partition in 0..6 {
            world.log_of(id, partition);
        }
    }
}

#[test]
fn producer_ids_are_new_on_every_shard() {
    let (mut world, _) = started(3, 4, BrokerSettings::default());
    let mut ids = Vec::new();
    for version in 0..=5 {
        for shard in 0..3 {
            let conn = world.connect(shard);
            let request = fresh_producer();
            let reply = world.call(conn, version, &request);
            assert_eq!((reply.error_code, reply.producer_epoch), (OK, 0), "version {version}");
            ids.push(reply.producer_id);
        }
    }
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 18);
    let conn = world.connect(0);
    for (transactional_id, producer_id, producer_epoch, code) in [
        (None, 5, 3, ErrorCode::None),
        (None, 5, -1, ErrorCode::InvalidRequest),
        (None, -1, 3, ErrorCode::InvalidRequest),
        (Some("tx".into()), -1, -1, ErrorCode::NotCoordinator),
    ] {
        let request = InitProducerIdRequest { transactional_id, producer_id, producer_epoch, ..Default::default() };
        let reply = world.call(conn, 4, &request);
        assert_eq!(reply.error_code, code.code());
    }
}

fn described(world: &mut World, conn: ConnId, version: i16, kind: i8, name: &str) -> DescribeConfigsResult<'static> {
    let request =
        DescribeConfigsRequest { include_documentation: version >= 3, ..requests::describe_configs(kind, name) };
    world.call(conn, version, &request).results.remove(0)
}

#[test]
fn described_configs_report_their_source() {
    let (mut world, conn) = started(2, 1, settings_with(&[("log.retention.hours", "1")]));
    let configured = requests::create_topic("t", 1, -1, &[("cleanup.policy", "compact")]);
    assert_eq!(world.call(conn, 7, &configured).topics[0].error_code, OK);
    for version in 1..=4 {
        let topic = described(&mut world, conn, version, 2, "t");
        assert_eq!((topic.error_code, topic.configs.len()), (OK, 33), "durability is shown only where set");
        let of = |name: &str| topic.configs.iter().find(|config| config.name == name).unwrap();
        let seen = |name: &str| (of(name).value.as_deref().unwrap().to_owned(), of(name).config_source);
        assert_eq!(seen("cleanup.policy"), ("compact".to_owned(), 1));
        assert_eq!(seen("retention.ms"), ("3600000".to_owned(), 4));
        assert_eq!(seen("segment.ms"), ("604800000".to_owned(), 5));
        assert!(version < 3 || of("retention.ms").documentation.is_some());
        assert!(!of("retention.ms").synonyms.is_empty());
        let broker = described(&mut world, conn, version, 4, "1");
        assert!(broker.configs.len() > 300);
        let secret = broker.configs.iter().find(|config| config.name == "ssl.key.password").unwrap();
        assert!(secret.is_sensitive && secret.value.is_none());
    }
    for (kind, name, code) in [
        (2, "nope", ErrorCode::UnknownTopicOrPartition),
        (2, "no spaces", ErrorCode::InvalidTopicException),
        (4, "", ErrorCode::None),
        (4, "2", ErrorCode::InvalidRequest),
        (4, "x", ErrorCode::InvalidRequest),
        (8, "1", ErrorCode::None),
        (16, "m", ErrorCode::None),
        (32, "g", ErrorCode::None),
        (3, "t", ErrorCode::InvalidRequest),
    ] {
        assert_eq!(described(&mut world, conn, 4, kind, name).error_code, code.code(), "{kind} {name}");
    }
}

#[test]
fn the_cluster_is_described() {
    for (mut world, conn) in worlds() {
        for (version, endpoint_type, code) in [
            (0, 1, ErrorCode::None),
            (1, 1, ErrorCode::None),
            (2, 1, ErrorCode::None),
            (1, 2, ErrorCode::MismatchedEndpointType),
            (2, 7, ErrorCode::UnsupportedEndpointType),
        ] {
            let request = DescribeClusterRequest {
                include_cluster_authorized_operations: true,
                endpoint_type,
                include_fenced_brokers: false,
            };
            let reply = world.call(conn, version, &request);
            assert_eq!(reply.error_code, code.code());
            if code == ErrorCode::None {
                assert_eq!(Some(&*reply.cluster_id), world.brokers[0].image().cluster_id());
                assert_eq!((reply.controller_id, reply.cluster_authorized_operations), (1, 8096));
            }
        }
    }
}

#[test]
fn partitions_are_described_page_by_page() {
    for (mut world, conn) in worlds() {
        make(&mut world, conn, "a", 2);
        make(&mut world, conn, "b", 3);
        let page = |names: &[&str], response_partition_limit: i32, cursor: Option<(&str, i32)>| {
            DescribeTopicPartitionsRequest {
                topics: names.iter().map(|name| TopicRequest { name: (*name).to_owned().into() }).collect(),
                response_partition_limit,
                cursor: cursor
                    .map(|(name, partition_index)| Cursor { topic_name: name.to_owned().into(), partition_index }),
            }
        };
        type Seen<'a> = (&'a [(&'a str, usize)], Option<(&'a str, i32)>);
        let table: [(DescribeTopicPartitionsRequest<'_>, Seen<'_>); 5] = [
            (page(&[], 2000, None), (&[("a", 2), ("b", 3)], None)),
            (page(&[], 3, None), (&[("a", 2), ("b", 1)], Some(("b", 1)))),
            (page(&[], 2, None), (&[("a", 2)], Some(("b", 0)))),
            (page(&[], 3, Some(("b", 1))), (&[("b", 2)], None)),
            (page(&["b", "zz"], 9, None), (&[("b", 3), ("zz", 0)], None)),
        ];
        for (request, (topics, cursor)) in table {
            let reply = world.call(conn, 0, &request);
            let got: Vec<(&str, usize)> =
                reply.topics.iter().map(|topic| (topic.name.as_deref().unwrap(), topic.partitions.len())).collect();
            assert_eq!(got, topics);
            let next = reply.next_cursor.as_ref().map(|cursor| (&*cursor.topic_name, cursor.partition_index));
            assert_eq!(next, cursor);
        }
        let reply = world.call(conn, 0, &page(&["a"], 0, None));
        assert_eq!(reply.topics[0].error_code, ErrorCode::InvalidRequest.code());
    }
}

#[test]
fn an_idle_node_sleeps_and_never_fences_itself() {
    let mut world = World::new(2, 1);
    world.restart_from_metadata(2);
    world.topic("t", 2, &[]);
    let version = world.brokers[0].image().end_offset();

    for _ in 0..100 {
        world.advance(200);
    }
    for broker in &world.brokers {
        assert!(broker.next_deadline() > Some(world.now.mono_ms));
        assert_eq!((broker.image().is_unfenced(1), broker.image().end_offset()), (true, version));
    }
}

#[test]
fn a_single_node_neither_checks_nor_replays_new_partitions() {
    let mut world = World::new(1, 1).started();
    let conn = world.connect(0);
    let id = make(&mut world, conn, "t", 600);
    let (visits, image) = (world.brokers[0].partition_visits() / 600, world.brokers[0].image());
    assert!(visits <= 8, "{visits} accesses to each partition");
    assert_eq!(image.topic_by_id(id).map(|it| it.partitions.capacity()), Some(600), "a replay grows it by doubling");
}
