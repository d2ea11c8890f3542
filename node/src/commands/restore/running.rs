//! The running cluster whose own directory in the bucket `--new-history` and `--purge` work on.

use super::metadata::{self, Mode};
use super::target::Target;
use broker::internal::BucketStep;
use cli::failure::{Failure, Outcome};
use client::admin::tiers::{self, Report, Scope};
use client::{Error, Topics};
use protocol::ErrorCode;

/// The report of each running broker.
pub(super) fn reports(target: &mut Target, scope: Scope<'_>) -> Result<Vec<Report>, Error> {
    target.retry(|target| {
        let (cluster, timeout) = (target.client.metadata(Topics::None)?, target.client.settings().request_timeout);
        cluster.brokers.iter().map(|broker| tiers::report(&mut target.client, broker.id, scope, timeout)).collect()
    })
}

/// The directory of the cluster's history, if it has a bucket and is of release 0.5 or later.
pub(super) fn directory(reports: &[Report]) -> Option<String> {
    reports.iter().find_map(|report| report.directory.clone())
}

pub(super) fn require_directory(reports: &[Report]) -> Result<String, Failure> {
    directory(reports).ok_or_else(|| {
        Failure::failed("the cluster has no bucket, or runs release 0.4; nothing was changed")
            .hint("name the cluster with -b")
    })
}

pub(super) fn send(target: &mut Target, step: &BucketStep) -> Outcome {
    metadata::send_encoded(target, vec![step.encode()], Mode::Apply, "the cluster").map_err(|error| {
        match error.code() {
            Some(ErrorCode::PolicyViolation) => Failure::failed(error.broker_message()),
            _ => Failure::from(error),
        }
    })
}
