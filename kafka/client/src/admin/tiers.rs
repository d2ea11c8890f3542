//! Reads the brokers' [reports on tiered storage](protocol::tiers), and formats them as messages. It needs DESCRIBE on
//! the cluster.

pub use protocol::tiers::{BackupStatus, Outage, PartitionTiers, PointRequests, Report, Scope};

use super::configs::resource::Kind;
use super::private_call::call_broker;
use crate::progress::bytes;
use crate::text::{duration, escaped};
use crate::{Broker, Client, Error};
use protocol::ErrorCode;
use protocol::internal::calls::PrivateCall;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::tiers::{BACKUP_RESOURCE, POINT_REQUEST_KEY, Request};
use std::time::Duration;

/// A forecast beyond this only means that disk usage is hardly growing.
const FORECAST_DAYS_MAX: u64 = 30;

/// Whether `broker` responds, and runs Ringlog. Kafka logs an error when it is asked for a [`report`].
pub fn has_report(client: &Client, broker: &Broker, timeout: Duration) -> bool {
    client.probe_with_reports(&[&broker.address], timeout).into_iter().flatten().any(|it| it.build.is_some())
}

/// The report of all shards of `broker`. `timeout` applies to each.
pub fn report(client: &mut Client, broker: i32, scope: Scope<'_>, timeout: Duration) -> Result<Report, Error> {
    let (mut shard, mut report) = (0, Report::default());
    loop {
        let lines =
            call_broker(client, broker, PrivateCall::Tiers, Some(Request::new(shard, scope).encode()), timeout)?;
        report.merge(Report::decode(&lines));
        shard += 1;
        if shard >= report.shards {
            return Ok(report);
        }
    }
}

/// Requests a restore point. `number` must be one more than [`PointRequests::requested`], or the error is
/// INVALID_UPDATE_VERSION. It needs ALTER on the cluster.
pub fn request_restore_point(client: &mut Client, number: u64) -> Result<(), Error> {
    let (name, value) = (POINT_REQUEST_KEY.into(), Some(number.to_string().into()));
    let resource = AlterConfigsResource {
        resource_type: Kind::Brokers.code(),
        resource_name: BACKUP_RESOURCE.into(),
        configs: vec![AlterableConfig { name, value, ..Default::default() }],
    };
    let reply = client.any(&IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })?;
    let response = reply.read();

    let what = || "a restore point".to_owned();
    let result = response.responses.first().ok_or_else(|| Error::omitted(what()))?;
    if result.error_code == ErrorCode::InvalidRequest.code() {
        let message = Some("the controller runs Kafka, or Ringlog 0.4 or earlier".to_owned());
        return Err(Error::Refused { what: what(), code: ErrorCode::UnsupportedVersion, message });
    }
    Error::check(result.error_code, result.error_message.as_deref(), what)
}

/// Describes a node's tiering outage, as text that follows the node's name.
pub fn describe_outage(report: &Report) -> Option<String> {
    let outage = report.outage.as_ref()?;
    let disk = match report.disk_full_in_ms.map(|ms| ms / 1_000) {
        None => "its disk is not filling at present".to_owned(),
        Some(0) => "its disk is full".to_owned(),
        Some(seconds) if seconds > FORECAST_DAYS_MAX * 86_400 => {
            format!("at the recent rate its disk lasts over {FORECAST_DAYS_MAX} days")
        }
        Some(seconds) => format!("at the recent rate its disk is full in {}", duration(seconds)),
    };
    Some(format!(
        "has had tiering failures for {}, with {} waiting for upload; {disk}. Cause: {}",
        duration(outage.duration_ms / 1_000),
        bytes(report.pending_upload_bytes),
        escaped(&outage.cause)
    ))
}

/// Describes the extents that lie outside the logs of a node's partitions, as text that follows the node's name.
pub fn describe_set_aside(report: &Report) -> Option<String> {
    (report.set_aside_bytes > 0).then(|| {
        format!(
            "leads partitions with {} in the bucket that a failback or an unclean leader election has set aside; \
             `ringlog topics describe` shows which",
            bytes(report.set_aside_bytes)
        )
    })
}

/// Describes the missing or corrupt objects that a node's audit has found, as text that follows the node's name.
pub fn describe_damage(report: &Report) -> Option<String> {
    let count = Some(report.damaged_objects).filter(|count| *count > 0)?;
    Some(format!(
        "has found missing or corrupt objects in the bucket ({count}), such as for {}. Leaders upload again what they still \
         have. Restore the others, and check that no lifecycle rule deletes objects",
        escaped(report.damage.as_deref().unwrap_or("a partition"))
    ))
}

/// The age of the restore point and what is wrong, as a sentence.
pub fn describe_backup(backup: &BackupStatus) -> String {
    let age = duration(backup.age_ms / 1_000);
    let state = match (backup.has_restore_point, backup.is_stale) {
        (true, false) => format!("the backup's restore point is {age} old"),
        (true, true) => format!("the backup is stale: its restore point is {age} old"),
        (false, false) => format!("the backup was enabled {age} ago, and its first restore point is pending"),
        (false, true) => format!("the backup has no restore point {age} after it was enabled"),
    };
    match &backup.problem {
        Some(problem) => format!("{state}; {}", escaped(problem)),
        None => state,
    }
}

/// Whether the operator should look at the backup.
pub fn is_backup_failing(backup: &BackupStatus) -> bool {
    backup.is_stale || backup.problem.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_names_its_age_its_backlog_the_time_left_and_its_cause() {
        let mut report = Report::default();
        assert_eq!((describe_outage(&report), describe_set_aside(&report)), (None, None));

        report.outage = Some(Outage::new(180_000, "403\x1b"));
        report.pending_upload_bytes = 1_500_000;
        for (disk_full_in_ms, disk) in [
            (None, "its disk is not filling at present"),
            (Some(0), "its disk is full"),
            (Some(7_500_000), "at the recent rate its disk is full in 2 h 5 min"),
            (Some(u64::MAX), "at the recent rate its disk lasts over 30 days"),
        ] {
            report.disk_full_in_ms = disk_full_in_ms;
            let expected = format!(
                "has had tiering failures for 3 min, with 1.5 MB waiting for upload; {disk}. Cause: 403\\u{{1b}}"
            );
            assert_eq!(describe_outage(&report), Some(expected));
        }
    }
}
