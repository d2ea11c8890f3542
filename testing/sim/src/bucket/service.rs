//! Runs one process's tiering service in virtual time. It stands for the thread beside a real node's shards, and wakes
//! a shard only when it has a result for it.

use super::fault::Fault;
use super::{Effect, Method, SimBucket};
use crate::cluster::process::NEVER;
use crate::plan::pick;
use broker::internal::Direct;
use bytes::Bytes;
use engine::io::sim::{Rng, SimWorld};
use engine::time::Mono;
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use node::shard::Shard;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use tiering::bucket::{Bucket, BucketError, Call, Condition, Listed, Object, Version};
use tiering::clock::Clock;
use tiering::memory::MemoryBucket;
use tiering::request::{Failure, Operation, Port, Request, Response};
use tiering::service::Service;
use tiering::task::{Reply, Task};

const NANOS_PER_MS: u64 = 1_000_000;

/// The service of one process. Dropping it abandons its calls, which may still take effect.
pub(crate) struct ServiceHost {
    service: Service,
    timers: Rc<Timers>,
    tasks: Rc<Tasks>,
    upload_bytes: usize,
    cache_bytes: usize,
}

/// The requests in progress.
#[derive(Default)]
struct Tasks {
    running: RefCell<FuturesUnordered<LocalBoxFuture<'static, ()>>>,
    is_woken: Arc<WakeFlag>,
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl ServiceHost {
    pub(crate) fn new(bucket: &Rc<SimBucket>, node: i32, mut rng: Rng) -> ServiceHost {
        let timers = Rc::new(Timers { world: bucket.world.clone(), waiting: RefCell::default(), count: Cell::new(0) });
        let upload_bytes = pick(&mut rng, &[64 << 10, 64 << 20]);
        // No node has less. In a cache below one block, each miss waits for all read-ahead to expire, and an audit
        // falls ever further behind the producers.
        let cache_bytes = pick(&mut rng, &[4 << 20, 32 << 20]);
        // Each process has a place of its own, as if every restart were a move to another machine.
        let place = rng.clone().next_u64() | 1;
        let client = Client { bucket: Rc::clone(bucket), node, timers: Rc::clone(&timers) };
        let clock = SimClock { timers: Rc::clone(&timers), rng: RefCell::new(rng) };
        let service = Service::new(Rc::new(client), Rc::new(clock), Arc::default());
        service.set_place(place);
        ServiceHost { service, timers, tasks: Rc::default(), upload_bytes, cache_bytes }
    }

    /// Gives a shard its port. `waker` is that of the shard's driver.
    pub(crate) fn attach(&self, shard: &mut Shard<Direct>, waker: Arc<dyn engine::io::Waker>) {
        let (service, tasks, (results, replies)) = (self.service.clone(), Rc::clone(&self.tasks), Default::default());
        let port = SimPort { service, tasks, results, replies, waker };
        node::internal::attach_bucket(shard, Box::new(port), self.upload_bytes, self.cache_bytes);
    }

    /// Polls the requests that can make progress; false if there was none.
    pub(crate) fn turn(&self) -> bool {
        self.timers.fire();
        if !self.tasks.is_woken.0.swap(false, Ordering::Relaxed) {
            return false;
        }
        let (waker, mut running) = (Waker::from(Arc::clone(&self.tasks.is_woken)), self.tasks.running.borrow_mut());
        while running.poll_next_unpin(&mut Context::from_waker(&waker)) == Poll::Ready(Some(())) {}
        true
    }

    /// When its next timer fires.
    pub(crate) fn due(&self) -> Mono {
        self.timers.waiting.borrow().first_key_value().map_or(NEVER, |((at, _), _)| *at)
    }
}

type Results<T> = VecDeque<(u64, Result<T, Failure>)>;

struct SimPort {
    service: Service,
    tasks: Rc<Tasks>,
    results: Rc<RefCell<Results<Response>>>,
    replies: Rc<RefCell<Results<Reply>>>,
    waker: Arc<dyn engine::io::Waker>,
}

impl Port for SimPort {
    fn submit(&mut self, ticket: u64, request: Request) {
        tracing::info!("tiering request {ticket}: {}", describe_request(&request));
        let (reply, results, waker) = (self.service.handle(request), Rc::clone(&self.results), Arc::clone(&self.waker));
        self.tasks.running.borrow().push(Box::pin(async move {
            let result = reply.await;
            tracing::info!("tiering result {ticket}: {}", describe_result(&result));
            results.borrow_mut().push_back((ticket, result));
            engine::io::Waker::wake(&*waker);
        }));
        self.tasks.is_woken.0.store(true, Ordering::Relaxed);
    }

    fn poll(&mut self) -> Option<(u64, Result<Response, Failure>)> {
        self.results.borrow_mut().pop_front()
    }

    fn submit_task(&mut self, ticket: u64, task: Task) {
        tracing::info!("tiering task {ticket}: {:.400}", format!("{task:?}"));
        let (reply, replies, waker) =
            (self.service.handle_task(task), Rc::clone(&self.replies), Arc::clone(&self.waker));
        self.tasks.running.borrow().push(Box::pin(async move {
            let result = reply.await;
            tracing::info!("tiering reply {ticket}: {:.400}", format!("{result:?}"));
            replies.borrow_mut().push_back((ticket, result));
            engine::io::Waker::wake(&*waker);
        }));
        self.tasks.is_woken.0.store(true, Ordering::Relaxed);
    }

