//! What the active controller reports about its balancer.
//!
//! It is served as a private DescribeConfigs resource, with one `KEY VALUE` line as the name of each entry. Readers skip unknown keys.

use crate::job::{Job, format_ids, parse_ids};
use crate::{State, Watermarks};

/// The name of the resource.
pub const RESOURCE_NAME: &str = "balancer";
/// Begins a line beside those of a [`Status`], with a sentence about a job that makes no progress.
pub const STALLED_PREFIX: &str = "stalled ";

const STATES: [(State, &str); 5] = [
    (State::Active, "active"),
    (State::Closed, "closed"),
    (State::Paused, "paused"),
    (State::Leaving, "leaving"),
    (State::Dead, "dead"),
];

/// The balancer at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Whether it begins jobs by itself.
    pub is_enabled: bool,
    /// The running job.
    pub job: Option<Job>,
    /// The last job that ended, not counting automatic ones. A cancelled job ends as [`Task::Cancel`](crate::job::Task::Cancel).
    pub last_job: Option<Job>,
    /// The count and bytes of the moves that have not started; `None` until the job is planned.
    pub queued: Option<(usize, u64)>,
    /// What it waits for, or cannot repair.
    pub obstacle: Option<String>,
    /// The registered brokers, as the planner sees them.
    pub brokers: Vec<(i32, State)>,
    /// The brokers in maintenance.
    pub maintenance: Vec<i32>,
    /// The decommissioned nodes, registered or not.
    pub decommissioned: Vec<i32>,
    /// The controller's disk limits.
    pub watermarks: Watermarks,
}

impl Status {
    /// The lines of the resource.
    pub fn encode(&self) -> Vec<String> {
        let mut lines = vec![
            format!("enabled {}", self.is_enabled),
            format!("maintenance {}", format_ids(&self.maintenance)),
            format!("decommissioned {}", format_ids(&self.decommissioned)),
            format!("watermarks {} {}", self.watermarks.low_percent, self.watermarks.high_percent),
        ];
        lines.extend(self.job.iter().map(|job| format!("job {job}")));
        lines.extend(self.last_job.iter().map(|job| format!("last-job {job}")));
        lines.extend(self.queued.iter().map(|(count, bytes)| format!("queued {count} {bytes}")));
        lines.extend(self.obstacle.iter().map(|text| format!("obstacle {text}")));
        for (id, state) in &self.brokers {
            lines.extend(STATES.iter().filter(|it| it.0 == *state).map(|(_, name)| format!("broker {id} {name}")));
        }
        lines
    }

    /// Reads those lines; `None` if one is malformed.
    pub fn decode<'a>(lines: impl IntoIterator<Item = &'a str>) -> Option<Status> {
        let mut status = Status::default();
        for line in lines {
            let (key, value) = line.split_once(' ')?;
            let (first, second) = value.split_once(' ').unwrap_or_default();
            match key {
                "enabled" => status.is_enabled = value.parse().ok()?,
                "maintenance" => status.maintenance = parse_ids(value)?,
                "decommissioned" => status.decommissioned = parse_ids(value)?,
                "watermarks" => {
                    status.watermarks =
                        Watermarks { low_percent: first.parse().ok()?, high_percent: second.parse().ok()? };
                }
                "job" => status.job = Some(value.parse().ok()?),
                "last-job" => status.last_job = Some(value.parse().ok()?),
                "queued" => status.queued = Some((first.parse().ok()?, second.parse().ok()?)),
                "obstacle" => status.obstacle = Some(value.to_owned()),
                "broker" => status.brokers.push((first.parse().ok()?, STATES.iter().find(|it| it.1 == second)?.0)),
                _ => {}
            }
        }
        Some(status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_round_trips_and_tolerates_new_keys() {
        let full = Status {
            is_enabled: true,
            job: "decommission 4 throttle=9".parse().ok(),
            last_job: "cancel".parse().ok(),
            queued: Some((3, 700)),
            obstacle: Some("broker 2 is down".to_owned()),
            brokers: (1..).zip(STATES.map(|(state, _)| state)).collect(),
            maintenance: vec![3],
            decommissioned: vec![7, 8],
            watermarks: Watermarks { low_percent: 1, high_percent: 2 },
        };
        for status in [Status::default(), full] {
            assert_eq!(Status::decode(status.encode().iter().map(String::as_str).chain(["new key"])), Some(status));
        }
        assert_eq!(Status::decode(["queued many"]), None);
    }
}
