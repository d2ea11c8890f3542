//! A shard's replica fetchers, the counterpart of Kafka's `ReplicaFetcherManager`. They send Fetch requests to the leaders of the shard's
//! follower replicas, and pass the responses to `partition`, which appends or truncates.
//!
//! Each fetcher has its own connection and fetch session. For one leader there are separate fetchers for replicas in the ISR, for those
//! that are catching up, and for throttled ones, so that reads of old records do not delay acknowledgements.
//!
//! | Source | Fetches in flight | How the follower acknowledges |
//! |---|---|---|
//! | A Kafka leader | One, sent only once the whole log is durable | By the next fetch offset |
//! | A Ringlog leader | Several while records arrive | By its durable offset in the tagged field `FlushedOffset`, also in separate acknowledgements |
//! | A leader in the primary region | As many as `replication::wan` allows | Not at all: this broker is an observer there |
//!
//! A partition's *position* is its entry in a Fetch request: the fetch offset, the epochs and the durable offset.
//!
//! `assign` gives each partition a fetcher, `plan` decides what a fetcher may request, `send` sends it, and `response` handles the result.
//! `acknowledge` reports durable offsets ahead of the pipelined fetches. `references` downloads what a leader has left out.

mod acknowledge;
mod assign;
mod plan;
mod references;
pub(crate) mod repair;
mod response;
mod send;
mod state;
mod wan;

use crate::cluster::links::{Call, Channel, Outcome};
use crate::connections::sender::REPLICA_STATE_SINCE;
use crate::io::Timer;
use crate::metadata::MetadataImage;
use crate::partition::Partitions;
use crate::partition::repair::RepairFetch;
use crate::quota::Kind;
use crate::region::Peer;
use crate::relay::transfers::Transfers;
use crate::replication::assignment::FetcherIds;
use crate::replication::session::Positions;
use crate::replication::throttle::Throttle;
use crate::replication::wan::Scheduler;
use crate::settings::ClusterSettings;
use crate::{Chunk, PartitionKey, Storage};
use acknowledge::DurableAcks;
use protocol::messages::fetch::PartitionData;
use protocol::messages::{ApiVersionsRequest, FetchRequest, FetchResponse};
use protocol::{ErrorCode, VersionRange};
use rustc_hash::FxHashMap;
use send::FetchRound;
use state::Fetcher;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Identifies a fetcher: the leader's broker id, and the connection to that leader that the fetcher uses.
type FetcherKey = (i32, Channel);

type Context<'a> = crate::cluster::context::Context<'a, FetchCall>;

/// The purpose of a request to a leader. It is returned with the response.
#[derive(Debug)]
pub(crate) enum FetchCall {
    /// A fetch for records.
    Fetch { fetcher: FetcherKey, sent_ms: u64 },
    /// A fetch that requests no records, and only acknowledges what has become durable.
    DurableAck { leader: i32, positions: Positions },
    /// A ListOffsets request for the leader's log start offsets, after fetches from these positions got OFFSET_OUT_OF_RANGE.
    LogStartOffsets(Positions),
    /// A ListOffsets request for the leader's local log start offsets, after OFFSET_MOVED_TO_TIERED_STORAGE.
    LocalStartOffsets(Positions),
    /// An ApiVersions request that makes a Ringlog leader complete the delayed fetches ahead of it.
    Interrupt,
    /// An ApiVersions request that measures the round-trip time to a leader in the primary region.
    RoundTrip { leader: i32 },
    /// A fetch for the repair of a damaged replica.
    Repair(RepairFetch),
}

/// The replica fetchers of one shard.
///
/// Calling order: report changes with [`Fetchers::reassign`] and [`Fetchers::apply_image`], and responses with
/// [`Fetchers::handle_response`]; then call [`Fetchers::drive`] once per `Input::Tick`.
#[derive(Debug, Default)]
pub(crate) struct Fetchers {
    by_key: BTreeMap<FetcherKey, Fetcher>,
    /// The inverse of all `Fetcher::partitions`.
    by_partition: FxHashMap<PartitionKey, FetcherKey>,
    /// Which of a leader's `num.replica.fetchers` fetchers each partition uses.
    fetcher_ids: FetcherIds,
    /// For each leader in the primary region: which WAN queue each partition uses, and how much each queue may request.
    schedulers: HashMap<i32, Scheduler>,
    durable_acks: DurableAcks,
    /// The leaders that lack the inter-broker listener. Each has been logged once.
    leaders_without_listener: BTreeSet<i32>,
    /// The partitions that may belong to another fetcher now.
    to_assign: BTreeSet<PartitionKey>,
    /// Any partition may belong to another fetcher now, because the brokers or the primary region's leaders have changed.
    needs_full_reassignment: bool,
    /// Enforces `follower.replication.throttled.rate`.
    throttle: Throttle,
    /// A fetch from the primary region has failed in a way that outdated metadata of that region may explain.
    needs_region_refresh: bool,
    /// The bucket has not failed this shard lately.
    accepts_references: bool,
    /// The sum of all `Fetcher::held`.
    held_count: usize,
}

