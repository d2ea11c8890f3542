//! The options with which `format` chooses a new cluster's feature levels. The node stores the result.

use super::levels::{self, METADATA};
use crate::failure::Failure;
use crate::io::Io;
use clap::Args;
use std::collections::BTreeMap;

/// It is recorded with the voters, not with the other features.
const KRAFT: &str = "kraft.version";

/// From this level of `metadata.version` on, brokers register the ids of their log directories.
const DIRECTORIES_SINCE: i16 = 17;

/// The feature levels of a new cluster.
#[derive(Clone, Debug, Args)]
pub struct InitialLevelArgs {
    /// A new cluster gets the feature levels of this Kafka release: 3.9, or 4.0-IV1 [default: 4.3].
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// A feature of a new cluster and its level, overriding the release's; may be repeated.
    #[arg(short, long, value_name = "NAME=LEVEL")]
    feature: Vec<String>,
}

impl InitialLevelArgs {
    /// Whether any level was chosen.
    pub fn is_given(&self) -> bool {
        self.release_version.is_some() || !self.feature.is_empty()
    }

    /// The levels as Kafka's formatter stores them: `metadata.version` first, and none at 0. Empty if none was chosen.
    ///
    /// An invalid choice gets a notice and the defaults, because release 0.3 accepted any value.
    pub fn levels(&self, io: &mut Io<'_>) -> Vec<(&'static str, i16)> {
        let levels = self.resolve(io).unwrap_or_else(|failure| {
            io.notice(format!("{}. The cluster gets the default feature levels", failure.message));
            Vec::new()
        });
        if levels.first().is_some_and(|(_, metadata)| *metadata < DIRECTORIES_SINCE) {
            io.notice("below release 3.7-IV2, the cluster cannot tell a replaced or unmounted disk from the original");
        }
        levels
    }

    fn resolve(&self, io: &mut Io<'_>) -> Result<Vec<(&'static str, i16)>, Failure> {
        if !self.is_given() {
            return Ok(Vec::new());
        }
        let mut chosen = BTreeMap::new();
        for text in &self.feature {
            let (name, level) = super::level(text).map_err(|why| Failure::usage(format!("--feature {text}: {why}")))?;
            if chosen.insert(name, level).is_some() {
                return Err(Failure::usage(format!("--feature {text}: this feature is named twice")));
            }
        }
        let metadata = self.metadata_level(chosen.remove(METADATA))?;

        let mut all = vec![(METADATA, metadata)];
        for feature in &levels::FEATURES {
            let (name, highest) = (feature.name, feature.level_at(i16::MAX));
            let explicit = chosen.remove(name);
            let level = explicit.unwrap_or_else(|| feature.level_at(metadata));
            if level > highest {
                return Err(Failure::usage(format!("--feature {name}={level}: the highest level is {highest}")));
            }
            if let Some(needed) = feature.needs.filter(|needed| level > 0 && metadata < *needed) {
                let release = levels::shown(METADATA, needed);
                return Err(Failure::usage(format!("--feature {name}={level} needs release {release} or later")));
            }
            if name != KRAFT && level > 0 {
                all.push((name, level));
            } else if name == KRAFT && explicit.is_some() {
                io.notice(format!("--feature {KRAFT} has no effect: the quorum sets that level itself"));
            }
        }

        match chosen.into_keys().next() {
            None => Ok(all),
            Some(name) => Err(Failure::usage(format!(
                "--feature: Kafka has no feature `{name}`; set others with `kafka-features upgrade` later"
            ))),
        }
    }

    /// The level of `metadata.version`, given the one that `--feature` names.
    fn metadata_level(&self, explicit: Option<i16>) -> Result<i16, Failure> {
        match (self.release_version.as_deref(), explicit) {
            (Some(_), Some(_)) => {
                Err(Failure::usage(format!("give --release-version or --feature {METADATA}, not both")))
            }
            (None, Some(level)) if levels::name(level).is_some() => Ok(level),
            (None, Some(level)) => Err(Failure::usage(format!("--feature {METADATA}={level}: there is no such level"))),
            (release, None) => levels::of_release(release.unwrap_or(levels::DEFAULT))
                .map_err(|why| Failure::usage(format!("--release-version: {why}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The levels, and the notices.
    fn resolve(release: Option<&str>, features: &[&str]) -> (Vec<(&'static str, i16)>, String) {
        let feature = features.iter().map(|it| (*it).to_owned()).collect();
        let args = InitialLevelArgs { release_version: release.map(str::to_owned), feature };
        let mut notices = Vec::new();
        let levels = args.levels(&mut Io::unwatched(&mut Vec::<u8>::new(), &mut notices));
        (levels, String::from_utf8(notices).unwrap())
    }

    #[test]
    fn features_override_the_levels_of_the_release() {
        assert!(resolve(None, &[]).0.is_empty());
        assert_eq!(resolve(Some("3.9"), &["kraft.version=1"]).0, [(METADATA, 21)]);
        assert_eq!(resolve(None, &["metadata.version=22"]).0, [(METADATA, 22), ("group.version", 1)]);
        assert_eq!(
            resolve(Some("4.0"), &["group.version=0", "share.version=1"]).0,
            [(METADATA, 25), ("transaction.version", 2), ("share.version", 1)]
        );
    }

    #[test]
    fn a_release_without_directory_ids_gets_a_notice() {
        assert!(resolve(Some("3.6"), &[]).1.contains("unmounted disk"));
        assert_eq!(resolve(Some("3.7"), &[]).1, "");
    }

    #[test]
    fn an_invalid_choice_gets_its_reason_and_the_defaults() {
        for (release, features, reason) in [
            (Some("2.8"), &[][..], "there is no release"),
            (None, &["group.version"][..], "expected a name and a number"),
            (None, &["group.version=2"][..], "the highest level is 1"),
            (None, &["group.version=0", "group.version=1"][..], "twice"),
            (None, &["groups.version=1"][..], "no feature `groups.version`"),
            (None, &["metadata.version=3"][..], "no such level"),
            (Some("4.0"), &["metadata.version=25"][..], "not both"),
            (Some("3.9"), &["eligible.leader.replicas.version=1"][..], "needs release 4.0-IV1"),
        ] {
            let (levels, notices) = resolve(release, features);
            assert!(levels.is_empty() && notices.contains(reason), "{notices}");
        }
    }
}
