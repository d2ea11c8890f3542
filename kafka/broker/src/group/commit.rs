//! OffsetCommit and TxnOffsetCommit: which members may commit, and how an offset becomes visible only once its record
//! is durable.

use super::classic::state::{ClassicGroup, State};
use super::coordinator::GroupCoordinator;
use super::effects::{Continuation, GroupContext, Reply, append_error};
use super::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use super::limits::RECORD_TEXT_BYTES_MAX;
use super::offsets::{Committed, Offsets, TopicPartition};
use super::records;
use super::state::{Group, GroupKind};
use super::transactional::InTransaction;
use crate::Now;
use crate::memory::{Charge, MemoryLimit};
use crate::metadata::MetadataImage;
use crate::metadata::shadow::BASELINE_GROUP;
use protocol::ErrorCode;
use std::sync::Arc;

/// The first version that gets GROUP_ID_NOT_FOUND where older ones get ILLEGAL_GENERATION.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 9;

/// An OffsetCommit request.
#[derive(Clone, Debug)]
pub(crate) struct CommitRequest {
    /// The API version of the request.
    pub(crate) version: i16,
    /// The group id, which may be empty.
    pub(crate) group: GroupId,
    /// Empty for a client that assigns its partitions manually.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// The generation or member epoch. It is negative for a client that assigns its partitions manually.
    pub(crate) generation: i32,
    /// The retention of these offsets (versions 2–4). `None` means the broker's retention.
    pub(crate) retention_ms: Option<i64>,
    /// In the order of the request.
    pub(crate) topics: Vec<CommitTopic>,
    /// Set for TxnOffsetCommit, in which case `version` is a version of that API.
    pub(crate) transaction: Option<InTransaction>,
}

/// Offsets of one topic.
#[derive(Clone, Debug)]
pub(crate) struct CommitTopic {
    /// The topic name.
    pub(crate) name: Arc<str>,
    /// The topic id, or zeros in versions without one.
    pub(crate) id: [u8; 16],
    /// In the order of the request.
    pub(crate) partitions: Vec<CommitPartition>,
}

/// One offset.
#[derive(Clone, Debug)]
pub(crate) struct CommitPartition {
    /// The partition index.
    pub(crate) index: i32,
    /// The next offset to be read.
    pub(crate) offset: i64,
    /// Leader epoch of the last record read, or -1.
    pub(crate) leader_epoch: i32,
    /// The client's metadata string, which is opaque to the coordinator.
    pub(crate) metadata: Arc<str>,
    /// Set if the caller has already refused the partition, for example because it does not exist.
    pub(crate) refused: Option<ErrorCode>,
}

/// An OffsetCommit response, in the order of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommitReply {
    /// By topic.
    pub(crate) topics: Vec<CommitReplyTopic>,
}

/// Outcomes for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommitReplyTopic {
    /// The topic name.
    pub(crate) name: Arc<str>,
    /// The topic id.
    pub(crate) id: [u8; 16],
    /// By partition.
    pub(crate) partitions: Vec<(i32, ErrorCode)>,
}

/// A committed offset whose record is being appended to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetWrite {
    /// Its partition.
    pub(crate) at: TopicPartition,
    /// The offset and its metadata.
    pub(crate) committed: Committed,
}

impl CommitReply {
    /// Sets `error` for every partition that has none yet.
    fn fail(&mut self, error: ErrorCode) {
        let outcomes = self.topics.iter_mut().flat_map(|t| &mut t.partitions);
        outcomes.filter(|(_, e)| *e == ErrorCode::None).for_each(|(_, e)| *e = error);
    }
}

impl GroupCoordinator {
    /// Handles OffsetCommit and TxnOffsetCommit. The response waits until the offsets are durable.
    pub(crate) fn commit(&mut self, now: Now, to: RequestTicket, request: &CommitRequest) {
        self.cx.now = now;
        let (mut reply, mut written) = self.split(request);
        if written.is_empty() {
            return self.cx.reply(to, Reply::Commit(reply));
        }
        let checked = self.check_commit(request).and_then(|()| self.check_size(request, &written));
        match checked.and_then(|()| self.reserve_offsets(request, &mut reply, &mut written)) {
            Ok(reserved) => {
                let mut group = self.take_or_create_group(&request.group);
                group.commit(&mut self.cx, to, request, reply, written, reserved);
                self.groups.insert(group.id.clone(), group);
            }
            Err(error) => {
                reply.fail(error);
                self.cx.reply(to, Reply::Commit(reply));
            }
        }
    }

