//! Finds the coordinator of a group or a transactional id.

use super::{Address, Api, Client, Error, Topics};
use protocol::messages::FindCoordinatorRequest;

/// The key type of FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorKind {
    /// A consumer group.
    Group = 0,
    /// A transactional producer.
    Transaction = 1,
}

impl Client {
    /// The broker id of the coordinator of `key`, for use with [`broker`](Client::broker). Retries while the cluster is
    /// still creating or loading the coordinator's internal topic.
    pub fn coordinator(&mut self, kind: CoordinatorKind, key: &str) -> Result<i32, Error> {
        // Learn the other brokers now. The coordinator may be the only bootstrap address, and may fail later.
        if self.brokers.is_empty() {
            self.metadata(Topics::None)?;
        }
        self.retrying(|client| client.find_coordinator(kind, key))
    }

    /// Sends `request` to the coordinator of `key`, and retries while that, or `read` of its response, fails with a
    /// retriable error.
    pub(crate) fn request_coordinator<Q: Api, T>(
        &mut self,
        kind: CoordinatorKind,
        key: &str,
        request: &Q,
        read: impl Fn(&Q::Response<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.retrying(|client| {
            let coordinator = client.coordinator(kind, key)?;
            let reply = client.broker(coordinator, request)?;
            let response = reply.read();
            read(&response)
        })
    }

    fn find_coordinator(&mut self, kind: CoordinatorKind, key: &str) -> Result<i32, Error> {
        // Version 4 replaced the single key with a list (KIP-699).
        let batched = self.bootstrap_connection()?.version_for::<FindCoordinatorRequest<'_>>()? >= 4;
        let request = FindCoordinatorRequest {
            key: if batched { "".into() } else { key.into() },
            key_type: kind as i8,
            coordinator_keys: if batched { vec![key.into()] } else { Vec::new() },
        };
        let reply = self.any(&request)?;
        let response = reply.read();
        let what = || format!("the coordinator of `{key}`");
        let (code, message, id, host, port) = match response.coordinators.first() {
            Some(found) => (found.error_code, found.error_message.as_deref(), found.node_id, &found.host, found.port),
            None => (
                response.error_code,
                response.error_message.as_deref(),
                response.node_id,
                &response.host,
                response.port,
            ),
        };
        Error::check(code, message, what)?;
        self.brokers.insert(id, Address::new(host.to_string(), u16::try_from(port).unwrap_or(0)));
        Ok(id)
    }
}
