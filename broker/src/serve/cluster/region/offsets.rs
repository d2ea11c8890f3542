//! Copying the groups' offsets from the other region, round after round, by the requests of an administrator.
//!
//! ```text
//! there: ListGroups ─► OffsetFetch        here: OffsetFetch, ListOffsets ─► OffsetCommit of what differs
//! ```
//! No offset is written beyond the end of the log here: after a promotion it would pass over new records. A group that has members
//! here refuses the commit, and keeps its own offsets.

use super::RegionCall;
use crate::cluster::links::{Call, Lane, Outcome};
use crate::controller::plan::auto_topic;
use crate::io::Timer;
use crate::metadata::{Coordinated, OFFSETS_TOPIC};
use crate::partition::lookup::LATEST;
use crate::replication::session::by_topic;
use crate::{Broker, PartitionKey, Store};
use protocol::VersionRange;
use protocol::btree::CollectBTree;
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use protocol::messages::{
    ListGroupsRequest, ListGroupsResponse, ListOffsetsRequest, ListOffsetsResponse, OffsetCommitRequest,
    OffsetFetchRequest, OffsetFetchResponse,
};
use raft::Address;
use std::collections::{BTreeMap, BTreeSet};

/// Milliseconds between two rounds, at least; each offset adds a tenth.
const ROUND_MS: u64 = 1_000;
/// All offsets are written again so often, in milliseconds, so that none expires here before it does there.
const RENEW_MS: u64 = 3_600_000;
/// Groups of one OffsetFetch.
const GROUPS_MAX: usize = 200;
/// The versions of OffsetFetch that ask for several groups, and of OffsetCommit that have epochs; both name topics by name.
const BY_NAME: VersionRange = VersionRange::new(8, 9);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Committed {
    offset: i64,
    leader_epoch: i32,
    metadata: Option<String>,
}

type Offsets = BTreeMap<PartitionKey, Committed>;

/// What was asked.
#[derive(Debug)]
pub(in crate::serve) enum Asked {
    Groups(Address),
    There,
    Here,
    Ends,
    Commit,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Resting,
    Reading,
    Measuring,
    Writing,
}

/// The state of the rounds.
#[derive(Debug, Default)]
pub(super) struct OffsetCopy {
    stage: Stage,
    /// Calls of this stage that are not answered yet.
    waiting: usize,
    due_ms: u64,
    renew_ms: u64,
    /// By group: what the peer has said in this round.
    found: BTreeMap<String, Offsets>,
    ends: BTreeMap<PartitionKey, i64>,
    /// The same of this region.
    here: BTreeMap<String, Offsets>,
}

impl<S: Store> Broker<S> {
    /// Begins the next stage when the last one is over.
    pub(super) fn copy_offsets(&mut self, timer: &mut Timer) {
        while self.cluster.region.offsets.waiting == 0 {
            let copy = &mut self.cluster.region.offsets;
            self.cluster.region.offsets.stage = match copy.stage {
                Stage::Resting if !timer.is_due(copy.due_ms) => return,
                Stage::Resting => {
                    let brokers: Vec<Address> =
                        self.cluster.region.peer.iter().flat_map(|peer| peer.brokers.values()).cloned().collect();
                    for to in brokers {
                        self.call_for_offsets(&to, Call::of(ListGroupsRequest::default()), Asked::Groups(to.clone()));
                    }
                    Stage::Reading
                }
                Stage::Reading => {
                    copy.due_ms =
                        timer.now_ms + ROUND_MS + copy.found.values().map(Offsets::len).sum::<usize>() as u64 / 10;
                    if timer.now_ms < copy.renew_ms {
                        self.ask_own_offsets();
                    } else {
                        copy.renew_ms = timer.now_ms + RENEW_MS;
                    }
                    self.ask_for_ends();
                    Stage::Measuring
                }
                Stage::Measuring => {
                    self.commit_found();
                    Stage::Writing
                }
                Stage::Writing => Stage::Resting,
            };
        }
    }

    fn call_for_offsets(&mut self, to: &Address, call: Call, asked: Asked) {
        self.cluster.region.offsets.waiting += 1;
        self.call_region(to, Lane::RegionOffsets, call, RegionCall::Offsets(asked));
    }

    fn ask_offsets(&mut self, to: &Address, groups: &[String], asked: fn() -> Asked) {
        for groups in groups.chunks(GROUPS_MAX) {
            let all_of = |id: &String| OffsetFetchRequestGroup {
                group_id: id.clone().into(),
                topics: None,
                ..Default::default()
            };
            let call =
                Call::of(OffsetFetchRequest { groups: groups.iter().map(all_of).collect(), ..Default::default() });
            self.call_for_offsets(to, Call { versions: BY_NAME, ..call }, asked());
        }
    }

    /// Anybody may have changed or deleted them since the last round.
    fn ask_own_offsets(&mut self) {
        let mut by_leader: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for group in self.cluster.region.offsets.found.keys() {
            if let Some(home) = Coordinated::Groups.home(&self.image, group) {
                by_leader.entry(home.leader).or_default().push(group.clone());
            }
        }
        for (leader, groups) in by_leader {
            if let Some(to) = self.broker_address(leader) {
                self.ask_offsets(&to, &groups, || Asked::Here);
            }
        }
    }

