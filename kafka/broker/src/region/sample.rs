//! Takes [`Checkpoint`]s of the primary, over connections of their own, so that end offsets never queue behind records.
//!
//! ```text
//! ListGroups, OffsetFetch ─► Metadata, ListTransactions ─► ListOffsets
//! ```

use super::checkpoint::{Checkpoint, Committed, GroupOffsets};
use super::context::Context;
use super::{Duty, Peer, Region, error_name, metadata_call, partitions_of, share_offsets};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::group::share;
use crate::io::{LeaderEpoch, Timer};
use crate::metadata::{MetadataImage, OFFSETS_TOPIC};
use crate::partition::list_offsets::LATEST;
use crate::replication::session::by_topic;
use crate::{Chunk, PartitionKey};
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use protocol::messages::{
    DescribeShareGroupOffsetsResponse, ListGroupsRequest, ListGroupsResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListTransactionsRequest, ListTransactionsResponse, MetadataResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use protocol::{ErrorCode, Uuid, VersionRange};
use raft::Address;
use std::collections::{BTreeMap, HashMap};

/// The shortest pause between rounds. Each partition adds a quarter of a millisecond, and each group offset a tenth.
pub(super) const ROUND_MS: u64 = 1_000;
/// Groups per request.
pub(super) const GROUPS_MAX: usize = 200;
/// The versions of OffsetFetch that take several groups, and of OffsetCommit that have epochs. Both identify topics by name.
pub(super) const BY_NAME: VersionRange = VersionRange::new(8, 9);

#[derive(Debug)]
pub(crate) enum CallKind {
    Groups(Address),
    Offsets,
    ShareOffsets,
    Topics,
    Transactions,
    Ends,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Offsets,
    Topics,
    Ends,
}

/// One round.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    stage: Stage,
    /// Outstanding calls of this stage.
    waiting: usize,
    due_ms: u64,
    checkpoint: Checkpoint,
    /// The brokers that responded in the first stage.
    responsive: Vec<Address>,
    /// Read after the offsets, so that it has every topic with output.
    primary: Option<Peer>,
    problems: Vec<String>,
}

/// What the last round found, for the report.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) primary: Peer,
    pub(super) taken_ms: u64,
    pub(super) problems: Vec<String>,
    /// Partitions of blocked topics, which checkpoints omit: the high watermark, and when it was first seen above 0.
    pub(super) blocked: HashMap<PartitionKey, (i64, u64)>,
}

impl Region {
    /// Begins the next stage when the last one is over.
    pub(super) fn sample_primary(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        while self.duties.sampler.waiting == 0 {
            let (sampler, Some(peer)) = (&mut self.duties.sampler, &self.peer) else { return };
            let mut calls = Vec::new();
            sampler.stage = match sampler.stage {
                Stage::Idle if !timer.is_due(sampler.due_ms) => return,
                Stage::Idle => {
                    sampler.checkpoint.started_ms = timer.now_ms;
                    sampler.checkpoint.round = self.duties.topics.catalog.as_ref().map_or(0, |it| it.round);
                    for to in peer.brokers.values() {
                        calls.push((to.clone(), Call::of(ListGroupsRequest::default()), CallKind::Groups(to.clone())));
                    }
                    Stage::Offsets
                }
                Stage::Offsets => {
                    calls.extend(sampler.responsive.first().map(|to| (to.clone(), metadata_call(), CallKind::Topics)));
                    for to in &sampler.responsive {
                        let request =
                            ListTransactionsRequest { state_filters: vec!["Ongoing".into()], ..Default::default() };
                        calls.push((to.clone(), Call::of(request), CallKind::Transactions));
                    }
                    Stage::Topics
                }
                Stage::Topics => {
                    sampler.primary.take_if(|primary| primary.cluster_id != peer.cluster_id);
                    calls = sampler.request_ends(cx.image);
                    Stage::Ends
                }
                Stage::Ends => {
                    let Sampler { mut checkpoint, primary, problems, .. } = std::mem::take(sampler);
                    let offsets: usize = checkpoint.offsets.values().map(BTreeMap::len).sum();
                    sampler.due_ms = timer.now_ms + ROUND_MS + (checkpoint.ends.len() / 4 + offsets / 10) as u64;
                    if let Some(primary) = primary {
                        // A local topic of the same name may be a different one.
                        checkpoint.offsets.values_mut().for_each(|it| it.retain(|key, _| primary.has(key.topic)));
                        checkpoint.taken_ms = timer.now_ms;

                        let known = self.duties.sample.take().map(|it| it.blocked).unwrap_or_default();
                        let mut blocked = HashMap::new();
                        checkpoint.ends.retain(|key, end| {
                            let Some(name) = primary.topics.get(&key.topic).map(|topic| &topic.name) else {
                                return true;
                            };
                            let is_blocked = self.duties.topics.is_blocked(key.topic, name, cx.image);
                            if is_blocked && let Some(end @ 1..) = *end {
                                blocked.insert(*key, (end, known.get(key).map_or(timer.now_ms, |(_, ms)| *ms)));
                            }
                            !is_blocked
                        });
                        self.duties.offsets.enqueue(checkpoint);
                        self.duties.sample = Some(Sample { primary, taken_ms: timer.now_ms, problems, blocked });
                    }
                    Stage::Idle
                }
            };
            calls.into_iter().for_each(|(to, call, call_kind)| self.call_for_sample(cx, &to, call, call_kind));
        }
    }

