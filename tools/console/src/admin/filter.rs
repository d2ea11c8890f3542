//! Which records a search matches. A key or value that can be decoded is searched as its JSON.

use super::decoding::{Decoder, Part};
use crate::http::Request;
use client::failure::Failure;
use client::record::ConsumerRecord;
use memchr::memmem::Finder;
use serde_json::value::RawValue;
use std::cmp::Ordering;
use std::collections::HashMap;

/// A larger value matches no JSON path, because parsing it takes several times its size.
const JSON_BYTES_MAX: usize = 4 << 20;
/// An operator comes before any that is a prefix of it, because the first match wins.
const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("=", Operator::Equal),
    ("!=", Operator::NotEqual),
    (">=", Operator::Order(Ordering::is_ge)),
    (">", Operator::Order(Ordering::is_gt)),
    ("<=", Operator::Order(Ordering::is_le)),
    ("<", Operator::Order(Ordering::is_lt)),
];

/// Conditions that must all hold.
pub(super) struct Filter {
    key: Option<Finder<'static>>,
    value: Option<Finder<'static>>,
    /// A header name, and a substring of its value.
    header: Option<(String, Finder<'static>)>,
    field: Option<Field>,
    case: Case,
}

/// A JSON path as field names and array indexes, and the condition on the value at that path.
struct Field {
    steps: Vec<String>,
    condition: Option<(Operator, String)>,
}

#[derive(Clone, Copy)]
enum Operator {
    Equal,
    NotEqual,
    Order(fn(Ordering) -> bool),
}

/// Case sensitivity applies to values, never to the names of headers and fields.
#[derive(Clone, Copy, PartialEq)]
enum Case {
    Exact,
    Ignored,
}

impl Filter {
    pub(super) fn of(request: &Request) -> Result<Filter, Failure> {
        let case = match request.parameter("case").as_deref() {
            None | Some("exact") => Case::Exact,
            Some("ignore") => Case::Ignored,
            Some(other) => return Err(Failure::usage(format!("case: expected exact or ignore, got `{other}`"))),
        };
        let finder = |text: &str| Finder::new(&case.fold(text)).into_owned();

        let header = request.parameter("header").map(|text| {
            let (name, value) = text.split_once('=').unwrap_or((&text, ""));
            (name.to_owned(), finder(value))
        });
        let [key, value] = ["key", "value"].map(|name| request.parameter(name).as_deref().map(finder));
        let field = request.parameter("path").as_deref().map(Field::parse).transpose()?;
        Ok(Filter { key, value, header, field, case })
    }

    /// Decodes only what a condition needs, and only after the cheaper conditions have held.
    pub(super) fn matches(&self, record: &ConsumerRecord<'_>, decoder: &mut Decoder) -> bool {
        let has_header = self.header.as_ref().is_none_or(|(name, part)| {
            let mut named = record.headers.iter().filter(|(own, _)| own == name);
            named.any(|(_, value)| self.contains(value.as_deref().unwrap_or_default(), part))
        });
        if !has_header || self.key.as_ref().is_some_and(|it| !self.contains(&decoder.searched(record, Part::Key), it)) {
            return false;
        }
        if self.value.is_none() && self.field.is_none() {
            return true;
        }

        let value = decoder.searched(record, Part::Value);
        self.value.as_ref().is_none_or(|it| self.contains(&value, it))
            && self.field.as_ref().is_none_or(|it| it.matches(&value, self.case))
    }

    fn contains(&self, bytes: &[u8], part: &Finder<'_>) -> bool {
        match self.case {
            Case::Exact => part.find(bytes).is_some(),
            Case::Ignored => part.find(self.case.fold(&String::from_utf8_lossy(bytes)).as_bytes()).is_some(),
        }
    }
}

impl Case {
    fn fold(self, text: &str) -> String {
        match self {
            Case::Exact => text.to_owned(),
            // The lower case of sigma depends on its position in the word, which can differ between a text and a
            // substring.
            Case::Ignored => text.to_lowercase().replace('ς', "σ"),
        }
    }
}

impl Field {
    /// `$.a['b.c'][0]`, optionally followed by an operator and a value.
    fn parse(text: &str) -> Result<Field, Failure> {
        let invalid = || {
            let expected = "expected a path such as $.items[0].id, or $.items[0].id=7 with one of = != > >= < <=";
            Failure::usage(format!("{text}: {expected}"))
        };
        let (mut rest, mut steps) = (text.trim().trim_start_matches('$'), Vec::new());
        while !rest.is_empty() && !rest.starts_with(['=', '!', '<', '>']) {
            let (step, after) = if let Some(quoted) = rest.strip_prefix("['").or(rest.strip_prefix("[\"")) {
                quoted.split_once(&format!("{}]", &rest[1..2])).ok_or_else(invalid)?
            } else {
                let bare = rest.strip_prefix(['.', '[']).unwrap_or(rest);
                let (step, after) = bare.split_at(bare.find(['.', '[', ']', '=', '!', '<', '>']).unwrap_or(bare.len()));
                if step.trim().is_empty() || step.contains(['*', '?', '(']) {
                    return Err(invalid());
                }
                (step.trim(), after.strip_prefix(']').unwrap_or(after))
            };
            steps.push(step.to_owned());
            rest = after.trim_start();
        }
        if rest.is_empty() {
            return Ok(Field { steps, condition: None });
        }

        let split = OPERATORS.iter().find_map(|(sign, operator)| Some((*operator, rest.strip_prefix(*sign)?)));
        let (operator, operand) = split.ok_or_else(invalid)?;
        Ok(Field { steps, condition: Some((operator, operand.trim_start_matches('=').trim().to_owned())) })
    }

