//! The broker's typed static configuration: its identity, its listeners, and the settings that it acts on.
//!
//! Settings for other crates (threads, sockets, log directories) are read by the `node` crate.

mod cluster;
mod controller_listeners;
pub(crate) mod metadata_log;
mod protection;

pub use cluster::{ClusterSettings, ControllerListener};
pub use protection::{SecuritySettings, TokenSettings};

use crate::config::LegacyClients;
use crate::config::Values;
use crate::config::broker::default;
use crate::config::cordon;
use crate::config::value::boolean;
use crate::log_dirs::LogDir;
use crate::loggers::Loggers;
use crate::memory::MemoryLimit;
use std::net::{IpAddr, SocketAddr};

/// One listener that clients can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerSettings {
    /// Its name, in upper case.
    pub name: String,
    /// The bind address. With port 0 the operating system chooses the port.
    pub bind: SocketAddr,
    /// The host and port advertised in Metadata responses, if they differ from the bind address. An empty host or port
    /// 0 stands for the host or port that the client connected to.
    pub advertised: Option<(String, u16)>,
}

impl ListenerSettings {
    /// The host and port to advertise to a client that connected to this listener at `local`.
    pub fn endpoint(&self, local: SocketAddr) -> (String, u16) {
        let reached = || local.ip().to_canonical().to_string();
        let (host, port) = self.advertised.as_ref().map_or(("", 0), |(host, port)| (host, *port));
        (if host.is_empty() { reached() } else { host.to_owned() }, if port == 0 { local.port() } else { port })
    }

    /// Whether this listener accepted a connection at `local`. `ports` are its per-core ports, if any.
    fn accepted_at(&self, local: SocketAddr, ports: &[u16]) -> bool {
        let ip = |addr: IpAddr| addr.to_canonical();
        let port = self.bind.port() == local.port() || self.bind.port() == 0 || ports.contains(&local.port());
        port && (self.bind.ip().is_unspecified() || ip(self.bind.ip()) == ip(local.ip()))
    }
}

/// The static configuration of this broker.
#[expect(missing_docs, reason = "each undocumented field is the key of the same name in config::broker")]
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerSettings {
    pub node_id: i32,
    /// Random at each start. It seeds generated ids, such as those of fetch sessions, so that an id from a previous
    /// process is unlikely to be valid in this one.
    pub incarnation: u64,
    /// The cluster id found in the log directories. Without one, the first startup generates it.
    pub cluster_id: Option<String>,
    /// The configured quorum. Without one the node is the only voter, and has no controller listener.
    pub cluster: Option<ClusterSettings>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The directories of `log.dirs`, in order. Empty if the host has not provided them.
    pub log_dirs: Vec<LogDir>,
    /// In the order of `listeners`.
    pub listeners: Vec<ListenerSettings>,
    /// Authentication, authorization and quota settings.
    pub security: SecuritySettings,
    /// The port of each core, by listener; empty unless each has its own (`core.endpoints`).
    pub core_ports: Vec<Vec<u16>>,
    /// Every key that was set in the properties file or on the command line, as it was written.
    pub statics: Values,
    pub num_partitions: i32,
    pub default_replication_factor: i16,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub offsets_topic_num_partitions: i32,
    pub offsets_topic_replication_factor: i16,
    pub offsets_topic_segment_bytes: i32,
    pub offset_metadata_max_bytes: i32,
    pub offsets_retention_minutes: i32,
    pub offsets_retention_check_interval_ms: i64,
    pub group_min_session_timeout_ms: i32,
    pub group_max_session_timeout_ms: i32,
    pub group_initial_rebalance_delay_ms: i32,
    pub group_max_size: i32,
    /// `group.members.bytes.max`, for all shards together.
    pub group_members_bytes_max: usize,
    pub fetch_max_bytes: i32,
    /// `max.incremental.fetch.session.cache.slots`, for all shards together.
    pub fetch_session_slots: usize,
    pub max_request_partition_size_limit: i32,
    pub producer_id_expiration_check_interval_ms: u64,
    pub transaction_max_timeout_ms: i32,
    pub transaction_state_log_num_partitions: i32,
    pub transaction_state_log_replication_factor: i16,
    pub transaction_abort_timed_out_transaction_cleanup_interval_ms: u64,
    pub transaction_remove_expired_transaction_cleanup_interval_ms: u64,
    pub transactional_id_expiration_ms: i64,
    /// The highest epoch that a transactional producer gets before its id changes. No key sets it; the simulator lowers it.
    pub producer_epoch_max: i16,
    pub request_timeout_ms: i32,
    /// `core.connection.moves`: a connection goes to the shard that does nearly all of its work.
    pub core_connection_moves: bool,
    /// `core.connection.moves.bytes`: traffic over which that is measured.
    pub core_connection_moves_bytes: u64,
    /// `legacy.clients`: whether to serve the old clients that Kafka 4.0 no longer supports.
    pub legacy_clients: LegacyClients,
    /// Memory of a shard for converting their message sets, in bytes; the `node` crate knows how much there is.
    pub legacy_bytes_max: usize,
    /// The initial log levels.
    pub loggers: Loggers,
}

