//! One node's registry: it routes requests, and follows the topic in the background.

use crate::access::Visited;
use crate::error::{Code, Error, Result};
use crate::http::Verified;
use crate::kafka::KafkaLog;
use crate::limits::{INLINE_HOLDERS_MAX, LEASE};
use crate::log::Log;
use crate::request::{Query, Read, Request, Route, Submission, Write};
use crate::state::State;
use crate::store::Store;
use crate::view::{Action, View};
use crate::write::{self, Writer};
use crate::{Caller, Counters, Host, Permission, Requester, Status, candidate, decide, lock, memory, read};
use schemas::wire::SchemaId;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

const BACKOFF_STEP: Duration = Duration::from_millis(4);
/// The follower's pause while the topic is missing or unavailable.
const FOLLOW_PAUSE: Duration = Duration::from_secs(2);
/// How often an idle follower catches up anyway, which notices a topic that was replaced by one of the same length.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// A schema registry over the cluster's topic `_schemas`.
pub struct Registry {
    pub(crate) store: Store,
    pub(crate) verified: Verified,
    pub(crate) writer: Writer,
    follower: Once,
    is_stopped: AtomicBool,
    requests: AtomicU64,
    client_errors: AtomicU64,
    server_errors: AtomicU64,
}

impl Registry {
    /// Does no I/O, and starts no thread.
    pub fn new(host: Arc<dyn Host>) -> Arc<Registry> {
        let log = Box::new(KafkaLog::new(host.clone()));
        Arc::new(Registry::with_log(host, log, BACKOFF_STEP, LEASE))
    }

    pub(crate) fn with_log(
        host: Arc<dyn Host>,
        log: Box<dyn Log>,
        backoff_step: Duration,
        lease: Duration,
    ) -> Registry {
        Registry {
            store: Store::new(host, log, lease),
            verified: Verified::default(),
            writer: Writer::new(backoff_step),
            follower: Once::new(),
            is_stopped: AtomicBool::new(false),
            requests: AtomicU64::new(0),
            client_errors: AtomicU64::new(0),
            server_errors: AtomicU64::new(0),
        }
    }

    /// The REST API in process. Returns the HTTP status and the body. It blocks, and needs a stack of `schemas::limits::STACK_BYTES`.
    pub fn call(&self, caller: &Caller, method: &str, path_and_query: &str, body: Option<&str>) -> (u16, String) {
        self.call_as(&caller.clone().into(), method, path_and_query, body)
    }

    /// Like [`Registry::call`], for a caller with groups.
    pub fn call_as(
        &self,
        requester: &Requester,
        method: &str,
        path_and_query: &str,
        body: Option<&str>,
    ) -> (u16, String) {
        let request = Request::parse(method, path_and_query, body.unwrap_or_default().as_bytes());
        self.finish(request.and_then(|request| self.execute(requester, &request)))
    }

    /// Whether the ACLs let `caller` read a subject of this name. It does not block.
    pub fn may_read(&self, caller: &Caller, subject: &str) -> bool {
        self.may_read_as(&caller.clone().into(), subject)
    }

    /// Like [`Registry::may_read`], for a caller with groups.
    pub fn may_read_as(&self, requester: &Requester, subject: &str) -> bool {
        self.store.host.allows_requester(requester, Permission::DescribeTopic(crate::subject::topic(subject)))
    }

    /// Blocks until every acknowledged change is applied, and [published](Registry::subscribe). Concurrent callers share the work.
    pub fn catch_up(&self) -> Result<(), String> {
        self.store.catch_up().map(drop)
    }

    /// Starts the thread that applies other nodes' changes as they arrive, unless it has been started.
    pub fn follow(self: &Arc<Self>) {
        self.follower.call_once(|| {
            let registry = self.clone();
            let thread = std::thread::Builder::new().name("registry-follow".to_owned());
            if let Err(error) = thread.spawn(move || registry.run_follower()) {
                tracing::error!(%error, "cannot follow `_schemas`; only requests will catch up with it");
            }
        });
    }

