//! The identities of the test nodes, and builders for the messages that tests send on behalf of a peer.

use protocol::batch::BatchBuilder;
use protocol::messages::*;
use protocol::{Records, Uuid, Writer};

use super::*;

pub(crate) const LISTENER: &str = "CONTROLLER";
pub(crate) const CLUSTER_ID: &str = "Ringlog_quorum_tests_A";

pub(crate) fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id, directory_id: Uuid([id as u8; 16]) }
}

/// On the virtual network a node's port is its id.
pub(crate) fn endpoints(id: i32) -> Endpoints {
    Endpoints::new([(LISTENER, "node", id as u16)]).unwrap()
}

pub(crate) fn config(id: i32) -> Config {
    Config {
        cluster_id: CLUSTER_ID.into(),
        local: key(id),
        listener: LISTENER.into(),
        endpoints: endpoints(id),
        static_voters: VoterSet::default(),
        bootstrap_servers: Vec::new(),
        auto_join: false,
        founds_unanimously: false,
        fetch_bytes_max: 1 << 20,
        timeouts: Timeouts::default(),
        seed: id as u64,
    }
}

pub(crate) fn batch(base_offset: i64, epoch: i32, wall_ms: i64, values: &[Vec<u8>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new().position(base_offset, epoch);
    values.iter().for_each(|value| builder.append(wall_ms, None, Some(value), &[]));
    builder.build()
}

pub(crate) fn encoded(encode: impl FnOnce(&mut Writer) -> Result<(), protocol::EncodeError>) -> Option<Vec<u8>> {
    let mut writer = Writer::new();
    encode(&mut writer).ok().map(|()| writer.into_bytes().unwrap())
}

pub(crate) fn versions_of(key: ApiKey) -> &'static protocol::ApiVersionRow {
    VERSIONS.iter().find(|row| row.key == key).unwrap()
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Ballot {
    PreVote,
    Vote,
}

pub(crate) fn vote(
    ballot: Ballot,
    from: ReplicaKey,
    to: ReplicaKey,
    epoch: i32,
    end: OffsetAndEpoch,
) -> Request<'static> {
    let partition = vote::PartitionData {
        partition_index: 0,
        replica_epoch: epoch,
        replica_id: from.id,
        replica_directory_id: from.directory_id,
        voter_directory_id: to.directory_id,
        last_offset_epoch: end.epoch,
        last_offset: end.offset,
        pre_vote: ballot == Ballot::PreVote,
    };
    let topics = vec![vote::TopicData { topic_name: TOPIC.into(), partitions: vec![partition] }];
    Request::Vote(VoteRequest { cluster_id: None, voter_id: to.id, topics })
}

pub(crate) fn granted(leader_epoch: i32) -> Response<'static> {
    let partition = vote::PartitionResult { leader_id: -1, leader_epoch, vote_granted: true, ..Default::default() };
    let topics = vec![vote::TopicResult { topic_name: TOPIC.into(), partitions: vec![partition] }];
    Response::Vote(VoteResponse { topics, ..Default::default() })
}

pub(crate) fn begin_epoch(leader_id: i32, leader_epoch: i32, listeners: &[&'static str]) -> Request<'static> {
    use begin_quorum_epoch::{LeaderEndpoint, PartitionData, TopicData};
    let partitions = vec![PartitionData { leader_id, leader_epoch, ..Default::default() }];
    let endpoint =
        |name: &&'static str| LeaderEndpoint { name: (*name).into(), host: "node".into(), port: leader_id as u16 };
    Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
        topics: vec![TopicData { topic_name: TOPIC.into(), partitions }],
        leader_endpoints: listeners.iter().map(endpoint).collect(),
        ..Default::default()
    })
}

