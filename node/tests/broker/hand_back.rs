//! `ringlog hand-back` leaves a log directory that Kafka can start on, refuses unsafe cases, and survives a power cut
//! at any point. `clients/test_hand_back.py` checks the result with Kafka itself. If this breaks, a crash during the
//! command can leave a directory that neither Kafka nor Ringlog opens.

use crate::common::{
    Broker, assert_contains, contents, files_with_extension, output, program, read_back, refused, reserve, ringlog,
    temp_dir,
};
use crate::metadata_log::{DATA, disk_with};
use broker::BrokerSettings;
use broker::metadata::quorum::QuorumState;
use broker::metadata::replay::Replay;
use engine::io::sim::{End, SimWorld};
use engine::log;
use engine::shard::Io;
use node::hand_back::steps::{self, Job, LogDir, Report};
use protocol::Uuid;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn hand_back(args: &[&Path]) -> (i32, String, String) {
    output(program(&["hand-back"]).args(args))
}

/// A temporary directory, a log directory in it with records in two topics, and the file that Kafka would start with on
/// it.
fn served() -> (tempfile::TempDir, PathBuf, PathBuf) {
    let temp = temp_dir();
    let data = temp.path().join("data");
    let broker = Broker::start(&data, &["--shards", "2"]);
    let mut client = broker.client();
    for topic in ["a", "b"] {
        client.seed_topic(topic, 2, &["one", "two", "three"]);
    }
    broker.stop();
    let file = temp.path().join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs={}\n",
        data.display()
    );
    fs::write(&file, text).expect("writable");
    (temp, data, file)
}

#[test]
fn a_log_directory_is_handed_back_and_taken_over_again() {
    let (_temp, data, file) = served();
    let before = contents(&data);
    let (code, message, stderr) = hand_back(&[Path::new("--dry-run"), &file]);
    assert_eq!((code, stderr.as_str()), (0, ""));
    assert!(message.contains("2 topics with 4 partitions") && message.ends_with("Nothing was changed.\n"), "{message}");
    assert_eq!(contents(&data), before);

    let (code, message, stderr) = hand_back(&[&file]);
    assert_eq!((code, stderr.as_str()), (0, ""), "{message}");
    let after = contents(&data);
    for name in ["a-0", "a-1", "b-0", "b-1"] {
        let segment = Path::new(name).join("00000000000000000000.log");
        assert_eq!(after[&segment], before[&segment], "records stay where they are");
        let names: Vec<_> =
            fs::read_dir(data.join(name)).expect("there").map(|e| e.expect("readable").file_name()).collect();
        assert!(names.iter().all(|name| !name.to_string_lossy().contains("ringlog")), "{names:?}");
    }
    assert_eq!(after[Path::new("recovery-point-offset-checkpoint")], b"0\n4\na 0 3\na 1 3\nb 0 3\nb 1 3\n");
    assert!(after.keys().all(|path| !path.to_string_lossy().contains("ringlog")), "{:?}", after.keys());
    let (code, message, _) = hand_back(&[&file]);
    assert!(code == 0 && message.contains("nothing here is Ringlog's"), "{message}");

    let broker = Broker::start(&data, &[]);
    let mut client = broker.client();
    assert_eq!(client.fetch_all("b", 1), ["one", "two", "three"]);
    assert_eq!(client.produce("b", 1, &["four"]), (0, 3));
    broker.stop();
}

#[test]
fn obstacles_are_reported_and_nothing_is_changed() {
    let (_temp, data, file) = served();
    let (code, _, message) = hand_back(&[&data]);
    assert!(code == 1 && message.contains("ringlog hand-back server.properties"), "{code}: {message}");
    fs::create_dir(data.join("notes")).expect("writable");
    let (code, _, message) = hand_back(&[&file]);
    assert!(code == 1 && message.contains("Move") && message.contains("notes"), "{code}: {message}");
    fs::remove_dir(data.join("notes")).expect("there");
    let broker = Broker::start(&data, &[]);
    let (code, _, message) = hand_back(&[&file]);
    assert!(code == 2 && message.contains(&format!("in use by process {}", broker.pid())), "{code}: {message}");
    assert_eq!(broker.client().fetch_all("a", 0), ["one", "two", "three"]);
    broker.stop();
}

#[test]
fn records_that_exist_only_in_the_bucket_stop_a_hand_back() {
    let (_temp, data, file) = served();
    // A state file that cannot be decoded means that the log starts at offset 0.
    let state = data.join("a-0/ringlog.remote");
    fs::write(&state, "damaged").expect("writable");
    let [first, later] = [0, 7].map(|base| data.join(format!("a-0/{base:020}.log")));

    fs::rename(&first, &later).expect("there");
    let (code, _, message) = hand_back(&[Path::new("--dry-run"), &file]);
    assert!(code == 1 && message.contains("offsets 0 to 6 exist only in the bucket"), "{code}: {message}");

    fs::rename(&later, &first).expect("there");
    assert_eq!(hand_back(&[&file]).0, 0);
    assert!(!state.exists());
}

/// Runs the command's steps on a simulated disk. Returns `None` if the power was cut.
fn simulate(world: &SimWorld, job: &Job) -> Option<Report> {
    let job = job.clone();
    run(world, move |io| async move {
        let dirs = steps::open(&io, &job).await?;
        let known = steps::read_metadata(&io, &job).await?;
        steps::check(&io, &job, &known).await?;
        assert_eq!(known.image.as_ref().expect("it was served").topic_count(), 2);
        steps::convert(&io, &job, &known, dirs).await
    })
    .map(|done| done.expect("nothing is in the way"))
}

