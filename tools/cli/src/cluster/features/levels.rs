//! The features of Kafka 4.4.0, the names of the levels of `metadata.version`, and which levels a release has.

/// The feature whose levels have names.
pub(super) const METADATA: &str = "metadata.version";
/// The level of a new cluster.
pub(super) const DEFAULT: &str = "4.3-IV0";

/// The level of the first of [`NAMES`].
const FIRST: i16 = 7;
const NAMES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// A feature other than [`METADATA`].
pub(super) struct Feature {
    pub name: &'static str,
    /// For each level from 1 on, the level of [`METADATA`] from which a release has it.
    pub since: &'static [i16],
    /// The lowest level of [`METADATA`] at which it can be enabled.
    pub needs: Option<i16>,
}

impl Feature {
    /// Its level in the release with this level of [`METADATA`].
    pub(super) fn level_at(&self, metadata: i16) -> i16 {
        self.since.iter().map(|since| i16::from(*since <= metadata)).sum()
    }
}

/// In the order in which Kafka's tool prints them.
pub(super) const FEATURES: [Feature; 6] = [
    Feature { name: "kraft.version", since: &[21], needs: None },
    Feature { name: "transaction.version", since: &[24, 24], needs: None },
    Feature { name: "group.version", since: &[22], needs: None },
    Feature { name: "eligible.leader.replicas.version", since: &[26], needs: Some(23) },
    Feature { name: "share.version", since: &[28, 31], needs: None },
    Feature { name: "streams.version", since: &[29], needs: None },
];

/// The name of a level of [`METADATA`].
pub(super) fn name(level: i16) -> Option<&'static str> {
    (FIRST..).zip(NAMES).find(|(known, _)| *known == level).map(|(_, name)| name)
}

/// Formats a level for display.
pub(super) fn shown(feature: &str, level: i16) -> String {
    match feature {
        METADATA => name(level).map_or_else(|| format!("UNKNOWN {level}"), str::to_owned),
        _ => level.to_string(),
    }
}

/// Parses a release into its level of [`METADATA`]. Unlike `3.7-IV2`, `3.7` and `3.7.1` mean that release's last level.
pub(super) fn of_release(release: &str) -> Result<i16, String> {
    let short = release.match_indices('.').nth(1).map_or(release, |(at, _)| &release[..at]);
    let is_meant = |name: &str| name == short || name.split('-').next() == Some(short);
    let level = (FIRST..).zip(NAMES).filter(|(_, name)| is_meant(name)).map(|(level, _)| level).max();
    level.ok_or_else(|| format!("there is no release `{release}`; there are {}", NAMES.join(", ")))
}

/// The levels of the other features in the release with this level of [`METADATA`].
pub(super) fn defaults(metadata: i16) -> impl Iterator<Item = (&'static str, i16)> {
    FEATURES.iter().map(move |feature| (feature.name, feature.level_at(metadata)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_and_their_levels() {
        for (release, level) in
            [("3.3-IV3", 7), ("3.7-IV2", 17), ("3.7", 19), ("4.3.1", 30), ("4.4-IV0", 31), ("4.4", 33)]
        {
            assert_eq!(of_release(release), Ok(level), "{release}");
        }
        assert!(["", "3", "2.8", "4.5"].iter().all(|release| of_release(release).is_err()));
        assert_eq!([shown(METADATA, 30), shown(METADATA, 0), shown("x", 30)], [DEFAULT, "UNKNOWN 0", "30"]);
    }
}
