//! The registered brokers and controllers, each stored as its registration record in a snapshot.

use super::ApplyError;
use protocol::Str;
use protocol::messages::metadata_records::{BrokerEndpoint, BrokerFeature, ControllerEndpoint, ControllerFeature};
use protocol::messages::{BrokerRegistrationChangeRecord, RegisterBrokerRecord, RegisterControllerRecord};
use std::collections::BTreeMap;

/// The nodes of the cluster, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Broker registrations, with all later changes applied.
    pub brokers: BTreeMap<i32, RegisterBrokerRecord<'static>>,
    /// Controller registrations, which exist since Kafka 3.7.
    pub controllers: BTreeMap<i32, RegisterControllerRecord<'static>>,
}

impl Members {
    pub(super) fn register_broker(&mut self, record: &RegisterBrokerRecord<'_>) {
        let endpoint = |at: &BrokerEndpoint<'_>| BrokerEndpoint {
            name: owned(&at.name),
            host: owned(&at.host),
            port: at.port,
            security_protocol: at.security_protocol,
        };
        let feature = |feature: &BrokerFeature<'_>| BrokerFeature {
            name: owned(&feature.name),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        };
        let broker = RegisterBrokerRecord {
            broker_id: record.broker_id,
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            incarnation_id: record.incarnation_id,
            broker_epoch: record.broker_epoch,
            end_points: record.end_points.iter().map(endpoint).collect(),
            features: record.features.iter().map(feature).collect(),
            rack: record.rack.as_deref().map(owned),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: record.log_dirs.clone(),
            cordoned_log_dirs: record.cordoned_log_dirs.clone(),
        };
        self.brokers.insert(record.broker_id, broker);
    }

    pub(super) fn register_controller(&mut self, record: &RegisterControllerRecord<'_>) {
        let endpoint = |at: &ControllerEndpoint<'_>| ControllerEndpoint {
            name: owned(&at.name),
            host: owned(&at.host),
            port: at.port,
            security_protocol: at.security_protocol,
        };
        let feature = |feature: &ControllerFeature<'_>| ControllerFeature {
            name: owned(&feature.name),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        };
        let controller = RegisterControllerRecord {
            controller_id: record.controller_id,
            incarnation_id: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            end_points: record.end_points.iter().map(endpoint).collect(),
            features: record.features.iter().map(feature).collect(),
        };
        self.controllers.insert(record.controller_id, controller);
    }

    pub(super) fn change(&mut self, change: &BrokerRegistrationChangeRecord) -> Result<(), ApplyError> {
        let broker = self.broker_mut(change.broker_id)?;
        if change.fenced != 0 {
            broker.fenced = change.fenced > 0;
        }
        broker.in_controlled_shutdown |= change.in_controlled_shutdown > 0;
        if !change.log_dirs.is_empty() {
            broker.log_dirs.clone_from(&change.log_dirs);
        }
        if change.cordoned_log_dirs.is_some() {
            broker.cordoned_log_dirs.clone_from(&change.cordoned_log_dirs);
        }
        Ok(())
    }

    pub(super) fn broker_mut(&mut self, id: i32) -> Result<&mut RegisterBrokerRecord<'static>, ApplyError> {
        self.brokers.get_mut(&id).ok_or(ApplyError::NoSuchBroker(id))
    }
}

fn owned(text: &str) -> Str<'static> {
    text.to_owned().into()
}
