//! Private file systems on loop devices, and cleanup of those that crashed runs left behind.
//!
//! The device is backed by a file. A simulated power failure stops the file system from writing to it, and remounting
//! replays the journal. The loss of a disk's volatile cache is not modelled; the simulator covers that.

// Elsewhere the engine's build script stops the build, with the only message.
#![cfg(target_os = "linux")]

pub mod sys;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The name prefix of everything that a rig creates. The creator's process id follows it.
pub const NAME: &str = "ringlog-rigs-";

/// XFS refuses less than 300 MB. The file is sparse.
const IMAGE_BYTES: u64 = 512 << 20;
/// How long the kernel may hold files of a process that was killed.
const BUSY_MAX: Duration = Duration::from_secs(60);

/// Which file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// ext4 without reserved blocks, so that it is full for root when it reports so.
    Ext4,
    /// XFS with its defaults.
    Xfs,
}

/// Why a disk operation failed.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// An external command failed.
    #[error("{command}: {stderr}")]
    Command {
        /// Its command line.
        command: String,
        /// Its error output, or why it could not run.
        stderr: String,
    },
    /// An operation on a file or directory failed.
    #[error("{path}: {error}")]
    File {
        /// The affected path.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
}

impl FileSystem {
    /// The type name for `mount -t`.
    pub fn name(self) -> &'static str {
        match self {
            FileSystem::Ext4 => "ext4",
            FileSystem::Xfs => "xfs",
        }
    }

    /// Returns the missing prerequisite, if this machine cannot create such a disk.
    pub fn missing(self) -> Option<String> {
        let make = format!("mkfs.{}", self.name());
        if !sys::is_root() {
            Some("mounting needs root".into())
        } else if !Path::new("/dev/loop-control").exists() {
            Some("there are no loop devices".into())
        } else if Command::new(&make).arg("-V").output().is_err() {
            Some(format!("{make} is not installed (Debian: xfsprogs, e2fsprogs)"))
        } else {
            None
        }
    }
}

/// A mounted disk. Dropping it unmounts it and removes its file.
#[derive(Debug)]
pub struct Disk {
    file_system: FileSystem,
    image: PathBuf,
    mount: PathBuf,
}

impl Disk {
    /// Creates and mounts an empty disk. Its image and mount point are in `dir`.
    pub fn make(dir: &Path, file_system: FileSystem) -> Result<Disk, DiskError> {
        Disk::make_sized(dir, file_system, IMAGE_BYTES)
    }

    /// Like [`Disk::make`], with the given size.
    pub fn make_sized(dir: &Path, file_system: FileSystem, size_bytes: u64) -> Result<Disk, DiskError> {
        static SERIAL: AtomicU32 = AtomicU32::new(0);
        let name = format!("{NAME}{}-{}", std::process::id(), SERIAL.fetch_add(1, Ordering::Relaxed));
        Disk::make_named(dir, &name, file_system, size_bytes)
    }

    fn make_named(dir: &Path, name: &str, file_system: FileSystem, size_bytes: u64) -> Result<Disk, DiskError> {
        // Mounts are listed by their canonical paths.
        let dir = dir.canonicalize().map_err(|error| DiskError::File { path: dir.to_owned(), error })?;
        let (image, mount) = (dir.join(format!("{name}.img")), dir.join(name));
        let disk = Disk { file_system, image, mount };
        let created = File::create_new(&disk.image).and_then(|file| file.set_len(size_bytes));
        created.map_err(|error| DiskError::File { path: disk.image.clone(), error })?;
        fs::create_dir(&disk.mount).map_err(|error| DiskError::File { path: disk.mount.clone(), error })?;
        let (program, quiet): (_, &[&str]) = match file_system {
            FileSystem::Ext4 => ("mkfs.ext4", &["-q", "-F", "-m", "0"]),
            FileSystem::Xfs => ("mkfs.xfs", &["-q", "-f"]),
        };
        run(Command::new(program).args(quiet).arg(&disk.image))?;
        disk.mount()?;
        Ok(disk)
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// Simulates a power failure: no further write reaches the device, and every attempt fails.
    pub fn cut_power(&self) -> Result<(), DiskError> {
        sys::cut_power(&self.mount).map_err(|error| DiskError::File { path: self.mount.clone(), error })
    }

    /// Restores power by remounting the file system, which replays its journal. No process may still be using it.
    pub fn power_up(&self) -> Result<(), DiskError> {
        unmount(&self.mount)?;

        // A mount namespace that was created meanwhile keeps the dead file system alive, until its mount point is removed.
        let recreated = fs::remove_dir(&self.mount).and_then(|()| fs::create_dir(&self.mount));
        recreated.map_err(|error| DiskError::File { path: self.mount.clone(), error })?;
        self.mount()
    }

    fn mount(&self) -> Result<(), DiskError> {
        // Unmounting also detaches the loop device.
        run(Command::new("mount").args(["-o", "loop", "-t", self.file_system.name()]).args([&self.image, &self.mount]))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.image, &self.mount) {
            eprintln!("rigs: left behind: {error}");
        }
    }
}

