//! Brings a frozen follower to a consistent cut, then promotes it. The cut follows from the local logs alone, so after any failure,
//! and on a new controller, the attempt simply starts again.
//!
//! ```text
//! ListOffsets, OffsetFetch ─► ListOffsets, DescribeProducers ─► Fetch … ─► OffsetCommit ─► WriteTxnMarkers ─► promoted
//! ```

pub(crate) mod backup;
mod choose;
mod evidence;

use super::baseline::Bounds;
use super::context::Context;
use super::sample::{fetched_offsets, offset_fetches};
use super::{Duty, Region, error_name};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::io::{LeaderEpoch, Timer};
use crate::metadata::region::{CUT, ROLE, RegionRole};
use crate::metadata::shadow::{
    BASELINE_GROUP, SHADOW_OFFSETS, SHADOW_TRANSACTIONS, WAIVED, is_shadow_name, name_in_primary,
};
use crate::metadata::{CoordinatorType, MetadataImage};
use crate::partition::list_offsets::{EARLIEST, FROZEN_END};
use crate::partition::produce::validate::AppendRules;
use crate::replication::session::by_topic;
use crate::{Chunk, PartitionKey};
use choose::Revocation;
use evidence::{Evidence, Kind, Log};
use protocol::batch::iter_batches;
use protocol::messages::fetch::{FetchPartition, FetchTopic};
use protocol::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    DescribeProducersResponse, FetchRequest, FetchResponse, ListOffsetsResponse, OffsetFetchResponse,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use protocol::region::{CUT_CONSISTENT, CUT_PENDING, revocation};
use protocol::{ErrorCode, VersionRange};
use std::collections::BTreeMap;

/// The pause after a failed attempt.
const RETRY_MS: u64 = 1_000;
/// The same for the first few, which are not reported: leaders have yet to learn of the freeze.
const QUIET_RETRY_MS: u64 = 200;
const QUIET_FAILURES: u32 = 5;
/// Then the cut goes ahead without offline partitions that no transaction is known to involve. A forced failover gives up later.
const OFFLINE_FAILURES: u32 = 10;
/// Then the region follows again. The primary may have returned, and a promotion hours later would depose it.
const FAILURES_MAX: u32 = 30;
/// Markers and decisions above the baseline. They are held in memory, and evaluated in one turn of the shard.
const ENTRIES_MAX: usize = 2_000_000;
const FETCH_BYTES: i32 = 4 << 20;
/// The last version of Fetch that names topics.
const FETCH_VERSION: i16 = 12;
/// Without a baseline, a transaction log that spans more than this is not used: its old decisions may name deleted topics.
const UNBOUNDED_SPAN_MS: u64 = 3_600_000;
/// Caveats that are stored in the metadata. The log has all of them.
const CAVEATS_MAX: usize = 10;

#[derive(Debug)]
pub(crate) enum CallKind {
    Ends,
    Baseline,
    Starts,
    Producers,
    Batches,
    Markers,
    Commit(String),
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Freezing,
    Reading,
    Rewinding,
    Writing,
}

/// One attempt.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    stage: Stage,
    /// Outstanding calls of this stage.
    waiting: usize,
    due_ms: u64,
    earlier_failures: u32,
    failure: Option<String>,
    /// Partitions with their leader epochs, by leader.
    leaders: BTreeMap<i32, Vec<(PartitionKey, LeaderEpoch)>>,
    /// One partition of each topic that has some without a leader.
    offline: Vec<PartitionKey>,
    has_baseline: bool,
    evidence: Evidence,
    /// Each with the end of the primary's records in its partition.
    revocations: Vec<(Revocation, i64)>,
    /// Where the cut falls short.
    caveats: Vec<String>,
}

impl Region {
    /// Begins the next stage when the last one is over.
    pub(super) fn drive_cut(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        while self.duties.cut.waiting == 0
            && cx.controller.as_ref().is_some_and(|it| it.uncommitted_image().is_region_frozen())
        {
            let attempt = &mut self.duties.cut;
            let next = match (attempt.failure.take(), attempt.stage) {
                (Some(why), _) => self.retry_cut(cx, &why),
                (None, Stage::Idle) if !timer.is_due(attempt.due_ms) => return,
                (None, Stage::Idle) => self.request_frozen_ends(cx),
                (None, Stage::Freezing) => self.request_scan_ranges(cx),
                (None, Stage::Reading) if attempt.evidence.logs.values().any(|log| log.next < log.end) => {
                    self.request_batches(cx)
                }
                (None, Stage::Reading) => self.write_cut(cx),
                (None, Stage::Rewinding) => self.write_revocations(cx),
                (None, Stage::Writing) => return self.finish_cut(cx),
            };
            self.duties.cut.stage = next;
        }
    }

