//! A single node trims its metadata log, and still survives the loss of any one file that a snapshot covers. If this
//! breaks, topic churn fills the disk, or one bad sector costs every topic's settings.

use crate::common::{
    Broker, assert_contains, files_with_extension, flip, program, read_back, refused, reserve, ringlog, ringlog_at,
    succeeds, temp_dir, tmpfs_dir, until, verify,
};
use crate::hand_back::run;
use crate::metadata_log::{DATA, of_kafka, start, world};
use broker::BrokerSettings;
use broker::metadata::{MetadataImage, first_segment, snapshot};
use engine::io::sim::{End, SimWorld};
use node::cluster::quorum_log::{Inspected, QuorumLog};
use node::kafka_folder;
use node::metadata_log::{self, FOLDER, MetadataLog};
use raft::{DiskOp, OffsetAndEpoch};
use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

const BYTES_BETWEEN: u64 = 4_000;
const FREQUENT_SNAPSHOTS: [&str; 2] = ["--override", "metadata.log.max.record.bytes.between.snapshots=4000"];

fn segments(data: &Path) -> Vec<PathBuf> {
    files_with_extension(&data.join(FOLDER), "log")
}

fn snapshots(data: &Path) -> Vec<PathBuf> {
    files_with_extension(&data.join(FOLDER), "checkpoint")
}

fn log_bytes(data: &Path) -> u64 {
    segments(data).iter().map(|path| fs::metadata(path).expect("the broker has stopped").len()).sum()
}

fn is_trimmed(data: &Path) -> bool {
    !data.join(FOLDER).join("00000000000000000000.log").exists()
}

/// Writes about 500 bytes of metadata `count` times.
fn churn(broker: &Broker, count: usize) {
    let mut client = broker.client();
    for index in 0..count {
        let name = format!("{index:0200}");
        assert_eq!((client.create_topic(&name, 1), client.delete_topic(&name)), (0, 0));
    }
}

/// A stopped node whose log is trimmed past the creation of the topic `kept`.
fn trimmed() -> tempfile::TempDir {
    let data = tmpfs_dir();
    let broker = Broker::start(data.path(), &FREQUENT_SNAPSHOTS);
    broker.client_with_batch("kept", &["a"]);
    churn(&broker, 40);
    broker.stop();
    assert!(is_trimmed(data.path()) && snapshots(data.path()).len() == 2);
    data
}

#[test]
fn churn_does_not_grow_the_log_across_restarts_and_kills() {
    let data = trimmed();
    for end in [Broker::stop, Broker::kill, Broker::kill, Broker::stop] {
        let broker = Broker::start(data.path(), &FREQUENT_SNAPSHOTS);
        assert_eq!(broker.configuration_warnings(), Vec::<String>::new());
        churn(&broker, 80);
        end(broker);
        assert!(log_bytes(data.path()) < 5 * BYTES_BETWEEN, "{:?}", segments(data.path()));
        assert!(snapshots(data.path()).len() <= 3, "a kill can precede the deletion of the third");
    }
    assert_eq!(verify(data.path()).0, 0);
    assert_eq!(read_back(data.path(), &[], "kept"), ["a"]);
}

/// Writes about 30 kB of metadata `count` times.
fn reconfigure(broker: &Broker, count: usize) {
    let mut client = broker.client();
    for index in 0..count {
        let replicas = vec![format!("{index}:1"); 5_000].join(",");
        let request = requests::set_configs(2, "kept", &[("leader.replication.throttled.replicas", &replicas)]);
        assert_eq!(client.ask(1, &request).read().responses[0].error_code, 0);
    }
}

#[test]
fn the_log_is_bounded_without_any_setting() {
    let data = tmpfs_dir();
    let broker = Broker::start(data.path(), &[]);
    broker.client_with_batch("kept", &["a"]);
    reconfigure(&broker, 200);
    broker.stop();
    assert!(is_trimmed(data.path()) && log_bytes(data.path()) < 7 << 19, "{:?}", segments(data.path()));
}

#[test]
fn retention_bytes_keeps_more_until_it_is_lowered() {
    let data = tmpfs_dir();
    for (retention, count, expected) in [(-1, 120, 45_000..100_000), (30_000, 1, 24_000..30_001), (0, 1, 1..20_000)] {
        let setting = format!("metadata.max.retention.bytes={retention}");
        let broker = Broker::start(data.path(), &[&FREQUENT_SNAPSHOTS[..], &["--override", &setting]].concat());
        assert_eq!(broker.configuration_warnings(), Vec::<String>::new());
        churn(&broker, count);
        broker.stop();
        assert!(expected.contains(&log_bytes(data.path())), "{retention}: {} bytes", log_bytes(data.path()));
        assert_eq!((is_trimmed(data.path()), verify(data.path()).0), (retention >= 0, 0));
    }
}

