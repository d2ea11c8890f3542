//! The log directories that `log.dirs`, `log.dir` and `metadata.log.dir` name.

use super::{ConfigError, Notice, Origin, RawConfig};
pub use node_storage::kafka_folder::read_by_kafka;
use std::path::{Path, PathBuf};

/// The default log directory.
const DEFAULT: &str = "ringlog-data";
/// Kafka's default log directory.
const KAFKA_DEFAULT: &str = "/tmp/kafka-logs";

/// The log directories, in order; at least one.
pub(super) fn data_dirs(raw: &RawConfig, notices: &mut Vec<Notice>) -> Result<Vec<PathBuf>, ConfigError> {
    check_literal(raw, "metadata.log.dir", metadata_dir(raw).as_slice(), notices)?;
    if raw.origin("log.dirs") == Origin::Flag {
        let dirs = Vec::from_iter(raw.value("log.dirs").map(PathBuf::from));
        return check_literal(raw, "log.dirs", &dirs, notices).map(|()| dirs);
    }
    let Some(key) = ["log.dirs", "log.dir"].into_iter().find(|key| raw.is_set(key)) else {
        return Ok(vec![default_dir(raw, Path::new(KAFKA_DEFAULT), Path::new(DEFAULT), notices)]);
    };
    let dirs: Vec<PathBuf> =
        raw.list(key).into_iter().map(|word| resolve_name_encoding(raw, key, word, notices)).collect();
    let twice = dirs.iter().enumerate().any(|(index, dir)| dirs[..index].contains(dir));
    if dirs.is_empty() || twice {
        return Err(raw.unexpected(key, "a list of directories, each once"));
    }
    check_literal(raw, key, &dirs, notices)?;
    Ok(dirs)
}

/// Rejects a path that was meant for a shell: the node would create a directory of that name, and an empty cluster in
/// it. One that exists was made on purpose or by an earlier start, and is used.
fn check_literal(raw: &RawConfig, key: &str, dirs: &[PathBuf], notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
    for (part, why) in dirs.iter().filter_map(|dir| shell_syntax(dir)) {
        let name = part.display();
        if !part.is_dir() {
            return Err(raw.unusable(key, format!("{why}. If a directory named `{name}` is meant, create it first")));
        }
        notices.push(raw.warning(key, format!("using the existing directory that is literally named `{name}`")));
    }
    Ok(())
}

/// The path up to its first component that looks like a comment, quotes, `~` or a variable, and what to do instead.
pub(crate) fn shell_syntax(path: &Path) -> Option<(PathBuf, &'static str)> {
    let is_variable = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || "_{(".contains(c));
    let mut part = PathBuf::new();
    for (index, component) in path.iter().enumerate() {
        part.push(component);
        let name = component.to_string_lossy();
        let why = if name.contains(" #") || name.contains("\t#") || (index == 0 && name.starts_with('#')) {
            "a comment must have a line of its own"
        } else if name.starts_with(['"', '\'']) {
            "quotes would be part of the name, so remove them"
        } else if index == 0 && name.starts_with('~') {
            "`~` is not expanded, so write the full path"
        } else if name.strip_prefix('$').is_some_and(is_variable) || name.contains("${") || name.contains("$(") {
            "variables are not expanded, so write the full path"
        } else {
            continue;
        };
        return Some((part, why));
    }
    None
}

/// The value of `metadata.log.dir`, unless `--data-dir` overrides it.
pub(super) fn metadata_dir(raw: &RawConfig) -> Option<PathBuf> {
    let word = raw.value("metadata.log.dir").map(str::trim).filter(|word| !word.is_empty());
    word.filter(|_| raw.origin("log.dirs") != Origin::Flag).map(PathBuf::from)
}

/// The log directory if none is configured. With a properties file it is Kafka's default, if that has data and
/// Ringlog's default does not exist.
fn default_dir(raw: &RawConfig, kafkas: &Path, ours: &Path, notices: &mut Vec<Notice>) -> PathBuf {
    let has_file = raw.settings.values().any(|(_, place)| matches!(place, Origin::File { .. }));
    if !has_file || ours.exists() || !kafkas.join("meta.properties").exists() {
        return ours.to_owned();
    }
    let text = format!("not set: the data in {}, Kafka's default, is used", kafkas.display());
    notices.push(raw.warning("log.dirs", text));
    kafkas.to_owned()
}

/// Kafka reads its file as ISO-8859-1, so `/data/für` in a UTF-8 file makes it write to `/data/fÃ¼r`. Whichever of the
/// two directories exists has the data.
fn resolve_name_encoding(raw: &RawConfig, key: &str, word: &str, notices: &mut Vec<Notice>) -> PathBuf {
    let (path, kafkas) = (PathBuf::from(word), read_by_kafka(word));
    if path == kafkas || path.exists() || !kafkas.exists() {
        return path;
    }
    let text = format!(
        "{word} does not exist, and {} does, which is how Kafka reads the name: its data is used",
        kafkas.display()
    );
    notices.push(raw.warning(key, text));
    kafkas
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use std::fs;

    /// The log directory that a UTF-8 file yields, and the number of notices.
    fn used(parent: &Path) -> (PathBuf, usize) {
        let text = format!("listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs={}/für", parent.display());
        let file = Some((Path::new("server.properties"), text.as_bytes()));
        let config = Config::from_parts(&crate::start_args::StartArgs::default(), file).expect("valid settings");
        (config.data_dirs[0].clone(), config.notices.len())
    }

    #[test]
    fn a_file_without_log_dirs_finds_kafkas_data() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let (kafkas, ours) = (parent.path().join("kafka-logs"), parent.path().join("ringlog-data"));
        let mut raw = RawConfig::default();
        let used = |raw: &RawConfig| default_dir(raw, &kafkas, &ours, &mut Vec::new());
        let file = Origin::File { path: PathBuf::from("server.properties"), line: 1 };
        raw.set("num.partitions", "1", file);
        assert_eq!(used(&raw), ours, "there is none");
        fs::create_dir(&kafkas).expect("new");
        fs::write(kafkas.join("meta.properties"), "version=1").expect("new");
        assert_eq!(used(&RawConfig::default()), ours, "without a file nothing is Kafka's");
        assert_eq!(used(&raw), kafkas);
        fs::create_dir(&ours).expect("new");
        assert_eq!(used(&raw), ours, "it was served before");
    }

    #[test]
    fn the_existing_directory_decides_the_encoding_of_its_name() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let (written, kafkas) = (parent.path().join("für"), parent.path().join("fÃ¼r"));
        assert_eq!(used(parent.path()), (written.clone(), 0), "a new directory");
        fs::create_dir(&kafkas).expect("new");
        assert_eq!(used(parent.path()), (kafkas, 1), "Kafka made it");
        fs::create_dir(&written).expect("new");
        assert_eq!(used(parent.path()), (written, 0));
    }
}
