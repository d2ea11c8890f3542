//! Commits the group offsets of the newest [`Checkpoint`] that this region has reached. All requests go to local brokers, so it
//! continues while the primary is down.
//!
//! ```text
//! ListOffsets, DescribeLogDirs ─► DescribeProducers ─► OffsetFetch ─► OffsetCommit of what differs
//! ```
//! No offset is committed beyond the local log end, where it would skip new records after a promotion. A group with local members
//! rejects the commit and keeps its own offsets.

use super::baseline::{Baseline, Step};
use super::checkpoint::{Checkpoint, GroupOffsets, Pending, Positions};
use super::context::Context;
use super::sample::{ROUND_MS, fetched_offsets, list_ends, listed_offsets, offset_fetches};
use super::stalls::Stalls;
use super::{Duty, Region, error_name, share_offsets};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::controller::plan::auto_topic;
use crate::io::Timer;
use crate::metadata::OFFSETS_TOPIC;
use crate::metadata::shadow::{BASELINE_GROUP, BASELINES, SHADOW_TRANSACTIONS, SHADOWS, WAIVED};
use crate::partition::list_offsets::EARLIEST;
use crate::{Chunk, PartitionKey};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeProducersResponse, DescribeShareGroupOffsetsResponse,
    ListOffsetsRequest, ListOffsetsResponse, OffsetCommitResponse, OffsetFetchResponse,
};
use std::collections::{BTreeMap, BTreeSet};

/// All offsets are committed again at this interval, so that none expires here before it does in the primary.
const RENEW_MS: u64 = 3_600_000;

#[derive(Debug)]
pub(crate) enum CallKind {
    LogStarts,
    HighWatermarks,
    LastStable,
    Tails,
    Producers,
    Offsets,
    Commit(String),
    ShareOffsets,
    ShareCommit(String),
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Positions,
    Transactions,
    /// With the checkpoint that is reached, and the [floors](Pending::floors) of later ones.
    Comparing(Option<Checkpoint>, GroupOffsets),
    /// With the time of the checkpoint, unless some of its groups have failed.
    Committing(Option<u64>),
}

