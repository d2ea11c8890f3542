//! What the broker needs of storage: a small synchronous trait without I/O. The `node` crate implements it over the
//! engine's logs; tests implement it over vectors. What became durable comes back later as a [`StoreEvent`].

use crate::config::CleanerSettings;
pub use crate::config::log::{Durability, LogSettings};
use crate::log_dirs::DirId;
pub use log_types::{
    CompactionTerms, KnownTransactions, LogId, LogOffsets, ReadRange, RepairError, RepairEvent, RepairPolicy,
};
use protocol::batch::BatchView;
use protocol::strays::Label;
use std::ops::{Deref, Range};

/// A shared, immutable run of bytes: a frame as received, or a piece of a log. Cloning is a reference count.
pub trait Chunk: Clone + Deref<Target = [u8]> + Send + std::fmt::Debug + 'static {
    /// A part of these bytes that shares their memory.
    fn slice(&self, range: Range<usize>) -> Self;
    /// Owned bytes as a chunk, without copying where that is possible.
    fn from_vec(bytes: Vec<u8>) -> Self;
}

/// A log to be made.
#[derive(Clone, Debug)]
pub struct LogSpec {
    /// Topic name; with the partition it names the folder.
    pub topic: String,
    /// Topic id; ties files to this incarnation of the topic.
    pub topic_id: [u8; 16],
    /// Partition index.
    pub partition: i32,
    /// Its settings.
    pub settings: LogSettings,
    /// Where its files go.
    pub home: Home,
}

/// Where a new log goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Home {
    /// The directory that storage finds best.
    #[default]
    Any,
    /// This one, if it takes new logs.
    Dir(DirId),
    /// Nowhere: it may lie in a directory that cannot be read, so nothing may take its place. It takes no appends.
    Offline,
}

/// Where a log lies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPlace {
    /// Its directory; none where that cannot be said.
    pub dir: Option<DirId>,
    /// Where it is on its way to.
    pub future: Option<Future>,
}

/// The copy of a log that is being moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Future {
    /// Its directory.
    pub dir: DirId,
    /// Bytes of batches that it has.
    pub size_bytes: u64,
    /// Exclusive end of its offsets.
    pub end: i64,
}

/// One validated record batch to be stored. The log copies it once and patches base offset and leader epoch in the copy.
#[derive(Clone, Copy, Debug)]
pub struct Append<'a> {
    /// Exactly one v2 batch.
    pub bytes: &'a [u8],
    /// Offset of its first record; must be the log's end.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// Epoch written into the batch.
    pub leader_epoch: i32,
    /// Largest timestamp in the batch, in milliseconds.
    pub max_timestamp: i64,
}

/// What [`Append`] says of a batch besides its bytes.
#[derive(Clone, Copy, Debug)]
pub struct BatchFacts {
    /// Offset of its first record; must be the log's end.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// Epoch written into the batch.
    pub leader_epoch: i32,
    /// Largest timestamp in the batch, in milliseconds.
    pub max_timestamp: i64,
}

impl BatchFacts {
    /// With the bytes.
    pub fn with(self, bytes: &[u8]) -> Append<'_> {
        let BatchFacts { base_offset, last_offset, leader_epoch, max_timestamp } = self;
        Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp }
    }
}

/// Why an append was refused; nothing was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendRefused {
    /// An earlier write or flush failed; the log takes nothing until a restart has verified it.
    #[error("the replica is offline; the broker's log has the cause")]
    Fenced,
    /// The disk has no room; appends work again once it has.
    #[error("the disk is full")]
    Full,
    /// No file can be opened because too many are; appends work again once one can.
    #[error("the broker has too many open files")]
    NoFiles,
    /// The system is short of memory; appends work again once it has some.
    #[error("the broker's system is short of memory")]
    NoMemory,
    /// The shard's memory budget is spent; try again after a turn.
    #[error("the memory budget is exhausted")]
    Busy,
}

/// Why a batch of a leader was not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerbatimRefused {
    /// The log takes no batch now.
    #[error(transparent)]
    Log(#[from] AppendRefused),
    /// The batch is damaged, or does not fit the log's end.
    #[error("{0}")]
    Batch(String),
}

/// Why a log is not moved: it is out of service, or its new directory is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log or its new directory is offline")]
pub struct MoveRefused;

/// The answer to a read from memory.
#[derive(Clone, Debug)]
pub enum StoreRead<C> {
    /// Whole batches, the first one containing the wanted offset.
    Bytes(Vec<C>),
    /// Not in memory: ask with [`Effect::ReadDisk`](crate::Effect::ReadDisk).
    Disk,
    /// Nothing at or past the wanted offset below the limit.
    End,
    /// Below the log's start or above its end.
    OutOfRange,
}

