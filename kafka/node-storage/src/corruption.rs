//! Accepts the loss of the corrupt batches of a partition's only replica, on a stopped broker.

use broker::partition::snapshot;
use engine::internal::accept_corruption;
use engine::log::{KnownTransactions, read_snapshot};
use engine::shard::Io;
use protocol::strays::{Cause, StrayReason};
use std::io;
use std::ops::Range;
use std::path::Path;

/// Returns the offsets that were given up. Transactions keep their outcome, as far as the log's producer snapshot knows it.
pub async fn accept(io: &Io, dir: &Path, topic_id: [u8; 16], partition: i32) -> io::Result<Vec<Range<i64>>> {
    let stored = match read_snapshot(io, dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        stored => stored?,
    };
    let known = stored.and_then(|(upto, bytes)| {
        let transactions = snapshot::decode(&bytes).ok()?.transactions;
        let open = transactions.open().map(|(producer_id, open)| (producer_id, open.first)).collect();
        Some(KnownTransactions { upto, aborted: transactions.aborted().collect(), open })
    });
    let label = StrayReason { cause: Cause::Skipped, offset: 0 }.to_bytes();
    accept_corruption(io, dir, (topic_id, partition), known.unwrap_or_default(), label).await
}
