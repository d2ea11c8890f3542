//! The library API as an application uses it, on real threads and files.

mod crash;
mod faults;
mod misuse;
mod released;
mod usage;

use engine::{Engine, Partition, Wait};
use std::path::Path;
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

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) {
    let hung_at = Instant::now() + Duration::from_mins(20);
    while !condition() {
        assert!(Instant::now() < hung_at, "the condition never held");
        std::thread::sleep(Duration::from_millis(5));
    }
}
