//! Connects the persister to this broker's share coordinators, and passes its results to their callers.

use super::cluster::context;
use crate::api::{k83_share_group_state, k90_describe_share_group_offsets};
use crate::coordinator::Coordinator;
use crate::metadata::{CoordinatorType, SHARE_STATE_TOPIC};
use crate::serve::shard_message::ShardMessage;
use crate::share_state::coordinator::Output;
use crate::share_state::persister::Job;
use crate::share_state::{Caller, StateResult};
use crate::{Broker, PartitionKey, Storage};

/// A message between a persister and a share coordinator on another shard.
#[derive(Debug)]
pub struct StateMessage(Payload);

#[derive(Debug)]
enum Payload {
    Jobs(Vec<Job>),
    Results(Vec<(Job, StateResult)>),
}

impl<S: Storage> Broker<S> {
    pub(crate) fn is_share_state_due(&self) -> bool {
        let deadlines = [self.persister.next_deadline(), self.coordinators.share_state.next_deadline()];
        deadlines.into_iter().flatten().any(|ms| ms <= self.now.mono_ms)
    }

    /// Drives the persister and the share coordinator. It runs once per tick, so that their operations share messages,
    /// requests and record batches.
    pub(super) fn drive_share_state(&mut self) {
        if !self.is_share_state_due() {
            return;
        }

        let routed = self.persister.route(context!(self), self.shard_count);
        if routed.needs_topic {
            self.ensure_topic(SHARE_STATE_TOPIC);
        }

        for (shard, jobs) in routed.local {
            self.send(shard, ShardMessage::ShareState(StateMessage(Payload::Jobs(jobs))));
        }
        self.drain_persister();

        let topic = self.image.partition_key(SHARE_STATE_TOPIC, 0).topic;
        let key = |index| PartitionKey { topic, index };
        loop {
            let high_watermark = |index| self.partitions.high_watermark(&key(index));
            match self.coordinators.share_state.poll(self.now, &high_watermark) {
                Some(Output::Append(append)) => self.append_for(CoordinatorType::ShareState, append),
                Some(Output::Prune { partition, offset }) => self.partitions.advance_log_start(key(partition), offset),
                None => return,
            }
        }
    }

    pub(super) fn handle_state_message(&mut self, StateMessage(payload): StateMessage) {
        match payload {
            Payload::Jobs(jobs) => {
                jobs.into_iter().for_each(|job| self.coordinators.share_state.execute(self.now, job));
                self.drain_share_coordinator();
            }
            Payload::Results(results) => {
                for (job, result) in results {
                    self.persister.handle_result(self.now, &self.image, job, result);
                }
                self.drain_persister();
            }
        }
    }

    /// Returns completed jobs to their shards.
    pub(super) fn drain_share_coordinator(&mut self) {
        while let Some(shard) = self.coordinators.share_state.completed.first().map(|(job, _)| job.shard) {
            let results =
                self.coordinators.share_state.completed.extract_if(.., |(job, _)| job.shard == shard).collect();
            self.send(shard, ShardMessage::ShareState(StateMessage(Payload::Results(results))));
        }
    }

    pub(super) fn drain_persister(&mut self) {
        while let Some((caller, key, result)) = self.persister.poll_result() {
            match caller {
                Caller::Partition => self.with_share_leader(|leader, cx| leader.handle_persisted(cx, &key, result)),
                Caller::Peer(id, slot) => k83_share_group_state::resolve(self, id, slot, (key.partition, result)),
                Caller::Offsets(id, group) => {
                    k90_describe_share_group_offsets::handle_summary(self, id, group, key.partition, result)
                }
                Caller::Group(token) => {
                    self.coordinators.groups.coordinator.share_state_changed(
                        self.now,
                        token,
                        key.partition,
                        result.map(drop),
                    );
                    self.drain_groups();
                }
            }
        }
    }
}
