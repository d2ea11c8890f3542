//! The static configuration of a node's quorum and replication. The `node` crate decides whether a properties file
//! describes a node of a cluster or a standalone broker.

use super::Typed;
use crate::config::{Layers, Values};
use protocol::Uuid;
use raft::{Address, Timeouts};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::LazyLock;

/// The default `broker.session.timeout.ms` of a Ringlog broker.
const SESSION_MS: u64 = 1_500;
/// The longest interval between two broker heartbeats. A Ringlog controller's short session timeout relies on it.
const HEARTBEAT_MS_MAX: u64 = 250;
/// The default `controller.quorum.fetch.timeout.ms`.
const QUORUM_FETCH_MS: u64 = 1_000;
/// The default `controller.quorum.election.timeout.ms`.
const ELECTION_MS: u64 = 250;

/// The default number of replica fetchers per shard and leader over QUIC. A lost packet then delays only the partitions
/// of one fetcher.
const FETCHERS_OVER_QUIC: u8 = 16;
/// The default number of fetchers for high-traffic partitions (*bulk queues*) per leader in another region, over QUIC.
/// Streams share bandwidth equally, so more of them leave less for the fetcher of low-traffic partitions.
const BULK_QUEUES_OVER_QUIC: u8 = 4;
/// The maximum number of fetchers per leader. Each fetcher may use two QUIC streams, and a connection has 64.
const FETCHERS_MAX: u8 = 24;

const _: () = assert!(SESSION_MS >= 4 * HEARTBEAT_MS_MAX, "a few late heartbeats fence no broker");

/// The addresses of a controller listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerListener {
    /// The address that the listener binds to.
    pub bind: SocketAddr,
    /// The address that is advertised to other nodes.
    pub advertised: Address,
}

/// The static configuration of the quorum and of replication.
#[expect(missing_docs, reason = "each undocumented field is the key of the same name in config::broker")]
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterSettings {
    /// `process.roles` has `broker`.
    pub is_broker: bool,
    /// The controller listener, if `process.roles` has `controller`.
    pub controller: Option<ControllerListener>,
    /// The first of `controller.listener.names`.
    pub controller_listener_name: String,
    pub inter_broker_listener_name: String,
    /// `inter.broker.transport` is `quic`.
    pub has_quic_links: bool,
    /// `controller.quorum.voters`, by id.
    pub voters: BTreeMap<i32, Address>,
    /// This node joined a cluster whose voter set is in the metadata log (KIP-853). It uses `voters` only for their
    /// addresses, and not as a static voter set, because nodes with empty disks could otherwise elect each other.
    pub voters_are_in_log: bool,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<Address>,
    /// The `directory.id` of each directory in `log.dirs`; zero for one that cannot be read.
    pub directory_ids: Vec<Uuid>,
    /// The index in `directory_ids` of the directory that has the metadata log.
    pub metadata_directory: usize,
    /// The metadata log is in a separate `metadata.log.dir`, which is not in `log.dirs`.
    pub is_metadata_apart: bool,

    /// `controller.quorum.auto.join.enable`: a controller adds itself to the voters, replacing a voter with the same
    /// node id but another directory id.
    pub auto_join: bool,
    /// A new cluster's first election, which "founds" the quorum, requires the votes of all voters. It is set when the
    /// nodes format their own disks, because a majority that had lost its disks would otherwise bootstrap a second
    /// quorum.
    pub founds_unanimously: bool,
    /// `controller.quorum.*`.
    pub quorum_timeouts: Timeouts,
    pub quorum_fetch_max_bytes: i32,
    /// `metadata.log.max.record.bytes.between.snapshots`, if it is set.
    pub bytes_between_snapshots: Option<usize>,
    pub heartbeat_interval_ms: u64,
    /// `broker.session.timeout.ms` for Ringlog brokers.
    pub session_timeout_ms: u64,
    /// `broker.session.timeout.ms` for Apache Kafka brokers, whose default is longer.
    pub kafka_session_timeout_ms: u64,
    pub initial_broker_registration_timeout_ms: u64,
    /// `leader.imbalance.check.interval.seconds`, if `auto.leader.rebalance.enable`.
    pub rebalance_interval_ms: Option<u64>,
    /// `num.replica.fetchers`, if it is set.
    pub num_replica_fetchers: Option<u32>,
    pub replica_fetch_backoff_ms: u64,
    pub replica_fetch_max_bytes: i32,
    pub replica_fetch_response_max_bytes: i32,
    pub replica_fetch_wait_max_ms: u64,
    pub replica_high_watermark_checkpoint_interval_ms: u64,
    pub replica_lag_time_max_ms: u64,
    pub replica_socket_timeout_ms: u64,
    /// `replica.selector.class` is set: consumers are sent to a replica in their rack.
    pub selects_by_rack: bool,
}

