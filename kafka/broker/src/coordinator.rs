//! The interface between a shard and the coordinators that it hosts.
//!
//! A coordinator keeps its state in an internal topic, and serves the keys of the partitions that its shard leads. A
//! key is a group id or a transactional id, for example. Like Kafka's `CoordinatorRuntime`, the shard routes requests
//! by key, loads and unloads partitions, appends records and runs timers, in the same way for every
//! [kind](crate::metadata::CoordinatorType). Each coordinator defines its own requests and responses.

use crate::io::Now;
use crate::metadata::MetadataImage;
use crate::partition::produce::internal::AppendCallback;
use crate::partition::request::TxnVerification;
use crate::store::ReadFault;
use protocol::ErrorCode;
use protocol::batch::BatchView;
use std::sync::Arc;

/// Calling order for a partition: `begin_load`, `replay` for each batch, and `finish_load` or `fail_load`; `unload` at any time.
pub(crate) trait Coordinator {
    /// The metadata has changed. Loads and unloads that follow from it come afterwards.
    fn apply_image(&mut self, now: Now, old: &MetadataImage, new: &Arc<MetadataImage>);

    fn begin_load(&mut self, partition: i32);

    fn replay(&mut self, partition: i32, batch: &BatchView<'_>);

    fn finish_load(&mut self, now: Now, partition: i32);

    /// The partition cannot be read. It must not be served: its state is unknown, not empty.
    fn fail_load(&mut self, now: Now, partition: i32, fault: &ReadFault);

    /// Drops the partition's state, and fails its pending requests.
    fn unload(&mut self, now: Now, partition: i32);

    /// An [`Append`] is committed or has failed. Called exactly once for each.
    fn appended(&mut self, now: Now, token: u64, result: Result<(), ErrorCode>);

    /// When [`Coordinator::handle_timers`] is due, in monotonic milliseconds.
    fn next_deadline(&self) -> Option<u64>;

    fn handle_timers(&mut self, now: Now);
}

/// The load state of a partition that the shard leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LoadState {
    /// Its records are being replayed.
    #[default]
    Loading,
    /// Its keys are served.
    Active,
    /// It cannot be read, so its state is unknown, not empty.
    Failed,
}

impl LoadState {
    /// Whether requests for the partition's keys can be served.
    pub(crate) fn check(self) -> Result<(), ErrorCode> {
        match self {
            LoadState::Loading => Err(ErrorCode::CoordinatorLoadInProgress),
            LoadState::Active => Ok(()),
            LoadState::Failed => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }
}

/// A batch for a partition of the coordinator's topic.
#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) partition: i32,
    pub(crate) batch: Vec<u8>,
    /// The transaction that the batch belongs to.
    pub(crate) txn_verification: Option<TxnVerification>,
    /// The completion callback. It carries the token for [`Coordinator::appended`].
    pub(crate) then: AppendCallback,
}
