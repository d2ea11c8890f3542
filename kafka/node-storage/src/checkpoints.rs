//! The high watermark checkpoints of all shards at startup: reading them, and moving entries to the shards that now own them.
//! A running shard writes its own (`files`).

use crate::RecoverError;
use crate::metadata_log::{self, FILE_BYTES_MAX, MetadataLogError};
use broker::replication::checkpoint::HighWatermarks;
use broker::{PartitionKey, ShardId};
use engine::io::Op;
use engine::log;
use engine::shard::Io;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Ringlog's own directory inside a log directory.
pub const PRIVATE: &str = ".ringlog";

/// The file name prefix, which is followed by the shard number.
pub(super) const HIGH_WATERMARKS: &str = "high-watermarks-";

/// The file of a shard's high watermarks.
pub fn path(data: &Path, shard: ShardId) -> PathBuf {
    data.join(PRIVATE).join(format!("{HIGH_WATERMARKS}{}", shard.0))
}

/// The contents of every file, including those of shards that no longer exist. A damaged file is empty.
pub(super) async fn read_all(io: &Io, data: &Path) -> Result<BTreeMap<ShardId, Vec<u8>>, MetadataLogError> {
    let mut files = BTreeMap::new();
    for entry in metadata_log::list(io, &data.join(PRIVATE)).await? {
        if let Some(shard) = entry.name.strip_prefix(HIGH_WATERMARKS).and_then(|it| it.parse().ok()).map(ShardId) {
            let path = path(data, shard);
            files.insert(shard, read(io, &path).await.map_err(metadata_log::at(&path))?);
        }
    }
    Ok(files)
}

pub(super) fn merge<'a>(files: impl IntoIterator<Item = &'a Vec<u8>>) -> HighWatermarks {
    let mut all = HighWatermarks::default();
    // Without an entry, consumers wait until the followers have fetched.
    files.into_iter().for_each(|bytes| _ = all.read(bytes));
    all
}

/// Leaves each partition's entries in its owner's file and in no other. It can be interrupted and repeated at any point.
///
/// No shard may run until this has succeeded: a former owner's first checkpoint would drop the only copy of the marks that keep an
/// incomplete log from winning an election.
pub async fn hand_over(io: &Io, data: &Path, owner: impl Fn(PartitionKey) -> ShardId) -> Result<(), RecoverError> {
    let mut files = read_all(io, data).await?;
    let mut by_owner = merge(files.values()).group_by(owner);
    by_owner.keys().for_each(|shard| _ = files.entry(*shard).or_default());

    let mut shrinking = Vec::new();
    for (shard, before) in files {
        let after = by_owner.remove(&shard).unwrap_or_default().encode();
        let both = merge([&before, &after]).encode();
        if both != before {
            write(io, path(data, shard), &both).await?;
        }
        shrinking.extend((after != both).then_some((shard, after)));
    }
    if shrinking.is_empty() {
        return Ok(());
    }

    // An earlier start may have been killed between a rename and its flush.
    let private = data.join(PRIVATE);
    io.call(Op::SyncDir { path: private.clone() }).await.result.map_err(|error| failure(private, &error))?;

    // A copy that stayed behind could revive a mark that the owner has cleared.
    for (shard, after) in shrinking {
        write(io, path(data, shard), &after).await?;
    }
    Ok(())
}

/// Only a repeated I/O error is damage. After any other error the file may be intact, and must not be overwritten.
async fn read(io: &Io, path: &Path) -> io::Result<Vec<u8>> {
    if let Ok(bytes) = read_sealed(io, path).await {
        return Ok(bytes);
    }
    match read_sealed(io, path).await {
        Err(error) if error.raw_os_error() == Some(libc::EIO) || error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!("{}: {error}. The high watermarks in this file are ignored", path.display());
            Ok(Vec::new())
        }
        result => result,
    }
}

async fn write(io: &Io, path: PathBuf, bytes: &[u8]) -> Result<(), RecoverError> {
    log::replace(io, &path, log::seal_copy(bytes)).await.map_err(|error| failure(path, &error))
}

fn failure(path: PathBuf, error: &io::Error) -> RecoverError {
    let text = format!(
        "cannot move high watermarks between shards: {error}. Nothing is lost; check that the disk is writable and has free space, \
         then start again"
    );
    RecoverError::Home { path, error: io::Error::new(error.kind(), text) }
}

