//! Serves the private DescribeConfigs resource that [reports on tiered storage](protocol::tiers). It needs DESCRIBE on
//! the cluster.

use super::api::private_resources::respond_private;
use crate::config::remote::is_tiered;
use crate::controller::plan::Rejection;
use crate::io::ShardId;
use crate::request::Request;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::internal::calls::PrivateCall;
use protocol::tiers::{self, Outage, Report, Scope};
use security::acl::Operation;

impl<S: Storage> Broker<S> {
    /// This shard's totals. Only shard 0 knows when a disk will be full.
    #[doc(hidden)]
    pub fn tier_report(&self) -> Report {
        let stats = self.partitions.tiering_status().stats();
        let age_ms = |since_ms: u64| self.now.mono_ms.saturating_sub(since_ms);

        let mut report = Report::default();
        report.shards = self.shard_count;
        report.outage = stats.failing.map(|failure| Outage::new(age_ms(failure.since_ms), &failure.cause));
        report.remote_bytes = stats.remote_bytes;
        report.pending_upload_bytes = stats.pending_upload_bytes;
        report.set_aside_bytes = stats.set_aside_bytes;
        (report.damaged_objects, report.damage) = (stats.damaged_objects, stats.damage);
        report.disk_full_in_ms = self.cluster.disk_full_in_ms();
        report.directory = self.image.bucket_directory().map(str::to_owned);
        report.backup = self.image.backup_status(self.now.wall_ms);
        report.point_requests = self.image.point_requests();
        report.is_history_unconfirmed = self.image.is_history_unconfirmed();
        report
    }

    /// `line` is the request's first configuration key, which names the shard and the scope.
    pub(super) fn serve_tiers(&mut self, request: &Request<S::Chunk>, line: Option<&str>) {
        let result = match line.and_then(tiers::Request::decode).filter(|wanted| wanted.shard < self.shard_count) {
            Some(wanted) if ShardId(wanted.shard) != self.shard => return self.forward(ShardId(wanted.shard), request),
            Some(wanted) => self.describe_tiers(request, wanted.scope),
            None => Err(ErrorCode::InvalidRequest),
        };

        let (origin, header) = (request.origin, &request.header);
        match result {
            Ok(report) => respond_private(self, origin, header, PrivateCall::Tiers, Ok(report.encode())),
            Err(code) => respond_private(self, origin, header, PrivateCall::Tiers, Err(&Rejection::from(code))),
        }
    }

    fn describe_tiers(&self, request: &Request<S::Chunk>, scope: Scope<'_>) -> Result<Report, ErrorCode> {
        if !self.access(request).may_on_cluster(Operation::Describe) {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }

        // An empty report spares the tool a request to each other shard.
        let has_bucket = self.partitions.bucket.settings.has_bucket;
        if !has_bucket
            && self.image.backup_status(self.now.wall_ms).is_none()
            && !self.image.topics().any(|topic| is_tiered(&topic.overrides))
        {
            return Ok(Report::default());
        }

        let mut report = self.tier_report();
        report.partitions = self.partitions.tiering_status().describe_tiers(scope);
        if scope == Scope::AllTopics {
            let tiered = self.image.topics().filter(|topic| is_tiered(&topic.overrides));
            report.tiered_partition_count = tiered.map(|topic| topic.partitions.len()).sum();
        }
        Ok(report)
    }
}
