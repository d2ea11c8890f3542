//! A shard's fetches from the leaders of its partitions: for each leader some for the replicas in sync, and others for the rest.
//!
//! A Kafka takes the offset that is asked for as acknowledged, so it is asked only when all is flushed. A Ringlog has several fetches in
//! flight while records come, and is told of flushes by fetches of their own, which want no records. A follower region's leaders fetch from the
//! other region in the same way, in the queues of `replication::wan`, and acknowledge nothing.

mod assign;
pub(crate) mod repair;
mod wan;

use crate::cluster::health::DirHealth;
use crate::cluster::links::{Call, Lane, Outcome};
use crate::connections::sender::{OBSERVER, QUIET_RACK, REPLICA_STATE_SINCE};
use crate::io::{BrokerEpoch, LeaderEpoch, Offset, PartitionEpoch, Timer};
use crate::limits::{FETCH_PAUSE_MS, FETCHES_IN_FLIGHT, KAFKA_ANSWERS_MS, OBSERVING_IN_FLIGHT, QUIET_BYTES};
use crate::metadata::MetadataImage;
use crate::metadata::shadow::{SHADOWS, name_in_primary};
use crate::partition::Partitions;
use crate::partition::list_offsets::EARLIEST;
use crate::partition::repair::RepairFetch;
use crate::quota::Kind;
use crate::region::Peer;
use crate::replication::assignment::FetcherNumbers;
use crate::replication::session::{self, Positions, Session, by_topic};
use crate::replication::throttle::Throttle;
use crate::replication::wan::{Delivery, Queue, Scheduler};
use crate::settings::ClusterSettings;
use crate::{Chunk, PartitionKey, Store};
use protocol::messages::fetch::{FetchPartition, PartitionData, ReplicaState};
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{ApiVersionsRequest, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use protocol::{ErrorCode, VersionRange};
use raft::Address;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A leader's id, and which of the fetches from it is meant.
type FetcherKey = (i32, Lane);

type Context<'a> = crate::cluster::context::Context<'a, FetchCall>;

/// What a request to a leader is for.
#[derive(Debug)]
pub(crate) enum FetchCall {
    /// With the time at which it was sent.
    Fetch(FetcherKey, u64),
    /// To that leader of another region.
    RoundTrip(i32),
    /// To that leader.
    Acknowledgement(i32, Positions),
    LeaderStarts(Positions),
    Repair(RepairFetch),
    /// Ends the wait of the fetches ahead of it.
    Hurry,
}

/// What the fetches in flight are worth.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    #[default]
    Current,
    /// There is something else to ask for.
    Outdated,
    /// The leader has been told not to wait, or was hung up on.
    Hurried,
}

/// The epoch that a leader must hear of at once when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AssignedEpoch {
    Leader(LeaderEpoch),
    /// For a replica outside the ISR, which a leader admits only by a fetch from the current partition epoch.
    Partition(PartitionEpoch),
}

/// One run of fetches.
#[derive(Debug, Default)]
struct Fetcher {
    to: Address,
    /// Of the leader's process.
    broker_epoch: BrokerEpoch,
    partitions: BTreeMap<PartitionKey, AssignedEpoch>,
    /// Those whose position in `session` may be outdated.
    stale: BTreeSet<PartitionKey>,
    session: Session,
    step: Step,
    pause_ms: u64,
    paused_until_ms: u64,
    /// When its fetch from a Kafka may be given up for news, in monotonic milliseconds. Never twice in a row: some must be answered.
    patient_until_ms: Option<u64>,
    /// When the first fetch since the last response was sent.
    unanswered_since_ms: Option<u64>,
}

impl Fetcher {
    /// Updates the session's stale positions. `fit` adapts a position to the leader, and returns false if no request may be sent with
    /// it. Returns whether one may be sent, and notes in `pauses` when the first backoff ends.
    fn refresh<S: Store>(
        &mut self,
        partitions: &mut Partitions<S>,
        pauses: &mut Timer,
        fit: impl Fn(&Partitions<S>, &PartitionKey, &mut FetchPartition) -> bool,
    ) -> bool {
        let mut may_send = true;
        self.stale.retain(|key| {
            let mut backoff = Timer { now_ms: pauses.now_ms, wake_ms: u64::MAX };
            let mut position = partitions.next_fetch(key, &mut backoff);
            let fits = position.as_mut().is_none_or(|at| fit(partitions, key, at));
            self.session.want(*key, position);
            partitions.track_fetch_position(key);
            may_send &= fits;
            pauses.is_due(backoff.wake_ms);
            // A backoff ends without a change to its partition.
            !fits || backoff.wake_ms != u64::MAX
        });

        if partitions.is_cross_checked() {
            for key in self.partitions.keys() {
                let mut position = partitions.next_fetch(key, &mut Timer { ..*pauses });
                position.iter_mut().for_each(|at| _ = fit(partitions, key, at));
                assert_eq!(self.session.wanted(key), position.as_ref(), "{key:?}: the fetcher has missed a change");
            }
        }
        may_send && !self.session.wants_nothing()
    }
}

