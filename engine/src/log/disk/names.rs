//! What the files of a log folder are called, and what a name says. `FORMAT.md` explains each kind.

use crate::io::DirEntry;
use std::path::{Path, PathBuf};

/// Digits of an offset in a file name.
const DIGITS: usize = 20;

/// Batches, byte for byte as Kafka writes them.
const LOG: &str = ".log";
/// Our sealed index.
const INDEX: &str = ".ridx";
/// The owner's opaque state.
const SNAPSHOT: &str = ".rsnap";
/// A file of ours that is not complete; removed at start.
const TEMPORARY: &str = ".rtmp";
/// What ends the name of a file that compaction has not completed, as Kafka calls it; removed at start.
const CLEANED: &str = ".cleaned";
/// What ends the name of a file that compaction has completed and that is about to take its place, as Kafka calls it.
const SWAP: &str = ".swap";
/// A file that waits for its removal, as Kafka calls it.
const DELETED: &str = ".deleted";
/// What ends the name of a folder that waits for its removal, as Kafka calls it.
pub(crate) const DELETE_SUFFIX: &str = "-delete";

/// What Kafka knows of the producers of a log.
const KAFKA_SNAPSHOT: &str = ".snapshot";

/// Private state of a data folder.
pub(crate) const PRIVATE: &str = ".ringlog";
/// Ready-made segment files, inside [`PRIVATE`].
pub(crate) const SPARE: &str = "spare";
/// What ends the name of a shard's checkpoint.
pub(crate) const CHECKPOINT: &str = ".rckp";
/// What ends the name of a journal.
pub(crate) const JOURNAL: &str = ".rjnl";
/// Topic id of a partition folder, in Kafka's format.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
/// Kafka's list of leader epochs.
pub(crate) const KAFKA_EPOCHS: &str = "leader-epoch-checkpoint";
/// Kafka's list of log start offsets, in the data folder.
pub(crate) const KAFKA_STARTS: &str = "log-start-offset-checkpoint";
/// Kafka's promise to itself that its indexes fit the logs, in the data folder.
pub(crate) const KAFKA_CLEAN: &str = ".kafka_cleanshutdown";

/// A file in a log folder: ringlog wrote every byte of this log. It holds what `partition.metadata` must say.
pub(crate) const ORIGIN: &str = "ringlog.origin";
/// The same for a log that another broker began.
pub(crate) const ADOPTED: &str = "ringlog.adopted";
/// A file in a log folder: the copy of a move to another data folder that has not ended.
pub(crate) const MOVED: &str = "ringlog.moved";
/// What ends the name of a folder that was in the way of another topic's, as Kafka calls it.
pub(crate) const STRAY_SUFFIX: &str = "-stray";
/// Bytes of a file's name at most, on every file system that logs lie on.
const NAME_BYTES_MAX: usize = 255;
/// What ends the name of the folder of such a copy while it is being filled, as Kafka calls it.
pub(crate) const FUTURE_SUFFIX: &str = "-future";
/// A file in a log folder: what is remembered of its compaction.
pub(crate) const COMPACTED: &str = "ringlog.compacted";
/// A file in a log folder: its segments may begin with a gap, and then have more.
pub(crate) const GAPS: &str = "ringlog.gaps";
/// An empty file in the folder of a log that another broker began: all of the log was read once.
pub(crate) const CHECKED: &str = "ringlog.checked";
/// A list that the owner's snapshots have taken the place of.
const TRANSACTIONS: &str = "ringlog.transactions";
/// Kafka's list of the first offsets that were never cleaned, in the data folder.
pub(crate) const KAFKA_CLEANED: &str = "cleaner-offset-checkpoint";
/// The node's list of all data folders, inside [`PRIVATE`], in the envelope of a copy.
pub(crate) const LOG_DIRS: &str = "log-dirs";
/// What ends the name of a copy of one of Kafka's small files, inside [`PRIVATE`].
pub const COPY: &str = ".rcpy";
/// The topics of an embedded engine, relative to its directory. A broker rejects a directory that has this file.
pub const CATALOG: &str = ".ringlog/catalog";

