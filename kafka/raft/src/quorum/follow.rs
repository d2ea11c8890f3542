//! The Follower and Unattached states: leader discovery, fetching the log and snapshots, and truncation.

use protocol::ErrorCode;
use protocol::batch::iter_batches;
use protocol::messages::fetch::{FetchPartition, FetchTopic, PartitionData, ReplicaState};
use protocol::messages::fetch_snapshot::{PartitionResult, PartitionSnapshot, SnapshotId, TopicSnapshot};
use protocol::messages::{FetchRequest, FetchSnapshotRequest};

use super::Quorum;
use super::role::Role;
use super::storage::Completion;
use crate::alarm::AlarmKind;
use crate::disk::DiskOp;
use crate::in_flight::RequestKind;
use crate::limits::SNAPSHOT_BYTES_MAX;
use crate::log::{LogError, OffsetAndEpoch};
use crate::message::{Request, TOPIC, TOPIC_ID};
use crate::snapshot::SnapshotReader;
use crate::voters::Address;

#[derive(Debug, Default)]
pub(super) struct Follower {
    /// When the fetch timeout expires, and the follower gives up on the leader.
    deadline_ms: u64,
    contact: Contact,
    /// The leader has refused a connection since its last response.
    is_connection_refused: bool,
    /// While fetches from the leader fail, every other fetch goes to another node, which may know a newer leader.
    tries_other_node: bool,
    /// The snapshot that is being fetched in place of the log.
    snapshot: Option<SnapshotReader>,
    /// Whether the log has reached a high watermark of this leader.
    pub(super) has_caught_up: bool,
    /// Whether this leader has accepted this replica's UpdateRaftVoter request.
    pub(super) is_voter_update_accepted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Contact {
    /// No fetch from this leader has succeeded yet.
    #[default]
    NotYet,
    Fetched,
    /// The leader has resigned, denied being the leader, or refused a connection.
    /// This is final: a fetch response that was already in flight does not revive the leader.
    Lost,
}

impl Follower {
    pub(super) fn new(deadline_ms: u64) -> Self {
        Follower { deadline_ms, ..Follower::default() }
    }

    /// A follower with a live leader rejects pre-votes. Unlike in Kafka, the follower grants pre-votes again as soon as
    /// the leader has resigned (KAFKA-20895).
    pub(super) fn has_live_leader(&self) -> bool {
        self.contact == Contact::Fetched
    }

    pub(super) fn on_leader_lost(&mut self, deadline_ms: u64) {
        (self.contact, self.deadline_ms) = (Contact::Lost, self.deadline_ms.min(deadline_ms));
    }
}

impl Quorum {
    /// Starts a pre-vote round when the election timeout expires. Until then it discovers the leader by sending Fetch
    /// to one peer after another, because even an error response names the leader.
    pub(super) fn drive_unattached(&mut self) {
        let Role::Unattached { deadline_ms } = self.role else { return };
        if self.can_become_candidate() && self.clock.is_due(deadline_ms + self.timeout_extension_ms()) {
            self.become_prospective_or_unattached();
        } else if self.may_fetch()
            && let Some(to) = self.next_discovery_address()
        {
            self.send(RequestKind::Fetch, to, self.fetch_request());
        }
    }

    /// Keeps one fetch in flight, and gives up on the leader when the fetch timeout expires.
    pub(super) fn drive_follower(&mut self) {
        let Role::Follower(follower) = &self.role else { return };
        // The fetch timeout is extended while disks are slow (`timeout_extension.rs`), but not if the leader is known
        // to be gone.
        let timeout_extension_ms = if follower.contact == Contact::Lost || follower.is_connection_refused {
            0
        } else {
            self.timeout_extension_ms()
        };
        if self.clock.is_due(follower.deadline_ms + timeout_extension_ms) {
            return self.become_prospective_or_unattached();
        }
        if self.may_fetch() {
            let request = follower
                .snapshot
                .as_ref()
                .map_or_else(|| self.fetch_request(), |reader| self.fetch_snapshot_request(reader));
            let other_node = if follower.tries_other_node { self.next_discovery_address() } else { None };
            if let Some(to) = other_node.or_else(|| self.leader_address().cloned()) {
                self.send(RequestKind::Fetch, to, request);
            }
        }
        self.drive_local_voter_update();
    }

    pub(super) fn on_fetch_failed(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.tries_other_node = !follower.tries_other_node;
        }
    }

    /// Shortens the fetch timeout if a leader that was reachable now refuses connections. The followers time out in the
    /// order of their ids, so that they do not split the vote.
    pub(super) fn on_connection_refused(&mut self, from: &Address) {
        let goes_first = |id: i32| id < self.config.local.id && Some(id) != self.election_state.leader_id;
        let rank = self.voters().iter().filter(|voter| goes_first(voter.key.id)).count() as u64;
        let deadline_ms =
            self.clock.after(3 * self.config.timeouts.retry_backoff_ms + rank * self.config.timeouts.election_ms / 2);
        if self.leader_address() == Some(from)
            && let Role::Follower(follower) = &mut self.role
        {
            follower.is_connection_refused = true;
            if follower.has_live_leader() {
                follower.on_leader_lost(deadline_ms);
            }
        }
    }

