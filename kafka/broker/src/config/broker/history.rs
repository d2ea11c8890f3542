//! Keys that Kafka 4.0 does not have, but that still occur in properties files: those of ZooKeeper mode, those removed
//! with it, and those of Confluent Platform. Each has a note on what replaced it.

const BY_LOG: &str = "there is no ZooKeeper; metadata is stored in the KRaft log";
const BY_NOTHING: &str = "removed in Kafka 4.0; nodes negotiate the inter-broker protocol";
const BY_LISTENERS: &str = "listeners and advertised.listeners take precedence if set";
const BY_QUOTAS: &str = "replaced by dynamic client quotas";

const KEYS: &[(&str, &str)] = &[
    ("advertised.host.name", BY_LISTENERS),
    ("advertised.port", BY_LISTENERS),
    ("broker.id.generation.enable", "node.id names the node; ids are not generated"),
    ("control.plane.listener.name", "removed with ZooKeeper; see controller.listener.names"),
    ("host.name", BY_LISTENERS),
    ("inter.broker.protocol.version", BY_NOTHING),
    ("log.message.downconversion.enable", "removed in Kafka 4.0; records are never converted to older formats"),
    ("log.message.format.version", "removed in Kafka 4.0; records are stored in format 2"),
    (
        "log.message.timestamp.difference.max.ms",
        "replaced by log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    ),
    ("message.downconversion.enable", "removed in Kafka 4.0; records are never converted to older formats"),
    ("message.format.version", "removed in Kafka 4.0; records are stored in format 2"),
    (
        "message.timestamp.difference.max.ms",
        "replaced by log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    ),
    ("offsets.commit.required.acks", "removed in Kafka 4.0; offsets are acknowledged by all in-sync replicas"),
    ("port", BY_LISTENERS),
    ("quota.consumer.default", BY_QUOTAS),
    ("quota.producer.default", BY_QUOTAS),
    ("reserved.broker.max.id", "node.id names the node; ids are not generated"),
];

/// The note on what replaced a removed key.
pub(super) fn find(name: &str) -> Option<&'static str> {
    if name.starts_with("zookeeper.") {
        return Some(BY_LOG);
    }
    if name.starts_with("password.encoder.") {
        return Some("removed with ZooKeeper, where secrets were stored encoded");
    }
    if name.starts_with("confluent.") {
        return Some("it is for a Confluent Platform feature that Ringlog does not have");
    }
    KEYS.iter().find(|(known, _)| *known == name).map(|(_, replaced)| *replaced)
}
