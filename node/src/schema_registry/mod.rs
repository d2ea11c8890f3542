//! Connects the schema registry to this node: its port, the shards that validate records, and the console.
//!
//! Nothing runs until something needs it. The port has a thread if `schema.registry.listener` is set, and the first
//! unknown schema id on a shard starts the thread that catches up for all shards.

mod host;
mod logins;

use crate::config::Config;
use crate::config::console::{REGISTRY_URL, REGISTRY_USER_INFO};
use crate::machine::Machine;
use crate::{budget, sys};
use broker::internal::SchemaFeed;
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Gauge};
use host::{NodeHost, Shards};
use http_server::Listener;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use registry::{Registry, Requester};
use security::Secret;
use security::acl::Groups;
use std::io;
use std::net::IpAddr;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

pub(crate) use logins::Logins;

/// This node's registry.
pub(crate) struct SchemaRegistry {
    registry: Arc<Registry>,
    host: Arc<NodeHost>,
    /// The URL of an external registry for the console, and its `USER:PASSWORD`.
    external: Option<(String, Option<Secret<String>>)>,
    /// The cores of the process. A thread that a shard starts would inherit that shard's core.
    cores: Option<CpuSet>,
    /// Wakes the thread that catches up, once it runs.
    catch_ups: Mutex<Option<SyncSender<()>>>,
}

impl SchemaRegistry {
    /// Does not read `_schemas`, and starts no thread.
    pub(crate) fn new(config: &Config, logins: Logins) -> Arc<SchemaRegistry> {
        let text = |key: &str| config.statics.get(key).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
        let bytes_max = budget::registry_bytes(&config.statics, Machine::probe().memory_bytes);
        let host = Arc::new(NodeHost::new(logins, usize::try_from(bytes_max).unwrap_or(usize::MAX)));
        Arc::new(SchemaRegistry {
            registry: Registry::new(Arc::clone(&host) as Arc<dyn registry::Host>),
            host,
            external: text(REGISTRY_URL).map(|url| (url, text(REGISTRY_USER_INFO).map(Secret))),
            cores: sched_getaffinity(Pid::from_raw(0)).ok(),
            catch_ups: Mutex::new(None),
        })
    }

    /// Serves the REST API on a new thread. Producers wait for it, so its priority is not lowered as the console's is.
    pub(crate) fn serve(&self, listener: Listener) -> io::Result<()> {
        let (registry, host) = (Arc::clone(&self.registry), Arc::clone(&self.host));
        sys::spawn_without_signals("registry", move || {
            // The shards then know the loaded ids even if `_schemas` is unavailable when their first record arrives.
            host.subscribe(&registry);
            if let Err(error) = registry.serve(listener) {
                tracing::error!("the schema registry is unavailable until a restart: {error}");
            }
        })
    }

    /// Connects the registry to the shards, once they serve. `own_client` reaches the cluster as this node.
    pub(crate) fn attach(self: &Arc<Self>, own_client: client::Settings, feeds: Vec<Arc<SchemaFeed>>) {
        let client = client::Settings { client_id: "ringlog-registry".to_owned(), ..own_client };
        for feed in &self.host.shards.get_or_init(|| Shards { client, feeds }).feeds {
            let this = Arc::clone(self);
            feed.set_waker(Box::new(move || this.request_catch_up()));
        }
    }

    /// Runs on a shard, and does not block.
    fn request_catch_up(&self) {
        let mut catch_ups = self.catch_ups.lock().unwrap_or_else(PoisonError::into_inner);
        if catch_ups.is_none() {
            let (sender, requests) = sync_channel(1);
            let (registry, host, cores) = (Arc::clone(&self.registry), Arc::clone(&self.host), self.cores);
            let started = sys::spawn_without_signals("schemas", move || {
                if let Some(cores) = cores {
                    let _ = sched_setaffinity(Pid::from_raw(0), &cores);
                }
                host.subscribe(&registry);
                catch_up_on_request(&registry, host.feeds(), &requests);
            });
            if let Err(error) = started {
                return fail_catch_up(self.host.feeds(), &error);
            }
            *catch_ups = Some(sender);
        }
        // If the channel is full, a catch-up that has not begun is already requested.
        let _ = catch_ups.as_ref().map(|sender| sender.try_send(()));
    }