    fn call_for_sample(&mut self, cx: &mut Context<'_>, to: &Address, call: Call, call_kind: CallKind) {
        self.duties.sampler.waiting += 1;
        self.call_for(cx, Duty::Sample(call_kind), to, Channel::RegionOffsets, call);
    }

    pub(super) fn handle_sample_response(
        &mut self,
        cx: &mut Context<'_>,
        call_kind: CallKind,
        outcome: &Outcome<impl Chunk>,
    ) {
        let Sampler { waiting, checkpoint, responsive, primary, .. } = &mut self.duties.sampler;
        *waiting -= 1;
        match call_kind {
            CallKind::Groups(to) => {
                let response = outcome.read(ListGroupsResponse::decode);
                checkpoint.is_partial |= !response.as_ref().is_ok_and(|it| it.error_code == 0);
                let Ok(response) = response else { return };
                responsive.push(to.clone());
                let [groups, share_groups] = [false, true].map(|is_share| {
                    let listed = response.groups.iter().filter(|it| (it.group_type == share::state::TYPE) == is_share);
                    Vec::from_iter(listed.map(|it| it.group_id.to_string()))
                });
                checkpoint.share_groups.extend(share_groups.iter().cloned());
                offset_fetches(&groups).for_each(|call| self.call_for_sample(cx, &to, call, CallKind::Offsets));
                share_offsets::describe_calls(&share_groups)
                    .for_each(|call| self.call_for_sample(cx, &to, call, CallKind::ShareOffsets));
            }
            CallKind::Offsets => {
                let response = outcome.read(OffsetFetchResponse::decode);
                checkpoint.is_partial |= response.is_err();
                let response = response.unwrap_or_default();
                checkpoint.offsets.extend(fetched_offsets(cx.image, &response));
                response.groups.iter().for_each(|it| self.duties.sampler.note_error(&it.group_id, it.error_code));
            }
            CallKind::ShareOffsets => {
                let response = outcome.read(DescribeShareGroupOffsetsResponse::decode);
                checkpoint.is_partial |= response.is_err();
                let response = response.unwrap_or_default();
                checkpoint.offsets.extend(share_offsets::described(&response));
                // Groups that were left behind when `share.version` was disabled are not a problem.
                for group in response.groups.iter().filter(|it| it.error_code != ErrorCode::UnsupportedVersion.code()) {
                    self.duties.sampler.note_error(&group.group_id, share_offsets::describe_error(group));
                }
            }
            CallKind::Topics => {
                let response = outcome.read(MetadataResponse::decode).unwrap_or_default();
                *primary = Peer::of(&response);
                let coordinators = response.topics.iter().filter(|it| it.name.as_deref() == Some(OFFSETS_TOPIC));
                checkpoint.is_partial |= coordinators.flat_map(|it| &it.partitions).any(|it| it.leader_id < 0);
            }
            CallKind::Transactions => {
                let listed = outcome.read(ListTransactionsResponse::decode).unwrap_or_default().transaction_states;
                checkpoint.ongoing.extend(listed.iter().map(|it| it.producer_id));
            }
            CallKind::Ends => {
                let topics = primary.iter().flat_map(|it| it.topics.iter().chain(&it.logs));
                let ids: HashMap<&str, Uuid> = topics.map(|(id, topic)| (&*topic.name, *id)).collect();
                let response = outcome.read(ListOffsetsResponse::decode).unwrap_or_default();
                for (key, offset) in listed_offsets(&response, &|name| ids.get(name).copied()) {
                    checkpoint.ends.entry(key).and_modify(|end| *end = Some(offset));
                }
            }
        }
    }
}

