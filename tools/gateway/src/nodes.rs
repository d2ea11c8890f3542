//! Assigns each broker its own local port, because clients tell brokers apart by address. The port follows from the
//! broker id, unless it is taken. Clients keep the addresses across a restart of the gateway, so
//! [`leases`](crate::leases) records them.

use crate::leases::{Lease, LeaseStore, Leases, now_s};
use crate::limits::{LEASE_RENEWAL_S, NODE_PORTS, NODES_MAX};
use crate::link::Link;
use crate::upstream::Address;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::sync::Arc;

/// Why a broker cannot get a local port.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    #[error("the cluster names more than {NODES_MAX} brokers")]
    TooMany,
    #[error("cannot listen for clients of broker {id}: {error}")]
    Listen { id: i32, error: io::Error },
    #[error(
        "port {port} for broker {id} is taken, and another cannot be recorded for the next start ({error}). Name a writable \
         --state-dir, or choose a --listen port with free ports above it"
    )]
    Taken { id: i32, port: u16, error: io::Error },
}

/// The brokers that responses have named.
#[derive(Debug)]
pub(crate) struct Nodes {
    ip: IpAddr,
    /// The gateway's own port; 0 if the system chooses all of them.
    port: u16,
    known: BTreeMap<i32, Node>,
    /// The leases of all known brokers, and of those from earlier runs.
    leases: Leases,
    store: Option<LeaseStore>,
}

#[derive(Debug)]
struct Node {
    port: u16,
    link: Arc<Link>,
    /// It belongs to a previous cluster, and the current one has not named a broker with its id.
    is_redirected: bool,
}

impl Nodes {
    /// Starts without known brokers. Listeners will be opened at `ip`, on ports above `port`.
    pub(crate) fn new(ip: IpAddr, port: u16, state: Option<(LeaseStore, Leases)>) -> Nodes {
        let (store, leases) = state.unzip();
        Nodes { ip, port, known: BTreeMap::new(), leases: leases.unwrap_or_default(), store }
    }

    /// The brokers whose addresses are on record.
    pub(crate) fn leased(&self) -> Vec<(i32, Address)> {
        self.leases.iter().filter_map(|(id, lease)| Some((*id, lease.address.clone()?))).collect()
    }

    pub(crate) fn recorded_cluster(&self) -> Option<&str> {
        self.store.as_ref()?.cluster_id.as_deref()
    }

    pub(crate) fn record_cluster(&mut self, id: &str) {
        if let Some(store) = &mut self.store {
            store.cluster_id = Some(id.to_owned());
            // After a failure, which is logged, the next run learns the id from its upstream.
            let _ = self.save();
        }
    }

    /// After a switch to another cluster, every port leads to one of its brokers, so that clients can refresh their
    /// metadata.
    pub(crate) fn redirect_all(&mut self, link: impl Fn() -> Link) {
        self.known.values_mut().for_each(|node| (node.link, node.is_redirected) = (Arc::new(link()), true));
    }

    /// The link to a broker.
    pub(crate) fn link(&self, id: i32) -> Option<Arc<Link>> {
        self.known.get(&id).map(|node| Arc::clone(&node.link))
    }

    /// The link to the broker whose local port is `port`.
    pub(crate) fn at(&self, port: u16) -> Option<&Link> {
        self.known.values().find(|node| node.port == port).map(|node| &*node.link)
    }

