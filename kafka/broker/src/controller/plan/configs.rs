//! AlterConfigs and IncrementalAlterConfigs. Each resource is altered atomically: its records are planned only after
//! all its checks, and all records of a request form one batch of the metadata log.

use super::super::limits::CONFIG_VALUE_BYTES_MAX;
use super::super::names;
use super::features::MIN_ISR;
use super::{Plan, Rejection, internal};
use crate::config::alter::{self, Keys, NotAList, Step};
use crate::config::balancer::STATE_KEYS;
use crate::config::broker::dynamic::{self, BrokerTarget};
use crate::config::client_metrics::{self, Fault};
use crate::config::resource::ResourceType;
use crate::config::value::Kind;
use crate::config::{InvalidValue, TopicSettings, Values, broker, cordon, group, remote, topic, topic_policy};
use crate::controller::elect::Election;
use crate::metadata::record::{self, config_changes};
use crate::metadata::{MetadataImage, region};
use protocol::ErrorCode;
use protocol::internal::state::{TOPIC_KEYS, is_cluster_state};

/// The resource whose configuration is altered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(String),
    /// One broker, by id.
    Broker(i32),
    /// The cluster-wide default for all brokers.
    AllBrokers,
    /// A group, by name; it need not exist.
    Group(String),
    /// A client metrics subscription, by name.
    ClientMetrics(String),
}

impl ConfigResource {
    /// The type and name under which the metadata has its configs.
    fn resource(&self) -> (ResourceType, String) {
        match self {
            ConfigResource::Topic(name) => (ResourceType::Topic, name.clone()),
            ConfigResource::Broker(id) => (ResourceType::Broker, id.to_string()),
            ConfigResource::AllBrokers => (ResourceType::Broker, String::new()),
            ConfigResource::Group(name) => (ResourceType::Group, name.clone()),
            ConfigResource::ClientMetrics(name) => (ResourceType::ClientMetrics, name.clone()),
        }
    }
}

/// How a configuration is altered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    /// IncrementalAlterConfigs: operations on some keys. The others keep their values.
    Steps(Vec<Step>),
    /// AlterConfigs: these values replace all that were set.
    Replace(Values),
}

