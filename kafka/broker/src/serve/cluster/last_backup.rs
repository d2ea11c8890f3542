//! Brings the backup up to date when the node stops: first with a [`FinalRestorePoint`], and then by uploading the
//! shard's remaining records.

use super::context;
use crate::backup::final_restore_point::FinalRestorePoint;
use crate::cluster::ClusterInput;
use crate::controller::CONTROLLER;
use crate::io::Timer;
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Storage};

/// The maximum number of partitions that one shard's warning lists.
const GAPS_LOGGED_MAX: usize = 10;

impl<S: Storage> Broker<S> {
    /// Whether the backup has all records that this shard has acknowledged, or the backup is disabled or fenced. A
    /// shutdown waits until this is true.
    #[doc(hidden)]
    pub fn is_backed_up(&self) -> bool {
        let status = self.partitions.tiering_status();
        status.is_shut_out() || status.backup_gaps().next().is_none()
    }

    /// Logs the acknowledged records that the backup may lack, if there are any.
    #[doc(hidden)]
    pub fn log_backup_gaps(&self) {
        let status = self.partitions.tiering_status();
        let gaps = Vec::from_iter(status.backup_gaps());
        if gaps.is_empty() {
            return;
        }
        let named = gaps.iter().take(GAPS_LOGGED_MAX).map(|(key, offsets)| {
            format!(
                "{}-{} from offset {} to {}",
                self.image.topic_name(key.topic),
                key.index,
                offsets.start,
                offsets.end - 1
            )
        });
        let more = (gaps.len() > GAPS_LOGGED_MAX).then(|| format!("and {} more", gaps.len() - GAPS_LOGGED_MAX));
        let cause = status.stats().failing.map_or("the upload has not finished".to_owned(), |failure| failure.cause);
        tracing::warn!(
            "stopping although the backup may lack records: {}. Keep the disks until their next leaders have uploaded them. \
             Cause: {cause}",
            Vec::from_iter(named.chain(more)).join(", ")
        );
    }

    /// Requests the final restore point, when a node whose backup is running begins to shut down.
    pub(super) fn begin_final_restore_point(&mut self) {
        self.partitions.with_tiering(|tiering| tiering.end_backup());
        let wait = if self.shard == CONTROLLER { FinalRestorePoint::requesting } else { FinalRestorePoint::passive };
        self.cluster.final_restore_point.get_or_insert(wait(self.now.mono_ms));
    }

    /// Begins the controlled shutdown once the wait for the restore point is over.
    pub(super) fn drive_final_restore_point(&mut self, timer: &mut Timer) {
        let Some(final_restore_point) = &mut self.cluster.final_restore_point else { return };
        if !final_restore_point.drive(context!(self), timer) {
            return;
        }
        (self.cluster.final_restore_point, self.cluster.wake_ms) = (None, 0);

        if self.settings.cluster().has_quorum_address() {
            if let Some(membership) = &mut self.cluster.membership {
                membership.handle_input(self.now, ClusterInput::<S::Chunk>::Leave);
            }
        } else if self.shard == CONTROLLER {
            self.cluster.complete_shutdown();
            self.broadcast(|| ShardMessage::ShutdownAllowed);
        }
    }
}
