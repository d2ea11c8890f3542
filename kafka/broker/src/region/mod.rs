//! Cross-region replication. Each shard of a follower region polls its peer's metadata (a *look*) to find the partition
//! leaders, and [fetchers](crate::fetcher) replicate from them. The active controller does the rest: roles ([`lead`],
//! [`promotion`]), [`topics`], group [`offsets`], the settings of [`clients`], the status [`report`], and a failover's
//! consistent [`cut`]. The bucket of a [backup](crate::backup) counts as one more follower.

pub(crate) mod baseline;
pub(crate) mod catalog;
pub(crate) mod checkpoint;
pub(crate) mod clients;
pub(crate) mod context;
pub(crate) mod cut;
mod lead;
mod offsets;
mod promotion;
mod report;
mod rounds;
pub(crate) mod sample;
mod shadows;
pub(crate) mod share_offsets;
pub(crate) mod stalls;
mod topics;

use crate::cluster::links::{Call, Channel, Outcome};
use crate::io::{LeaderEpoch, Timer};
use crate::metadata::region::{self, PEER, PEER_ID, RegionRole, TROUBLE};
use crate::metadata::shadow::{SHADOWS, is_shadow_name};
use crate::metadata::{INTERNAL_TOPICS, MetadataImage};
use crate::{Chunk, PartitionKey};
use context::Context;
use protocol::btree::CollectBTree;
use protocol::messages::metadata::MetadataResponseTopic;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::region::Report;
use protocol::{ErrorCode, Uuid, VersionRange};
use raft::Address;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The minimum interval between two polls of the peer's metadata, in milliseconds. Each partition adds half a
/// millisecond.
const REFRESH_INTERVAL_MS: u64 = 1_000;
/// The interval after a failure, or after a fetch has found that a leader changed.
const REFRESH_BACKOFF_MS: u64 = 100;
/// The interval while the peer rejects the requests, because it logs each rejection.
const REFRESH_REFUSED_BACKOFF_MS: u64 = 5_000;
/// How long a reported connection failure stands before another may replace it.
const FAULT_MS: u64 = 15_000;
/// The timeout for the peer's response, in milliseconds.
const CALL_MS: u64 = 5_000;
/// The first Metadata version with topic ids.
const IDS_SINCE: i16 = 12;
/// Addresses of the peer that are stored in the metadata.
const STORED_BROKERS_MAX: usize = 32;

/// Identifies the purpose of a request that the region link has sent.
#[derive(Debug)]
pub(crate) enum RegionCall {
    /// A poll of the peer's metadata at this address.
    PeerMetadata(Address),
    /// With the [`Duties::run`] that made it.
    Duty(u64, Duty),
    Report,
}

/// An event for the rest of the shard.
#[derive(Debug)]
pub(crate) enum RegionEvent {
    /// Any partition may have to be fetched from another of the peer's brokers.
    LeadersChanged,
    /// When the peer last responded, in monotonic milliseconds; `None` after a change of peer.
    PeerResponded(Option<u64>),
}

/// Identifies the purpose of a request that the active controller has sent.
#[derive(Debug)]
pub(crate) enum Duty {
    /// The peer's own settings and those of these topics, by the cluster id that it had.
    Settings(String, BTreeMap<String, Uuid>),
    /// With the primary's metadata version that prompted it.
    Clients(i64),
    Promotion,
    Depose,
    Sample(sample::CallKind),
    Offsets(offsets::CallKind),
    /// To this local broker.
    Cut(i32, cut::CallKind),
}

/// The active controller's state. It restarts with each controller epoch, peer and direction of replication.
#[derive(Debug, Default)]
struct Duties {
    /// Counts restarts. Responses to an earlier run are dropped.
    run: u64,
    started_ms: u64,
    controller_epoch: Option<LeaderEpoch>,
    /// The restart waits for the next turn, because a duty's own change can be what outdates it.
    is_outdated: bool,
    fault_stale_ms: u64,
    lead: lead::Lead,
    promotion: Option<promotion::Promotion>,
    topics: topics::TopicSync,
    clients: clients::ClientSync,
    sampler: sample::Sampler,
    sample: Option<sample::Sample>,
    offsets: offsets::OffsetCopy,
    shadow_problem: Option<String>,
    cut: cut::Attempt,
    /// The metadata has been checked for stale shadow topics since it last changed.
    has_checked_shadows: bool,
    /// It had a round at that check.
    has_round: bool,
    rounds: rounds::Rounds,
    /// Each with the time at which it was computed or received.
    reports: Vec<(u64, Report)>,
}

/// The other region as one of its brokers has described it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    cluster_id: String,
    brokers: BTreeMap<i32, Address>,
    /// Brokers that hold replicas, including those that are down.
    replicas: BTreeSet<i32>,
    topics: BTreeMap<Uuid, PeerTopic>,
    /// The internal topics that shadow topics replicate.
    logs: BTreeMap<Uuid, PeerTopic>,
}

