//! The leader's side of Fetch (1). The follower's side is in `follow`.

use protocol::ErrorCode;
use protocol::batch::BatchView;
use protocol::messages::fetch::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData, SnapshotId,
};
use protocol::messages::{FetchRequest, FetchResponse};

use super::role::Role;
use super::storage::Completion;
use super::validate::check_diverging;
use super::{Origin, Quorum};
use crate::disk::DiskOp;
use crate::limits::{BATCH_BYTES_MAX, WAIT_MS_MAX, WAITING_FETCHES_MAX};
use crate::log::{Comparison, OffsetAndEpoch};
use crate::message::{Reply, Response, TOPIC, TOPIC_ID, metadata_partition};
use crate::voters::ReplicaKey;

/// A Fetch request that is waiting for its response.
#[derive(Debug)]
pub(super) struct Fetch {
    origin: Origin,
    pub(super) replica: ReplicaKey,
    epoch: i32,
    /// The end of the replica's log: the fetch offset and the last fetched epoch.
    end: OffsetAndEpoch,
    /// The replica's high watermark, which requests carry from version 18 (KIP-1166).
    pub(super) high_watermark: Option<i64>,
    /// The fetch stops waiting as soon as the leader's high watermark exceeds this offset.
    known_high_watermark: i64,
    bytes_max: usize,
    deadline_ms: u64,
}

enum FetchOutcome {
    Error(ErrorCode),
    Diverging(OffsetAndEpoch),
    Snapshot(OffsetAndEpoch),
    Records(Vec<u8>),
}

impl Quorum {
    pub(super) fn on_fetch(&mut self, origin: Origin, request: &FetchRequest<'_>) -> Result<(), ErrorCode> {
        let wanted =
            metadata_partition!(request.topics, topic or topic_id, partition).ok_or(ErrorCode::InvalidRequest)?;

        // Versions before 18 decode to the field's default, `i64::MAX`.
        let high_watermark = Some(wanted.high_watermark).filter(|offset| *offset != i64::MAX);
        let fetch = Fetch {
            origin,
            replica: ReplicaKey { id: request.replica_state.replica_id, directory_id: wanted.replica_directory_id },
            epoch: wanted.current_leader_epoch,
            end: OffsetAndEpoch { epoch: wanted.last_fetched_epoch, offset: wanted.fetch_offset },
            high_watermark,
            known_high_watermark: high_watermark.unwrap_or(self.high_watermark),
            bytes_max: usize::try_from(request.max_bytes).unwrap_or(0).min(BATCH_BYTES_MAX),
            deadline_ms: self.clock.after(u64::try_from(request.max_wait_ms).unwrap_or(0).min(WAIT_MS_MAX)),
        };
        if request.max_wait_ms < 0 || fetch.end.offset < 0 || !(0..=fetch.epoch).contains(&fetch.end.epoch) {
            self.respond_to_fetch(&fetch, FetchOutcome::Error(ErrorCode::InvalidRequest));
        } else if let Err(error) = self.check_is_leader(fetch.epoch) {
            self.respond_to_fetch(&fetch, FetchOutcome::Error(error));
        } else {
            self.accept_fetch(fetch);
        }
        Ok(())
    }

    /// Serves the waiting fetches that have new records or a new high watermark, or whose wait has expired. A fetch
    /// updated the replica's progress when it arrived, and must not do so again (KAFKA-15100).
    pub(super) fn complete_fetches(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        let is_ready = |fetch: &mut Fetch| {
            fetch.end.offset < self.log.end().offset
                || leader.high_watermark > Some(fetch.known_high_watermark)
                || self.clock.is_due(fetch.deadline_ms)
        };
        let ready: Vec<Fetch> = leader.waiting_fetches.extract_if(.., is_ready).collect();
        for fetch in ready {
            self.read_for(fetch);
        }
    }

