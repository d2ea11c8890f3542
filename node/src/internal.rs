//! Items that are public only for the `ringlog` binary, the simulator and the fuzzer.
//!
//! They are unsupported: any release may change or remove them.

pub use crate::counters::ShardCounters;
pub use crate::credential_reload::CredentialReloader;
pub use crate::disk_reads::{DiskReadQueue, MAX_WAIT_MS};
pub use crate::entry::main;
pub use crate::lifecycle::Lifecycle;
pub use crate::mailboxes::{Mailboxes, mesh};
pub use crate::reconfig::{MainThreadTask, Reconfigurer};
pub use crate::request_kinds::{is_one_at_a_time, is_produce, may_overtake};
/// Requests are many small allocations that live for a turn or two on one core.
pub use mimalloc::MiMalloc as Allocator;

use crate::budget::RemoteBudget;
use crate::recover::{self, RecoverError, ScanResult};
use crate::shard::Shard;
use crate::shards::ShardSettings;
use crate::store::EngineStore;
use broker::internal::Direct;
use broker::{Broker, ShardId};
use engine::internal::FlushPolicy;
use engine::shard::Io;
use tiering::request::Port;

/// Recovers a shard's logs, and returns the broker that owns them.
pub async fn open_broker(
    io: &Io,
    me: ShardId,
    settings: &ShardSettings,
    found: ScanResult,
) -> Result<Broker<EngineStore<Direct>>, RecoverError> {
    Box::pin(recover::open_broker(io, me, settings, found)).await
}

/// Connects a shard to a tiering service before its first turn, with the memory for uploads and for the block cache.
pub fn attach_bucket(shard: &mut Shard<Direct>, port: Box<dyn Port>, upload_bytes: usize, cache_bytes: usize) {
    shard.attach_bucket(port, RemoteBudget { upload_bytes, cache_bytes });
}

/// Lets the shards' read caches borrow `bytes`.
pub fn lend_to_caches(scanned: &ScanResult, bytes: usize) {
    scanned.cache_budget().set_limit(bytes);
}

/// Replaces the default flush policy, for `shards` shards.
pub fn with_flush_policy(scanned: ScanResult, shards: usize, policy: FlushPolicy) -> ScanResult {
    scanned.with_flush_policy(shards, policy)
}
