//! JSON values as JSON Schema sees them: sets of types, exact numbers, and equality.

use crate::document::Json;
use std::cmp::Ordering;
use std::fmt;
use std::ops::BitAnd;

/// A set of types. A number is either an integer or a fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl Types {
    pub(super) const NONE: Types = Types(0);
    const NULL: Types = Types(1);
    const BOOLEAN: Types = Types(2);
    pub(super) const STRING: Types = Types(4);
    pub(super) const INTEGER: Types = Types(8);
    const FRACTION: Types = Types(16);
    pub(super) const NUMBER: Types = Types(8 | 16);
    pub(super) const ARRAY: Types = Types(32);
    pub(super) const OBJECT: Types = Types(64);
    pub(super) const ALL: Types = Types(127);

    const NAMES: [(&str, Types); 7] = [
        ("null", Types::NULL),
        ("boolean", Types::BOOLEAN),
        ("string", Types::STRING),
        ("number", Types::NUMBER),
        ("integer", Types::INTEGER),
        ("array", Types::ARRAY),
        ("object", Types::OBJECT),
    ];

    /// Reads the value of `type`. `None` if it is malformed.
    pub(super) fn parse(json: &Json) -> Option<Types> {
        let names = json.as_array().unwrap_or(std::slice::from_ref(json));
        names.iter().try_fold(Types::NONE, |all, name| {
            Some(all.with(Types::NAMES.iter().find(|it| Some(it.0) == name.as_str())?.1))
        })
    }

    /// The type of a value. It is both kinds of number if the exponent is too large to tell.
    pub(super) fn of(json: &Json) -> Types {
        match json {
            Json::Null => Types::NULL,
            Json::Bool(_) => Types::BOOLEAN,
            Json::Number(_) => match Number::parse(json) {
                Some(number) if number.exponent >= 0 => Types::INTEGER,
                Some(_) => Types::FRACTION,
                None => Types::NUMBER,
            },
            Json::String(_) => Types::STRING,
            Json::Array(_) => Types::ARRAY,
            Json::Object(_) => Types::OBJECT,
        }
    }

    pub(super) fn with(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }

    pub(super) fn without(self, other: Types) -> Types {
        Types(self.0 & !other.0)
    }

    pub(super) fn overlaps(self, other: Types) -> bool {
        self & other != Types::NONE
    }

    pub(super) fn has_several(self) -> bool {
        self.0.count_ones() > 1
    }

    pub(super) fn each(self) -> impl Iterator<Item = Types> {
        (0..7).map(|bit| Types(1 << bit)).filter(move |it| self.overlaps(*it))
    }
}

impl BitAnd for Types {
    type Output = Types;

    fn bitand(self, other: Types) -> Types {
        Types(self.0 & other.0)
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Types::ALL {
            return f.write_str("any type");
        }
        let other_number = if self.overlaps(Types::FRACTION) { Types::INTEGER } else { Types::NUMBER };
        let names = Types::NAMES.iter().filter(|it| self.overlaps(it.1) && it.1 != other_number);
        f.write_str(&names.map(|it| it.0).collect::<Vec<_>>().join(" or "))
    }
}

/// `digits` times ten to the power of `exponent`. A double cannot tell the bounds of a 64-bit integer from their neighbours.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Number {
    /// -1, 0 or 1.
    sign: i8,
    /// Without leading or trailing zeros.
    digits: String,
    exponent: i64,
}

impl Number {
    pub(super) fn parse(json: &Json) -> Option<Number> {
        let Json::Number(text) = json else { return None };
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let joined = format!("{whole}{fraction}");
        let padded = joined.trim_start_matches(['-', '0']);
        let digits = padded.trim_end_matches('0');
        if digits.is_empty() {
            return Some(Number { sign: 0, digits: String::new(), exponent: 0 });
        }
        let shift = (padded.len() - digits.len()) as i64 - fraction.len() as i64;
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + shift;
        Some(Number { sign: if text.starts_with('-') { -1 } else { 1 }, digits: digits.to_owned(), exponent })
    }

    pub(super) fn is_zero(&self) -> bool {
        self.sign == 0
    }

    pub(super) fn exceeds_one(&self) -> bool {
        *self > Number { sign: 1, digits: "1".to_owned(), exponent: 0 }
    }

    /// Whether `other` is a multiple of it. With more digits than fit in 64 bits, it divides only itself.
    pub(super) fn divides(&self, other: &Number) -> bool {
        let (Ok(divisor), Ok(zeros)) = (self.digits.parse::<u64>(), usize::try_from(other.exponent - self.exponent))
        else {
            return self == other;
        };
        // The divisor has fewer than 64 factors of 2 or 5, so more zeros change nothing.
        let digits = other.digits.bytes().map(|it| it - b'0').chain(std::iter::repeat_n(0, zeros.min(64)));
        digits.fold(0, |rest, digit| (10 * rest + u128::from(digit)) % u128::from(divisor)) == 0
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        let magnitude = |it: &Number| it.exponent + it.digits.len() as i64;
        let order = magnitude(self).cmp(&magnitude(other)).then_with(|| self.digits.cmp(&other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { order.reverse() } else { order })
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// One spelling for all values that are equal, such as `1` and `1.0`, or objects that differ in order.
pub(super) fn canonical(json: &Json) -> Json {
    match json {
        Json::Number(_) => Number::parse(json).map_or_else(
            || json.clone(),
            |it| Json::Number(format!("{}0{}e{}", if it.sign < 0 { "-" } else { "" }, it.digits, it.exponent)),
        ),
        Json::Array(items) => Json::Array(items.iter().map(canonical).collect()),
        Json::Object(members) => {
            let mut members: Vec<_> = members.iter().map(|(name, value)| (name.clone(), canonical(value))).collect();
            members.sort_by(|a, b| a.0.cmp(&b.0));
            Json::Object(members)
        }
        _ => json.clone(),
    }
}

/// The strings of an array, such as the value of `required`.
pub(super) fn names(list: Option<&Json>) -> impl Iterator<Item = &str> {
    list.and_then(Json::as_array).unwrap_or_default().iter().filter_map(Json::as_str)
}