    /// Ends the follower after its current fetch.
    pub fn stop(&self) {
        self.is_stopped.store(true, Relaxed);
    }

    /// Does no I/O.
    pub fn status(&self) -> Status {
        let replica = self.store.snapshot();
        Status {
            is_loaded: replica.is_loaded,
            offset: replica.offset,
            subjects: replica.state.subjects.len() as u64,
            schemas: replica.state.id_count() as u64,
            skipped_records: replica.skipped,
            read_only: self.store.host.read_only().map(write::explain).or_else(|| lock(&self.writer.refusal).clone()),
            error: lock(&self.store.error).clone(),
            counters: Counters {
                requests: self.requests.load(Relaxed),
                client_errors: self.client_errors.load(Relaxed),
                server_errors: self.server_errors.load(Relaxed),
                writes: self.writer.writes.load(Relaxed),
                conflicts: self.writer.conflicts.load(Relaxed),
                reloads: self.store.reloads.load(Relaxed),
            },
        }
    }

    /// The memory of the stored and the parsed schemas, which [`Host::memory_bytes_max`] limits. Does no I/O.
    pub fn memory_bytes(&self) -> usize {
        self.store.snapshot().state.bytes() + self.store.parser.cached_bytes()
    }

    pub(crate) fn execute(&self, requester: &Requester, request: &Request) -> Result<String> {
        let query = &request.query;
        match &request.route {
            Route::Constant(body) => Ok((*body).to_owned()),
            Route::ClusterId => read::cluster_id(self.store.host.cluster_id()),
            Route::Read(route @ Read::Lookup(name, content)) => {
                let own = self
                    .store
                    .search(|state| self.with_view(state, requester, query, |view| read::respond(view, route)));
                own.or_else(|error| {
                    if !matches!(error.code, Code::SubjectNotFound | Code::SchemaNotFound | Code::Forbidden) {
                        return Err(error);
                    }
                    // The miss has caught up.
                    let replica = self.store.snapshot();
                    let found = self.with_view(&replica.state, requester, query, |view| {
                        read::look_up_in_other_contexts(view, name, content)
                    });
                    found.unwrap_or(Err(error))
                })
            }
            Route::Read(route) => {
                if let Some(body) = self.known_schema(&self.store.snapshot().state, requester, request) {
                    return Ok(body);
                }
                let replica = self.store.catch_up().map_err(Error::store)?;
                self.with_view(&replica.state, requester, query, |view| read::respond(view, route))
            }
            Route::Write(route) => {
                let decide = |state: &State| {
                    let decision = self.with_view(state, requester, query, |view| decide::decide(view, route))?;
                    if decision.records.first().is_some_and(|it| memory::needs_room(state, route, it)) {
                        memory::require_room(state, self.store.host.memory_bytes_max())?;
                    }
                    Ok(decision)
                };
                let decision = self.writer.write(&self.store, &decide)?;
                if !decision.records.is_empty() {
                    tracing::info!(principal = ?requester.caller.principal, peer = %requester.caller.peer, "schema registry: {}", decision.summary);
                    // Other nodes may still find a version that is now gone, until their leases have expired.
                    if !matches!(route, Write::Register(..)) {
                        std::thread::sleep(self.store.lease);
                    }
                    // The change is committed either way, and the next request catches up again.
                    _ = self.store.catch_up();
                }
                Ok(decision.response.to_string())
            }
        }
    }

    /// The response to a lookup of an id that the state already has. It needs no broker.
    pub(crate) fn known_schema(&self, state: &State, requester: &Requester, request: &Request) -> Option<String> {
        let Route::Read(Read::Schema(id, shape)) = request.route else { return None };
        self.with_view(state, requester, &request.query, |view| {
            read::schema(view, id, &read::known_context(view, id)?, shape).ok()
        })
    }