    /// An absent field matches no condition, not even `!=`.
    fn matches(&self, value: &[u8], case: Case) -> bool {
        fn child<'a>(outer: &'a RawValue, step: &String) -> Option<&'a RawValue> {
            if outer.get().starts_with('[') {
                serde_json::from_str::<Vec<&RawValue>>(outer.get()).ok()?.get(step.parse::<usize>().ok()?).copied()
            } else {
                serde_json::from_str::<HashMap<String, &RawValue>>(outer.get()).ok()?.remove(step)
            }
        }
        let whole = (value.len() <= JSON_BYTES_MAX).then(|| serde_json::from_slice::<&RawValue>(value).ok()).flatten();
        let Some(found) = whole.and_then(|whole| self.steps.iter().try_fold(whole, child)).map(RawValue::get) else {
            return false;
        };
        let Some((operator, operand)) = &self.condition else { return true };

        match operator {
            Operator::Equal => is_equal(found, operand, case),
            Operator::NotEqual => !is_equal(found, operand, case),
            Operator::Order(accepts) => compare(found, operand, case).is_some_and(*accepts),
        }
    }
}

fn is_equal(json: &str, operand: &str, case: Case) -> bool {
    // 7 equals 7.0, but every digit of a long number counts.
    let number = |text: &str| text.parse::<f64>().ok().filter(|_| text.len() < 16);
    let operand = case.fold(operand);
    case.fold(json) == operand
        || serde_json::from_str::<String>(json).is_ok_and(|text| case.fold(&text) == operand)
        || number(json).is_some_and(|it| Some(it) == number(&operand))
}

/// A number is also compared with strings of digits, which is how Protobuf's JSON has 64-bit integers. Other text is
/// compared with strings, which orders ISO dates.
fn compare(json: &str, operand: &str, case: Case) -> Option<Ordering> {
    let string = serde_json::from_str::<String>(json).ok();
    let text = string.as_deref().unwrap_or(json);
    if let (Ok(found), Ok(operand)) = (text.parse::<i128>(), operand.parse::<i128>()) {
        return Some(found.cmp(&operand));
    }
    match operand.parse::<f64>() {
        Ok(operand) if operand.is_finite() => text.parse::<f64>().ok()?.partial_cmp(&operand),
        _ => Some(case.fold(string.as_deref()?).cmp(&case.fold(operand.trim_matches('"')))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(value: &str, case: Case, matching: &[&str], others: &[&str]) {
        for (paths, expected) in [(matching, true), (others, false)] {
            for path in paths {
                assert_eq!(Field::parse(path).unwrap().matches(value.as_bytes(), case), expected, "{path}");
            }
        }
    }

    #[test]
    fn a_path_matches_only_the_field_that_it_names() {
        check(
            r#"{"a.b": 1, "a": {"b": 2}, "n": 7.0, "long": 123456789012345678901234, "list": [{"s": "x=y"}]}"#,
            Case::Exact,
            &["$['a.b']=1", "a.b == 2", "$.n=7", "$.long=123456789012345678901234", "$.list[0].s=x=y", "$.a"],
            &["$.a.b=1", "$.long=123456789012345678901235", "$.list[1]", "$.n.x"],
        );
        assert!(["$..n", "$.list[*]", "$['a", "$.n!1", "]"].into_iter().all(|path| Field::parse(path).is_err()));
    }

    #[test]
    fn comparisons_are_exact_for_long_integers_and_order_dates() {
        check(
            r#"{"id": 9007199254740993, "quoted": "10", "price": 2.5, "day": "2026-03-01", "none": null}"#,
            Case::Exact,
            &["id>9007199254740992", "quoted>9", "price <= 2.5", "price!=2", "day>=2026-02-28", "none!=1"],
            &["id<=9007199254740992", "price>2.5", "price!=2.50", "day>5", "none<1", "absent!=1", "price<x"],
        );
    }

    #[test]
    fn ignoring_case_applies_to_values_only() {
        check(r#"{"city": "KÖLN"}"#, Case::Ignored, &["city=köln"], &["CITY=köln", "city!=Köln"]);
        check(r#"{"city": "KÖLN"}"#, Case::Exact, &["city!=köln"], &["city=köln"]);
    }
}
