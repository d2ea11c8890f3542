//! Keys about listeners, connections and the requests on them.

use super::{BrokerKey, boolean, int, list, long, string};
use crate::config::LegacyClients;
use crate::config::broker::Scope::{Broker, Cluster, Fixed};
use crate::config::broker::why::{BUFFERS, EARLY, PURGATORY, SYSTEM, THREADS};
use crate::config::value::Rule::{Any, Min, OneOf};

pub(super) const KEYS: &[BrokerKey] = &[
    list("advertised.listeners", None, Any, Fixed)
        .used("Addresses advertised to clients, if they differ from listeners."),
    int("background.threads", Some("10"), Min(1), Cluster)
        .unused(THREADS, "Number of threads for background tasks."),
    long("connections.max.idle.ms", Some("600000"), Any, Fixed).used("Idle time after which a connection is closed."),
    boolean("core.connection.moves", Some("false"), Any, Fixed)
        .used("Ringlog only: whether a connection moves to the core that owns nearly all of what it produces or fetches."),
    long("core.connection.moves.bytes", Some("4194304"), Min(1), Fixed)
        .used("Ringlog only: bytes of traffic after which a connection is considered for a move; a request counts 1 KiB more."),
    boolean("core.endpoints", Some("false"), Any, Fixed).used(
        "Ringlog only: whether each core has a port and a broker id of its own, so that clients connect to the core \
         that owns a partition: core c listens c ports above the listener's, as broker c x 1000000 + node.id.",
    ),
    int("delete.records.purgatory.purge.interval.requests", Some("1"), Any, Fixed)
        .unused(PURGATORY, "Purge interval of the DeleteRecords purgatory, in requests."),
    list("early.start.listeners", None, Any, Fixed)
        .unused(EARLY, "Listeners that start before the authorizer is ready."),
    int("fetch.max.bytes", Some("57671680"), Min(1024), Fixed)
        .used("Maximum size of a Fetch response, unless its first batch is larger."),
    int("fetch.purgatory.purge.interval.requests", Some("1000"), Any, Fixed)
        .unused(PURGATORY, "Purge interval of the Fetch purgatory, in requests."),
    string("legacy.clients", Some("unadvertised"), OneOf(LegacyClients::WORDS), Fixed).used(
        "Ringlog only: whether to support old clients that Kafka 4.0 dropped: unadvertised (those that do not negotiate), \
         advertised (all) or off.",
    ),
    string(
        "listener.security.protocol.map",
        Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        Any,
        Broker,
    )
    .used("Security protocol of each listener name."),
    list("listeners", Some("PLAINTEXT://:9092"), Any, Broker).used("Addresses to listen on, as NAME://HOST:PORT."),
    int("max.connection.creation.rate", Some("2147483647"), Min(0), Cluster)
        .used("Maximum number of new connections per second."),
    int("max.connections", Some("2147483647"), Min(0), Cluster).used(
        "Maximum number of connections at a time. The inter-broker listener is exempt unless it is the only one. \
         listener.name.NAME.max.connections limits one listener.",
    ),
    int("max.connections.per.ip", Some("2147483647"), Min(0), Cluster)
        .used("Maximum number of connections per IP address."),
    string("max.connections.per.ip.overrides", Some(""), Any, Cluster)
        .used("Per-address connection limits, as ADDRESS:NUMBER or NAME:NUMBER."),
    int("max.incremental.fetch.session.cache.slots", Some("1000"), Min(0), Fixed)
        .used("Maximum number of consumers' fetch sessions in the cache. Followers have as many slots of their own on each shard."),
    int("max.request.partition.size.limit", Some("2000"), Min(1), Fixed)
        .used("Maximum number of partitions in one response to DescribeTopicPartitions."),
    int("num.io.threads", Some("8"), Min(1), Cluster).unused(THREADS, "Threads that handle requests."),
    int("num.network.threads", Some("3"), Min(1), Cluster)
        .unused(THREADS, "Threads that read requests and write responses."),
    int("producer.purgatory.purge.interval.requests", Some("1000"), Any, Fixed)
        .unused(PURGATORY, "Purge interval of the Produce purgatory, in requests."),
    long("queued.max.request.bytes", Some("-1"), Any, Fixed)
        .unused(BUFFERS, "Maximum bytes of queued requests; -1 is unlimited."),
    int("queued.max.requests", Some("500"), Min(1), Fixed)
        .unused(BUFFERS, "Maximum number of queued requests."),
    int("request.timeout.ms", Some("30000"), Any, Fixed).used("Timeout of requests that the broker sends."),
    int("socket.listen.backlog.size", Some("50"), Min(1), Fixed).used("Listen backlog of each socket."),
    int("socket.receive.buffer.bytes", Some("102400"), Any, Fixed)
        .unused(SYSTEM, "Receive buffer of a client's connection; -1 uses the system default."),
    int("socket.request.max.bytes", Some("104857600"), Min(1), Fixed)
        .used("Maximum request size; a larger request closes the connection."),
    int("socket.send.buffer.bytes", Some("102400"), Any, Fixed)
        .unused(SYSTEM, "Send buffer of a client's connection; -1 uses the system default."),
    string("zookeeper.listener", None, Any, Fixed)
        .used("Ringlog only: HOST:PORT or HOST:PORT/PATH where ZooKeeper's clients can read brokers, topics and settings."),
];
