//! Parses Java's `.properties` syntax (`java.util.Properties.load`), which Kafka's config files use.
//!
//! Comments start with `#` or `!`. A key ends at `=`, `:` or white space. A `\` continues the line or escapes the next
//! character, and `\uXXXX` is a UTF-16 code unit. The caller interprets the keys.

mod foreign;

use crate::input;

/// One setting of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The line that it starts on, from 1.
    pub line: usize,
    /// Its key.
    pub key: String,
    /// Its value, without white space around it.
    pub value: String,
}

/// Why a file cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct SyntaxError {
    /// The line, from 1.
    pub line: usize,
    /// What is wrong there, and what to do.
    pub why: &'static str,
}

const ESCAPE: &str = "\\u is followed by four hexadecimal digits; write \\\\u for a backslash and a u";

/// Replaces the lines of PEM that was pasted without backslashes. Java reads each as a key, and unknown keys are
/// printed, which would reveal a private key.
const BASE64_KEY: &str = "(Base64 text)";
/// A full line of PEM has 64 characters, of which two can be padding.
const PEM_LINE_CHARS_MIN: usize = 62;

/// Parses a whole file. Bytes that are neither UTF-8 nor UTF-16 are read as Latin-1, as in Java.
pub fn parse(bytes: &[u8]) -> Result<Vec<Entry>, SyntaxError> {
    let bytes = input::try_decode(bytes).map_err(|why| SyntaxError { line: 1, why })?;
    let text = match std::str::from_utf8(&bytes) {
        Ok(text) => text.trim_start_matches('\u{feff}').to_owned(),
        Err(_) => bytes.iter().map(|byte| char::from(*byte)).collect(),
    };
    if let Some(why) = foreign::detect(&text) {
        return Err(SyntaxError { line: 1, why });
    }

    let mut entries = Vec::new();
    for (line, logical) in logical_lines(&text) {
        let is_after_base64 = entries.last().is_some_and(|entry: &Entry| entry.key == BASE64_KEY);
        if is_base64(&logical, is_after_base64) {
            entries.extend((!is_after_base64).then(|| Entry {
                line,
                key: BASE64_KEY.to_owned(),
                value: String::new(),
            }));
            continue;
        }

        let (key, value) = split(&logical);
        let unescaped = |raw: &str| unescape(raw).ok_or(SyntaxError { line, why: ESCAPE });
        entries.push(Entry { line, key: unescaped(key)?, value: unescaped(value)?.trim().to_owned() });
    }
    Ok(entries)
}

/// Java's white space: blank, tab and form feed.
fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// The logical lines, each with its starting line number. Continuations are joined, and comments and blank lines are
/// skipped.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let unix = input::with_unix_line_endings(text);
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (number, line) in (1..).zip(unix.split('\n')) {
        // Concatenated files leave a byte order mark before a key, and text from a web page a no-break space.
        let line = line.trim_start_matches(|c| is_space(c) || (open.is_none() && matches!(c, '\u{feff}' | '\u{a0}')));
        if open.is_none() && (line.is_empty() || line.starts_with(['#', '!'])) {
            continue;
        }
        let (start, mut joined) = open.take().unwrap_or((number, String::new()));
        let slashes = line.len() - line.trim_end_matches('\\').len();
        if slashes % 2 == 1 {
            joined.push_str(&line[..line.len() - 1]);
            // A lone backslash does not start a logical line, so the next line may still be a comment.
            open = (!joined.is_empty()).then_some((start, joined));
        } else {
            joined.push_str(line);
            lines.push((start, joined));
        }
    }
    lines.extend(open);
    lines
}

/// Whether a line belongs to the body of PEM. Only the last line of a body is short, and it follows a full one.
fn is_base64(line: &str, is_after_base64: bool) -> bool {
    let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let digits = word.trim_end_matches('=');
    let is_last_line = is_after_base64 && (rest.trim().is_empty() || rest.contains("-----END "));
    digits.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte))
        && (digits.len() >= PEM_LINE_CHARS_MIN || is_last_line)
}

/// Splits at the first unescaped `=`, `:` or white space. The white space after the key may contain one `=` or `:`.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (is_space(c) || c == '=' || c == ':');
        escaped = c == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_space);
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(is_space))
}