    /// The links to all known brokers.
    pub(crate) fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.known.values().map(|node| &node.link)
    }

    /// Registers a broker that a response has named. Returns its local port, and a listener if the broker is new.
    /// `link` is called to create the link to a broker that is new or has moved.
    pub(crate) fn register(
        &mut self,
        id: i32,
        address: Address,
        link: impl FnOnce(Address) -> Arc<Link>,
    ) -> Result<(u16, Option<TcpListener>), NodeError> {
        if let Some(node) = self.known.get_mut(&id) {
            let was_redirected = std::mem::take(&mut node.is_redirected);
            if !node.link.leads_to(&address) {
                let old = std::mem::replace(&mut node.link, link(address));
                if was_redirected {
                    // Otherwise its clients would keep their connections, and mistake the redirect's target for this
                    // broker.
                    tokio::spawn(async move { old.close().await });
                }
            }
            return Ok((node.port, None));
        }
        if self.known.len() >= NODES_MAX {
            return Err(NodeError::TooMany);
        }
        let link = link(address);
        let (port, listener) = self.listen(id, &link.address)?;
        self.known.insert(id, Node { port, link, is_redirected: false });
        Ok((port, Some(listener)))
    }

    /// Extends the lease of a known broker that a response has named, and records its current address.
    pub(crate) fn renew(&mut self, id: i32) {
        let (Node { port, link, .. }, old) = (&self.known[&id], &self.leases[&id]);
        if old.address.as_ref() != Some(&link.address) || now_s().abs_diff(old.renewed_s) >= LEASE_RENEWAL_S {
            self.leases.insert(id, Lease { port: *port, renewed_s: now_s(), address: Some(link.address.clone()) });
            // A failure is logged and tolerated, because the port itself has not changed.
            let _ = self.save();
        }
    }

    /// Opens the broker's leased port, or else leases the first of its ports that is free and has no other lease.
    fn listen(&mut self, id: i32, address: &Address) -> Result<(u16, TcpListener), NodeError> {
        let leased = self.leases.get(&id).map(|lease| lease.port);
        if let Ok(bound) = bind_first(self.ip, leased.into_iter()) {
            return Ok(bound);
        }

        let failed = |error| NodeError::Listen { id, error };
        let reserved = match self.store.as_ref().map(LeaseStore::reserved).transpose() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            result => result.map_err(failed)?.unwrap_or_default(),
        };
        let mut candidates =
            ports(self.port, id).filter(|port| self.leases.values().all(|lease| lease.port != *port)).peekable();
        let wanted = leased.or(candidates.peek().copied());
        let (port, listener) =
            bind_first(self.ip, candidates.filter(|port| !reserved.contains_key(port))).map_err(failed)?;

        let previous = self.leases.insert(id, Lease { port, renewed_s: now_s(), address: Some(address.clone()) });
        let saved = self.save();
        if let Some(wanted) = wanted.filter(|wanted| ![0, port].contains(wanted)) {
            // Without a record, the order of the next starts would decide which cluster gets this port's clients.
            if let Err(error) = saved {
                self.leases.remove(&id);
                self.leases.extend(previous.map(|lease| (id, lease)));
                return Err(NodeError::Taken { id, port: wanted, error });
            }
            let owner =
                reserved.get(&wanted).map_or("another process".to_owned(), |owner| format!("the gateway {owner}"));
            tracing::warn!("port {wanted} belongs to {owner}, so broker {id} gets port {port} from now on");
        }
        Ok((port, listener))
    }

    fn save(&self) -> io::Result<()> {
        let store = self.store.as_ref().ok_or_else(|| io::Error::other("there is no state directory"))?;
        store.save(&self.leases).inspect_err(|error| tracing::warn!("cannot record the brokers' ports: {error}"))
    }
}

fn bind_first(ip: IpAddr, ports: impl Iterator<Item = u16>) -> io::Result<(u16, TcpListener)> {
    for port in ports {
        match TcpListener::bind((ip, port)) {
            Ok(listener) => return Ok((listener.local_addr()?.port(), listener)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

/// The candidate ports for a broker in order of preference: `port + 1 + id`, then the following ones, wrapping around
/// within [`NODE_PORTS`].
fn ports(port: u16, id: i32) -> impl Iterator<Item = u16> {
    let first = id.rem_euclid(NODE_PORTS.into()).unsigned_abs();
    let spread = (0..u32::from(NODE_PORTS)).map(move |step| (first + step) % u32::from(NODE_PORTS));
    let above = spread.filter_map(move |offset| u16::try_from(u32::from(port) + 1 + offset).ok());
    above.filter(move |_| port != 0).chain((port == 0).then_some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_brokers_port_follows_from_its_id() {
        let first = |port, id| ports(port, id).take(2).collect::<Vec<_>>();
        assert_eq!(first(9092, 0), [9093, 9094]);
        assert_eq!(first(9092, 3), [9096, 9097]);
        assert_eq!(first(9092, 1_000_003), [9105, 9106]);
        assert_eq!(first(9092, -1), [10089, 9093]);
        assert_eq!(first(65533, 1), [65535, 65534]);
        assert_eq!(first(65535, 1), [0u16; 0]);
        assert_eq!(first(0, 7), [0]);
    }
}
