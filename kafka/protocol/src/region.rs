//! Ringlog's extension for cross-region replication: DescribeConfigs resources of a private type, and the status [`Report`].
//!
//! The payload is lines of text, carried as configuration keys in a request and as entry names in a response. Readers skip lines that
//! they do not know. Kafka and older releases reject the resource type, so callers must be able to do without.

use crate::batch::Marker;
use crate::internal::calls::{self, PrivateCall};

/// The resource type.
pub const RESOURCE_TYPE: i8 = calls::RESOURCE_TYPE;
/// The resource that lists changed topics to a follower region.
pub const CATALOG: &str = PrivateCall::Catalog.name();
/// The resource that gives a follower region the primary's group settings, ACLs, users and quotas.
pub const CLIENTS: &str = PrivateCall::Clients.name();
/// The resource that lists `MECHANISM HASH USER` for each SCRAM credential. The hash is of its salt, which any client may learn.
pub const SALTS: &str = PrivateCall::Salts.name();
/// The resource by which a follower's controller sends its [`Report`] to the primary's.
pub const REPORT: &str = PrivateCall::RegionReport.name();
/// The resource that returns the active controller's reports: its own in a follower, its followers' in a primary.
pub const STATUS: &str = PrivateCall::RegionStatus.name();

/// A follower's replica of its primary's `__transaction_state`.
pub const SHADOW_TRANSACTIONS: &str = "__ringlog_region_transactions";
/// The same of `__consumer_offsets`.
pub const SHADOW_OFFSETS: &str = "__ringlog_region_offsets";
/// What the setting `region.cut` begins with during a failover. The reason for a delay may follow.
pub const CUT_PENDING: &str = "pending";
/// Its value after a failover without caveats. Any other value lists them.
pub const CUT_CONSISTENT: &str = "consistent";
/// Compaction spares the records that a failover has aborted for this long, or for `delete.retention.ms` if that is less.
pub const SET_ASIDE_MS: u64 = 3_600_000;

/// A revocation has no coordinator. In place of that epoch it has this, less its distance from the first record that it aborts.
const REVOCATION_EPOCH: i32 = -2;

/// Longer lines are truncated.
const LINE_CHARS_MAX: usize = 1_000;

/// Topic settings that refer to one cluster's brokers, and are not replicated.
pub const LOCAL_KEYS: [&str; 3] =
    ["min.insync.replicas", "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Topic settings that decide which records are kept. They are replicated even if the primary inherits them from its brokers, because
/// a promoted region would otherwise delete by its own defaults.
pub const RETENTION_KEYS: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"];

/// How far a follower region is behind its primary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The follower's cluster id.
    pub follower: String,
    /// Time since the primary's end offsets were last read. Later writes are not counted.
    pub age_ms: u64,
    /// Time since the follower's group offsets were current on the primary.
    pub offsets_lag_ms: u64,
    /// The primary's partitions.
    pub partitions: u64,
    /// Those that are not being replicated.
    pub stalled: u64,
    /// Missing offsets of all partitions.
    pub lag_records: u64,
    /// The largest [`PartitionLag::lag_ms`].
    pub lag_ms: u64,
    /// Partitions that lag or are stalled, worst first.
    pub lagging: Vec<PartitionLag>,
    /// What is not being replicated and needs the operator, with the reason.
    pub problems: Vec<String>,
    /// What is not being replicated by design, or not yet.
    pub notes: Vec<String>,
    /// Topics that only the follower has, usually because the primary deleted them.
    pub extra_topics: Vec<String>,
    /// The follower has everything that the primary committed before this round. `None` unless it replicates the transaction log.
    pub round: Option<u64>,
}

/// A partition that lags or is stalled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The primary's high watermark, or −1.
    pub primary_end: i64,
    /// Missing offsets.
    pub lag_records: u64,
    /// The oldest missing record was committed at least this long ago.
    pub lag_ms: u64,
    /// Why it is not being replicated.
    pub stall: Option<String>,
}

impl Report {
    /// An empty report of this follower.
    pub fn new(follower: &str) -> Report {
        Report { follower: follower.to_owned(), ..Report::default() }
    }

    /// The same report, `ms` later.
    #[must_use]
    pub fn aged(mut self, ms: u64) -> Report {
        self.age_ms = self.age_ms.saturating_add(ms);
        self.offsets_lag_ms = self.offsets_lag_ms.saturating_add(ms);
        self
    }

