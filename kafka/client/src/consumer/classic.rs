//! The classic group protocol: members send JoinGroup, the leader computes the assignment, and SyncGroup distributes
//! it.

use super::assign::{Assignor, PartitionKey, Subscriber};
use super::member::{CoordinatorLink, Event, GroupSettings, Protocol, RETRY_BACKOFF, Shared};
use crate::{Client, Error};
use protocol::messages::consumer_protocol::TopicPartition;
use protocol::messages::join_group::{JoinGroupRequestProtocol, JoinGroupResponse};
use protocol::messages::leave_group::MemberIdentity;
use protocol::messages::sync_group::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    SyncGroupRequest,
};
use protocol::{ErrorCode, Reader, Writer};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The protocol type of consumer groups.
const PROTOCOL_TYPE: &str = "consumer";
/// The version in which subscriptions and assignments are written. Older clients read the fields that they know.
const VERSION: i16 = 3;

/// A member of the classic protocol.
#[derive(Debug)]
pub(super) struct ClassicMember {
    settings: GroupSettings,
    shared: Arc<Shared>,
    member: String,
    generation: i32,
}

impl ClassicMember {
    pub(super) fn new(settings: &GroupSettings, shared: Arc<Shared>) -> Self {
        ClassicMember { settings: settings.clone(), shared, member: String::new(), generation: -1 }
    }

    fn set_member(&mut self, member: &str) {
        member.clone_into(&mut self.member);
        self.shared.set_id(member);
    }

    fn join_once(
        &mut self,
        link: &mut CoordinatorLink,
        topics: &[String],
        owned: &[PartitionKey],
    ) -> Result<Vec<PartitionKey>, Error> {
        let subscription = subscription(topics, owned, self.generation);
        let protocols = self.settings.assignors.iter().map(|assignor| JoinGroupRequestProtocol {
            name: assignor.name().into(),
            metadata: subscription.clone().into(),
        });
        let request = JoinGroupRequest {
            group_id: self.settings.group.clone().into(),
            session_timeout_ms: millis(self.settings.session_timeout),
            rebalance_timeout_ms: millis(self.settings.max_poll_interval),
            member_id: self.member.clone().into(),
            group_instance_id: self.settings.instance.clone().map(Into::into),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: protocols.collect::<Vec<JoinGroupRequestProtocol<'static>>>(),
            reason: None,
        };
        // The coordinator delays the response until all members have joined, for up to the rebalance timeout.
        let timeout = self.settings.max_poll_interval + link.client.settings().request_timeout;
        let coordinator = link.coordinator()?;
        let reply = link.client.broker_within(coordinator, &request, timeout)?;
        let response = reply.read();
        // The first JoinGroup only obtains a member id, which the next attempt sends (KIP-394).
        if ErrorCode::MemberIdRequired.code() == response.error_code {
            self.set_member(&response.member_id);
        }
        Error::check(response.error_code, None, || format!("joining in group `{}`", self.settings.group))?;
        self.set_member(&response.member_id);
        self.generation = response.generation_id;
        let encoded = if response.leader == response.member_id && !response.skip_assignment {
            compute_assignments(&mut link.client, &response)?
        } else {
            Vec::new()
        };
        self.sync(link, &response, &encoded)
    }

    fn sync(
        &mut self,
        link: &mut CoordinatorLink,
        joined: &JoinGroupResponse<'_>,
        encoded: &[(String, Vec<u8>)],
    ) -> Result<Vec<PartitionKey>, Error> {
        let assignments = encoded.iter().map(|(member, bytes)| SyncGroupRequestAssignment {
            member_id: member.clone().into(),
            assignment: bytes.clone().into(),
        });
        let request = SyncGroupRequest {
            group_id: self.settings.group.clone().into(),
            generation_id: self.generation,
            member_id: self.member.clone().into(),
            group_instance_id: self.settings.instance.clone().map(Into::into),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: joined.protocol_name.as_ref().map(|name| name.to_string().into()),
            assignments: assignments.collect::<Vec<SyncGroupRequestAssignment<'static>>>(),
        };
        let timeout = self.settings.max_poll_interval + link.client.settings().request_timeout;
        let coordinator = link.coordinator()?;
        let reply = link.client.broker_within(coordinator, &request, timeout)?;
        let response = reply.read();
        let what = || format!("syncing its assignment in group `{}`", self.settings.group);
        Error::check(response.error_code, None, what)?;
        Ok(crate::admin::groups::read::assigned(&response.assignment))
    }

