//! Which clients may be kept waiting for the answer to a heartbeat that has nothing to tell them (`group.heartbeat.hold.ms`), by
//! the name and version that they give with ApiVersions, and the heartbeat of a connection that may be waiting. Who waits for what,
//! and how long, is `group::hold`.
//!
//! A client is here only if nothing that it sends ever waits behind a heartbeat, by its source and however it is configured; all others are
//! answered at once, as by Kafka. librdkafka holds everything back with `max.in.flight=1`, kafkajs awaits its heartbeats between
//! batches, and franz-go, sarama and kafka-go leave a group only after the answer to the heartbeat before.

use crate::io::ShardId;

/// In which protocols the heartbeats of a client may wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeartbeatWait {
    /// In none: it is not known, or does nothing else meanwhile.
    #[default]
    None,
    /// In the classic protocol: the next heartbeat comes when its time has come, and everything else at once.
    Classic,
    /// In the consumer protocol, too: everything but the next heartbeat comes at once, leaving included.
    Both,
}

impl HeartbeatWait {
    /// Of the client whose software has this name and version (KIP-511).
    pub(crate) fn of(software: &str, version: &str) -> HeartbeatWait {
        let mut numbers = version.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse::<u32>().ok());
        match (software, numbers.next(), numbers.next()) {
            // Up to 3.7 a member of the consumer protocol cannot leave while a heartbeat is under way.
            ("apache-kafka-java", Some(3), Some(8..)) | ("apache-kafka-java", Some(4), _) => HeartbeatWait::Both,
            // Other vendors count differently.
            ("apache-kafka-java", ..) => HeartbeatWait::Classic,
            _ => HeartbeatWait::None,
        }
    }
}

/// What ends the wait of a heartbeat on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Another request came behind it, whose answer cannot overtake.
    NextRequest,
    /// The connection is gone. It may be that the client would not wait.
    Closed,
}

/// A heartbeat of a connection that was not answered yet, and may be waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenHeartbeat {
    /// The request.
    pub(crate) seq: u64,
    /// The shard of its group.
    pub(crate) owner: ShardId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_that_hold_nothing_back_wait() {
        for (software, version, heartbeat_wait) in [
            ("apache-kafka-java", "4.3.1", HeartbeatWait::Both),
            ("apache-kafka-java", "3.8.0", HeartbeatWait::Both),
            ("apache-kafka-java", "3.10.0-SNAPSHOT", HeartbeatWait::Both),
            ("apache-kafka-java", "3.7.2", HeartbeatWait::Classic),
            ("apache-kafka-java", "2.4.0", HeartbeatWait::Classic),
            ("apache-kafka-java", "7.7.1-ccs", HeartbeatWait::Classic),
            ("apache-kafka-java", "unknown", HeartbeatWait::Classic),
            ("librdkafka", "2.16.0", HeartbeatWait::None),
            ("confluent-kafka-python", "2.16.0", HeartbeatWait::None),
            ("kafkajs", "2.2.4", HeartbeatWait::None),
            ("", "", HeartbeatWait::None),
        ] {
            assert_eq!(HeartbeatWait::of(software, version), heartbeat_wait, "{software} {version}");
        }
    }
}
