//! One evaluation round: reads the metadata, new commits, log end offsets and group members, then applies the rules of
//! `ringlog groups status`.

use super::ends::EndOffsetHistory;
use super::shares::{self, Samples};
use super::time_lag::TimeLags;
use super::{Group, LagRules, Row, View};
use crate::now_ms;
use client::admin::groups::any;
use client::admin::groups::read::Member;
use client::failure::Failure;
use client::lag::history::{Commits, Entry};
use client::lag::rules::{Status, Tolerance, evaluate};
use client::lag::{Commit, Partition, Window};
use client::{Client, Cluster, Error, FetchFrom, FetchLimits, Isolation, OffsetSpec, Settings, Topics};
use protocol::btree::CollectBTree;
use protocol::{ErrorCode, Uuid};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Burrow's interval for reading log end offsets. It keeps as many of those samples as it keeps commits.
pub(super) const BURROW_INTERVAL_MS: i64 = 10_000;
/// The grace period for a first commit, in milliseconds. By Burrow's rules every new consumer would begin as STALL.
const FIRST_COMMIT_GRACE_MS: i64 = 6 * BURROW_INTERVAL_MS;
/// The longest that an unresponsive broker delays a request of a round.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Groups that are described in one request.
pub(super) const GROUPS_PER_REQUEST: usize = 200;

pub(super) type TopicPartition = (Arc<str>, i32);
/// By topic: its id, and each partition's start offset and end offset history.
pub(super) type Logs = HashMap<String, (Uuid, Vec<(i64, EndOffsetHistory)>)>;

/// The state that is kept between rounds.
pub(super) struct Watcher {
    judging: LagRules,
    client: Option<Client>,
    /// By partition of `__consumer_offsets`.
    commits: HashMap<i32, Commits>,
    /// When the log end offsets were last read.
    offsets_read_ms: Option<i64>,
    windows: BTreeMap<String, BTreeMap<TopicPartition, Arc<Window>>>,
    shares: HashMap<String, Samples>,
    logs: Logs,
    time_lags: TimeLags,
}

#[derive(Default)]
struct Members {
    count: usize,
    owners: BTreeMap<TopicPartition, Arc<(String, String)>>,
}

impl Members {
    fn assigned(&self) -> Vec<(Arc<str>, usize)> {
        let topics = Vec::from_iter(self.owners.keys().map(|(topic, _)| topic));
        topics.chunk_by(|a, b| a == b).map(|run| (Arc::clone(run[0]), run.len())).collect()
    }
}

impl Watcher {
    pub(super) fn new(judging: LagRules) -> Watcher {
        let (commits, windows, shares, logs, time_lags) = Default::default();
        Watcher { judging, client: None, commits, offsets_read_ms: None, windows, shares, logs, time_lags }
    }

    pub(super) fn forget(&mut self, all: Vec<(String, Option<String>)>) {
        for (group, topic) in all {
            if let Some(windows) = self.windows.get_mut(&group) {
                windows.retain(|(own, _), _| topic.as_ref().is_some_and(|topic| **own != **topic));
            }
        }
    }

    pub(super) fn round(&mut self, settings: &Settings) -> Result<View, Failure> {
        let own = || Settings {
            client_id: "ringlog-watcher".to_owned(),
            request_timeout: REQUEST_TIMEOUT,
            ..settings.clone()
        };
        let mut client = self.client.take().map_or_else(|| Client::connect(own()), Ok)?;
        let mut cluster = client.metadata(Topics::All)?;
        // Partitions are looked up by index, so a topic with a gap in its list is skipped.
        cluster.topics.retain(|topic| topic.partitions.iter().zip(0..).all(|(it, at)| it.index == at));
        // Commits are read first: against an older end offset, the lag would seem smaller than it is.
        self.read_commits(&mut client, &cluster)?;
        self.read_offsets(&mut client, &cluster)?;
        self.fill_commit_lags(&mut client, &cluster);
        let (members, share_groups) = members(&mut client, &cluster)?;
        shares::sample(&mut self.shares, &mut client, &share_groups, self.judging.intervals);

        let mut view = self.view(cluster, members);
        self.time_lags.measure(&mut view.groups, &self.logs, view.seen_ms, |from, limits| {
            let leader = view.cluster.leader(from.topic, from.partition).ok()?;
            client.fetch(leader, &[from], limits).ok()?.pop()
        });
        self.client = Some(client);
        Ok(view)
    }