    fn retry_cut(&mut self, cx: &mut Context<'_>, why: &str) -> Stage {
        let attempt = &mut self.duties.cut;
        let failures = attempt.earlier_failures + 1;
        let due_ms = cx.now.mono_ms + if failures > QUIET_FAILURES { RETRY_MS } else { QUIET_RETRY_MS };
        *attempt = Attempt { earlier_failures: failures, due_ms, ..Attempt::default() };
        if failures > FAILURES_MAX {
            cx.change_region(RegionRole::Promoting, |plan| {
                plan.warn(format!("this region is not promoted, because it has no consistent cut: {why}"));
                plan.set_region(ROLE, RegionRole::Follower.word());
                plan.set_region(CUT, None);
            });
        } else if failures > QUIET_FAILURES {
            let status = format!("{CUT_PENDING} after {failures} attempts: {why}");
            cx.change_region(RegionRole::Promoting, |plan| plan.set_region(CUT, Some(&status)));
        }
        Stage::Idle
    }

    fn call_for_cut(&mut self, cx: &mut Context<'_>, broker: i32, call: Call, call_kind: CallKind) {
        let (to, attempt) = (cx.image.broker_address(broker), &mut self.duties.cut);
        match to {
            Some(to) => {
                attempt.waiting += 1;
                self.call_for(cx, Duty::Cut(broker, call_kind), &to, Channel::RegionLocal, call);
            }
            None if broker < 0 => _ = attempt.failure.get_or_insert("a group coordinator is not available".to_owned()),
            None => attempt.failure = Some(format!("broker {broker} is down")),
        }
    }

    fn request_frozen_ends(&mut self, cx: &mut Context<'_>) -> Stage {
        let Some(baselines) = cx.image.baselines() else { return Stage::Writing };
        let mut leaders = cx.local_leaders(&|_| true);
        let mut offline: Vec<_> = leaders.remove(&-1).into_iter().flatten().map(|(key, _)| key).collect();
        offline.dedup_by_key(|key| key.topic);
        let may_return = self.duties.cut.earlier_failures < OFFLINE_FAILURES;
        if let Some(key) = offline.iter().find(|key| may_return || is_shadow_name(&cx.image.topic_name(key.topic))) {
            return self.retry_cut(cx, &leaderless(cx.image, *key));
        }

        let attempt = &mut self.duties.cut;
        attempt.offline = offline;
        for (key, _) in leaders.values().flatten() {
            let kinds = [(SHADOW_TRANSACTIONS, Kind::Transactions), (SHADOW_OFFSETS, Kind::Offsets)];
            let shadow = kinds.into_iter().find(|(name, _)| cx.image.shadow(name).is_some_and(|it| it.id == key.topic));
            attempt
                .evidence
                .logs
                .insert(*key, Log { kind: shadow.map_or(Kind::Data, |(_, kind)| kind), ..Log::default() });
        }
        attempt.leaders = leaders.clone();
        for (leader, partitions) in leaders {
            self.call_for_cut(cx, leader, cx.list_call(&partitions, FROZEN_END), CallKind::Ends);
        }
        // Until the first baseline is announced, the group may hold one of an earlier primary.
        if baselines > 0 {
            for call in offset_fetches(&[BASELINE_GROUP.to_owned()]) {
                self.call_for_cut(cx, cx.group_coordinator(BASELINE_GROUP), call, CallKind::Baseline);
            }
        }
        Stage::Freezing
    }

    fn request_scan_ranges(&mut self, cx: &mut Context<'_>) -> Stage {
        let attempt = &mut self.duties.cut;
        let is_short = |log: &Log| log.kind != Kind::Data && log.end < log.bounds.settled_below;
        // After an earlier promotion, the logs have transactions that this primary's transaction log does not explain.
        if attempt.evidence.logs.values().any(is_short) || (!attempt.has_baseline && cx.image.generation() > 1) {
            return attempt.skip();
        }
        for (leader, partitions) in attempt.leaders.clone() {
            self.call_for_cut(cx, leader, cx.list_call(&partitions, EARLIEST), CallKind::Starts);
            self.call_for_cut(cx, leader, cx.producers_call(&partitions), CallKind::Producers);
        }
        Stage::Reading
    }