impl Plan {
    /// Plans the alteration of one resource.
    pub fn alter_configs(&mut self, target: &ConfigResource, how: &ConfigChange) -> Result<(), Rejection> {
        check_name(target)?;
        self.check_recovery_can_finish(how)?;
        let (kind, name) = target.resource();
        let before = self.image.configs(kind, &name).cloned().unwrap_or_default();
        let mut after = match how {
            ConfigChange::Replace(values) if *target == ConfigResource::AllBrokers => {
                // A tool that replaces all settings does not mean to delete the cluster's state.
                let mut after = before.clone();
                after.retain(|key, _| is_cluster_state(key));
                after.extend(values.clone());
                after
            }
            ConfigChange::Replace(values) => values.clone(),
            ConfigChange::Steps(steps) => alter::apply(&before, steps, &KeysOf { target, image: &self.image })
                .map_err(|error| not_a_list(target, &error))?,
        };

        // The keys that hold a topic's internal state survive any alteration.
        if kind == ResourceType::Topic {
            for (key, value) in TOPIC_KEYS.iter().filter_map(|key| before.get_key_value(*key)) {
                after.entry(key.clone()).or_insert_with(|| value.clone());
            }
            super::schemas::keep_registry_state(&before, &mut after);
        }

        let starts_tiering = kind == ResourceType::Topic && starts_tiering(how, &before, &after);
        let checked = self.check_configs(target, &before, &after).and_then(|()| match target {
            ConfigResource::Topic(_) if starts_tiering => self.check_enabling_tiering(&name, &after),
            ConfigResource::Topic(_) if remote::is_tiered(&before) => self.check_tiered_change(&before, &after),
            ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
                self.check_tiering_defaults(target, &before, &after)
            }
            ConfigResource::Topic(_) | ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => Ok(()),
        });
        if !marks::injected_bug!("broker: record an alteration that is refused") {
            checked.clone()?;
        }
        if kind == ResourceType::Topic && self.image.topic(&name).is_none() {
            let message = format!("The topic '{name}' does not exist.");
            return Err(Rejection::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        if let Some(topic) = self.image.topic(&name).filter(|_| kind == ResourceType::Topic) {
            self.check_schema_settings(topic.partitions.len(), &before, &after)?;
            self.check_replication_path(&name, &before, &after)?;
            self.check_policy_for_configs(&name, Some(&before), &after)?;
        }
        if kind == ResourceType::Group {
            self.check_policy_for_group(&before, &after)?;
        }
        self.check_policy_for_defaults(target, &before, &after)?;
        let job = self.image.job();
        self.push_configs(kind, &name, &before, &after);
        if let Some(id) = self.image.topic(&name).map(|topic| topic.id).filter(|_| starts_tiering) {
            self.mark_as_tiered(&name, id);
        }
        self.follow_submission(job.as_ref());

        // A change of min ISR or of unclean elections may give an offline partition a leader, or change its eligible
        // replicas.
        let affects_elections = |key: &str| key == MIN_ISR || key == "unclean.leader.election.enable";
        if config_changes(&before, &after).any(|(key, _)| affects_elections(key)) {
            self.elect_all(Election::ONLINE, |partition| {
                partition.isr.len() < partition.replicas.len() || partition.leader < 0
            });
        }
        checked
    }

    fn check_configs(&self, target: &ConfigResource, before: &Values, values: &Values) -> Result<(), Rejection> {
        // A value that Kafka or an earlier release stored must not block changes of other keys.
        let mut changed = values.clone();
        changed.retain(|key, value| before.get(key) != Some(value));
        let validate_broker = |broker_target| {
            dynamic::validate(&changed, broker_target).map_err(as_invalid_request)?;
            if values.len() > before.len() {
                dynamic::validate_count(values).map_err(as_invalid_request)
            } else {
                Ok(())
            }
        };

        check_sizes(&changed)?;
        let pins_min_isr = self.image.has_elr() && self.image.has_peers();
        match target {
            ConfigResource::Broker(_) if !self.image.supports_cordons() && changed.contains_key(cordon::KEY) => {
                let message = "The cordoned.log.dirs configuration value cannot be set because it requires \
                               metadata.version >= 4.3-IV0";
                Err(Rejection::new(ErrorCode::InvalidConfig, message))
            }
            // The controller and the leader must agree on when the high watermark stops advancing.
            ConfigResource::Broker(_) if pins_min_isr && changed.contains_key(MIN_ISR) => {
                let message = "Broker-level min.insync.replicas cannot be altered while ELR is enabled.";
                Err(Rejection::new(ErrorCode::InvalidConfig, message))
            }
            ConfigResource::AllBrokers
                if pins_min_isr && before.contains_key(MIN_ISR) && !values.contains_key(MIN_ISR) =>
            {
                let message = "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.";
                Err(Rejection::new(ErrorCode::InvalidConfig, message))
            }
            ConfigResource::Topic(name) => {
                changed.iter().try_for_each(|(key, value)| topic::validate(key, value))?;
                check_compaction_lags(&self.image, values)?;
                self.check_region_settings(name, values)?;
                internal::check(&self.image, name, values)
            }
            ConfigResource::Broker(_) if changed.keys().any(|key| key.starts_with(region::PREFIX)) => {
                Err(invalid_request("region.* has no effect on one broker; `ringlog region` sets it for all."))
            }
            ConfigResource::Broker(_) if STATE_KEYS.iter().any(|key| changed.contains_key(*key)) => Err(
                invalid_request(format!("{} have no effect on one broker; set them for all.", STATE_KEYS.join(", "))),
            ),
            // It would steer the whole cluster, but only while that node is the active controller.
            ConfigResource::Broker(_) if changed.keys().any(|key| key.starts_with("balancer.")) => {
                Err(invalid_request("balancer.* applies to the whole cluster; set it for the default broker."))
            }
            ConfigResource::Broker(_) if changed.keys().any(|key| key.starts_with("remote.log.backup.")) => {
                Err(invalid_request("remote.log.backup.* applies to the whole cluster; set it for the default broker."))
            }
            ConfigResource::Broker(_) if changed.keys().any(|key| key.starts_with(topic_policy::PREFIX)) => {
                Err(invalid_request("topic.policy.* applies to the whole cluster; set it for the default broker."))
            }
            ConfigResource::Broker(_) => validate_broker(BrokerTarget::One),
            ConfigResource::AllBrokers => {
                validate_broker(BrokerTarget::All)?;
                self.check_balancer_state(&changed)?;
                self.check_backup(&changed)?;
                self.check_region(values)
            }
            ConfigResource::Group(_) => {
                group::validate(self.image.layers(), values)?;
                // Kafka accepts a name that no topic can have, and then drops the group's dead letters.
                let name = changed.get(group::DEAD_LETTER_TOPIC).map(|it| it.trim()).filter(|it| !it.is_empty());
                name.map_or(Ok(()), names::validate).map_err(|error| {
                    Rejection::new(ErrorCode::InvalidConfig, format!("{}: {error}", group::DEAD_LETTER_TOPIC))
                })
            }
            ConfigResource::ClientMetrics(_) => client_metrics::validate(values).map_err(|fault| match fault {
                Fault::Config(error) => error.into(),
                Fault::Request(error) => as_invalid_request(error),
            }),
        }
    }

    /// Plans a record for each key that differs.
    pub(super) fn push_configs(&mut self, kind: ResourceType, name: &str, before: &Values, after: &Values) {
        for (key, value) in config_changes(before, after) {
            if marks::injected_bug!("broker: record half of an alteration") && key > "d" {
                continue;
            }
            let needs_tiering = value.is_some_and(|value| topic::needs_tiered_storage(key, value));
            if kind == ResourceType::Topic
                && needs_tiering
                && !remote::is_requested(after)
                && !remote::is_tiered(before)
            {
                self.warn(format!("topic {name}: {key} has no effect without remote.storage.enable=true"));
            }
            self.push(record::config(kind, name, key, value));
        }
    }
}

/// Whether a topic's alteration enables tiered storage. A value that is stored without effect must be set again by name.
fn starts_tiering(how: &ConfigChange, before: &Values, after: &Values) -> bool {
    let is_named = matches!(how, ConfigChange::Steps(steps) if steps.iter().any(|step| step.key == remote::ENABLE));
    remote::is_requested(after) && !remote::is_tiered(before) && (is_named || !remote::is_requested(before))
}

fn check_name(target: &ConfigResource) -> Result<(), Rejection> {
    match target {
        ConfigResource::Topic(name) if name.is_empty() => {
            Err(invalid_request("Default topic resources are not allowed."))
        }
        ConfigResource::Group(name) if name.is_empty() => {
            Err(invalid_request("Default group resources are not allowed."))
        }
        ConfigResource::ClientMetrics(name) if name.is_empty() => {
            Err(invalid_request("Subscription name can't be empty"))
        }
        ConfigResource::Topic(name) => Ok(names::validate(name)?),
        // The configs of negative ids hold cluster state.
        ConfigResource::Broker(id) if *id < 0 => {
            Err(invalid_request(format!("Node id must not be negative, but it is: {id}")))
        }
        ConfigResource::Broker(_)
        | ConfigResource::AllBrokers
        | ConfigResource::Group(_)
        | ConfigResource::ClientMetrics(_) => Ok(()),
    }
}

/// Kafka validates a broker's configuration before it forwards the request to the controller, and so returns another
/// error code.
fn as_invalid_request(error: InvalidValue) -> Rejection {
    invalid_request(error.message)
}

/// Validates a topic's configuration overrides.
pub(super) fn check_topic_configs(image: &MetadataImage, values: &Values) -> Result<(), Rejection> {
    for (key, value) in values {
        topic::validate(key, value)?;
    }
    check_compaction_lags(image, values)
}

fn check_compaction_lags(image: &MetadataImage, values: &Values) -> Result<(), Rejection> {
    let settings = TopicSettings::resolve(image.layers(), values, false);
    let min = settings.min_compaction_lag_ms;
    let max = settings.max_compaction_lag_ms;
    if min > max {
        let message =
            format!("conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})");
        return Err(Rejection::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Checks that no value is too large for a record.
pub(super) fn check_sizes(values: &Values) -> Result<(), Rejection> {
    match values.values().find(|value| value.len() > CONFIG_VALUE_BYTES_MAX) {
        None => Ok(()),
        Some(_) => {
            let message = format!(
                "The configuration value cannot be added because it exceeds the maximum value size of \
                 {CONFIG_VALUE_BYTES_MAX} bytes."
            );
            Err(Rejection::new(ErrorCode::InvalidConfig, message))
        }
    }
}

fn invalid_request(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::InvalidRequest, message)
}

fn not_a_list(target: &ConfigResource, error: &NotAList) -> Rejection {
    let key = &error.key;
    let operation = error.operation.name();
    let message = match target {
        ConfigResource::Broker(_) | ConfigResource::AllBrokers if broker::find(key).is_none() => {
            format!("Unknown config name: {key}")
        }
        ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
            format!("Config value {} is not allowed for config key: {key}", operation.to_ascii_lowercase())
        }
        _ => format!("Can't {operation} to key {key} because its type is not LIST."),
    };
    Rejection::new(ErrorCode::InvalidConfig, message)
}

/// The keys of a target, for [`alter::apply`].
struct KeysOf<'a> {
    target: &'a ConfigResource,
    image: &'a MetadataImage,
}

impl Keys for KeysOf<'_> {
    fn kind(&self, key: &str) -> Option<Kind> {
        match self.target {
            ConfigResource::Topic(_) => topic::find(key).map(|key| key.kind),
            ConfigResource::Broker(_) | ConfigResource::AllBrokers => broker::find(key).map(|key| key.kind),
            ConfigResource::Group(_) => group::find(key).map(|key| key.kind),
            // Kafka allows no APPEND or SUBTRACT here either, although two keys are lists.
            ConfigResource::ClientMetrics(_) => None,
        }
    }

