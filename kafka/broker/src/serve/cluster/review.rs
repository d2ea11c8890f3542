//! A look at a shard's unsettled partitions, now and then and when one asks for it: what the controller has to be told of ISRs,
//! logs and directories, which replicas are copied anew, and the high watermarks for the next start.

use super::Purpose;
use crate::cluster::ClusterEffect;
use crate::cluster::health::DirHealth;
use crate::cluster::links::{Call, Outcome};
use crate::io::Timer;
use crate::limits::{CONTROLLER_RETRY_MS, REVIEW_MS};
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::replication::report;
use crate::replication::session::by_topic;
use crate::settings::ClusterSettings;
use crate::{Broker, Effect, PartitionKey, Store};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::AssignReplicasToDirsResponse;
use protocol::messages::alter_partition::{AlterPartitionRequest, AlterPartitionResponse, BrokerState, TopicData};
use protocol::messages::assign_replicas_to_dirs::{self as assign, AssignReplicasToDirsRequest, DirectoryData};
use std::collections::BTreeMap;

/// Partitions of one request: Kafka's controller takes at most 2,250 assignments at once, and writes at most 10,000 records.
const PARTITIONS_MAX: usize = 2_000;

/// The longest wait before a failed write of the high watermarks is repeated.
const CHECKPOINT_RETRY_MS: u64 = 5_000;

/// When each part is due, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Review {
    due_ms: u64,
    /// Requests with proposals that are not answered yet. Further proposals gather meanwhile.
    proposing: usize,
    /// Requests with reports that are not answered yet.
    reporting: usize,
    /// What was reported last, and when the same is sent again: a new controller knows nothing of it.
    reported: Vec<report::Report>,
    report_again_ms: u64,
    /// Never while a request is out.
    assign_ms: u64,
    checkpoint_ms: u64,
    /// The high watermarks that were stored last.
    stored: Vec<u8>,
}

impl<S: Store> Broker<S> {
    pub(super) fn review(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        let review = &mut self.cluster.review;
        if std::mem::take(&mut self.partitions.wants_review) && review.proposing == 0 {
            review.due_ms = 0;
        }
        if !timer.is_due(review.due_ms) || self.cluster.has_left {
            return;
        }
        review.due_ms = timer.after(REVIEW_MS.min(cluster.replica_lag_time_max_ms.div_ceil(2)));
        if timer.now_ms >= review.checkpoint_ms {
            review.checkpoint_ms = timer.now_ms.saturating_add(cluster.replica_high_watermark_checkpoint_interval_ms);
            self.store_high_watermarks();
        }
        self.partitions.commit_all();
        self.partitions.note_suspects();
        if self.image.health().dirs.iter().any(|dir| *dir != DirHealth::Healthy) {
            // Replicas may have been created in that directory, or moved away from it.
            self.partitions.follow_health(&self.image);
        }
        self.partitions.review_idle_followers(cluster);
        self.review_isolation(cluster);
        if self.image.generation() > 0 {
            self.partitions.abort_inherited(self.now.wall_ms);
        }
        if self.image.controller_id().is_none() {
            return;
        }
        let broker_id = self.settings.node_id;
        let me = BrokerState { broker_id, broker_epoch: self.image.broker_epoch(broker_id) };
        if self.cluster.review.proposing == 0 {
            self.propose(&me, cluster);
        }
        self.partitions.salvage_elected(&self.image);
        self.report(&me, cluster, timer);
        let mut care = self.partitions.care(&self.image, &cluster.directory_ids);
        self.partitions.settle(&self.image, cluster);
        if timer.now_ms < self.cluster.review.assign_ms || self.image.metadata_version() < DIRECTORIES_SINCE {
            return;
        }
        care.to_replace.into_iter().for_each(|key| self.replace_when_safe(key, cluster));
        if let Some((id, keys)) = care.directories.pop_first() {
            let partitions = keys
                .into_iter()
                .take(PARTITIONS_MAX)
                .map(|key| (key, assign::PartitionData { partition_index: key.index }));
            let topics = by_topic(partitions, |topic_id, partitions| assign::TopicData { topic_id, partitions });
            let request = AssignReplicasToDirsRequest {
                broker_id,
                broker_epoch: me.broker_epoch,
                directories: vec![DirectoryData { id, topics }],
            };
            self.call_controller(Call::of(request), Purpose::Directories);
            self.cluster.review.assign_ms = u64::MAX;
        }
    }

