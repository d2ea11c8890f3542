//! The active controller polls the peer's role and settings. A follower then replicates [`topics`](super::topics), and a promoted region
//! makes its peer a follower. Each step follows from the metadata of both, so a new controller resumes where the last one stopped.

use super::catalog::Catalog;
use super::{Duty, error_name, private_resource};
use crate::cluster::links::{Call, Lane, Outcome};
use crate::config::layers::Source;
use crate::config::resource::ResourceType;
use crate::controller::plan::Plan;
use crate::io::Timer;
use crate::metadata::region::{self, GENERATION, PEER, PEER_BROKERS, PEER_ID, ROLE, RegionRole, TROUBLE};
use crate::{Broker, Store};
use protocol::btree::CollectBTree;
use protocol::messages::describe_configs::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::region::{CATALOG, RESOURCE_TYPE};
use protocol::{ErrorCode, Uuid};
use raft::Address;
use std::collections::BTreeMap;

/// The interval at which the catalog is polled.
const POLL_MS: u64 = 1_000;
/// The same while settings remain to be fetched.
const POLL_AGAIN_MS: u64 = 20;

/// The state of polling.
#[derive(Debug, Default)]
pub(super) struct Lead {
    is_asking: bool,
    due_ms: u64,
}

impl<S: Store> Broker<S> {
    /// Makes a change, if this node is the active controller and the cluster's role still is `role`.
    pub(super) fn change_region(&mut self, role: RegionRole, change: impl FnOnce(&mut Plan)) {
        let Some(controller) = self.controller_host.controller().filter(|it| it.newest().region_role() == role) else {
            return;
        };
        let mut plan = controller.plan();
        change(&mut plan);
        controller.stage(plan);
        self.drive_controller();
        self.drain_quorum();
    }

    /// Only the catalog names its cluster. Without one, settings are requested right after a look has verified the cluster id.
    pub(super) fn poll_catalog(&mut self, timer: &mut Timer) {
        let duties = &self.cluster.region.duties;
        if duties.topics.catalog.is_some() && !duties.lead.is_asking && timer.is_due(duties.lead.due_ms) {
            self.ask_peers_settings();
        }
    }

    pub(super) fn ask_peers_settings(&mut self) {
        let region = &mut self.cluster.region;
        let (Some((id, to)), Some(peer)) = (region.current_broker(), &region.peer) else { return };
        if self.controller_host.controller().is_none() || std::mem::replace(&mut region.duties.lead.is_asking, true) {
            return;
        }

        let resource = |kind: ResourceType, name: String, configuration_keys| DescribeConfigsResource {
            resource_type: kind as i8,
            resource_name: name.into(),
            configuration_keys,
        };
        let (mut resources, mut topics) = (Vec::new(), BTreeMap::new());
        if self.image.region_role().follows() {
            let sync = &mut region.duties.topics;
            resources.push(private_resource(CATALOG, sync.catalog.as_ref().map(Catalog::request).unwrap_or_default()));
            topics = sync.next_batch(peer, &self.image);
            resources.extend(topics.keys().map(|name| resource(ResourceType::Topic, name.clone(), None)));
        }
        resources.push(resource(ResourceType::Broker, id.to_string(), Some(vec![ROLE.into(), GENERATION.into()])));

        let duty = Duty::Settings(peer.cluster_id.clone(), topics);
        self.call_for(duty, &to, Lane::Region, Call::of(DescribeConfigsRequest { resources, ..Default::default() }));
    }

    pub(super) fn settings_answered(
        &mut self,
        cluster_id: &str,
        topics: &BTreeMap<String, Uuid>,
        outcome: &Outcome<S::Chunk>,
    ) {
        let region = &mut self.cluster.region;
        region.duties.lead = Lead { is_asking: false, due_ms: self.now.mono_ms + POLL_MS };
        let is_same = region.peer.as_ref().is_some_and(|peer| peer.cluster_id == cluster_id);
        let Some(response) = outcome.read(DescribeConfigsResponse::decode).ok().filter(|_| is_same) else {
            return region.doubt();
        };
        if response.results.iter().any(|it| it.error_code == ErrorCode::ClusterAuthorizationFailed.code()) {
            return self.note_trouble(Some(
                "the other region denies access: this region needs CLUSTER_ACTION and DESCRIBE_CONFIGS on its cluster"
                    .to_owned(),
            ));
        }

        let known = region.duties.topics.catalog.take();
        if let Some(result) = response.results.iter().find(|it| it.resource_type == RESOURCE_TYPE && it.error_code == 0)
        {
            let mut catalog = known.unwrap_or_default();
            let has_changed = catalog.apply(result.configs.iter().map(|it| &*it.name));
            if catalog.cluster_id != cluster_id {
                return region.doubt();
            }
            if has_changed {
                region.duties.lead.due_ms = self.now.mono_ms + POLL_AGAIN_MS;
                if region.peer.as_ref().is_some_and(|peer| !peer.topics.keys().eq(catalog.topics.keys())) {
                    region.doubt();
                }
            }
            region.duties.topics.catalog = Some(catalog);
        } else if known.is_some() {
            return region.doubt();
        }
        self.heard_settings(&response, topics);
    }

