//! The state of a shard's client connections. The transports own the sockets, and `serve` acts on this state.
//!
//! | Module | Contents |
//! |---|---|
//! | [`client`] | The client's addresses and principal |
//! | `auth` | The progress of SASL authentication |
//! | `header_cache` | The previous request header, which saves decoding the next one |
//! | `throttle` | The quotas that apply |
//! | `sender` | Whether a Fetch is from a consumer, a follower or an observer |
//! | [`sessions`] | Fetch sessions (KIP-227) |
//! | `follower_wait` | Whether a follower's fetch may be delayed |
//! | [`heartbeat_hold`] | Whether a group heartbeat may be delayed |
//! | [`traffic`] | Which shard's partitions the connection mostly uses |

pub(crate) mod auth;
pub(crate) mod follower_wait;
mod header_cache;
pub(crate) mod sender;
pub mod sessions;
pub(crate) mod throttle;
pub mod traffic;

pub use crate::client::{self, Client, heartbeat_hold};
#[doc(hidden)]
pub use crate::compat::in_client::*;
pub use heartbeat_hold::HeartbeatHold;
pub use traffic::MovedState;

use crate::io::{ConnId, Origin};
use auth::Authentication;
use follower_wait::FollowerWait;
use header_cache::HeaderCache;
use heartbeat_hold::PendingHeartbeat;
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
    /// Which shard owns the partitions of its recent requests.
    pub(crate) traffic: Traffic,
    /// The id of the fetch session that it used last.
    pub(crate) session: Option<i32>,
    /// Identifies the connection to share sessions, also after it has moved to another shard. Set when it first uses one.
    pub(crate) share_identity: Option<Origin>,
    /// The group heartbeat whose response may be delayed.
    pub(crate) pending_heartbeat: Option<PendingHeartbeat>,
    pub(crate) follower_wait: FollowerWait,
    /// The peer has fetched as a follower or an observer.
    pub(crate) is_follower: bool,
    /// When it was accepted, in monotonic milliseconds.
    pub(crate) opened_ms: u64,
    /// Its last Produce request for a topic with `replication.path=bucket` named a zone.
    pub(crate) has_zone: bool,
    /// Its next Produce request closes it (`relay::routes`).
    pub(crate) is_fenced: bool,
    /// Set on a listener with SASL, and on any connection that is being rejected.
    pub(crate) auth: Option<Box<Authentication>>,
    /// Set once a quota exists, or the connection has been muted.
    pub(crate) throttle: Option<Box<Throttle>>,
    /// The requests that have no response yet: sequence number, API key, and arrival time in microseconds.
    pub(crate) in_flight: VecDeque<(u64, ApiKey, u64)>,
    /// When it first sent a request that only a leader or coordinator serves, in microseconds.
    pub(crate) first_leader_request_us: Option<u64>,
    /// The client is librdkafka, and has sent AddOffsetsToTxn but no EndTxn yet.
    pub(crate) is_committing_offsets: bool,
    /// The time of its last entry in [`Connections::stall_checks`].
    pub(crate) stall_check_ms: u64,
    /// On a controller listener: the quorum's epoch when the connection was opened.
    pub(crate) quorum_epoch: Option<i32>,
    /// The client software's name and version, from its ApiVersions request.
    pub(crate) software: Option<Box<(String, String)>>,
    /// Set once the client has sent a telemetry request.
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
            pending_heartbeat: None,
            follower_wait,
            is_follower: false,
            opened_ms: 0,
            has_zone: false,
            is_fenced: false,
            auth: None,
            throttle: None,
            in_flight: VecDeque::new(),
            first_leader_request_us: None,
            is_committing_offsets: false,
            stall_check_ms: 0,
            quorum_epoch: None,
            software: None,
            telemetry: None,
        }
    }

    /// Records the arrival of a request, from the API key at the start of its frame.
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
            self.first_leader_request_us.get_or_insert(now_us);
        }
        if key == EndTxn {
            self.is_committing_offsets = false;
        }
    }

    /// Whether requests are served: the listener needs no SASL, or the connection has a valid SASL session.
    #[inline]
    pub(crate) fn is_authenticated(&self, now: crate::Now) -> bool {
        self.auth.as_ref().is_none_or(|auth| auth.is_valid(now.mono_ms))
    }
}

/// The connections of one shard.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    pub(crate) by_id: FxHashMap<ConnId, Conn>,
    /// The pending timers, by deadline in monotonic milliseconds.
    pub(crate) timers: BTreeMap<(u64, ConnId), ConnTimer>,
    /// The number of connections to each local address.
    pub(crate) count_by_address: HashMap<std::net::SocketAddr, usize>,
    /// When a broker last left the metadata, in monotonic milliseconds.
    pub(crate) broker_left_ms: Option<u64>,
    /// When to check each connection for a stalled transaction. A connection has at most one entry.
    pub(crate) stall_checks: BTreeSet<(u64, ConnId)>,
    /// The connections whose Kerberos token is with a worker. While there are any, [`ConnTimer::PollKerberos`] is set.
    pub(crate) verifying: Vec<ConnId>,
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

/// What happens to a connection when its timer expires.
#[derive(Debug)]
pub(crate) enum ConnTimer {
    /// The connection is read again.
    Unmute,
    /// The results for [`Connections::verifying`] are polled.
    PollKerberos,
    /// The connection is closed for this reason, optionally after a last response, given by its sequence number and frame.
    Close(String, Option<(u64, Vec<u8>)>),
}

/// A connection's telemetry pushes (KIP-714).
#[derive(Clone, Debug, Default)]
pub(crate) struct TelemetryState {
    /// When the client last requested its subscriptions or pushed metrics, in monotonic milliseconds.
    pub(crate) last_ms: u64,
    pub(crate) has_pushed: bool,
    /// The last push was rejected, so the client may request its subscriptions without waiting for the interval.
    pub(crate) may_resubscribe: bool,
    /// The client has sent its terminating push.
    pub(crate) is_terminating: bool,
}
