//! The catalog tells a follower which of the primary's topics have changed, and which it is not permitted to see.
//!
//! Each topic has a digest of its settings, and falls into a bucket by its id. The follower sends the metadata version and the bucket
//! digests that it knows, and gets the buckets that differ. The primary keeps no state, so any of its brokers can respond.
//!
//! Unlike the replica count in Metadata, its replication factors are right during a reassignment.
//! [`protocol::internal::calls::catalog`] has the format.

use crate::access::Access;
use crate::metadata::shadow::SHADOWS;
use crate::metadata::{MetadataImage, TRANSACTIONS_TOPIC, TopicImage};
use protocol::internal::calls::catalog::{BUCKETS, Line, Request};
use protocol::region::RETENTION_KEYS;
use protocol::{Str, Uuid};
use security::acl::{Operation, Resource};
use std::collections::{BTreeMap, BTreeSet};

/// The seed of a [`hash`] that continues no other.
pub(super) const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
/// The digest of a topic for which the follower lacks a permission.
pub(super) const DENIED: u64 = 0;

/// A follower's copy.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Catalog {
    pub(super) cluster_id: String,
    pub(super) version: i64,
    /// The follower lacks DESCRIBE both on the cluster and on all groups, so ListGroups silently omits groups.
    pub(super) is_undescribed: bool,
    /// The primary's [round](super::rounds), or 0.
    pub(super) round: u64,
    /// Internal topics that a consistent cut needs, and on which the follower lacks DESCRIBE.
    pub(super) hidden: BTreeSet<&'static str>,
    /// Name and digest.
    pub(super) topics: BTreeMap<Uuid, (String, u64)>,
    /// Replication factors. Release 0.3 sends none.
    pub(super) factors: BTreeMap<Uuid, usize>,
}

impl Catalog {
    pub(super) fn request(&self) -> Request {
        let digests = bucket_digests(self.topics.iter().map(|(id, (_, digest))| (*id, *digest)));
        Request { version: self.version, digests: digests.to_vec() }
    }

    /// Applies the response to [`Catalog::request`]. True if topics changed.
    pub(super) fn apply<'a>(&mut self, lines: impl Iterator<Item = &'a str>) -> bool {
        let (mut is_replaced, mut topics, mut factor) = ([false; BUCKETS], Vec::new(), None);
        (self.is_undescribed, self.round, self.hidden) = Default::default();
        for line in lines.filter_map(Line::decode) {
            match line {
                Line::Cluster(id) => id.clone_into(&mut self.cluster_id),
                Line::Version(version) => self.version = version,
                Line::Round(round) => self.round = round,
                Line::Hidden(name) => self.hidden.extend(SHADOWS.iter().map(|it| it.1).find(|log| *log == name)),
                Line::Undescribed => self.is_undescribed = true,
                Line::Factor(count) => factor = Some(count),
                Line::Bucket(index) => is_replaced[index] = true,
                Line::Topic { id, digest, name } => {
                    topics.push((id, (name.to_owned(), digest)));
                    self.factors.extend(factor.map(|factor: usize| (id, factor)));
                }
            }
        }
        self.topics.retain(|id, _| !is_replaced[bucket_of(*id)]);
        self.topics.extend(topics);
        let has_changed = is_replaced.contains(&true);
        if has_changed {
            self.factors.retain(|id, _| self.topics.contains_key(id));
        }
        has_changed
    }

    pub(super) fn digest(&self, id: Uuid) -> Option<u64> {
        self.topics.get(&id).map(|(_, digest)| *digest)
    }
}

