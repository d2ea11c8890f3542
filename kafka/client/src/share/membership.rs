//! Heartbeats to the group coordinator. A share group revokes nothing, so an assignment takes effect at once.

use super::{PartitionId, ShareSettings};
use crate::consumer::random_id;
use crate::{Client, CoordinatorKind, Error};
use protocol::ErrorCode;
use protocol::messages::ShareGroupHeartbeatRequest;
use std::time::{Duration, Instant};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// A partition is assigned only after its state is initialized, which the first heartbeat triggers. So the interval
/// starts this short, and doubles up to the coordinator's.
const INTERVAL_MIN: Duration = Duration::from_millis(50);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// A heartbeat blocks fetching, so it times out well before acquisition locks do.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Membership {
    pub(super) id: String,
    pub(super) assignment: Vec<PartitionId>,
    epoch: i32,
    coordinator: Option<i32>,
    interval: Duration,
    due: Instant,
}

impl Membership {
    pub(super) fn new() -> Self {
        Membership {
            id: random_id(),
            assignment: Vec::new(),
            epoch: JOIN_EPOCH,
            coordinator: None,
            interval: INTERVAL_MIN,
            due: Instant::now(),
        }
    }

    pub(super) fn heartbeat_if_due(&mut self, client: &mut Client, settings: &ShareSettings) -> Result<(), Error> {
        if Instant::now() < self.due {
            return Ok(());
        }
        let outcome = self.heartbeat(client, settings);
        self.interval = (self.interval * 2).min(*outcome.as_ref().unwrap_or(&RETRY_INTERVAL_MAX)).max(INTERVAL_MIN);
        self.due = Instant::now() + self.interval;

        match outcome.as_ref().err().and_then(Error::code) {
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                self.epoch = JOIN_EPOCH;
                self.assignment.clear();
                Ok(())
            }
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => Ok(()),
            _ => outcome.map(drop),
        }
    }

    /// Best effort: otherwise the session timeout removes the member.
    pub(super) fn leave(&mut self, client: &mut Client, settings: &ShareSettings) {
        if std::mem::replace(&mut self.epoch, LEAVE_EPOCH) != JOIN_EPOCH {
            // The second attempt replaces a connection that has broken since the last heartbeat.
            _ = self.heartbeat(client, settings).or_else(|_| self.heartbeat(client, settings));
        }
    }

    /// Returns the coordinator's heartbeat interval.
    fn heartbeat(&mut self, client: &mut Client, settings: &ShareSettings) -> Result<Duration, Error> {
        let known = self.coordinator.take();
        let coordinator = known.map_or_else(|| client.coordinator(CoordinatorKind::Group, &settings.group), Ok)?;
        let request = ShareGroupHeartbeatRequest {
            group_id: settings.group.as_str().into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            // After any failure, a full request makes the coordinator repeat an assignment that may have been lost.
            subscribed_topic_names: known.is_none().then(|| settings.topics.iter().map(Into::into).collect()),
            ..Default::default()
        };
        let response = client.broker_within(coordinator, &request, TIMEOUT)?;
        let response = response.read();
        Error::check(response.error_code, response.error_message.as_deref(), || format!("group `{}`", settings.group))?;

        (self.coordinator, self.epoch) = (Some(coordinator), response.member_epoch);
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assignment = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect();
        }
        Ok(Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0)))
    }
}