/// Something that storage found out by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreEvent {
    /// Every offset below `upto` is durable.
    Durable {
        /// Which log.
        log: LogId,
        /// Exclusive end of what is durable.
        upto: i64,
    },
    /// An I/O error ended this log's service; waiting appends fail with KAFKA_STORAGE_ERROR.
    Fenced {
        /// Which log.
        log: LogId,
    },
    /// The system was short of something: everything from `from` on was dropped before it was acknowledged.
    Rejected {
        /// Which log.
        log: LogId,
        /// First offset that is gone; the log's new end.
        from: i64,
        /// What appends are refused with until it passes.
        why: AppendRefused,
    },
    /// Retention or DeleteRecords moved the first readable offset.
    StartMoved {
        /// Which log.
        log: LogId,
        /// The new first offset.
        start: i64,
    },
    /// A segment was sealed: a good moment for a producer snapshot.
    Sealed {
        /// Which log.
        log: LogId,
    },
    /// A log that was deleted or put aside has left its name, durably: no start will find it there.
    Left {
        /// Which log.
        log: LogId,
    },
    /// [`Store::truncate_by_epoch`] or [`Store::empty_at`] is done, durably.
    Truncated {
        /// Which log.
        log: LogId,
    },
    /// Some of its records cannot be read any more.
    Damaged {
        /// Which log.
        log: LogId,
    },
    /// A log is due for compaction; [`Store::compact`] begins it.
    Uncompacted {
        /// Which log.
        log: LogId,
    },
}

impl StoreEvent {
    /// The log that it is about.
    pub fn log(&self) -> LogId {
        let (Self::Durable { log, .. }
        | Self::Fenced { log }
        | Self::Rejected { log, .. }
        | Self::StartMoved { log, .. }
        | Self::Sealed { log }
        | Self::Left { log }
        | Self::Truncated { log }
        | Self::Damaged { log }
        | Self::Uncompacted { log }) = self;
        *log
    }
}

/// Storage of one shard.
pub trait Store {
    /// Its shared bytes.
    type Chunk: Chunk;

