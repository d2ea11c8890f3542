//! Decimals of any precision: between JSON numbers and an unscaled integer in big-endian two's complement.

use crate::document::Json;

/// The conversion is quadratic, so a longer decimal stays in the standard style. PostgreSQL's largest declared precision is 1,000.
const DIGITS_MAX: usize = 2500;
/// The bytes that always fit in [`DIGITS_MAX`].
const BYTES_MAX: usize = 1024;
const BILLION: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal {
    pub precision: usize,
    pub scale: usize,
}

impl Decimal {
    pub(crate) fn of(schema: &Json) -> Option<Decimal> {
        let number = |json: &Json| usize::try_from(i32::try_from(json.as_i64()?).ok()?).ok();
        let (precision, scale) = (number(schema.get("precision")?)?, schema.get("scale").map_or(Some(0), number)?);
        (precision > 0 && scale <= precision).then_some(Decimal { precision, scale })
    }

    pub(crate) fn format(self, bytes: &[u8]) -> Option<String> {
        if bytes.len() > BYTES_MAX || self.scale > DIGITS_MAX {
            return None;
        }
        let is_negative = *bytes.first()? >= 0x80;
        let mut magnitude = bytes.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }

        // Groups of nine digits, least significant first.
        let mut groups: Vec<u64> = Vec::new();
        for byte in magnitude {
            let mut carry = u64::from(byte);
            for group in &mut groups {
                let sum = *group * 256 + carry;
                (*group, carry) = (sum % BILLION, sum / BILLION);
            }
            groups.extend((carry > 0).then_some(carry));
        }
        let digits: String = groups.iter().rev().map(|group| format!("{group:09}")).collect();
        let mut text = format!("{:0>width$}", digits.trim_start_matches('0'), width = self.scale + 1);
        if self.scale > 0 {
            text.insert(text.len() - self.scale, '.');
        }
        Some(if is_negative { format!("-{text}") } else { text })
    }

    /// Converts a JSON number to `size` bytes, or to the fewest. Refuses one that would have to be rounded or exceeds the precision.
    pub(crate) fn parse(self, number: &str, size: Option<usize>) -> Option<Vec<u8>> {
        // Least significant first.
        let mut bytes = vec![0_u8];
        for digit in self.unscaled_digits(number.trim_start_matches('-'))?.bytes() {
            let mut carry = u16::from(digit - b'0');
            for byte in &mut bytes {
                let sum = u16::from(*byte) * 10 + carry;
                (*byte, carry) = (sum as u8, sum >> 8);
            }
            bytes.extend((carry > 0).then_some(carry as u8));
        }
        bytes.push(0);
        bytes.reverse();
        if number.starts_with('-') {
            negate(&mut bytes);
        }

        let sign = bytes[0];
        let redundant = bytes.windows(2).take_while(|pair| pair[0] == sign && (pair[1] ^ sign) < 0x80).count();
        let shortest = &bytes[redundant..];
        let padding = size.map_or(Some(0), |size| size.checked_sub(shortest.len()).filter(|_| size <= BYTES_MAX))?;
        Some([&vec![sign; padding], shortest].concat())
    }

    fn unscaled_digits(self, number: &str) -> Option<String> {
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}");
        let significant = digits.trim_matches('0');
        if significant.is_empty() {
            return Some(String::new());
        }
        let trailing = digits.len() - digits.trim_end_matches('0').len();
        let zeros = i64::from(exponent.parse::<i32>().ok()?) + (self.scale + trailing) as i64 - fraction.len() as i64;
        let zeros = usize::try_from(zeros).ok()?;
        (significant.len() + zeros <= self.precision.min(DIGITS_MAX))
            .then(|| significant.to_owned() + &"0".repeat(zeros))
    }
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}