    /// The report as lines, with at most `items_max` items of each list.
    pub fn encode(&self, items_max: usize) -> Vec<String> {
        let Report { follower, age_ms, offsets_lag_ms, partitions, stalled, lag_records, lag_ms, .. } = self;
        let mut lines = vec![
            format!("follower {follower}"),
            format!("totals {age_ms} {offsets_lag_ms} {partitions} {stalled} {lag_records} {lag_ms}"),
        ];
        lines.extend(self.round.map(|round| format!("round {round}")));
        for it in self.lagging.iter().take(items_max) {
            let PartitionLag { topic, partition, primary_end, lag_records, lag_ms, stall } = it;
            let stall = stall.as_deref().unwrap_or_default();
            lines.push(format!("lag {topic} {partition} {primary_end} {lag_records} {lag_ms} {stall}"));
        }
        for (kind, items) in [("problem", &self.problems), ("note", &self.notes), ("extra", &self.extra_topics)] {
            lines.extend(items.iter().take(items_max).map(|item| printable(&format!("{kind} {item}"))));
        }
        lines
    }

    /// The reports in `lines`. Malformed lines are skipped.
    pub fn decode<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Report> {
        let mut reports: Vec<Report> = Vec::new();
        for line in lines.map(printable) {
            match (line.split_once(' '), reports.last_mut()) {
                (Some(("follower", id)), _) => reports.push(Report::new(id)),
                (Some((kind, rest)), Some(report)) => _ = report.decode_line(kind, rest),
                _ => {}
            }
        }
        reports
    }

    fn decode_line(&mut self, kind: &str, rest: &str) -> Option<()> {
        match kind {
            "totals" => {
                let numbers: Vec<u64> = rest.split(' ').map_while(|word| word.parse().ok()).collect();
                [self.age_ms, self.offsets_lag_ms, self.partitions, self.stalled, self.lag_records, self.lag_ms] =
                    *numbers.first_chunk()?;
            }
            "lag" => {
                let mut words = rest.splitn(6, ' ');
                self.lagging.push(PartitionLag {
                    topic: words.next()?.to_owned(),
                    partition: words.next()?.parse().ok()?,
                    primary_end: words.next()?.parse().ok()?,
                    lag_records: words.next()?.parse().ok()?,
                    lag_ms: words.next()?.parse().ok()?,
                    stall: words.next().filter(|text| !text.is_empty()).map(str::to_owned),
                });
            }
            "round" => self.round = Some(rest.parse().ok()?),
            "problem" => self.problems.push(rest.to_owned()),
            "note" => self.notes.push(rest.to_owned()),
            "extra" => self.extra_topics.push(rest.to_owned()),
            _ => {}
        }
        Some(())
    }
}

/// The abort marker at `offset` with which a promoted region revokes a producer's records from `first` on, even committed ones.
pub fn revocation(first: i64, offset: i64) -> Marker {
    let distance = offset.saturating_sub(first).try_into().unwrap_or(i32::MAX);
    Marker { is_commit: false, coordinator_epoch: REVOCATION_EPOCH.saturating_sub(distance) }
}

/// Whether `marker` rolls back committed records after a region failover, that is, whether [`revocation`] built it.
pub fn is_rollback_marker(marker: Marker) -> bool {
    // The offset affects only where the rollback starts.
    revoked_from(marker, 0).is_some()
}

/// The inverse of [`revocation`]. `None` for an ordinary marker, and if the distance did not fit.
pub fn revoked_from(marker: Marker, offset: i64) -> Option<i64> {
    let is_revocation = !marker.is_commit && (i32::MIN + 1..REVOCATION_EPOCH).contains(&marker.coordinator_epoch);
    is_revocation.then(|| offset.saturating_sub((REVOCATION_EPOCH - marker.coordinator_epoch).into()).max(0))
}

/// Lines contain group ids, which clients choose, and end up on terminals.
fn printable(line: &str) -> String {
    line.chars().take(LINE_CHARS_MAX).map(|c| if c.is_control() { '?' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_unknown_and_malformed_lines() {
        let stall = Some("has no leader".to_owned());
        let lag = PartitionLag { topic: "t".into(), partition: 1, primary_end: -1, lag_records: 2, lag_ms: 3, stall };
        let lagging = vec![PartitionLag { stall: None, ..lag.clone() }, lag];
        let report =
            Report { lagging, stalled: 1, round: Some(4), problems: vec!["a b".into()], ..Report::new("west") }.aged(7);

        let lines = report.encode(usize::MAX);
        let noise = ["", "lag t x", "totals 1", "future 1"];
        assert_eq!(Report::decode(noise.into_iter().chain(lines.iter().map(String::as_str)).chain(noise)), [report]);
    }
}
