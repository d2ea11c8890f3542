//! Each broker has an address of its own at the gateway, because clients tell brokers apart by theirs. It follows from the broker's id,
//! so that it is the same after a restart: clients keep what they were told.

use crate::limits::{NODE_PORTS, NODES_MAX};
use crate::link::Link;
use crate::upstream::Address;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::sync::Arc;

/// Why a broker has no address here.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    #[error("the cluster names more than {NODES_MAX} brokers")]
    TooMany,
    #[error("cannot listen for clients of broker {id}: {error}")]
    Listen { id: i32, error: io::Error },
}

/// The brokers that answers have named.
#[derive(Debug)]
pub(crate) struct Nodes {
    ip: IpAddr,
    /// The gateway's own port; 0 if the system chooses all of them.
    port: u16,
    known: BTreeMap<i32, Node>,
}

#[derive(Debug)]
struct Node {
    port: u16,
    link: Arc<Link>,
}

impl Nodes {
    /// None is known. Listeners will be opened at `ip`, on ports behind `port`.
    pub(crate) fn new(ip: IpAddr, port: u16) -> Nodes {
        Nodes { ip, port, known: BTreeMap::new() }
    }

    /// The way to a broker.
    pub(crate) fn link(&self, id: i32) -> Option<Arc<Link>> {
        self.known.get(&id).map(|node| Arc::clone(&node.link))
    }

    /// The way behind a port.
    pub(crate) fn at(&self, port: u16) -> Option<&Link> {
        self.known.values().find(|node| node.port == port).map(|node| &*node.link)
    }

    /// All ways.
    pub(crate) fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.known.values().map(|node| &node.link)
    }

    /// Takes what an answer says about a broker: its port here, and a listener if the broker is new. `link` makes the way to where
    /// the broker is now, should it have moved.
    pub(crate) fn meet(
        &mut self,
        id: i32,
        address: Address,
        link: impl FnOnce(Address) -> Arc<Link>,
    ) -> Result<(u16, Option<TcpListener>), NodeError> {
        if let Some(node) = self.known.get_mut(&id) {
            if !node.link.leads_to(&address) {
                node.link = link(address);
            }
            return Ok((node.port, None));
        }
        if self.known.len() >= NODES_MAX {
            return Err(NodeError::TooMany);
        }
        let listener = self.listen(id).map_err(|error| NodeError::Listen { id, error })?;
        let port = listener.local_addr().map_err(|error| NodeError::Listen { id, error })?.port();
        self.known.insert(id, Node { port, link: link(address) });
        Ok((port, Some(listener)))
    }

    /// The first port of the broker's that is free.
    fn listen(&self, id: i32) -> io::Result<TcpListener> {
        let mut last = io::Error::from(io::ErrorKind::AddrInUse);
        for port in ports(self.port, id) {
            match TcpListener::bind((self.ip, port)) {
                Ok(listener) => return Ok(listener),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => last = error,
                Err(error) => return Err(error),
            }
        }
        Err(last)
    }
}

/// Ports for a broker, the best one first: `port + 1 + id`, and those behind it for when it is taken.
fn ports(port: u16, id: i32) -> impl Iterator<Item = u16> {
    let first = id.rem_euclid(NODE_PORTS.into()).unsigned_abs();
    let spread = (0..u32::from(NODE_PORTS)).map(move |step| (first + step) % u32::from(NODE_PORTS));
    let behind = spread.filter_map(move |offset| u16::try_from(u32::from(port) + 1 + offset).ok());
    behind.filter(move |_| port != 0).chain((port == 0).then_some(0))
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
