//! A cluster's role in cross-region replication, which is stored in cluster-wide broker configs.
//! `kafka/broker/design/regions.md` explains the design.
//!
//! A follower's generation is one above that of the region it follows. The generation forms the high bits of leader
//! epochs and producer ids, so those that two regions assign concurrently never collide.

use super::MetadataImage;
pub use crate::config::region::{CUT, GENERATION, PEER, PEER_BROKERS, PEER_ID, PREFIX, ROLE, RegionRole, TROUBLE};
use raft::Address;

/// The number of bits of a leader epoch below its generation.
const EPOCH_BITS: u32 = 20;
/// The number of bits of a producer id below its generation.
const PRODUCER_ID_BITS: u32 = 40;
/// The highest generation whose leader epochs fit in an `i32`.
pub const GENERATION_MAX: i32 = i32::MAX >> EPOCH_BITS;

/// The generation that a leader epoch belongs to.
pub fn generation_of(leader_epoch: i32) -> i32 {
    leader_epoch.max(0) >> EPOCH_BITS
}

/// The first leader epoch of a generation.
pub fn first_epoch(generation: i32) -> i32 {
    generation << EPOCH_BITS
}

/// The first producer id of a generation.
pub fn first_producer_id(generation: i32) -> i64 {
    i64::from(generation) << PRODUCER_ID_BITS
}

/// Parses a generation from its config value.
pub fn parse_generation(value: Option<&str>) -> i32 {
    value.and_then(|value| value.trim().parse().ok()).unwrap_or(0).clamp(0, GENERATION_MAX)
}

/// The addresses of a value of [`PEER`]; `None` unless all are `HOST:PORT`.
pub fn parse_peers(value: &str) -> Option<Vec<Address>> {
    let address = |word: &str| {
        let (host, port) = word.trim().rsplit_once(':')?;
        let (host, port) = (host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?);
        (!host.is_empty() && !host.contains('/') && port != 0).then_some(Address { host, port })
    };
    value.split(',').map(address).collect()
}

impl MetadataImage {
    /// The value of a region config, if it is set.
    pub fn region_value(&self, key: &str) -> Option<&str> {
        self.layers().cluster.get(key).map(String::as_str)
    }

    /// The entries of [`PEER_BROKERS`], unless they are left over from another peer.
    pub(crate) fn peer_brokers(&self) -> impl Iterator<Item = (i32, Address)> {
        let stored = self.region_value(PEER_BROKERS).and_then(|value| value.rsplit_once('/'));
        let list = stored.filter(|(id, _)| Some(*id) == self.region_value(PEER_ID)).map_or("", |(_, list)| list);
        list.split(',').filter_map(|entry| {
            let (id, address) = entry.split_once('@')?;
            Some((id.parse().ok()?, parse_peers(address)?.pop()?))
        })
    }

    /// This cluster's role in cross-region replication.
    pub fn region_role(&self) -> RegionRole {
        RegionRole::of(self.region_value(ROLE))
    }

    /// 0 for a cluster that has never followed another.
    pub fn generation(&self) -> i32 {
        parse_generation(self.region_value(GENERATION))
    }
}