    /// Resets the member id or the generation, if the coordinator has rejected it.
    fn reset_if_rejected(&mut self, error: &Error) {
        match error.code() {
            Some(ErrorCode::UnknownMemberId) => {
                self.set_member("");
                self.generation = -1;
            }
            Some(ErrorCode::IllegalGeneration) => self.generation = -1,
            _ => {}
        }
    }
}

impl Protocol for ClassicMember {
    fn join(
        &mut self,
        link: &mut CoordinatorLink,
        topics: &[String],
        owned: &[PartitionKey],
    ) -> Result<Option<Vec<PartitionKey>>, Error> {
        use ErrorCode::{IllegalGeneration, MemberIdRequired, RebalanceInProgress, UnknownMemberId};
        let mut failing_since = None;
        loop {
            match self.join_once(link, topics, owned).inspect_err(|error| self.reset_if_rejected(error)) {
                Ok(places) => return Ok(Some(places)),
                Err(_) if self.shared.is_closing() => return Ok(None),
                // These errors are normal steps of a rebalance, so the member joins again at once.
                Err(Error::Refused {
                    code: MemberIdRequired | UnknownMemberId | IllegalGeneration | RebalanceInProgress,
                    ..
                }) => failing_since = None,
                Err(error) => {
                    let since = *failing_since.get_or_insert_with(Instant::now);
                    if !link.reset_coordinator_on(&error) || since.elapsed() > link.client.settings().request_timeout {
                        return Err(error);
                    }
                    std::thread::sleep(RETRY_BACKOFF);
                }
            }
        }
    }

    fn set_owned(&mut self, _: &[PartitionKey]) {}

    fn heartbeat(&mut self, link: &mut CoordinatorLink) -> Option<Event> {
        let request = HeartbeatRequest {
            group_id: self.settings.group.clone().into(),
            generation_id: self.generation,
            member_id: self.member.as_str().into(),
            group_instance_id: self.settings.instance.as_deref().map(Into::into),
        };
        let outcome = link.coordinator().and_then(|coordinator| {
            let reply = link.client.broker(coordinator, &request)?;
            Error::check(reply.read().error_code, None, || format!("group `{}`", self.settings.group))
        });
        let error = outcome.err()?;
        self.reset_if_rejected(&error);
        match error.code() {
            Some(ErrorCode::RebalanceInProgress) => Some(Event::Rebalance),
            Some(ErrorCode::UnknownMemberId) => {
                Some(Event::Lost("the coordinator no longer knows this member".to_owned()))
            }
            Some(ErrorCode::IllegalGeneration) => Some(Event::Lost("the group rebalanced without it".to_owned())),
            _ if link.reset_coordinator_on(&error) => None,
            _ => Some(Event::Failed(error)),
        }
    }

    fn interval(&self) -> Duration {
        self.settings.heartbeat_interval
    }

    fn identity(&self) -> (String, i32) {
        (self.member.clone(), self.generation)
    }

    fn leave(&mut self, link: &mut CoordinatorLink) -> Result<(), Error> {
        // A static member may restart, so it keeps its partitions until its session expires (KIP-345).
        if self.member.is_empty() || self.settings.instance.is_some() {
            return Ok(());
        }
        let coordinator = link.coordinator()?;
        leave(&mut link.client, coordinator, &self.settings.group, &self.member)?;
        self.set_member("");
        self.generation = -1;
        Ok(())
    }
}

/// Removes a member from a group with LeaveGroup.
pub(super) fn leave(client: &mut Client, coordinator: i32, group: &str, member: &str) -> Result<(), Error> {
    let is_batched = client.bootstrap_connection()?.version_for::<LeaveGroupRequest<'_>>()? >= 3;
    let identity = MemberIdentity { member_id: member.into(), ..MemberIdentity::default() };
    let request = LeaveGroupRequest {
        group_id: group.into(),
        member_id: if is_batched { "".into() } else { member.into() },
        members: if is_batched { vec![identity] } else { Vec::new() },
    };
    let reply = client.broker(coordinator, &request)?;
    Error::check(reply.read().error_code, None, || format!("leaving group `{group}`"))
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

fn by_topic(places: &[PartitionKey]) -> Vec<TopicPartition<'_>> {
    let topics = crate::grouped(places.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
    topics.into_iter().map(|(topic, partitions)| TopicPartition { topic: topic.into(), partitions }).collect()
}

fn subscription(topics: &[String], owned: &[PartitionKey], generation: i32) -> Vec<u8> {
    let message = ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| topic.as_str().into()).collect(),
        owned_partitions: by_topic(owned),
        generation_id: generation,
        ..ConsumerProtocolSubscription::default()
    };
    versioned(|writer| message.encode(writer, VERSION))
}