impl Sampler {
    fn note_error(&mut self, group: &str, code: i16) {
        if ErrorCode::try_from(code).is_ok_and(ErrorCode::is_retriable) {
            self.checkpoint.is_partial = true;
        } else if code != 0 {
            let error = error_name(code);
            self.problems.push(format!("the offsets of group {group:?} are not copied: the primary returns {error}"));
        }
    }

    fn request_ends(&mut self, image: &MetadataImage) -> Vec<(Address, Call, CallKind)> {
        let Some(primary) = &self.primary else { return Vec::new() };
        let mut by_leader: BTreeMap<i32, Vec<(PartitionKey, LeaderEpoch)>> = BTreeMap::new();
        let shadowed = partitions_of(&primary.logs).filter(|_| image.baselines().is_some());
        for key in primary.partitions().chain(shadowed) {
            self.checkpoint.ends.insert(key, None);
            if let Some((leader, epoch)) = primary.leader(key) {
                by_leader.entry(leader).or_default().push((key, epoch));
            } else {
                self.checkpoint.offline.insert(key);
            }
        }
        let calls = by_leader.iter().map(|(leader, partitions)| {
            let request = list_ends(partitions, &|id| primary.name(id).to_owned());
            (primary.brokers[leader].clone(), Call::of(request), CallKind::Ends)
        });
        calls.collect()
    }
}

/// Requests the high watermarks of partitions at these leader epochs.
pub(crate) fn list_ends(
    partitions: &[(PartitionKey, LeaderEpoch)],
    name: &dyn Fn(Uuid) -> String,
) -> ListOffsetsRequest<'static> {
    let latest = partitions.iter().map(|&(key, LeaderEpoch(current_leader_epoch))| {
        let partition_index = key.index;
        (key, ListOffsetsPartition { partition_index, current_leader_epoch, timestamp: LATEST, ..Default::default() })
    });
    let topics = by_topic(latest, |id, partitions| ListOffsetsTopic { name: name(id).into(), partitions });
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

pub(crate) fn listed_offsets(
    response: &ListOffsetsResponse<'_>,
    id: &dyn Fn(&str) -> Option<Uuid>,
) -> Vec<(PartitionKey, i64)> {
    let topics = response.topics.iter().filter_map(|topic| Some((id(&topic.name)?, &topic.partitions)));
    let offsets = topics.flat_map(|(topic, partitions)| {
        let known = partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0);
        known.map(move |it| (PartitionKey { topic, index: it.partition_index }, it.offset))
    });
    offsets.collect()
}

/// Requests all offsets of these groups.
pub(crate) fn offset_fetches(groups: &[String]) -> impl Iterator<Item = Call> {
    groups.chunks(GROUPS_MAX).map(|groups| {
        let group =
            |id: &String| OffsetFetchRequestGroup { group_id: id.clone().into(), topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: groups.iter().map(group).collect(), ..Default::default() };
        Call { versions: BY_NAME, ..Call::of(request) }
    })
}

/// The offsets in topics that exist locally. A group that failed has no entry.
pub(crate) fn fetched_offsets(image: &MetadataImage, response: &OffsetFetchResponse<'_>) -> GroupOffsets {
    let mut offsets = GroupOffsets::new();
    for group in response.groups.iter().filter(|it| it.error_code == 0) {
        let topics = group.topics.iter().filter_map(|it| Some((image.topic(&it.name)?.id, &it.partitions)));
        let of_group = offsets.entry(group.group_id.to_string()).or_default();
        for (topic, partitions) in topics {
            let known = partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0);
            of_group.extend(known.map(|it| {
                let (offset, leader_epoch) = (it.committed_offset, it.committed_leader_epoch);
                let metadata = it.metadata.as_deref().map(str::to_owned);
                (PartitionKey { topic, index: it.partition_index }, Committed { offset, leader_epoch, metadata })
            }));
        }
    }
    offsets
}
