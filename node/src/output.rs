//! What the broker says on standard output and standard error. A thread writes for each, so that no shard, start or stop waits
//! for a reader: the other end may be a pipe that nobody reads, a terminal that is stopped, or a full disk.
//!
//! Lines that find no room are dropped, and their number stands where they are missing.

use crate::sys;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tracing_subscriber::fmt::format;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// Text that may wait to be written, in bytes: some ten thousand lines.
const WAITING_MAX: usize = 1 << 20;

/// What the console can show of it, in bytes.
const RECENT_MAX: usize = 128 << 10;

/// Longest that anybody waits for a reader, at the end of the process and where one stream is to come before the other.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause before a descriptor is tried again that somebody else made non-blocking.
const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// A pipe takes this many bytes in one piece, whoever else writes to it (`PIPE_BUF`).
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

/// Waits until everything was written, or nobody has read for a moment. To be called before the process ends.
pub fn flush() {
    [&OUT, &ERR, &COPY].into_iter().filter_map(OnceLock::get).for_each(Output::flush);
}

/// One stream.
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
    /// Lines that found no room after `text`. While there are some, no line is taken: it would hide the gap.
    dropped: usize,
    /// Text that was taken out of here is being written.
    is_writing: bool,
    /// Somebody waited in vain for that; nobody else has to.
    is_unread: bool,
    /// The end of all that was said.
    recent: std::collections::VecDeque<u8>,
}

impl Output {
    /// Writes to `sink` from a thread of its own. Without a thread or a sink, all that is said is dropped: a process that gets
    /// neither starts no shard.
    fn to(sink: io::Result<impl Write + Send + 'static>, name: &str) -> Output {
        let shared = Arc::new(Shared::default());
        if let Ok(sink) = sink {
            let theirs = Arc::clone(&shared);
            let _ = sys::spawn_without_signals(name, move || theirs.write_to(sink));
        }
        Output(shared)
    }

    /// Says whole lines, without waiting.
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

    /// The last whole lines that were said, without a terminal's colours.
    pub fn recent(&self) -> String {
        let bytes = Vec::from(self.0.lock().recent.clone());
        let text = String::from_utf8_lossy(&bytes);
        let text = if bytes.len() < RECENT_MAX { &text } else { text.split_once('\n').unwrap_or_default().1 };
        without_colours(text)
    }

    /// Waits until everything was written, or nobody has read for a moment.
    pub fn flush(&self) {
        let end = Instant::now() + FLUSH_TIMEOUT;
        let mut waiting = self.0.lock();
        while (waiting.is_writing || !waiting.text.is_empty()) && !waiting.is_unread {
            let left = end.saturating_duration_since(Instant::now());
            waiting.is_unread = left.is_zero();
            waiting = self.0.changed.wait_timeout(waiting, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// For the subscriber, which writes a line at a time.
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
    /// A panic leaves text and numbers whole.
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
        (waiting.is_writing, waiting.is_unread) = (false, false);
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

/// Without what is meant only for a terminal: colours, and the token in the console's address, since others may read the file.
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

/// Says how many lines are missing here, if any are.
fn write_gap(sink: &mut impl Write, lines: usize) -> io::Result<()> {
    if lines == 0 {
        return Ok(());
    }
    let mut text = String::new();
    // Without a time the line is still true.
    let _ = SystemTime.format_time(&mut format::Writer::new(&mut text));
    let line = format!("{text}  WARN {lines} lines are missing here: the log output was blocked or full\n");
    write_lines(sink, &mut line.as_bytes())
}

/// Writes whole lines in pieces that nobody else's output can divide. What could not be written stays in `text`.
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

    /// Takes a piece whenever the test lets it, or refuses it.
    struct Reader {
        may: Receiver<bool>,
        took: Sender<String>,
    }

    impl Write for Reader {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            if !self.may.recv().unwrap_or(true) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let _ = self.took.send(String::from_utf8_lossy(text).into_owned());
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn output() -> (Output, SyncSender<bool>, Receiver<String>) {
        let (let_it, may) = sync_channel(0);
        let (took, pieces) = channel();
        (Output::to(Ok(Reader { may, took }), "test"), let_it, pieces)
    }

    #[test]
    fn who_speaks_never_waits_and_what_was_dropped_is_counted() {
        let (output, let_it, pieces) = output();
        output.print(b"first\n");
        // Only once the first line is on its way, all others share the room behind it.
        while !output.0.lock().is_writing {
            std::thread::yield_now();
        }
        let line = [b'x'; 1023].into_iter().chain([b'\n']).collect::<Vec<u8>>();
        for _ in 0..WAITING_MAX / line.len() + 7 {
            output.print(&line);
        }
        output.print(b"small, but behind the gap\n");
        drop(let_it);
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
    fn what_a_full_disk_refused_is_counted_once_it_has_room() {
        let (output, let_it, pieces) = output();
        for (line, taken) in [(&b"a\n"[..], true), (b"b\nc\n", false), (b"d\n", false)] {
            output.print(line);
            let_it.send(taken).expect("the thread writes");
            output.flush();
        }
        drop(let_it);
        output.print(b"e\n");
        output.flush();
        let text: String = pieces.try_iter().collect();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].contains("WARN 3 lines are missing here"), "{text}");
        assert_eq!((lines[0], lines[2], lines.len()), ("a", "e", 3));
    }
}
