//! Feeding the disk [`Watchdog`] on shard 0, and driving it on a standalone broker. In a cluster `membership` drives it.

use crate::cluster::ClusterEffect;
use crate::cluster::health::{DirHealth, Probed, Watchdog};
use crate::controller::CONTROLLER;
use crate::io::Timer;
use crate::log_dirs::DirId;
use crate::metadata::MetadataImage;
use crate::{Broker, Effect, Store};
use std::sync::Arc;

impl<S: Store> Broker<S> {
    /// Makes a standalone broker emit [`ClusterEffect::ProbeDir`], as a node of a cluster always does. On shard 0.
    pub fn watch_disks(&mut self) {
        assert!(self.me == CONTROLLER, "only shard 0 publishes images");
        if self.image.is_alone() {
            self.cluster.watchdog = Some(Watchdog::new(&self.settings.log_dirs, self.now.mono_ms));
        }
    }

    /// A flush that shares a queue with the probes completed at this time, so a late probe does not mean a hanging disk.
    pub fn note_flush(&mut self, mono_ms: u64) {
        if let Some(membership) = &mut self.cluster.membership {
            membership.note_flush(mono_ms);
        } else if let Some(watchdog) = &mut self.cluster.watchdog {
            watchdog.flushed_ms = mono_ms;
        }
    }

    pub(super) fn dir_probed(&mut self, dir: DirId, result: &Probed) {
        if let (Some(membership), Some(cluster)) = (&mut self.cluster.membership, &self.settings.cluster) {
            membership.dir_probed(self.now, dir, result, cluster);
        } else if let Some(watchdog) = &mut self.cluster.watchdog {
            // No other broker could take over, so a directory that cannot write stays online for reads.
            let result = if matches!(result, Probed::Failed(_)) { &Probed::Inconclusive } else { result };
            watchdog.probed(dir, result, self.now.mono_ms);

            // Partitions may have been moved out of a full directory, which the shards notice with an image.
            if watchdog.health() != *self.image.health() || self.image.health().of(dir) == DirHealth::Full {
                self.publish_image(&Arc::clone(&self.image));
            }
        }
    }

    pub(super) fn drive_standalone_watchdog(&mut self) {
        let Some(watchdog) = &mut self.cluster.watchdog else { return };
        while let Some(dir) = watchdog.poll(&mut Timer::new(self.now)) {
            self.effects.push_back(Effect::Cluster(ClusterEffect::ProbeDir(dir)));
        }
        if !watchdog.dirs().eq(self.image.health().dirs.iter().copied()) {
            self.publish_image(&Arc::clone(&self.image));
        }
    }

    /// `image` with the health of a standalone broker, which its controller does not know.
    pub(in crate::serve) fn with_standalone_health(&self, image: &Arc<MetadataImage>) -> Arc<MetadataImage> {
        match &self.cluster.watchdog {
            Some(watchdog) => Arc::new(image.under(None, watchdog.health())),
            None => Arc::clone(image),
        }
    }
}
