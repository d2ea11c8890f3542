//! The broker's [`Store`] over the engine's logs: two vocabularies side by side, and which data folder a new log gets.

mod repair;

use crate::budget::CleanerShare;
use crate::cluster::files::ClusterFiles;
use broker::config::CleanerSettings;
use broker::io::ReadFault;
use broker::log_dirs::DirId;
use broker::store::{
    Append, AppendRefused, BatchFacts, Chunk, CompactionTerms, Durability, Future, Home, KnownTransactions, LogId,
    LogOffsets, LogPlace, LogSettings, LogSpec, MoveRefused, ReadRange, RepairEvent, RepairPolicy, Store, StoreEvent,
    StoreRead, VerbatimRefused,
};
use engine::log::{self, AppendError, CheckpointedLog, LeasedAppend, LogConfig, LogEvent, LogLimits, LogName, LogSet};
use engine::mem::{Buf, Gauge, Lease, Slice};
use engine::shard::Io;
use protocol::batch::BatchView;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

/// Shared bytes of the engine, as the broker knows them.
#[derive(Clone, Debug)]
pub enum Mem {
    /// Any of the engine's memory.
    Slice(Slice),
    /// Bytes of a batch that lie where a log would have them. While nobody else holds it, the log can take it over.
    Leased(Arc<Lease>, Range<usize>),
}

impl Deref for Mem {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Mem::Slice(slice) => slice,
            Mem::Leased(lease, range) => &lease.as_slice()[range.clone()],
        }
    }
}

impl Chunk for Mem {
    #[inline]
    fn slice(&self, range: Range<usize>) -> Mem {
        match self {
            Mem::Slice(slice) => Mem::Slice(slice.slice(range)),
            Mem::Leased(lease, outer) => {
                assert!(range.start <= range.end && range.end <= outer.len(), "{range:?} is not inside {outer:?}");
                Mem::Leased(Arc::clone(lease), outer.start + range.start..outer.start + range.end)
            }
        }
    }

    fn from_vec(bytes: Vec<u8>) -> Mem {
        Mem::Slice(Slice::from(bytes))
    }
}

impl Mem {
    /// What a log lent, with what was received into it.
    pub fn leased(lease: Lease) -> Mem {
        let range = 0..lease.as_slice().len();
        Mem::Leased(Arc::new(lease), range)
    }

    /// As the engine knows it. Leased bytes are nobody else's to keep, so they are copied.
    pub fn into_slice(self) -> Slice {
        match self {
            Mem::Slice(slice) => slice,
            leased @ Mem::Leased(..) => Slice::copy_of(&leased),
        }
    }

    /// The lease, if these bytes are all of it and nobody else holds it; otherwise the bytes as they were.
    fn into_lease(self) -> Result<Lease, Mem> {
        match self {
            Mem::Leased(lease, range) if range == (0..lease.as_slice().len()) => {
                Arc::try_unwrap(lease).map_err(|lease| Mem::Leased(lease, range))
            }
            other => Err(other),
        }
    }
}

/// The logs of one shard.
pub struct EngineStore {
    /// The machine behind; the shard's loop drives it.
    pub logs: LogSet,
    /// The folders of `log.dirs`, in order.
    dirs: Vec<Folder>,
    /// Where looking for the emptiest begins, so that shards with as many logs everywhere do not all choose the same.
    first_dir: usize,
    /// Logs that may lie in a folder that cannot be read.
    hidden: BTreeSet<LogId>,
    /// What checkpoints promise of logs that recovery did not find.
    promised: Vec<CheckpointedLog>,
    /// In a cluster: the partitions that had a log here which is gone, and its data folder. A replica may come back.
    earlier: BTreeMap<([u8; 16], i32), Option<DirId>>,
    /// Folders that have a partition's name and do not say whose they are, and those among them that cannot be read.
    nameless: BTreeMap<PathBuf, bool>,
    /// A log that bypasses the journal, and whose snapshots go to this writer. The node sets none.
    #[deprecated(note = "the metadata log is part of `cluster`")]
    #[allow(deprecated, reason = "a released field")]
    pub metadata: Option<(LogId, Rc<crate::metadata_log::snapshots::Writer>)>,
    /// What the shard stores beside its logs.
    pub cluster: Option<Rc<ClusterFiles>>,
    /// Bytes of record sets that were appended as they came, ever.
    produced_bytes: u64,
    /// What was rebuilt for old clients and somebody still holds.
    rebuilt: Gauge,
    share: CleanerShare,
}