    fn check_commit(&self, request: &CommitRequest) -> Result<(), ErrorCode> {
        self.check_active(&request.group)?;
        if request.group.as_str().len() > RECORD_TEXT_BYTES_MAX {
            return Err(ErrorCode::InvalidGroupId);
        }
        match self.groups.get(&request.group) {
            Some(group) => group.check_commit(request, &self.cx.image),
            // A client with manual assignment creates the group with its first commit.
            None if request.generation < 0 => Ok(()),
            None if request.version >= GROUP_ID_NOT_FOUND_SINCE || request.transaction.is_some() => {
                Err(ErrorCode::GroupIdNotFound)
            }
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// Each record repeats the group id, so a commit that is far too large for a batch must fail before its records are
    /// encoded.
    fn check_size(&self, request: &CommitRequest, written: &[OffsetWrite]) -> Result<(), ErrorCode> {
        let key_bytes: usize = written.iter().map(|it| request.group.as_str().len() + it.at.topic.len()).sum();
        if key_bytes > self.cx.settings.batch_bytes_max { Err(ErrorCode::InvalidCommitOffsetSize) } else { Ok(()) }
    }

    /// Reserves the memory that a commit adds, so that the commits in flight cannot exceed the limit together. If the
    /// memory limit is reached, offsets that only replace existing ones are still written, unless the commit is
    /// transactional.
    fn reserve_offsets(
        &mut self,
        request: &CommitRequest,
        reply: &mut CommitReply,
        written: &mut Vec<OffsetWrite>,
    ) -> Result<Charge, ErrorCode> {
        const REFUSAL: ErrorCode = ErrorCode::InvalidCommitOffsetSize;
        let producer_id = request.transaction.as_ref().map(|transaction| transaction.producer_id);
        let growth = |offsets: &Offsets| offsets.growth(written.iter().map(|it| (&it.at, &it.committed)), producer_id);
        let group = self.groups.get(&request.group);
        let bytes = match group {
            Some(group) => growth(&group.offsets),
            None => {
                let offsets = Offsets::new(&request.group);
                offsets.bytes() + growth(&offsets)
            }
        };

        // `BASELINE_GROUP` is an internal group that replication between regions commits to. It is exempt from the
        // memory limit, because a region failover needs its offsets.
        let memory = &mut self.cx.offset_memory;
        let has_room = if group.is_some() { memory.fits_with_reserve(bytes) } else { memory.has_room(bytes) };
        if has_room || request.group.as_str() == BASELINE_GROUP {
            return Ok(memory.charge(bytes));
        }
        memory.warn(self.cx.now.mono_ms, MemoryLimit::Offsets, "a commit of new offsets was refused");

        let group = group.filter(|_| producer_id.is_none()).ok_or(REFUSAL)?;
        let grows = |it: &OffsetWrite| group.offsets.growth(std::iter::once((&it.at, &it.committed)), None) > 0;
        let outcomes = reply.topics.iter_mut().flat_map(|topic| &mut topic.partitions).map(|(_, error)| error);
        for (error, offset) in outcomes.filter(|error| **error == ErrorCode::None).zip(written.iter()) {
            if grows(offset) {
                *error = REFUSAL;
            }
        }
        written.retain(|it| !grows(it));
        if written.is_empty() { Err(REFUSAL) } else { Ok(Charge::default()) }
    }

    /// Validates each partition. Returns the response for a successful append, and the offsets to write.
    fn split(&self, request: &CommitRequest) -> (CommitReply, Vec<OffsetWrite>) {
        let mut written = Vec::new();
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let outcome = self.check_offset(partition);
                if outcome.is_ok() {
                    written.push(self.written(request, topic, partition));
                }
                partitions.push((partition.index, outcome.err().unwrap_or(ErrorCode::None)));
            }
            topics.push(CommitReplyTopic { name: topic.name.clone(), id: topic.id, partitions });
        }
        (CommitReply { topics }, written)
    }

