//! The transports of a shard, found by namespace.

use crate::Namespace;
use crate::server::ServerTransport;
use std::any::Any;

pub(crate) trait AnyTransport: ServerTransport + Any {}

impl<T: ServerTransport + Any> AnyTransport for T {}

/// Holds a transport that was written for release 0.3. `compat` implements [`ServerTransport`] for it.
pub(crate) struct Adapter<T>(pub(crate) T);

/// The transports that serve one [`Role`](crate::Role) on a shard, in insertion order.
#[derive(Default)]
pub struct TransportSet {
    pub(crate) transports: Vec<Box<dyn AnyTransport>>,
    /// Indexes into `transports`, by namespace.
    pub(crate) indexes: [Option<usize>; Namespace::COUNT],
}

impl TransportSet {
    /// Adds a transport. Panics if its namespace is taken.
    pub fn add(&mut self, transport: impl ServerTransport + 'static) {
        let namespace = transport.namespace();
        let index = &mut self.indexes[namespace.index()];
        assert!(index.is_none() && namespace != Namespace::DIALER, "{namespace:?} is taken; choose another");
        *index = Some(self.transports.len());
        self.transports.push(Box::new(transport));
    }

    /// The transport of type `T`, to add a listener to it.
    pub fn find<T: Any>(&mut self) -> Option<&mut T> {
        self.transports.iter_mut().find_map(|transport| {
            let transport = &mut **transport as &mut dyn Any;
            if transport.is::<T>() {
                transport.downcast_mut::<T>()
            } else {
                transport.downcast_mut::<Adapter<T>>().map(|adapter| &mut adapter.0)
            }
        })
    }

    /// The transport of a namespace, if this shard has opened it yet.
    #[inline]
    pub fn get_mut(&mut self, namespace: Namespace) -> Option<&mut dyn ServerTransport> {
        Some(&mut *self.transports[self.indexes[namespace.index()]?])
    }

    /// The transport that issued a channel id or a token on this shard.
    #[inline]
    pub fn owner_mut(&mut self, namespace: Namespace) -> &mut dyn ServerTransport {
        self.get_mut(namespace).unwrap_or_else(|| panic!("a transport used {namespace:?}, which is not its own"))
    }

    /// All transports.
    #[inline]
    pub fn values(&self) -> impl Iterator<Item = &dyn ServerTransport> {
        self.transports.iter().map(|transport| &**transport as _)
    }

    /// All transports.
    #[inline]
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut dyn ServerTransport> {
        self.transports.iter_mut().map(|transport| &mut **transport as _)
    }

    /// The connections of all transports.
    pub fn connection_count(&self) -> usize {
        self.values().map(ServerTransport::connection_count).sum()
    }
}
