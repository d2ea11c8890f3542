//! A client's zone, and the replica that Metadata names to it as a partition's leader.

use crate::metadata::{MetadataImage, PartitionImage};
use rustc_hash::{FxBuildHasher, FxHashMap};
use security::acl::Subnet;
use std::hash::BuildHasher;
use std::net::IpAddr;

/// What precedes a zone in `client.id`: our spelling, and those of Inkless, WarpStream and AutoMQ.
const TOKENS: [&str; 5] = ["zone", "diskless_az", "ws_az", "warpstream_az", "automq_az"];

/// What ends a zone. MirrorMaker 2 appends a vertical bar and more.
const SEPARATORS: [char; 4] = [',', ' ', '&', '|'];

/// The client ids of Ringlog's nodes and commands begin with this. They need the true leaders, whatever their subnet.
const OWN_CLIENTS: &str = "ringlog";

/// How long a share consumer is not steered. Afterwards one request of it fails again.
const EXEMPTION_MS: u64 = 3_600_000;
/// The least time between two announcements of one exemption by a shard.
const ANNOUNCE_MS: u64 = 1_000;
const EXEMPTIONS_MAX: usize = 10_000;

/// A client, as far as Metadata requests tell clients apart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) address: IpAddr,
    pub(crate) client_id: &'a str,
}

/// The hash of a [`Caller`]. A collision costs only traffic.
pub(crate) type CallerId = u64;

#[derive(Debug, Default)]
pub(crate) struct Zones {
    pub(super) subnets: Vec<(Subnet, Box<str>)>,
    /// The share consumers, which only leaders can serve, and when each was last announced.
    exempt: FxHashMap<CallerId, u64>,
}

impl Caller<'_> {
    pub(crate) fn id(self) -> CallerId {
        FxBuildHasher.hash_one((self.address.to_canonical().to_string(), self.client_id))
    }
}

impl Zones {
    pub(crate) fn zone_of<'a>(&'a self, caller: Caller<'a>) -> Option<&'a str> {
        token(caller.client_id).or_else(|| {
            let (_, rack) = self.subnets.iter().find(|(subnet, _)| subnet.contains(caller.address))?;
            (!caller.client_id.starts_with(OWN_CLIENTS)).then_some(&**rack)
        })
    }

    /// The zone to whose replicas the client is steered.
    pub(crate) fn steered_zone<'a>(&'a self, caller: Caller<'a>, now_ms: u64) -> Option<&'a str> {
        let is_exempt = || self.exempt.get(&caller.id()).is_some_and(|ms| now_ms < ms + EXEMPTION_MS);
        self.zone_of(caller).filter(|_| self.exempt.is_empty() || !is_exempt())
    }

    /// Stops steering a client. Returns false if that was done a moment ago.
    pub(crate) fn exempt(&mut self, id: CallerId, now_ms: u64) -> bool {
        if self.exempt.get(&id).is_some_and(|ms| now_ms < ms + ANNOUNCE_MS) {
            return false;
        }
        if self.exempt.len() >= EXEMPTIONS_MAX {
            // A client that is still there is announced again.
            self.exempt.clear();
        }
        self.exempt.insert(id, now_ms);
        true
    }
}

/// The broker that a client in `zone` is told to take for the leader. It is an in-sync replica, so it serves consumers from
/// its own log.
pub(crate) fn steer(image: &MetadataImage, state: &PartitionImage, zone: &str) -> i32 {
    let is_usable =
        |id: &i32| state.leader >= 0 && (*id == state.leader || (image.is_active(*id) && image.has_bucket(*id)));
    let in_zone = state.isr.iter().copied().filter(is_usable).filter_map(|id| {
        let rack = image.rack(id).filter(|rack| names_rack(zone, rack))?;
        Some((rack.len(), id == state.leader, id))
    });
    in_zone.max().map_or(state.leader, |(.., id)| id)
}

/// Kafka Streams, Connect and Spring append `-` and more to `client.id`, and so to a zone at its end.
pub(crate) fn names_rack(zone: &str, rack: &str) -> bool {
    zone.strip_prefix(rack).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

fn token(client_id: &str) -> Option<&str> {
    client_id.match_indices('=').find_map(|(at, _)| {
        let is_token = |name: &&str| {
            client_id[..at].strip_suffix(name).is_some_and(|before| !before.ends_with(char::is_alphanumeric))
        };
        TOKENS
            .iter()
            .any(is_token)
            .then(|| client_id[at + 1..].split(SEPARATORS).next())?
            .filter(|zone| !zone.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(address: [u8; 4], client_id: &str) -> Caller<'_> {
        Caller { address: address.into(), client_id }
    }

    #[test]
    fn a_token_takes_precedence_over_the_subnets() {
        let zones = Zones { subnets: vec![("10.0.0.0/8".parse().unwrap(), "net".into())], ..Zones::default() };
        for (client_id, expected) in [
            ("zone=a", Some("a")),
            ("app,diskless_az=eu-1a,x=1", Some("eu-1a")),
            ("x=1 ws_az=b y", Some("b")),
            ("app_warpstream_az=b", Some("b")),
            ("automq_type=producer&automq_az=c&automq_role=x", Some("c")),
            ("zone=a|A->B|MirrorSourceConnector-0|replication-consumer", Some("a")),
            ("ringlog zone=a", Some("a")),
            ("timezone=UTC", Some("net")),
            ("zone=,é=é", Some("net")),
            ("", Some("net")),
            ("ringlog-2", None),
        ] {
            assert_eq!(zones.zone_of(caller([10, 1, 2, 3], client_id)), expected, "{client_id}");
        }
        assert_eq!(zones.zone_of(caller([11, 0, 0, 1], "app")), None);
    }

    #[test]
    fn a_suffix_that_a_framework_appends_is_ignored() {
        let names = ["eu-1a", "eu-1a-StreamThread-1-producer", "eu-1ab", "eu"].map(|zone| names_rack(zone, "eu-1a"));
        assert_eq!(names, [true, true, false, false]);
    }

    #[test]
    fn an_exemption_is_for_one_address_and_client_id_and_expires() {
        let (zones, share) = (&mut Zones::default(), caller([10, 0, 0, 1], "zone=a"));
        assert_eq!([0, 10, ANNOUNCE_MS].map(|ms| zones.exempt(share.id(), ms)), [true, false, true]);

        let callers = [share, caller([10, 0, 0, 2], "zone=a"), caller([10, 0, 0, 1], "zone=a,")];
        assert_eq!(callers.map(|it| zones.steered_zone(it, 5_000)), [None, Some("a"), Some("a")]);
        assert_eq!(zones.steered_zone(share, ANNOUNCE_MS + EXEMPTION_MS), Some("a"));
    }
}