#[derive(Debug, PartialEq, Eq)]
struct PeerTopic {
    name: String,
    replication_factor: usize,
    /// Id and epoch of each partition's leader.
    leaders: Vec<(i32, LeaderEpoch)>,
}

/// One shard's link to the other region.
///
/// Calling order: [`Region::apply_image`], [`Region::handle_response`] or [`Region::begin_turn`] and [`Region::drive`],
/// then [`Region::poll_event`] until it is `None`.
#[derive(Debug, Default)]
pub(crate) struct Region {
    peer: Option<Arc<Peer>>,
    /// The values that `peer` was found by.
    named: (Option<String>, Option<String>),
    /// When the last metadata refresh ended, and the next one is due; never while one is under way.
    last_refresh_ms: u64,
    due_ms: u64,
    /// Selects the peer's address to poll next.
    turn: usize,
    /// The addresses at which a different cluster responds.
    wrong_cluster_addresses: Vec<Address>,
    duties: Duties,
    events: VecDeque<RegionEvent>,
    is_stopped: bool,
}

impl PeerTopic {
    fn of(topic: &MetadataResponseTopic<'_>) -> Option<PeerTopic> {
        let is_usable = topic.error_code == 0 && !topic.topic_id.is_zero();
        let name = topic.name.as_deref().filter(|name| is_usable && !is_shadow_name(name))?.to_owned();
        let mut leaders = vec![(-1, LeaderEpoch::NONE); topic.partitions.len()];
        for partition in &topic.partitions {
            *leaders.get_mut(usize::try_from(partition.partition_index).ok()?)? =
                (partition.leader_id, LeaderEpoch(partition.leader_epoch));
        }
        Some(PeerTopic { name, replication_factor: topic.partitions.first()?.replica_nodes.len(), leaders })
    }
}

impl Peer {
    fn of(response: &MetadataResponse<'_>) -> Option<Peer> {
        let brokers =
            response.brokers.iter().map(|it| Some((it.node_id, Address::checked(&it.host, it.port.try_into().ok()?)?)));
        let (mut topics, mut logs) = (BTreeMap::new(), BTreeMap::new());
        for described in &response.topics {
            let Some(topic) = PeerTopic::of(described) else { continue };
            if !INTERNAL_TOPICS.contains(&&*topic.name) {
                topics.insert(described.topic_id, topic);
            } else if SHADOWS.iter().any(|(_, source)| *source == topic.name) {
                logs.insert(described.topic_id, topic);
            }
        }
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        Some(Peer {
            replicas: partitions.flat_map(|it| it.replica_nodes.iter().copied()).collect_set(),
            cluster_id: response.cluster_id.as_deref()?.to_owned(),
            brokers: brokers.flatten().collect_map(),
            topics,
            logs,
        })
    }

    /// Id and epoch of a partition's leader there.
    pub(crate) fn leader(&self, key: PartitionKey) -> Option<(i32, LeaderEpoch)> {
        let leader = self.topic(key.topic)?.leaders.get(usize::try_from(key.index).ok()?)?;
        Some(*leader).filter(|(id, _)| self.brokers.contains_key(id))
    }

    pub(crate) fn address(&self, id: i32) -> Option<&Address> {
        self.brokers.get(&id)
    }

    pub(crate) fn has(&self, topic: Uuid) -> bool {
        self.topic(topic).is_some()
    }

    fn topic(&self, id: Uuid) -> Option<&PeerTopic> {
        self.topics.get(&id).or_else(|| self.logs.get(&id))
    }

    /// Empty for an unknown topic.
    fn name(&self, id: Uuid) -> &str {
        self.topic(id).map_or("", |topic| &topic.name)
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        partitions_of(&self.topics)
    }

    /// The next value of [`region::PEER_BROKERS`]. A broker that is down stays for as long as it holds replicas.
    fn brokers_to_store(&self, image: &MetadataImage) -> String {
        let down = image.peer_brokers().filter(|(id, _)| self.replicas.contains(id));
        let all = down.chain(self.brokers.clone()).collect_map();
        let listed: Vec<String> = all.iter().take(STORED_BROKERS_MAX).map(|(id, at)| format!("{id}@{at}")).collect();
        format!("{}/{}", self.cluster_id, listed.join(","))
    }
}

impl Region {
    /// Schedules a metadata refresh, after a fetch error that stale metadata may have caused.
    pub(crate) fn schedule_refresh(&mut self) {
        if self.due_ms != u64::MAX && self.due_ms > self.last_refresh_ms + REFRESH_BACKOFF_MS {
            (self.due_ms, self.turn) = (self.last_refresh_ms + REFRESH_BACKOFF_MS, self.turn + 1);
        }
    }

