//! Kafka's regular expressions have the syntax of RE2. This rewrites them in that of the `regex` crate, which differs in
//! quoting, escapes, braces and character classes.
//!
//! Nothing is validated here. What is not RE2 is copied, for `regex` to reject or to accept as an extension.

use std::fmt::Write as _;

/// The text that a pattern is matched against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// Topic names. Unicode classes are reduced to their ASCII members, so `\pL` compiles to no more than `[a-zA-Z]`.
    Ascii,
    /// Any text.
    Unicode,
}

/// The equivalent of an RE2 pattern in the syntax of `regex`. Groups do not capture, since every capture multiplies the memory of a
/// match.
#[must_use]
pub fn translate(pattern: &str, alphabet: Alphabet) -> String {
    let mut translator = Translator { rest: pattern, out: String::new(), alphabet };
    while let Some(next) = translator.next() {
        match next {
            '\\' => translator.escape(),
            '[' => translator.class(),
            '(' => translator.group(),
            '{' => translator.brace(),
            other => translator.out.push(other),
        }
    }
    translator.out
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
    alphabet: Alphabet,
}

impl<'a> Translator<'a> {
    /// After a backslash outside a class.
    fn escape(&mut self) {
        if self.eat("Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            quoted.chars().for_each(|char| self.literal(char.into()));
            self.rest = rest;
        } else if self.rest.starts_with(['b', 'B']) {
            let boundary = self.take(1);
            _ = write!(self.out, r"(?-u:\{boundary})");
        } else if !self.escaped_class() {
            self.escaped_char();
        }
    }

    /// After an opening bracket. RE2 has no nested classes and no set operations.
    fn class(&mut self) {
        self.out.push('[');
        if self.eat("^") {
            self.out.push('^');
        }

        // The first member may be a closing bracket.
        self.class_member();
        while !self.rest.is_empty() {
            if self.eat("]") {
                return self.out.push(']');
            }
            self.class_member();
        }
    }

    fn class_member(&mut self) {
        let name = self
            .rest
            .strip_prefix("[:")
            .map(|rest| rest.trim_start_matches(|it: char| it == '^' || it.is_ascii_lowercase()));
        if let Some(after) = name.and_then(|rest| rest.strip_prefix(":]")) {
            let named = self.take(self.rest.len() - after.len());
            return self.out.push_str(named);
        }

        // A hyphen after `\w` and the like begins no range.
        let start = self.rest;
        if self.eat(r"\") && self.escaped_class() {
            return;
        }
        self.rest = start;

        self.class_char();
        if !self.rest.starts_with("-]") && self.eat("-") {
            self.out.push('-');
            self.class_char();
        }
    }

    fn class_char(&mut self) {
        match self.next() {
            Some('\\') => self.escaped_char(),
            Some(char) => self.literal(char.into()),
            None => {}
        }
    }

    /// After an opening parenthesis.
    fn group(&mut self) {
        let name = self.rest.strip_prefix("?P<").or_else(|| self.rest.strip_prefix("?<"));
        match name.filter(|rest| !rest.starts_with(['=', '!'])).and_then(|rest| rest.split_once('>')) {
            Some((_, body)) => self.rest = body,
            None if self.rest.starts_with('?') => return self.out.push('('),
            None => {}
        }
        self.out.push_str("(?:");
    }

    /// After an opening brace, which is a literal unless it begins `{n}`, `{n,}` or `{n,m}`.
    fn brace(&mut self) {
        let after = self.rest.trim_start_matches(|it: char| it == ',' || it.is_ascii_digit());
        let counts = &self.rest[..self.rest.len() - after.len()];
        let (min, max) = counts.split_once(',').unwrap_or((counts, ""));
        let is_count = |text: &str| text == "0" || (text.starts_with(|it| it != '0') && !text.contains(','));
        let is_repetition = after.starts_with('}') && is_count(min) && (max.is_empty() || is_count(max));
        self.out.push_str(if is_repetition { "{" } else { r"\{" });
    }

    /// After a backslash: translates a Perl or Unicode class, if one follows.
    fn escaped_class(&mut self) -> bool {
        let Some(letter) = self.rest.chars().next() else { return false };
        let mut is_negated = letter.is_ascii_uppercase();
        let members = match letter.to_ascii_lowercase() {
            'd' => "0-9",
            's' => r"\t\n\f\r\x20",
            'w' => "0-9A-Za-z_",
            'p' => {
                self.take(1);
                let name = self.argument(1).trim_start_matches('{').trim_end_matches('}');
                is_negated ^= name.starts_with('^');
                let (letter, name) = (if is_negated { 'P' } else { 'p' }, name.trim_start_matches('^'));
                let within = if self.alphabet == Alphabet::Ascii { r"&&\x00-\x7F" } else { "" };
                _ = write!(self.out, r"[\{letter}{{{name}}}{within}]");
                return true;
            }
            _ => return false,
        };

        self.take(1);
        _ = write!(self.out, "[{}{members}]", if is_negated { "^" } else { "" });
        true
    }

    /// After a backslash that begins no class.
    fn escaped_char(&mut self) {
        // A single digit other than 0 would be a backreference.
        let digits = self.rest.bytes().take(3).take_while(|it| matches!(it, b'0'..=b'7')).count();
        if digits > 1 || self.rest.starts_with('0') {
            let code = self.take(digits).bytes().fold(0, |code, digit| code * 8 + u32::from(digit - b'0'));
            return self.literal(code);
        }

        match self.next() {
            Some('x') => {
                let code = self.argument(2).trim_start_matches('{').trim_end_matches('}');
                _ = write!(self.out, r"\x{{{code}}}");
            }
            Some(char) if char.is_ascii() && !char.is_ascii_alphanumeric() => self.literal(char.into()),
            other => self.out.extend(std::iter::once('\\').chain(other)),
        }
    }

    fn literal(&mut self, code: u32) {
        match char::from_u32(code).filter(char::is_ascii_alphanumeric) {
            Some(char) => self.out.push(char),
            None => _ = write!(self.out, r"\x{{{code:X}}}"),
        }
    }

    /// Takes `{…}`, or else so many characters.
    fn argument(&mut self, chars: usize) -> &'a str {
        let braced = self.rest.starts_with('{').then(|| self.rest.find('}')).flatten().map(|end| end + 1);
        self.take(braced.unwrap_or_else(|| self.rest.chars().take(chars).map(char::len_utf8).sum()))
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn next(&mut self) -> Option<char> {
        let char = self.rest.chars().next()?;
        self.take(char.len_utf8());
        Some(char)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }
}