    fn request_batches(&mut self, cx: &mut Context<'_>) -> Stage {
        let (attempt, mut calls) = (&self.duties.cut, Vec::new());
        for (leader, partitions) in &attempt.leaders {
            let unread = partitions.iter().filter_map(|&(key, LeaderEpoch(current_leader_epoch))| {
                let log = attempt.evidence.logs.get(&key).filter(|log| log.next < log.end)?;
                let partition = FetchPartition {
                    partition: key.index,
                    current_leader_epoch,
                    fetch_offset: log.next,
                    partition_max_bytes: FETCH_BYTES / 4,
                    ..Default::default()
                };
                Some((key, partition))
            });
            let topics = by_topic(unread, |id, partitions| FetchTopic {
                topic: cx.image.topic_name(id).into(),
                partitions,
                ..Default::default()
            });
            if !topics.is_empty() {
                let call = Call::of(FetchRequest { max_bytes: FETCH_BYTES, topics, ..Default::default() });
                calls.push((*leader, Call { versions: VersionRange::new(FETCH_VERSION, FETCH_VERSION), ..call }));
            }
        }
        calls.into_iter().for_each(|(leader, call)| self.call_for_cut(cx, leader, call, CallKind::Batches));
        Stage::Reading
    }

    fn write_cut(&mut self, cx: &mut Context<'_>) -> Stage {
        let attempt = &mut self.duties.cut;
        let mut evidence = std::mem::take(&mut attempt.evidence);
        let is_old = evidence.span_ms.is_some_and(|(oldest, newest)| newest.abs_diff(oldest) > UNBOUNDED_SPAN_MS);
        let lacks_offsets = evidence.needs_offsets && cx.image.shadow(SHADOW_OFFSETS).is_none();
        if lacks_offsets
            || (!attempt.has_baseline
                && (is_old || evidence.logs.values().any(|log| log.has_gap && log.kind != Kind::Data)))
        {
            return attempt.skip();
        }
        if let Some(&key) = attempt.offline.iter().find(|key| evidence.involves(key.topic)) {
            return self.retry_cut(cx, &leaderless(cx.image, key));
        }
        attempt.caveats.extend(
            attempt
                .offline
                .iter()
                .map(|key| format!("{}, so its topic was not checked for transactions", leaderless(cx.image, *key))),
        );

        let cut = choose::choose(&mut evidence);
        attempt.caveats.extend(cut.unidentified.iter().map(|id| {
            format!("producer {id} used transaction protocol 1 with an older primary, so its transactions may be torn or repeated")
        }));

        for (key, log) in &evidence.logs {
            let name = cx.image.topic_by_id(key.topic).map_or("", |topic| &topic.name);
            if log.has_gap {
                let effect = match log.kind {
                    Kind::Data => "a key may lack its last surviving value",
                    _ => "complete transactions may be aborted, and jobs may repeat input",
                };
                let (name, index) = (name_in_primary(name), key.index);
                attempt
                    .caveats
                    .push(format!("the primary compacted {name}-{index} before it was replicated, so {effect}"));
            } else if cut.trimmed.contains(key) {
                attempt.caveats.push(format!(
                    "the primary deleted recent records of {name}-{}, so its jobs may skip or repeat input",
                    key.index
                ));
            }
        }
        if let Some(name) = cx.image.shadow(SHADOW_TRANSACTIONS).and_then(|it| it.overrides.get(WAIVED)) {
            attempt
                .caveats
                .push(format!("{name} was stalled for over five minutes, so older transactions may be torn"));
        }
        attempt.revocations = cut.revocations.into_iter().map(|it| (it, evidence.logs[&it.key].copied_end)).collect();

        for (group, offsets) in cut.offsets {
            if CoordinatorType::Groups.partition_for(cx.image, &group).is_none() {
                self.create_offsets_topic(cx);
            }
            if !marks::injected_bug!("region: leave group offsets behind the cut") {
                self.call_for_cut(
                    cx,
                    cx.group_coordinator(&group),
                    cx.commit_call(&group, offsets),
                    CallKind::Commit(group),
                );
            }
        }
        Stage::Rewinding
    }

