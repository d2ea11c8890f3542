//! Looks up settings in order of precedence: `listener.name.NAME.MECHANISM.KEY`, `listener.name.NAME.KEY`, `KEY`.

use crate::sasl::Mechanism;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// An invalid or missing setting. The error never includes the value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {why}")]
pub struct SettingError {
    /// The key as it was written, or as it should be written if it is missing.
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
    /// Java system properties, which a JVM would take from `-D` options.
    system_properties: Option<&'a BTreeMap<String, String>>,
}

impl<'a> Keys<'a> {
    /// The settings of a client.
    pub fn new(values: &'a BTreeMap<String, String>) -> Self {
        Keys { values, listener: None, mechanism: None, system_properties: None }
    }

    /// The settings of the listener `name`.
    pub fn of_listener(values: &'a BTreeMap<String, String>, name: &'a str) -> Self {
        Keys { listener: Some(name), ..Keys::new(values) }
    }

    /// Narrows a listener's settings to one SASL mechanism. Has no effect for a client.
    pub(crate) fn of_mechanism(self, mechanism: Mechanism) -> Self {
        Keys { mechanism: self.listener.map(|_| mechanism), ..self }
    }

    /// Adds Java system properties, which fill the placeholders of a JAAS file.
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

    /// `key` with the listener's prefix. For a client, `key` itself.
    pub fn own(self, key: &str) -> String {
        let Some(listener) = self.listener else { return key.to_owned() };
        let own = format!("listener.name.{}.{key}", listener.to_ascii_lowercase());
        // Match in any case. Kafka ignores a prefix that is not lowercase, which leaves the listener unsecured.
        self.values.keys().rfind(|set| set.eq_ignore_ascii_case(&own)).map_or(own, String::clone)
    }

    /// `key` with the prefixes of the listener and of one SASL mechanism.
    pub(crate) fn own_for(self, mechanism: Mechanism, key: &str) -> String {
        self.own(&format!("{}.{key}", mechanism.name().to_ascii_lowercase()))
    }

    /// The form of `key` that takes precedence.
    pub fn name(self, key: &str) -> String {
        let of_mechanism = self.mechanism.map(|it| self.own_for(it, key));
        let mut forms = of_mechanism.into_iter().chain([self.own(key)]);
        forms.find(|form| self.values.contains_key(form)).unwrap_or_else(|| key.to_owned())
    }

    /// The trimmed value of `key`, even if it is empty.
    pub fn raw(self, key: &str) -> Option<&'a str> {
        self.values.get(&self.name(key)).map(|value| value.trim())
    }

    /// The trimmed value of `key`, or `None` if it is unset or empty.
    pub fn get(self, key: &str) -> Option<&'a str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// The non-empty items of a comma-separated value.
    pub fn list(self, key: &str) -> Vec<&'a str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|word| !word.is_empty()).collect()
    }

    /// Parses the value as a number. Returns `default` if it is unset or empty.
    pub fn number<T: FromStr>(self, key: &str, default: T) -> Result<T, SettingError> {
        self.get(key).map_or(Ok(default), |text| text.parse().map_err(|_| self.error(key, "expected a whole number")))
    }

    /// Whether the value is `true`, ignoring case.
    pub fn is_on(self, key: &str) -> bool {
        self.get(key).is_some_and(|word| word.eq_ignore_ascii_case("true"))
    }

    /// Builds an error that names the effective form of `key`.
    pub fn error(self, key: &str, why: impl fmt::Display) -> SettingError {
        SettingError { key: self.name(key), why: why.to_string() }
    }
}
