//! What a partition is asked, and what it answers: the words between whoever serves a request and the shard that owns the
//! partition.

use super::PartitionKey;
use super::producers::Active;
use crate::io::ShardId;
use crate::log_dirs::DirId;
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::batch::{AbortedTransaction, Marker};
use std::sync::Arc;

pub use crate::replication::leader::ReplicaFetch;

/// Where the answer to one part of a request belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartTicket {
    /// The shard that gathers.
    pub shard: ShardId,
    /// The gather, a number of that shard's.
    pub gather: u64,
    /// The part's place in the request.
    pub slot: u32,
}

/// A slot of the gather that asks, the partition, and what it is asked.
pub type AskPart<C> = (u32, PartitionKey, Ask<C>);

/// Where an answer belongs, and the answer.
pub type TellPart<C> = (PartTicket, Tell<C>);

/// What one partition is asked to do.
#[derive(Clone, Debug)]
pub enum Ask<C> {
    /// Append a record set.
    Produce(ProduceAsk<C>),
    /// End a transaction.
    Mark(MarkAsk),
    /// The same, with the time of the decision in milliseconds, which a commit marker takes as its timestamp.
    MarkDecided(MarkAsk, i64),
    /// Read batches, and watch for more if there are too few.
    Fetch(FetchAsk),
    /// Find an offset by time or by name.
    ListOffset(ListAsk),
    /// List where segments begin, for ListOffsets 0.
    ListSegments {
        /// Milliseconds, or one of the sentinels -1 and -2.
        timestamp: i64,
        /// So many at most.
        count_max: usize,
    },
    /// Raise the log's start.
    DeleteRecords {
        /// The new start; -1 is the high watermark.
        offset: i64,
    },
    /// Find where an epoch ended.
    EpochEnd {
        /// The epoch that the client believes current, -1 for none.
        current_epoch: i32,
        /// The epoch asked about.
        epoch: i32,
    },
    /// Say what is remembered of its producers.
    Producers,
    /// Move its replica to this log directory.
    Move(DirId),
}

/// What one partition answers.
#[derive(Clone, Debug)]
pub enum Tell<C> {
    /// To [`Ask::Produce`].
    Produced(Result<Produced, Failure>),
    /// To [`Ask::Mark`]: the marker is committed.
    Marked(Result<(), ErrorCode>),
    /// To [`Ask::Fetch`]; comes again while the partition is watched.
    Fetched(Fetched<C>),
    /// To [`Ask::ListOffset`].
    Listed(Result<Listed, ErrorCode>),
    /// To [`Ask::ListSegments`]: offsets, newest first.
    Segments(Result<Vec<i64>, ErrorCode>),
    /// To [`Ask::DeleteRecords`]: the log's start.
    Deleted(Result<i64, ErrorCode>),
    /// To [`Ask::EpochEnd`]: the epoch and its exclusive end, both -1 where unknown.
    EpochEnded(Result<(i32, i64), ErrorCode>),
    /// To [`Ask::Producers`].
    Producers(Result<Vec<Active>, ErrorCode>),
    /// To [`Ask::Move`]: it has begun.
    Moving(Result<(), ErrorCode>),
}

/// One record set to append.
#[derive(Clone, Debug)]
pub struct ProduceAsk<C> {
    /// The record set, shared with the request's frame.
    pub records: C,
    /// When to answer.
    pub acks: Acks,
    /// Whether zstd is allowed: from Produce 7 on.
    pub zstd_allowed: bool,
    /// Whether the records may be a message set: up to Produce 2. They are made a batch before anything else.
    pub message_set: bool,
    /// Where the request has a transactional id.
    pub enlisting: Option<Enlisting>,
    /// The records are a [mirror's](super::mirror), and this is where the log has to end.
    pub mirror_at: Option<i64>,
}

/// How a partition comes to be in the transaction of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enlisting {
    /// The transactional id.
    pub id: Arc<str>,
    /// The broker adds it (KIP-890); otherwise the client has, which is verified.
    pub adds: bool,
    /// The coordinator has said so, or need not be asked.
    pub is_verified: bool,
}

/// What a partition asks the coordinator of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Question {
    pub(crate) key: PartitionKey,
    /// A number of the partitions'.
    pub(crate) token: u64,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) enlisting: Enlisting,
}

/// One marker to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkAsk {
    /// Whose transaction it ends.
    pub producer_id: i64,
    /// The producer's epoch from here on.
    pub epoch: i16,
    /// How, and by whose word.
    pub marker: Marker,
    /// That epoch is above the transaction's (KIP-890), so that a marker which comes again cannot end the next one.
    pub bumps_epoch: bool,
    /// There may be a newer coordinator. Not so for that of a node that is alone, whatever epochs another broker has left.
    pub may_be_stale: bool,
}

