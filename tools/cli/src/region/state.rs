//! The state of a region: its `region.*` configs, and what each partition leader knows of the other region.

use super::report;
use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::progress::counted;
use crate::table::{Table, or_dash};
use client::admin::configs::resource::BROKER_DEFAULTS;
use client::admin::region;
use client::text::escaped;
use protocol::btree::CollectBTree;
use protocol::messages::DescribeLogDirsRequest;
use protocol::region::{CUT_PENDING, Report};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const ROLE: &str = "region.role";
pub(super) const PEER: &str = "region.peer";
pub(super) const PEER_ID: &str = "region.peer.id";
pub(super) const TROUBLE: &str = "region.trouble";
pub(super) const CUT: &str = "region.cut";
const PEER_BROKERS: &str = "region.peer.brokers";
const GENERATION: &str = "region.generation";

/// A peer that has not responded for this many milliseconds counts as unreachable.
pub(super) const SILENT_MS: i64 = 10_000;

/// One partition of a follower.
#[derive(Clone, Debug, Default)]
pub(super) struct Copy {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// No leader has reported its state.
    pub(super) is_offline: bool,
    pub(super) end: i64,
    /// The last high watermark received from the other region.
    pub(super) peer_end: Option<i64>,
    /// The start of its divergent tail: the records that the other region lacks.
    pub(super) tail: Option<i64>,
    silent_ms: Option<i64>,
    /// The high watermark there, as the controller measured it. On a saturated link this is far newer than `peer_end`.
    measured_end: Option<i64>,
    lag_ms: Option<u64>,
    /// The other region is known not to have its topic.
    is_extra: bool,
}

/// A snapshot of a region.
#[derive(Clone, Debug)]
pub(super) struct State {
    values: BTreeMap<String, String>,
    /// Sorted by topic and partition. Empty unless the region is a follower.
    pub(super) copies: Vec<Copy>,
    /// A follower's own, or those of a primary's followers.
    reports: Vec<Report>,
}

/// Sets cluster-wide broker configs.
pub(super) fn set(client: &mut Client, values: &[(&str, &str)]) -> Outcome {
    Ok(region::set(client, values)?)
}

/// Whether this broker knows that its region is read-only for a switchover.
pub(super) fn yields_at(client: &mut Client, broker: i32) -> bool {
    let timeout = client.settings().request_timeout;
    BROKER_DEFAULTS.value_on(client, broker, ROLE, timeout).is_some_and(|role| role == "yielding")
}

impl Copy {
    fn latest_peer_end(&self) -> Option<i64> {
        self.peer_end.max(self.measured_end)
    }

    fn lag(&self) -> Option<i64> {
        self.latest_peer_end().filter(|_| self.tail.is_none() && !self.is_offline).map(|end| (end - self.end).max(0))
    }

    pub(super) fn is_peer_unreachable(&self) -> bool {
        self.silent_ms.is_none_or(|ms| ms > SILENT_MS)
    }

    /// Whether it has records that the other region lacks. A tail that was truncated or has expired is reported until a
    /// fetch succeeds.
    pub(super) fn has_tail(&self) -> bool {
        self.tail.is_some_and(|tail| tail < self.end)
    }

    /// Why it is not replicating.
    fn trouble(&self) -> Option<String> {
        Some(match (self.tail, self.peer_end) {
            _ if self.is_offline => "no leader answers".to_owned(),
            (Some(_), _) if !self.has_tail() => {
                "has an empty tail, and waits for `ringlog region add --cut-tail` or, after that, for its bucket"
                    .to_owned()
            }
            (Some(tail), _) => format!("has a tail from offset {tail} on that the other region lacks"),
            _ if self.is_peer_unreachable() => "the other region does not answer".to_owned(),
            _ if self.is_extra => "is deleted there, or was never there".to_owned(),
            (_, None) if self.measured_end.is_some() => "waits for its first fetch".to_owned(),
            (_, None) => "has no leader in the other region, or is not there or deleted there".to_owned(),
            _ => return None,
        })
    }
}