/// Runs a task to completion. Returns `None` if the power was cut first.
pub(crate) fn run<T: 'static, F: Future<Output = T> + 'static>(
    world: &SimWorld,
    task: impl FnOnce(Io) -> F,
) -> Option<T> {
    let driver = world.driver();
    let number = driver.number();
    let io = Io::new(Box::new(driver));
    let slot = std::rc::Rc::new(std::cell::RefCell::new(None));
    let (result, task) = (std::rc::Rc::clone(&slot), task(io.clone()));
    io.spawn(async move {
        let value = task.await;
        result.replace(Some(value));
    });
    let mut dones = Vec::new();
    while world.is_alive(number) {
        io.turn(&mut dones);
        if slot.borrow().is_some() {
            break;
        }
        io.park(None);
    }
    io.abandon_tasks();
    if world.is_alive(number) { slot.take() } else { None }
}

#[test]
fn the_power_may_fail_at_any_moment() {
    cut_power(7);
}

#[test]
#[ignore = "full tier: exhaustive"]
fn the_power_may_fail_after_every_operation() {
    cut_power(1);
}

fn cut_power(stride: usize) {
    let (_temp, data, _) = served();
    let id = Uuid([5; 16]);
    let log_dir = LogDir { path: DATA.into(), id };
    let job = Job {
        folders: vec![log_dir.clone()],
        metadata: log_dir,
        voters: Some(QuorumState::default()),
        settings: Arc::new(BrokerSettings::new(1, Vec::new(), BTreeMap::new())),
    };
    let files = contents(&data);
    let world = disk_with(&files, 0);
    simulate(&world, &job).expect("nothing fails");
    let steps = world.completions();
    assert!(steps > 50, "{steps}");
    for nth in (1..steps).step_by(stride) {
        let world = disk_with(&files, nth);
        world.end_after(nth, End::PowerCut);
        if simulate(&world, &job).is_some() {
            continue;
        }
        // Either Ringlog's state is gone and Kafka has all that it needs, or the command can be run again.
        let is_ours = world.fs_list().iter().any(|(path, _)| path.starts_with("/data/.ringlog"));
        if is_ours {
            simulate(&world, &job).unwrap_or_else(|| panic!("the power failed once, after {nth} of {steps}"));
        }
        check(&world, &files, nth);
    }
}

/// Checks that every segment is unchanged, and that Kafka's metadata has both topics.
fn check(world: &SimWorld, files: &BTreeMap<PathBuf, Vec<u8>>, nth: u64) {
    let listed = world.fs_list();
    let names: Vec<String> = listed.iter().map(|(path, _)| path.display().to_string()).collect();
    let is_ours = |name: &str| name.contains("ringlog") || name.ends_with(".ridx");
    let is_leftover = |name: &&String| is_ours(name) && !name.contains("-delete/");
    assert_eq!(names.iter().find(is_leftover), None, "after {nth}");
    for (path, bytes) in files.iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "log")) {
        if !path.starts_with(".ringlog") {
            let found = world.read_file(Path::new(DATA).join(path)).expect("there");
            assert_eq!(&found, bytes, "{} after {nth}", path.display());
        }
    }
    let newest =
        names.iter().filter(|name| name.contains("/__cluster_metadata-0/") && name.ends_with(".checkpoint")).max();
    let bytes = world.read_file(newest.expect("a checkpoint is there")).expect("readable");
    let mut kafka = Replay::default();
    kafka.restore(1, &bytes).expect("whole");
    assert_eq!(
        kafka.image().topics().map(|topic| (&*topic.name, topic.partitions.len())).collect::<Vec<_>>(),
        [("a", 2), ("b", 2)]
    );
    let logs =
        run(world, |io| async move { log::scan_data_dir(&io, Path::new(DATA)).await.expect("it opens here").logs });
    assert_eq!(logs.expect("nothing fails").len(), 5, "with Kafka's metadata log");
}

#[test]
fn a_refused_join_changes_nothing() {
    let (_temp, data, file) = served();
    assert_eq!(hand_back(&[&file]).0, 0);

    // As a Kafka with a feature level that this version lacks would leave it.
    let newest = files_with_extension(&data.join("__cluster_metadata-0"), "checkpoint").pop().expect("a checkpoint");
    let mut replay = Replay::default();
    replay.restore(1, &fs::read(&newest).expect("readable")).expect("complete");
    let image = replay.image().with(&[broker::metadata::record::feature("share.version", 9)], 2).expect("it applies");
    fs::write(newest, broker::metadata::snapshot::encode(&image)).expect("writable");
    let before = contents(&data);

    // Bound and not listening: no controller responds there, and no other test gets the port.
    let (_reserved, controller) = reserve();
    let mut join = program(&[]);
    join.arg(&file).arg("--join");
    join.arg(format!("--override=listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}"));
    join.arg(format!("--override=controller.quorum.voters=1@{controller}"));
    assert_contains(&refused(join), &["share.version=9"]);
    assert!(contents(&data) == before && !data.join(".ringlog").exists());

    assert_eq!(read_back(&data, &[], "a"), ["one", "two", "three"]);
}

#[test]
fn a_refused_start_leaves_the_directory_to_kafka() {
    let (_temp, data, file) = served();
    assert_eq!(hand_back(&[&file]).0, 0);
    let before = contents(&data);
    assert_contains(&refused(ringlog(&data, &["--override", "node.id=2"])), &["node.id"]);
    assert!(!data.join(".ringlog").exists());
    let mut after = contents(&data);
    after.retain(|path, _| before.contains_key(path) || path != Path::new(".lock"));
    assert!(after == before, "{:?}", after.keys());
}
