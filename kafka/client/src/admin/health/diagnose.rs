//! Diagnoses a snapshot of the cluster: what is unhealthy, and why. It sends no requests.

use crate::admin::quorum::Quorum;
use crate::admin::topics::read::Described;
use crate::text::{joined, plural};
use crate::{Address, Partition};
use protocol::sickness::Sickness;
use std::collections::BTreeMap;

/// A voter that has not fetched for so long counts as gone. One that runs fetches at least twice a second.
const FETCH_AGE_MS_MAX: i64 = 5000;

/// Conditions of the whole cluster. Every node reports them, so no single node is blamed.
const CLUSTER_WIDE: [Sickness; 3] =
    [Sickness::NewerMetadata, Sickness::RecoveryUnfinished, Sickness::RestoreUnfinished];

/// A snapshot of the cluster's quorum, nodes and topics.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct ClusterSnapshot {
    pub cluster_id: String,
    /// `None` if no controller responds.
    pub quorum: Option<Quorum>,
    pub nodes: BTreeMap<i32, Node>,
    pub topics: Vec<Described>,
}

/// A broker, a controller, or both.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Node {
    pub address: Option<Address>,
    pub rack: Option<String>,
    pub is_broker: bool,
    pub is_fenced: bool,
    /// Why the node is unreachable, if a connection was attempted and failed.
    pub silence: Option<String>,
    /// The problems that the node reports about itself.
    pub sickness: Vec<Sickness>,
    pub seat: Option<QuorumRole>,
    /// Its lag in the metadata log, in records.
    pub lag: Option<i64>,
    pub fetched_ms_ago: Option<i64>,
    /// It is a voter, but its most recent fetch came from another `directory.id`.
    pub has_other_disk: bool,
}

/// A node's role in the controller quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum QuorumRole {
    Leader,
    Voter,
    Observer,
}

/// The state of an unhealthy partition, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum PartitionProblem {
    Offline,
    UnderMinIsr,
    UnderReplicated,
}

/// An unhealthy partition, with the reason.
#[derive(Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Finding<'p> {
    pub topic: &'p str,
    pub partition: &'p Partition,
    pub harm: PartitionProblem,
    pub why: String,
}

impl Node {
    /// Whether it is a voter of the quorum.
    pub fn votes(&self) -> bool {
        matches!(self.seat, Some(QuorumRole::Leader | QuorumRole::Voter))
    }

    pub(super) fn is_fetch_overdue(&self) -> bool {
        self.fetched_ms_ago.is_none_or(|age| age > FETCH_AGE_MS_MAX)
    }

    /// Its `process.roles`.
    pub fn roles(&self) -> Vec<&'static str> {
        [self.is_broker.then_some("broker"), self.votes().then_some("controller")].into_iter().flatten().collect()
    }
}

impl QuorumRole {
    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            QuorumRole::Leader => "leader",
            QuorumRole::Voter => "voter",
            QuorumRole::Observer => "observer",
        }
    }
}

impl PartitionProblem {
    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            PartitionProblem::Offline => "offline",
            PartitionProblem::UnderMinIsr => "under-min-isr",
            PartitionProblem::UnderReplicated => "under-replicated",
        }
    }
}

