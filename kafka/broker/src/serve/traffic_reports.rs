//! Serves the private DescribeConfigs resource that [reports each topic's traffic](protocol::traffic). It needs
//! DESCRIBE on the cluster.

use super::api::private_resources::respond_private;
use crate::controller::plan::Rejection;
use crate::io::ShardId;
use crate::request::Request;
use crate::{Broker, Storage};
use protocol::internal::calls::{PrivateCall, traffic};
use protocol::traffic::Traffic;
use protocol::{ErrorCode, Uuid};
use security::acl::Operation;
use std::collections::BTreeMap;

impl<S: Storage> Broker<S> {
    /// `line` is the request's first configuration key, which names the shard.
    pub(super) fn serve_traffic(&mut self, request: &Request<S::Chunk>, line: Option<&str>) {
        let shard = line.and_then(traffic::Request::decode).map(|wanted| wanted.shard);
        let result = match shard.filter(|shard| *shard < self.shard_count) {
            Some(shard) if ShardId(shard) != self.shard => return self.forward(ShardId(shard), request),
            Some(_) if self.access(request).may_on_cluster(Operation::Describe) => Ok(self.traffic_lines()),
            Some(_) => Err(ErrorCode::ClusterAuthorizationFailed),
            None => Err(ErrorCode::InvalidRequest),
        };

        let (origin, header) = (request.origin, &request.header);
        match result {
            Ok(lines) => respond_private(self, origin, header, PrivateCall::Traffic, Ok(lines)),
            Err(code) => respond_private(self, origin, header, PrivateCall::Traffic, Err(&Rejection::from(code))),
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

        let named = topics.iter().filter_map(|(id, it)| Some((&*self.image.topic_by_id(*id)?.name, *it)));
        let response = traffic::Response { shards: self.shard_count, topics: named.collect() };
        response.encode()
    }
}
