//! A file or pipe as a stream of UTF-8. Bytes that are neither UTF-16 nor in a named encoding pass unchecked, since records may be binary.

use super::detect::{detect, is_incomplete};
use super::invalid;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// A reader that converts to UTF-8. It returns the text before a malformed sequence, and then fails.
pub struct Decoded {
    file: File,
    state: State,
}

enum State {
    /// Nothing was read yet. If the user named UTF-8, only a byte order mark overrides that.
    Begin {
        is_named: bool,
    },
    /// Bytes are handed on.
    AsIs,
    Decoding(Box<Decoding>),
}

struct Decoding {
    decoder: Decoder,
    /// The buffer that the file is read into.
    raw: Vec<u8>,
    /// How many `\n` and `\r` were decoded. The larger count is the number of complete lines, whichever ends them.
    line_ends: [usize; 2],
    is_malformed: bool,
}

/// A smaller buffer could not hold a byte order mark, or the characters decoded from one read.
const BUFFER_BYTES_MIN: usize = 16;
/// No byte becomes more bytes of UTF-8 than this, with some to spare for a character that was begun before.
const GROWTH: usize = 4;

impl Decoded {
    /// Text in the encoding that its byte order mark names, or else in `encoding`, or else in the one that is detected.
    pub fn new(file: File, encoding: Option<&'static Encoding>) -> Self {
        let state = match encoding {
            Some(other) if other != UTF_8 => State::Decoding(Decoding::new(other.new_decoder())),
            _ => State::Begin { is_named: encoding.is_some() },
        };
        Decoded { file, state }
    }

    /// The bytes of a file.
    pub fn exact(file: File) -> Self {
        Decoded { file, state: State::AsIs }
    }

    /// Whether the next read fails at once, so that a caller need not wait for the file.
    pub fn is_malformed(&self) -> bool {
        matches!(&self.state, State::Decoding(decoding) if decoding.is_malformed)
    }

    /// Detects the encoding from the first bytes, and removes a byte order mark.
    fn begin(&mut self, into: &mut [u8], is_named: bool) -> io::Result<usize> {
        // Even, so that UTF-16 without a mark is examined in whole code units.
        let most = (into.len() / GROWTH) & !1;
        let mut read = read(&self.file, &mut into[..most])?;
        while is_incomplete(&into[..read]) {
            match self::read(&self.file, &mut into[read..most])? {
                0 => break,
                more => read += more,
            }
        }
        let head = &into[..read];
        let (encoding, mark) =
            if is_named { Encoding::for_bom(head).unwrap_or((UTF_8, 0)) } else { detect(head).map_err(invalid)? };
        if encoding == UTF_8 {
            self.state = State::AsIs;
            into.copy_within(mark..read, 0);
            return if read > mark || mark == 0 { Ok(read - mark) } else { self.read(into) };
        }
        let mut decoding = Decoding::new(encoding.new_decoder_without_bom_handling());
        decoding.raw.extend_from_slice(&into[mark..read]);
        let written = decoding.decode(read - mark, into, false);
        self.state = State::Decoding(decoding);
        if written > 0 { Ok(written) } else { self.read(into) }
    }
}

impl Decoding {
    fn new(decoder: Decoder) -> Box<Self> {
        Box::new(Decoding { decoder, raw: Vec::new(), line_ends: [0; 2], is_malformed: false })
    }

    /// Decodes the first `len` bytes of `raw`, up to a malformed sequence. Returns the number of bytes written.
    fn decode(&mut self, len: usize, into: &mut [u8], is_last: bool) -> usize {
        let (result, _, written) = self.decoder.decode_to_utf8_without_replacement(&self.raw[..len], into, is_last);
        assert_ne!(result, DecoderResult::OutputFull, "there is room for all of it");
        self.is_malformed = result != DecoderResult::InputEmpty;

        for (count, end) in self.line_ends.iter_mut().zip(*b"\n\r") {
            *count += into[..written].iter().filter(|byte| **byte == end).count();
        }
        written
    }

    fn error(&self) -> io::Error {
        let line = self.line_ends[0].max(self.line_ends[1]) + 1;
        invalid(format!("line {line}: the text is not in {}, or was truncated", self.decoder.encoding().name()))
    }
}

impl Read for Decoded {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let decoding = match &mut self.state {
            State::AsIs => return self.file.read(into),
            _ if into.len() < BUFFER_BYTES_MIN => {
                let why = format!("decoding needs a buffer of {BUFFER_BYTES_MIN} bytes or more");
                return Err(io::Error::new(ErrorKind::InvalidInput, why));
            }
            &mut State::Begin { is_named } => return self.begin(into, is_named),
            State::Decoding(decoding) => decoding,
        };

