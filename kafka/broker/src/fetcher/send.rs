//! Sends a fetcher's requests, with one function for each kind of leader.
//!
//! A fetch that the leader has delayed waits only for the partitions that it requested. When a fetcher gets a new
//! partition, or a position changes, its fetches in flight are outdated, and each kind of leader needs a different way
//! to end them early.

use super::acknowledge::DurableAcks;
use super::plan::{FetchConfig, FetchPlan, Source};
use super::state::{Fetcher, Pipeline};
use super::{Context, FetchCall, FetcherKey, fetch_call, ping};
use crate::cluster::health::DirHealth;
use crate::cluster::links::Channel;
use crate::connections::sender::OBSERVER;
use crate::io::Timer;
use crate::limits::{KAFKA_LONG_POLL_AFTER_MS, POSITION_REFRESH_MS};
use crate::partition::Partitions;
use crate::replication::throttle::Throttle;
use crate::replication::wan::{Queue, Scheduler};
use crate::settings::ClusterSettings;
use crate::{PartitionKey, Storage};
use protocol::messages::FetchRequest;
use protocol::messages::fetch::ReplicaState;
use std::collections::BTreeSet;

/// What all fetchers share during one [`Fetchers::drive`](super::Fetchers::drive).
pub(super) struct FetchRound<'a, 'cx, S: Storage> {
    pub(super) cx: &'a mut Context<'cx>,
    pub(super) partitions: &'a mut Partitions<S>,
    pub(super) timer: &'a mut Timer,
    throttle: &'a Throttle,
    /// The follower replicas whose state has changed since the last round, such as by a truncation, or by a higher
    /// durable offset or log start offset.
    pub(super) changed_followers: &'a BTreeSet<PartitionKey>,
    pub(super) config: FetchConfig,
    pub(super) this_replica: ReplicaState,
    has_full_disk: bool,
    pub(super) accepts_references: bool,
}

impl<'a, 'cx, S: Storage> FetchRound<'a, 'cx, S> {
    pub(super) fn new(
        cx: &'a mut Context<'cx>,
        partitions: &'a mut Partitions<S>,
        timer: &'a mut Timer,
        throttle: &'a Throttle,
        changed_followers: &'a BTreeSet<PartitionKey>,
        cluster: &ClusterSettings,
    ) -> Self {
        let replica_id = cx.settings.node_id;
        let this_replica = ReplicaState { replica_id, replica_epoch: cx.image.broker_epoch(replica_id) };
        let has_full_disk = cx.image.health().has(DirHealth::Full);
        let config = FetchConfig::of(cluster);
        FetchRound {
            cx,
            partitions,
            timer,
            throttle,
            changed_followers,
            config,
            this_replica,
            has_full_disk,
            accepts_references: false,
        }
    }

    pub(super) fn is_ringlog(&self, broker: i32) -> bool {
        self.cx.image.is_ringlog(broker)
    }

    /// Fetches from an Apache Kafka leader, one request at a time.
    pub(super) fn fetch_from_kafka(&mut self, key @ (_, channel): FetcherKey, fetcher: &mut Fetcher) {
        if self.is_ready_to_start(channel, fetcher) {
            let plan = self.local_plan(Source::Kafka, channel);
            return self.send_fetches(key, fetcher, &plan);
        }

        // A Kafka leader's delayed fetch cannot be interrupted. A newly assigned partition is not fetched until it
        // ends, which delays that partition's acks=all produces. So the fetch is abandoned by closing its connection.
        if channel.is_in_sync()
            && fetcher.has_outdated_fetches()
            && fetcher.abandon_from_ms.is_some_and(|ms| self.timer.is_due(ms))
        {
            self.cx.links.disconnect(&|address, of| *address == fetcher.leader_address && of == channel);
            fetcher.pipeline = Pipeline::Interrupted;
        }
    }