/// The replica fetchers of one shard.
///
/// Calling order: report changes with [`Fetchers::reassign`] and [`Fetchers::follow_image`], and responses with
/// [`Fetchers::handle_response`]; then call [`Fetchers::drive`] once per turn.
#[derive(Debug, Default)]
pub(crate) struct Fetchers {
    by_key: BTreeMap<FetcherKey, Fetcher>,
    /// The inverse of all `Fetcher::partitions`.
    by_partition: FxHashMap<PartitionKey, FetcherKey>,
    numbers: FetcherNumbers,
    /// For the leaders in another region.
    schedulers: HashMap<i32, Scheduler>,
    /// By leader: where it is, and the partitions that have flushed more than it knows.
    unacknowledged: BTreeMap<i32, (Address, BTreeSet<PartitionKey>)>,
    /// Leaders that have yet to answer an acknowledgement. The next one gathers meanwhile.
    acknowledging: BTreeSet<i32>,
    /// Leaders without our listener, of which the operator knows.
    unreachable: BTreeSet<i32>,
    /// Partitions that may belong to another fetcher now.
    to_assign: BTreeSet<PartitionKey>,
    /// Any partition may, because brokers or the other region have changed.
    is_outdated: bool,
    throttle: Throttle,
    /// A fetch from the other region has failed in a way that its metadata may explain.
    doubts_peer: bool,
}

impl Fetchers {
    /// Whether a leader of replicas that are in sync here has not responded for so many milliseconds.
    pub(crate) fn has_silent_leader(&self, for_ms: u64, now_ms: u64) -> bool {
        let mut in_sync =
            self.by_key.iter().filter(|((_, lane), it)| matches!(lane, Lane::InSync(_)) && !it.partitions.is_empty());
        in_sync.any(|(_, fetcher)| fetcher.unanswered_since_ms.is_some_and(|ms| now_ms >= ms + for_ms))
    }

    /// Whether the other region's metadata should be refreshed. Resets the flag.
    pub(crate) fn take_region_refresh(&mut self) -> bool {
        std::mem::take(&mut self.doubts_peer)
    }

    pub(crate) fn follow_image(&mut self, old: &MetadataImage, new: &MetadataImage, now_ms: u64) {
        self.throttle.configure(new, Kind::ReplicationIn, now_ms);
        self.is_outdated |= !new.has_same_members(old);
    }

    pub(crate) fn handle_response(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Store>,
        call: FetchCall,
        outcome: &Outcome<impl Chunk>,
        cluster: &ClusterSettings,
    ) {
        match call {
            FetchCall::Fetch(key, sent_ms) => self.fetch_answered(cx, partitions, key, sent_ms, outcome, cluster),
            FetchCall::RoundTrip(leader) => self.round_trip_measured(cx, leader, outcome),
            FetchCall::Acknowledgement(leader, asked) => {
                self.acknowledgement_answered(partitions, leader, &asked, outcome)
            }
            FetchCall::LeaderStarts(asked) => self.starts_answered(cx, partitions, &asked, outcome),
            FetchCall::Repair(fetch) => repair::handle_response(partitions, fetch, outcome),
            FetchCall::Hurry => {}
        }
    }

