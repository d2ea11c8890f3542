//! Each table rejects new entries at its memory limit, keeps serving existing clients, and releases its memory. If this
//! breaks, one client can run the broker out of memory, or lock the others out permanently.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, code, consumer_join, encoded};
use broker::config::resource::ResourceType;
use broker::internal::MemoryLimit;
use broker::metadata::record;
use broker::testing::{Outcome, World, produce, settings_with};
use broker::{ConnId, Control};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::client::Api;
use protocol::messages::*;
use requests::Transactional;

const MAX: usize = 1 << 20;
const PARTITIONS: i32 = 200;

/// One shard with the smallest value of one limit, and the topic `t`.
struct Node {
    world: World,
    conn: ConnId,
    limit: MemoryLimit,
}

impl Node {
    fn with(limit: MemoryLimit) -> Node {
        let statics = [
            (limit.key(), "1048576"),
            ("transaction.state.log.num.partitions", "1"),
            ("offsets.topic.num.partitions", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.consumer.assignment.interval.ms", "0"),
        ];
        let mut world = World::with(1, 1, settings_with(&statics)).started();
        let mut node = Node { conn: world.connect(0), world, limit };
        node.create("t", PARTITIONS);
        for key_type in 0..2 {
            node.call(3, &FindCoordinatorRequest { key: "any".into(), key_type, ..Default::default() });
        }
        node
    }

    fn create(&mut self, name: &str, partitions: i32) {
        assert_eq!(self.call(7, &requests::create_topic(name, partitions, 1, &[])).topics[0].error_code, 0);
    }

    fn restart(&mut self, shards: u16) {
        self.world.advance(20);
        self.world.restart_from_metadata(shards);
        self.conn = self.world.connect(0);
        self.world.advance(1);
    }

    fn call<Q: Api>(&mut self, version: i16, request: &Q) -> Q::Response<'static> {
        self.world.call(self.conn, version, request)
    }

    fn used(&self) -> usize {
        self.world.brokers[0].memory_usage().iter().find(|it| it.limit == self.limit).unwrap().used_bytes
    }

    /// Repeats `claim` until it fails, which must be near the limit. Returns how often it succeeded, and the error.
    #[track_caller]
    fn fill(&mut self, mut claim: impl FnMut(&mut Node, i32) -> ErrorCode) -> (i32, ErrorCode) {
        let refusal = (0..5_000).map(|number| (number, claim(self, number))).find(|(_, code)| *code != ErrorCode::None);
        assert!((MAX * 2 / 3..MAX * 5 / 4).contains(&self.used()), "{} bytes at {refusal:?}", self.used());
        refusal.unwrap()
    }

    fn commit(&mut self, group: &str, partition: i32, metadata_bytes: usize) -> ErrorCode {
        let mut request = requests::offset_commit(group, "t", partition, 1);
        request.topics[0].partitions[0].committed_metadata = Some("m".repeat(metadata_bytes).into());
        code(self.call(8, &request).topics[0].partitions[0].error_code)
    }

    fn join(&mut self, group: &str) -> ErrorCode {
        code(self.call(1, &consumer_join(group, "m")).error_code)
    }

    fn leave(&mut self, group: &str) {
        let request = ConsumerGroupHeartbeatRequest { member_epoch: -1, ..consumer_join(group, "m") };
        assert_eq!(self.call(1, &request).error_code, 0);
    }

    /// Joins with a subscription to `t` and `late`. Returns the number of assigned partitions.
    fn assigned_with_late(&mut self, group: &str) -> usize {
        let subscribed_topic_names = Some(vec!["t".into(), "late".into()]);
        let response =
            self.call(1, &ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..consumer_join(group, "m") });
        response.assignment.unwrap().topic_partitions.iter().map(|it| it.partitions.len()).sum()
    }

    fn first_batch(&mut self, producer_id: i32, sequence: i32) -> (ErrorCode, i64) {
        let mut builder = BatchBuilder::new().producer(producer_id.into(), 0, sequence);
        builder.append(self.world.now.wall_ms, None, Some(b"v"), &[]);
        let produced = &produce(&mut self.world, self.conn, &[("t", producer_id % PARTITIONS, &builder.build())])[0];
        (produced.code, produced.base_offset)
    }

    fn init(&mut self, id: &str) -> Result<(i64, i16), ErrorCode> {
        let response = self.call(4, &requests::init_producer_id(id, 60_000));
        if response.error_code == 0 {
            Ok((response.producer_id, response.producer_epoch))
        } else {
            Err(code(response.error_code))
        }
    }

    fn add_all(&mut self, transaction: Transactional<'_>) -> ErrorCode {
        let response = self.call(3, &transaction.add_partitions(&[("t", &Vec::from_iter(0..PARTITIONS))]));
        code(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
    }
}

