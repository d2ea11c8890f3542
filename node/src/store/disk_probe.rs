//! One probe of a log directory for the broker's [watchdog](broker::cluster::health).

use broker::cluster::health::Probed;
use broker::internal::first_probe_contents;
use broker::log_dirs::Volume;
use engine::io::{FileId, Op, OpenMode};
use engine::log;
use engine::mem::Slice;
use engine::shard::Io;
use node_storage::checkpoints::PRIVATE;
use std::io;
use std::path::{Path, PathBuf};

/// The probe file. It is overwritten in place, so a probe needs no free space and no journal commit of the file system.
const FILE: &str = ".ringlog/disk-probe";

/// An upper bound on the file's size.
const FILE_BYTES_MAX: u64 = 4 << 10;

/// A probe of release 0.3 overwrites this many bytes at the start of the file, which hold the magic number.
const OVERWRITTEN_BYTES: usize = 8;

/// The contents of the last probe in `dir`, or nothing if they cannot be read.
///
/// No crash removes or shortens a file that a probe has written. So a missing or short file means that the directory's
/// generation number has never advanced.
pub(crate) async fn read(io: &Io, dir: &Path) -> Vec<u8> {
    match log::read_whole(io, &dir.join(FILE), FILE_BYTES_MAX).await {
        Ok(file) => decode(&file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => first_probe_contents(),
        Err(_) => Vec::new(),
    }
}

/// Writes and flushes `contents`, which always have the same length, in `dir`, and measures its volume.
pub(crate) async fn probe(io: &Io, dir: &Path, contents: &[u8]) -> Probed {
    write_and_measure(io, dir, contents, None).await.map_or_else(|error| classify(&error), Probed::Written)
}

/// As [`probe`], but also flushes the parent directory. Use it until a probe of `dir` has succeeded in this process.
pub(crate) async fn first_probe(io: &Io, dir: &Path, contents: &[u8]) -> Probed {
    let parent = Some(dir.join(PRIVATE));
    write_and_measure(io, dir, contents, parent).await.map_or_else(|error| classify(&error), Probed::Written)
}

/// Checks that the file of an earlier probe is still in `dir`, and returns the result of this probe if it is not.
///
/// A volume that is unmounted or moved leaves a path that may accept writes. No new log may be created there. Nor may
/// the generation number be written there, or the original directory would look like a stale copy.
pub(crate) async fn check_present(io: &Io, dir: &Path) -> Result<(), Probed> {
    match io.call(Op::Open { path: dir.join(FILE), mode: OpenMode::Read, len: 0 }).await.result {
        Ok(file) => {
            io.detach(Op::Close { file: FileId(file) });
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(Probed::Gone(format!("{FILE} is gone, so the directory was unmounted, moved or deleted")))
        }
        Err(error) => Err(classify(&error)),
    }
}

/// Writes and flushes a file on the device of the journals whose paths start with `prefix`. This detects only a hang.
/// An error is ignored, because the logs bypass a failed journal.
pub(crate) async fn probe_journal(io: &Io, prefix: &Path) {
    let mut path = prefix.as_os_str().to_owned();
    path.push("disk-probe");
    let _ = write(io, path.into(), &io.wall().0.to_be_bytes(), None).await;
}

fn decode(file: &[u8]) -> Vec<u8> {
    let mut repaired = log::seal_copy(&first_probe_contents());
    if file.len() < repaired.len() {
        return first_probe_contents();
    }

    // Restore the magic number. If the checksum is still wrong, the generation is unknown and the result is empty.
    repaired.truncate(OVERWRITTEN_BYTES);
    repaired.extend_from_slice(&file[OVERWRITTEN_BYTES..]);
    log::open_copy(&repaired).map(<[u8]>::to_vec).unwrap_or_default()
}

/// `parent` is flushed concurrently, so that the probe still measures the latency of one flush.
async fn write(io: &Io, path: PathBuf, bytes: &[u8], parent: Option<PathBuf>) -> io::Result<()> {
    let file = FileId(io.call(Op::Open { path, mode: OpenMode::Write, len: 0 }).await.result?);
    let parent_flush = parent.map(|path| io.call(Op::SyncDir { path }));
    let bufs = vec![Slice::copy_of(bytes)];
    let mut written = io.call(Op::WriteV { file, at: 0, bufs }).await.result;
    if written.is_ok() {
        written = io.call(Op::SyncData { file }).await.result;
    }
    io.detach(Op::Close { file });

    if let Some(flush) = parent_flush {
        written = written.and(flush.await.result);
    }
    written.map(drop)
}

async fn write_and_measure(io: &Io, dir: &Path, contents: &[u8], parent: Option<PathBuf>) -> io::Result<Volume> {
    write(io, dir.join(FILE), &log::seal_copy(contents), parent).await?;
    let done = io.call(Op::FreeSpace { path: dir.to_owned(), free: 0, total: 0 }).await;
    done.result?;
    let Op::FreeSpace { free, total, .. } = done.op else { unreachable!("a completion returns its op") };
    Ok(Volume { total_bytes: total, usable_bytes: free })
}

fn classify(error: &io::Error) -> Probed {
    // The next probe rewrites the file, so a flush that failed for lack of space does not mean a failed disk.
    let cause = error.get_ref().and_then(|wrapper| wrapper.source()?.downcast_ref::<io::Error>()).unwrap_or(error);
    match (cause.kind(), cause.raw_os_error()) {
        (io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, _) => Probed::NoSpace,
        (_, Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::EAGAIN | libc::EINTR)) => Probed::Inconclusive,
        _ => Probed::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_of_release_0_3_leaves_the_generation_readable() {
        let mut file = log::seal_copy(b"generation 7");
        file[..OVERWRITTEN_BYTES].copy_from_slice(&1_800_000_000_000_i64.to_be_bytes());
        assert_eq!(decode(&file), b"generation 7");
    }

    #[test]
    fn a_short_file_is_the_first_generation_and_a_corrupt_one_is_unknown() {
        let file = log::seal_copy(b"generation 7");
        for length in 0..file.len() {
            assert_eq!(decode(&file[..length]), first_probe_contents(), "{length} bytes");
        }

        for position in OVERWRITTEN_BYTES..file.len() {
            let mut corrupt = file.clone();
            corrupt[position] ^= 1;
            assert_eq!(decode(&corrupt), b"", "byte {position}");
        }
    }
}