    /// Like [`Registry::known_schema`], if that takes bounded work: few versions have the id, and none needs a search of its referrers.
    pub(crate) fn known_schema_inline(
        &self,
        state: &State,
        requester: &Requester,
        request: &Request,
    ) -> Option<String> {
        let holders = match request.route {
            Route::Read(Read::Schema(SchemaId::Id(id), _)) => state.with_id(id),
            Route::Read(Read::Schema(SchemaId::Guid(guid), _)) => state.with_guid(guid),
            _ => return None,
        };
        let is_bounded = holders.len() <= INLINE_HOLDERS_MAX
            && holders.iter().all(|it| state.referrers(it).is_empty() || self.may_read_as(requester, &it.subject));
        if is_bounded { self.known_schema(state, requester, request) } else { None }
    }

    /// Whether an authorized caller gets its response without a catch-up, whatever the lease.
    pub(crate) fn needs_no_broker(&self, state: &State, request: &Request) -> bool {
        let view = View {
            state,
            parser: &self.store.parser,
            query: &request.query,
            allows: &|_| true,
            visited: Visited::default(),
        };
        match request.route {
            Route::Constant(_) | Route::ClusterId => true,
            Route::Read(Read::Schema(id, _)) => read::known_context(&view, id).is_some(),
            Route::Read(_) | Route::Write(_) => false,
        }
    }

    /// The response to a lookup or a registration that repeats a subject's newest text. It needs no parse, but a leased state.
    pub(crate) fn known_version(&self, state: &State, requester: &Requester, request: &Request) -> Option<String> {
        let (action, name, content) = match &request.route {
            Route::Read(Read::Lookup(name, content)) => (Action::Read, name, content),
            Route::Write(Write::Register(name, Submission { content, id: None, version: None })) => {
                (Action::Register, name, content)
            }
            _ => return None,
        };
        self.with_view(state, requester, &request.query, |view| {
            let version = candidate::verbatim(view, &view.subject(action, name).ok()?, content)?;
            view.describe(version).ok().map(|it| it.to_string())
        })
    }

    /// Counts a request, and returns its status and body.
    pub(crate) fn finish(&self, result: Result<String>) -> (u16, String) {
        let (status, body) = result.map_or_else(|error| error.response(), |body| (200, body));
        self.requests.fetch_add(1, Relaxed);
        match status {
            400..500 => _ = self.client_errors.fetch_add(1, Relaxed),
            500.. => _ = self.server_errors.fetch_add(1, Relaxed),
            _ => {}
        }
        (status, body)
    }

    fn with_view<T>(&self, state: &State, requester: &Requester, query: &Query, run: impl FnOnce(&View<'_>) -> T) -> T {
        let allows = |permission: Permission<'_>| self.store.host.allows_requester(requester, permission);
        run(&View { state, parser: &self.store.parser, query, allows: &allows, visited: Visited::default() })
    }

    /// The long poll has a connection of its own, so that it never delays a request.
    fn run_follower(&self) {
        let mut poller = KafkaLog::new(self.store.host.clone());
        while !self.is_stopped.load(Relaxed) {
            let position = self.store.catch_up().map(|replica| (replica.offset, replica.origin.topic_id.is_some()));
            let Ok((offset, has_topic)) = position else {
                std::thread::sleep(FOLLOW_PAUSE);
                continue;
            };

            let since = Instant::now();
            while since.elapsed() < REFRESH_INTERVAL && !self.is_stopped.load(Relaxed) {
                let (pause, is_due) = match poller.await_change(offset) {
                    Ok(Some(false)) if has_topic => continue,
                    Ok(None) if !has_topic => (FOLLOW_PAUSE, false),
                    // The pause bounds the rate of catch-ups and of new indexes for validation.
                    Ok(_) => (BACKOFF_STEP, true),
                    Err(_) => (FOLLOW_PAUSE, true),
                };
                std::thread::sleep(pause);
                if is_due {
                    break;
                }
            }
        }
    }
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").finish_non_exhaustive()
    }
}
