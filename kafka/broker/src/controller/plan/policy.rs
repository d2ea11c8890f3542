//! Enforces the [topic policy](crate::config::topic_policy) on the changes that clients request.
//!
//! Only what a request changes is checked, so a topic that predates a rule stays alterable in other respects. Restores,
//! follower regions and the balancer's moves do not come through here.

use super::{ConfigResource, Plan, Rejection};
use crate::config::topic_policy::{self as policy, CONFIGS, MAX_PARTITIONS, MIN_FACTOR, MIN_ISR, NAME_PATTERN};
use crate::config::{InvalidValue, Layers, Source, Values, group, topic};
use crate::metadata::{INTERNAL_TOPICS, PartitionImage, schemas};
use crate::pattern::Pattern;
use protocol::ErrorCode;
use std::sync::Arc;

/// Begins the message of a violation, and is followed by the key of the rule.
const VIOLATION: &str = "Violation of ";

/// A name pattern's text and program, so that a request for many topics compiles it once.
pub(super) type CompiledPattern = (String, Arc<Pattern>);

/// The key of the rule that caused a rejection, which may have come from another node.
pub(crate) fn violated_rule(rejection: &Rejection) -> Option<&'static str> {
    let rule = rejection.message.strip_prefix(VIOLATION).filter(|_| rejection.code == ErrorCode::PolicyViolation)?;
    policy::KEYS.into_iter().find(|key| rule.starts_with(key))
}

impl Plan {
    /// Checks a new topic that has these replicas for each partition, and these overrides.
    pub(super) fn check_policy_for_new_topic(
        &mut self,
        name: &str,
        assignments: &[Vec<i32>],
        overrides: &Values,
    ) -> Result<(), Rejection> {
        if self.is_exempt(name) {
            return Ok(());
        }
        self.check_policy_for_name(name)?;
        self.check_policy_for_partitions(name, assignments.len())?;
        self.check_policy_for_factor(name, None, assignments.first().map_or(0, Vec::len))?;
        self.check_policy_for_configs(name, None, overrides)
    }

    /// Checks the name of a group's new dead-letter topic, if that does not exist. Otherwise its creation would fail
    /// only when the first dead letter is due.
    pub(super) fn check_policy_for_group(&mut self, before: &Values, after: &Values) -> Result<(), Rejection> {
        let key = group::DEAD_LETTER_TOPIC;
        let name = after.get(key).filter(|name| before.get(key) != Some(*name)).map_or("", |name| name.trim());
        if name.is_empty() || self.image.topic(name).is_some() || self.is_exempt(name) {
            return Ok(());
        }
        self.check_policy_for_name(name)
    }

    fn check_policy_for_name(&mut self, name: &str) -> Result<(), Rejection> {
        let Some(text) = self.rule(NAME_PATTERN).map(str::to_owned) else { return Ok(()) };
        let pattern = match &self.name_pattern {
            Some((known, pattern)) if *known == text => Arc::clone(pattern),
            _ => Arc::new(policy::name_pattern(&text).map_err(unusable)?),
        };
        self.name_pattern = Some((text.clone(), Arc::clone(&pattern)));
        if pattern.matches(name) {
            Ok(())
        } else {
            Err(violation(NAME_PATTERN, text, format!("the name '{name}' does not match")))
        }
    }

    /// Checks a topic that is to have `count` partitions.
    pub(super) fn check_policy_for_partitions(&self, name: &str, count: usize) -> Result<(), Rejection> {
        if self.is_exempt(name) {
            return Ok(());
        }
        match self.limit(MAX_PARTITIONS)? {
            Some(max) if count > max => {
                Err(violation(MAX_PARTITIONS, max, format!("topic '{name}' would have {count} partitions")))
            }
            _ => Ok(()),
        }
    }

