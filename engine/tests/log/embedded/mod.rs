//! The library API as an application uses it, on real threads and files.

mod crash;
mod damage;
mod faults;
mod misuse;
mod read_only;
mod records;
mod released;
mod removal;
mod strays;
mod usage;

use engine::{Engine, Partition, Wait};
use faultfs::FaultFs;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

macro_rules! assert_error {
    ($result:expr, $error:pat) => {
        match $result {
            Err($error) => {}
            other => panic!("expected {}, got {other:?}", stringify!($error)),
        }
    };
}
use assert_error;

/// An engine with the smallest buffers, and the first of its topic's two partitions.
fn open(dir: impl AsRef<Path>) -> (Engine, Partition) {
    let engine = Engine::builder().shards(2).write_buffer_bytes(1 << 20).cache_bytes(1 << 20).open(dir).wait().unwrap();
    let partition = topic(&engine).partition(0).unwrap();
    (engine, partition)
}

/// As [`open`], in a new temporary directory.
fn open_new() -> (tempfile::TempDir, Engine, Partition) {
    let dir = tempfile::tempdir().unwrap();
    let (engine, partition) = open(&dir);
    (dir, engine, partition)
}

fn topic(engine: &Engine) -> engine::Topic {
    engine.topic("t", 2).wait().unwrap()
}

fn values(partition: &Partition, offset: u64) -> Vec<String> {
    partition.read(offset).map(|record| String::from_utf8(record.unwrap().value).unwrap()).collect()
}

/// The directory's entries, sorted.
fn names(dir: &Path) -> Vec<String> {
    let mut names = Vec::from_iter(fs::read_dir(dir).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

/// Everything below the directory, with the bytes of each file.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for path in names(dir).into_iter().map(|name| dir.join(name)) {
        let bytes = if path.is_dir() {
            found.extend(contents(&path));
            Vec::new()
        } else {
            fs::read(&path).unwrap()
        };
        found.push((path, bytes));
    }
    found
}

fn on_faulty_disk(test: impl FnOnce(&FaultFs)) {
    if skips::require(skips::Need::Fuse) {
        let (backing, point) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        test(&FaultFs::mount(backing.path(), point.path()).unwrap());
    }
}

/// Runs the current test again in a child process, which finds `dir` in this environment variable.
fn spawn_this_test(variable: &str, dir: &Path) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap(), "--nocapture"])
        .env(variable, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) {
    let hung_at = Instant::now() + Duration::from_mins(20);
    while !condition() {
        assert!(Instant::now() < hung_at, "the condition never held");
        std::thread::sleep(Duration::from_millis(5));
    }
}
