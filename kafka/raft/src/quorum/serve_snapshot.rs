//! The leader's side of FetchSnapshot (59). The follower's side is in `follow`.

use protocol::ErrorCode;
use protocol::messages::fetch_snapshot::{LeaderIdAndEpoch, NodeEndpoint, PartitionResult, SnapshotId, TopicResult};
use protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};

use super::role::Role;
use super::storage::Completion;
use super::{Origin, Quorum};
use crate::disk::DiskOp;
use crate::limits::BATCH_BYTES_MAX;
use crate::log::OffsetAndEpoch;
use crate::message::{Reply, Response, TOPIC, metadata_partition};
use crate::voters::ReplicaKey;

/// A FetchSnapshot request that is waiting for its response.
#[derive(Debug)]
pub(super) struct SnapshotFetch {
    origin: Origin,
    replica: ReplicaKey,
    epoch: i32,
    id: OffsetAndEpoch,
    position: i64,
    bytes_max: usize,
    /// The size of the whole snapshot, or `None` if there is no such snapshot.
    size_bytes: Option<u64>,
}

impl SnapshotFetch {
    /// The position and size of the requested chunk.
    fn chunk(&self) -> Result<(u64, usize), ErrorCode> {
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
        let wanted = metadata_partition!(request.topics, name, partition).ok_or(ErrorCode::InvalidRequest)?;
        let id = OffsetAndEpoch { epoch: wanted.snapshot_id.epoch, offset: wanted.snapshot_id.end_offset };
        let fetch = SnapshotFetch {
            origin,
            replica: ReplicaKey { id: request.replica_id, directory_id: wanted.replica_directory_id },
            epoch: wanted.current_leader_epoch,
            id,
            position: wanted.position,
            bytes_max: usize::try_from(request.max_bytes).unwrap_or(0).clamp(1, BATCH_BYTES_MAX),
            size_bytes: self.log.snapshot_size_bytes(id),
        };
        match self.check_is_leader(fetch.epoch).and(fetch.chunk()) {
            Err(error) => self.respond_to_fetch_snapshot(&fetch, Err(error)),
            // This error makes the replica start over with a Fetch.
            Ok(_) if self.disk.is_full() => self.respond_to_fetch_snapshot(&fetch, Err(ErrorCode::SnapshotNotFound)),
            Ok((position, size_bytes)) => {
                if let Role::Leader(leader) = &mut self.role {
                    // A voter that is downloading a large snapshot counts as alive for check quorum.
                    leader.replicas.on_fetch(self.clock.now, fetch.replica, self.log.voters());
                }
                self.disk
                    .push(DiskOp::ReadSnapshot { id, position, size_bytes }, Completion::RespondToFetchSnapshot(fetch));
            }
        }
        Ok(())
    }

    /// Responds with the chunk that was read, or with an error if this node is no longer the leader.
    pub(super) fn respond_with_chunk(&mut self, fetch: &SnapshotFetch, chunk: Vec<u8>) {
        // The host returns an empty chunk if it cannot open the snapshot file at the moment, has replaced it with newer
        // ones, or has lost the file and is writing a new snapshot.
        if chunk.is_empty() {
            return self.respond_to_fetch_snapshot(fetch, Err(ErrorCode::SnapshotNotFound));
        }
        assert_eq!(fetch.chunk().map(|(_, size_bytes)| size_bytes), Ok(chunk.len()), "the host read a wrong size");
        self.respond_to_fetch_snapshot(fetch, self.check_is_leader(fetch.epoch).map(|()| chunk));
    }

    fn respond_to_fetch_snapshot(&mut self, fetch: &SnapshotFetch, chunk: Result<Vec<u8>, ErrorCode>) {
        let leader = self.leader_for(&fetch.origin, fetch.replica.id);
        let partition = PartitionResult {
            error_code: chunk.as_ref().err().map_or(0, |error| error.code()),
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
        self.reply(fetch.origin.reply_to, Reply { response, records: chunk.unwrap_or_default() });
    }
}
