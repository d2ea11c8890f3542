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
use follower_wait::FollowerWait;
use heartbeat_wait::OpenHeartbeat;
use std::collections::BTreeMap;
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
}
