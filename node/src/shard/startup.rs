//! The methods that a shard's thread calls to set the shard up, and to follow its startup until clients may connect.

use super::Shard;
use super::shutdown::Phase;
use crate::reconfig::MainThreadTask;
use crate::store::{EngineChunk, EngineStore};
use broker::controller::plan::TakeOver;
use broker::internal::Storage;
use protocol::Uuid;
use std::io;
use transport::{Binding, ListenContext};

/// The numbers of topics and partitions in the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataCounts {
    /// The number of topics.
    pub topics: usize,
    /// The number of partitions of all topics.
    pub partitions: usize,
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Includes this shard in the distribution of new connections, and lets connections migrate, if the driver supports
    /// it.
    pub fn enable_connection_migration(&mut self) {
        let supports_migration = self.io.with_driver(|driver| driver.hands_over());
        if supports_migration {
            self.transports
                .values_mut()
                .for_each(|transport| transport.enable_migration(usize::from(self.mailboxes.shard_id().0)));
        }
    }

    /// Sets the receiver of the tasks for the main thread. Without one, they are dropped.
    pub fn set_main_thread_sender(&mut self, to_main_thread: impl FnMut(MainThreadTask) + 'static) {
        self.to_main_thread = Box::new(to_main_thread);
    }

    /// Opens the broker's listeners, unless the shard is draining already.
    pub(crate) fn open_listeners(
        &mut self,
        bindings: &mut [Box<dyn Binding>],
        context: &ListenContext,
    ) -> io::Result<()> {
        if !matches!(self.phase, Phase::Serving | Phase::ControlledShutdown) {
            return Ok(());
        }
        bindings.iter_mut().try_for_each(|binding| binding.listen(context, &mut self.transports))
    }

    /// Whether the metadata is loaded, or has failed to load. Until then, every topic would look unknown.
    pub fn is_loaded(&self) -> bool {
        self.broker.is_ready() || self.failure().is_some()
    }

    /// The numbers of topics and partitions in the metadata.
    pub fn metadata_counts(&self) -> MetadataCounts {
        let image = self.broker.image();
        MetadataCounts { topics: image.topic_count(), partitions: image.partition_count() }
    }

    /// The error that keeps this shard from serving, if there is one.
    pub fn failure(&self) -> Option<&str> {
        self.broker.start_failure().or_else(|| self.startup_failure().filter(|_| !self.broker.is_ready()))
    }

    /// The error of a write that failed during startup, if there is one. The startup would otherwise wait for it
    /// indefinitely.
    pub fn startup_failure(&self) -> Option<&str> {
        self.startup_failure.as_deref().or(self.broker.metadata_log_failure())
    }

    /// Imports the topics that have logs on disk but are not in the metadata, and returns their ids for
    /// [`Shard::has_topics`]. Call it on shard 0. `producer_id` is the highest producer id in any shard's logs.
    #[inline(never)]
    pub fn take_over(&mut self, found: &TakeOver, producer_id: Option<i64>) -> Vec<Uuid> {
        self.broker.take_over(found, producer_id)
    }

    /// Whether this shard's metadata has all of `topics`.
    pub fn has_topics(&self, topics: &[Uuid]) -> bool {
        topics.iter().all(|id| self.broker.image().topic_by_id(*id).is_some())
    }
}
