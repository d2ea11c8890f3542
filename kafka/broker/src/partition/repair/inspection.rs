//! `ringlog skip-corrupt`: an operator's [inspection of a replica, and skipping of its corrupt batches](protocol::damage), while the
//! replica serves.
//!
//! Both run as passes of the replica's repair, so records that another replica can supply are never lost. An inspection
//! verifies the whole log first, and ends once a pass has found the bounds of all damage. A skip gives up only the
//! offsets that the operator has accepted. Each replica skips independently. The replicas then differ at most in gaps
//! that none of them could read, so no data loss epoch is needed.

use super::Repairs;
use super::bucket::Reader;
use crate::io::Offset;
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::partition::replica::status::Health;
use crate::store::{KnownTransactions, RepairError, Storage};
use protocol::damage::{Damage, InBucket};
use std::ops::Range;

/// The number of passes that may fail. A peer may be busy with its own repair.
const FAILURES_MAX: u8 = 8;
/// The backoff between those passes.
const RETRY_MS: u64 = 250;

/// A replica's last inspection or skip.
#[derive(Debug, Default)]
pub(super) struct Inspection {
    stage: Stage,
    /// For a skip: the offsets that it may give up.
    accepted: Option<Vec<Range<i64>>>,
    failures: u8,
    /// The running pass began before the operator's request, so its result does not count.
    is_pass_stale: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Verifying,
    Repairing,
    /// The inspection or skip has ended. It holds the error if it failed.
    Ended(Option<String>),
}

