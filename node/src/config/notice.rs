//! The warnings about settings that are logged at startup, and the origin of each setting.

#[doc(hidden)]
pub use crate::compat::in_notice::*;

use super::environment;
use crate::output;
use std::fmt;
use std::path::PathBuf;

/// Where a setting was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// In a file.
    File {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: usize,
    },
    /// By this environment variable.
    Variable(String),
    /// By `--override`.
    Override,
    /// By a dedicated flag, such as `--listen`.
    Flag,
    /// It is a default.
    Default,
}

impl Origin {
    /// The name of `key` in this source, such as `KAFKA_LOG_DIRS` for `log.dirs` in the environment.
    pub(super) fn spell(&self, key: &str) -> String {
        match self {
            Self::Variable(name) => environment::spell(name, key),
            _ => key.to_owned(),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Variable(name) => f.write_str(name),
            Self::Override => f.write_str("--override"),
            Self::Flag => f.write_str("command line"),
            Self::Default => f.write_str("default"),
        }
    }
}

/// What the operator should do about a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Nothing: the setting has no effect here, which is harmless.
    WithoutEffect,
    /// Check the setting.
    Warning,
}

/// A startup message about one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Its severity.
    pub level: Level,
    /// Where the setting was made.
    pub place: Origin,
    /// The key.
    pub key: String,
    /// The message.
    pub text: String,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place {
            Origin::Default => write!(f, "{}: {}", self.key, self.text),
            _ => write!(f, "{}: {}: {}", self.place, self.key, self.text),
        }
    }
}

/// Logs the notices. Each warning gets its own line, and the settings without effect share one.
pub fn log_all(notices: &[Notice]) {
    for notice in notices {
        match notice.level {
            Level::WithoutEffect => tracing::debug!("{notice}"),
            Level::Warning => warn(&notice.to_string()),
        }
    }
    if let Some(line) = without_effect(notices) {
        tracing::info!("{line}");
    }
}

/// Lines after the first are settings to paste into a file, so they bypass the log's escaping of line breaks. No client
/// chooses them.
fn warn(text: &str) {
    let (first, settings) = text.split_once('\n').unwrap_or((text, ""));
    tracing::warn!("{first}");
    if !settings.is_empty() && tracing::enabled!(tracing::Level::WARN) {
        output::err().print(format!("{settings}\n").as_bytes());
    }
}

/// The line that names every setting without effect, in the order of the file.
fn without_effect(notices: &[Notice]) -> Option<String> {
    let idle = notices.iter().filter(|notice| notice.level == Level::WithoutEffect);
    let mut named: Vec<(usize, String)> = idle
        .map(|notice| match &notice.place {
            Origin::File { line, .. } => (*line, format!("{} (line {line})", notice.key)),
            place => (0, format!("{} ({place})", notice.key)),
        })
        .collect();
    named.sort();
    let count = match named.len() {
        0 => return None,
        1 => "1 setting has".to_owned(),
        count => format!("{count} settings have"),
    };
    let names: Vec<String> = named.into_iter().map(|(_, name)| name).collect();
    Some(format!("{count} no effect here, and RUST_LOG=debug says why: {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_without_effect_shares_a_line() {
        let notice = |level, key: &str, place| Notice { level, place, key: key.to_owned(), text: "why".to_owned() };
        let line = |line| Origin::File { path: "f".into(), line };
        let mut notices = vec![notice(Level::Warning, "w", line(1))];
        assert_eq!(without_effect(&notices), None);
        notices.push(notice(Level::WithoutEffect, "b", line(10)));
        let one = "1 setting has no effect here, and RUST_LOG=debug says why: b (line 10)";
        assert_eq!(without_effect(&notices).as_deref(), Some(one));
        notices.push(notice(Level::WithoutEffect, "c", line(9)));
        notices.push(notice(Level::WithoutEffect, "a", Origin::Override));
        let all =
            "3 settings have no effect here, and RUST_LOG=debug says why: a (--override), c (line 9), b (line 10)";
        assert_eq!(without_effect(&notices).as_deref(), Some(all));
    }
}
