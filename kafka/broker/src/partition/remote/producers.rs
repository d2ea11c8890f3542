//! Completes the producer state of a tiered replica that recovery has found without a snapshot, as after the loss of files.
//!
//! Its local log knows nothing of the producers whose last batches are only in the bucket, so their retries would be appended
//! again. Each extent has the producer state at its end. Once the manifest reaches the local log, the replica takes the older
//! batches from there. Until then it writes no snapshot, so a restart finds the state incomplete again. If it leads meanwhile, a
//! batch that may be such a retry gets a retriable error.

use super::{Tiering, TieringCall};
use crate::io::Offset;
use crate::partition::producers::BatchSequence;
use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, snapshot};
use crate::store::Storage;
use tiering::request::{Failure, Operation, Request, Response};

/// How long after its recovery a replica expects retries of batches that it does not know. Clients have given up by then:
/// Java's after two minutes by default, and librdkafka's after five.
const RETRY_WINDOW_MS: u64 = 300_000;

impl<S: Storage> Tiering<'_, S> {
    /// Recovery has rebuilt the replica's producer state.
    pub(super) fn check_producers(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if !partition.confirm_producers()
            && let Some(remote) = partition.tiered_mut()
        {
            remote.unknown_retries_until_ms = self.replicas.now_ms + RETRY_WINDOW_MS;
            self.require_manifest(key);
        }
    }

    /// A summary has been accepted. Requests the missing producer state, if the manifest has it.
    pub(super) fn complete_producers(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        partition.confirm_producers();
        let Some((known_from, remote)) = partition.snapshots.incomplete_below().zip(partition.tiered()) else { return };
        // An older state would lack the batches in between, and reject the producers' next sequence numbers.
        if remote.confirmed_end >= known_from {
            let operation = Operation::FindFollowerStart { at_least: Some(known_from.0) };
            let request = Request::Partition(remote.id().clone(), operation);
            self.send(request, TieringCall::Producers(known_from));
        }
    }

    pub(super) fn handle_uploaded_producers(
        &mut self,
        key: PartitionKey,
        known_from: Offset,
        result: Result<Response, Failure>,
    ) {
        let partition = self.replicas.table.get_mut(&key);
        let Some(partition) = partition.filter(|it| it.snapshots.incomplete_below() == Some(known_from)) else {
            return;
        };
        let uploaded = match result {
            // A cut extent has no producer state.
            Ok(Response::Resumed(resumed)) if resumed.offset < known_from.0 || resumed.producers.is_empty() => {
                Err("no extent has it".to_owned())
            }
            Ok(Response::Resumed(resumed)) => snapshot::decode(&resumed.producers).map_err(|error| error.to_string()),
            Err(failure @ (Failure::Corrupt(_) | Failure::NotCovered(_))) => Err(failure.to_string()),
            _ => return self.retry_from_manifest(key),
        };

        let (name, index) = (&partition.name, key.index);
        match uploaded {
            Ok(uploaded) => {
                tracing::info!(
                    "{name}-{index} has no producer snapshot, and takes the state below offset {known_from} from the bucket"
                );
                partition.producers.add_batches_below(&uploaded, known_from.0);
            }
            Err(reason) => tracing::warn!(
                "{name}-{index} lacks the producer state below offset {known_from}: {reason}. A retry of such a batch may be \
                 appended again"
            ),
        }
        partition.snapshots.mark_complete();
    }
}

impl<C> Partition<C> {
    /// Whether `batch` may be the retry of one that the incomplete producer state lacks. If the records just below the local log
    /// are lost, so is their state, and there is nothing to wait for.
    #[cold]
    pub(in crate::partition) fn may_be_unknown_retry(&mut self, batch: &BatchSequence, now_ms: u64) -> bool {
        let is_in_sequence = self.producers.has_batches(batch.producer_id) && self.producers.check(batch).is_ok();
        !is_in_sequence
            && !self.confirm_producers()
            && self.tiered().is_some_and(|remote| now_ms < remote.unknown_retries_until_ms && remote.lost().is_none())
    }

    /// Returns whether the producer state is complete. It also is if the log has no uploaded records that it does not cover.
    pub(in crate::partition) fn confirm_producers(&mut self) -> bool {
        let is_complete =
            self.tiered().is_none() || self.snapshots.incomplete_below() <= Some(self.offsets.log_start());
        if is_complete {
            self.snapshots.mark_complete();
        }
        is_complete
    }
}
