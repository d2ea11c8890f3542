//! Uploads again what the [audit](crate::partition::audit) has found missing or corrupt, if the leader still has the records.
//! The audit repeats its findings, so one that cannot be acted on now is dropped.

use crate::partition::PartitionKey;
use crate::partition::remote::Tiering;
use crate::partition::replicas::BucketLoss;
use crate::store::Storage;

impl<S: Storage> Tiering<'_, S> {
    pub(in crate::partition::remote) fn handle_bucket_loss(&mut self, key: PartitionKey, loss: BucketLoss) {
        let Some(partition) = self.replicas.table.get(&key) else { return };
        let (Some(remote), Some(led)) = (partition.remote.as_deref(), self.state.leaders.by_key.get_mut(&key)) else {
            return;
        };

        // A copy needs no deleted records, but it must keep those that the log has only lost.
        let needed_start =
            if remote.config().is_backup_only() { partition.offsets.log_start_before_loss().0 } else { 0 };
        match (loss, led.leader.session_mut()) {
            // A new session finds no manifest, and uploads the log from its start. A tiered log needs the old manifest.
            (BucketLoss::Manifest, _) if remote.config().is_backup_only() => return self.reset_leader(key),
            (BucketLoss::Manifest, _) => return,
            (BucketLoss::Journal, _) => led.leader.schedule_mut().make_due(),
            // A tombstone must not leave the bucket before the records that it deletes, so all extents are replaced.
            (BucketLoss::Extent { .. }, Some(session)) if partition.rules.is_compacted() => session.require_rewrite(),
            (BucketLoss::Extent { start, .. }, _) if start.max(needed_start) < partition.offsets.local_start().0 => {
                return;
            }
            (BucketLoss::Extent { start, end }, Some(session)) => session.require_reupload(start..end),
            (BucketLoss::Extent { .. }, None) => led.leader.require_session(),
        }
        self.wake_leader(key);
    }
}
