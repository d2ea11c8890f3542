//! Serves the private DescribeConfigs resource that [reports each topic's traffic](protocol::traffic). It needs
//! DESCRIBE on the cluster.

use super::api::private_resources::respond_private;
use crate::controller::plan::Rejection;
use crate::io::ShardId;
use crate::request::Request;
use crate::{Broker, Storage};
use protocol::traffic::{RESOURCE_NAME, Traffic};
use protocol::{ErrorCode, Uuid};
use security::acl::Operation;
use std::collections::BTreeMap;

impl<S: Storage> Broker<S> {
    /// `line` is the request's first configuration key, which names the shard.
    pub(super) fn serve_traffic(&mut self, request: &Request<S::Chunk>, line: Option<&str>) {
        let result = match line.and_then(|it| it.parse::<u16>().ok()).filter(|shard| *shard < self.shard_count) {
            Some(shard) if ShardId(shard) != self.shard => return self.forward(ShardId(shard), request),
            Some(_) if self.access(request).may_on_cluster(Operation::Describe) => Ok(self.traffic_lines()),
            Some(_) => Err(ErrorCode::ClusterAuthorizationFailed),
            None => Err(ErrorCode::InvalidRequest),
        };

        let (origin, header) = (request.origin, &request.header);
        match result {
            Ok(lines) => respond_private(self, origin, header, RESOURCE_NAME, Ok(lines)),
            Err(code) => respond_private(self, origin, header, RESOURCE_NAME, Err(&Rejection::from(code))),
        }
    }

    fn traffic_lines(&self) -> Vec<String> {
        let mut topics = BTreeMap::<Uuid, Traffic>::new();
        for (key, appended) in self.partitions.appended_by_partition().filter(|(_, it)| it.records > 0) {
            let traffic = topics.entry(key.topic).or_default();
            traffic.bytes_in += appended.bytes;
            traffic.records_in += appended.records;
        }
        for (id, counts) in self.counters.topics.iter().filter(|(_, it)| it.fetched_bytes > 0) {
            topics.entry(*id).or_default().bytes_out = counts.fetched_bytes;
        }

        let lines = topics.iter().filter_map(|(id, it)| Some(it.encode(&self.image.topic_by_id(*id)?.name)));
        std::iter::once(self.shard_count.to_string()).chain(lines).collect()
    }
}
