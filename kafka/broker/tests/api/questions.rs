//! The admin requests that tools send to any broker get the responses of a Kafka without an authorizer, users, quotas
//! or transactions. If this breaks, such tools fail at their first request.

use crate::calls::Calls;
use broker::ConnId;
use broker::testing::World;
use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::messages::describe_acls::DescribeAclsRequest;
use protocol::messages::describe_client_quotas::DescribeClientQuotasRequest;
use protocol::messages::describe_quorum::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::messages::describe_transactions::DescribeTransactionsRequest;
use protocol::messages::describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};
use protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use protocol::messages::keys::supported;
use protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use protocol::messages::list_transactions::ListTransactionsRequest;

/// A broker with its metadata, and a topic `t` of two partitions.
fn world_with_topic() -> (World, ConnId) {
    let mut world = World::new(2, 1).started();
    let conn = world.connect(0);
    world.call(conn, 5, &requests::create_topic("t", 2, 1, &[]));
    (world, conn)
}

/// Sends the request in every version, and passes each response to `check`.
#[expect(clippy::expect_used, reason = "a test helper")]
fn each_version<Q: protocol::client::Api>(request: &Q, check: impl Fn(Q::Response<'static>, i16)) {
    let range = supported(Q::KEY).expect("it is Kafka's");
    for version in range.min..=range.max {
        let (mut world, conn) = world_with_topic();
        check(world.call(conn, version, request), version);
    }
}

#[test]
fn lists_are_empty() {
    each_version(&ListPartitionReassignmentsRequest::default(), |response, _| {
        assert_eq!((response.error_code, response.error_message, response.topics.len()), (0, None, 0));
    });
    each_version(&DescribeClientQuotasRequest::default(), |response, _| {
        assert_eq!((response.error_code, response.entries.map(|all| all.len())), (0, Some(0)));
    });
    let filter = ListTransactionsRequest { state_filters: vec!["Ongoing".into(), "Odd".into()], ..Default::default() };
    each_version(&filter, |response, _| {
        let unknown: Vec<&str> = response.unknown_state_filters.iter().map(|state| &**state).collect();
        assert_eq!((response.error_code, response.transaction_states.len(), unknown), (0, 0, vec!["Odd"]));
    });
}

#[test]
fn no_users_transactions_or_acls_exist() {
    let users = |names: &[&'static str]| {
        let users = names.iter().map(|name| UserName { name: (*name).into() });
        DescribeUserScramCredentialsRequest { users: Some(users.collect()) }
    };
    each_version(&users(&["a", "b", "a"]), |response, _| {
        let results: Vec<_> = response.results.iter().map(|result| (&*result.user, result.error_code)).collect();
        let (duplicate, not_found) = (ErrorCode::DuplicateResource.code(), ErrorCode::ResourceNotFound.code());
        assert_eq!((response.error_code, results), (0, vec![("a", duplicate), ("b", not_found)]));
    });
    let request = DescribeTransactionsRequest { transactional_ids: vec!["x".into()] };
    each_version(&request, |response, _| {
        let state = &response.transaction_states[0];
        let code = ErrorCode::NotCoordinator.code();
        assert_eq!((&*state.transactional_id, state.error_code), ("x", code));
    });
    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 3,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    each_version(&any, |response, _| {
        assert_eq!(response.error_code, ErrorCode::SecurityDisabled.code(), "MirrorMaker goes on without ACLs");
    });
}

#[test]
fn no_partition_needs_an_election() {
    let asked = TopicPartitions { topic: "t".into(), partitions: vec![1, 2] };
    let request = ElectLeadersRequest { topic_partitions: Some(vec![asked]), ..Default::default() };
    each_version(&request, |response, _| {
        let results = &response.replica_election_results[0].partition_result;
        let codes: Vec<_> = results.iter().map(|result| (result.partition_id, result.error_code)).collect();
        let (fine, unknown) = (ErrorCode::ElectionNotNeeded.code(), ErrorCode::UnknownTopicOrPartition.code());
        assert_eq!((response.error_code, codes), (0, vec![(1, fine), (2, unknown)]));
    });
    let all = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    each_version(&all, |response, _| {
        let results = response.replica_election_results;
        assert!(results.iter().all(|topic| topic.partition_result.is_empty()), "none needs an election");
    });
}

#[test]
fn reassignments_on_a_single_node_change_nothing() {
    let to = |partition_index, replicas: Option<&[i32]>| ReassignablePartition {
        partition_index,
        replicas: replicas.map(<[i32]>::to_vec),
    };
    let partitions = vec![to(0, Some(&[1])), to(1, Some(&[9])), to(0, Some(&[])), to(0, None), to(7, Some(&[1]))];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    each_version(&request, |response, _| {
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
    each_version(&request, |response, _| {
        assert_eq!(response.error_code, ErrorCode::UnknownTopicOrPartition.code());
    });

    let request = DescribeQuorumRequest { topics: vec![asked("__cluster_metadata")] };
    each_version(&request, |response, version| {
        let quorum = &response.topics[0].partitions[0];
        let [voter] = &quorum.current_voters[..] else { panic!("{quorum:?}") };
        assert_eq!((response.error_code, quorum.error_code, quorum.leader_id, voter.replica_id), (0, 0, 1, 1));
        assert!(quorum.high_watermark > 0 && voter.log_end_offset == quorum.high_watermark);
        assert_eq!(response.nodes.len(), usize::from(version >= 2));
    });
}