fn unescape(raw: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(raw.len());
    let mut letter = [0; 2];
    let mut chars = raw.chars();
    while let Some(c) = chars.next() {
        let plain = match (c, if c == '\\' { chars.next() } else { None }) {
            ('\\', Some('t')) => '\t',
            ('\\', Some('n')) => '\n',
            ('\\', Some('r')) => '\r',
            ('\\', Some('f')) => '\u{c}',
            ('\\', Some('u')) => {
                let digits = chars.as_str().get(..4).filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()))?;
                units.push(u16::from_str_radix(digits, 16).ok()?);
                chars = chars.as_str()[4..].chars();
                continue;
            }
            ('\\', Some(other)) => other,
            ('\\', None) => continue,
            (other, _) => other,
        };
        units.extend_from_slice(plain.encode_utf16(&mut letter));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_of_pem_without_backslashes_is_hidden() {
        let full = "Ab+/".repeat(16);
        for (start, end) in [("#key=-----BEGIN X-----\n", "\n"), ("", "\u{a0}\r\n"), ("", " \\\n")] {
            let text = format!("a=\n{start}{full}{end}{full}\nCd==\nacks = 1\nretries=");
            let entries = parse(text.as_bytes()).expect("valid");
            let pairs = Vec::from_iter(entries.iter().map(|it| (it.key.as_str(), it.value.as_str())));
            assert_eq!(pairs, [("a", ""), (BASE64_KEY, ""), ("acks", "1"), ("retries", "")], "{text}");
        }
    }

    #[test]
    fn javas_rules() {
        for (text, expect) in [
            ("a=b", &[(1, "a", "b")][..]),
            ("a = b ", &[(1, "a", "b")]),
            ("a:b", &[(1, "a", "b")]),
            ("a b c", &[(1, "a", "b c")]),
            ("a\tb", &[(1, "a", "b")]),
            ("a", &[(1, "a", "")]),
            ("a==b", &[(1, "a", "=b")]),
            ("# c\n! c\n\n  # c\na=b", &[(5, "a", "b")]),
            ("a=b\\\n   c\nd=e", &[(1, "a", "bc"), (3, "d", "e")]),
            ("a=b\\\\\nc=d", &[(1, "a", "b\\"), (2, "c", "d")]),
            ("a=b\\\n# not a comment", &[(1, "a", "b# not a comment")]),
            ("# no \\\na=b", &[(2, "a", "b")]),
            ("\\\n# c\na=b", &[(3, "a", "b")]),
            ("a\\=b=c\\:d", &[(1, "a=b", "c:d")]),
            ("a\\ b=c", &[(1, "a b", "c")]),
            ("a=\\u00e4\\tx\\q", &[(1, "a", "ä\txq")]),
            ("a=\\ud83d\\ude00", &[(1, "a", "😀")]),
            ("a=b\r\nc=d\re=f", &[(1, "a", "b"), (2, "c", "d"), (3, "e", "f")]),
            ("a=b\\", &[(1, "a", "b")]),
            ("a=b\n\u{feff}c=d\n\u{a0} e=f", &[(1, "a", "b"), (2, "c", "d"), (3, "e", "f")]),
            ("listeners=PLAINTEXT://:9092", &[(1, "listeners", "PLAINTEXT://:9092")]),
            ("", &[]),
        ] {
            let got = parse(text.as_bytes()).expect(text);
            let got: Vec<(usize, &str, &str)> =
                got.iter().map(|entry| (entry.line, entry.key.as_str(), entry.value.as_str())).collect();
            assert_eq!(got, expect, "{text:?}");
        }
    }

    #[test]
    fn bad_escapes_are_rejected_and_invalid_utf8_is_latin_1() {
        for text in ["a=\\u12", "a=\\uxyzw", "a=\\u12ä4"] {
            assert_eq!(parse(format!("#\n{text}").as_bytes()), Err(SyntaxError { line: 2, why: ESCAPE }), "{text}");
        }
        assert_eq!(parse(b"a=\xe4").expect("Latin-1")[0].value, "ä");
    }
}
