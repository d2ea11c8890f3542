//! The queries and changes that `ringlog migrate` sends to a cluster. `node` interprets the results and manages the
//! processes.

use super::{TopicPartition, election};
use crate::client::{Address, Client, Error, NodeInfo, Partition, Program, Settings, Topics};
use client::admin::acls;
use client::admin::configs::resource::{Entry, Kind, Resource, Source};
use client::admin::groups;
use client::admin::quorum::{self, Quorum};
use client::admin::topics::read;
use protocol::btree::CollectBTree;
use protocol::messages::describe_quorum::ReplicaState;
use protocol::{ApiKey, ErrorCode, Uuid};
use security::acl::{Filter, GROUP_PREFIX, Permission};
use std::collections::{BTreeMap, BTreeSet};

/// A node counts as caught up with the metadata log if it was at most this long ago. Idle nodes fetch twice per second.
const CAUGHT_UP_AGE_MS_MAX: i64 = 2_000;
/// The most partitions in one ElectLeaders request.
const ELECTIONS_MAX: usize = 1_000;

/// A broker, a controller, or both.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// Its listener for clients, if it is a broker.
    pub broker: Option<Address>,
    /// The name and address of its listener as a controller, if it is one.
    pub controller: Option<(String, Address)>,
    /// Its description of itself. `None` if it does not respond.
    pub hello: Option<NodeInfo>,
    /// The controller has fenced it.
    pub is_fenced: bool,
    /// It is one of the voters.
    pub votes: bool,
    /// It is caught up with the metadata log.
    pub is_in_step: bool,
    /// The id of the directory with its metadata log.
    pub directory: Uuid,
}

impl Node {
    /// The software that it runs, if it responded.
    pub fn program(&self) -> Option<Program> {
        self.hello.as_ref().map(|hello| hello.program)
    }
}

/// A topic, with the facts that decide whether one of its replicas can be stopped.
#[derive(Clone, Debug, Default)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// By index.
    pub partitions: Vec<Partition>,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// A Ringlog broker acknowledges its records before they are fsynced.
    pub is_lazy: bool,
    /// The topic's config overrides.
    pub own: BTreeMap<String, String>,
}

/// A snapshot of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Its id.
    pub cluster_id: String,
    /// By id.
    pub nodes: BTreeMap<i32, Node>,
    /// The active controller.
    pub leader: i32,
    /// The active controller accepted a connection with these credentials, so a controller that does not respond is
    /// down.
    pub hears_controllers: bool,
    /// By name.
    pub topics: Vec<Topic>,
}

/// The facts that rarely change and are more expensive to query.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// Groups that are neither classic nor of the consumer protocol, with their type.
    pub other_groups: BTreeMap<String, String>,
    /// The non-default configs of each responding broker, except sensitive ones.
    pub settings: BTreeMap<i32, BTreeMap<String, String>>,
    /// The broker, path and free bytes of each log directory. The free bytes are `None` if it is offline.
    pub folders: Vec<(i32, String, Option<i64>)>,
    /// Topics that have replicas, but that this principal may not describe.
    pub hidden: BTreeSet<String>,
}

/// Queries a cluster.
#[derive(Debug)]
pub struct Surveyor {
    client: Client,
    /// The connection settings for controllers. Their addresses come from the quorum.
    to_controllers: Settings,
}

impl Surveyor {
    /// Creates a surveyor from a client that is connected to the brokers.
    pub fn new(client: Client, to_controllers: Settings) -> Surveyor {
        Surveyor { client, to_controllers }
    }

    /// Whether the cluster runs in KRaft mode rather than with ZooKeeper.
    pub fn has_quorum(&mut self) -> Result<bool, Error> {
        Ok(self.client.bootstrap_connection()?.supported_versions().has(ApiKey::DescribeQuorum))
    }

    /// Describes the nodes and partitions.
    pub fn survey(&mut self) -> Result<Survey, Error> {
        let cluster = self.client.metadata(Topics::All)?;
        let names: Vec<&str> = cluster.topics.iter().map(|topic| topic.name.as_str()).collect();
        let described = if names.is_empty() { Vec::new() } else { read::without_controller(&mut self.client, &names)? };
        let topic = |it: read::Described| Topic {
            min_isr: it.min_isr(),
            is_lazy: is_lazy(&it),
            own: it
                .configs
                .into_iter()
                .filter(|it| it.source == Source::TOPIC)
                .filter_map(|it| Some((it.name, it.value?)))
                .collect_map(),
            name: it.topic.name,
            partitions: it.topic.partitions,
        };
        let quorum = quorum::describe(&mut self.client)?;
        let registered = self.client.nodes()?;
        let mut nodes: BTreeMap<i32, Node> = BTreeMap::new();
        for broker in registered.all {
            let (is_fenced, hello) = (registered.fenced.contains(&broker.id), self.client.hello(&broker.address).ok());
            nodes.insert(broker.id, Node { broker: Some(broker.address), is_fenced, hello, ..Node::default() });
        }
        let hears_controllers = self.add_controllers(&mut nodes, &quorum).is_some();
        Ok(Survey {
            cluster_id: registered.cluster_id,
            nodes,
            leader: quorum.leader.replica_id,
            hears_controllers,
            topics: described.into_iter().map(topic).collect(),
        })
    }

