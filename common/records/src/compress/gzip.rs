//! gzip (RFC 1952) using flate2. As in Java's `GZIPInputStream`, consecutive members form one stream, and trailing
//! bytes that do not start a member are ignored.

use std::io::{self, Read};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

/// zlib's own default, and Kafka's (`compression.gzip.level` -1).
const LEVEL_DEFAULT: u32 = 6;
const LEVEL_MAX: u32 = 9;

/// Reads member by member.
pub(super) struct Reader<'a> {
    member: GzDecoder<&'a [u8]>,
}

pub(super) fn reader(input: &[u8]) -> Reader<'_> {
    Reader { member: GzDecoder::new(input) }
}

impl Read for Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.member.read(out)?;
            if count > 0 || out.is_empty() || self.member.get_ref().is_empty() {
                return Ok(count);
            }
            let next = GzDecoder::new(*self.member.get_ref());
            if next.header().is_none() {
                return Ok(0);
            }
            self.member = next;
        }
    }
}

pub(super) fn writer(level: Option<i32>) -> GzEncoder<Vec<u8>> {
    // A negative level is zlib's way to ask for the default.
    let level = level.and_then(|level| u32::try_from(level).ok()).unwrap_or(LEVEL_DEFAULT).min(LEVEL_MAX);
    GzEncoder::new(Vec::new(), Compression::new(level))
}
