//! Collects the cluster's status. It must work without a controller, so the DescribeQuorum request has a short timeout.

use super::diagnose::{ClusterSnapshot, Node, QuorumRole};
use crate::admin::configs::resource::{BROKER_DEFAULTS, Kind, Resource};
use crate::admin::quorum::{self, Quorum};
use crate::admin::tiers::{BackupStatus, Report};
use crate::admin::topics::read;
use crate::admin::zones;
use crate::{Address, Client, Error, Settings, Topics};
use protocol::ErrorCode;
use protocol::build::Build;
use protocol::duplicate::{self, Duplicate};
use protocol::sickness::Sickness;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for DescribeQuorum. Without a majority, a broker would hold the request for longer.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for connecting to a controller listener, which a firewall may hide from clients.
const CONTROLLER_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The version and commit of each node that reports them, by node id.
type Builds = BTreeMap<i32, Build>;

/// A [`ClusterSnapshot`], with what each node runs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Status {
    /// Nodes, quorum and topics.
    pub picture: ClusterSnapshot,
    /// By node id. Missing for nodes that this client cannot reach, for Kafka, and for Ringlog before 0.4.
    pub builds: BTreeMap<i32, Build>,
    /// By node id, for the brokers that have a bucket or know of a tiered topic.
    pub tiers: BTreeMap<i32, Report>,
    /// The traffic between zones, if a topic has `replication.path=bucket`.
    pub zones: Option<zones::Summary>,
    hidden: Vec<String>,
}

impl Status {
    /// The state of the backup, if it is enabled, from the broker with the newest restore point.
    pub fn backup(&self) -> Option<&BackupStatus> {
        self.tiers.values().filter_map(|report| report.backup.as_ref()).min_by_key(|backup| backup.age_ms)
    }

    /// [`ClusterSnapshot::problems`], followed by those that the metadata does not show, such as records that were set aside.
    pub fn problems(&self) -> Vec<String> {
        self.picture.problems().into_iter().chain(self.hidden.iter().cloned()).collect()
    }
}

/// Collects the state of nodes, quorum and topics.
pub fn describe(client: &mut Client) -> Result<ClusterSnapshot, Error> {
    collect_with_retry(client).map(|status| status.picture)
}

/// As [`describe`], with the version of each node and with [further problems](Status::problems).
pub fn status(client: &mut Client) -> Result<Status, Error> {
    let mut status = collect_with_retry(client)?;
    status.tiers = super::hidden::tiers(client, &status);
    status.hidden = super::hidden::problems(client, &status);
    let brokers = Vec::from_iter(super::hidden::reporting_brokers(&status).map(|(id, _)| *id));
    status.zones = zones::summarize(client, &status, &brokers);

    for (id, node) in &mut status.picture.nodes {
        let is_failing = status.tiers.get(id).is_some_and(|report| report.outage.is_some());
        node.sickness.extend(is_failing.then_some(Sickness::BucketFailing));
    }
    Ok(status)
}

fn collect_with_retry(client: &mut Client) -> Result<Status, Error> {
    match collect_status(client) {
        // A topic was deleted between two requests.
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => collect_status(client),
        result => result,
    }
}

fn collect_status(client: &mut Client) -> Result<Status, Error> {
    let cluster = client.metadata(Topics::All)?;
    let registered = client.nodes()?;
    let names: Vec<&str> = cluster.topics.iter().map(|topic| topic.name.as_str()).collect();
    let mut topics = read::without_controller(client, &names)?;
    let quorum =
        match client.any_within(&quorum::request(), QUORUM_TIMEOUT).and_then(|reply| Quorum::new(&reply.read())) {
            Ok(quorum) => Some(quorum),
            Err(error) if error.is_retriable() || matches!(error, Error::Late { .. }) => None,
            Err(error) => return Err(error),
        };
    let mut nodes: BTreeMap<i32, Node> = BTreeMap::new();
    for broker in registered.all {
        let is_fenced = registered.fenced.contains(&broker.id);
        let node =
            Node { address: Some(broker.address), rack: broker.rack, is_broker: true, is_fenced, ..Node::default() };
        nodes.insert(broker.id, node);
    }
    let mut builds = probe(client, nodes.iter_mut());
    let duplicates = duplicates(client, &nodes, &builds);
    match &quorum {
        Some(quorum) => {
            add_quorum_roles(&mut nodes, quorum);
            // The leader keeps listing an observer for minutes after it has left.
            nodes.retain(|_, node| node.is_broker || node.votes() || !node.is_fetch_overdue());
            builds.extend(examine_controllers(client, &mut nodes, quorum));
            for (_, node) in nodes.iter_mut().filter(|(id, _)| duplicates.contains(id)) {
                node.sickness.push(Sickness::Duplicated);
            }
            // A replica outside the ISR may only be the target of a reassignment, which is not a fault.
            if topics.iter().flat_map(|topic| &topic.topic.partitions).any(|row| row.isr.len() < row.replicas.len()) {
                read::add_reassignments(client, &mut topics)?;
            }
        }
        None => {
            // Without an active controller, the voters are known only from a broker's static config.
            let responding = nodes.iter().find(|(_, node)| node.silence.is_none()).map(|(id, _)| *id);
            for (id, address) in responding.and_then(|id| configured_voters(client, id)).unwrap_or_default() {
                nodes.entry(id).or_insert_with(|| Node { address: Some(address), ..Node::default() }).seat =
                    Some(QuorumRole::Voter);
            }
            builds.extend(probe(client, nodes.iter_mut().filter(|(_, node)| !node.is_broker)));
        }
    }
    Ok(Status {
        picture: ClusterSnapshot { cluster_id: registered.cluster_id, quorum, nodes, topics },
        builds,
        tiers: BTreeMap::new(),
        zones: None,
        hidden: Vec::new(),
    })
}

