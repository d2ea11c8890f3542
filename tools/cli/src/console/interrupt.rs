//! Ctrl-C and SIGTERM as a question that loops ask: shall I stop? One that follows later ends the process at once.

use crate::client::Client;
use crate::io::Io;
use nix::sys::signal::{SigSet, Signal};
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// What shells expect of a program that a signal ended, for SIGINT.
const EXIT_BY_SIGINT: i32 = 130;

/// Signals within this time are one: `timeout` sends its signal to the process and to its group, and a group member that was ended
/// in between would not have left its group.
const ONE_WISH: Duration = Duration::from_millis(500);

/// Whether the user wants an end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interrupt {
    asked: Arc<AtomicBool>,
}

impl Interrupt {
    /// Watches from now on. Threads that are started later inherit that they do not take these signals; hence this is called
    /// before any is.
    pub(crate) fn watch() -> Self {
        let interrupt = Interrupt::default();
        let mut signals = SigSet::empty();
        signals.add(Signal::SIGINT);
        signals.add(Signal::SIGTERM);
        if signals.thread_block().is_err() {
            // Then the signals end the process as they always do.
            return interrupt;
        }
        let asked = Arc::clone(&interrupt.asked);
        std::thread::spawn(move || {
            let mut first = None;
            while signals.wait().is_ok() {
                if first.get_or_insert_with(Instant::now).elapsed() > ONE_WISH {
                    process::exit(EXIT_BY_SIGINT);
                }
                asked.store(true, Ordering::Relaxed);
            }
        });
        interrupt
    }

    /// Begins a line behind the `^C` that a terminal shows, for what comes next there.
    pub(crate) fn end_line(&self, io: &mut Io<'_>) {
        if self.is_asked() && io.watched {
            let _ = writeln!(io.err);
        }
    }

    /// Makes a signal end the retries of `client`.
    pub(crate) fn attach(&self, client: &mut Client) {
        client.stop_retrying_on(Arc::clone(&self.asked));
    }

    /// The flag that a signal sets.
    pub(crate) fn flag(&self) -> &AtomicBool {
        &self.asked
    }

    /// Whether it was asked for.
    pub(crate) fn is_asked(&self) -> bool {
        self.asked.load(Ordering::Relaxed)
    }
}
