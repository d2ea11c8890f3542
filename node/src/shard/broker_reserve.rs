//! Reserves connections and memory for other brokers on an inter-broker listener that clients share.
//!
//! [`Admission`] exempts a broker's IP address from the connection limits. Clients may run on that host too, so the
//! client id of the first request decides. A broker keeps its connection, and its requests are read even when the
//! memory budget is exhausted. A client's connection is closed if it exceeds a limit. Any client can spoof such an id,
//! so the [`Grants`] are bounded by the number of registered brokers.

use super::Shard;
use crate::cluster::addresses::NodeAddresses;
use crate::shard_settings::ShardSettings;
use crate::store::{EngineChunk, EngineStore};
use broker::internal::Storage;
use engine::time::Mono;
use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use transport::{Admission, CloseReason, ConnId, Control, Namespace, Reserve};

/// A connection that is over a limit must send its first request within this many milliseconds.
const FIRST_REQUEST_MS: u64 = 2_000;
/// A reservation of one byte allows one receive beyond the budget, which is enough for an ApiVersions request.
const FIRST_REQUEST_BYTES: usize = 1;
/// What a broker's connection may hold beyond the budget, in bytes: a full Fetch of 100,000 partitions.
const LARGE_GRANT_BYTES: usize = 8 << 20;
/// The smaller allowance of a broker's other connections, in bytes: an incremental Fetch, or a transaction marker.
const SMALL_GRANT_BYTES: usize = 64 << 10;
/// How many connections per broker get [`LARGE_GRANT_BYTES`], and how many get [`SMALL_GRANT_BYTES`]. Both numbers are
/// divided among the shards.
const PER_BROKER: [usize; 2] = [8, 512];
/// The lower bounds of one shard's share of [`PER_BROKER`].
const SHARE_MIN: [usize; 2] = [1, 64];

/// The connections of a shard that use the reserve.
#[derive(Default)]
struct Grants {
    shards: usize,
    /// The connections that have each allowance, in the order of [`PER_BROKER`].
    holders: [HashSet<ConnId>; 2],
}

impl Grants {
    /// Reserves memory for `conn` and returns its size in bytes, or `None` if the reserve is exhausted. `brokers` is
    /// the number of other brokers.
    fn grant(&mut self, conn: ConnId, brokers: usize) -> Option<usize> {
        let share = |tier: usize| (PER_BROKER[tier] / self.shards.max(1)).max(SHARE_MIN[tier]);
        let tier = (0..PER_BROKER.len()).find(|tier| self.holders[*tier].len() < brokers * share(*tier))?;
        self.holders[tier].insert(conn);
        Some([LARGE_GRANT_BYTES, SMALL_GRANT_BYTES][tier])
    }

    fn release(&mut self, conn: ConnId) {
        for holders in &mut self.holders {
            holders.remove(&conn);
        }
    }
}

/// The connections from brokers' addresses that have sent no request on this shard yet.
#[derive(Default)]
pub(super) struct Unidentified {
    /// `None` on a node without an inter-broker listener.
    admission: Option<Arc<Admission>>,
    /// For each connection, the limit that it exceeds, if any, and whether it was newly accepted rather than migrated.
    connections: HashMap<ConnId, (Option<CloseReason>, bool)>,
    grants: Grants,
    /// The deadlines of the connections that exceed a limit, earliest first.
    deadlines: VecDeque<(Mono, ConnId)>,
}