/// What a file in a log folder is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// A segment with this base offset.
    Segment(i64),
    /// The sealed index of the segment with this base offset.
    Index(i64),
    /// A snapshot of everything below this offset.
    Snapshot(i64),
    /// Segment that compaction has not completed.
    Cleaned(i64),
    /// Segment that compaction has completed.
    Swap(i64),
    /// [`COMPACTED`].
    Compacted,
    /// [`GAPS`].
    Gaps,
    /// [`CHECKED`].
    Checked,
    /// Abandoned half way or waiting for removal.
    Leftover,
    /// Kafka's leader epochs.
    KafkaEpochs,
    /// The topic id.
    Metadata,
    /// [`ORIGIN`].
    Origin,
    /// [`ADOPTED`].
    Adopted,
    /// [`MOVED`].
    Moved,
    /// Kafka's or unknown: left alone.
    Foreign,
}

impl FileKind {
    pub(crate) fn of(name: &str) -> FileKind {
        match name {
            PARTITION_METADATA => return FileKind::Metadata,
            ORIGIN => return FileKind::Origin,
            ADOPTED => return FileKind::Adopted,
            MOVED => return FileKind::Moved,
            COMPACTED => return FileKind::Compacted,
            GAPS => return FileKind::Gaps,
            CHECKED => return FileKind::Checked,
            TRANSACTIONS => return FileKind::Leftover,
            KAFKA_EPOCHS => return FileKind::KafkaEpochs,
            _ => {}
        }
        for (suffix, kind) in [(CLEANED, FileKind::Cleaned as fn(i64) -> FileKind), (SWAP, FileKind::Swap)] {
            if let Some(name) = name.strip_suffix(suffix) {
                // Kafka's indexes go through the same steps; they follow from their segments.
                return name.strip_suffix(LOG).and_then(offset).map_or(FileKind::Leftover, kind);
            }
        }
        if name.ends_with(TEMPORARY) || name.ends_with(DELETED) {
            return FileKind::Leftover;
        }
        for (suffix, kind) in
            [(LOG, FileKind::Segment as fn(i64) -> FileKind), (INDEX, FileKind::Index), (SNAPSHOT, FileKind::Snapshot)]
        {
            if let Some(offset) = name.strip_suffix(suffix).and_then(offset) {
                return kind(offset);
            }
        }
        FileKind::Foreign
    }
}

fn offset(digits: &str) -> Option<i64> {
    (digits.len() == DIGITS && digits.bytes().all(|b| b.is_ascii_digit())).then(|| digits.parse().ok()).flatten()
}

/// The offsets in the names of the files of one kind, such as `FileKind::Segment`, ascending.
pub(crate) fn offsets<'a>(entries: impl IntoIterator<Item = &'a DirEntry>, kind: fn(i64) -> FileKind) -> Vec<i64> {
    let of_kind = |name: &str| offset(name.get(..DIGITS)?).filter(|&offset| FileKind::of(name) == kind(offset));
    let mut offsets: Vec<_> = entries.into_iter().filter_map(|entry| of_kind(&entry.name)).collect();
    offsets.sort_unstable();
    offsets
}

/// The directory that holds `path`.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("."))
}

pub(crate) fn segment(dir: &Path, base: i64) -> PathBuf {
    dir.join(format!("{base:020}{LOG}"))
}

/// Kafka's index of offsets of the segment.
pub(crate) fn kafka_index(dir: &Path, base: i64) -> PathBuf {
    dir.join(format!("{base:020}.index"))
}

/// Kafka's index of timestamps of the segment.
pub(crate) fn kafka_time_index(dir: &Path, base: i64) -> PathBuf {
    dir.join(format!("{base:020}.timeindex"))
}

/// What Kafka knows of producers below the offset.
pub(crate) fn kafka_snapshot(dir: &Path, upto: i64) -> PathBuf {
    dir.join(format!("{upto:020}{KAFKA_SNAPSHOT}"))
}

