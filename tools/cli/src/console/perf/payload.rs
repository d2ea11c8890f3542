//! Record values for the performance tools. They are the same in every run.

use crate::failure::Failure;
use regex::Regex;
use std::path::Path;

pub(super) enum Payloads {
    /// Random capital letters, as in Kafka's tool, so that compression ratios are comparable.
    Letters(Vec<u8>),
    /// A random choice among these; never empty.
    OneOf(Vec<String>),
    /// The record's index in decimal.
    Monotonic(String),
}

impl Payloads {
    pub(super) fn value(&mut self, index: u64, random: &mut Random) -> &[u8] {
        match self {
            Payloads::Letters(bytes) => {
                random.fill_with_letters(bytes);
                bytes
            }
            Payloads::OneOf(all) => all[random.next() as usize % all.len()].as_bytes(),
            Payloads::Monotonic(text) => {
                *text = index.to_string();
                text.as_bytes()
            }
        }
    }
}

/// Splits a text file at a regular expression. A delimiter at either end adds no payload.
pub(super) fn read(path: &Path, delimiter: &str) -> Result<Vec<String>, Failure> {
    // The default delimiter stands for any line ending.
    let delimiter = if matches!(delimiter, "\n" | r"\n") { r"\r\n|\r|\n" } else { delimiter };
    let delimiter = Regex::new(delimiter).map_err(|error| Failure::usage(format!("--payload-delimiter: {error}")))?;
    let invalid = |why: String| Failure::usage(format!("--payload-file {}: {why}", path.display()));
    let bytes = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
    // Unlike other text files, this one may contain NUL.
    let text = client::input::text(&bytes).or_else(|error| String::from_utf8(bytes).map_err(|_| error));
    let text = text.map_err(|error| invalid(error.to_string()))?;

    let mut payloads: Vec<String> = delimiter.split(&text).map(str::to_owned).collect();
    payloads.pop_if(|last| last.is_empty());
    if payloads.first().is_some_and(String::is_empty) {
        payloads.remove(0);
    }
    if payloads.is_empty() { Err(invalid("the file is empty".into())) } else { Ok(payloads) }
}

/// SplitMix64.
#[derive(Default)]
pub(super) struct Random(u64);

impl Random {
    /// Makes eight letters per step, because one per step would cost more than sending them.
    pub(super) fn fill_with_letters(&mut self, bytes: &mut [u8]) {
        let (words, rest) = bytes.as_chunks_mut::<8>();
        for word in words {
            *word = self.letters();
        }
        rest.copy_from_slice(&self.letters()[..rest.len()]);
    }

    fn letters(&mut self) -> [u8; 8] {
        // Every other byte is scaled to 0..26, with its neighbour as room for the product.
        const EVEN: u64 = 0x00ff_00ff_00ff_00ff;
        let scaled = |bits: u64| (((bits & EVEN) * 26) >> 8) & EVEN;
        let bits = self.next();
        ((scaled(bits) | scaled(bits >> 8) << 8) + u64::from_le_bytes([b'A'; 8])).to_le_bytes()
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
