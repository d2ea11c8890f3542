//! Controller settings that come from the brokers' files.
//!
//! In ZooKeeper mode one of the brokers is the controller, so `server.properties` has the controller's settings. A controller that
//! was started from a ZooKeeper file never sees them. Its brokers therefore store them among the cluster-wide defaults, under a prefix
//! because they are not dynamic settings.

use super::{MetadataImage, OFFSETS_TOPIC};
use crate::config::resource::ResourceType;
use std::str::FromStr;

/// Followed by one of [`KEYS`].
pub const PREFIX: &str = protocol::internal::state::ZOOKEEPER_MODE_PREFIX;
/// Followed by the brokers' chroot path. With the path in the name, two conflicting writers both see the conflict.
pub const CHROOT_PREFIX: &str = "zookeeper.mode.chroot.";

/// The static settings that a controller takes from its brokers.
pub const KEYS: [&str; 5] = [PARTITIONS, REPLICATION_FACTOR, DELETE_TOPICS, REBALANCE, REBALANCE_SECONDS];
pub(crate) const PARTITIONS: &str = "num.partitions";
pub(crate) const REPLICATION_FACTOR: &str = "default.replication.factor";
pub(crate) const DELETE_TOPICS: &str = "delete.topic.enable";
const REBALANCE: &str = "auto.leader.rebalance.enable";
const REBALANCE_SECONDS: &str = "leader.imbalance.check.interval.seconds";

impl MetadataImage {
    /// The brokers' value for one of [`KEYS`], unless this node sets it itself.
    pub(crate) fn brokers_setting<T: FromStr>(&self, key: &str) -> Option<T> {
        let defaults = self.configs(ResourceType::Broker, "").filter(|_| !self.settings().statics.contains_key(key))?;
        defaults.iter().find(|(name, _)| name.strip_prefix(PREFIX) == Some(key))?.1.parse().ok()
    }

    /// The time between preferred leader elections, given this node's own; `None` if they are disabled.
    pub(crate) fn leader_rebalance_ms(&self, own_ms: Option<u64>) -> Option<u64> {
        let own_ms = own_ms.filter(|_| self.brokers_setting(REBALANCE) != Some(false))?;
        Some(self.brokers_setting::<u32>(REBALANCE_SECONDS).map_or(own_ms, |seconds| u64::from(seconds.max(1)) * 1000))
    }

    /// A bound on an internal topic's default replication factor. The file of a single broker may leave it at 3, which works standalone
    /// and must still work once its script starts a controller.
    pub(crate) fn internal_factor_max(&self, topic: &str) -> i16 {
        let key = if topic == OFFSETS_TOPIC {
            "offsets.topic.replication.factor"
        } else if topic == super::SHARE_STATE_TOPIC {
            "share.coordinator.state.topic.replication.factor"
        } else {
            "transaction.state.log.replication.factor"
        };
        let settings = self.settings();
        let has_one_server = self.chroot().is_some() && settings.cluster().voters.len() == 1;
        if !has_one_server || settings.statics.contains_key(key) {
            return i16::MAX;
        }
        i16::try_from(self.brokers().len()).unwrap_or(i16::MAX).max(settings.default_replication_factor)
    }

    /// The chroot path in the brokers' `zookeeper.connect`.
    pub fn chroot(&self) -> Option<&str> {
        self.configs(ResourceType::Broker, "")?.keys().find_map(|name| name.strip_prefix(CHROOT_PREFIX))
    }
}