        decoding.raw.resize(into.len() / GROWTH, 0);
        while !decoding.is_malformed {
            let read = read(&self.file, &mut decoding.raw)?;
            let written = decoding.decode(read, into, read == 0);
            if read == 0 && !decoding.is_malformed {
                self.state = State::AsIs;
                return Ok(written);
            }
            // Half a character yields no output yet.
            if written > 0 {
                return Ok(written);
            }
        }
        Err(decoding.error())
    }
}

/// What to wait for before reading.
impl AsFd for Decoded {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

fn read(mut file: &File, into: &mut [u8]) -> io::Result<usize> {
    loop {
        match file.read(into) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::utf_16;
    use encoding_rs::WINDOWS_1252;
    use std::io::Write;

    /// Writes the pieces into a pipe, each when the one before was read.
    fn decoded(pieces: &[&[u8]], encoding: Option<&'static Encoding>) -> io::Result<String> {
        let (ours, mut theirs) = io::pipe().expect("a pipe");
        let mut text = Decoded::new(File::from(std::os::fd::OwnedFd::from(ours)), encoding);
        let (mut all, mut buffer) = (Vec::new(), [0; 64]);
        for piece in pieces {
            theirs.write_all(piece).expect("room in the pipe");
        }
        drop(theirs);
        loop {
            match text.read(&mut buffer)? {
                0 => return Ok(String::from_utf8(all).expect("UTF-8")),
                read => all.extend_from_slice(&buffer[..read]),
            }
        }
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "größe;€\r\n𝄞 is longer than one buffer may be\n";
        assert_eq!(decoded(&[text.as_bytes()], None).expect("plain"), text);
        let marked = format!("\u{feff}{text}");
        for saved in [marked.as_bytes(), &utf_16(&marked, u16::to_le_bytes), &utf_16(&marked, u16::to_be_bytes)] {
            assert_eq!(decoded(&[saved], None).expect("marked"), text);
        }
        let without_mark = utf_16(text, u16::to_le_bytes);
        assert_eq!(decoded(&[&without_mark], None).expect("detected"), text);
        assert_eq!(decoded(&[&without_mark], Some(encoding_rs::UTF_16LE)).expect("named"), text);
        assert_eq!(decoded(&[b"gr\xf6\xdfe \x80"], Some(WINDOWS_1252)).expect("named"), "größe €");
    }

    #[test]
    fn short_texts_and_broken_ones() {
        assert_eq!(decoded(&[b""], None).expect("empty"), "");
        assert_eq!(decoded(&[b"\xef\xbb\xbf"], None).expect("a mark alone"), "");
        assert_eq!(decoded(&[b"\xff\xfe"], None).expect("a mark alone"), "");
        assert_eq!(decoded(&[b"x"], None).expect("a letter"), "x");
        assert!(decoded(&[b"%PDF-1.7"], None).expect_err("not text").to_string().contains("a PDF"));
        assert_eq!(decoded(&[b"%PDF-1.7"], Some(UTF_8)).expect("named"), "%PDF-1.7");
        let cut = decoded(&[b"\xff\xfea\0b"], None).expect_err("half a letter");
        assert_eq!(cut.to_string(), "line 1: the text is not in UTF-16LE, or was truncated");
    }

    fn pipe(bytes: &[u8], encoding: Option<&'static Encoding>) -> (Decoded, io::PipeWriter) {
        let (ours, mut theirs) = io::pipe().expect("a pipe");
        theirs.write_all(bytes).expect("room in the pipe");
        (Decoded::new(File::from(std::os::fd::OwnedFd::from(ours)), encoding), theirs)
    }

    #[test]
    fn the_lines_before_a_malformed_sequence_are_returned() {
        let (mut text, _writer) = pipe(b"a\r\nb\r\n\x81\x20c\r\n", Some(encoding_rs::SHIFT_JIS));
        let mut buffer = [0; 64];
        let read = text.read(&mut buffer).expect("the valid lines");
        assert_eq!(&buffer[..read], b"a\r\nb\r\n");
        assert!(text.is_malformed());
        let error = text.read(&mut buffer).expect_err("malformed");
        assert_eq!(error.to_string(), "line 3: the text is not in Shift_JIS, or was truncated");
    }

    #[test]
    fn a_tiny_buffer_is_an_error_and_not_the_end() {
        let (mut text, _writer) = pipe(b"abc", None);
        assert_eq!(text.read(&mut [0; 2]).expect_err("too small").kind(), ErrorKind::InvalidInput);
    }
}