    /// Sends the fetches and acknowledgements that are due. `peer` is the region that this one follows.
    pub(crate) fn drive(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Store>,
        peer: Option<&Peer>,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) {
        let progressed = std::mem::take(&mut partitions.progressed_followers);

        self.assign_fetchers(cx, partitions, peer, cluster);
        let replica_id = cx.settings.node_id;
        let me = ReplicaState { replica_id, replica_epoch: cx.image.broker_epoch(replica_id) };
        let deadline_ms = timer.now_ms + cluster.replica_fetch_wait_max_ms + cluster.replica_socket_timeout_ms;
        let has_full_disk = cx.image.health().has(DirHealth::Full);

        self.by_key.retain(|_, fetcher| !fetcher.session.is_idle() || !fetcher.partitions.is_empty());
        while let Some(key) = partitions.poll_fetch_position_change() {
            if let Some(fetcher) = self.by_partition.get(&key).and_then(|it| self.by_key.get_mut(it)) {
                fetcher.stale.insert(key);
            }
        }

        for (&(leader, lane), fetcher) in &mut self.by_key {
            let is_observing = matches!(lane, Lane::Observing(_));
            let is_ringlog = is_observing || cx.image.is_ringlog(leader);
            let is_quiet = lane == Lane::Observing(Queue::Quiet);
            let scheduled = lane.queue().and_then(|queue| Some((queue, self.schedulers.get(&leader)?)));
            let limits = scheduled.map(|(queue, scheduler)| scheduler.limits(queue));
            let in_flight_max = limits.map_or(FETCHES_IN_FLIGHT, |it| it.in_flight);
            let partition_bytes =
                cluster.replica_fetch_max_bytes.min(if is_quiet { QUIET_BYTES as i32 } else { i32::MAX });
            // The fetches ahead of a partition that has joined must not wait for records.
            if fetcher.session.has_queued_join() && scheduled.is_some_and(|(queue, it)| !it.is_backlogged(queue)) {
                fetcher.step = fetcher.step.max(Step::Outdated);
            }

            // Each of those in flight may wait in its turn.
            let fetch_deadline_ms = deadline_ms
                + if is_observing { OBSERVING_IN_FLIGHT as u64 * cluster.replica_fetch_wait_max_ms } else { 0 };
            let free_ms = if lane == Lane::Throttled { self.throttle.throttled_until_ms() } else { 0 };
            let may_continue = |it: &Fetcher| {
                is_ringlog && lane != Lane::Throttled && it.step == Step::Current && it.session.has_room(in_flight_max)
            };
            let begins = fetcher.session.is_idle() && timer.is_due(fetcher.paused_until_ms.max(free_ms));
            if begins || (!fetcher.session.is_idle() && may_continue(fetcher)) {
                let mut pauses = Timer::new(cx.now);
                let may_send = fetcher.refresh(partitions, &mut pauses, |partitions, key, at| {
                    let is_flushed = at.flushed_offset >= at.fetch_offset;
                    // Without records, a response still moves the log start offset, which frees space.
                    let stays_out = has_full_disk && partitions.stays_out_of_isr(key);
                    at.partition_max_bytes = if stays_out { 0 } else { partition_bytes };
                    if !is_ringlog || is_observing {
                        (at.flushed_offset, at.partition_epoch) = (-1, -1);
                    }
                    // To hear of every new high watermark costs an answer, and matters only where consumers read from followers.
                    if !cluster.selects_by_rack || is_observing {
                        at.high_watermark = i64::MAX;
                    }
                    is_ringlog || is_flushed
                });
                timer.is_due(pauses.wake_ms);
                if begins && !may_send {
                    continue;
                }

                fetcher.unanswered_since_ms.get_or_insert(timer.now_ms);
                fetcher.patient_until_ms =
                    (!is_ringlog && fetcher.step != Step::Hurried).then_some(timer.now_ms + KAFKA_ANSWERS_MS);
                fetcher.step = if begins || fetcher.session.is_in_step() { Step::Current } else { Step::Outdated };
                while fetcher.session.is_idle() || may_continue(fetcher) {
                    let request = fetcher.session.request();
                    let request = FetchRequest {
                        replica_state: if is_observing {
                            ReplicaState { replica_id: OBSERVER, replica_epoch: -1 }
                        } else {
                            me.clone()
                        },
                        max_wait_ms: cluster.replica_fetch_wait_max_ms.min(pauses.wake_ms - timer.now_ms) as i32,
                        min_bytes: 1,
                        max_bytes: match limits {
                            Some(limits) if request.session_epoch == 0 => limits.opening_bytes as i32,
                            Some(limits) => limits.bytes as i32,
                            None if lane == Lane::Throttled => {
                                cluster.replica_fetch_max_bytes.min(self.throttle.fetch_bytes(timer.now_ms))
                            }
                            None => cluster.replica_fetch_response_max_bytes,
                        },
                        rack_id: if is_quiet { QUIET_RACK } else { "" }.into(),
                        ..request
                    };
                    let purpose = FetchCall::Fetch((leader, lane), timer.now_ms);
                    cx.links.call(&fetcher.to, lane, fetch_call(request), purpose, fetch_deadline_ms);
                }
            }
            // What a fetch acknowledges counts only when its turn comes, which is at once for the first.
            if is_ringlog && !begins {
                for key in progressed.iter().filter(|key| fetcher.partitions.contains_key(key)) {
                    if !is_observing {
                        let new = || (fetcher.to.clone(), BTreeSet::new());
                        self.unacknowledged.entry(leader).or_insert_with(new).1.insert(*key);
                    }
                    if fetcher.session.asked(key).is_none() && !fetcher.session.is_joining(key) {
                        fetcher.step = fetcher.step.max(Step::Outdated);
                    }
                }
                if fetcher.step == Step::Outdated && !fetcher.session.is_idle() {
                    // Any other request behind the fetches ends their wait.
                    cx.links.call(&fetcher.to, lane, ping(), FetchCall::Hurry, fetch_deadline_ms);
                    fetcher.step = Step::Hurried;
                }
            }
            // Nothing ends a Kafka's wait for records of the old partitions, and the producers of a new one would wait with it.
            if matches!(lane, Lane::InSync(_))
                && fetcher.step == Step::Outdated
                && !fetcher.session.is_idle()
                && fetcher.patient_until_ms.is_some_and(|until_ms| timer.is_due(until_ms))
            {
                cx.links.hang_up(&|at, of| *at == fetcher.to && of == lane);
                fetcher.step = Step::Hurried;
            }
        }
        for (leader, (to, keys)) in self.unacknowledged.extract_if(.., |leader, _| self.acknowledging.insert(*leader)) {
            let asked: Positions =
                keys.into_iter().filter_map(|key| Some((key, partitions.next_fetch(&key, timer)?))).collect();
            let request = FetchRequest {
                replica_state: me.clone(),
                topics: session::topics(asked.iter().cloned()),
                ..FetchRequest::default()
            };
            let purpose = FetchCall::Acknowledgement(leader, asked);
            cx.links.call(&to, Lane::Acknowledgements, fetch_call(request), purpose, deadline_ms);
        }
    }

