//! The threads that call the GSSAPI library for a node's shards. Their number and their queues are fixed.
//!
//! Each listener has a pool, and the node's own logins have two. So neither a flood of clients on another listener nor a KDC
//! that hangs delays the logins between nodes.

use super::acceptor::{Acceptor, AcceptorConfig};
use super::replay_cache::ReplayCache;
use super::tickets::KDC_UNAVAILABLE;
use super::{library, lock};
use crate::sasl::client::{Login, Progress};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

/// The most bytes that wait in a pool's queue.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// What a job counts for besides its message. So at most 4,096 jobs wait, which is a few seconds of work.
const JOB_BYTES: usize = 4 << 10;

/// A node's Kerberos threads. They end when this and its acceptors are dropped.
#[derive(Debug)]
pub struct Workers {
    acceptors: BTreeMap<String, Arc<Acceptor>>,
    /// For the node's own logins with a ticket that it has.
    with_ticket: Pool,
    /// For the node's own logins that may wait for the KDC.
    with_kdc: Pool,
}

/// The result of [`Login::answered`], and the login after it.
pub type LoginStep = Result<(Login, Progress), String>;

/// A result that a worker has yet to produce. Dropping every clone cancels the work, unless it has begun.
#[derive(Debug)]
pub struct Job<T>(Arc<Mutex<Option<T>>>);

/// Threads that share a queue.
#[derive(Debug)]
pub(super) struct Pool {
    queue: mpsc::Sender<Box<dyn FnOnce() + Send>>,
    queued_bytes: Arc<AtomicUsize>,
}

impl Workers {
    /// Starts the threads. They inherit the caller's CPU affinity, so it must not be a shard.
    pub fn start(listeners: BTreeMap<String, AcceptorConfig>, log_dirs: &[PathBuf]) -> io::Result<Workers> {
        let mut acceptors = BTreeMap::new();
        for (name, config) in listeners {
            // Each cache that hangs keeps one thread.
            let caches = ReplayCache::all(log_dirs);
            let pool = Pool::start("kerberos-accept", caches.len())?;
            let acceptor = Acceptor::new(config, caches, pool);
            acceptors.insert(name, Arc::new(acceptor.map_err(io::Error::other)?));
        }
        Ok(Workers {
            acceptors,
            with_ticket: Pool::start("kerberos-login", 1)?,
            with_kdc: Pool::start("kerberos-kdc", 2)?,
        })
    }

    /// The acceptor of a listener that offers GSSAPI.
    pub fn acceptor(&self, listener: &str) -> Option<Arc<Acceptor>> {
        self.acceptors.get(listener).cloned()
    }

    /// Calls [`Login::answered`] on a worker thread. Does not block.
    pub fn answer(&self, mut login: Login, response: &[u8]) -> Job<LoginStep> {
        let (pool, response) = (if login.needs_kdc() { &self.with_kdc } else { &self.with_ticket }, response.to_vec());
        let job = pool.submit(response.len(), move || login.answered(&response).map(|progress| (login, progress)));
        job.unwrap_or_else(|| Job::done(Err("too many Kerberos logins are waiting; is the KDC reachable?".to_owned())))
    }
}

/// Calls [`Login::answered`] for a blocking client. The library has no timeout, so it runs on a thread that is abandoned if
/// it takes too long. The outer error means that the KDC is unavailable, which is no rejection.
pub(crate) fn answer_within(mut login: Login, response: Vec<u8>, timeout: Duration) -> io::Result<LoginStep> {
    let (sender, receiver) = mpsc::channel::<LoginStep>();
    library::spawn_without_signals("kerberos-kdc", move || {
        let step = login.answered(&response).map(|progress| (login, progress));
        let _ = sender.send(step);
    })?;
    let why = match receiver.recv_timeout(timeout) {
        Ok(Err(why)) if why.contains(KDC_UNAVAILABLE) => why,
        Ok(step) => return Ok(step),
        Err(_) => format!("{KDC_UNAVAILABLE}: it has issued no Kerberos ticket within {} ms", timeout.as_millis()),
    };
    Err(io::Error::new(io::ErrorKind::HostUnreachable, why))
}

impl<T> Job<T> {
    pub(super) fn done(result: T) -> Job<T> {
        Job(Arc::new(Mutex::new(Some(result))))
    }

    /// Takes the result, once it is there. Does not block.
    pub fn poll(&self) -> Option<T> {
        self.0.try_lock().ok()?.take()
    }
}

impl<T> Clone for Job<T> {
    fn clone(&self) -> Self {
        Job(Arc::clone(&self.0))
    }
}

impl Pool {
    fn start(name: &str, threads: usize) -> io::Result<Pool> {
        let (queue, receiver) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        let receiver = Arc::new(Mutex::new(receiver));
        for _ in 0..threads {
            let receiver = Arc::clone(&receiver);
            let next = move || lock(&receiver).recv().ok();
            library::spawn_without_signals(name, move || std::iter::from_fn(next).for_each(|work| work()))?;
        }
        Ok(Pool { queue, queued_bytes: Arc::default() })
    }

    /// Queues work that holds a message of `bytes`. Returns `None` if the queue is full.
    pub(super) fn submit<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<Job<T>> {
        let (bytes, queued) = (bytes + JOB_BYTES, Arc::clone(&self.queued_bytes));
        if queued.fetch_add(bytes, Ordering::Relaxed) + bytes > QUEUE_BYTES_MAX {
            queued.fetch_sub(bytes, Ordering::Relaxed);
            return None;
        }

        let job = Job(Arc::default());
        let slot = Arc::downgrade(&job.0);
        let run = move || {
            queued.fetch_sub(bytes, Ordering::Relaxed);
            if let Some(slot) = slot.upgrade() {
                let result = work();
                *lock(&slot) = Some(result);
            }
        };
        self.queue.send(Box::new(run)).ok().map(|()| job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_pool_bounds_its_queue_and_skips_cancelled_jobs() {
        let pool = Pool::start("test", 1).unwrap();
        let ((release, stuck), (report, reports)) = (mpsc::channel::<()>(), mpsc::channel());
        let submit = |number: usize, bytes| {
            let report = report.clone();
            pool.submit(bytes, move || report.send(number).unwrap())
        };
        let begun = report.clone();
        let _first = pool.submit(0, move || (begun.send(0), stuck.recv()));
        assert_eq!(reports.recv(), Ok(0));

        let mut jobs = Vec::from_iter((1..100).map_while(|number| submit(number, (1 << 20) - JOB_BYTES)));
        assert_eq!(jobs.len(), QUEUE_BYTES_MAX >> 20);
        assert!(submit(100, 0).is_none() && jobs[0].poll().is_none());

        let _last = jobs.pop();
        jobs.truncate(1);
        drop(release);
        assert_eq!([reports.recv(), reports.recv()], [Ok(1), Ok(16)]);
        assert_eq!(jobs[0].poll(), Some(()));
        assert!(submit(100, 0).is_some());
    }
}
