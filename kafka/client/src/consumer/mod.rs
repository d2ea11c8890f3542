//! The consumer. It reads the partitions and offset ranges of a [`Plan`], standalone or in a group, and passes the
//! records to a [`Sink`].

mod assign;
mod classic;
mod cluster;
mod decode;
mod fetch;
mod group;
mod heartbeat;
mod listing;
mod member;
mod positions;
mod stalls;

pub use self::assign::Assignor;
pub use self::decode::{each_in_batch, each_record};
pub(crate) use self::heartbeat::random_id;
pub use self::member::GroupSettings;

use self::assign::PartitionKey;
use self::decode::{CompletedFetch, Flow};
use self::fetch::Fetcher;
use self::listing::Listing;
use self::member::Member;
use self::stalls::Stalls;
use super::record::ConsumerRecord;
use crate::failure::Failure;
use crate::topic_filter::TopicFilter;
use crate::{Client, Cluster, CoordinatorKind, FetchLimits, OffsetSpec};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The partitions to consume.
#[derive(Clone, Debug)]
pub enum Source {
    /// All partitions of these topics.
    Topics(Vec<String>),
    /// All partitions of the matching topics, including topics that are created later.
    Matching(TopicFilter),
    /// One partition.
    Partition(PartitionKey),
}

/// `auto.offset.reset`: where to start if there is no committed offset, or the offset is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Reset {
    Earliest,
    Latest,
    /// Fail instead of resetting.
    None,
}

/// A start or stop position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Bound {
    At(OffsetSpec),
    Offset(i64),
    /// This many offsets after the log start.
    AfterBegin(i64),
    /// This many offsets before the log end.
    BeforeEnd(i64),
}

/// What to consume, and when to stop.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Plan {
    pub source: Source,
    /// Where partitions without a committed offset start. If unset, `reset` decides.
    pub from: Option<Bound>,
    /// Where to stop, exclusively.
    pub until: Option<Bound>,
    pub reset: Reset,
    /// The command-line option that reads existing records. If set, the user is told when a group starts at the end or
    /// resumes from its committed offsets.
    pub all: Option<&'static str>,
    pub group: Option<GroupSettings>,
    /// The auto-commit interval, or `None` to never commit.
    pub auto_commit: Option<Duration>,
    pub limits: FetchLimits,
    pub max_messages: Option<u64>,
    /// The consumer stops after this time without a record.
    pub timeout: Option<Duration>,
    /// Whether it is a failure if a partition cannot be read at that timeout.
    pub fails_if_stalled: bool,
    pub metadata_max_age: Duration,
    /// `allow.auto.create.topics`.
    pub auto_create: bool,
}

/// Receives the consumed records.
pub trait Sink {
    /// Handles a record. `Ok(false)` stops the consumer.
    fn take(&mut self, record: &ConsumerRecord<'_>) -> Result<bool, Failure>;
    /// Flushes the records taken so far, when the consumer is idle or about to commit. Returns `Ok(false)` if the
    /// output is closed.
    fn flush(&mut self) -> Result<bool, Failure>;
    /// Shows a notice to the user.
    fn notice(&mut self, text: String);
    /// The consumer joins or rejoins its group.
    fn rebalance_started(&mut self) {}
    /// The group has assigned its partitions.
    fn rebalance_ended(&mut self) {}
}

/// The consumer's position in a partition.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// The next offset to fetch.
    fetch: i64,
    /// The next offset to deliver, which is also the offset to commit.
    next: i64,
    /// Where to stop.
    until: Option<i64>,
}

/// Reads until the plan's end, a failure, or until `interrupt` is set.
pub fn run(client: Client, plan: Plan, interrupt: &AtomicBool, sink: &mut dyn Sink) -> Result<(), Failure> {
    run_with(client, plan, None, interrupt, sink)
}

/// As [`run`], for a plan without a group. The consumer is listed as a member of `group`, which neither assigns its
/// partitions nor stores its offsets.
pub fn run_listed(
    client: Client,
    plan: Plan,
    group: GroupSettings,
    interrupt: &AtomicBool,
    sink: &mut dyn Sink,
) -> Result<(), Failure> {
    let listing = Listing::start(group, client.settings());
    run_with(client, plan, Some(listing), interrupt, sink)
}

fn run_with(
    client: Client,
    plan: Plan,
    listing: Option<Listing>,
    interrupt: &AtomicBool,
    sink: &mut dyn Sink,
) -> Result<(), Failure> {
    let member = plan.group.clone().map(|settings| Member::start(settings, client.settings().clone()));

    let mut consumer = Consumer {
        client,
        plan,
        interrupt,
        sink,
        member,
        listing,
        cluster: Cluster::default(),
        refreshed_at: None,
        subscribed: Vec::new(),
        positions: BTreeMap::new(),
        queue: VecDeque::new(),
        fetcher: Fetcher::default(),
        stalls: Stalls::default(),
        committed: BTreeMap::new(),
        commit_due: Instant::now(),
        is_committing: false,
        is_assigned: false,
        rebalancing_since: None,
        delivered: 0,
        is_unreachable: false,
    };
    let outcome = consumer.consume();
    let closed = consumer.close();
    outcome.and(closed)
}

struct Consumer<'a> {
    client: Client,
    plan: Plan,
    interrupt: &'a AtomicBool,
    sink: &'a mut dyn Sink,
    member: Option<Member>,
    listing: Option<Listing>,
    cluster: Cluster,
    /// When the metadata was last refreshed, or `None` if it is known to be stale.
    refreshed_at: Option<Instant>,
    subscribed: Vec<String>,
    positions: BTreeMap<PartitionKey, Position>,
    /// Fetched batches that have not been delivered yet.
    queue: VecDeque<CompletedFetch>,
    fetcher: Fetcher,
    stalls: Stalls,
    committed: BTreeMap<PartitionKey, i64>,
    commit_due: Instant,
    is_committing: bool,
    /// Whether the current partitions are assigned, by the group or from metadata. It is false during a rebalance.
    is_assigned: bool,
    /// When the current rebalance began. It is cleared once the user has been told about the wait.
    rebalancing_since: Option<Instant>,
    delivered: u64,
    /// Whether the user was told that the cluster cannot be reached.
    is_unreachable: bool,
}

