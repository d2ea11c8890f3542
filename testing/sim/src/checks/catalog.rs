//! The invariants of topics and configurations. An acknowledged change persists, a rejected one has no effect, and one
//! without a response applies atomically or not at all.

use super::{Checked, Violation, ensure};
use broker::config::Values;
use protocol::Uuid;
use std::collections::BTreeMap;

/// The type and name of a config resource.
pub(crate) type Resource = (i8, String);

/// What the administrator has requested.
#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) configs: BTreeMap<Resource, Config>,
    /// When each topic's deletion was first requested, in wall clock milliseconds.
    pub(crate) deletions_ms: BTreeMap<Uuid, i64>,
}

pub(crate) struct Topic {
    pub(crate) state: TopicState,
    pub(crate) id: Option<Uuid>,
    /// A lower bound of its partition count.
    pub(crate) partition_count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicState {
    Creating,
    Exists,
    Deleting,
    Deleted,
}

impl Catalog {
    pub(crate) fn names(&self, state: TopicState) -> Vec<String> {
        self.topics.iter().filter(|(_, topic)| topic.state == state).map(|(name, _)| name.clone()).collect()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Alteration {
    /// `None` deletes the key.
    pub(crate) steps: BTreeMap<String, Option<String>>,
    /// It deletes all other keys.
    pub(crate) replaces: bool,
}

impl Alteration {
    pub(crate) fn apply(&self, before: &Values) -> Values {
        let kept = before.clone().into_iter().filter(|(key, _)| !self.replaces && !self.steps.contains_key(key));
        kept.chain(self.steps.clone().into_iter().filter_map(|(key, value)| Some((key, value?)))).collect()
    }
}

pub(crate) struct Config {
    /// The configurations that DescribeConfigs may return. Never empty.
    pub(crate) possible: Vec<Values>,
    /// Alterations without a response, which may still take effect.
    pub(crate) pending: Vec<Alteration>,
}

impl Config {
    pub(crate) fn new(values: Values) -> Config {
        Config { possible: vec![values], pending: Vec::new() }
    }

    pub(crate) fn altered(&mut self, alteration: &Alteration) {
        self.reset(self.possible.iter().map(|values| alteration.apply(values)).collect());
    }

    pub(crate) fn may_be_altered(&mut self, alteration: Alteration) {
        self.pending.push(alteration);
        self.reset(self.possible.clone());
    }

    pub(crate) fn described(&mut self, name: &str, values: Values) -> Checked {
        ensure!(
            self.possible.contains(&values),
            Violation::Config {
                topic: name.to_owned(),
                known: format!("{:?}", self.possible),
                got: format!("{values:?}")
            }
        );
        self.reset(vec![values]);
        Ok(())
    }

    /// Replaces the possible configurations with `states`, and all that pending alterations can derive from them.
    fn reset(&mut self, mut states: Vec<Values>) {
        self.possible.clear();
        while let Some(values) = states.pop() {
            if !self.possible.contains(&values) {
                states.extend(self.pending.iter().map(|alteration| alteration.apply(&values)));
                self.possible.push(values);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alteration_without_a_response_applies_whole_or_not_at_all() {
        let values = |a: &str, b: &str| Values::from([("a".into(), a.into()), ("b".into(), b.into())]);
        let steps = values("2", "2").into_iter().map(|(key, value)| (key, Some(value))).collect();
        let mut config = Config::new(values("1", "1"));
        config.may_be_altered(Alteration { steps, replaces: false });

        assert!(config.described("t", values("1", "1")).is_ok());
        assert!(config.described("t", values("2", "1")).is_err(), "a part of it");
        assert!(config.described("t", values("2", "2")).is_ok());
        assert!(config.described("t", values("1", "1")).is_err(), "what was seen stays");
    }
}