impl State {
    pub(super) fn of(client: &mut Client) -> Result<State, Failure> {
        let values = region::values(client)?;
        // There are none from an older release, or while no controller is active.
        let reports = region::reports(client, client.settings().connect_timeout).unwrap_or_default();
        let mut state = State { values, copies: Vec::new(), reports };
        if !state.follows() {
            return Ok(state);
        }
        let (cluster, mut copies) = (client.metadata(Topics::All)?, BTreeMap::new());
        for topic in cluster.topics.iter().filter(|topic| !topic.is_internal) {
            for partition in &topic.partitions {
                let copy =
                    Copy { topic: topic.name.clone(), partition: partition.index, is_offline: true, ..Copy::default() };
                copies.insert((topic.name.clone(), partition.index), (partition.leader, copy));
            }
        }
        for broker in &cluster.brokers {
            // The partitions that an unresponsive broker leads stay marked as offline.
            let Ok(reply) = client.broker(broker.id, &DescribeLogDirsRequest { topics: None }) else { continue };
            for topic in reply.read().results.iter().flat_map(|dir| &dir.topics) {
                for reported in topic.partitions.iter().filter(|it| it.observed_end >= 0) {
                    let found = copies.get_mut(&(topic.name.to_string(), reported.partition_index));
                    if let Some((_, copy)) = found.filter(|(leader, _)| *leader == Some(broker.id)) {
                        let known = |value: i64| Some(value).filter(|value| *value >= 0);
                        (copy.is_offline, copy.end) = (false, reported.observed_end);
                        (copy.peer_end, copy.tail, copy.silent_ms) =
                            (known(reported.peer_end), known(reported.tail_start), known(reported.peer_silent_ms));
                    }
                }
            }
        }
        state.copies = copies.into_values().map(|(_, copy)| copy).collect();
        state.merge_report();
        Ok(state)
    }

    fn merge_report(&mut self) {
        let Some(report) = self.report().cloned() else { return };
        let extra = report.extra_topics.iter().map(String::as_str).collect_set();
        for copy in &mut self.copies {
            copy.is_extra = copy.peer_end.is_none() && extra.contains(copy.topic.as_str());
            copy.lag_ms = copy.lag().map(|_| 0);
        }
        for lag in report.lagging.iter().filter(|lag| !extra.contains(lag.topic.as_str())) {
            if let Some(copy) = self.copy_mut(&lag.topic, lag.partition) {
                copy.measured_end = Some(lag.primary_end).filter(|end| *end >= 0);
                copy.lag_ms = Some(if copy.lag() == Some(0) { 0 } else { lag.lag_ms });
            }
        }
    }

    /// A follower's own report.
    pub(super) fn report(&self) -> Option<&Report> {
        self.reports.first().filter(|_| self.follows())
    }

    /// [`State::trouble`], and the other problems in the report.
    pub(super) fn problems(&self) -> impl Iterator<Item = &str> {
        let reported = self.report().into_iter().flat_map(|report| &report.problems).map(String::as_str);
        self.trouble().into_iter().chain(reported.filter(|text| Some(*text) != self.trouble()))
    }

