//! Requests of the classic group protocol: JoinGroup, SyncGroup, Heartbeat, LeaveGroup and members' offset commits.
//! Commits without membership are in [`admin`](super::admin).

use super::Client;
use protocol::client::{Answer, InFlight};
use protocol::messages::{
    api_versions, delete_groups, heartbeat, join_group, leave_group, offset_commit, offset_delete, offset_fetch,
    sync_group,
};

pub const REBALANCE_IN_PROGRESS: i16 = 27;
pub const GROUP_MAX_SIZE_REACHED: i16 = 81;
/// The client must join again with the member id in the response.
pub const MEMBER_ID_REQUIRED: i16 = 79;

/// The first version with static members.
const JOIN: i16 = 5;

/// A JoinGroup request.
#[derive(Clone, Copy, Debug)]
pub struct Join<'a> {
    pub group: &'a str,
    pub member: &'a str,
    pub instance: Option<&'a str>,
    pub session_timeout_ms: i32,
    pub protocol_type: &'a str,
    /// The member's protocol metadata.
    pub metadata: &'a [u8],
}

/// A group, its error code, and the topics it has offsets of.
pub type GroupOffsets = (String, i16, Vec<(String, i64)>);

impl<'a> Join<'a> {
    /// The request of a consumer that has no member id yet and an empty subscription.
    pub fn of(group: &'a str) -> Join<'a> {
        let metadata = b"\0\0\0\0\0\0\0\0\0\0";
        Join { group, member: "", instance: None, session_timeout_ms: 300_000, protocol_type: "consumer", metadata }
    }
}

/// A JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub error: i16,
    pub generation: i32,
    pub member: String,
    pub leader: String,
    pub members: usize,
}

impl Client {
    /// Sends ApiVersions with this client software name, as clients do first.
    pub fn announce_software(&mut self, software: &str) {
        let request = api_versions::ApiVersionsRequest {
            client_software_name: software.into(),
            client_software_version: "4.3.1".into(),
        };
        self.ask(3, &request);
    }

    /// Sends a Heartbeat without waiting for its response.
    pub fn send_heartbeat(&mut self, group: &str, member: &str, instance: Option<&str>, generation: i32) -> InFlight {
        let request = heartbeat::HeartbeatRequest {
            group_id: group.into(),
            generation_id: generation,
            member_id: member.into(),
            group_instance_id: instance.map(Into::into),
        };
        self.send(3, &request)
    }

    /// Reads the next Heartbeat response. Returns its error code.
    pub fn heartbeat_response(&mut self) -> i16 {
        self.read_response::<heartbeat::HeartbeatRequest<'_>>(3).read().error_code
    }

