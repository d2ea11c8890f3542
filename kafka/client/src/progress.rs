//! Progress reports on standard error, for operations that take longer than two seconds. A terminal gets one line that
//! is updated in place. Other outputs get a new line periodically.

#[doc(hidden)]
pub use crate::compat::in_progress::*;
pub use crate::text::counted;

use crate::text::escaped_message;
use nix::unistd::{getpgrp, tcgetpgrp};
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How progress is reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProgressMode {
    /// Not at all.
    #[default]
    None,
    /// Lines on standard error.
    Lines,
    /// One line on a terminal, which is updated in place and erased at the end.
    Terminal,
}

/// The time before the first report.
const INITIAL_DELAY: Duration = Duration::from_secs(2);
/// How often the line on a terminal changes.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a line is written if standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The start times of the reports that compete for the terminal. They share one row, and the newest one gets it.
type Row = Mutex<Vec<Instant>>;
static ROW: Row = Mutex::new(Vec::new());

/// Reports progress from two seconds after its creation until it is dropped.
#[derive(Debug)]
pub struct Progress {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// The state shared with the reporting thread.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    /// The number of records read. If it is not zero, it is shown instead of `State::what`.
    records: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// The text before the elapsed time.
    what: String,
    has_ended: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    /// Starts reporting. `what` is shown before the elapsed time, for example `waiting for a response`.
    pub fn begin(progress_mode: ProgressMode, what: impl Into<String>) -> Self {
        let shared = Arc::new(Shared::default());
        shared.lock().what = what.into();
        let on_terminal = progress_mode == ProgressMode::Terminal;
        let line =
            Line { started_at: Instant::now(), on_terminal, initial_delay: INITIAL_DELAY, is_foreground, row: &ROW };
        let thread = (progress_mode != ProgressMode::None).then(|| {
            let thread_shared = Arc::clone(&shared);
            std::thread::spawn(move || line.run(&thread_shared, &mut std::io::stderr()))
        });
        Progress { shared, thread }
    }

    /// Sets the number of records read. It is cheap enough to call for each record.
    pub fn has_read(&self, records: u64) {
        self.shared.records.store(records, Ordering::Relaxed);
    }

    /// Replaces the text before the elapsed time.
    pub fn set_message(&self, what: String) {
        self.shared.lock().what = what;
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.shared.lock().has_ended = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            // A panic in the reporting thread must not fail the operation.
            let _ = thread.join();
        }
    }
}

struct Line {
    started_at: Instant,
    on_terminal: bool,
    initial_delay: Duration,
    /// Whether this process is in the terminal's foreground.
    is_foreground: fn() -> bool,
    row: &'static Row,
}

/// False for a background job, whose progress line would overwrite the shell's prompt.
fn is_foreground() -> bool {
    // Without job control, no shell competes for the terminal.
    tcgetpgrp(std::io::stderr()).map_or(true, |group| group == getpgrp())
}

impl Line {
    fn row(&self) -> MutexGuard<'static, Vec<Instant>> {
        self.row.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether this report gets the terminal's row. A record counter yields it to a wait that began later.
    fn claim_row(&self) -> bool {
        let mut row = self.row();
        if !row.contains(&self.started_at) {
            row.push(self.started_at);
        }
        row.iter().all(|other| *other <= self.started_at)
    }

    /// Reports until the operation ends, and then erases the line from the terminal.
    fn run(&self, shared: &Shared, err: &mut dyn Write) {
        let mut wait = self.initial_delay;
        let mut is_shown = false;
        let mut state = shared.lock();
        while !state.has_ended {
            let (now, timeout) = shared.changed.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner);
            state = now;
            if timeout.timed_out() && !state.has_ended {
                wait = if self.on_terminal { TERMINAL_INTERVAL } else { LINE_INTERVAL };
                if self.on_terminal && !((self.is_foreground)() && self.claim_row()) {
                    is_shown = false;
                    continue;
                }
                let what = match shared.records.load(Ordering::Relaxed) {
                    0 => state.what.clone(),
                    records => format!("{} read", counted(records, "record")),
                };
                let text = format!("{} … {} s", escaped_message(what), self.started_at.elapsed().as_secs());
                // Progress is best effort, so errors on standard error are ignored.
                let _ = if self.on_terminal { write!(err, "\r{text}\x1b[K") } else { writeln!(err, "{text}") };
                let _ = err.flush();
                is_shown = true;
            }
        }
        self.row().retain(|other| *other != self.started_at);
        if is_shown && self.on_terminal && (self.is_foreground)() {
            let _ = write!(err, "\r\x1b[K");
            let _ = err.flush();
        }
    }
}

