//! Runs the tiering service on the calling thread, for commands that wait for each result.

use crate::host::SystemClock;
use crate::store::Store;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use tiering::service::Service;
use tokio::runtime::{Builder, Runtime};

/// A service of its own, with its own connections and caches.
pub struct BlockingService {
    service: Service,
    runtime: Runtime,
}

impl BlockingService {
    /// Makes no request yet.
    pub fn new(store: Store) -> io::Result<BlockingService> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let service =
            runtime.block_on(async { Service::new(store.into_bucket(), Rc::new(SystemClock::new()), Arc::default()) });
        Ok(BlockingService { service, runtime })
    }

    /// Waits for calls of the service.
    pub fn run<T>(&self, calls: impl AsyncFnOnce(&Service) -> T) -> T {
        self.runtime.block_on(async { calls(&self.service).await })
    }
}
