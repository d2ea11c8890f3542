//! The controller quorum: describing its voters and observers, and adding and removing voters.

use crate::{Address, Client, Error};
use protocol::btree::CollectBTree;
use protocol::messages::add_raft_voter::Listener;
use protocol::messages::describe_quorum::{PartitionData, PartitionState, ReplicaState, TopicData};
use protocol::messages::{AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;

/// A snapshot of the quorum.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Quorum {
    pub leader: ReplicaState,
    pub epoch: i32,
    pub high_watermark: i64,
    /// The leader is among them, unless it is being removed.
    pub voters: Vec<ReplicaState>,
    pub observers: Vec<ReplicaState>,
    /// Names and addresses of the voters' listeners.
    pub listeners: BTreeMap<i32, Vec<(String, Address)>>,
}

/// The request for the metadata log.
pub fn request() -> DescribeQuorumRequest<'static> {
    let partitions = vec![PartitionData { partition_index: 0 }];
    DescribeQuorumRequest { topics: vec![TopicData { topic_name: "__cluster_metadata".into(), partitions }] }
}

/// Describes the quorum, as the active controller sees it.
pub fn describe(client: &mut Client) -> Result<Quorum, Error> {
    Quorum::new(&client.active(&request(), code)?.read())
}

/// Makes a controller a voter, and waits until that is committed. `listeners` are names with their addresses.
pub fn add_voter(client: &mut Client, id: i32, directory: Uuid, listeners: &[(String, Address)]) -> Result<(), Error> {
    let listeners =
        listeners.iter().map(|(name, at)| Listener { name: name.into(), host: (&at.host).into(), port: at.port });
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: client.settings().request_timeout_ms(),
        voter_id: id,
        voter_directory_id: directory,
        listeners: listeners.collect(),
        ack_when_committed: true,
    };
    let reply = client.active(&request, |response| response.error_code)?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), || format!("controller {id}"))
}

/// Removes a controller from the voters.
pub fn remove_voter(client: &mut Client, id: i32, directory: Uuid) -> Result<(), Error> {
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory };
    let reply = client.active(&request, |response| response.error_code)?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), || format!("controller {id}"))
}

/// The response's top-level error code, or else that of the metadata partition.
fn code(response: &DescribeQuorumResponse<'_>) -> i16 {
    log(response).filter(|_| response.error_code == 0).map_or(response.error_code, |log| log.error_code)
}

fn log<'r, 'a>(response: &'r DescribeQuorumResponse<'a>) -> Option<&'r PartitionState<'a>> {
    response.topics.first()?.partitions.first()
}

impl Quorum {
    /// Reads a response; fails if it names no leader.
    pub fn new(response: &DescribeQuorumResponse<'_>) -> Result<Self, Error> {
        let what = || "the quorum".to_owned();
        let messages = [response.error_message.as_deref(), log(response).and_then(|log| log.error_message.as_deref())];
        Error::check(code(response), messages.into_iter().flatten().find(|text| !text.is_empty()), what)?;
        let no_leader = || Error::refused(ErrorCode::LeaderNotAvailable, what());
        let log = log(response).ok_or_else(no_leader)?;
        let leader = log.current_voters.iter().chain(&log.observers).find(|node| node.replica_id == log.leader_id);
        let listeners = response.nodes.iter().map(|node| {
            let named = node.listeners.iter().map(|at| (at.name.to_string(), Address::new(&*at.host, at.port)));
            (node.node_id, named.collect())
        });
        Ok(Quorum {
            leader: leader.ok_or_else(no_leader)?.clone(),
            epoch: log.leader_epoch,
            high_watermark: log.high_watermark,
            voters: log.current_voters.clone(),
            observers: log.observers.clone(),
            listeners: listeners.collect_map(),
        })
    }

    /// A replica's lag behind the leader's log end, in records.
    pub fn lag(&self, replica: &ReplicaState) -> i64 {
        self.leader.log_end_offset.saturating_sub(replica.log_end_offset)
    }

    /// The age of a timestamp by the leader's clock, or `None` if it is unset.
    pub fn age_ms(&self, timestamp: i64) -> Option<i64> {
        let now = self.leader.last_caught_up_timestamp;
        (now >= 0 && timestamp >= 0).then(|| now - timestamp)
    }
}
