//! The cluster as far as ZooKeeper knew it: plain values. Every client may read all of it, so no secret belongs here.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Settings by key.
pub type Configs = BTreeMap<String, String>;

/// The cluster as of one point of the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// That point. Clients see it as the zxid, which therefore means the same on every node.
    pub version: i64,
    /// The cluster's id.
    pub id: Option<String>,
    /// What this node is in it.
    pub mode: Mode,
    /// The id of the controller.
    pub controller: Option<i32>,
    /// Grows with every election of a controller.
    pub controller_epoch: i32,
    /// The brokers that are alive, by id.
    pub brokers: BTreeMap<i32, Broker>,
    /// What was set at run time, by the broker's id; `None` stands for all brokers.
    pub broker_configs: BTreeMap<Option<i32>, Configs>,
    /// By name. Shared, so that a version with the same topics costs nothing.
    pub topics: Arc<BTreeMap<String, Topic>>,
}

/// What a node is, in ZooKeeper's words.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// It is alone.
    #[default]
    Standalone,
    /// It is the controller of a cluster.
    Leader,
    /// It is any other node of a cluster.
    Follower,
}

/// A broker that is alive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    /// Differs with every registration.
    pub epoch: i64,
    /// Where clients reach it.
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
    /// A name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// Its id, as Kafka prints it.
    pub id: String,
    /// By index.
    pub partitions: Vec<Partition>,
    /// What was set on the topic itself.
    pub configs: Configs,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas that a reassignment adds.
    pub adding_replicas: Vec<i32>,
    /// The replicas that a reassignment removes.
    pub removing_replicas: Vec<i32>,
    /// The replicas in sync.
    pub isr: Vec<i32>,
    /// -1 while it has none.
    pub leader: i32,
    /// Grows with every change of the leader.
    pub leader_epoch: i32,
}
