//! The loopback listener, by which the web console of a single node reaches its broker whatever the other listeners
//! require. It accepts only connections that this process has announced.

use super::Principal;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// The node's own principal, which may do everything. No client can authenticate as it, because their principals start
/// with `User:`.
pub(crate) const NODE_PRINCIPAL: &str = "Ringlog:watcher";

/// The most announced connections that have not arrived. Some never do, as when the node is at its connection limit.
const EXPECTED_MAX: usize = 128;

/// The principal that a loopback connection gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoopbackUser {
    /// The node itself, which monitors consumer lag.
    Watcher,
    /// A user of a console without authentication.
    Anonymous,
}

/// A value that is only kept alive.
pub trait Held: Send + std::fmt::Debug {}

impl<T: Send + std::fmt::Debug> Held for T {}

/// An announced connection. The handle of its socket keeps other processes from binding its port until it has arrived.
type Expected = (LoopbackUser, Box<dyn Held>);

/// The loopback listener's state, which the shards and the console share.
#[derive(Debug, Default)]
pub struct LoopbackListener {
    /// Its address, which is set before a shard listens there.
    pub address: OnceLock<SocketAddr>,
    expected: Mutex<BTreeMap<SocketAddr, Expected>>,
}

impl LoopbackListener {
    /// Announces a connection of `user` from `peer`, to which `socket` is bound.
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

    /// The identity of the connection from `peer`, or `None` if it was not announced.
    pub(crate) fn admit(&self, peer: SocketAddr) -> Option<Option<Arc<Principal>>> {
        let (user, _) = self.expected.lock().unwrap_or_else(PoisonError::into_inner).remove(&peer)?;
        Some((user == LoopbackUser::Watcher).then(|| Arc::new(Principal::new(NODE_PRINCIPAL.to_owned()))))
    }
}
