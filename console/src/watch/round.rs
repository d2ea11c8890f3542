//! One look at a cluster: metadata, new commits, the ends of logs, members; then the verdicts, by the rules of `ringlog groups status`.

use super::ends::Ends;
use super::{Group, Judging, Row, View};
use crate::now_ms;
use cli::client::{At, Client, Cluster, Error, FetchFrom, FetchLimits, Isolation, Settings, Topics};
use cli::failure::Failure;
use cli::status::history::{self, Entry};
use cli::status::rules::{Status, Tolerance, judge};
use cli::status::{Commit, Partition, Window};
use protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Burrow looks at the ends of logs so often, and remembers as many looks as commits.
const BURROWS_INTERVAL_MS: i64 = 10_000;
/// A broker that does not answer holds up a round for so long.
const PATIENCE: Duration = Duration::from_secs(3);
/// Groups that are described in one request.
const GROUPS_AT_ONCE: usize = 200;

type Place = (Arc<str>, i32);

/// What is carried from round to round.
pub(super) struct Watcher {
    judging: Judging,
    client: Option<Client>,
    /// The next offset of each partition of `__consumer_offsets`.
    positions: BTreeMap<i32, i64>,
    windows: BTreeMap<String, BTreeMap<Place, Arc<Window>>>,
    /// By topic: its id, and start and ends of each partition.
    logs: BTreeMap<String, (Uuid, Vec<(i64, Ends)>)>,
}

#[derive(Default)]
struct Members {
    count: usize,
    owners: BTreeMap<Place, Arc<(String, String)>>,
}

impl Watcher {
    pub(super) fn new(judging: Judging) -> Watcher {
        Watcher { judging, client: None, positions: BTreeMap::new(), windows: BTreeMap::new(), logs: BTreeMap::new() }
    }

    pub(super) fn forget(&mut self, all: Vec<(String, Option<String>)>) {
        for (group, topic) in all {
            if let Some(windows) = self.windows.get_mut(&group) {
                windows.retain(|(own, _), _| topic.as_ref().is_some_and(|topic| **own != **topic));
            }
        }
    }

    pub(super) fn round(&mut self, settings: &Settings) -> Result<View, Failure> {
        let own =
            || Settings { client_id: "ringlog-watcher".to_owned(), request_timeout: PATIENCE, ..settings.clone() };
        let mut client = self.client.take().map_or_else(|| Client::connect(own()), Ok)?;
        let mut cluster = client.metadata(Topics::All)?;
        // A partition is found by its number.
        cluster.topics.retain(|topic| topic.partitions.iter().zip(0..).all(|(it, at)| it.index == at));
        // Commits first: against an older end a lag would seem smaller than it is.
        self.read_commits(&mut client, &cluster)?;
        self.read_offsets(&mut client, &cluster)?;
        let members = members(&mut client, &cluster)?;
        self.client = Some(client);
        Ok(self.view(cluster, members))
    }

    fn read_commits(&mut self, client: &mut Client, cluster: &Cluster) -> Result<(), Failure> {
        let Some(topic) = cluster.topic(OFFSETS_TOPIC) else { return Ok(()) };
        let limits = FetchLimits {
            max_wait: Duration::ZERO,
            max_bytes: 2 << 20,
            isolation: Isolation::ReadCommitted,
            ..Default::default()
        };
        for leader in cluster.brokers.iter().map(|it| it.id) {
            // Each is read up to where it ended at the first answer, however fast groups commit.
            let mut ends = BTreeMap::from_iter(
                topic.partitions.iter().filter(|it| it.leader == Some(leader)).map(|it| (it.index, i64::MAX)),
            );
            while !ends.is_empty() {
                let from = |partition: &i32| FetchFrom {
                    topic: OFFSETS_TOPIC,
                    partition: *partition,
                    offset: self.positions.get(partition).copied().unwrap_or(0),
                };
                let (rows, mut has_moved) =
                    (client.fetch(leader, &Vec::from_iter(ends.keys().map(from)), &limits)?, false);
                for row in rows {
                    let (partition, from) = (row.partition, self.positions.get(&row.partition).copied().unwrap_or(0));
                    let end = row.last_stable_offset.min(ends.remove(&partition).unwrap_or(0));
                    let (next, end) = match row.error.as_ref().and_then(Error::code) {
                        Some(ErrorCode::OffsetOutOfRange) => {
                            let found = client.list_offsets(
                                cluster,
                                &[(OFFSETS_TOPIC, partition, At::Earliest)],
                                Isolation::default(),
                            )?;
                            (
                                found.into_iter().next().map_or(Ok(from), |it| it.result.map(|(start, _)| start))?,
                                i64::MAX,
                            )
                        }
                        _ => {
                            let take = |key: &[u8], value: Option<&[u8]>| {
                                history::read(key, value).into_iter().for_each(|it| self.take(it))
                            };
                            (cli::console::records_of(row, from, take)?, end)
                        }
                    };
                    self.positions.insert(partition, next);
                    has_moved |= next != from;
                    ends.extend((next < end).then_some((partition, end)));
                }
                ends.retain(|_, _| has_moved);
            }
        }
        Ok(())
    }