    /// The console's client: of the external registry, or else of this one. Either has the permissions of `user`.
    pub(crate) fn client(&self, user: Option<&str>, groups: &Groups, peer: IpAddr) -> Option<registry_client::Client> {
        let registry = Arc::clone(&self.registry);
        let requester = Requester::new(logins::caller(user, peer), groups.clone());
        let Some((url, user_info)) = &self.external else {
            return Some(registry_client::Client::new(InProcess { registry, requester }));
        };

        // The external registry sees only the node's credentials, so the ACLs are applied here.
        let client = registry_client::Client::http(url, user_info.as_ref().map(|it| it.0.as_str())).ok()?;
        if !self.host.logins.has_authorizer {
            return Some(client);
        }
        Some(registry_client::restrict(client, move |subject| registry.may_read_as(&requester, subject)))
    }

    /// Why the console cannot change schemas. An external registry would authorize the node, not the user.
    pub(crate) fn console_read_only(&self) -> Option<String> {
        if self.external.is_some() {
            return Some(format!(
                "The registry at {REGISTRY_URL} is read-only here, because it cannot see your login."
            ));
        }
        // The status alone also keeps the reason of the last refused write, which may no longer apply.
        registry::Host::read_only(&*self.host).and_then(|_| self.registry.status().read_only)
    }

    /// Writes the registry's metrics.
    pub(crate) fn expose(&self, out: &mut Exposition<'_>) {
        let status = self.registry.status();
        out.family("ringlog_registry_schemas", Gauge, "Schema ids that this node has loaded.")
            .series(&[], status.schemas);
        out.family("ringlog_registry_subjects", Gauge, "Subjects that this node has loaded.")
            .series(&[], status.subjects);
        out.family("ringlog_registry_memory_bytes", Gauge, "Memory of the stored and the parsed schemas.")
            .series(&[], self.registry.memory_bytes() as u64);
        out.family("ringlog_registry_memory_max_bytes", Gauge, "The limit schema.registry.bytes.max.")
            .series(&[], self.host.memory_bytes_max as u64);

        let counters = status.counters;
        let successes = counters.requests.saturating_sub(counters.client_errors + counters.server_errors);
        out.family("ringlog_registry_requests_total", Counter, "Schema registry requests, by status class.");
        for (class, count) in [("2xx", successes), ("4xx", counters.client_errors), ("5xx", counters.server_errors)] {
            out.series(&[("class", &class)], count);
        }

        let rejected: u64 = self.host.feeds().iter().map(|feed| feed.rejected_records()).sum();
        out.family("ringlog_schema_rejected_records_total", Counter, "Records that failed schema id validation.");
        out.series(&[], rejected);
    }
}

/// Each catch-up serves all batches that were blocked, on any shard, before it began.
fn catch_up_on_request(registry: &Arc<Registry>, feeds: &[Arc<SchemaFeed>], requests: &Receiver<()>) {
    // A deleted schema causes no cache miss, so the registry must also keep consuming `_schemas`.
    registry.follow();
    let mut is_failing = false;
    for () in requests {
        feeds.iter().for_each(|feed| _ = feed.begin_catch_up());
        let result = registry.catch_up();
        feeds.iter().for_each(|feed| feed.end_catch_up(&result));

        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!("records with unknown schema ids get a retriable error until _schemas can be read: {error}");
        }
        is_failing = result.is_err();
    }
}

/// Gives the blocked batches a retriable error, so that their retries try to start the thread again.
fn fail_catch_up(feeds: &[Arc<SchemaFeed>], error: &io::Error) {
    tracing::error!("cannot start the thread that loads schemas for validation: {error}");
    for feed in feeds {
        feed.begin_catch_up();
        feed.end_catch_up(&Err(error.to_string()));
    }
}

struct InProcess {
    registry: Arc<Registry>,
    requester: Requester,
}

impl registry_client::Transport for InProcess {
    fn send(&self, method: &str, path_and_query: &str, body: Option<&str>) -> Result<(u16, String), String> {
        Ok(self.registry.call_as(&self.requester, method, path_and_query, body))
    }
}
