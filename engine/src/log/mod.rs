//! Partition logs: append, read, flush, recovery, retention. `engine/FORMAT.md` specifies the files.
//!
//! [`LogSet`] holds all logs of one shard. Its owner, a broker's partitions or the embedded engine, decides offsets,
//! leader epochs and producer state. Nothing here knows a Kafka request.
//!
//! The modules are layered. Each may use only those below it, which `cargo xtask check` enforces.
//!
//! | Layer | Job |
//! |---|---|
//! | `offline` | Tools for logs that are not open: dump, verify, accept data loss, hand back to Kafka |
//! | `set` | [`LogSet`]: takes the owner's commands, submits the I/O, and reports [`StorageEvent`]s |
//! | `recovery` | Startup: replays the journal, scans segments, and truncates torn tails |
//! | `maintenance` | Retention, compaction, scrubbing, repair, and moves between log directories |
//! | `state` | One open log: its offsets, segments and status |
//! | `read` | Fetches from segment files, with read-ahead and caches |
//! | `device` | What the shards share of a disk: its journal, I/O budgets and free space |
//! | `write` | The tail cache, the flush policy, segment writers and the journal |
//! | `dirs` | Partition directories and `-stray` directories |
//! | `kafka` | Kafka's files beside the segments |
//! | `format` | Segments, indexes, checkpoints and the journal's file |
//! | `disk` | File names, file operations, and the scheduling of background I/O |
//! | `config`, `event` and others | Settings, results, errors and constants |
//!
//! Three paths cross these layers:
//!
//! * **Produce.** [`LogSet::append_as_leader`] puts the batch into the tail cache. The flush policy sends it to the
//!   journal or to the segment file, and [`StorageEvent::Durable`] follows once it is durable.
//! * **Fetch.** [`LogSet::read`] serves recent batches from the tail cache. For older ones it returns a [`ReadPlan`],
//!   which [`LogSet::read_disk`] executes.
//! * **Follower truncation.** [`LogSet::truncate_to_epoch_end`] finds the offset and returns. Once the writes in flight
//!   have completed, the set invalidates the log's journal records, lowers the checkpoint, and shortens the segments.
//!   [`StorageEvent::Truncated`] follows.
//!
//! Three words describe how far a batch has come:
//!
//! * *Written*: its write to the segment file has completed. A power failure may still lose it.
//! * *Synced*: an fsync covers it. As in Kafka, a *flush* is that fsync.
//! * *Durable*: it may be acknowledged, as the topic's [`Durability`] defines it. By default it is then synced, in its
//!   segment or in the journal. With a weaker setting, being written is enough. In this module, to *acknowledge* a
//!   batch is to report it durable to the owner. For `acks=all`, the broker then still waits for the high watermark.
//!
//! A *native* log was written entirely by Ringlog, and an *adopted* one was created by Kafka. A segment is *sealed*
//! once it is rolled, flushed, trimmed to its batches, and has an index file. An *unwritable* log refuses appends after
//! an I/O error or corruption. *Direct* reads and writes use `O_DIRECT`. A *group commit* makes batches durable on this
//! disk, as in a database; it has nothing to do with the high watermark. *The set* is the [`LogSet`].

mod damage;
mod limits;
mod sharing;
mod shortage;

mod config;
mod event;

mod disk;

mod format;

mod kafka;

mod dirs;

mod write;

mod device;

mod read;

mod state;

mod maintenance;

mod recovery;

mod set;

mod offline;

pub(crate) mod internal;

#[cfg(feature = "testing")]
pub mod testing;

pub use config::{Durability, LogConfig, LogId, LogLimits, LogName};
pub use damage::Damage;
pub use dirs::partition_dir::create_partition_dir;
pub use dirs::recover_hints::RecoverHints;
#[cfg(feature = "embedded")]
pub(crate) use disk::file_ops::free_bytes;
pub use disk::file_ops::{read_through, read_whole, replace, unlink};
#[cfg(feature = "embedded")]
pub(crate) use disk::names;
pub use disk::names::{CATALOG, COPY, is_partition_dir, parse_partition_dir, stray_dir};
pub use event::{Append, AppendInfo, LeasedAppend, LogOffsets, ReadError, StorageEvent};
pub use format::checkpoint::{CheckpointEntry, CheckpointFile};
pub use format::envelope::{EnvelopeError, first_difference};
pub use format::epochs::Epochs;
pub use format::index::{IndexEntry, SegmentIndex};
pub use format::scan::Stop;
pub use kafka::checksum_files::{TopicSeal, open_copy, seal_copy};
pub use kafka::text_files::{base64_url, offsets as offsets_of_text, offsets_text, topic_id as topic_id_of_text};
pub use log_types::CompactionTerms;
pub use maintenance::compact::cleaner::CompactionPace;
pub use maintenance::relocate::{FutureLog, RelocateError};
pub use maintenance::repair::lost_markers::KnownTransactions;
pub use maintenance::repair::{RepairError, RepairEvent, RepairPolicy};
pub use offline::accept_loss::accept_loss;
pub use offline::dump::{DumpEnd, DumpError, UNDERSTOOD, dump};
pub use offline::hand_back::{remove_at_once, remove_our_files, remove_private_dir};
pub use offline::snapshot::read_snapshot;
pub use offline::verify::{Advice, Finding, Verified, verify};
pub use read::reader::{Read, ReadPlan, TimeHit};
pub use recovery::{
    Action, CheckpointedLog, DataDir, DataDirError, FoundLog, RecoverError, RecoveredLog, Repair, recover,
    scan_data_dir, settle_moves,
};
pub use set::{DiskWork, LogSet, ShardDir, Shutdown, ShutdownError};

#[doc(hidden)]
pub use crate::compat::in_log::*;
