//! Decides how a node starts. [`Facts::gather`] reads the inputs, and everything else here is pure.

use crate::budget::{ShardBudget, TaskLimit};
use crate::cluster::join::Past;
use crate::config::Config;
use crate::format_state;
use crate::machine::Machine;
use crate::start_args::StartArgs;

/// What the command line, the configuration and the log directories say about the node's cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    /// How the log directories have been used so far.
    history: Past,
    /// The log directories were formatted with `kafka-storage format --standalone`.
    is_formatted_standalone: bool,
    /// The controller listener is [optional](standalone).
    is_controller_optional: bool,
    join: JoinFlag,
    has_controller_flag: bool,
    /// `controller.quorum.bootstrap.servers` is exactly the value of `--controller`.
    bootstraps_from_itself: bool,
    has_cluster_settings: bool,
    /// The settings name a controller listener, voters or bootstrap servers.
    has_quorum_address: bool,
    has_controller_listener: bool,
}

/// The forms of `--join`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinFlag {
    Absent,
    WithoutAddress,
    WithAddress,
}

/// The decisions of one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StartupPlan {
    pub(super) entry: ClusterEntry,
    pub(super) metadata_log: MetadataLog,
    pub(super) log_check: LogCheck,
    /// The node starts without its controller listener if that cannot be bound.
    pub(super) is_controller_optional: bool,
    /// Once the node serves, its controller listener is required at every later start.
    pub(super) removes_standalone_marker: bool,
}

/// Whether the node creates a cluster or joins one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterEntry {
    /// It is the only voter and contacts no other node. Its settings name only its own, optional, controller port.
    Standalone,
    /// It becomes or remains the only voter, unless a configured controller is already running.
    FirstVoter {
        /// It also checks that no running cluster has a voter at its controller address.
        probes_own_address: bool,
    },
    /// It belongs to the quorum of its settings. With empty log directories it first learns the cluster id there.
    Member {
        /// `--join` names a controller, so the cluster exists, and the node waits until that controller responds.
        waits_for_controller: bool,
    },
}

/// Whether the metadata log is replicated by a KRaft quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetadataLog {
    /// The log is private: only this node has a copy, and no other node can fetch it.
    Private,
    /// The log is private or new, and recovery converts it to a shared one.
    BecomesShared,
    /// The log is shared: it is a replica of the KRaft quorum's log.
    Shared,
}

/// How the metadata log is checked before recovery. Shard 0 would refuse the same logs, but only after recovery has
/// changed the log directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogCheck {
    Skip,
    /// A controller must be able to start from it.
    Startable,
    /// If the log is shared, this node must still be its only voter.
    OnlyVoter,
}

impl Facts {
    pub(super) fn gather(args: &StartArgs, config: &Config, is_controller_optional: bool) -> Facts {
        let bootstrap_servers = config.statics.get("controller.quorum.bootstrap.servers");
        Facts {
            history: Past::of(&config.data_dirs),
            is_formatted_standalone: format_state::is_standalone(&config.data_dirs),
            is_controller_optional,
            join: match &args.join {
                None => JoinFlag::Absent,
                Some(None) => JoinFlag::WithoutAddress,
                Some(Some(_)) => JoinFlag::WithAddress,
            },
            has_controller_flag: args.controller.is_some(),
            bootstraps_from_itself: args.controller.is_some() && bootstrap_servers == args.controller.as_ref(),
            has_cluster_settings: config.cluster.is_some(),
            has_quorum_address: config.shares_metadata_log(),
            has_controller_listener: config.controller().is_some(),
        }
    }

    /// Whether the node starts from a private metadata log: it has one, it was formatted with `--standalone`, or its
    /// own `--controller` address is the only controller that it knows.
    fn is_first_voter(self) -> bool {
        let knows_only_itself = self.bootstraps_from_itself && self.join == JoinFlag::Absent;
        let opens_listener = match self.join {
            JoinFlag::Absent => self.has_controller_flag,
            JoinFlag::WithoutAddress => true,
            JoinFlag::WithAddress => false,
        };

        match self.history {
            Past::Alone => true,
            Past::Unused => knows_only_itself || (opens_listener && self.is_formatted_standalone),
            Past::Member | Past::Joined | Past::Newer => false,
        }
    }
}

impl StartupPlan {
    pub(super) fn new(facts: Facts) -> StartupPlan {
        let entry = if facts.is_controller_optional && facts.history != Past::Joined {
            ClusterEntry::Standalone
        } else if facts.is_first_voter() {
            ClusterEntry::FirstVoter { probes_own_address: facts.has_controller_flag }
        } else {
            ClusterEntry::Member { waits_for_controller: facts.join == JoinFlag::WithAddress }
        };

        let metadata_log = match entry {
            ClusterEntry::Member { .. } if facts.has_cluster_settings => MetadataLog::Shared,
            _ if facts.has_quorum_address => MetadataLog::BecomesShared,
            _ => MetadataLog::Private,
        };

        let log_check = match metadata_log {
            _ if facts.is_controller_optional => LogCheck::OnlyVoter,
            MetadataLog::Shared if facts.has_controller_listener => LogCheck::Startable,
            _ => LogCheck::Skip,
        };

        StartupPlan {
            entry,
            metadata_log,
            log_check,
            is_controller_optional: facts.is_controller_optional,
            removes_standalone_marker: facts.has_quorum_address && !facts.is_controller_optional,
        }
    }
}