#[test]
fn a_segment_rolls_at_its_size_limit() {
    let data = tmpfs_dir();
    let rarely = "metadata.log.max.record.bytes.between.snapshots=20971520";
    let broker =
        Broker::start(data.path(), &["--override", rarely, "--override", "metadata.log.segment.bytes=8388608"]);
    broker.client_with_batch("kept", &["a"]);
    reconfigure(&broker, 320);
    broker.kill();
    let sizes = Vec::from_iter(segments(data.path()).iter().map(|path| fs::metadata(path).expect("listed").len()));
    assert!(sizes.len() == 2 && sizes[0] <= 8 << 20, "{sizes:?}");
    assert_eq!(read_back(data.path(), &[], "kept"), ["a"]);
}

#[test]
fn either_snapshot_may_be_lost_again_and_again() {
    let data = trimmed();
    let (data, newest, older) = (data.path(), 1, 0);
    for (index, is_deleted) in [(newest, false), (newest, false), (older, false), (newest, true), (older, true)] {
        let victim = snapshots(data).remove(index);
        if is_deleted {
            fs::remove_file(&victim).expect("it is there");
        } else {
            flip(&victim, 200, 1);
            let (code, found, _) = verify(data);
            assert!(code == 1 && found.contains(&*victim.to_string_lossy()), "{found}");
        }

        // The start itself restores the second snapshot, without a clean shutdown or a metadata change.
        let broker = Broker::start(data, &[]);
        assert_eq!(broker.client().fetch_all("kept", 0), ["a"]);
        until(|| snapshots(data).len() == 2 && !victim.exists(), "a second snapshot");
        broker.kill();
        assert_eq!(verify(data).0, 0);
    }
}

#[test]
fn verify_reports_that_the_older_snapshot_has_lost_its_log() {
    let data = trimmed();
    // Only an empty segment after the newest snapshot is left.
    let newest = snapshots(data.path()).pop().expect("there are two");
    let offset = newest.file_name().expect("a file").to_string_lossy()[..20].to_owned();
    fs::write(data.path().join(FOLDER).join(format!("{offset}.log")), "").expect("writable");
    segments(data.path()).iter().rev().skip(1).for_each(|path| fs::remove_file(path).expect("listed"));

    let (code, found, _) = verify(data.path());
    assert!(code == 1 && found.contains("a newer snapshot has all the metadata"), "{found}");
    assert_eq!(read_back(data.path(), &[], "kept"), ["a"]);
    assert_eq!((verify(data.path()).0, snapshots(data.path()).len()), (0, 2));
}

#[test]
fn a_snapshot_that_the_scrub_finds_corrupt_does_not_take_the_other_along() {
    let data = trimmed();
    let broker = Broker::start(data.path(), &["--override", "log.scrub.interval.ms=100"]);
    let [older, newest] = &snapshots(data.path())[..] else { panic!("there are two") };
    flip(newest, 200, 1);
    broker.logged("restored from memory");
    until(|| !newest.exists(), "its replacement");
    broker.kill();

    let [kept, replacement] = &snapshots(data.path())[..] else { panic!("there are two") };
    assert_eq!(kept, older);
    flip(replacement, 200, 1);
    assert_eq!(read_back(data.path(), &[], "kept"), ["a"]);
}

#[test]
fn without_both_snapshots_the_node_refuses_to_start_and_can_be_rebuilt() {
    let data = trimmed();
    let damaged = snapshots(data.path());
    damaged.iter().for_each(|path| flip(path, 200, 1));
    assert_contains(&refused(ringlog(data.path(), &[])), &["cannot be used", "rebuild-metadata"]);
    assert_eq!((snapshots(data.path()), verify(data.path()).0), (damaged, 1));
    assert_contains(&verify(data.path()).1, &["ringlog rebuild-metadata"]);

    succeeds(program(&["rebuild-metadata", "--data-dir"]).arg(data.path()));
    assert_eq!(read_back(data.path(), &[], "kept"), ["a"]);
}

#[test]
fn a_trimmed_node_grows_into_a_cluster() {
    let (data, other) = (trimmed(), temp_dir());
    let [(_a, listen), (_b, controller), (_c, second)] = [(); 3].map(|()| reserve());
    let first = Broker::spawn(ringlog_at(&listen, data.path(), &["--controller", &controller]));
    let second = Broker::spawn(ringlog_at(&second, other.path(), &["--node-id", "2", "--join", &controller]));
    assert_eq!(second.client().metadata("kept"), (0, vec![0]));
    assert_eq!(first.client().fetch_all("kept", 0), ["a"]);
}

