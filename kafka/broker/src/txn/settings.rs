//! The coordinator's settings, from the broker's configuration and the cluster's metadata.

use crate::settings::BrokerSettings;

/// All times are milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TxnSettings {
    /// `transaction.max.timeout.ms`.
    pub(crate) timeout_ms_max: i32,
    /// `transactional.id.expiration.ms`.
    pub(crate) expiration_ms: i64,
    /// The interval between scans for transactions that have timed out.
    pub(crate) abort_interval_ms: u64,
    /// The interval between scans for expired transactional ids.
    pub(crate) expiration_interval_ms: u64,
    /// The highest epoch that a producer gets.
    pub(crate) epoch_max: i16,
    /// Another broker may have become the coordinator without this broker's knowledge. That is possible in any cluster
    /// of more than one node.
    pub(crate) may_be_zombie: bool,
    /// The level of `transaction.version`.
    pub(crate) feature_level: i16,
    /// With replication between regions, this cluster is read-only. The region that takes over aborts the ongoing
    /// transactions, so none may be committed here.
    pub(crate) is_read_only: bool,
    /// Transactional ids do not expire while time-based expiry is suspended on this node, which happens if its clock is
    /// not trusted, and during a forced recovery of the quorum.
    pub(crate) is_expiry_suspended: bool,
}

impl TxnSettings {
    /// The settings that depend on metadata keep their defaults until the first image is applied.
    pub(crate) fn of(settings: &BrokerSettings) -> TxnSettings {
        TxnSettings {
            timeout_ms_max: settings.transaction_max_timeout_ms,
            expiration_ms: settings.transactional_id_expiration_ms,
            abort_interval_ms: settings.transaction_abort_timed_out_transaction_cleanup_interval_ms.max(1),
            expiration_interval_ms: settings.transaction_remove_expired_transaction_cleanup_interval_ms.max(1),
            epoch_max: settings.producer_epoch_max,
            may_be_zombie: false,
            feature_level: 0,
            is_read_only: false,
            is_expiry_suspended: false,
        }
    }
}
