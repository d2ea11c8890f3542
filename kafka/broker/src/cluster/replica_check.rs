//! A shard's periodic replication task, the replica check. It does the work of Kafka's `isr-expiration` and
//! `highwatermark-checkpoint` tasks, of `AlterPartitionManager` and of `AssignmentsManager`.
//!
//! A replica check also runs on demand, and skips quiescent partitions. It sends ISR changes, replica reports and directory
//! assignments to the controller, finds the replicas to replace, and checkpoints the high watermarks.

use super::silence::{Cause, Silence};
use crate::cluster::ClusterEffect;
use crate::cluster::links::{Call, Outcome};
use crate::io::{PartitionEpoch, ShardId, Timer};
use crate::limits::{CONTROLLER_RETRY_MS, REPLICA_CHECK_MS};
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::partition::Partitions;
use crate::partition::replication::replacement::ReplicaActions;
use crate::replication::report;
use crate::replication::session::by_topic;
use crate::settings::ClusterSettings;
use crate::{Chunk, PartitionKey, Storage};
use protocol::messages::AssignReplicasToDirsResponse;
use protocol::messages::alter_partition::{AlterPartitionRequest, AlterPartitionResponse, BrokerState, TopicData};
use protocol::messages::assign_replicas_to_dirs::{self as assign, AssignReplicasToDirsRequest, DirectoryData};
use protocol::{ErrorCode, Uuid};
use rustc_hash::FxHashMap;

/// The most partitions in one request. Kafka's controller accepts at most 2,250 assignments at once, and writes at most
/// 10,000 records.
const PARTITIONS_MAX: usize = 2_000;

/// The longest wait before a failed write of the high watermarks is repeated.
const CHECKPOINT_RETRY_MS: u64 = 5_000;

type Context<'a> = super::context::Context<'a, ReplicaCheckCall>;

/// What a request to the controller is for.
#[derive(Debug)]
pub(crate) enum ReplicaCheckCall {
    /// An AlterPartition request, with the partition epoch that each proposed ISR is based on.
    Proposals(FxHashMap<PartitionKey, PartitionEpoch>),
    Directories,
    Reports,
}

/// The schedule of the replica check and its requests in flight. Times are in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct ReplicaCheck {
    due_ms: u64,
    /// The number of AlterPartition requests in flight. Further ISR changes accumulate meanwhile.
    proposing: usize,
    /// The number of replica report requests in flight.
    reporting: usize,
    /// The reports that were sent last. They are resent at `report_again_ms`, because a new controller does not have
    /// them.
    reported: Vec<report::Report>,
    report_again_ms: u64,
    /// When directory assignments may next be sent. `u64::MAX` while such a request is in flight.
    assign_ms: u64,
    checkpoint_ms: u64,
    /// The high watermarks that were stored last.
    stored: Vec<u8>,
    silence: Silence,
}

impl ReplicaCheck {
    pub(crate) fn is_due(&mut self, partitions: &mut Partitions<impl Storage>, timer: &mut Timer) -> bool {
        if std::mem::take(&mut partitions.needs_replica_check) && self.proposing == 0 {
            self.due_ms = 0;
        }
        timer.is_due(self.due_ms)
    }

    /// Schedules the next replica check. Returns the checkpoint to store, if one is due.
    pub(crate) fn begin(
        &mut self,
        shard: ShardId,
        partitions: &mut Partitions<impl Storage>,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) -> Option<ClusterEffect> {
        // A pause stops all shards, so the first one logs it for the node.
        if let Some(paused_ms) = self.silence.handle_check(cluster, timer.now_ms)
            && shard == ShardId(0)
            && partitions.has_peers
        {
            tracing::warn!(
                "this node was unresponsive for about {paused_ms} ms, so its partitions may get other leaders. Check whether \
                 its process or machine was paused, or lacks CPU or memory"
            );
        }

        self.due_ms = timer.after(REPLICA_CHECK_MS.min(cluster.replica_lag_time_max_ms.div_ceil(2)));
        if timer.now_ms < self.checkpoint_ms {
            return None;
        }
        self.checkpoint_ms = timer.now_ms.saturating_add(cluster.replica_high_watermark_checkpoint_interval_ms);
        self.checkpoint(partitions)
    }