impl BrokerSettings {
    /// Builds the settings from validated static values. A value of the wrong type falls back to the default; the
    /// `node` crate refuses such values with file and line before it gets here.
    pub fn new(node_id: i32, listeners: Vec<ListenerSettings>, statics: Values) -> Self {
        let at = Typed(&statics);
        Self {
            node_id,
            incarnation: 0,
            cluster_id: None,
            cluster: None,
            security: SecuritySettings::new(&statics),
            log_dirs: Vec::new(),
            rack: statics.get("broker.rack").cloned(),
            num_partitions: at.number("num.partitions"),
            default_replication_factor: at.number("default.replication.factor"),
            auto_create_topics_enable: at.flag("auto.create.topics.enable"),
            delete_topic_enable: at.flag("delete.topic.enable"),
            offsets_topic_num_partitions: at.number("offsets.topic.num.partitions"),
            offsets_topic_replication_factor: at.number("offsets.topic.replication.factor"),
            offsets_topic_segment_bytes: at.number("offsets.topic.segment.bytes"),
            offset_metadata_max_bytes: at.number("offset.metadata.max.bytes"),
            offsets_retention_minutes: at.number("offsets.retention.minutes"),
            offsets_retention_check_interval_ms: at.number("offsets.retention.check.interval.ms"),
            group_min_session_timeout_ms: at.number("group.min.session.timeout.ms"),
            group_max_session_timeout_ms: at.number("group.max.session.timeout.ms"),
            group_initial_rebalance_delay_ms: at.number("group.initial.rebalance.delay.ms"),
            group_max_size: at.number("group.max.size"),
            group_members_bytes_max: MemoryLimit::Members.of_node(&statics).unwrap_or(256 << 20),
            fetch_max_bytes: at.number("fetch.max.bytes"),
            fetch_session_slots: at.number("max.incremental.fetch.session.cache.slots"),
            max_request_partition_size_limit: at.number("max.request.partition.size.limit"),
            producer_id_expiration_check_interval_ms: at.number("producer.id.expiration.check.interval.ms"),
            transaction_max_timeout_ms: at.number("transaction.max.timeout.ms"),
            transaction_state_log_num_partitions: at.number("transaction.state.log.num.partitions"),
            transaction_state_log_replication_factor: at.number("transaction.state.log.replication.factor"),
            transaction_abort_timed_out_transaction_cleanup_interval_ms: at
                .number("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            transaction_remove_expired_transaction_cleanup_interval_ms: at
                .number("transaction.remove.expired.transaction.cleanup.interval.ms"),
            transactional_id_expiration_ms: at.number("transactional.id.expiration.ms"),
            producer_epoch_max: i16::MAX - 1,
            request_timeout_ms: at.number("request.timeout.ms"),
            core_connection_moves: at.flag("core.connection.moves"),
            core_connection_moves_bytes: at.number("core.connection.moves.bytes"),
            legacy_clients: statics
                .get("legacy.clients")
                .and_then(|word| LegacyClients::from_word(word.trim()))
                .unwrap_or_default(),
            legacy_bytes_max: 32 << 20,
            listeners,
            core_ports: Vec::new(),
            loggers: Loggers::default(),
            statics,
        }
    }

    /// The settings of the quorum and of replication, or their defaults.
    pub fn cluster(&self) -> &ClusterSettings {
        self.cluster.as_ref().unwrap_or_else(|| ClusterSettings::defaults())
    }

    /// The name of the listener that other brokers connect to.
    pub fn inter_broker_listener(&self) -> Option<&str> {
        Some(&self.cluster.as_ref()?.inter_broker_listener_name)
    }

    /// Whether replicas can fetch from this node. The metadata need not name them: they may be in another region.
    pub fn has_inter_broker_listener(&self) -> bool {
        self.inter_broker_listener().is_some()
    }

    /// Whether the directory at this index of `log_dirs` holds partitions. A dedicated metadata log directory is not
    /// reported to clients or controllers.
    pub fn is_for_partitions(&self, at: usize) -> bool {
        !self.cluster().is_metadata_apart || at != self.cluster().metadata_directory
    }

    /// Whether the static `cordoned.log.dirs` names the log directory at `path`. A dynamic value in the metadata overrides it.
    pub fn is_cordoned(&self, path: &str) -> bool {
        self.statics.get(cordon::KEY).is_some_and(|list| cordon::covers(list, path))
    }

    /// The name of the listener that a client reached at `local`.
    pub(crate) fn listener_at(&self, local: SocketAddr) -> &str {
        self.find_listener(local).map_or("", |(listener, _)| &listener.name)
    }

    /// That listener, with the ports of its cores.
    fn find_listener(&self, local: SocketAddr) -> Option<(&ListenerSettings, &[u16])> {
        let ports = (0..).map(|at: usize| self.core_ports.get(at).map_or(&[][..], Vec::as_slice));
        self.listeners.iter().zip(ports).find(|(listener, ports)| listener.accepted_at(local, ports))
    }

    /// The host and port to advertise to a client that connected to `local`.
    pub fn endpoint(&self, local: SocketAddr) -> (String, u16) {
        self.endpoint_of_core(local, 0)
    }

    /// The host and port of a core, as advertised to a client that connected to `local`. Without core endpoints, all
    /// cores share the listener's.
    pub(crate) fn endpoint_of_core(&self, local: SocketAddr, core: u16) -> (String, u16) {
        let Some((listener, ports)) = self.find_listener(local) else {
            return (local.ip().to_canonical().to_string(), local.port());
        };
        let (host, port) = listener.endpoint(local);
        match (ports.get(usize::from(core)), &listener.advertised) {
            (None, _) => (host, port),
            (Some(_), Some((_, advertised_port))) if *advertised_port != 0 => (host, port.saturating_add(core)),
            (Some(own), _) => (host, *own),
        }
    }
}

impl Default for BrokerSettings {
    /// Node 1 on 127.0.0.1:9092, nothing set.
    fn default() -> Self {
        let bind = SocketAddr::from(([127, 0, 0, 1], 9092));
        Self::new(1, vec![ListenerSettings { name: "PLAINTEXT".to_owned(), bind, advertised: None }], Values::new())
    }
}

/// Typed access to static values, which falls back to each key's default.
struct Typed<'a>(&'a Values);

