//! Jute, ZooKeeper's encoding. Integers are big-endian. Buffers, strings and lists have a 32-bit length prefix, which
//! is -1 for null. Frames are length-prefixed too. `request` and `connection` interpret the fields.

use crate::notice::Reason;

/// A cursor over one frame of a client.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn bool(&mut self) -> Result<bool, Reason> {
        self.array().map(|[byte]| byte != 0)
    }

    pub(crate) fn int(&mut self) -> Result<i32, Reason> {
        self.array().map(i32::from_be_bytes)
    }

    pub(crate) fn long(&mut self) -> Result<i64, Reason> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a length-prefixed buffer. Null is read as empty.
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Reason> {
        let size = usize::try_from(self.int()?).unwrap_or(0);
        self.0.split_off(..size).ok_or(Reason::Malformed)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, Reason> {
        str::from_utf8(self.bytes()?).map_err(|_| Reason::Malformed)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Reason> {
        let (first, rest) = self.0.split_first_chunk().ok_or(Reason::Malformed)?;
        self.0 = rest;
        Ok(*first)
    }
}

/// Encodes the fields of an outgoing frame.
#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn int(self, value: i32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(crate) fn long(self, value: i64) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(crate) fn count(self, count: usize) -> Self {
        self.int(i32::try_from(count).unwrap_or(i32::MAX))
    }

    pub(crate) fn bytes(self, bytes: &[u8]) -> Self {
        self.count(bytes.len()).raw(bytes)
    }

    pub(crate) fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes())
    }

    pub(crate) fn nullable_text(self, text: Option<&str>) -> Self {
        match text {
            Some(text) => self.text(text),
            None => self.int(-1),
        }
    }

    pub(crate) fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }
}