    /// The configured addresses of the other region, then those that the controller has discovered.
    pub(super) fn peer_addresses(&self) -> Vec<&str> {
        let named: Vec<&str> = self.value(PEER).unwrap_or_default().split(',').collect();
        let stored = self.value(PEER_BROKERS).and_then(|value| value.rsplit_once('/'));
        let list = stored.filter(|(id, _)| Some(*id) == self.value(PEER_ID)).map_or("", |(_, list)| list);
        let discovered = list.split(',').filter_map(|entry| Some(entry.split_once('@')?.1));
        named.iter().copied().chain(discovered.filter(|address| !named.contains(address))).collect()
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub(super) fn follows(&self) -> bool {
        matches!(self.value(ROLE), Some("follower" | "cutting" | "promoting"))
    }

    /// The status of a failover that is granted, but not complete.
    pub(super) fn pending_cut(&self) -> Option<&str> {
        self.value(CUT).filter(|status| status.starts_with(CUT_PENDING) && self.value(ROLE) == Some("promoting"))
    }

    /// Whether it is a follower whose controller has reached the other region.
    pub(super) fn has_begun(&self) -> bool {
        self.follows() && self.value(GENERATION).is_some()
    }

    pub(super) fn is_healthy(&self) -> bool {
        let is_ready = (self.has_begun() || !self.follows()) && self.problems().next().is_none() && !self.yields();
        is_ready
            && self.pending_cut().is_none()
            && self.copies.iter().all(|copy| copy.trouble().is_none() || (copy.is_extra && !copy.is_peer_unreachable()))
    }

    /// It is read-only, so that its follower can be promoted.
    pub(super) fn yields(&self) -> bool {
        self.value(ROLE) == Some("yielding")
    }

    /// The problem with the other region that its controller reports.
    pub(super) fn trouble(&self) -> Option<&str> {
        self.value(TROUBLE).filter(|text| !text.is_empty() && self.value(ROLE).is_some() && !self.yields())
    }

    pub(super) fn copy(&self, topic: &str, partition: i32) -> Option<&Copy> {
        self.index_of(topic, partition).map(|at| &self.copies[at])
    }

    pub(super) fn copy_mut(&mut self, topic: &str, partition: i32) -> Option<&mut Copy> {
        self.index_of(topic, partition).map(|at| &mut self.copies[at])
    }

    fn index_of(&self, topic: &str, partition: i32) -> Option<usize> {
        self.copies.binary_search_by_key(&(topic, partition), |copy| (&copy.topic, copy.partition)).ok()
    }

    /// The offsets that are known to be missing, including those of divergent partitions and of topics that were never
    /// created.
    fn missing(&self) -> String {
        let is_counted = |topic, partition| self.copy(topic, partition).and_then(Copy::lag).is_some();
        let lagging = self.report().into_iter().flat_map(|report| &report.lagging);
        let stalled = lagging.filter(|it| !is_counted(&it.topic, it.partition)).map(|it| it.lag_records);
        let lags = self.copies.iter().filter_map(Copy::lag).map(i64::unsigned_abs).chain(stalled);
        counted(lags.fold(0, u64::saturating_add), "offset")
    }

    /// Describes the last contact with the other region.
    fn last_contact(&self) -> String {
        let silent_ms = self.copies.iter().filter_map(|copy| copy.silent_ms).min();
        silent_ms.map_or_else(
            || "not heard from since these brokers started".to_owned(),
            |ms| format!("last heard from {:.1} s ago", ms as f64 / 1e3),
        )
    }

    pub(super) fn print(&self, all: bool, io: &mut Io<'_>) -> Outcome {
        let [id, address] = [PEER_ID, PEER].map(|key| escaped(self.value(key).unwrap_or("?")));
        let peer = format!("cluster {id} at {address}");
        match self.value(ROLE) {
            None => writeln!(io.out, "this region takes records, and follows no other")?,
            Some("promoted") => {
                writeln!(io.out, "this region takes records; {peer} becomes its follower once it is reached")?;
                writeln!(
                    io.out,
                    "it does not replicate this region yet; if it is up, `ringlog region status` there says why"
                )?
            }
            Some("yielding") => writeln!(
                io.out,
                "this region is read-only, and waits for the promotion of {peer}\n\
                 `ringlog region promote --force` there ends that; here, it takes records again"
            )?,
            Some("follower") => writeln!(io.out, "this region is read-only, and follows {peer}")?,
            Some(role) => writeln!(io.out, "this region is read-only, and follows {peer}; it is {role}")?,
        }
        if let Some(status) = self.value(CUT).filter(|_| self.value(ROLE).is_some()) {
            writeln!(io.out, "the failover's cut: {}", escaped(status))?;
        }
        self.problems().try_for_each(|problem| writeln!(io.out, "{}", escaped(problem)))?;
        if !self.follows() {
            return self.reports.iter().try_for_each(|it| report::print_follower(it, io));
        } else if self.copies.is_empty() {
            return Ok(writeln!(
                io.out,
                "{}",
                if self.has_begun() {
                    "there is no topic yet"
                } else {
                    "that one has not answered yet; the logs of the nodes here say why"
                }
            )?);
        }
        let behind = self.missing();
        writeln!(
            io.out,
            "{}, {behind} behind; {}",
            counted(self.copies.len() as u64, "partition"),
            self.last_contact()
        )?;
        self.report().map_or(Ok(()), |it| report::print_times(it, io))?;
        let shown: Vec<&Copy> =
            self.copies.iter().filter(|copy| all || copy.lag() != Some(0) || copy.trouble().is_some()).collect();
        if !shown.is_empty() {
            writeln!(io.out)?;
            let mut table = Table::new(&["PARTITION", "END", "END THERE", "LAG", "STATE"]);
            for copy in shown {
                let mut state = copy.trouble().unwrap_or_else(|| "copying".to_owned());
                state.extend(copy.lag_ms.filter(|ms| *ms > 0).map(|ms| format!(" ({} s behind)", report::seconds(ms))));
                table.row(vec![
                    copy.name(),
                    or_dash(copy.known_end()),
                    or_dash(copy.latest_peer_end()),
                    or_dash(copy.lag()),
                    state,
                ]);
            }
            table.print(io.out)?;
        }
        if self.copies.iter().any(|copy| {
            !copy.is_offline && !copy.is_peer_unreachable() && copy.latest_peer_end().or(copy.tail).is_none()
        }) {
            writeln!(io.out, "\nwhat the other region does not have stays until you delete its topic here")?;
        }
        if self.copies.iter().any(Copy::has_tail) {
            writeln!(
                io.out,
                "\nconsumers can read the tails; `ringlog region add --cut-tail` deletes them, and copying goes on"
            )?;
        }
        Ok(())
    }

    /// Prints the data loss of a promotion from this state.
    pub(super) fn print_loss(&self, io: &mut Io<'_>) -> Outcome {
        let known = self.missing();
        writeln!(
            io.out,
            "lost: all that the other region has from the offsets below on, and topics that were not copied yet"
        )?;
        writeln!(io.out, "{known} known to be missing; it was {}", self.last_contact())?;
        writeln!(io.out, "that is a lower bound: its last writes were never reported to this region")?;
        self.problems().try_for_each(|problem| writeln!(io.out, "{}", escaped(problem)))?;
        if let Some(report) = self.report() {
            let behind = report::seconds(report.offsets_lag_ms.saturating_sub(report.age_ms));
            writeln!(
                io.out,
                "group offsets date from {behind} s before the last contact; consumers without transactions repeat what they processed after that"
            )?;
            for it in
                report.lagging.iter().filter(|it| self.copy(&it.topic, it.partition).is_none_or(|copy| copy.is_extra))
            {
                writeln!(io.out, "{}-{} was never copied, and is lost", it.topic, it.partition)?;
            }
        }
        writeln!(io.out)?;
        let mut table = Table::new(&["PARTITION", "LOST FROM", "KNOWN LOST"]);
        self.copies.iter().for_each(|copy| {
            table.row(vec![
                copy.name(),
                or_dash(copy.tail.map(|tail| tail.min(copy.end)).or(copy.known_end())),
                or_dash(copy.lag()),
            ])
        });
        table.print(io.out)?;
        Ok(writeln!(
            io.out,
            "\nit becomes a follower once this region reaches it, and keeps these records until `ringlog region add --cut-tail` there"
        )?)
    }

    pub(super) fn document(&self) -> Value {
        let copies = self.copies.iter().map(|copy| {
            json!({
                "topic": copy.topic, "partition": copy.partition, "end": copy.known_end(), "peer_end": copy.latest_peer_end(), "lag": copy.lag(),
                "tail_from": copy.tail, "peer_silent_ms": copy.silent_ms, "trouble": copy.trouble(), "lag_ms": copy.lag_ms,
            })
        });
        json!({
            "schema": "ringlog.region.status/v1", "role": self.value(ROLE).unwrap_or("first"), "takes_records": !self.follows() && !self.yields(), "trouble": self.trouble(),

            "peer": self.value(PEER), "peer_cluster_id": self.value(PEER_ID), "partitions": Value::from_iter(copies),
            "cut": self.value(CUT), "replication": Value::from_iter(self.reports.iter().map(report::document)),
        })
    }
}

impl Copy {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    fn known_end(&self) -> Option<i64> {
        (!self.is_offline).then_some(self.end)
    }
}
