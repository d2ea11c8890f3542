//! The grammar of `--add-config`: comma-separated `NAME=VALUE` pairs, with square brackets around values that contain
//! commas.

/// Why a list of configs cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum GrammarError {
    /// An item is not of the form `NAME=VALUE`.
    #[error("`{got}` is not a valid setting; expected NAME=VALUE, or NAME=[A,B] for a value with commas")]
    Pair {
        /// The item.
        got: String,
    },
    /// A name contains invalid characters.
    #[error("`{name}` is not a valid setting name; expected letters, digits and any of $ . _ -")]
    Name {
        /// The name.
        name: String,
    },
}

/// Parses a list of pairs. For a duplicate name, the last value wins.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, GrammarError> {
    let mut pairs = Vec::new();
    for part in split(text, ',') {
        let secret = part.find("password").map(|at| format!("{}password…", &part[..at]));
        let invalid = || GrammarError::Pair { got: secret.unwrap_or_else(|| part.to_owned()) };
        let [name, value] = split(part, '=')[..] else { return Err(invalid()) };
        let value: String = value.chars().filter(|c| !matches!(c, '[' | ']')).collect();
        pairs.push((checked_name(name.trim())?, value.trim().to_owned()));
    }
    Ok(last_of_each(pairs))
}

/// Validates the name of a config.
pub(super) fn checked_name(name: &str) -> Result<String, GrammarError> {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "$._-".contains(c);
    if name.chars().all(is_valid) { Ok(name.to_owned()) } else { Err(GrammarError::Name { name: name.to_owned() }) }
}

/// Removes duplicate names, keeping the last value at the position of the first.
pub(super) fn last_of_each(pairs: Vec<(String, String)>) -> Vec<(String, String)> {
    let mut kept: Vec<(String, String)> = Vec::new();
    for (name, value) in pairs {
        match kept.iter_mut().find(|(known, _)| *known == name) {
            Some(pair) => pair.1 = value,
            None => kept.push((name, value)),
        }
    }
    kept
}

/// Splits at each `at` outside brackets. If brackets are balanced, that is wherever the next one is not a closing one.
fn split(text: &str, at: char) -> Vec<&str> {
    let is_outside = |position: usize| text[position..].chars().find(|c| matches!(c, '[' | ']')) != Some(']');
    let mut parts = Vec::new();
    let mut start = 0;
    for (position, _) in text.match_indices(at).filter(|(position, _)| is_outside(*position)) {
        parts.push(&text[start..position]);
        start = position + at.len_utf8();
    }
    parts.push(&text[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<String, GrammarError> {
        let pairs = parse(text)?.into_iter().map(|(name, value)| format!("{name}→{value}"));
        Ok(pairs.collect::<Vec<_>>().join(" | "))
    }

    #[test]
    fn valid_lists_are_parsed() {
        for (text, expect) in [
            ("a=1", "a→1"),
            ("a=1,b=2", "a→1 | b→2"),
            (" a = 1 , b=2 ", "a→1 | b→2"),
            ("a=[x,y],b=2", "a→x,y | b→2"),
            ("b=2,a=[x,y]", "b→2 | a→x,y"),
            ("a=[x=1,y=2]", "a→x=1,y=2"),
            ("a=[3]", "a→3"),
            ("a=", "a→"),
            ("a=1,a=2", "a→2"),
            ("cleanup.policy=[compact,delete],retention.ms=5", "cleanup.policy→compact,delete | retention.ms→5"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expect), "{text}");
        }
    }

    #[test]
    fn invalid_lists_are_rejected() {
        for text in ["a", "", "a=1,", "a=1=2", "a=x,y"] {
            assert!(matches!(parsed(text), Err(GrammarError::Pair { .. })), "{text}");
        }
        assert!(matches!(parsed("re tention=1"), Err(GrammarError::Name { .. })));
    }
}
