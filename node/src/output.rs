//! Non-blocking standard output and standard error. Each has a writer thread, so that no shard, startup or shutdown
//! waits for a full pipe, a stopped terminal or a full disk.
//!
//! Lines that do not fit into the buffer are dropped, and a line with their count takes their place.

use crate::sys;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tracing_subscriber::fmt::format;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// The size of a stream's buffer, in bytes: about ten thousand lines.
const WAITING_MAX: usize = 1 << 20;

/// The recent output that is kept for the web console, in bytes.
const RECENT_MAX: usize = 128 << 10;

/// How long a flush waits for a blocked stream.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause before a write is retried, if another process has made the descriptor non-blocking.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// A pipe write of up to this many bytes is not interleaved with other writers' (`PIPE_BUF`).
const ATOMIC_WRITE_BYTES: usize = 4096;

static OUT: OnceLock<Output> = OnceLock::new();
static ERR: OnceLock<Output> = OnceLock::new();
static COPY: OnceLock<Output> = OnceLock::new();

/// Standard output.
pub fn out() -> &'static Output {
    OUT.get_or_init(|| Output::to(io::stdout().as_fd().try_clone_to_owned().map(File::from), "stdout"))
}

/// Standard error. Its descriptor is not duplicated, because the first message may be that none are left.
pub fn err() -> &'static Output {
    ERR.get_or_init(|| Output::to(Ok(io::stderr()), "stderr"))
}

/// From now on, both streams are also written to `file`.
pub(crate) fn copy_to(file: File) {
    COPY.get_or_init(|| Output::to(Ok(file), "log file"));
}

/// Flushes all streams. Call it before the process exits.
pub fn flush() {
    [&OUT, &ERR, &COPY].into_iter().filter_map(OnceLock::get).for_each(Output::flush);
}

/// One output stream.
#[derive(Debug)]
pub struct Output(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    text: Vec<u8>,
    /// The lines dropped after `text`. While there are any, later lines are dropped too, so that there is only one gap.
    dropped: usize,
    /// The thread is writing text that it has taken from here.
    is_writing: bool,
    /// A flush has timed out on that write, so further flushes do not wait.
    is_blocked: bool,
    /// The most recent output.
    recent: std::collections::VecDeque<u8>,
}

impl Output {
    /// Writes to `sink` from a new thread. If the thread or the sink cannot be created, all output is dropped; such a
    /// process cannot start a shard either.
    fn to(sink: io::Result<impl Write + Send + 'static>, name: &str) -> Output {
        let shared = Arc::new(Shared::default());
        if let Ok(sink) = sink {
            let theirs = Arc::clone(&shared);
            let _ = sys::spawn_without_signals(name, move || theirs.write_to(sink));
        }
        Output(shared)
    }

    /// Queues whole lines, without blocking.
    pub fn print(&self, lines: &[u8]) {
        self.enqueue(lines);
        if let Some(copy) = COPY.get() {
            copy.enqueue(for_file(&String::from_utf8_lossy(lines)).as_bytes());
        }
    }

    fn enqueue(&self, lines: &[u8]) {
        let mut waiting = self.0.lock();
        waiting.recent.extend(lines);
        let old = waiting.recent.len().saturating_sub(RECENT_MAX);
        waiting.recent.drain(..old);
        if waiting.dropped > 0 || waiting.text.len() + lines.len() > WAITING_MAX {
            waiting.dropped += count_lines(lines);
        } else {
            waiting.text.extend_from_slice(lines);
            self.0.changed.notify_all();
        }
    }

    /// The most recent whole lines, without colour codes.
    pub fn recent(&self) -> String {
        let bytes = Vec::from(self.0.lock().recent.clone());
        let text = String::from_utf8_lossy(&bytes);
        let text = if bytes.len() < RECENT_MAX { &text } else { text.split_once('\n').unwrap_or_default().1 };
        without_colours(text)
    }

