//! The metadata log is created in Kafka's location: from scratch, from the first release's log, or as a continuation of
//! Kafka's. The power may fail at any point. If this breaks, an upgrade loses topics, or two versions continue one log
//! directory with diverging histories.

use crate::common::{
    Broker, contents, files_with_extension, flip, read_back, refused, ringlog, succeeds, temp_dir, verify, written_by,
};
use crate::hand_back::run;
use broker::BrokerSettings;
use broker::controller::plan::{TakeOver, first_image};
use broker::metadata::MetadataImage;
use broker::metadata::replay::Replay;
use broker::settings::{ClusterSettings, ControllerListener};
use engine::io::sim::{End, OpKind, SimWorld};
use engine::log;
use node::cluster::quorum_log::{Membership, QuorumLog};
use node::kafka_folder;
use node::metadata_log::{self, FOLDER, MetadataLog, begin, released, share};
use protocol::batch::iter_batches;
use raft::{DiskOp, OffsetAndEpoch};
use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

type Files = BTreeMap<PathBuf, Vec<u8>>;

pub(crate) const DATA: &str = "/data";
const FIRST: &str = "__cluster_metadata-0/00000000000000000000.log";

/// Unpacks the archives of released data.
pub(crate) const PYTHON: skips::Need = skips::Need::Program { name: "python3", package: "python3" };

/// The files in a log directory of a release.
pub(crate) fn unpack(name: &str) -> Files {
    let (temp, archive) = (temp_dir(), format!("../testing/clients/released/{name}.tar.xz"));
    succeeds(Command::new("python3").args(["-m", "tarfile", "-e", &archive]).arg(temp.path()));
    contents(&temp.path().join("data"))
}

/// The metadata files of a release.
fn of_release(name: &str) -> Files {
    let mut all = unpack(name);
    all.retain(|path, _| (path.starts_with(".ringlog") && !path.ends_with("reserve")) || path.starts_with(FOLDER));
    all
}

/// A log and a snapshot of a Kafka that was node 1.
pub(crate) fn of_kafka() -> Files {
    let all = contents(Path::new("../kafka/broker/tests/kafka_metadata"));
    all.into_iter().map(|(name, bytes)| (Path::new(FOLDER).join(name), bytes)).collect()
}

pub(crate) fn world(files: &Files, seed: u64) -> SimWorld {
    let world = disk_with(files, seed);
    world.write_file(Path::new(DATA).join(released::HOME).join("made"), &[]).expect("there is room");
    world
}

pub(crate) fn disk_with(files: &Files, seed: u64) -> SimWorld {
    let world = SimWorld::new(seed);
    files.iter().for_each(|(path, bytes)| world.write_file(Path::new(DATA).join(path), bytes).expect("there is room"));
    world
}

/// Opens the metadata as startup does. Returns `None` if it was interrupted.
pub(crate) fn start(
    world: &SimWorld,
    settings: &BrokerSettings,
) -> Option<Result<(MetadataLog, MetadataImage), String>> {
    let empty = MetadataImage::new(Arc::new(settings.clone()));
    let opened = run(world, |io| async move {
        let data = Path::new(DATA);
        let ours = match MetadataLog::find(&io, data).await? {
            Some(ours) => ours.prepare(&io, &log::scan_data_dir(&io, data).await?).await.map(|()| ours)?,
            None => {
                let known = released::open(&io, data, empty.clone()).await?;
                let kafka = kafka_folder::read_log(&io, &data.join(FOLDER), None).await.unwrap_or_default();
                let found = TakeOver { kafka: kafka.map(|log| log.image().clone().into()), ..TakeOver::default() };
                begin::begin(&io, &[data.to_owned()], &first_image(known, &found, &mut || 7)).await?
            }
        };
        let (_, found) = QuorumLog::start(&io, data, empty.settings().cluster()).await?;
        let image = metadata_log::read_at_rest(&io, data, empty).await?;
        assert_eq!(
            iter_batches(&found.log).flatten().last().map_or(found.log_start, |it| it.next_offset()),
            image.end_offset()
        );
        Ok::<_, Box<dyn Error>>((ours, image))
    });
    opened.map(|opened| opened.map_err(|error| error.to_string()))
}

