//! Which cluster the gateway serves. Every connection reports its cluster id before it carries a client, and all that
//! carry clients have the same. [`cluster`](crate::cluster) decides when to switch to another.
//!
//! If a broker's address leads to another cluster, while an `--upstream` address still leads to the current one or does
//! not respond, that address gets no clients, with a warning.

use crate::limits::{CLUSTER_ID_CHARS_MAX, PROBE_BYTES_MAX};
use crate::link::BrokerConnection;
use protocol::client::{Answer, InFlight};
use protocol::messages::ApiVersionsRequest;
use protocol::{ApiKey, cluster_probe};
use std::sync::{Arc, Weak};

/// The current cluster, and the connections to it.
#[derive(Debug)]
pub(crate) struct Identity {
    /// From `--cluster-id`. Empty allows any.
    allowed: Vec<String>,
    current: Option<String>,
    admitted: Vec<Weak<BrokerConnection>>,
}

impl Identity {
    /// `recorded` is the cluster of the previous run.
    pub(crate) fn new(allowed: &[String], recorded: Option<&str>) -> Identity {
        let allowed = allowed.iter().map(|id| printable(id)).collect();
        let mut identity = Identity { allowed, current: None, admitted: Vec::new() };
        identity.current = recorded.filter(|id| identity.allows(id)).map(str::to_owned);
        identity
    }

    pub(crate) fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    pub(crate) fn allows(&self, id: &str) -> bool {
        self.allowed.is_empty() || self.allowed.iter().any(|allowed| allowed == id)
    }

    /// Lets `conn` carry clients until the next switch, or returns why it must not.
    pub(crate) fn admit(&mut self, conn: &Arc<BrokerConnection>) -> Result<(), String> {
        match (conn.cluster_id.as_deref(), self.current()) {
            (None, _) if self.allowed.is_empty() => {}
            (None, _) => return Err("it reports no cluster id; upgrade it, or omit --cluster-id".to_owned()),
            (Some(id), _) if !self.allows(id) => {
                return Err(format!("it belongs to cluster {id}, but --cluster-id is {}", self.allowed.join(",")));
            }
            (Some(id), Some(current)) if id == current => {}
            (Some(id), Some(current)) => {
                return Err(format!(
                    "it belongs to cluster {id} instead of {current}; check --upstream, DNS and advertised.listeners"
                ));
            }
            (Some(id), None) => return Err(format!("no --upstream address has confirmed its cluster {id} yet")),
        }

        let conn = Arc::downgrade(conn);
        self.admitted.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&conn));
        self.admitted.push(conn);
        Ok(())
    }

    /// Disconnects all clients from the previous cluster, if there is one, and returns its id.
    pub(crate) fn switch(&mut self, id: &str) -> Option<String> {
        assert!(self.allows(id) && self.current() != Some(id), "a switch is to another allowed cluster");
        let previous = self.current.replace(id.to_owned())?;
        self.admitted.drain(..).filter_map(|conn| conn.upgrade()).for_each(|conn| conn.close());
        Some(previous)
    }
}

/// Requests a broker's cluster id, on a separate stream.
pub(crate) async fn probe(
    connection: &quinn::Connection,
) -> Result<Option<String>, Box<dyn std::error::Error + Send + Sync>> {
    let request = ApiVersionsRequest {
        client_software_name: cluster_probe::CLIENT_SOFTWARE_NAME.into(),
        client_software_version: protocol::build::VERSION.into(),
    };
    let in_flight = InFlight { key: ApiKey::ApiVersions, version: 3, correlation_id: 0 };
    let frame = in_flight.frame("ringlog-gateway", |w| request.encode(w, in_flight.version))?;
    let (mut send, mut recv) = connection.open_bi().await?;
    send.write_all(&frame).await?;
    send.finish()?;

    let mut frame = recv.read_to_end(PROBE_BYTES_MAX).await?;
    let response = Answer::<ApiVersionsRequest<'_>>::new(&in_flight, frame.split_off(4.min(frame.len())))?;
    Ok(cluster_probe::decode(&response.read()).map(printable))
}

/// Escapes and truncates a cluster id, because the broker chooses it and it goes into the log and the state file.
fn printable(id: &str) -> String {
    id.escape_default().take(CLUSTER_ID_CHARS_MAX).collect()
}