    fn propose(&mut self, me: &BrokerState, cluster: &ClusterSettings) {
        for proposals in self.partitions.propose(me, cluster).chunks(PARTITIONS_MAX) {
            let epochs = proposals.iter().map(|(key, proposal)| (*key, proposal.partition_epoch)).collect_map();
            let topics = by_topic(proposals.iter().cloned(), |topic_id, partitions| TopicData { topic_id, partitions });
            let request = AlterPartitionRequest { broker_id: me.broker_id, broker_epoch: me.broker_epoch, topics };
            let call = Call::fitted(request, |request, version| {
                for partition in
                    request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|_| version < 3)
                {
                    partition.new_isr = partition.new_isr_with_epochs.drain(..).map(|it| it.broker_id).collect();
                }
            });
            self.cluster.review.proposing += usize::from(self.call_controller(call, Purpose::Proposals(epochs)));
        }
    }

    fn report(&mut self, me: &BrokerState, cluster: &ClusterSettings, timer: &mut Timer) {
        let (reports, review) = (self.partitions.reports(&self.image, cluster), &mut self.cluster.review);
        if review.reporting > 0 || (reports == review.reported && timer.now_ms < review.report_again_ms) {
            return;
        }
        (review.reported, review.report_again_ms) = (reports.clone(), timer.now_ms + REVIEW_MS / 2);

        let BrokerState { broker_id, broker_epoch } = *me;
        for reports in reports.chunks(PARTITIONS_MAX).map(<[_]>::to_vec) {
            let encode = move |writer: &mut protocol::Writer, _| {
                report::encode(writer, broker_id, broker_epoch, &reports);
                Ok(())
            };
            let call = Call { encode: Box::new(encode), ..Call::of(AssignReplicasToDirsRequest::default()) };
            self.cluster.review.reporting += usize::from(self.call_controller(call, Purpose::Reports));
        }
    }

    /// Reports that have changed meanwhile are sent now. After a failure they wait for the next review.
    pub(super) fn reports_answered(&mut self, outcome: &Outcome<S::Chunk>) {
        self.cluster.review.reporting -= 1;
        self.partitions.wants_review |= outcome.read(AssignReplicasToDirsResponse::decode).is_ok();
    }

    /// Only a refusal is taken from the answer. After anything else the proposal may be in force, and the metadata will say.
    pub(super) fn proposals_answered(&mut self, epochs: &BTreeMap<PartitionKey, i32>, outcome: &Outcome<S::Chunk>) {
        self.cluster.review.proposing -= 1;
        self.partitions.wants_review = true;
        for topic in outcome.read(AlterPartitionResponse::decode).unwrap_or_default().topics {
            for refused in topic.partitions.iter().filter(|it| it.error_code == ErrorCode::IneligibleReplica.code()) {
                let key = PartitionKey { topic: topic.topic_id, index: refused.partition_index };
                epochs.get(&key).into_iter().for_each(|epoch| self.partitions.proposal_refused(key, *epoch));
            }
        }
    }

    /// The metadata says what has come of it.
    pub(super) fn directories_answered(&mut self) {
        let review = &mut self.cluster.review;
        review.assign_ms = self.now.mono_ms + CONTROLLER_RETRY_MS;
        review.due_ms = review.assign_ms;
    }

    /// Has the high watermarks kept, if they have changed.
    pub(in crate::serve) fn store_high_watermarks(&mut self) {
        if !self.partitions.has_checkpoint_changes() && !self.cluster.review.stored.is_empty() {
            return;
        }
        let bytes = self.partitions.high_watermarks().encode();
        if bytes != self.cluster.review.stored {
            self.cluster.review.stored.clone_from(&bytes);
            self.effects.push_back(Effect::Cluster(ClusterEffect::StoreHighWatermarks(bytes)));
        }
    }

    /// A failed write is repeated even if nothing changes, because a salvage may be waiting for it.
    pub(super) fn high_watermarks_stored(&mut self, bytes: Option<&[u8]>) {
        let review = &mut self.cluster.review;
        match bytes {
            Some(bytes) => self.partitions.note_stored_salvage_epochs(bytes),
            None => {
                review.stored.clear();
                review.checkpoint_ms = review.checkpoint_ms.min(self.now.mono_ms + CHECKPOINT_RETRY_MS);
            }
        }
    }
}