    /// Checks a client's request to reassign a partition of the topic `name` to `target`.
    pub(crate) fn check_policy_for_reassignment(
        &self,
        name: &str,
        old: &PartitionImage,
        target: &[i32],
    ) -> Result<(), Rejection> {
        // The replicas that a reassignment in progress adds do not count, since cancelling it removes them too.
        let original = old.replicas.len().saturating_sub(old.adding_replicas.len());
        self.check_policy_for_factor(name, Some(original), target.len())
    }

    /// Checks a change of the replication factor. A topic below the minimum may keep its factor, or raise it by any amount.
    pub(super) fn check_policy_for_factor(
        &self,
        name: &str,
        before: Option<usize>,
        after: usize,
    ) -> Result<(), Rejection> {
        if self.is_exempt(name) || before.is_some_and(|before| after >= before) {
            return Ok(());
        }
        // The replication factor caps min.insync.replicas, so a lower factor would undercut that rule too.
        for key in [MIN_FACTOR, MIN_ISR] {
            if let Some(min) = self.limit(key)?.filter(|min| after < *min) {
                return Err(violation(key, min, format!("topic '{name}' would have replication factor {after}")));
            }
        }
        Ok(())
    }

    /// Checks the settings whose effective value changes with the overrides. For a new topic that is all of them,
    /// including the brokers' defaults.
    pub(super) fn check_policy_for_configs(
        &self,
        name: &str,
        before: Option<&Values>,
        after: &Values,
    ) -> Result<(), Rejection> {
        if self.is_exempt(name) {
            return Ok(());
        }
        let changed_value = |key: &topic::TopicKey| {
            let effective = |overrides| policy::effective_value(self.image.layers(), key, overrides);
            Some(effective(after)).filter(|value| before.is_none_or(|before| effective(before) != *value))
        };
        let outcome = |key: &str, value: &str| {
            let source = if after.contains_key(key) { "" } else { " by default" };
            format!("topic '{name}' would have {key}={value}{source}")
        };
        let unknown_default = |key: &topic::TopicKey| {
            let may_start_to_inherit = before.is_none_or(|before| before.contains_key(key.name));
            let default = self.unknown_default(key, after).filter(|_| may_start_to_inherit)?;
            Some(format!(
                "topic '{name}' would inherit {} from the brokers' files, which the controller cannot check. Set it on \
                 the topic, or set {default} for the default broker",
                key.name
            ))
        };

        if let Some(min) = self.limit(MIN_ISR)?
            && let Some(key) = topic::find(super::features::MIN_ISR)
            && let Some(value) = changed_value(key)
            && !value.parse::<usize>().is_ok_and(|number| number >= min)
        {
            let why = unknown_default(key).unwrap_or_else(|| outcome(key.name, &value));
            return Err(violation(MIN_ISR, min, why));
        }
        for rule in policy::config_rules(self.rule(CONFIGS).unwrap_or_default()).map_err(unusable)? {
            if let Some(why) = unknown_default(rule.key) {
                return Err(violation(CONFIGS, format!("[{}]", rule.text), why));
            }
            if let Some(value) = changed_value(rule.key).filter(|value| !rule.allows(value)) {
                return Err(violation(CONFIGS, format!("[{}]", rule.text), outcome(rule.key.name, &value)));
            }
        }
        Ok(())
    }

