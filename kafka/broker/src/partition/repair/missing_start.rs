//! Handles a replica whose oldest segment files are gone, although neither retention nor DeleteRecords is known to have
//! removed them.
//!
//! Followers take their log start offset from the leader, so such a replica would make all others delete the same records. Instead it
//! sends followers the old log start offset, and repairs the missing range. It gives records up only when its leader has deleted them,
//! or when all other replicas and the backup have responded that they do not have them. So
//! missing files never raise the backup's log start offset. For a tiered log, the manifest decides that
//! (`remote/verify.rs`).
//!
//! While a leader waits for its missing oldest segments, a new replica cannot join.

use crate::io::Offset;
use crate::partition::replica::Partition;
use crate::replication::repair::Status;
use crate::store::Storage;

impl<C> Partition<C> {
    /// Checks whether a log that was just opened has lost its oldest segments.
    pub(in crate::partition) fn load_missing_start(&mut self, store: &impl Storage, index: i32) {
        let Some(missing) = store.missing_start(self.log) else { return };
        self.offsets.set_lost_segments_start(Some(Offset(missing)));
        marks::reached!("follower: a log lacked its oldest segments");
        tracing::warn!(
            "{}-{index}: the segment files with offsets {missing} to {} are missing. They are replicated again if another \
             broker or the backup has them",
            self.name,
            self.offsets.local_start().0 - 1
        );
    }

    /// Whether missing oldest segments may still be restored. Until then nothing may skip them: not a consumer, not a coordinator,
    /// and not a follower, whose higher log start offset would delete them everywhere once it leads.
    #[inline]
    pub(in crate::partition) fn may_restore_start(&self) -> bool {
        self.offsets.lost_segments_start().is_some()
            && self.repair.status().is_some_and(|status| match status {
                Status::Active | Status::Stalled | Status::Blocked => true,
                // Kafka and older releases never supply the segments, even if they have them.
                Status::Failed => self.metadata.is_replicated() && self.metadata.supports_replica_reports(),
                Status::Lost => false,
            })
    }
}
