//! A member of a classic group that behaves like the Java consumer.
//!
//! It joins, rejoins with its assigned member id, and syncs. It then sends heartbeats at a fixed interval, without
//! waiting for responses. The group leader assigns all partitions in ranges.

use super::{Member, MemberState, MembersError, Next, REBALANCE_TIMEOUT_MS, RETRY_BACKOFF, SESSION_TIMEOUT_MS};
use crate::frames::{self, ResponseError};
use protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};
use protocol::{DecodeError, Reader};
use std::collections::VecDeque;
use std::time::Duration;

/// The last versions without flexible encoding.
const JOIN: i16 = 5;
const SYNC: i16 = 3;
const HEARTBEAT: i16 = 3;
const LEAVE: i16 = 3;

/// The member's state in the rebalance protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It waits for the JoinGroup response.
    Joining,
    /// It waits for its assignment in the SyncGroup response.
    Syncing,
    /// It has its assignment, and sends heartbeats.
    Stable,
    /// It waits for the LeaveGroup response.
    Leaving,
}

/// A member that uses the classic rebalance protocol.
#[derive(Debug)]
pub(super) struct Classic {
    group: String,
    topic: String,
    partitions: i32,
    heartbeat: Duration,
    id: String,
    generation: i32,
    owned: usize,
    state: State,
    /// The state in which each in-flight request was sent.
    sent: VecDeque<State>,
}

impl Member for Classic {
    fn interval(&self) -> Duration {
        self.heartbeat
    }

    fn pipelined_interval(&self) -> Option<Duration> {
        (self.state == State::Stable).then_some(self.heartbeat)
    }

    fn stable_state(&self) -> Option<MemberState> {
        (self.state == State::Stable).then_some(MemberState { generation: self.generation, partitions: self.owned })
    }

    fn next_request(&mut self) -> Result<Vec<u8>, MembersError> {
        match self.state {
            State::Joining => self.join(),
            State::Syncing => self.sync(&[]),
            State::Stable | State::Leaving => self.heartbeat_request(),
        }
    }

    fn handle_response(&mut self, response: &[u8]) -> Result<Next, MembersError> {
        match self.sent.pop_front().unwrap_or(self.state) {
            // This heartbeat was already in flight when an earlier one reported the rebalance.
            State::Stable if self.state != State::Stable => Ok(Next::Wait),
            State::Joining => self.handle_join(response),
            State::Syncing => self.handle_sync(response),
            State::Stable => self.handle_heartbeat(response),
            State::Leaving => {
                let left = decode("LeaveGroup", response, |r| LeaveGroupResponse::decode(r, LEAVE))?;
                let of_member = left.members.first().map_or(0, |m| m.error_code);
                let code = left.error_code.max(of_member);
                if code == 0 { Ok(Next::Left) } else { Err(refused("LeaveGroup", code)) }
            }
        }
    }

    fn leave(&mut self) -> Result<Vec<u8>, MembersError> {
        self.state = State::Leaving;
        self.sent.push_back(State::Leaving);
        let members = vec![MemberIdentity { member_id: self.id.as_str().into(), ..Default::default() }];
        let request = LeaveGroupRequest { group_id: self.group.as_str().into(), members, ..Default::default() };
        Ok(frames::frame(LEAVE, &request)?)
    }
}

impl Classic {
    /// Creates a member that has not joined yet.
    pub(super) fn new(group: &str, topic: &str, partitions: i32, heartbeat: Duration) -> Classic {
        let (group, topic) = (group.to_owned(), topic.to_owned());
        Classic {
            group,
            topic,
            partitions,
            heartbeat,
            id: String::new(),
            generation: -1,
            owned: 0,
            state: State::Joining,
            sent: VecDeque::new(),
        }
    }