    fn read_commits(&mut self, client: &mut Client, cluster: &Cluster) -> Result<(), Failure> {
        let Some(topic) = cluster.topic(OFFSETS_TOPIC) else { return Ok(()) };
        let limits = FetchLimits {
            max_wait: Duration::ZERO,
            max_bytes: 2 << 20,
            isolation: Isolation::ReadUncommitted,
            ..Default::default()
        };
        for leader in cluster.brokers.iter().map(|it| it.id) {
            // Each partition is read only up to the high watermark of the first response, so the loop ends however fast
            // groups commit.
            let led = topic.partitions.iter().filter(|it| it.leader == Some(leader));
            let mut ends = led.map(|it| (it.index, i64::MAX)).collect_map();
            while !ends.is_empty() {
                let from = |partition: &i32| FetchFrom {
                    topic: OFFSETS_TOPIC,
                    partition: *partition,
                    offset: self.commits.get(partition).map_or(0, |it| it.next),
                };
                let (rows, mut has_moved) =
                    (client.fetch(leader, &Vec::from_iter(ends.keys().map(from)), &limits)?, false);
                for row in rows {
                    let partition = row.partition;
                    let mut commits = self.commits.remove(&partition).unwrap_or_default();
                    let (from, mut end) = (commits.next, row.high_watermark.min(ends.remove(&partition).unwrap_or(0)));
                    let read = if row.error.as_ref().and_then(Error::code) == Some(ErrorCode::OffsetOutOfRange) {
                        let found = client.list_offsets(
                            cluster,
                            &[(OFFSETS_TOPIC, partition, OffsetSpec::Earliest)],
                            Isolation::default(),
                        );
                        let start =
                            found.and_then(|rows| rows.into_iter().next().map_or(Ok(from), |it| Ok(it.result?.0)));
                        start.map(|start| (commits, end) = (Commits::at(start), i64::MAX)).map_err(Failure::from)
                    } else {
                        commits.read(row, |entry| self.apply_entry(entry))
                    };
                    has_moved |= commits.next != from;
                    ends.extend((commits.next < end).then_some((partition, end)));
                    self.commits.insert(partition, commits);
                    read?;
                }
                ends.retain(|_, _| has_moved);
            }
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: Entry) {
        let LagRules { intervals, min_distance_ms, .. } = self.judging;
        match entry {
            Entry::Commit { group, topic, partition, offset, timestamp_ms } => {
                let window = self.windows.entry(group).or_default().entry((topic.into(), partition));
                let window = window.or_insert_with(|| Arc::new(Window::new(intervals, min_distance_ms)));
                // Clients choose both numbers, and the rules subtract them.
                let timestamp_ms = timestamp_ms.clamp(0, i64::MAX / 2);
                Arc::make_mut(window).push(Commit { offset: offset.min(i64::MAX / 2), timestamp_ms, lag: None });
            }
            Entry::Forgotten { group, topic, partition } => {
                self.windows.get_mut(&group).map(|windows| windows.remove(&(topic.into(), partition)));
            }
        }
    }

    fn read_offsets(&mut self, client: &mut Client, cluster: &Cluster) -> Result<(), Failure> {
        self.logs.retain(|name, (id, _)| cluster.topic(name).is_some_and(|it| it.id == *id));
        for topic in &cluster.topics {
            let (_, logs) = self.logs.entry(topic.name.clone()).or_insert_with(|| (topic.id, Vec::new()));
            logs.resize(topic.partitions.len(), Default::default());
        }
        for at in [OffsetSpec::Earliest, OffsetSpec::Latest] {
            let led = cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
            let wanted = Vec::from_iter(
                led.filter(|(_, it)| it.leader.is_some()).map(|(topic, it)| (&*topic.name, it.index, at)),
            );
            // The request is split, so that each part occupies a shard for only a fraction of a millisecond.
            for part in wanted.chunks(256) {
                let (found, now_ms) = (client.list_offsets(cluster, part, Isolation::ReadUncommitted)?, now_ms());
                for row in found {
                    let log = self
                        .logs
                        .get_mut(&row.topic)
                        .and_then(|(_, logs)| logs.get_mut(usize::try_from(row.partition).ok()?));
                    match (log, row.result) {
                        (Some((start, _)), Ok((offset, _))) if at == OffsetSpec::Earliest => *start = offset.max(0),
                        (Some((_, ends)), Ok((offset, _))) => ends.record(now_ms, offset.max(0)),
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }

    /// Sets the lag that each new commit had when it was made. Against the current end offset, the lag would seem to
    /// shrink from one commit to the next.
    ///
    /// Between the last two rounds the end offset is interpolated linearly. For older commits it is requested from the
    /// brokers, as `ringlog groups status` does.
    fn fill_commit_lags(&mut self, client: &mut Client, cluster: &Cluster) {
        let now_ms = now_ms();
        let before_ms = self.offsets_read_ms.replace(now_ms);
        for windows in self.windows.values_mut() {
            let (mut old, mut old_ends) = (BTreeMap::new(), BTreeMap::new());
            for (topic_partition, window) in
                windows.iter_mut().filter(|(_, it)| it.commits().iter().any(|it| it.lag.is_none()))
            {
                let Some(ends) = ends_of(&self.logs, topic_partition) else { continue };
                let (Some(end), Some(before)) = (ends.latest(), ends.at(before_ms.unwrap_or(now_ms))) else { continue };
                let mut has_old = false;
                for commit in Arc::make_mut(window).commits_mut().iter_mut().filter(|it| it.lag.is_none()) {
                    let since_ms = before_ms.filter(|ms| commit.timestamp_ms > ms - BURROW_INTERVAL_MS);
                    let later =
                        since_ms.map_or(0.0, |ms| (now_ms - commit.timestamp_ms) as f64 / (now_ms - ms).max(1) as f64);
                    let then = end - ((end - before) as f64 * later.clamp(0.0, 1.0)) as i64;
                    commit.lag = Some((then - commit.offset).max(0).unsigned_abs());
                    has_old |= since_ms.is_none();
                }
                if has_old && window.commits().last().is_some_and(|it| it.offset < end) {
                    old.insert((topic_partition.0.to_string(), topic_partition.1), Window::clone(window));
                    old_ends.insert((topic_partition.0.to_string(), topic_partition.1), end);
                }
            }
            if client::lag::verdict::with_lags(client, cluster, &mut old, &old_ends).is_ok() {
                windows
                    .extend(old.into_iter().map(|((topic, partition), it)| ((topic.into(), partition), Arc::new(it))));
            }
        }
    }

    fn view(&mut self, cluster: Cluster, mut members: HashMap<String, Members>) -> View {
        let (now_ms, judging) = (now_ms(), self.judging);
        let tolerance =
            Tolerance { allowed_lag: judging.allowed_lag, first_ms: FIRST_COMMIT_GRACE_MS, ..Tolerance::default() };
        let window_start_ms = now_ms - BURROW_INTERVAL_MS * (judging.intervals as i64 - 1);
        self.windows.retain(|_, windows| !windows.is_empty());
        let mut groups = BTreeMap::new();
        let sampled = self.shares.iter().map(|(name, it)| (name, &it.windows)).filter(|(_, it)| !it.is_empty());
        for (name, windows) in self.windows.iter().chain(sampled) {
            let share = self.shares.get(name);
            let own = members.remove(name).unwrap_or_default();
            let row = |(topic_partition, window): (&TopicPartition, &Arc<Window>)| {
                let ends = ends_of(&self.logs, topic_partition)?;
                let (end, last) = (ends.latest()?, *window.commits().last()?);
                let reported = share.and_then(|it| it.lags.get(topic_partition).copied());
                let lag = reported.unwrap_or((end - last.offset).max(0).unsigned_abs());
                let broker_offsets = ends.at(window_start_ms).into_iter().collect();
                let verdict = evaluate(
                    &Partition { window: Window::clone(window), broker_offsets, current_lag: lag },
                    now_ms,
                    tolerance,
                );
                let (topic, owner) = (
                    Arc::clone(&topic_partition.0),
                    own.owners.get(topic_partition).filter(|_| share.is_none()).cloned(),
                );
                Some(Row {
                    topic,
                    partition: topic_partition.1,
                    window: Arc::clone(window),
                    lag,
                    lag_ms: 0,
                    verdict,
                    owner,
                })
            };
            let rows = Vec::from_iter(windows.iter().filter_map(row));
            let status = rows.iter().map(|row| row.verdict.status).max().unwrap_or(Status::Ok).min(Status::Err);
            let uncommitted =
                own.owners.keys().filter(|topic_partition| !windows.contains_key(*topic_partition)).count();
            groups.insert(
                name.clone(),
                Group { status, members: own.count, assigned: own.assigned(), uncommitted, rows },
            );
        }
        let uncommitted = members.into_iter().filter(|(_, it)| it.count > 0);
        groups.extend(uncommitted.map(|(name, it)| {
            (
                name,
                Group {
                    status: Status::Ok,
                    members: it.count,
                    assigned: it.assigned(),
                    uncommitted: it.owners.len(),
                    rows: Vec::new(),
                },
            )
        }));
        let offsets = |(_, logs): &(Uuid, Vec<(i64, EndOffsetHistory)>)| {
            logs.iter().map(|(start, ends)| Some((*start, ends.latest()?))).collect()
        };
        let offsets =
            cluster.topics.iter().map(|it| self.logs.get(&it.name).map(offsets).unwrap_or_default()).collect();
        View { seen_ms: now_ms, cluster, offsets, groups }
    }
}

fn ends_of<'a>(logs: &'a Logs, (topic, partition): &TopicPartition) -> Option<&'a EndOffsetHistory> {
    Some(&logs.get(&**topic)?.1.get(usize::try_from(*partition).ok()?)?.1)
}

/// The members of all groups that have any, and all share groups.
fn members(client: &mut Client, cluster: &Cluster) -> Result<(HashMap<String, Members>, Vec<shares::Listed>), Error> {
    let mut share_groups = Vec::new();
    let mut all: HashMap<String, Members> = HashMap::new();
    let exists = |(topic, partition): &(String, i32)| {
        cluster.topic(topic).is_some_and(|it| usize::try_from(*partition).is_ok_and(|at| at < it.partitions.len()))
    };
    for broker in cluster.brokers.iter().map(|it| it.id) {
        let listed =
            any::members_on(client, broker, GROUPS_PER_REQUEST, |group, Member { host, client, assigned, .. }| {
                let (members, owner) = (all.entry(group.to_owned()).or_default(), Arc::new((host, client)));
                members.count += 1;
                let topic_partitions =
                    assigned.into_iter().filter(exists).map(|(topic, partition)| (topic.into(), partition));
                members.owners.extend(topic_partitions.map(|topic_partition| (topic_partition, Arc::clone(&owner))));
            })?;
        for it in listed.into_iter().filter(|it| it.kind.eq_ignore_ascii_case("share")) {
            share_groups.push(shares::Listed { id: it.id, coordinator: broker, has_members: it.state != "Empty" });
        }
    }
    Ok((all, share_groups))
}