    /// Sends a JoinGroup without waiting for its response, which may take a whole rebalance.
    pub fn send_join(&mut self, join: &Join<'_>) {
        let protocols = vec![join_group::JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: join.metadata.to_vec().into(),
        }];
        let request = join_group::JoinGroupRequest {
            group_id: join.group.into(),
            session_timeout_ms: join.session_timeout_ms,
            rebalance_timeout_ms: 300_000,
            member_id: join.member.into(),
            group_instance_id: join.instance.map(Into::into),
            protocol_type: join.protocol_type.into(),
            protocols,
            ..Default::default()
        };
        self.send(JOIN, &request);
    }

    /// Reads the next JoinGroup response.
    pub fn joined(&mut self) -> Joined {
        let reply = self.read_response::<join_group::JoinGroupRequest<'_>>(JOIN);
        let response = reply.read();
        Joined {
            error: response.error_code,
            generation: response.generation_id,
            member: response.member_id.into_owned(),
            leader: response.leader.into_owned(),
            members: response.members.len(),
        }
    }

    /// Sends one JoinGroup and returns its response, without retries.
    pub fn join_once(&mut self, join: &Join<'_>) -> Joined {
        self.send_join(join);
        self.joined()
    }

    /// Joins as clients do: finds the coordinator, obtains a member id if needed, and joins with it.
    pub fn join(&mut self, join: &Join<'_>) -> Joined {
        super::retry("a coordinator", || {
            self.find_coordinator(join.group);
            let reported = self.join_once(join);
            match reported.error {
                MEMBER_ID_REQUIRED => Ok(self.join_once(&Join { member: &reported.member, ..*join })),
                14..=16 => Err(reported),
                _ => Ok(reported),
            }
        })
    }

    /// Joins and syncs as the only member of a group. Returns the member id and the generation.
    pub fn join_as_only_member(&mut self, join: &Join<'_>) -> (String, i32) {
        let joined = self.join(join);
        assert_eq!((joined.error, &joined.leader, joined.members), (0, &joined.member, 1));
        let synced = self.sync(join.group, &joined.member, joined.generation, &[(&joined.member, b"mine")]);
        assert_eq!(synced, (0, b"mine".to_vec()));
        (joined.member, joined.generation)
    }

    /// SyncGroup: error code and assignment.
    pub fn sync(&mut self, group: &str, member: &str, generation: i32, assigned: &[(&str, &[u8])]) -> (i16, Vec<u8>) {
        let version = 3;
        let assignments = assigned.iter().map(|&(member, assignment)| sync_group::SyncGroupRequestAssignment {
            member_id: member.into(),
            assignment: assignment.to_vec().into(),
        });
        let request = sync_group::SyncGroupRequest {
            group_id: group.into(),
            generation_id: generation,
            member_id: member.into(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        let reply = self.ask(version, &request);
        let response = reply.read();
        (response.error_code, response.assignment.to_vec())
    }

    /// Sends a Heartbeat. Returns the error code.
    pub fn heartbeat(&mut self, group: &str, member: &str, instance: Option<&str>, generation: i32) -> i16 {
        let sent = self.send_heartbeat(group, member, instance, generation);
        Answer::<heartbeat::HeartbeatRequest<'_>>::new(&sent, self.receive()).expect("the response").read().error_code
    }

    /// Sends LeaveGroup for one member. Returns the error code.
    pub fn leave(&mut self, group: &str, member: &str) -> i16 {
        let version = 3;
        let members = vec![leave_group::MemberIdentity { member_id: member.into(), ..Default::default() }];
        let request = leave_group::LeaveGroupRequest { group_id: group.into(), members, ..Default::default() };
        let reply = self.ask(version, &request);
        let response = reply.read();
        let of_member = response.members.first().map_or(0, |member| member.error_code);
        if response.error_code == 0 { of_member } else { response.error_code }
    }

    /// Commits as a member. Returns the error code.
    pub fn commit_as(
        &mut self,
        (group, member, generation): (&str, &str, i32),
        instance: Option<&str>,
        topic: &str,
        offset: i64,
    ) -> i16 {
        let version = 7;
        let request = offset_commit::OffsetCommitRequest {
            generation_id_or_member_epoch: generation,
            member_id: member.into(),
            group_instance_id: instance.map(Into::into),
            ..requests::offset_commit(group, topic, 0, offset)
        };
        self.ask(version, &request).read().topics[0].partitions[0].error_code
    }

    /// Commits an offset with its own retention time, as clients could before KIP-211. Returns the error code.
    pub fn commit_with_retention(&mut self, group: &str, topic: &str, offset: i64, retention_time_ms: i64) -> i16 {
        let version = 4;
        let request = offset_commit::OffsetCommitRequest {
            retention_time_ms,
            ..requests::offset_commit(group, topic, 0, offset)
        };
        self.ask(version, &request).read().topics[0].partitions[0].error_code
    }

    /// Fetches the offsets of several groups in one request. Returns each group's error code and its offsets for
    /// partition 0 of each topic.
    pub fn offsets_of(&mut self, groups: &[&str], require_stable: bool) -> Vec<GroupOffsets> {
        let version = 8;
        let groups = groups.iter().map(|&group| offset_fetch::OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: None,
            ..Default::default()
        });
        let request =
            offset_fetch::OffsetFetchRequest { groups: groups.collect(), require_stable, ..Default::default() };
        let reply = self.ask(version, &request);
        let response = reply.read();
        let offsets = |group: &offset_fetch::OffsetFetchResponseGroup<'_>| {
            let of_topic = |topic: &offset_fetch::OffsetFetchResponseTopics<'_>| {
                (topic.name.to_string(), topic.partitions[0].committed_offset)
            };
            group.topics.iter().map(of_topic).collect()
        };
        response.groups.iter().map(|g| (g.group_id.to_string(), g.error_code, offsets(g))).collect()
    }

    /// OffsetDelete of partition 0: error codes of the request and of the partition.
    pub fn delete_offset(&mut self, group: &str, topic: &str) -> (i16, i16) {
        let partitions = vec![offset_delete::OffsetDeleteRequestPartition { partition_index: 0 }];
        let topics = vec![offset_delete::OffsetDeleteRequestTopic { name: topic.into(), partitions }];
        let request = offset_delete::OffsetDeleteRequest { group_id: group.into(), topics };
        let reply = self.ask(0, &request);
        let response = reply.read();
        let of_partition = response.topics.first().map_or(0, |topic| topic.partitions[0].error_code);
        (response.error_code, of_partition)
    }

    /// DeleteGroups: each group's error code.
    pub fn delete_groups(&mut self, groups: &[&str]) -> Vec<(String, i16)> {
        let version = 2;
        let request =
            delete_groups::DeleteGroupsRequest { groups_names: groups.iter().map(|&group| group.into()).collect() };
        let reply = self.ask(version, &request);
        let response = reply.read();
        let mut outcomes = response.results.iter().map(|r| (r.group_id.to_string(), r.error_code)).collect::<Vec<_>>();
        outcomes.sort();
        outcomes
    }
}
