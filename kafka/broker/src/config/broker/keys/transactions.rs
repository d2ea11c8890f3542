//! Keys about transactions and idempotent producers.

use super::{BrokerKey, boolean, int, short};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{BUFFERS, HELD, UNSTABLE};
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    int("add.partitions.to.txn.retry.backoff.max.ms", Some("100"), Min(0), Fixed)
        .unused(HELD, "Maximum backoff before a partition is added to a transaction again."),
    int("add.partitions.to.txn.retry.backoff.ms", Some("20"), Min(1), Fixed)
        .unused(HELD, "Initial backoff before a partition is added to a transaction again."),
    int("producer.id.expiration.check.interval.ms", Some("600000"), Min(1), Fixed)
        .used("Interval between checks for expired producer ids and hanging transactions."),
    int("producer.id.expiration.ms", Some("86400000"), Min(1), Cluster)
        .used("Idle time after which a producer id expires."),
    int("transaction.abort.timed.out.transaction.cleanup.interval.ms", Some("10000"), Min(1), Fixed)
        .used("Interval between checks for transactions that timed out."),
    int("transaction.max.timeout.ms", Some("900000"), Min(1), Fixed)
        .used("Maximum timeout that a transaction may request."),
    boolean("transaction.partition.verification.enable", Some("true"), Any, Cluster)
        .used("Whether to verify that a partition is part of a transaction before accepting its records."),
    int("transaction.remove.expired.transaction.cleanup.interval.ms", Some("3600000"), Min(1), Fixed)
        .used("Interval between checks for expired transactional ids."),
    int("transaction.state.log.load.buffer.size", Some("5242880"), Min(1), Fixed)
        .unused(BUFFERS, "Read buffer size for loading __transaction_state."),
    int("transaction.state.log.min.isr", Some("2"), Min(1), Fixed).used("Minimum ISR of __transaction_state."),
    int("transaction.state.log.num.partitions", Some("50"), Min(1), Fixed).used("Partitions of __transaction_state."),
    short("transaction.state.log.replication.factor", Some("3"), Min(1), Fixed)
        .used("Replication factor of __transaction_state."),
    int("transaction.state.log.segment.bytes", Some("104857600"), Min(1), Fixed)
        .used("Segment size of __transaction_state."),
    boolean("transaction.two.phase.commit.enable", Some("false"), Any, Fixed)
        .unused(UNSTABLE, "Whether an external coordinator may decide a transaction (two-phase commit)."),
    int("transactional.id.expiration.ms", Some("604800000"), Min(1), Fixed)
        .used("Idle time after which a transactional id expires."),
];
