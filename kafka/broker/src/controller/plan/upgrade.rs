//! Keeps a rollback to release 19c43844 possible until the operator finalizes `ringlog.version`.
//!
//! That release misreads only what a region's consistent cut stores: shadow topics, rounds and revocation markers. They are held back
//! while [`UPGRADE_PENDING`] is set. A cluster that never ran that release needs neither the setting nor level 1, which would keep
//! Kafka nodes out.

use super::Plan;
use crate::config::resource::ResourceType;
use crate::metadata::features::{RINGLOG_REPLICATION, RINGLOG_REPORTS, RINGLOG_VERSION, UPGRADE_PENDING};
use crate::metadata::record;

impl Plan {
    /// Runs when a controller becomes active, and marks the upgrade as pending if a node of the old release is
    /// registered. Whatever the order of a rolling restart, the first upgraded active controller still finds the
    /// registration of the previous, old controller.
    pub(super) fn detect_upgrade(&mut self) {
        let members = self.image.members();
        let brokers = members.brokers.values().map(|node| Vec::from_iter(node.features.iter().map(|it| &*it.name)));
        let controllers = members.controllers.values().map(|node| node.features.iter().map(|it| &*it.name).collect());
        let has_old_node = brokers
            .chain(controllers)
            .any(|names| names.contains(&RINGLOG_REPLICATION) && !names.contains(&RINGLOG_REPORTS));

        if has_old_node {
            self.update_upgrade_pending();
        }
        if self.image.is_upgrade_pending() {
            tracing::info!(
                "the upgrade is not finalized, so a rollback is possible, and a region failover makes no consistent cut. \
                 To finalize it: kafka-features --bootstrap-server HOST:PORT upgrade --feature {RINGLOG_VERSION}=1"
            );
        }
    }

    /// Sets the upgrade as pending, which keeps the new formats from being written, exactly while `ringlog.version` is
    /// 0.
    pub(super) fn update_upgrade_pending(&mut self) {
        let is_pending = self.level(RINGLOG_VERSION) == 0;
        if is_pending != self.image.is_upgrade_pending() {
            self.push(record::config(ResourceType::Broker, "", UPGRADE_PENDING, is_pending.then_some("true")));
        }
    }

    /// Whether any of the new formats may be stored.
    pub(super) fn may_have_new_formats(&self) -> bool {
        self.image.round().is_some() || self.image.generation() > 0 || self.image.topics().any(|it| it.is_shadow())
    }
}
