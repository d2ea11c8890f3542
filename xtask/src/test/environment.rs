//! Keeps the caller's shell from changing what a tier checks. Variables that downloads and compilers need pass through.

use std::process::Command;

/// Beside the broker's own variables: options that select, shorten or rewrite tests, and the locale.
const PREFIXES: &[&str] = &["PYTEST_", "LOOM_", "SHUTTLE_", "LC_"];

const NAMES: &[&str] = &[
    // The first removes assertions; the second overrides the pinned clients.
    "PYTHONOPTIMIZE",
    "PYTHONPATH",
    // These change output that is parsed.
    "CLICOLOR_FORCE",
    "FORCE_COLOR",
    "LANGUAGE",
    "PY_COLORS",
    // Git sets these for hooks. They would lead a test's `git init` to the caller's repository.
    "GIT_DIR",
    "GIT_INDEX_FILE",
    "GIT_WORK_TREE",
];

/// These only say where files are.
const KEPT: &[&str] = &["KAFKA_CLIENTS_JAR", "RINGLOG_OLD_KAFKA", "RINGLOG_SCREENSHOTS", crate::arm64::TARGET_DIR];

/// The variables of this process that parts do not inherit.
pub(super) fn ignored() -> Vec<String> {
    std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|name| is_ignored(name)).collect()
}

pub(super) fn isolate(command: &mut Command) {
    for name in ignored() {
        command.env_remove(name);
    }
    command.env("LANG", "C.UTF-8");
}

fn is_ignored(name: &str) -> bool {
    let is_listed = NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    (is_listed || skips::configures_broker(name)) && !KEPT.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_ignored_and_download_options_are_kept() {
        for name in ["KAFKA_LOG_DIRS", "RINGLOG_BIN", "RINGLOG_CACHE", "PYTEST_ADDOPTS", "PYTHONOPTIMIZE"] {
            assert!(is_ignored(name), "{name}");
        }
        for name in ["PATH", "https_proxy", "PIP_INDEX_URL", "MAVEN_OPTS", "GIT_SSL_CAINFO", "RINGLOG_SCREENSHOTS"] {
            assert!(!is_ignored(name), "{name}");
        }
    }
}
