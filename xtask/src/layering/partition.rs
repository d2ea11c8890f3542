//! The boundary between the core of the broker's `partition` module and its features. `partition/features.rs` describes it.

use super::broker::{SOURCES, words};
use super::read;
use std::path::Path;

/// The limit on the methods of `Partitions`, so that the next feature becomes a machine of its own too.
const METHODS_MAX: usize = 200;

/// Each feature's machine, and the path of its code.
const FEATURES: &[(&str, &str)] = &[
    ("TierReads", "partition/remote/read/"),
    ("Tiering", "partition/remote/"),
    ("BackupWriter", "partition/backup.rs"),
    ("RestorePoints", "backup/"),
    ("Audits", "partition/audit/"),
    ("Repairs", "partition/repair/"),
    ("Regions", "partition/region/"),
];

/// The only file of the core that may name the machines.
const MEETING_POINT: &str = "partition/features.rs";

/// Describes every name that crosses the boundary, and too many methods.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let sources = root.join(SOURCES);
    let mut files = Vec::new();
    for path in crate::tidy::sources(&sources) {
        files.push((path.strip_prefix(&sources).unwrap_or(&path).to_string_lossy().into_owned(), read(&path)?));
    }
    Ok(violations(&files))
}

fn violations(files: &[(String, String)]) -> Vec<String> {
    let (mut problems, mut method_count) = (Vec::new(), 0);
    for (file, text) in files.iter().filter(|(file, _)| !file.contains("/tests/") && !file.ends_with("tests.rs")) {
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        let code = Vec::from_iter(lines.filter(|line| !line.trim_start().starts_with("//")));
        method_count += count_methods(&code);
        let names = |name: &str| code.iter().any(|line| names(line, name));

        let feature = FEATURES.iter().find(|(_, path)| file.starts_with(path));
        if feature.is_some() && names("Partitions") {
            problems
                .push(format!("{SOURCES}/{file}: a feature names `Partitions`; use `Replicas`, or add a `FollowUp`"));
        }
        if feature.is_some() && code.iter().any(|line| line.contains(".queues")) {
            problems.push(format!("{SOURCES}/{file}: a feature uses the core's queues; add a command to `Replicas`"));
        }
        if file.starts_with("partition/") && file != MEETING_POINT {
            for (machine, _) in FEATURES.iter().filter(|it| Some(*it) != feature && names(it.0)) {
                problems
                    .push(format!("{SOURCES}/{file}: names `{machine}`; report a `Change`, or see {MEETING_POINT}"));
            }
        }
    }

    if method_count > METHODS_MAX {
        problems.push(format!(
            "`Partitions` has {method_count} methods, and may have {METHODS_MAX}; give a feature a machine of its own, as in \
             {SOURCES}/{MEETING_POINT}"
        ));
    }
    problems
}

/// Whether the line has `name` outside of strings, and not as an enum's variant.
fn names(line: &str, name: &str) -> bool {
    let is_variant = |rest: &str| rest.starts_with('(');
    let is_word = |char: char| char.is_alphanumeric() || char == '_';
    line.split('"').step_by(2).any(|code| {
        code.match_indices(name).any(|(at, _)| {
            let rest = &code[at + name.len()..];
            !code[..at].ends_with(is_word) && !rest.starts_with(is_word) && !is_variant(rest)
        })
    })
}

/// Counts the functions in the `impl` blocks of `Partitions`. It relies on rustfmt's indentation.
fn count_methods(code: &[&str]) -> usize {
    let (mut count, mut is_inside) = (0, false);
    for line in code {
        if line.starts_with("impl") {
            is_inside = names(line, "Partitions");
        } else if *line == "}" {
            is_inside = false;
        } else if is_inside && !line.starts_with("     ") {
            count += usize::from(words(line).any(|word| word == "fn"));
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(files: &[(&str, &str)]) -> usize {
        violations(&Vec::from_iter(files.iter().map(|(file, text)| ((*file).to_owned(), (*text).to_owned())))).len()
    }

    #[test]
    fn the_core_and_its_features_meet_in_one_file() {
        for (file, text, expected) in [
            ("partition/repair/passes.rs", "use crate::partition::{PartitionKey, Partitions};", 1),
            ("partition/backup.rs", "fn drive(core: &mut super::Partitions<S>) {}", 1),
            ("backup/points/mod.rs", "use crate::partition::Partitions as Core;", 1),
            ("partition/region/mod.rs", "self.replicas.queues.outputs.clear();", 1),
            ("partition/remote/verify.rs", "use crate::partition::repair::Repairs;", 1),
            ("partition/remote/read/mod.rs", "use super::Tiering;", 1),
            ("partition/fetch/mod.rs", "Tiering::new(state)", 1),
            ("partition/features.rs", "impl Partitions<S> { Tiering::new(Repairs::new()) }", 0),
            ("partition/remote/link.rs", "RemoteCall::Tiering(call), TieringCall, Tiering<'_, S>", 0),
            ("partition/repair/mod.rs", "/// [`Partitions`]\nwarn!(\"Partitions wait\");", 0),
            ("partition/repair/mod.rs", "mod tests {\n    use crate::partition::Partitions;\n}", 0),
            ("partition/remote/tests/reads.rs", "use crate::partition::Partitions;", 0),
        ] {
            assert_eq!(count(&[(file, text)]), expected, "{file}: {text}");
        }
    }

    #[test]
    fn the_methods_of_all_files_count_against_the_limit() {
        let block = |name: &str, count: usize| {
            let method = "    pub(in crate::partition) fn a() {\n        fn nested() {}\n    }\n";
            format!("impl<S: Storage> {name}<S> {{\n{}}}\nfn free() {{}}\n", method.repeat(count))
        };
        let most = block("Partitions", METHODS_MAX - 1) + &block("Partition", 5);
        for (more, expected) in [(1, 0), (2, 1)] {
            assert_eq!(count(&[("partition/mod.rs", &most), ("serve/host.rs", &block("Partitions", more))]), expected);
        }
    }
}
