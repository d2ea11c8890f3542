//! Reading records: which partitions, from where, until when; as a member of a group or alone. What becomes of a record is the
//! caller's business.

mod assign;
mod begin;
mod classic;
mod cluster;
mod decode;
mod fetch;
mod group;
mod heartbeat;
mod listing;
mod member;
mod stalls;

pub use self::assign::Assignor;
pub use self::decode::{each_in_batch, each_record};
pub(crate) use self::heartbeat::random_id;
pub use self::member::GroupSettings;

use self::assign::Place;
use self::decode::{Chunk, Flow};
use self::fetch::Fetcher;
use self::listing::Listing;
use self::member::Member;
use self::stalls::Stalls;
use super::record::Consumed;
use crate::failure::Failure;
use crate::topic_filter::TopicFilter;
use crate::{At, Client, Cluster, CoordinatorKind, FetchLimits};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Which records.
#[derive(Clone, Debug)]
pub enum Source {
    /// Everything of these topics.
    Topics(Vec<String>),
    /// Everything of the topics that match, also of those that come later.
    Matching(TopicFilter),
    /// One partition.
    Partition(Place),
}

/// Where to begin where nothing is committed, or what was asked for is not there any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Reset {
    Earliest,
    Latest,
    /// Fail rather than guess.
    None,
}

/// A bound of what is read, in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Bound {
    At(At),
    Offset(i64),
    /// So many records behind the beginning.
    AfterBegin(i64),
    /// So many records before the end.
    BeforeEnd(i64),
}

/// See the module.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Plan {
    pub source: Source,
    /// Where partitions that are read without a group begin; otherwise as `reset` says.
    pub from: Option<Bound>,
    /// Before which offset to stop.
    pub until: Option<Bound>,
    pub reset: Reset,
    /// How the user asks for what is there already, if he may not know that a new group begins behind it.
    pub all: Option<&'static str>,
    pub group: Option<GroupSettings>,
    /// How often to commit; none for never.
    pub auto_commit: Option<Duration>,
    pub limits: FetchLimits,
    pub max_messages: Option<u64>,
    /// How long to wait for a record before that is the end.
    pub timeout: Option<Duration>,
    /// Whether it is a failure if a partition cannot be read at that timeout.
    pub fails_if_stalled: bool,
    pub metadata_max_age: Duration,
    /// Whether a missing topic is asked for in a way that creates it.
    pub auto_create: bool,
}

/// What takes the records.
pub trait Sink {
    /// A record. `Ok(false)` for one that is enough.
    fn take(&mut self, record: &Consumed<'_>) -> Result<bool, Failure>;
    /// Nothing else is there right now: what was taken shall be seen. `Ok(false)` where nobody looks any more.
    fn flush(&mut self) -> Result<bool, Failure>;
    /// Something the user should know.
    fn notice(&mut self, text: String);
    /// The consumer joins or rejoins its group.
    fn rebalance_started(&mut self) {}
    /// The group has assigned its partitions.
    fn rebalance_ended(&mut self) {}
}

/// How far a partition is read.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// The next offset to fetch.
    fetch: i64,
    /// The next offset to hand out, which is what is committed.
    next: i64,
    /// Where to stop.
    until: Option<i64>,
}

/// Reads until the plan's end, a failure, or until `interrupt` is set.
pub fn run(client: Client, plan: Plan, interrupt: &AtomicBool, sink: &mut dyn Sink) -> Result<(), Failure> {
    run_with(client, plan, None, interrupt, sink)
}

/// As [`run`], for a plan without a group. The consumer is listed as a member of `group`, which neither assigns its partitions nor
/// stores its offsets.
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
        refreshed: None,
        subscribed: Vec::new(),
        positions: BTreeMap::new(),
        queue: VecDeque::new(),
        fetcher: Fetcher::default(),
        stalls: Stalls::default(),
        committed: BTreeMap::new(),
        commit_due: Instant::now(),
        is_committing: false,
        is_settled: false,
        waits_since: None,
        taken: 0,
        troubled: false,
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
    /// When the picture of the cluster was taken; none if it is known to be wrong.
    refreshed: Option<Instant>,
    subscribed: Vec<String>,
    positions: BTreeMap<Place, Position>,
    /// What came and was not handed out.
    queue: VecDeque<Chunk>,
    fetcher: Fetcher,
    stalls: Stalls,
    committed: BTreeMap<Place, i64>,
    commit_due: Instant,
    is_committing: bool,
    /// Whether partitions were assigned, or found, since the last change.
    is_settled: bool,
    /// Since when the group has not said what to read; none once the user was told.
    waits_since: Option<Instant>,
    taken: u64,
    /// Whether the user was told that the cluster cannot be reached.
    troubled: bool,
}

