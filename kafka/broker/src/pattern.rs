//! Regular expressions with the syntax and semantics of RE2: no backreferences, no lookaround, time linear in the text
//! whatever the pattern. A topic name or transactional id must match as a whole.
//!
//! Deviation: some of what Rust's `regex` accepts beyond RE2, such as `(?x)`, is accepted.

use crate::limits::{
    PATTERN_BYTES_MAX, PATTERN_NESTING_MAX, PATTERN_PROGRAM_BYTES, PATTERN_PROGRAM_BYTES_PER_BYTE,
    PATTERN_UNICODE_BYTES_MAX,
};
use protocol::re2::{self, Alphabet};
use regex::bytes::{Regex, RegexBuilder};

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadPattern {
    /// It is too long.
    #[error("the regular expression has {got} bytes; at most {PATTERN_BYTES_MAX} are allowed")]
    Long {
        /// Its length.
        got: usize,
    },
    /// It is malformed, is nested too deeply, or is too long for its Unicode classes.
    #[error("the regular expression cannot be parsed: {why}")]
    Syntax {
        /// The parser's error message.
        why: String,
    },
    /// Its repetition counts make the compiled program too large.
    #[error("the regular expression compiles to more than {bytes_max} bytes; lower its repetition counts")]
    Large { bytes_max: usize },
}

/// A checked pattern.
#[derive(Debug)]
pub(crate) struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern for topic names.
    pub(crate) fn new(text: &str) -> Result<Pattern, BadPattern> {
        Pattern::over(Alphabet::Ascii, text)
    }

    pub(crate) fn over(alphabet: Alphabet, text: &str) -> Result<Pattern, BadPattern> {
        if text.len() > PATTERN_BYTES_MAX {
            return Err(BadPattern::Long { got: text.len() });
        }
        let compile = |translated: &str| compile(translated, text.len());
        let text = re2::translate(text, alphabet);

        // Compile the pattern alone first, because inside the parentheses that are added below, the invalid `a)(b`
        // would be balanced.
        compile(&text)?;

        // With `(?x)` the pattern may end in a comment, which would swallow the closing parenthesis.
        let whole = compile(&format!(r"\A(?:{text})\z")).or_else(|_| compile(&format!("\\A(?:{text}\n)\\z")))?;
        Ok(Pattern(whole))
    }

    /// Whether a topic's whole name matches.
    pub(crate) fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

/// Only patterns with Unicode classes need Unicode mode, which is slower to compile.
fn compile(translated: &str, pattern_bytes: usize) -> Result<Regex, BadPattern> {
    let bytes_max = PATTERN_PROGRAM_BYTES + PATTERN_PROGRAM_BYTES_PER_BYTE * pattern_bytes;
    let build = |unicode| {
        let mut builder = RegexBuilder::new(translated);
        builder.unicode(unicode).size_limit(bytes_max).dfa_size_limit(bytes_max).nest_limit(PATTERN_NESTING_MAX).build()
    };
    let built = match build(false) {
        Err(regex::Error::Syntax(_)) if pattern_bytes <= PATTERN_UNICODE_BYTES_MAX => build(true),
        other => other,
    };
    built.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => BadPattern::Large { bytes_max },
        other => BadPattern::Syntax { why: last_line(&other.to_string()) },
    })
}

/// The reason of a syntax error, without the excerpt of the pattern that precedes it.
fn last_line(text: &str) -> String {
    text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn a_topic_matches_as_a_whole() {
        for (pattern, topic, expect) in [
            ("a|ab", "ab", true),
            ("a", "ab", false),
            ("b", "ab", false),
            (".*", "", true),
            ("metrics-.*", "metrics-cpu", true),
            (r"\w+-\d{2}", "x-07", true),
            (r"[[:alpha:]]+", "abc", true),
            (r"\pL+", "abc", true),
            ("(?i)ABC", "abc", true),
            ("(?x) a b # spaces do not count", "ab", true),
            ("^abc$", "abc", true),
        ] {
            assert_eq!(Pattern::new(pattern).unwrap().matches(topic), expect, "{pattern} on {topic}");
        }
    }

    #[test]
    fn syntax_that_re2_lacks_is_rejected() {
        for bad in ["(", "a)(b", "[", "*a", r"(a)\1", "(?=a)b", "(?<!a)b", "a{2,1}", r"\8"] {
            assert!(matches!(Pattern::new(bad), Err(BadPattern::Syntax { .. })), "{bad}");
        }
        assert!(matches!(Pattern::new(&"a".repeat(50_000)), Err(BadPattern::Long { got: 50_000 })));
        assert!(matches!(Pattern::new("((a{100}){100}){100}"), Err(BadPattern::Large { .. })));
        assert!(Pattern::new(&"(".repeat(2_000)).is_err());
    }

    #[test]
    fn matching_does_not_backtrack() {
        let name = format!("{}!", "a".repeat(248));
        let begun = Instant::now();
        for pattern in ["(a+)+$", "(a|aa)+", "(a|a?)+", "(.*a){20}", "([a-z]+)*x"] {
            assert!(!Pattern::new(pattern).unwrap().matches(&name), "{pattern}");
        }
        assert!(begun.elapsed().as_secs() < 60, "a hang: backtracking would take years");
    }
}
