//! Topics by regular expression, as Kafka's tools take them: `a,b` is `a|b`, quotes are ignored, the whole name must
//! match.

use crate::failure::Failure;
use regex::Regex;

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct TopicFilter {
    pattern: Regex,
}

impl TopicFilter {
    /// Compiles `text`, the value of the command-line option `option`.
    ///
    /// # Errors
    /// The pattern is invalid. Unlike in Java, look-around and back-references are rejected, so matching cannot take
    /// exponential time.
    pub fn new(option: &str, text: &str) -> Result<Self, Failure> {
        let plain = text.trim().replace(',', "|").replace('"', "");
        let plain = plain.trim_matches('\'');
        let compiled = Regex::new(&format!("^(?:{plain})$"));
        let wrong = |error: regex::Error| {
            let text = format!("{option}: `{text}` is not a valid regular expression: {}", regex_cause(&error));
            Failure::usage(text).hint(
                "a dot matches any character, \\. a literal dot; look-around and back-references are not supported",
            )
        };
        Ok(TopicFilter { pattern: compiled.map_err(wrong)? })
    }

    /// Whether the whole name matches.
    pub fn matches(&self, topic: &str) -> bool {
        self.pattern.is_match(topic)
    }
}

/// Why a regular expression is invalid, in one line.
///
/// The `regex` crate draws the error's position over several lines, and gives the cause in the last one.
pub fn regex_cause(error: &regex::Error) -> String {
    let text = error.to_string();
    text.lines().last().unwrap_or_default().trim().trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_patterns() {
        for (pattern, yes, no) in [
            ("orders", &["orders"][..], &["orders2", "my-orders"][..]),
            ("orders.*", &["orders", "orders-eu"], &["my-orders"]),
            ("a,b", &["a", "b"], &["ab", "a,b"]),
            ("\"a\"", &["a"], &["\"a\""]),
            ("'a'", &["a"], &["'a'"]),
            ("a|b.", &["a", "bx"], &["ax"]),
            ("__consumer_offsets", &["__consumer_offsets"], &["x"]),
            (" a ", &["a"], &[" a "]),
        ] {
            let filter = TopicFilter::new("--topic", pattern).unwrap();
            yes.iter().for_each(|name| assert!(filter.matches(name), "{pattern} matches {name}"));
            no.iter().for_each(|name| assert!(!filter.matches(name), "{pattern} does not match {name}"));
        }
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for pattern in ["*", "a(", "(?=a)b"] {
            let failure = TopicFilter::new("--topic", pattern).unwrap_err();
            assert!(failure.message.starts_with("--topic: `"), "{}", failure.message);
            assert!(!failure.message.contains('\n'), "{}", failure.message);
        }
    }
}