    fn fetch_answered(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Store>,
        (leader, lane): FetcherKey,
        sent_ms: u64,
        outcome: &Outcome<impl Chunk>,
        cluster: &ClusterSettings,
    ) {
        let Some(fetcher) = self.by_key.get_mut(&(leader, lane)) else { return };
        let Some(response) =
            outcome.read(FetchResponse::decode).ok().filter(|it| it.error_code == ErrorCode::None.code())
        else {
            // A queue that has become empty closes its connection.
            if let Some(queue) = lane.queue().filter(|_| !fetcher.partitions.is_empty()) {
                self.doubts_peer = true;
                self.schedulers.entry(leader).and_modify(|it| it.handle_failure(queue));
            }
            fetcher.session.failed();
            fetcher.step = fetcher.step.max(Step::Outdated);
            if fetcher.session.is_idle() {
                fetcher.pause_ms = (fetcher.pause_ms * 2).max(FETCH_PAUSE_MS).min(cluster.replica_fetch_backoff_ms);
                fetcher.paused_until_ms = cx.now.mono_ms + fetcher.pause_ms;
            }
            return;
        };
        fetcher.session.answered(response.session_id);
        (fetcher.pause_ms, fetcher.unanswered_since_ms) = (0, None);
        if matches!(lane, Lane::Observing(_)) {
            partitions.source_responded_ms = Some(cx.now.mono_ms);
            if answers(&response).any(|(_, answer)| answer.error_code != ErrorCode::None.code()) {
                self.doubts_peer = true;
            }
        }
        let (mut out_of_range, mut deliveries) = (Positions::new(), Vec::new());
        for (key, answer) in answers(&response) {
            let asked = fetcher.session.advance(&key, answer);
            if lane.queue().is_some() {
                let next = fetcher
                    .session
                    .next_offset(&key)
                    .filter(|_| asked.is_some() && fetcher.partitions.contains_key(&key));
                let is_behind = next.is_some_and(|offset| offset < answer.high_watermark);
                deliveries.push(Delivery { key, bytes: answer.records.len(), is_behind });
            }
            if !fetcher.partitions.contains_key(&key) || fetcher.session.is_joining(&key) {
                continue;
            }
            let is_taken =
                asked.as_ref().is_some_and(|asked| partitions.handle_fetch_response(cx.now, key, asked, answer));
            if session::has_error_or_divergence(answer) {
                fetcher.step = fetcher.step.max(Step::Outdated);
            } else if !is_taken {
                fetcher.stale.insert(key);
                fetcher.session.missed();
                fetcher.step = fetcher.step.max(Step::Outdated);
            }
            let Some(asked) = asked else { continue };
            if answer.error_code == ErrorCode::OffsetOutOfRange.code() {
                out_of_range.push((key, asked));
            }
            if lane == Lane::Throttled {
                self.throttle.charge(answer.records.len(), cx.now.mono_ms);
            }
        }
        if let Some(queue) = lane.queue() {
            self.schedule_response(cx, leader, queue, &deliveries, sent_ms, cluster);
        }
        let Some(fetcher) = self.by_key.get(&(leader, lane)).filter(|_| !out_of_range.is_empty()) else {
            return;
        };
        out_of_range.sort_by_key(|(key, _)| *key);
        let earliest = |at: &FetchPartition| ListOffsetsPartition {
            partition_index: at.partition,
            current_leader_epoch: at.current_leader_epoch,
            timestamp: EARLIEST,
            ..Default::default()
        };
        let is_observing = matches!(lane, Lane::Observing(_));
        let topics = by_topic(out_of_range.iter().map(|(key, at)| (*key, earliest(at))), |id, partitions| {
            let name = cx.image.topic_name(id);
            let name = if is_observing { name_in_primary(&name).to_owned() } else { name };
            ListOffsetsTopic { name: name.into(), partitions }
        });
        let (replica_id, lane) =
            if is_observing { (-1, Lane::Region) } else { (cx.settings.node_id, Lane::Acknowledgements) };
        let call = Call::of(ListOffsetsRequest { replica_id, topics, ..Default::default() });
        let deadline_ms = cx.now.mono_ms + cluster.replica_socket_timeout_ms;
        cx.links.call(&fetcher.to, lane, call, FetchCall::LeaderStarts(out_of_range), deadline_ms);
    }