    pub(super) fn on_fetch_error(&mut self, from: &Address, error: ErrorCode) {
        let is_from_leader = self.leader_address() == Some(from);
        let Role::Follower(follower) = &mut self.role else { return };
        match error {
            // The leader no longer serves this snapshot. The next Fetch returns the id of its current one.
            ErrorCode::SnapshotNotFound | ErrorCode::PositionOutOfRange => follower.snapshot = None,
            ErrorCode::NotLeaderOrFollower if is_from_leader => follower.contact = Contact::Lost,
            _ => {}
        }
    }

    /// Handles the leader's Fetch response, which has a diverging epoch, a snapshot id or records. Its high watermark
    /// is used only in the last case, in which the two logs are known to match.
    pub(super) fn on_fetch_response(&mut self, from: Address, response: &PartitionData<'_>) -> Result<(), AlarmKind> {
        let diverging =
            OffsetAndEpoch { epoch: response.diverging_epoch.epoch, offset: response.diverging_epoch.end_offset };
        let snapshot = OffsetAndEpoch { epoch: response.snapshot_id.epoch, offset: response.snapshot_id.end_offset };
        if self.follower().snapshot.is_some() {
            // The outstanding request was a FetchSnapshot.
            return Err(AlarmKind::MalformedResponse(from));
        } else if diverging.epoch >= 0 {
            // The log has a tail that the leader lacks. Truncate it, but never below the high watermark. A truncation
            // that removes nothing would repeat forever.
            match self.truncation_offset(diverging).filter(|offset| *offset >= self.high_watermark) {
                None => return Err(self.committed_diverges()),
                Some(offset) if offset == self.log.end().offset => return Err(AlarmKind::MalformedResponse(from)),
                Some(offset) => self.truncate(offset),
            }
        } else if snapshot.epoch >= 0 || snapshot.offset >= 0 {
            // The leader no longer has the records that this replica needs, so fetch its snapshot first.
            if snapshot.offset < 0 || !(0..=self.election_state.epoch).contains(&snapshot.epoch) {
                return Err(AlarmKind::MalformedResponse(from));
            }
            if snapshot.offset <= self.high_watermark {
                return Err(self.committed_diverges());
            }
            self.record_committed_end(snapshot);
            self.follower().snapshot = Some(SnapshotReader::new(snapshot));
        } else {
            // The logs match up to the fetch offset. The next fetch acknowledges these records, once they are flushed.
            self.append_fetched(response.records.bytes().unwrap_or_default())?;
            if response.high_watermark > self.log.end().offset {
                // The last record below the leader's high watermark is of the current epoch, because a leader reports
                // no high watermark before its first commit.
                self.record_committed_end(OffsetAndEpoch {
                    epoch: self.election_state.epoch,
                    offset: response.high_watermark,
                });
            }

            // Adopt the leader's high watermark, as far as this log reaches.
            if let Some(committed) = self.log.batch_boundary_at_or_below(response.high_watermark) {
                self.high_watermark = self.high_watermark.max(committed.offset);
                self.follower().has_caught_up |= committed.offset == response.high_watermark;
            }
        }
        self.on_leader_alive();
        Ok(())
    }

    /// Handles the leader's FetchSnapshot response. After an error the download starts over.
    pub(super) fn on_fetch_snapshot_response(
        &mut self,
        from: Address,
        response: &PartitionResult<'_>,
    ) -> Result<(), AlarmKind> {
        let id = OffsetAndEpoch { epoch: response.snapshot_id.epoch, offset: response.snapshot_id.end_offset };
        let (position, size_bytes) = (response.position.cast_unsigned(), response.size.cast_unsigned());
        let chunk = response.unaligned_records.bytes().unwrap_or_default();
        let is_next_chunk = |reader: &SnapshotReader| {
            (reader.id(), reader.position()) == (id, position)
                && !chunk.is_empty()
                && (position + chunk.len() as u64..=SNAPSHOT_BYTES_MAX).contains(&size_bytes)
        };
        let reader = self
            .follower()
            .snapshot
            .take()
            .filter(is_next_chunk)
            .ok_or(AlarmKind::MalformedResponse(from))?
            .read(chunk)?;
        self.disk.push(DiskOp::WriteSnapshot { position, bytes: chunk.to_vec() }, Completion::Nothing);
        if reader.position() == size_bytes {
            self.install_snapshot(reader.finish()?);
        } else {
            self.follower().snapshot = Some(reader);
        }
        self.on_leader_alive();
        Ok(())
    }

