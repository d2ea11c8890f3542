//! Markers: whether a partition takes one, and appending it. A coordinator sends each until it hears that it is committed.

use crate::io::Now;
use crate::metadata::OFFSETS_TOPIC;
use crate::partition::produce::Outcome;
use crate::partition::produce::internal::AppendCallback;
use crate::partition::replica::{Partition, Role, Waiter, wait};
use crate::partition::request::{Acks, PartitionResponse, ProduceError, ReplyTo, TxnMarkerParams};
use crate::partition::transactions::OpenTransaction;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::Marker;
use protocol::region::revoked_from;

impl<S: Storage> Partitions<S> {
    pub(in crate::partition) fn try_mark(
        &mut self,
        now: Now,
        ticket: ReplyTo,
        key: PartitionKey,
        ask: &TxnMarkerParams,
        decided_ms: Option<i64>,
    ) -> Result<Outcome, ProduceError> {
        let TxnMarkerParams { producer_id, epoch, marker, .. } = *ask;
        let is_revocation = revoked_from(marker, 0).is_some();
        let timestamp_ms = decided_ms.filter(|_| marker.is_commit).unwrap_or(now.wall_ms);
        let partition = self.partition(&key)?;
        let open = partition.producers.transactions.open_of(producer_id);
        // A region that has become a follower ends the transactions that it has begun, for as long as the log is its own.
        if partition.is_read_only
            && partition.leader().is_ok()
            && !is_revocation
            && open.is_none_or(|open| open.first < partition.own_start(&self.store))
        {
            self.tell(ticket, PartitionResponse::WriteTxnMarker(Ok(())));
            return Ok(Outcome::Settled);
        }

        partition.check_appends(Acks::All)?;
        // The groups of a partition that is being read would not hear of it.
        let is_unread = || partition.pending.iter().any(|it| matches!(it.waiter, Waiter::Replay(_)));
        if &*partition.name == OFFSETS_TOPIC && (self.replays.contains_key(&partition.log) || is_unread()) {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        let placed = if is_revocation {
            partition.place_revocation(&self.store, marker)?
        } else {
            partition.check_marker(ask)?;
            marker
        };
        if let Outcome::Busy = self.store_own(key, &placed.to_batch(producer_id, epoch, timestamp_ms))? {
            return Ok(Outcome::Busy);
        }

        let Some(partition) = self.by_key.get_mut(&key) else { return Ok(Outcome::Settled) };
        if let Some(verifying) = partition.verifying.get_mut(&producer_id) {
            // The epoch of such a marker is that of the next transaction.
            verifying.is_overtaken |= !(ask.bumps_epoch && verifying.epoch == epoch);
        }
        let end = partition.offsets.end;
        if &*partition.name == OFFSETS_TOPIC {
            let then = AppendCallback::Marker { partition: key.index, producer_id, is_commit: marker.is_commit };
            wait(&mut partition.pending, end, Waiter::CallBack(then));
        }
        wait(&mut partition.pending, end, Waiter::Marker(ticket));
        Ok(Outcome::Settled)
    }

    /// Tells the operator of transactions that their coordinators should have ended long ago. One line speaks for all.
    pub(in crate::partition) fn warn_of_late_transactions(&self, now: Now) {
        let settings = &self.settings;
        let longest_ms = i64::from(settings.transaction_max_timeout_ms)
            .saturating_add_unsigned(settings.producer_id_expiration_check_interval_ms);
        let led = self.by_key.iter().filter(|(_, partition)| matches!(partition.role, Role::Leader(_)));
        let mut late = led.flat_map(|(key, partition)| {
            let producers = &partition.producers;
            let is_late =
                move |id| producers.seen_ms(id).is_none_or(|seen_ms| now.wall_ms.saturating_sub(seen_ms) > longest_ms);
            producers.transactions.open().filter(move |(id, _)| is_late(*id)).map(move |it| (key, &partition.name, it))
        });
        if let Some((key, name, (producer_id, open))) = late.next() {
            tracing::warn!(
                others = late.count(),
                "{name}-{}: the transaction of producer {producer_id} has exceeded transaction.max.timeout.ms, and \
                 blocks read_committed consumers at offset {}; run `ringlog transactions find-hanging`",
                key.index,
                open.first
            );
        }
    }

    /// The transactions that are open in a partition, by producer id.
    pub(crate) fn open_transactions(&self, key: &PartitionKey) -> impl Iterator<Item = (i64, OpenTransaction)> + '_ {
        self.by_key.get(key).into_iter().flat_map(|partition| partition.producers.transactions.open())
    }

    /// The transaction that a producer has open in a partition.
    pub(crate) fn open_transaction(&self, key: &PartitionKey, producer_id: i64) -> Option<OpenTransaction> {
        self.by_key.get(key)?.producers.transactions.open_of(producer_id)
    }
}

impl<C> Partition<C> {
    fn check_marker(&self, ask: &TxnMarkerParams) -> Result<(), ErrorCode> {
        if !(0..Marker::GAP_PRODUCER_ID).contains(&ask.producer_id) || ask.epoch < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        if ask.may_be_stale && ask.marker.coordinator_epoch < self.producers.coordinator_epoch(ask.producer_id) {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }
        let is_late = match self.producers.transactions.open_of(ask.producer_id) {
            Some(open) if ask.bumps_epoch && ask.epoch != i16::MAX => ask.epoch <= open.epoch,
            Some(open) => ask.epoch < open.epoch,
            None => self.producers.is_fenced(ask.producer_id, ask.epoch),
        };
        if is_late { Err(ErrorCode::InvalidProducerEpoch) } else { Ok(()) }
    }
}
