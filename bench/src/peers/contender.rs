//! The systems under test, each with its durability. No result is printed without the durability.

/// A system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// The Ringlog broker.
    Ringlog,
    /// Ringlog over QUIC, through a gateway on the load generator's CPUs.
    Gateway,
    /// Ringlog's QUIC transport, without broker and disk.
    Transport,
    /// Apache Kafka 4.3.1.
    Kafka,
    /// NATS JetStream.
    Nats,
    /// Ringlog's storage engine, without broker and network.
    Engine,
    /// fio, as the disk's baseline.
    Fio,
}

/// The durability class: what an acknowledgement guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The data is durable.
    Fsync,
    /// The data is not flushed. It is in the page cache for Kafka, and written with direct I/O for Ringlog.
    NoSync,
}

/// A system with a durability class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contender {
    /// The system.
    pub peer: Peer,
    /// Its durability class.
    pub class: Class,
}

/// Ringlog with its defaults.
pub const RINGLOG: Contender = Contender { peer: Peer::Ringlog, class: Class::Fsync };
/// Ringlog with `durability=none`.
pub const RINGLOG_NONE: Contender = Contender { peer: Peer::Ringlog, class: Class::NoSync };
/// Ringlog over QUIC.
pub const GATEWAY: Contender = Contender { peer: Peer::Gateway, class: Class::Fsync };
/// Ringlog's QUIC transport in a process of its own.
pub const TRANSPORT: Contender = Contender { peer: Peer::Transport, class: Class::NoSync };
/// Kafka with its defaults.
pub const KAFKA: Contender = Contender { peer: Peer::Kafka, class: Class::NoSync };
/// Kafka with `flush.messages=1` on the topic.
pub const KAFKA_FSYNC: Contender = Contender { peer: Peer::Kafka, class: Class::Fsync };
/// JetStream with `sync_interval: always`.
pub const NATS: Contender = Contender { peer: Peer::Nats, class: Class::Fsync };
/// Ringlog's engine in a process of its own.
pub const ENGINE: Contender = Contender { peer: Peer::Engine, class: Class::Fsync };
/// fio, direct and unsynced.
pub const FIO: Contender = Contender { peer: Peer::Fio, class: Class::NoSync };

impl Contender {
    /// Its id in the results.
    pub fn id(self) -> &'static str {
        match (self.peer, self.class) {
            (Peer::Ringlog, Class::Fsync) => "ringlog",
            (Peer::Ringlog, Class::NoSync) => "ringlog-none",
            (Peer::Kafka, Class::NoSync) => "kafka",
            (Peer::Kafka, Class::Fsync) => "kafka-fsync",
            (Peer::Gateway, _) => "gateway",
            (Peer::Transport, _) => "transport",
            (Peer::Nats, _) => "nats",
            (Peer::Engine, _) => "engine",
            (Peer::Fio, _) => "fio",
        }
    }

    /// Its display name.
    pub fn name(self) -> &'static str {
        match self.peer {
            Peer::Ringlog => "Ringlog",
            Peer::Gateway => "over QUIC",
            Peer::Transport => "transport alone",
            Peer::Kafka => "Kafka 4.3.1",
            Peer::Nats => "NATS JetStream",
            Peer::Engine => "engine alone",
            Peer::Fio => "fio",
        }
    }

    /// What its acknowledgement means.
    pub fn durability(self) -> &'static str {
        match (self.peer, self.class) {
            (Peer::Ringlog, Class::Fsync) | (Peer::Gateway, _) => "fsync before ack",
            (Peer::Transport, _) => "nothing is written",
            (Peer::Ringlog, Class::NoSync) => "durability=none: written, not synced",
            (Peer::Kafka, Class::NoSync) => "page cache, not synced",
            (Peer::Kafka, Class::Fsync) => "flush.messages=1: fsync before ack",
            (Peer::Nats, _) => "sync_interval always: fsync before ack",
            (Peer::Engine, _) => "fsync before it counts",
            (Peer::Fio, _) => "O_DIRECT, not synced",
        }
    }

    /// The topic setting that selects its durability class, if that is not the default.
    pub fn topic_settings(self) -> Option<(&'static str, &'static str)> {
        match (self.peer, self.class) {
            (Peer::Ringlog, Class::NoSync) => Some(("durability", "none")),
            (Peer::Kafka, Class::Fsync) => Some(("flush.messages", "1")),
            _ => None,
        }
    }
}
