//! Starts the tiering service of a node that has a bucket. Nothing here waits for the bucket, and nothing stops the
//! service: it ends with the process.

use crate::budget::RemoteBudget;
use crate::config::Config;
use crate::shard::Shard;
use crate::sys;
use broker::internal::Direct;
use bucket::{Host, Settings, SettingsError, Store};
use engine::io::Waker;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tiering::counters::Counters;

/// The service's threads yield to the shards on their cores, but get a quarter of the CPU, so that uploads keep up.
const NICENESS: i32 = 5;

/// A bucket whose settings and credentials are complete. It has not been contacted.
pub(crate) struct ConfiguredBucket {
    settings: Settings,
    store: Store,
}

impl ConfiguredBucket {
    /// Reads the credentials and certificates that the bucket needs, if the configuration names one.
    pub(crate) fn open(config: &Config) -> Result<Option<ConfiguredBucket>, SettingsError> {
        let Some(settings) = Settings::parse(&|key| config.statics.get(key).cloned())? else { return Ok(None) };
        let store = Store::open(&settings, &|name| std::env::var(name).ok())?;
        Ok(Some(ConfiguredBucket { settings, store }))
    }

    /// Starts the service for `shards` shards, each with `budget`. `log_dir` is the node's first log directory.
    pub(crate) fn start(self, log_dir: &Path, shards: usize, budget: RemoteBudget) -> io::Result<RemoteStorage> {
        let (host, service) = Host::new(self.store.for_node(log_dir), shards);
        sys::spawn_without_signals("tiering", move || {
            sys::lower_priority(NICENESS);
            service.run();
        })?;
        Ok(RemoteStorage { host, budget, location: self.settings.to_string() })
    }
}

/// A handle to the running service.
#[derive(Clone)]
pub(crate) struct RemoteStorage {
    host: Host,
    budget: RemoteBudget,
    location: String,
}

impl RemoteStorage {
    /// The bucket's URL, and its endpoint if one is set.
    pub(crate) fn location(&self) -> &str {
        &self.location
    }

    pub(crate) fn counters(&self) -> Arc<Counters> {
        self.host.counters()
    }

    /// Connects a shard to the service.
    pub(crate) fn attach(&self, shard: &mut Shard<Direct>, waker: Arc<dyn Waker>) {
        shard.attach_bucket(self.host.port(move || waker.wake()), self.budget);
    }
}