    /// Fetches from a Ringlog leader, with pipelining, and acknowledges newly durable records.
    pub(super) fn fetch_from_ringlog(&mut self, key: FetcherKey, fetcher: &mut Fetcher, acks: &mut DurableAcks) {
        let (leader, channel) = key;
        let plan = self.local_plan(Source::Ringlog, channel);
        if self.is_ready_to_start(channel, fetcher) {
            // The leader reads this fetch at once, so its durable offsets are the acknowledgement.
            return self.send_fetches(key, fetcher, &plan);
        }

        // The leader reads a pipelined fetch only after those ahead of it, so durable offsets are reported separately. A spare
        // fetch shares the packet of a one-way acknowledgement. The pipeline is then still full after the next response, and
        // needs no packet until those records are acknowledged in turn.
        let plan = if self.acknowledge(key, fetcher, acks) { plan.with_spare_fetch() } else { plan };

        // The leader has the progress of an in-sync replica from its own responses and from the acknowledgements.
        let may_omit_positions = self.timer.now_ms < fetcher.refresh_due_ms
            && channel.is_in_sync()
            && self.cx.image.takes_one_way_acks(leader);
        if may_omit_positions {
            while fetcher.can_pipeline(plan.in_flight_max) {
                let request = fetcher.session.build_continuation();
                self.send_fetch(key, fetcher, &plan, plan.wait_ms_max as i32, request);
            }
        } else if fetcher.can_pipeline(plan.in_flight_max) {
            self.send_fetches(key, fetcher, &plan);
        }
        self.interrupt_if_outdated(channel, fetcher, &plan);
    }

    /// Fetches one queue from a leader in the primary region, as an observer.
    pub(super) fn fetch_from_region(
        &mut self,
        key @ (_, channel): FetcherKey,
        fetcher: &mut Fetcher,
        queue: Queue,
        scheduler: Option<&Scheduler>,
    ) {
        let mut plan = FetchPlan::new(Source::Region(queue), &self.config);
        if let Some(scheduler) = scheduler {
            plan = plan.with_window(scheduler.limits(queue));
            // A partition that was just added must not wait behind delayed fetches, so they are interrupted. With a
            // backlog, fetches are not delayed anyway.
            if fetcher.session.has_queued_addition() && !scheduler.is_backlogged(queue) {
                fetcher.stop_pipelining();
            }
        }

        if self.is_ready_to_start(channel, fetcher) {
            return self.send_fetches(key, fetcher, &plan);
        }
        if fetcher.can_pipeline(plan.in_flight_max) {
            self.send_fetches(key, fetcher, &plan);
        }
        self.interrupt_if_outdated(channel, fetcher, &plan);
    }

    /// The plan for a leader of this cluster.
    fn local_plan(&self, source: Source, channel: Channel) -> FetchPlan {
        let plan = FetchPlan::new(source, &self.config);
        match channel {
            Channel::Throttled => plan.throttled(self.throttle.fetch_bytes(self.timer.now_ms)),
            Channel::Relayed(_) => plan.relayed(self.accepts_references),
            _ => plan,
        }
    }

    /// Whether the fetcher has nothing in flight, and neither a backoff nor the throttle delays its next fetch.
    fn is_ready_to_start(&mut self, channel: Channel, fetcher: &Fetcher) -> bool {
        let throttled_until_ms = if channel == Channel::Throttled { self.throttle.throttled_until_ms() } else { 0 };
        !fetcher.session.has_fetch_in_flight() && self.timer.is_due(fetcher.backoff_until_ms.max(throttled_until_ms))
    }

