//! A share consumer (KIP-932): a member of a share group that acquires records and acknowledges each one.
//!
//! It has no thread of its own. A caller that does not poll loses its acquisition locks and later its membership, and
//! rejoins with the next poll. Locks are not renewed.

mod delivery;
mod membership;
mod session;

pub use delivery::{Acknowledge, Handler};

use crate::failure::Failure;
use crate::{Client, Error, Topic, Topics, await_any};
use membership::Membership;
use protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use protocol::{ErrorCode, Uuid};
use session::Session;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::{Duration, Instant};

/// The pause before metadata or a leader is tried again.
const BACKOFF: Duration = Duration::from_millis(200);

/// A topic id and a partition index.
type PartitionId = (Uuid, i32);

/// What a consumer reads, and how much at once.
#[derive(Clone, Debug)]
pub struct ShareSettings {
    /// `group.id`.
    pub group: String,
    /// The subscription.
    pub topics: Vec<String>,
    /// `allow.auto.create.topics`.
    pub auto_create: bool,
    /// `share.acquire.mode`.
    pub acquire_mode: AcquireMode,
    /// `fetch.max.wait.ms`.
    pub max_wait: Duration,
    /// `fetch.min.bytes`.
    pub min_bytes: i32,
    /// `fetch.max.bytes`.
    pub max_bytes: i32,
}

/// How strictly a leader keeps to the requested number of records (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// It rounds up to the end of a record batch.
    BatchOptimized = 0,
    /// It never exceeds the number.
    RecordLimit = 1,
}

/// Numbers of acknowledged records, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The leader confirmed the acknowledgement.
    pub confirmed: u64,
    /// The leader refused it, or the session ended first. The record may be delivered again.
    pub failed: u64,
}

/// Call [`poll`](Self::poll) in a loop, then [`close`](Self::close). Each call sends the acknowledgements of the
/// previous one, so the caller can make its work durable in between.
#[derive(Debug)]
pub struct ShareConsumer {
    client: Client,
    settings: ShareSettings,
    membership: Membership,
    topics: HashMap<Uuid, Topic>,
    /// When to refresh `topics`; none while they are current.
    refresh_at: Option<Instant>,
    /// By leader.
    sessions: HashMap<i32, Session>,
    /// When a leader that has failed may be tried again.
    retry_at: HashMap<i32, Instant>,
    totals: Totals,
    warnings: Vec<Error>,
}

impl ShareConsumer {
    /// A consumer that joins its group with the first poll.
    pub fn new(client: Client, settings: ShareSettings) -> Self {
        ShareConsumer {
            client,
            settings,
            membership: Membership::new(),
            topics: HashMap::new(),
            refresh_at: Some(Instant::now()),
            sessions: HashMap::new(),
            retry_at: HashMap::new(),
            totals: Totals::default(),
            warnings: Vec::new(),
        }
    }

    /// Requests `max_records` from each leader, waits up to `timeout`, and passes the records that have arrived to
    /// `handler`. Returns the errors that the consumer recovers from by itself.
    pub fn poll(&mut self, max_records: i32, timeout: Duration, handler: Handler<'_>) -> Result<Vec<Error>, Failure> {
        assert!(max_records > 0, "a poll requests records");
        self.refresh_metadata().or_else(|error| self.recover(error))?;
        self.membership.heartbeat_if_due(&mut self.client, &self.settings).or_else(|error| self.recover(error))?;

        for (leader, partitions) in self.partitions_by_leader() {
            if self.retry_at.get(&leader).is_none_or(|at| *at <= Instant::now()) {
                self.send(leader, partitions, max_records).or_else(|error| self.end_session(leader, error))?;
            }
        }
        self.receive(timeout, Some(handler))?;
        Ok(std::mem::take(&mut self.warnings))
    }

    /// Whether the group has assigned any partition to this member.
    pub fn is_assigned(&self) -> bool {
        !self.membership.assignment.is_empty()
    }

    /// Withdraws the acknowledgements that have not been sent. Their records are released on close.
    pub fn discard_acknowledgements(&mut self) {
        self.sessions.values_mut().for_each(|session| session.unsent.clear());
    }

    /// Sends the last acknowledgements, releases all other records, and leaves the group.
    pub fn close(mut self) -> Result<Totals, Failure> {
        let closed = self.close_sessions();
        self.membership.leave(&mut self.client, &self.settings);
        closed.map(|()| self.totals)
    }

    fn close_sessions(&mut self) -> Result<(), Failure> {
        // Each session has at most two responses to wait for, both within the request timeout.
        while !self.sessions.is_empty() {
            for leader in Vec::from_iter(self.sessions.keys().copied()) {
                self.send(leader, Vec::new(), 0).or_else(|error| self.end_session(leader, error))?;
            }
            self.receive(BACKOFF, None)?;
        }
        Ok(())
    }

    fn refresh_metadata(&mut self) -> Result<(), Error> {
        if self.refresh_at.take_if(|at| *at <= Instant::now()).is_none() {
            return Ok(());
        }
        let names = Vec::from_iter(self.settings.topics.iter().map(String::as_str));
        let topics = if self.settings.auto_create { Topics::Create(&names) } else { Topics::Named(&names) };
        let cluster = self.client.metadata(topics)?;

        let found = names.iter().try_for_each(|name| cluster.require(name).map(drop));
        // A deleted topic stays, since a response in flight may still name it.
        self.topics.extend(cluster.topics.into_iter().map(|topic| (topic.id, topic)));
        found
    }

