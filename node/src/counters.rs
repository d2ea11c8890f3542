//! A shard's counters as one log line, which is written at shutdown and on SIGUSR1. It shows in particular where bytes
//! are copied in user space, next to the bytes produced and fetched.

use std::fmt;
use transport::TransportCounters;

/// The counters of one shard since its start.
///
/// ```text
/// copied_moved   the start of a large frame, out of the receive buffer
/// copied_kept    a small request that outlives its turn, out of the receive buffer
/// copied_tail    a batch into its log's write buffer, unless it was received in place
/// copied_edges   the partially filled block at the end of a write
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardCounters {
    /// The transports' counters.
    pub net: TransportCounters,
    /// Connections that are open now.
    pub connections: usize,
    /// Bytes that the I/O driver itself copied.
    pub driver_bytes: u64,
    /// Record bytes that producers sent and that were appended unchanged.
    pub produced_bytes: u64,
    /// Batch bytes that were copied into a log's write buffer: produced batches that were not received in place, and
    /// the broker's own.
    pub tail_bytes: u64,
    /// Bytes of partially filled disk blocks that were copied: less than one block per write and buffer.
    pub edge_bytes: u64,
    /// Record bytes in fetch responses.
    pub fetched_bytes: u64,
    /// The part of `fetched_bytes` that had to be copied.
    pub fetch_copied_bytes: u64,
    /// The number of messages sent to other shards.
    pub mail: u64,
    /// Batches of datagrams that were forwarded to the shard of their connection.
    pub strays: u64,
}

impl fmt::Display for ShardCounters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TransportCounters {
            receives,
            received_bytes,
            frames,
            moved_bytes,
            kept_bytes,
            answers,
            sends,
            sent_bytes,
            moved_away,
        } = self.net;
        for (name, value) in [
            ("connections", self.connections as u64),
            ("receives", receives),
            ("received_bytes", received_bytes),
            ("requests", frames),
            ("responses", answers),
            ("sends", sends),
            ("sent_bytes", sent_bytes),
            ("cross_shard_messages", self.mail),
            ("moved_connections", moved_away),
            ("produced_bytes", self.produced_bytes),
            ("fetched_bytes", self.fetched_bytes),
            ("copied_driver", self.driver_bytes),
            ("copied_moved", moved_bytes),
            ("copied_kept", kept_bytes),
            ("copied_tail", self.tail_bytes),
            ("copied_edges", self.edge_bytes),
        ] {
            write!(f, "{name}={value} ")?;
        }
        write!(f, "copied_fetched={} strays={}", self.fetch_copied_bytes, self.strays)
    }
}
