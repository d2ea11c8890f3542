//! Feature levels: those of a new cluster, and UpdateFeatures.

use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::controller::elect::Election;
use crate::metadata::features::{
    self, ELR_SINCE, ELR_VERSION, GROUP_VERSION, GROUPS_SINCE, KRAFT_VERSION, RECORD_CHANGES, RINGLOG_VERSION,
    TIERED_STORAGE_SINCE,
};
use crate::metadata::record::{self, METADATA_VERSION};
use protocol::ErrorCode;
use protocol::messages::AbortTransactionRecord;

pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// The upgrade type of an UpdateFeatures request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl Plan {
    /// Aborts a metadata transaction that an earlier controller left open.
    pub fn abort_transaction(&mut self) {
        self.push(AbortTransactionRecord { reason: Some("another controller took over".into()) }.into());
    }

    /// A new active controller's first change, like Kafka's `ActivationRecordsGenerator`. It bootstraps an empty log,
    /// and elects leaders for the partitions that need one, in case the previous controller failed before it had done
    /// so.
    pub fn activate(&mut self) {
        self.bootstrap();
        self.detect_upgrade();
        self.elect_all(Election::ONLINE, |_| true);
    }

    /// Writes the initial feature levels and SCRAM credentials to an empty log.
    pub(crate) fn bootstrap(&mut self) {
        if self.image.metadata_version() == 0 {
            // Eligible leader replicas (KIP-966) stay disabled on a single node. They are of no use there, and would
            // allow `min.insync.replicas` to be set only cluster-wide.
            let elr = i16::from(self.image.settings().has_inter_broker_listener());
            let others = [(ELR_VERSION, elr)].into_iter().chain(record::GROUP_TYPE_FEATURES);
            for (name, default) in record::FEATURES.into_iter().chain(others) {
                let highest = if name == ELR_VERSION { elr } else { features::highest(name) };
                let chosen = features::bootstrap_level(&self.image.settings().statics, name);
                let level = chosen.map_or(default, |level| level.min(highest));
                // Like `kafka-storage format`, write no record for level 0. The exception is `group.version` at a
                // `metadata.version` where it defaults to 1: level 0 then means that the operator has disabled it,
                // which takes a record.
                if level > 0 || (name == GROUP_VERSION && self.image.metadata_version() >= GROUPS_SINCE) {
                    self.push_level(name, level);
                }
            }

            if let Some(level) = self.image.first_ringlog_version() {
                self.push_level(RINGLOG_VERSION, level);
            }
            self.add_bootstrap_scram_credentials();
        }
    }

    /// Sets a level that every registered node supports. A lower level is a safe downgrade.
    pub fn update_feature(&mut self, name: &str, level: i16) -> Result<(), Rejection> {
        let direction = if level < self.level(name) { Direction::SafeDowngrade } else { Direction::Upgrade };
        self.move_feature(name, level, direction)
    }

    /// Sets a level if it lies in the requested direction.
    pub(crate) fn move_feature(&mut self, name: &str, level: i16, direction: Direction) -> Result<(), Rejection> {
        // Only an explicit record of `group.version` 0 disables the consumer protocol, so a downgrade writes one even
        // if the level was never set.
        let current = self.level(name);
        let disables_groups = name == GROUP_VERSION && level == 0 && direction != Direction::Upgrade;
        if level == current && !disables_groups {
            return Ok(());
        }

        let reject = |message: String| Err(Rejection::new(ErrorCode::InvalidUpdateVersion, message));
        if let Err(reason) = self.check_support(name, level).and_then(|()| self.check_move(name, level, direction)) {
            return reject(format!("Invalid update version {level} for feature {name}. {reason}"));
        }
        if name == METADATA_VERSION && RECORD_CHANGES.iter().any(|change| (level + 1..=current).contains(change)) {
            let reason = if direction == Direction::UnsafeDowngrade {
                "Unsafe metadata downgrade is not supported in this version."
            } else {
                "Refusing to perform the requested downgrade because it might delete metadata information."
            };
            return reject(format!("Unsupported metadata.version downgrade from {current} to {level}. {reason}"));
        }

        self.push_level(name, level);
        self.elect_all(Election::ONLINE, |partition| partition.eligible_leader_replicas.is_some());
        Ok(())
    }

    /// Checks that this controller and all registered nodes support a level.
    fn check_support(&self, name: &str, level: i16) -> Result<(), String> {
        if level < 0 {
            return Err("A feature version cannot be less than 0.".to_owned());
        }
        let check = |role: &str, id: i32, range: Option<(i16, i16)>| match range.unwrap_or_default() {
            (min, max) if (min..=max).contains(&level) => Ok(()),
            (_, 0) => Err(format!("{role} {id} does not support this feature.")),
            (min, max) => Err(format!("{role} {id} only supports versions {min}-{max}")),
        };
        let own = features::finalizable().find(|(known, ..)| *known == name);
        check("Local controller", self.image.settings().node_id, own.map(|(_, min, max)| (min, max)))?;

        for (id, broker) in &self.image.members().brokers {
            let feature = broker.features.iter().find(|it| it.name == name);
            check("Broker", *id, feature.map(|it| (it.min_supported_version, it.max_supported_version)))?;
        }
        // This node's own registration may be one that Kafka left.
        for (id, controller) in
            self.image.members().controllers.iter().filter(|(id, _)| **id != self.image.settings().node_id)
        {
            let feature = controller.features.iter().find(|it| it.name == name);
            check("Controller", *id, feature.map(|it| (it.min_supported_version, it.max_supported_version)))?;
        }
        Ok(())
    }

    /// Checks that a supported level can be reached from the current one.
    fn check_move(&self, name: &str, level: i16, direction: Direction) -> Result<(), String> {
        let in_use = || {
            let reason = self.tiering_prevents_level(level).or_else(|| self.schemas_prevent_level(level));
            reason.or_else(|| self.history_prevents_level(level)).or_else(|| self.relay_prevents_level(level))
        };
        if let Some(reason) = (name == RINGLOG_VERSION).then(in_use).flatten() {
            return Err(reason);
        }

        let reason = if level < self.level(name) && direction == Direction::Upgrade {
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
             downgrade."
        } else if level > self.level(name) && direction != Direction::Upgrade {
            "Can't downgrade to a newer version."
        } else if name == RINGLOG_VERSION
            && level == 0
            && direction == Direction::SafeDowngrade
            && self.may_have_new_formats()
        {
            "Replication between regions may have stored data that the previous release misreads."
        } else if name == KRAFT_VERSION && (level == 0 || self.image.settings().cluster().has_quorum_address()) {
            // A standalone node, which has no controller address, may raise `kraft.version` directly, because it has no
            // other voters to wait for. Its voter set is written once a controller address is configured.
            "It rises by itself once all voters are Ringlogs that have reached the leader, and never falls."
        } else if name == ELR_VERSION && self.image.metadata_version() < ELR_SINCE {
            &format!("{name} could not be set to {level} because it depends on metadata.version level {ELR_SINCE}")
        } else {
            return Ok(());
        };
        Err(reason.to_owned())
    }

    /// A feature's finalized level, or 0 if it has none.
    pub fn level(&self, feature: &str) -> i16 {
        self.image.levels().find(|(name, _)| *name == feature).map_or(0, |(_, level)| level)
    }

    fn push_level(&mut self, name: &str, level: i16) {
        self.push(record::feature(name, level));
        if name == RINGLOG_VERSION {
            self.update_upgrade_pending();
            self.update_history_for_level();
        }
        if name == RINGLOG_VERSION && level < TIERED_STORAGE_SINCE {
            self.forget_tiered_topics();
        }
        if name == ELR_VERSION && level > 0 {
            self.pin_min_isr();
        }
    }

    /// With eligible leader replicas, all brokers must have the same `min.insync.replicas`, whatever their static
    /// configuration.
    pub(super) fn pin_min_isr(&mut self) {
        let before = self.image.clone();
        let has_own = |broker: &str| {
            before.configs(ResourceType::Broker, broker).is_some_and(|values| values.contains_key(MIN_ISR))
        };
        for broker in before.configured(ResourceType::Broker).filter(|broker| !broker.is_empty() && has_own(broker)) {
            self.push(record::config(ResourceType::Broker, broker, MIN_ISR, None));
        }
        if !has_own("") {
            let value = before.settings().statics.get(MIN_ISR).map_or("1", |value| value.trim());
            self.push(record::config(ResourceType::Broker, "", MIN_ISR, Some(value)));
        }
    }
}