pub(crate) fn fetch(from: ReplicaKey, epoch: i32, end: OffsetAndEpoch, high_watermark: i64) -> Request<'static> {
    let partition = fetch::FetchPartition {
        current_leader_epoch: epoch,
        fetch_offset: end.offset,
        last_fetched_epoch: end.epoch,
        replica_directory_id: from.directory_id,
        high_watermark,
        ..Default::default()
    };
    Request::Fetch(FetchRequest {
        replica_state: fetch::ReplicaState { replica_id: from.id, replica_epoch: -1 },
        max_wait_ms: 500,
        topics: vec![fetch::FetchTopic { topic_id: TOPIC_ID, partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    })
}

/// A Fetch response from node 1, the leader of epoch 1.
pub(crate) fn fetched<'a>(records: &'a [u8], edit: impl FnOnce(&mut fetch::PartitionData<'a>)) -> Response<'a> {
    let current_leader = fetch::LeaderIdAndEpoch { leader_id: 1, leader_epoch: 1 };
    let mut partition = fetch::PartitionData { current_leader, records: Records::Bytes(records), ..Default::default() };
    edit(&mut partition);
    let topic = fetch::FetchableTopicResponse { topic_id: TOPIC_ID, partitions: vec![partition], ..Default::default() };
    Response::Fetch(FetchResponse { responses: vec![topic], ..Default::default() })
}

pub(crate) fn fetch_snapshot(epoch: i32, id: OffsetAndEpoch, position: i64) -> Request<'static> {
    use fetch_snapshot::{PartitionSnapshot, SnapshotId, TopicSnapshot};
    let snapshot_id = SnapshotId { end_offset: id.offset, epoch: id.epoch };
    let partitions =
        vec![PartitionSnapshot { current_leader_epoch: epoch, snapshot_id, position, ..Default::default() }];
    Request::FetchSnapshot(FetchSnapshotRequest {
        topics: vec![TopicSnapshot { name: TOPIC.into(), partitions }],
        ..Default::default()
    })
}

pub(crate) fn add_voter(key: ReplicaKey) -> Request<'static> {
    add_voter_at(key, &Address { host: "node".into(), port: key.id as u16 })
}

pub(crate) fn add_voter_at(key: ReplicaKey, at: &Address) -> Request<'static> {
    Request::AddRaftVoter(AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 10_000,
        voter_id: key.id,
        voter_directory_id: key.directory_id,
        listeners: vec![add_raft_voter::Listener {
            name: LISTENER.into(),
            host: at.host.clone().into(),
            port: at.port,
        }],
        ack_when_committed: true,
    })
}

pub(crate) fn remove_voter(key: ReplicaKey) -> Request<'static> {
    Request::RemoveRaftVoter(RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: key.id,
        voter_directory_id: key.directory_id,
    })
}

pub(crate) fn describe() -> Request<'static> {
    let topic = describe_quorum::TopicData { topic_name: TOPIC.into(), partitions: vec![Default::default()] };
    Request::DescribeQuorum(DescribeQuorumRequest { topics: vec![topic] })
}

/// The top-level error if there is one, and otherwise the partition's.
pub(crate) fn error_in(reply: &Reply) -> ErrorCode {
    let code = match reply.response() {
        response if response.error() != ErrorCode::None => return response.error(),
        Response::Vote(it) => it.topics[0].partitions[0].error_code,
        Response::BeginQuorumEpoch(it) => it.topics[0].partitions[0].error_code,
        Response::EndQuorumEpoch(it) => it.topics[0].partitions[0].error_code,
        Response::DescribeQuorum(it) => it.topics[0].partitions[0].error_code,
        Response::FetchSnapshot(it) => it.topics[0].partitions[0].error_code,
        Response::Fetch(it) => it.responses[0].partitions[0].error_code,
        _ => 0,
    };
    code.try_into().unwrap()
}

pub(crate) fn is_granted(reply: &Reply) -> bool {
    matches!(reply.response(), Response::Vote(it) if it.topics[0].partitions[0].vote_granted)
}

pub(crate) fn fetched_in(reply: &Reply) -> fetch::PartitionData<'_> {
    let Response::Fetch(mut it) = reply.response() else { panic!("{reply:?}") };
    it.responses.remove(0).partitions.remove(0)
}