/// Whether a file is such a snapshot.
pub(crate) fn is_kafka_snapshot(name: &str) -> bool {
    name.strip_suffix(KAFKA_SNAPSHOT).and_then(offset).is_some()
}

/// Whether a file is one of ours that was never complete.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.ends_with(TEMPORARY)
}

/// What compaction writes to take the place of the segment.
pub(crate) fn cleaned(dir: &Path, base: i64) -> PathBuf {
    with_suffix(&segment(dir, base), CLEANED)
}

/// The same once it is complete.
pub(crate) fn swap(dir: &Path, base: i64) -> PathBuf {
    with_suffix(&segment(dir, base), SWAP)
}

pub(crate) fn index(dir: &Path, base: i64) -> PathBuf {
    dir.join(format!("{base:020}{INDEX}"))
}

pub(crate) fn snapshot(dir: &Path, upto: i64) -> PathBuf {
    dir.join(format!("{upto:020}{SNAPSHOT}"))
}

/// What Kafka keeps beside a segment to find offsets and times in it. It makes those that are missing anew.
pub(crate) fn kafka_indexes(dir: &Path, base: i64) -> [PathBuf; 3] {
    ["index", "timeindex", "txnindex"].map(|suffix| dir.join(format!("{base:020}.{suffix}")))
}

/// The incomplete form of `path`.
pub(crate) fn temporary(path: &Path) -> PathBuf {
    with_suffix(path, TEMPORARY)
}

/// `path` while it waits for its removal.
pub(crate) fn deleted(path: &Path) -> PathBuf {
    with_suffix(path, DELETED)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// `<dir>.<topic id>-delete`.
pub(crate) fn deleted_dir(dir: &Path, uid: &[u8; 16]) -> PathBuf {
    dir_with_suffix(dir, uid, DELETE_SUFFIX)
}

/// `<dir>.<topic id>-future`.
pub(crate) fn future_dir(dir: &Path, uid: &[u8; 16]) -> PathBuf {
    dir_with_suffix(dir, uid, FUTURE_SUFFIX)
}

/// `<dir>.<32 hex>-stray`; `unique` is the topic id where it is known, and random otherwise.
pub fn stray_dir(dir: &Path, unique: &[u8; 16]) -> PathBuf {
    dir_with_suffix(dir, unique, STRAY_SUFFIX)
}

/// The folder's name with an id and a suffix. Where that would be longer than a name may be, the topic's part is cut, as Kafka
/// does it: the id makes the name unique all the same.
fn dir_with_suffix(dir: &Path, id: &[u8; 16], suffix: &str) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (topic, partition) = name.rsplit_once('-').unwrap_or((&name, ""));
    let rest = format!("-{partition}.{}{suffix}", hex(id));
    let cut = topic.floor_char_boundary(NAME_BYTES_MAX.saturating_sub(rest.len()));
    dir.with_file_name(format!("{}{rest}", &topic[..cut]))
}

/// Topic, partition and topic id of a folder of that form.
pub(crate) fn parse_future_dir(folder: &str) -> Option<(&str, i32, [u8; 16])> {
    let (log, digits) = folder.strip_suffix(FUTURE_SUFFIX)?.rsplit_once('.')?;
    let (topic, partition) = parse_partition_dir(log)?;
    let mut uid = [0; 16];
    if digits.len() != 2 * uid.len() || !digits.is_ascii() {
        return None;
    }
    for (at, byte) in uid.iter_mut().enumerate() {
        *byte = u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok()?;
    }
    Some((topic, partition, uid))
}

pub(crate) fn private(data: &Path) -> PathBuf {
    data.join(PRIVATE)
}

/// Ballast that the owner of a log directory may keep, to be released on a full disk.
pub(crate) fn reserve(data: &Path) -> PathBuf {
    data.join(PRIVATE).join("reserve")
}

pub(crate) fn spares(data: &Path) -> PathBuf {
    data.join(PRIVATE).join(SPARE)
}

