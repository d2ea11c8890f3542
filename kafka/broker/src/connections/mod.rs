//! What is known of the connections of one shard.
//!
//! [`client`] is who asks, `login` how far it has proven that. [`sessions`] remembers what consumers fetch (KIP-227), [`traffic`] which shard a connection works
//! for, [`heartbeat_wait`] whether its client waits for news, `follower_wait` whether a follower's fetches do.

pub(crate) mod auth;
pub(crate) mod follower_wait;
mod header_cache;
pub(crate) mod sender;
pub mod sessions;
pub(crate) mod throttle;
pub mod traffic;

pub use crate::client::{self, Client, heartbeat_wait};
#[doc(hidden)]
pub use crate::compat::in_client::*;
pub use heartbeat_wait::HeartbeatWait;
pub use traffic::MovedState;

use crate::io::{ConnId, Origin};
use auth::Authentication;
use follower_wait::FollowerWait;
use header_cache::HeaderCache;
use heartbeat_wait::OpenHeartbeat;
use protocol::ApiKey;
use rustc_hash::FxHashMap;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use throttle::Throttle;
use traffic::Traffic;

/// One accepted connection.
#[derive(Clone, Debug)]
pub(crate) struct Conn {
    pub(crate) client: Client,
    pub(crate) header_cache: HeaderCache,
    /// Whose partitions it asked for lately.
    pub(crate) traffic: Traffic,
    /// The fetch session that it used last.
    pub(crate) session: Option<i32>,
    /// Its name in share sessions, once it has used one.
    pub(crate) share_identity: Option<Origin>,
    /// Its heartbeat that may be waiting.
    pub(crate) open_heartbeat: Option<OpenHeartbeat>,
    pub(crate) follower_wait: FollowerWait,
    /// It has fetched as a replica.
    pub(crate) is_follower: bool,
    /// At a listener with SASL, and where the connection is turned away.
    pub(crate) auth: Option<Box<Authentication>>,
    /// Once there are quotas.
    pub(crate) throttle: Option<Box<Throttle>>,
    /// Its requests that have no answer yet: position, key, and since when in microseconds.
    pub(crate) in_flight: VecDeque<(u64, ApiKey, u64)>,
    /// When it first sent a request that only a leader or coordinator serves, in microseconds.
    pub(crate) routed_since_us: Option<u64>,
    /// It is librdkafka's, and has sent AddOffsetsToTxn but no EndTxn yet.
    pub(crate) is_committing_offsets: bool,
    /// The time of its last entry in [`Connections::stall_checks`].
    pub(crate) stall_check_ms: u64,
    /// At a controller: the quorum's epoch when it was opened.
    pub(crate) quorum_epoch: Option<i32>,
    /// Name and version, as its ApiVersions has said.
    pub(crate) software: Option<Box<(String, String)>>,
    /// Once it has asked which of its metrics are wanted.
    pub(crate) telemetry: Option<Box<TelemetryState>>,
}

impl Conn {
    pub(crate) fn new(client: Client) -> Conn {
        let (traffic, follower_wait) = (Traffic::default(), FollowerWait::default());
        Conn {
            client,
            header_cache: HeaderCache::default(),
            traffic,
            session: None,
            share_identity: None,
            open_heartbeat: None,
            follower_wait,
            is_follower: false,
            auth: None,
            throttle: None,
            in_flight: VecDeque::new(),
            routed_since_us: None,
            is_committing_offsets: false,
            stall_check_ms: 0,
            quorum_epoch: None,
            software: None,
            telemetry: None,
        }
    }

    #[inline(always)]
    pub(crate) fn note_request(&mut self, seq: u64, frame: &[u8], now_us: u64) {
        let Some(Ok(key)) = frame.first_chunk().map(|key| ApiKey::try_from(i16::from_be_bytes(*key))) else { return };
        self.in_flight.push_back((seq, key, now_us));

        use ApiKey::{ConsumerGroupHeartbeat, EndTxn, Fetch, Heartbeat, JoinGroup, OffsetCommit, Produce};
        if matches!(
            key,
            Produce
                | Fetch
                | Heartbeat
                | ConsumerGroupHeartbeat
                | JoinGroup
                | OffsetCommit
                | EndTxn
                | ApiKey::StreamsGroupHeartbeat
                | ApiKey::ShareFetch
        ) {
            self.routed_since_us.get_or_insert(now_us);
        }
        if key == EndTxn {
            self.is_committing_offsets = false;
        }
    }

    /// Whether its listener asks for no login, or it has one that holds.
    #[inline]
    pub(crate) fn is_authenticated(&self, now: crate::Now) -> bool {
        self.auth.as_ref().is_none_or(|login| login.is_valid(now.mono_ms))
    }
}

/// The connections of one shard.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    pub(crate) by_id: FxHashMap<ConnId, Conn>,
    /// What happens to them when, in monotonic milliseconds.
    pub(crate) timers: BTreeMap<(u64, ConnId), ConnTimer>,
    /// How many have reached us at each address.
    pub(crate) count_by_address: HashMap<std::net::SocketAddr, usize>,
    /// When a broker last left the metadata, in monotonic milliseconds.
    pub(crate) broker_left_ms: Option<u64>,
    /// When to check whose transaction has stalled. A connection has one entry at most.
    pub(crate) stall_checks: BTreeSet<(u64, ConnId)>,
}

impl Connections {
    pub(crate) fn add(&mut self, id: ConnId, conn: Conn) {
        self.remove(id);
        *self.count_by_address.entry(conn.client.local).or_default() += 1;
        self.by_id.insert(id, conn);
    }

    pub(crate) fn remove(&mut self, id: ConnId) -> Option<Conn> {
        let conn = self.by_id.remove(&id)?;
        if let Entry::Occupied(mut count) = self.count_by_address.entry(conn.client.local) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some(conn)
    }
}

/// Something that a connection waits for.
#[derive(Debug)]
pub(crate) enum ConnTimer {
    /// It is read again.
    Unmute,
    /// It ends for this reason, behind the answer to one request if there is such.
    Close(String, Option<(u64, Vec<u8>)>),
}

/// A connection's telemetry pushes (KIP-714).
#[derive(Clone, Debug, Default)]
pub(crate) struct TelemetryState {
    /// When it has last asked or pushed, in monotonic milliseconds.
    pub(crate) last_ms: u64,
    pub(crate) has_pushed: bool,
    /// Its last push was refused, so it may ask at once.
    pub(crate) may_resubscribe: bool,
    pub(crate) is_terminating: bool,
}
