//! The violations that a run can detect. Each breaks a guarantee that Kafka gives its users.

use super::BatchKey;
use protocol::ErrorCode;
use std::fmt;

/// A partition, as in `orders-3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPartition(pub String, pub i32);

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// A violated guarantee.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the fields are named by the message")]
pub enum Violation {
    /// Acknowledged records are gone.
    #[error("{at}: records up to {promised} were acknowledged or read, it ends at {end}")]
    Lost { at: TopicPartition, promised: i64, end: i64 },
    /// Bit rot was mistaken for an unacknowledged tail.
    #[error(
        "{at}: a bit has flipped in what was flushed up to {kept_below}, and a batch was put at {base} instead of it"
    )]
    Replaced { at: TopicPartition, kept_below: i64, base: i64 },
    /// A batch is in the log twice.
    #[error("{at}: {batch} is at {first} and at {second}")]
    Duplicate { at: TopicPartition, batch: BatchKey, first: i64, second: i64 },
    /// Two batches of one producer are not in the order in which they were sent.
    #[error("{at}: {batch} is at {base}, out of the order in which its producer sent")]
    Reordered { at: TopicPartition, batch: BatchKey, base: i64 },
    /// The log has records that no producer sent to it.
    #[error("{at}: at {offset} is a batch that nobody sent: {what}")]
    Phantom { at: TopicPartition, offset: i64, what: String },
    /// One offset has two contents.
    #[error("{at}: {offset} was {first} and is {second}")]
    Conflict { at: TopicPartition, offset: i64, first: BatchKey, second: BatchKey },
    /// A fetch skipped or repeated records.
    #[error("{at}: a poll from {expected} went on with {got}")]
    Skipped { at: TopicPartition, expected: i64, got: i64 },
    /// A search by timestamp missed the first matching record.
    #[error("{at}: since {since_ms} a record at {known} is known, the answer is {got}, of {time_ms}")]
    TimePassed { at: TopicPartition, since_ms: i64, known: i64, got: i64, time_ms: i64 },
    /// The newest record of a key is gone from a compacted topic.
    #[error("{at}: the newest record of key {key}, at {offset}, is gone")]
    ValueLost { at: TopicPartition, key: u8, offset: i64 },
    /// A key's tombstone has expired, and an older record of that key is still served.
    #[error("{at}: key {key} was deleted at {deleted}, and its record at {offset} is back")]
    ValueBack { at: TopicPartition, key: u8, deleted: i64, offset: i64 },
    /// The high watermark went back.
    #[error("{at}: the high watermark went from {from} back to {to}")]
    WatermarkWentBack { at: TopicPartition, from: i64, to: i64 },
    /// Records past the high watermark were served.
    #[error("{at}: a batch up to {last} was served, the high watermark is {high}")]
    PastWatermark { at: TopicPartition, last: i64, high: i64 },
    /// The log start offset decreased, or passed what any request or retention allows.
    #[error("{at}: the log start went from {from} to {to}, at most {allowed} was asked for")]
    Start { at: TopicPartition, from: i64, to: i64, allowed: i64 },
    /// A topic that was created is missing.
    #[error("topic {0} was created and is gone")]
    TopicLost(String),
    /// A deleted topic or its records have reappeared.
    #[error("topic {0} was deleted and is back: {1}")]
    TopicBack(String, String),
    /// A topic has a configuration that no request explains.
    #[error("topic {topic} is configured as {got}, known is {known}")]
    Config { topic: String, known: String, got: String },
    /// A committed offset went back.
    #[error("group {group}, {at}: {acknowledged} was committed, {got} came back (at most {issued} was asked for)")]
    OffsetWentBack { group: String, at: TopicPartition, acknowledged: i64, issued: i64, got: i64 },
    /// A group without members has other offsets than were last committed.
    #[error("group {group}, {at}: {known:?} was committed, {got:?} came back")]
    OffsetMismatch { group: String, at: TopicPartition, known: Vec<Option<i64>>, got: Option<i64> },
    /// A group with committed offsets is not listed.
    #[error("group {0} has committed offsets and is not listed")]
    GroupLost(String),
    /// A log is in no log directory, in two, or not in the one that it was moved to.
    #[error("{at}: {what}")]
    LogDir { at: TopicPartition, what: String },
    /// An admin request got a wrong response.
    #[error("{who}: {what} says {got}")]
    WrongResponse { who: String, what: &'static str, got: String },
    /// Two members of one generation own a partition.
    #[error("group {group}, generation {generation}: partition {partition} belongs to {first} and to {second}")]
    TwoOwners { group: String, generation: i32, partition: i32, first: String, second: String },
    /// A member was given a partition that another still uses.
    #[error("group {group}: partition {partition} was given to {second} while {first} uses it")]
    TwoHolders { group: String, partition: i32, first: String, second: String },
    /// A generation number was used again.
    #[error("group {group}: generation {got} began after generation {known}")]
    GenerationWentBack { group: String, known: i32, got: i32 },
    /// A commit of an old generation was accepted.
    #[error("group {group}: a commit of generation {old} was taken after generation {current} began")]
    Zombie { group: String, old: i32, current: i32 },
    /// The broker has lost an idempotent producer's last sequence.
    #[error("{at}: {batch} follows what was acknowledged, the answer is {code}")]
    SequenceForgotten { at: TopicPartition, batch: BatchKey, code: ErrorCode },
    /// A producer id was allocated twice.
    #[error("producer id {0} was given out twice")]
    ProducerIdTwice(i64),
    /// The responses on a connection are not in the order of the requests.
    #[error("{who}: the answer to request {expected} was due, request {got} was answered")]
    ResponsesOutOfOrder { who: String, expected: i32, got: i32 },
    /// A response is malformed.
    #[error("{who}: {what}: {error}")]
    MalformedResponse { who: String, what: &'static str, error: String },
    /// No fault explains an error code.
    #[error("{who}: {what} was answered by {code}")]
    Code { who: String, what: &'static str, code: String },
    /// A client makes no progress although all faults have ended.
    #[error("no progress within {seconds} s after the last fault: {who}")]
    Stuck { who: String, seconds: u64 },
    /// The node cannot start although nothing on its disk is damaged.
    #[error("the node does not start: {0}")]
    NoStart(String),
    /// A clean stop failed although nothing is broken.
    #[error("the node does not stop cleanly: {0}")]
    Stop(String),
    /// An assertion of the node failed.
    #[error("the node panicked: {0}")]
    Panic(String),
    /// Two runs of the same seed differ.
    #[error("two runs of the seed differ: traces {0:016x} and {1:016x}")]
    Nondeterministic(u64, u64),
    /// Any other invariant: its name, a colon, and the facts.
    #[error("{0}")]
    Invariant(String),
}

impl Violation {
    /// The kind of violation, by which the shrinker recognizes the same failure.
    pub fn kind(&self) -> String {
        if let Violation::Invariant(text) = self {
            return text.split(':').next().unwrap_or_default().to_owned();
        }
        let text = format!("{self:?}");
        text.split([' ', '(', '{']).next().unwrap_or_default().to_owned()
    }
}

/// The name of an error code.
pub(crate) fn name_of(code: i16) -> String {
    ErrorCode::try_from(code).map_or_else(|_| code.to_string(), |code| code.name().to_owned())
}
