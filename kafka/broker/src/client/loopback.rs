//! The way of a node's own console into a broker that is alone, whatever its listeners demand: a port on loopback that takes only the
//! connections which this process has announced.

use super::Identity;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// Who watches lag, and may do everything. No login comes to it, for those begin with `User:`.
pub(crate) const NODE_PRINCIPAL: &str = "Ringlog:watcher";

/// Connections that were announced and have not come, as when the node had too many.
const EXPECTED_MAX: usize = 128;

/// As whom a connection comes in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoopbackUser {
    /// The node itself.
    Watcher,
    /// A person at a console without logins.
    Anonymous,
}

/// Anything that is kept for its sake.
pub trait Held: Send + std::fmt::Debug {}

impl<T: Send + std::fmt::Debug> Held for T {}

/// With a handle of its socket, which keeps the port from strangers until it has come.
type Expected = (LoopbackUser, Box<dyn Held>);

/// Shared by all shards and the console.
#[derive(Debug, Default)]
pub struct LoopbackListener {
    /// Set before a shard listens there.
    pub address: OnceLock<SocketAddr>,
    expected: Mutex<BTreeMap<SocketAddr, Expected>>,
}

impl LoopbackListener {
    /// The connection from `peer`, to which `socket` is bound, is this guest's.
    pub fn expect(&self, peer: SocketAddr, user: LoopbackUser, socket: Box<dyn Held>) {
        let mut expected = self.expected.lock().unwrap_or_else(PoisonError::into_inner);
        if expected.len() >= EXPECTED_MAX {
            expected.pop_first();
        }
        expected.insert(peer, (user, socket));
    }

    pub(crate) fn is_at(&self, local: SocketAddr) -> bool {
        self.address.get() == Some(&local)
    }

    /// `None` for a stranger.
    pub(crate) fn admit(&self, peer: SocketAddr) -> Option<Option<Arc<Identity>>> {
        let (user, _) = self.expected.lock().unwrap_or_else(PoisonError::into_inner).remove(&peer)?;
        Some(
            (user == LoopbackUser::Watcher)
                .then(|| Arc::new(Identity { principal: NODE_PRINCIPAL.to_owned(), by_token: false })),
        )
    }
}
