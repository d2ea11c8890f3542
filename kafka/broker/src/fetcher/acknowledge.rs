//! Reports durable offsets to Ringlog leaders, ahead of the fetches that repeat them.
//!
//! | Way | Messages | When |
//! |---|---|---|
//! | One-way, on the fetcher's connection | None of its own: it shares a packet with the next fetch | In an ISR above min ISR, if the responses are small and the connection is ready |
//! | A fetch for no records, on another connection | A request and a response | Otherwise, and with a leader of release 0.4 or earlier |
//!
//! Neither is resent: after a failure, the next fetch lists the same offsets. A one-way acknowledgement is lost only with its connection.
//!
//! The reasons for an ordinary fetch:
//!
//! | When | Why |
//! |---|---|
//! | The leader is release 0.4 or earlier | It would queue the request, and respond to it |
//! | The ISR is no larger than `min.insync.replicas` | After a failover the high watermark could not advance, so the follower needs it from the response |
//! | The connection has delivered no records yet | The metadata may describe an earlier process at that address |
//! | The last response with records had over 1 MiB, or 32 acknowledgements have followed it | The leader may stop reading the connection |
//! | The connection is being opened, or re-authenticates | It sends no requests meanwhile |
//! | The replica is outside the ISR | A throttled fetcher must have only one fetch in flight |
//!
//! The leader closes a connection that sends one-way acknowledgements without being an authorized replica, or over 256
//! times between two fetches.

use super::send::FetchRound;
use super::state::Fetcher;
use super::{FetchCall, FetcherKey, fetch_call};
use crate::cluster::links::{Call, Channel};
use crate::limits::{ONE_WAY_ACK_RESPONSE_BYTES_MAX, ONE_WAY_ACKS_MAX};
use crate::metadata::MetadataImage;
use crate::replication::session::{Positions, fetch_topics};
use crate::{PartitionKey, Storage};
use protocol::VersionRange;
use protocol::internal::acknowledgement::{MAX_WAIT_MS, VERSION};
use protocol::messages::FetchRequest;
use raft::Address;
use std::collections::{BTreeMap, BTreeSet};

/// The durable offsets that have to be reported on the leaders' [`Channel::Acknowledgements`].
#[derive(Debug, Default)]
pub(super) struct DurableAcks {
    /// For each leader: its address, and the partitions whose durable offsets may be higher than it knows.
    unsent: BTreeMap<i32, (Address, BTreeSet<PartitionKey>)>,
    /// The leaders with an acknowledgement in flight. Further ones are batched until it completes.
    in_flight: BTreeSet<i32>,
}

impl DurableAcks {
    /// The acknowledgement in flight has ended, with a response or without.
    pub(super) fn handle_completion(&mut self, leader: i32) {
        self.in_flight.remove(&leader);
    }
}

/// How many one-way acknowledgements a fetcher may send until its next response with records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OneWayBudget(u8);

impl OneWayBudget {
    /// Only records renew the budget. They show that the leader is in the epoch that the metadata has, so its features are too.
    pub(super) fn handle_response(&mut self, record_bytes: usize) {
        if record_bytes > 0 {
            self.0 = if record_bytes <= ONE_WAY_ACK_RESPONSE_BYTES_MAX { ONE_WAY_ACKS_MAX } else { 0 };
        }
    }

    /// The next connection may reach another release at the same address.
    pub(super) fn handle_failure(&mut self) {
        self.0 = 0;
    }
}

impl<S: Storage> FetchRound<'_, '_, S> {
    /// Acknowledges the fetcher's partitions that have changed. Returns true if that was sent on the fetcher's connection, and
    /// false if there was nothing to send, or it was queued in `acks`.
    pub(super) fn acknowledge(
        &mut self,
        (leader, channel): FetcherKey,
        fetcher: &mut Fetcher,
        acks: &mut DurableAcks,
    ) -> bool {
        let changed = self.changed_followers.iter().filter(|key| fetcher.partitions.contains_key(key));
        let changed: Vec<PartitionKey> = changed.copied().collect();
        if changed.is_empty() {
            return false;
        }

        if channel.is_in_sync()
            && fetcher.one_way_budget.0 > 0
            && self.cx.image.takes_one_way_acks(leader)
            && changed.iter().all(|key| exceeds_min_isr(self.cx.image, *key))
        {
            let positions = self.positions_of(changed.iter().copied());
            let request = FetchRequest { max_wait_ms: MAX_WAIT_MS, ..self.request_for(&positions) };
            let call = Call { versions: VersionRange::new(VERSION, VERSION), ..Call::of(request) };
            if self.cx.links.send_one_way(&fetcher.leader_address, channel, call) {
                fetcher.one_way_budget.0 -= 1;
                return true;
            }
        }

        let first = || (fetcher.leader_address.clone(), BTreeSet::new());
        acks.unsent.entry(leader).or_insert_with(first).1.extend(changed);
        false
    }

    /// Sends each leader one fetch with the queued partitions, unless the previous one is still in flight. It requests no
    /// records, and does not wait.
    pub(super) fn send_durable_acks(&mut self, acks: &mut DurableAcks) {
        let deadline_ms = self.timer.now_ms + self.config.timeout_ms();
        for (leader, (address, keys)) in acks.unsent.extract_if(.., |leader, _| acks.in_flight.insert(*leader)) {
            let positions = self.positions_of(keys.into_iter());
            let call = fetch_call(self.request_for(&positions));
            let purpose = FetchCall::DurableAck { leader, positions };
            self.cx.links.call(&address, Channel::Acknowledgements, call, purpose, deadline_ms);
        }
    }

    fn positions_of(&mut self, keys: impl ExactSizeIterator<Item = PartitionKey>) -> Positions {
        let mut positions = Positions::with_capacity(keys.len());
        positions.extend(keys.filter_map(|key| Some((key, self.partitions.next_fetch(&key, self.timer)?))));
        positions
    }

    fn request_for(&self, positions: &Positions) -> FetchRequest<'static> {
        FetchRequest {
            replica_state: self.this_replica.clone(),
            topics: fetch_topics(positions.iter().cloned()),
            ..FetchRequest::default()
        }
    }
}

/// Whether the next leader could advance its high watermark without the current one. If not, it would serve only the records that it
/// knows to be committed, so a follower needs the high watermark that comes with a response.
fn exceeds_min_isr(image: &MetadataImage, key: PartitionKey) -> bool {
    let Some(topic) = image.topic_by_id(key.topic) else { return false };
    topic.partition(key.index).is_some_and(|state| state.isr.len() > topic.min_isr(state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_failure_only_a_small_response_with_records_renews_the_budget() {
        for (record_bytes, expected) in [(0, 0), (1, ONE_WAY_ACKS_MAX), (ONE_WAY_ACK_RESPONSE_BYTES_MAX + 1, 0)] {
            let mut budget = OneWayBudget(ONE_WAY_ACKS_MAX);
            budget.handle_failure();
            budget.handle_response(record_bytes);
            assert_eq!(budget.0, expected);
        }
    }
}
