//! What a shard reads from the disk for its broker, beside the turn: records that are not in memory, searches by time, and how full
//! the folders are.

use super::Shard;
use crate::disk_reads::{DiskRead, WaitLimit};
use crate::store::{self, EngineChunk};
use broker::Input;
use broker::internal::LogStorage;
use broker::io::ReadFault;
use broker::log_dirs::Volume;
use broker::store::LogId;
use engine::io::Op;
use engine::log::{Read, ReadError};
use std::rc::Rc;

impl Shard {
    /// Queues a read for [`Shard::start_reads`].
    pub(super) fn queue_read(&mut self, read: DiskRead) {
        let log_bytes = self.broker.store().size_bytes(read.log);
        let mut disk_reads = self.disk_reads.borrow_mut();
        if self.broker.is_read_optional(read.ticket) {
            // With a deadline that is already due, it does not wait when compaction makes it start over, either.
            disk_reads.push_optional(DiskRead { wait: WaitLimit::Until(self.io.now()), ..read }, log_bytes);
        } else {
            disk_reads.push(read, log_bytes);
        }
    }

    /// Begins the reads for which there is memory, and says what the others wait for.
    pub(super) fn start_reads(&mut self) {
        let again = self.timestamp_retries.take();
        again.into_iter().for_each(|(ticket, log, timestamp)| self.find_time(ticket, log, timestamp));
        loop {
            let held_bytes = self.broker.store().logs.read_held_bytes();
            let Some(read) = self.disk_reads.borrow_mut().pop_admitted(held_bytes) else { break };
            self.read_disk(read);
        }
        while let Some(ticket) = self.disk_reads.borrow_mut().pop_expired(self.io.now()) {
            self.inbox.borrow_mut().push_back(Input::ReadDone { ticket, result: Ok(Vec::new()) });
        }
        let read_demand_bytes = self.disk_reads.borrow().waiting_bytes();
        self.lifecycle.update_read_demand(self.read_demand_bytes, read_demand_bytes);
        self.read_demand_bytes = read_demand_bytes;
        self.transports.iter_mut().for_each(|transport| transport.set_wanted(self.lifecycle.read_demand_bytes()));
    }

    pub(super) fn read_disk(&mut self, request: DiskRead) {
        let DiskRead { ticket, log, range, cost_bytes, .. } = request;
        let store = self.broker.store_mut();
        let result = match store.plan_read(log, range) {
            Read::Bytes(slices) => Ok(store::into_chunks(slices)),
            Read::End => Ok(Vec::new()),
            Read::OutOfRange => Err(ReadFault::Gone),
            Read::Disk(plan) => {
                let read = store.logs.read_disk(plan);
                let (inbox, disk_reads) = (Rc::clone(&self.inbox), Rc::clone(&self.disk_reads));
                return self.io.spawn(async move {
                    let result = read.await;
                    disk_reads.borrow_mut().complete(cost_bytes);
                    if let Err(ReadError::Gone) = result {
                        marks::reached!("node: a read met a segment that was replaced");
                        return disk_reads.borrow_mut().retry(request);
                    }
                    let result = result.map(store::into_chunks).map_err(store::read_fault);
                    inbox.borrow_mut().push_back(Input::ReadDone { ticket, result });
                });
            }
        };
        self.disk_reads.borrow_mut().complete(cost_bytes);
        self.inbox.borrow_mut().push_back(Input::ReadDone { ticket, result });
    }

    pub(super) fn measure_dirs(&mut self, ticket: u64) {
        let dirs = self.broker.store().dirs().to_vec();
        let (io, inbox) = (self.io.clone(), Rc::clone(&self.inbox));
        self.io.spawn(async move {
            let mut volumes = Vec::new();
            for dir in dirs {
                let done = io.call(Op::FreeSpace { path: dir.path, free: 0, total: 0 }).await;
                let measured = done.result.is_ok() && dir.is_online;
                let Op::FreeSpace { free, total, .. } = done.op else { unreachable!("a completion returns its op") };
                volumes.push(measured.then_some(Volume { total_bytes: total, usable_bytes: free }));
            }
            inbox.borrow_mut().push_back(Input::DirsMeasured { ticket, volumes });
        });
    }

    pub(super) fn try_stores(&mut self, ticket: u64, values: broker::config::Values, named: Vec<String>) {
        let (io, inbox, (answer, answered)) = (self.io.clone(), Rc::clone(&self.inbox), std::sync::mpsc::channel());
        (self.to_main_thread)(crate::reconfig::MainThreadTask::TryStores { values, named, answer });
        self.io.spawn(async move {
            // Who has no files has no objection.
            let result = crate::reconfig::recv_from_thread(&io, answered).await.unwrap_or(Ok(()));
            inbox.borrow_mut().push_back(Input::StoresTried { ticket, result });
        });
    }

    pub(super) fn find_time(&mut self, ticket: u64, log: LogId, timestamp: i64) {
        let search = self.broker.store_mut().logs.lookup_time(log, timestamp);
        let (inbox, timestamp_retries) = (Rc::clone(&self.inbox), Rc::clone(&self.timestamp_retries));
        self.io.spawn(async move {
            let result = search.await;
            if let Err(ReadError::Gone) = result {
                return timestamp_retries.borrow_mut().push((ticket, log, timestamp));
            }
            let result = result.map(|hit| hit.map(|hit| EngineChunk::Slice(hit.bytes))).map_err(store::read_fault);
            inbox.borrow_mut().push_back(Input::TimeFound { ticket, result });
        });
    }
}
