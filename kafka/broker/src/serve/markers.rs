//! The markers of this shard's coordinator on their way to the leaders of their partitions: here, on other shards, on other brokers.

use crate::metadata::Coordinated;
use crate::partition::ask::{Ask, MarkAsk, PartTicket};
use crate::txn::coordinator::Markers;
use crate::txn::state::BUMPS_SINCE;
use crate::{Broker, PartitionKey, Store};
use protocol::ErrorCode;
use protocol::batch::Marker;
use std::collections::BTreeMap;

/// Markers, and the epoch of the coordinator that sends them.
pub(super) type Sent = (Markers, i32);

impl<S: Store> Broker<S> {
    /// Sends those for this broker, and adds the others to `remote`, by leader.
    pub(super) fn send_markers(&mut self, markers: &Markers, remote: &mut BTreeMap<i32, Vec<Sent>>) {
        let home = self.coordinator_key(Coordinated::Transactions, markers.home);
        // The markers of one that has resigned must not have its successor's epoch.
        let Some(coordinator_epoch) = self.partitions.leader_epoch(&home).filter(|_| self.partitions.leads(&home))
        else {
            return;
        };
        let ask = MarkAsk {
            producer_id: markers.producer_id,
            epoch: markers.epoch,
            marker: Marker { is_commit: markers.is_commit, coordinator_epoch },
            bumps_epoch: markers.version >= BUMPS_SINCE,
            may_be_stale: !self.image.is_alone(),
        };
        let none = || Markers { id: markers.id.clone(), partitions: Vec::new(), ..*markers };
        let (mut local, mut asks, mut others) = (none(), Vec::new(), BTreeMap::new());
        for at in &markers.partitions {
            match self.image.topic(&at.topic).and_then(|topic| topic.partition(at.partition)) {
                // Its records went with it (KAFKA-5202).
                None => self.transactions.coordinator.marked(self.now, &markers.id, markers.round, at, Ok(())),
                Some(state) if self.image.is_alone() || state.leader == self.settings.node_id => {
                    let key = PartitionKey { topic: state.topic_id, index: at.partition };
                    asks.push((
                        self.image.owner(key.topic, key.index, self.shards),
                        asks.len() as u32,
                        key,
                        Ask::MarkDecided(ask, markers.decided_ms),
                    ));
                    local.partitions.push(at.clone());
                }
                Some(state) => others.entry(state.leader).or_insert_with(none).partitions.push(at.clone()),
            }
        }
        others
            .into_iter()
            .for_each(|(leader, markers)| remote.entry(leader).or_default().push((markers, coordinator_epoch)));
        if !asks.is_empty() {
            let gather = self.gathers.next_id();
            self.transactions.marking.insert(gather, (local, asks.len()));
            self.ask_owners(gather, asks.into());
        }
    }

    /// A partition of this broker has answered; false if that was not to this shard's coordinator.
    pub(super) fn marker_told(&mut self, ticket: PartTicket, result: Result<(), ErrorCode>) -> bool {
        let Some((markers, open)) = self.transactions.marking.get_mut(&ticket.gather) else { return false };
        let at = &markers.partitions[ticket.slot as usize];
        self.transactions.coordinator.marked(self.now, &markers.id, markers.round, at, result);
        *open -= 1;
        if *open == 0 {
            self.transactions.marking.remove(&ticket.gather);
        }
        true
    }
}