    /// One that was lost is not sent again: the next fetch says the same.
    fn acknowledgement_answered(
        &mut self,
        partitions: &mut Partitions<impl Store>,
        leader: i32,
        asked: &Positions,
        outcome: &Outcome<impl Chunk>,
    ) {
        self.acknowledging.remove(&leader);
        for (key, answer) in answers(&outcome.read(FetchResponse::decode).unwrap_or_default()) {
            if let Some(at) = session::find(asked, &key) {
                partitions.apply_leader_offsets(
                    key,
                    LeaderEpoch(at.current_leader_epoch),
                    Offset(at.fetch_offset),
                    answer,
                );
            }
        }
    }

    fn starts_answered(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Store>,
        asked: &Positions,
        outcome: &Outcome<impl Chunk>,
    ) {
        for topic in outcome.read(ListOffsetsResponse::decode).unwrap_or_default().topics {
            // The primary region responds for a shadow topic under its original's name.
            let shadow = SHADOWS.iter().filter(|(_, original)| *original == &*topic.name);
            let shadow = shadow.filter_map(|(name, _)| cx.image.shadow(name)).map(|it| it.id);
            let mut ids = cx.image.topic(&topic.name).map(|it| it.id).into_iter().chain(shadow);
            let Some(id) = ids.find(|id| asked.iter().any(|(key, _)| key.topic == *id)) else { continue };
            for answer in topic.partitions.iter().filter(|it| it.error_code == ErrorCode::None.code()) {
                let key = PartitionKey { topic: id, index: answer.partition_index };
                if let Some(at) = session::find(asked, &key) {
                    partitions.handle_leader_log_start(key, at, Offset(answer.offset));
                }
            }
        }
    }
}

fn answers<'r, 'a>(response: &'r FetchResponse<'a>) -> impl Iterator<Item = (PartitionKey, &'r PartitionData<'a>)> {
    response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| (PartitionKey { topic: topic.topic_id, index: it.partition_index }, it))
    })
}

/// The cheapest request.
fn ping() -> Call {
    Call { versions: VersionRange::new(0, 0), ..Call::of(ApiVersionsRequest::default()) }
}

fn fetch_call(request: FetchRequest<'static>) -> Call {
    Call::fitted(request, |request, version| {
        if version < REPLICA_STATE_SINCE {
            request.replica_id = std::mem::take(&mut request.replica_state).replica_id;
        }
    })
}
