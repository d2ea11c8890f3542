//! The response for the Regions page. Brokers forward the status request to the active controller, so every node of
//! either region serves it. `page/types.d.ts` declares the same types.

use super::Caller;
use client::admin::region;
use client::exit::Exit;
use client::failure::Failure;
use protocol::region::{PartitionLag, Report};
use serde_json::{Value, json};

/// A report is stale at this age, plus a millisecond for each partition, since those slow its measurement.
const STALE_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct RegionStatus {
    /// `region.role`, which a primary does not have.
    role: Option<String>,
    peer: Option<String>,
    trouble: Option<String>,
    /// The progress or outcome of a failover's consistent cut.
    cut: Option<String>,
    /// A follower's own, or those of a primary's followers.
    reports: Vec<Report>,
    /// Why the controller's reports are missing.
    failure: Option<String>,
}

impl RegionStatus {
    pub(super) fn read(caller: &Caller) -> Result<RegionStatus, Failure> {
        let client = &mut caller.connect()?;
        let configs = region::values(client)?;
        let [role, peer, trouble, cut] = ["region.role", "region.peer", "region.trouble", "region.cut"]
            .map(|key| configs.get(key).filter(|value| !value.is_empty()).cloned());
        let (reports, failure) = match region::reports(client, client.settings().request_timeout).map_err(Failure::from)
        {
            Ok(reports) => (reports, None),
            Err(failure) if failure.exit == Exit::Denied => return Err(failure),
            Err(failure) => (Vec::new(), Some(failure.message)),
        };
        Ok(RegionStatus { role, peer, trouble, cut, reports, failure })
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "role": self.role.as_deref().unwrap_or("primary"), "peer": self.role.as_ref().and(self.peer.as_ref()),
            "problems": self.problems(), "followers": Value::from_iter(self.reports.iter().map(report_json)),
        })
    }

    /// The problems that need the operator. Missing information is one too, so that it never looks like zero lag.
    fn problems(&self) -> Vec<String> {
        let follows = !matches!(self.role.as_deref(), None | Some("yielding" | "promoted"));
        let mut problems = match self.role.as_deref() {
            None => Vec::new(),
            Some("yielding") => vec!["this region is read-only until its switchover is complete".to_owned()],
            Some(_) => Vec::from_iter(self.trouble.clone()),
        };
        if let Some(cut) = self.cut.as_ref().filter(|cut| *cut != protocol::region::CUT_CONSISTENT)
            && matches!(self.role.as_deref(), Some("promoting" | "promoted"))
        {
            problems.push(format!("the failover's consistent cut: {cut}; see `ringlog region status`"));
        }
        if let Some(why) = &self.failure {
            problems.push(format!("the replication status is unavailable: {why}"));
        } else if self.reports.is_empty() && follows {
            problems.push("the lag has not been measured yet".to_owned());
        }

        for report in &self.reports {
            let mut own = Vec::from_iter(report.problems.iter().filter(|it| !problems.contains(it)).cloned());
            if report.stalled > 0 {
                own.push(format!("stalled partitions: {}", report.stalled));
            }
            if report.age_ms > STALE_MS.saturating_add(report.partitions) {
                own.push(format!("the lag was last measured {} s ago, and omits later writes", report.age_ms / 1_000));
            }
            // The texts say "here" for the follower, and may advise deleting a topic.
            let prefix = if follows { String::new() } else { format!("follower {} reports: ", report.follower) };
            problems.extend(own.iter().map(|text| format!("{prefix}{text}")));
        }
        problems
    }
}

fn report_json(report: &Report) -> Value {
    let lagging = report.lagging.iter().map(|PartitionLag { topic, partition, lag_records, lag_ms, stall, .. }| {
        json!({ "topic": topic, "partition": partition, "lag_records": lag_records, "lag_ms": lag_ms, "stall": stall })
    });
    json!({
        "cluster_id": report.follower, "age_ms": report.age_ms, "partitions": report.partitions,
        "lag_records": report.lag_records, "lag_ms": report.lag_ms, "offsets_lag_ms": report.offsets_lag_ms,
        "lagging": Value::from_iter(lagging), "notes": report.notes, "extra_topics": report.extra_topics,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_stale_report_is_a_problem() {
        let problems = |role: Option<&str>, age_ms: Option<u64>| {
            let reports = Vec::from_iter(age_ms.map(|ms| Report::new("west").aged(ms)));
            RegionStatus { role: role.map(str::to_owned), reports, ..Default::default() }.problems().concat()
        };
        assert_eq!(problems(None, None), "");
        assert_eq!(problems(Some("follower"), Some(1_000)), "");
        assert!(problems(Some("follower"), None).contains("not been measured"));
        assert!(problems(None, Some(60_000)).contains("60 s ago"));
        assert_eq!(RegionStatus { failure: Some("no controller".into()), ..Default::default() }.problems().len(), 1);
    }
}