/// A folder of `log.dirs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folder {
    /// Where it is, as logs there are found.
    pub path: PathBuf,
    /// It can be used for partitions.
    pub is_online: bool,
    /// New logs keep away from it.
    pub is_cordoned: bool,
    /// Logs that this shard has there.
    pub logs: usize,
}

impl EngineStore {
    /// A store that puts new logs into those of `dirs` that can be used.
    pub fn new(logs: LogSet, shard: u16, dirs: Vec<Folder>, share: CleanerShare) -> EngineStore {
        assert!(!dirs.is_empty(), "a broker has a data folder");
        let first_dir = usize::from(shard) % dirs.len();
        let (hidden, promised, rebuilt) = (BTreeSet::new(), Vec::new(), Gauge::default());
        let nameless = BTreeMap::new();
        EngineStore {
            logs,
            dirs,
            first_dir,
            hidden,
            promised,
            earlier: BTreeMap::new(),
            nameless,
            #[expect(deprecated, reason = "a released field")]
            metadata: None,
            cluster: None,
            produced_bytes: 0,
            rebuilt,
            share,
        }
    }

    /// Notes what checkpoints promise of logs that recovery did not find, and the folders that may be theirs, with whether they cannot
    /// be read. Which of the logs should be there the metadata says, by having them made.
    pub fn miss(&mut self, promised: Vec<CheckpointedLog>, nameless: BTreeMap<PathBuf, bool>) {
        (self.promised, self.nameless) = (promised, nameless);
    }

    /// A log has moved from the folder where it was counted to another one.
    pub fn recount(&mut self, from: &Path, to: &Path) {
        if let Some(folder) = self.dirs.iter_mut().find(|folder| folder.path == from) {
            folder.logs = folder.logs.saturating_sub(1);
        }
        self.count(to);
    }

    /// The folders of `log.dirs`, in order.
    pub fn dirs(&self) -> &[Folder] {
        &self.dirs
    }

    /// Bytes of clients' record sets that were appended as they came, ever.
    pub fn produced_bytes(&self) -> u64 {
        self.produced_bytes
    }

    /// Takes the logs out, to close them; what is left is an empty store.
    pub fn take_logs(&mut self, io: &Io) -> LogSet {
        std::mem::replace(&mut self.logs, LogSet::new(io.clone(), LogLimits::default(), 0, Vec::new()))
    }

    /// Notes a log that recovery found in `dir`.
    pub fn count(&mut self, dir: &Path) {
        if let Some(folder) = self.dirs.iter_mut().find(|folder| folder.path == dir) {
            folder.logs += 1;
        }
    }

    /// Reads what is in memory, or says what to read from disk.
    pub fn look(&self, log: LogId, range: ReadRange) -> log::Read {
        let ReadRange { from, upto, max_bytes, at_least_one } = range;
        self.logs.read(engine_id(log), from, max_bytes, upto, at_least_one)
    }

    /// Appends records, taking their memory over if they were received where the log wants them.
    fn append_or_take(&mut self, log: LogId, records: &mut Mem, facts: BatchFacts) -> Result<(), AppendRefused> {
        let lease = match std::mem::replace(records, Mem::Slice(Slice::empty())).into_lease() {
            Ok(lease) => lease,
            Err(shared) => {
                *records = shared;
                return self.append(log, facts.with(records));
            }
        };
        let BatchFacts { base_offset, last_offset, leader_epoch, max_timestamp } = facts;
        let offset_of_max_timestamp = last_offset;
        let batch =
            LeasedAppend { lease, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp };
        match self.logs.append_leased(engine_id(log), batch) {
            Ok(_) => Ok(()),
            Err((error, batch)) => {
                *records = Mem::leased(batch.lease);
                Err(refused(error))
            }
        }
    }

