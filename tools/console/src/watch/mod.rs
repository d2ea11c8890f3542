//! Monitors the consumer groups of one cluster. A thread follows `__consumer_offsets`, reads the end offsets of all
//! partitions, evaluates the lag, and publishes a [`View`]. It starts when the first view is requested, so an
//! unmonitored broker pays nothing.

mod ends;
mod round;
mod shares;
mod time_lag;
mod webhook;

use crate::{Node, Settings, lock};
use client::lag::Window;
use client::lag::rules::{Status, Verdict};
use client::{Cluster, Partition, Settings as ClientSettings};
use round::Watcher;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Condvar, Mutex, Once, PoisonError};
use std::time::{Duration, Instant};

/// The minimum and maximum interval between two rounds, and a factor. Between those bounds, the interval is the factor
/// times a round's duration, which keeps its cost below one percent.
const ROUND_INTERVAL: (Duration, Duration, u32) = (Duration::from_secs(1), Duration::from_secs(10), 200);
/// A view older than this, in milliseconds, is withheld, because its statuses would be mistaken for current ones.
const STALE_MS: i64 = 45_000;
/// How long a request waits for the first view.
const FIRST_VIEW_TIMEOUT: Duration = Duration::from_secs(3);

/// The parameters of the consumer lag evaluation.
#[derive(Clone, Copy, Debug)]
pub struct LagRules {
    /// The number of commits in a partition's evaluation window.
    pub intervals: usize,
    /// Commits that are closer together than this count as one.
    pub min_distance_ms: i64,
    /// A lag up to this many records counts as none.
    pub allowed_lag: u64,
}

/// A snapshot of a cluster and its groups.
pub(crate) struct View {
    pub(crate) seen_ms: i64,
    pub(crate) cluster: Cluster,
    /// The start and end offset of each partition, if known, indexed like the topics and partitions of `cluster`.
    pub(crate) offsets: Vec<Vec<Option<(i64, i64)>>>,
    pub(crate) groups: BTreeMap<String, Group>,
}

pub(crate) struct Group {
    /// OK, WARN or ERR.
    pub(crate) status: Status,
    pub(crate) members: usize,
    /// How many partitions of each topic its members own.
    pub(crate) assigned: Vec<(Arc<str>, usize)>,
    /// How many of those have no committed offset, and so no known lag.
    pub(crate) uncommitted: usize,
    /// Sorted by topic and partition.
    pub(crate) rows: Vec<Row>,
}

/// A partition for which a group has committed.
pub(crate) struct Row {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    /// Never empty.
    pub(crate) window: Arc<Window>,
    pub(crate) lag: u64,
    pub(crate) lag_ms: i64,
    pub(crate) verdict: Verdict,
    /// The host and client id of the member that owns it.
    pub(crate) owner: Option<Arc<(String, String)>>,
}

/// The monitor of one cluster, shared between its thread and the request handlers.
pub(crate) struct Watch {
    pub(crate) name: String,
    /// `None` for the node's own cluster.
    pub(crate) client: Option<ClientSettings>,
    node: Arc<dyn Node>,
    judging: LagRules,
    webhook: Option<String>,
    started: Once,
    shared: Mutex<Shared>,
    changed: Condvar,
}

#[derive(Default)]
struct Shared {
    view: Option<Arc<View>>,
    /// Why the last round has failed.
    failure: Option<String>,
    /// Groups, or single topics of them, that the next round removes.
    forgotten: Vec<(String, Option<String>)>,
    /// Each group's lag history, oldest first.
    lags: HashMap<String, Vec<(u32, f32)>>,
}

impl View {
    /// Every partition, with its topic's name and its start and end offset.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&str, &Partition, Option<(i64, i64)>)> {
        let topics = self.cluster.topics.iter().zip(&self.offsets);
        topics.flat_map(|(topic, offsets)| {
            topic.partitions.iter().zip(offsets).map(|(it, offsets)| (&*topic.name, it, *offsets))
        })
    }

    pub(crate) fn offsets_of(&self, topic: &str) -> Option<&[Option<(i64, i64)>]> {
        Some(&self.offsets[self.cluster.topics.binary_search_by(|it| it.name.as_str().cmp(topic)).ok()?])
    }
}

impl Group {
    pub(crate) fn lag(&self) -> u64 {
        self.rows.iter().map(|row| row.lag).sum()
    }

    /// Whether its only fault is that it is not running. Burrow calls that ERR, and the console does not.
    pub(crate) fn is_inactive(&self) -> bool {
        let mut faults = self.rows.iter().map(|row| row.verdict.status).filter(|status| *status != Status::Ok);
        self.members == 0 && self.status != Status::Ok && faults.all(|status| status == Status::Stop)
    }

    /// The rows, grouped by topic. No slice is empty.
    pub(crate) fn by_topic(&self) -> impl Iterator<Item = &[Row]> {
        self.rows.chunk_by(|a, b| a.topic == b.topic)
    }

