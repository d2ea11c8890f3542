//! Turns SIGINT and SIGTERM into a flag that loops poll. A later second signal exits the process at once.

use crate::client::Client;
use crate::io::Io;
use nix::sys::signal::{SigSet, Signal};
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The exit code that shells expect after SIGINT.
const EXIT_BY_SIGINT: i32 = 130;

/// Signals within this window count as one. `timeout` signals both the process and its process group, and exiting on
/// the second signal would keep a consumer from leaving its group.
const DEBOUNCE_WINDOW: Duration = Duration::from_millis(500);

/// Whether the user has asked the command to stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interrupt {
    requested: Arc<AtomicBool>,
}

impl Interrupt {
    /// Starts watching for the signals. Call this before spawning any thread, because only later threads inherit the
    /// mask that blocks them.
    pub(crate) fn watch() -> Self {
        let interrupt = Interrupt::default();
        let mut signals = SigSet::empty();
        signals.add(Signal::SIGINT);
        signals.add(Signal::SIGTERM);
        if signals.thread_block().is_err() {
            // The signals keep their default action, which ends the process.
            return interrupt;
        }
        let requested = Arc::clone(&interrupt.requested);
        std::thread::spawn(move || {
            let mut first = None;
            while signals.wait().is_ok() {
                if first.get_or_insert_with(Instant::now).elapsed() > DEBOUNCE_WINDOW {
                    process::exit(EXIT_BY_SIGINT);
                }
                requested.store(true, Ordering::Relaxed);
            }
        });
        interrupt
    }

    /// Ends the line on which the terminal echoed `^C`, so that further output starts on a new one.
    pub(crate) fn end_line(&self, io: &mut Io<'_>) {
        if self.is_requested() && io.watched {
            let _ = writeln!(io.err);
        }
    }

    /// Makes a signal end the retries of `client`.
    pub(crate) fn attach(&self, client: &mut Client) {
        client.stop_retrying_on(Arc::clone(&self.requested));
    }

    /// The flag that a signal sets.
    pub(crate) fn flag(&self) -> &AtomicBool {
        &self.requested
    }

    /// Whether a signal has arrived.
    pub(crate) fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Relaxed)
    }
}