    /// Sends ISR changes and log reports. Returns the replicas to replace or assign to directories, if that is due.
    pub(crate) fn update_controller(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) -> Option<ReplicaActions> {
        cx.image.controller_id()?;
        let broker_id = cx.settings.node_id;
        let me = BrokerState { broker_id, broker_epoch: cx.image.broker_epoch(broker_id) };
        if self.proposing == 0 {
            self.propose(cx, partitions, &me, cluster);
        }
        partitions.with_repairs(|repairs| repairs.start_salvages(cx.image));
        let (reports, silent) = partitions.replica_reports(cx.image, cluster);
        if let Some(key) = silent
            && let Some(cause) = self.silence.handle_transfer(cluster, timer.now_ms)
        {
            let (name, index, for_ms) = (cx.image.topic_name(key.topic), key.index, cluster.peer_timeout_ms());
            match cause {
                Cause::Pause(paused_ms) => tracing::info!(
                    "after a pause of {paused_ms} ms, this broker requests a leadership transfer for partitions such as {name}-{index}"
                ),
                Cause::Network => tracing::warn!(
                    "no follower that could lead has fetched partitions such as {name}-{index} for {for_ms} ms, so this broker \
                     requests their leadership transfer. Check that the other brokers can connect to it"
                ),
            }
        }
        self.report(cx, reports, &me, timer.now_ms);
        let actions = partitions.replica_actions(cx.image, &cluster.directory_ids);
        partitions.finish_replica_check(cx.image, cluster);
        (timer.now_ms >= self.assign_ms && cx.image.metadata_version() >= DIRECTORIES_SINCE).then_some(actions)
    }

    /// Reports that these replicas are in the log directory `id`.
    pub(crate) fn assign_directory(
        &mut self,
        cx: &mut Context<'_>,
        id: Uuid,
        keys: impl IntoIterator<Item = PartitionKey>,
    ) {
        let broker_id = cx.settings.node_id;
        let assigned = keys
            .into_iter()
            .take(PARTITIONS_MAX)
            .map(|key| (key, assign::PartitionData { partition_index: key.index }));
        let topics = by_topic(assigned, |topic_id, partitions| assign::TopicData { topic_id, partitions });
        let request = AssignReplicasToDirsRequest {
            broker_id,
            broker_epoch: cx.image.broker_epoch(broker_id),
            directories: vec![DirectoryData { id, topics }],
        };
        cx.call_controller(Call::of(request), ReplicaCheckCall::Directories);
        self.assign_ms = u64::MAX;
    }

    pub(crate) fn handle_response(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        call: ReplicaCheckCall,
        outcome: &Outcome<impl Chunk>,
    ) {
        match call {
            ReplicaCheckCall::Proposals(epochs) => self.handle_alter_partition_response(partitions, &epochs, outcome),
            ReplicaCheckCall::Directories => self.handle_assignment_response(cx),
            ReplicaCheckCall::Reports => self.handle_report_response(partitions, outcome),
        }
    }

