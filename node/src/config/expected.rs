//! Describes a key's valid values, for the error message `expected …`.

use broker::config::broker::BrokerKey;
use broker::config::value::{Kind, Rule};

/// The values of `key`, e.g. `a whole number from 1 to 2147483647`.
pub(super) fn values_of(key: &BrokerKey) -> String {
    let whole = |least: i64, most: i64| format!("a whole number from {least} to {most}");
    let (least, most) = match key.kind {
        Kind::Boolean => return "true or false".to_owned(),
        Kind::Short => (i16::MIN.into(), i16::MAX.into()),
        Kind::Int => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    };
    match key.rule {
        Rule::Fraction(least, most) => format!("a number from {least} to {most}"),
        Rule::Any if key.kind == Kind::Double => "a number".to_owned(),
        Rule::Any if matches!(key.kind, Kind::Short | Kind::Int | Kind::Long) => whole(least, most),
        Rule::Any => "text".to_owned(),
        Rule::Min(least) => whole(least, most),
        Rule::Range(least, most) => whole(least, most),
        Rule::DefaultOr(least, most) => format!("-1 or {}", whole(least, most)),
        Rule::OneOf(words) | Rule::OneOfAnyCase(words) => format!("one of {}", words.join(", ")),
        Rule::AnyOf(words) => format!("a list with any of {}", words.join(", ")),
        Rule::Replicas => "* or a list of PARTITION:BROKER".to_owned(),
        Rule::NonEmpty => "text that is not empty".to_owned(),
    }
}
