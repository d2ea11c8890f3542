//! The cluster metadata that Kafka kept in ZooKeeper, as plain values. Any client can read it, so it must not contain
//! secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Settings by key.
pub type Configs = BTreeMap<String, String>;

/// The cluster at one offset of the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The metadata log offset. Clients see it as the zxid, which is therefore consistent across nodes.
    pub version: i64,
    /// The cluster's id.
    pub id: Option<String>,
    /// This node's role.
    pub mode: Mode,
    /// The id of the controller.
    pub controller: Option<i32>,
    /// Increases with every controller election.
    pub controller_epoch: i32,
    /// The brokers that are alive, by id.
    pub brokers: BTreeMap<i32, Broker>,
    /// Dynamic broker configs by broker id. `None` is the cluster-wide default.
    pub broker_configs: BTreeMap<Option<i32>, Configs>,
    /// Topics by name. Shared, so that a version with unchanged topics needs no copy.
    pub topics: Arc<BTreeMap<String, Topic>>,
}

/// A node's role, in ZooKeeper's terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// The only node of its cluster.
    #[default]
    Standalone,
    /// The controller of a cluster.
    Leader,
    /// Any other node of a cluster.
    Follower,
}

/// A broker that is alive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    /// The broker epoch, which changes with every registration.
    pub epoch: i64,
    /// The advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
}

/// One advertised listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
    pub security_protocol: &'static str,
    /// A hostname or an IP address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// Its id, as Kafka prints it.
    pub id: String,
    /// The partitions, in index order.
    pub partitions: Vec<Partition>,
    /// The topic's config overrides.
    pub configs: Configs,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The assigned replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas that a reassignment adds.
    pub adding_replicas: Vec<i32>,
    /// The replicas that a reassignment removes.
    pub removing_replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The leader's id, or -1 if there is none.
    pub leader: i32,
    /// Increases with every leader change.
    pub leader_epoch: i32,
}
