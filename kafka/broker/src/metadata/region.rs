//! What a cluster is to another region. It stands in the settings of all brokers; `kafka/broker/design/regions.md` has the reasons.
//!
//! A follower is one generation above the region that it follows. The generation is the high part of its leader epochs and producer
//! ids, so that what two regions write at the same time is never taken for the same.

use super::MetadataImage;
pub use crate::config::region::{CUT, GENERATION, PEER, PEER_BROKERS, PEER_ID, PREFIX, ROLE, RegionRole, TROUBLE};
use raft::Address;

/// Leader epochs of a generation, as a power of two.
const EPOCH_BITS: u32 = 20;
/// Producer ids of one.
const PRODUCER_ID_BITS: u32 = 40;
/// The last whose epochs fit an `i32`.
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

/// A generation by its value.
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
    /// What is set of a region's keys.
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

    /// The part that this cluster plays.
    pub fn region_role(&self) -> RegionRole {
        RegionRole::of(self.region_value(ROLE))
    }

    /// 0 for a cluster that has never followed another.
    pub fn generation(&self) -> i32 {
        parse_generation(self.region_value(GENERATION))
    }
}
