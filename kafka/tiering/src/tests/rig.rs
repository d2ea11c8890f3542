//! A broker's service with one partition, and shorthands for its requests.

use super::world::World;
use crate::counters::Counters;
use crate::request::{Block, Failure, NewExtent, Operation, RemotePartition, RemoteTopic, Request, Response, Resumed};
use crate::service::Service;
use crate::summary::{EpochStart, Summary};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use records::batch::{BatchBuilder, iter_batches};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// Three batches with a value of this size fill a block.
pub(super) const THIRD_OF_BLOCK: usize = 300_000;

pub(super) const GRACE_MS: u64 = 1000;

pub(super) fn partition() -> RemotePartition {
    RemotePartition {
        topic: RemoteTopic { cluster_id: "cluster".into(), name: "orders".into(), id: [7; 16] },
        index: 0,
    }
}

/// A batch of one record, whose timestamp is ten times its offset.
pub(super) fn batch(offset: i64, epoch: i32, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new().position(offset, epoch);
    builder.append(offset * 10, None, Some(&vec![1; value_bytes]), &[]);
    builder.build()
}

/// An extent with a batch for each offset. Its producer state is its end offset as text.
pub(super) fn extent(offsets: Range<i64>, epoch: i32, value_bytes: usize) -> NewExtent {
    let batches = offsets.clone().map(|offset| batch(offset, epoch, value_bytes)).collect::<Vec<_>>().concat();
    NewExtent { producers: offsets.end.to_string().into_bytes(), offsets, batches, aborted: Vec::new() }
}

pub(super) fn append(leader_epoch: i32, extent: NewExtent) -> Operation {
    Operation::Append { leader_epoch, log_start: 0, now_ms: 0, extent }
}

pub(super) fn history(epochs: &[(i32, i64)]) -> Vec<EpochStart> {
    epochs.iter().map(|&(epoch, start)| EpochStart { epoch, start }).collect()
}

pub(super) fn base_offsets(batches: &[u8]) -> Vec<i64> {
    iter_batches(batches).map(|batch| batch.unwrap().base_offset()).collect()
}

pub(super) fn summary(response: Response) -> Summary {
    let Response::Summary(summary) = response else { panic!("{response:?}") };
    summary
}

pub(super) struct Rig {
    pub(super) world: World,
    pub(super) counters: Arc<Counters>,
    pub(super) service: Service,
}

impl Rig {
    /// A service that has made no request.
    pub(super) fn unprobed(world: &World) -> Rig {
        let counters = Arc::new(Counters::default());
        let service = Service::new(Rc::new(world.clone()), Rc::new(world.clone()), Arc::clone(&counters));
        Rig { world: world.clone(), counters, service }
    }

    /// A service with an empty bucket.
    pub(super) fn new() -> Rig {
        Rig::unprobed(&World::default()).other_broker()
    }

    /// Another service for the same bucket, with empty caches.
    pub(super) fn other_broker(&self) -> Rig {
        let rig = Rig::unprobed(&self.world);
        rig.request(Request::Probe { cluster_id: "cluster".into() }).unwrap();
        rig.world.take_calls();
        rig
    }

    pub(super) fn request(&self, request: Request) -> Result<Response, Failure> {
        self.world.run(self.service.handle(request))
    }

    pub(super) fn submit(&self, operation: Operation) -> LocalBoxFuture<'static, Result<Response, Failure>> {
        self.service.handle(Request::Partition(partition(), operation))
    }

    pub(super) fn run(&self, operation: Operation) -> Result<Response, Failure> {
        self.world.run(self.submit(operation))
    }

    /// Runs operations concurrently, and returns their results in the order of completion.
    pub(super) fn run_all(&self, operations: impl IntoIterator<Item = Operation>) -> Vec<Result<Response, Failure>> {
        let running: FuturesUnordered<_> = operations.into_iter().map(|operation| self.submit(operation)).collect();
        self.world.run(running.collect())
    }

    pub(super) fn append(&self, epoch: i32, offsets: Range<i64>) -> Result<Summary, Failure> {
        self.run(append(epoch, extent(offsets, epoch, 1))).map(summary)
    }

    /// Appends extents of two offsets each, in epoch 0.
    pub(super) fn fill(&self, count: i64) {
        let results = self.run_all((0..count).map(|index| append(0, extent(2 * index..2 * index + 2, 0, 1))));
        assert!(results.iter().all(Result::is_ok));
    }

    pub(super) fn describe(&self) -> Summary {
        summary(self.run(Operation::Describe).unwrap())
    }

    pub(super) fn resume(&self, leader_epoch: i32, log: Range<i64>, epochs: &[(i32, i64)]) -> Result<Resumed, Failure> {
        self.resumed(Operation::Resume { leader_epoch, log, epochs: history(epochs) })
    }

    pub(super) fn resumed(&self, operation: Operation) -> Result<Resumed, Failure> {
        self.run(operation).map(|response| match response {
            Response::Resumed(resumed) => resumed,
            other => panic!("{other:?}"),
        })
    }

    pub(super) fn trim(&self, leader_epoch: i32, log_start: Option<i64>, now_ms: i64) -> Result<Summary, Failure> {
        self.run(Operation::Trim { leader_epoch, log_start, now_ms, grace_ms: GRACE_MS }).map(summary)
    }

    pub(super) fn read(&self, offset: i64) -> Result<Block, Failure> {
        self.run(Operation::Read { offset, min_sequence: 0 }).map(|response| match response {
            Response::Block(block) => block,
            other => panic!("{other:?}"),
        })
    }

    /// The keys that end with `suffix`.
    pub(super) fn keys(&self, suffix: &str) -> Vec<String> {
        self.world.store().keys().into_iter().filter(|key| key.ends_with(suffix)).collect()
    }
}