    /// The log of a partition that has no folder any more although a checkpoint knows better. Where records are missing, it refuses
    /// appends and says so; where none are, its offsets go on.
    fn missed(&mut self, spec: &LogSpec) -> Option<LogId> {
        let is_it = |lost: &CheckpointedLog| lost.uid == spec.topic_id && lost.partition == spec.partition;
        let CheckpointedLog { data, uid, partition, offsets } =
            self.promised.iter().position(is_it).map(|at| self.promised.swap_remove(at))?;
        let name = LogName { dir: data.join(format!("{}-{}", spec.topic, spec.partition)) };
        self.count(&data);
        if offsets.is_empty() {
            return Some(broker_id(self.logs.create(name, uid, partition, config(&spec.settings), offsets.end)));
        }
        let (dir, first, last) = (name.dir.display(), offsets.start, offsets.end - 1);
        if self.nameless.contains_key(&name.dir) {
            let id = log::base64_url(&uid);
            tracing::error!(
                "{dir} has no valid topic id, and the partition rejects writes. According to the \
                 metadata, its partition.metadata should have the lines `version: 0` and `topic_id: {id}`: restore them and restart"
            );
        } else {
            tracing::error!(
                "{dir} is missing, and its records from offset {first} to {last} were acknowledged: the partition \
                 rejects writes. Restore the directory and restart; `ringlog verify` says what else can be done"
            );
        }
        let missing = log::RecoveredLog::missing(name, uid, partition, offsets);
        Some(broker_id(self.logs.adopt(missing, config(&spec.settings))))
    }

    /// Which folder takes the next log: the one with the fewest of this shard's, as in Kafka, unless somebody has chosen.
    fn home(&mut self, home: Home) -> &Path {
        let count = self.dirs.len();
        let usable = |at: &usize| self.dirs[*at].is_online;
        let chosen = if let Home::Dir(dir) = home { Some(usize::from(dir.0)) } else { None };
        let in_turn = || (0..count).map(|step| (self.first_dir + step) % count).filter(usable);
        let open = in_turn().filter(|at| !self.dirs[*at].is_cordoned).min_by_key(|at| self.dirs[*at].logs);
        // Where all are cordoned, a partition that the metadata lists has to lie somewhere all the same.
        let emptiest = open.or_else(|| in_turn().min_by_key(|at| self.dirs[*at].logs)).unwrap_or(0);
        let at = chosen.filter(|at| *at < count && usable(at)).unwrap_or(emptiest);
        let folder = &mut self.dirs[at];
        folder.logs += 1;
        &folder.path
    }

    /// A folder of that name which a crash left without saying whose it is: elsewhere the partition would have two folders.
    fn left_behind(&mut self, folder: &str) -> Option<PathBuf> {
        let found = self.nameless.iter().find(|(path, is_unreadable)| !**is_unreadable && path.ends_with(folder));
        let dir = found.map(|(path, _)| path.clone())?;
        let data = self.dirs.iter_mut().find(|data| data.is_online && dir.parent() == Some(data.path.as_path()))?;
        data.logs += 1;
        Some(dir)
    }

    /// A log leaves the folder where it was counted.
    fn discount(&mut self, log: LogId) {
        if let Some(dir) = self.place(log).dir {
            let folder = &mut self.dirs[usize::from(dir.0)];
            folder.logs = folder.logs.saturating_sub(1);
        }
        if let Some(key) = self.logs.identity(engine_id(log)) {
            self.earlier.insert(key, self.place(log).dir);
        }
        self.hidden.remove(&log);
    }

    fn dir_of(&self, path: &Path) -> Option<DirId> {
        let at = self.dirs.iter().position(|folder| folder.path == path)?;
        u16::try_from(at).ok().map(DirId)
    }
}

impl Store for EngineStore {
    type Chunk = Mem;

    fn create(&mut self, spec: &LogSpec) -> LogId {
        if spec.home != Home::Offline
            && let Some(log) = self.missed(spec)
        {
            return log;
        }
        let folder = [&spec.topic, "-", &spec.partition.to_string()].concat();
        // The earlier log's folder may not have left, and no start could choose between two.
        let earlier = self.earlier.get(&(spec.topic_id, spec.partition)).copied().flatten();
        let dir = match spec.home {
            Home::Offline => {
                // No file of that name is touched: the log takes no appends.
                let name = LogName { dir: self.dirs[0].path.join(folder) };
                let hidden = log::RecoveredLog::hidden(name, spec.topic_id, spec.partition);
                let id = broker_id(self.logs.adopt(hidden, config(&spec.settings)));
                self.hidden.insert(id);
                return id;
            }
            home => match self.left_behind(&folder).filter(|_| home == Home::Any) {
                Some(dir) => dir,
                None => self.home(earlier.map_or(home, Home::Dir)).join(folder),
            },
        };
        let id = self.logs.create(LogName { dir }, spec.topic_id, spec.partition, config(&spec.settings), 0);
        if self.earlier.remove(&(spec.topic_id, spec.partition)).is_some()
            && !marks::planted!("follower: inherit the journal of an earlier log")
        {
            self.logs.supersede(id);
        }
        broker_id(id)
    }