/// Runs `test` on a new private log, with the id of its snapshot of one byte.
fn with_log(test: impl AsyncFnOnce(&mut QuorumLog, OffsetAndEpoch, SimWorld) + 'static) {
    let world = world(&Files::new(), 1);
    start(&world, &BrokerSettings::default()).expect("nothing ends it").expect("it starts");
    let disk = world.clone();
    let ended = run(&world, move |io| async move {
        let (mut log, found) = QuorumLog::start(&io, Path::new(DATA), BrokerSettings::default().cluster()).await?;
        let offset = iter_batches(&found.log).flatten().last().map_or(found.log_start, |it| it.next_offset());
        let end = OffsetAndEpoch { offset, epoch: 1 };
        log.store_snapshot(end, vec![7]).await?;
        log.on_shortage = Some(Box::new(|| true));
        test(&mut log, end, disk).await;
        Ok::<_, Box<dyn Error>>(())
    });
    assert!(matches!(ended, Some(Ok(()))), "{ended:?}");
}

#[test]
fn a_single_node_retries_metadata_log_operations_after_a_resource_shortage() {
    with_log(async |log, end, disk| {
        for (kind, nth, errno, op) in [
            // A truncation opens the last segment as a roll does.
            (OpKind::Open, 1, libc::ENOMEM, DiskOp::Truncate(end.offset)),
            (OpKind::Open, 2, libc::EMFILE, DiskOp::Truncate(end.offset)),
        ] {
            disk.faults(|faults| faults.fail_nth(kind, nth, errno));
            log.run(op).await.unwrap_or_else(|error| panic!("{kind:?} {nth}: {error}"));
        }

        // The third snapshot deletes the first. That flushes the directory once more, which must be opened for it.
        log.store_snapshot(OffsetAndEpoch { epoch: 2, ..end }, vec![7]).await.expect("nothing fails");
        disk.faults(|faults| faults.fail_nth(OpKind::SyncDir, 2, libc::EMFILE));
        log.store_snapshot(OffsetAndEpoch { epoch: 3, ..end }, vec![7]).await.expect("it waits");
        assert_eq!(
            disk.fs_list().iter().filter(|(path, _)| path.extension() == Some("checkpoint".as_ref())).count(),
            2
        );
    });
}

#[test]
fn a_shared_log_waits_for_a_file_descriptor_only_on_the_only_voter() {
    let world = world(&Files::new(), 1);
    let disk = world.clone();
    let waited = run(&world, |io| async move {
        let (mut log, found) = QuorumLog::open(&io, Path::new(DATA)).await.expect("it is new");
        log.on_shortage = Some(Box::new(|| true));
        let mut waited = Vec::new();
        for is_only_voter in [true, false] {
            log.note_membership(Membership { kraft_version: 1, is_only_voter });
            disk.faults(|faults| faults.fail_nth(OpKind::Open, 1, libc::EMFILE));
            waited.push(log.run(DiskOp::SaveState(found.state.text(1, &raft::VoterSet::default()))).await.is_ok());
        }
        waited
    });
    assert_eq!(waited, Some(vec![true, false]));
}

#[test]
fn a_queued_read_of_a_snapshot_that_the_only_voter_has_deleted_is_empty() {
    let read = run(&world(&Files::new(), 1), |io| async move {
        let (mut log, found) = QuorumLog::open(&io, Path::new(DATA)).await.expect("it is new");
        log.note_membership(Membership { kraft_version: 1, is_only_voter: true });
        let ids = [1, 2, 3, 4].map(|offset| OffsetAndEpoch { offset, epoch: found.state.epoch });
        for id in ids {
            log.store_snapshot(id, vec![7]).await.expect("nothing fails");
        }

        let mut read = Vec::new();
        for id in ids {
            read.push(log.run(DiskOp::ReadSnapshot { id, position: 0, size_bytes: 1 }).await.expect("it goes on"));
        }
        read
    });
    assert_eq!(read, Some(vec![vec![], vec![7], vec![7], vec![7]]));
}