impl<S: Storage> Repairs<'_, S> {
    /// Starts an inspection, unless a skip is running.
    pub(crate) fn start_inspection(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key).filter(|it| it.offsets_to_skip().is_none()) else {
            return;
        };
        partition.repair.inspection = Some(Box::default());
        self.replicas.store.start_verification(partition.log);
    }

    /// Starts giving up the unreadable records at the `accepted` offsets.
    pub(crate) fn start_skip_corrupt(&mut self, key: PartitionKey, accepted: Vec<Range<i64>>) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        // Missing oldest segments leave no gap to fill, so the log start offset passes them.
        let missing = partition.missing_start().and_then(|it| accepted.iter().find(|range| range.contains(&it.start)));
        let log_start = missing.map(|range| Offset(range.end));
        partition.repair.inspection = Some(Box::new(Inspection { accepted: Some(accepted), ..Inspection::default() }));
        log_start.into_iter().for_each(|offset| self.replicas.advance_lost_segments_start(key, offset));
        self.start_inspection_passes(key);
    }

    /// Advances an inspection whose verification has finished, and describes the replica's damage.
    pub(crate) fn poll_inspection(&mut self, key: PartitionKey) -> Option<Damage> {
        let partition = self.replicas.table.get(&key)?;
        let log = partition.log;
        if partition.repair.inspection.as_ref().is_some_and(|inspection| inspection.stage == Stage::Verifying) {
            match self.replicas.store.is_verification_done(log) {
                _ if self.replicas.store.is_unwritable(log) => self.start_inspection_passes(key),
                Some(true) => self.start_inspection_passes(key),
                Some(false) => {}
                None => self.replicas.store.start_verification(log),
            }
        }

        let partition = self.replicas.table.get(&key)?;
        let mut damage = self.describe_damage(partition);
        match partition.repair.inspection.as_ref().map(|inspection| &inspection.stage) {
            Some(Stage::Ended(error)) => damage.error.clone_from(error),
            Some(Stage::Verifying | Stage::Repairing) => damage.is_busy = true,
            None => damage.error = Some("the replica was opened again meanwhile".to_owned()),
        }
        Some(damage)
    }

    /// What the bucket has of the partition, for a dry run. The first call starts a search, whose result is returned once.
    pub(crate) fn poll_bucket_offsets(&mut self, key: PartitionKey) -> Option<InBucket> {
        let mut found = InBucket::default();
        found.is_used = self.replicas.table.get(&key)?.has_bucket_replica();
        if found.is_used {
            match self.state.bucket.poll_replica(key, Reader::Operator) {
                Ok(None) => found.is_busy = true,
                Ok(Some(replica)) => found.offsets = replica.stored(),
                Err(error) => found.error = Some(error),
            }
        }
        if !found.is_busy {
            self.state.bucket.forget(key, Reader::Operator);
        }
        Some(found)
    }

    /// Ends the inspection or retries it. Call it after the repair has handled the end of a pass.
    pub(in crate::partition) fn advance_inspection(&mut self, key: PartitionKey, result: &Result<(), RepairError>) {
        let Some(partition) = self.replicas.table.get(&key).filter(|it| it.repair.inspection.is_some()) else { return };
        let (damage, is_bounded) =
            (self.describe_damage(partition), self.replicas.store.damaged_offsets(partition.log).is_some());
        // The pass has only given up the oldest missing records, and has not tried the others yet.
        let has_start_moved = matches!(result, Err(RepairError::NoCopy(offset))
            if partition.missing_start().is_some_and(|missing| *offset < missing.start));
        let Some(state) = self.replicas.table.get_mut(&key).map(|partition| &mut partition.repair) else { return };
        let Some(inspection) = state.inspection.as_mut().filter(|it| it.stage == Stage::Repairing) else { return };

        let is_stale = std::mem::take(&mut inspection.is_pass_stale) || has_start_moved;
        let is_done = is_bounded && !is_stale && !damage.overlaps(inspection.accepted.as_deref().unwrap_or_default());
        inspection.failures += u8::from(result.is_err());
        match (&mut state.progress, result) {
            (Some(_), Err(error)) if !is_done && inspection.failures >= FAILURES_MAX => {
                inspection.stage = Stage::Ended(Some(error.to_string()));
            }
            (Some(repair), _) if !is_done => repair.retry_by(self.replicas.now_ms + RETRY_MS),
            _ => inspection.stage = Stage::Ended(None),
        }

        // Recovery may have found records that the damage had hidden.
        self.replicas.maybe_advance_high_watermark(key);
    }

    fn describe_damage(&self, partition: &Partition<S::Chunk>) -> Damage {
        let mut damage = Damage::default();
        damage.is_damaged = self.replicas.store.needs_repair(partition.log);
        damage.offsets = partition.offsets.local_start().0..partition.offsets.log_end().0;
        damage.unreadable.extend(partition.missing_start());
        damage.unreadable.extend(self.replicas.store.damaged_offsets(partition.log).unwrap_or_default());
        damage
    }

    fn start_inspection_passes(&mut self, key: PartitionKey) {
        self.schedule_repair(key);
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let Some(inspection) = &mut partition.repair.inspection else { return };
        inspection.stage = match &mut partition.repair.progress {
            Some(repair) => {
                inspection.is_pass_stale = repair.due_ms().is_none();
                repair.retry_now();
                Stage::Repairing
            }
            None if partition.status.health() >= Health::LogDirOffline
                || self.replicas.store.is_unwritable(partition.log) =>
            {
                let error = "the replica is out of service for another cause, which the broker's log names";
                Stage::Ended(Some(error.to_owned()))
            }
            None => Stage::Ended(None),
        };
        self.replicas.request_replica_check();
    }
}

impl<C> Partition<C> {
    /// The arguments of `Storage::skip_damage`, if a skip is running.
    pub(super) fn pending_skip(&self) -> Option<(KnownTransactions, &[Range<i64>])> {
        let accepted = self.offsets_to_skip()?;
        let mut known = self.known_transactions();
        // A log that is in service has applied all of its markers while they were still intact.
        if self.status.health() < Health::Unwritable {
            known.upto = self.offsets.log_end().0;
        }
        Some((known, accepted))
    }

    pub(super) fn is_skipping(&self) -> bool {
        self.offsets_to_skip().is_some()
    }

    /// The offsets of missing oldest segments. In a tiered log they are not the operator's to give up: the manifest decides.
    fn missing_start(&self) -> Option<Range<i64>> {
        let start = self.offsets.lost_segments_start().filter(|_| self.tiered().is_none())?;
        Some(start.0..self.offsets.local_start().0)
    }

    fn offsets_to_skip(&self) -> Option<&[Range<i64>]> {
        self.repair.inspection.as_ref().filter(|inspection| inspection.stage == Stage::Repairing)?.accepted.as_deref()
    }
}
