//! The threads that make blocking system calls for all drivers of a process. Each log directory has its own pool, so
//! that a hung disk does not block the others.
//!
//! Threads start on demand up to a limit, and exit when they are idle. Each pool keeps one thread, so a task never
//! fails for lack of a thread.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

const IDLE_MAX: Duration = Duration::from_secs(10);

/// The shortest time slice that Linux grants.
const SLICE_NS: u64 = 100_000;

/// The maximum number of threads for paths outside the log directories, if those have pools of their own.
const OTHER_PATHS_THREADS: usize = 4;

/// The limits for new drivers, and the pools that the existing drivers share.
static CURRENT: Mutex<(DiskThreads, Weak<Pools>)> = Mutex::new((DiskThreads::DEFAULT, Weak::new()));

/// Bounds the threads that the drivers of this process use for file I/O.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskThreads {
    /// Each of these directories gets a pool of its own.
    pub dirs: Vec<PathBuf>,
    /// The most threads of one pool.
    pub per_dir: usize,
    /// The maximum number of io-wq kernel workers for disk I/O per ring of the `uring` driver.
    pub per_ring: u32,
}

impl DiskThreads {
    /// One pool for all paths.
    pub const DEFAULT: DiskThreads = DiskThreads { dirs: Vec::new(), per_dir: 40, per_ring: 4 };

    /// Makes these limits apply to the drivers that are created from now on.
    pub fn install(self) {
        *lock(&CURRENT) = (self, Weak::new());
    }
}

/// The priority of a task. A quarter of each pool's threads is reserved for urgent tasks, which are the writes that
/// acknowledgements usually wait for. Another quarter goes to the other tasks first, so that a flood of urgent writes
/// cannot starve the preallocation and the journal's growth that would end it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// A journal block or a shared flush, for which many logs wait. It overtakes the urgent tasks.
    Shared,
    /// A write with its fsync, or the writes to the page cache of one turn.
    Urgent,
    /// Anything else, including a separate fsync.
    Other,
}

type Task = Box<dyn FnOnce() + Send>;

/// The pools of a process. They end with the last driver that uses them.
pub(super) struct Pools {
    pub(super) limits: DiskThreads,
    /// One for each of `limits.dirs`, and one for all other paths.
    pools: Vec<Arc<Pool>>,
}

/// The index of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::io) struct PoolId(pub(super) usize);

struct Pool {
    threads_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The queued tasks of [`Priority::Shared`] and [`Priority::Urgent`].
    urgent: VecDeque<Task>,
    others: VecDeque<Task>,
    /// The running tasks of [`Priority::Other`].
    others_running: usize,
    threads: Vec<JoinHandle<()>>,
    /// The idle threads, as a stack. The most recently used is woken first, so that the others can time out and exit.
    idle: Vec<Thread>,
    is_closed: bool,
}

impl Pools {
    /// The pools that existing drivers use, or new ones.
    pub(super) fn current() -> io::Result<Arc<Pools>> {
        let (limits, current) = &mut *lock(&CURRENT);
        if let Some(pools) = current.upgrade() {
            return Ok(pools);
        }
        let pools = Arc::new(Pools::start(limits.clone())?);
        *current = Arc::downgrade(&pools);
        Ok(pools)
    }

    pub(super) fn start(limits: DiskThreads) -> io::Result<Pools> {
        let other_paths = if limits.dirs.is_empty() { limits.per_dir } else { limits.per_dir.min(OTHER_PATHS_THREADS) };
        let sizes = std::iter::repeat_n(limits.per_dir, limits.dirs.len()).chain([other_paths]);
        let pools = sizes.map(|size| Arc::new(Pool { threads_max: size.max(1), state: Mutex::default() })).collect();
        let pools = Pools { limits, pools };
        pools.pools.iter().try_for_each(|pool| pool.start_thread(&mut lock(&pool.state)))?;
        Ok(pools)
    }

    pub(super) fn pool_count(&self) -> usize {
        self.pools.len()
    }

