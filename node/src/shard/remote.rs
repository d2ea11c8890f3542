//! Passes the broker's requests to the tiering service, and their results back.

use super::Shard;
use crate::budget::RemoteBudget;
use crate::store::{EngineChunk, EngineStore};
use broker::Now;
use broker::internal::Storage;
use engine::time::Mono;
use std::collections::VecDeque;
use tiering::request::{Failure, Port, Request, Response};
use tiering::task::Task;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Connects this shard to the tiering service. Call it before the first turn.
    pub(crate) fn attach_bucket(&mut self, port: Box<dyn Port>, budget: RemoteBudget) {
        self.broker.set_remote_limits(budget.upload_bytes, budget.cache_bytes);
        self.remote = Some(port);
    }

    /// Checks in the background that the bucket at `location` is usable.
    pub(crate) fn probe_bucket(&mut self, location: &str) {
        self.broker.probe_bucket(location);
    }

    pub(super) fn receive_remote_results(&mut self, now: Now) {
        let Some(port) = &mut self.remote else { return };
        while let Some((ticket, result)) = port.poll() {
            self.broker.handle_remote_result(ticket, result, now);
        }
        while let Some((ticket, result)) = port.poll_task() {
            self.broker.handle_remote_reply(ticket, result, now);
        }
    }

    pub(super) fn submit_remote_requests(&mut self) {
        while let Some((ticket, request)) = self.broker.poll_remote_request() {
            self.current_port().submit(ticket, request);
        }
        while let Some((ticket, task)) = self.broker.poll_remote_task() {
            self.current_port().submit_task(ticket, task);
        }
    }

    /// The port, which knows the brokers of the current metadata.
    fn current_port(&mut self) -> &mut dyn Port {
        let port = self.remote.get_or_insert_with(|| Box::new(NoBucket::default()));
        if let Some(members) = self.broker.poll_bucket_members() {
            port.set_members(members);
        }
        &mut **port
    }

    pub(super) fn remote_deadline(&self) -> Option<Mono> {
        self.remote.as_ref()?.next_deadline_ms().map(|at| Mono(at.saturating_mul(1_000_000)))
    }
}

/// Replaces the tiering service on a node that has a replica of a tiered topic, but no bucket configured. It fails each
/// request in the next turn.
#[derive(Default)]
struct NoBucket {
    tickets: VecDeque<u64>,
}

impl Port for NoBucket {
    fn submit(&mut self, ticket: u64, _: Request) {
        self.tickets.push_back(ticket);
    }

    /// A failure has the same form for both, so [`NoBucket::poll`] returns it.
    fn submit_task(&mut self, ticket: u64, _: Task) {
        self.tickets.push_back(ticket);
    }

    fn poll(&mut self) -> Option<(u64, Result<Response, Failure>)> {
        let ticket = self.tickets.pop_front()?;
        let reason =
            format!("this node has no bucket: set {} as on the other nodes, and restart it", bucket::keys::URL);
        Some((ticket, Err(Failure::Refused(reason))))
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        self.tickets.front().map(|_| 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_bucket_refuses_at_once_and_names_the_setting() {
        let mut port = NoBucket::default();
        port.submit(7, Request::Probe { cluster_id: "cluster".into() });
        assert_eq!(port.next_deadline_ms(), Some(0));

        let Some((7, Err(Failure::Refused(reason)))) = port.poll() else { panic!("the request was not refused") };
        assert!(reason.contains("remote.log.storage.url"), "{reason}");
        assert!(port.poll().is_none() && port.next_deadline_ms().is_none());
    }
}
