//! The feature levels (KIP-584) that a node supports. The finalized levels are in the image.

use super::record::{METADATA_VERSION, METADATA_VERSIONS};
use crate::config::{Values, remote};
use protocol::messages::metadata_records::BrokerFeature;

/// Eligible leader replicas (KIP-966).
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// Level 1 has tagged fields in `__transaction_state`, level 2 an epoch for each transaction (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// Level 1 has the consumer rebalance protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// Level 1 has share groups (KIP-932), level 2 their dead-letter topics (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";
/// Level 1 has streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";
/// The node adds the levels of Kafka's `bootstrap.checkpoint` to its static settings, under this prefix and the feature's name.
pub const BOOTSTRAP_PREFIX: &str = "internal.bootstrap.feature.";
/// Voters in the log (KIP-853).
pub const KRAFT_VERSION: &str = "kraft.version";
/// Ringlog-only, never finalized. A node that registers with it sends frequent heartbeats and understands Ringlog's
/// tagged fields in Fetch.
pub const RINGLOG_REPLICATION: &str = "ringlog.replication";
/// Ringlog-only, never finalized. A node that registers with it sends replica reports and serves repairs as a broker,
/// and acts on reports as a controller.
pub(crate) const RINGLOG_REPORTS: &str = "ringlog.replica.reports";
/// Ringlog-only, never finalized. A broker that registers with it accepts one-way acknowledgements from its followers.
pub(crate) const RINGLOG_ONE_WAY_ACKS: &str = "ringlog.one.way.acks";
/// Ringlog-only, never finalized. A node that lists it in ApiVersions accepts QUIC connections from other nodes.
pub const RINGLOG_QUIC: &str = "ringlog.quic";
/// Ringlog-only, never finalized. A broker that registers with it has a bucket for tiered storage.
pub(crate) const RINGLOG_BUCKET: &str = "ringlog.bucket";
/// Ringlog's own feature. Level 1 rules out a rollback to release 19c43844, and allows the formats which that release
/// misreads. Level 2 does the same for release 0.3, and level 3 for release 0.4.
pub const RINGLOG_VERSION: &str = "ringlog.version";
pub(crate) const RINGLOG_VERSIONS: (&str, i16, i16) = (RINGLOG_VERSION, 0, 3);
/// The first [`RINGLOG_VERSION`] in which a journal may be outside its log directory.
pub(crate) const EXTERNAL_JOURNALS_SINCE: i16 = 2;
/// The first in which a journal may hold the creation of logs and segments.
pub(crate) const JOURNALED_CREATION_SINCE: i16 = 2;
/// The first in which topics may use tiered storage.
pub(crate) const TIERED_STORAGE_SINCE: i16 = 2;
/// The first in which a cluster identifies its history in the bucket, and keeps earlier restore points.
pub(crate) const HISTORY_SINCE: i16 = 3;
/// The first in which topics may replicate through the bucket.
pub(crate) const RELAY_SINCE: i16 = 3;
/// A broker that supports this level keeps the generations of its log directories, whatever level is in force.
pub(crate) const GENERATIONS_SINCE: i16 = 2;
/// A cluster-wide default that the controller sets from an upgrade until [`RINGLOG_VERSION`] is finalized.
pub const UPGRADE_PENDING: &str = "ringlog.upgrade.pending";

/// The first `metadata.version` in which controllers register (3.7-IV0).
pub const CONTROLLERS_SINCE: i16 = 15;
/// The first in which replicas have directories (3.7-IV2).
pub const DIRECTORIES_SINCE: i16 = 17;
/// The first with which Kafka formats `group.version=1` by default (4.0-IV0).
pub(crate) const GROUPS_SINCE: i16 = 22;
/// The first in which partitions have eligible leader replicas (4.0-IV1).
pub const ELR_SINCE: i16 = 23;
/// The first in which directories can be cordoned (4.3-IV0).
pub const CORDONS_SINCE: i16 = 30;
/// The first in which an ACL's host can be a subnet (4.4-IV1).
pub(crate) const ACL_SUBNETS_SINCE: i16 = 32;
/// The first in which controllers can be unregistered (4.4-IV2).
pub(crate) const UNREGISTER_CONTROLLER_SINCE: i16 = 33;

