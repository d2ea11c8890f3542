//! Text files as people save them. The commands and the broker read their user's text files through this crate.
//!
//! UTF-8 and UTF-16 are accepted with or without a byte order mark. Anything else is rejected with the cause and the remedy.
//! [`read`] and [`decode`] take a whole file, and [`Decoded`] takes a stream.

mod detect;
mod stream;

pub use detect::encoding;
pub use stream::Decoded;

use encoding_rs::UTF_8;
use std::borrow::Cow;
use std::io::{self, ErrorKind};
use std::path::Path;

const BINARY: &str = "this is binary data, not a text file; name the text file itself, or save it as UTF-8";
const BROKEN_UTF_16: &str = "this is UTF-16, but truncated or damaged; save the file again as UTF-8";

/// Reads a whole text file. Line endings stay as they are; see [`with_unix_line_endings`].
///
/// # Errors
/// The file cannot be read, or is not Unicode text. The message does not name the file.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    text(&std::fs::read(path)?)
}

/// As [`read`], for the bytes of a file.
pub fn text(bytes: &[u8]) -> io::Result<String> {
    String::from_utf8(decode(bytes)?.into_owned()).map_err(|error| {
        let before = String::from_utf8_lossy(&error.as_bytes()[..error.utf8_error().valid_up_to()]);
        let line = with_unix_line_endings(&before).matches('\n').count() + 1;
        invalid(format!("line {line} is neither UTF-8 nor UTF-16; save the file as UTF-8"))
    })
}

/// Removes a byte order mark and converts UTF-16 to UTF-8. Other text is returned unchecked, for formats that allow Latin-1.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, [u8]>> {
    try_decode(bytes).map_err(invalid)
}

/// As [`decode`], with the cause as plain text.
pub fn try_decode(bytes: &[u8]) -> Result<Cow<'_, [u8]>, &'static str> {
    let (encoding, mark_bytes) = detect::detect(bytes)?;
    let mut text = Cow::Borrowed(&bytes[mark_bytes..]);
    if encoding != UTF_8 {
        let decoded = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark_bytes..]);
        text = Cow::Owned(decoded.ok_or(BROKEN_UTF_16)?.into_owned().into_bytes());
    }
    if text.contains(&0) { Err(BINARY) } else { Ok(text) }
}

/// A line without a leading byte order mark, which concatenated files have on later lines too.
pub fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)
}

/// Replaces `\r\n` and `\r` with `\n`.
pub fn with_unix_line_endings(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Rewrites PEM so that its BEGIN and END markers are on lines of their own. PEM parsers skip a marker anywhere else,
/// as in indented or concatenated files. A multi-line value in a properties file loses its line breaks,
/// an environment variable may contain a literal `\n`, and in UTF-16 every other byte is zero.
/// Lines that start with `#` are removed, so that a certificate can be commented out.
pub fn pem(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text).replace('\0', "").replace("\\n", "\n");
    // A value of a properties file is one line, which may start with a label and still hold whole certificates.
    let has_block = |line: &str| line.contains("-----BEGIN ") && line.contains("-----END ");
    let is_comment =
        |line: &&str| line.trim_start_matches([' ', '\t', '\u{feff}']).starts_with('#') && !has_block(line);
    let text: String = text.split_inclusive(['\r', '\n']).filter(|line| !is_comment(line)).collect();

    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().chain(["\n"]).collect(),
    };
    text.split("-----").map(line).collect()
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

#[cfg(test)]
fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unicode_is_read_with_and_without_a_byte_order_mark() {
        let plain = "größe=€\r\nlog.dirs=/data\n";
        for saved in [plain.to_owned(), format!("\u{feff}{plain}")] {
            for bytes in
                [saved.clone().into_bytes(), utf_16(&saved, u16::to_le_bytes), utf_16(&saved, u16::to_be_bytes)]
            {
                assert_eq!(text(&bytes).unwrap(), plain, "{bytes:?}");
            }
        }
        assert_eq!(text(b"").unwrap(), "");
    }

    #[test]
    fn pem_that_is_commented_out_is_removed() {
        let text = pem(b"# -----BEGIN A-----\r# Ab\r# -----END A-----\r  -----BEGIN B-----\rCd\r-----END B-----");
        assert_eq!(text.trim(), "-----BEGIN B-----\nCd\n-----END B-----");
        assert!(pem(b"# Root CA -----BEGIN B----- Cd -----END B-----").contains("\n-----BEGIN B-----\nCd\n"));
    }

    #[test]
    fn other_files_are_rejected_with_the_cause() {
        for (bytes, cause) in [
            (&b"PK\x03\x04\x14\x00"[..], "spreadsheet workbook"),
            (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "Excel workbook"),
            (b"\x1f\x8b\x08\x00", "unpack it"),
            (b"%PDF-1.7", "a PDF"),
            (b"{\\rtf1\\ansi", "rich text"),
            (b"\x7fELF\x02\x01\x00\x00", "binary data"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\xff\xfea\0b", "truncated"),
            (b"a\rb\r\nJ\xfcrgen", "line 3 is neither UTF-8 nor UTF-16"),
        ] {
            let error = text(bytes).unwrap_err().to_string();
            assert!(error.contains(cause), "{bytes:?}: {error}");
        }
    }
}
