//! The output streams of a command: standard output for results, standard error for diagnostics. Tests use buffers.

use crate::failure::Outcome;
use client::text::escaped_message;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::fd::AsFd;

/// The two output streams of a command.
pub struct Io<'a> {
    /// Results.
    pub out: &'a mut dyn Write,
    /// Notices, progress, errors.
    pub err: &'a mut dyn Write,
    /// Whether standard error is a terminal.
    pub watched: bool,
    /// Connection settings that override the command's options, for a program that runs the command in-process.
    pub cluster: Option<&'a crate::client::Settings>,
}

impl fmt::Debug for Io<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Io").field("watched", &self.watched).finish_non_exhaustive()
    }
}

impl<'a> Io<'a> {
    /// Outputs that are not a terminal, such as buffers.
    pub(crate) fn unwatched(out: &'a mut dyn Write, err: &'a mut dyn Write) -> Self {
        Io { out, err, watched: false, cluster: None }
    }

    /// Prints a notice: something that the user should know, but not an error.
    pub fn notice(&mut self, text: impl fmt::Display) {
        // If standard error is closed, the user does not want notices.
        let _ = writeln!(self.err, "notice: {}", escaped_message(text));
    }

    /// Prompts with a warning, and returns whether the user typed yes. `None` if no one is at a terminal to reply.
    pub(crate) fn confirm(&mut self, warning: &str) -> io::Result<Option<bool>> {
        if !self.watched || !io::stdin().is_terminal() {
            return Ok(None);
        }
        write!(self.err, "warning: {}\nType yes to continue: ", escaped_message(warning))?;
        let mut reply = String::new();
        io::stdin().read_line(&mut reply)?;
        Ok(Some(reply.trim() == "yes"))
    }
}

/// The size of the buffer for standard output, in bytes.
const STDOUT_BUFFER_BYTES: usize = 128 << 10;

/// Standard output without the standard library's line buffering.
fn stdout() -> Box<dyn Write> {
    match io::stdout().as_fd().try_clone_to_owned() {
        Ok(fd) => Box::new(File::from(fd)),
        // If the descriptor cannot be duplicated, line-buffered output still works.
        Err(_) => Box::new(io::stdout()),
    }
}

/// Whether standard output is a pipe whose reader has closed it. A command with nothing to write never gets `EPIPE`.
pub(crate) fn is_stdout_closed() -> bool {
    let stdout = io::stdout();
    let mut fds = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
    let is_ready = poll(&mut fds, PollTimeout::ZERO).is_ok_and(|ready| ready > 0);
    is_ready && fds[0].revents().is_some_and(|revents| revents.contains(PollFlags::POLLERR))
}

/// Whether standard output is a regular file. The reader of a pipe, in contrast, may write to our terminal.
pub(crate) fn is_stdout_a_file() -> bool {
    std::fs::metadata("/proc/self/fd/1").is_ok_and(|file| file.is_file())
}

/// Runs a command on the process's standard streams, and reports its failure.
pub fn on_process(run: impl FnOnce(&mut Io<'_>) -> Outcome) -> std::process::ExitCode {
    let mut out = BufWriter::with_capacity(STDOUT_BUFFER_BYTES, stdout());
    let mut err = io::stderr();
    let watched = err.is_terminal();
    let outcome = run(&mut Io { out: &mut out, err: &mut err, watched, cluster: None });
    // Flush even after a failure, so that partial output is kept and precedes the error message.
    let outcome = outcome.and(out.flush().map_err(Into::into));
    match outcome {
        Ok(()) => crate::exit::Exit::Done.into(),
        Err(failure) => {
            let _ = out.flush();
            let _ = failure.report(&mut err);
            failure.exit.into()
        }
    }
}