/// The levels of `metadata.version` that changed the records (Kafka's `didMetadataChange`). No downgrade goes below one of them.
pub(crate) const RECORD_CHANGES: [i16; 10] = [
    8,
    11,
    13,
    14,
    CONTROLLERS_SINCE,
    DIRECTORIES_SINCE,
    ELR_SINCE,
    CORDONS_SINCE,
    ACL_SUBNETS_SINCE,
    UNREGISTER_CONTROLLER_SINCE,
];

/// Kafka's features: name, lowest and highest level.
pub const SUPPORTED: [(&str, i16, i16); 7] = [
    (METADATA_VERSION, *METADATA_VERSIONS.start(), *METADATA_VERSIONS.end()),
    (KRAFT_VERSION, 0, 1),
    (TRANSACTION_VERSION, 0, 2),
    (GROUP_VERSION, 0, 1),
    (ELR_VERSION, 0, 1),
    (SHARE_VERSION, 0, 2),
    (STREAMS_VERSION, 0, 1),
];

/// All features that can be finalized.
pub fn finalizable() -> impl Iterator<Item = (&'static str, i16, i16)> {
    SUPPORTED.into_iter().chain([RINGLOG_VERSIONS])
}

/// The highest supported level of a feature.
pub(crate) fn highest(feature: &str) -> i16 {
    finalizable().find(|(name, ..)| *name == feature).map_or(0, |(.., max)| max)
}

/// The level that `kafka-storage format` chose, if it has formatted this node for a version that is supported.
pub(crate) fn bootstrap_level(statics: &Values, feature: &str) -> Option<i16> {
    let level = |name: &str| statics.get(&[BOOTSTRAP_PREFIX, name].concat())?.parse::<i16>().ok();
    (level(METADATA_VERSION)? >= *METADATA_VERSIONS.start()).then(|| level(feature).unwrap_or(0))
}

/// The supported features in a node's registration.
pub fn registered() -> impl Iterator<Item = (&'static str, i16, i16)> {
    let extensions = [RINGLOG_REPLICATION, RINGLOG_REPORTS, RINGLOG_ONE_WAY_ACKS].map(|name| (name, 0, 1));
    finalizable().filter(|(_, _, max)| *max > 0).chain(extensions)
}

/// The supported features in the registration of a broker with these static settings.
pub(crate) fn registered_by_broker(statics: &Values) -> impl Iterator<Item = (&'static str, i16, i16)> + use<> {
    registered().chain(remote::has_bucket(statics).then_some((RINGLOG_BUCKET, 0, 1)))
}

/// The features of a broker without a bucket, in the form of its registration record.
#[cfg(test)]
pub(crate) fn of_broker() -> impl Iterator<Item = BrokerFeature<'static>> {
    of_broker_with(&Values::new())
}

/// [`registered_by_broker`], as a registration record has them.
pub(crate) fn of_broker_with(statics: &Values) -> impl Iterator<Item = BrokerFeature<'static>> + use<> {
    registered_by_broker(statics).map(|(name, min, max)| BrokerFeature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
    })
}

/// Whether `ranges` support a feature level. A feature that they do not list is supported at level 0 only.
pub fn has<'a>(ranges: impl IntoIterator<Item = (&'a str, i16, i16)>, feature: &str, level: i16) -> bool {
    ranges
        .into_iter()
        .find(|(name, ..)| *name == feature)
        .map_or(level == 0, |(_, min, max)| (min..=max).contains(&level))
}

/// Checks that this version supports all of these levels. The error tells the operator what to do.
pub fn check<'a>(levels: impl Iterator<Item = (&'a str, i16)>) -> Result<(), String> {
    let lacking: Vec<(&str, i16)> = levels.filter(|(name, level)| !has(finalizable(), name, *level)).collect();
    if lacking.is_empty() {
        return Ok(());
    }
    let levels: Vec<String> = lacking.iter().map(|(name, level)| format!("{name}={level}")).collect();
    let options: Vec<String> = lacking.iter().map(|(name, _)| format!("--feature {name}={}", highest(name))).collect();
    Err(format!(
        "the cluster has {}, which this version lacks. Use a version that has it or, if no client needs it: kafka-features \
         --bootstrap-server HOST:PORT downgrade {}",
        levels.join(", "),
        options.join(" ")
    ))
}
