//! The shard's half of a read: finding durable batches by offset or by time, in memory or on disk.

use super::Extent;
use super::partitions::Partitions;
use crate::embedded::limits::FETCH_BYTES;
use crate::embedded::reply::{self, Reply};
use crate::embedded::{Error, Result};
use crate::log::{LogId, Read, ReadError};
use crate::mem::Slice;
use std::ops::Range;

impl Partitions {
    pub(super) fn offsets(&mut self, log: LogId) -> Result<Range<u64>> {
        self.state(log).check_readable()?;
        let offsets = self.logs.offsets(log);
        Ok(offsets.start as u64..offsets.durable as u64)
    }

    pub(super) fn fetch(&mut self, log: LogId, offset: u64, extent: Extent, reply: Reply<Vec<u8>>) {
        let available = match self.offsets(log) {
            Ok(available) => available,
            Err(error) => return reply.send(Err(error)),
        };
        if offset == available.end && extent == Extent::ManyBatches {
            return reply::enqueue(&mut self.state(log).fetches, offset, reply);
        }
        if !available.contains(&offset) {
            return reply.send(Err(self.state(log).out_of_range(offset, available)));
        }

        // The first batch is returned whatever its size.
        let max_bytes = if extent == Extent::ManyBatches { FETCH_BYTES } else { 1 };
        let partition = self.state(log).name.clone();
        let missing = move || Error::corrupt_at(&partition, offset, "no segment has it");
        match self.logs.read(log, offset as i64, max_bytes, available.end as i64, true) {
            Read::Bytes(slices) => reply.send(Ok(copy_out(&slices))),
            Read::End | Read::OutOfRange => reply.send(Err(missing())),
            Read::Disk(plan) => {
                let read = self.logs.read_disk(plan);
                self.io.spawn(async move {
                    reply.send(match read.await {
                        Ok(slices) if slices.is_empty() => Err(missing()),
                        Ok(slices) => Ok(copy_out(&slices)),
                        // The segment was deleted. The next fetch reports the new start.
                        Err(ReadError::STALE_PLAN) => Ok(Vec::new()),
                        Err(error) => Err(Error::read(error, Some(offset))),
                    });
                });
            }
        }
    }

    pub(super) fn find_time(&mut self, log: LogId, timestamp_ms: i64, reply: Reply<Option<u64>>) {
        let Range { start, end } = match self.offsets(log) {
            Ok(available) => available,
            Err(error) => return reply.send(Err(error)),
        };
        let lookup = self.logs.lookup_timestamp(log, timestamp_ms);
        self.io.spawn(async move {
            reply.send(match lookup.await {
                // The records of a batch share their timestamp. The batch may be truncated in part, or not durable yet.
                Ok(batch) => Ok(Some(batch.map_or(end, |batch| (batch.base_offset as u64).clamp(start, end)))),
                Err(ReadError::STALE_PLAN) => Ok(None),
                Err(error) => Err(Error::read(error, None)),
            });
        });
    }
}

/// Pooled buffers stay on the shard. An idle reader would pin them, and each thread that drops one would grow a pool of its own.
fn copy_out(slices: &[Slice]) -> Vec<u8> {
    slices.iter().map(|slice| &slice[..]).collect::<Vec<_>>().concat()
}
