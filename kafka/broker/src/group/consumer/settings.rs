//! The broker's `group.consumer.*` settings. Those that a group may override are in `config::group`.

use super::assignor::Assignor;
use crate::settings::BrokerSettings;

/// The directions in which a group with members may migrate between the protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MigrationPolicy {
    /// From classic to consumer.
    pub(crate) upgrades: bool,
    /// From consumer to classic.
    pub(crate) downgrades: bool,
}

impl MigrationPolicy {
    /// Whether members of the two protocols may never share a group.
    pub(crate) fn is_disabled(self) -> bool {
        !self.upgrades && !self.downgrades
    }

    /// The policy with this name, ignoring case. An unknown name gives Kafka's default.
    fn named(name: &str) -> Self {
        let is = |word: &str| name.trim().eq_ignore_ascii_case(word);
        let none = is("disabled");
        MigrationPolicy { upgrades: !none && !is("downgrade"), downgrades: !none && !is("upgrade") }
    }
}

/// `group.consumer.*`.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerSettings {
    /// `group.consumer.reconciliation.heartbeat.interval.ms`.
    pub(crate) reconciliation_interval_ms: u64,
    /// `group.consumer.max.size`.
    pub(crate) members_max: usize,
    /// `group.consumer.assignors`, the default first.
    pub(crate) assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`.
    pub(crate) migration: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub(crate) regex_refresh_interval_ms: u64,
}

impl ConsumerSettings {
    /// The first configured assignor.
    pub(crate) fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }

    /// The names of the configured assignors, for the error message about an unsupported one.
    pub(crate) fn assignor_names(&self) -> String {
        self.assignors.iter().map(|assignor| assignor.name()).collect::<Vec<_>>().join(", ")
    }
}

impl From<&BrokerSettings> for ConsumerSettings {
    fn from(settings: &BrokerSettings) -> Self {
        let ms =
            |key: &str, default: u64| settings.statics.get(key).and_then(|v| v.trim().parse().ok()).unwrap_or(default);
        let assignors = settings
            .statics
            .get("group.consumer.assignors")
            .map(|list| list.split(',').filter_map(|name| Assignor::configured(name.trim())).collect::<Vec<_>>());
        let policy = settings.statics.get("group.consumer.migration.policy");
        ConsumerSettings {
            reconciliation_interval_ms: ms("group.consumer.reconciliation.heartbeat.interval.ms", 500),
            members_max: usize::try_from(ms("group.consumer.max.size", i32::MAX as u64)).unwrap_or(usize::MAX),
            assignors: assignors.filter(|list| !list.is_empty()).unwrap_or(vec![Assignor::Uniform, Assignor::Range]),
            migration: MigrationPolicy::named(policy.map_or("bidirectional", String::as_str)),
            regex_refresh_interval_ms: ms("group.consumer.regex.refresh.interval.ms", 600_000),
        }
    }
}