    fn write_off(&mut self, spec: &LogSpec) {
        let lost = self.promised.extract_if(.., |lost| (lost.uid, lost.partition) == (spec.topic_id, spec.partition));
        self.earlier.extend(lost.map(|lost| ((lost.uid, lost.partition), None)));
    }

    fn forget_absent_logs(&mut self) {
        self.logs.remove_orphaned_markers();
    }

    fn is_blocked(&self, topic: &str, partition: i32) -> bool {
        self.nameless
            .iter()
            .any(|(path, is_unreadable)| *is_unreadable && path.ends_with(format!("{topic}-{partition}")))
    }

    fn configure(&mut self, log: LogId, settings: &LogSettings) {
        #[expect(deprecated, reason = "a released field")]
        let may_journal = self.metadata.as_ref().is_none_or(|(metadata, _)| *metadata != log);
        self.logs.set_config(engine_id(log), LogConfig { may_journal, ..config(settings) });
    }

    fn delete(&mut self, log: LogId) {
        self.discount(log);
        self.logs.delete(engine_id(log));
    }

    fn put_aside(&mut self, log: LogId) {
        self.discount(log);
        self.logs.rename_to_stray(engine_id(log));
    }

    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendRefused> {
        let append = log::Append {
            bytes: batch.bytes,
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            leader_epoch: batch.leader_epoch,
            max_timestamp: batch.max_timestamp,
            offset_of_max_timestamp: batch.last_offset,
        };
        self.logs.append(engine_id(log), append).map(drop).map_err(refused)
    }

    #[inline(always)]
    fn append_chunk(&mut self, log: LogId, records: &mut Mem, facts: BatchFacts) -> Result<(), AppendRefused> {
        let bytes = records.len() as u64;
        let appended = match records {
            Mem::Slice(slice) => self.append(log, facts.with(slice)),
            Mem::Leased(..) => self.append_or_take(log, records, facts),
        };
        self.produced_bytes += if appended.is_ok() { bytes } else { 0 };
        appended
    }

    fn append_verbatim(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused> {
        self.logs.append_as_follower(engine_id(log), batch).map(drop).map_err(|error| match error {
            log::VerbatimError::Refused(error) => refused(error).into(),
            other => VerbatimRefused::Batch(other.to_string()),
        })
    }

    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused> {
        self.logs.truncate_by_epoch(engine_id(log), epoch, end).map_err(refused)
    }

    fn empty_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendRefused> {
        self.logs.truncate_fully_and_start_at(engine_id(log), offset).map_err(refused)
    }

    fn retain_from(&mut self, log: LogId, offset: i64) {
        self.logs.mark_replicated(engine_id(log));
        self.logs.set_retention_hold(engine_id(log), engine::internal::RetentionHold::Replication, offset);
    }

    fn keep_tombstones(&mut self, log: LogId, on: bool) {
        self.logs.keep_tombstones(engine_id(log), on);
    }

    fn set_peers_first_dirty(&mut self, log: LogId, offset: i64) {
        self.logs.set_peers_first_dirty(engine_id(log), offset);
    }

    fn is_fenced(&self, log: LogId) -> bool {
        self.logs.is_fenced(engine_id(log))
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Mem> {
        match self.look(log, range) {
            log::Read::Bytes(slices) => StoreRead::Bytes(chunks(slices)),
            log::Read::Disk(_) => StoreRead::Disk,
            log::Read::End => StoreRead::End,
            log::Read::OutOfRange => StoreRead::OutOfRange,
        }
    }

    fn offsets(&self, log: LogId) -> LogOffsets {
        let log::LogOffsets { start, durable, end } = self.logs.offsets(engine_id(log));
        LogOffsets { start, durable, end }
    }

    fn advance_start(&mut self, log: LogId, to: i64) {
        self.logs.advance_start(engine_id(log), to);
    }

    fn previous_start(&self, log: LogId) -> Option<i64> {
        self.logs.previous_start(engine_id(log))
    }

    fn end_of_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        self.logs.end_offset_for_epoch(engine_id(log), epoch)
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        self.logs.max_timestamp(engine_id(log))
    }

    fn first_dirty(&self, log: LogId) -> i64 {
        self.logs.first_dirty(engine_id(log))
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        self.logs.size_bytes(engine_id(log))
    }

    fn segments(&self, log: LogId) -> Vec<(i64, i64)> {
        self.logs.segment_times(engine_id(log))
    }

    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> Mem {
        let mut buf = Buf::counted(bytes.len(), &self.rebuilt);
        buf.extend_from_slice(&bytes);
        Mem::Slice(buf.freeze())
    }

    fn rebuilt_bytes(&self) -> usize {
        self.rebuilt.bytes()
    }

    fn place(&self, log: LogId) -> LogPlace {
        let dir = match self.dirs.len() {
            1 => self.logs.identity(engine_id(log)).map(|_| DirId(0)),
            _ => self.logs.data_dir(engine_id(log)).and_then(|dir| self.dir_of(dir)),
        };
        let future = self.logs.future_log(engine_id(log)).and_then(|future| {
            let dir = self.dir_of(&future.data_dir)?;
            Some(Future { dir, size_bytes: future.bytes, end: future.end })
        });
        LogPlace { dir: dir.filter(|_| !self.hidden.contains(&log)), future }
    }

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        let folder = self.dirs.get(usize::from(to.0)).filter(|folder| folder.is_online).ok_or(MoveRefused)?;
        let path = folder.path.clone();
        self.logs.relocate(engine_id(log), &path).map_err(|_| MoveRefused)
    }

