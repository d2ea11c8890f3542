//! Which of a file's settings count: `listener.name.NAME.KEY` comes before `KEY`, and `listener.name.NAME.MECHANISM.KEY` before both.

use crate::sasl::Mechanism;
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
    /// The SASL mechanism whose settings are read.
    mechanism: Option<Mechanism>,
    /// What `-D` would have given the JVM.
    system_properties: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Keys<'a> {
    /// A client's.
    pub fn new(values: &'a BTreeMap<String, String>) -> Self {
        Keys { values, listener: None, mechanism: None, system_properties: None }
    }

    /// Those of the listener of that name.
    pub fn of_listener(values: &'a BTreeMap<String, String>, name: &'a str) -> Self {
        Keys { listener: Some(name), ..Keys::new(values) }
    }

    /// The same for one SASL mechanism of the listener.
    pub(crate) fn of_mechanism(self, mechanism: Mechanism) -> Self {
        Keys { mechanism: self.listener.map(|_| mechanism), ..self }
    }

    /// The same with Java's system properties, which fill the placeholders of a JAAS file.
    pub fn with_system_properties(self, properties: &'a BTreeMap<String, String>) -> Self {
        Keys { system_properties: Some(properties), ..self }
    }

    pub(crate) fn system_property(self, name: &str) -> Option<&'a str> {
        self.system_properties?.get(name).map(String::as_str)
    }

    /// Every key that is set, as it is written.
    pub(crate) fn names(self) -> impl Iterator<Item = &'a str> {
        self.values.keys().map(String::as_str)
    }

    /// The listener's own form of `key`; `key` itself for a client.
    pub fn own(self, key: &str) -> String {
        let Some(listener) = self.listener else { return key.to_owned() };
        let own = format!("listener.name.{}.{key}", listener.to_ascii_lowercase());
        // Kafka passes over a name that is not in lower case, and leaves the listener open.
        self.values.keys().rfind(|set| set.eq_ignore_ascii_case(&own)).map_or(own, String::clone)
    }

    /// The listener's own form of `key` for one SASL mechanism.
    pub(crate) fn own_for(self, mechanism: Mechanism, key: &str) -> String {
        self.own(&format!("{}.{key}", mechanism.name().to_ascii_lowercase()))
    }

    /// The form of `key` that counts.
    pub fn name(self, key: &str) -> String {
        let of_mechanism = self.mechanism.map(|it| self.own_for(it, key));
        let mut forms = of_mechanism.into_iter().chain([self.own(key)]);
        forms.find(|form| self.values.contains_key(form)).unwrap_or_else(|| key.to_owned())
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