/// The state of the rounds.
#[derive(Debug, Default)]
pub(super) struct OffsetCopy {
    stage: Stage,
    /// Outstanding calls of this stage.
    waiting: usize,
    pub(super) due_ms: u64,
    renew_ms: u64,
    /// Joins `pending` with the next round, so that positions are never older than a checkpoint that they are compared with.
    incoming: Option<Checkpoint>,
    pub(super) pending: Pending,
    pub(super) positions: Positions,
    pub(super) stalls: Stalls,
    baseline: Baseline,
    local: GroupOffsets,
    /// Of this round's checkpoints.
    share_groups: BTreeSet<String>,
    /// The time of the last checkpoint that was applied in full.
    pub(super) applied_ms: Option<u64>,
    /// The round of the last checkpoint that was reached.
    pub(super) round: u64,
    /// Of the last commits, for the report.
    pub(super) problems: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl OffsetCopy {
    pub(super) fn enqueue(&mut self, checkpoint: Checkpoint) {
        self.incoming = Some(checkpoint);
    }

    fn note_commit(&mut self, group: &str, code: i16) {
        let not_copied = |why: &str| format!("the offsets of group {group:?} are not copied: {why}");
        match ErrorCode::try_from(code) {
            Ok(ErrorCode::None) => {}
            Ok(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup) => {
                self.notes.push(not_copied("it has members in the follower"))
            }
            Ok(ErrorCode::UnsupportedVersion) => {
                self.problems.push(not_copied("enable share.version in the follower with kafka-features"))
            }
            Ok(code) if code.is_retriable() => self.stage = Stage::Committing(None),
            _ => self.problems.push(not_copied(&format!("the follower returns {}", error_name(code)))),
        }
    }
}

impl Region {
    /// Begins the next stage when the last one is over.
    pub(super) fn copy_offsets(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        while self.duties.offsets.waiting == 0 {
            let copy = &mut self.duties.offsets;
            self.duties.offsets.stage = match std::mem::take(&mut copy.stage) {
                Stage::Idle if copy.incoming.is_none() && !timer.is_due(copy.due_ms) => return,
                Stage::Idle => {
                    copy.due_ms = timer.now_ms + 2 * ROUND_MS + copy.positions.len() as u64 / 2;
                    if let Some(mut checkpoint) = copy.incoming.take() {
                        copy.stalls.waive(&mut checkpoint, &copy.positions);
                        copy.pending.push(checkpoint);
                    }
                    copy.positions.clear();
                    self.request_positions(cx);
                    Stage::Positions
                }
                Stage::Positions => {
                    self.request_open_transactions(cx);
                    Stage::Transactions
                }
                Stage::Transactions => {
                    let reached = copy.pending.take_reached(&copy.positions);
                    let share_groups =
                        reached.iter().flat_map(|it| &it.share_groups).chain(copy.pending.share_groups());
                    copy.share_groups = share_groups.cloned().collect_set();
                    copy.round = reached.as_ref().map_or(copy.round, |it| it.round);
                    let shadows = SHADOWS.iter().filter_map(|(name, _)| Some(cx.image.shadow(name)?.id)).collect();
                    copy.baseline.advance(shadows, &copy.positions, reached.as_ref(), timer.now_ms);
                    let floors = copy.pending.floors(&copy.positions, timer.now_ms.saturating_sub(ROUND_MS));
                    let groups = reached.iter().flat_map(|it| it.offsets.keys()).chain(floors.keys());
                    self.request_local_offsets(cx, groups.map(String::as_str).collect_set());
                    Stage::Comparing(reached, floors)
                }
                Stage::Comparing(reached, floors) => {
                    let taken_ms = reached.as_ref().filter(|it| !it.is_partial).map(|it| it.taken_ms);
                    let mut offsets = reached.map(|it| it.offsets).unwrap_or_default();
                    let has_offsets = offsets.values().chain(floors.values()).any(|it| !it.is_empty());
                    raise_to_floors(&mut offsets, floors, &copy.local);
                    if has_offsets && timer.now_ms >= copy.renew_ms {
                        copy.renew_ms = timer.now_ms + RENEW_MS;
                        copy.local.clear();
                    }

                    (copy.problems, copy.notes) = Default::default();
                    if (has_offsets || cx.image.baselines().is_some()) && cx.image.topic(OFFSETS_TOPIC).is_none() {
                        self.create_offsets_topic(cx);
                    }
                    let is_sent = self.commit_offsets(cx, offsets);
                    Stage::Committing(taken_ms.filter(|_| is_sent))
                }
                Stage::Committing(taken_ms) => {
                    if let Some(step) = copy.baseline.poll() {
                        self.store_baseline(cx, step);
                        Stage::Committing(taken_ms)
                    } else {
                        copy.applied_ms = taken_ms.or(copy.applied_ms);
                        self.publish_report(cx);
                        Stage::Idle
                    }
                }
            };
        }
    }

    /// False if the broker is down.
    fn call_local(&mut self, cx: &mut Context<'_>, broker: i32, call: Call, call_kind: CallKind) -> bool {
        let Some(to) = cx.image.broker_address(broker) else { return false };
        self.duties.offsets.waiting += 1;
        self.call_for(cx, Duty::Offsets(call_kind), &to, Channel::RegionLocal, call);
        true
    }

    fn request_positions(&mut self, cx: &mut Context<'_>) {
        for (leader, partitions) in cx.local_leaders(&|_| true) {
            let request = list_ends(&partitions, &|id| cx.image.topic_name(id));
            // Tails first: one that is truncated meanwhile must not count as replicated records.
            self.call_local(cx, leader, Call::of(DescribeLogDirsRequest { topics: None }), CallKind::Tails);
            self.call_local(cx, leader, cx.list_call(&partitions, EARLIEST), CallKind::LogStarts);
            self.call_local(cx, leader, Call::of(request.clone()), CallKind::HighWatermarks);
            self.call_local(
                cx,
                leader,
                Call::of(ListOffsetsRequest { isolation_level: 1, ..request }),
                CallKind::LastStable,
            );
        }
    }