impl Unidentified {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.deadlines.front().map(|(at, _)| *at)
    }

    pub(super) fn forget(&mut self, conn: ConnId) {
        self.connections.remove(&conn);
        self.grants.release(conn);
    }
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Enables the reserve. Shard 0 also tracks the other nodes' addresses. Call it before the first turn.
    pub(crate) fn reserve_for_brokers(&mut self, settings: &ShardSettings) -> io::Result<()> {
        let Some(listener) = settings.broker.inter_broker_listener() else { return Ok(()) };
        let admission = &settings.live.admission;
        self.unidentified.admission = Some(Arc::clone(admission));
        self.unidentified.grants.shards = settings.shards;

        if self.index() == 0 && settings.broker.cluster().has_quorum_address() {
            let max = crate::budget::ConnectionBudget::for_inter_broker_listener(settings.live.descriptors, None).max;
            let reserve = Reserve { listener: listener.to_owned(), max, ..Reserve::default() };
            let (dir, resolver) = (&settings.data_dirs[0], &self.dialer.resolver);
            self.addresses = Some(NodeAddresses::start(dir, resolver, Arc::clone(admission), reserve)?);
        }
        Ok(())
    }

    /// Tracks a connection from a broker's address until its first request. `is_new` is false if it has served requests
    /// on another shard, where it passed the limits.
    pub(super) fn await_identity(&mut self, conn: ConnId, peer: SocketAddr, local: SocketAddr, is_new: bool) {
        let admission = self.unidentified.admission.as_ref();
        let Some(checked) = admission.and_then(|it| it.check_broker(peer.ip(), local)) else { return };
        let exceeded = checked.err();
        if is_new && exceeded.is_some() {
            self.unidentified.deadlines.push_back((self.io.now().plus_millis(FIRST_REQUEST_MS), conn));
        }
        self.unidentified.connections.insert(conn, (exceeded, is_new));
        self.transports.owner_mut(Namespace::of_channel(conn)).reserve_memory(conn, FIRST_REQUEST_BYTES);
    }

    /// Decides from a connection's first `request` whether it is a broker's, and returns whether the connection stays
    /// open.
    #[cold]
    pub(super) fn identify(&mut self, conn: ConnId, request: &[u8]) -> bool {
        let Some((exceeded, is_new)) = self.unidentified.connections.remove(&conn) else { return true };
        let is_broker = is_from_broker(request);
        let others = || self.broker.image().brokers().len().saturating_sub(1).max(1);
        let granted = is_broker.then(others).and_then(|others| self.unidentified.grants.grant(conn, others));
        let transport = self.transports.owner_mut(Namespace::of_channel(conn));
        transport.reserve_memory(conn, granted.unwrap_or(0));

        let Some(limit) = exceeded.filter(|_| granted.is_none() && (is_new || is_broker)) else { return true };
        transport.control(conn, Control::End(limit.to_string()));
        false
    }

    /// Closes the connections that are over a limit and have sent no request in time.
    pub(super) fn expire_unidentified(&mut self, now: Mono) {
        while let Some((_, conn)) = self.unidentified.deadlines.pop_front_if(|(at, _)| *at <= now) {
            self.identify(conn, &[]);
        }
    }
}

/// Whether a request has the client id of a Ringlog node, `ringlog-1`, or of a Kafka broker, such as
/// `broker-1-fetcher-0`.
fn is_from_broker(request: &[u8]) -> bool {
    // The client id follows the API key, the API version, the correlation id and its own length.
    let Some((&[.., high, low], rest)) = request.split_first_chunk::<10>() else { return false };
    let client_id = rest.get(..usize::from(u16::from_be_bytes([high, low]))).unwrap_or_default();
    let node_id = client_id.strip_prefix(b"ringlog-").or_else(|| client_id.strip_prefix(b"broker-"));
    node_id.and_then(|it| it.first()).is_some_and(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grants_are_bounded_by_the_number_of_brokers() {
        let mut grants = Grants { shards: 2, ..Grants::default() };
        let bytes: usize = (0..10_000).filter_map(|conn| grants.grant(ConnId(conn), 3)).sum();
        assert_eq!(bytes, 3 * (4 * LARGE_GRANT_BYTES + 256 * SMALL_GRANT_BYTES));

        grants.release(ConnId(0));
        assert_eq!([0, 10_000].map(|conn| grants.grant(ConnId(conn), 3)), [Some(LARGE_GRANT_BYTES), None]);
    }

    #[test]
    fn brokers_are_known_by_their_client_ids() {
        let request = |id: &str| [&[0; 9][..], &[id.len() as u8], id.as_bytes(), b"1"].concat();
        let ids = ["ringlog-3", "broker-12-fetcher-0", "ringlog-cli", "ringlog-", "rdkafka", ""];
        assert_eq!(ids.map(|id| is_from_broker(&request(id))), [true, true, false, false, false, false]);
        assert!(!is_from_broker(&[]) && !is_from_broker(&[0xff; 20]));
    }
}
