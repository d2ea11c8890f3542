//! The order of the broker's top-level modules. A module may only name those before it, so there is no cycle, and no state machine
//! can name `Broker`, which is in `serve`.

use super::read;
use std::collections::BTreeMap;
use std::path::Path;

pub(super) const SOURCES: &str = "kafka/broker/src";

/// From the lowest layer up. `backup_stream` stands for `backup::stream`, which is below the partitions that feed it.
const ORDER: &str = "io random limits pattern loggers log_dirs config memory store client quota settings \
    metadata cores counters request access replication backup_stream partition connections controller hand_back \
    cluster relay coordinator share_state group txn share membership region backup fetcher serve internal compat testing";

/// Describes every path that points upward, and every module that has no layer.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let sources = root.join(SOURCES);
    let lib = read(&sources.join("lib.rs"))?;
    let exports = exports(&lib);

    let mut problems = Vec::new();
    for path in crate::tidy::sources(&sources) {
        let file = path.strip_prefix(&sources).unwrap_or(&path).to_string_lossy();
        if file != "lib.rs" {
            problems.extend(violations(&file, &read(&path)?, &exports));
        }
    }
    problems.sort();
    problems.dedup();
    Ok(problems)
}

/// The module behind each name that `lib.rs` re-exports.
pub(super) fn exports(lib: &str) -> BTreeMap<&str, &str> {
    let items = lib.split("\npub use ").skip(1).filter_map(|rest| rest.split(';').next());
    items.flat_map(|item| item.split(',').filter_map(|it| Some((words(it).last()?, words(item).next()?)))).collect()
}

fn violations(file: &str, text: &str, exports: &BTreeMap<&str, &str>) -> Vec<String> {
    let layer = |module| ORDER.split(' ').position(|it| it == module);
    let module =
        if file.starts_with("backup/stream/") { "backup_stream" } else { words(file).next().unwrap_or_default() };
    if layer(module).is_none() {
        return vec![format!("{SOURCES}/{module}: give this module a place in xtask/src/layering/broker.rs")];
    }
    // Tests may use any layer.
    if file.contains("/tests/") || file.ends_with("tests.rs") {
        return Vec::new();
    }

    let lines = text.lines().take_while(|line| *line != "mod tests {");
    // A module may re-export its old names, but not use them.
    let is_exempt = |line: &str| line.trim_start().starts_with("//") || line.starts_with("pub use crate::compat::");
    let code = lines.filter(|line| !is_exempt(line)).collect::<Vec<_>>().join("\n");
    let depth = file.trim_end_matches("/mod.rs").split('/').count();
    let code =
        code.replace(&"super::".repeat(depth), "crate::").replace("crate::backup::stream", "crate::backup_stream");

    let upward = code.split("crate::").skip(1).flat_map(first_segments).filter_map(|name| {
        let target = exports.get(name).copied().unwrap_or(name);
        (name == "*" || layer(target) > layer(module)).then(|| {
            format!("{SOURCES}/{file}: `crate::{name}` is in a layer above `{module}`; pass in what is needed, or move it down")
        })
    });
    upward.collect()
}

/// `a` for text that starts with `a::b`; `a` and `d` for `{a::{b, c}, d}`.
pub(super) fn first_segments(path: &str) -> Vec<&str> {
    let (mut segments, mut depth) = (Vec::from_iter(words(path).next()), 0);
    for (at, char) in path.char_indices() {
        depth += i32::from(char == '{') - i32::from(char == '}');
        if depth == 0 {
            break;
        }
        if depth == 1 && char == ',' && !path[at + 1..].trim_start().starts_with('}') {
            segments.extend(words(&path[at..]).next());
        }
    }
    segments
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|char: char| !char.is_alphanumeric() && !"_*".contains(char)).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_upward_paths_are_violations() {
        let exports = exports("\npub use io::{ConnId, Now};\npub use serve::api;\npub use serve::broker::Broker;");
        for (file, text, count) in [
            ("fetcher/mod.rs", "use crate::{Now, region::Peer};", 0),
            ("fetcher/mod.rs", "use crate::{io::{ConnId, Now},\n    Broker,\n};", 1),
            ("region/lead.rs", "crate::fetcher::ping(crate::api::KEY)", 2),
            ("region/lead.rs", "use super::super::serve;", 1),
            ("region/lead.rs", "use super::serve;", 0),
            ("region/mod.rs", "use super::Broker;", 1),
            ("quota.rs", "use crate::*;", 1),
            ("quota.rs", "/// [`crate::Broker`]\nmod tests {\n    use crate::Broker;\n}", 0),
            ("io.rs", "pub use crate::compat::in_io::*;\nuse crate::compat::in_root::Then;", 1),
            ("partition/backup.rs", "use crate::backup::stream::BackupStream;", 0),
            ("partition/backup.rs", "use crate::backup::points::RestorePoints;", 1),
            ("backup/stream/mod.rs", "use crate::partition::Partitions;", 1),
            ("backup/points/mod.rs", "use crate::region::checkpoint::Checkpoint;", 0),
            ("unlisted.rs", "", 1),
        ] {
            assert_eq!(violations(file, text, &exports).len(), count, "{file}: {text}");
        }
    }
}
