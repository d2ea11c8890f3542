//! Consumer group membership. A background thread with its own connection joins, sends heartbeats, commits and leaves,
//! so the membership survives while the output is blocked.
//!
//! ```text
//! consumer                     member's thread
//!   join(topics, owned)  ──►   JoinGroup, SyncGroup           (or ConsumerGroupHeartbeat, KIP-848)
//!   ◄── Assigned               Heartbeat … Heartbeat
//!   ◄── Rebalance              (the consumer commits, revokes partitions, and rejoins)
//!   commit(offsets)      ──►   OffsetCommit ──► Committed
//!   leave()              ──►   LeaveGroup
//! ```
//! The two group protocols are in [`classic`](super::classic) and [`heartbeat`](super::heartbeat).

use super::assign::{Assignor, PartitionKey};
use super::classic::ClassicMember;
use super::heartbeat::ConsumerProtocolMember;
use crate::admin::groups::change::commit_request;
use crate::{Client, CoordinatorKind, Error, Settings};
use protocol::ErrorCode;
use protocol::messages::OffsetCommitRequest;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Pause before a request is retried.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The group settings of a consumer.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct GroupSettings {
    pub group: String,
    /// `group.instance.id`, which makes the consumer a static member.
    pub instance: Option<String>,
    /// `group.protocol=consumer`.
    pub is_modern: bool,
    /// `group.remote.assignor`, for the consumer protocol.
    pub remote_assignor: Option<String>,
    /// `partition.assignment.strategy`, for the classic protocol, in order of preference.
    pub assignors: Vec<Assignor>,
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: the longest time between two polls, which is also the rebalance timeout.
    pub max_poll_interval: Duration,
}

/// A command from the consumer to the member's thread.
#[derive(Debug)]
enum Command {
    Join { topics: Vec<String>, owned: Vec<PartitionKey> },
    SetOwned(Vec<PartitionKey>),
    Commit(Vec<(PartitionKey, i64)>),
    Leave,
}

/// An event from the member's thread to the consumer.
#[derive(Debug)]
pub(crate) enum Event {
    /// The member has a new assignment.
    Assigned(Vec<PartitionKey>),
    /// The group is rebalancing, and the member must rejoin.
    Rebalance,
    /// The membership was lost. Its partitions may already belong to another member.
    Lost(String),
    /// A commit is done, or has failed.
    Committed(Result<(), Error>),
    /// The membership failed permanently.
    Failed(Error),
}

