//! The consumer group protocol (KIP-848): the coordinator computes the assignment, and members receive it in heartbeat
//! responses.

use super::assign::PartitionKey;
use super::member::{CoordinatorLink, Event, GroupSettings, Protocol, Shared};
use crate::{Client, Error, Topics};
use protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::messages::consumer_group_heartbeat::{Assignment, TopicPartitions};
use protocol::{ErrorCode, Uuid};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

/// The member epochs that mean "join" and "leave".
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The epoch with which a static member leaves temporarily.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// A member of the consumer protocol.
#[derive(Debug)]
pub(super) struct ConsumerProtocolMember {
    settings: GroupSettings,
    shared: Arc<Shared>,
    member: String,
    epoch: i32,
    interval: Duration,
    topics: Vec<String>,
    owned: Vec<PartitionKey>,
    /// The fields that the next heartbeat must include. The coordinator remembers the others.
    changed: ChangedFields,
    /// Topic names by topic id.
    ids: HashMap<Uuid, String>,
    /// The assignment that was last reported to the consumer.
    reported: Option<Vec<PartitionKey>>,
}

/// What changed since the last heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ChangedFields {
    everything: bool,
    topics: bool,
    owned: bool,
}

impl ConsumerProtocolMember {
    pub(super) fn new(settings: &GroupSettings, shared: Arc<Shared>) -> Self {
        ConsumerProtocolMember {
            settings: settings.clone(),
            shared,
            member: random_id(),
            epoch: LEAVE_EPOCH,
            interval: settings.heartbeat_interval,
            topics: Vec::new(),
            owned: Vec::new(),
            changed: ChangedFields::default(),
            ids: HashMap::new(),
            reported: None,
        }
    }

    fn request(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest<'static> {
        let all = self.changed.everything;
        let timeout = i32::try_from(self.settings.max_poll_interval.as_millis()).unwrap_or(i32::MAX);
        ConsumerGroupHeartbeatRequest {
            group_id: self.settings.group.clone().into(),
            member_id: self.member.clone().into(),
            member_epoch: epoch,
            instance_id: self.settings.instance.clone().map(Into::into),
            rebalance_timeout_ms: if all { timeout } else { -1 },
            subscribed_topic_names: (all || self.changed.topics)
                .then(|| self.topics.iter().map(|topic| topic.clone().into()).collect()),
            server_assignor: self.settings.remote_assignor.clone().filter(|_| all).map(Into::into),
            topic_partitions: (all || self.changed.owned).then(|| self.owned_by_id()),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    fn owned_by_id(&self) -> Vec<TopicPartitions> {
        let id_of: HashMap<&str, Uuid> = self.ids.iter().map(|(id, name)| (name.as_str(), *id)).collect();
        let topics = crate::grouped(self.owned.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
        let known = topics.into_iter().filter_map(|(topic, partitions)| Some((*id_of.get(topic)?, partitions)));
        known.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions }).collect()
    }

    /// Sends one heartbeat. Returns the assignment, if the response has one.
    fn send_heartbeat(&mut self, link: &mut CoordinatorLink, epoch: i32) -> Result<Option<Vec<PartitionKey>>, Error> {
        let coordinator = link.coordinator()?;
        let reply = link.client.broker(coordinator, &self.request(epoch))?;
        let response = reply.read();
        let what = || format!("group `{}`", self.settings.group);
        Error::check(response.error_code, response.error_message.as_deref(), what)?;
        if let Some(id) = response.member_id.as_deref() {
            id.clone_into(&mut self.member);
        }
        self.shared.set_id(&self.member);
        self.epoch = response.member_epoch;
        if let Ok(ms) = u64::try_from(response.heartbeat_interval_ms) {
            self.interval = Duration::from_millis(ms.max(1));
        }
        self.changed = ChangedFields::default();
        response.assignment.map(|assignment| self.resolve_topic_names(&mut link.client, &assignment)).transpose()
    }

    /// Replaces the assignment's topic ids with names. Omits topics that were deleted in the meantime.
    fn resolve_topic_names(
        &mut self,
        client: &mut Client,
        assignment: &Assignment,
    ) -> Result<Vec<PartitionKey>, Error> {
        if assignment.topic_partitions.iter().any(|row| !self.ids.contains_key(&row.topic_id)) {
            let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
            let cluster = client.metadata(Topics::Named(&names))?;
            self.ids.extend(cluster.topics.into_iter().map(|topic| (topic.id, topic.name)));
        }
        let known = assignment.topic_partitions.iter().filter_map(|row| Some((self.ids.get(&row.topic_id)?, row)));
        Ok(known.flat_map(|(name, row)| row.partitions.iter().map(move |p| (name.clone(), *p))).collect())
    }

    /// Returns the assignment only if it differs from the last reported one.
    fn report_if_changed(&mut self, assignment: Option<Vec<PartitionKey>>) -> Option<Vec<PartitionKey>> {
        let assignment = assignment.filter(|assignment| self.reported.as_ref() != Some(assignment))?;
        self.reported = Some(assignment.clone());
        Some(assignment)
    }
}

impl Protocol for ConsumerProtocolMember {
    fn join(
        &mut self,
        link: &mut CoordinatorLink,
        topics: &[String],
        owned: &[PartitionKey],
    ) -> Result<Option<Vec<PartitionKey>>, Error> {
        topics.clone_into(&mut self.topics);
        let is_member = self.epoch > 0;
        owned.clone_into(&mut self.owned);
        self.changed = ChangedFields { everything: !is_member, topics: true, owned: true };
        if !is_member {
            self.owned.clear();
            self.reported = None;
        }
        let epoch = if is_member { self.epoch } else { JOIN_EPOCH };
        link.retrying(|link| match self.send_heartbeat(link, epoch) {
            Ok(assignment) => Ok(self.report_if_changed(assignment)),
            Err(_) if self.shared.is_closing() => Ok(None),
            Err(error) => Err(error),
        })
    }

    fn set_owned(&mut self, places: &[PartitionKey]) {
        places.clone_into(&mut self.owned);
        self.changed.owned = true;
    }

    fn heartbeat(&mut self, link: &mut CoordinatorLink) -> Option<Event> {
        let error = match self.send_heartbeat(link, self.epoch) {
            Ok(assignment) => return self.report_if_changed(assignment).map(Event::Assigned),
            Err(error) => error,
        };
        match error.code() {
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                self.epoch = LEAVE_EPOCH;
                Some(Event::Lost("the coordinator no longer knows this member".to_owned()))
            }
            _ if link.reset_coordinator_on(&error) => None,
            _ => Some(Event::Failed(error)),
        }
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    fn identity(&self) -> (String, i32) {
        (self.member.clone(), self.epoch)
    }

    fn leave(&mut self, link: &mut CoordinatorLink) -> Result<(), Error> {
        if self.epoch <= 0 {
            return Ok(());
        }
        let epoch = if self.settings.instance.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        let left = self.send_heartbeat(link, epoch).map(|_| ());
        self.epoch = LEAVE_EPOCH;
        left
    }
}

/// A random member id. It never starts with a dash, so that a command line does not mistake it for an option.
pub(crate) fn random_id() -> String {
    loop {
        let word = || RandomState::new().hash_one(std::process::id()).to_be_bytes();
        let (high, low) = (word(), word());
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&high);
        bytes[8..].copy_from_slice(&low);
        let text = Uuid(bytes).to_string();
        if !text.starts_with('-') {
            return text;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_differ() {
        let ids: std::collections::BTreeSet<String> = (0..100).map(|_| random_id()).collect();
        assert_eq!(ids.len(), 100);
    }
}
