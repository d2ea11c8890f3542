//! Disk utilities: fio baselines, free space, device counters and page cache eviction.

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::fs;
use std::path::Path;
use std::process::Command;

/// A fio job: direct I/O that overwrites existing blocks. It is the upper bound for a log that writes its data once.
#[derive(Clone, Copy, Debug)]
pub struct Fio {
    /// The size of a write in bytes.
    pub block: usize,
    /// The number of writes in flight.
    pub depth: usize,
    /// The number of files, which are written round-robin.
    pub files: usize,
    /// Whether each write must be durable (`O_DSYNC`).
    pub synced: bool,
    /// The warm-up in seconds.
    pub ramp_s: u64,
    /// The measured seconds.
    pub seconds: u64,
}

impl Fio {
    /// The write throughput in MB/s (10^6 bytes), on 1 GiB of files under `parent`. `None` without fio.
    pub fn mb_per_s(&self, parent: &Path, cpu: usize) -> Option<f64> {
        FioFiles::new(parent, cpu)?.write_mb_per_s(self)
    }
}

/// A gigabyte of files that several runs of fio share, so that it is laid out once. Every result is `None` without fio.
pub(crate) struct FioFiles {
    directory: tempfile::TempDir,
    cpu: usize,
}

impl FioFiles {
    pub(crate) fn new(parent: &Path, cpu: usize) -> Option<FioFiles> {
        Some(FioFiles { directory: tempfile::Builder::new().prefix("ringlog-fio-").tempdir_in(parent).ok()?, cpu })
    }

    pub(crate) fn write_mb_per_s(&self, fio: &Fio) -> Option<f64> {
        fio_mb_per_s(&self.run(fio, &["--rw=write"])?)
    }

    pub(crate) fn read_mb_per_s(&self, fio: &Fio) -> Option<f64> {
        Some(fio_figure(&self.run(fio, &["--rw=read"])?, "/read/bw_bytes")? / 1e6)
    }

    pub(crate) fn write_mean_us(&self, fio: &Fio) -> Option<f64> {
        Some(fio_figure(&self.run(fio, &["--rw=write"])?, "/write/lat_ns/mean")? / 1e3)
    }

    pub(crate) fn paced_p99_us(&self, fio: &Fio, writes_per_s: f64) -> Option<f64> {
        let output =
            self.run(fio, &["--rw=write", "--lat_percentiles=1", &format!("--rate_iops={writes_per_s:.0}")])?;
        Some(fio_figure(&output, "/write/lat_ns/percentile/99.000000")? / 1e3)
    }

    fn run(&self, fio: &Fio, options: &[&str]) -> Option<Vec<u8>> {
        let output = Command::new("taskset")
            .args(["-c", &self.cpu.to_string(), "fio", "--name=w", "--size=1g", "--ioengine=io_uring"])
            .args(["--direct=1", "--overwrite=1", "--time_based", "--output-format=json"])
            .args(options)
            .args(fio.synced.then_some("--sync=dsync"))
            .args([format!("--nrfiles={}", fio.files), "--file_service_type=roundrobin:1".to_owned()])
            .arg(format!("--bs={}", fio.block))
            .arg(format!("--iodepth={}", fio.depth))
            .arg(format!("--ramp_time={}", fio.ramp_s))
            .arg(format!("--runtime={}", fio.seconds))
            .arg(format!("--directory={}", self.directory.path().display()))
            .output();
        Some(output.ok()?.stdout)
    }
}

fn fio_mb_per_s(output: &[u8]) -> Option<f64> {
    Some(fio_figure(output, "/write/bw_bytes")? / 1e6)
}

/// A figure of the first job in fio's JSON, which its notes may precede.
fn fio_figure(output: &[u8], pointer: &str) -> Option<f64> {
    let begin = output.iter().position(|b| *b == b'{')?;
    let json: serde_json::Value = serde_json::from_slice(&output[begin..]).ok()?;
    json["jobs"][0].pointer(pointer)?.as_f64().filter(|value| *value > 0.0)
}

/// Free bytes of the file system that holds `path`.
pub fn free_bytes(path: &Path) -> u64 {
    nix::sys::statvfs::statvfs(path).map_or(0, |s| s.blocks_available() * s.fragment_size())
}

/// The bytes written since boot to the device that holds `path`. `None` if it has no counters.
pub fn written_bytes(path: &Path) -> Option<u64> {
    sectors_written(&device_stat(path)?).map(|sectors| sectors * 512)
}

/// Like [`written_bytes`], for reads.
pub(crate) fn read_bytes(path: &Path) -> Option<u64> {
    device_stat(path)?.split_whitespace().nth(2)?.parse().ok().map(|sectors: u64| sectors * 512)
}

fn device_stat(path: &Path) -> Option<String> {
    use std::os::unix::fs::MetadataExt;
    let device = fs::metadata(path).ok()?.dev();
    let (major, minor) = (nix::sys::stat::major(device), nix::sys::stat::minor(device));
    fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()
}

/// The seventh field of a device's `stat`.
fn sectors_written(stat: &str) -> Option<u64> {
    stat.split_whitespace().nth(6)?.parse().ok()
}

/// Writes back all dirty pages, so that one system's write-back does not slow down the next.
pub fn settle() {
    nix::unistd::sync();
}

/// Like [`settle`], then waits up to ten seconds for the device below `path` to become idle. A file system that is
/// mounted with `discard` trims deleted files after `sync` has returned, which stalls writes for hundreds of
/// milliseconds.
pub(crate) fn wait_until_idle(path: &Path) {
    settle();
    for _ in 0..50 {
        // The counters include the device's busy time, so they also change during one long request.
        let before = device_stat(path);
        std::thread::sleep(std::time::Duration::from_millis(200));
        if device_stat(path) == before {
            return;
        }
    }
}

/// Writes back the files under `dir`, and evicts them from the page cache.
pub fn evict(dir: &Path) {
    settle();
    let mut dirs = vec![dir.to_path_buf()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                dirs.push(path);
            } else if let Ok(file) = fs::File::open(&path) {
                let _ = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fio_output_is_parsed_after_its_notes() {
        let output = b"note: both iodepth >= 1 and so on\n{\"jobs\":[{\"write\":{\"bw_bytes\":2500000000}}]}";
        assert_eq!(fio_mb_per_s(output), Some(2500.0));
        assert_eq!(fio_mb_per_s(b"fio: engine not found"), None);
        assert_eq!(fio_mb_per_s(b"{\"jobs\":[]}"), None);
    }

    #[test]
    fn a_devices_count_is_its_seventh_field() {
        assert_eq!(sectors_written("  10 1 80 3   20 2 4096 9 0 1 2 0 0 0 0 0 0\n"), Some(4096));
        assert_eq!(sectors_written(""), None);
    }

    #[test]
    fn free_space_is_reported() {
        assert!(free_bytes(Path::new("/")) > 0);
    }
}
