//! What the active controller does about the other region: a follower's makes the peer's topics and decides a promotion, a promoted
//! one's makes its peer a follower. Each step follows from the metadata of both, so a new controller goes on where the last one was.

use super::RegionCall;
use crate::cluster::links::{Call, Lane, Outcome};
use crate::config::layers::Source;
use crate::config::resource::ResourceType;
use crate::config::{Values, topic};
use crate::controller::plan::{PeerTopic, Plan};
use crate::io::Timer;
use crate::metadata::region::{self, GENERATION, PEER, PEER_ID, ROLE, RegionRole, TROUBLE};
use crate::{Broker, Store};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::messages::describe_configs::{DescribeConfigsResource, DescribeConfigsResult};
use protocol::messages::describe_quorum::{PartitionData, TopicData};
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    IncrementalAlterConfigsRequest,
};
use raft::Address;
use std::collections::{BTreeMap, BTreeSet};

/// A promotion is refused if the peer's quorum answers within so many milliseconds: longer than an election takes there.
const SILENCE_MS: u64 = 5_000;
/// Milliseconds between two questions to that quorum.
const ASK_QUORUM_MS: u64 = 500;
/// Topics that are not here yet whose settings are asked for at a time.
const NEW_TOPICS_MAX: usize = 500;
/// And those that are here, in turn.
const KNOWN_TOPICS_MAX: usize = 20;

/// Keys that decide which records a topic keeps. They are copied also where the peer has them from its brokers: what a follower
/// deleted, the first region would delete too once they had changed parts.
const KEEPING: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"];

/// What the peer was asked.
#[derive(Debug)]
pub(in crate::serve) enum Asked {
    /// Its own settings and those of these topics, by the cluster id that it had.
    Settings(String, BTreeMap<String, Uuid>),
    Quorum,
}

/// Begins anew with each controller.
#[derive(Debug, Default)]
pub(super) struct Lead {
    is_asking: bool,
    /// The last topic whose settings were looked at again.
    last_known: Option<Uuid>,
    /// While a promotion is to be decided: when it is granted, and when the quorum is asked next.
    promotion: Option<(u64, u64)>,
    /// What the operator has been told.
    told: BTreeSet<String>,
}

impl<S: Store> Broker<S> {
    /// Makes a change, if this node is the active controller and the cluster's role still is `role`.
    fn change_region(&mut self, role: RegionRole, change: impl FnOnce(&mut Plan)) {
        let Some(controller) = self.controller_host.controller().filter(|it| it.newest().region_role() == role) else {
            return;
        };
        let mut plan = controller.plan();
        change(&mut plan);
        controller.stage(plan);
        self.drive_controller();
        self.drain_quorum();
    }

    /// The peer has just described its topics.
    pub(super) fn ask_peers_settings(&mut self) {
        let region = &mut self.cluster.region;
        let (Some(peer), Some(_), false) = (&region.peer, self.controller_host.controller(), region.lead.is_asking)
        else {
            return;
        };
        let Some((id, to)) = region.turn.checked_rem(peer.brokers.len()).and_then(|at| peer.brokers.iter().nth(at))
        else {
            return;
        };
        let all = peer.topics.iter().filter(|_| self.image.region_role().follows());
        let (known, new): (Vec<_>, Vec<_>) = all.partition(|(id, _)| self.image.topic_by_id(**id).is_some());
        let known: Vec<_> =
            known.into_iter().filter(|(id, _)| Some(**id) > region.lead.last_known).take(KNOWN_TOPICS_MAX).collect();
        region.lead.last_known = known.get(KNOWN_TOPICS_MAX - 1).map(|(id, _)| **id);
        let topics = new
            .into_iter()
            .take(NEW_TOPICS_MAX)
            .chain(known)
            .map(|(id, topic)| (topic.name.clone(), *id))
            .collect_map();
        let resource = |kind: ResourceType, name: String, configuration_keys| DescribeConfigsResource {
            resource_type: kind as i8,
            resource_name: name.into(),
            configuration_keys,
        };
        let own = resource(ResourceType::Broker, id.to_string(), Some(vec![ROLE.into(), GENERATION.into()]));
        let resources = [own]
            .into_iter()
            .chain(topics.keys().map(|name| resource(ResourceType::Topic, name.clone(), None)))
            .collect();
        let (to, asked) = (to.clone(), Asked::Settings(peer.cluster_id.clone(), topics));
        region.lead.is_asking = true;
        self.call_region(
            &to,
            Lane::Region,
            Call::of(DescribeConfigsRequest { resources, ..Default::default() }),
            RegionCall::Lead(asked),
        );
    }