    pub(super) fn pool_of(&self, path: &Path) -> PoolId {
        PoolId(self.limits.dirs.iter().position(|dir| path.starts_with(dir)).unwrap_or(self.limits.dirs.len()))
    }

    /// Whether a task of [`Priority::Urgent`] would start at once.
    pub(super) fn has_free_thread(&self, pool_id: PoolId) -> bool {
        let pool = &self.pools[pool_id.0];
        let state = lock(&pool.state);
        !state.idle.is_empty() || (state.threads.len() < pool.threads_max && state.urgent.is_empty())
    }

    pub(super) fn run(&self, pool_id: PoolId, priority: Priority, task: impl FnOnce() + Send + 'static) {
        let pool = &self.pools[pool_id.0];
        let mut state = lock(&pool.state);
        match priority {
            Priority::Shared => state.urgent.push_front(Box::new(task)),
            Priority::Urgent => state.urgent.push_back(Box::new(task)),
            Priority::Other => state.others.push_back(Box::new(task)),
        }
        if priority == Priority::Other && state.others_running >= pool.others_max() {
            return;
        }

        if let Some(thread) = state.idle.pop() {
            drop(state);
            thread.unpark();
        } else if state.threads.len() < pool.threads_max {
            // If the process is at its thread limit, an existing thread runs the task later.
            let _ = pool.start_thread(&mut state);
        }
    }
}

impl Drop for Pools {
    fn drop(&mut self) {
        for pool in &self.pools {
            let mut state = lock(&pool.state);
            state.is_closed = true;
            let threads = std::mem::take(&mut state.threads);
            drop(state);
            for thread in threads {
                thread.thread().unpark();
                // The thread has reported its own panic.
                let _ = thread.join();
            }
        }
    }
}

impl Pool {
    fn others_max(&self) -> usize {
        self.threads_max - self.threads_max / 4
    }

    fn start_thread(self: &Arc<Pool>, state: &mut State) -> io::Result<()> {
        let pool = Arc::clone(self);
        let builder = thread::Builder::new().name("disk-io".to_owned());
        state.threads.push(with_signals_blocked(|| builder.spawn(move || pool.work()))?);
        Ok(())
    }

    fn work(&self) {
        unpin();
        shorten_time_slice();
        let mut state = lock(&self.state);
        loop {
            let others_max = if state.urgent.is_empty() { self.others_max() } else { self.threads_max / 4 };
            if state.others_running < others_max
                && let Some(task) = state.others.pop_front()
            {
                state.others_running += 1;
                drop(state);
                task();
                state = lock(&self.state);
                state.others_running -= 1;
            } else if let Some(task) = state.urgent.pop_front() {
                drop(state);
                task();
                state = lock(&self.state);
            } else {
                let Some(woken) = self.wait_for_work(state) else { return };
                state = woken;
            }
        }
    }

    /// Sleeps until there is work. `None` if the thread should exit instead.
    fn wait_for_work<'a>(&'a self, mut state: MutexGuard<'a, State>) -> Option<MutexGuard<'a, State>> {
        let (this_thread, since) = (thread::current(), Instant::now());
        state.idle.push(this_thread.clone());
        while !state.is_closed {
            let is_last = state.threads.len() == 1;
            drop(state);
            if is_last {
                thread::park()
            } else {
                thread::park_timeout(IDLE_MAX)
            }

            state = lock(&self.state);
            let Some(at) = state.idle.iter().rposition(|thread| thread.id() == this_thread.id()) else {
                return Some(state);
            };
            if state.threads.len() > 1 && since.elapsed() >= IDLE_MAX {
                state.idle.remove(at);
                state.threads.retain(|thread| thread.thread().id() != this_thread.id());
                return None;
            }
        }
        None
    }
}

/// Locks `mutex` even if it is poisoned. Tasks run outside the lock, so a panic leaves the state intact.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Calls `spawn` with all signals blocked, so that the new thread inherits a mask that blocks them all.
fn with_signals_blocked<T>(spawn: impl FnOnce() -> T) -> T {
    // SAFETY: all zeros is a valid sigset_t, and both sets live across the calls that read and fill them.
    let before = unsafe {
        let (mut all, mut before): (libc::sigset_t, libc::sigset_t) = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const all, &raw mut before);
        before
    };
    let spawned = spawn();
    // SAFETY: the set was filled above.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const before, std::ptr::null_mut()) };
    spawned
}

