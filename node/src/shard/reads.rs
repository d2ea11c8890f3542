//! The broker's disk reads: fetches of records that are no longer in memory, and timestamp lookups. Each runs as a
//! task, and leaves its result in the shard's inbox.

use super::Shard;
use crate::disk_reads::{DiskRead, MAX_WAIT_MS, WaitLimit};
use crate::store::{self, EngineChunk, EngineStore};
use broker::internal::{Input, ReadFault, Storage};
use broker::store::{LogId, ReadRange};
use engine::log::{Read, ReadError};
use std::rc::Rc;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Queues a read until there is memory for it. If it `may_be_empty`, it returns no records after a limited wait.
    /// `ticket` identifies it to the broker.
    pub(super) fn queue_read(&mut self, ticket: u64, log: LogId, range: ReadRange, may_be_empty: bool) {
        let wait =
            if may_be_empty { WaitLimit::Until(self.io.now().plus_millis(MAX_WAIT_MS)) } else { WaitLimit::Endless };
        let read = DiskRead { ticket, log, range, wait, cost_bytes: 0 };

        let log_bytes = self.broker.store().logs.size_bytes(log);
        let mut disk_reads = self.disk_reads.borrow_mut();
        if self.broker.must_not_wait_for_memory(ticket) {
            // An earlier read of the same fetch holds memory until the response is sent, so waiting for more could
            // deadlock. The expired deadline also keeps this read from waiting if it is retried after a compaction.
            disk_reads.push_no_wait(DiskRead { wait: WaitLimit::Until(self.io.now()), ..read }, log_bytes);
        } else {
            disk_reads.push(read, log_bytes);
        }
    }

    /// Starts the reads that fit the memory budget, and publishes how much memory the queued ones need.
    pub(super) fn start_reads(&mut self) {
        for (ticket, log, timestamp) in self.timestamp_retries.take() {
            self.look_up_timestamp(ticket, log, timestamp);
        }

        loop {
            let held_bytes = self.broker.store().logs.read_held_bytes();
            let Some(read) = self.disk_reads.borrow_mut().pop_admitted(held_bytes) else { break };
            self.read_disk(read);
        }

        // A read that got no memory in time returns no records, and its client fetches again.
        while let Some(ticket) = self.disk_reads.borrow_mut().pop_expired(self.io.now()) {
            self.inbox.borrow_mut().push_back(Input::ReadDone { ticket, result: Ok(Vec::new()) });
        }

        // While any shard waits for memory, all shards disconnect clients that do not read their responses.
        let read_demand_bytes = self.disk_reads.borrow().waiting_bytes();
        self.lifecycle.update_read_demand(self.read_demand_bytes, read_demand_bytes);
        self.read_demand_bytes = read_demand_bytes;
        self.transports
            .values_mut()
            .for_each(|transport| transport.set_memory_demand(self.lifecycle.read_demand_bytes()));
    }

    /// Runs an admitted read. The log may have changed while the read waited, so it is planned only now.
    fn read_disk(&mut self, request: DiskRead) {
        let DiskRead { ticket, log, range, cost_bytes, .. } = request;
        let store = self.broker.store_mut();
        let result = match store.plan_read(log, range) {
            Read::Bytes(slices) => Ok(store::into_chunks(slices)),
            Read::End => Ok(Vec::new()),
            // The records were deleted while the read waited.
            Read::OutOfRange => Err(ReadFault::OffsetOutOfRange),
            Read::Disk(plan) => {
                // A truncation can take long, and must not hold up the other partitions of a fetch.
                let may_return_empty = plan.awaits_truncation() && matches!(request.wait, WaitLimit::Until(_));
                let read = store.logs.read_disk(plan);
                let (inbox, disk_reads) = (Rc::clone(&self.inbox), Rc::clone(&self.disk_reads));
                return self.io.spawn(async move {
                    let result = match read.await {
                        Err(ReadError::STALE_PLAN) if may_return_empty => Ok(Vec::new()),
                        result => result,
                    };
                    disk_reads.borrow_mut().complete(cost_bytes);

                    // The segment was replaced, truncated or deleted during the read, for example by compaction. The
                    // records may still exist.
                    if let Err(ReadError::STALE_PLAN) = result {
                        marks::reached!("node: a read met a segment that was replaced");
                        return disk_reads.borrow_mut().retry(request);
                    }
                    let result = result.map(store::into_chunks).map_err(store::read_fault);
                    inbox.borrow_mut().push_back(Input::ReadDone { ticket, result });
                });
            }
        };

        // No disk I/O was needed.
        self.disk_reads.borrow_mut().complete(cost_bytes);
        self.inbox.borrow_mut().push_back(Input::ReadDone { ticket, result });
    }

    /// Reads the first batch whose max timestamp is at least `timestamp`, for ListOffsets.
    pub(super) fn look_up_timestamp(&mut self, ticket: u64, log: LogId, timestamp: i64) {
        let search = self.broker.store_mut().logs.lookup_timestamp(log, timestamp);
        let (inbox, timestamp_retries) = (Rc::clone(&self.inbox), Rc::clone(&self.timestamp_retries));
        self.io.spawn(async move {
            let result = search.await;
            // A segment changed during the search, so it is planned again.
            if let Err(ReadError::STALE_PLAN) = result {
                return timestamp_retries.borrow_mut().push((ticket, log, timestamp));
            }
            let result = result.map(|hit| hit.map(|hit| EngineChunk::Slice(hit.bytes))).map_err(store::read_fault);
            inbox.borrow_mut().push_back(Input::TimestampFound { ticket, result });
        });
    }
}