#[test]
fn reads_for_a_follower_are_empty_for_30_s_without_file_descriptors() {
    with_log(async |log, id, disk| {
        let read = DiskOp::ReadSnapshot { id, position: 0, size_bytes: 1 };
        disk.faults(|faults| faults.short_of = libc::EMFILE);
        log.note_membership(Membership { kraft_version: 0, is_only_voter: false });
        let mut count = 0;
        while let Ok(bytes) = log.run(read.clone()).await {
            count += 1;
            assert!(bytes.is_empty() && count < 610, "each takes 50 ms");
        }
        assert!(count > 590, "{count}");

        // No other voter could take over.
        log.note_membership(Membership { kraft_version: 0, is_only_voter: true });
        assert!(log.run(read.clone()).await.expect("it goes on").is_empty());
        disk.faults(|faults| faults.short_of = 0);
        assert_eq!(log.run(read).await.expect("it has passed"), [7]);
    });
}

fn is_fenced(world: &SimWorld) -> bool {
    let is_old = |path: &PathBuf| {
        path.starts_with("/data/.ringlog/cluster/metadata-0") && path.extension() == Some("log".as_ref())
    };
    let last = world.fs_list().into_iter().map(|(path, _)| path).filter(is_old).max();
    last.is_some_and(|path| world.read_file(path).expect("it is listed").ends_with(&[2, 0, 0, 0]))
}

fn assert_kafka_files_intact(world: &SimWorld, files: &Files) {
    let is_ours = files.contains_key(Path::new(".ringlog/metadata-from-0"));
    for (path, bytes) in files.iter().filter(|(path, _)| path.starts_with(FOLDER) && !is_ours) {
        assert!(world.read_file(Path::new(DATA).join(path)).is_ok_and(|there| there == *bytes), "{}", path.display());
    }
}

/// The quick tier's sample of [`interrupt_every`].
fn interrupt_sampled(files: &Files, settings: &BrokerSettings) -> (MetadataLog, MetadataImage) {
    interrupt_every(7, files, settings)
}

#[test]
#[ignore = "full tier: exhaustive"]
fn a_start_may_be_interrupted_after_every_operation() {
    let broker_only = BrokerSettings::new(1, Vec::new(), [("process.roles".to_owned(), "broker".to_owned())].into());
    interrupt_every(1, &Files::new(), &broker_only);
    interrupt_every(1, &Files::new(), &BrokerSettings::default());
    interrupt_every(1, &of_kafka(), &BrokerSettings::default());
    if skips::require(PYTHON) {
        for name in ["f56da71-configured", "19c43844-killed"] {
            interrupt_every(1, &of_release(name), &BrokerSettings::default());
        }
    }
}

/// Injects a kill or a power cut after every `stride`-th operation, and then a power cut somewhere in the next start.
/// Returns the state that all runs must reach.
fn interrupt_every(stride: usize, files: &Files, settings: &BrokerSettings) -> (MetadataLog, MetadataImage) {
    let uninterrupted = world(files, 0);
    let expect = start(&uninterrupted, settings).expect("nothing ends it").expect("it opens");
    let steps = uninterrupted.completions();
    assert!(steps > 30, "{steps}");
    for (nth, end) in (1..steps).step_by(stride).flat_map(|nth| [(nth, End::PowerCut), (nth, End::Kill)]) {
        let world = world(files, nth);
        for (after, end) in [(nth, end), (1 + nth * 7 % steps, End::PowerCut)] {
            world.end_after(after, end);
            start(&world, settings);
            let is_marked =
                world.fs_list().iter().any(|(path, _)| path.ends_with(format!("metadata-from-{}", expect.0.from)));
            assert!(!is_marked || is_fenced(&world), "both logs count after {nth} of {steps}");
        }
        let got = start(&world, settings).or_else(|| start(&world, settings)).expect("one end was left at most");
        assert!(got.as_ref() == Ok(&expect), "{end:?} after {nth} of {steps}: {:?}", got.map(|(ours, _)| ours));
        assert_kafka_files_intact(&world, files);
    }
    expect
}

fn names(image: &MetadataImage) -> Vec<&str> {
    image.topics().map(|topic| &*topic.name).collect()
}

#[test]
fn a_new_log_is_created_despite_interruptions() {
    let (ours, image) = interrupt_sampled(&Files::new(), &BrokerSettings::default());
    assert_eq!((ours.home, ours.from, image.quorum().epoch, image.metadata_version()), (DATA.into(), 0, 1, 30));
}

