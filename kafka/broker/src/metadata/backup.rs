//! The state of the cluster's backup. Only the active controller changes it, and every node can report it.
//!
//! Like [pending deletions](super::remote_deletion), it is stored as the configs of a broker that cannot exist.

use super::MetadataImage;
use crate::config::resource::ResourceType;

/// The broker whose configs they are.
pub(crate) const RESOURCE: &str = "-3";

/// The [backup id](tiering::backup::Writer::backup_id). It is committed before the bucket is first written, and never changes.
pub(crate) const ID: &str = "id";
/// [`RUNNING`] or [`CLAIMED`]; absent otherwise.
pub(crate) const PHASE: &str = "phase";

/// The backup is enabled, and the head in the bucket is this cluster's.
pub(crate) const RUNNING: &str = "running";
/// This cluster's objects now belong to the cluster that was restored from them.
pub(crate) const CLAIMED: &str = "claimed";

impl MetadataImage {
    pub(crate) fn backup_value(&self, key: &str) -> Option<&str> {
        self.configs(ResourceType::Broker, RESOURCE)?.get(key).map(String::as_str)
    }

    /// The backup id, while brokers are to back their partitions up.
    pub(crate) fn running_backup(&self) -> Option<u64> {
        self.backup_value(ID).filter(|_| self.backup_value(PHASE) == Some(RUNNING))?.parse().ok()
    }

    pub(crate) fn is_backup_claimed(&self) -> bool {
        self.backup_value(PHASE) == Some(CLAIMED)
    }
}
