//! Runs the tiering service on its own thread, and connects the shards to it.
//!
//! ```text
//!  shard ── Port ── jobs ──► service thread ── calls ──► workers (HTTP, TLS) and blocking threads (files, DNS)
//!    ▲                            │
//!    └──── results, wake-up ──────┘
//! ```
//!
//! The queues are unbounded, because each shard limits its requests in flight by its memory budget.

use crate::store::Store;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tiering::clock::Clock;
use tiering::counters::Counters;
use tiering::request::{Failure, Members, Port, Request, Response};
use tiering::service::Service;
use tiering::task::{Reply, Task};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::LocalSet;
use tokio::time::Instant;

/// The most threads for HTTP and TLS. Each moves about a gigabyte per second.
const WORKERS_MAX: usize = 4;

/// The most threads for file I/O and DNS lookups. They exit when idle.
pub(crate) const BLOCKING_THREADS_MAX: usize = 8;

type Outcome = Result<Response, Failure>;
type TaskOutcome = Result<Reply, Failure>;

struct Job {
    /// They apply before the request.
    members: Option<Members>,
    work: Work,
}

enum Work {
    Request(Request, Box<dyn FnOnce(Outcome) + Send>),
    Task(Task, Box<dyn FnOnce(TaskOutcome) + Send>),
}

impl Work {
    fn fail(self, failure: Failure) {
        match self {
            Work::Request(_, reply) => reply(Err(failure)),
            Work::Task(_, reply) => reply(Err(failure)),
        }
    }

    /// The service orders appends by its calls, so they are made here and not in the spawned futures.
    fn start(self, service: &Service) {
        match self {
            Work::Request(request, reply) => {
                let outcome = service.handle(request);
                tokio::task::spawn_local(async move { reply(outcome.await) });
            }
            Work::Task(task, reply) => {
                let outcome = service.handle_task(task);
                tokio::task::spawn_local(async move { reply(outcome.await) });
            }
        }
    }
}

/// A handle to the service. The service stops once all handles and ports are dropped.
#[derive(Clone)]
pub struct Host {
    jobs: UnboundedSender<Job>,
    counters: Arc<Counters>,
}

/// The work of the service's thread. Its other threads inherit the signal mask and the priority of that thread.
pub struct ServiceThread {
    store: Store,
    workers: usize,
    jobs: UnboundedReceiver<Job>,
    counters: Arc<Counters>,
}

impl Host {
    /// The most threads that the service uses.
    pub const THREADS_MAX: usize = 1 + WORKERS_MAX + BLOCKING_THREADS_MAX;

    /// Creates the service for a node with `shards` shards. Requests wait until the caller runs the thread.
    pub fn new(store: Store, shards: usize) -> (Host, ServiceThread) {
        let (sender, jobs) = unbounded_channel();
        let counters = Arc::<Counters>::default();
        let host = Host { jobs: sender, counters: Arc::clone(&counters) };
        (host, ServiceThread { store, workers: shards.div_ceil(2).clamp(1, WORKERS_MAX), jobs, counters })
    }

    /// The counts of the calls to the bucket.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// A port for one shard. Another thread calls `wake` after each result.
    pub fn port(&self, wake: impl Fn() + Send + Sync + 'static) -> Box<dyn Port> {
        let (requests, tasks) = (mpsc::channel(), mpsc::channel());
        Box::new(ShardPort { host: self.clone(), members: None, requests, tasks, wake: Arc::new(wake) })
    }

    /// Starts a request. `reply` gets its result on the service's thread, and must not block.
    pub fn submit(&self, request: Request, reply: impl FnOnce(Result<Response, Failure>) + Send + 'static) {
        self.send(Job { members: None, work: Work::Request(request, Box::new(reply)) });
    }

    fn send(&self, job: Job) {
        if let Err(unsent) = self.jobs.send(job) {
            unsent.0.work.fail(Failure::Unavailable("the tiering service has stopped".to_owned()));
        }
    }
}

impl ServiceThread {
    /// Serves requests until every handle and port is dropped. Calls in flight are then abandoned.
    pub fn run(self) {
        let ServiceThread { store, workers, mut jobs, counters } = self;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(workers)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .thread_name("bucket-io")
            .enable_all()
            .build();
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => {
                let failure = Failure::Refused(format!("cannot start the bucket's client: {error}. Restart the node"));
                while let Some(job) = jobs.blocking_recv() {
                    job.work.fail(failure.clone());
                }
                return;
            }
        };

        LocalSet::new().block_on(&runtime, async move {
            let place = store.place();
            let service = Service::new(store.into_bucket(), Rc::new(SystemClock::new()), counters);
            service.set_place(place.unwrap_or(0));
            while let Some(Job { members, work }) = jobs.recv().await {
                if let Some(members) = members {
                    service.set_members(members);
                }
                work.start(&service);
            }
        });

        // A thread may hang in a directory that does not respond.
        runtime.shutdown_background();
    }
}

struct ShardPort {
    host: Host,
    /// For the next job.
    members: Option<Members>,
    requests: Results<Outcome>,
    tasks: Results<TaskOutcome>,
    wake: Arc<dyn Fn() + Send + Sync>,
}

/// A channel for results, each with its ticket.
type Results<T> = (mpsc::Sender<(u64, T)>, mpsc::Receiver<(u64, T)>);

impl ShardPort {
    fn reply_to<T: Send + 'static>(&self, (sender, _): &Results<T>, ticket: u64) -> Box<dyn FnOnce(T) + Send> {
        let (sender, wake) = (sender.clone(), Arc::clone(&self.wake));
        Box::new(move |outcome| {
            // The send fails if the shard has stopped.
            if sender.send((ticket, outcome)).is_ok() {
                wake();
            }
        })
    }
}

impl Port for ShardPort {
    fn submit(&mut self, ticket: u64, request: Request) {
        let work = Work::Request(request, self.reply_to(&self.requests, ticket));
        self.host.send(Job { members: self.members.take(), work });
    }

    fn submit_task(&mut self, ticket: u64, task: Task) {
        let work = Work::Task(task, self.reply_to(&self.tasks, ticket));
        self.host.send(Job { members: self.members.take(), work });
    }

    fn poll_task(&mut self) -> Option<(u64, TaskOutcome)> {
        self.tasks.1.try_recv().ok()
    }

    fn set_members(&mut self, members: Members) {
        self.members = Some(members);
    }

    fn poll(&mut self) -> Option<(u64, Outcome)> {
        self.requests.1.try_recv().ok()
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        None
    }
}

pub(crate) struct SystemClock {
    start: Instant,
}

impl SystemClock {
    pub(crate) fn new() -> SystemClock {
        SystemClock { start: Instant::now() }
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }

    fn sleep_until(&self, at_ms: u64) -> LocalBoxFuture<'static, ()> {
        match self.start.checked_add(Duration::from_millis(at_ms)) {
            Some(at) => Box::pin(tokio::time::sleep_until(at)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn random(&self) -> u64 {
        crate::random()
    }
}
