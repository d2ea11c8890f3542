//! A cluster as one of two regions. Each shard of a follower asks where its peer's partitions are led, and [`fetchers`](super::fetchers)
//! copy them. The active controller does the rest: roles ([`lead`], [`promotion`]), [`topics`], group [`offsets`], the status [`report`],
//! and a failover's consistent [`cut`].

mod baseline;
pub(in crate::serve) mod catalog;
mod checkpoint;
mod cut;
mod lead;
mod offsets;
mod promotion;
mod report;
mod rounds;
mod sample;
mod shadows;
mod stalls;
mod topics;

use super::Purpose;
use crate::cluster::links::{Call, Lane, Outcome};
use crate::io::Timer;
use crate::metadata::region::{self, PEER, PEER_ID, RegionRole, TROUBLE};
use crate::metadata::shadow::{SHADOWS, is_shadow_name};
use crate::metadata::{INTERNAL_TOPICS, MetadataImage};
use crate::{Broker, PartitionKey, Store};
use protocol::btree::CollectBTree;
use protocol::messages::describe_configs::DescribeConfigsResource;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::region::{RESOURCE_TYPE, Report};
use protocol::{ErrorCode, Str, Uuid, VersionRange};
use raft::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Milliseconds between two looks at the peer, at least; each partition adds half a millisecond.
const LOOK_MS: u64 = 1_000;
/// The same after a failure, or after a fetch has met another leader.
const LOOK_AGAIN_MS: u64 = 100;
/// The same while the peer is there and refuses, which it writes into its log each time.
const LOOK_REFUSED_MS: u64 = 5_000;
/// How long a reported connection failure stands before another may replace it.
const FAULT_MS: u64 = 15_000;
/// Milliseconds that the peer has for an answer.
const CALL_MS: u64 = 5_000;
/// Metadata names the ids of topics from this version on.
const IDS_SINCE: i16 = 12;
/// Addresses of the peer that are stored in the metadata.
const STORED_BROKERS_MAX: usize = 32;

/// What a call for the region is about.
#[derive(Debug)]
pub(in crate::serve) enum RegionCall {
    /// At that address.
    Look(Address),
    /// With the [`Duties::run`] that made it.
    Duty(u64, Duty),
}

/// What a call of the active controller is about.
#[derive(Debug)]
pub(in crate::serve) enum Duty {
    /// The peer's own settings and those of these topics, by the cluster id that it had.
    Settings(String, BTreeMap<String, Uuid>),
    Promotion,
    Depose,
    Sample(sample::Asked),
    Offsets(offsets::Asked),
    /// To this local broker.
    Cut(i32, cut::Asked),
}

/// The active controller's state. It restarts with each controller epoch, peer and direction of replication.
#[derive(Debug, Default)]
struct Duties {
    /// Counts restarts. Responses to an earlier run are dropped.
    run: u64,
    started_ms: u64,
    controller_epoch: Option<i32>,
    /// The restart waits for the next turn, because a duty's own change can be what outdates it.
    is_outdated: bool,
    fault_stale_ms: u64,
    lead: lead::Lead,
    promotion: Option<promotion::Promotion>,
    topics: topics::TopicSync,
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
pub(super) struct Peer {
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
    leaders: Vec<(i32, i32)>,
}

/// A shard's part.
#[derive(Debug, Default)]
pub(super) struct Region {
    pub(super) peer: Option<Arc<Peer>>,
    /// The values that `peer` was found by.
    named: (Option<String>, Option<String>),
    /// When the last look ended, and the next one is due; never while one is under way.
    looked_ms: u64,
    due_ms: u64,
    /// Which of the peer's addresses is asked.
    turn: usize,
    /// Those at which another cluster answers.
    strangers: Vec<Address>,
    duties: Duties,
}

impl Peer {
    fn of(answer: &MetadataResponse<'_>) -> Option<Peer> {
        let brokers =
            answer.brokers.iter().map(|it| Some((it.node_id, Address::checked(&it.host, it.port.try_into().ok()?)?)));
        let topics = answer.topics.iter().filter(|topic| topic.error_code == 0).filter_map(|topic| {
            let name =
                topic.name.as_deref().filter(|name| !is_shadow_name(name) && !topic.topic_id.is_zero())?.to_owned();
            let mut leaders = vec![(-1, -1); topic.partitions.len()];
            for partition in &topic.partitions {
                *leaders.get_mut(usize::try_from(partition.partition_index).ok()?)? =
                    (partition.leader_id, partition.leader_epoch);
            }
            Some((
                topic.topic_id,
                PeerTopic { name, replication_factor: topic.partitions.first()?.replica_nodes.len(), leaders },
            ))
        });
        let (mut logs, topics): (BTreeMap<_, _>, _) = topics.partition(|(_, it)| INTERNAL_TOPICS.contains(&&*it.name));
        logs.retain(|_, log| SHADOWS.iter().any(|(_, source)| *source == log.name));
        let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        Some(Peer {
            replicas: partitions.flat_map(|it| it.replica_nodes.iter().copied()).collect_set(),
            cluster_id: answer.cluster_id.as_deref()?.to_owned(),
            brokers: brokers.flatten().collect_map(),
            topics,
            logs,
        })
    }