/// Reads and merges the high watermarks of all shards.
pub async fn high_watermarks(io: &Io, data: &Path) -> Result<HighWatermarks, MetadataLogError> {
    Ok(merge(read_all(io, data).await?.values()))
}

/// Returns the payload of a checksummed file, which is empty if the file is missing or corrupt.
pub(super) async fn read_sealed(io: &Io, path: &Path) -> io::Result<Vec<u8>> {
    match log::read_whole(io, path, FILE_BYTES_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => Ok(log::open_copy(&read?).unwrap_or_default().to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::io::sim::{End, OpKind, SimWorld};

    const DATA: &str = "/data";

    /// The entries of these partitions, each with the suspect, partial copy and salvage marks.
    fn entries(partitions: impl IntoIterator<Item = i32>) -> Vec<u8> {
        let indexes = partitions.into_iter().flat_map(|index| [index, !index, index | 1 << 29, index | 1 << 30]);
        let entry = |index: i32| [&[7; 16][..], &index.to_be_bytes(), &[1; 12]].concat();
        merge([&indexes.flat_map(entry).collect()]).encode()
    }

    /// Three shards had two consecutive partitions each.
    fn world(seed: u64) -> SimWorld {
        let world = SimWorld::new(seed);
        for shard in 0..3 {
            let sealed = log::seal_copy(&entries([2 * shard, 2 * shard + 1]));
            world.write_file(path(Path::new(DATA), ShardId(shard as u16)), &sealed).unwrap();
        }
        world
    }

    /// Whether the hand-over succeeds; `None` if the process ends first.
    fn start(world: &SimWorld, shards: u16) -> Option<bool> {
        let driver = world.driver();
        let (number, io) = (driver.number(), Io::new(Box::new(driver)));
        let task_io = io.clone();
        let result = io.spawn_for_result(async move {
            let owner = |key: PartitionKey| ShardId(key.index as u16 % shards);
            hand_over(&task_io, Path::new(DATA), owner).await.is_ok()
        });
        loop {
            io.turn(&mut Vec::new());
            if result.borrow().is_some() || !world.is_alive(number) {
                return result.take();
            }
            io.park(None);
        }
    }

    #[track_caller]
    fn assert_handed_over(world: &SimWorld, shards: u16) {
        for shard in 0..shards.max(3) {
            let sealed = world.read_file(path(Path::new(DATA), ShardId(shard))).unwrap();
            let own = entries((0..6).filter(|index| *index as u16 % shards == shard));
            assert_eq!(log::open_copy(&sealed).ok(), Some(&own[..]), "shard {shard} of {shards}");
        }
    }

    #[test]
    fn entries_and_marks_are_only_in_their_owners_file_with_fewer_or_more_shards() {
        for shards in 1..=4 {
            let world = world(1);
            assert_eq!(start(&world, shards), Some(true));
            world.crash();
            assert_handed_over(&world, shards);
        }
    }

    #[test]
    fn a_kill_and_then_a_power_cut_lose_nothing_at_any_point() {
        for shards in [1, 4] {
            let undisturbed = world(1);
            start(&undisturbed, shards);
            let steps = 1..=undisturbed.completions();
            for (kill, cut) in steps.clone().flat_map(|kill| steps.clone().map(move |cut| (kill, cut))) {
                let world = world(kill << 16 | cut);
                for (nth, end) in [(kill, End::Kill), (cut, End::PowerCut)] {
                    world.end_after(nth, end);
                    start(&world, shards);
                    world.end_not();
                }
                assert_eq!(start(&world, shards), Some(true));
                assert_handed_over(&world, shards);
            }
        }
    }

    #[test]
    fn a_read_error_is_damage_only_if_the_disk_repeats_it() {
        let failing = |count, errno| {
            let world = world(1);
            world.faults(|faults| (1..=count).for_each(|nth| faults.fail_nth(OpKind::Read, nth, errno)));
            world
        };
        assert_eq!(start(&failing(2, libc::EIO), 2), Some(true));

        for (world, succeeds) in [(failing(1, libc::EIO), true), (failing(2, libc::EMFILE), false)] {
            assert_eq!([start(&world, 2), start(&world, 2)], [Some(succeeds), Some(true)]);
            assert_handed_over(&world, 2);
        }
    }
}
