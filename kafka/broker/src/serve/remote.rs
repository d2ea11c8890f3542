//! The entry points through which the host connects a shard to the tiering service.

use crate::Broker;
use crate::io::Now;
use crate::partition::remote::{RemoteLimits, RemoteStats};
use crate::relay::transfers::TICKET_BIT;
use crate::store::Storage;
use tiering::request::{Failure, Members, Request, Response};
use tiering::task::{Reply, Task};

impl<S: Storage> Broker<S> {
    /// The next request for the tiering service, with its ticket. Call it after each input, until it returns `None`.
    #[doc(hidden)]
    pub fn poll_remote_request(&mut self) -> Option<(u64, Request)> {
        self.partitions.bucket.poll_request()
    }

    /// As [`Broker::poll_remote_request`], for tasks.
    #[doc(hidden)]
    pub fn poll_remote_task(&mut self) -> Option<(u64, Task)> {
        self.partitions.bucket.poll_task().or_else(|| self.relay.transfers.poll_task())
    }

    /// The brokers that must share this node's bucket, or `None` if the metadata has not changed since the last call.
    #[doc(hidden)]
    pub fn poll_bucket_members(&mut self) -> Option<Members> {
        let version = self.image.end_offset();
        if self.partitions.bucket.members_version.replace(version) == Some(version) {
            return None;
        }
        let brokers = self.image.brokers().into_iter().filter(|id| self.image.has_bucket(*id)).collect();
        Some(Members { version, node_id: self.image.settings().node_id, brokers })
    }

    /// Handles the result of a request from [`Broker::poll_remote_request`].
    #[doc(hidden)]
    pub fn handle_remote_result(&mut self, ticket: u64, result: Result<Response, Failure>, now: Now) {
        self.handle_remote_reply(ticket, result.map(Reply::Response), now);
    }

    /// Handles the result of a task from [`Broker::poll_remote_task`].
    #[doc(hidden)]
    pub fn handle_remote_reply(&mut self, ticket: u64, result: Result<Reply, Failure>, now: Now) {
        let now = self.begin_input(now);
        if ticket & TICKET_BIT != 0 {
            self.relay.transfers.handle_reply(ticket, result, self.settings.node_id, now.mono_ms);
            self.cluster.wake_ms = 0;
            return self.finish_input();
        }
        self.pass_remote_reply(now, ticket, result);
        self.drain_partitions();
        self.finish_input();
    }

    /// Fails the requests that the cluster's history does not allow, or has not allowed in time.
    pub(super) fn deny_remote_requests(&mut self) {
        while let Some((ticket, failure)) = self.partitions.bucket.poll_denial(self.now.mono_ms) {
            self.pass_remote_reply(self.now, ticket, Err(failure));
        }
    }

    fn pass_remote_reply(&mut self, now: Now, ticket: u64, result: Result<Reply, Failure>) {
        self.partitions.handle_remote_reply(now, ticket, result);
        if let Some(result) = self.partitions.bucket.renewal.take() {
            self.handle_renewal(result);
        }
        if let Some(result) = self.partitions.bucket.topic_deletion.take() {
            self.handle_remote_deletion(result);
        }
        if let Some(audited) = self.partitions.bucket.point_audit.take() {
            self.handle_point_audit(audited);
        }
        if let Some(result) = self.partitions.bucket.restore_point.take() {
            self.handle_restore_point_result(result);
        }
    }

    /// Checks the bucket at `location` until it passes, and logs the result. One shard of a node does this.
    #[doc(hidden)]
    pub fn probe_bucket(&mut self, location: &str) {
        self.partitions.with_tiering(|tiering| tiering.probe_bucket(location));
    }

    /// Sets this shard's memory limits for uploads and for downloaded blocks.
    #[doc(hidden)]
    pub fn set_remote_limits(&mut self, upload_bytes: usize, cache_bytes: usize) {
        self.partitions.bucket.limits = RemoteLimits { upload_bytes, cache_bytes };
    }

    /// The state of this shard's tiered storage.
    #[doc(hidden)]
    pub fn remote_stats(&self) -> RemoteStats {
        self.partitions.tiering_status().stats()
    }
}