fn encode_assignment(places: &[PartitionKey]) -> Vec<u8> {
    let message = ConsumerProtocolAssignment { assigned_partitions: by_topic(places), user_data: None };
    versioned(|writer| message.encode(writer, VERSION))
}

fn versioned(encode: impl FnOnce(&mut Writer) -> Result<(), protocol::EncodeError>) -> Vec<u8> {
    let mut bytes = VERSION.to_be_bytes().to_vec();
    let mut writer = Writer::new();
    #[expect(clippy::expect_used, reason = "names of topics that a broker gave fit into their length fields")]
    encode(&mut writer).expect("a message of the newest version");
    #[expect(clippy::expect_used, reason = "nothing external was put in")]
    bytes.extend(writer.into_bytes().expect("plain bytes"));
    bytes
}

/// Computes and encodes each member's assignment. Only the group leader calls it.
fn compute_assignments(client: &mut Client, joined: &JoinGroupResponse<'_>) -> Result<Vec<(String, Vec<u8>)>, Error> {
    let members: Vec<Subscriber> = joined
        .members
        .iter()
        .map(|member| {
            let instance = member.group_instance_id.as_ref().map(ToString::to_string);
            Subscriber { id: member.member_id.to_string(), instance, ..decode_subscription(&member.metadata) }
        })
        .collect();
    let cluster = client.metadata_of(&mut members.iter().flat_map(|member| &member.topics).map(String::as_str))?;
    let count = |len: usize| i32::try_from(len).unwrap_or(i32::MAX);
    let counts =
        Vec::from_iter(cluster.topics.iter().map(|topic| (topic.name.as_str(), count(topic.partitions.len()))));
    let chosen = joined.protocol_name.as_deref().unwrap_or_default();
    let strategy = Assignor::by_name(chosen).unwrap_or(Assignor::Range);
    Ok(strategy.assign(&members, &counts).into_iter().map(|(id, places)| (id, encode_assignment(&places))).collect())
}

/// Decodes a member's subscription. A malformed one counts as empty, so that member gets no partitions.
fn decode_subscription(bytes: &[u8]) -> Subscriber {
    let mut reader = Reader::new(bytes);
    let Ok(version) = reader.i16() else { return Subscriber::default() };
    let version = version.clamp(0, VERSION);
    let Ok(message) = ConsumerProtocolSubscription::decode(&mut reader, version) else { return Subscriber::default() };
    let owned = message.owned_partitions.iter();
    Subscriber {
        topics: message.topics.iter().map(ToString::to_string).collect(),
        owned: owned.flat_map(|row| row.partitions.iter().map(|p| (row.topic.to_string(), *p))).collect(),
        generation: message.generation_id,
        ..Subscriber::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_round_trips() {
        let owned = [("a".to_owned(), 1), ("b".to_owned(), 0), ("a".to_owned(), 2)];
        let bytes = subscription(&["a".to_owned(), "b".to_owned()], &owned, 7);
        let read = decode_subscription(&bytes);
        assert_eq!(read.topics, ["a", "b"]);
        assert_eq!(read.owned, [("a".to_owned(), 1), ("a".to_owned(), 2), ("b".to_owned(), 0)]);
        assert_eq!(read.generation, 7);
        assert_eq!(decode_subscription(&[0]), Subscriber::default());
    }

    /// The expected bytes are what Kafka 4.3.1's consumer sends when it subscribes to the topic `abc`.
    #[test]
    fn bytes_are_kafkas() {
        let text = "\0\x03\0\0\0\x01\0\x03abc\u{ff}\u{ff}\u{ff}\u{ff}\0\0\0\0\u{ff}\u{ff}\u{ff}\u{ff}\u{ff}\u{ff}";
        let expect: Vec<u8> = text.chars().map(|c| u8::try_from(u32::from(c)).expect("latin")).collect();
        assert_eq!(subscription(&["abc".to_owned()], &[], -1), expect);
        let places: Vec<PartitionKey> = (0..3).map(|partition| ("abc".to_owned(), partition)).collect();
        assert_eq!(crate::admin::groups::read::assigned(&encode_assignment(&places)), places);
    }
}
