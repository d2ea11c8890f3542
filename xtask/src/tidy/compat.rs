//! Replaced names and forms live in each crate's `compat` module, and nothing else uses them.
//!
//! The compiler reports the use of a deprecated item. This check makes sure that the report is not silenced, and that no path
//! leads into `compat` except a re-export.

/// Files that define or construct a released type whose deprecated part cannot move to `compat`.
const RELEASED_TYPES_IN: &[&str] = &[
    // A released method of the test double returns a reference to a deprecated type.
    "kafka/broker/src/testing/store.rs",
    // The snapshot writer shares private functions with the current code.
    "kafka/node-storage/src/metadata_log/snapshots.rs",
    // Public fields.
    "node/src/cluster/dial.rs",
    "node/src/store/log.rs",
    "node/src/store/mod.rs",
    // The simulator's old entry points, and their re-export.
    "testing/sim/src/campaign.rs",
    "testing/sim/src/cluster/mod.rs",
];

/// Describes every violation in the file `name`, which is relative to the workspace.
pub(super) fn violations(name: &str, text: &str) -> Vec<String> {
    // Integration tests check the released interfaces, and this crate quotes them.
    let is_compat = name.contains("/compat/") || name.ends_with("/compat.rs");
    if is_compat || !name.contains("/src/") || name.starts_with("xtask/") {
        return Vec::new();
    }

    let mut problems = Vec::new();
    let mut is_in_lint_attribute = false;
    for (number, line) in (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.starts_with("//")) {
        // rustfmt breaks a long attribute into several lines.
        is_in_lint_attribute |= line.starts_with('#') && (line.contains("allow(") || line.contains("expect("));
        let lints = line.split('"').next().unwrap_or_default();
        if is_in_lint_attribute && has_word(lints, "deprecated") && !RELEASED_TYPES_IN.contains(&name) {
            problems
                .push(format!("{name}:{number}: allows `deprecated`; use the replacement, or move this to `compat`"));
        }
        is_in_lint_attribute &= !line.ends_with(']');

        if line.contains("compat::") && has_word(line, "compat") && !line.starts_with("pub use ") {
            problems.push(format!("{name}:{number}: uses `compat`, which other modules may only re-export"));
        }
    }
    problems
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|found| found == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_compat_may_use_what_is_deprecated() {
        for (name, text, count) in [
            ("a/src/b.rs", "#![allow(deprecated)]", 1),
            ("a/src/b.rs", "    #[expect(unused, deprecated, reason = \"old\")]", 1),
            ("a/src/b.rs", "#[cfg_attr(test, allow(deprecated))]", 1),
            ("a/src/b.rs", "#[expect(\n    deprecated,\n    reason = \"old\"\n)]\nlet deprecated = 1;", 1),
            ("a/src/b.rs", "#[expect(unused, reason = \"deprecated\")]\n#[deprecated]", 0),
            ("a/src/b.rs", "use crate::compat::Old;\nlet old = compat::make();", 2),
            ("a/src/b.rs", "pub use crate::compat::in_b::*;\n// compat::Old\nuse api_compat::check;", 0),
            ("a/src/compat.rs", "#![allow(deprecated)]", 0),
            ("a/src/compat/b.rs", "use crate::compat::Old;", 0),
            ("a/tests/b.rs", "#![allow(deprecated)]", 0),
            (RELEASED_TYPES_IN[0], "#![allow(deprecated)]\nuse crate::compat::Old;", 1),
        ] {
            assert_eq!(violations(name, text).len(), count, "{name}: {text}");
        }
    }
}