/// What a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// Nothing.
    None,
    /// The leader's disk.
    Leader,
    /// The disks of all replicas in sync.
    All,
}

/// An append that succeeded, now or earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Offset of the first record.
    pub base_offset: i64,
    /// The broker's time where the topic uses it, else -1.
    pub append_time_ms: i64,
    /// First offset of the log.
    pub log_start: i64,
}

/// An append that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What was wrong, for a person.
    pub message: Option<String>,
    /// Which records were wrong, by index, and what about them; none where it was something else.
    pub records: Vec<(i32, String)>,
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Failure { code, message: None, records: Vec::new() }
    }
}

/// One partition of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchAsk {
    /// First offset wanted.
    pub offset: i64,
    /// Most bytes wanted of this partition.
    pub bytes_max: usize,
    /// Bytes that this shard's parts may take together, the same in every part of one message.
    pub budget: usize,
    /// The epoch that the client believes current, -1 for none.
    pub current_epoch: i32,
    /// The epoch of the last record that the client has, -1 for none.
    pub last_epoch: i32,
    /// Fewer bytes than this, over the parts of one message, and the partitions are watched: told again when more becomes
    /// readable. 0 never watches.
    pub bytes_min: usize,
    /// Whether the first batch comes whole even where other partitions of the answer have some: before Fetch 3, which has no
    /// limit for all of them.
    pub first_of_each: bool,
    /// The reader wants committed records only, and to be told which of those it gets are not.
    pub read_committed: bool,
    /// Who reads.
    pub fetcher: Fetcher,
}

/// Who fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetcher {
    /// A consumer that only the leader serves.
    OfLeader,
    /// One that a follower may serve, too (KIP-392).
    OfAnyReplica {
        /// A follower in its rack, to which the leader sends it.
        nearest: Option<i32>,
    },
    /// A follower.
    Replica(ReplicaFetch),
}

/// What a partition had to read.
#[derive(Clone, Debug)]
pub struct Fetched<C> {
    /// NONE, or why there is nothing.
    pub code: ErrorCode,
    /// Exclusive end of what may be read, -1 with an error.
    pub high_watermark: i64,
    /// The same for readers of committed records.
    pub last_stable_offset: i64,
    /// First offset of the log, -1 with an error.
    pub log_start: i64,
    /// The client's last epoch ended here: it has records that this log has not.
    pub diverging: Option<(i32, i64)>,
    /// For a reader of committed records: whose records in the pieces were aborted.
    pub aborted: Vec<AbortedTransaction>,
    /// Some may have been appended before this process began, by a release that took more than this one.
    pub is_inherited: bool,
    /// The broker that the consumer should read from instead.
    pub preferred_replica: Option<i32>,
    /// The answer is not to wait for records.
    pub is_urgent: bool,
    /// Whole batches.
    pub pieces: Vec<C>,
}

impl<C: Chunk> Fetched<C> {
    /// No records, for this reason.
    pub fn failed(code: ErrorCode) -> Self {
        Fetched {
            code,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start: -1,
            diverging: None,
            aborted: Vec::new(),
            is_inherited: false,
            preferred_replica: None,
            is_urgent: false,
            pieces: Vec::new(),
        }
    }

    /// Bytes of all pieces.
    pub fn size_bytes(&self) -> usize {
        self.pieces.iter().map(|piece| piece.len()).sum()
    }
}

/// One partition of a ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListAsk {
    /// Milliseconds, or one of Kafka's negative sentinels.
    pub timestamp: i64,
    /// The epoch that the client believes current, -1 for none.
    pub current_epoch: i32,
    /// -1 for a consumer, -2 for a tool that may ask any replica, or the follower that asks.
    pub replica_id: i32,
    /// The log ends at its last stable offset.
    pub read_committed: bool,
}

/// An offset that was found; all -1 when there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The record's timestamp, -1 where a sentinel asked.
    pub timestamp: i64,
    /// The offset.
    pub offset: i64,
    /// The epoch of the record there.
    pub epoch: i32,
}

impl Listed {
    /// Nothing matches.
    pub const NONE: Listed = Listed { timestamp: -1, offset: -1, epoch: -1 };
}

/// What a consumer was told of one partition; a difference is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
    pub(crate) log_start: i64,
}

impl Told {
    pub(crate) fn of<C>(fetched: &Fetched<C>) -> Told {
        let Fetched { high_watermark, last_stable_offset, log_start, .. } = *fetched;
        Told { high_watermark, last_stable_offset, log_start }
    }
}

/// Whether a part ends the wait without having records.
pub(crate) fn is_trouble<C>(fetched: &Fetched<C>) -> bool {
    fetched.code != ErrorCode::None || fetched.diverging.is_some() || fetched.is_urgent
}
