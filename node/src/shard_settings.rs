//! The settings that [`boot`](crate::boot) derives for the shards. The transports, log recovery and the metrics read
//! them too.

use crate::config::listener_security::Security;
use crate::driver::{Kind, Rings};
use crate::reconfig::Reconfigurer;
use broker::BrokerSettings;
use engine::log::LogLimits;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use transport::Limits;

/// The settings of all shards.
#[derive(Clone, Debug)]
pub struct ShardSettings {
    /// The number of shards.
    pub shards: usize,
    /// The core that each shard is pinned to, if they are pinned.
    pub cores: Option<Vec<usize>>,
    /// The I/O driver.
    pub driver: Kind,
    /// The io_uring instances that were reserved for the shards.
    pub rings: Rings,
    /// The online log directories, as locked absolute paths. The first has the metadata log.
    pub data_dirs: Vec<PathBuf>,
    /// The real path of every entry of [`BrokerSettings::log_dirs`], including offline ones.
    pub log_dirs: Vec<PathBuf>,
    /// Lock files that stay locked for as long as any driver may still write; see
    /// [`DataDir::running`](crate::data_dir::DataDir::running).
    pub running: Vec<Arc<File>>,
    /// The limits of each shard's logs.
    pub log_limits: LogLimits,
    /// Each shard's memory budget for disk reads, in bytes.
    pub cold_bytes: usize,
    /// The limits of each transport.
    pub limits: Limits,
    /// Applies dynamic settings, such as the connection limits.
    pub live: Reconfigurer,
    /// Whether a new connection goes to the shard with the fewest connections, and may migrate later. Otherwise it
    /// stays on the shard whose port the client chose.
    pub share_connections: bool,
    /// TLS and SASL, for the listeners and for connections to other nodes.
    pub security: Security,
    /// Receives the metrics that clients push (KIP-714).
    pub pushes: Option<SyncSender<Box<broker::api::telemetry::Pushed>>>,
    /// The broker's settings.
    pub broker: Arc<BrokerSettings>,
}
