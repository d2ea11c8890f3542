//! Kafka's topics with tiered storage, which a node must not take over.
//!
//! Ringlog cannot read Kafka's remote segments, even if it has a bucket, so it would start each log at its first local
//! segment. Kafka adopts that log start offset, from a leader or after the node is migrated back to Kafka, and then
//! deletes the remote segments.

use crate::config::remote;
use crate::controller::plan::listed;
use crate::metadata::MetadataImage;
use crate::metadata::features::RINGLOG_REPLICATION;

/// The names of the topics that use Kafka's tiered storage. Those that use Ringlog's are not among them.
///
/// That includes those with `remote.log.copy.disable=true`, whose remote segments stay. Kafka lets `remote.storage.enable` become
/// false only together with deleting them.
pub fn topics(image: &MetadataImage) -> Vec<String> {
    let tiered = image.topics().filter(|it| remote::is_requested(&it.overrides) && !remote::is_tiered(&it.overrides));
    tiered.map(|topic| topic.name.to_string()).collect()
}

/// Fails if there are tiered `topics`, with their names and what to do.
pub fn refuse(topics: &[String]) -> Result<(), String> {
    if topics.is_empty() {
        return Ok(());
    }
    Err(format!(
        "these topics of Kafka use tiered storage, in a format that Ringlog does not read, so their older records would be lost: {}. \
         Keep Kafka running with tiered storage, and copy the cluster with `ringlog mirror`; see docs/mirror.md",
        listed(topics)
    ))
}

/// Fails if this node is about to join Kafka brokers that have tiered topics.
///
/// A node that has joined before passes. Otherwise, creating such a topic would keep every Ringlog node from restarting.
pub(crate) fn check_joining(image: &MetadataImage) -> Result<(), String> {
    let me = image.settings().node_id;
    let controller = image.members().controllers.get(&me);
    let has_joined = image.is_ringlog(me)
        || controller.is_some_and(|it| it.features.iter().any(|it| it.name == RINGLOG_REPLICATION));
    let has_kafka = image.brokers().into_iter().any(|id| !image.is_ringlog(id));
    if has_joined || !has_kafka { Ok(()) } else { refuse(&topics(image)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::resource::ResourceType;
    use crate::metadata::{features, record};
    use protocol::Uuid;
    use protocol::messages::RegisterBrokerRecord;

    #[test]
    fn ringlogs_own_tiered_topics_pass() {
        let mut image = MetadataImage::default();
        image.apply(&record::topic("orders", Uuid([7; 16]))).expect("it fits");
        for (key, expected) in [(remote::ENABLE, 1), (remote::EVER_TIERED, 0)] {
            image.apply(&record::config(ResourceType::Topic, "orders", key, Some("true"))).expect("it fits");
            assert_eq!(topics(&image).len(), expected);
        }
    }

    #[test]
    fn only_a_first_join_to_kafka_brokers_is_refused() {
        let me = MetadataImage::default().settings().node_id;
        let (kafka, ringlog) = (false, true);
        for (value, brokers, is_refused) in [
            ("true", &[(me + 1, kafka)][..], true),
            (" TRUE", &[(me, kafka), (me + 1, ringlog)], true),
            ("false", &[(me + 1, kafka)], false),
            ("true", &[(me, ringlog), (me + 1, kafka)], false),
            ("true", &[(me + 1, ringlog)], false),
        ] {
            let mut image = MetadataImage::default();
            let mut apply = |record: record::Record| image.apply(&record).expect("it fits");
            apply(record::topic("orders", Uuid([7; 16])));
            apply(record::config(ResourceType::Topic, "orders", "remote.storage.enable", Some(value)));
            apply(record::config(ResourceType::Topic, "orders", "remote.log.copy.disable", Some("true")));
            for &(broker_id, is_ringlog) in brokers {
                let features = features::of_broker().filter(|_| is_ringlog).collect();
                apply(RegisterBrokerRecord { broker_id, features, ..Default::default() }.into());
            }

            let refusal = check_joining(&image).err();
            assert_eq!(refusal.is_some_and(|text| text.contains(": orders.")), is_refused, "{value}, {brokers:?}");
        }
    }
}
