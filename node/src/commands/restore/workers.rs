//! Runs one job per partition or group on a few threads, which hides the latencies of the bucket and of commits.

use cli::failure::{Failure, Outcome};
use cli::progress::{Progress, ProgressMode, bytes};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// The most worker threads. Each holds one block at a time, and the caches of its own tiering service.
const THREADS_MAX: usize = 8;

/// The progress line of one phase.
pub(super) struct Phase {
    what: &'static str,
    progress: Progress,
    job_count: usize,
    done_count: AtomicUsize,
    size_bytes: AtomicU64,
}

impl Phase {
    pub(super) fn begin(progress_mode: ProgressMode, what: &'static str, job_count: usize) -> Phase {
        let progress = Progress::begin(progress_mode, what);
        Phase { what, progress, job_count, done_count: AtomicUsize::new(0), size_bytes: AtomicU64::new(0) }
    }

    /// The total of [`Phase::add_bytes`].
    pub(super) fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Relaxed)
    }

    pub(super) fn finish_job(&self) {
        self.done_count.fetch_add(1, Relaxed);
        self.show();
    }

    /// Adds to the bytes that have been read.
    pub(super) fn add_bytes(&self, size_bytes: usize) {
        self.size_bytes.fetch_add(size_bytes as u64, Relaxed);
        self.show();
    }

    fn show(&self) {
        let (done_count, size_bytes) = (self.done_count.load(Relaxed), self.size_bytes.load(Relaxed));
        let size = if size_bytes > 0 { format!(", {}", bytes(size_bytes)) } else { String::new() };
        self.progress.set_message(format!("{}: {done_count} of {}{size}", self.what, self.job_count));
    }
}

/// [`spread`] with a progress line. Returns the total of [`Phase::add_bytes`].
pub(super) fn run<Job: Sync, Connections>(
    progress_mode: ProgressMode,
    what: &'static str,
    jobs: &[Job],
    connect: impl Fn() -> Result<Connections, Failure> + Sync,
    work: impl Fn(&mut Connections, &Job, &Phase) -> Outcome + Sync,
) -> Result<u64, Failure> {
    let phase = Phase::begin(progress_mode, what, jobs.len());
    spread(jobs, connect, |connections, job| work(connections, job, &phase).map(|()| phase.finish_job()))?;
    Ok(phase.size_bytes())
}

/// Calls `work` for each job, with the connections that `connect` has made for its thread. No job begins after a
/// failure.
pub(super) fn spread<Job: Sync, Connections>(
    jobs: &[Job],
    connect: impl Fn() -> Result<Connections, Failure> + Sync,
    work: impl Fn(&mut Connections, &Job) -> Outcome + Sync,
) -> Outcome {
    let next = AtomicUsize::new(0);
    let work_through = || -> Outcome {
        let mut connections = connect()?;
        while let Some(job) = jobs.get(next.fetch_add(1, Relaxed)) {
            work(&mut connections, job)?;
        }
        Ok(())
    };
    let worker = || work_through().inspect_err(|_| next.store(jobs.len(), Relaxed));

    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..jobs.len().min(THREADS_MAX)).map(|_| scope.spawn(worker)));
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}