    fn take(&mut self, entry: Entry) {
        let Judging { intervals, min_distance_ms, .. } = self.judging;
        match entry {
            Entry::Commit { group, topic, partition, offset, timestamp_ms } => {
                let window = self.windows.entry(group).or_default().entry((topic.into(), partition));
                let window = window.or_insert_with(|| Arc::new(Window::new(intervals, min_distance_ms)));
                // Clients choose both numbers, and the rules subtract them.
                let (offset, timestamp_ms) = (offset.max(-1), timestamp_ms.clamp(0, i64::MAX / 2));
                Arc::make_mut(window).push(Commit { offset: offset.min(i64::MAX / 2), timestamp_ms, lag: None });
            }
            Entry::Forgotten { group, topic, partition } => {
                self.windows.get_mut(&group).map(|windows| windows.remove(&(topic.into(), partition)));
            }
            Entry::Deleted { group } => drop(self.windows.remove(&group)),
        }
    }

    fn read_offsets(&mut self, client: &mut Client, cluster: &Cluster) -> Result<(), Failure> {
        self.logs.retain(|name, (id, _)| cluster.topic(name).is_some_and(|it| it.id == *id));
        for topic in &cluster.topics {
            let (_, logs) = self.logs.entry(topic.name.clone()).or_insert_with(|| (topic.id, Vec::new()));
            logs.resize(topic.partitions.len(), Default::default());
        }
        for at in [At::Earliest, At::Latest] {
            let led = cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
            let wanted = Vec::from_iter(
                led.filter(|(_, it)| it.leader.is_some()).map(|(topic, it)| (&*topic.name, it.index, at)),
            );
            // In parts, each of which keeps a shard for a fraction of a millisecond.
            for part in wanted.chunks(256) {
                let (found, now_ms) = (client.list_offsets(cluster, part, Isolation::ReadUncommitted)?, now_ms());
                for row in found {
                    let log = self
                        .logs
                        .get_mut(&row.topic)
                        .and_then(|(_, logs)| logs.get_mut(usize::try_from(row.partition).ok()?));
                    match (log, row.result) {
                        (Some((start, _)), Ok((offset, _))) if at == At::Earliest => *start = offset.max(0),
                        (Some((_, ends)), Ok((offset, _))) => ends.note(now_ms, offset.max(0)),
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }

    fn view(&mut self, cluster: Cluster, mut members: BTreeMap<String, Members>) -> View {
        let (now_ms, judging) = (now_ms(), self.judging);
        let tolerance = Tolerance { allowed_lag: judging.allowed_lag, ..Tolerance::default() };
        let lately_ms = now_ms - BURROWS_INTERVAL_MS * (judging.intervals as i64 - 1);
        self.windows.retain(|_, windows| !windows.is_empty());
        let mut groups = BTreeMap::new();
        for (name, windows) in &mut self.windows {
            let Members { count, owners } = members.remove(name).unwrap_or_default();
            let row = |(place, window): (&Place, &mut Arc<Window>)| {
                let (_, ends) = self.logs.get(&*place.0)?.1.get(usize::try_from(place.1).ok()?)?;
                let (end, last) = (ends.now()?, *window.commits().last()?);
                let lag_of = |offset: i64| (end - offset).max(0).unsigned_abs();
                if last.lag.is_none() {
                    let new = Arc::make_mut(window).commits_mut().iter_mut().filter(|it| it.lag.is_none());
                    new.for_each(|it| it.lag = Some(lag_of(it.offset)));
                }
                let (lag, broker_offsets) = (lag_of(last.offset), ends.at(lately_ms).into_iter().collect());
                let verdict = judge(
                    &Partition { window: Window::clone(window), broker_offsets, current_lag: lag },
                    now_ms,
                    tolerance,
                );
                let lag_ms = ends.arrival_ms(last.offset).map_or(0, |ms| (now_ms - ms).max(0));
                let (topic, owner) = (Arc::clone(&place.0), owners.get(place).cloned());
                Some(Row { topic, partition: place.1, window: Arc::clone(window), lag, lag_ms, verdict, owner })
            };
            let rows = Vec::from_iter(windows.iter_mut().filter_map(row));
            let status = rows.iter().map(|row| row.verdict.status).max().unwrap_or(Status::Ok).min(Status::Err);
            groups.insert(name.clone(), Group { status, members: count, rows });
        }
        let uncommitted = members.into_iter().filter(|(_, it)| it.count > 0);
        groups.extend(
            uncommitted.map(|(name, it)| (name, Group { status: Status::Ok, members: it.count, rows: Vec::new() })),
        );
        let offsets = |(_, logs): &(Uuid, Vec<(i64, Ends)>)| {
            logs.iter().map(|(start, ends)| Some((*start, ends.now()?))).collect()
        };
        let offsets =
            cluster.topics.iter().map(|it| self.logs.get(&it.name).map(offsets).unwrap_or_default()).collect();
        View { seen_ms: now_ms, cluster, offsets, groups }
    }
}

/// Of all groups of consumers that have any.
fn members(client: &mut Client, cluster: &Cluster) -> Result<BTreeMap<String, Members>, Error> {
    let mut all: BTreeMap<String, Members> = BTreeMap::new();
    let mut add = |group: &str, host: &str, client_id: &str, places: Vec<(String, i32)>| {
        let (members, owner) =
            (all.entry(group.to_owned()).or_default(), Arc::new((host.to_owned(), client_id.to_owned())));
        members.count += 1;
        members
            .owners
            .extend(places.into_iter().map(|(topic, partition)| ((topic.into(), partition), Arc::clone(&owner))));
    };
    for broker in cluster.brokers.iter().map(|it| it.id) {
        let listed = client.broker(broker, &ListGroupsRequest::default())?;
        let alive =
            listed.read().groups.into_iter().filter(|it| it.protocol_type == "consumer" && it.group_state != "Empty");
        let (new, classic): (Vec<_>, Vec<_>) = alive.partition(|it| it.group_type.eq_ignore_ascii_case("consumer"));
        for part in classic.chunks(GROUPS_AT_ONCE) {
            let request = DescribeGroupsRequest {
                groups: part.iter().map(|it| it.group_id.clone()).collect(),
                ..Default::default()
            };
            for group in client.broker(broker, &request)?.read().groups {
                for it in &group.members {
                    add(&group.group_id, &it.client_host, &it.client_id, cli::groups::assigned(&it.member_assignment));
                }
            }
        }
        for part in new.chunks(GROUPS_AT_ONCE) {
            let request = ConsumerGroupDescribeRequest {
                group_ids: part.iter().map(|it| it.group_id.clone()).collect(),
                ..Default::default()
            };
            for group in client.broker(broker, &request)?.read().groups {
                for it in &group.members {
                    let topics = it.assignment.topic_partitions.iter();
                    let places =
                        topics.flat_map(|row| row.partitions.iter().map(|at| (row.topic_name.to_string(), *at)));
                    add(&group.group_id, &it.client_host, &it.client_id, places.collect());
                }
            }
        }
    }
    Ok(all)
}