impl ClusterSnapshot {
    /// The partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.topic.partitions)
    }

    /// How many partitions a node leads, and how many replicas it holds.
    pub fn load(&self, id: i32) -> (usize, usize) {
        let leads = self.partitions().filter(|partition| partition.leader == Some(id)).count();
        (leads, self.partitions().filter(|partition| partition.replicas.contains(&id)).count())
    }

    /// The problems that a node reports, without those that are not its own fault.
    pub fn causes(&self, node: &Node) -> Vec<Sickness> {
        let has_controller =
            |it: &Node| it.is_broker && it.silence.is_none() && !it.sickness.contains(&Sickness::NoController);
        let is_its_own = |cause: &Sickness| match cause {
            Sickness::DiskSlow => false,
            cause if CLUSTER_WIDE.contains(cause) => false,
            // If no broker reaches a controller, the fault is the quorum's.
            Sickness::NoController => self.quorum.is_some() || self.nodes.values().any(has_controller),
            // The node's metadata may be behind the leader's.
            Sickness::NotVoter => node.seat == Some(QuorumRole::Observer),
            _ => true,
        };
        node.sickness.iter().copied().filter(is_its_own).collect()
    }

    /// Whether any node reports this cause.
    pub fn reports(&self, cause: Sickness) -> bool {
        self.nodes.values().any(|node| node.sickness.contains(&cause))
    }

    /// The state name and the reason, if the node is unhealthy.
    pub fn node_problem(&self, node: &Node) -> Option<(&'static str, String)> {
        let (symptom, causes) = (self.symptom(node), self.causes(node));
        if causes.is_empty() {
            return symptom;
        }
        Some((symptom.map_or("sick", |(word, _)| word), joined(causes.into_iter().map(Sickness::description), "; ")))
    }

    /// Like [`node_problem`](Self::node_problem), but without the node's own report.
    fn symptom(&self, node: &Node) -> Option<(&'static str, String)> {
        match &node.silence {
            Some(cause) if node.is_fenced => Some(("down", cause.clone())),
            Some(cause) => Some(("unreachable", cause.clone())),
            None if node.is_fenced => {
                Some(("fenced", "it answers, but is starting, stopping or cut off from the controller".to_owned()))
            }
            None if self.quorum.is_some()
                && node.seat == Some(QuorumRole::Voter)
                && (node.is_fetch_overdue() || node.has_other_disk) =>
            {
                let cause = if node.has_other_disk {
                    "it runs with another directory.id than it votes with. If that lasts, replace the voter with \
                     kafka-metadata-quorum remove-controller and add-controller"
                } else {
                    "it does not fetch the metadata log from the leader"
                };
                Some(("silent", cause.to_owned()))
            }
            None => None,
        }
    }

    /// One sentence for each problem of the quorum, and for each unhealthy node.
    pub fn problems(&self) -> Vec<String> {
        let nodes = self
            .nodes
            .iter()
            .filter_map(|(id, node)| self.node_problem(node).map(|(word, why)| format!("node {id} is {word}: {why}")));
        self.quorum
            .is_none()
            .then(|| self.why_no_controller())
            .into_iter()
            .chain(nodes)
            .chain(self.shared_addresses())
            .chain(CLUSTER_WIDE.into_iter().filter(|it| self.reports(*it)).map(|it| it.description().to_owned()))
            .collect()
    }

    /// A voter that advertises another's address replicates as usual, but other nodes cannot request its vote or fetch
    /// from it.
    fn shared_addresses(&self) -> impl Iterator<Item = String> {
        let mut holders = BTreeMap::new();
        self.quorum.iter().flat_map(|quorum| &quorum.listeners).filter_map(move |(id, listeners)| {
            let (_, address) = listeners.first()?;
            let other = holders.insert(address.to_string(), id)?;
            Some(format!("voters {other} and {id} both advertise {address}: correct advertised.listeners"))
        })
    }

    fn why_no_controller(&self) -> String {
        let voters = || self.nodes.values().filter(|node| node.votes());
        let (all, up) = (voters().count(), voters().filter(|node| node.silence.is_none()).count());
        let slow = voters().filter(|node| node.sickness.contains(&Sickness::DiskSlow)).count();
        let why = match all / 2 + 1 {
            _ if all == 0 => "a majority of the voters must run and reach each other".to_owned(),
            majority if up < majority => format!("{up} of {all} voters can be reached, and a majority is {majority}"),
            _ if slow > 0 => {
                format!("{up} of {all} voters can be reached, and slow disks on {slow} of them delay the election")
            }
            _ => format!("{up} of {all} voters can be reached, so they are electing or cannot reach each other"),
        };
        let advice = if all > 0 && up <= all / 2 {
            ". Start the other voters or, if their disks are lost, see `ringlog cluster recover --help`"
        } else {
            ""
        };
        format!("no controller answers: {why}. Topics, leaders and in-sync replicas cannot change{advice}")
    }

    /// The unhealthy partitions, the worst first. Of equally bad ones, those of internal topics come last.
    pub fn findings(&self) -> Vec<Finding<'_>> {
        let all = self.topics.iter().flat_map(|topic| topic.topic.partitions.iter().map(move |row| (topic, row)));
        let found = all.filter_map(|(topic, row)| Some((self.finding(topic, row)?, topic.topic.is_internal)));
        let mut findings = Vec::from_iter(found);
        crate::sort::by_key(&mut findings, |(finding, is_internal)| (finding.harm, *is_internal));
        findings.into_iter().map(|(finding, _)| finding).collect()
    }

    fn finding<'p>(&self, topic: &'p Described, partition: &'p Partition) -> Option<Finding<'p>> {
        // Without a controller, the metadata still lists dead brokers as leaders and ISR members.
        let is_gone = |id: &i32| self.quorum.is_none() && self.nodes.get(id).is_none_or(|node| node.silence.is_some());
        let in_sync: Vec<i32> = partition.isr.iter().copied().filter(|id| !is_gone(id)).collect();
        // Replicas that are being added count only while there are eligible leader replicas, as at the leader.
        let has_eligible = topic.elr.get(&partition.index).is_some_and(|elr| !elr.eligible.is_empty());
        let needed =
            topic.min_isr().min(if has_eligible { partition.replicas.len() } else { topic.replica_count(partition) });
        let (harm, effect) = if partition.leader.as_ref().is_none_or(is_gone) {
            let eligible = topic.elr.get(&partition.index).map_or(&[][..], |elr| &elr.eligible);
            // Only ISR members and eligible leader replicas (KIP-966) can be elected without data loss.
            let candidates = [&partition.isr, eligible].concat();
            let waits = partition.leader.is_none() && !candidates.is_empty();
            let runs = |id: &i32| self.nodes.get(id).is_some_and(|node| node.silence.is_none() && !node.is_fenced);
            let why = if candidates.iter().all(runs) {
                "; if this lasts, the active controller's log says why none does"
            } else {
                ""
            };
            let (nodes, ids) = (plural(candidates.len()), joined(&candidates, ","));
            let is_healthy = |id: &i32| self.nodes.get(id).is_some_and(|node| self.node_problem(node).is_none());
            let is_damaged =
                |id: &i32| self.nodes.get(id).is_some_and(|node| node.sickness.contains(&Sickness::ReplicaDamaged));
            let effect = if candidates.iter().all(|id| is_healthy(id) && partition.offline.contains(id)) {
                format!(
                    "it waits for the log directory that had its records on node{nodes} {ids}: restart with that directory, or \
                     give them up with kafka-leader-election --election-type unclean"
                )
            } else if candidates.iter().all(|id| is_damaged(id) && partition.offline.contains(id)) {
                format!(
                    "it waits for its damaged or missing log on node{nodes} {ids}: if no replica repairs that, restore its files, or \
                     see what kafka-leader-election --election-type unclean would lose with --dry-run"
                )
            } else {
                format!("only node{nodes} {ids} can lead without loss{why}")
            };
            (PartitionProblem::Offline, waits.then_some(effect))
        } else if in_sync.len() < needed {
            (PartitionProblem::UnderMinIsr, Some(format!("acks=all needs {needed} in sync")))
        } else if in_sync.len() < topic.replica_count(partition) {
            (PartitionProblem::UnderReplicated, None)
        } else {
            return None;
        };
        let missing = partition.replicas.iter().filter(|id| partition.leader.is_none() || !in_sync.contains(id));
        let why = joined(missing.map(|id| self.why_missing(*id, partition)).chain(effect), "; ");
        Some(Finding { topic: &topic.topic.name, partition, harm, why })
    }

    fn why_missing(&self, id: i32, partition: &Partition) -> String {
        let node = self.nodes.get(&id).filter(|node| node.is_broker);
        let affects_all = |cause: &Sickness| {
            !matches!(
                cause,
                Sickness::ReplicaDamaged
                    | Sickness::NotVoter
                    | Sickness::Duplicated
                    | Sickness::ClockSkew
                    | Sickness::ClockUnconfirmed
                    | Sickness::MemoryLimit
                    | Sickness::BucketFailing
                    | Sickness::CertificateRejected
            )
        };
        if let Some(cause) = node.and_then(|node| self.causes(node).into_iter().find(affects_all)) {
            return format!("node {id}: {}", cause.description());
        }
        match node.map(|node| self.symptom(node)) {
            None => format!("node {id} is not registered"),
            Some(Some((word, _))) => format!("node {id} is {word}"),
            Some(None) if partition.offline.contains(&id) => format!("its log directory on node {id} is offline"),
            Some(None) => format!("node {id} is behind"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Topic;
    use crate::admin::configs::resource::Entry;
    use crate::admin::topics::read::Elr;

    /// Three voters, and one partition on all of them with min.insync.replicas=2. There is a controller while a
    /// majority is alive.
    fn snapshot(dead: &[i32], leader: Option<i32>, isr: &[i32]) -> ClusterSnapshot {
        let quorum = (dead.len() < 2).then(Quorum::default);
        let node = |id| Node {
            is_broker: true,
            is_fenced: quorum.is_some() && dead.contains(&id),
            silence: dead.contains(&id).then(|| "refused".to_owned()),
            seat: Some(QuorumRole::Voter),
            fetched_ms_ago: Some(0),
            ..Node::default()
        };
        let partitions = vec![Partition { leader, replicas: vec![1, 2, 3], isr: isr.to_vec(), ..Partition::default() }];
        let topic = Described {
            topic: Topic { name: "t".into(), partitions, ..Topic::default() },
            elr: BTreeMap::from([(0, Elr { eligible: vec![3], last_known: vec![] })]),
            configs: vec![Entry { name: "min.insync.replicas".into(), value: Some("2".into()), ..Entry::default() }],
            moving: BTreeMap::new(),
        };
        ClusterSnapshot {
            nodes: (1..=3).map(|id| (id, node(id))).collect(),
            quorum,
            topics: vec![topic],
            ..ClusterSnapshot::default()
        }
    }

    #[test]
    fn unhealthy_partitions_are_explained() {
        let check = |snapshot: ClusterSnapshot, expect: &str| {
            assert_eq!(
                joined(snapshot.findings().iter().map(|one| format!("{}: {}", one.harm.name(), one.why)), ""),
                expect
            );
        };
        check(snapshot(&[], Some(1), &[1, 2, 3]), "");
        check(snapshot(&[], Some(1), &[1, 2]), "under-replicated: node 3 is behind");
        check(
            snapshot(&[3], Some(1), &[1]),
            "under-min-isr: node 2 is behind; node 3 is down; acks=all needs 2 in sync",
        );
        check(
            snapshot(&[3], None, &[]),
            "offline: node 1 is behind; node 2 is behind; node 3 is down; only node 3 can lead without loss",
        );
        assert!(snapshot(&[], None, &[]).findings()[0].why.ends_with("the active controller's log says why none does"));
        check(snapshot(&[2, 3], Some(2), &[1, 2, 3]), "offline: node 2 is unreachable; node 3 is unreachable");
    }

    #[test]
    fn internal_partitions_do_not_hide_the_users() {
        let mut snapshot = snapshot(&[], Some(1), &[1, 2]);
        let mut internal = snapshot.topics[0].clone();
        (internal.topic.name, internal.topic.is_internal) = ("__consumer_offsets".into(), true);
        snapshot.topics.insert(0, internal);
        assert_eq!(joined(snapshot.findings().iter().map(|finding| finding.topic), " "), "t __consumer_offsets");
    }

    #[test]
    fn a_nodes_own_report_replaces_the_symptom() {
        let with = |mut snapshot: ClusterSnapshot, cause| {
            snapshot.nodes.get_mut(&3).unwrap().sickness = vec![cause];
            snapshot
        };
        let full = with(snapshot(&[], Some(1), &[1, 2]), Sickness::DiskFull);
        assert_eq!(full.problems(), ["node 3 is sick: a log directory is nearly full, and refuses producers"]);
        assert!(full.findings()[0].why.starts_with("node 3: a log directory is nearly full"));

        assert!(with(snapshot(&[], Some(1), &[1]), Sickness::DiskSlow).problems().is_empty());
        let is_blamed =
            |dead| with(snapshot(dead, None, &[]), Sickness::NoController).problems().concat().contains("node 3");
        assert!(is_blamed(&[]) && !is_blamed(&[1, 2]));
    }

    #[test]
    fn voters_with_one_address_are_a_problem() {
        let mut snapshot = snapshot(&[], Some(1), &[1]);
        let listener = |(id, port)| (id, vec![("C".to_owned(), Address::new("a", port))]);
        snapshot.quorum.as_mut().unwrap().listeners = [(1, 1), (2, 2), (3, 1)].map(listener).into();
        assert_eq!(snapshot.problems(), ["voters 1 and 3 both advertise a:1: correct advertised.listeners"]);
    }

    #[test]
    fn unhealthy_nodes_are_explained() {
        let mut healthy = snapshot(&[], Some(1), &[1]);
        assert!(healthy.problems().is_empty());
        healthy.nodes.get_mut(&2).unwrap().fetched_ms_ago = None;
        assert!(healthy.problems()[0].starts_with("node 2 is silent"));
        healthy.nodes.get_mut(&1).unwrap().has_other_disk = true;
        assert!(healthy.problems()[0].starts_with("node 1 is silent: it runs with another directory.id"));
        assert_eq!(snapshot(&[3], None, &[]).problems(), ["node 3 is down: refused"]);
        assert!(snapshot(&[2, 3], None, &[]).problems()[0].contains("ringlog cluster recover"));
        assert!(
            snapshot(&[2, 3], None, &[]).problems()[0].contains("1 of 3 voters can be reached, and a majority is 2")
        );
    }
}
