//! Ringlog's loggers and their levels, which can be changed at run time (KIP-412). The levels apply to this process and
//! are not persisted. The controller's shard stores them, and the `node` crate applies them.

use std::collections::BTreeMap;

/// The name of the logger that all others fall back to.
pub const ROOT: &str = "root";

/// The crates that log. Each of them is a logger, and so is each of their modules.
pub const CRATES: &[&str] = &["broker", "engine", "node", "protocol", "transport_quic", "transport_tcp"];

/// A log level, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Everything.
    Trace,
    /// Details for developers.
    Debug,
    /// Normal events that are worth recording.
    Info,
    /// Problems that an operator should review.
    Warn,
    /// Problems that an operator must act on.
    Error,
    /// Disables logging. Ringlog has no fatal events: a process that cannot continue prints the reason as it exits.
    Fatal,
}

impl Level {
    /// All levels and their names, as Kafka lists them.
    const NAMES: [(&'static str, Level); 6] = [
        ("DEBUG", Level::Debug),
        ("ERROR", Level::Error),
        ("FATAL", Level::Fatal),
        ("INFO", Level::Info),
        ("TRACE", Level::Trace),
        ("WARN", Level::Warn),
    ];

    /// Parses an upper-case level name.
    pub fn of(name: &str) -> Option<Level> {
        Self::NAMES.into_iter().find(|(known, _)| *known == name).map(|(_, level)| level)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::NAMES.into_iter().find(|(_, level)| *level == self).map_or("", |(name, _)| name)
    }
}

/// Why a change of a log level is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoggerError {
    /// No logger has that name.
    #[error("Logger {0} does not exist!")]
    Unknown(String),
    /// No such level.
    #[error("Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid log levels are {}",
        Level::NAMES.map(|(name, _)| name).join(", "))]
    Level {
        /// The logger.
        logger: String,
        /// The requested level.
        level: String,
    },
    /// Too many loggers have their own level. Each one adds a check to every event.
    #[error("{SET_MAX} loggers have levels of their own already; delete one of these first")]
    TooMany,
    /// The root logger's level cannot be removed, because all others fall back to it.
    #[error("Removing the log level of the root logger is not allowed")]
    Root,
}

/// The levels of all loggers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loggers {
    root: Level,
    set: BTreeMap<String, Level>,
}

impl Default for Loggers {
    fn default() -> Self {
        Self { root: Level::Info, set: BTreeMap::new() }
    }
}

impl Loggers {
    /// The initial levels: the root logger's, and the overrides of other loggers.
    pub fn new(root: Level, set: BTreeMap<String, Level>) -> Self {
        Self { root, set }
    }

    /// The root's level.
    pub fn root(&self) -> Level {
        self.root
    }

    /// The level overrides of the other loggers, by name.
    pub fn set(&self) -> &BTreeMap<String, Level> {
        &self.set
    }

    /// Every listed logger, with its effective level.
    pub fn all(&self) -> impl Iterator<Item = (&str, Level)> {
        let more = self.set.keys().map(String::as_str).filter(|name| !CRATES.contains(name));
        std::iter::once(ROOT).chain(CRATES.iter().copied()).chain(more).map(|name| (name, self.level(name)))
    }

    /// A logger's effective level: its own, or else that of the nearest enclosing module, or else the root's.
    fn level(&self, name: &str) -> Level {
        let mut scopes = std::iter::successors(Some(name), |&scope| scope.rsplit_once("::").map(|(outer, _)| outer));
        scopes.find_map(|scope| self.set.get(scope)).copied().unwrap_or(self.root)
    }

    /// Returns a copy in which the logger `name` has this level.
    pub fn with(&self, name: &str, level: &str) -> Result<Self, LoggerError> {
        exists(name)?;
        let Some(level) = Level::of(level) else {
            return Err(LoggerError::Level { logger: name.to_owned(), level: level.to_owned() });
        };
        let mut next = self.clone();
        match name {
            ROOT => next.root = level,
            other if next.set.len() >= SET_MAX && !next.set.contains_key(other) => return Err(LoggerError::TooMany),
            other => {
                next.set.insert(other.to_owned(), level);
            }
        }
        Ok(next)
    }

    /// Returns a copy in which the logger `name` inherits its level.
    pub fn without(&self, name: &str) -> Result<Self, LoggerError> {
        exists(name)?;
        if name == ROOT {
            return Err(LoggerError::Root);
        }
        let mut next = self.clone();
        next.set.remove(name);
        Ok(next)
    }
}

/// Checks that a name is the root logger, a crate, or a well-formed module path in a crate.
fn exists(name: &str) -> Result<(), LoggerError> {
    let mut parts = name.split("::");
    let of_ours = parts.next().is_some_and(|first| CRATES.contains(&first));
    let is_module = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
    };
    let plausible = name.len() <= NAME_BYTES_MAX && of_ours && parts.all(is_module);
    if name == ROOT || plausible { Ok(()) } else { Err(LoggerError::Unknown(name.to_owned())) }
}

/// Longer than any path of modules.
const NAME_BYTES_MAX: usize = 128;

/// The most loggers that can have their own level. It exceeds the number of modules.
pub const SET_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_inherited_from_outside_in() {
        let loggers =
            Loggers::default().with("engine", "DEBUG").and_then(|next| next.with("engine::log::set", "TRACE"));
        let loggers = loggers.and_then(|next| next.with(ROOT, "WARN")).expect("all exist");
        for (name, level) in [
            ("broker", Level::Warn),
            ("engine", Level::Debug),
            ("engine::log", Level::Debug),
            ("engine::log::set", Level::Trace),
            ("engine::log::set::drive", Level::Trace),
        ] {
            assert_eq!(loggers.level(name), level, "{name}");
        }
        let listed: Vec<&str> = loggers.all().map(|(name, _)| name).collect();
        assert_eq!(listed.len(), 1 + CRATES.len() + 1, "{listed:?}");
        let back = loggers.without("engine::log::set").expect("it exists");
        assert_eq!(back.level("engine::log::set"), Level::Debug);
    }

    #[test]
    fn a_flood_of_names_is_stopped() {
        let mut loggers = Loggers::default();
        for number in 0..SET_MAX {
            loggers = loggers.with(&format!("engine::m{number}"), "DEBUG").expect("there is room");
        }
        assert_eq!(loggers.with("engine::one_more", "DEBUG"), Err(LoggerError::TooMany));
        assert!(loggers.with("engine::m0", "INFO").is_ok(), "one that is there may change");
    }

    #[test]
    fn refusals() {
        let loggers = Loggers::default();
        for (error, expect) in [
            (loggers.with("kafka", "INFO"), "Logger kafka does not exist!"),
            (loggers.with("engine::", "INFO"), "Logger engine:: does not exist!"),
            (loggers.without("x"), "Logger x does not exist!"),
            (loggers.without(ROOT), "Removing the log level of the root logger is not allowed"),
            (
                loggers.with(ROOT, "info"),
                "Cannot set the log level of root to info as it is not a supported log level. Valid log levels are DEBUG, \
                 ERROR, FATAL, INFO, TRACE, WARN",
            ),
        ] {
            assert_eq!(error.expect_err(expect).to_string(), expect);
        }
    }
}
