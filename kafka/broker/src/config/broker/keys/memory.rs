//! Keys that limit the memory that clients can claim. The node derives their defaults from its own memory.

use super::{BrokerKey, long};
use crate::config::broker::Scope::Fixed;
use crate::config::value::Rule::Min;

pub(super) const KEYS: &[BrokerKey] = &[
    long("fetch.sessions.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for the fetch sessions of consumers, and again for share sessions. The default is 1/32 of the node's usable memory.",
    ),
    long("group.members.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for the members and assignments of all groups. The default is 1/16 of the node's usable memory.",
    ),
    long("group.offsets.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for groups and their committed offsets. The default is 1/16 of the node's usable memory.",
    ),
    long("producer.state.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for the producer state of all partitions. The default is 1/16 of the node's usable memory.",
    ),
    long("responses.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for large responses that are built at once, and again for large fetches that wait. The default is 1/8 of the node's usable memory.",
    ),
    long("schema.registry.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for the schema registry and validation. The default is 2/5 of the node's memory, up to 512 MiB.",
    ),
    long("transaction.state.bytes.max", None, Min(1_048_576), Fixed).used(
        "Ringlog only: memory limit for transactional ids and open transactions. The default is 1/16 of the node's usable memory.",
    ),
];
