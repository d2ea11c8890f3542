//! A file or pipe as a stream of UTF-8. Bytes that are neither UTF-16 nor in a named encoding pass unchecked, since records may be binary.

use super::detect::detect;
use super::invalid;
use encoding_rs::{Decoder, Encoding, UTF_8};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// A reader that converts to UTF-8. It needs buffers of 16 bytes or more.
pub struct Decoded {
    file: File,
    state: State,
}

enum State {
    /// Nothing was read yet. If the user named UTF-8, only a byte order mark overrides that.
    Begin { is_named: bool },
    /// Bytes are handed on.
    AsIs,
    /// The decoder, and where it reads from.
    Decoding(Box<Decoder>, Vec<u8>),
}

/// What stands in front of texts in UTF-8 and UTF-16.
const MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
/// No byte becomes more bytes of UTF-8 than this, with some to spare for a character that was begun before.
const GROWTH: usize = 4;

impl Decoded {
    /// Text in the encoding that its byte order mark names, or else in `encoding`, or else in the one that is detected.
    pub fn new(file: File, encoding: Option<&'static Encoding>) -> Self {
        let state = match encoding {
            Some(other) if other != UTF_8 => State::decoding(other.new_decoder()),
            _ => State::Begin { is_named: encoding.is_some() },
        };
        Decoded { file, state }
    }

    /// The bytes of a file.
    pub fn exact(file: File) -> Self {
        Decoded { file, state: State::AsIs }
    }

    /// Detects the encoding from the first bytes, and removes a byte order mark.
    fn begin(&mut self, into: &mut [u8], is_named: bool) -> io::Result<usize> {
        // Even, so that UTF-16 without a mark is examined in whole code units.
        let most = (into.len() / GROWTH) & !1;
        let mut read = read(&self.file, &mut into[..most])?;
        // Characters do not end within a mark, so that the rest is on its way.
        while MARKS.iter().any(|mark| read > 0 && read < mark.len() && mark.starts_with(&into[..read])) {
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
        let mut decoder = encoding.new_decoder_without_bom_handling();
        let raw = into[mark..read].to_vec();
        let written = decode(&mut decoder, &raw, into, false)?;
        self.state = State::decoding(decoder);
        if written > 0 { Ok(written) } else { self.read(into) }
    }
}

impl State {
    fn decoding(decoder: Decoder) -> Self {
        State::Decoding(Box::new(decoder), Vec::new())
    }
}

impl Read for Decoded {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (decoder, raw) = match &mut self.state {
            &mut State::Begin { is_named } => return self.begin(into, is_named),
            State::AsIs => return self.file.read(into),
            State::Decoding(decoder, raw) => (decoder, raw),
        };
        raw.resize(into.len() / GROWTH, 0);
        loop {
            let read = read(&self.file, raw)?;
            let written = decode(decoder, &raw[..read], into, read == 0)?;
            if read == 0 {
                self.state = State::AsIs;
                return Ok(written);
            }
            // Half a character is none yet.
            if written > 0 {
                return Ok(written);
            }
        }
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

fn decode(decoder: &mut Decoder, raw: &[u8], into: &mut [u8], is_last: bool) -> io::Result<usize> {
    let (_, read, written, is_wrong) = decoder.decode_to_utf8(raw, into, is_last);
    assert_eq!(read, raw.len(), "there is room for all of it");
    if is_wrong {
        return Err(invalid(format!("the text is not in {}, or was truncated", decoder.encoding().name())));
    }
    Ok(written)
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
        assert_eq!(cut.to_string(), "the text is not in UTF-16LE, or was truncated");
    }
}