    fn standing(&self, key: &str) -> String {
        let none = Values::new();
        match self.target {
            ConfigResource::Topic(_) => {
                topic::find(key).map(|key| self.image.layers().topic_value(key, &none).0.into_owned())
            }
            ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
                self.image.layers().broker_value(key).map(|(value, _)| value.into_owned())
            }
            ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => None,
        }
        .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::alter::Operation;
    use crate::settings::{BrokerSettings, ClusterSettings};
    use protocol::Uuid;
    use protocol::internal::state::{BROKERS, REGION_ROUND};
    use protocol::messages::TopicRecord;
    use std::sync::Arc;

    /// The crate `balancer` does not depend on `protocol`, so it spells its keys itself.
    #[test]
    fn the_balancers_keys_are_cluster_state() {
        for key in STATE_KEYS.into_iter().chain([balancer::job::MANUAL_MOVES]) {
            assert!(is_cluster_state(key), "{key}");
        }
    }

    #[test]
    fn a_replacement_of_all_defaults_keeps_the_regions_state() {
        let state = [(region::ROLE, "follower"), (region::PEER, "east:9092"), (region::GENERATION, "1")];
        let stored = state.into_iter().chain([("log.roll.ms", "7")]);
        let records =
            Vec::from_iter(stored.map(|(key, value)| record::config(ResourceType::Broker, "", key, Some(value))));
        let cluster = Some(ClusterSettings::new(&Values::new()));
        let image = MetadataImage::new(Arc::new(BrokerSettings { cluster, ..BrokerSettings::default() }));
        let mut plan = Plan::new(image.with(&records, 4).unwrap());

        let values = Values::from([("log.retention.ms".to_owned(), "9".to_owned())]);
        plan.alter_configs(&ConfigResource::AllBrokers, &ConfigChange::Replace(values)).unwrap();

        // Without its role, a follower region would accept writes.
        for (key, value) in state.into_iter().chain([("log.retention.ms", "9")]) {
            assert_eq!(plan.image().region_value(key), Some(value), "{key}");
        }
        assert_eq!(plan.image().region_value("log.roll.ms"), None);
    }

