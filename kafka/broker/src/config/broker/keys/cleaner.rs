//! Keys about compaction; some supply the value of a topic key.

use super::{BrokerKey, boolean, double, int, long};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{COMPACTION, THREADS};
use crate::config::value::Rule::{Any, Fraction, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    long("log.cleaner.backoff.ms", Some("15000"), Min(0), Cluster)
        .used("Backoff of the log cleaner when no log needs compaction."),
    long("log.cleaner.dedupe.buffer.size", Some("134217728"), Any, Cluster).used(
        "Size of the log cleaner's dedupe buffer, in bytes, shared by all cores and allocated only during compaction; \
         keys that do not fit wait for the next pass. A change applies from the next pass.",
    ),
    long("log.cleaner.delete.retention.ms", Some("86400000"), Min(0), Cluster)
        .used("How long tombstones are retained, for topics without a delete.retention.ms."),
    boolean("log.cleaner.enable", Some("true"), Any, Fixed)
        .used("Whether the log cleaner is enabled; if not, only internal topics are compacted."),
    double("log.cleaner.io.buffer.load.factor", Some("0.9"), Any, Cluster)
        .unused(COMPACTION, "Maximum load factor of the compaction key map."),
    int("log.cleaner.io.buffer.size", Some("524288"), Min(0), Cluster)
        .unused(COMPACTION, "I/O buffer size for compaction."),
    double("log.cleaner.io.max.bytes.per.second", Some("1.7976931348623157E308"), Any, Cluster)
        .used("Compaction I/O throttle, reads plus writes, in bytes per second; also applies to a running pass."),
    long("log.cleaner.max.compaction.lag.ms", Some("9223372036854775807"), Min(1), Cluster)
        .used("Maximum time that a record waits for compaction, for topics without a max.compaction.lag.ms."),
    double("log.cleaner.min.cleanable.ratio", Some("0.5"), Fraction(0.0, 1.0), Cluster)
        .used("Minimum dirty ratio that triggers compaction, for topics without a min.cleanable.dirty.ratio."),
    long("log.cleaner.min.compaction.lag.ms", Some("0"), Min(0), Cluster)
        .used("Minimum time that a record stays uncompacted, for topics without a min.compaction.lag.ms."),
    int("log.cleaner.threads", Some("1"), Min(0), Cluster).unused(THREADS, "Number of log cleaner threads."),
];