#[test]
fn the_log_of_the_first_release_is_converted_despite_interruptions() {
    if !skips::require(PYTHON) {
        return;
    }
    let (_, image) = interrupt_sampled(&of_release("f56da71-configured"), &BrokerSettings::default());
    assert_eq!(names(&image), ["__consumer_offsets", "lazy", "orders", "state"]);
    assert_eq!(image.deleted().len(), 1, "its snapshots do not say which topics were deleted; its log does");
    assert!(image.next_producer_id() >= 1000);
    assert_eq!(image.layers().broker["max.connections.per.ip"], "5000");
    assert_eq!(image.layers().cluster["message.max.bytes"], "2000000");
    assert_eq!(image.group_number("billing", "consumer.session.timeout.ms"), Some(50_000));
    assert_eq!(image.client_metrics("all").expect("it was made")["interval.ms"], "70000");
}

#[test]
fn the_log_of_the_second_release_is_converted_despite_interruptions() {
    if !skips::require(PYTHON) {
        return;
    }
    let name = "19c43844-killed";
    let mut files = of_release(name);
    let read = |io| async move { metadata_log::read_at_rest(&io, Path::new(DATA), MetadataImage::default()).await };
    let before = run(&world(&files, 0), read).expect("nothing ends it").expect(name);
    let (_, image) = interrupt_sampled(&files, &BrokerSettings::default());
    assert!(image.topic_count() > 0 && image.records() == before.records(), "{name}");

    // Only the engine's checkpoint shows that this is not a torn write.
    let log = files.get_mut(Path::new(FIRST)).expect("it has one");
    log.truncate(iter_batches(log).flatten().take(3).map(|batch| batch.size_bytes()).sum());
    let error = start(&world(&files, 0), &BrokerSettings::default()).expect("nothing ends it").map(drop);
    assert!(error.expect_err("a batch is lost").contains("missing from offset"));
}

pub(crate) fn with_controller_listener() -> BrokerSettings {
    let advertised = raft::Address { host: "one".to_owned(), port: 9093 };
    let cluster = ClusterSettings {
        controller: Some(ControllerListener { bind: ([127, 0, 0, 1], 9093).into(), advertised }),
        directory_ids: vec![protocol::Uuid([9; 16])],
        ..ClusterSettings::new(&BTreeMap::new())
    };
    BrokerSettings { cluster: Some(cluster), ..BrokerSettings::default() }
}

/// Converts the log to a shared one, as a start with a controller listener does. Returns `None` if it was interrupted.
fn start_shared(world: &SimWorld) -> Option<MetadataImage> {
    let settings = Arc::new(with_controller_listener());
    let shared = run(world, |io| async move {
        let data = Path::new(DATA);
        if share::Stage::of(&io, data).await? == share::Stage::Private {
            let ours = MetadataLog::find(&io, data).await?.expect("it was begun");
            share::begin(&io, data, &ours, &settings).await?;
        }

        let (id, bytes) = QuorumLog::open(&io, data).await?.1.snapshot.expect("a shared log starts with one");
        let mut replay = Replay::default();
        replay.restore(id.offset, &bytes)?;
        Ok::<_, Box<dyn Error>>(replay.finish()?)
    });
    shared.map(|shared| shared.expect("it opens"))
}

#[test]
fn a_log_is_shared_despite_interruptions() {
    interrupt_sharing_every(11);
}

#[test]
#[ignore = "full tier: exhaustive"]
fn sharing_may_be_interrupted_after_every_operation() {
    interrupt_sharing_every(1);
}

