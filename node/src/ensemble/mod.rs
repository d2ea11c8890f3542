//! Runs a cluster from the files of Kafka's ZooKeeper mode, by translating them to KRaft settings before boot.
//!
//! ```text
//! zoo.cfg, myid ── zoo_cfg ──► controller: a dedicated controller, with the ZooKeeper view on clientPort
//!                                   │ announcement (the four-letter word `conf`)
//!                                   ▼
//! zookeeper.connect ─────────► discovery ──► broker: a broker-only node ──► membership, in its log directories
//!                                               └──► defaults: its controller settings, in the metadata
//! ```

mod announcement;
mod broker;
pub(crate) mod controller;
mod defaults;
mod discovery;
pub(crate) mod zoo_cfg;

pub(crate) use self::broker::{ConfigureError, LOG_PREFIX, configure};

use crate::config::membership::LISTENER;
use security::Protocol;
use std::time::Duration;

/// A controller's `node.id` is this plus its `myid`: tutorials number both servers and brokers from 1.
const CONTROLLER_ID_BASE: i32 = 9000;
const MYID_MAX: i32 = 9999;
/// The range of the ids that are generated for brokers without a `broker.id`.
const GENERATED_IDS: std::ops::Range<i32> = 100_000..1_000_000;
const _: () = assert!(CONTROLLER_ID_BASE + MYID_MAX < GENERATED_IDS.start);

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// An election normally ends within this time, so a shorter wait is not reported.
const QUIET_WAIT: Duration = Duration::from_secs(5);

/// The protocol that a value of `listener.security.protocol.map` gives the controllers' listener.
fn mapped_protocol(map: &str) -> Option<Protocol> {
    let mut pairs = map.split(',').filter_map(|pair| pair.split_once(':'));
    Protocol::named(pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(LISTENER))?.1)
}

/// Whether a host stands for all local addresses. A server's own line in `zoo.cfg` often does.
fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}
