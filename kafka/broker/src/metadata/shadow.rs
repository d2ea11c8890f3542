//! Shadow topics: a follower region's replicas of its primary's `__transaction_state` and `__consumer_offsets`, under the primary's
//! topic ids. Only a failover reads them. Their private settings cannot be set by clients.

use super::region::{CUT, RegionRole};
use super::{MetadataImage, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicImage};
use protocol::internal::state;
use protocol::region::CUT_PENDING;
pub(crate) use protocol::region::{SHADOW_OFFSETS, SHADOW_TRANSACTIONS};

/// Each shadow topic, and the topic that it replicates.
pub(crate) const SHADOWS: [(&str, &str); 2] =
    [(SHADOW_TRANSACTIONS, TRANSACTIONS_TOPIC), (SHADOW_OFFSETS, OFFSETS_TOPIC)];
/// The hidden group whose offsets store the baseline, below which a failover revokes nothing.
pub(crate) const BASELINE_GROUP: &str = "__ringlog_region_baseline";

/// The primary's cluster id.
pub(crate) const SOURCE: &str = state::REGION_SOURCE;
/// How many baselines have been stored. As a topic setting it reaches every replica without reconfiguring other topics.
pub(crate) const BASELINES: &str = state::REGION_BASELINES;
/// A stalled partition that the last baseline has not waited for.
pub(crate) const WAIVED: &str = state::REGION_WAIVED;
/// Set while the primary is read-only for a switchover.
pub(crate) const SOURCE_YIELDS: &str = state::REGION_SOURCE_YIELDS;
/// On a primary's `__transaction_state`: a counter that rises whenever its followers have replicated everything before the last rise.
pub(crate) const ROUND: &str = state::REGION_ROUND;

pub(crate) fn is_shadow_name(name: &str) -> bool {
    SHADOWS.iter().any(|(shadow, _)| *shadow == name)
}

/// What the primary calls a topic of its follower.
pub(crate) fn name_in_primary(name: &str) -> &str {
    SHADOWS.iter().find(|(shadow, _)| *shadow == name).map_or(name, |(_, original)| original)
}

impl TopicImage {
    /// Whether this is a follower region's replica of its primary's `__transaction_state` or `__consumer_offsets`.
    pub(crate) fn is_shadow(&self) -> bool {
        is_shadow_name(&self.name) && self.overrides.contains_key(SOURCE)
    }
}

impl MetadataImage {
    pub(crate) fn shadow(&self, name: &str) -> Option<&TopicImage> {
        self.topic(name).map(|topic| &**topic).filter(|topic| topic.is_shadow())
    }

    /// [`BASELINES`]; `None` unless this region replicates a transaction log.
    pub(crate) fn baselines(&self) -> Option<u64> {
        let shadow = self.shadow(SHADOW_TRANSACTIONS).filter(|_| self.region_role().follows())?;
        Some(shadow.overrides.get(BASELINES).and_then(|count| count.parse().ok()).unwrap_or(0))
    }

    /// [`ROUND`]; `None` unless a follower replicates this region's transaction log.
    pub(crate) fn round(&self) -> Option<u64> {
        self.topic(TRANSACTIONS_TOPIC)?.overrides.get(ROUND)?.parse().ok()
    }

    /// A failover is granted, and replication has stopped so that the controller can find the cut.
    pub(crate) fn is_region_frozen(&self) -> bool {
        self.region_role() == RegionRole::Promoting && self.is_cut_pending()
    }

    pub(crate) fn is_cut_pending(&self) -> bool {
        self.region_value(CUT).is_some_and(|value| value.starts_with(CUT_PENDING))
    }
}