impl Typed<'_> {
    fn number<T: std::str::FromStr>(&self, key: &str) -> T {
        self.explicit(key).unwrap_or_else(|| default(key))
    }

    /// The configured value, without the default.
    fn explicit<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.0.get(key)?.trim().parse().ok()
    }

    fn flag(&self, key: &str) -> bool {
        self.0.get(key).and_then(|text| boolean(text.trim())).unwrap_or_else(|| default(key))
    }
}

/// A broker as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Its id.
    pub id: i32,
    /// Its host.
    pub host: String,
    /// Its port.
    pub port: u16,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_the_endpoint_of_the_listener_it_reached() {
        let listener = |bind: &str, advertised: Option<(&str, u16)>| ListenerSettings {
            name: "PLAINTEXT".to_owned(),
            bind: bind.parse().expect("address"),
            advertised: advertised.map(|(host, port)| (host.to_owned(), port)),
        };
        for (bind, advertised, local, expect) in [
            ("127.0.0.1:9092", None, "127.0.0.1:9092", ("127.0.0.1", 9092)),
            ("0.0.0.0:9092", None, "10.0.0.7:9092", ("10.0.0.7", 9092)),
            ("[::]:9092", None, "[::ffff:10.0.0.7]:9092", ("10.0.0.7", 9092)),
            ("[::]:9092", None, "[fd00::1]:9092", ("fd00::1", 9092)),
            ("0.0.0.0:9092", Some(("kafka.example", 19092)), "10.0.0.7:9092", ("kafka.example", 19092)),
            ("127.0.0.1:0", None, "127.0.0.1:41000", ("127.0.0.1", 41000)),
            ("127.0.0.1:0", Some(("kafka", 0)), "127.0.0.1:41000", ("kafka", 41000)),
            ("[::]:9092", Some(("", 19092)), "[::ffff:10.0.0.7]:9092", ("10.0.0.7", 19092)),
        ] {
            let settings = BrokerSettings::new(1, vec![listener(bind, advertised)], Values::new());
            assert_eq!(settings.endpoint(local.parse().expect("address")), (expect.0.to_owned(), expect.1), "{bind}");
        }
    }

    #[test]
    fn each_listener_advertises_its_own_address() {
        let of = |name: &str, port: u16, host: &str| ListenerSettings {
            name: name.to_owned(),
            bind: SocketAddr::from(([0, 0, 0, 0], port)),
            advertised: Some((host.to_owned(), port)),
        };
        let settings = BrokerSettings::new(1, vec![of("IN", 9092, "in"), of("OUT", 9093, "out")], Values::new());
        assert_eq!(settings.endpoint(SocketAddr::from(([10, 0, 0, 1], 9093))).0, "out");
    }
}