    /// Includes, without partitions, the leaders whose sessions are no longer needed.
    fn partitions_by_leader(&mut self) -> HashMap<i32, Vec<PartitionId>> {
        let mut by_leader: HashMap<_, _> = self.sessions.keys().map(|leader| (*leader, Vec::new())).collect();
        for &(topic, index) in &self.membership.assignment {
            match self.topics.get(&topic).and_then(|it| it.partitions.get(usize::try_from(index).ok()?)?.leader) {
                Some(leader) => by_leader.entry(leader).or_default().push((topic, index)),
                None => _ = self.refresh_at.get_or_insert(Instant::now() + BACKOFF),
            }
        }
        by_leader
    }

    fn send(&mut self, leader: i32, partitions: Vec<PartitionId>, max_records: i32) -> Result<(), Error> {
        let session = match self.sessions.entry(leader) {
            Entry::Occupied(session) if session.get().pipe.in_flight_count() > 0 => return Ok(()),
            Entry::Occupied(session) => session.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(Session::new(self.client.pipe(leader)?)),
        };
        let request = ShareFetchRequest {
            group_id: Some(self.settings.group.as_str().into()),
            member_id: Some(self.membership.id.as_str().into()),
            max_wait_ms: i32::try_from(self.settings.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.settings.min_bytes,
            max_bytes: self.settings.max_bytes,
            max_records,
            batch_size: max_records,
            share_acquire_mode: self.settings.acquire_mode as i8,
            ..Default::default()
        };
        session.send(request, partitions, self.settings.max_wait + self.client.settings().request_timeout)
    }

    /// Without a handler, records stay acquired until their session closes.
    fn receive(&mut self, timeout: Duration, mut handler: Option<Handler<'_>>) -> Result<(), Failure> {
        await_any(self.sessions.values().map(|session| &session.pipe), None, timeout);

        let polled = self.sessions.iter_mut().filter_map(|(id, it)| Some((*id, it.pipe.progress().transpose()?)));
        let mut outcome = Ok(());
        // All responses are handled even after a failure, so that the other sessions can still close.
        for (leader, response) in Vec::from_iter(polled) {
            let handled = match response {
                Ok((_, response)) => self.handle_response(leader, &response.read(), &mut handler),
                Err(error) => self.end_session(leader, error),
            };
            outcome = outcome.and(handled);
        }
        outcome
    }

    fn handle_response(
        &mut self,
        leader: i32,
        response: &ShareFetchResponse<'_>,
        handler: &mut Option<Handler<'_>>,
    ) -> Result<(), Failure> {
        let what = || format!("share session with broker {leader}");
        if let Err(error) = Error::check(response.error_code, response.error_message.as_deref(), what) {
            return self.end_session(leader, error);
        }
        let Some(session) = self.sessions.get_mut(&leader) else { unreachable!("its session received the response") };
        session.settle(response, &mut self.totals);
        if session.is_closed() {
            self.sessions.remove(&leader);
            return Ok(());
        }

        let mut errors = Vec::new();
        for topic in &response.responses {
            let Some(Topic { name, .. }) = self.topics.get(&topic.topic_id) else { continue };
            for row in &topic.partitions {
                let what = || format!("{name}-{}", row.partition_index);
                let (code, message) = (row.acknowledge_error_code, row.acknowledge_error_message.as_deref());
                self.warnings.extend(Error::check(code, message, || format!("acknowledging {}", what())).err());
                errors.extend(Error::check(row.error_code, row.error_message.as_deref(), what).err());

                if let Some(handler) = handler.as_mut().filter(|_| !row.acquired_records.is_empty()) {
                    let unsent = session.unsent.entry((topic.topic_id, row.partition_index)).or_default();
                    delivery::deliver(name, row, *handler, unsent)?;
                }
            }
        }
        if !errors.is_empty() {
            self.retry_at.insert(leader, Instant::now() + BACKOFF);
        }
        errors.into_iter().try_for_each(|error| self.recover(error))
    }

    /// Closes the connection, which makes the leader release the session's records.
    fn end_session(&mut self, leader: i32, error: Error) -> Result<(), Failure> {
        self.totals.failed += self.sessions.remove(&leader).map_or(0, |session| session.unsettled());
        self.retry_at.insert(leader, Instant::now() + BACKOFF);
        self.recover(error)
    }

    /// Fails unless new metadata and another attempt can help.
    fn recover(&mut self, error: Error) -> Result<(), Failure> {
        match &error {
            Error::Lost { .. } | Error::Late { .. } | Error::Unreachable(_) | Error::UnknownBroker { .. } => {}
            Error::Refused { code: ErrorCode::UnsupportedVersion, .. } => {
                let hint = "share groups are off; enable them with `kafka-features upgrade --feature share.version=1`";
                return Err(Failure::from(error).hint(hint));
            }
            Error::Refused { code, .. } if code.is_retriable() => {}
            _ => return Err(error.into()),
        }
        self.refresh_at.get_or_insert(Instant::now() + BACKOFF);
        self.warnings.push(error);
        Ok(())
    }
}