/// The value of `--shards`, or else one shard per core, as far as the memory and the task limit allow.
pub(super) fn shard_count(requested: Option<u16>, machine: &Machine, tasks: TaskLimit) -> usize {
    let fitting = ShardBudget::shards_max(machine.memory_bytes).min(tasks.shards_max());
    requested.map_or(machine.parallelism().min(fitting), usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A first start without flags or cluster settings.
    const SINGLE: Facts = Facts {
        history: Past::Unused,
        is_formatted_standalone: false,
        is_controller_optional: false,
        join: JoinFlag::Absent,
        has_controller_flag: false,
        bootstraps_from_itself: false,
        has_cluster_settings: false,
        has_quorum_address: false,
        has_controller_listener: false,
    };
    const BROKER: Facts = Facts { has_cluster_settings: true, has_quorum_address: true, ..SINGLE };
    const CONTROLLER: Facts = Facts { has_controller_listener: true, ..BROKER };
    /// `--controller HOST:PORT` and nothing else.
    const FLAG: Facts = Facts { has_controller_flag: true, bootstraps_from_itself: true, ..CONTROLLER };
    const FORMATTED: Facts = Facts { is_formatted_standalone: true, ..CONTROLLER };
    const OPEN: Facts = Facts { is_controller_optional: true, ..FORMATTED };
    const CLOSED: Facts = Facts { is_controller_optional: true, is_formatted_standalone: true, ..SINGLE };

    #[test]
    fn each_kind_of_start_has_its_plan() {
        use ClusterEntry::Standalone;
        use JoinFlag::{WithAddress, WithoutAddress};
        use LogCheck::{OnlyVoter, Skip, Startable};
        use MetadataLog::{BecomesShared, Private, Shared};
        let [first, probing] = [false, true].map(|probes_own_address| ClusterEntry::FirstVoter { probes_own_address });
        let [member, waiting] = [false, true].map(|waits_for_controller| ClusterEntry::Member { waits_for_controller });
        let used = |facts: Facts, history| Facts { history, ..facts };
        let joining = |facts: Facts, join| Facts { join, ..facts };

        #[rustfmt::skip]
        let cases = [
            // Facts                                 Entry       Metadata log   Check      Removes the marker
            (SINGLE,                                (member,     Private,       Skip,      false)),
            (used(SINGLE, Past::Alone),             (first,      Private,       Skip,      false)),
            (BROKER,                                (member,     Shared,        Skip,      true)),
            (joining(BROKER, WithAddress),          (waiting,    Shared,        Skip,      true)),
            (CONTROLLER,                            (member,     Shared,        Startable, true)),
            (joining(CONTROLLER, WithoutAddress),   (member,     Shared,        Startable, true)),
            (used(CONTROLLER, Past::Member),        (member,     Shared,        Startable, true)),
            (used(CONTROLLER, Past::Alone),         (first,      BecomesShared, Skip,      true)),
            (FLAG,                                  (probing,    BecomesShared, Skip,      true)),
            (used(FLAG, Past::Alone),               (probing,    BecomesShared, Skip,      true)),
            (used(FLAG, Past::Joined),              (member,     Shared,        Startable, true)),
            (joining(FLAG, WithAddress),            (waiting,    Shared,        Startable, true)),
            (joining(FORMATTED, WithoutAddress),    (first,      BecomesShared, Skip,      true)),
            (joining(FORMATTED, WithAddress),       (waiting,    Shared,        Startable, true)),
            (OPEN,                                  (Standalone, BecomesShared, OnlyVoter, false)),
            (used(OPEN, Past::Joined),              (member,     Shared,        OnlyVoter, false)),
            (CLOSED,                                (Standalone, Private,       OnlyVoter, false)),
            (used(CLOSED, Past::Joined),            (member,     Private,       OnlyVoter, false)),
        ];
        for (facts, expected) in cases {
            let StartupPlan { entry, metadata_log, log_check, removes_standalone_marker, .. } = StartupPlan::new(facts);
            assert_eq!((entry, metadata_log, log_check, removes_standalone_marker), expected, "{facts:?}");
        }
    }

    #[test]
    fn the_tightest_limit_decides_the_shard_count_unless_it_is_given() {
        for (requested, quota, memory_mib, tasks, expected) in [
            (None, None, 8192, usize::MAX, 16),
            (None, Some(2), 8192, usize::MAX, 2),
            (None, None, 512, usize::MAX, 3),
            (None, None, 8192, 48, 4),
            (Some(32), Some(2), 512, 48, 32),
        ] {
            let machine = Machine { cores: (0..16).collect(), quota, memory_bytes: memory_mib << 20 };
            assert_eq!(shard_count(requested, &machine, TaskLimit(tasks)), expected, "{machine:?}, {tasks} tasks");
        }
    }
}