fn interrupt_sharing_every(stride: usize) {
    let apart = BrokerSettings::new(1, Vec::new(), [("metadata.log.dir".to_owned(), "/other".to_owned())].into());
    for (files, settings) in [(of_kafka(), BrokerSettings::default()), (Files::new(), apart)] {
        let private = |seed| {
            let world = world(&files, seed);
            let (_, image) = start(&world, &settings).expect("nothing ends it").expect("it opens");
            (world, image)
        };
        let (uninterrupted, before) = private(0);
        let begun = uninterrupted.completions();
        let expect = start_shared(&uninterrupted).expect("nothing ends it");
        assert_eq!((names(&expect), expect.quorum().voters().len(), expect.has_elr()), (names(&before), 1, true));
        assert_eq!(broker::metadata::features::check(expect.levels()), Ok(()));

        let steps = uninterrupted.completions() - begun;
        for (nth, end) in (1..steps).step_by(stride).flat_map(|nth| [(nth, End::PowerCut), (nth, End::Kill)]) {
            let (world, _) = private(nth);
            for (after, end) in [(nth, end), (1 + nth * 7 % steps, End::PowerCut)] {
                world.end_after(after, end);
                start_shared(&world);
                if world.read_file("/data/.ringlog/member").is_err() {
                    assert!(
                        start(&world, &settings).is_none_or(|it| it.is_ok_and(|it| it.1 == before)),
                        "still private"
                    );
                }
            }
            let got = start_shared(&world).or_else(|| start_shared(&world));
            assert!(got.as_ref() == Some(&expect), "{end:?} after {nth} of {steps}");
            let home = Path::new(DATA).join(released::HOME);
            assert!(world.read_file(home).is_ok(), "release f56da71 needs a directory there");
        }
    }
}

#[test]
fn kafkas_log_is_continued_despite_interruptions() {
    let (ours, image) = interrupt_sampled(&of_kafka(), &BrokerSettings::default());
    assert_eq!((ours.home, ours.from > 97, image.quorum().epoch), (DATA.into(), true, 2));
    assert_eq!(names(&image), ["__consumer_offsets", "again", "orders", "plain", "state"]);
    assert_eq!(
        (image.clients().acls.iter().len(), image.deleted().len()),
        (1, 0),
        "what Kafka deleted is not ours to remove"
    );
}

#[test]
fn a_kafka_log_that_cannot_be_continued_is_left_untouched() {
    let with = |key: &str, value: &str| BrokerSettings::new(1, Vec::new(), [(key.to_owned(), value.to_owned())].into());
    let corrupted = |corrupt: fn(&mut Vec<u8>)| {
        let mut files = of_kafka();
        corrupt(files.get_mut(Path::new(FIRST)).expect("it has one"));
        files
    };
    let mut observed = of_kafka();
    let state = r#"{"clusterId":"","leaderId":-1,"leaderEpoch":1,"votedId":-1,"currentVoters":[{"voterId":100}]}"#;
    observed.insert(Path::new(FOLDER).join("quorum-state"), state.into());
    for (why, files, settings) in [
        ("another voter in its quorum-state", observed, BrokerSettings::default()),
        ("another node's", of_kafka(), BrokerSettings::new(2, Vec::new(), BTreeMap::new())),
        ("an observer's", of_kafka(), with("process.roles", "broker")),
        ("other voters", of_kafka(), with("controller.quorum.voters", "1@a:9093,2@b:9093")),
        ("rot below its snapshot", corrupted(|log| log[70] ^= 1), BrokerSettings::default()),
        ("a torn end", corrupted(|log| _ = log.pop()), BrokerSettings::default()),
    ] {
        let world = world(&files, 1);
        let (ours, _) = start(&world, &settings).expect("nothing ends it").expect(why);
        assert_eq!((ours.home, ours.from), ("/data/.ringlog/metadata".into(), 0), "{why}");
        assert_kafka_files_intact(&world, &files);
        let there =
            world.fs_list().into_iter().filter(|(path, _)| path.parent() == Some(&Path::new(DATA).join(FOLDER)));
        assert_eq!(there.count(), files.len(), "{why}");
    }
    interrupt_sampled(&Files::new(), &with("process.roles", "broker"));
}

#[test]
fn half_a_log_of_the_first_release_is_not_converted() {
    if !skips::require(PYTHON) {
        return;
    }
    let mut files = of_release("f56da71-stopped");
    files.get_mut(Path::new(".ringlog/cluster/metadata-0/00000000000000000000.log")).expect("it has one")[200] ^= 1;
    let (_, image) =
        start(&world(&files, 1), &BrokerSettings::default()).expect("nothing ends it").expect("by its snapshot");
    assert_eq!(image.topic_count(), 4);
    files.retain(|path, _| path.extension() != Some("rsnap".as_ref()));
    let world = world(&files, 1);
    let error =
        start(&world, &BrokerSettings::default()).expect("nothing ends it").map(drop).expect_err("topics are missing");
    assert!(error.contains("can be read up to offset 1,") && !is_fenced(&world), "{error}");
}