/// Formats a size in decimal units: `999 B`, `1.3 GB`.
pub fn bytes(number: u64) -> String {
    const UNITS: [&str; 6] = ["kB", "MB", "GB", "TB", "PB", "EB"];
    let mut size = number as f64;
    let mut unit = "B";
    for larger in UNITS {
        if size < 999.5 {
            break;
        }
        size /= 1000.0;
        unit = larger;
    }
    if unit == "B" || size >= 99.95 { format!("{size:.0} {unit}") } else { format!("{size:.1} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// It begins in the future, so it always shows 0 s.
    fn line(on_terminal: bool, initial_delay: Duration) -> Line {
        Line {
            started_at: Instant::now() + HOUR,
            on_terminal,
            initial_delay,
            is_foreground: || true,
            row: Box::leak(Box::default()),
        }
    }

    fn shared(what: &str, has_ended: bool) -> Shared {
        Shared { state: Mutex::new(State { what: what.to_owned(), has_ended }), ..Shared::default() }
    }

    #[test]
    fn counts_and_sizes_are_human_readable() {
        assert_eq!((counted(1, "record"), counted(2000, "record")), ("1 record".into(), "2000 records".into()));
        for (number, expect) in [
            (0, "0 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (72_928_874_496, "72.9 GB"),
            (999_999, "1.0 MB"),
            (150_000, "150 kB"),
        ] {
            assert_eq!(bytes(number), expect);
        }
    }

    /// What `line` writes, if it ends once `has_ticked` holds for the number of bytes written.
    fn written_until(line: Line, has_ticked: impl Fn(u64) -> bool) -> String {
        let shared = shared("waiting", false);
        let file = tempfile::NamedTempFile::new().unwrap();
        let end = Instant::now() + Duration::from_secs(60);
        std::thread::scope(|scope| {
            scope.spawn(|| line.run(&shared, &mut file.as_file()));
            while !has_ticked(file.as_file().metadata().unwrap().len()) && Instant::now() < end {
                std::thread::sleep(Duration::from_millis(1));
            }
            shared.lock().has_ended = true;
            shared.changed.notify_all();
        });
        std::fs::read_to_string(file.path()).unwrap()
    }

    /// The first tick and the end. Further ticks, which a busy machine may let happen, are equal and left out.
    fn written(line: Line) -> String {
        let text = written_until(line, |bytes| bytes > 0);
        let mut ticks: Vec<_> = text.split_inclusive(['\n', 'K']).collect();
        ticks.dedup();
        ticks.concat()
    }

    #[test]
    fn lines_stay_and_a_terminals_line_goes_away() {
        let initial_delay = Duration::from_millis(1);
        assert_eq!(written(line(false, initial_delay)), "waiting … 0 s\n");
        assert_eq!(written(line(true, initial_delay)), "\rwaiting … 0 s\x1b[K\r\x1b[K");
    }

    #[test]
    fn a_job_in_the_background_leaves_the_prompt_alone() {
        static TICKS: AtomicU64 = AtomicU64::new(0);
        let initial_delay = Duration::from_millis(1);
        let is_foreground = || {
            TICKS.fetch_add(1, Ordering::Relaxed);
            false
        };
        assert_eq!(
            written_until(Line { is_foreground, ..line(true, initial_delay) }, |_| TICKS.load(Ordering::Relaxed) > 0),
            ""
        );
        assert_eq!(written(Line { is_foreground: || false, ..line(false, initial_delay) }), "waiting … 0 s\n");
    }

    #[test]
    fn the_newest_line_gets_the_terminals_row_until_it_ends() {
        let counter = line(true, HOUR);
        let wait = Line { started_at: counter.started_at + HOUR, initial_delay: Duration::from_millis(1), ..counter };
        assert!(counter.claim_row());

        let hides_counter = std::cell::Cell::new(false);
        written_until(wait, |bytes| {
            hides_counter.set(!counter.claim_row());
            bytes > 0
        });
        assert!(hides_counter.get());
        assert!(counter.claim_row());
    }

    #[test]
    fn a_short_operation_prints_nothing_and_does_not_block() {
        let shared = shared("waiting", true);
        let mut err = Vec::new();
        let start = Instant::now();
        let hang = Duration::from_secs(60);
        line(true, hang).run(&shared, &mut err);
        assert!(err.is_empty() && start.elapsed() < hang);
    }

    #[test]
    fn drop_does_not_wait_for_the_next_tick() {
        let start = Instant::now();
        let hang = Duration::from_secs(60);
        let shared = Arc::new(shared("nothing", false));
        let thread_shared = Arc::clone(&shared);
        let thread = std::thread::spawn(move || line(false, hang).run(&thread_shared, &mut Vec::new()));
        drop(Progress { shared, thread: Some(thread) });
        assert!(start.elapsed() < hang, "the thread slept until its first tick");
    }
}