    fn request_open_transactions(&mut self, cx: &mut Context<'_>) {
        let positions = &self.duties.offsets.positions;
        let by_leader =
            cx.local_leaders(&|key| positions.get(&key).is_some_and(|it| it.last_stable < it.high_watermark));
        for (leader, partitions) in by_leader {
            self.call_local(cx, leader, cx.producers_call(&partitions), CallKind::Producers);
        }
    }

    /// A local client may have changed or deleted them since the last round.
    fn request_local_offsets(&mut self, cx: &mut Context<'_>, groups: BTreeSet<&str>) {
        let mut by_leader: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for group in groups {
            by_leader.entry(cx.group_coordinator(group)).or_default().push(group.to_owned());
        }
        for (leader, groups) in by_leader {
            let (share_groups, groups): (Vec<_>, Vec<_>) =
                groups.into_iter().partition(|it| self.duties.offsets.share_groups.contains(it));
            share_offsets::describe_calls(&share_groups)
                .for_each(|call| _ = self.call_local(cx, leader, call, CallKind::ShareOffsets));
            offset_fetches(&groups).for_each(|call| _ = self.call_local(cx, leader, call, CallKind::Offsets));
        }
    }

    /// False if a group has no coordinator.
    fn commit_offsets(&mut self, cx: &mut Context<'_>, groups: GroupOffsets) -> bool {
        let local = std::mem::take(&mut self.duties.offsets.local);
        let mut is_sent = true;
        for (group, mut offsets) in groups {
            let positions = &self.duties.offsets.positions;
            offsets.retain(|key, committed| {
                let Some(end) = positions.get(key).and_then(|it| it.high_watermark) else { return false };
                if committed.offset > end && !marks::injected_bug!("region: copy an offset beyond the log") {
                    (committed.offset, committed.leader_epoch) = (end, -1);
                }
                local.get(&group).and_then(|local| local.get(key)) != Some(committed)
            });
            if offsets.is_empty() {
                continue;
            }

            let coordinator = cx.group_coordinator(&group);
            let (call, call_kind) = if self.duties.offsets.share_groups.contains(&group) {
                (share_offsets::alter_call(cx.image, &group, offsets), CallKind::ShareCommit(group))
            } else {
                (cx.commit_call(&group, offsets), CallKind::Commit(group))
            };
            is_sent &= self.call_local(cx, coordinator, call, call_kind);
        }
        is_sent
    }

    fn store_baseline(&mut self, cx: &mut Context<'_>, step: Step) {
        match step {
            Step::Commit(offsets) => {
                let (to, call) = (cx.group_coordinator(BASELINE_GROUP), cx.commit_call(BASELINE_GROUP, offsets));
                if !self.call_local(cx, to, call, CallKind::Commit(BASELINE_GROUP.to_owned())) {
                    self.duties.offsets.baseline.restart();
                }
            }
            Step::Announce(waived) => cx.change_region(cx.image.region_role(), |plan| {
                let name =
                    waived.and_then(|key| Some(format!("{}-{}", plan.image().topic_by_id(key.topic)?.name, key.index)));
                plan.set_shadow(SHADOW_TRANSACTIONS, WAIVED, name.as_deref());
                let count = plan.image().baselines().map(|count| (count + 1).to_string());
                plan.set_shadow(SHADOW_TRANSACTIONS, BASELINES, count.as_deref());
            }),
        }
    }

    pub(super) fn create_offsets_topic(&mut self, cx: &mut Context<'_>) {
        let Some(controller) =
            cx.controller.as_mut().filter(|it| it.uncommitted_image().topic(OFFSETS_TOPIC).is_none())
        else {
            return;
        };
        let mut plan = controller.plan();
        match plan.create_topic(&auto_topic(plan.image(), OFFSETS_TOPIC), controller.random()) {
            Ok(_) => _ = controller.stage(plan),
            Err(why) => {
                let problem =
                    format!("the offsets of groups are not copied; see offsets.topic.replication.factor: {why}");
                self.duties.offsets.problems.push(problem);
            }
        }
    }