    /// The reason of the partition with the worst status. Ties go to the largest lag.
    pub(crate) fn reason(&self) -> String {
        let worst = self.rows.iter().max_by_key(|row| (row.verdict.status, row.lag));
        worst.map_or("nothing was committed yet".to_owned(), |row| {
            format!("{}-{}: {}", row.topic, row.partition, row.verdict.reason)
        })
    }
}

impl Row {
    pub(crate) fn offset(&self) -> i64 {
        self.window.commits().last().map_or(0, |commit| commit.offset)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.verdict.complete >= 1.0
    }
}

impl Watch {
    pub(crate) fn new(
        name: &str,
        client: Option<ClientSettings>,
        node: &Arc<dyn Node>,
        settings: &Settings,
    ) -> Arc<Watch> {
        Arc::new(Watch {
            name: name.to_owned(),
            client,
            node: Arc::clone(node),
            judging: settings.judging,
            webhook: settings.webhook.as_ref().map(|url| url.0.clone()),
            started: Once::new(),
            shared: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    pub(crate) fn begin(self: &Arc<Self>) {
        self.started.call_once(|| {
            let watch = Arc::clone(self);
            if let Err(error) = std::thread::Builder::new().name("watch".to_owned()).spawn(move || watch.run()) {
                lock(&self.shared).failure = Some(format!("no thread can be started: {error}"));
            }
        });
    }

    /// The latest view; `None` if it is stale or missing. Waits briefly for the first round.
    pub(crate) fn view(self: &Arc<Self>) -> Option<Arc<View>> {
        self.begin();
        let is_untried = |it: &mut Shared| it.view.is_none() && it.failure.is_none();
        let waited = self.changed.wait_timeout_while(lock(&self.shared), FIRST_VIEW_TIMEOUT, is_untried);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
        self.view_now()
    }

    /// Like [`Watch::view`], without waiting.
    pub(crate) fn view_now(self: &Arc<Self>) -> Option<Arc<View>> {
        self.begin();
        lock(&self.shared).view.clone().filter(|it| crate::now_ms() - it.seen_ms < STALE_MS)
    }

    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.shared).failure.clone()
    }

    /// The group's lag history, as pairs of Unix time in seconds and lag.
    pub(crate) fn lags_of(&self, group: &str) -> Vec<(u32, f32)> {
        lock(&self.shared).lags.get(group).cloned().unwrap_or_default()
    }

    /// Removes a group, or one topic of it, from the view until it commits again. Its offsets in the cluster are
    /// unchanged.
    pub(crate) fn forget(&self, group: String, topic: Option<String>) {
        let mut shared = lock(&self.shared);
        if shared.view.as_ref().is_some_and(|view| view.groups.contains_key(&group)) {
            shared.forgotten.push((group, topic));
        }
    }

    fn run(&self) {
        let mut watcher = Watcher::new(self.judging);
        let mut webhook = self.webhook.clone().map(|url| webhook::Webhook::new(url, &self.name));
        loop {
            let started_at = Instant::now();
            let routes = self.node.ways();
            let Some(settings) = self.client.as_ref().or(routes.as_ref().map(|it| &it.watcher)) else {
                std::thread::sleep(ROUND_INTERVAL.0 / 10);
                continue;
            };
            watcher.forget(std::mem::take(&mut lock(&self.shared).forgotten));
            let is_first = lock(&self.shared).view.is_none();
            match watcher.round(settings) {
                Ok(view) => {
                    if let Some(webhook) = &mut webhook {
                        webhook.notify(&view, routes.filter(|_| self.client.is_none()).map(|it| it.node_id));
                    }
                    let shared = &mut *lock(&self.shared);
                    record_lags(&mut shared.lags, &view);
                    (shared.view, shared.failure) = (Some(Arc::new(view)), None);
                }
                Err(why) if lock(&self.shared).failure.replace(why.message.clone()).is_none() => {
                    tracing::warn!("the groups of cluster {} cannot be evaluated for now: {why}", self.name);
                }
                Err(_) => {}
            }
            self.changed.notify_all();
            // The first round reads all existing commits, so its duration says nothing about later rounds.
            std::thread::sleep(if is_first {
                ROUND_INTERVAL.0
            } else {
                (started_at.elapsed() * ROUND_INTERVAL.2).clamp(ROUND_INTERVAL.0, ROUND_INTERVAL.1)
            });
        }
    }
}

/// Keeps one day of each group's lag in a bounded number of points. Older points are further apart.
fn record_lags(lags: &mut HashMap<String, Vec<(u32, f32)>>, view: &View) {
    const POINTS_MAX: usize = 360;
    const STEP_S: u32 = 5;
    let now_s = (view.seen_ms / 1000) as u32;
    lags.retain(|name, _| view.groups.contains_key(name));
    for (name, group) in &view.groups {
        let points = if let Some(points) = lags.get_mut(name) { points } else { lags.entry(name.clone()).or_default() };
        if points.last().is_none_or(|(at_s, _)| at_s + STEP_S <= now_s) {
            points.retain(|(at_s, _)| at_s + 86_400 >= now_s);
            ends::thin(points, POINTS_MAX, |(at_s, _)| i64::from(now_s) - i64::from(*at_s));
            points.push((now_s, group.lag() as f32));
        }
    }
}
