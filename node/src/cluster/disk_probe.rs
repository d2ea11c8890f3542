//! One probe of a log directory for the broker's [watchdog](broker::cluster::health).

use broker::cluster::health::Probed;
use broker::log_dirs::Volume;
use engine::io::{FileId, Op, OpenMode};
use engine::log;
use engine::mem::Slice;
use engine::shard::Io;
use std::io;
use std::path::{Path, PathBuf};

/// It is overwritten in place, so a probe needs no free space and no journal commit of the file system.
const FILE: &str = ".ringlog/disk-probe";

/// An upper bound on the file's size.
const FILE_BYTES_MAX: u64 = 4 << 10;

/// The contents of the last probe in `dir`. Empty if the file is missing or torn, or if a release up to 0.3 wrote it.
/// The file then gets `first_contents`.
pub(crate) async fn read_or_create(io: &Io, dir: &Path, first_contents: &[u8]) -> Vec<u8> {
    let file = log::read_whole(io, &dir.join(FILE), FILE_BYTES_MAX).await.unwrap_or_default();
    let found = log::open_copy(&file).map(<[u8]>::to_vec).unwrap_or_default();
    if found.is_empty() {
        // The first probe repeats this write, and reports a failure.
        let _ = write(io, dir.join(FILE), &log::seal_copy(first_contents)).await;
    }
    found
}

/// Writes and flushes `contents`, which always have the same length, in `dir`, and measures its volume.
pub(crate) async fn probe(io: &Io, dir: &Path, contents: &[u8]) -> Probed {
    match write_and_measure(io, dir, contents).await {
        Ok(volume) => Probed::Written(volume),
        Err(error) => classify(&error),
    }
}

/// Checks that the file of an earlier probe is still in `dir`, and returns the result of this probe if it is not.
///
/// A volume that is unmounted or moved leaves a path that may accept writes. New logs must not go there, and neither
/// must the generation, which would make the original directory look like an old copy.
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

/// Waits for the device of the journals whose paths start with `prefix`. Only a hang counts: the logs do without a
/// failed journal.
pub(crate) async fn probe_journal(io: &Io, prefix: &Path) {
    let mut path = prefix.as_os_str().to_owned();
    path.push("disk-probe");
    let _ = write(io, path.into(), &io.wall().0.to_be_bytes()).await;
}

async fn write(io: &Io, path: PathBuf, bytes: &[u8]) -> io::Result<()> {
    let file = FileId(io.call(Op::Open { path, mode: OpenMode::Write, len: 0 }).await.result?);
    let bufs = vec![Slice::copy_of(bytes)];
    let mut written = io.call(Op::WriteV { file, at: 0, bufs }).await.result;
    if written.is_ok() {
        written = io.call(Op::SyncData { file }).await.result;
    }
    io.detach(Op::Close { file });
    written.map(drop)
}

async fn write_and_measure(io: &Io, dir: &Path, contents: &[u8]) -> io::Result<Volume> {
    write(io, dir.join(FILE), &log::seal_copy(contents)).await?;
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
