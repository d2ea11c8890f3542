//! The state of one replica fetcher: its partitions, its fetch session, and whether its fetches in flight are still useful.

use super::acknowledge::OneWayBudget;
use super::references::HeldResponse;
use crate::io::{BrokerEpoch, LeaderEpoch, PartitionEpoch, Timer};
use crate::partition::Partitions;
use crate::replication::session::FetchSessionHandler;
use crate::{PartitionKey, Storage};
use protocol::messages::fetch::FetchPartition;
use raft::Address;
use rustc_hash::FxHashMap;
use std::collections::{BTreeSet, VecDeque};

/// Whether the fetches in flight still request what the fetcher needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pipeline {
    /// They do, so more may be pipelined behind them.
    #[default]
    Current,
    /// A partition was added, or its position has changed. The pipeline must drain before the next fetch.
    NeedsDrain,
    /// Like `NeedsDrain`, but the fetcher has already told the leader to complete the fetches in flight, or has closed
    /// the connection.
    Interrupted,
}

/// The epoch under which a partition was assigned. When it changes, the leader needs a new fetch at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AssignedEpoch {
    Leader(LeaderEpoch),
    /// For a replica outside the ISR, which the leader admits only after a fetch with the current partition epoch.
    Partition(PartitionEpoch),
}

/// Fetches a set of partitions from one leader over one connection, like a `ReplicaFetcherThread`. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    pub(super) leader_address: Address,
    pub(super) leader_broker_epoch: BrokerEpoch,
    pub(super) partitions: FxHashMap<PartitionKey, AssignedEpoch>,
    /// The partitions whose position in `session` may be outdated.
    pub(super) positions_to_refresh: BTreeSet<PartitionKey>,
    /// From when a pipelined fetch lists the positions again. Until then they have only advanced with the responses.
    pub(super) refresh_due_ms: u64,
    pub(super) session: FetchSessionHandler,
    pub(super) pipeline: Pipeline,
    /// The last backoff after a failed fetch; 0 after a successful one.
    pub(super) backoff_ms: u64,
    pub(super) backoff_until_ms: u64,
    /// From when the fetch in flight to a Kafka leader may be abandoned if it is outdated. `None` if it may not.
    pub(super) abandon_from_ms: Option<u64>,
    /// When the first fetch since the last response was sent.
    pub(super) awaiting_response_since_ms: Option<u64>,
    pub(super) one_way_budget: OneWayBudget,
    /// The responses that wait for a download, or behind one, oldest first.
    pub(super) held: VecDeque<HeldResponse>,
}

impl Fetcher {
    /// Stops pipelining until the fetches in flight have ended.
    pub(super) fn stop_pipelining(&mut self) {
        if self.pipeline == Pipeline::Current {
            self.pipeline = Pipeline::NeedsDrain;
        }
    }

    /// Whether outdated fetches are in flight, and have not been interrupted yet.
    pub(super) fn has_outdated_fetches(&self) -> bool {
        self.pipeline == Pipeline::NeedsDrain && self.session.has_fetch_in_flight()
    }

    /// Whether to send another fetch behind those in flight.
    pub(super) fn can_pipeline(&self, in_flight_max: usize) -> bool {
        self.session.has_fetch_in_flight()
            && self.pipeline == Pipeline::Current
            && self.session.can_pipeline(in_flight_max)
    }

    /// Copies `positions_to_refresh` from the logs into the session. Returns whether a fetch may be sent.
    ///
    /// `adapt` adjusts a position for the leader, and returns false if no fetch may be sent with it yet. `backoffs` is
    /// set to wake when the first backoff of a partition ends.
    pub(super) fn refresh_positions<S: Storage>(
        &mut self,
        partitions: &mut Partitions<S>,
        backoffs: &mut Timer,
        adapt: impl Fn(&Partitions<S>, &PartitionKey, &mut FetchPartition) -> bool,
    ) -> bool {
        let mut are_all_ready = true;
        self.positions_to_refresh.retain(|key| {
            let mut backoff = Timer { now_ms: backoffs.now_ms, wake_ms: u64::MAX };
            let mut position = partitions.next_fetch(key, &mut backoff);
            let is_ready = position.as_mut().is_none_or(|position| adapt(partitions, key, position));
            self.session.set_position(*key, position);
            partitions.track_fetch_position(key);
            are_all_ready &= is_ready;
            // Called only to schedule a wake-up for the end of the backoff.
            backoffs.is_due(backoff.wake_ms);

            // A partition that is backing off stays in the set, because the end of a backoff is not reported as a change.
            !is_ready || backoff.wake_ms != u64::MAX
        });

        // Debug builds compare the incremental updates with a full scan.
        if partitions.is_cross_checked() {
            for key in self.partitions.keys() {
                let mut position = partitions.next_fetch(key, &mut Timer { ..*backoffs });
                position.iter_mut().for_each(|position| _ = adapt(partitions, key, position));
                assert_eq!(self.session.position(key), position.as_ref(), "{key:?}: the fetcher has missed a change");
            }
        }
        are_all_ready && !self.session.is_empty()
    }
}