    /// After the offsets, so that a cut that is abandoned halfway repeats input instead of skipping it.
    fn write_revocations(&mut self, cx: &mut Context<'_>) -> Stage {
        let revocations = std::mem::take(&mut self.duties.cut.revocations);
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (Revocation { key, producer_id, epoch, first }, copied_end) in revocations {
            let Some(state) = cx.image.partition(key) else {
                continue;
            };
            let name = cx.image.topic_name(key.topic);
            tracing::warn!(
                "{name}-{}: the records of producer {producer_id} from offset {first} on are beyond the failover's cut, and are \
                 aborted. `ringlog region set-aside` prints them",
                key.index
            );
            by_leader.entry(state.leader).or_default().push(WritableTxnMarker {
                producer_id,
                producer_epoch: epoch,
                coordinator_epoch: revocation(first, copied_end).coordinator_epoch,
                topics: vec![WritableTxnMarkerTopic { name: name.into(), partition_indexes: vec![key.index] }],
                ..Default::default()
            });
        }
        for (leader, markers) in by_leader {
            self.call_for_cut(cx, leader, Call::of(WriteTxnMarkersRequest { markers }), CallKind::Markers);
        }

        Stage::Writing
    }

    fn finish_cut(&mut self, cx: &mut Context<'_>) {
        let caveats = self.duties.cut.caveats.clone();
        let outcome = match caveats.len().min(CAVEATS_MAX) {
            0 => CUT_CONSISTENT.to_owned(),
            count => caveats[..count].join("; "),
        };
        cx.change_region(RegionRole::Promoting, |plan| {
            caveats.into_iter().for_each(|caveat| plan.warn(caveat));
            // The role goes first, or replication could resume in between.
            plan.set_region(ROLE, RegionRole::Promoted.word());
            plan.set_region(CUT, Some(&outcome));
        });
    }

    pub(super) fn handle_cut_response(
        &mut self,
        cx: &mut Context<'_>,
        broker: i32,
        call_kind: CallKind,
        outcome: &Outcome<impl Chunk>,
    ) {
        let attempt = &mut self.duties.cut;
        attempt.waiting -= 1;
        let (image, silent) = (cx.image, |_| format!("broker {broker} does not respond"));
        let result = match call_kind {
            CallKind::Ends => outcome.read(ListOffsetsResponse::decode).map_err(silent).and_then(|response| {
                attempt.take_listed(image, &response, |log, end| (log.end, log.copied_end) = (end, end))
            }),
            CallKind::Starts => outcome.read(ListOffsetsResponse::decode).map_err(silent).and_then(|response| {
                attempt.take_listed(image, &response, |log, start| (log.start, log.next) = (start, log.next.max(start)))
            }),
            CallKind::Baseline => outcome
                .read(OffsetFetchResponse::decode)
                .map_err(silent)
                .and_then(|it| attempt.take_baseline(image, &it)),
            CallKind::Producers => outcome
                .read(DescribeProducersResponse::decode)
                .map_err(silent)
                .and_then(|it| attempt.take_producers(image, &it)),
            CallKind::Batches => {
                outcome.read(FetchResponse::decode).map_err(silent).and_then(|it| attempt.take_batches(image, &it))
            }
            CallKind::Markers => outcome.read(WriteTxnMarkersResponse::decode).map_err(silent).and_then(|response| {
                response.markers.iter().flat_map(|marker| &marker.topics).try_for_each(|topic| {
                    topic
                        .partitions
                        .iter()
                        .try_for_each(|it| checked(image, &topic.name, it.partition_index, it.error_code).map(drop))
                })
            }),
            CallKind::Commit(group) => attempt.take_commit(&group, super::offsets::commit_error(outcome)),
        };
        attempt.failure = attempt.failure.take().or(result.err());
    }
}

impl Attempt {
    fn skip(&mut self) -> Stage {
        let caveat = "this region had not caught up with the primary's transaction log, so recent transactions may be torn or repeated";
        self.caveats.push(caveat.to_owned());
        Stage::Writing
    }