/// Resets the calling thread's CPU affinity to that of the main thread. A new thread inherits the single core of the
/// shard that started it, but it serves all shards.
fn unpin() {
    // SAFETY: all zeros is a valid cpu_set_t; the kernel fills and reads a struct that we own. A failure only costs
    // latency.
    unsafe {
        let mut cores: libc::cpu_set_t = std::mem::zeroed();
        if libc::sched_getaffinity(libc::getpid(), size_of_val(&cores), &raw mut cores) == 0 {
            libc::sched_setaffinity(0, size_of_val(&cores), &raw const cores);
        }
    }
}

/// Requests a short scheduler time slice. Since Linux 6.12, that lets the thread preempt a busy shard when it wakes. It
/// needs no privilege.
fn shorten_time_slice() {
    // SAFETY: all zeros is a valid sched_attr.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel fills at most the given size of a struct that we own.
    let read = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size_of_val(&attributes), 0) };
    if read == 0 && attributes.sched_policy == libc::SCHED_OTHER as u32 {
        attributes.sched_runtime = SLICE_NS;
        // SAFETY: the kernel reads the struct that it has just filled. A failure only costs latency.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::RwLock;
    use std::sync::mpsc::channel;

    #[test]
    fn a_hanging_disk_takes_a_bounded_number_of_threads_and_blocks_nothing_else() {
        let dirs = vec![PathBuf::from("/a"), PathBuf::from("/b")];
        let pools = Pools::start(DiskThreads { dirs, per_dir: 4, ..DiskThreads::DEFAULT }).unwrap();
        let [a, b] = ["/a/t-0", "/b/t-0"].map(|path| pools.pool_of(Path::new(path)));
        let (disk, (sender, started)) = (Arc::new(RwLock::new(())), channel());
        let hang = disk.write().unwrap();
        let run = |pool_id, priority, name: &'static str| {
            let (disk, sender) = (Arc::clone(&disk), sender.clone());
            pools.run(pool_id, priority, move || {
                sender.send(name).unwrap();
                drop(disk.read());
            });
        };

        (0..50).for_each(|_| run(a, Priority::Other, "write-back"));
        assert_eq!(Vec::from_iter(started.iter().take(3)), ["write-back"; 3]);
        run(a, Priority::Urgent, "flush");
        assert_eq!(started.recv(), Ok("flush"));
        run(b, Priority::Other, "another disk");
        assert_eq!(started.recv(), Ok("another disk"));
        assert_eq!(lock(&pools.pools[a.0].state).threads.len(), 4);
        assert!(!pools.has_free_thread(a));

        drop(hang);
        assert_eq!(started.iter().take(47).count(), 47);
    }

    #[test]
    fn a_flood_of_urgent_writes_delays_neither_the_journal_nor_other_tasks() {
        let pools = Pools::start(DiskThreads { per_dir: 4, ..DiskThreads::DEFAULT }).unwrap();
        let ((sender, started), (finish, finished)) = (channel(), channel::<()>());
        let finished = Arc::new(Mutex::new(finished));
        let run = |priority, name: &'static str| {
            let (sender, finished) = (sender.clone(), Arc::clone(&finished));
            pools.run(PoolId(0), priority, move || {
                sender.send(name).unwrap();
                _ = lock(&finished).recv();
            });
        };

        (0..50).for_each(|_| run(Priority::Urgent, "flush"));
        assert_eq!(Vec::from_iter(started.iter().take(4)), ["flush"; 4]);
        run(Priority::Other, "allocation");
        run(Priority::Shared, "journal");
        let next = [(); 2].map(|()| finish.send(()).ok().and_then(|()| started.recv().ok()));
        drop(finish);
        assert_eq!(next, [Some("allocation"), Some("journal")]);
    }
}