    /// A fetch acknowledges the log up to its offset, so the log must be flushed first. Observers flush first too,
    /// because the leader may add an observer to the voters before the observer knows (KAFKA-17332).
    fn may_fetch(&self) -> bool {
        self.may_send(RequestKind::Fetch) && self.is_flushed() && !self.disk.is_writing()
    }

    /// Cycles through the bootstrap servers and the other voters. An observer with an empty log also tries its own
    /// advertised address: if two nodes were configured alike by mistake, the other one may be the leader there.
    fn next_discovery_address(&mut self) -> Option<Address> {
        self.discovery_count = self.discovery_count.wrapping_add(1);
        let is_new = !self.can_become_candidate() && self.log.end().offset == 0;
        let own = self.config.endpoints.address(&self.config.listener).filter(|_| !is_new);
        let voters = self.voters().iter().filter_map(|voter| voter.endpoints.address(&self.config.listener));
        let mut all = self.config.bootstrap_servers.iter().chain(voters).filter(|address| Some(*address) != own);
        let index = self.discovery_count.checked_rem(all.clone().count())?;
        all.nth(index).cloned()
    }

    /// The offset to truncate to, given the leader's diverging epoch. Returns `None` if it is below the log start.
    fn truncation_offset(&self, diverging: OffsetAndEpoch) -> Option<i64> {
        let own = self.log.end_of_epoch(diverging.epoch)?;

        // If this log has no records of the leader's diverging epoch, truncate to the end of the latest earlier epoch.
        // The next fetch compares again.
        let offset = if own.epoch == diverging.epoch { own.offset.min(diverging.offset) } else { own.offset };
        Some(self.log.batch_boundary_at_or_below(offset)?.offset)
    }

    /// Appends the batches up to the first invalid one. Kafka's responses may end with a partial batch.
    fn append_fetched(&mut self, records: &[u8]) -> Result<(), LogError> {
        let mut size_bytes = 0;
        let result = iter_batches(records).try_for_each(|batch| match batch {
            Err(error) if error.is_partial() && size_bytes > 0 => Ok(()),
            // A Kafka leader that was deposed while it sent the response may include its successor's batches
            // (KAFKA-18723).
            Ok(batch) if batch.leader_epoch() > self.election_state.epoch => {
                Err(LogError::LaterEpoch(batch.leader_epoch()))
            }
            Ok(batch) => self.log.append(&batch).map(|()| size_bytes += batch.size_bytes()),
            Err(error) => Err(error.into()),
        });
        if size_bytes > 0 {
            self.disk.push(DiskOp::Append(records[..size_bytes].to_vec()), Completion::Nothing);
        }
        result
    }

    /// Restarts the fetch timeout after a valid response.
    fn on_leader_alive(&mut self) {
        let deadline_ms = self.clock.after(self.config.timeouts.fetch_ms);
        let follower = self.follower();
        (follower.tries_other_node, follower.is_connection_refused) = (false, false);
        if follower.contact != Contact::Lost {
            (follower.contact, follower.deadline_ms) = (Contact::Fetched, deadline_ms);
        }
    }

    fn follower(&mut self) -> &mut Follower {
        let Role::Follower(follower) = &mut self.role else { unreachable!("only a follower handles fetched data") };
        follower
    }

    fn committed_diverges(&self) -> AlarmKind {
        AlarmKind::CommittedDiverges { replica_id: self.config.local.id, high_watermark: self.high_watermark }
    }

    fn fetch_request(&self) -> Request<'static> {
        assert!(self.is_flushed(), "a fetch would acknowledge unflushed records");
        let partition = FetchPartition {
            current_leader_epoch: self.election_state.epoch,
            fetch_offset: self.log.end().offset,
            last_fetched_epoch: self.log.end().epoch,
            replica_directory_id: self.config.local.directory_id,
            high_watermark: if self.high_watermark > 0 { self.high_watermark } else { -1 },
            ..Default::default()
        };
        Request::Fetch(FetchRequest {
            cluster_id: self.cluster_id(),
            replica_state: ReplicaState { replica_id: self.config.local.id, replica_epoch: -1 },
            max_wait_ms: self.config.timeouts.fetch_wait_ms(),
            max_bytes: self.config.fetch_bytes_max,
            topics: vec![FetchTopic { topic: TOPIC.into(), topic_id: TOPIC_ID, partitions: vec![partition] }],
            ..Default::default()
        })
    }

    fn fetch_snapshot_request(&self, reader: &SnapshotReader) -> Request<'static> {
        let partition = PartitionSnapshot {
            partition: 0,
            current_leader_epoch: self.election_state.epoch,
            snapshot_id: SnapshotId { end_offset: reader.id().offset, epoch: reader.id().epoch },
            position: reader.position().cast_signed(),
            replica_directory_id: self.config.local.directory_id,
        };
        Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: self.cluster_id(),
            replica_id: self.config.local.id,
            max_bytes: self.config.fetch_bytes_max,
            topics: vec![TopicSnapshot { name: TOPIC.into(), partitions: vec![partition] }],
        })
    }
}
