//! A text as UTF-8, whatever it was saved in. Windows calls UTF-16 "Unicode" and says so in the first bytes; what says nothing is
//! taken as it is, unless the user names an encoding.

use crate::failure::Failure;
use encoding_rs::{Decoder, Encoding, UTF_8};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// See the module. It reads into buffers of 16 bytes and more.
pub(super) struct Decoded {
    file: File,
    state: State,
}

enum State {
    /// The first bytes will say.
    Begin,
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
    /// A text in the encoding that its first bytes tell, or else in this one.
    pub(super) fn new(file: File, encoding: Option<&'static Encoding>) -> Self {
        let other = encoding.filter(|encoding| *encoding != UTF_8);
        let state = other.map_or(State::Begin, |other| State::decoding(other.new_decoder()));
        Decoded { file, state }
    }

    /// The bytes of a file.
    pub(super) fn exact(file: File) -> Self {
        Decoded { file, state: State::AsIs }
    }

    /// Takes the mark off a text that has one.
    fn begin(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let most = into.len() / GROWTH;
        let mut read = read(&self.file, &mut into[..most])?;
        // Characters do not end within a mark, so that the rest is on its way.
        while MARKS.iter().any(|mark| read > 0 && read < mark.len() && mark.starts_with(&into[..read])) {
            match self::read(&self.file, &mut into[read..most])? {
                0 => break,
                more => read += more,
            }
        }
        let Some((encoding, mark)) = Encoding::for_bom(&into[..read]) else {
            self.state = State::AsIs;
            return Ok(read);
        };
        if encoding == UTF_8 {
            self.state = State::AsIs;
            into.copy_within(mark..read, 0);
            return if read > mark { Ok(read - mark) } else { self.read(into) };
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
            State::Begin => return self.begin(into),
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
        let text = format!("the text is not in {}, or was truncated", decoder.encoding().name());
        return Err(io::Error::new(ErrorKind::InvalidData, text));
    }
    Ok(written)
}

/// What to say of a text that was saved in another encoding.
pub(super) fn not_utf_8(place: &str) -> Failure {
    Failure::failed(format!("{place}: this is not UTF-8"))
        .hint("--encoding windows-1252 reads what Excel and older programs save in Western Europe and America")
}

#[cfg(test)]
mod tests {
    use super::*;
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

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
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
        assert_eq!(decoded(&[&without_mark], Some(encoding_rs::UTF_16LE)).expect("named"), text);
        assert_eq!(decoded(&[b"gr\xf6\xdfe \x80"], Some(WINDOWS_1252)).expect("named"), "größe €");
    }

    #[test]
    fn short_texts_and_broken_ones() {
        assert_eq!(decoded(&[b""], None).expect("empty"), "");
        assert_eq!(decoded(&[b"\xef\xbb\xbf"], None).expect("a mark alone"), "");
        assert_eq!(decoded(&[b"\xff\xfe"], None).expect("a mark alone"), "");
        assert_eq!(decoded(&[b"x"], None).expect("a letter"), "x");
        let cut = decoded(&[b"\xff\xfea\0b"], None).expect_err("half a letter");
        assert_eq!(cut.to_string(), "the text is not in UTF-16LE, or was truncated");
    }
}