    fn take_listed(
        &mut self,
        image: &MetadataImage,
        response: &ListOffsetsResponse<'_>,
        take: fn(&mut Log, i64),
    ) -> Result<(), String> {
        for topic in &response.topics {
            for it in &topic.partitions {
                let key = checked(image, &topic.name, it.partition_index, it.error_code)?;
                self.evidence.logs.entry(key).and_modify(|log| take(log, it.offset));
            }
        }
        Ok(())
    }

    fn take_baseline(&mut self, image: &MetadataImage, response: &OffsetFetchResponse<'_>) -> Result<(), String> {
        let stored =
            fetched_offsets(image, response).remove(BASELINE_GROUP).ok_or("a group coordinator is not available")?;
        // Part of it can have expired.
        self.has_baseline =
            self.evidence.logs.iter().all(|(key, log)| log.kind != Kind::Transactions || stored.contains_key(key));
        for (key, log) in self.evidence.logs.iter_mut().filter(|_| self.has_baseline) {
            log.bounds = stored.get(key).and_then(Bounds::decode).unwrap_or_default();
            if log.kind == Kind::Data {
                log.next = log.bounds.scan_from;
            }
        }
        Ok(())
    }

    /// A partition without transactional producers is not read. Nor is a mirror's, whose transactions belong to its source.
    fn take_producers(
        &mut self,
        image: &MetadataImage,
        response: &DescribeProducersResponse<'_>,
    ) -> Result<(), String> {
        for topic in &response.topics {
            for it in &topic.partitions {
                let key = checked(image, &topic.name, it.partition_index, it.error_code)?;
                let is_plain =
                    it.active_producers.iter().all(|it| it.coordinator_epoch == -1 && it.current_txn_start_offset < 0);
                let is_mirrored =
                    image.topic_by_id(key.topic).is_some_and(|it| AppendRules::of(&it.settings).is_mirrored);
                if let Some(log) =
                    self.evidence.logs.get_mut(&key).filter(|log| log.kind == Kind::Data && (is_plain || is_mirrored))
                {
                    log.next = log.end;
                }
            }
        }
        Ok(())
    }

    fn take_batches(&mut self, image: &MetadataImage, response: &FetchResponse<'_>) -> Result<(), String> {
        let mut has_progressed = false;
        for topic in &response.responses {
            for it in &topic.partitions {
                let key = checked(image, &topic.topic, it.partition_index, it.error_code)?;
                for batch in iter_batches(it.records.bytes().unwrap_or_default()).map_while(Result::ok) {
                    has_progressed = true;
                    self.evidence.read(image, key, &batch).map_err(|error| {
                        format!(
                            "{}-{} is unreadable at offset {}: {error}",
                            &*topic.topic,
                            key.index,
                            batch.base_offset()
                        )
                    })?;
                }
            }
        }
        if self.evidence.entries > ENTRIES_MAX {
            self.earlier_failures = self.earlier_failures.max(FAILURES_MAX - 1);
            Err(format!("it lags by more than {ENTRIES_MAX} transaction markers"))
        } else if has_progressed || response.throttle_time_ms > 0 {
            Ok(())
        } else {
            Err("a fetch returns no records".to_owned())
        }
    }

    fn take_commit(&mut self, group: &str, code: i16) -> Result<(), String> {
        let group: String = group.chars().take(200).collect();
        let why = match ErrorCode::try_from(code) {
            Ok(ErrorCode::None) => return Ok(()),
            Ok(code) if code.is_retriable() => {
                return Err(format!("the coordinator of group {group:?} returns {code}"));
            }
            Ok(ErrorCode::UnknownMemberId) => "it has members in this region".to_owned(),
            _ => format!("its coordinator returns {}", error_name(code)),
        };
        self.caveats.push(format!("group {group:?} keeps its offsets and may repeat input, because {why}"));
        Ok(())
    }
}

fn leaderless(image: &MetadataImage, key: PartitionKey) -> String {
    format!("{}-{} has no leader", image.topic_by_id(key.topic).map_or("", |topic| &topic.name), key.index)
}

/// The partition of a response, unless it has an error.
fn checked(image: &MetadataImage, topic: &str, index: i32, code: i16) -> Result<PartitionKey, String> {
    match image.topic(topic) {
        Some(known) if code == 0 => Ok(PartitionKey { topic: known.id, index }),
        Some(_) => Err(format!("{topic}-{index} returns {}", error_name(code))),
        None => Err(format!("{topic} was deleted")),
    }
}
