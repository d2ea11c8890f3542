//! What administrators' tools ask any broker, answered as by a Kafka without authorizer, users, quotas and transactions. If this
//! breaks, such tools fail before they begin.

use broker::ConnId;
use broker::testing::{Call, World, body_of};
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition, ReassignableTopic,
};
use protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use protocol::messages::describe_client_quotas::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use protocol::messages::describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse, PartitionData, TopicData};
use protocol::messages::describe_transactions::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, UserName,
};
use protocol::messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, TopicPartitions};
use protocol::messages::keys::{ApiKey, supported};
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use protocol::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use protocol::{ErrorCode, Reader};

/// A broker with its metadata, and a topic `t` of two partitions.
fn world_with_topic() -> (World, ConnId) {
    let mut world = World::new(2, 1);
    let now = world.now;
    world.brokers.iter_mut().for_each(|broker| broker.start(now));
    world.run();
    let conn = world.connect(0);
    let topic = CreatableTopic { name: "t".into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, validate_only: false };
    world.ask(conn, Call::new(ApiKey::CreateTopics, 5).frame(|w, v| request.encode(w, v)));
    (world, conn)
}

/// Asks in every version and hands each answer to `check`.
macro_rules! each_version {
    ($key:ident, $request:expr => $response:ident, $check:expr) => {{
        let range = supported(ApiKey::$key).expect("it is Kafka's");
        for version in range.min..=range.max {
            let (mut world, conn) = world_with_topic();
            let request = $request;
            let outcome = world.ask(conn, Call::new(ApiKey::$key, version).frame(|w, v| request.encode(w, v)));
            let body = body_of(&outcome, ApiKey::$key, version);
            let response = $response::decode(&mut Reader::new(body), version).expect("the answer can be read");
            $check(response, version);
        }
    }};
}

#[test]
fn lists_are_empty() {
    each_version!(ListPartitionReassignments, ListPartitionReassignmentsRequest::default() => ListPartitionReassignmentsResponse,
    |response: ListPartitionReassignmentsResponse<'_>, _| {
        assert_eq!((response.error_code, response.error_message, response.topics.len()), (0, None, 0));
    });
    each_version!(DescribeClientQuotas, DescribeClientQuotasRequest::default() => DescribeClientQuotasResponse,
    |response: DescribeClientQuotasResponse<'_>, _| {
        assert_eq!((response.error_code, response.entries.map(|all| all.len())), (0, Some(0)));
    });
    let filter = ListTransactionsRequest { state_filters: vec!["Ongoing".into(), "Odd".into()], ..Default::default() };
    each_version!(ListTransactions, filter.clone() => ListTransactionsResponse, |response: ListTransactionsResponse<'_>, _| {
        let unknown: Vec<&str> = response.unknown_state_filters.iter().map(|state| &**state).collect();
        assert_eq!((response.error_code, response.transaction_states.len(), unknown), (0, 0, vec!["Odd"]));
    });
}

#[test]
fn nobody_is_known() {
    let users = |names: &[&'static str]| {
        let users = names.iter().map(|name| UserName { name: (*name).into() });
        DescribeUserScramCredentialsRequest { users: Some(users.collect()) }
    };
    each_version!(DescribeUserScramCredentials, users(&["a", "b", "a"]) => DescribeUserScramCredentialsResponse,
    |response: DescribeUserScramCredentialsResponse<'_>, _| {
        let results: Vec<_> = response.results.iter().map(|result| (&*result.user, result.error_code)).collect();
        let (twice, nobody) = (ErrorCode::DuplicateResource.code(), ErrorCode::ResourceNotFound.code());
        assert_eq!((response.error_code, results), (0, vec![("a", twice), ("b", nobody)]));
    });
    let request = DescribeTransactionsRequest { transactional_ids: vec!["x".into()] };
    each_version!(DescribeTransactions, request.clone() => DescribeTransactionsResponse,
    |response: DescribeTransactionsResponse<'_>, _| {
        let state = &response.transaction_states[0];
        let code = ErrorCode::NotCoordinator.code();
        assert_eq!((&*state.transactional_id, state.error_code), ("x", code));
    });
    each_version!(DescribeAcls, DescribeAclsRequest { resource_type_filter: 1, pattern_type_filter: 3, operation: 1, permission_type: 1, ..Default::default() } => DescribeAclsResponse,
    |response: DescribeAclsResponse<'_>, _| {
        assert_eq!(response.error_code, ErrorCode::SecurityDisabled.code(), "MirrorMaker goes on without ACLs");
    });
}

