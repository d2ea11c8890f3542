//! Finds topics whose configuration differs from Kafka's, because an earlier release took them over without reading it.
//! They keep their configuration. Kafka's values are logged once, with the command that applies them.

use super::inherited::{self, Dropped};
use crate::config::remote::EVER_TIERED;
use crate::config::value::words_of;
use crate::config::{Values, broker, topic};
use crate::metadata::MetadataImage;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

/// The changes that would give a topic Kafka's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    /// The overrides to set.
    set: Values,
    /// The overrides to delete.
    unset: Vec<String>,
    /// The current effective values of all these keys.
    here: Values,
}

/// The names of the topics, grouped by their difference.
pub(super) fn all(image: &MetadataImage, kafka: &MetadataImage) -> BTreeMap<Difference, Vec<String>> {
    let mut found: BTreeMap<Difference, Vec<String>> = BTreeMap::new();
    for name in kafka.topics().filter(|topic| image.topic_by_id(topic.id).is_some()).map(|topic| &*topic.name) {
        let Some(known) = image.topic(name).filter(|known| !known.internal) else { continue };
        let difference = between(&known.overrides, &inherited::of_topic(kafka, name, &mut Dropped::default()));
        if difference != Difference::default() {
            found.entry(difference).or_default().push(name.to_owned());
        }
    }
    found
}

fn between(here: &Values, there: &Values) -> Difference {
    let set: Values = there
        .iter()
        .filter(|(key, value)| here.get(*key) != Some(value))
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect_map();
    let policy = there.get("cleanup.policy").map_or("delete", String::as_str);
    let deletes = words_of(policy).any(|word| word == "delete");
    // If Kafka's policy does not delete, retention has no effect there. Removing the retention overrides here could
    // delete records before the new policy takes effect.
    let matters =
        |key: &str| !["durability", EVER_TIERED].contains(&key) && (deletes || !key.starts_with("retention."));
    let unset: Vec<String> = here.keys().filter(|key| !there.contains_key(*key) && matters(key)).cloned().collect();
    let now = |key: &String| {
        let default = topic::find(key).map_or("", |known| known.default);
        (key.clone(), here.get(key).map_or(default, String::as_str).to_owned())
    };
    let here = set.keys().chain(&unset).map(now).collect_map();
    Difference { set, unset, here }
}

/// The commands that apply the dynamic broker configuration that Kafka had and this cluster lacks. Unknown keys are
/// omitted, because their values may be secrets.
pub(super) fn of_brokers(image: &MetadataImage, kafka: &MetadataImage) -> Vec<String> {
    let layers = image.layers();
    let node = image.settings().node_id.to_string();
    let missing = |(broker, here): (&str, &Values)| {
        let mut there = inherited::of_broker(kafka, broker, &mut Dropped::default());
        there.retain(|key, value| here.get(key) != Some(value) && broker::find(key).is_some());
        let name = if broker.is_empty() { "default" } else { broker };
        (!there.is_empty()).then(|| format!("ringlog configs set broker {name} {}", pairs(&there)))
    };
    [("", layers.cluster), (node.as_str(), layers.broker)].into_iter().filter_map(missing).collect()
}

/// Logs all differences.
pub(super) fn report(differences: &BTreeMap<Difference, Vec<String>>) {
    for (difference, topics) in differences {
        let here = pairs(&difference.here);
        let command = difference.command(topics);
        tracing::warn!(
            "topics whose settings differ from Kafka's keep theirs ({here}): {}. To take Kafka's, which may delete older records as \
             Kafka did: {command}",
            super::takeover::listed(topics)
        );
    }
}

impl Difference {
    /// The shell command for the operator. It sets overrides before it deletes others, because a topic must be
    /// compacted before a retention limit takes effect.
    fn command(&self, topics: &[String]) -> String {
        let (before, name, after) = match topics {
            [only] => (String::new(), only.as_str(), ""),
            _ => (format!("for t in {}; do ", topics.join(" ")), "$t", "; done"),
        };
        let set = (!self.set.is_empty()).then(|| format!("ringlog configs set topic {name} {}", pairs(&self.set)));
        let unset =
            (!self.unset.is_empty()).then(|| format!("ringlog configs unset topic {name} {}", self.unset.join(" ")));
        let both: Vec<String> = set.into_iter().chain(unset).collect();
        format!("{before}{}{after}", both.join(" && "))
    }
}

fn pairs(values: &Values) -> String {
    values.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::values;

    #[test]
    fn the_command_never_enables_retention_before_the_policy_is_set() {
        let kept = [("retention.bytes", "-1"), ("retention.ms", "-1")];
        for (there, topics, expect) in [
            (&[("cleanup.policy", "compact")][..], &["a"][..], "ringlog configs set topic a cleanup.policy=compact"),
            (
                &[("retention.ms", "5")],
                &["a"],
                "ringlog configs set topic a retention.ms=5 && ringlog configs unset topic a retention.bytes",
            ),
            (&[], &["a", "b"], "for t in a b; do ringlog configs unset topic $t retention.bytes retention.ms; done"),
        ] {
            let difference = between(&values(&kept), &values(there));
            let topics: Vec<String> = topics.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!(difference.command(&topics), expect);
        }
        assert_eq!(between(&values(&kept), &values(&kept)), Difference::default());
    }
}
