//! The encoding of a file, from its first bytes or from the name that a user gives.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

const ARCHIVE: &str = "this is a compressed file or an archive; unpack it and name the file in it";
const UTF_32: &str = "this is UTF-32; save the file as UTF-8";

/// The signatures of files that people mistake for text, and what to do.
const SIGNATURES: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "this is a spreadsheet workbook or another ZIP archive; save the sheet as CSV, or unpack it"),
    (b"\xd0\xcf\x11\xe0", "this is an Excel workbook or another Office document; save it as CSV or plain text"),
    (b"{\\rtf", "this is rich text (RTF); save it as plain text"),
    (b"%PDF-", "this is a PDF; name the text file itself"),
    (b"\x1f\x8b", ARCHIVE),
    (b"BZh91AY", ARCHIVE),
    (b"\xfd7zXZ\x00", ARCHIVE),
    (b"\x28\xb5\x2f\xfd", ARCHIVE),
    (b"7z\xbc\xaf", ARCHIVE),
    (b"\xff\xfe\0\0", UTF_32),
    (b"\0\0\xfe\xff", UTF_32),
];

/// The byte order marks of UTF-8 and UTF-16.
const MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

/// How much is examined for UTF-16 without a byte order mark.
const SAMPLE_BYTES: usize = 1024;

/// The encoding of a file that starts with `head`, and the length of its byte order mark. UTF-8 is the default, and is not verified.
pub(super) fn detect(head: &[u8]) -> Result<(&'static Encoding, usize), &'static str> {
    if let Some((_, why)) = SIGNATURES.iter().find(|(signature, _)| head.starts_with(signature)) {
        return Err(why);
    }

    let sample = &head[..head.len().min(SAMPLE_BYTES)];
    Ok(match Encoding::for_bom(head) {
        Some(marked) => marked,
        None if is_utf_16(sample, u16::from_le_bytes) => (UTF_16LE, 0),
        None if is_utf_16(sample, u16::from_be_bytes) => (UTF_16BE, 0),
        None => (UTF_8, 0),
    })
}

/// Whether `head` ends inside a byte order mark, so that [`detect`] needs more of the file.
pub(super) fn is_incomplete(head: &[u8]) -> bool {
    MARKS.iter().any(|mark| (1..mark.len()).contains(&head.len()) && mark.starts_with(head))
}

/// Whether most code units are ASCII, and none is implausible in text. Lines of binary records must not pass for UTF-16.
fn is_utf_16(sample: &[u8], unit: fn([u8; 2]) -> u16) -> bool {
    let (pairs, rest) = sample.as_chunks::<2>();
    let units = || pairs.iter().copied().map(unit);
    let is_ascii = |unit: &u16| matches!(*unit, 0x09 | 0x0a | 0x0d | 0x20..=0x7e);
    // A high byte of 0x0a is the line feed of a single-byte encoding, unless the text has UTF-16's own line feeds.
    let has_line_feed = units().any(|unit| unit == 0x0a);
    let is_plausible = |unit: u16| is_ascii(&unit) || (unit >= 0x20 && (unit >> 8 != 0x0a || has_line_feed));

    let ascii = units().filter(is_ascii).count();
    rest.is_empty() && ascii >= 2 && 2 * ascii > pairs.len() && units().all(is_plausible)
}

/// The encoding with this name: a label of the WHATWG Encoding Standard, or what Windows and Python call it.
pub fn encoding(name: &str) -> Option<&'static Encoding> {
    let name = name.trim().to_ascii_lowercase();
    let label = match name.as_str() {
        "cp874" => "windows-874",
        "cp932" => "shift_jis",
        "cp936" => "gbk",
        "cp949" | "ms949" => "euc-kr",
        "cp950" => "big5",
        "cp65001" | "utf-8-sig" => "utf-8",
        "latin-1" => "latin1",
        "utf16" | "utf16le" | "utf-16-le" => "utf-16le",
        "utf16be" | "utf-16-be" => "utf-16be",
        other => other,
    };
    Encoding::for_label_no_replacement(label.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_with_nul_bytes_are_not_utf_16() {
        for lines in [&b"\0\0\0\x01\n\0"[..], b"key\0value\0k\0v\n", b"a\0b\0c\0d\n", b"a\0b\0\n", b"a\0"] {
            assert_eq!(detect(lines), Ok((UTF_8, 0)), "{lines:?}");
        }
    }

    #[test]
    fn utf_16_is_detected_with_letters_that_contain_a_line_feed_byte() {
        let gujarati = crate::utf_16("id,name\n1,\u{a97}\u{ac1}\n", u16::to_le_bytes);
        assert_eq!(detect(&gujarati), Ok((UTF_16LE, 0)));
    }

    #[test]
    fn only_half_a_mark_needs_more_input() {
        for head in [&b"\xef"[..], b"\xef\xbb", b"\xff"] {
            assert!(is_incomplete(head), "{head:?}");
        }
        for head in [&b""[..], b"x", b"abc", b"\xef\xbb\xbf", b"\xff\xfea", b"a\0b\0\n"] {
            assert!(!is_incomplete(head), "{head:?}");
        }
    }

    #[test]
    fn code_pages_have_the_names_that_windows_uses() {
        for (name, label) in [("CP949", "EUC-KR"), ("cp932", "Shift_JIS"), ("cp1252", "windows-1252")] {
            assert_eq!(encoding(name).map(Encoding::name), Some(label));
        }
        assert_eq!(encoding("ebcdic"), None);
    }
}