    fn propose(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        me: &BrokerState,
        cluster: &ClusterSettings,
    ) {
        for proposals in partitions.propose_isr_changes(me, cluster).chunks(PARTITIONS_MAX) {
            let epochs =
                proposals.iter().map(|(key, proposal)| (*key, PartitionEpoch(proposal.partition_epoch))).collect();
            let topics = by_topic(proposals.iter().cloned(), |topic_id, partitions| TopicData { topic_id, partitions });
            let request = AlterPartitionRequest { broker_id: me.broker_id, broker_epoch: me.broker_epoch, topics };
            let call = Call::with_version_adapter(request, |request, version| {
                for partition in
                    request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|_| version < 3)
                {
                    partition.new_isr = partition.new_isr_with_epochs.drain(..).map(|it| it.broker_id).collect();
                }
            });
            self.proposing += usize::from(cx.call_controller(call, ReplicaCheckCall::Proposals(epochs)));
        }
    }

    fn report(&mut self, cx: &mut Context<'_>, reports: Vec<report::Report>, me: &BrokerState, now_ms: u64) {
        if self.reporting > 0 || (reports == self.reported && now_ms < self.report_again_ms) {
            return;
        }
        (self.reported, self.report_again_ms) = (reports.clone(), now_ms + REPLICA_CHECK_MS / 2);

        let BrokerState { broker_id, broker_epoch } = *me;
        for reports in reports.chunks(PARTITIONS_MAX).map(<[_]>::to_vec) {
            let encode = move |writer: &mut protocol::Writer, _| {
                report::encode(writer, broker_id, broker_epoch, &reports);
                Ok(())
            };
            let call = Call { encode: Box::new(encode), ..Call::of(AssignReplicasToDirsRequest::default()) };
            self.reporting += usize::from(cx.call_controller(call, ReplicaCheckCall::Reports));
        }
    }

    /// Reports that have changed meanwhile are sent now. After a failure they wait for the next replica check.
    fn handle_report_response(&mut self, partitions: &mut Partitions<impl Storage>, outcome: &Outcome<impl Chunk>) {
        self.reporting -= 1;
        partitions.needs_replica_check |= outcome.read(AssignReplicasToDirsResponse::decode).is_ok();
    }

    /// Only a rejection is taken from the response. After any other outcome the new ISR may be in effect, and the
    /// metadata will show it.
    fn handle_alter_partition_response(
        &mut self,
        partitions: &mut Partitions<impl Storage>,
        epochs: &FxHashMap<PartitionKey, PartitionEpoch>,
        outcome: &Outcome<impl Chunk>,
    ) {
        self.proposing -= 1;
        partitions.needs_replica_check = true;
        for topic in outcome.read(AlterPartitionResponse::decode).unwrap_or_default().topics {
            for refused in topic.partitions.iter().filter(|it| it.error_code == ErrorCode::IneligibleReplica.code()) {
                let key = PartitionKey { topic: topic.topic_id, index: refused.partition_index };
                epochs.get(&key).into_iter().for_each(|epoch| partitions.handle_isr_change_rejected(key, *epoch));
            }
        }
    }

    /// The response is ignored, because the metadata shows which assignments succeeded.
    fn handle_assignment_response(&mut self, cx: &mut Context<'_>) {
        self.assign_ms = cx.now.mono_ms + CONTROLLER_RETRY_MS;
        self.due_ms = self.assign_ms;
    }

    /// The effect that stores the high watermarks, if they have changed.
    pub(crate) fn checkpoint(&mut self, partitions: &mut Partitions<impl Storage>) -> Option<ClusterEffect> {
        if !partitions.has_checkpoint_changes() && !self.stored.is_empty() {
            return None;
        }
        let bytes = partitions.high_watermark_checkpoint().encode();
        (bytes != self.stored).then(|| {
            self.stored.clone_from(&bytes);
            ClusterEffect::StoreHighWatermarks(bytes)
        })
    }

    /// A failed write is repeated even if nothing changes, because the repair of a damaged replica may be waiting for
    /// the checkpoint.
    pub(crate) fn high_watermarks_stored(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        bytes: Option<&[u8]>,
    ) {
        match bytes {
            Some(bytes) => partitions.with_repairs(|repairs| repairs.handle_checkpoint_written(bytes)),
            None => {
                self.stored.clear();
                self.checkpoint_ms = self.checkpoint_ms.min(cx.now.mono_ms + CHECKPOINT_RETRY_MS);
            }
        }
    }
}
