//! Decides how many replicas the restored topics get. A node that is down lowers that number only on request.

use super::RestoreArgs;
use super::target::Target;
use broker::metadata::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use cli::failure::Failure;
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{Progress, counted};
use client::admin::configs::resource::{Kind, Resource};
use client::admin::quorum;
use client::text::{joined, plural};
use client::{Error, Topics};
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tiering::backup::{GroupCheckpoint, Topic};

/// How long a restore waits for a node that is down.
const DOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// A voter that runs but is no broker after this time is a dedicated controller. A combined node registers sooner.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A voter that runs fetches the metadata log more often.
const FETCH_AGE_MS_MAX: i64 = 5_000;

/// The ids of the nodes that the target knows.
#[derive(Debug, Default)]
struct Nodes {
    running: BTreeSet<i32>,
    /// Brokers that are registered, but fenced. They can be given replicas.
    fenced: BTreeSet<i32>,
    /// Voters that are down, and have never registered as brokers. They may be brokers too.
    absent: BTreeSet<i32>,
    /// Voters that run, and are no brokers so far.
    controllers: BTreeSet<i32>,
}

/// What to do about the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    /// Go on, with at most this replication factor.
    Factor(usize),
    Wait,
    Refuse,
}

/// Waits until the target can replicate `topics` as the old cluster did, and can store the offsets of `groups`. Returns
/// the highest replication factor to use. It changes nothing.
pub(super) fn await_brokers(
    target: &mut Target,
    topics: &[&Topic],
    groups: &[GroupCheckpoint],
    args: &RestoreArgs,
    io: &mut Io<'_>,
) -> Result<u16, Failure> {
    let mut nodes = target.retry(Nodes::read)?;
    let internal = target.retry(|target| internal_factor(target, &nodes, groups))?;
    let widest = topics.iter().max_by_key(|topic| topic.replication_factor);
    let widest = widest.map(|it| (usize::from(it.replication_factor), format!("topic {}", it.name)));
    let needs = [internal.map(|(factor, key)| (factor, key.to_owned())), widest];
    let Some((wanted, what)) = needs.into_iter().flatten().max_by_key(|(factor, _)| *factor) else { return Ok(1) };

    let (started, mut progress) = (Instant::now(), None);
    let factor = loop {
        let shortfall = format!("{what} needs {wanted} brokers for its replicas, but {} run", nodes.running.len());
        let down = Vec::from_iter(nodes.fenced.union(&nodes.absent));
        let names = format!("node{} {}", plural(down.len()), joined(&down, ", "));
        let choice = if args.lower_replication_factor {
            Choice::Factor(wanted.min(nodes.running.len()))
        } else {
            nodes.choose(wanted, started.elapsed())
        };
        match choice {
            Choice::Factor(factor) => break factor.max(1),
            Choice::Refuse => {
                return Err(Failure::failed(format!("{shortfall}; nothing was changed"))
                    .hint(format!("start {names}, and run this command again"))
                    .hint("--lower-replication-factor restores with fewer replicas"));
            }
            Choice::Wait if progress.is_none() && !down.is_empty() => {
                io.notice(format!("waiting up to {} s for {names}: {shortfall}", DOWN_TIMEOUT.as_secs()));
                progress = Some(Progress::begin(progress_mode(io), format!("waiting for {names}")));
            }
            Choice::Wait => {}
        }
        std::thread::sleep(POLL_INTERVAL);
        nodes = target.retry(Nodes::read)?;
    };
    drop(progress);

    // Without this check the restore would stall at the group offsets, after all records.
    if let Some((needed, key)) = internal.filter(|(needed, _)| *needed > nodes.broker_count()) {
        let count = counted(nodes.broker_count() as u64, "broker");
        return Err(Failure::failed(format!(
            "the offsets of groups need {needed} replicas, but the cluster has {count}; nothing was changed"
        ))
        .hint(format!("start more brokers, or restart all nodes with a lower {key}")));
    }

    let lowered_count = topics.iter().filter(|topic| usize::from(topic.replication_factor) > factor).count();
    if lowered_count > 0 {
        io.notice(format!(
            "the replication factor of {} is lowered to {factor}, for lack of brokers. min.insync.replicas stays, so a \
             stopped broker may block producers",
            counted(lowered_count as u64, "topic")
        ));
    }
    Ok(u16::try_from(factor).unwrap_or(u16::MAX))
}

