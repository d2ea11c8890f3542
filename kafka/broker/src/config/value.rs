//! The types and validation rules of config values. Kafka's counterpart is `ConfigDef` in its clients library.

#[doc(hidden)]
pub use crate::compat::in_config::*;

use std::fmt;

/// The type of a configuration value, with Kafka's number for it in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Boolean = 1,
    /// Any text, unless the rule restricts it.
    String = 2,
    /// A signed 32-bit number.
    Int = 3,
    /// A signed 16-bit number.
    Short = 4,
    /// A signed 64-bit number.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// Comma-separated words.
    List = 7,
    /// The name of a Java class.
    Class = 8,
    /// A secret; never shown.
    Password = 9,
}

/// What a value must satisfy beyond its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule {
    /// Nothing.
    Any,
    /// A number of at least this.
    Min(i64),
    /// A number between these, both included.
    Range(i64, i64),
    /// A fraction between these, both included.
    Fraction(f64, f64),
    /// `-1` (the codec's own default) or a number between these.
    DefaultOr(i64, i64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// One of these words, in any letter case.
    OneOfAnyCase(&'static [&'static str]),
    /// Any of these words; the list may be empty, and a word that is repeated counts once.
    AnyOf(&'static [&'static str]),
    /// `*`, nothing, or `partition:broker` pairs.
    Replicas,
    /// Not empty.
    NonEmpty,
}

/// An invalid config value. It has both Kafka's error message, which tools show and match on, and a description of the
/// allowed values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidValue {
    /// The key.
    pub key: String,
    /// The value as it was given.
    pub value: String,
    /// Kafka's error message for the client.
    pub message: String,
    /// A description of the allowed values.
    pub allowed: String,
}

impl InvalidValue {
    /// An error whose message lists the allowed values.
    pub fn new(key: &str, value: &str, allowed: impl fmt::Display) -> Self {
        let message = format!("Invalid value {value} for configuration {key}: {allowed}");
        Self::saying(key, value, message, allowed)
    }

    /// An error with the given message.
    pub fn saying(key: &str, value: &str, message: impl Into<String>, allowed: impl fmt::Display) -> Self {
        Self { key: key.to_owned(), value: value.to_owned(), message: message.into(), allowed: allowed.to_string() }
    }
}

/// Checks `value` against type and rule of `key`.
pub fn check(key: &str, kind: Kind, rule: Rule, value: &str) -> Result<(), InvalidValue> {
    let value = value.trim();
    fault(key, kind, rule, value)
        .map_or(Ok(()), |message| Err(InvalidValue::saying(key, value, message, Allowed(kind, rule))))
}

/// Kafka's error message for a value, if it is invalid.
fn fault(key: &str, kind: Kind, rule: Rule, value: &str) -> Option<String> {
    let wrong = |shown: &str, why: &str| Some(format!("Invalid value {shown} for configuration {key}: {why}"));
    let typed = match kind {
        Kind::Int => value.parse::<i32>().is_ok(),
        Kind::Short => value.parse::<i16>().is_ok(),
        Kind::Long => value.parse::<i64>().is_ok(),
        Kind::Double => decimal(value).is_some(),
        Kind::Boolean if boolean(value).is_none() => {
            return wrong(value, "Expected value to be either true or false");
        }
        Kind::Boolean | Kind::String | Kind::List | Kind::Class | Kind::Password => true,
    };
    if !typed {
        return wrong(value, &format!("Not a number of type {}", format!("{kind:?}").to_uppercase()));
    }
    match rule {
        Rule::Any => None,
        Rule::Min(min) => below(value, min).and_then(|why| wrong(value, &why)),
        Rule::Range(min, max) => below(value, min).or(above(value, max)).and_then(|why| wrong(value, &why)),
        Rule::DefaultOr(min, max) => {
            let outside = value != "-1" && below(value, min).or(above(value, max)).is_some();
            let why = format!("Value must be between {min} and {max} or equal to -1");
            if outside { wrong(value, &why) } else { None }
        }
        Rule::Fraction(min, max) => {
            let number = decimal(value).unwrap_or(f64::NAN);
            let low = (number < min).then(|| format!("Value must be at least {min}"));
            let high = (number > max).then(|| format!("Value must be no more than {max}"));
            low.or(high).and_then(|why| wrong(&format!("{number:?}"), &why))
        }
        Rule::OneOf(words) if !words.contains(&value) => wrong(value, &one_of(words)),
        Rule::OneOf(_) => None,
        Rule::OneOfAnyCase(words) if !words.iter().any(|word| word.eq_ignore_ascii_case(value)) => {
            let words: Vec<String> = words.iter().map(|word| word.to_ascii_uppercase()).collect();
            wrong(value, &format!("String must be one of (case insensitive): {}", words.join(", ")))
        }
        Rule::OneOfAnyCase(_) => None,
        Rule::AnyOf(words) => match words_of(value).find(|word| !words.contains(word)) {
            Some(word) => wrong(word, &one_of(words)),
            None if has_empty_words(value) => Some(format!("Configuration '{key}' values must not be empty.")),
            None => None,
        },
        Rule::Replicas if value.is_empty() || value == "*" || value.split(',').all(is_replica_pair) => None,
        Rule::Replicas => wrong(
            &format!("[{}]", words_of(value).collect::<Vec<_>>().join(", ")),
            &format!(
                "{key} must be the literal '*' or a list of replicas in the following format: \
                 [partitionId]:[brokerId],[partitionId]:[brokerId],..."
            ),
        ),
        Rule::NonEmpty if value.is_empty() => wrong(value, "String must be non-empty"),
        Rule::NonEmpty => None,
    }
}