fn fetch_of(partitions: std::ops::Range<i32>) -> FetchRequest<'static> {
    requests::fetch_many(partitions.map(|index| ("t", index, 0)), 1_000)
}

#[test]
fn new_offsets_are_refused_and_existing_ones_are_committed() {
    let mut node = Node::with(MemoryLimit::Offsets);
    assert_eq!(node.commit("old", 0, 0), ErrorCode::None);
    let (count, error) = node.fill(|node, number| node.commit(&format!("g{number}"), 0, 4_096));
    assert_eq!((count < 256, error), (true, ErrorCode::InvalidCommitOffsetSize));
    assert_eq!(node.commit("g0", 1, 4_096), ErrorCode::None, "an existing group has a reserve");
    node.fill(|node, number| node.commit("g0", number, 4_096));
    node.fill(|node, number| node.commit("g1", number, 0));

    let mut mixed = requests::offset_commit("old", "t", 1, 7);
    mixed.topics[0].partitions.extend(requests::offset_commit("old", "t", 0, 7).topics.remove(0).partitions);
    let errors = Vec::from_iter(node.call(8, &mixed).topics[0].partitions.iter().map(|it| code(it.error_code)));
    assert_eq!(errors, [ErrorCode::InvalidCommitOffsetSize, ErrorCode::None]);

    // The limit is not divided among the shards.
    let full = node.used();
    node.restart(3);
    assert_eq!(node.call(7, &requests::offset_fetch("old", "t", 0)).topics[0].partitions[0].committed_offset, 7);
    assert_eq!(node.used(), full);
    assert_eq!(node.commit("old", 0, 64), ErrorCode::None);
    assert_eq!(node.commit("old", 0, 4_096), ErrorCode::InvalidCommitOffsetSize);
    assert_eq!([node.join("new"), node.join("old")], [ErrorCode::GroupMaxSizeReached, ErrorCode::None]);

    node.leave("old");
    let groups = (0..count).map(|number| format!("g{number}").into()).chain(["old".into()]);
    node.call(2, &DeleteGroupsRequest { groups_names: groups.collect() });
    assert_eq!(node.used(), 0);
}

#[test]
fn consumer_groups_are_charged_for_their_partitions() {
    let mut node = Node::with(MemoryLimit::Members);
    let (count, error) = node.fill(|node, number| node.join(&format!("g{number}")));
    assert_eq!((count < 50, error), (true, ErrorCode::GroupMaxSizeReached));

    let full = node.used();
    node.restart(1);
    assert_eq!(node.used(), full);
    assert_eq!(node.join("g0"), ErrorCode::None, "a member may rejoin");
    (0..count).for_each(|number| node.leave(&format!("g{number}")));
    assert_eq!(node.used(), 0);
}

#[test]
fn a_topic_that_appears_waits_for_room_and_the_group_keeps_the_others() {
    let mut node = Node::with(MemoryLimit::Members);
    assert_eq!(node.assigned_with_late("waits"), 200);
    let (count, _) = node.fill(|node, number| node.join(&format!("g{number}")));

    node.create("late", 2_000);
    assert_eq!(node.assigned_with_late("waits"), 200);
    node.restart(1);
    assert_eq!(node.assigned_with_late("waits"), 200);
    (0..count).for_each(|number| node.leave(&format!("g{number}")));
    assert_eq!(node.assigned_with_late("waits"), 2_200);
}

