//! Captures the log for tests to inspect. All tests share it, so each looks for its own addresses.

use std::io::{self, Write};
use std::sync::{Mutex, Once};
use std::time::{Duration, Instant};

static LINES: Mutex<Vec<u8>> = Mutex::new(Vec::new());
static INIT: Once = Once::new();

struct Capture;

impl Write for Capture {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts capturing the log.
pub(crate) fn capture() {
    INIT.call_once(|| tracing_subscriber::fmt().with_writer(|| Capture).with_ansi(false).init());
}

/// The lines that contain `part`.
pub(crate) fn lines(part: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(&LINES.lock().unwrap()).into_owned();
    text.lines().filter(|line| line.contains(part)).map(str::to_owned).collect()
}

/// Waits until `count` lines contain `part`, or for 20 seconds.
pub(crate) fn wait_for(part: &str, count: usize) -> Vec<String> {
    let end = Instant::now() + Duration::from_secs(20);
    loop {
        let lines = lines(part);
        if lines.len() >= count || Instant::now() > end {
            return lines;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
