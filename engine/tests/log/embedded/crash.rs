//! `kill -9` in the middle of pipelined appends loses no acknowledged record, and leaves no partial batch.

use super::assert_error;
use engine::{Engine, Error, IoMode, Partition, Wait};
use std::collections::VecDeque;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// Makes the test the writer, in this directory.
const WRITER_DIR: &str = "RINGLOG_TEST_WRITER_DIR";
const PARTITIONS: usize = 4;
const BATCH_RECORDS: u64 = 3;

#[test]
fn kill_9_with_the_default_driver() {
    kill_and_reopen(IoMode::Auto);
}

#[test]
fn kill_9_with_the_posix_driver() {
    kill_and_reopen(IoMode::Posix);
}

fn kill_and_reopen(io: IoMode) {
    if let Some(dir) = std::env::var_os(WRITER_DIR) {
        return write_until_killed(dir.as_ref(), io);
    }

    let dir = tempfile::tempdir().unwrap();
    for acks in [1, 50, 2000] {
        let acknowledged = kill_writer_after(acks, dir.path());
        let engine = Engine::builder().io(io).open(&dir).wait().unwrap();
        for (index, partition) in engine.topics().wait().unwrap()[0].partitions().iter().enumerate() {
            let mut end = 0;
            for record in partition.read(0).map(Result::unwrap) {
                assert!(record.offset == end && record.value == value(index, end), "{partition:?}, offset {end}");
                end += 1;
            }
            assert!(end >= acknowledged[index], "{partition:?} ends at {end}; acknowledged: {acknowledged:?}");
            assert_eq!(end % BATCH_RECORDS, 0, "a batch is atomic");
        }
    }
}

/// Runs this test again as the writer, and returns the end offsets that it saw acknowledged.
fn kill_writer_after(acks: usize, dir: &Path) -> [u64; PARTITIONS] {
    let mut writer = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap(), "--nocapture"])
        .env(WRITER_DIR, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    let (mut acknowledged, mut count) = ([0; PARTITIONS], 0);
    for line in BufReader::new(writer.stdout.take().unwrap()).lines().map(Result::unwrap) {
        let Some((index, end)) = line.strip_prefix("ack ").and_then(|ack| ack.split_once(' ')) else { continue };
        acknowledged[index.parse::<usize>().unwrap()] = end.parse().unwrap();
        count += 1;
        if count == acks {
            assert_error!(Engine::open(dir).wait(), Error::AlreadyOpen { .. });
            writer.kill().unwrap();
        }
    }
    assert_eq!(writer.wait().unwrap().code(), None, "the writer exited by itself");
    acknowledged
}

fn write_until_killed(dir: &Path, io: IoMode) {
    let engine = Engine::builder().shards(2).io(io).open(dir).wait().unwrap();
    let topic = engine.topic("t", PARTITIONS).wait().unwrap();
    std::thread::scope(|scope| {
        for (index, partition) in topic.partitions().iter().enumerate() {
            scope.spawn(move || write(index, partition));
        }
    });
}

/// Printing panics once the parent is gone, so no writer is left behind.
fn write(index: usize, partition: &Partition) {
    let mut acks = VecDeque::new();
    for first in (partition.offsets().wait().unwrap().end..).step_by(BATCH_RECORDS as usize) {
        let batch: Vec<_> = (first..first + BATCH_RECORDS).map(|offset| value(index, offset)).collect();
        acks.push_back(partition.submit(&batch).wait().unwrap());
        if acks.len() == 4 {
            println!("ack {index} {}", acks.pop_front().unwrap().wait().unwrap().end);
        }
    }
}

/// Sizes lie on both sides of the journal's limit.
fn value(index: usize, offset: u64) -> Vec<u8> {
    format!("{index}:{offset:08}").repeat(if offset % 101 == 100 { 8000 } else { 10 }).into_bytes()
}
