//! FetchSnapshot (59) as the leader answers it. The asking side is in `follow`.

use protocol::ErrorCode;
use protocol::messages::fetch_snapshot::{LeaderIdAndEpoch, NodeEndpoint, PartitionResult, SnapshotId, TopicResult};
use protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};

use super::role::Role;
use super::storage::Then;
use super::{Origin, Quorum};
use crate::disk::DiskOp;
use crate::limits::BATCH_BYTES_MAX;
use crate::log::OffsetAndEpoch;
use crate::message::{Reply, Response, TOPIC, the_partition};
use crate::voters::ReplicaKey;

/// A request that has no answer yet.
#[derive(Debug)]
pub(super) struct SnapshotFetch {
    origin: Origin,
    replica: ReplicaKey,
    epoch: i32,
    id: OffsetAndEpoch,
    position: i64,
    bytes_max: usize,
    /// Of the whole snapshot; `None` if there is no such snapshot.
    size_bytes: Option<u64>,
}

impl SnapshotFetch {
    /// The position and size of the piece that is asked for.
    fn piece(&self) -> Result<(u64, usize), ErrorCode> {
        let size_bytes = self.size_bytes.ok_or(ErrorCode::SnapshotNotFound)?;
        let position = u64::try_from(self.position).ok().filter(|position| *position < size_bytes);
        let position = position.ok_or(ErrorCode::PositionOutOfRange)?;
        Ok((position, (size_bytes - position).min(self.bytes_max as u64) as usize))
    }
}

impl Quorum {
    pub(super) fn on_fetch_snapshot(
        &mut self,
        origin: Origin,
        request: &FetchSnapshotRequest<'_>,
    ) -> Result<(), ErrorCode> {
        let asked = the_partition!(request.topics, name, partition).ok_or(ErrorCode::InvalidRequest)?;
        let id = OffsetAndEpoch { epoch: asked.snapshot_id.epoch, offset: asked.snapshot_id.end_offset };
        let fetch = SnapshotFetch {
            origin,
            replica: ReplicaKey { id: request.replica_id, directory_id: asked.replica_directory_id },
            epoch: asked.current_leader_epoch,
            id,
            position: asked.position,
            bytes_max: usize::try_from(request.max_bytes).unwrap_or(0).clamp(1, BATCH_BYTES_MAX),
            size_bytes: self.log.snapshot_size_bytes(id),
        };
        match self.check_leads(fetch.epoch).and(fetch.piece()) {
            Err(error) => self.answer_snapshot_fetch(&fetch, Err(error)),
            // This error makes the replica begin again with a Fetch.
            Ok(_) if self.disk.is_full() => self.answer_snapshot_fetch(&fetch, Err(ErrorCode::SnapshotNotFound)),
            Ok((position, size_bytes)) => {
                if let Role::Leader(leader) = &mut self.role {
                    // A voter that takes a long snapshot is alive, for check quorum.
                    leader.replicas.on_fetch(self.clock.now, fetch.replica, self.log.voters());
                }
                self.disk.push(DiskOp::ReadSnapshot { id, position, size_bytes }, Then::AnswerSnapshotFetch(fetch));
            }
        }
        Ok(())
    }

    /// Answers with what was read, unless the lead was lost meanwhile.
    pub(super) fn answer_with_piece(&mut self, fetch: &SnapshotFetch, piece: Vec<u8>) {
        // The host cannot open the file now, or has lost it and is replacing it.
        if piece.is_empty() {
            return self.answer_snapshot_fetch(fetch, Err(ErrorCode::SnapshotNotFound));
        }
        assert_eq!(fetch.piece().map(|(_, size_bytes)| size_bytes), Ok(piece.len()), "the host read another piece");
        self.answer_snapshot_fetch(fetch, self.check_leads(fetch.epoch).map(|()| piece));
    }

    fn answer_snapshot_fetch(&mut self, fetch: &SnapshotFetch, piece: Result<Vec<u8>, ErrorCode>) {
        let leader = self.leader_for(&fetch.origin, fetch.replica.id);
        let partition = PartitionResult {
            error_code: piece.as_ref().err().map_or(0, |error| error.code()),
            snapshot_id: SnapshotId { end_offset: fetch.id.offset, epoch: fetch.id.epoch },
            current_leader: LeaderIdAndEpoch { leader_id: leader.id, leader_epoch: leader.epoch },
            size: fetch.size_bytes.unwrap_or(0).cast_signed(),
            position: fetch.position,
            ..Default::default()
        };
        let response = Response::FetchSnapshot(FetchSnapshotResponse {
            topics: vec![TopicResult { name: TOPIC.into(), partitions: vec![partition] }],
            node_endpoints: leader.endpoints(|node_id, host, port| NodeEndpoint { node_id, host, port }),
            ..Default::default()
        });
        self.reply(fetch.origin.reply_to, Reply { response, records: piece.unwrap_or_default() });
    }
}
