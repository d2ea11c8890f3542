//! Splits an input into lines of bytes. As in Java's readers, a line ends with `\n`, `\r\n` or `\r`. Lines are borrowed
//! from the read buffer, so they need no allocation.

use memchr::memchr2;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// The size of one read, in bytes.
const READ_BYTES: usize = 256 << 10;

/// A buffered line reader that discards overlong lines.
#[derive(Debug)]
pub(super) struct Lines<R> {
    input: R,
    buffer: Vec<u8>,
    /// `buffer[from..to]` was read but not yet returned. The part before `scanned` has no line terminator.
    from: usize,
    scanned: usize,
    to: usize,
    /// The last line ended with `\r`, so a `\n` right after it is part of the same terminator.
    is_after_cr: bool,
    is_ended: bool,
    /// The longest line that is kept.
    line_bytes_max: usize,
    /// The bytes of an overlong line that were discarded so far.
    discarded_bytes: u64,
}

/// A line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// The line without its terminator.
    Whole(&'a [u8]),
    /// The length in bytes of a line that exceeds the limit.
    TooLong(u64),
}

impl<R: AsFd> Lines<R> {
    /// The descriptor to poll before [`read`](Self::read).
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.input.as_fd()
    }
}

impl<R: Read> Lines<R> {
    pub(super) fn new(input: R, line_bytes_max: usize) -> Self {
        Lines {
            input,
            buffer: Vec::new(),
            from: 0,
            scanned: 0,
            to: 0,
            is_after_cr: false,
            is_ended: false,
            line_bytes_max,
            discarded_bytes: 0,
        }
    }

    pub(super) fn input(&self) -> &R {
        &self.input
    }

    /// Whether the input has ended and all lines were returned.
    pub(super) fn is_done(&self) -> bool {
        self.is_ended && self.from == self.to && self.discarded_bytes == 0
    }

    /// Reads from the input once.
    pub(super) fn read(&mut self) -> io::Result<()> {
        self.buffer.copy_within(self.from..self.to, 0);
        (self.from, self.scanned, self.to) = (0, self.scanned - self.from, self.to - self.from);
        if self.buffer.len() < self.to + READ_BYTES {
            self.buffer.resize(self.to + READ_BYTES, 0);
        }
        let read = loop {
            match self.input.read(&mut self.buffer[self.to..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => break outcome?,
            }
        };
        self.to += read;
        self.is_ended |= read == 0;
        Ok(())
    }

    /// Returns the next buffered line. `None` means that another read is needed, or that the input has ended.
    pub(super) fn next(&mut self) -> Option<Line<'_>> {
        if self.is_after_cr && self.from < self.to {
            self.is_after_cr = false;
            let is_lf = self.buffer[self.from] == b'\n';
            self.from += usize::from(is_lf);
            self.scanned = self.scanned.max(self.from);
        }
        let (start, end) = match memchr2(b'\n', b'\r', &self.buffer[self.scanned..self.to]) {
            Some(at) => {
                let (start, end) = (self.from, self.scanned + at);
                self.is_after_cr = self.buffer[end] == b'\r';
                (self.from, self.scanned) = (end + 1, end + 1);
                (start, end)
            }
            None if self.is_ended && (self.from < self.to || self.discarded_bytes > 0) => {
                let start = self.from;
                (self.from, self.scanned) = (self.to, self.to);
                (start, self.to)
            }
            None => {
                self.scanned = self.to;
                self.discard_overlong();
                return None;
            }
        };
        let bytes = &self.buffer[start..end];
        let whole = self.discarded_bytes + bytes.len() as u64;
        self.discarded_bytes = 0;
        let is_too_long = whole > self.line_bytes_max as u64;
        Some(if is_too_long { Line::TooLong(whole) } else { Line::Whole(bytes) })
    }

    /// Discards the buffered part of a line that is already too long.
    fn discard_overlong(&mut self) {
        if self.discarded_bytes > 0 || self.to - self.from > self.line_bytes_max {
            self.discarded_bytes += (self.to - self.from) as u64;
            (self.from, self.scanned) = (self.to, self.to);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns at most this many bytes per read.
    struct Slow<'a>(&'a [u8], usize);

    impl Read for Slow<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let most = self.1.min(into.len());
            self.0.read(&mut into[..most])
        }
    }

    fn lines(text: &[u8], read_bytes: usize, max: usize) -> Vec<String> {
        let mut lines = Lines::new(Slow(text, read_bytes), max);
        let mut all = Vec::new();
        while !lines.is_done() {
            lines.read().expect("bytes");
            while let Some(line) = lines.next() {
                all.push(match line {
                    Line::Whole(bytes) => String::from_utf8_lossy(bytes).into_owned(),
                    Line::TooLong(bytes) => format!("({bytes})"),
                });
            }
        }
        all
    }

    #[test]
    fn all_line_terminators_are_recognized() {
        for read_bytes in [1, 2, 3, 64] {
            let text = b"a\nb\r\nc\rd\n\n\r\r\nlast";
            assert_eq!(lines(text, read_bytes, 100), ["a", "b", "c", "d", "", "", "", "last"], "{read_bytes}");
        }
        assert_eq!(lines(b"", 1, 100), [""; 0]);
        assert_eq!(lines(b"a\r\n", 9, 100), ["a"]);
    }

    #[test]
    fn an_overlong_line_keeps_only_its_length() {
        for read_bytes in [1, 3, 7, 64] {
            assert_eq!(
                lines(b"1234\n12345\r\n\n1234567890", read_bytes, 4),
                ["1234", "(5)", "", "(10)"],
                "{read_bytes}"
            );
        }
    }

    #[test]
    fn a_line_may_span_several_reads() {
        let long = "x".repeat(3 * READ_BYTES);
        assert_eq!(lines(format!("{long}\ny\n").as_bytes(), usize::MAX, 4 * READ_BYTES), [long.as_str(), "y"]);
    }
}