    fn poll_task(&mut self) -> Option<(u64, Result<Reply, Failure>)> {
        self.replies.borrow_mut().pop_front()
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        None
    }
}

/// Like `Debug`, without the records.
fn describe_request(request: &Request) -> String {
    let Request::Partition(partition, operation) = request else { return format!("{request:?}") };
    let name = format!("{:.10}-{}", partition.topic.name, partition.index);
    match operation {
        Operation::Append { leader_epoch, log_start, extent, .. } => {
            let (offsets, aborted) = (&extent.offsets, &extent.aborted);
            format!("{name} Append {offsets:?} in epoch {leader_epoch}, log start {log_start}, aborted {aborted:?}")
        }
        Operation::Rewrite { leader_epoch, extent, .. } => {
            format!("{name} Rewrite {:?} in epoch {leader_epoch}", extent.offsets)
        }
        _ => format!("{name} {operation:?}"),
    }
}

fn describe_result(result: &Result<Response, Failure>) -> String {
    match result {
        Ok(Response::Resumed(resumed)) => format!("Resumed at {} of {:?}", resumed.offset, resumed.summary),
        Ok(Response::Block(block)) => format!("Block {:?}, aborted {:?}", block.offsets, block.aborted),
        Ok(Response::Blocks(blocks)) => format!("Blocks {:?}", Vec::from_iter(blocks.iter().map(|it| &it.offsets))),
        Ok(Response::Batch(batch)) => format!("Batch of {:?} bytes", batch.as_ref().map(Vec::len)),
        Ok(response) => format!("{response:?}"),
        Err(failure) => format!("{failure:?}"),
    }
}

/// One node's connection to the store.
struct Client {
    bucket: Rc<SimBucket>,
    node: i32,
    timers: Rc<Timers>,
}

impl Client {
    fn call<T: 'static>(
        &self,
        method: Method,
        keys: Vec<String>,
        execute: impl FnOnce(&MemoryBucket, Option<Fault>, &mut Rng) -> Result<T, BucketError> + 'static,
    ) -> Call<T> {
        let response: Rc<Cell<Option<Result<T, BucketError>>>> = Rc::new(Cell::new(None));
        let slot = Rc::clone(&response);
        let outcome = self.bucket.send(self.node, method, keys, move |fault| -> Effect {
            Box::new(move |objects: &MemoryBucket, rng: &mut Rng| {
                let result = execute(objects, fault, rng);
                let outcome = result.as_ref().map(drop).map_err(BucketError::clone);
                slot.set(Some(result));
                outcome
            })
        });

        let sleep = Sleep::new(&self.timers, outcome.response_at);
        Box::pin(async move {
            sleep.await;
            match (outcome.error, response.take()) {
                (Some(error), _) => Err(error),
                (None, Some(result)) => result,
                (None, None) => unreachable!("the loop executes a call before its response is due"),
            }
        })
    }
}

impl Bucket for Client {
    fn put(&self, key: &str, body: Bytes, condition: Condition) -> Call<Version> {
        let (key, matches_missing_keys) = (key.to_owned(), self.bucket.matches_missing_keys);
        self.call(Method::Put, vec![key.clone()], move |objects, _, _| {
            let is_waived = matches_missing_keys && objects.object(&key).is_none();
            objects.put_now(&key, body, if is_waived { &Condition::None } else { &condition })
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Call<Object> {
        let key = key.to_owned();
        self.call(Method::Get, vec![key.clone()], move |objects, fault, rng| {
            let mut object = objects.get_now(&key, range)?;
            if let Some(fault) = fault {
                fault.damage(&mut object.bytes, rng);
            }
            Ok(object)
        })
    }

    fn list(&self, directory: &str) -> Call<Vec<Listed>> {
        let directory = directory.to_owned();
        self.call(Method::List, vec![directory.clone()], move |objects, _, rng| {
            let mut listed = objects.list_now(&directory);
            for last in 1..listed.len() {
                listed.swap(last, rng.below(last as u64 + 1) as usize);
            }
            Ok(listed)
        })
    }

    fn delete(&self, keys: Vec<String>) -> Call<()> {
        self.call(Method::Delete, keys.clone(), move |objects, _, _| {
            objects.delete_now(&keys);
            Ok(())
        })
    }
}

struct SimClock {
    timers: Rc<Timers>,
    rng: RefCell<Rng>,
}

impl Clock for SimClock {
    fn now_ms(&self) -> u64 {
        self.timers.world.now().0 / NANOS_PER_MS
    }

    fn sleep_until(&self, at_ms: u64) -> LocalBoxFuture<'static, ()> {
        Box::pin(Sleep::new(&self.timers, Mono(at_ms.saturating_mul(NANOS_PER_MS))))
    }

    fn random(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }
}

struct Timers {
    world: SimWorld,
    /// The sleeping tasks, by deadline and then in the order of their creation.
    waiting: RefCell<BTreeMap<(Mono, u64), Waker>>,
    count: Cell<u64>,
}

impl Timers {
    fn fire(&self) {
        let (now, mut waiting) = (self.world.now(), self.waiting.borrow_mut());
        while let Some(entry) = waiting.first_entry().filter(|entry| entry.key().0 <= now) {
            entry.remove().wake();
        }
    }
}

struct Sleep {
    timers: Rc<Timers>,
    key: (Mono, u64),
}

impl Sleep {
    fn new(timers: &Rc<Timers>, until: Mono) -> Sleep {
        timers.count.update(|count| count + 1);
        Sleep { timers: Rc::clone(timers), key: (until, timers.count.get()) }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.timers.world.now() >= self.key.0 {
            return Poll::Ready(());
        }
        self.timers.waiting.borrow_mut().insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.timers.waiting.borrow_mut().remove(&self.key);
    }
}