/// The longest blocking wait, so that the consumer reacts quickly to an interrupt or a rebalance.
const BLOCK_MAX: Duration = Duration::from_millis(100);
/// The most records that are delivered before the loop checks for other work.
const DELIVER_RECORDS_MAX: u64 = 256;
/// The pause when there is nothing to fetch, or after an error.
const PAUSE: Duration = Duration::from_millis(50);
/// The metadata refresh interval while a topic is missing.
const MISSING_TOPIC_AGE: Duration = Duration::from_secs(1);

impl Consumer<'_> {
    fn consume(&mut self) -> Result<(), Failure> {
        if self.listing.is_some() {
            // The start offsets are fixed first, so that the join costs neither records nor time of the plan's timeout.
            self.refresh_metadata_if_stale()?;
            self.await_listing();
        }

        let mut last = Instant::now();
        while !self.interrupt.load(Ordering::Relaxed) && !self.is_done() {
            self.poll_group()?;
            self.poll_listing();
            if !self.queue.is_empty() {
                last = Instant::now();
                if !self.deliver()? {
                    return Ok(());
                }
                self.commit_if_due()?;
                // Prefetch the next records while these are delivered.
                self.fetch(None)?;
                continue;
            }
            if !self.sink.flush()? {
                return Ok(());
            }
            self.refresh_metadata_if_stale()?;
            self.commit_if_due()?;
            if let Some(timeout) = self.plan.timeout.filter(|timeout| last.elapsed() > *timeout) {
                self.stalls.report_now(Instant::now());
                self.report_stalls();
                if self.plan.fails_if_stalled && self.stalls.has_lasted(timeout) {
                    return Err(Failure::failed("the output is incomplete: a partition cannot be read"));
                }
                return Ok(());
            }
            let left = self.plan.timeout.map_or(BLOCK_MAX, |timeout| timeout.saturating_sub(last.elapsed()));
            self.fetch(Some(left.min(BLOCK_MAX)))?;
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        let enough = self.plan.max_messages.is_some_and(|max| self.delivered >= max);
        let passed = |position: &Position| position.until.is_some_and(|until| position.next >= until);
        let is_at_end = self.plan.until.is_some()
            && self.is_assigned
            && self.queue.is_empty()
            && self.positions.values().all(passed);
        enough || is_at_end
    }

    /// Delivers some records of the oldest completed fetch. Returns false if the sink wants no more.
    fn deliver(&mut self) -> Result<bool, Failure> {
        let Some(completed) = self.queue.front_mut() else { return Ok(true) };
        let place = completed.place().clone();
        let Some(position) = self.positions.get_mut(&place) else {
            self.queue.pop_front();
            return Ok(true);
        };
        let most = self
            .plan
            .max_messages
            .map_or(DELIVER_RECORDS_MAX, |max| max.saturating_sub(self.delivered).min(DELIVER_RECORDS_MAX));
        let end = self.delivered + most;
        let (sink, delivered, interrupt) = (&mut self.sink, &mut self.delivered, self.interrupt);
        let (mut is_sink_done, mut is_past_until) = (false, false);
        let is_drained = completed.for_each_record(|record| {
            is_past_until = position.until.is_some_and(|until| record.offset >= until);
            if is_past_until {
                position.next = position.next.max(record.offset);
                return Ok(Flow::Stop);
            }
            // The position advances first, so that a record that the sink fails on is not consumed again after a
            // restart.
            position.next = record.offset + 1;
            *delivered += 1;
            is_sink_done = !sink.take(record)?;
            let is_last = is_sink_done || *delivered >= end || interrupt.load(Ordering::Relaxed);
            Ok(if is_last { Flow::Stop } else { Flow::Go })
        })?;
        if is_drained {
            // Skip the offsets after the last record that hold transaction markers or were compacted away.
            position.next = position.next.max(completed.next());
        }
        if is_drained || is_past_until {
            self.queue.pop_front();
        }
        Ok(!is_sink_done)
    }

    /// Commits the delivered offsets, unless the output is closed, and leaves the group.
    fn close(&mut self) -> Result<(), Failure> {
        let flushed = self.sink.flush();
        if matches!(flushed, Ok(true)) && self.is_assigned {
            self.commit_and_wait()?;
        }
        let flushed = flushed.map(drop);
        if let Some(Listing { member, settings, .. }) = self.listing.take() {
            // A member that cannot leave expires with its session, and holds up no other.
            _ = self.leave(member, &settings, BLOCK_MAX);
        }
        if let (Some(member), Some(settings)) = (self.member.take(), self.plan.group.clone()) {
            self.leave(member, &settings, Duration::from_secs(1))?;
        }
        flushed
    }

    fn leave(&mut self, member: Member, settings: &GroupSettings, timeout: Duration) -> Result<(), Failure> {
        let id = member.id();
        if member.leave(timeout) || id.is_empty() || settings.instance.is_some() || settings.is_modern {
            return Ok(());
        }
        // The thread is blocked in a rebalance that waits for other members, so leave on its behalf.
        let coordinator = self.client.coordinator(CoordinatorKind::Group, &settings.group)?;
        Ok(classic::leave(&mut self.client, coordinator, &settings.group, &id)?)
    }
}