fn served() -> tempfile::TempDir {
    written_by(|broker| drop(broker.client_with_batch("t", &["a"])))
}

#[test]
fn a_log_directory_without_its_metadata_is_refused_and_loses_nothing() {
    let (data, aside) = (served(), temp_dir());
    for (name, words) in [
        (FOLDER, "the metadata log is missing from offset 0 on"),
        (FIRST, "missing"),
        (".ringlog/metadata-from-0", "this empty file is missing"),
    ] {
        fs::rename(data.path().join(name), aside.path().join("it")).expect("one file system");
        let (message, (code, found, _)) = (refused(ringlog(data.path(), &[])), verify(data.path()));
        assert!(message.contains(words) && code == 1 && found.contains(words), "{name}: {message}\n{found}");
        fs::rename(aside.path().join("it"), data.path().join(name)).expect("one file system");
        assert_eq!(read_back(data.path(), &[], "t"), ["a"]);
    }
    // Without any file of Ringlog's metadata, the partitions are taken over like Kafka's.
    [FOLDER, ".ringlog"].iter().for_each(|name| fs::remove_dir_all(data.path().join(name)).expect("it is there"));
    fs::write(data.path().join(".kafka_cleanshutdown"), "").expect("writable");
    let broker = Broker::start(data.path(), &[]);
    assert_eq!(broker.client().produce("t", 0, &["b"]), (0, 1));
    broker.stop();
}

#[test]
fn two_snapshots_are_kept_and_a_damaged_one_costs_a_longer_replay() {
    let data = served();
    for name in ["u", "v"] {
        let broker = Broker::start(data.path(), &[]);
        assert_eq!(broker.client().create_topic(name, 1), 0);
        broker.stop();
    }
    let snapshots = files_with_extension(&data.path().join(FOLDER), "checkpoint");
    assert_eq!(snapshots.len(), 2, "{snapshots:?}");
    for damaged in &snapshots {
        flip(damaged, 200, 1);
        let (code, found, _) = verify(data.path());
        assert!(code == 1 && found.contains(&*damaged.to_string_lossy()), "{found}");
        let broker = Broker::start(data.path(), &[]);
        assert_eq!(broker.client().metadata("v"), (0, vec![0]));
        broker.stop();
        assert_eq!(verify(data.path()).0, 0);
    }
}

#[test]
fn a_corrupt_snapshot_shows_how_far_the_log_must_reach() {
    let data = served();
    let snapshot = files_with_extension(&data.path().join(FOLDER), "checkpoint").pop().unwrap();
    flip(&snapshot, 200, 1);
    let log = fs::read(data.path().join(FIRST)).unwrap();
    fs::write(data.path().join(FIRST), &log[..log.len() - 1]).unwrap();
    fs::write(data.path().join(".ringlog/metadata-flushed"), "").unwrap();

    let message = refused(ringlog(data.path(), &[]));
    assert!(message.contains(snapshot.to_str().unwrap()) && snapshot.exists(), "{message}");
}

#[test]
fn a_flipped_bit_is_found_and_is_harmless_below_a_snapshot() {
    let data = served();
    let covered = fs::read(data.path().join(FIRST)).expect("it is there").len();
    let stopped = contents(data.path());
    let broker = Broker::start(data.path(), &[]);
    assert_eq!(broker.client().create_topic("u", 1), 0);
    broker.kill();

    for (mut files, topics) in [(stopped, &["t"][..]), (contents(data.path()), &["t", "u"])] {
        files.retain(|path, bytes| bytes.len() < 1 << 16 && !path.starts_with("t-0"));
        for at in (0..files[Path::new(FIRST)].len()).step_by(11) {
            let mut files = files.clone();
            files.get_mut(Path::new(FIRST)).expect("it is there")[at] ^= 1 << (at % 8);
            let world = world(&files, 1);
            let found = run(&world, |io| async move { metadata_log::verify(&io, Path::new(DATA)).await });
            assert!(found.is_some_and(|found| !found.is_empty()), "byte {at}");
            match start(&world, &BrokerSettings::default()).expect("nothing ends it") {
                Ok((_, image)) => assert_eq!(names(&image), topics, "byte {at}"),
                Err(error) => assert!(at >= covered, "byte {at}: {error}"),
            }
        }
    }
}