    /// Id and epoch of a partition's leader there.
    pub(super) fn leader(&self, key: PartitionKey) -> Option<(i32, i32)> {
        let leader = self.topic(key.topic)?.leaders.get(usize::try_from(key.index).ok()?)?;
        Some(*leader).filter(|(id, _)| self.brokers.contains_key(id))
    }

    pub(super) fn address(&self, id: i32) -> Option<&Address> {
        self.brokers.get(&id)
    }

    pub(super) fn has(&self, topic: Uuid) -> bool {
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
    /// A fetch has failed in a way that the peer's metadata may explain.
    pub(super) fn doubt(&mut self) {
        if self.due_ms != u64::MAX && self.due_ms > self.looked_ms + LOOK_AGAIN_MS {
            (self.due_ms, self.turn) = (self.looked_ms + LOOK_AGAIN_MS, self.turn + 1);
        }
    }

    /// All that the peer is known to be reached at, each once.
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
}

impl<S: Store> Broker<S> {
    /// This shard has a newer image than `old`.
    pub(super) fn region_follows_image(&mut self, old: &MetadataImage) {
        if self.image.generation() != old.generation() {
            self.forget_producer_ids();
        }
        let (role, region) = (self.image.region_role(), &mut self.cluster.region);
        let [peer, id] = [PEER, PEER_ID]
            .map(|key| self.image.region_value(key).filter(|_| role != RegionRole::First).map(str::to_owned));
        let is_known = id.is_some() && id.as_ref() == region.peer.as_ref().map(|peer| &peer.cluster_id);
        let is_other = std::mem::replace(&mut region.named, (peer, id)) != region.named && !is_known;
        region.duties.is_outdated |= is_other || role.follows() != old.region_role().follows();
        region.duties.is_outdated |= self.image.is_region_frozen() != old.is_region_frozen();
        region.duties.has_checked_shadows = false;
        if self.image.region_value(TROUBLE) != old.region_value(TROUBLE) {
            region.duties.offsets.due_ms = 0; // The report repeats it.
        }
        if is_other {
            (region.peer, region.strangers, self.partitions.peer_heard_ms) = (None, Vec::new(), None);
            self.cluster.links.hang_up(|_, lane| lane.is_between_regions());
        }
        if is_other || role != old.region_role() {
            self.cluster.fetchers.is_outdated = true;
            region.doubt();
        }
    }

    pub(super) fn drive_region(&mut self, timer: &mut Timer) {
        let role = self.image.region_role();
        let leads = self.controller_host.controller().is_some();
        let (controller_epoch, duties) = (self.controller_epoch().filter(|_| leads), &mut self.cluster.region.duties);
        if duties.is_outdated || duties.controller_epoch != controller_epoch {
            *duties = Duties { run: duties.run + 1, started_ms: timer.now_ms, controller_epoch, ..Duties::default() };
        }
        if leads && !std::mem::replace(&mut duties.has_checked_shadows, true) {
            duties.has_round = self.image.round().is_some();
            self.drop_stale_shadows();
        }
        if leads {
            self.advance_round(timer);
        }
        if role == RegionRole::Promoting && self.image.is_region_frozen() {
            return self.drive_cut(timer);
        }
        if matches!(role, RegionRole::First | RegionRole::Yielding)
            || !(leads || role.follows())
            || self.cluster.has_left
        {
            return;
        }
        let region = &mut self.cluster.region;
        if timer.is_due(region.due_ms) {
            let addresses = region.addresses(&self.image);
            let Some(to) = region.turn.checked_rem(addresses.len()).map(|at| &addresses[at]) else { return };
            region.due_ms = u64::MAX;
            self.call_region(to, Lane::Region, metadata_call(), RegionCall::Look(to.clone()));
        }
        if leads {
            self.decide_promotion(timer);
        }
        if leads && role.follows() {
            self.poll_catalog(timer);
            self.sample_primary(timer);
            self.copy_offsets(timer);
        }
    }

    fn call_for(&mut self, duty: Duty, to: &Address, lane: Lane, call: Call) {
        self.call_region(to, lane, call, RegionCall::Duty(self.cluster.region.duties.run, duty));
    }