impl ClusterSettings {
    /// The settings of an empty configuration.
    pub(crate) fn defaults() -> &'static ClusterSettings {
        static DEFAULTS: LazyLock<ClusterSettings> = LazyLock::new(|| ClusterSettings::new(&Values::new()));
        &DEFAULTS
    }

    /// Whether the node has a controller listener, or the address of one. Otherwise it can only be its own quorum.
    pub fn has_quorum_address(&self) -> bool {
        self.controller.is_some() || !self.voters.is_empty() || !self.bootstrap_servers.is_empty()
    }

    /// The milliseconds without a request or response from a peer after which the controller would have fenced that
    /// peer if it had crashed. A longer silence thus suggests a network partition.
    pub(crate) fn peer_timeout_ms(&self) -> u64 {
        self.session_timeout_ms + self.replica_fetch_wait_max_ms + 1_500
    }

    /// The settings of a broker without controller addresses or log directories, with the timeouts and sizes from
    /// `statics`, the static configuration.
    pub fn new(statics: &Values) -> Self {
        let at = Typed(statics);
        let ms = |key| at.number::<u64>(key).max(1);
        let rebalance_ms = ms("leader.imbalance.check.interval.seconds").saturating_mul(1000);

        Self {
            is_broker: true,
            controller: None,
            controller_listener_name: "CONTROLLER".to_owned(),
            inter_broker_listener_name: "PLAINTEXT".to_owned(),
            has_quic_links: statics.get("inter.broker.transport").is_some_and(|word| word.trim() == "quic"),
            voters: BTreeMap::new(),
            bootstrap_servers: Vec::new(),
            directory_ids: Vec::new(),
            metadata_directory: 0,
            is_metadata_apart: false,
            voters_are_in_log: false,
            founds_unanimously: false,

            auto_join: at.flag("controller.quorum.auto.join.enable"),
            quorum_timeouts: Timeouts {
                election_ms: at.explicit("controller.quorum.election.timeout.ms").unwrap_or(ELECTION_MS),
                election_backoff_ms_max: ms("controller.quorum.election.backoff.max.ms"),
                fetch_ms: at.explicit("controller.quorum.fetch.timeout.ms").unwrap_or(QUORUM_FETCH_MS),
                request_ms: ms("controller.quorum.request.timeout.ms"),
                retry_backoff_ms: ms("controller.quorum.retry.backoff.ms"),
            },
            quorum_fetch_max_bytes: at.number("controller.quorum.fetch.max.bytes"),
            bytes_between_snapshots: at.explicit("metadata.log.max.record.bytes.between.snapshots"),
            heartbeat_interval_ms: ms("broker.heartbeat.interval.ms").min(HEARTBEAT_MS_MAX),
            session_timeout_ms: at.explicit("broker.session.timeout.ms").unwrap_or(SESSION_MS),
            kafka_session_timeout_ms: ms("broker.session.timeout.ms"),
            initial_broker_registration_timeout_ms: ms("initial.broker.registration.timeout.ms"),
            rebalance_interval_ms: at.flag("auto.leader.rebalance.enable").then_some(rebalance_ms),
            num_replica_fetchers: at.explicit("num.replica.fetchers"),
            replica_fetch_backoff_ms: ms("replica.fetch.backoff.ms"),
            replica_fetch_max_bytes: at.number::<i32>("replica.fetch.max.bytes").max(1),
            replica_fetch_response_max_bytes: at.number::<i32>("replica.fetch.response.max.bytes").max(1),
            replica_fetch_wait_max_ms: ms("replica.fetch.wait.max.ms"),
            replica_high_watermark_checkpoint_interval_ms: ms("replica.high.watermark.checkpoint.interval.ms"),
            replica_lag_time_max_ms: ms("replica.lag.time.max.ms"),
            replica_socket_timeout_ms: ms("replica.socket.timeout.ms"),
            selects_by_rack: statics.get("replica.selector.class").is_some_and(|class| !class.trim().is_empty()),
        }
    }

    /// The number of fetchers among which a shard divides the partitions of one leader.
    pub(crate) fn fetchers_from(&self, layers: Layers<'_>, is_ringlog: bool) -> u8 {
        self.fetchers_or(layers, if is_ringlog { self.default_fetchers() } else { 1 })
    }

    /// The number of fetchers for a Ringlog leader if `num.replica.fetchers` is not set.
    pub(crate) fn default_fetchers(&self) -> u8 {
        if self.has_quic_links { FETCHERS_OVER_QUIC } else { 1 }
    }

    /// The number of fetchers for the high-traffic partitions of a leader in another region.
    pub(crate) fn bulk_queues(&self, layers: Layers<'_>) -> u8 {
        self.fetchers_or(layers, if self.has_quic_links { BULK_QUEUES_OVER_QUIC } else { 1 })
    }

    fn fetchers_or(&self, layers: Layers<'_>, usual: u8) -> u8 {
        let configured = layers.dynamic("num.replica.fetchers").and_then(|count| count.parse().ok());
        configured.or(self.num_replica_fetchers).map_or(usual, |count| count.clamp(1, FETCHERS_MAX.into()) as u8)
    }
}
