//! The cluster-wide settings that hold a region's role and peer.

/// The prefix of all region keys.
pub const PREFIX: &str = protocol::internal::state::REGION_PREFIX;
/// The key of the [`RegionRole`].
pub const ROLE: &str = "region.role";
/// Brokers of the other region.
pub const PEER: &str = "region.peer";
/// Its cluster id.
pub const PEER_ID: &str = "region.peer.id";
/// Its brokers as the controller has discovered them: `CLUSTER_ID/ID@HOST:PORT,…`.
pub const PEER_BROKERS: &str = "region.peer.brokers";
/// Hashes of the groups whose settings a follower has copied, so that it knows them from its own after a restart.
pub(crate) const COPIED_GROUPS: &str = "region.copied.groups";
/// See [`crate::metadata::region`].
pub const GENERATION: &str = "region.generation";
/// The controller's message to the operator about a problem with the other region.
pub const TROUBLE: &str = "region.trouble";
/// The progress or outcome of a failover's consistent cut.
pub const CUT: &str = "region.cut";
/// Which of ACLs, users and quotas are replicated. It is static, so that ALTER_CONFIGS is not enough to read or replace them.
pub(crate) const REPLICATE: &str = "region.replicate";
/// The principals that are exempt from that.
pub(crate) const LOCAL_PRINCIPALS: &str = "region.local.principals";
/// The valid items of [`REPLICATE`].
pub(crate) const REPLICATED_KINDS: [&str; 3] = ["acls", "users", "quotas"];

/// A cluster's role in cross-region replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RegionRole {
    /// It accepts writes, and follows no other region.
    #[default]
    First,
    /// It replicates its peer's topics, and rejects writes. Replication stops for a log with records that the peer
    /// lacks.
    Follower,
    /// Like `Follower`, but such a log is truncated.
    Cutting,
    /// A follower that is promoted unless its peer's quorum responds.
    Promoting,
    /// It accepts writes, and has yet to make its peer a follower.
    Promoted,
    /// It neither accepts writes nor replicates, so that its follower can catch up.
    Yielding,
}

impl RegionRole {
    /// The valid values of [`ROLE`].
    pub const WORDS: [&str; 5] = ["follower", "cutting", "promoting", "promoted", "yielding"];
    const NAMED: [RegionRole; 5] = [Self::Follower, Self::Cutting, Self::Promoting, Self::Promoted, Self::Yielding];

    /// Parses a value of [`ROLE`].
    pub fn of(word: Option<&str>) -> RegionRole {
        Self::WORDS
            .iter()
            .position(|known| Some(*known) == word.map(str::trim))
            .map_or(Self::First, |at| Self::NAMED[at])
    }

    /// Its value of [`ROLE`]; `None` for the default role.
    pub fn word(self) -> Option<&'static str> {
        Self::NAMED.iter().position(|role| *role == self).map(|at| Self::WORDS[at])
    }

    /// Whether it rejects changes to its topics.
    pub fn is_read_only(self) -> bool {
        self.follows() || self == Self::Yielding
    }

    /// Whether it replicates its peer's topics.
    pub fn follows(self) -> bool {
        matches!(self, Self::Follower | Self::Cutting | Self::Promoting)
    }
}