    fn ask_for_ends(&mut self) {
        let found = &self.cluster.region.offsets.found;
        let mut by_leader: BTreeMap<i32, BTreeSet<PartitionKey>> = BTreeMap::new();
        for key in found.values().flat_map(Offsets::keys) {
            let state = self.image.topic_by_id(key.topic).and_then(|topic| topic.partition(key.index));
            state.map(|state| by_leader.entry(state.leader).or_default().insert(*key));
        }
        for (leader, keys) in by_leader {
            let latest = |key: PartitionKey| {
                (key, ListOffsetsPartition { partition_index: key.index, timestamp: LATEST, ..Default::default() })
            };
            let topics = by_topic(keys.into_iter().map(latest), |id, partitions| ListOffsetsTopic {
                name: self.topic_name(id).into(),
                partitions,
            });
            if let Some(to) = self.broker_address(leader) {
                self.call_for_offsets(
                    &to,
                    Call::of(ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }),
                    Asked::Ends,
                );
            }
        }
    }

    fn commit_found(&mut self) {
        let copy = &mut self.cluster.region.offsets;
        let (found, ends) = (std::mem::take(&mut copy.found), std::mem::take(&mut copy.ends));
        let here = std::mem::take(&mut copy.here);
        if found.values().any(|offsets| !offsets.is_empty()) && self.image.topic(OFFSETS_TOPIC).is_none() {
            return self.make_offsets_topic();
        }
        for (group, mut offsets) in found {
            offsets.retain(|key, committed| {
                let Some(&end) = ends.get(key) else { return false };
                if committed.offset > end && !marks::planted!("region: copy an offset beyond the log") {
                    (committed.offset, committed.leader_epoch) = (end, -1);
                }
                here.get(&group).and_then(|here| here.get(key)) != Some(committed)
            });
            let home = Coordinated::Groups.home(&self.image, &group).filter(|_| !offsets.is_empty());
            let Some(to) = home.and_then(|home| self.broker_address(home.leader)) else { continue };
            let partitions = offsets.iter().map(|(key, committed)| {
                let partition = OffsetCommitRequestPartition {
                    partition_index: key.index,
                    committed_offset: committed.offset,
                    committed_leader_epoch: committed.leader_epoch,
                    committed_metadata: committed.metadata.clone().map(Into::into),
                    ..Default::default()
                };
                (*key, partition)
            });
            let topics = by_topic(partitions, |id, partitions| OffsetCommitRequestTopic {
                name: self.topic_name(id).into(),
                partitions,
                ..Default::default()
            });
            let call = Call::of(OffsetCommitRequest { group_id: group.clone().into(), topics, ..Default::default() });
            self.call_for_offsets(&to, Call { versions: BY_NAME, ..call }, Asked::Commit);
        }
    }

    fn make_offsets_topic(&mut self) {
        let Some(controller) =
            self.controller_host.controller().filter(|it| it.newest().topic(OFFSETS_TOPIC).is_none())
        else {
            return;
        };
        let mut plan = controller.plan();
        match plan.create_topic(&auto_topic(plan.image(), OFFSETS_TOPIC), controller.random()) {
            Ok(_) => _ = controller.stage(plan),
            Err(why) => self.tell_once(format!(
                "the offsets of groups are not copied; see offsets.topic.replication.factor: {why}"
            )),
        }
        self.drive_controller();
        self.drain_quorum();
    }

    pub(super) fn offsets_answered(&mut self, asked: Asked, outcome: &Outcome<S::Chunk>) {
        let (image, region) = (&self.image, &mut self.cluster.region);
        region.offsets.waiting -= 1;
        let key_of = |name: &str, index| image.topic(name).map(|topic| PartitionKey { topic: topic.id, index });
        match asked {
            Asked::Groups(to) => {
                let listed = outcome.read(ListGroupsResponse::decode).unwrap_or_default().groups;
                let groups: Vec<String> = listed.iter().map(|it| it.group_id.to_string()).collect();
                self.ask_offsets(&to, &groups, || Asked::There);
            }
            Asked::There | Asked::Here => {
                let side =
                    if matches!(asked, Asked::Here) { &mut region.offsets.here } else { &mut region.offsets.found };
                // A topic of the same name may be another one here.
                let is_copy =
                    |key: &PartitionKey| region.peer.as_ref().is_some_and(|peer| peer.topics.contains_key(&key.topic));
                for group in outcome
                    .read(OffsetFetchResponse::decode)
                    .unwrap_or_default()
                    .groups
                    .iter()
                    .filter(|it| it.error_code == 0)
                {
                    let all =
                        group.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
                    let offsets = all.filter(|(_, it)| it.error_code == 0 && it.committed_offset >= 0).filter_map(
                        |(name, it)| {
                            let metadata = it.metadata.as_deref().map(str::to_owned);
                            let committed = Committed {
                                offset: it.committed_offset,
                                leader_epoch: it.committed_leader_epoch,
                                metadata,
                            };
                            Some((key_of(name, it.partition_index).filter(is_copy)?, committed))
                        },
                    );
                    side.insert(group.group_id.to_string(), offsets.collect_map());
                }
            }
            Asked::Ends => {
                for topic in outcome.read(ListOffsetsResponse::decode).unwrap_or_default().topics {
                    let known = topic.partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0);
                    region
                        .offsets
                        .ends
                        .extend(known.filter_map(|it| Some((key_of(&topic.name, it.partition_index)?, it.offset))));
                }
            }
            Asked::Commit => {}
        }
    }
}