    fn compact(&mut self, log: LogId, CompactionTerms { upto, last_batches, aborted }: CompactionTerms) {
        self.logs.compact(engine_id(log), log::CompactionTerms { upto, last_batches, aborted });
    }

    fn set_cordoned(&mut self, dirs: &[DirId]) {
        for (at, folder) in (0..).zip(&mut self.dirs) {
            folder.is_cordoned = dirs.contains(&DirId(at));
        }
    }

    fn take_offline(&mut self, dir: DirId) {
        self.dirs.get_mut(usize::from(dir.0)).into_iter().for_each(|folder| folder.is_online = false);
    }

    fn missing_start(&self, log: LogId) -> Option<i64> {
        self.logs.missing_start(engine_id(log))
    }

    fn set_missing_start(&mut self, log: LogId, start: Option<i64>) {
        self.logs.set_missing_start(engine_id(log), start);
    }

    fn keep_truncated(&mut self, log: LogId) -> Option<String> {
        self.logs.keep_truncated(engine_id(log)).map(|stray| stray.display().to_string())
    }

    fn label_strays(&mut self, log: LogId, label: protocol::strays::Label) {
        self.logs.label_strays(engine_id(log), label.to_bytes());
    }

    fn read_back(&mut self, log: LogId) {
        self.logs.read_back(engine_id(log));
    }

    fn is_read_back(&self, log: LogId) -> Option<bool> {
        self.logs.is_read_back(engine_id(log))
    }

    fn suspect_logs(&self) -> Vec<LogId> {
        self.logs.suspect_logs().into_iter().map(broker_id).collect()
    }

    fn needs_repair(&self, log: LogId) -> bool {
        self.logs.needs_repair(engine_id(log))
    }

    fn repair(&mut self, log: LogId, policy: RepairPolicy) {
        self.logs.repair(engine_id(log), repair::policy(policy));
    }

    fn supply(&mut self, log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        self.logs.supply(engine_id(log), records, peer_epoch)
    }

    fn unreadable_offsets(&self, log: LogId) -> Option<i64> {
        self.logs.unreadable_offsets(engine_id(log))
    }

    fn salvage(&mut self, log: LogId, known: KnownTransactions) {
        self.logs.salvage(engine_id(log), repair::transactions(known));
    }

    fn damaged_offsets(&self, log: LogId) -> Option<Vec<std::ops::Range<i64>>> {
        self.logs.damaged_offsets(engine_id(log))
    }

    fn skip_damage(&mut self, log: LogId, known: KnownTransactions, accepted: &[std::ops::Range<i64>]) {
        self.logs.skip_damage(engine_id(log), repair::transactions(known), accepted);
    }

    fn supply_nothing(&mut self, log: LogId) {
        self.logs.supply_nothing(engine_id(log));
    }

    fn has_repair_event(&self) -> bool {
        self.logs.has_repair_event()
    }

    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        self.logs.poll_repair().map(|(log, event)| (broker_id(log), repair::event(event)))
    }

    fn set_move_rate(&mut self, bytes_per_s: Option<u64>) {
        self.logs.set_relocation_rate(bytes_per_s.map(|all| self.share.bytes_per_s(all)));
    }

    fn set_cleaner(&mut self, settings: &CleanerSettings) {
        self.logs.set_compaction_pace(&self.share.pace(settings));
    }

    fn put_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        #[expect(deprecated, reason = "a released field")]
        match &self.metadata {
            Some((metadata, writer)) if *metadata == log => writer.put(upto, state),
            _ => self.logs.put_snapshot(engine_id(log), upto, state),
        }
    }
}

