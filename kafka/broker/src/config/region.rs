//! The cluster-wide settings that hold a region's role and peer.

/// What all keys of regions begin with.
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
/// What the controller has to tell the operator about the other region.
pub const TROUBLE: &str = "region.trouble";
/// The progress or outcome of a failover's consistent cut.
pub const CUT: &str = "region.cut";
/// Which of ACLs, users and quotas are replicated. It is static, so that ALTER_CONFIGS is not enough to read or replace them.
pub(crate) const REPLICATE: &str = "region.replicate";
/// The principals that are exempt from that.
pub(crate) const LOCAL_PRINCIPALS: &str = "region.local.principals";
/// The words of [`REPLICATE`].
pub(crate) const REPLICATED_KINDS: [&str; 3] = ["acls", "users", "quotas"];

/// The part that a cluster plays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RegionRole {
    /// It takes records, and knows of no other region.
    #[default]
    First,
    /// It copies its peer's topics, and takes no records. A log that has what the peer lacks stands still.
    Follower,
    /// The same, but such a log is cut.
    Cutting,
    /// A follower that is promoted unless its peer's quorum answers.
    Promoting,
    /// It takes records, and has yet to make its peer a follower.
    Promoted,
    /// It takes no records and copies none, so that its follower can take its last ones.
    Yielding,
}

impl RegionRole {
    /// As [`ROLE`] has them.
    pub const WORDS: [&str; 5] = ["follower", "cutting", "promoting", "promoted", "yielding"];
    const NAMED: [RegionRole; 5] = [Self::Follower, Self::Cutting, Self::Promoting, Self::Promoted, Self::Yielding];

    /// By its word.
    pub fn of(word: Option<&str>) -> RegionRole {
        Self::WORDS
            .iter()
            .position(|known| Some(*known) == word.map(str::trim))
            .map_or(Self::First, |at| Self::NAMED[at])
    }

    /// Its word; the first region has none.
    pub fn word(self) -> Option<&'static str> {
        Self::NAMED.iter().position(|role| *role == self).map(|at| Self::WORDS[at])
    }

    /// Whether it refuses what would change its topics.
    pub fn is_read_only(self) -> bool {
        self.follows() || self == Self::Yielding
    }

    /// Whether it copies its peer's topics.
    pub fn follows(self) -> bool {
        matches!(self, Self::Follower | Self::Cutting | Self::Promoting)
    }
}
