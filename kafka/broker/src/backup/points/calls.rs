//! The controller's requests to its own brokers. They go to every broker at once, and the sampler waits for all responses.

use super::Context;
use crate::cluster::links::{Call, Channel, IN_PROCESS, Outcome};
use crate::io::LeaderEpoch;
use crate::metadata::MetadataImage;
use crate::partition::list_offsets::{BACKED_UP_END, EARLIEST, LATEST};
use crate::region::error_name;
use crate::region::sample::{list_ends, listed_offsets};
use crate::{Chunk, PartitionKey};
use protocol::ErrorCode;
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use std::collections::BTreeMap;

pub(super) type Offsets = BTreeMap<PartitionKey, i64>;

/// A request to a local broker, with the run that made it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SampleCall {
    pub(super) run: u64,
    pub(super) kind: CallKind,
}

/// What a request is about.
#[derive(Clone, Copy, Debug)]
pub(super) enum CallKind {
    Listing,
    Permission,
    /// At this broker.
    Groups(i32),
    GroupOffsets,
    ShareOffsets,
    Transactions,
    Producers,
}

/// An offset that every partition's leader knows.
#[derive(Clone, Copy, Debug)]
pub(super) enum Listing {
    LogStart,
    LastStable,
    HighWatermark,
    BackedUpEnd,
}

#[derive(Debug, Default)]
pub(super) struct Calls {
    /// Returned with each response, so that those of an earlier sampler are dropped.
    run: u64,
    outstanding: usize,
    listed: Offsets,
    /// The last error that retrying does not fix.
    refusal: Option<String>,
}

impl Calls {
    pub(super) fn new(run: u64) -> Calls {
        Calls { run, ..Calls::default() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.outstanding == 0
    }

    /// Returns false if the broker is down.
    pub(super) fn send(&mut self, cx: &mut Context<'_>, broker: i32, call: Call, call_kind: CallKind) -> bool {
        // A standalone broker has no address of its own that it could connect to.
        let settings = cx.image.settings();
        let is_own = broker == settings.node_id && settings.cluster().is_broker;
        let Some(to) = (if is_own { Some(IN_PROCESS) } else { cx.image.broker_address(broker) }) else { return false };

        if let Some(fault) = cx.links.fault(&to) {
            self.refusal = Some(format!(
                "the controller cannot reach broker {broker} at {to}: {fault}. It needs the TLS and SASL settings of the \
                 inter-broker listener"
            ));
        }
        self.outstanding += 1;
        cx.call(&to, Channel::Backup, call, SampleCall { run: self.run, kind: call_kind });
        true
    }

    /// Asks the leaders of the wanted partitions. [`Calls::take_listed`] then has the offsets of those that responded.
    pub(super) fn list(&mut self, cx: &mut Context<'_>, listing: Listing, is_wanted: &dyn Fn(PartitionKey) -> bool) {
        for (leader, partitions) in by_leader(cx.image, is_wanted) {
            let call = match listing {
                Listing::LogStart => cx.list_call(&partitions, EARLIEST),
                Listing::HighWatermark => cx.list_call(&partitions, LATEST),
                Listing::BackedUpEnd => cx.list_call(&partitions, BACKED_UP_END),
                Listing::LastStable => {
                    let request = list_ends(&partitions, &|id| cx.image.topic_name(id));
                    Call::of(ListOffsetsRequest { isolation_level: 1, ..request })
                }
            };
            self.send(cx, leader, call, CallKind::Listing);
        }
    }

    pub(super) fn take_listed(&mut self) -> Offsets {
        std::mem::take(&mut self.listed)
    }

    pub(super) fn take_refusal(&mut self) -> Option<String> {
        self.refusal.take()
    }

    /// Call it for every response.
    pub(super) fn handle_completed(&mut self) {
        self.outstanding -= 1;
    }

    pub(super) fn handle_listing(&mut self, image: &MetadataImage, outcome: &Outcome<impl Chunk>) {
        let response = outcome.read(ListOffsetsResponse::decode).unwrap_or_default();
        self.listed.extend(listed_offsets(&response, &|name| image.topic(name).map(|topic| topic.id)));
        for topic in &response.topics {
            topic.partitions.iter().for_each(|it| self.note_error("topic", &topic.name, it.error_code));
        }
    }

    pub(super) fn note_error(&mut self, kind: &str, name: &str, code: i16) {
        let advice = match ErrorCode::try_from(code) {
            Ok(code) if code == ErrorCode::None || code.is_retriable() => return,
            Ok(
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed,
            ) => "; add the controllers' principal to super.users on the brokers",
            _ => "",
        };
        self.refusal = Some(format!("a broker returns {} for {kind} {name:?}{advice}", error_name(code)));
    }
}

/// Every partition, also of internal topics, with its leader or -1.
pub(super) fn leaders(image: &MetadataImage) -> impl Iterator<Item = (PartitionKey, i32)> {
    image.partitions().map(|it| (PartitionKey { topic: it.topic_id, index: it.partition_id }, it.leader))
}

/// The wanted partitions that have a leader, with their leader epochs.
pub(super) fn by_leader(
    image: &MetadataImage,
    is_wanted: &dyn Fn(PartitionKey) -> bool,
) -> BTreeMap<i32, Vec<(PartitionKey, LeaderEpoch)>> {
    let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for partition in image.partitions().filter(|partition| partition.leader >= 0) {
        let key = PartitionKey { topic: partition.topic_id, index: partition.partition_id };
        if is_wanted(key) {
            by_leader.entry(partition.leader).or_default().push((key, LeaderEpoch(partition.leader_epoch)));
        }
    }
    by_leader
}

/// `orders-3`.
pub(super) fn partition_name(image: &MetadataImage, key: PartitionKey) -> String {
    format!("{}-{}", image.topic_name(key.topic), key.index)
}
