//! Typed access to client properties from a file and from options.

use crate::client::Settings;
use crate::failure::Failure;
use crate::io::Io;
use crate::options::KafkaArgs;
use crate::properties::Entry;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

/// Property values by key. The last value for a key wins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys {
    values: BTreeMap<String, String>,
    /// The `group.id` of the file, with which options must agree.
    pub(super) file_group: Option<String>,
}

impl Keys {
    /// Merges the entries of a file with `key=value` options, which override them. Keys common to all clients go to
    /// `settings`.
    pub(super) fn new(
        file: Vec<Entry>,
        options: &[String],
        settings: &mut Settings,
        known: &[&str],
        io: &mut Io<'_>,
    ) -> Result<Self, Failure> {
        let entries = pairs(options).into_iter().map(|(key, value)| Entry { line: 0, key, value }).collect();
        let (rest, notices) = settings.apply(entries, known)?;
        notices.into_iter().for_each(|notice| io.notice(notice));
        let file_group = file.iter().rfind(|entry| entry.key == "group.id").map(|entry| entry.value.clone());
        let values = file.into_iter().chain(rest).map(|entry| (entry.key, entry.value)).collect_map();
        Ok(Keys { values, file_group })
    }

    /// The settings and keys of one of Kafka's console tools. `older_config` stands in for `--command-config`.
    pub(super) fn load(
        mut cluster: KafkaArgs,
        older_config: Option<PathBuf>,
        options: &[String],
        known: &[&str],
        client_id: &str,
        io: &mut Io<'_>,
    ) -> Result<(Settings, Self), Failure> {
        cluster.command_config = cluster.command_config.or(older_config);
        let (mut settings, file) = cluster.settings(io, known)?;
        let keys = Keys::new(file, options, &mut settings, known, io)?;
        default_client_id(&mut settings, client_id);
        Ok((settings, keys))
    }

    /// Returns a copy with defaults for the keys that are not set.
    pub(super) fn with_defaults(&self, defaults: &[(&str, &str)]) -> Keys {
        let mut values = self.values.clone();
        for (key, value) in defaults.iter().filter(|(key, _)| self.text(key).is_none()) {
            values.insert((*key).to_owned(), (*value).to_owned());
        }
        Keys { values, file_group: self.file_group.clone() }
    }

    /// Every key with its value.
    pub(super) fn entries(&self) -> BTreeMap<String, String> {
        self.values.clone()
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// Parses the value of `key`, if it is set.
    ///
    /// # Errors
    /// The value does not parse. `expected` describes valid ones.
    pub(super) fn parsed<T: FromStr>(&self, key: &str, expected: &str) -> Result<Option<T>, Failure> {
        let Some(value) = self.text(key) else { return Ok(None) };
        value.trim().parse().map(Some).map_err(|_| invalid(key, value, expected))
    }

    pub(super) fn millis(&self, key: &str) -> Result<Option<Duration>, Failure> {
        Ok(self.parsed(key, "milliseconds, 0 or more")?.map(Duration::from_millis))
    }

    pub(super) fn is(&self, key: &str) -> Result<Option<bool>, Failure> {
        match self.text(key).map(|value| value.trim().to_ascii_lowercase()) {
            None => Ok(None),
            Some(value) if value == "true" => Ok(Some(true)),
            Some(value) if value == "false" => Ok(Some(false)),
            Some(value) => Err(invalid(key, &value, "true or false")),
        }
    }
}

/// The usage error for a property whose value is not `expected`.
pub(super) fn invalid(key: &str, value: &str, expected: &str) -> Failure {
    Failure::usage(format!("{key}={value} is invalid: expected {expected}"))
}

/// Parses `key=value` options. The value may be missing, or contain more equals signs.
pub(super) fn pairs(options: &[String]) -> BTreeMap<String, String> {
    let pair = |option: &String| match option.split_once('=') {
        Some((key, value)) => (key.to_owned(), value.to_owned()),
        None => (option.clone(), String::new()),
    };
    options.iter().map(pair).collect_map()
}

/// The properties of a reader or formatter. Options override the file.
pub(super) fn from_file_and_options(
    file: Option<&std::path::Path>,
    options: &[&[String]],
) -> Result<BTreeMap<String, String>, Failure> {
    let mut all: BTreeMap<String, String> = BTreeMap::new();
    if let Some(path) = file {
        all.extend(crate::client::read_file(path)?.into_iter().map(|entry| (entry.key, entry.value)));
    }
    options.iter().for_each(|options| all.extend(pairs(options)));
    Ok(all)
}

/// Prints a notice for each deprecated alias in use. An entry is (is given, old name, new name).
pub(super) fn note_aliases(aliases: &[(bool, &str, &str)], io: &mut Io<'_>) {
    for (_, old, new) in aliases.iter().filter(|(is_given, ..)| *is_given) {
        io.notice(format!("{old} is a deprecated alias of {new}"));
    }
}

/// Gives a tool its own client id, unless a property has set one.
pub(super) fn default_client_id(settings: &mut Settings, client_id: &str) {
    if settings.client_id == Settings::default().client_id {
        client_id.clone_into(&mut settings.client_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_their_types() {
        let options = ["a=1", "b", "c=x=y", "d=TRUE", "e=never"].map(str::to_owned);
        let keys = Keys { values: pairs(&options), file_group: None };
        assert_eq!((keys.text("a"), keys.text("b"), keys.text("c")), (Some("1"), Some(""), Some("x=y")));
        assert_eq!(keys.parsed::<i32>("a", "a number").expect("good"), Some(1));
        assert_eq!(keys.is("d").expect("good"), Some(true));
        assert_eq!(keys.is("zzz").expect("good"), None);
        let wrong = keys.is("e").expect_err("wrong");
        assert_eq!(wrong.message, "e=never is invalid: expected true or false");
        assert!(keys.millis("c").is_err());
    }
}
