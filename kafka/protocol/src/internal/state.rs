//! The tables of broker and topic configs that hold a cluster's own state rather than a user's settings.
//!
//! Kafka's metadata log has no other place for such state. Kafka and earlier releases keep these configs and ignore them.
//! The format of each value is stated beside its type.

macro_rules! table {
    ($(#[$table_doc:meta])+ $table:ident { $($(#[$doc:meta])+ $name:ident = $text:literal;)+ }) => {
        $($(#[$doc])+ pub const $name: &str = $text;)+

        $(#[$table_doc])+
        pub const $table: &[&str] = &[$($name),+];
    };
}

table! {
    /// The cluster-wide keys that hold state. One that ends with a dot stands for all keys with that prefix.
    KEYS {
        /// The balancer's running job.
        BALANCER_JOB = "balancer.job";
        /// Its last job that ended.
        BALANCER_LAST_JOB = "balancer.last.job";
        /// The reassignments that an operator has requested.
        BALANCER_MANUAL_MOVES = "balancer.manual.moves";
        /// The decommissioned nodes.
        DECOMMISSIONED_BROKERS = "decommissioned.brokers";
        /// The processes that were refused because their `node.id` was in use.
        DUPLICATE_BROKERS = "duplicate.brokers";
        /// The brokers in maintenance.
        MAINTENANCE_BROKERS = "maintenance.brokers";
        /// A recovery or restore that the operator has not confirmed.
        RECOVERY = "ringlog.recovery";
        /// The region's role, peer and generation.
        REGION_PREFIX = "region.";
        /// A restore from a backup that has not ended.
        RESTORE = "ringlog.restore";
        /// The progress of an upgrade.
        UPGRADE_PREFIX = "ringlog.upgrade.";
        /// In ZooKeeper mode, the controller's settings from the brokers' files.
        ZOOKEEPER_MODE_PREFIX = "zookeeper.mode.";
    }
}

table! {
    /// The ids of brokers that cannot exist. All their configs hold state.
    BROKERS {
        /// The generations of each broker's log directories.
        GENERATIONS_BROKER = "-1";
        /// The deleted topics whose objects are still in the bucket.
        REMOTE_DELETIONS_BROKER = "-2";
        /// The progress of the backup.
        BACKUP_BROKER = "-3";
    }
}

table! {
    /// The topic keys that only the controller sets or removes.
    TOPIC_KEYS {
        /// How many baselines a follower region has stored.
        REGION_BASELINES = "region.baselines";
        /// A primary region's current round.
        REGION_ROUND = "region.round";
        /// The cluster that a shadow topic replicates.
        REGION_SOURCE = "region.source";
        /// That cluster is read-only for a switchover.
        REGION_SOURCE_YIELDS = "region.source.yields";
        /// A stalled partition that the last baseline has not waited for.
        REGION_WAIVED = "region.waived";
        /// The topic's id in the bucket, once tiered storage has been enabled.
        TIERED = "ringlog.tiered";
    }
}

table! {
    /// The keys of the schema registry's topic that prevent the reuse of schema ids. Clients may change them.
    REGISTRY_KEYS {
        /// The registry's lower bound for new schema ids.
        SCHEMA_ID_FLOOR = "ringlog.schema.id.floor";
        /// The leader epoch of the last unclean election.
        SCHEMA_UNCLEAN_EPOCH = "ringlog.schema.unclean.epoch";
    }
}

/// Whether a cluster-wide key holds the cluster's own state. A replacement of all configs keeps such a key, and a
/// restore does not copy it to another cluster.
pub fn is_cluster_state(key: &str) -> bool {
    KEYS.iter().any(|row| covers(row, key))
}

fn covers(row: &str, key: &str) -> bool {
    if row.ends_with('.') { key.starts_with(row) } else { key == row }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_rows_cover_one_name() {
        for table in [KEYS, BROKERS, TOPIC_KEYS, REGISTRY_KEYS] {
            for name in table {
                assert_eq!(table.iter().filter(|row| covers(row, name)).count(), 1, "{name}");
            }
        }
    }

    #[test]
    fn settings_are_not_state() {
        for (key, is_state) in [
            ("balancer.job", true),
            ("region.role", true),
            ("ringlog.upgrade.pending", true),
            ("zookeeper.mode.chroot./kafka", true),
            ("balancer.enable", false),
            ("balancer.jobs", false),
            ("log.retention.ms", false),
        ] {
            assert_eq!(is_cluster_state(key), is_state, "{key}");
        }
    }
}