fn below(value: &str, min: i64) -> Option<String> {
    value.parse::<i64>().is_ok_and(|number| number < min).then(|| format!("Value must be at least {min}"))
}

fn above(value: &str, max: i64) -> Option<String> {
    value.parse::<i64>().is_ok_and(|number| number > max).then(|| format!("Value must be no more than {max}"))
}

fn one_of(words: &[&str]) -> String {
    format!("String must be one of: {}", words.join(", "))
}

/// Whether a list has an empty item, as `a,` does. An empty list has no items.
fn has_empty_words(list: &str) -> bool {
    !list.trim().is_empty() && list.split(',').any(|word| word.trim().is_empty())
}

/// The normalized form of a value, as DescribeConfigs shows it.
pub fn shown(kind: Kind, value: &str) -> String {
    let value = value.trim();
    match kind {
        Kind::Boolean => value.to_ascii_lowercase(),
        Kind::Int | Kind::Short | Kind::Long => {
            value.parse::<i64>().map_or_else(|_| value.to_owned(), |number| number.to_string())
        }
        Kind::List => joined("", value),
        Kind::Double | Kind::String | Kind::Class | Kind::Password => value.to_owned(),
    }
}

fn is_replica_pair(pair: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    pair.trim().split_once(':').is_some_and(|(partition, broker)| digits(partition) && digits(broker))
}

