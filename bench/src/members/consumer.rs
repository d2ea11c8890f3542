//! A member of a group with the consumer protocol (KIP-848), which behaves like the Java client.
//!
//! It revokes and takes partitions instantly, and acknowledges a new assignment with an immediate heartbeat. Other
//! heartbeats are due one interval after the previous one was sent, but not before its response.

use super::{Member, MemberState, MembersError, Next, REBALANCE_TIMEOUT_MS, RETRY_BACKOFF};
use crate::frames::{self, ResponseError};
use protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use protocol::{ApiKey, Reader, ResponseHeader};
use std::time::Duration;

const VERSION: i16 = 1;

/// The epoch with which a member leaves.
const LEAVE_EPOCH: i32 = -1;

/// A member that uses the consumer rebalance protocol.
#[derive(Debug)]
pub(super) struct Consumer {
    group: String,
    topic: String,
    id: String,
    /// The member epoch, which is 0 until it has joined.
    epoch: i32,
    owned: Vec<TopicPartitions>,
    /// Whether the next heartbeat must report `owned`.
    must_report_owned: bool,
    /// The heartbeat interval that the broker requires.
    interval: Duration,
    /// The number of heartbeats in flight. Only the one that leaves the group can overlap another.
    in_flight: usize,
}

impl Consumer {
    /// Creates a member that has not joined yet. Its id is derived from `number`.
    pub(super) fn new(group: &str, topic: &str, number: usize) -> Consumer {
        // The client generates the member id, in the form of a UUID.
        let id = format!("00000000-0000-4000-8000-{:012x}", number + 1);
        let (group, topic) = (group.to_owned(), topic.to_owned());
        Consumer {
            group,
            topic,
            id,
            epoch: 0,
            owned: Vec::new(),
            must_report_owned: true,
            interval: Duration::ZERO,
            in_flight: 0,
        }
    }
}

impl Member for Consumer {
    fn interval(&self) -> Duration {
        self.interval
    }

    fn stable_state(&self) -> Option<MemberState> {
        let partitions = self.owned.iter().map(|t| t.partitions.len()).sum();
        (self.epoch > 0 && !self.must_report_owned).then_some(MemberState { generation: self.epoch, partitions })
    }

    fn next_request(&mut self) -> Result<Vec<u8>, MembersError> {
        self.in_flight += 1;
        let joins = self.epoch == 0;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.as_str().into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { REBALANCE_TIMEOUT_MS } else { -1 },
            subscribed_topic_names: joins.then(|| vec![self.topic.as_str().into()]),
            topic_partitions: self.must_report_owned.then(|| self.owned.clone()),
            ..Default::default()
        };
        self.must_report_owned = false;
        Ok(frames::frame(VERSION, &request)?)
    }

    fn handle_response(&mut self, response: &[u8]) -> Result<Next, MembersError> {
        self.in_flight = self.in_flight.saturating_sub(1);
        if self.epoch == LEAVE_EPOCH && self.in_flight > 0 {
            return Ok(Next::Wait);
        }
        let response = decode(response)?;
        match response.error_code {
            0 => {}
            // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR
            14..=16 => {
                self.must_report_owned = true;
                return Ok(Next::After(RETRY_BACKOFF));
            }
            // UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH: the member must rejoin.
            25 | 110 => {
                (self.epoch, self.owned, self.must_report_owned) = (0, Vec::new(), true);
                return Ok(Next::After(RETRY_BACKOFF));
            }
            code => return Err(failed(ResponseError::Code(code))),
        }
        if self.epoch == LEAVE_EPOCH {
            return Ok(Next::Left);
        }
        // The first assignment is acknowledged even if it is empty, as the Java client does.
        let is_first = self.epoch == 0;
        self.epoch = response.member_epoch;
        self.interval = Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0));
        match response.assignment {
            Some(assignment) if is_first || assignment.topic_partitions != self.owned => {
                self.owned = assignment.topic_partitions;
                self.must_report_owned = true;
                Ok(Next::Send(self.next_request()?))
            }
            Some(_) | None => Ok(Next::Since(self.interval)),
        }
    }

    fn leave(&mut self) -> Result<Vec<u8>, MembersError> {
        (self.epoch, self.must_report_owned) = (LEAVE_EPOCH, false);
        self.next_request()
    }
}

fn failed(error: ResponseError) -> MembersError {
    MembersError::Response { what: "ConsumerGroupHeartbeat", error }
}

fn decode(response: &[u8]) -> Result<ConsumerGroupHeartbeatResponse<'_>, MembersError> {
    let mut r = Reader::new(response);
    let header = ResponseHeader::decode(&mut r, ApiKey::ConsumerGroupHeartbeat, VERSION);
    let response = header.and_then(|_| ConsumerGroupHeartbeatResponse::decode(&mut r, VERSION));
    response.map_err(|error| failed(error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::consumer_group_heartbeat::Assignment;
    use protocol::{RequestHeader, Uuid, Writer};

    fn response_frame(epoch: i32, assignment: Option<&[i32]>) -> Vec<u8> {
        let of = |partitions: &[i32]| {
            let topic = TopicPartitions { topic_id: Uuid([7; 16]), partitions: partitions.to_vec() };
            Assignment { topic_partitions: vec![topic] }
        };
        let response = ConsumerGroupHeartbeatResponse {
            member_epoch: epoch,
            heartbeat_interval_ms: 5_000,
            assignment: assignment.map(of),
            ..Default::default()
        };
        let mut w = Writer::new();
        ResponseHeader { correlation_id: 1 }.encode(&mut w, ApiKey::ConsumerGroupHeartbeat, VERSION).unwrap();
        response.encode(&mut w, VERSION).unwrap();
        w.into_bytes().unwrap()
    }

    fn decode_request(frame: &[u8]) -> (i32, Option<usize>, bool) {
        let mut r = Reader::new(&frame[4..]);
        RequestHeader::decode(&mut r).unwrap();
        let request = ConsumerGroupHeartbeatRequest::decode(&mut r, VERSION).unwrap();
        let owned = request.topic_partitions.map(|t| t.iter().map(|t| t.partitions.len()).sum());
        (request.member_epoch, owned, request.subscribed_topic_names.is_some())
    }

    #[test]
    fn an_assignment_is_acknowledged_at_once_and_only_once() {
        let mut member = Consumer::new("g", "t", 0);
        assert_eq!(decode_request(&member.next_request().unwrap()), (0, Some(0), true));
        let Next::Send(ack) = member.handle_response(&response_frame(3, Some(&[1, 2, 3]))).unwrap() else {
            panic!("no ack")
        };
        assert_eq!(decode_request(&ack), (3, Some(3), false));
        assert_eq!(member.stable_state(), Some(MemberState { generation: 3, partitions: 3 }));
        assert_eq!(member.handle_response(&response_frame(3, None)).unwrap(), Next::Since(Duration::from_secs(5)));
        assert_eq!(decode_request(&member.next_request().unwrap()), (3, None, false));
        assert_eq!(decode_request(&member.leave().unwrap()), (LEAVE_EPOCH, None, false));
        assert_eq!(member.handle_response(&response_frame(3, None)).unwrap(), Next::Wait, "of the heartbeat before");
        assert_eq!(member.handle_response(&response_frame(LEAVE_EPOCH, None)).unwrap(), Next::Left);
    }
}
