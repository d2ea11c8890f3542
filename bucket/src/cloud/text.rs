//! Reads the files that an operator saves for the bucket: a service account's key, and CA certificates.
//!
//! This crate does not depend on `client`, whose `input` module does the same for all other files.

use std::io::{self, ErrorKind};
use std::path::Path;

/// The file as UTF-8 without a byte order mark. UTF-16, which PowerShell's `>` writes, is recognized by its mark.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    match bytes.as_slice() {
        [0xef, 0xbb, 0xbf, rest @ ..] => Ok(rest.to_vec()),
        [0xff, 0xfe, rest @ ..] => decode_utf_16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf_16(rest, u16::from_be_bytes),
        _ => Ok(bytes),
    }
}

fn decode_utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let units: Option<Vec<u16>> = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit)).collect();
    let text = units.and_then(|units| String::from_utf16(&units).ok());
    text.map(String::into_bytes).ok_or_else(|| {
        io::Error::new(ErrorKind::InvalidData, "this is UTF-16, but truncated or damaged; save the file again as UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in [&b"{}"[..], b"\xef\xbb\xbf{}", b"\xff\xfe{\0}\0", b"\xfe\xff\0{\0}"] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(read(file.path()).unwrap(), b"{}", "{saved:?}");
        }
        std::fs::write(&file, b"\xff\xfe{\0}").unwrap();
        assert!(read(file.path()).unwrap_err().to_string().contains("truncated"));
    }
}
