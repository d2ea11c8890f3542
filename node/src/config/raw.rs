//! The settings as text, merged from all sources. Each remembers its origin, for errors and warnings.

use super::{ConfigError, Level, Notice, Origin, Transports, listeners, properties, tls};
use crate::start_args::StartArgs;
use broker::config::Values;
use broker::config::broker::{self as table, SettingStatus};
use broker::config::value::words_of;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::path::Path;

/// Keys that name the same setting, in order of precedence. `table::UNITS` has those that differ only in their unit.
const SYNONYMS: [&[&str]; 2] = [&["log.dirs", "log.dir"], &["node.id", "broker.id"]];

/// The value with the highest precedence for each key, and its origin.
#[derive(Debug, Default)]
pub(crate) struct RawConfig {
    pub(super) settings: BTreeMap<String, (String, Origin)>,
    pub(crate) transports: Transports,
}

impl RawConfig {
    pub(super) fn add_file(&mut self, path: &Path, bytes: &[u8], notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        let entries = properties::parse(bytes).map_err(|error| ConfigError::Syntax {
            path: path.to_owned(),
            line: error.line,
            what: error.to_string(),
        })?;
        let is_known = |key: &str| !matches!(table::classify(key, ""), Ok(SettingStatus::Unknown));
        if !entries.is_empty() && !entries.iter().any(|entry| is_known(&entry.key)) {
            let keys: Vec<&str> = entries.iter().take(3).map(|entry| entry.key.as_str()).collect();
            return Err(ConfigError::NotABrokers { path: path.to_owned(), keys: keys.join(", ") });
        }
        for entry in entries {
            let place = Origin::File { path: path.to_owned(), line: entry.line };
            let former = self.settings.insert(entry.key.clone(), (entry.value, place.clone()));
            if let Some((_, Origin::File { line, .. })) = former {
                let text = format!("already set on line {line}; this value overrides it");
                notices.push(Notice { level: Level::Warning, place, key: entry.key, text });
            }
        }
        Ok(())
    }

    pub(super) fn set(&mut self, key: impl Into<String>, value: impl Into<String>, place: Origin) {
        self.settings.insert(key.into(), (value.into(), place));
    }

    pub(super) fn add_overrides(&mut self, overrides: &[String]) -> Result<(), ConfigError> {
        for text in overrides {
            let pair = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
            let (key, value) =
                pair.filter(|(key, _)| !key.is_empty()).ok_or_else(|| ConfigError::Override(text.clone()))?;
            // An override must win even against a synonym that normally takes precedence.
            let others =
                SYNONYMS.iter().chain(&table::UNITS).filter(|keys| keys.contains(&key)).flat_map(|keys| keys.iter());
            for other in others.filter(|other| **other != key) {
                if self.origin(other) != Origin::Override {
                    self.settings.remove(*other);
                }
            }
            self.set(key, value, Origin::Override);
        }
        Ok(())
    }

    /// Adds the flags, which take precedence over everything. `--listen` also replaces the advertised listeners.
    pub(super) fn add_flags(&mut self, args: &StartArgs, notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        if let Some(listen) = &args.listen {
            if self.origin("advertised.listeners") == Origin::Override {
                let text = "--listen replaces it; use --override listeners=PLAINTEXT://HOST:PORT instead to keep both";
                notices.push(self.warning("advertised.listeners", text));
            }
            let kept = if args.controller.is_some() || args.join.is_some() {
                listeners::map_for_controllers(self)?
            } else {
                None
            };
            listeners::remove_replaced(self);
            self.settings.extend(kept.map(|map| ("listener.security.protocol.map".to_owned(), (map, Origin::Flag))));
            let listener = listeners::from_flag(listen).ok_or_else(|| ConfigError::Listen(listen.clone()))?;
            self.set("listeners", listener, Origin::Flag);
        }
        if let Some(dir) = &args.data_dir {
            self.set("log.dirs", dir.display().to_string(), Origin::Flag);
        }
        Ok(())
    }

    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(|(value, _)| value.as_str())
    }

    /// The items of a comma-separated list.
    pub(super) fn list(&self, key: &str) -> Vec<&str> {
        words_of(self.value(key).unwrap_or_default()).collect()
    }

    pub(crate) fn values(&self) -> Values {
        self.settings.iter().map(|(key, (value, _))| (key.clone(), value.clone())).collect_map()
    }

    pub(crate) fn has_quic_links(&self) -> bool {
        self.value(tls::LINKS).is_some_and(|word| word.trim() == "quic")
    }

    /// Whether the key has a non-empty value.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.value(key).is_some_and(|text| !text.is_empty())
    }

    /// `key` with the listener's prefix if that is set, and otherwise `key`. The prefix matches in any case: Kafka
    /// ignores one that is not in lower case, which leaves the listener unprotected.
    pub(crate) fn listener_key(&self, listener: &str, key: &str) -> String {
        let own = format!("listener.name.{listener}.{key}");
        self.settings.keys().rfind(|set| set.eq_ignore_ascii_case(&own)).map_or_else(|| key.to_owned(), String::clone)
    }

    pub(super) fn origin(&self, key: &str) -> Origin {
        self.settings.get(key).map_or(Origin::Default, |(_, place)| place.clone())
    }

    /// A number that was checked against its key's type; one that does not fit `T` counts as the default.
    pub(super) fn number<T: std::str::FromStr>(&self, key: &str) -> T {
        self.value(key).and_then(|text| text.parse().ok()).unwrap_or_else(|| table::default(key))
    }

    pub(super) fn optional<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.value(key).and_then(|text| text.parse().ok())
    }

    pub(crate) fn unexpected(&self, key: &str, expected: impl Into<String>) -> ConfigError {
        let value = redacted(key, self.value(key).unwrap_or_default()).to_owned();
        ConfigError::Value { place: self.origin(key), key: key.to_owned(), value, expected: expected.into() }
    }

    pub(crate) fn unusable(&self, key: &str, why: impl Into<String>) -> ConfigError {
        if self.value(key).is_none() && is_tls_or_sasl_key(key) {
            return ConfigError::Unset { key: key.to_owned(), why: why.into() };
        }
        let value = redacted(key, self.value(key).unwrap_or_default()).to_owned();
        ConfigError::Unfit { place: self.origin(key), key: key.to_owned(), value, why: why.into() }
    }

    pub(crate) fn refused(&self, key: &str, why: impl Into<String>) -> ConfigError {
        let value = redacted(key, self.value(key).unwrap_or_default()).to_owned();
        ConfigError::Refused { place: self.origin(key), key: key.to_owned(), value, why: why.into() }
    }

    pub(crate) fn warning(&self, key: &str, text: impl Into<String>) -> Notice {
        Notice { level: Level::Warning, place: self.origin(key), key: key.to_owned(), text: text.into() }
    }
}

/// A value for messages and logs, which must not contain secrets.
pub(super) fn redacted<'a>(key: &str, value: &'a str) -> &'a str {
    if table::is_secret(key) { "(secret)" } else { value }
}

/// Whether a key only configures TLS or SASL. Kafka ignores it unless a listener uses them.
pub(super) fn is_tls_or_sasl_key(key: &str) -> bool {
    let bare = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')).map_or(key, |(_, bare)| bare);
    bare.starts_with("ssl.") || bare.starts_with("sasl.") || bare.contains(".sasl.")
}