#[test]
fn every_partition_has_its_leader() {
    let asked = TopicPartitions { topic: "t".into(), partitions: vec![1, 2] };
    let request = ElectLeadersRequest { topic_partitions: Some(vec![asked]), ..Default::default() };
    each_version!(ElectLeaders, request.clone() => ElectLeadersResponse, |response: ElectLeadersResponse<'_>, _| {
        let results = &response.replica_election_results[0].partition_result;
        let codes: Vec<_> = results.iter().map(|result| (result.partition_id, result.error_code)).collect();
        let (fine, unknown) = (ErrorCode::ElectionNotNeeded.code(), ErrorCode::UnknownTopicOrPartition.code());
        assert_eq!((response.error_code, codes), (0, vec![(1, fine), (2, unknown)]));
    });
    let all = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    each_version!(ElectLeaders, all.clone() => ElectLeadersResponse, |response: ElectLeadersResponse<'_>, _| {
        let results = response.replica_election_results;
        assert!(results.iter().all(|topic| topic.partition_result.is_empty()), "none needs an election");
    });
}

#[test]
fn replicas_stay_where_they_are() {
    let to = |partition_index, replicas: Option<&[i32]>| ReassignablePartition {
        partition_index,
        replicas: replicas.map(<[i32]>::to_vec),
    };
    let partitions = vec![to(0, Some(&[1])), to(1, Some(&[9])), to(0, Some(&[])), to(0, None), to(7, Some(&[1]))];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    each_version!(AlterPartitionReassignments, request.clone() => AlterPartitionReassignmentsResponse,
    |response: AlterPartitionReassignmentsResponse<'_>, _| {
        let codes: Vec<_> = response.responses[0].partitions.iter().map(|result| result.error_code).collect();
        let invalid = ErrorCode::InvalidReplicaAssignment;
        let (idle, unknown) = (ErrorCode::NoReassignmentInProgress, ErrorCode::UnknownTopicOrPartition);
        assert_eq!(codes, [ErrorCode::None, invalid, invalid, idle, unknown].map(|code| code.code()));
    });
}

#[test]
fn the_quorum_is_one_voter_that_has_caught_up() {
    let asked = |topic_name: &'static str| TopicData {
        topic_name: topic_name.into(),
        partitions: vec![PartitionData { partition_index: 0 }],
    };
    let request = DescribeQuorumRequest { topics: vec![asked("t")] };
    each_version!(DescribeQuorum, request.clone() => DescribeQuorumResponse, |response: DescribeQuorumResponse<'_>, _| {
        assert_eq!(response.error_code, ErrorCode::UnknownTopicOrPartition.code());
    });

    let request = DescribeQuorumRequest { topics: vec![asked("__cluster_metadata")] };
    each_version!(DescribeQuorum, request.clone() => DescribeQuorumResponse, |response: DescribeQuorumResponse<'_>, version| {
        let quorum = &response.topics[0].partitions[0];
        let [voter] = &quorum.current_voters[..] else { panic!("{quorum:?}") };
        assert_eq!((response.error_code, quorum.error_code, quorum.leader_id, voter.replica_id), (0, 0, 1, 1));
        assert!(quorum.high_watermark > 0 && voter.log_end_offset == quorum.high_watermark);
        assert_eq!(response.nodes.len(), usize::from(version >= 2));
    });
}