    /// Checks a change of the brokers' settings: a value that topics inherit must not cease to comply.
    pub(super) fn check_policy_for_defaults(
        &self,
        target: &ConfigResource,
        before: &Values,
        after: &Values,
    ) -> Result<(), Rejection> {
        let (none, own) = (Values::new(), self.image.layers());
        let [old, new] = match target {
            _ if self.image.region_role().is_read_only() || self.image.is_restoring() => return Ok(()),
            ConfigResource::AllBrokers => [before, after].map(|cluster| Layers { broker: &none, cluster, ..own }),
            ConfigResource::Broker(_) => [before, after].map(|broker| Layers { broker, ..own }),
            ConfigResource::Topic(_) | ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => return Ok(()),
        };
        let is_dedicated = self.image.settings().cluster.as_ref().is_some_and(|cluster| !cluster.is_broker);
        let breach = |key: &topic::TopicKey, allows: &dyn Fn(&str) -> bool| {
            // `None` is a value in the brokers' files, which a dedicated controller does not know.
            let [was, is] = [old, new].map(|layers| {
                let is_dynamic =
                    matches!(layers.topic_value(key, &none).1, Source::DynamicBroker | Source::DynamicDefault);
                (is_dynamic || !is_dedicated).then(|| policy::effective_value(layers, key, &none))
            });
            if was == is || !was.as_deref().is_none_or(allows) || is.as_deref().is_some_and(allows) {
                return None;
            }
            Some(match is {
                Some(value) => format!("topics would inherit {}={value}", key.name),
                None => format!(
                    "topics would inherit {} from the brokers' files, which the controller cannot check",
                    key.name
                ),
            })
        };

        // The same request may change the rules. An invalid rule is skipped, so that it does not block unrelated settings.
        let setting =
            |key: &str| new.cluster.get(key).or_else(|| new.statics.get(key)).map_or("", |value| value.trim());
        if let Ok(min) = setting(MIN_ISR).parse::<usize>()
            && let Some(key) = topic::find(super::features::MIN_ISR)
            && let Some(why) = breach(key, &|value: &str| value.parse::<usize>().is_ok_and(|number| number >= min))
        {
            return Err(violation(MIN_ISR, min, why));
        }
        for rule in policy::config_rules(setting(CONFIGS)).unwrap_or_default() {
            if let Some(why) = breach(rule.key, &|value: &str| rule.allows(value)) {
                return Err(violation(CONFIGS, format!("[{}]", rule.text), why));
            }
        }
        Ok(())
    }

    /// The broker setting that `key` is inherited from, if this is a dedicated controller and the cluster has no value for it.
    /// Its own file says nothing about the brokers'.
    fn unknown_default(&self, key: &topic::TopicKey, overrides: &Values) -> Option<&'static str> {
        let is_dedicated = self.image.settings().cluster.as_ref().is_some_and(|cluster| !cluster.is_broker);
        let source = self.image.layers().topic_value(key, overrides).1;
        let is_unknown = is_dedicated && !matches!(source, Source::Topic | Source::DynamicDefault);
        key.synonyms.first().filter(|_| is_unknown).map(|synonym| synonym.key)
    }

    fn is_exempt(&self, name: &str) -> bool {
        INTERNAL_TOPICS.contains(&name)
            || name == schemas::TOPIC
            || self.image.topic(name).is_some_and(|topic| topic.is_shadow())
            || self.image.region_role().is_read_only()
            || self.image.is_restoring()
    }

    /// The cluster-wide value, or else the one in this controller's file. An empty pattern or list turns its rule off.
    fn rule(&self, key: &str) -> Option<&str> {
        let layers = self.image.layers();
        let value = layers.cluster.get(key).or_else(|| layers.statics.get(key));
        value.map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn limit(&self, key: &str) -> Result<Option<usize>, Rejection> {
        let parse = |text: &str| text.parse().map_err(|_| unusable(InvalidValue::new(key, text, "a positive number")));
        self.rule(key).map(parse).transpose()
    }
}

fn violation(key: &str, rule: impl std::fmt::Display, outcome: String) -> Rejection {
    Rejection::new(ErrorCode::PolicyViolation, format!("{VIOLATION}{key}={rule}: {outcome}."))
}

/// Kafka and releases up to 0.4 store any value for these keys. Ignoring a bad one would allow what it was meant to forbid.
fn unusable(InvalidValue { key, value, allowed, .. }: InvalidValue) -> Rejection {
    violation(&key, value, format!("this rule is invalid, so fix or delete it. Expected {allowed}"))
}