impl Nodes {
    fn read(target: &mut Target) -> Result<Nodes, Error> {
        let (brokers, quorum) = (target.client.nodes()?, quorum::describe(&mut target.client)?);
        let registered = brokers.all.iter().map(|broker| broker.id).collect_set();
        let running = registered.difference(&brokers.fenced).copied().collect_set();
        let mut nodes = Nodes { running, fenced: brokers.fenced, ..Nodes::default() };

        // A node that has never started is only in the others' files.
        let configured = nodes.setting(target, "controller.quorum.voters")?.unwrap_or_default();
        let configured = configured.split(',').filter_map(|it| it.split_once('@')?.0.trim().parse::<i32>().ok());
        let is_running = |id: i32| {
            let replicas = quorum.voters.iter().chain(&quorum.observers).filter(|it| it.replica_id == id);
            let mut ages_ms = replicas.filter_map(|it| quorum.age_ms(it.last_fetch_timestamp));
            id == quorum.leader.replica_id || ages_ms.any(|age_ms| age_ms <= FETCH_AGE_MS_MAX)
        };
        for id in quorum.voters.iter().map(|it| it.replica_id).chain(configured).filter(|id| !registered.contains(id)) {
            if is_running(id) { &mut nodes.controllers } else { &mut nodes.absent }.insert(id);
        }
        Ok(nodes)
    }

    /// A setting of any running broker.
    fn setting(&self, target: &mut Target, key: &str) -> Result<Option<String>, Error> {
        let Some(id) = self.running.first() else { return Ok(None) };
        let entry = Resource::new(Kind::Brokers, id.to_string()).entry(&mut target.client, key)?;
        Ok(entry.and_then(|entry| entry.value))
    }

    fn broker_count(&self) -> usize {
        self.running.len() + self.fenced.len()
    }

    /// A cluster whose nodes all run is as large as it was meant to be, so it gets the replicas that fit.
    fn choose(&self, wanted: usize, waited: Duration) -> Choice {
        let is_any_down = !self.fenced.is_empty() || !self.absent.is_empty();
        let is_awaited =
            (is_any_down && waited < DOWN_TIMEOUT) || (!self.controllers.is_empty() && waited < REGISTRATION_TIMEOUT);
        if self.running.len() < wanted && is_awaited {
            Choice::Wait
        } else if self.broker_count() < wanted && !self.absent.is_empty() {
            Choice::Refuse
        } else {
            Choice::Factor(wanted.min(self.broker_count()))
        }
    }
}

/// The replication factor with which the target will create the topics for the offsets of `groups`, and its setting.
fn internal_factor(
    target: &mut Target,
    nodes: &Nodes,
    groups: &[GroupCheckpoint],
) -> Result<Option<(usize, &'static str)>, Error> {
    // A single node fits these topics to its size, and so may the brokers of a ZooKeeper address. A dedicated controller
    // uses its own settings, which the brokers do not show.
    if groups.is_empty()
        || nodes.broker_count() + nodes.absent.len() == 1
        || !nodes.controllers.is_empty()
        || nodes.setting(target, "zookeeper.connect")?.is_some_and(|address| !address.is_empty())
    {
        return Ok(None);
    }

    let (existing, mut highest) = (target.client.metadata(Topics::All)?, None);
    let has_share_groups = groups.iter().any(|group| group.is_share_group);
    for (topic, key, is_needed) in [
        (OFFSETS_TOPIC, "offsets.topic.replication.factor", true),
        (SHARE_STATE_TOPIC, "share.coordinator.state.topic.replication.factor", has_share_groups),
    ] {
        if is_needed && existing.topic(topic).is_none() {
            let factor = nodes.setting(target, key)?.and_then(|value| value.trim().parse::<usize>().ok());
            highest = highest.max(factor.map(|factor| (factor, key)));
        }
    }
    Ok(highest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_down_never_lowers_the_replication_factor() {
        use Choice::{Factor, Refuse, Wait};
        for ([running, fenced, absent, controllers], expected) in [
            ([3, 1, 1, 1], [Factor(3), Factor(3), Factor(3)]),
            ([2, 0, 1, 0], [Wait, Wait, Refuse]),
            ([2, 1, 0, 0], [Wait, Wait, Factor(3)]),
            ([1, 1, 0, 0], [Wait, Wait, Factor(2)]),
            ([2, 0, 0, 1], [Wait, Factor(2), Factor(2)]),
            ([1, 0, 0, 0], [Factor(1), Factor(1), Factor(1)]),
        ] {
            let [running, fenced, absent, controllers] =
                [running, fenced, absent, controllers].map(|count: i32| (0..count).collect_set());
            let nodes = Nodes { running, fenced, absent, controllers };
            let choices = [Duration::ZERO, REGISTRATION_TIMEOUT, DOWN_TIMEOUT].map(|waited| nodes.choose(3, waited));
            assert_eq!(choices, expected, "{nodes:?}");
        }
    }
}
