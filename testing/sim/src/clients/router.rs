//! A client that finds leaders as real ones do: by Metadata requests, over the connection that it already has.

use crate::actor::Actor;
use crate::checks::Checked;
use crate::clients::producer;
use broker::PartitionKey;
use protocol::messages::MetadataRequest;

pub(crate) struct Router {
    /// The node that it spoke to last. It turns to another only when the connection is lost.
    node: i32,
}

impl Router {
    pub(crate) fn new(bootstrap: i32) -> Router {
        Router { node: bootstrap }
    }

    /// Refreshes its metadata and sends one batch with `acks=all`. True if that is acknowledged within `timeout_ms`.
    pub(crate) async fn write(&mut self, me: &mut Actor, key: PartitionKey, timeout_ms: i32) -> Checked<bool> {
        me.sleep(20).await;
        let mut is_written = false;
        if let Some(leader) = self.leader(me, key).await? {
            self.node = leader;
            is_written = producer::write_once(me, leader, key, timeout_ms).await?;
        }
        if !me.is_connected() {
            self.node = self.node % me.scene.plan.nodes as i32 + 1;
        }
        Ok(is_written)
    }

    /// The leader that its node names in a Metadata response.
    pub(crate) async fn leader(&self, me: &mut Actor, key: PartitionKey) -> Checked<Option<i32>> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let Some(reply) = me.call(self.node, 12, &request).await? else { return Ok(None) };
        let response = reply.read();
        let mut partitions = response.topics.iter().filter(|it| it.topic_id == key.topic).flat_map(|it| &it.partitions);
        Ok(partitions.find(|it| it.partition_index == key.index).map(|it| it.leader_id).filter(|id| *id >= 0))
    }
}