/// The consumer's handle to the member's thread.
#[derive(Debug)]
pub(crate) struct Member {
    commands: Sender<Command>,
    events: Receiver<Event>,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// The state shared between the consumer and the member's thread.
#[derive(Debug)]
pub(super) struct Shared {
    id: Mutex<String>,
    polled: Mutex<Instant>,
    /// The consumer is closing, and may leave the group on the thread's behalf. A join that fails after that is not
    /// retried, since it would leave an orphaned member in the group.
    closing: AtomicBool,
}

impl Shared {
    pub(super) fn set_id(&self, id: &str) {
        id.clone_into(&mut self.id.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    fn id(&self) -> String {
        self.id.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn idle(&self) -> Duration {
        self.polled.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    fn poll(&self) {
        *self.polled.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }
}

impl Member {
    /// Starts the thread, which connects but does not join yet.
    pub(crate) fn start(settings: GroupSettings, client: Settings) -> Self {
        let (commands, command_queue) = mpsc::channel();
        let (event_sender, events) = mpsc::channel();
        let shared = Arc::new(Shared {
            id: Mutex::default(),
            polled: Mutex::new(Instant::now()),
            closing: AtomicBool::new(false),
        });
        let thread_shared = Arc::clone(&shared);
        let thread =
            std::thread::spawn(move || serve(&settings, client, &command_queue, &event_sender, &thread_shared));
        Member { commands, events, shared, thread: Some(thread) }
    }

    /// Returns the next event, if any, and resets the poll timer.
    pub(crate) fn poll(&self) -> Option<Event> {
        self.shared.poll();
        self.events.try_recv().ok()
    }

    /// Like [`poll`](Self::poll), but waits up to `timeout` for an event.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<Event> {
        self.shared.poll();
        self.events.recv_timeout(timeout).ok()
    }

    /// Joins or rejoins the group. The result arrives as [`Event::Assigned`].
    pub(crate) fn join(&self, topics: Vec<String>, owned: Vec<PartitionKey>) {
        let _ = self.commands.send(Command::Join { topics, owned });
    }

    /// Acknowledges an assignment with the partitions that the consumer now owns.
    pub(crate) fn set_owned(&self, places: Vec<PartitionKey>) {
        let _ = self.commands.send(Command::SetOwned(places));
    }

    /// Commits offsets. The result arrives as [`Event::Committed`].
    pub(crate) fn commit(&self, offsets: Vec<(PartitionKey, i64)>) {
        let _ = self.commands.send(Command::Commit(offsets));
    }

    /// The member id, which the consumer needs to leave on the thread's behalf.
    pub(crate) fn id(&self) -> String {
        self.shared.id()
    }

    /// Leaves the group. Returns false if the thread did not finish within `timeout`, as when it is blocked in a
    /// rebalance.
    pub(crate) fn leave(mut self, timeout: Duration) -> bool {
        self.shared.closing.store(true, Ordering::Release);
        let _ = self.commands.send(Command::Leave);
        let deadline = Instant::now() + timeout;
        let Some(thread) = self.thread.take() else { return true };
        while !thread.is_finished() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        thread.is_finished()
    }
}

/// A group protocol. The thread's loop is the same for both.
pub(super) trait Protocol {
    /// Joins or rejoins the group. Returns `None` if the assignment arrives later.
    fn join(
        &mut self,
        link: &mut CoordinatorLink,
        topics: &[String],
        owned: &[PartitionKey],
    ) -> Result<Option<Vec<PartitionKey>>, Error>;
    /// Records the partitions that the consumer now owns.
    fn set_owned(&mut self, places: &[PartitionKey]);
    /// Sends a heartbeat. Returns an event if the consumer must react to the response.
    fn heartbeat(&mut self, link: &mut CoordinatorLink) -> Option<Event>;
    /// How long until the next heartbeat.
    fn interval(&self) -> Duration;
    /// Member id, and generation or epoch.
    fn identity(&self) -> (String, i32);
    /// Ends the membership.
    fn leave(&mut self, link: &mut CoordinatorLink) -> Result<(), Error>;
}

/// A client with the cached id of the group's coordinator.
#[derive(Debug)]
pub(super) struct CoordinatorLink {
    pub(super) client: Client,
    pub(super) group: String,
    coordinator: Option<i32>,
}

impl CoordinatorLink {
    /// The coordinator's broker id.
    pub(super) fn coordinator(&mut self) -> Result<i32, Error> {
        if let Some(id) = self.coordinator {
            return Ok(id);
        }
        let id = self.client.coordinator(CoordinatorKind::Group, &self.group)?;
        self.coordinator = Some(id);
        Ok(id)
    }

    /// Repeats `attempt` while the coordinator moves or loads, for up to the request timeout.
    pub(super) fn retrying<T>(
        &mut self,
        mut attempt: impl FnMut(&mut CoordinatorLink) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.client.settings().request_timeout;
        loop {
            match attempt(self) {
                Err(error) if self.reset_coordinator_on(&error) && Instant::now() < deadline => {
                    std::thread::sleep(RETRY_BACKOFF)
                }
                outcome => return outcome,
            }
        }
    }

    /// Clears the cached coordinator and returns true if `error` means that it has moved, is loading or is unreachable.
    pub(super) fn reset_coordinator_on(&mut self, error: &Error) -> bool {
        let coordinator_errors =
            [ErrorCode::NotCoordinator, ErrorCode::CoordinatorNotAvailable, ErrorCode::CoordinatorLoadInProgress];
        let needs_lookup = match error {
            Error::Lost { .. } | Error::Late { .. } | Error::Unreachable(_) | Error::UnknownBroker { .. } => true,
            error => error.code().is_some_and(|code| coordinator_errors.contains(&code)),
        };
        if needs_lookup {
            self.coordinator = None;
        }
        needs_lookup
    }
}

fn serve(
    settings: &GroupSettings,
    client: Settings,
    command_queue: &Receiver<Command>,
    event_sender: &Sender<Event>,
    shared: &Arc<Shared>,
) {
    let client = match Client::connect(client) {
        Ok(client) => client,
        Err(error) => {
            let _ = event_sender.send(Event::Failed(error));
            return;
        }
    };
    let link = CoordinatorLink { client, group: settings.group.clone(), coordinator: None };
    let protocol: Box<dyn Protocol> = if settings.is_modern {
        Box::new(ConsumerProtocolMember::new(settings, Arc::clone(shared)))
    } else {
        Box::new(ClassicMember::new(settings, Arc::clone(shared)))
    };
    MemberThread { settings, link, protocol, event_sender, shared, next_heartbeat: None }.run(command_queue);
}

/// The thread's state.
struct MemberThread<'a> {
    settings: &'a GroupSettings,
    link: CoordinatorLink,
    protocol: Box<dyn Protocol>,
    event_sender: &'a Sender<Event>,
    shared: &'a Arc<Shared>,
    /// `None` while the consumer is not a member.
    next_heartbeat: Option<Instant>,
}

impl MemberThread<'_> {
    fn run(&mut self, command_queue: &Receiver<Command>) {
        loop {
            let wait = self
                .next_heartbeat
                .map_or(Duration::from_secs(3600), |at| at.saturating_duration_since(Instant::now()));
            match command_queue.recv_timeout(wait) {
                Ok(Command::Join { topics, owned }) => self.join(&topics, &owned),
                Ok(Command::SetOwned(places)) => {
                    self.protocol.set_owned(&places);
                    self.heartbeat();
                }
                Ok(Command::Commit(offsets)) => {
                    let outcome = self.commit(&offsets);
                    self.emit(Event::Committed(outcome));
                }
                Ok(Command::Leave) => {
                    // If leaving fails, the session timeout removes the member.
                    let _ = self.protocol.leave(&mut self.link);
                    return;
                }
                Err(RecvTimeoutError::Timeout) => self.heartbeat_if_polled(),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Passes an event to the consumer. Heartbeats end with the membership.
    fn emit(&mut self, event: Event) {
        if matches!(event, Event::Lost(_) | Event::Failed(_)) {
            self.next_heartbeat = None;
        }
        let _ = self.event_sender.send(event);
    }

    fn join(&mut self, topics: &[String], owned: &[PartitionKey]) {
        match self.protocol.join(&mut self.link, topics, owned) {
            Ok(places) => {
                self.next_heartbeat = Some(Instant::now() + self.protocol.interval());
                if let Some(places) = places {
                    self.emit(Event::Assigned(places));
                }
            }
            Err(error) => self.emit(Event::Failed(error)),
        }
    }

    /// Sends a heartbeat, or leaves the group if the consumer has not polled within `max.poll.interval.ms`.
    fn heartbeat_if_polled(&mut self) {
        if self.next_heartbeat.is_some() && self.shared.idle() > self.settings.max_poll_interval {
            let _ = self.protocol.leave(&mut self.link);
            let limit = self.settings.max_poll_interval.as_millis();
            self.emit(Event::Lost(format!("its output was not read for {limit} ms (max.poll.interval.ms)")));
            return;
        }
        self.heartbeat();
    }

    fn heartbeat(&mut self) {
        if self.next_heartbeat.is_none() {
            return;
        }
        self.next_heartbeat = Some(Instant::now() + self.protocol.interval());
        if let Some(event) = self.protocol.heartbeat(&mut self.link) {
            self.emit(event);
        }
    }

    fn commit(&mut self, offsets: &[(PartitionKey, i64)]) -> Result<(), Error> {
        let (member, generation) = self.protocol.identity();
        let request = OffsetCommitRequest {
            generation_id_or_member_epoch: generation,
            member_id: member.into(),
            group_instance_id: self.settings.instance.as_deref().map(Into::into),
            ..commit_request(&self.settings.group, offsets.iter().map(|(place, offset)| (place, *offset, "")))
        };
        self.link.retrying(|link| commit_once(link, &request))
    }
}

fn commit_once(link: &mut CoordinatorLink, request: &OffsetCommitRequest<'_>) -> Result<(), Error> {
    let coordinator = link.coordinator()?;
    let reply = link.client.broker(coordinator, request)?;
    for topic in &reply.read().topics {
        for partition in &topic.partitions {
            let what = || format!("commit of {}-{}", topic.name, partition.partition_index);
            Error::check(partition.error_code, None, what)?;
        }
    }
    Ok(())
}
