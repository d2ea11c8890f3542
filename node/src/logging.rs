//! Logging to standard error. An error needs action now, a warning needs attention, info is useful later, and debug and
//! trace are for developers.
//!
//! Logging never blocks: see [`output`]. `RUST_LOG` sets the initial levels, and clients can change them through the
//! `BROKER_LOGGER` config resource.

mod renamed;

use crate::output;
use broker::loggers::{Level, Loggers, ROOT};
use client::text::is_control;
use renamed::with_new_names;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io::IsTerminal;
use std::sync::{Mutex, OnceLock, PoisonError};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

/// The filter without `RUST_LOG`.
const DEFAULT: &str = "info";

/// The handle that replaces the process's filter, and the initial filter.
static FILTER: OnceLock<(reload::Handle<EnvFilter, Registry>, InitialFilter)> = OnceLock::new();

/// The levels after the last dynamic change.
static CHANGED: Mutex<Option<Loggers>> = Mutex::new(None);

/// The directives of `RUST_LOG`.
#[derive(Debug, Default)]
struct InitialFilter {
    loggers: Loggers,
    /// Directives for other crates, or with more than a level. Dynamic changes keep them.
    others: Vec<String>,
}

/// Formats an event's message and fields on one line. Clients choose names that appear there, and must not be able to
/// forge a line or control a terminal.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

struct Escaping<'a>(Writer<'a>);

impl Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        text.chars().try_for_each(|c| {
            if is_control(c) { write!(self.0, "{}", c.escape_default()) } else { self.0.write_char(c) }
        })
    }
}

/// Sends events to standard error, filtered by RUST_LOG.
pub fn init() {
    let (filter, rust_log, error) = match std::env::var("RUST_LOG") {
        Ok(text) => match EnvFilter::try_new(with_new_names(&text)) {
            Ok(filter) => (filter, text, None),
            Err(error) => {
                let error = format!("RUST_LOG={text}: {error}; using {DEFAULT}");
                (EnvFilter::new(DEFAULT), DEFAULT.to_owned(), Some(error))
            }
        },
        Err(_) => (EnvFilter::new(DEFAULT), DEFAULT.to_owned(), None),
    };
    let (filter, handle) = reload::Layer::new(filter);
    let shown = fmt::layer().with_writer(output::err).with_ansi(std::io::stderr().is_terminal()).with_target(false);
    tracing_subscriber::registry().with(filter).with(shown.fmt_fields(EscapedFields)).init();
    // A second call keeps the first filter.
    let _ = FILTER.set((handle, initial_filter(&rust_log)));
    if let Some(error) = error {
        tracing::warn!("{error}");
    }
}

/// The levels that the process started with.
pub fn loggers() -> Loggers {
    FILTER.get().map(|(_, initial_filter)| initial_filter.loggers.clone()).unwrap_or_default()
}

/// The current levels.
pub fn current() -> Loggers {
    CHANGED.lock().unwrap_or_else(PoisonError::into_inner).clone().unwrap_or_else(loggers)
}

/// Sets the levels. It has no effect before [`init`].
pub fn set(loggers: &Loggers) {
    let Some((handle, initial_filter)) = FILTER.get() else { return };
    *CHANGED.lock().unwrap_or_else(PoisonError::into_inner) = Some(loggers.clone());
    let text = directives(&initial_filter.others, loggers);
    match EnvFilter::try_new(with_new_names(&text)) {
        Ok(filter) => match handle.reload(filter) {
            Ok(()) => tracing::warn!("log levels were changed by a client: {text}"),
            Err(error) => tracing::warn!("log levels could not be changed: {error}"),
        },
        Err(error) => tracing::warn!("log levels were not changed: {text}: {error}"),
    }
}

/// Parses the directives of `RUST_LOG` that set the root level or the level of a Ringlog logger.
fn initial_filter(rust_log: &str) -> InitialFilter {
    let (mut root, mut set, mut others) = (None, BTreeMap::new(), Vec::new());
    for directive in rust_log.split(',').map(str::trim).filter(|directive| !directive.is_empty()) {
        let (name, level) = directive.split_once('=').unwrap_or((ROOT, directive));
        let level = Level::of(&level.to_ascii_uppercase()).or((level == "off").then_some(Level::Fatal));
        match level {
            Some(level) if name == ROOT => root = Some(level),
            Some(level) if Loggers::default().with(name, level.name()).is_ok() => {
                set.insert(name.to_owned(), level);
            }
            _ => others.push(directive.to_owned()),
        }
    }
    // If the filter sets no root level, the loggers that it does not name log only errors.
    InitialFilter { loggers: Loggers::new(root.unwrap_or(Level::Error), set), others }
}

fn directives(others: &[String], loggers: &Loggers) -> String {
    let own = loggers.set().iter().map(|(name, level)| format!("{name}={}", level_name(*level)));
    let all = std::iter::once(level_name(loggers.root()).to_owned()).chain(others.iter().cloned()).chain(own);
    all.collect::<Vec<_>>().join(",")
}

/// The name of a level in `RUST_LOG` syntax.
fn level_name(level: Level) -> &'static str {
    match level {
        Level::Trace => "trace",
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
        Level::Fatal => "off",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_change_keeps_the_other_directives_of_rust_log() {
        for (rust_log, changed, expect) in [
            ("info", ("engine", "DEBUG"), "info,engine=debug"),
            ("warn,engine=trace", ("root", "ERROR"), "error,engine=trace"),
            ("engine::log=debug", ("engine::log", "FATAL"), "error,engine::log=off"),
            ("info,h2=off,node[span]=debug", ("broker", "WARN"), "info,h2=off,node[span]=debug,broker=warn"),
            ("off", ("broker", "INFO"), "off,broker=info"),
        ] {
            let InitialFilter { loggers, others } = initial_filter(rust_log);
            let loggers = loggers.with(changed.0, changed.1).expect("it exists");
            let text = directives(&others, &loggers);
            assert_eq!(text, expect, "{rust_log}");
            assert!(EnvFilter::try_new(&text).is_ok(), "{text}");
        }
    }
}
