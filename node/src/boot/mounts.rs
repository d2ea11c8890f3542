//! Detects volumes that are not mounted at startup, or that are mounted over a running node's log directories.

use crate::config::Config;
use crate::data_dir::is_data_folder;
use crate::{identity, output};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use node_storage::dir_generations::DirGenerations;
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, SystemTime};
use std::{io, thread};

pub(crate) const AUTO_FORMAT: &str = "auto.format.enable";
/// The mount table. It signals `POLLPRI` whenever it changes.
const MOUNTS: &str = "/proc/self/mounts";
/// How often the generation numbers advance on a node with several log directories, in milliseconds.
const GENERATION_MS: u16 = 1_000;
/// How long a shutdown waits for the last write of the generation numbers, since a disk may hang.
const LAST_GENERATIONS_WAIT: Duration = Duration::from_secs(2);

/// The handle of the thread that watches the mounts. Dropping it ends the thread.
pub(super) struct Watch(Arc<Mutex<DirGenerations>>);

impl Watch {
    /// Advances the generations a last time. Call it once the logs are closed, so that any earlier copy of a log
    /// directory, however recent, is detected as stale if it is restored.
    pub(super) fn finish(self) {
        let (done, is_done) = mpsc::channel::<()>();
        let run = move || {
            (0..2).for_each(|_| advance(&self.0));
            drop(done);
        };
        if thread::Builder::new().name("generations".to_owned()).spawn(run).is_ok() {
            let _ = is_done.recv_timeout(LAST_GENERATIONS_WAIT);
        }
    }
}

/// Decides whether a standalone broker may create a cluster, if none of its log directories is formatted.
///
/// An empty directory looks the same at a first start and when its volume is not mounted. Only the operator and
/// `/etc/fstab` can know.
pub(super) fn check_new_cluster(config: &Config) -> Result<(), String> {
    if config.data_dirs.iter().any(|dir| is_data_folder(dir)) {
        return Ok(());
    }

    let shown = config.data_dirs[0].display();
    let setting = config.statics.get(AUTO_FORMAT).map(|word| word.trim());
    if setting.is_some_and(|word| word.eq_ignore_ascii_case("false")) {
        return Err(format!(
            "{shown} is not formatted, and {AUTO_FORMAT} is false. Is its volume mounted? For a first start, add \
             --override {AUTO_FORMAT}=true"
        ));
    }

    if !setting.is_some_and(|word| word.eq_ignore_ascii_case("true"))
        && let (Ok(fstab), Ok(mounts)) = (fs::read_to_string("/etc/fstab"), fs::read_to_string(MOUNTS))
        && let Some(point) = config.data_dirs.iter().find_map(|dir| unmounted_above(dir, &fstab, &mounts))
    {
        return Err(format!(
            "{shown} is not formatted, and {}, which /etc/fstab lists, is not mounted. Mount it. To create a new cluster \
             without it, add --override {AUTO_FORMAT}=true",
            point.display()
        ));
    }
    Ok(())
}

/// Starts the thread that watches `dirs` and advances their [generations](DirGenerations), until the returned value is
/// dropped.
///
/// Files are opened by path. So if the real volume is mounted over the directory that a node has started on, that node
/// would overwrite the checkpoints and metadata on that volume. It exits instead, without a clean shutdown.
pub(super) fn watch(dirs: &[PathBuf]) -> io::Result<Watch> {
    // Advancing the generations now makes any copy of a log directory from before this start detectable as stale.
    let generations = DirGenerations::read(dirs);
    let timeout = if generations.is_needed() { PollTimeout::from(GENERATION_MS) } else { PollTimeout::NONE };
    let generations = Arc::new(Mutex::new(generations));
    (0..2).for_each(|_| advance(&generations));

    let id_of = |dir: &Path| identity::directory_id(dir).ok().flatten();
    let dirs = Vec::from_iter(dirs.iter().map(|dir| (dir.clone(), id_of(dir))));
    let (shared, mounts) = (Arc::downgrade(&generations), File::open(MOUNTS).ok());

    let run = move || {
        // The first iteration detects a mount that happened before the mount table was opened.
        while let Some(generations) = shared.upgrade() {
            let is_replaced = |(dir, own): &&(PathBuf, Option<String>)| {
                own.as_ref().is_some_and(|own| id_of(dir).is_some_and(|found| found != *own))
            };
            if let Some((dir, _)) = dirs.iter().find(is_replaced) {
                tracing::error!(
                    "another log directory was mounted or moved to {}: exiting immediately, so that it stays as it is. \
                     Start the node again. What this process has stored is in the directory that was there before",
                    dir.display()
                );
                output::flush();
                std::process::exit(1);
            }

            advance(&generations);
            drop(generations);
            let changed =
                mounts.as_ref().map(|file| poll(&mut [PollFd::new(file.as_fd(), PollFlags::POLLPRI)], timeout));
            if !matches!(changed, Some(Ok(_) | Err(Errno::EINTR))) {
                thread::sleep(Duration::from_millis(GENERATION_MS.into()));
            }
        }
    };
    thread::Builder::new().name("mounts".to_owned()).spawn(run).map(|_| Watch(generations))
}

fn advance(generations: &Mutex<DirGenerations>) {
    let wall_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0));
    generations.lock().unwrap_or_else(PoisonError::into_inner).advance(wall_ms);
}

/// The deepest mount point in `fstab` that contains `dir`, if nothing is mounted on it or between it and `dir`. Both
/// tables have the format of fstab(5).
fn unmounted_above(dir: &Path, fstab: &str, mounts: &str) -> Option<PathBuf> {
    let dir = resolve(dir);
    // The root file system is always mounted, although a chroot does not list it.
    let is_above = |point: &PathBuf| point.parent().is_some() && dir.starts_with(point);
    let point = mount_points(fstab).map(|point| resolve(&point)).filter(is_above).max()?;
    let is_mounted = mount_points(mounts).any(|mounted| mounted.starts_with(&point) && dir.starts_with(&mounted));
    (!is_mounted).then_some(point)
}

fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    let entries = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = entries.filter_map(|line| line.split_whitespace().nth(1)).filter(|point| point.starts_with('/'));
    points.map(|point| PathBuf::from(point.replace("\\040", " ")))
}

/// Resolves the symbolic links in the longest prefix of `path` that exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real = |known: &Path| Some(fs::canonicalize(known).ok()?.join(path.strip_prefix(known).ok()?));
    let resolved = path.ancestors().find_map(real);
    resolved.unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listed_mount_point_without_a_mount_counts() {
        let temp = tempfile::tempdir().unwrap();
        let root = fs::canonicalize(temp.path()).unwrap();
        fs::create_dir(root.join("big disk")).unwrap();
        std::os::unix::fs::symlink(root.join("big disk"), root.join("link")).unwrap();

        let entry = |name: &str| format!("/dev/sdb {}/{name} ext4 nofail 0 2\n", root.display());
        let fstab = format!("/dev/sda / ext4\n/swap none swap\n#{}{}", entry("old"), entry("big\\040disk"));
        for (dir, mounts, is_unmounted) in [
            ("big disk", String::new(), true),
            ("big disk/kafka/data", entry("other"), true),
            ("link/data", String::new(), true),
            ("link/data", entry("big\\040disk"), false),
            ("big disk/kafka/data", entry("big\\040disk/kafka"), false),
            ("big disk 2", String::new(), false),
            ("old/data", String::new(), false),
        ] {
            let expected = is_unmounted.then(|| root.join("big disk"));
            assert_eq!(unmounted_above(&root.join(dir), &fstab, &mounts), expected, "{dir} with {mounts:?}");
        }
    }
}
