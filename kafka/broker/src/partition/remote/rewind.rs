//! Truncates an observer's log to an offset that is only in the bucket, as at a failback whose divergent tail is older than
//! local retention.
//!
//! An observer copies its source's whole log, so emptying it would copy and upload all history again. Instead its log
//! [restarts](super::restart) at the end of an extent below the divergence, where the bucket has the producer state. Its next
//! session cuts the manifest there. The log is emptied only if there is no such extent.
//!
//! The records that it copies again have the same leader epochs, but a failover may have revoked their transactions, and an extent's
//! list of aborted transactions cannot change. So the manifest is *aligned* with the restarted log before the observer fetches, and a
//! revocation of uploaded records truncates the log to the first of them.
//!
//! If the primary has uploaded a transaction that a failover then revokes, the failback copies the partition again from
//! there, and waits for the bucket to do so. A topic that was only backed up keeps that extent, which lists the
//! transaction as committed if tiering is enabled later.

use super::epochs::epoch_at;
use super::restart::{LogPosition, Restart};
use super::{Tiering, TieringCall};
use crate::io::Offset;
use crate::metadata::region::generation_of;
use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, snapshot};
use crate::store::Storage;
use tiering::request::{Failure, Operation, Request, Response, Resumed};

/// One step of the search for a restart point. The service finds only the next end of an extent, so each step looks twice as far
/// back as the last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RewindCall {
    position: LogPosition,
    /// The first offset that the source lacks.
    divergence: Offset,
    /// The step asks for the first end at or above this offset.
    at_least: Offset,
}

impl RewindCall {
    /// `None` once the search has reached the extent that contains `log_start`.
    fn step_back(self, log_start: Offset) -> Option<RewindCall> {
        let distance = (self.divergence.0 - self.at_least.0).max(1);
        let at_least = Offset(self.at_least.0.saturating_sub(distance).max(log_start.0 + 1));
        (at_least < self.at_least).then_some(RewindCall { at_least, ..self })
    }
}

impl<S: Storage> Tiering<'_, S> {
    /// The observer repeats its fetch meanwhile, so after any failure its next divergence starts over.
    pub(super) fn rewind(&mut self, key: PartitionKey, divergence: Offset) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let position = partition.log_position();
        let Some(remote) = partition.tiered_mut().filter(|remote| remote.restart == Restart::Idle) else { return };
        if !self.bucket.settings.has_bucket {
            remote.failed_rewind = Some(divergence);
        } else if remote.restart_backoff.until_ms() <= self.replicas.now_ms {
            self.send_rewind_step(key, RewindCall { position, divergence, at_least: divergence });
        }
    }

    pub(super) fn handle_rewind_step(
        &mut self,
        key: PartitionKey,
        call: RewindCall,
        result: Result<Response, Failure>,
    ) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let is_current =
            partition.is_serving() && partition.log_position() == call.position && partition.region.may_truncate_tail();
        let (name, log_start) = (partition.name.clone(), partition.offsets.log_start());
        let is_usable = matches!(&result, Ok(Response::Resumed(resumed))
            if Offset(resumed.offset) <= call.divergence && partition.has_final_outcomes_below(resumed));
        let Some(remote) = partition.tiered_mut().filter(|remote| remote.restart == Restart::Searching) else { return };
        remote.restart = Restart::Idle;
        if !is_current {
            return;
        }

        let outcome = match result {
            Ok(Response::Resumed(resumed)) if is_usable => partition.begin_rewind(self.replicas.store, resumed),
            Ok(_) | Err(Failure::NotCovered(_)) => match call.step_back(log_start) {
                Some(next) => return self.send_rewind_step(key, next),
                None => Err("no extent ends below the tail and its transactions".to_owned()),
            },
            Err(Failure::Corrupt(cause)) => Err(cause),
            Err(failure) => {
                if remote.restart_backoff.extend(self.replicas.now_ms) {
                    tracing::warn!("{name}-{} cannot truncate its divergent tail yet: {failure}", key.index);
                }
                return;
            }
        };
        if let (Err(reason), Some(remote)) = (outcome, partition.tiered_mut()) {
            tracing::warn!("{name}-{} is re-replicated in full: {reason}", key.index);
            remote.failed_rewind = Some(call.divergence);
        }
    }

    /// A follower region's leader may have set aside extents below the truncation offset too, so its followers check what is left.
    pub(super) fn check_manifest_after_failback(&mut self, key: PartitionKey) {
        if self.replicas.table.get(&key).is_some_and(|it| it.region.is_read_only() && !it.status.is_leader()) {
            self.require_manifest(key);
        }
    }

    /// A leader's session has begun, so its summary is the manifest's, and ends within its log.
    pub(super) fn record_manifest_aligned(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let leader_epoch = partition.metadata.leader_epoch();
        if let Some(remote) = partition.tiered_mut() {
            remote.aligned_epoch = Some(leader_epoch);
        }
    }

    fn send_rewind_step(&mut self, key: PartitionKey, call: RewindCall) {
        let Some(remote) = self.replicas.table.get_mut(&key).and_then(Partition::tiered_mut) else { return };
        remote.restart = Restart::Searching;
        let operation = Operation::FindFollowerStart { at_least: Some(call.at_least.0) };
        let request = Request::Partition(remote.id().clone(), operation);
        self.send(request, TieringCall::Rewind(call));
    }
}

impl<C> Partition<C> {
    /// Whether a truncation to `offset`, which is below the local log, should keep the older records in the bucket.
    pub(in crate::partition) fn may_rewind_to(&self, offset: Offset) -> bool {
        self.region.may_truncate_tail()
            && offset > self.offsets.log_start()
            && self.tiered().is_some_and(|remote| remote.failed_rewind != Some(offset))
    }

    /// Whether this is an observer whose manifest may have records that its log or its summary lacks.
    pub(in crate::partition) fn has_unaligned_manifest(&self) -> bool {
        self.region.observer().is_some()
            && self.tiered().is_some_and(|remote| remote.aligned_epoch != Some(self.metadata.leader_epoch()))
    }

    /// Whether this is an observer that has uploaded the record at `offset`. Its manifest must be aligned.
    pub(in crate::partition) fn has_uploaded_as_observer(&self, offset: Offset) -> bool {
        let summary = self.tiered().and_then(|remote| remote.summary());
        self.region.observer().is_some() && summary.is_some_and(|summary| offset.0 < summary.offsets.end)
    }

    /// The extents record how each transaction ended here, and the source may have ended an open one differently. After a
    /// failover it has done so with a revocation, which the observer notices when it fetches that.
    fn has_final_outcomes_below(&self, resumed: &Resumed) -> bool {
        let epoch = epoch_at(&resumed.summary.epochs, Offset(resumed.offset - 1)).unwrap_or(0);
        let source_epoch = self.region.observer().and_then(|observer| observer.source_epoch());
        source_epoch.is_some_and(|source| generation_of(source.0) > generation_of(epoch))
            || !snapshot::decode(&resumed.producers).is_ok_and(|it| it.transactions.open().next().is_some())
    }

    fn begin_rewind(&mut self, store: &mut impl Storage, resumed: Resumed) -> Result<(), String> {
        let last = Offset(resumed.offset - 1);
        if self.epoch_at(store, last).is_none_or(|own| Some(own) != epoch_at(&resumed.summary.epochs, last)) {
            return Err("the leader epochs of its manifest differ from those of the log".to_owned());
        }
        let lowest = Offset(self.offsets.log_start().0 + 1);
        self.begin_restart(store, resumed, lowest).map_err(|error| error.to_string())
    }
}
