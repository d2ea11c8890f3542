//! The transports of a shard, found by namespace.

use crate::{Namespace, Transport};
use std::any::Any;

trait AnyTransport: Transport + Any {}

impl<T: Transport + Any> AnyTransport for T {}

/// The transports that serve one [`Role`](crate::Role) on a shard, in insertion order.
#[derive(Default)]
pub struct TransportSet {
    transports: Vec<Box<dyn AnyTransport>>,
    /// Indexes into `transports`, by namespace.
    indexes: [Option<usize>; Namespace::COUNT],
}

impl TransportSet {
    /// Adds a transport. Panics if its namespace is taken.
    pub fn insert(&mut self, transport: impl Transport + 'static) {
        let namespace = transport.namespace();
        let index = &mut self.indexes[namespace.index()];
        assert!(index.is_none() && namespace != Namespace::DIALER, "{namespace:?} is taken; choose another");
        *index = Some(self.transports.len());
        self.transports.push(Box::new(transport));
    }

    /// The transport of type `T`, to add a listener to it.
    pub fn find<T: Transport + 'static>(&mut self) -> Option<&mut T> {
        self.transports.iter_mut().find_map(|transport| (&mut **transport as &mut dyn Any).downcast_mut())
    }

    /// The transport of a namespace, if this shard has opened it yet.
    #[inline]
    pub fn get(&mut self, namespace: Namespace) -> Option<&mut dyn Transport> {
        Some(&mut *self.transports[self.indexes[namespace.index()]?])
    }

    /// The transport that issued a wire id or a token on this shard.
    #[inline]
    pub fn owner(&mut self, namespace: Namespace) -> &mut dyn Transport {
        self.get(namespace).unwrap_or_else(|| panic!("a transport used {namespace:?}, which is not its own"))
    }

    /// All transports.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = &dyn Transport> {
        self.transports.iter().map(|transport| &**transport as _)
    }

    /// All transports.
    #[inline]
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut dyn Transport> {
        self.transports.iter_mut().map(|transport| &mut **transport as _)
    }

    /// The connections of all transports.
    pub fn connection_count(&self) -> usize {
        self.iter().map(Transport::connection_count).sum()
    }
}