    #[test]
    fn no_alteration_removes_the_state_of_a_topic_or_a_negative_broker_id() {
        let mut records = vec![
            TopicRecord { name: "t".into(), topic_id: Uuid([7; 16]) }.into(),
            record::config(ResourceType::Topic, "t", REGION_ROUND, Some("7")),
        ];
        records.extend(BROKERS.iter().map(|id| record::config(ResourceType::Broker, id, "1", Some("7"))));
        let mut plan = Plan::new(MetadataImage::default().with(&records, records.len() as i64).unwrap());
        let removals = |key: &str| {
            let step = Step { key: key.to_owned(), operation: Operation::Delete, value: String::new() };
            [ConfigChange::Replace(Values::new()), ConfigChange::Steps(vec![step])]
        };

        for how in removals(REGION_ROUND) {
            plan.alter_configs(&ConfigResource::Topic("t".to_owned()), &how).unwrap();
            assert!(plan.image().topic("t").unwrap().overrides.contains_key(REGION_ROUND), "{how:?}");
        }
        for id in BROKERS {
            for how in removals("1") {
                let result = plan.alter_configs(&ConfigResource::Broker(id.parse().unwrap()), &how);
                assert_eq!(result.unwrap_err().code, ErrorCode::InvalidRequest, "{id}: {how:?}");
            }
        }
    }

    #[test]
    fn an_inherited_value_does_not_block_other_changes() {
        let inherited = "listener.name.in.max.connection.creation.rate";
        let records = [
            TopicRecord { name: "t".into(), topic_id: Uuid([7; 16]) }.into(),
            record::config(ResourceType::Topic, "t", "message.format.version", Some("3.0")),
            record::config(ResourceType::Broker, "1", inherited, Some("5")),
            record::config(ResourceType::Broker, "", inherited, Some("5")),
        ];
        let image = MetadataImage::default().with(&records, 4).unwrap();
        let mut plan = Plan::new(image);
        let mut set = |target: &ConfigResource, key: &str| {
            let step = Step { key: key.to_owned(), operation: Operation::Set, value: "9".to_owned() };
            plan.alter_configs(target, &ConfigChange::Steps(vec![step])).is_ok()
        };
        for (target, good, bad) in [
            (ConfigResource::Topic("t".to_owned()), "retention.ms", "message.format.version"),
            (ConfigResource::Broker(1), "log.retention.ms", inherited),
            (ConfigResource::Broker(1), "log.roll.ms", region::PEER),
            (ConfigResource::AllBrokers, "log.retention.ms", inherited),
        ] {
            assert_eq!([set(&target, good), set(&target, bad)], [true, false], "{target:?}");
        }
    }
}
