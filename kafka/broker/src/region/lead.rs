//! The active controller polls the peer's role and settings. A follower then replicates [`topics`](super::topics), and a promoted region
//! makes its peer a follower. Each step follows from the metadata of both, so a new controller resumes where the last one stopped.

use super::context::Context;
use super::{Duty, Region, error_name};
use crate::Chunk;
use crate::cluster::links::{Call, Channel, Outcome};
use crate::config::layers::Source;
use crate::config::region::COPIED_GROUPS;
use crate::config::resource::ResourceType;
use crate::io::Timer;
use crate::metadata::region::{self, GENERATION, PEER, PEER_BROKERS, PEER_ID, ROLE, RegionRole, TROUBLE};
use protocol::internal::calls::{PrivateCall, RESOURCE_TYPE};
use protocol::messages::describe_configs::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::{ErrorCode, Uuid};
use raft::Address;
use std::collections::{BTreeMap, HashMap};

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

impl Region {
    /// Only the catalog names its cluster. Without one, settings are requested right after a look has verified the cluster id.
    pub(super) fn poll_catalog(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        let duties = &self.duties;
        if duties.topics.catalog.is_some() && !duties.lead.is_asking && timer.is_due(duties.lead.due_ms) {
            self.ask_peers_settings(cx);
        }
    }

    pub(super) fn ask_peers_settings(&mut self, cx: &mut Context<'_>) {
        let (Some((id, to)), Some(peer)) = (self.current_broker(), &self.peer) else { return };
        if cx.controller.is_none() || std::mem::replace(&mut self.duties.lead.is_asking, true) {
            return;
        }

        let resource = |kind: ResourceType, name: String, configuration_keys| DescribeConfigsResource {
            resource_type: kind as i8,
            resource_name: name.into(),
            configuration_keys,
        };
        let (mut resources, mut topics) = (Vec::new(), BTreeMap::new());
        if cx.image.region_role().follows() {
            let sync = &mut self.duties.topics;
            let lines = sync.catalog.as_ref().map(|catalog| catalog.request().encode()).unwrap_or_default();
            resources.push(PrivateCall::Catalog.resource(Some(lines)));
            topics = sync.next_batch(peer, cx.image);
            resources.extend(topics.keys().map(|name| resource(ResourceType::Topic, name.clone(), None)));
        }
        resources.push(resource(ResourceType::Broker, id.to_string(), Some(vec![ROLE.into(), GENERATION.into()])));

        let duty = Duty::Settings(peer.cluster_id.clone(), topics);
        self.call_for(
            cx,
            duty,
            &to,
            Channel::Region,
            Call::of(DescribeConfigsRequest { resources, ..Default::default() }),
        );
    }

    pub(super) fn handle_settings_response(
        &mut self,
        cx: &mut Context<'_>,
        cluster_id: &str,
        topics: &BTreeMap<String, Uuid>,
        outcome: &Outcome<impl Chunk>,
    ) {
        self.duties.lead = Lead { is_asking: false, due_ms: cx.now.mono_ms + POLL_MS };
        let is_same = self.peer.as_ref().is_some_and(|peer| peer.cluster_id == cluster_id);
        let Some(response) = outcome.read(DescribeConfigsResponse::decode).ok().filter(|_| is_same) else {
            return self.schedule_refresh();
        };
        if response.results.iter().any(|it| it.error_code == ErrorCode::ClusterAuthorizationFailed.code()) {
            return cx.note_trouble(Some(
                "the other region denies access: this region needs CLUSTER_ACTION and DESCRIBE_CONFIGS on its cluster"
                    .to_owned(),
            ));
        }

        let known = self.duties.topics.catalog.take();
        if let Some(result) = response.results.iter().find(|it| it.resource_type == RESOURCE_TYPE && it.error_code == 0)
        {
            let mut catalog = known.unwrap_or_default();
            let has_changed = catalog.apply(result.configs.iter().map(|it| &*it.name));
            if catalog.cluster_id != cluster_id {
                return self.schedule_refresh();
            }
            if has_changed {
                self.duties.lead.due_ms = cx.now.mono_ms + POLL_AGAIN_MS;
                if self.peer.as_ref().is_some_and(|peer| !peer.topics.keys().eq(catalog.topics.keys())) {
                    self.schedule_refresh();
                }
            }
            self.duties.topics.catalog = Some(catalog);
        } else if known.is_some() {
            return self.schedule_refresh();
        }
        self.heard_settings(cx, &response, topics);
    }

