//! The status [`Report`]. A follower's controller computes it after each round, and sends it to the primary's controller. Both keep it
//! in memory only, for `ringlog region status`, metrics and the console.

use super::checkpoint::{LAGS, Position};
use super::context::Context;
use super::{Duties, Peer, Region, RegionCall};
use crate::PartitionKey;
use crate::cluster::links::{Call, Channel};
use crate::io::Now;
use crate::metadata::MetadataImage;
use crate::metadata::region::TROUBLE;
use protocol::Str;
use protocol::internal::calls::PrivateCall;
use protocol::region::{PartitionLag, Report};
use std::cmp::Reverse;

/// Items of each list that are sent to the primary.
const SENT_ITEMS_MAX: usize = 100;
/// Lines that the primary reads of a report, which has four lists.
const RECEIVED_LINES_MAX: usize = 5 * SENT_ITEMS_MAX;
const PROBLEMS_MAX: usize = 1_000;
const FOLLOWERS_MAX: usize = 16;
/// The primary forgets a follower that has been silent for an hour.
pub(super) const FORGET_MS: u64 = 3_600_000;
/// The report explains group offsets that lag by more than this.
const OFFSETS_LATE_MS: u64 = 5_000;
/// A stalled partition that holds them back for longer is a problem.
const OFFSETS_HELD_MS: u64 = 300_000;

impl Region {
    /// On the active controller: this region's report if it is a follower, else those of its followers.
    pub(crate) fn reports(&self, now: Now) -> Vec<Report> {
        let aged = self.duties.reports.iter().map(|(ms, it)| (now.mono_ms.saturating_sub(*ms), it));
        aged.filter(|(ms, _)| *ms < FORGET_MS).map(|(ms, report)| report.clone().aged(ms)).collect()
    }

