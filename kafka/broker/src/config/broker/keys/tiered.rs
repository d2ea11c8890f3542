//! Keys about tiered storage.

use super::{BrokerKey, boolean, int, long, short, string};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{NO_TIER, TIERED};
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    boolean("follower.fetch.last.tiered.offset.enable", Some("false"), Any, Cluster)
        .unused(TIERED, "Whether a new follower begins where the tiered part of a log ends."),
    long("log.remote.copy.lag.bytes", Some("-1"), Min(-1), Cluster)
        .unused(TIERED, "Bytes of newer log after which a segment is copied to tiered storage."),
    long("log.remote.copy.lag.ms", Some("0"), Min(-1), Cluster)
        .unused(TIERED, "Age at which a segment is copied to tiered storage."),
    int("remote.fetch.max.wait.ms", Some("500"), Min(1), Cluster)
        .unused(TIERED, "Maximum time that a fetch waits for tiered storage."),
    long("remote.list.offsets.request.timeout.ms", Some("30000"), Min(1), Cluster)
        .unused(TIERED, "Maximum time that ListOffsets waits for tiered storage."),
    long("remote.log.index.file.cache.total.size.bytes", Some("1073741824"), Min(1), Cluster)
        .unused(TIERED, "Disk space for indexes of tiered segments."),
    int("remote.log.manager.copier.thread.pool.size", Some("10"), Min(1), Cluster)
        .unused(TIERED, "Threads that copy segments to tiered storage."),
    long("remote.log.manager.copy.max.bytes.per.second", Some("9223372036854775807"), Min(1), Cluster)
        .unused(TIERED, "Maximum bytes per second copied to tiered storage."),
    int("remote.log.manager.copy.quota.window.num", Some("11"), Min(1), Fixed)
        .unused(TIERED, "Number of samples for the remote copy quota."),
    int("remote.log.manager.copy.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .unused(TIERED, "Sample window of the remote copy quota."),
    int("remote.log.manager.expiration.thread.pool.size", Some("10"), Min(1), Cluster)
        .unused(TIERED, "Threads that delete old segments from tiered storage."),
    long("remote.log.manager.fetch.max.bytes.per.second", Some("9223372036854775807"), Min(1), Cluster)
        .unused(TIERED, "Maximum bytes per second fetched from tiered storage."),
    int("remote.log.manager.fetch.quota.window.num", Some("11"), Min(1), Fixed)
        .unused(TIERED, "Number of samples for the remote fetch quota."),
    int("remote.log.manager.fetch.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .unused(TIERED, "Sample window of the remote fetch quota."),
    int("remote.log.manager.follower.thread.pool.size", Some("2"), Min(1), Cluster)
        .unused(TIERED, "Threads that keep followers informed of tiered storage."),
    long("remote.log.manager.task.interval.ms", Some("30000"), Min(1), Fixed)
        .unused(TIERED, "Interval between checks for segments to be copied or deleted in tiered storage."),
    int("remote.log.manager.thread.pool.size", Some("2"), Min(1), Fixed)
        .unused(TIERED, "Threads for all work on tiered storage."),
    int("remote.log.metadata.custom.metadata.max.bytes", Some("128"), Min(0), Fixed)
        .unused(TIERED, "Maximum size of the custom metadata of a tiered segment."),
    string(
        "remote.log.metadata.manager.class.name",
        Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
        Any,
        Fixed,
    )
    .unused(TIERED, "Class that manages remote log metadata."),
    string("remote.log.metadata.manager.class.path", None, Any, Fixed)
        .unused(TIERED, "Class path of the remote log metadata manager."),
    string("remote.log.metadata.manager.impl.prefix", Some("rlmm.config."), Any, Fixed)
        .unused(TIERED, "Config prefix for the class that manages remote log metadata."),
    string("remote.log.metadata.manager.listener.name", None, Any, Fixed)
        .unused(TIERED, "Listener that remote log metadata is reached at."),
    short("remote.log.metadata.topic.min.isr", Some("2"), Min(1), Fixed)
        .unused(TIERED, "Minimum ISR of the remote log metadata topic."),
    int("remote.log.metadata.topic.num.partitions", Some("50"), Min(1), Fixed)
        .unused(TIERED, "Partitions of the topic with remote log metadata."),
    short("remote.log.metadata.topic.replication.factor", Some("3"), Min(1), Fixed)
        .unused(TIERED, "Replication factor of the topic with remote log metadata."),
    int("remote.log.reader.max.pending.tasks", Some("100"), Min(1), Fixed)
        .unused(TIERED, "Maximum number of queued remote reads."),
    int("remote.log.reader.threads", Some("10"), Min(1), Cluster).unused(TIERED, "Threads that read tiered storage."),
    string("remote.log.storage.manager.class.name", None, Any, Fixed).unused(TIERED, "Remote storage manager class."),
    string("remote.log.storage.manager.class.path", None, Any, Fixed)
        .unused(TIERED, "Class path of the remote storage manager."),
    string("remote.log.storage.manager.impl.prefix", Some("rsm.config."), Any, Fixed)
        .unused(TIERED, "Config prefix for the remote storage manager."),
    boolean("remote.log.storage.system.enable", Some("false"), Any, Fixed)
        .refused(NO_TIER, "Whether old segments may move to tiered storage."),
];