    fn check_offset(&self, partition: &CommitPartition) -> Result<(), ErrorCode> {
        let units = partition.metadata.encode_utf16().count();
        match partition.refused {
            Some(error) => Err(error),
            None if units > self.cx.settings.offset_metadata_units_max => Err(ErrorCode::OffsetMetadataTooLarge),
            None if partition.metadata.len() > RECORD_TEXT_BYTES_MAX => Err(ErrorCode::OffsetMetadataTooLarge),
            None => Ok(()),
        }
    }

    fn written(&self, request: &CommitRequest, topic: &CommitTopic, partition: &CommitPartition) -> OffsetWrite {
        let now_ms = self.cx.now.wall_ms;
        OffsetWrite {
            at: TopicPartition { topic: topic.name.clone(), partition: partition.index },
            committed: Committed {
                offset: partition.offset,
                leader_epoch: partition.leader_epoch,
                metadata: partition.metadata.clone(),
                committed_ms: now_ms,
                expires_ms: request.retention_ms.map(|ms| now_ms.saturating_add(ms)),
            },
        }
    }
}

impl Group {
    fn check_commit(&self, request: &CommitRequest, image: &MetadataImage) -> Result<(), ErrorCode> {
        // Producers that predate KIP-447 send no member id or generation.
        let is_anonymous =
            request.transaction.is_some() && request.member.as_str().is_empty() && request.instance.is_none();
        if request.generation < 0 && (self.is_empty() || is_anonymous) && self.commits_offsets() {
            return Ok(());
        }
        match &self.kind {
            GroupKind::OffsetsOnly => Err(ErrorCode::UnknownMemberId),
            GroupKind::Classic(classic) => classic.check_commit(request),
            GroupKind::Modern(state) => {
                state.offset_rules().ok_or(ErrorCode::GroupIdNotFound)?.check_commit(request, image)
            }
        }
    }

    fn commit(
        &mut self,
        cx: &mut GroupContext,
        ticket: RequestTicket,
        request: &CommitRequest,
        reply: CommitReply,
        written: Vec<OffsetWrite>,
        reserved: Charge,
    ) {
        // In a classic group, a commit also counts as a heartbeat.
        if let GroupKind::Classic(classic) = &self.kind {
            classic.restart_session(cx, &request.member);
        }
        let records = written.iter().map(|w| records::offset(&self.id, &w.at, &w.committed)).collect();
        if marks::injected_bug!("broker: acknowledge a commit before it is durable") {
            cx.reply(ticket, Reply::Commit(reply));
            return self.on_committed(written, None, Ok(()));
        }
        let producer_id = request.transaction.as_ref().map(|transaction| transaction.producer_id);
        written.iter().for_each(|w| self.offsets.begin(&w.at, producer_id));
        let pending =
            self.append_callback(Continuation::Commit { ticket, written, reply, producer_id, _reserved: reserved });
        cx.append_in(request.transaction.clone(), self.partition, records, pending);
    }

    /// Applies the result of a commit's append. `producer_id` is set if the commit is transactional.
    pub(crate) fn on_committed(
        &mut self,
        written: Vec<OffsetWrite>,
        producer_id: Option<i64>,
        result: Result<(), ErrorCode>,
    ) {
        for OffsetWrite { at, committed } in written {
            self.offsets.settle(at, producer_id, result.ok().map(|()| committed));
        }
    }
}

impl ClassicGroup {
    fn check_commit(&self, request: &CommitRequest) -> Result<(), ErrorCode> {
        if request.generation < 0 && request.member.as_str().is_empty() && request.instance.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation
            && !marks::injected_bug!("broker: accept a commit of an old generation")
        {
            marks::reached!("broker: a commit of an old generation was refused");
            return Err(ErrorCode::IllegalGeneration);
        }
        match self.state {
            // In CompletingRebalance the member has the new generation, but not yet its assignment, so it must not
            // commit.
            State::CompletingRebalance { .. } if request.transaction.is_none() => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }
}

/// The response to a commit, given the result of its append.
pub(crate) fn committed(mut reply: CommitReply, result: Result<(), ErrorCode>) -> CommitReply {
    if let Err(error) = result {
        reply.fail(append_error(error, ErrorCode::InvalidCommitOffsetSize));
    }
    reply
}
