//! Feature levels: those that a cluster begins with, and changes of them.

use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::controller::elect::Election;
use crate::metadata::features::{self, ELR_SINCE, ELR_VERSION, KRAFT_VERSION};
use crate::metadata::record::{self, METADATA_VERSION};
use protocol::ErrorCode;
use protocol::messages::AbortTransactionRecord;

pub(super) const MIN_ISR: &str = "min.insync.replicas";

impl Plan {
    /// Takes back a transaction that an earlier controller left open.
    pub fn abort_transaction(&mut self) {
        self.push(AbortTransactionRecord { reason: Some("another controller took over".into()) }.into());
    }

    /// What a controller does first: it gives an empty log its levels, and completes the elections of its predecessor.
    pub fn activate(&mut self) {
        if self.image.metadata_version() == 0 {
            record::FEATURES
                .into_iter()
                .chain([(ELR_VERSION, 1)])
                .for_each(|(name, level)| self.push_level(name, level));
            self.add_kafkas_first_users();
        }
        self.elect_all(Election::AsNeeded, |_| true);
    }

    /// Sets a level that every registered node has.
    pub fn update_feature(&mut self, name: &str, level: i16) -> Result<(), Rejection> {
        let refuse = |why: &str| {
            let message = format!("Invalid update version {level} for feature {name}. {why}");
            Err(Rejection::new(ErrorCode::InvalidUpdateVersion, message))
        };
        let members = self.image.members();
        // What a Kafka has registered in the log of a node that is alone is history.
        let broker = members.brokers.values().filter(|_| !self.image.is_alone()).find(|broker| {
            !features::has(
                broker.features.iter().map(|it| (&*it.name, it.min_supported_version, it.max_supported_version)),
                name,
                level,
            )
        });
        let controller = members.controllers.values().filter(|_| !self.image.is_alone()).find(|node| {
            !features::has(
                node.features.iter().map(|it| (&*it.name, it.min_supported_version, it.max_supported_version)),
                name,
                level,
            )
        });
        if level == self.level(name) {
            return Ok(());
        } else if !features::has(features::SUPPORTED, name, level)
            || (self.image.is_alone() && name != features::TRANSACTION_VERSION)
        {
            return refuse("The controller does not support this version.");
        } else if let Some(id) = broker.map(|it| it.broker_id).or(controller.map(|it| it.controller_id)) {
            return refuse(&format!("Node {id} does not support this version."));
        } else if name == KRAFT_VERSION {
            return refuse(
                "It rises by itself once all voters are Ringlogs that have reached the leader, and never falls.",
            );
        } else if name == METADATA_VERSION && level < self.level(name) {
            return refuse("The records that were written cannot be taken back.");
        } else if name == ELR_VERSION && self.image.metadata_version() < ELR_SINCE {
            return refuse(&format!("It needs metadata.version {ELR_SINCE}."));
        }
        self.push_level(name, level);
        if !self.image.is_alone() {
            self.elect_all(Election::AsNeeded, |partition| partition.eligible_leader_replicas.is_some());
        }
        Ok(())
    }

    /// The level that is in force.
    pub fn level(&self, feature: &str) -> i16 {
        self.image.levels().find(|(name, _)| *name == feature).map_or(0, |(_, level)| level)
    }

    /// With eligible leader replicas all brokers have one `min.insync.replicas`, whatever their files say.
    fn push_level(&mut self, name: &str, level: i16) {
        self.push(record::feature(name, level));
        if name != ELR_VERSION || level == 0 {
            return;
        }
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
