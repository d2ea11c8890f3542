//! Keys about tiered storage.

use super::{BrokerKey, boolean, int, long, password, short, string};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{MANIFESTS, REMOTE_FETCHES, REMOTE_MEMORY, REMOTE_PLUGIN, REMOTE_RATES, THREADS};
use crate::config::value::Rule::{Any, Min, OneOf, Range};

pub(super) const KEYS: &[BrokerKey] = &[
    boolean("follower.fetch.last.tiered.offset.enable", Some("false"), Any, Cluster)
        .used("Whether a new follower begins where the tiered part of a log ends."),
    long("log.remote.copy.lag.bytes", Some("-1"), Min(-1), Cluster)
        .used("Bytes of newer log after which a segment is copied to tiered storage."),
    long("log.remote.copy.lag.ms", Some("0"), Min(-1), Cluster)
        .used("Age at which a segment is copied to tiered storage."),
    int("remote.fetch.max.wait.ms", Some("500"), Min(1), Cluster)
        .unused(REMOTE_FETCHES, "Maximum time that a fetch waits for tiered storage."),
    long("remote.list.offsets.request.timeout.ms", Some("30000"), Min(1), Cluster)
        .used("Maximum time that ListOffsets waits for tiered storage."),
    long("remote.log.backup.deleted.retention.ms", Some("86400000"), Min(0), Cluster)
        .used("Ringlog only: how far back a restore can go, and so how long deleted records and topics stay in the backup."),
    boolean("remote.log.backup.enable", Some("false"), Any, Cluster).used(
        "Ringlog only: whether all topics, offsets and metadata are backed up to the bucket. The active controller's \
         value decides.",
    ),
    long("remote.log.backup.interval.ms", Some("30000"), Range(100, 120_000), Cluster)
        .used("Ringlog only: the interval between uploads of new records to the backup, and between restore points. Unless it is \
         set, small clusters upload more often."),
    password("remote.log.backup.password", None, Any, Fixed).used(
        "Ringlog only: the password with which controllers encrypt the backup's metadata. A restore needs it.",
    ),
    long("remote.log.index.file.cache.total.size.bytes", Some("1073741824"), Min(1), Cluster)
        .unused(REMOTE_MEMORY, "Disk space for indexes of tiered segments."),
    int("remote.log.manager.copier.thread.pool.size", Some("10"), Min(1), Cluster)
        .unused(THREADS, "Threads that copy segments to tiered storage."),
    long("remote.log.manager.copy.max.bytes.per.second", Some("9223372036854775807"), Min(1), Cluster)
        .used("Maximum bytes per second copied to tiered storage."),
    int("remote.log.manager.copy.quota.window.num", Some("11"), Min(1), Fixed)
        .unused(REMOTE_RATES, "Number of samples for the remote copy quota."),
    int("remote.log.manager.copy.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .unused(REMOTE_RATES, "Sample window of the remote copy quota."),
    int("remote.log.manager.expiration.thread.pool.size", Some("10"), Min(1), Cluster)
        .unused(THREADS, "Threads that delete old segments from tiered storage."),
    long("remote.log.manager.fetch.max.bytes.per.second", Some("9223372036854775807"), Min(1), Cluster)
        .used("Maximum bytes per second fetched from tiered storage."),
    int("remote.log.manager.fetch.quota.window.num", Some("11"), Min(1), Fixed)
        .unused(REMOTE_RATES, "Number of samples for the remote fetch quota."),
    int("remote.log.manager.fetch.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .unused(REMOTE_RATES, "Sample window of the remote fetch quota."),
    int("remote.log.manager.follower.thread.pool.size", Some("2"), Min(1), Cluster)
        .unused(THREADS, "Threads that keep followers informed of tiered storage."),
    long("remote.log.manager.task.interval.ms", Some("30000"), Min(1), Fixed)
        .used("Interval between checks for segments to be copied or deleted in tiered storage."),
    int("remote.log.manager.thread.pool.size", Some("2"), Min(1), Fixed)
        .unused(THREADS, "Threads for all work on tiered storage."),
    int("remote.log.metadata.custom.metadata.max.bytes", Some("128"), Min(0), Fixed)
        .unused(MANIFESTS, "Maximum size of the custom metadata of a tiered segment."),
    string(
        "remote.log.metadata.manager.class.name",
        Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
        Any,
        Fixed,
    )
    .unused(MANIFESTS, "Class that manages remote log metadata."),
    string("remote.log.metadata.manager.class.path", None, Any, Fixed)
        .unused(MANIFESTS, "Class path of the remote log metadata manager."),
    string("remote.log.metadata.manager.impl.prefix", Some("rlmm.config."), Any, Fixed)
        .unused(MANIFESTS, "Config prefix for the class that manages remote log metadata."),
    string("remote.log.metadata.manager.listener.name", None, Any, Fixed)
        .unused(MANIFESTS, "Listener that remote log metadata is reached at."),
    short("remote.log.metadata.topic.min.isr", Some("2"), Min(1), Fixed)
        .unused(MANIFESTS, "Minimum ISR of the remote log metadata topic."),
    int("remote.log.metadata.topic.num.partitions", Some("50"), Min(1), Fixed)
        .unused(MANIFESTS, "Partitions of the topic with remote log metadata."),
    short("remote.log.metadata.topic.replication.factor", Some("3"), Min(1), Fixed)
        .unused(MANIFESTS, "Replication factor of the topic with remote log metadata."),
    int("remote.log.reader.max.pending.tasks", Some("100"), Min(1), Fixed)
        .unused(REMOTE_MEMORY, "Maximum number of queued remote reads."),
    int("remote.log.reader.threads", Some("10"), Min(1), Cluster).unused(THREADS, "Threads that read tiered storage."),
    string("remote.log.storage.manager.class.name", None, Any, Fixed).unused(REMOTE_PLUGIN, "Remote storage manager class."),
    string("remote.log.storage.manager.class.path", None, Any, Fixed)
        .unused(REMOTE_PLUGIN, "Class path of the remote storage manager."),
    string("remote.log.storage.manager.impl.prefix", Some("rsm.config."), Any, Fixed)
        .unused(REMOTE_PLUGIN, "Config prefix for the remote storage manager."),
    boolean("remote.log.storage.system.enable", Some("false"), Any, Fixed)
        .used("Whether tiered storage is enabled. remote.log.storage.url implies it, and it requires that setting."),
    string("remote.log.storage.url", None, Any, Fixed).used(
        "Ringlog only: the bucket for tiered storage, with an optional prefix: s3://, gs://, az:// or file:///. All \
         brokers of a cluster need the same one.",
    ),
    string("remote.log.storage.endpoint", None, Any, Fixed)
        .used("Ringlog only: the URL of the object store, if it is not the cloud provider's own."),
    string("remote.log.storage.region", None, Any, Fixed).used("Ringlog only: the region of an S3 bucket."),
    boolean("remote.log.storage.path.style", None, Any, Fixed)
        .used("Ringlog only: whether S3 requests name the bucket in the path instead of the host name."),
    string("remote.log.storage.ca.file", None, Any, Fixed)
        .used("Ringlog only: a PEM file with the CA certificates that are trusted for the object store."),
    string("remote.log.storage.credentials", Some("static"), OneOf(&["static", "web-identity", "container", "instance"]), Fixed).used(
        "Ringlog only: where the bucket's credentials come from: these settings, a web identity token, the agent of ECS \
         or EKS Pod Identity, or the cloud's instance metadata service.",
    ),
    string("remote.log.storage.access.key.id", None, Any, Fixed)
        .used("Ringlog only: the S3 access key id, or the Azure storage account."),
    password("remote.log.storage.secret.access.key", None, Any, Fixed)
        .used("Ringlog only: the S3 secret access key, or the Azure account key."),
    password("remote.log.storage.session.token", None, Any, Fixed)
        .used("Ringlog only: the session token of temporary S3 credentials."),
    string("remote.log.storage.credentials.file", None, Any, Fixed)
        .used("Ringlog only: the key file of a GCS service account, or a file with the variables for S3 or Azure. It is reloaded."),
    string("remote.log.storage.instance.metadata.endpoint", None, Any, Fixed)
        .used("Ringlog only: the URL of the service that issues instance or container credentials."),
    string("remote.log.storage.role.arn", None, Any, Fixed).used("Ringlog only: an AWS role to assume for the bucket."),
    string("remote.log.storage.role.external.id", None, Any, Fixed)
        .used("Ringlog only: the external id that the assumed role requires."),
    string("remote.log.storage.proxy.url", None, Any, Fixed)
        .used("Ringlog only: an HTTP or HTTPS proxy for the object store and its token service."),
    string("remote.log.storage.proxy.username", None, Any, Fixed).used("Ringlog only: the user name for the proxy."),
    password("remote.log.storage.proxy.password", None, Any, Fixed).used("Ringlog only: the password for the proxy."),
    string("remote.log.storage.encryption", None, Any, Fixed)
        .used("Ringlog only: server-side encryption on S3: AES256, aws:kms or aws:kms:dsse."),
    string("remote.log.storage.kms.key.id", None, Any, Fixed)
        .used("Ringlog only: the KMS key of new objects on S3 and GCS, or their encryption scope on Azure."),
    string("remote.log.storage.class", None, Any, Fixed)
        .used("Ringlog only: the storage class of uploaded segments, or their access tier on Azure."),
];