#[test]
fn a_classic_assignment_that_does_not_fit_is_refused() {
    let mut node = Node::with(MemoryLimit::Members);
    let (_, error) = node.fill(|node, number| {
        let group_id = format!("g{number}");
        let protocol = join_group::JoinGroupRequestProtocol { name: "p".into(), metadata: Vec::new().into() };
        let join = JoinGroupRequest {
            group_id: group_id.as_str().into(),
            session_timeout_ms: 30_000,
            protocol_type: "connect".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let seq = node.world.submit(node.conn, encoded(3, &join));
        node.world.advance(1);
        let JoinGroupResponse { generation_id, member_id, .. } =
            node.world.response::<JoinGroupRequest<'_>>(node.conn, 3, seq).unwrap();

        let assignment = vec![0; 400_000].into();
        let assignments = vec![sync_group::SyncGroupRequestAssignment { member_id: member_id.clone(), assignment }];
        let sync =
            SyncGroupRequest { group_id: group_id.into(), generation_id, member_id, assignments, ..Default::default() };
        code(node.call(3, &sync).error_code)
    });
    assert_eq!(error, ErrorCode::GroupMaxSizeReached);
}

#[test]
fn new_transactional_ids_leave_room_for_transactions() {
    let mut node = Node::with(MemoryLimit::Transactions);
    let ids = Vec::from_iter((0..8).map(|number| format!("open-{number}")));
    let open = Vec::from_iter(ids.iter().map(|id| Transactional(id, node.init(id).unwrap())));
    let (_, error) = node.fill(|node, number| node.init(&format!("{number:0400}")).err().unwrap_or(ErrorCode::None));
    assert_eq!(error, ErrorCode::TransactionalIdAuthorizationFailed);

    let (count, error) = node.fill(|node, number| node.add_all(open[number as usize]));
    assert_eq!((count > 0, error), (true, ErrorCode::CoordinatorNotAvailable));
    let full = node.used();
    node.restart(1);
    assert_eq!(node.used(), full);

    assert_eq!(node.call(3, &open[0].end(true)).error_code, 0);
    node.world.advance(1_000);
    assert_eq!(node.add_all(open[count as usize]), ErrorCode::None);
}

#[test]
fn known_ids_run_transactions_while_loaded_ids_exceed_the_limit() {
    let mut node = Node::with(MemoryLimit::Transactions);
    let known = Transactional("known", node.init("known").unwrap());
    node.fill(|node, number| node.init(&format!("{number:0400}")).err().unwrap_or(ErrorCode::None));

    // The shard that loads them has a third of the limit.
    node.restart(3);
    assert_eq!(node.add_all(known), ErrorCode::None);
    assert_eq!(node.call(3, &known.end(true)).error_code, 0);
}

#[test]
fn new_producers_are_refused_until_old_ones_expire() {
    let mut node = Node::with(MemoryLimit::Producers);
    let (refused, error) = node.fill(|node, number| node.first_batch(number, 0).0);
    assert_eq!(error, ErrorCode::PolicyViolation);

    node.world.advance(3_600_000);
    assert_eq!(node.first_batch(0, 0), (ErrorCode::None, 0), "a late retry is still recognized");
    assert_eq!(node.first_batch(1, 1).0, ErrorCode::None);
    assert_eq!(node.first_batch(refused, 0).0, ErrorCode::PolicyViolation);

    node.world.change(&[record::config(ResourceType::Broker, "", "producer.id.expiration.ms", Some("1800000"))]);
    node.world.advance(10_001);
    assert_eq!(node.first_batch(refused, 0).0, ErrorCode::None);
}

#[test]
fn a_clock_jump_evicts_no_producer() {
    let mut node = Node::with(MemoryLimit::Producers);
    node.fill(|node, number| node.first_batch(number, 0).0);
    let full = node.used();

    node.world.now.wall_ms += 2 * 86_400_000;
    node.world.advance(10_001);
    assert_eq!(node.used(), full);
}

#[test]
fn markers_cannot_grow_the_producer_state_without_bound() {
    let mut node = Node::with(MemoryLimit::Producers);
    for number in 0..40 {
        let id = format!("x{number}");
        let transaction = Transactional(&id, node.init(&id).unwrap());
        assert_eq!(node.add_all(transaction), ErrorCode::None);
        assert_eq!(node.call(3, &transaction.end(true)).error_code, 0);
        node.world.advance(1);
        assert!(node.used() < MAX * 3 / 2, "{} bytes after {number} transactions", node.used());
    }
    assert!(node.used() > MAX * 3 / 4);
}

#[test]
fn consumers_fetch_without_a_session_until_one_is_unused() {
    let mut node = Node::with(MemoryLimit::FetchSessions);
    let open = |node: &mut Node, count| node.call(12, &FetchRequest { session_epoch: 0, ..fetch_of(0..count) });
    let small = open(&mut node, 1).session_id;
    node.fill(|node, _| match open(node, PARTITIONS) {
        FetchResponse { session_id: 0, responses, .. } if responses[0].partitions.len() == 200 => {
            ErrorCode::FetchSessionIdNotFound
        }
        _ => ErrorCode::None,
    });

    let grow = FetchRequest { session_id: small, session_epoch: 1, ..fetch_of(0..PARTITIONS) };
    assert_eq!(code(node.call(12, &grow).error_code), ErrorCode::FetchSessionIdNotFound);
    node.world.advance(120_001);
    assert_ne!(open(&mut node, PARTITIONS).session_id, 0);
}

#[test]
fn large_fetches_do_not_wait_beyond_the_limit() {
    let mut node = Node::with(MemoryLimit::Responses);
    let waits = |node: &mut Node, count| {
        let (conn, request) =
            (node.world.connect(0), FetchRequest { max_wait_ms: 500, min_bytes: 1, ..fetch_of(0..count) });
        let seq = node.world.submit(conn, encoded(12, &request));
        node.world.outcome(conn, seq).is_none()
    };
    node.fill(|node, _| if waits(node, PARTITIONS) { ErrorCode::None } else { ErrorCode::RequestTimedOut });
    assert!(node.world.controls.iter().any(|(_, it)| *it == Control::Mute(true)), "its client must not spin");
    assert!(waits(&mut node, 64));
    node.world.advance(500);
    assert_eq!(node.used(), 0);
}

#[test]
fn large_responses_that_the_network_cannot_send_count_against_the_limit() {
    let mut node = Node::with(MemoryLimit::Responses);
    (0..100).for_each(|partition| assert_eq!(node.commit("g", partition, 4_096), ErrorCode::None));
    let mut is_closed = |overcommit_bytes: usize| {
        node.world.brokers[0].record_network_overcommit(|| overcommit_bytes);
        let request = OffsetFetchRequest { group_id: "g".into(), topics: None, ..Default::default() };
        let conn = node.world.connect(0);
        matches!(node.world.ask(conn, encoded(7, &request)), Outcome::Close(_))
    };
    assert!((0..10).all(|_| !is_closed(0)));
    assert!((0..10).any(|_| is_closed(MAX)));
    assert!(!is_closed(0));
}

#[test]
fn describe_configs_stops_at_the_limit() {
    let mut node = Node::with(MemoryLimit::Responses);
    let names = Vec::from_iter((0..5_000).map(|number| format!("g{number}")));
    let resources = names.iter().flat_map(|name| requests::describe_configs(ResourceType::Group as i8, name).resources);
    let results =
        node.call(4, &DescribeConfigsRequest { resources: resources.collect(), ..Default::default() }).results;
    assert_eq!([0, 4_999].map(|index| code(results[index].error_code)), [ErrorCode::None, ErrorCode::InvalidRequest]);
}

#[test]
fn a_request_with_too_many_items_ends_its_connection() {
    let mut node = Node::with(MemoryLimit::Responses);
    let mut request = requests::offset_fetch("g", "t", 0);
    request.topics.as_mut().unwrap()[0].partition_indexes = (0..250_000).collect();
    let outcome = node.world.ask(node.conn, encoded(7, &request));
    assert!(matches!(outcome, Outcome::Close(reason) if reason.contains("more than 250000 items")));
}

#[test]
fn a_repeated_name_has_one_result() {
    let mut node = Node::with(MemoryLimit::Responses);
    let twice = || vec!["g".into(), "g".into()];
    assert_eq!(node.call(5, &DescribeGroupsRequest { groups: twice(), ..Default::default() }).groups.len(), 1);
    assert_eq!(
        node.call(1, &ConsumerGroupDescribeRequest { group_ids: twice(), ..Default::default() }).groups.len(),
        1
    );

    let mut metadata = requests::metadata("t");
    metadata.topics.as_mut().unwrap().extend_from_within(..);
    let topic_id = node.call(12, &metadata).topics[0].topic_id;
    let by_id = ["a", "b"].map(|name| metadata::MetadataRequestTopic { topic_id, name: Some(name.into()) });
    for request in [MetadataRequest { topics: Some(by_id.into()), ..Default::default() }, metadata] {
        assert_eq!(node.call(12, &request).topics.len(), 1);
    }

    let mut offsets = requests::offset_fetch("g", "t", 0);
    offsets.topics.as_mut().unwrap().extend_from_within(..);
    assert_eq!(node.call(7, &offsets).topics.iter().flat_map(|it| &it.partitions).count(), 1);
    let group = offset_fetch::OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() };
    assert_eq!(node.call(8, &OffsetFetchRequest { groups: vec![group; 2], ..Default::default() }).groups.len(), 1);

    let mut configs = requests::describe_configs(ResourceType::Topic as i8, "t");
    configs.resources.extend_from_within(..);
    assert_eq!(node.call(4, &configs).results.len(), 1);
    let topics = vec![describe_producers::TopicRequest { name: "t".into(), partition_indexes: vec![0, 0] }];
    assert_eq!(node.call(0, &DescribeProducersRequest { topics }).topics[0].partitions.len(), 1);
}

#[test]
fn share_members_are_charged_for_their_assignments_when_they_subscribe() {
    let mut node = Node::with(MemoryLimit::Members);
    let names = Vec::from_iter((0..500).map(|number| format!("later-{number}")));
    let (count, error) = node.fill(|node, number| {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: format!("m{number}").into(),
            subscribed_topic_names: Some(names.iter().map(|name| name.as_str().into()).collect()),
            ..Default::default()
        };
        code(node.call(1, &request).error_code)
    });
    assert_eq!((count < 8, error), (true, ErrorCode::GroupMaxSizeReached));
}