/// The primary's response. The caller has checked CLUSTER_ACTION, which permits replicating any topic.
pub(crate) fn respond(image: &MetadataImage, access: Access<'_>, request: &[Str<'_>]) -> Vec<String> {
    let (access, known) = (access.unaudited(), Request::decode(request));
    let mut lines = vec![
        Line::Cluster(image.cluster_id().unwrap_or_default()).encode(),
        Line::Version(image.end_offset()).encode(),
    ];
    if !access.may_on_cluster(Operation::Describe) && !access.may(Operation::Describe, Resource::Group, "*") {
        lines.push(Line::Undescribed.encode());
    }
    lines.extend(image.round().map(|round| Line::Round(round).encode()));
    if image.topic(TRANSACTIONS_TOPIC).is_some() {
        let hidden = SHADOWS.iter().filter(|(_, name)| !access.may(Operation::Describe, Resource::Topic, name));
        lines.extend(hidden.map(|(_, name)| Line::Hidden(name).encode()));
    }
    if known.as_ref().is_some_and(|known| known.version == image.end_offset()) {
        return lines;
    }

    let defaults = defaults_digest(image);
    let digest = |topic: &TopicImage| {
        let may = |operation| access.may(operation, Resource::Topic, &topic.name);
        let words = topic.overrides.iter().flat_map(|(key, value)| [key, value]);
        let seed = hash(defaults, &(topic.replication_factor() as u64).to_be_bytes());
        let digest = words.fold(seed, |digest, word| hash(digest, word.as_bytes())).max(DENIED + 1);
        if may(Operation::Describe) && may(Operation::DescribeConfigs) { digest } else { DENIED }
    };
    let topics: Vec<_> =
        image.topics().filter(|it| !it.internal && !it.is_shadow()).map(|it| (it.id, digest(it), &*it.name)).collect();
    let factor_of = |id| image.topic_by_id(id).map_or(1, |it| it.replication_factor());
    let known_digests = known.map(|known| known.digests).unwrap_or_default();
    lines.extend(changed_buckets(&topics, factor_of, &known_digests));
    lines
}

/// A digest of the replicated settings that topics inherit from the broker.
pub(super) fn defaults_digest(image: &MetadataImage) -> u64 {
    let (keys, none) = (RETENTION_KEYS.into_iter().filter_map(crate::config::topic::find), Default::default());
    keys.fold(FNV_BASIS, |digest, key| hash(digest, image.layers().topic_value(key, &none).0.as_bytes()))
}

fn changed_buckets(
    topics: &[(Uuid, u64, &str)],
    factor_of: impl Fn(Uuid) -> usize,
    known_digests: &[u64],
) -> Vec<String> {
    let digests = bucket_digests(topics.iter().map(|(id, digest, _)| (*id, *digest)));
    let (mut lines, mut last_factor) = (Vec::new(), None);
    for index in (0..BUCKETS).filter(|at| known_digests.get(*at) != Some(&digests[*at])) {
        lines.push(Line::Bucket(index).encode());
        for &(id, digest, name) in topics.iter().filter(|(id, ..)| bucket_of(*id) == index) {
            let factor = factor_of(id);
            if last_factor.replace(factor) != Some(factor) {
                lines.push(Line::Factor(factor).encode());
            }
            lines.push(Line::Topic { id, digest, name }.encode());
        }
    }
    lines
}

fn bucket_of(id: Uuid) -> usize {
    usize::from(id.0[15]) % BUCKETS
}

fn bucket_digests(topics: impl Iterator<Item = (Uuid, u64)>) -> [u64; BUCKETS] {
    let mut digests = [0; BUCKETS];
    topics.for_each(|(id, digest)| digests[bucket_of(id)] ^= hash(digest, &id.0));
    digests
}

/// FNV-1a, with a terminator that UTF-8 never contains.
pub(super) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    bytes.iter().chain(&[0xff]).fold(seed, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of lines transferred.
    fn sync(catalog: &mut Catalog, topics: &[(Uuid, u64, &str)]) -> usize {
        let lines = changed_buckets(topics, |_| 3, &catalog.request().digests);
        catalog.apply(lines.iter().map(String::as_str).chain(["bucket 64", "topic x y z", "cluster", ""]));
        assert!(catalog.topics.iter().map(|(id, (name, digest))| (*id, *digest, &**name)).eq(topics.iter().copied()));
        assert_eq!(Vec::from_iter(catalog.factors.values().copied()), vec![3; topics.len()]);
        lines.iter().filter(|line| !line.starts_with("factor")).count()
    }

    #[test]
    fn only_changed_buckets_are_transferred() {
        let mut topics: Vec<_> = (1..=640_u128).map(|n| (Uuid(n.to_be_bytes()), 7, "t")).collect();
        let mut catalog = Catalog::default();
        assert_eq!(sync(&mut catalog, &topics), BUCKETS + 640);
        assert_eq!(sync(&mut catalog, &topics), 0);

        topics[5].1 = DENIED;
        assert_eq!(sync(&mut catalog, &topics), 1 + 10);
        topics.remove(9);
        assert_eq!(sync(&mut catalog, &topics), 1 + 9);
    }
}