    /// Makes an empty log. Folder and file appear with the first write.
    fn create(&mut self, spec: &LogSpec) -> LogId;
    /// If an earlier run had this log and it is gone, its records are not missed: [`Store::create`] makes an empty one.
    fn write_off(&mut self, _spec: &LogSpec) {}
    /// All logs of the first metadata image are open. What an earlier run has noted of any other is obsolete.
    fn forget_absent_logs(&mut self) {}
    /// True where something lies in the place of this partition's log that cannot be looked at: nothing may be put there.
    fn is_blocked(&self, _topic: &str, _partition: i32) -> bool {
        false
    }
    /// Changes settings from now on.
    fn configure(&mut self, log: LogId, settings: &LogSettings);
    /// Takes the log out of service and removes its files later; [`StoreEvent::Left`] follows.
    fn delete(&mut self, log: LogId);
    /// Takes the log out of service and leaves its files where they are in no other log's way; [`StoreEvent::Left`] follows.
    fn put_aside(&mut self, log: LogId);
    /// Appends one batch in memory; [`StoreEvent::Durable`] follows.
    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendRefused>;
    /// As [`Store::append`], for a batch that is all of `records`. Storage may take the bytes over where they lie, and then
    /// leaves `records` empty; where it refuses, they are as before.
    fn append_chunk(&mut self, log: LogId, records: &mut Self::Chunk, facts: BatchFacts) -> Result<(), AppendRefused> {
        self.append(log, facts.with(records))
    }
    /// Appends a leader's batch with the offsets and the epoch that it has, at the log's end or above.
    fn append_verbatim(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused>;

    /// Cuts the log for a leader with which `epoch` ends at `end`; neither is negative. [`StoreEvent::Truncated`] follows.
    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused>;

    /// Removes all batches; the log then starts at `offset`, which is not negative. [`StoreEvent::Truncated`] follows.
    fn empty_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendRefused>;

    /// Keeps retention away from `offset` and all behind it.
    fn retain_from(&mut self, log: LogId, offset: i64);

    /// While on, compaction leaves tombstones and markers however old they are.
    fn keep_tombstones(&mut self, _log: LogId, _on: bool) {}

    /// The lowest [`Store::first_dirty`] of the other replicas. The next compaction keeps the tombstones and markers from there on.
    fn set_peers_first_dirty(&mut self, _log: LogId, _offset: i64) {}

    /// Whether the log takes no appends for the rest of this run.
    fn is_fenced(&self, log: LogId) -> bool;

    /// Reads what is in memory.
    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Self::Chunk>;
    /// Where the log stands.
    fn offsets(&self, log: LogId) -> LogOffsets;
    /// Raises the first readable offset (DeleteRecords). Never lowers it.
    fn advance_start(&mut self, log: LogId, to: i64);
    /// The start offset that a crash would bring back, until the current one is durable. The host calls
    /// [`Broker::handle_checkpointed_start`](crate::Broker::handle_checkpointed_start) when it rises or ends.
    fn previous_start(&self, _log: LogId) -> Option<i64> {
        None
    }
    /// The largest epoch not above `epoch`, and the first offset past it. `None` when nothing that old is known.
    fn end_of_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)>;
    /// The largest timestamp in the log and the offset of the batch that holds it.
    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)>;
    /// What was never compacted begins here. It rises when a pass has durably done all below it.
    fn first_dirty(&self, log: LogId) -> i64;
    /// Bytes on disk of the log.
    fn size_bytes(&self, log: LogId) -> u64;
    /// Base offset and largest timestamp, in milliseconds, of each segment, oldest first.
    fn segments(&self, log: LogId) -> Vec<(i64, i64)>;
    /// A batch or message set that was rebuilt for an old client, as a chunk; it counts until nobody holds it any more.
    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> Self::Chunk;
    /// What was rebuilt and somebody still holds, in bytes.
    fn rebuilt_bytes(&self) -> usize;
    /// Where the log lies, and where it is being moved to.
    fn place(&self, log: LogId) -> LogPlace;
    /// Moves the log's files to another directory, in the background; appends and reads go on. A move that is under way to
    /// another directory is given up; to move a log to where it lies only does that.
    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused>;
    /// Compacts the log in the background, the answer to [`StoreEvent::Uncompacted`].
    fn compact(&mut self, log: LogId, terms: CompactionTerms);
    /// Compacts as `settings` say from now on, and as at its start where they say nothing.
    fn set_cleaner(&mut self, settings: &CleanerSettings);
    /// Replaces the set of directories that [`Home::Any`] avoids.
    fn set_cordoned(&mut self, _dirs: &[DirId]) {}
    /// A log directory has failed: no log is created in it or moved to it any more.
    fn take_offline(&mut self, _dir: DirId) {}
    /// Where the log should start, if its oldest segment files are missing. It is remembered across restarts until the start moves.
    fn missing_start(&self, _log: LogId) -> Option<i64> {
        None
    }
    /// Replaces [`Store::missing_start`] by an offset below the log's start, or forgets it.
    fn set_missing_start(&mut self, _log: LogId, _start: Option<i64>) {}
    /// Makes the truncation or reset that was just requested keep what it removes. Returns the directory, if it removes anything.
    fn keep_truncated(&mut self, _log: LogId) -> Option<String> {
        None
    }
    /// Labels the stray directories that are made of the log from now on.
    fn label_strays(&mut self, _log: LogId, _label: Label) {}
    /// Verifies the log's files in the background. What that finds makes [`Store::needs_repair`] true.
    fn read_back(&mut self, _log: LogId) {}
    /// Whether [`Store::read_back`] has finished; `None` if it has to be called again.
    fn is_read_back(&self, _log: LogId) -> Option<bool> {
        Some(true)
    }
    /// The logs that could not be read since their last repair.
    fn suspect_logs(&self) -> Vec<LogId> {
        Vec::new()
    }
    /// Whether the log has damage that [`Store::repair`] can try to repair.
    fn needs_repair(&self, _log: LogId) -> bool {
        false
    }
    /// Begins a pass over the log's damage, in the background. It ends with [`RepairEvent::Ended`].
    fn repair(&mut self, _log: LogId, _policy: RepairPolicy) {}
    /// Offers another replica's batches, or learns why they are refused. `peer_epoch` is its highest epoch up to `next_epoch`.
    fn supply(&mut self, _log: LogId, _records: &[u8], _peer_epoch: i32) -> Result<(), String> {
        Ok(())
    }
    /// No replica has what was wanted.
    fn supply_nothing(&mut self, _log: LogId) {}
    /// How many offsets [`Store::salvage`] would give up; `None` if it is not possible now.
    fn unreadable_offsets(&self, _log: LogId) -> Option<i64> {
        None
    }
    /// As [`Store::repair`], but a log that was fenced since startup gives up the batches that are not supplied.
    fn salvage(&mut self, _log: LogId, _known: KnownTransactions) {}
    /// The offsets that cannot be read; `None` until a repair pass has found the bounds of all known damage.
    fn damaged_offsets(&self, _log: LogId) -> Option<Vec<Range<i64>>> {
        None
    }
    /// As [`Store::salvage`], also for a log in service, but it gives up no offsets other than `accepted`.
    fn skip_damage(&mut self, _log: LogId, _known: KnownTransactions, _accepted: &[Range<i64>]) {}
    /// Whether [`Store::poll_repair`] has an event.
    fn has_repair_event(&self) -> bool {
        false
    }
    /// The next event of any repair.
    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        None
    }
    /// Throttles the moves between log directories of all shards together; `None` restores the rate of the start.
    fn set_move_rate(&mut self, _bytes_per_s: Option<u64>) {}
    /// Keeps the owner's opaque state as of offset `upto`; recovery hands the newest usable one back.
    fn put_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>);
}
