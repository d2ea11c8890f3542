//! The order of the groups in `engine/src/log`. A group may only name those before it, so there is no cycle, and only
//! the offline tools are above `LogSet`.

use super::broker::{exports, first_segments, words};
use super::read;
use std::collections::BTreeMap;
use std::path::Path;

const SOURCES: &str = "engine/src/log";

/// From the lowest layer up.
const ORDER: &str = "damage limits sharing shortage config event disk format kafka dirs write device read state \
    maintenance recovery set offline internal testing";

/// Describes every path that points upward, and every module that has no layer.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let sources = root.join(SOURCES);
    let module_root = read(&sources.join("mod.rs"))?;
    let exports = exports(&module_root);

    let mut problems = Vec::new();
    for path in crate::tidy::sources(&sources) {
        let file = path.strip_prefix(&sources).unwrap_or(&path).to_string_lossy();
        if file != "mod.rs" {
            problems.extend(violations(&file, &read(&path)?, &exports));
        }
    }
    problems.sort();
    problems.dedup();
    Ok(problems)
}

fn violations(file: &str, text: &str, exports: &BTreeMap<&str, &str>) -> Vec<String> {
    let layer = |group| ORDER.split(' ').position(|it| it == group);
    let group = words(file).next().unwrap_or_default();
    if layer(group).is_none() {
        return vec![format!("{SOURCES}/{group}: give this module a layer in xtask/src/layering/engine.rs")];
    }
    // Tests may use any layer.
    if file.ends_with("tests.rs") {
        return Vec::new();
    }

    let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
    let code = lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    let depth = file.trim_end_matches("/mod.rs").split('/').count();
    let code = code.replace(&"super::".repeat(depth), "crate::log::");
    let code = code.replace("crate::internal", "crate::log::internal");

    // A name that is neither a group nor exported by one would bypass the check, so it counts as upward.
    let upward = code.split("crate::log::").skip(1).flat_map(first_segments).filter_map(|name| {
        let target = exports.get(name).copied().unwrap_or(name);
        layer(target).is_none_or(|target| Some(target) > layer(group)).then(|| {
            format!(
                "{SOURCES}/{file}: `log::{name}` is in a layer above `{group}`; pass in what is needed, or move it down"
            )
        })
    });
    upward.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_upward_paths_are_violations() {
        let exports = exports("\npub use config::{LogConfig, LogId};\npub use set::LogSet;");
        for (file, text, count) in [
            ("read/reader.rs", "use crate::log::format::index::SegmentIndex;", 0),
            ("read/reader.rs", "use crate::log::{LogId, disk::names};", 0),
            ("read/reader.rs", "use super::set;", 0),
            ("read/reader.rs", "/// [`crate::log::LogSet`]\nmod tests {\n    use crate::log::LogSet;\n}", 0),
            ("recovery/data_dir.rs", "use crate::log::set::markers;", 1),
            ("recovery/mod.rs", "use super::LogSet;", 1),
            ("format/journal/block.rs", "use super::super::super::write::journal;", 1),
            ("write/writer.rs", "use crate::log::{LogConfig, state::Log, LogSet};", 2),
            ("write/writer.rs", "use crate::internal::Devices;", 1),
            ("limits.rs", "use super::*;", 1),
            ("unlisted.rs", "", 1),
        ] {
            assert_eq!(violations(file, text, &exports).len(), count, "{file}: {text}");
        }
    }
}