    fn join(&mut self) -> Result<Vec<u8>, MembersError> {
        self.sent.push_back(State::Joining);
        let protocol = JoinGroupRequestProtocol { name: "range".into(), metadata: self.subscription().into() };
        let request = JoinGroupRequest {
            group_id: self.group.as_str().into(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.id.as_str().into(),
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        Ok(frames::frame(JOIN, &request)?)
    }

    /// A ConsumerProtocolSubscription, version 0: one topic, no user data.
    fn subscription(&self) -> Vec<u8> {
        let name = self.topic.as_bytes();
        let mut out = vec![0, 0, 0, 0, 0, 1];
        out.extend_from_slice(&u16::try_from(name.len()).unwrap_or(0).to_be_bytes());
        out.extend_from_slice(name);
        out.extend_from_slice(&(-1_i32).to_be_bytes());
        out
    }

    /// A ConsumerProtocolAssignment, version 0: the `index`-th of `count` ranges.
    fn range(&self, index: usize, count: usize) -> Vec<u8> {
        let (all, name) = (usize::try_from(self.partitions).unwrap_or(0), self.topic.as_bytes());
        let (from, to) = (all * index / count, all * (index + 1) / count);
        let mut out = vec![0, 0, 0, 0, 0, 1];
        out.extend_from_slice(&u16::try_from(name.len()).unwrap_or(0).to_be_bytes());
        out.extend_from_slice(name);
        out.extend_from_slice(&u32::try_from(to - from).unwrap_or(0).to_be_bytes());
        (from..to).for_each(|p| out.extend_from_slice(&u32::try_from(p).unwrap_or(0).to_be_bytes()));
        out.extend_from_slice(&(-1_i32).to_be_bytes());
        out
    }

    fn handle_join(&mut self, response: &[u8]) -> Result<Next, MembersError> {
        let joined = decode("JoinGroup", response, |r| JoinGroupResponse::decode(r, JOIN))?;
        // MEMBER_ID_REQUIRED
        if joined.error_code == 79 {
            self.id = joined.member_id.into_owned();
            return Ok(Next::Send(self.join()?));
        }
        if joined.error_code != 0 {
            return self.recover("JoinGroup", joined.error_code);
        }
        self.state = State::Syncing;
        self.generation = joined.generation_id;
        self.id = joined.member_id.into_owned();
        let members: Vec<&str> = joined.members.iter().map(|m| &*m.member_id).collect();
        Ok(Next::Send(self.sync(&members)?))
    }

    /// Encodes a SyncGroup request. `members` is the whole group for the leader, and empty for the others.
    fn sync(&mut self, members: &[&str]) -> Result<Vec<u8>, MembersError> {
        self.sent.push_back(State::Syncing);
        let assignments = members.iter().enumerate().map(|(index, member)| SyncGroupRequestAssignment {
            member_id: (*member).into(),
            assignment: self.range(index, members.len()).into(),
        });
        let request = SyncGroupRequest {
            group_id: self.group.as_str().into(),
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        Ok(frames::frame(SYNC, &request)?)
    }

    fn handle_sync(&mut self, response: &[u8]) -> Result<Next, MembersError> {
        let synced = decode("SyncGroup", response, |r| SyncGroupResponse::decode(r, SYNC))?;
        if synced.error_code != 0 {
            return self.recover("SyncGroup", synced.error_code);
        }
        // The partition count follows the version, the topic count and the topic name.
        let at = 8 + self.topic.len();
        let count = synced.assignment.get(at..at + 4).and_then(|b| b.first_chunk::<4>()).copied();
        self.owned = count.map_or(0, |c| u32::from_be_bytes(c) as usize);
        self.state = State::Stable;
        Ok(Next::After(self.heartbeat))
    }

    fn heartbeat_request(&mut self) -> Result<Vec<u8>, MembersError> {
        self.sent.push_back(State::Stable);
        let request = HeartbeatRequest {
            group_id: self.group.as_str().into(),
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            ..Default::default()
        };
        Ok(frames::frame(HEARTBEAT, &request)?)
    }

    fn handle_heartbeat(&mut self, response: &[u8]) -> Result<Next, MembersError> {
        let heartbeat = decode("Heartbeat", response, |r| HeartbeatResponse::decode(r, HEARTBEAT))?;
        if heartbeat.error_code == 0 { Ok(Next::Wait) } else { self.recover("Heartbeat", heartbeat.error_code) }
    }

    /// Handles an error code of the coordinator.
    fn recover(&mut self, what: &'static str, code: i16) -> Result<Next, MembersError> {
        match code {
            // The next heartbeat is already scheduled.
            14..=16 if self.state == State::Stable => return Ok(Next::Wait),
            // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR
            14..=16 => return Ok(Next::After(RETRY_BACKOFF)),
            // ILLEGAL_GENERATION, REBALANCE_IN_PROGRESS
            22 | 27 => {}
            // UNKNOWN_MEMBER_ID
            25 => self.id.clear(),
            _ => return Err(refused(what, code)),
        }
        self.state = State::Joining;
        Ok(Next::Send(self.join()?))
    }
}

fn refused(what: &'static str, code: i16) -> MembersError {
    MembersError::Response { what, error: ResponseError::Code(code) }
}

/// Decodes the response body that follows the correlation id.
fn decode<'a, T>(
    what: &'static str,
    response: &'a [u8],
    body: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<T, MembersError> {
    frames::body(response).and_then(|mut r| Ok(body(&mut r)?)).map_err(|error| MembersError::Response { what, error })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::testing::response_frame;
    use protocol::RequestHeader;
    use protocol::messages::join_group::JoinGroupResponseMember;

    fn member() -> Classic {
        Classic::new("g", "topic", 10, Duration::from_secs(3))
    }

    fn sent(next: Next) -> Vec<u8> {
        let Next::Send(frame) = next else { panic!("{next:?}") };
        frame
    }

    fn respond(member: &mut Classic, bytes: Vec<u8>) -> Next {
        member.handle_response(&bytes[4..]).unwrap()
    }

    fn join_response(code: i16, id: &str, members: &[&str]) -> Vec<u8> {
        let members = members.iter().map(|m| JoinGroupResponseMember { member_id: (*m).into(), ..Default::default() });
        let response = JoinGroupResponse {
            error_code: code,
            generation_id: 7,
            protocol_name: Some("range".into()),
            member_id: id.into(),
            members: members.collect(),
            ..Default::default()
        };
        response_frame(|w| response.encode(w, JOIN))
    }

    #[test]
    fn the_leader_joins_with_its_assigned_id_and_assigns_every_partition() {
        let mut member = member();
        assert!(member.stable_state().is_none());
        respond(&mut member, join_response(79, "me", &[]));
        let sync = sent(respond(&mut member, join_response(0, "me", &["me", "you", "they"])));
        let mut r = Reader::new(&sync[4..]);
        RequestHeader::decode(&mut r).unwrap();
        let request = SyncGroupRequest::decode(&mut r, SYNC).unwrap();
        assert_eq!((request.generation_id, &*request.member_id), (7, "me"));
        let counts: Vec<usize> = request.assignments.iter().map(|a| (a.assignment.len() - 12 - 5 - 4) / 4).collect();
        assert_eq!(counts, [3, 3, 4]);
        let mine = SyncGroupResponse { assignment: request.assignments[2].assignment.clone(), ..Default::default() };
        let bytes = response_frame(|w| mine.encode(w, SYNC));
        assert_eq!(respond(&mut member, bytes), Next::After(Duration::from_secs(3)));
        assert_eq!(member.stable_state(), Some(MemberState { generation: 7, partitions: 4 }));
    }

    #[test]
    fn heartbeats_are_pipelined_and_stale_responses_are_ignored() {
        let mut member = member();
        (member.state, member.id) = (State::Stable, "me".to_owned());
        member.next_request().unwrap();
        member.next_request().unwrap();
        assert_eq!(member.pipelined_interval(), Some(Duration::from_secs(3)));
        let heartbeat_response = |code| {
            response_frame(|w| HeartbeatResponse { error_code: code, ..Default::default() }.encode(w, HEARTBEAT))
        };
        sent(respond(&mut member, heartbeat_response(27)));
        assert_eq!(member.pipelined_interval(), None);
        assert_eq!(respond(&mut member, heartbeat_response(27)), Next::Wait);
        respond(&mut member, join_response(0, "me", &["me"]));
        assert_eq!(member.state, State::Syncing);
        member.leave().unwrap();
    }

    #[test]
    fn a_rebalance_makes_it_join_again_and_a_refusal_ends_the_run() {
        let mut member = member();
        (member.state, member.id) = (State::Stable, "me".to_owned());
        let rebalance = HeartbeatResponse { error_code: 27, ..Default::default() };
        let join = sent(respond(&mut member, response_frame(|w| rebalance.encode(w, HEARTBEAT))));
        assert!(member.stable_state().is_none() && join.windows(2).any(|w| w == b"me"));
        let error = member.handle_response(&join_response(30, "", &[])[4..]).unwrap_err();
        assert_eq!(error.to_string(), "JoinGroup: the broker answered error 30 (GROUP_AUTHORIZATION_FAILED)");
    }
}