impl Fetchers {
    /// Whether the leader of some in-sync replica of this shard has not responded for `for_ms`.
    pub(crate) fn has_silent_leader(&self, for_ms: u64, now_ms: u64) -> bool {
        self.by_key.iter().any(|((_, channel), fetcher)| {
            channel.is_in_sync()
                && !fetcher.partitions.is_empty()
                && fetcher.awaiting_response_since_ms.is_some_and(|ms| now_ms >= ms + for_ms)
        })
    }

    /// Whether the primary region's metadata should be refreshed. Resets the flag.
    pub(crate) fn take_region_refresh(&mut self) -> bool {
        std::mem::take(&mut self.needs_region_refresh)
    }

    /// Applies a metadata change that affects all partitions.
    pub(crate) fn apply_image(&mut self, old: &MetadataImage, new: &MetadataImage, now_ms: u64) {
        self.throttle.configure(new, Kind::ReplicationIn, now_ms);
        self.needs_full_reassignment |= !new.has_same_members(old) || new.supports_relay() != old.supports_relay();
    }

    /// Handles the response to a request of these fetchers, or its failure.
    pub(crate) fn handle_response(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        call: FetchCall,
        outcome: &Outcome<impl Chunk>,
        transfers: &mut Transfers,
        cluster: &ClusterSettings,
    ) {
        if let FetchCall::Fetch { fetcher: key @ (_, Channel::Relayed(_)), sent_ms } = call
            && self.hold_response(key, sent_ms, outcome, transfers)
        {
            return;
        }
        match call {
            FetchCall::Fetch { fetcher, sent_ms } => match outcome.read(FetchResponse::decode) {
                Ok(response) if response.error_code == ErrorCode::None.code() => {
                    self.handle_fetch_response(cx, partitions, fetcher, sent_ms, &response, cluster);
                }
                _ => self.handle_fetch_failure(fetcher, cluster, cx.now.mono_ms),
            },
            FetchCall::DurableAck { leader, positions } => {
                self.durable_acks.handle_completion(leader);
                match outcome.read(FetchResponse::decode) {
                    Ok(response) => response::handle_durable_ack(partitions, &positions, &response),
                    // The next fetches must list the durable offsets instead.
                    Err(_) => self.by_key.values_mut().for_each(|fetcher| fetcher.refresh_due_ms = 0),
                }
            }
            FetchCall::LogStartOffsets(positions) => {
                response::handle_start_offsets(cx.image, &positions, outcome, |key, position, start| {
                    partitions.handle_leader_log_start(key, position, start);
                });
            }
            FetchCall::LocalStartOffsets(positions) => {
                response::handle_start_offsets(cx.image, &positions, outcome, |key, position, start| {
                    partitions.handle_leader_local_start(key, position, start);
                });
            }
            FetchCall::Interrupt => {}
            FetchCall::RoundTrip { leader } => self.handle_round_trip(cx, leader, outcome),
            FetchCall::Repair(fetch) => repair::handle_response(partitions, fetch, outcome),
        }
    }

    /// Sends the fetches and acknowledgements that are due. `primary` is the region that this one follows, if any.
    pub(crate) fn drive(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        primary: Option<&Peer>,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) {
        let changed_followers = std::mem::take(&mut partitions.changed_followers);
        self.assign_fetchers(cx, partitions, primary, cluster);

        // A fetcher without partitions stays until its last response arrives, so that the response cannot reach a new
        // fetcher with the same key.
        self.by_key.retain(|_, fetcher| fetcher.session.has_fetch_in_flight() || !fetcher.partitions.is_empty());
        while let Some(key) = partitions.poll_fetch_position_change() {
            if let Some(fetcher) = self.by_partition.get(&key).and_then(|it| self.by_key.get_mut(it)) {
                fetcher.positions_to_refresh.insert(key);
            }
        }

        let mut round = FetchRound::new(cx, partitions, timer, &self.throttle, &changed_followers, cluster);
        round.accepts_references = self.accepts_references;
        for (&key, fetcher) in &mut self.by_key {
            let (leader, channel) = key;
            match channel.cross_region_queue() {
                Some(queue) => round.fetch_from_region(key, fetcher, queue, self.schedulers.get(&leader)),
                None if round.is_ringlog(leader) => round.fetch_from_ringlog(key, fetcher, &mut self.durable_acks),
                None => round.fetch_from_kafka(key, fetcher),
            }
        }
        round.send_durable_acks(&mut self.durable_acks);
    }
}

/// The partitions of a response.
fn partition_data<'r, 'a>(
    response: &'r FetchResponse<'a>,
) -> impl Iterator<Item = (PartitionKey, &'r PartitionData<'a>)> {
    response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|data| (PartitionKey { topic: topic.topic_id, index: data.partition_index }, data))
    })
}

/// The cheapest request: ApiVersions v0.
fn ping() -> Call {
    Call { versions: VersionRange::new(0, 0), ..Call::of(ApiVersionsRequest::default()) }
}

/// Wraps a request that has its replica id in `replica_state`. Below Fetch v15, the id moves to `replica_id`.
fn fetch_call(request: FetchRequest<'static>) -> Call {
    Call::with_version_adapter(request, |request, version| {
        if version < REPLICA_STATE_SINCE {
            request.replica_id = std::mem::take(&mut request.replica_state).replica_id;
        }
    })
}
