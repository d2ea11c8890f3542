//! JSON that keeps the order of members and the digits of numbers, which `serde_json::Value` does not.
//!
//! The features of `serde_json` that would keep them are global, and would change the output of every command.

use crate::limits::DEPTH_MAX;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::fmt;

/// A JSON value. `Display` prints it without whitespace.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Json {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number, as it was written.
    Number(String),
    /// A string.
    String(String),
    /// An array.
    Array(Vec<Json>),
    /// An object, in the order written. Names are unique: a repeated name keeps its first position and its last value, as in Jackson.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a document that nests at most [`DEPTH_MAX`] deep. The error has the line and column.
    pub fn parse(text: &str) -> Result<Json, String> {
        // Counting brackets is much faster than following them, and most documents have few.
        if text.matches('{').count() + text.matches('[').count() > DEPTH_MAX && depth(text) > DEPTH_MAX {
            return Err(format!("it nests deeper than {DEPTH_MAX} levels"));
        }

        // Reading an object's members also checks its syntax, which saves a pass.
        let parsed = if text.starts_with('{') {
            Json::from_object(text)
        } else {
            serde_json::from_str(text).and_then(Json::from_raw)
        };
        parsed.map_err(|error| error.to_string())
    }

    fn from_object(text: &str) -> serde_json::Result<Json> {
        let Members(members) = serde_json::from_str(text)?;
        let members = members.into_iter().map(|(name, raw)| Ok((name, Json::from_raw(raw)?)));
        Ok(Json::Object(members.collect::<serde_json::Result<_>>()?))
    }

    fn from_raw(raw: &RawValue) -> serde_json::Result<Json> {
        let text = raw.get();
        Ok(match text.as_bytes().first() {
            Some(b'n') => Json::Null,
            Some(b't' | b'f') => Json::Bool(text == "true"),
            Some(b'"') => Json::String(serde_json::from_str(text)?),
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(text)?;
                Json::Array(items.into_iter().map(Json::from_raw).collect::<Result<_, _>>()?)
            }
            Some(b'{') => Json::from_object(text)?,
            _ => Json::Number(text.to_owned()),
        })
    }

    /// The member with this name, if this is an object. The search is linear.
    pub fn get(&self, name: &str) -> Option<&Json> {
        self.as_object()?.iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// Roughly the length of its text, for charging work against a budget.
    pub(crate) fn size(&self) -> usize {
        2 + match self {
            Json::Null | Json::Bool(_) => 0,
            Json::Number(text) | Json::String(text) => text.len(),
            Json::Array(items) => items.iter().map(Json::size).sum(),
            Json::Object(members) => members.iter().map(|(name, value)| name.len() + value.size()).sum(),
        }
    }

    /// The members of an object.
    pub fn as_object(&self) -> Option<&[(String, Json)]> {
        if let Json::Object(members) = self { Some(members) } else { None }
    }

    /// The items of an array.
    pub fn as_array(&self) -> Option<&[Json]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    /// The text of a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// The value of a Boolean.
    pub fn as_bool(&self) -> Option<bool> {
        if let Json::Bool(value) = self { Some(*value) } else { None }
    }

    /// The value of a number that has no fraction or exponent, and fits.
    pub fn as_i64(&self) -> Option<i64> {
        if let Json::Number(digits) = self { digits.parse().ok() } else { None }
    }

    /// The nearest value of a number.
    pub fn as_f64(&self) -> Option<f64> {
        if let Json::Number(digits) = self { digits.parse().ok() } else { None }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |index: usize| if index == 0 { "" } else { "," };
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => write!(f, "{value}"),
            Json::Number(digits) => f.write_str(digits),
            Json::String(text) => f.write_str(&quoted(text)),
            Json::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", separator(index))?;
                }
                f.write_str("]")
            }
            Json::Object(members) => {
                f.write_str("{")?;
                for (index, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", separator(index), quoted(name))?;
                }
                f.write_str("}")
            }
        }
    }
}

/// The text as a JSON string.
pub fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The deepest nesting of brackets outside strings.
fn depth(text: &str) -> usize {
    let (mut depth, mut deepest, mut is_in_string) = (0_usize, 0, false);
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' if is_in_string => drop(bytes.next()),
            b'[' | b'{' if !is_in_string => depth += 1,
            b']' | b'}' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// An object's members in order, with their values unparsed.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let mut positions = HashMap::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            let position = *positions.entry(name.clone()).or_insert(self.0.len());
            match self.0.get_mut(position) {
                Some(member) => member.1 = value,
                None => self.0.push((name, value)),
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(text: &str) -> Result<String, String> {
        Json::parse(text).map(|json| json.to_string())
    }

    #[test]
    fn order_and_digits_are_kept() {
        let text = r#"{"z":1.50,"a":[true,null,"\"[",12345678901234567890123]}"#;
        assert_eq!(printed(&text.replace(',', " , ")).as_deref(), Ok(text));
    }

    #[test]
    fn a_repeated_name_keeps_its_first_position_and_last_value() {
        assert_eq!(printed(r#"{"a":1,"b":2,"a":3}"#).as_deref(), Ok(r#"{"a":3,"b":2}"#));
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(printed(&nested(DEPTH_MAX)).is_ok());
        assert!(printed(&nested(DEPTH_MAX + 1)).is_err_and(|error| error.contains("nests deeper")));
        assert!(printed(&format!("\"{}\"", nested(1000))).is_ok());
    }
}