    /// Updates the fetch positions, and sends as many fetches as the plan allows.
    fn send_fetches(&mut self, key: FetcherKey, fetcher: &mut Fetcher, plan: &FetchPlan) {
        let now_ms = self.timer.now_ms;
        let is_first = !fetcher.session.has_fetch_in_flight();
        let (may_send, backoff_end_ms) = self.refresh_positions(fetcher, plan);
        if is_first && !may_send {
            return;
        }

        // The fetch after an abandoned one always runs to completion. Otherwise frequent changes could starve the
        // fetcher.
        let may_abandon = plan.source == Source::Kafka && fetcher.pipeline != Pipeline::Interrupted;
        fetcher.abandon_from_ms = may_abandon.then_some(now_ms + KAFKA_LONG_POLL_AFTER_MS);
        fetcher.refresh_due_ms = if backoff_end_ms == u64::MAX { now_ms + POSITION_REFRESH_MS } else { 0 };

        // If a position has changed, the fetches in flight are outdated, and delay the new ones.
        let is_current = is_first || fetcher.session.expects_desired_positions();
        fetcher.pipeline = if is_current { Pipeline::Current } else { Pipeline::NeedsDrain };

        // The fetch must return by the time that a partition which is backing off can be fetched again.
        let max_wait_ms = plan.wait_ms_max.min(backoff_end_ms - now_ms) as i32;
        while !fetcher.session.has_fetch_in_flight() || fetcher.can_pipeline(plan.in_flight_max) {
            let request = fetcher.session.build_request();
            self.send_fetch(key, fetcher, plan, max_wait_ms, request);
        }
    }

    /// Updates the fetch positions in the fetcher's session. Returns whether they are all ready to be sent, and when the first
    /// backoff of a partition ends, or `u64::MAX`. A wake-up is scheduled for that time.
    fn refresh_positions(&mut self, fetcher: &mut Fetcher, plan: &FetchPlan) -> (bool, u64) {
        let has_full_disk = self.has_full_disk;

        // The round's timer also has other deadlines, so a separate one finds the earliest backoff.
        let mut backoffs = Timer::new(self.cx.now);
        let may_send = fetcher.refresh_positions(self.partitions, &mut backoffs, |partitions, partition, position| {
            let is_ready = plan.adapt(position);
            // A replica on a full disk fetches no records. The response still raises its log start offset, which frees space.
            if has_full_disk && partitions.stays_out_of_isr(partition) {
                position.partition_max_bytes = 0;
            }
            is_ready
        });

        self.timer.wake_at(backoffs.wake_ms);
        (may_send, backoffs.wake_ms)
    }

    /// Completes and sends the next request of the fetcher's session.
    fn send_fetch(
        &mut self,
        key @ (_, channel): FetcherKey,
        fetcher: &mut Fetcher,
        plan: &FetchPlan,
        max_wait_ms: i32,
        request: FetchRequest<'static>,
    ) {
        let replica_state = match plan.source {
            Source::Kafka | Source::Ringlog => self.this_replica.clone(),
            Source::Region(_) => ReplicaState { replica_id: OBSERVER, replica_epoch: -1 },
        };
        let request = FetchRequest {
            replica_state,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: plan.response_bytes_max(request.session_epoch),
            rack_id: plan.rack_id().into(),
            ..request
        };

        let sent_ms = self.timer.now_ms;
        fetcher.awaiting_response_since_ms.get_or_insert(sent_ms);
        let purpose = FetchCall::Fetch { fetcher: key, sent_ms };
        self.cx.links.call(&fetcher.leader_address, channel, fetch_call(request), purpose, sent_ms + plan.timeout_ms);
    }

    /// Makes a Ringlog leader complete the fetches in flight if they are outdated. It sends ApiVersions, which overtakes
    /// queued fetches (`connections::follower_wait`).
    fn interrupt_if_outdated(&mut self, channel: Channel, fetcher: &mut Fetcher, plan: &FetchPlan) {
        // The fetches in flight may omit a partition, for example one that was truncating. Once its state changes, it
        // may be ready to fetch, so they are outdated.
        let is_omitted = |partition: &PartitionKey| {
            fetcher.partitions.contains_key(partition)
                && !fetcher.session.is_in_last_request(partition)
                && !fetcher.session.is_newly_added(partition)
        };
        if self.changed_followers.iter().any(is_omitted) {
            fetcher.stop_pipelining();
        }

        if fetcher.has_outdated_fetches() {
            let deadline_ms = self.timer.now_ms + plan.timeout_ms;
            self.cx.links.call(&fetcher.leader_address, channel, ping(), FetchCall::Interrupt, deadline_ms);
            fetcher.pipeline = Pipeline::Interrupted;
        }
    }
}