    /// All known addresses of the peer, without duplicates.
    fn addresses(&self, image: &MetadataImage) -> Vec<Address> {
        let mut all: Vec<Address> = self.peer.iter().flat_map(|peer| peer.brokers.values()).cloned().collect();
        let named = image.region_value(PEER).and_then(region::parse_peers).unwrap_or_default();
        for address in named.into_iter().chain(image.peer_brokers().map(|(_, address)| address)) {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// The peer's broker whose turn it is.
    fn current_broker(&self) -> Option<(i32, Address)> {
        let brokers = &self.peer.as_ref()?.brokers;
        brokers.iter().nth(self.turn.checked_rem(brokers.len())?).map(|(id, address)| (*id, address.clone()))
    }

    /// This shard has a newer image than `old`.
    pub(crate) fn apply_image(&mut self, cx: &mut Context<'_>, old: &MetadataImage) {
        let role = cx.image.region_role();
        let [peer, id] = [PEER, PEER_ID]
            .map(|key| cx.image.region_value(key).filter(|_| role != RegionRole::First).map(str::to_owned));
        let is_known = id.is_some() && id.as_ref() == self.peer.as_ref().map(|peer| &peer.cluster_id);
        let is_other = std::mem::replace(&mut self.named, (peer, id)) != self.named && !is_known;
        self.duties.is_outdated |= is_other || role.follows() != old.region_role().follows();
        self.duties.is_outdated |= cx.image.is_region_frozen() != old.is_region_frozen();
        self.duties.has_checked_shadows = false;
        if cx.image.region_value(TROUBLE) != old.region_value(TROUBLE) {
            self.duties.offsets.due_ms = 0; // The report repeats it.
        }
        if is_other {
            (self.peer, self.wrong_cluster_addresses) = (None, Vec::new());
            self.events.push_back(RegionEvent::PeerResponded(None));
            cx.links.disconnect(&|_, channel| channel.is_between_regions());
        }
        if is_other || role != old.region_role() {
            self.events.push_back(RegionEvent::LeadersChanged);
            self.schedule_refresh();
        }
    }

    pub(crate) fn poll_event(&mut self) -> Option<RegionEvent> {
        self.events.pop_front()
    }

    /// The region whose partitions this one replicates.
    pub(crate) fn followed_peer(&self, image: &MetadataImage) -> Option<&Peer> {
        self.peer.as_deref().filter(|_| image.region_role().follows())
    }

    /// The node is shutting down, and no longer polls its peer.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Restarts the controller's duties if they are outdated. `controller_epoch` is the epoch in which this node
    /// leads the quorum, if it does.
    pub(crate) fn begin_turn(&mut self, cx: &mut Context<'_>, controller_epoch: Option<LeaderEpoch>, timer: &Timer) {
        let leads = cx.controller.is_some();
        let (controller_epoch, duties) = (controller_epoch.filter(|_| leads), &mut self.duties);
        if duties.is_outdated || duties.controller_epoch != controller_epoch {
            *duties = Duties { run: duties.run + 1, started_ms: timer.now_ms, controller_epoch, ..Duties::default() };
        }
        if leads && !std::mem::replace(&mut duties.has_checked_shadows, true) {
            duties.has_round = cx.image.round().is_some();
            cx.drop_stale_shadows();
        }
    }

    /// Does what is due. `backup_round` is the round that a running backup has reached.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>, backup_round: Option<u64>, timer: &mut Timer) {
        let (role, leads) = (cx.image.region_role(), cx.controller.is_some());
        if leads {
            self.advance_round(cx, backup_round, timer);
        }
        if role == RegionRole::Promoting && cx.image.is_region_frozen() {
            return self.drive_cut(cx, timer);
        }
        if matches!(role, RegionRole::First | RegionRole::Yielding) || !(leads || role.follows()) || self.is_stopped {
            return;
        }

        if timer.is_due(self.due_ms) {
            let addresses = self.addresses(cx.image);
            let Some(to) = self.turn.checked_rem(addresses.len()).map(|at| &addresses[at]) else { return };
            self.due_ms = u64::MAX;
            cx.call(to, Channel::Region, metadata_call(), RegionCall::PeerMetadata(to.clone()));
        }
        if leads {
            self.decide_promotion(cx, timer);
        }
        if leads && role.follows() {
            self.poll_catalog(cx, timer);
            self.sample_primary(cx, timer);
            self.copy_offsets(cx, timer);
        }
    }

    fn call_for(&mut self, cx: &mut Context<'_>, duty: Duty, to: &Address, channel: Channel, call: Call) {
        cx.call(to, channel, call, RegionCall::Duty(self.duties.run, duty));
    }

    pub(crate) fn handle_response(&mut self, cx: &mut Context<'_>, about: RegionCall, outcome: &Outcome<impl Chunk>) {
        let duties = &self.duties;
        match about {
            RegionCall::Report => {}
            RegionCall::PeerMetadata(at) => self.handle_peer_metadata(cx, &at, outcome),
            RegionCall::Duty(run, _) if run != duties.run || duties.is_outdated => {}
            RegionCall::Duty(_, Duty::Settings(id, topics)) => self.handle_settings_response(cx, &id, &topics, outcome),
            RegionCall::Duty(_, Duty::Clients(version)) => self.handle_clients_response(cx, version, outcome),
            RegionCall::Duty(_, Duty::Promotion) => self.handle_peer_quorum_response(cx, outcome),
            RegionCall::Duty(_, Duty::Depose) => self.handle_depose_response(cx, outcome),
            RegionCall::Duty(_, Duty::Sample(call_kind)) => self.handle_sample_response(cx, call_kind, outcome),
            RegionCall::Duty(_, Duty::Offsets(call_kind)) => self.handle_offsets_response(cx, call_kind, outcome),
            RegionCall::Duty(_, Duty::Cut(broker, call_kind)) => {
                self.handle_cut_response(cx, broker, call_kind, outcome)
            }
        }
    }

    fn handle_peer_metadata(&mut self, cx: &mut Context<'_>, at: &Address, outcome: &Outcome<impl Chunk>) {
        let now_ms = cx.now.mono_ms;
        let mut peer = outcome.read(MetadataResponse::decode).ok().as_ref().and_then(Peer::of);
        let is_wrong = |id: &str| {
            cx.image.region_value(PEER_ID).is_some_and(|meant| meant != id) || cx.image.cluster_id() == Some(id)
        };
        if peer.is_some() {
            self.wrong_cluster_addresses.retain(|known| known != at);
        }
        if let Some(other) = peer.take_if(|peer| is_wrong(&peer.cluster_id)) {
            self.wrong_cluster_addresses.push(at.clone());
            self.peer = None;
            self.events.push_back(RegionEvent::PeerResponded(None));
            self.events.push_back(RegionEvent::LeadersChanged);
            let (Address { host, port }, id) = (at, other.cluster_id);
            cx.note_trouble(Some(format!("{host}:{port} belongs to cluster {id}, which is not the other region")));
        }
        let fault = cx.links.fault(at).map(|fault| format!("{at} cannot be reached: {fault}"));
        let pause_ms = if fault.is_some() { REFRESH_REFUSED_BACKOFF_MS } else { REFRESH_BACKOFF_MS };
        // Each is a record of the metadata log, so addresses that fail in turn replace one another only slowly.
        let is_stale = now_ms >= self.duties.fault_stale_ms;
        let reported = cx.image.region_value(TROUBLE).unwrap_or_default();
        // After a restart, a rejection takes some seconds to count as a fault. Until then the reported cause stands.
        let is_silent = peer.is_none() && !cx.links.is_rejected(at, self.last_refresh_ms);
        let was_fault = is_silent && reported.starts_with(&format!("{at} cannot be reached"));
        let fault = fault.or_else(|| was_fault.then(|| format!("{at} cannot be reached: it does not respond")));
        if fault.is_some() && (is_stale || reported.is_empty()) {
            self.duties.fault_stale_ms = now_ms + FAULT_MS;
            cx.note_trouble(fault);
        }

        self.last_refresh_ms = now_ms;
        let Some(peer) = peer.filter(|_| cx.image.region_role() != RegionRole::First) else {
            (self.due_ms, self.turn) = (now_ms + pause_ms, self.turn + 1);
            // After an outage a connection that has waited through it would be slow to try again.
            return cx.links.disconnect(&|to, channel| channel.is_between_regions() && to == at);
        };
        let partitions: usize = peer.topics.values().map(|topic| topic.leaders.len()).sum();
        self.due_ms = now_ms + REFRESH_INTERVAL_MS + partitions as u64 / 2;
        self.events.push_back(RegionEvent::PeerResponded(Some(now_ms)));
        if self.peer.as_deref() != Some(&peer) {
            self.events.push_back(RegionEvent::LeadersChanged);
        }
        self.peer = Some(Arc::new(peer));
        self.ask_peers_settings(cx);
    }
}

fn partitions_of(topics: &BTreeMap<Uuid, PeerTopic>) -> impl Iterator<Item = PartitionKey> {
    topics.iter().flat_map(|(&topic, it)| (0..).take(it.leaders.len()).map(move |index| PartitionKey { topic, index }))
}

fn metadata_call() -> Call {
    let call = Call::of(MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() });
    Call { versions: VersionRange::new(IDS_SINCE, call.versions.max), ..call }
}

pub(crate) fn error_name(code: i16) -> String {
    ErrorCode::try_from(code).map_or_else(|_| format!("error {code}"), |code| code.to_string())
}