/// The words of a list value, trimmed; empty ones are left out.
pub fn words_of(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// The words of `list`, followed by each word of `more` that is new.
pub(super) fn joined(list: &str, more: &str) -> String {
    let mut words: Vec<&str> = words_of(list).collect();
    for word in words_of(more) {
        if !words.contains(&word) {
            words.push(word);
        }
    }
    words.join(",")
}

/// A decimal number as Java reads one: the `f` or `d` of a literal may end it.
pub fn decimal(text: &str) -> Option<f64> {
    let text = text.trim();
    let digits = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    let is_number = digits.ends_with(|end: char| end.is_ascii_digit() || end == '.');
    digits.parse().ok().filter(|_| is_number)
}

/// A boolean as Kafka reads one.
pub fn boolean(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("true") {
        Some(true)
    } else if text.eq_ignore_ascii_case("false") {
        Some(false)
    } else {
        None
    }
}

/// Displays the values that a type and rule allow.
#[derive(Clone, Copy, Debug)]
pub struct Allowed(pub Kind, pub Rule);

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = match self.0 {
            Kind::Boolean => return f.write_str("true or false is allowed"),
            Kind::Int => "a 32-bit number",
            Kind::Short => "a 16-bit number",
            Kind::Long => "a 64-bit number",
            Kind::Double => "a decimal number",
            Kind::List => "a comma-separated list",
            Kind::Class => "a class name",
            Kind::String | Kind::Password => "text",
        };
        match self.1 {
            Rule::Any => write!(f, "{noun} is allowed"),
            Rule::Min(min) => write!(f, "{noun} of at least {min} is allowed"),
            Rule::Range(min, max) => write!(f, "{noun} from {min} to {max} is allowed"),
            Rule::DefaultOr(min, max) => write!(f, "-1 or {noun} from {min} to {max} is allowed"),
            Rule::Fraction(min, max) => write!(f, "{noun} from {min} to {max} is allowed"),
            Rule::OneOf(words) | Rule::OneOfAnyCase(words) => write!(f, "one of {} is allowed", words.join(", ")),
            Rule::AnyOf(words) => write!(f, "a list of {} is allowed", words.join(", ")),
            Rule::Replicas => f.write_str("* or a list of partition:broker is allowed"),
            Rule::NonEmpty => write!(f, "{noun} that is not empty is allowed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_takes_and_refuses() {
        use Kind::*;
        for (kind, rule, good, bad) in [
            (Boolean, Rule::Any, &["true", "FALSE"][..], &["yes", "1", ""][..]),
            (Int, Rule::Min(1), &["1", "2147483647"], &["0", "2147483648", "x", ""]),
            (Short, Rule::Any, &["-1", "32767"], &["32768"]),
            (Long, Rule::Range(-1, 9), &["-1", "9"], &["-2", "10", "1.5"]),
            (Int, Rule::DefaultOr(1, 9), &["-1", "1", "9"], &["0", "10"]),
            (
                Double,
                Rule::Fraction(0.0, 1.0),
                &["0", "0.5", "1", "0.5f", "1.D", "5e-1"],
                &["1.1", "NaN", "-0.1", "f", "0.5ff", "inf"],
            ),
            (String, Rule::OneOf(&["a", "b"]), &["a"], &["c", "a,b", "", "A"]),
            (String, Rule::OneOfAnyCase(&["a", "b"]), &["a", "B"], &["c", "a,b", ""]),
            (List, Rule::AnyOf(&["a", "b"]), &["", "a", "b, a", "a,a"], &["c", "a,", ",a", "a,,b"]),
            (List, Rule::Replicas, &["", "*", "0:1,1:2"], &["0", "0:", "a:1"]),
            (String, Rule::NonEmpty, &["x"], &[""]),
        ] {
            for value in good {
                assert_eq!(check("k", kind, rule, value), Ok(()), "{value}");
            }
            for value in bad {
                let refusal = check("k", kind, rule, value).expect_err(value);
                assert!(refusal.allowed.contains("allowed"), "{refusal:?}");
            }
        }
    }

    #[test]
    fn refusals_are_worded_as_tools_know_them() {
        for (kind, rule, value, message) in [
            (Kind::Long, Rule::Any, "x", "Invalid value x for configuration k: Not a number of type LONG"),
            (Kind::Int, Rule::Min(4), "3", "Invalid value 3 for configuration k: Value must be at least 4"),
            (Kind::Int, Rule::Range(1, 9), "10", "Invalid value 10 for configuration k: Value must be no more than 9"),
            (
                Kind::Int,
                Rule::DefaultOr(1, 9),
                "0",
                "Invalid value 0 for configuration k: Value must be between 1 and 9 or equal to -1",
            ),
            (
                Kind::Double,
                Rule::Fraction(0.0, 1.0),
                "2",
                "Invalid value 2.0 for configuration k: Value must be no more than 1",
            ),
            (
                Kind::List,
                Rule::AnyOf(&["a", "b"]),
                "a,c",
                "Invalid value c for configuration k: String must be one of: a, b",
            ),
            (Kind::List, Rule::AnyOf(&["a", "b"]), "a,", "Configuration 'k' values must not be empty."),
            (
                Kind::Boolean,
                Rule::Any,
                "yes",
                "Invalid value yes for configuration k: Expected value to be either true or false",
            ),
        ] {
            assert_eq!(check("k", kind, rule, value).expect_err(value).to_string(), message);
        }
    }

    #[test]
    fn values_are_shown_as_they_are_understood() {
        for (kind, value, expect) in [
            (Kind::Boolean, "TRUE", "true"),
            (Kind::Long, " +7 ", "7"),
            (Kind::List, " compact , delete,compact", "compact,delete"),
            (Kind::Double, "0.50", "0.50"),
            (Kind::String, " a b ", "a b"),
            (Kind::Int, "junk", "junk"),
        ] {
            assert_eq!(shown(kind, value), expect);
        }
    }
}