/// A journal. A process that shares its devices has only number 0.
pub(crate) fn journal(data: &Path, number: u16) -> PathBuf {
    private(data).join(format!("journal-{number}{JOURNAL}"))
}

/// The checkpoint of one shard.
pub(crate) fn checkpoint(data: &Path, shard: u16) -> PathBuf {
    private(data).join(format!("floor-{shard}{CHECKPOINT}"))
}

/// The checkpoints of all earlier shards, merged at a start.
pub(crate) fn merged_checkpoint(data: &Path) -> PathBuf {
    private(data).join(format!("floor-merged{CHECKPOINT}"))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether a folder of this name in a data folder is a log.
pub fn is_partition_dir(name: &str) -> bool {
    parse_partition_dir(name).is_some()
}

/// Topic and partition of a folder's name: split at the last dash, as Kafka does.
pub fn parse_partition_dir(folder: &str) -> Option<(&str, i32)> {
    let (topic, partition) = folder.rsplit_once('-')?;
    let plain = !partition.is_empty() && partition.bytes().all(|b| b.is_ascii_digit());
    (plain && !topic.is_empty()).then(|| partition.parse().ok().map(|partition| (topic, partition))).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_say_what_a_file_is() {
        for (name, kind) in [
            ("00000000000000000042.log", FileKind::Segment(42)),
            ("00000000000000000042.ridx", FileKind::Index(42)),
            ("00000000000000000042.rsnap", FileKind::Snapshot(42)),
            ("00000000000000000042.ridx.rtmp", FileKind::Leftover),
            ("00000000000000000042.log.deleted", FileKind::Leftover),
            ("00000000000000000042.log.cleaned", FileKind::Cleaned(42)),
            ("00000000000000000042.log.swap", FileKind::Swap(42)),
            ("00000000000000000042.timeindex.swap", FileKind::Leftover),
            ("00000000000000000042.index.cleaned", FileKind::Leftover),
            ("ringlog.compacted", FileKind::Compacted),
            ("ringlog.checked", FileKind::Checked),
            ("00000000000000000042.index", FileKind::Foreign),
            ("00000000000000000042.snapshot", FileKind::Foreign),
            ("42.log", FileKind::Foreign),
            ("99999999999999999999.log", FileKind::Foreign),
            ("+0000000000000000042.log", FileKind::Foreign),
            ("partition.metadata", FileKind::Metadata),
            ("leader-epoch-checkpoint", FileKind::KafkaEpochs),
        ] {
            assert_eq!(FileKind::of(name), kind, "{name}");
        }
    }

    #[test]
    fn a_folder_that_leaves_has_a_name_of_allowed_length() {
        let short = deleted_dir(Path::new("/d/a-b-7"), &[1; 16]);
        assert_eq!(short, Path::new("/d/a-b-7.01010101010101010101010101010101-delete"));
        let long = format!("{}-12", "x".repeat(249));
        for (folder, suffix) in [
            (deleted_dir(&Path::new("/d").join(&long), &[1; 16]), "-delete"),
            (future_dir(&Path::new("/d").join(&long), &[1; 16]), "-future"),
            (stray_dir(&Path::new("/d").join(&long), &[1; 16]), "-stray"),
        ] {
            let name = folder.file_name().unwrap().to_string_lossy().into_owned();
            assert!(name.len() == 255 && name.ends_with(&format!("x-12.{}{suffix}", "01".repeat(16))), "{name}");
        }
        let future = future_dir(&Path::new("/d").join(&long), &[1; 16]);
        let name = future.file_name().unwrap().to_string_lossy().into_owned();
        assert_eq!(parse_future_dir(&name).map(|(_, partition, uid)| (partition, uid)), Some((12, [1; 16])));
    }

    #[test]
    fn a_folder_names_its_partition_behind_the_last_dash() {
        assert_eq!(parse_partition_dir("a-b-7"), Some(("a-b", 7)));
        for bad in ["lost+found", "a-", "-7", "a--x", "a-+1", "a-99999999999", "a-1.abc-delete"] {
            assert_eq!(parse_partition_dir(bad), None, "{bad}");
        }
    }
}
