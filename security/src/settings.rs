//! Which of a file's settings count: `listener.name.NAME.KEY` comes before `KEY`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// A setting that cannot be followed. It never holds a value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {why}")]
pub struct SettingError {
    /// As it was written, or would have to be.
    pub key: String,
    /// What is wrong, and what to do.
    pub why: String,
}

/// The settings of one listener, or of a client.
#[derive(Clone, Copy)]
pub struct Keys<'a> {
    values: &'a BTreeMap<String, String>,
    listener: Option<&'a str>,
}

impl<'a> Keys<'a> {
    /// A client's.
    pub fn new(values: &'a BTreeMap<String, String>) -> Self {
        Keys { values, listener: None }
    }

    /// Those of the listener of that name.
    pub fn of_listener(values: &'a BTreeMap<String, String>, name: &'a str) -> Self {
        Keys { values, listener: Some(name) }
    }

    /// The listener's own form of `key`; `key` itself for a client.
    pub fn own(self, key: &str) -> String {
        let Some(listener) = self.listener else { return key.to_owned() };
        let own = format!("listener.name.{}.{key}", listener.to_ascii_lowercase());
        // Kafka passes over a name that is not in lower case, and leaves the listener open.
        self.values.keys().rfind(|set| set.eq_ignore_ascii_case(&own)).map_or(own, String::clone)
    }

    /// The form of `key` that counts.
    pub fn name(self, key: &str) -> String {
        Some(self.own(key)).filter(|own| self.values.contains_key(own)).unwrap_or_else(|| key.to_owned())
    }

    /// Its value, be it empty.
    pub fn raw(self, key: &str) -> Option<&'a str> {
        self.values.get(&self.name(key)).map(|value| value.trim())
    }

    /// Its value, unless that is empty.
    pub fn get(self, key: &str) -> Option<&'a str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// The words of a list.
    pub fn list(self, key: &str) -> Vec<&'a str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|word| !word.is_empty()).collect()
    }

    /// Its number.
    pub fn number<T: FromStr>(self, key: &str, default: T) -> Result<T, SettingError> {
        self.get(key).map_or(Ok(default), |text| text.parse().map_err(|_| self.error(key, "expected a whole number")))
    }

    /// Whether it says `true`.
    pub fn is_on(self, key: &str) -> bool {
        self.get(key).is_some_and(|word| word.eq_ignore_ascii_case("true"))
    }

    /// The failure of `key`.
    pub fn error(self, key: &str, why: impl fmt::Display) -> SettingError {
        SettingError { key: self.name(key), why: why.to_string() }
    }
}
