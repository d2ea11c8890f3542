//! `--watch`: repeats a command until Ctrl-C. On a terminal, each frame replaces the previous one. Otherwise frames are
//! appended, each after a timestamp.

use crate::console::interrupt::Interrupt;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use clap::Args;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// The refresh interval.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct WatchArgs {
    /// Refresh at this interval (default 2s) until Ctrl-C; a bare number is seconds.
    #[arg(short, long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "2", value_parser = interval)]
    watch: Option<Duration>,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = crate::duration::seconds(text)?;
    let allowed = Duration::from_millis(100)..=Duration::from_secs(86_400);
    if allowed.contains(&interval) { Ok(interval) } else { Err("expected 100ms to 24h".to_owned()) }
}

/// How often the wait between two frames checks for Ctrl-C.
const INTERRUPT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Moves the cursor to the top left corner.
const HOME: &[u8] = b"\x1b[H";
/// Erases from the cursor to the end of the line.
const CLEAR_LINE: &[u8] = b"\x1b[K";
/// Erases from the cursor to the end of the screen.
const CLEAR_BELOW: &[u8] = b"\x1b[J";

impl WatchArgs {
    /// Calls `render` once, or repeatedly until Ctrl-C. Each call writes a whole frame. With `is_document`, nothing is
    /// printed between frames.
    pub(crate) fn run(
        &self,
        is_document: bool,
        io: &mut Io<'_>,
        mut render: impl FnMut(&mut Io<'_>) -> Outcome,
    ) -> Outcome {
        let Some(every) = self.watch else { return render(io) };
        let interrupt = Interrupt::watch();
        let on_terminal = std::io::stdout().is_terminal() && !is_document;
        let mut is_first = true;
        while !interrupt.is_requested() {
            let start = Instant::now();
            match render_frame(io, &mut render) {
                Ok(frame) => show(&frame, on_terminal, is_document, io)?,
                // The failure may be transient, such as a broker restart or a coordinator change.
                Err(failure) if !is_first && is_transient(&failure) => io.notice(failure),
                Err(failure) => return Err(failure),
            }
            is_first = false;
            while start.elapsed() < every && !interrupt.is_requested() {
                std::thread::sleep(INTERRUPT_POLL_INTERVAL.min(every));
            }
        }
        Ok(())
    }
}

fn is_transient(failure: &Failure) -> bool {
    matches!(failure.exit, Exit::Unreachable | Exit::TimedOut | Exit::Failed)
}

/// Renders a frame into a buffer, so that a failure does not leave half a frame on the screen.
fn render_frame(io: &mut Io<'_>, render: &mut impl FnMut(&mut Io<'_>) -> Outcome) -> Result<Vec<u8>, Failure> {
    let mut frame = Vec::new();
    render(&mut Io { out: &mut frame, err: io.err, watched: io.watched, cluster: None })?;
    Ok(frame)
}

fn show(frame: &[u8], on_terminal: bool, is_document: bool, io: &mut Io<'_>) -> Outcome {
    if on_terminal {
        io.out.write_all(HOME)?;
        for line in frame.split_inclusive(|byte| *byte == b'\n') {
            let text = line.strip_suffix(b"\n").unwrap_or(line);
            io.out.write_all(&[text, CLEAR_LINE, b"\r\n"].concat())?;
        }
        io.out.write_all(CLEAR_BELOW)?;
    } else {
        if !is_document {
            writeln!(io.out, "{}", client::time::text(client::time::now_ms()))?;
        }
        io.out.write_all(frame)?;
    }
    Ok(io.out.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(on_terminal: bool, is_document: bool) -> String {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io::unwatched(&mut out, &mut err);
        show(b"a\nb\n", on_terminal, is_document, &mut io).expect("a buffer");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn a_terminal_is_redrawn_and_a_pipe_is_appended_to() {
        assert_eq!(shown(true, false), "\x1b[Ha\x1b[K\r\nb\x1b[K\r\n\x1b[J");
        assert!(shown(false, false).ends_with("Z\na\nb\n"), "{}", shown(false, false));
        assert_eq!(shown(false, true), "a\nb\n");
    }

    #[test]
    fn a_failed_frame_is_not_shown() {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io::unwatched(&mut out, &mut err);
        let mut render = |io: &mut Io<'_>| {
            writeln!(io.out, "half")?;
            Err(Failure::failed("the rest is missing"))
        };
        assert!(render_frame(&mut io, &mut render).is_err());
        let outcome = WatchArgs::default().run(false, &mut io, |io| Ok(writeln!(io.out, "once")?));
        assert!(outcome.is_ok());
        assert_eq!(String::from_utf8(out).expect("text"), "once\n");
    }

    #[test]
    fn an_interval_has_bounds() {
        assert_eq!(
            [interval("0.5"), interval("500ms")],
            [Ok(Duration::from_millis(500)), Ok(Duration::from_millis(500))]
        );
        for invalid in ["0", "50ms", "2d", "x", "-1", "1e9", "NaN", ""] {
            assert!(interval(invalid).is_err(), "{invalid}");
        }
    }
}