    pub(super) fn handle_offsets_response(
        &mut self,
        cx: &mut Context<'_>,
        call_kind: CallKind,
        outcome: &Outcome<impl Chunk>,
    ) {
        let (image, copy) = (cx.image, &mut self.duties.offsets);
        copy.waiting -= 1;
        let id_of = |name: &str| image.topic(name).map(|topic| topic.id);
        let key_of = |name: &str, index| Some(PartitionKey { topic: id_of(name)?, index });
        let listed = || listed_offsets(&outcome.read(ListOffsetsResponse::decode).unwrap_or_default(), &id_of);
        match call_kind {
            CallKind::LogStarts => {
                for (key, offset) in listed() {
                    copy.positions.entry(key).or_default().log_start = Some(offset);
                }
            }
            CallKind::HighWatermarks => {
                for (key, offset) in listed() {
                    copy.positions.entry(key).or_default().high_watermark = Some(offset);
                }
            }
            CallKind::LastStable => {
                for (key, offset) in listed() {
                    copy.positions.entry(key).or_default().last_stable = Some(offset);
                }
            }
            CallKind::Tails => {
                let dirs = outcome.read(DescribeLogDirsResponse::decode).unwrap_or_default().results;
                for topic in dirs.iter().flat_map(|dir| &dir.topics) {
                    for it in topic.partitions.iter().filter(|it| it.observed_end >= 0) {
                        let Some(key) = key_of(&topic.name, it.partition_index) else { continue };
                        let position = copy.positions.entry(key).or_default();
                        position.is_compared = it.peer_end >= 0;
                        position.tail = Some(it.tail_start).filter(|offset| *offset >= 0);
                    }
                }
            }
            CallKind::Producers => {
                for topic in outcome.read(DescribeProducersResponse::decode).unwrap_or_default().topics {
                    for partition in &topic.partitions {
                        let Some(key) = key_of(&topic.name, partition.partition_index) else { continue };
                        let all =
                            partition.active_producers.iter().map(|it| (it.producer_id, it.current_txn_start_offset));
                        copy.positions.entry(key).or_default().open = all.filter(|(_, first)| *first >= 0).collect();
                    }
                }
            }
            CallKind::Offsets => {
                copy.local
                    .extend(fetched_offsets(image, &outcome.read(OffsetFetchResponse::decode).unwrap_or_default()));
            }
            CallKind::ShareOffsets => {
                let response = outcome.read(DescribeShareGroupOffsetsResponse::decode).unwrap_or_default();
                copy.local.extend(share_offsets::described(&response));
            }
            CallKind::ShareCommit(group) => copy.note_commit(&group, share_offsets::alter_error(outcome)),
            CallKind::Commit(group) => {
                let code = commit_error(outcome);
                if code != 0 && group == BASELINE_GROUP {
                    copy.baseline.restart();
                }
                copy.note_commit(&group, code);
            }
        }
    }
}

/// The first error code in the response to an OffsetCommit, or 0.
pub(super) fn commit_error<C: Chunk>(outcome: &Outcome<C>) -> i16 {
    outcome.read(OffsetCommitResponse::decode).map_or(ErrorCode::RequestTimedOut.code(), |it| {
        let mut codes = it.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
        codes.find(|code| *code != 0).unwrap_or(0)
    })
}

/// Gives each held offset its `local` value, so that it is renewed too, and at least its floor. Groups whose `local` offsets are
/// unknown are left alone.
fn raise_to_floors(offsets: &mut GroupOffsets, floors: GroupOffsets, local: &GroupOffsets) {
    for (group, floors) in floors {
        let Some(local) = local.get(&group) else { continue };
        let offsets = offsets.entry(group).or_default();
        for (key, floor) in floors {
            let current = offsets.get(&key).or(local.get(&key)).filter(|it| it.offset >= floor.offset).cloned();
            offsets.insert(key, current.unwrap_or(floor));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region::checkpoint::Committed;

    #[test]
    fn held_offsets_are_kept_for_renewal_and_raised_to_their_floor() {
        let key = PartitionKey { topic: protocol::Uuid::ZERO, index: 0 };
        let at = |offset| {
            GroupOffsets::from([("g".into(), [(key, Committed { offset, leader_epoch: -1, metadata: None })].into())])
        };
        for (local, expected) in [(7, 7), (3, 5)] {
            let mut offsets = GroupOffsets::new();
            raise_to_floors(&mut offsets, at(5), &at(local));
            assert_eq!(offsets, at(expected));
        }
    }
}
