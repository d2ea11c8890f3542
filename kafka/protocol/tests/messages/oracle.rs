//! Ringlog and the `kafka-protocol` crate must read and write the same bytes.

use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, Message as _, VersionRange};
use protocol::{Reader, messages::*};

use crate::codec::{Message, message};

const SAMPLES: u64 = 30;

type Rewrite = fn(&mut &[u8], i16) -> Result<Vec<u8>, Box<dyn std::error::Error>>;

/// Decodes and encodes a message with the other implementation.
fn rewrite<T: Decodable + Encodable>(bytes: &mut &[u8], version: i16) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
    let mut written = Vec::new();
    T::decode(bytes, version)?.encode(&mut written, version)?;
    Ok(written)
}

fn compare(Message { name, versions, codec }: &Message, known: VersionRange, rewrite: Rewrite) {
    for version in versions.iter().filter(|v| (known.min..=known.max).contains(v)) {
        for seed in 0..SAMPLES {
            let what = format!("{name} v{version} seed {seed}");
            let ours = codec.encode(Some(seed), version).unwrap();
            let mut rest = ours;
            let written = rewrite(&mut rest, version).unwrap_or_else(|e| panic!("{what}: {e}"));
            assert!(rest.is_empty(), "{what}: {} bytes left", rest.len());
            assert_eq!(written, ours, "{what}");
            assert_eq!(codec.decodes_to(&mut Reader::new(ours), Some(seed), version), Ok(true), "{what}");
        }
    }
}

macro_rules! oracle {
    ($($message:ident)*) => {$(
        compare(message!($message), theirs::$message::VERSIONS, rewrite::<theirs::$message>);
    )*};
}

#[test]
fn produce_and_fetch() {
    oracle!(ProduceRequest ProduceResponse FetchRequest FetchResponse ListOffsetsRequest ListOffsetsResponse);
    oracle!(OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse InitProducerIdRequest InitProducerIdResponse);
    oracle!(DeleteRecordsRequest DeleteRecordsResponse);
}

#[test]
fn groups() {
    oracle!(OffsetCommitRequest OffsetCommitResponse OffsetFetchRequest OffsetFetchResponse);
    oracle!(FindCoordinatorRequest FindCoordinatorResponse JoinGroupRequest JoinGroupResponse);
    oracle!(HeartbeatRequest HeartbeatResponse LeaveGroupRequest LeaveGroupResponse);
    oracle!(SyncGroupRequest SyncGroupResponse DescribeGroupsRequest DescribeGroupsResponse);
    oracle!(ListGroupsRequest ListGroupsResponse DeleteGroupsRequest DeleteGroupsResponse);
    oracle!(OffsetDeleteRequest OffsetDeleteResponse ConsumerProtocolSubscription ConsumerProtocolAssignment);
}

#[test]
fn metadata_and_administration() {
    oracle!(ApiVersionsRequest ApiVersionsResponse MetadataRequest MetadataResponse);
    oracle!(CreateTopicsRequest CreateTopicsResponse DeleteTopicsRequest DeleteTopicsResponse);
    oracle!(CreatePartitionsRequest CreatePartitionsResponse DescribeClusterRequest DescribeClusterResponse);
    oracle!(DescribeConfigsRequest DescribeConfigsResponse AlterConfigsRequest AlterConfigsResponse);
    oracle!(IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse);
    oracle!(DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse);
    oracle!(DescribeLogDirsRequest DescribeLogDirsResponse);
}

#[test]
fn transactions_and_security() {
    oracle!(AddPartitionsToTxnRequest AddPartitionsToTxnResponse AddOffsetsToTxnRequest AddOffsetsToTxnResponse);
    oracle!(EndTxnRequest EndTxnResponse WriteTxnMarkersRequest WriteTxnMarkersResponse);
    oracle!(TxnOffsetCommitRequest TxnOffsetCommitResponse DescribeTransactionsRequest DescribeTransactionsResponse);
    oracle!(ListTransactionsRequest ListTransactionsResponse SaslHandshakeRequest SaslHandshakeResponse);
    oracle!(SaslAuthenticateRequest SaslAuthenticateResponse DescribeAclsRequest DescribeAclsResponse);
    oracle!(CreateAclsRequest CreateAclsResponse DeleteAclsRequest DeleteAclsResponse);
    oracle!(CreateDelegationTokenRequest CreateDelegationTokenResponse RenewDelegationTokenRequest RenewDelegationTokenResponse);
    oracle!(ExpireDelegationTokenRequest ExpireDelegationTokenResponse DescribeDelegationTokenRequest DescribeDelegationTokenResponse);
    oracle!(DescribeClientQuotasRequest DescribeClientQuotasResponse AlterClientQuotasRequest AlterClientQuotasResponse);
    oracle!(DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse);
}

#[test]
fn operations() {
    oracle!(AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse ElectLeadersRequest ElectLeadersResponse);
    oracle!(AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse);
    oracle!(ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse DescribeQuorumRequest DescribeQuorumResponse);
    oracle!(UpdateFeaturesRequest UpdateFeaturesResponse DescribeProducersRequest DescribeProducersResponse);
    oracle!(UnregisterBrokerRequest UnregisterBrokerResponse AddRaftVoterRequest AddRaftVoterResponse);
    oracle!(RemoveRaftVoterRequest RemoveRaftVoterResponse GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse);
    oracle!(PushTelemetryRequest PushTelemetryResponse);
}

#[test]
fn new_kinds_of_groups() {
    oracle!(ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse);
    oracle!(ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse ShareGroupDescribeRequest ShareGroupDescribeResponse);
    oracle!(ShareFetchRequest ShareFetchResponse ShareAcknowledgeRequest ShareAcknowledgeResponse);
    oracle!(InitializeShareGroupStateRequest InitializeShareGroupStateResponse ReadShareGroupStateRequest ReadShareGroupStateResponse);
    oracle!(WriteShareGroupStateRequest WriteShareGroupStateResponse DeleteShareGroupStateRequest DeleteShareGroupStateResponse);
    oracle!(ReadShareGroupStateSummaryRequest ReadShareGroupStateSummaryResponse);
}

#[test]
fn between_nodes() {
    oracle!(VoteRequest VoteResponse BeginQuorumEpochRequest BeginQuorumEpochResponse);
    oracle!(EndQuorumEpochRequest EndQuorumEpochResponse FetchSnapshotRequest FetchSnapshotResponse);
    oracle!(UpdateRaftVoterRequest UpdateRaftVoterResponse AlterPartitionRequest AlterPartitionResponse);
    oracle!(EnvelopeRequest EnvelopeResponse BrokerRegistrationRequest BrokerRegistrationResponse);
    oracle!(BrokerHeartbeatRequest BrokerHeartbeatResponse AllocateProducerIdsRequest AllocateProducerIdsResponse);
    oracle!(ControllerRegistrationRequest ControllerRegistrationResponse AssignReplicasToDirsRequest AssignReplicasToDirsResponse);
}
