//! A sign of life from what takes longer than two seconds: on a terminal one line that changes, elsewhere a line now and then. All
//! of it on standard error.

pub use crate::text::counted;

use crate::text::escaped_message;
use nix::unistd::{getpgrp, tcgetpgrp};
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Where signs of life go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Signs {
    /// Nowhere.
    #[default]
    None,
    /// Lines on standard error.
    Lines,
    /// One line on a terminal, which changes and goes away.
    Terminal,
}

/// How long nothing is said.
const QUIET: Duration = Duration::from_secs(2);
/// How often the line on a terminal changes.
const TICK: Duration = Duration::from_millis(500);
/// How often a line is written where nobody watches.
const LINE: Duration = Duration::from_secs(10);

/// When each line that is visible on the terminal began. They share one row, and the newest one gets it.
type Row = Mutex<Vec<Instant>>;
static ROW: Row = Mutex::new(Vec::new());

/// Tells what is going on from two seconds after its making until it is dropped.
#[derive(Debug)]
pub struct Progress {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// What both threads know.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    /// Records that were read, if that is what goes on.
    records: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// Stands before the time.
    what: String,
    has_ended: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    /// Begins. `what` stands before the time: `waiting for an answer`.
    pub fn begin(signs: Signs, what: impl Into<String>) -> Self {
        let shared = Arc::new(Shared::default());
        shared.lock().what = what.into();
        let on_terminal = signs == Signs::Terminal;
        let line = Line { begun: Instant::now(), on_terminal, quiet: QUIET, is_in_front, row: &ROW };
        let thread = (signs != Signs::None).then(|| {
            let seen = Arc::clone(&shared);
            std::thread::spawn(move || line.follow(&seen, &mut std::io::stderr()))
        });
        Progress { shared, thread }
    }

    /// So many records were read. Cheap enough to be said of each.
    pub fn has_read(&self, records: u64) {
        self.shared.records.store(records, Ordering::Relaxed);
    }

    /// What stands before the time from now on.
    pub fn say(&self, what: String) {
        self.shared.lock().what = what;
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.shared.lock().has_ended = true;
        self.shared.changed.notify_all();
        if let Some(thread) = self.thread.take() {
            // It has nothing to give back; if it failed, only the sign of life did.
            let _ = thread.join();
        }
    }
}

struct Line {
    begun: Instant,
    on_terminal: bool,
    quiet: Duration,
    /// Whether the terminal is ours at present.
    is_in_front: fn() -> bool,
    row: &'static Row,
}

/// False in the background of a shell, whose prompt stands where the line would.
fn is_in_front() -> bool {
    // A terminal that belongs to no shell belongs to nobody else.
    tcgetpgrp(std::io::stderr()).map_or(true, |group| group == getpgrp())
}

impl Line {
    fn row(&self) -> MutexGuard<'static, Vec<Instant>> {
        self.row.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks for the terminal's row. A counter yields it to a wait that began later.
    fn claim_row(&self) -> bool {
        let mut row = self.row();
        if !row.contains(&self.begun) {
            row.push(self.begun);
        }
        row.iter().all(|other| *other <= self.begun)
    }

    /// Writes until the end, then takes the line off the terminal.
    fn follow(&self, shared: &Shared, err: &mut dyn Write) {
        let mut wait = self.quiet;
        let mut said = false;
        let mut state = shared.lock();
        while !state.has_ended {
            let (now, timeout) = shared.changed.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner);
            state = now;
            if timeout.timed_out() && !state.has_ended {
                wait = if self.on_terminal { TICK } else { LINE };
                if self.on_terminal && !((self.is_in_front)() && self.claim_row()) {
                    said = false;
                    continue;
                }
                let what = match shared.records.load(Ordering::Relaxed) {
                    0 => state.what.clone(),
                    records => format!("{} read", counted(records, "record")),
                };
                let text = format!("{} … {} s", escaped_message(what), self.begun.elapsed().as_secs());
                // Standard error that is gone wants no signs.
                let _ = if self.on_terminal { write!(err, "\r{text}\x1b[K") } else { writeln!(err, "{text}") };
                let _ = err.flush();
                said = true;
            }
        }
        self.row().retain(|other| *other != self.begun);
        if said && self.on_terminal && (self.is_in_front)() {
            let _ = write!(err, "\r\x1b[K");
            let _ = err.flush();
        }
    }
}

/// Bytes for people: 999 B, 1.3 GB. A kilobyte is a thousand.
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
    fn line(on_terminal: bool, quiet: Duration) -> Line {
        Line { begun: Instant::now() + HOUR, on_terminal, quiet, is_in_front: || true, row: Box::leak(Box::default()) }
    }

    fn shared(what: &str, has_ended: bool) -> Shared {
        Shared { state: Mutex::new(State { what: what.to_owned(), has_ended }), ..Shared::default() }
    }

    #[test]
    fn numbers_for_people() {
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
            scope.spawn(|| line.follow(&shared, &mut file.as_file()));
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
        let quiet = Duration::from_millis(1);
        assert_eq!(written(line(false, quiet)), "waiting … 0 s\n");
        assert_eq!(written(line(true, quiet)), "\rwaiting … 0 s\x1b[K\r\x1b[K");
    }

    #[test]
    fn a_job_in_the_background_leaves_the_prompt_alone() {
        static TICKS: AtomicU64 = AtomicU64::new(0);
        let quiet = Duration::from_millis(1);
        let is_in_front = || {
            TICKS.fetch_add(1, Ordering::Relaxed);
            false
        };
        assert_eq!(written_until(Line { is_in_front, ..line(true, quiet) }, |_| TICKS.load(Ordering::Relaxed) > 0), "");
        assert_eq!(written(Line { is_in_front: || false, ..line(false, quiet) }), "waiting … 0 s\n");
    }

    #[test]
    fn the_newest_line_gets_the_terminals_row_until_it_ends() {
        let counter = line(true, HOUR);
        let wait = Line { begun: counter.begun + HOUR, quiet: Duration::from_millis(1), ..counter };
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
    fn what_ends_before_the_first_wait_says_nothing_and_is_not_waited_for() {
        let shared = shared("waiting", true);
        let mut err = Vec::new();
        let start = Instant::now();
        let hang = Duration::from_secs(60);
        line(true, hang).follow(&shared, &mut err);
        assert!(err.is_empty() && start.elapsed() < hang);
    }

    #[test]
    fn an_end_is_not_waited_for() {
        let start = Instant::now();
        let hang = Duration::from_secs(60);
        let shared = Arc::new(shared("nothing", false));
        let seen = Arc::clone(&shared);
        let thread = std::thread::spawn(move || line(false, hang).follow(&seen, &mut Vec::new()));
        drop(Progress { shared, thread: Some(thread) });
        assert!(start.elapsed() < hang, "the thread slept until its first tick");
    }
}