    pub(super) fn lead_answered(&mut self, asked: Asked, outcome: &Outcome<S::Chunk>) {
        match asked {
            Asked::Settings(cluster_id, topics) => {
                self.cluster.region.lead.is_asking = false;
                let is_same = self.cluster.region.peer.as_ref().is_some_and(|peer| peer.cluster_id == cluster_id);
                if let Some(answer) = outcome.read(DescribeConfigsResponse::decode).ok().filter(|_| is_same) {
                    self.heard_settings(&answer, &topics);
                }
            }
            Asked::Quorum => {
                let answer = outcome.read(DescribeQuorumResponse::decode).unwrap_or_default();
                let mut states = answer.topics.iter().flat_map(|topic| &topic.partitions);
                if states.any(|it| it.error_code == 0 && it.leader_id >= 0)
                    && self.cluster.region.lead.promotion.take().is_some()
                {
                    marks::reached!("region: a promotion was refused");
                    self.change_region(RegionRole::Promoting, |plan| {
                        plan.warn(
                            "this region is not promoted: the followed region's quorum still responds".to_owned(),
                        );
                        plan.set_region(ROLE, RegionRole::Follower.word());
                    });
                }
            }
        }
    }

    fn heard_settings(&mut self, answer: &DescribeConfigsResponse<'_>, topics: &BTreeMap<String, Uuid>) {
        let results = |kind: ResourceType| {
            answer.results.iter().filter(move |it| it.error_code == 0 && it.resource_type == kind as i8)
        };
        let values = |result: &DescribeConfigsResult<'_>, is_wanted: &dyn Fn(i8, &str, &str) -> bool| -> Values {
            let all = result.configs.iter().filter_map(|it| Some((it.config_source, &*it.name, it.value.as_deref()?)));
            all.filter(|(source, key, value)| is_wanted(*source, key, value))
                .map(|(_, key, value)| (key.to_owned(), value.to_owned()))
                .collect_map()
        };
        let Some(own) = results(ResourceType::Broker).next() else { return };
        if own.configs.is_empty() {
            return self.note_trouble(Some(format!(
                "what answers at {PEER} knows no regions: it has to be a cluster of Ringlogs"
            )));
        }
        let theirs = values(own, &|source, _, _| source == Source::DynamicDefault as i8);
        let peers_role = RegionRole::of(theirs.get(ROLE).map(String::as_str));
        let generation = region::parse_generation(theirs.get(GENERATION).map(String::as_str));
        match self.image.region_role() {
            // Not before it has risen: promoted in its old generation, it would be taken for the older of the two.
            RegionRole::Promoted if peers_role.follows() && generation > self.image.generation() => {
                self.change_region(RegionRole::Promoted, |plan| {
                    [ROLE, PEER, PEER_ID, TROUBLE].into_iter().for_each(|key| plan.set_region(key, None));
                })
            }
            RegionRole::Promoted if peers_role.follows() => self.note_trouble(None),
            RegionRole::Promoted if generation < self.image.generation() || peers_role == RegionRole::Yielding => {
                self.depose_peer()
            }
            RegionRole::Promoted => self.note_trouble(Some(
                "both regions take records. Make one of them the follower with `ringlog region add`".to_owned(),
            )),
            // They would raise their generations for ever.
            role if role.follows() && peers_role.follows() => self.note_trouble(Some(
                "the other region is a follower too, and neither takes records. Promote one with --force".to_owned(),
            )),
            role if role.follows() => {
                let (layers, none) = (self.image.layers(), Values::new());
                let is_copied = |source, key: &str, value: &str| {
                    let differs = || topic::find(key).is_some_and(|key| layers.topic_value(key, &none).0 != value);
                    source == Source::Topic as i8 || (KEEPING.contains(&key) && differs())
                };
                let settings = results(ResourceType::Topic)
                    .filter_map(|it| Some((*topics.get(&*it.resource_name)?, values(it, &is_copied))))
                    .collect_map();
                let refused = self.copy_topics(role, generation, &settings);
                let yields = "the other region is read-only, and waits for this one's promotion. `ringlog region promote --force` here \
                              ends that; there, it takes records again";
                self.note_trouble(refused.or((peers_role == RegionRole::Yielding).then(|| yields.to_owned())));
            }
            _ => {}
        }
    }

    /// Says what is wrong where every broker can tell it, and in the log.
    pub(super) fn note_trouble(&mut self, text: Option<String>) {
        if self.image.region_value(TROUBLE) != text.as_deref() {
            self.change_region(self.image.region_role(), |plan| {
                plan.set_region(TROUBLE, text.as_deref());
                text.into_iter().for_each(|text| plan.warn(text));
            });
        }
    }

    /// Says why the first topic that is not copied is not.
    fn copy_topics(&mut self, role: RegionRole, generation: i32, settings: &BTreeMap<Uuid, Values>) -> Option<String> {
        let (peer, mut refused) = (self.cluster.region.peer.clone()?, None);
        self.change_region(role, |plan| {
            if plan.image().region_value(PEER_ID).is_some_and(|id| id != peer.cluster_id) {
                return;
            }
            plan.set_region(PEER_ID, Some(&peer.cluster_id));
            plan.rise_above(generation);
            for (id, super::PeerTopic { name, replication_factor, leaders }) in &peer.topics {
                let there =
                    PeerTopic { name, id: *id, partitions: leaders.len(), replication_factor: *replication_factor };
                if let Err(why) = plan.copy_topic(&there, settings.get(id)) {
                    refused.get_or_insert(format!("the topic {name} of the other region is not copied: {why}"));
                }
            }
        });
        refused
    }

    /// Makes the region that this one has followed its follower. Whether that has worked, the next look shows.
    fn depose_peer(&mut self) {
        let own: Vec<Address> = self.image.brokers().into_iter().filter_map(|id| self.broker_address(id)).collect();
        let region = &mut self.cluster.region;
        let Some(peer) =
            region.peer.as_ref().filter(|_| !own.is_empty() && !marks::planted!("region: leave the old one alone"))
        else {
            return;
        };
        let Some(to) =
            region.turn.checked_rem(peer.brokers.len()).and_then(|at| peer.brokers.values().nth(at)).cloned()
        else {
            return;
        };
        marks::reached!("region: the old one was made a follower");
        let values = [
            (ROLE, RegionRole::Follower.word().unwrap_or_default().to_owned()),
            (PEER, own.iter().map(Address::to_string).collect::<Vec<_>>().join(",")),
            (PEER_ID, self.image.cluster_id().unwrap_or_default().to_owned()),
        ];
        let configs = values
            .map(|(name, value)| AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) })
            .into();
        let resources =
            vec![AlterConfigsResource { resource_type: ResourceType::Broker as i8, resource_name: "".into(), configs }];
        let call = Call::of(IncrementalAlterConfigsRequest { resources, validate_only: false });
        self.cluster.links.call(
            &to,
            Lane::RegionQuorum,
            call,
            super::Purpose::Nothing,
            self.now.mono_ms + super::CALL_MS,
        );
        region.turn += 1;
    }

    /// Asks the peer's quorum for as long as a promotion is wanted, and grants that after its silence.
    pub(super) fn decide_promotion(&mut self, timer: &mut Timer) {
        let is_wanted =
            self.controller_host.controller().is_some_and(|it| it.newest().region_role() == RegionRole::Promoting);
        let region = &mut self.cluster.region;
        if !is_wanted {
            region.lead.promotion = None;
            return;
        }
        let (granted_ms, ask_ms) = region.lead.promotion.get_or_insert((timer.now_ms + SILENCE_MS, 0));
        // Time in which this node stood still is no silence of the peer's.
        *granted_ms += if *ask_ms == 0 { 0 } else { timer.now_ms.saturating_sub(*ask_ms + ASK_QUORUM_MS) };
        if timer.is_due(*granted_ms) || marks::planted!("region: promote without asking") {
            self.change_region(RegionRole::Promoting, |plan| {
                plan.warn("this region is promoted: the followed region's quorum does not respond".to_owned());
                plan.set_region(ROLE, RegionRole::Promoted.word());
            });
        } else if timer.is_due(*ask_ms) {
            *ask_ms = timer.after(ASK_QUORUM_MS);
            let mut addresses = region.addresses(&self.image);
            addresses.retain(|to| !region.strangers.contains(to));
            for to in addresses {
                let topics = vec![TopicData {
                    topic_name: "__cluster_metadata".into(),
                    partitions: vec![PartitionData { partition_index: 0 }],
                }];
                self.call_region(
                    &to,
                    Lane::RegionQuorum,
                    Call::of(DescribeQuorumRequest { topics }),
                    RegionCall::Lead(Asked::Quorum),
                );
            }
        }
    }

    pub(super) fn tell_once(&mut self, text: String) {
        let told = &mut self.cluster.region.lead.told;
        if told.len() < NEW_TOPICS_MAX && !told.contains(&text) {
            tracing::warn!("{text}");
            told.insert(text);
        }
    }
}