    fn call_region(&mut self, to: &Address, lane: Lane, call: Call, about: RegionCall) {
        self.cluster.links.call(to, lane, call, Purpose::Region(about), self.now.mono_ms + CALL_MS);
    }

    pub(super) fn region_answered(&mut self, about: RegionCall, outcome: &Outcome<S::Chunk>) {
        let duties = &self.cluster.region.duties;
        match about {
            RegionCall::Look(at) => self.looked(&at, outcome),
            RegionCall::Duty(run, _) if run != duties.run || duties.is_outdated => {}
            RegionCall::Duty(_, Duty::Settings(id, topics)) => self.settings_answered(&id, &topics, outcome),
            RegionCall::Duty(_, Duty::Promotion) => self.peer_quorum_answered(outcome),
            RegionCall::Duty(_, Duty::Depose) => self.depose_answered(outcome),
            RegionCall::Duty(_, Duty::Sample(asked)) => self.sample_answered(asked, outcome),
            RegionCall::Duty(_, Duty::Offsets(asked)) => self.offsets_answered(asked, outcome),
            RegionCall::Duty(_, Duty::Cut(broker, asked)) => self.cut_answered(broker, asked, outcome),
        }
    }

    fn looked(&mut self, at: &Address, outcome: &Outcome<S::Chunk>) {
        let (now_ms, region) = (self.now.mono_ms, &mut self.cluster.region);
        let mut peer = outcome.read(MetadataResponse::decode).ok().as_ref().and_then(Peer::of);
        let is_wrong = |id: &str| {
            self.image.region_value(PEER_ID).is_some_and(|meant| meant != id) || self.image.cluster_id() == Some(id)
        };
        if peer.is_some() {
            region.strangers.retain(|known| known != at);
        }
        if let Some(other) = peer.take_if(|peer| is_wrong(&peer.cluster_id)) {
            region.strangers.push(at.clone());
            (region.peer, self.partitions.peer_heard_ms) = (None, None);
            self.cluster.fetchers.is_outdated = true;
            let (Address { host, port }, id) = (at, other.cluster_id);
            self.note_trouble(Some(format!(
                "the cluster {id} answers at {host}:{port}, which is not the other region"
            )));
        }
        let fault = self.cluster.links.fault(at).map(|fault| format!("{at} cannot be reached: {fault}"));
        let pause_ms = if fault.is_some() { LOOK_REFUSED_MS } else { LOOK_AGAIN_MS };
        // Each is a record of the metadata log, so addresses that fail in turn replace one another only slowly.
        let is_stale = now_ms >= self.cluster.region.duties.fault_stale_ms;
        let reported = self.image.region_value(TROUBLE).unwrap_or_default();
        let was_fault = peer.is_none() && reported.starts_with(&format!("{at} cannot be reached"));
        let fault = fault.or_else(|| was_fault.then(|| format!("{at} cannot be reached: it does not respond")));
        if fault.is_some() && (is_stale || reported.is_empty()) {
            self.cluster.region.duties.fault_stale_ms = now_ms + FAULT_MS;
            self.note_trouble(fault);
        }
        let region = &mut self.cluster.region;
        region.looked_ms = now_ms;
        let Some(peer) = peer.filter(|_| self.image.region_role() != RegionRole::First) else {
            (region.due_ms, region.turn) = (now_ms + pause_ms, region.turn + 1);
            // After an outage a connection that has waited through it would be slow to try again.
            return self.cluster.links.hang_up(|to, lane| lane.is_between_regions() && to == at);
        };
        let partitions: usize = peer.topics.values().map(|topic| topic.leaders.len()).sum();
        (region.due_ms, self.partitions.peer_heard_ms) = (now_ms + LOOK_MS + partitions as u64 / 2, Some(now_ms));
        self.cluster.fetchers.is_outdated |= region.peer.as_deref() != Some(&peer);
        region.peer = Some(Arc::new(peer));
        self.ask_peers_settings();
    }
}

fn partitions_of(topics: &BTreeMap<Uuid, PeerTopic>) -> impl Iterator<Item = PartitionKey> {
    topics.iter().flat_map(|(&topic, it)| (0..).take(it.leaders.len()).map(move |index| PartitionKey { topic, index }))
}

fn metadata_call() -> Call {
    let call = Call::of(MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() });
    Call { versions: VersionRange::new(IDS_SINCE, call.versions.max), ..call }
}

fn private_resource(name: &'static str, lines: Vec<Str<'static>>) -> DescribeConfigsResource<'static> {
    DescribeConfigsResource {
        resource_type: RESOURCE_TYPE,
        resource_name: name.into(),
        configuration_keys: Some(lines),
    }
}

fn error_name(code: i16) -> String {
    ErrorCode::try_from(code).map_or_else(|_| format!("error {code}"), |code| code.to_string())
}