    /// A follower has sent its report.
    pub(crate) fn receive_report(&mut self, image: &MetadataImage, now: Now, lines: &[Str<'_>]) {
        let report = Report::decode(lines.iter().take(RECEIVED_LINES_MAX).map(|line| &**line)).pop();
        let Some(report) = report.filter(|_| !image.region_role().follows()) else { return };
        let reports = &mut self.duties.reports;
        reports.retain(|(_, known)| known.follower != report.follower);
        reports.truncate(FOLLOWERS_MAX - 1);
        reports.insert(0, (now.mono_ms, report));
    }

    pub(super) fn publish_report(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        let report = self.duties.report(cx.image, now_ms);

        // The controller has logged `region.trouble` when it set it.
        let known = self.duties.reports.first().map_or(&[][..], |(_, last)| &last.problems);
        for problem in report.problems.iter().take(SENT_ITEMS_MAX) {
            if !known.contains(problem) && cx.image.region_value(TROUBLE) != Some(problem) {
                tracing::warn!("{problem}");
            }
        }

        if let Some((_, to)) = self.current_broker().filter(|_| self.duties.topics.catalog.is_some()) {
            let request = PrivateCall::RegionReport.request(Some(report.encode(SENT_ITEMS_MAX)));
            cx.call(&to, Channel::RegionReports, Call::of(request), RegionCall::Report);
        }
        self.duties.reports = vec![(now_ms, report)];
    }
}

impl Duties {
    fn report(&self, image: &MetadataImage, now_ms: u64) -> Report {
        let mut report = Report::new(image.cluster_id().unwrap_or_default());
        let age = |ms: Option<u64>| now_ms.saturating_sub(ms.unwrap_or(self.started_ms));
        report.age_ms = age(self.sample.as_ref().map(|sample| sample.taken_ms));
        report.offsets_lag_ms = age(self.offsets.applied_ms);
        report.round = image.baselines().map(|_| self.offsets.round);
        report.notes.clone_from(&self.offsets.notes);
        report.notes.extend(self.clients.note());

        let trouble = image.region_value(TROUBLE).filter(|text| !text.is_empty());
        let of_groups = self.sample.iter().flat_map(|sample| &sample.problems).chain(&self.offsets.problems).cloned();
        report.problems.extend(trouble.map(str::to_owned));
        let of_clients = self.clients.problems.iter().cloned();
        for text in self.topics.problems().chain(of_groups).chain(of_clients).chain(self.shadow_problem.clone()) {
            if report.problems.len() == PROBLEMS_MAX {
                break;
            }
            if Some(text.as_str()) != trouble {
                report.problems.push(text);
            }
        }

        let Some(primary) = self.sample.as_ref().map(|sample| &sample.primary) else { return report };
        report.partitions = primary.partitions().count() as u64;
        report.lagging = primary.partitions().filter_map(|key| self.lag(image, primary, key, now_ms)).collect();
        report.lagging.sort_by_key(|it| Reverse((it.stall.is_some(), it.lag_ms, it.lag_records)));
        for lag in &report.lagging {
            report.stalled += u64::from(lag.stall.is_some());
            report.lag_records = report.lag_records.saturating_add(lag.lag_records);
            report.lag_ms = report.lag_ms.max(lag.lag_ms);
        }

        // Only the catalog tells a deleted topic from one that ACLs hide.
        if let Some(catalog) = &self.topics.catalog {
            let extra = image
                .topics()
                .filter(|topic| !topic.internal && !topic.is_shadow() && catalog.digest(topic.id).is_none());
            report.extra_topics = extra.map(|topic| topic.name.to_string()).collect();
        }
        report.problems.extend(self.offsets.stalls.reasons().take(PROBLEMS_MAX).map(|(key, why)| {
            let (name, index) = (primary.name(key.topic), key.index);
            format!("group offsets no longer wait for {name}-{index}, which {why}; after a failover, output to it may be missing")
        }));
        if image.baselines() == Some(0) {
            report.notes.push(
                "a failover may tear transactions until the follower has caught up for the first time".to_owned(),
            );
        }
        if report.offsets_lag_ms > OFFSETS_LATE_MS
            && let Some((key, why)) = self.offsets.pending.newest().and_then(|it| it.blocker(&self.offsets.positions))
            && let Some(topic) = primary.topic(key.topic)
        {
            let is_held = report.offsets_lag_ms > OFFSETS_HELD_MS && why != LAGS;
            let list = if is_held { &mut report.problems } else { &mut report.notes };
            list.push(format!("group offsets wait for {}-{}, which {why}", topic.name, key.index));
        }
        report
    }

    fn lag(&self, image: &MetadataImage, primary: &Peer, key: PartitionKey, now_ms: u64) -> Option<PartitionLag> {
        let (pending, position) = (&self.offsets.pending, self.offsets.positions.get(&key));
        let blocked = self.sample.as_ref().and_then(|it| it.blocked.get(&key).copied());
        // Without a pending checkpoint, the newest one has been reached.
        let end = pending.newest().and_then(|it| it.ends.get(&key).copied()).or(blocked.map(|(end, _)| Some(end)));
        let exists = image.partition(key).is_some();
        let (copied, stall) = match position {
            _ if !exists => (Some(0), Some("does not exist in the follower")),
            Some(Position { tail: Some(tail), .. }) => (Some(*tail), Some("has a divergent tail")),
            Some(Position { high_watermark: Some(high), .. }) => {
                (Some(*high), (end == Some(None)).then_some("has no reachable leader in the primary"))
            }
            _ => (None, Some("has no reachable leader in the follower")),
        };

        let lag_records = end.flatten().zip(copied).map_or(0, |(end, copied)| (end - copied).max(0).unsigned_abs());
        (lag_records > 0 || stall.is_some()).then(|| PartitionLag {
            topic: primary.topics[&key.topic].name.clone(),
            partition: key.index,
            primary_end: end.flatten().unwrap_or(-1),
            lag_records,
            lag_ms: copied
                .and_then(|offset| pending.first_seen_ms(key, offset))
                .or(blocked.map(|(_, ms)| ms))
                .map_or(0, |ms| now_ms.saturating_sub(ms)),
            stall: stall.map(str::to_owned),
        })
    }
}