/// The engine's name of a log.
pub fn engine_id(log: LogId) -> log::LogId {
    log::LogId(log.0)
}

/// The broker's name of a log.
pub fn broker_id(log: log::LogId) -> LogId {
    LogId(log.0)
}

/// Slices as the broker knows them.
pub fn chunks(slices: Vec<Slice>) -> Vec<Mem> {
    slices.into_iter().map(Mem::Slice).collect()
}

fn refused_by(shortage: log::Shortage) -> AppendRefused {
    match shortage {
        log::Shortage::Room => AppendRefused::Full,
        log::Shortage::Files => AppendRefused::NoFiles,
        log::Shortage::Memory => AppendRefused::NoMemory,
    }
}

fn refused(error: AppendError) -> AppendRefused {
    match error {
        AppendError::Fenced | AppendError::Deleted => AppendRefused::Fenced,
        AppendError::Short(shortage) => refused_by(shortage),
        AppendError::Busy => AppendRefused::Busy,
    }
}

/// The engine's form of a topic's settings.
pub fn config(settings: &LogSettings) -> LogConfig {
    LogConfig {
        segment_bytes: settings.segment_bytes,
        segment_ms: settings.segment_ms,
        segment_jitter_ms: settings.segment_jitter_ms,
        retention_ms: settings.retention_ms,
        retention_bytes: settings.retention_bytes,
        delete_policy: settings.delete_policy,
        compact_policy: settings.compact_policy,
        delete_retention_ms: settings.delete_retention_ms,
        min_compaction_lag_ms: settings.min_compaction_lag_ms,
        max_compaction_lag_ms: settings.max_compaction_lag_ms,
        min_cleanable_ppm: settings.min_cleanable_ppm,
        index_interval_bytes: settings.index_interval_bytes,
        durability: match settings.durability {
            Durability::Fsync => log::Durability::Fsync,
            Durability::Interval { ms } => log::Durability::Interval { ms },
            Durability::None => log::Durability::None,
        },
        file_delete_delay_ms: settings.file_delete_delay_ms,
        segment_index_bytes: settings.segment_index_bytes,
        preallocate: settings.preallocate,
        may_journal: true,
    }
}

/// What the broker is told of an event; the rest concerns files and the log file of the process only.
pub fn store_event(event: &LogEvent) -> Option<StoreEvent> {
    let broker_id = |id: &log::LogId| LogId(id.0);
    match event {
        LogEvent::Durable { id, upto } => Some(StoreEvent::Durable { log: broker_id(id), upto: *upto }),
        LogEvent::Rejected { id, from, shortage } => {
            Some(StoreEvent::Rejected { log: broker_id(id), from: *from, why: refused_by(*shortage) })
        }
        LogEvent::Fenced { id, .. } => Some(StoreEvent::Fenced { log: broker_id(id) }),
        LogEvent::StartMoved { id, start } => Some(StoreEvent::StartMoved { log: broker_id(id), start: *start }),
        LogEvent::Sealed { id, .. } => Some(StoreEvent::Sealed { log: broker_id(id) }),
        LogEvent::Left { id } => Some(StoreEvent::Left { log: broker_id(id) }),
        LogEvent::Truncated { id, .. } => Some(StoreEvent::Truncated { log: broker_id(id) }),
        LogEvent::Damaged { id, damage, .. } if damage.base_offset < damage.end_offset => {
            Some(StoreEvent::Damaged { log: broker_id(id) })
        }
        LogEvent::Healed { .. }
        | LogEvent::Damaged { .. }
        | LogEvent::Relocated { .. }
        | LogEvent::NotRelocated { .. }
        | LogEvent::Deleted { .. } => None,
        LogEvent::Uncompacted { id } => Some(StoreEvent::Uncompacted { log: broker_id(id) }),
    }
}

/// The broker's form of a failed read.
pub fn fault(error: log::ReadError) -> ReadFault {
    match error {
        log::ReadError::Gone => ReadFault::Gone,
        corrupt @ log::ReadError::Corrupt { .. } => {
            marks::reached!("node: damaged records were refused");
            ReadFault::Corrupt(corrupt.to_string())
        }
        io @ log::ReadError::Io { .. } => ReadFault::Io(io.to_string()),
    }
}
