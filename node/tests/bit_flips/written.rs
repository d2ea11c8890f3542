//! The log directory in which the tests flip bits. A real node writes it, with several topics, small segments, recycled
//! files, indexes, snapshots and committed offsets.

use crate::common::{Broker, Client, contents, temp_dir, until};
use engine::log::CheckpointFile;
use protocol::batch::BatchBuilder;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A file, with its path relative to the log directory.
#[derive(Clone)]
pub(crate) struct File {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

/// How the node ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Stopped,
    Killed,
}

/// Lets a node write, ends it, and returns every file that it left.
pub(crate) fn written(end: End) -> Vec<File> {
    let dir = temp_dir();
    let args = ["--shards", "2", "--override", "offsets.topic.num.partitions=2"];
    let args = [&args[..], &["--override", "log.retention.check.interval.ms=50"]].concat();
    let broker = Broker::start(dir.path(), &args);
    let mut client = broker.client();
    assert_eq!(client.create_topic_with("wide", 2, &[("segment.bytes", "1048576"), ("retention.ms", "-1")]), 0);
    assert_eq!(client.create_topic_with("narrow", 1, &[("retention.ms", "-1")]), 0);
    let hot = [
        ("segment.bytes", "1048576"),
        ("retention.bytes", "1048576"),
        ("retention.ms", "-1"),
        ("file.delete.delay.ms", "0"),
    ];
    assert_eq!(client.create_topic_with("hot", 1, &hot), 0);
    for n in 0..44 {
        produce(&mut client, "wide", n % 2, &batch(n, 60_000));
        produce(&mut client, "narrow", 0, &batch(n, 200));
    }
    produce_until_recycled(&mut client, dir.path());
    client.commit_with_retries("group", "wide", 7);
    client.commit_with_retries("group", "narrow", 20);
    match end {
        End::Stopped => broker.stop(),
        End::Killed => {
            await_checkpoints(&mut client, dir.path());
            broker.kill();
        }
    }
    contents(dir.path()).into_iter().map(|(path, bytes)| File { path, bytes }).collect()
}

/// Waits until the checkpoints cover everything acknowledged so far. Recovery takes damage above them for a torn write.
fn await_checkpoints(client: &mut Client, data: &Path) {
    // Each shard has one partition of `wide`. A checkpoint with its last batch has all earlier writes of that shard.
    (0..2).for_each(|partition| produce(client, "wide", partition, &batch(44, 200)));
    let (_, end) = client.list_offset("wide", 0, -1);

    let is_covered = || {
        let paths = std::fs::read_dir(data.join(".ringlog")).expect("it is there").flatten().map(|entry| entry.path());
        let files = paths.filter(|path| path.extension().is_some_and(|it| it == "rckp")).flat_map(std::fs::read);
        let entries = files.flat_map(|bytes| CheckpointFile::from_file(&bytes)).flat_map(|(file, _)| file.entries);
        let topics: Vec<_> = entries.filter(|entry| entry.durable == end).map(|entry| entry.uid).collect();
        topics.iter().any(|topic| topics.iter().filter(|other| *other == topic).count() == 2)
    };
    until(is_covered, "a checkpoint of each shard");
}

/// A batch of three records, about `bytes` in total, whose contents derive from `n`.
fn batch(n: i32, bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for record in 0..3 {
        let value: Vec<u8> = (0..bytes / 3).map(|at| (at * 31 + record * 7 + n as usize) as u8).collect();
        builder.append(1_700_000_000_000 + i64::from(n), None, Some(&value), &[]);
    }
    builder.build()
}

fn produce(client: &mut Client, topic: &str, partition: i32, batch: &[u8]) {
    let (error, _) = client.produce_batch(topic, partition, batch);
    assert_eq!(error, 0, "{topic}-{partition}");
}

/// Produces until a segment that retention deleted is recycled, or until a timeout.
fn produce_until_recycled(client: &mut Client, data: &Path) {
    let end = Instant::now() + Duration::from_secs(8);
    let large = batch(1, 600_000);
    let mut was_recycled = false;
    let mut rounds = 0;
    while Instant::now() < end && !(was_recycled && rounds % 3 == 0) {
        produce(client, "hot", 0, &large);
        rounds += 1;
        let spares = std::fs::read_dir(data.join(".ringlog/spare")).expect("it is there").flatten();
        was_recycled |= spares.into_iter().any(|entry| entry.file_name().to_string_lossy().ends_with(".recycled"));
    }
    println!("{rounds} large batches; a segment was recycled: {was_recycled}");
}