/// Removes the disks and log directories in `dir` whose creating process has exited. Nothing else is touched.
pub fn remove_leftovers(dir: &Path) -> Result<(), DiskError> {
    let failed = |path: &Path, error| DiskError::File { path: path.to_owned(), error };
    let entries: Vec<PathBuf> =
        fs::read_dir(dir).map_err(|error| failed(dir, error))?.flatten().map(|entry| entry.path()).collect();
    let (images, others): (Vec<_>, Vec<_>) = entries
        .into_iter()
        .filter(|path| is_orphan(path))
        .partition(|path| path.extension().is_some_and(|extension| extension == "img"));
    for image in images {
        eprintln!("rigs: removing {}, left by an interrupted run", image.display());
        remove(&image, &image.with_extension(""))?;
    }
    for data in others.iter().filter(|path| path.is_dir() && !is_mounted(path)) {
        eprintln!("rigs: removing {}, left by an interrupted run", data.display());
        fs::remove_dir_all(data).map_err(|error| failed(data, error))?;
    }
    Ok(())
}

/// Whether `path` was created by a rig whose process has exited.
fn is_orphan(path: &Path) -> bool {
    let name = path.file_stem().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let creator = name.strip_prefix(NAME).and_then(|rest| rest.split('-').next()?.parse::<u32>().ok());
    creator.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists())
}

fn remove(image: &Path, mount: &Path) -> Result<(), DiskError> {
    if is_mounted(mount) {
        // A test that failed may still have files open there.
        unmount(mount).or_else(|_| run(Command::new("umount").arg("--lazy").arg(mount)))?;
    }
    let detached = detach(image);
    for (path, removed) in [(mount, fs::remove_dir(mount)), (image, fs::remove_file(image))] {
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(DiskError::File { path: path.to_owned(), error });
            }
            _ => {}
        }
    }
    detached
}

/// Unmounts, retrying while the kernel still holds files of a killed process.
fn unmount(mount: &Path) -> Result<(), DiskError> {
    let end = Instant::now() + BUSY_MAX;
    loop {
        match run(Command::new("umount").arg(mount)) {
            Err(_) if Instant::now() < end => std::thread::sleep(Duration::from_millis(5)),
            result => return result,
        }
    }
}

/// Detaches a loop device that was left by a process that died between attaching and mounting it.
fn detach(image: &Path) -> Result<(), DiskError> {
    if !image.exists() {
        return Ok(());
    }
    let mut list = Command::new("losetup");
    list.args(["--noheadings", "--output", "NAME", "--associated"]).arg(image);
    let text = list.output().map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
    text.split_whitespace().try_for_each(|device| run(Command::new("losetup").args(["--detach", device])))
}

fn is_mounted(mount: &Path) -> bool {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .any(|point| Path::new(&point.replace("\\040", " ")) == mount)
}

fn run(command: &mut Command) -> Result<(), DiskError> {
    let stderr = match command.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(DiskError::Command { command: format!("{command:?}"), stderr })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leftovers_of_a_crashed_run_are_removed() {
        if !skips::require(skips::Need::LoopExt4) {
            return;
        }
        let dir = tempfile::TempDir::with_prefix("with space").expect("a temporary directory");
        // Linux gives out no process id above 2^22.
        let left =
            Disk::make_named(dir.path(), &format!("{NAME}4194305-0"), FileSystem::Ext4, IMAGE_BYTES).expect("a disk");
        let point = left.path().to_owned();
        std::mem::forget(left);
        let mine = Disk::make(dir.path(), FileSystem::Ext4).expect("another");
        fs::create_dir(dir.path().join(format!("{NAME}4194305-x"))).expect("a log directory");
        fs::write(dir.path().join("other.img"), "not ours").expect("a file");
        assert!(is_mounted(&point) && is_mounted(mine.path()));
        remove_leftovers(dir.path()).expect("it works");
        assert!(!is_mounted(&point) && is_mounted(mine.path()));
        drop(mine);
        let names: Vec<_> = fs::read_dir(dir.path()).expect("it is there").flatten().map(|e| e.file_name()).collect();
        assert_eq!(names, ["other.img"]);
    }

    #[test]
    fn only_names_of_exited_creators_are_orphans() {
        let mine = format!("/tmp/{NAME}{}-0.img", std::process::id());
        assert!(!is_orphan(Path::new(&mine)), "its creator is running");
        assert!(is_orphan(Path::new(&format!("/tmp/{NAME}4194305-3.img"))));
        for other in
            ["/tmp/data.img", "/tmp/ringlog-rigs-.img", "/tmp/ringlog-rigs-abc-1.img", "/tmp/my-ringlog-rigs-1-1.img"]
        {
            assert!(!is_orphan(Path::new(other)), "{other}");
        }
    }
}