    /// Responds with the records that were read, or with an error if this node is no longer the leader.
    pub(super) fn respond_with_records(&mut self, fetch: &Fetch, records: Vec<u8>) {
        let starts_at_fetch_offset = records.is_empty()
            || BatchView::parse(&records).is_ok_and(|(first, _)| first.base_offset() == fetch.end.offset);
        assert!(starts_at_fetch_offset, "the host read no batch at offset {}", fetch.end.offset);
        self.respond_to_fetch(
            fetch,
            self.check_is_leader(fetch.epoch).map_or_else(FetchOutcome::Error, |()| FetchOutcome::Records(records)),
        );
    }

    fn accept_fetch(&mut self, fetch: Fetch) {
        let Role::Leader(leader) = &mut self.role else { unreachable!("only the leader accepts a fetch") };

        // Every fetch counts for check quorum, even one from a replica whose log has diverged.
        let progress = leader.replicas.on_fetch(self.clock.now, fetch.replica, self.log.voters());
        match self.log.compare(fetch.end) {
            Comparison::Prefix => {
                // The logs match up to the fetch offset, so the fetch acknowledges everything below it.
                if let Some(progress) = progress {
                    progress.update_fetch_offset(self.clock.now, fetch.end.offset, self.log.end().offset);
                }

                // Park the fetch even if there are records. `drive_leader` serves it after it has advanced the high
                // watermark, so the response reflects this acknowledgement.
                if leader.waiting_fetches.len() < WAITING_FETCHES_MAX {
                    leader.waiting_fetches.push(fetch);
                } else {
                    self.read_for(fetch);
                }
            }
            Comparison::Snapshot(id) => {
                // The replica needs a snapshot. Its log cannot be compared with the leader's, so its offset does not
                // count towards the high watermark.
                if let Some(progress) = progress {
                    progress.end_offset = None;
                }
                self.respond_to_fetch(&fetch, FetchOutcome::Snapshot(id));
            }
            Comparison::Diverging(end) => match check_diverging(&fetch, end) {
                Ok(()) => self.respond_to_fetch(&fetch, FetchOutcome::Diverging(end)),
                Err(alarm) => {
                    self.raise_alarm(alarm);
                    self.respond_to_fetch(&fetch, FetchOutcome::Error(ErrorCode::UnknownServerError));
                }
            },
        }
    }

    fn read_for(&mut self, fetch: Fetch) {
        if fetch.end.offset == self.log.end().offset {
            self.respond_to_fetch(&fetch, FetchOutcome::Records(Vec::new()));
        } else if self.disk.is_full() {
            self.respond_to_fetch(&fetch, FetchOutcome::Error(ErrorCode::RequestTimedOut));
        } else {
            self.disk.push(
                DiskOp::Read { offset: fetch.end.offset, bytes_max: fetch.bytes_max },
                Completion::RespondToFetch(fetch),
            );
        }
    }

    fn respond_to_fetch(&mut self, fetch: &Fetch, outcome: FetchOutcome) {
        let leader = self.leader_for(&fetch.origin, fetch.replica.id);
        let mut partition = PartitionData {
            high_watermark: -1,
            log_start_offset: self.log.start().offset,
            current_leader: LeaderIdAndEpoch { leader_id: leader.id, leader_epoch: leader.epoch },
            ..Default::default()
        };
        let mut records = Vec::new();
        match outcome {
            FetchOutcome::Error(error) => partition.error_code = error.code(),
            FetchOutcome::Diverging(end) => {
                partition.diverging_epoch = EpochEndOffset { epoch: end.epoch, end_offset: end.offset }
            }
            FetchOutcome::Snapshot(id) => partition.snapshot_id = SnapshotId { epoch: id.epoch, end_offset: id.offset },
            FetchOutcome::Records(read) => (records, partition.high_watermark) = (read, self.high_watermark_for(fetch)),
        }
        let response = Response::Fetch(FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic: TOPIC.into(),
                topic_id: TOPIC_ID,
                partitions: vec![partition],
            }],
            node_endpoints: leader.endpoints(|node_id, host, port| NodeEndpoint {
                node_id,
                host,
                port: port.into(),
                rack: None,
            }),
            ..Default::default()
        });
        self.reply(fetch.origin.reply_to, Reply { response, records });
    }
}
