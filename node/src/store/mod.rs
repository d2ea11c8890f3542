//! Implements the broker's storage interface with the engine's logs.
//!
//! [`EngineStore`] passes most calls straight to its [`LogSet`]: `log`, `repair` and `dirs` implement one trait each.
//! Its own job is to choose the log directory of a new log (`dirs`), and to notice a log that has vanished since the
//! last run (`create`). It also owns the metadata log and the checkpoints (`cluster_files`). `disk_probe` tests whether
//! a log directory works.
//!
//! The broker's `store.append(..)` and similar calls are the methods of the same name in `log`, `repair` and `dirs`.

mod chunk;
pub(crate) mod cluster_files;
mod create;
mod dirs;
pub(crate) mod disk_probe;
mod log;
mod read_errors;
mod repair;

pub use chunk::EngineChunk;
pub(crate) use chunk::into_chunks;
pub use dirs::StoreDir;
pub(crate) use read_errors::read_fault;

#[doc(hidden)]
pub use crate::compat::store::*;

use crate::budget::CleanerShare;
use broker::internal::ViaStore;
use broker::log_dirs::DirId;
use cluster_files::ClusterFiles;
use engine::log::{CheckpointedLog, LogId, LogLimits, LogSet};
use engine::mem::Gauge;
use engine::shard::Io;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::path::PathBuf;
use std::rc::Rc;

/// The storage of one shard.
///
/// `R` is a marker type that selects which trait the broker calls. The node uses `EngineStore<Direct>`, which
/// implements `Storage` directly. The default, `ViaStore`, exists for compatibility with release 0.3: it implements
/// that release's `Store` trait, which an adapter turns into `Storage`. One type cannot do both, because the adapter is
/// a blanket implementation for every `Store`.
pub struct EngineStore<R = ViaStore> {
    /// The shard's logs. The event loop drives their I/O.
    pub logs: LogSet,
    /// The directories of `log.dirs`, in order. Never empty.
    dirs: Vec<StoreDir>,
    /// The directory that wins a tie for the fewest logs. It differs between shards, so that they do not all choose the
    /// same one.
    first_dir: usize,
    /// Placeholders for logs that may exist in a directory that cannot be read.
    offline_logs: BTreeSet<LogId>,
    /// The checkpoint entries of logs that recovery did not find.
    missing_logs: Vec<CheckpointedLog>,
    /// The logs that stand in for those of them that have no directory at all.
    without_dir: Vec<LogId>,
    /// The partitions, by topic id and index, whose log here was removed or lost, with its log directory. Such a
    /// replica may be assigned to this node again.
    removed_logs: BTreeMap<([u8; 16], i32), Option<DirId>>,
    /// Partition directories without a valid topic id, and whether each is unreadable.
    unidentified_dirs: BTreeMap<PathBuf, bool>,
    /// A log that bypasses the journal, and whose snapshots go to this writer. The node sets none.
    #[deprecated(note = "the metadata log is part of `cluster`")]
    #[allow(deprecated, reason = "a public field of version 0.3")]
    pub metadata: Option<(LogId, Rc<crate::metadata_log::snapshots::Writer>)>,
    /// The shard's other files: the metadata log and checkpoints.
    pub cluster: Option<Rc<ClusterFiles>>,
    produced_bytes: u64,
    /// The size of the down-converted batches that are still referenced.
    converted: Gauge,
    /// This shard's part of the node's limits for compaction and for moves between log directories.
    cleaner_share: CleanerShare,
    route: PhantomData<R>,
}

impl<R> EngineStore<R> {
    /// A store that creates logs in those of `dirs` that are online.
    pub(crate) fn with_logs(logs: LogSet, shard: u16, dirs: Vec<StoreDir>, share: CleanerShare) -> Self {
        assert!(!dirs.is_empty(), "a broker has at least one log directory");
        EngineStore {
            logs,
            first_dir: usize::from(shard) % dirs.len(),
            dirs,
            offline_logs: BTreeSet::new(),
            missing_logs: Vec::new(),
            without_dir: Vec::new(),
            removed_logs: BTreeMap::new(),
            unidentified_dirs: BTreeMap::new(),
            #[expect(deprecated, reason = "a public field of version 0.3")]
            metadata: None,
            cluster: None,
            produced_bytes: 0,
            converted: Gauge::default(),
            cleaner_share: share,
            route: PhantomData,
        }
    }

    /// The total size of the producers' batches that were appended without conversion.
    pub fn produced_bytes(&self) -> u64 {
        self.produced_bytes
    }

    /// Removes the logs from the store, so that the caller can close them.
    pub fn take_logs(&mut self, io: &Io) -> LogSet {
        std::mem::replace(&mut self.logs, LogSet::new(io.clone(), LogLimits::default(), 0, Vec::new()))
    }
}