/// How long a request may hold up a user who wants an end, or a group that changes.
const STEP: Duration = Duration::from_millis(100);
/// Records that are handed out before anything else is looked at.
const SLICE: u64 = 256;
/// Pause where there is nothing to ask for.
const PAUSE: Duration = Duration::from_millis(50);
/// How often a topic that does not exist is looked for.
const MISSING_TOPIC_AGE: Duration = Duration::from_secs(1);

impl Consumer<'_> {
    fn consume(&mut self) -> Result<(), Failure> {
        if self.listing.is_some() {
            // The start offsets are fixed first, so that the join costs neither records nor time of the plan's timeout.
            self.refresh_if_old()?;
            self.await_listing();
        }

        let mut last = Instant::now();
        while !self.interrupt.load(Ordering::Relaxed) && !self.is_done() {
            self.follow_group()?;
            self.follow_listing();
            if !self.queue.is_empty() {
                last = Instant::now();
                if !self.hand_out()? {
                    return Ok(());
                }
                self.commit_if_due()?;
                // What is next comes while this is printed.
                self.fetch(None)?;
                continue;
            }
            if !self.sink.flush()? {
                return Ok(());
            }
            self.refresh_if_old()?;
            self.commit_if_due()?;
            if let Some(timeout) = self.plan.timeout.filter(|timeout| last.elapsed() > *timeout) {
                self.stalls.hurry(Instant::now());
                self.report_stalls();
                if self.plan.fails_if_stalled && self.stalls.has_lasted(timeout) {
                    return Err(Failure::failed("the output is incomplete: a partition cannot be read"));
                }
                return Ok(());
            }
            let left = self.plan.timeout.map_or(STEP, |timeout| timeout.saturating_sub(last.elapsed()));
            self.fetch(Some(left.min(STEP)))?;
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        let enough = self.plan.max_messages.is_some_and(|max| self.taken >= max);
        let passed = |position: &Position| position.until.is_some_and(|until| position.next >= until);
        let is_at_end = self.plan.until.is_some()
            && self.is_settled
            && self.queue.is_empty()
            && self.positions.values().all(passed);
        enough || is_at_end
    }

    /// Hands out some records of what came first. False if the taker has enough.
    fn hand_out(&mut self) -> Result<bool, Failure> {
        let Some(chunk) = self.queue.front_mut() else { return Ok(true) };
        let place = chunk.place().clone();
        let Some(position) = self.positions.get_mut(&place) else {
            self.queue.pop_front();
            return Ok(true);
        };
        let most = self.plan.max_messages.map_or(SLICE, |max| max.saturating_sub(self.taken).min(SLICE));
        let end = self.taken + most;
        let (sink, taken, interrupt) = (&mut self.sink, &mut self.taken, self.interrupt);
        let (mut is_enough, mut is_over) = (false, false);
        let is_ended = chunk.each(|record| {
            is_over = position.until.is_some_and(|until| record.offset >= until);
            if is_over {
                position.next = position.next.max(record.offset);
                return Ok(Flow::Stop);
            }
            // Also a record that cannot be printed was handed out: it is not to come again with the next start.
            position.next = record.offset + 1;
            *taken += 1;
            is_enough = !sink.take(record)?;
            let is_last = is_enough || *taken >= end || interrupt.load(Ordering::Relaxed);
            Ok(if is_last { Flow::Stop } else { Flow::Go })
        })?;
        if is_ended {
            // Behind the last record may be what is none: markers, and what compaction took.
            position.next = position.next.max(chunk.next());
        }
        if is_ended || is_over {
            self.queue.pop_front();
        }
        Ok(!is_enough)
    }

    /// Commits what was handed out, unless nobody looked any more, and leaves the group.
    fn close(&mut self) -> Result<(), Failure> {
        let flushed = self.sink.flush();
        if matches!(flushed, Ok(true)) && self.is_settled {
            self.commit_and_wait()?;
        }
        let flushed = flushed.map(drop);
        if let Some(Listing { member, settings, .. }) = self.listing.take() {
            // A member that cannot leave expires with its session, and holds up no other.
            _ = self.leave(member, &settings, STEP);
        }
        if let (Some(member), Some(settings)) = (self.member.take(), self.plan.group.clone()) {
            self.leave(member, &settings, Duration::from_secs(1))?;
        }
        flushed
    }

    fn leave(&mut self, member: Member, settings: &GroupSettings, within: Duration) -> Result<(), Failure> {
        let id = member.id();
        if member.leave(within) || id.is_empty() || settings.instance.is_some() || settings.is_modern {
            return Ok(());
        }
        // The thread waits for a rebalance that others hold up: leave in its stead.
        let coordinator = self.client.coordinator(CoordinatorKind::Group, &settings.group)?;
        Ok(classic::leave(&mut self.client, coordinator, &settings.group, &id)?)
    }
}