    /// Waits until the buffer is written, but at most half a second.
    pub fn flush(&self) {
        let end = Instant::now() + FLUSH_TIMEOUT;
        let mut waiting = self.0.lock();
        while (waiting.is_writing || !waiting.text.is_empty()) && !waiting.is_blocked {
            let left = end.saturating_duration_since(Instant::now());
            waiting.is_blocked = left.is_zero();
            waiting = self.0.changed.wait_timeout(waiting, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// The writer of the `tracing` subscriber, which writes a line at a time.
impl Write for &Output {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.print(lines);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Shared {
    /// A panic cannot leave the buffer inconsistent, so poisoning is ignored.
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_to(&self, mut sink: impl Write) {
        // Lines that the sink refused: its reader is gone, or its disk is full.
        let mut refused = 0;
        loop {
            let (text, dropped) = self.take();
            let mut rest = &text[..];
            if write_gap(&mut sink, refused).is_ok() {
                refused = 0;
                let _ = write_lines(&mut sink, &mut rest);
            }
            refused += count_lines(rest) + dropped;
            if rest.is_empty() && write_gap(&mut sink, refused).is_ok() {
                refused = 0;
            }
        }
    }

    /// Waits for text, and takes it out with the number of lines that are missing after it.
    fn take(&self) -> (Vec<u8>, usize) {
        let mut waiting = self.lock();
        (waiting.is_writing, waiting.is_blocked) = (false, false);
        self.changed.notify_all();
        while waiting.text.is_empty() {
            waiting = self.changed.wait(waiting).unwrap_or_else(PoisonError::into_inner);
        }
        waiting.is_writing = true;
        (std::mem::take(&mut waiting.text), std::mem::take(&mut waiting.dropped))
    }
}

fn without_colours(text: &str) -> String {
    let mut pieces = text.split("\x1b[");
    pieces.next().into_iter().chain(pieces.map(|it| it.split_once('m').map_or(it, |(_, rest)| rest))).collect()
}

/// Removes what is meant only for a terminal: colour codes, and the token in the console's URL, because other users may
/// read the log file.
fn for_file(text: &str) -> String {
    let without_token = |line: &str| match line.split_once("#token=") {
        Some((address, _)) if line.starts_with("  console ") => format!("{address}\n"),
        _ => line.to_owned(),
    };
    without_colours(text).split_inclusive('\n').map(without_token).collect()
}

fn count_lines(text: &[u8]) -> usize {
    text.iter().filter(|byte| **byte == b'\n').count()
}

/// Writes the line that marks a gap of `lines` lines, unless that is 0.
fn write_gap(sink: &mut impl Write, lines: usize) -> io::Result<()> {
    if lines == 0 {
        return Ok(());
    }
    let mut text = String::new();
    // The line is useful even without its timestamp.
    let _ = SystemTime.format_time(&mut format::Writer::new(&mut text));
    let line = format!("{text}  WARN {lines} lines are missing here: the log output was blocked or full\n");
    write_lines(sink, &mut line.as_bytes())
}

/// Writes whole lines in chunks that other processes' output cannot split. What could not be written stays in `text`.
fn write_lines(sink: &mut impl Write, text: &mut &[u8]) -> io::Result<()> {
    while !text.is_empty() {
        let near = &text[..text.len().min(ATOMIC_WRITE_BYTES)];
        let length = near.iter().rposition(|byte| *byte == b'\n').map_or(near.len(), |at| at + 1);
        match sink.write(&text[..length]) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => *text = &text[written..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::sleep(RETRY_BACKOFF),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};

    /// A sink that accepts or refuses each write when the test says so.
    struct Reader {
        permits: Receiver<bool>,
        written: Sender<String>,
    }

    impl Write for Reader {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            if !self.permits.recv().unwrap_or(true) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let _ = self.written.send(String::from_utf8_lossy(text).into_owned());
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn output() -> (Output, SyncSender<bool>, Receiver<String>) {
        let (permit, permits) = sync_channel(0);
        let (written, pieces) = channel();
        (Output::to(Ok(Reader { permits, written }), "test"), permit, pieces)
    }

    #[test]
    fn printing_never_blocks_and_dropped_lines_are_counted() {
        let (output, permit, pieces) = output();
        output.print(b"first\n");
        // Wait until the thread has taken the first line, so that the others have the whole buffer.
        while !output.0.lock().is_writing {
            std::thread::yield_now();
        }
        let line = [b'x'; 1023].into_iter().chain(*b"\n").collect::<Vec<u8>>();
        for _ in 0..WAITING_MAX / line.len() + 7 {
            output.print(&line);
        }
        output.print(b"small, but behind the gap\n");
        drop(permit);
        output.flush();
        output.print(b"last\n");
        output.flush();
        let text: String = pieces.try_iter().collect();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!((lines[0], lines.len()), ("first", 1 + WAITING_MAX / line.len() + 2));
        assert!(lines[lines.len() - 2].contains("WARN 8 lines are missing here"), "{}", lines[lines.len() - 2]);
        assert_eq!(lines.last(), Some(&"last"));
    }

    #[test]
    fn lines_lost_to_a_full_disk_are_counted_once_it_has_space() {
        let (output, permit, pieces) = output();
        for (line, taken) in [(&b"a\n"[..], true), (b"b\nc\n", false), (b"d\n", false)] {
            output.print(line);
            permit.send(taken).expect("the thread writes");
            output.flush();
        }
        drop(permit);
        output.print(b"e\n");
        output.flush();
        let text: String = pieces.try_iter().collect();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].contains("WARN 3 lines are missing here"), "{text}");
        assert_eq!((lines[0], lines[2], lines.len()), ("a", "e", 3));
    }
}