/// Adds what each node reports, or why it does not respond.
fn probe<'n>(client: &Client, nodes: impl Iterator<Item = (&'n i32, &'n mut Node)>) -> Builds {
    let (addresses, findings): (Vec<_>, Vec<_>) = nodes
        .filter_map(|(id, node)| Some((node.address.as_ref()?, (*id, &mut node.silence, &mut node.sickness))))
        .unzip();
    let results = client.probe_with_reports(&addresses, client.settings().connect_timeout);

    let mut builds = Builds::new();
    for ((id, silence, sickness), result) in findings.into_iter().zip(results) {
        match result {
            Ok(report) => {
                *sickness = report.sickness;
                builds.extend(report.build.map(|build| (id, build)));
            }
            Err(cause) => *silence = Some(cause.to_string()),
        }
    }
    builds
}

/// The node ids that a second process is claiming, as a healthy broker of release 0.4 or later knows them.
fn duplicates(client: &mut Client, nodes: &BTreeMap<i32, Node>, builds: &Builds) -> Vec<i32> {
    let broker = nodes.iter().find(|(id, node)| builds.contains_key(id) && !node.is_fenced);
    let list = broker.and_then(|(id, _)| BROKER_DEFAULTS.value_on(client, *id, duplicate::KEY, QUORUM_TIMEOUT));
    let refused = Duplicate::parse_list(&list.unwrap_or_default()).into_iter();
    refused.filter(|it| it.address.is_some()).map(|it| it.broker_id).collect()
}

/// Adds what controller-only nodes report. Their listeners may be closed to this client, so a connection failure is not
/// reported as a problem.
fn examine_controllers(client: &Client, nodes: &mut BTreeMap<i32, Node>, quorum: &Quorum) -> Builds {
    // DescribeQuorum has the addresses of voters only.
    if nodes.values().any(|node| node.address.is_none())
        && let Some((_, leader)) = quorum.listeners.get(&quorum.leader.replica_id).and_then(|all| all.first())
    {
        let settings = Settings {
            bootstrap: vec![leader.clone()],
            quic: None,
            connect_timeout: CONTROLLER_CONNECT_TIMEOUT,
            request_timeout: QUORUM_TIMEOUT,
            ..client.settings().clone()
        };
        let registered = Client::connect_to_controllers(settings).and_then(|mut client| client.nodes());
        for controller in registered.unwrap_or_default().all {
            if let Some(node) = nodes.get_mut(&controller.id) {
                node.address.get_or_insert(controller.address);
            }
        }
    }

    let controllers = nodes.iter_mut().filter(|(_, node)| !node.is_broker);
    let (addresses, findings): (Vec<_>, Vec<_>) =
        controllers.filter_map(|(id, node)| Some((node.address.as_ref()?, (*id, &mut node.sickness)))).unzip();

    let mut builds = Builds::new();
    for ((id, sickness), result) in
        findings.into_iter().zip(client.probe_with_reports(&addresses, CONTROLLER_CONNECT_TIMEOUT))
    {
        let report = result.unwrap_or_default();
        *sickness = report.sickness;
        builds.extend(report.build.map(|build| (id, build)));
    }
    builds
}

/// Adds each node's quorum role, lag and fetch time. A node with a new disk is listed as both observer and voter, so
/// voters are applied later and take precedence.
fn add_quorum_roles(nodes: &mut BTreeMap<i32, Node>, quorum: &Quorum) {
    let seats = [
        (&quorum.observers[..], QuorumRole::Observer),
        (&quorum.voters, QuorumRole::Voter),
        (std::slice::from_ref(&quorum.leader), QuorumRole::Leader),
    ];
    for (replicas, seat) in seats {
        // A broker whose disk was wiped is listed twice, and the entry for the new disk has the later fetch.
        let mut replicas: Vec<_> = replicas.iter().collect();
        crate::sort::by_key(&mut replicas, |replica| replica.last_fetch_timestamp);
        for replica in replicas {
            let node = nodes.entry(replica.replica_id).or_default();
            let listener = quorum.listeners.get(&replica.replica_id).and_then(|listeners| listeners.first());
            node.address = node.address.take().or_else(|| Some(listener?.1.clone()));
            let fetched_ms_ago = quorum.age_ms(replica.last_fetch_timestamp);
            let is_later = |ms: i64| fetched_ms_ago.is_none_or(|voters_ms| ms < voters_ms);
            node.has_other_disk = seat == QuorumRole::Voter && node.fetched_ms_ago.is_some_and(is_later);
            (node.seat, node.fetched_ms_ago) = (Some(seat), fetched_ms_ago);
            node.lag = (replica.log_end_offset >= 0).then(|| quorum.lag(replica));
        }
    }
}

/// The voters in a broker's `controller.quorum.voters`, if it is set and readable.
fn configured_voters(client: &mut Client, broker: i32) -> Option<Vec<(i32, Address)>> {
    let resource = Resource::new(Kind::Brokers, broker.to_string());
    let voter =
        |text: &str| text.trim().split_once('@').and_then(|(id, at)| Some((id.parse().ok()?, at.parse().ok()?)));
    resource.value_on(client, broker, "controller.quorum.voters", QUORUM_TIMEOUT)?.split(',').map(voter).collect()
}