    fn heard_settings(&mut self, answer: &DescribeConfigsResponse<'_>, topics: &BTreeMap<String, Uuid>) {
        let results = |kind: ResourceType| answer.results.iter().filter(move |it| it.resource_type == kind as i8);
        let Some(own) = results(ResourceType::Broker).next() else { return };
        // Kafka rejects the whole request for its private resource.
        if own.error_code != 0 && own.error_code != ErrorCode::InvalidRequest.code() {
            let error = error_name(own.error_code);
            return self.note_trouble(Some(format!("DescribeConfigs returns {error} in the other region")));
        } else if own.configs.is_empty() {
            return self.note_trouble(Some(format!(
                "what answers at {PEER} knows no regions: it has to be a cluster of Ringlogs"
            )));
        }

        let theirs = |key: &str| {
            let mut set = own.configs.iter().filter(|it| it.config_source == Source::DynamicDefault as i8);
            set.find(|it| *it.name == *key)?.value.as_deref()
        };
        let (peers_role, generation) = (RegionRole::of(theirs(ROLE)), region::parse_generation(theirs(GENERATION)));
        match self.image.region_role() {
            // Not before it has risen: promoted in its old generation, it would be taken for the older of the two.
            RegionRole::Promoted if peers_role.follows() && generation > self.image.generation() => {
                self.change_region(RegionRole::Promoted, |plan| {
                    [ROLE, PEER, PEER_ID, PEER_BROKERS, TROUBLE].into_iter().for_each(|key| plan.set_region(key, None));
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
                // A name may belong to a newer topic by now.
                let catalog = self.cluster.region.duties.topics.catalog.as_ref();
                let settings = results(ResourceType::Topic)
                    .filter_map(|it| Some((*topics.get(&*it.resource_name)?, it)))
                    .filter(|(id, _)| catalog.is_none_or(|catalog| catalog.digest(*id).is_some()))
                    .collect_map();
                if self.copy_topics(generation, &settings) {
                    self.cluster.region.duties.lead.due_ms = self.now.mono_ms + POLL_AGAIN_MS;
                }
                self.create_shadows(peers_role);
                let refused = self.cluster.region.duties.topics.problems().next();
                let yields = "the other region is read-only, and waits for this one's promotion. `ringlog region switchover` here \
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

    /// Makes the region that this one has followed its follower. Whether that has worked, the next look shows.
    fn depose_peer(&mut self) {
        let own: Vec<Address> = self.image.brokers().into_iter().filter_map(|id| self.broker_address(id)).collect();
        let region = &mut self.cluster.region;
        let Some((_, to)) =
            region.current_broker().filter(|_| !own.is_empty() && !marks::planted!("region: leave the old one alone"))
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
        region.turn += 1;
        self.call_for(Duty::Depose, &to, Lane::RegionQuorum, call);
    }

    pub(super) fn depose_answered(&mut self, outcome: &Outcome<S::Chunk>) {
        let responses = outcome.read(IncrementalAlterConfigsResponse::decode).unwrap_or_default().responses;
        let is_final = |code| code != 0 && !ErrorCode::try_from(code).is_ok_and(ErrorCode::is_retriable);
        if let Some(refusal) = responses.iter().find(|it| is_final(it.error_code)) {
            self.note_trouble(Some(format!(
                "the other region refuses to become a follower ({}), and may still take records. Grant this region \
                 ALTER_CONFIGS and CLUSTER_ACTION on its cluster, or run `ringlog region add` there",
                error_name(refusal.error_code)
            )));
        }
    }
}
