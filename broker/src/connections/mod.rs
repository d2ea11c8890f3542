//! What is known of the connections of one shard.
//!
//! [`client`] is who asks. [`sessions`] remembers what consumers fetch (KIP-227), [`traffic`] which shard a connection works
//! for, [`heartbeat_wait`] whether its client waits for news, `follower_wait` whether a follower's fetches do.

pub mod client;
pub(crate) mod follower_wait;
pub mod heartbeat_wait;
pub mod sessions;
pub mod traffic;

pub use client::Client;
pub use heartbeat_wait::HeartbeatWait;
pub use traffic::MovedState;

use crate::io::ConnId;
use crate::limits::WARNED_CLIENTS_MAX;
use follower_wait::FollowerWait;
use heartbeat_wait::OpenHeartbeat;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use traffic::Traffic;

/// One accepted connection.
#[derive(Clone, Debug)]
pub(crate) struct Conn {
    pub(crate) client: Client,
    /// Whose partitions it asked for lately.
    pub(crate) traffic: Traffic,
    /// The fetch session that it used last.
    pub(crate) session: Option<i32>,
    /// Its heartbeat that may be waiting.
    pub(crate) open_heartbeat: Option<OpenHeartbeat>,
    pub(crate) follower_wait: FollowerWait,
}

impl Conn {
    pub(crate) fn new(client: Client) -> Conn {
        let (traffic, follower_wait) = (Traffic::default(), FollowerWait::default());
        Conn { client, traffic, session: None, open_heartbeat: None, follower_wait }
    }
}

/// The connections of one shard.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    pub(crate) by_id: BTreeMap<ConnId, Conn>,
    /// Clients that a warning was logged about.
    warned: BTreeSet<(IpAddr, Arc<str>)>,
}

impl Connections {
    /// Whether a warning about this client is its first: a client that is refused may ask again at once.
    pub(crate) fn is_first_warning(&mut self, peer: IpAddr, client_id: &Arc<str>) -> bool {
        self.warned.len() < WARNED_CLIENTS_MAX && self.warned.insert((peer, Arc::clone(client_id)))
    }
}