    fn heard_settings(
        &mut self,
        cx: &mut Context<'_>,
        response: &DescribeConfigsResponse<'_>,
        topics: &BTreeMap<String, Uuid>,
    ) {
        let results = |kind: ResourceType| response.results.iter().filter(move |it| it.resource_type == kind as i8);
        let Some(own) = results(ResourceType::Broker).next() else { return };
        // Kafka rejects the whole request for its private resource.
        if own.error_code != 0 && own.error_code != ErrorCode::InvalidRequest.code() {
            let error = error_name(own.error_code);
            return cx.note_trouble(Some(format!("DescribeConfigs returns {error} in the other region")));
        } else if own.configs.is_empty() {
            return cx
                .note_trouble(Some(format!("the cluster at {PEER} does not support regions: it must run Ringlog")));
        }

        let theirs = |key: &str| {
            let mut set = own.configs.iter().filter(|it| it.config_source == Source::DynamicDefault as i8);
            set.find(|it| *it.name == *key)?.value.as_deref()
        };
        let (peers_role, generation) = (RegionRole::of(theirs(ROLE)), region::parse_generation(theirs(GENERATION)));
        match cx.image.region_role() {
            // Not before it has risen: promoted in its old generation, it would be taken for the older of the two.
            RegionRole::Promoted if peers_role.follows() && generation > cx.image.generation() => {
                cx.change_region(RegionRole::Promoted, |plan| {
                    let keys = [ROLE, PEER, PEER_ID, PEER_BROKERS, COPIED_GROUPS, TROUBLE];
                    keys.into_iter().for_each(|key| plan.set_region(key, None));
                })
            }
            RegionRole::Promoted if peers_role.follows() => cx.note_trouble(None),
            RegionRole::Promoted if generation < cx.image.generation() || peers_role == RegionRole::Yielding => {
                self.depose_peer(cx)
            }
            RegionRole::Promoted => cx.note_trouble(Some(
                "both regions take records. Make one of them the follower with `ringlog region add`".to_owned(),
            )),
            // They would raise their generations for ever.
            role if role.follows() && peers_role.follows() => cx.note_trouble(Some(
                "the other region is a follower too, and neither takes records. Promote one with --force".to_owned(),
            )),
            role if role.follows() => {
                // A name may belong to a newer topic by now.
                let catalog = self.duties.topics.catalog.as_ref();
                let settings: HashMap<Uuid, _> = results(ResourceType::Topic)
                    .filter_map(|it| Some((*topics.get(&*it.resource_name)?, it)))
                    .filter(|(id, _)| catalog.is_none_or(|catalog| catalog.digest(*id).is_some()))
                    .collect();
                if self.copy_topics(cx, generation, &settings) {
                    self.duties.lead.due_ms = cx.now.mono_ms + POLL_AGAIN_MS;
                }
                self.create_shadows(cx, peers_role);
                self.copy_clients(cx);
                let refused = self.duties.topics.problems().next();
                let yields = "the other region is read-only, and waits for this one's promotion. `ringlog region switchover` here \
                              ends that; there, it takes records again";
                cx.note_trouble(refused.or((peers_role == RegionRole::Yielding).then(|| yields.to_owned())));
            }
            _ => {}
        }
    }

    /// Makes this region's former primary its follower. The next poll shows whether that succeeded.
    fn depose_peer(&mut self, cx: &mut Context<'_>) {
        let own = cx.image.broker_addresses();

        let Some((_, to)) = self
            .current_broker()
            .filter(|_| !own.is_empty() && !marks::injected_bug!("region: do not demote the old primary"))
        else {
            return;
        };
        marks::reached!("region: the old primary was demoted");
        let values = [
            (ROLE, RegionRole::Follower.word().unwrap_or_default().to_owned()),
            (PEER, own.iter().map(Address::to_string).collect::<Vec<_>>().join(",")),
            (PEER_ID, cx.image.cluster_id().unwrap_or_default().to_owned()),
        ];
        let configs = values
            .map(|(name, value)| AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) })
            .into();
        let resources =
            vec![AlterConfigsResource { resource_type: ResourceType::Broker as i8, resource_name: "".into(), configs }];
        let call = Call::of(IncrementalAlterConfigsRequest { resources, validate_only: false });
        self.turn += 1;
        self.call_for(cx, Duty::Depose, &to, Channel::RegionQuorum, call);
    }

    pub(super) fn handle_depose_response(&mut self, cx: &mut Context<'_>, outcome: &Outcome<impl Chunk>) {
        let responses = outcome.read(IncrementalAlterConfigsResponse::decode).unwrap_or_default().responses;
        let is_final = |code| code != 0 && !ErrorCode::try_from(code).is_ok_and(ErrorCode::is_retriable);
        if let Some(refusal) = responses.iter().find(|it| is_final(it.error_code)) {
            cx.note_trouble(Some(format!(
                "the other region refuses to become a follower ({}), and may still take records. Grant this region \
                 ALTER_CONFIGS and CLUSTER_ACTION on its cluster, or run `ringlog region add` there",
                error_name(refusal.error_code)
            )));
        }
    }
}