    /// Adds the voters, and the controllers that are observers. Returns `None` if the active controller is unreachable.
    fn add_controllers(&self, nodes: &mut BTreeMap<i32, Node>, quorum: &Quorum) -> Option<()> {
        let is_in_step = |it: &ReplicaState| {
            *it == quorum.leader
                || quorum.age_ms(it.last_caught_up_timestamp).is_some_and(|ms| ms <= CAUGHT_UP_AGE_MS_MAX)
        };
        let listener = |id: i32| quorum.listeners.get(&id).and_then(|all| all.first()).cloned();
        for voter in &quorum.voters {
            let node = nodes.entry(voter.replica_id).or_default();
            (node.votes, node.is_in_step, node.directory, node.controller) =
                (true, is_in_step(voter), voter.replica_directory_id, listener(voter.replica_id));
        }
        let (name, active) = listener(quorum.leader.replica_id)?;
        // Without access to the controller listener, only the voters are known.
        let mut client = Client::connect_to_controllers(Settings {
            bootstrap: vec![active],
            quic: None,
            ..self.to_controllers.clone()
        })
        .ok()?;
        for controller in client.nodes().map(|registered| registered.all).unwrap_or_default() {
            let observed = quorum.observers.iter().find(|it| it.replica_id == controller.id && is_in_step(it));
            if let Some(observer) = observed.filter(|_| nodes.get(&controller.id).is_none_or(|node| !node.votes)) {
                let node = nodes.entry(controller.id).or_default();
                (node.is_in_step, node.directory, node.controller) =
                    (true, observer.replica_directory_id, Some((name.clone(), controller.address)));
            }
        }
        for node in nodes.values_mut().filter(|node| node.broker.is_none()) {
            node.hello = node.controller.as_ref().and_then(|(_, address)| client.hello(address).ok());
        }
        Some(())
    }

    /// Queries each broker in `survey` that is serving clients.
    pub fn inventory(&mut self, survey: &Survey) -> Result<Inventory, Error> {
        let mut found = Inventory::default();
        let serving = survey.nodes.iter().filter(|(_, node)| {
            node.broker.is_some() && !node.is_fenced && node.hello.as_ref().is_some_and(|it| !it.is_joining)
        });
        for (&id, _) in serving {
            let groups = self.client.retrying(|client| groups::read::list_on(client, id, &[], &[]))?;
            let typed = groups.into_iter().map(|group| (group.id, group.kind.to_lowercase()));
            found.other_groups.extend(typed.filter(|(_, kind)| !["unknown", "classic", "consumer"].contains(&&**kind)));
            let entries = Resource::new(Kind::Brokers, id.to_string()).read(&mut self.client, true)?;
            let overrides = entries.into_iter().filter(|entry| entry.source != Source::DEFAULT);
            found.settings.insert(id, overrides.filter_map(|entry| Some((entry.name, entry.value?))).collect_map());
            let folders = client::admin::log_dirs::read(&mut self.client, &[id], &[])?;
            found.hidden.extend(folders.iter().flat_map(|dir| &dir.replicas).map(|replica| replica.topic.clone()));
            found.folders.extend(
                folders
                    .into_iter()
                    .map(|dir| (id, dir.path, dir.error.is_none().then_some(dir.usable_bytes.unwrap_or(i64::MAX)))),
            );
        }
        let visible = self.client.metadata(Topics::All)?;
        found
            .hidden
            .retain(|name| visible.topic(name).is_none() && survey.topics.iter().all(|topic| topic.name != *name));
        // A topic that is being deleted is reported as unknown, not as unauthorized.
        let requested =
            self.client.metadata(Topics::Named(&Vec::from_iter(found.hidden.iter().map(String::as_str))))?;
        found.hidden.retain(|name| requested.topic(name).is_none() && !requested.is_missing(name));
        Ok(found)
    }

    /// The groups that have a DENY ACL, as `Group:NAME`.
    pub fn denied_groups(&mut self) -> Result<BTreeSet<String>, Error> {
        let denials = match acls::list(&mut self.client, Filter { permission: Permission::Deny, ..acls::ALL }) {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
            listed => listed?,
        };
        Ok(denials.into_iter().map(|acl| acl.principal).filter(|it| it.starts_with(GROUP_PREFIX)).collect_set())
    }

    /// The names of a broker's settings that were set dynamically, including secret ones.
    pub fn dynamic_settings(&mut self, id: i32) -> Result<Vec<String>, Error> {
        let entries = Resource::new(Kind::Brokers, id.to_string()).read(&mut self.client, true)?;
        Ok(entries.into_iter().filter(|it| it.source.name().starts_with("DYNAMIC_")).map(|it| it.name).collect())
    }

    /// Runs a preferred leader election where broker `id` is the preferred leader. Returns how many leaderships moved.
    pub fn elect(&mut self, survey: &Survey, id: i32) -> Result<usize, Error> {
        let is_due = |it: &&Partition| it.replicas.first() == Some(&id) && it.leader != Some(id);
        let due = survey.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter(is_due).map(|it| TopicPartition::new(&topic.name, it.index))
        });
        let mut elected = 0;
        for some in Vec::from_iter(due).chunks(ELECTIONS_MAX) {
            elected += election::preferred(&mut self.client, some)?;
        }
        Ok(elected)
    }

    /// Adds a controller to the voters.
    pub fn add_voter(&mut self, id: i32, node: &Node) -> Result<(), Error> {
        quorum::add_voter(&mut self.client, id, node.directory, node.controller.as_slice())
    }

    /// Removes a controller from the voters.
    pub fn remove_voter(&mut self, id: i32, node: &Node) -> Result<(), Error> {
        quorum::remove_voter(&mut self.client, id, node.directory)
    }
}

/// Whether the topic's `durability` is weaker than `fsync`. Ringlog reports the effective value; Kafka has no such
/// config.
fn is_lazy(topic: &read::Described) -> bool {
    let is_weak = |it: &Entry| it.name == "durability" && it.value.as_deref() != Some("fsync");
    !topic.topic.is_internal && topic.overrides().any(is_weak)
}
