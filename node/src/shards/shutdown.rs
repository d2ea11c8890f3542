//! Supervises a shutdown from outside the shards: the signal thread starts it, and the main thread watches its
//! progress.

use super::{Report, ShardsError, system};
use crate::lifecycle::{DRAIN_TIMEOUT_MS, Lifecycle, STALL_TIMEOUT_MS};
use crate::output;
use crate::sys::{self, Signal, Signals};
use crate::systemd::{self, State};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread;
use std::time::{Duration, Instant};

/// Watches a shutdown, which may continue for as long as the shards make progress.
pub(super) struct ShutdownWatch {
    lifecycle: Arc<Lifecycle>,
    /// The completed closing steps at the last check.
    steps: usize,
    /// When to give up on a shard whose thread is blocked. The other shards time out by themselves.
    stalled_at: Instant,
    /// When to log next what the shutdown is waiting for.
    log_at: Instant,
}

impl ShutdownWatch {
    /// How often the progress is checked.
    pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
    /// A normal shutdown completes before its progress is first logged.
    const FIRST_LOG_AFTER: Duration = Duration::from_secs(2);
    const LOG_INTERVAL: Duration = Duration::from_secs(10);
    /// Added to the stall timeout. It covers the time from the signal to a shard's first flush, and from the shard's
    /// own timeout to its report.
    const MARGIN: Duration = Duration::from_millis(2 * DRAIN_TIMEOUT_MS);

    pub(super) fn new(lifecycle: Arc<Lifecycle>, now: Instant) -> ShutdownWatch {
        ShutdownWatch {
            lifecycle,
            steps: 0,
            stalled_at: now + Self::stall_timeout(),
            log_at: now + Self::FIRST_LOG_AFTER,
        }
    }

    fn stall_timeout() -> Duration {
        Duration::from_millis(STALL_TIMEOUT_MS) + Self::MARGIN
    }

    pub(super) fn check(&mut self, now: Instant) -> Result<(), ShardsError> {
        let (steps, unclosed) = self.lifecycle.close_progress();
        if steps != self.steps {
            (self.steps, self.stalled_at) = (steps, now + Self::stall_timeout());
        }
        if now >= self.stalled_at {
            return Err(ShardsError::StuckStop);
        }

        if now >= self.log_at {
            self.log_at = now + Self::LOG_INTERVAL;
            let work = match unclosed {
                0 => "waiting for pending requests and disk I/O".to_owned(),
                _ => format!("{unclosed} logs remain to be flushed and closed"),
            };
            tracing::info!("still stopping: {work}; a second signal exits immediately");
        }
        Ok(())
    }
}

/// A second signal within this time is a duplicate. A wrapper script may signal both the process and its process group,
/// microseconds apart.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// Starts the signal thread. The first stop signal shuts the shards down, and a second one exits at once.
pub(super) fn watch_signals(
    signals: Signals,
    lifecycle: Arc<Lifecycle>,
    to_main: Sender<Report>,
) -> Result<(), ShardsError> {
    let next_stop_signal = move |lifecycle: &Lifecycle| loop {
        match signals.wait() {
            Signal::Stop(name) => return name,
            Signal::Counts => lifecycle.request_counters(),
        }
    };

    let watch = move || {
        let name = next_stop_signal(&lifecycle);
        let first_signal_at = Instant::now();
        tracing::info!("{name}: finishing requests, flushing, then exiting");
        systemd::notify(State::Stopping);
        let _ = to_main.send(Report::StopSignal(Arc::clone(&lifecycle)));
        lifecycle.request_stop();

        let name = loop {
            let name = next_stop_signal(&lifecycle);
            // A terminal that is closed during the shutdown must not abort it.
            if first_signal_at.elapsed() >= DUPLICATE_SIGNAL_WINDOW && name != sys::HANGUP {
                break name;
            }
        };
        tracing::warn!("{name} again: exiting immediately; the next start verifies the logs");
        output::flush();
        std::process::exit(1);
    };
    thread::Builder::new().name("signals".to_owned()).spawn(watch).map_err(system("start a thread"))?;
    Ok(())
}
