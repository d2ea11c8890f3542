//! A cgroup (v1) that limits a broker's memory, including its page cache, or its disk writes.

use nix::sys::stat::{major, minor};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Where version 1's controllers are mounted.
const ROOT: &str = "/sys/fs/cgroup";

/// A group that is removed on drop, when its processes are gone.
#[derive(Debug)]
pub struct ControlGroup {
    path: PathBuf,
    /// The limit, in bytes or in writes per second.
    pub limit: u64,
}

impl ControlGroup {
    /// A group with `limit` bytes of memory.
    pub fn memory(limit: u64) -> io::Result<ControlGroup> {
        ControlGroup::new("memory", "memory.limit_in_bytes", "", limit)
    }

    /// A group that is limited to `limit` writes per second on the disk of `dir`.
    pub fn writes(dir: &Path, limit: u64) -> io::Result<ControlGroup> {
        let device = fs::metadata(dir)?.dev();
        let numbers = format!("{}:{} ", major(device), minor(device));
        ControlGroup::new("blkio", "blkio.throttle.write_iops_device", &numbers, limit)
    }

    /// Fails if the controller is not mounted, or without root.
    fn new(controller: &str, file: &str, of: &str, limit: u64) -> io::Result<ControlGroup> {
        let path = Path::new(ROOT).join(controller).join(format!("ringlog-bench-{}", std::process::id()));
        fs::create_dir(&path)?;
        let group = ControlGroup { path, limit };
        fs::write(group.path.join(file), format!("{of}{limit}"))?;
        Ok(group)
    }

    /// Writing a process id there moves the process in.
    pub fn procs(&self) -> PathBuf {
        self.path.join("cgroup.procs")
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        // The kernel removes a process from the group shortly after it is reaped.
        for _ in 0..50 {
            if fs::remove_dir(&self.path).is_ok() {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cgroup_has_its_limit_and_is_removed_on_drop() {
        if !skips::require(skips::Need::MemoryCgroup) {
            return;
        }
        let group = ControlGroup::memory(256 << 20).unwrap();
        let path = group.path.clone();
        assert_eq!(fs::read_to_string(path.join("memory.limit_in_bytes")).unwrap().trim(), (256 << 20).to_string());
        drop(group);
        assert!(!path.exists());
    }
}