#[test]
fn a_trimmed_node_is_handed_back_and_taken_over_again() {
    let (data, home) = (trimmed(), temp_dir());
    let file = home.path().join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs={}\n",
        data.path().display()
    );
    fs::write(&file, text).expect("writable");
    assert_contains(&succeeds(program(&["hand-back"]).arg(&file)), &["Done."]);
    assert_eq!(read_back(data.path(), &[], "kept"), ["a"]);
}

/// One run on a simulated disk: an election in a new segment, and a snapshot. Returns `None` if it was interrupted.
fn run_once(world: &SimWorld, retention_bytes: u64) -> Option<()> {
    let ran = run(world, move |io| async move {
        let data = Path::new(DATA);
        let (mut log, _) = QuorumLog::open(&io, data).await?;
        (log.sizes.bytes_between_snapshots, log.sizes.retention_bytes) = (Some(1), retention_bytes);

        let mut replay = Inspected::read(&io, data).await?.replay(MetadataImage::default())?;
        let batches = first_segment::encode(&replay, replay.image());
        replay.batches(&batches)?;
        log.run(DiskOp::Append(batches)).await?;
        log.run(DiskOp::Flush).await?;

        let image = replay.finish()?;
        let id = OffsetAndEpoch { offset: image.end_offset(), epoch: image.quorum().epoch };
        Ok::<_, Box<dyn Error>>(log.store_snapshot(id, snapshot::encode(&image)).await?)
    });
    ran.map(|ran| ran.expect("nothing fails"))
}

/// Returns the topic names, and the Kafka metadata that a hand-back reads. The log must have no gap.
fn read(world: &SimWorld) -> (Vec<String>, Option<MetadataImage>) {
    let read = run(world, |io| async move {
        let data = Path::new(DATA);
        assert_eq!(Vec::from_iter(metadata_log::verify(&io, data).await.into_iter().map(|it| it.what)), [""; 0]);
        let ours = MetadataLog::find(&io, data).await?.expect("it was begun");
        let image = ours.read(&io, MetadataImage::default()).await?;
        let kafka = kafka_folder::read_log(&io, &ours.dir(), Some(&ours)).await?;
        let topics = image.topics().map(|topic| topic.name.to_string()).collect();
        Ok::<_, Box<dyn Error>>((topics, kafka.map(|log| log.image().clone())))
    });
    read.expect("nothing ends it").expect("it can be read")
}

fn listed(world: &SimWorld, extension: &str) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(world.fs_list().into_iter().map(|(path, _)| path));
    paths.retain(|path| path.starts_with(Path::new(DATA).join(FOLDER)) && path.extension() == Some(extension.as_ref()));
    paths.sort();
    paths
}

#[test]
fn trimming_may_be_interrupted_after_every_operation() {
    for files in [BTreeMap::new(), of_kafka()] {
        let untrimmed = |seed| {
            let world = world(&files, seed);
            start(&world, &BrokerSettings::default()).expect("nothing ends it").expect("it opens");
            (0..3).for_each(|_| run_once(&world, u64::MAX).expect("nothing ends it"));
            world
        };
        let uninterrupted = untrimmed(0);
        let (expected, before) = (read(&uninterrupted), uninterrupted.completions());
        assert_eq!(expected.1.is_some(), !files.is_empty());
        run_once(&uninterrupted, 0).expect("nothing ends it");

        let steps = uninterrupted.completions() - before;
        for (nth, end) in (1..steps).flat_map(|nth| [(nth, End::PowerCut), (nth, End::Kill)]) {
            let world = untrimmed(nth);
            world.end_after(nth, end);
            assert_eq!(run_once(&world, 0), None, "{end:?} after {nth} of {steps}");
            assert!(read(&world) == expected, "{end:?} after {nth} of {steps}");

            // The newest snapshot is dispensable at every step, and later runs finish the work.
            let newest = listed(&world, "checkpoint").pop().expect("there is one");
            world.flip_bit(&newest, 100, 0).expect("it is so long");
            (0..3).for_each(|_| run_once(&world, 0).expect("nothing ends it"));
            assert!(read(&world) == expected, "{end:?} after {nth} of {steps}");
            assert_eq!((listed(&world, "log").len(), listed(&world, "checkpoint").len()), (1, 2));
        }
    }
}
