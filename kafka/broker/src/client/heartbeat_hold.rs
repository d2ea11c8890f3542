//! Which clients tolerate a held response to a group heartbeat (`group.heartbeat.hold.ms`), by the software name and
//! version in their ApiVersions request. `group::hold` decides when to hold one, and for how long.
//!
//! A client is listed only if its source shows that no request ever waits behind a heartbeat, in any configuration. All
//! others get their responses at once, as from Kafka. librdkafka blocks all requests with `max.in.flight=1`, kafkajs
//! awaits its heartbeats between batches, and franz-go, sarama and kafka-go leave a group only after the previous
//! heartbeat's response.

use crate::io::ShardId;

/// The group protocols in which a client tolerates a held heartbeat response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeartbeatHold {
    /// Never hold a response: the client is unknown, or sends no other request while a heartbeat is in flight.
    #[default]
    None,
    /// The classic protocol: the client sends its next heartbeat on schedule, and other requests at once.
    Classic,
    /// Both the classic and the consumer protocol: while a heartbeat is in flight, the client delays only its next
    /// regular heartbeat, and sends all other requests at once, even the heartbeat that leaves the group.
    Both,
}

impl HeartbeatHold {
    pub(crate) fn covers_consumer_protocol(self) -> bool {
        self == HeartbeatHold::Both
    }

    /// The tolerance of the client software with this name and version (KIP-511).
    pub(crate) fn of(software: &str, version: &str) -> HeartbeatHold {
        let mut numbers = version.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse::<u32>().ok());
        match (software, numbers.next(), numbers.next()) {
            // Up to version 3.7, a Java member of the consumer protocol cannot leave while a heartbeat is in flight.
            ("apache-kafka-java", Some(3), Some(8..)) | ("apache-kafka-java", Some(4), _) => HeartbeatHold::Both,
            // Older Java clients, and vendor builds such as Confluent's 7.x, whose versions do not map to Kafka's.
            ("apache-kafka-java", ..) => HeartbeatHold::Classic,
            _ => HeartbeatHold::None,
        }
    }
}

/// An event on a connection that ends the hold of its heartbeat response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldEndReason {
    /// Another request has arrived, whose response cannot overtake the heartbeat's.
    NextRequest,
    /// The connection was closed, possibly because the client would not wait.
    Closed,
}

/// A connection's heartbeat that has no response yet. The coordinator may be holding that response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingHeartbeat {
    /// The request's sequence number on its connection.
    pub(crate) seq: u64,
    /// The shard that coordinates the heartbeat's group.
    pub(crate) owner: ShardId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_held_only_for_clients_that_do_not_block_on_them() {
        for (software, version, heartbeat_hold) in [
            ("apache-kafka-java", "4.3.1", HeartbeatHold::Both),
            ("apache-kafka-java", "3.8.0", HeartbeatHold::Both),
            ("apache-kafka-java", "3.10.0-SNAPSHOT", HeartbeatHold::Both),
            ("apache-kafka-java", "3.7.2", HeartbeatHold::Classic),
            ("apache-kafka-java", "2.4.0", HeartbeatHold::Classic),
            ("apache-kafka-java", "7.7.1-ccs", HeartbeatHold::Classic),
            ("apache-kafka-java", "unknown", HeartbeatHold::Classic),
            ("librdkafka", "2.16.0", HeartbeatHold::None),
            ("confluent-kafka-python", "2.16.0", HeartbeatHold::None),
            ("kafkajs", "2.2.4", HeartbeatHold::None),
            ("", "", HeartbeatHold::None),
        ] {
            assert_eq!(HeartbeatHold::of(software, version), heartbeat_hold, "{software} {version}");
        }
    }
}
