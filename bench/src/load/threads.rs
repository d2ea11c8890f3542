//! The generator's threads: an event loop each, and one measured window for all.
//!
//! The calling thread runs the first [`Worker`], and between its turns decides when the window begins and ends. A run
//! with one worker therefore starts no thread.

use super::STALL_S;
use super::clock::{self, Busy, WindowClock};
use super::plan::{LoadError, Options, Window};
use crate::stats::Stats;
use mio::{Events, Poll};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{io, mem, panic, thread};

/// How late the end of a warm-up or a run may be noticed.
const SLEEP_MAX: Duration = Duration::from_millis(20);

/// The connections of one thread. It gets one call of `start`, then one of `turn` after each wait.
pub(super) trait Worker: Send {
    /// Sends the first requests.
    fn start(&mut self, now: Instant) -> Result<(), LoadError>;

    /// When it needs a turn even without events, from the start of the run.
    fn next_due(&self) -> Option<Duration>;

    /// Handles its sockets' events, and sends what is due in a run that started at `begin`.
    fn turn(&mut self, events: &Events, begin: Instant, now: Instant) -> Result<(), LoadError>;

    /// The run ends early once this is true of all workers.
    fn is_finished(&self) -> bool;

    fn tally(&mut self) -> &mut Tally;
}

/// What one thread has counted.
pub(super) struct Tally {
    /// Reset when the window begins.
    pub(super) stats: Stats,
    window_from: Instant,
    /// Responses and bytes that the other threads do not know of yet.
    unpublished: (u64, u64),
}

impl Tally {
    pub(super) fn new() -> Tally {
        Tally { stats: Stats::default(), window_from: Instant::now(), unpublished: (0, 0) }
    }

    /// The time since the window began.
    pub(super) fn in_window(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.window_from)
    }

    /// Counts a response towards the limits of the warm-up and the window.
    pub(super) fn progress(&mut self, bytes: usize) {
        self.unpublished = (self.unpublished.0 + 1, self.unpublished.1 + bytes as u64);
    }
}

/// Runs each worker on a thread, and returns their merged figures. The first error ends them all.
pub(super) fn run<W: Worker>(
    workers: Vec<(Poll, W)>,
    window: Window,
    options: &Options,
    mut on_begin: impl FnMut(),
    enough: impl Fn() -> bool,
) -> Result<Stats, LoadError> {
    let shared = &Shared::new(workers.len());
    let mut clock = if options.warm_until_flat {
        WindowClock::until_flat(window, shared.start, &options.jvm_pids)
    } else {
        WindowClock::new(window, shared.start)
    };

    let (mut warm_up_bytes, mut last_progress) = (0, (0, shared.start));
    let mut supervise = |now: Instant| {
        let (responses, bytes) = (shared.responses.load(Relaxed), shared.bytes.load(Relaxed));
        if clock.begins(now, responses, bytes) {
            warm_up_bytes = bytes;
            shared.window_from.get_or_init(|| now);
            on_begin();
        } else if clock.ends(now, bytes - warm_up_bytes) || enough() {
            shared.end(now);
        }

        if responses > last_progress.0 {
            last_progress = (responses, now);
        }
        if (now - last_progress.1).as_secs() >= STALL_S { Err(LoadError::Stalled(STALL_S)) } else { Ok(()) }
    };
    // Without a warm-up, the window must include every thread's first response.
    supervise(shared.start)?;

    let mut workers = workers.into_iter();
    let Some(first) = workers.next() else { return Ok(Stats::default()) };
    thread::scope(|scope| {
        let others: Vec<_> =
            workers.map(|worker| scope.spawn(move || event_loop(worker, shared, |_| Ok(())))).collect();
        let mut stats = event_loop(first, shared, supervise)?;
        for other in others {
            stats.merge(&other.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?);
        }
        Ok(stats)
    })
}

fn event_loop(
    (mut poll, mut worker): (Poll, impl Worker),
    shared: &Shared,
    mut after_turn: impl FnMut(Instant) -> Result<(), LoadError>,
) -> Result<Stats, LoadError> {
    let _ends_the_run = EndOnDrop(shared);
    // The default slack would wake this thread up to 50 µs late, which would count as latency.
    let _ = nix::sys::prctl::set_timerslack(1);
    let (mut events, mut busy, mut is_finished) = (Events::with_capacity(1024), Busy::new(), false);
    worker.start(Instant::now())?;

    loop {
        wait(&mut poll, &mut events, worker.next_due().map(|after| shared.start + after))?;

        // The end is read first, so that a window that has ended is also seen to have begun.
        let ended = shared.ended.get();
        let tally = worker.tally();
        if let Some(&from) = shared.window_from.get().filter(|from| **from != tally.window_from) {
            (tally.stats, tally.window_from, busy) = (Stats::default(), from, Busy::new());
        }
        if let Some(&ended) = ended {
            let elapsed = tally.in_window(ended);
            return Ok(Stats { elapsed, generator_busy: busy.share(elapsed), ..mem::take(&mut tally.stats) });
        }

        worker.turn(&events, shared.start, Instant::now())?;

        let (now, (responses, bytes)) = (Instant::now(), mem::take(&mut worker.tally().unpublished));
        shared.responses.fetch_add(responses, Relaxed);
        shared.bytes.fetch_add(bytes, Relaxed);
        if worker.is_finished() && !mem::replace(&mut is_finished, true) && shared.unfinished.fetch_sub(1, Relaxed) == 1
        {
            shared.end(now);
        }
        after_turn(now)?;
    }
}

/// Waits for events, at most until `due`.
fn wait(poll: &mut Poll, events: &mut Events, due: Option<Instant>) -> io::Result<()> {
    if let Some(due) = due {
        clock::sleep(poll, due.saturating_duration_since(Instant::now()).min(SLEEP_MAX))?;
    }
    match poll.poll(events, Some(if due.is_some() { Duration::ZERO } else { SLEEP_MAX })) {
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
        other => other,
    }
}

/// What the threads know of each other.
struct Shared {
    start: Instant,
    window_from: OnceLock<Instant>,
    ended: OnceLock<Instant>,
    responses: AtomicU64,
    bytes: AtomicU64,
    unfinished: AtomicUsize,
}

impl Shared {
    fn new(workers: usize) -> Shared {
        Shared {
            start: Instant::now(),
            window_from: OnceLock::new(),
            ended: OnceLock::new(),
            responses: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            unfinished: AtomicUsize::new(workers),
        }
    }

    fn end(&self, now: Instant) {
        self.ended.get_or_init(|| now);
    }
}

/// Stops the other threads when one fails or panics.
struct EndOnDrop<'a>(&'a Shared);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end(Instant::now());
    }
}
