//! Zero-copy receive for large Produce requests: the socket is read straight into the tail cache of the partition's
//! log.
//!
//! The broker looks up the partition's log, the log leases out space at the end of its buffer, and the transport
//! receives into it. If the partition is on another shard, or any step declines, the batch is received normally and
//! copied once, like a small one.

use crate::store::{EngineChunk, EngineStore};
use broker::internal::Storage;
use broker::{Broker, ConnId};
use engine::mem::{Buf, Lease, Slice};
use protocol::large_produce::LargeProduce;
use transport::server::ServerTransport;

/// The smallest record set that is received in place, in bytes. Below it, a copy is cheaper.
const RECORDS_BYTES_MIN: usize = 32 << 10;

/// Leases log buffer space for the large frames that started to arrive in this turn. Call it after the turn's appends,
/// because an append revokes its log's lease.
pub(crate) fn lease_buffers<R>(transport: &mut dyn ServerTransport, broker: &mut Broker<EngineStore<R>>)
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    while let Some(conn) = transport.poll_large_frame() {
        let Some((head, frame_bytes)) = transport.peek_large_frame(conn) else { continue };
        if let Some((records_start, buffer)) = lease_buffer(broker, ConnId(conn.0), head, frame_bytes) {
            transport.receive_into(conn, records_start, buffer);
        }
    }
}

/// Leases the space for one frame that begins with `head`. Returns the position of its records, and the buffer for
/// them.
pub(crate) fn lease_buffer<R>(
    broker: &mut Broker<EngineStore<R>>,
    conn: ConnId,
    head: &[u8],
    frame_bytes: usize,
) -> Option<(usize, Buf)>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    let produce = LargeProduce::peek(head, frame_bytes).filter(|it| it.records.len() >= RECORDS_BYTES_MIN)?;
    let log = broker.log_for_in_place_receive(conn, &produce.topic, produce.partition, produce.records.len())?;

    // The lease also covers the bytes after the records, so that one receive completes the frame. Only the records
    // are appended.
    let lease = broker.store_mut().logs.lease(log, frame_bytes - produce.records.start)?;
    marks::reached!("node: a large batch was received in place");
    Some((produce.records.start, lease.into_buf()))
}

/// Splits a frame that was received as `head` and a leased `rest` into the request without its records, and the
/// records.
pub(crate) fn split_frame(head: &Slice, rest: Buf) -> (EngineChunk, EngineChunk) {
    let produce = LargeProduce::peek(head, head.len() + rest.len());
    let (Some(produce), Ok(mut lease)) = (produce, Lease::from_buf(rest)) else {
        unreachable!("lease_buffers peeked into the same head, and gave a lease")
    };
    let frame = produce.without_records(head, &lease.as_slice()[produce.records.len()..]);
    lease.truncate(produce.records.len());
    (EngineChunk::Slice(Slice::from(frame)), EngineChunk::leased(lease))
}
