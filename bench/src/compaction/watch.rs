//! Inspects a partition's directory: the size of its sealed segments, and the cleaner's checkpoint.

use super::Error;
use std::fs;
use std::path::{Path, PathBuf};

/// Kafka's checkpoint file in the log directory, with the first dirty offset of each partition.
const KAFKA_CHECKPOINT: &str = "cleaner-offset-checkpoint";

/// Ringlog's checkpoint file, in the partition's directory.
const RINGLOG_CHECKPOINT: &str = "ringlog.compacted";

/// The only partition of a topic.
pub(super) struct PartitionDir {
    topic: String,
    dir: PathBuf,
}

impl PartitionDir {
    /// Searches the tree under `root` for the partition's directory.
    pub(super) fn find(root: &Path, topic: &str) -> Result<PartitionDir, Error> {
        let name = format!("{topic}-0");
        let mut dirs = vec![root.to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
                if entry.file_name().to_string_lossy() == name {
                    return Ok(PartitionDir { topic: topic.to_owned(), dir: entry.path() });
                }
                if entry.path().is_dir() {
                    dirs.push(entry.path());
                }
            }
        }
        Err(Error::NoDirectory { name, root: root.to_owned() })
    }

    /// The base offset and size of each live segment, oldest first.
    fn segments(&self) -> Vec<(i64, u64)> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let segment = |entry: fs::DirEntry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            Some((name.strip_suffix(".log")?.parse().ok()?, entry.metadata().ok()?.len()))
        };
        let mut segments: Vec<_> = entries.filter_map(segment).collect();
        segments.sort_unstable();
        segments
    }

    /// Bytes of all segments but the active one, which no compaction touches.
    pub(super) fn sealed_bytes(&self) -> u64 {
        let segments = self.segments();
        let sealed = segments.len().saturating_sub(1);
        segments[..sealed].iter().map(|(_, bytes)| bytes).sum()
    }

    /// Whether the cleaner's checkpoint has reached the active segment.
    pub(super) fn is_clean(&self) -> bool {
        let active = self.segments().last().map_or(i64::MAX, |&(base, _)| base);
        self.first_dirty_offset().is_some_and(|offset| offset >= active)
    }

    fn first_dirty_offset(&self) -> Option<i64> {
        let mark = self.dir.join(RINGLOG_CHECKPOINT);
        if mark.exists() {
            let mut text = Vec::new();
            engine::log::dump(&mark, false, &mut text).ok()?;
            return ringlog_offset(&String::from_utf8_lossy(&text));
        }
        let file = fs::read_to_string(self.dir.parent()?.join(KAFKA_CHECKPOINT)).ok()?;
        kafka_offset(&file, &self.topic)
    }
}

/// `compacted below offset 5; gaps …`
fn ringlog_offset(dump: &str) -> Option<i64> {
    dump.strip_prefix("compacted below offset ")?.split(';').next()?.parse().ok()
}

/// Version, number of lines, then `topic partition offset`.
fn kafka_offset(file: &str, topic: &str) -> Option<i64> {
    let mut offsets = file.lines().skip(2).filter_map(|line| {
        let mut words = line.split(' ');
        (words.next() == Some(topic) && words.next() == Some("0")).then(|| words.next()?.parse().ok())?
    });
    offsets.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_checkpoint_formats_are_parsed() {
        assert_eq!(ringlog_offset("compacted below offset 42; gaps between offsets only below 50\n"), Some(42));
        assert_eq!(kafka_offset("0\n2\nother 0 7\ndirty 0 42\n", "dirty"), Some(42));
        assert_eq!(kafka_offset("0\n1\ndirty 1 42\n", "dirty"), None);
    }

    #[test]
    fn the_active_segment_does_not_count() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("data/dirty-0");
        fs::create_dir_all(&dir).unwrap();
        for (name, bytes) in [("00.log", 10), ("07.log", 20), ("09.log", 40), ("07.log.deleted", 80), ("09.index", 1)] {
            fs::write(dir.join(name), vec![0; bytes]).unwrap();
        }
        let log = PartitionDir::find(root.path(), "dirty").unwrap();
        assert_eq!(log.sealed_bytes(), 30);
        let checkpoint = root.path().join("data").join(KAFKA_CHECKPOINT);
        fs::write(&checkpoint, "0\n1\ndirty 0 8\n").unwrap();
        assert!(!log.is_clean());
        fs::write(&checkpoint, "0\n1\ndirty 0 9\n").unwrap();
        assert!(log.is_clean());
        assert!(PartitionDir::find(root.path(), "another").is_err());
    }
}
