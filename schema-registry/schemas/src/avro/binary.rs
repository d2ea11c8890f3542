//! The primitives of Avro's binary encoding, and the location of an error in a value.

/// Appends an int or a long: zigzag, then seven bits per byte.
pub(super) fn write_long(output: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        output.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    output.push(rest as u8);
}

pub(super) fn write_bytes(output: &mut Vec<u8>, bytes: &[u8]) {
    write_long(output, bytes.len() as i64);
    output.extend_from_slice(bytes);
}

/// The unread part of a payload.
pub(super) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn take(&mut self, len: usize) -> Result<&'a [u8], Mismatch> {
        Ok(self.0.split_off(..len).ok_or("the payload ends too early")?)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Mismatch> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    pub(super) fn long(&mut self) -> Result<i64, Mismatch> {
        let mut zigzag = 0_u64;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            if shift == 63 && byte > 1 {
                break;
            }
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err("a number has more than 64 bits".into())
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Mismatch> {
        let len = usize::try_from(self.long()?).map_err(|_| "a length is negative")?;
        self.take(len)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Mismatch> {
        Ok(str::from_utf8(self.bytes()?).map_err(|_| "a string is not UTF-8")?)
    }
}

/// A value does not match its type.
pub(super) struct Mismatch {
    /// Field names, map keys and array indexes, innermost first.
    pub path: Vec<String>,
    pub problem: String,
}

impl Mismatch {
    pub(super) fn within(mut self, step: impl ToString) -> Mismatch {
        self.path.push(step.to_string());
        self
    }

    pub(super) fn message(mut self) -> String {
        self.path.reverse();
        if self.path.is_empty() { self.problem } else { format!("field {}: {}", self.path.join("."), self.problem) }
    }
}

impl<T: Into<String>> From<T> for Mismatch {
    fn from(problem: T) -> Mismatch {
        Mismatch { path: Vec::new(), problem: problem.into() }
    }
}
