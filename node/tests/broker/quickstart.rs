//! After Kafka's quickstart, a single node has a controller listener and a shared metadata log, but still no other copy
//! of anything. If this breaks, it fails where a node without that listener recovers.

use crate::common::{self, Broker, contents, files_with_extension, program, reserve, succeeds, temp_dir};
use crate::hand_back::run;
use crate::metadata_log::{DATA, disk_with};
use engine::io::sim::End;
use node::cluster::quorum_log::QuorumLog;
use node::metadata_log::FOLDER;
use node::stopped;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

struct Node {
    data: PathBuf,
    file: PathBuf,
    _held: (tempfile::TempDir, [rigs::ports::Reservation; 2]),
}

impl Node {
    fn formatted() -> Node {
        let (temp, (first, listen), (second, controller)) = (temp_dir(), reserve(), reserve());
        let (data, file) = (temp.path().join("data"), temp.path().join("server.properties"));
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\nlog.retention.ms=-1\n\
             listeners=PLAINTEXT://{listen},CONTROLLER://{controller}\ncontroller.quorum.bootstrap.servers={controller}\n\
             admin.listener=\nmetrics.listener=\nlog.dirs={}\n",
            data.display()
        );
        fs::write(&file, text).unwrap();
        succeeds(
            program(&["kafka-storage", "format", "--standalone", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"]).arg(&file),
        );
        Node { data, file, _held: (temp, [first, second]) }
    }

    /// It has stopped cleanly, with one record in the topic `t`.
    fn served() -> Node {
        let node = Node::formatted();
        let broker = node.start();
        drop(broker.client_with_batch("t", &["a"]));
        broker.stop();
        assert!(node.data.join(".ringlog/member").exists(), "the metadata log is shared");
        node
    }

    fn command(&self, name: &str) -> Command {
        program(&[name, self.file.to_str().unwrap()])
    }

    fn start(&self) -> Broker {
        Broker::spawn(self.command("start"))
    }

    fn assert_serves(&self, topic: &str) {
        let broker = self.start();
        assert_eq!(broker.client().fetch_all(topic, 0), ["a"]);
        broker.stop();
        let (code, report, _) = common::verify(&self.data);
        assert_eq!(code, 0, "{report}");
    }

    fn metadata_files(&self, extension: &str) -> Vec<PathBuf> {
        files_with_extension(&self.data.join(FOLDER), extension)
    }
}

#[test]
fn the_first_start_may_require_the_listener() {
    let node = Node::formatted();
    let broker = Broker::spawn(program(&[node.file.to_str().unwrap(), "--join"]));
    drop(broker.client_with_batch("t", &["a"]));
    broker.stop();
    node.assert_serves("t");
}

#[test]
fn a_torn_write_to_the_metadata_log_is_truncated() {
    let node = Node::served();
    for byte in [0, 0xff] {
        node.start().kill();
        let segment = node.metadata_files("log").pop().unwrap();
        fs::write(&segment, [fs::read(&segment).unwrap(), vec![byte; 512]].concat()).unwrap();
        node.assert_serves("t");
    }
}

#[test]
fn the_snapshot_of_a_clean_stop_and_the_log_replace_each_other() {
    let node = Node::served();
    for extension in ["checkpoint", "log", "checkpoint", "log"] {
        common::flip(&node.metadata_files(extension).pop().unwrap(), 70, 1);
        assert_eq!(common::verify(&node.data).0, 1, "{extension}");
        node.assert_serves("t");
    }
    assert!(node.metadata_files("checkpoint").len() <= 3);

    // Records after the snapshot are in a segment of their own.
    let covered = node.metadata_files("log").pop().unwrap();
    let broker = node.start();
    drop(broker.client_with_batch("later", &["a"]));
    broker.kill();
    common::flip(&covered, 70, 1);
    node.assert_serves("later");
}

#[test]
fn any_snapshots_may_be_corrupt_while_the_log_reaches_back_to_an_intact_one() {
    for keeps_newest in [true, false] {
        let node = Node::served();
        node.assert_serves("t");

        // There are two or three: a stop need not wait for the deletion of the oldest.
        let mut snapshots = node.metadata_files("checkpoint");
        snapshots.remove(if keeps_newest { snapshots.len() - 1 } else { 0 });
        assert!(!snapshots.is_empty());
        snapshots.iter().for_each(|file| common::flip(file, 70, 1));

        let (_, report, _) = common::verify(&node.data);
        assert!(snapshots.iter().all(|file| report.contains(file.to_str().unwrap())), "{report}");
        node.assert_serves("t");
    }
}

#[test]
fn the_covered_part_of_a_corrupt_segment_is_dropped_wherever_the_power_fails() {
    let node = Node::served();
    let broker = node.start();
    drop(broker.client_with_batch("later", &["a"]));
    broker.kill();

    // A snapshot that is taken under load ends inside a segment.
    let [covered, newer] = &node.metadata_files("log")[..] else { panic!("a segment starts after each snapshot") };
    fs::write(covered, [covered, newer].map(|file| fs::read(file).unwrap()).concat()).unwrap();
    fs::remove_file(newer).unwrap();
    common::flip(covered, 70, 1);

    let mut files = contents(&node.data);
    files.retain(|_, bytes| bytes.len() < 1 << 16);
    let open = |io| async move { QuorumLog::open(&io, Path::new(DATA)).await.unwrap().1.log };
    let expected = run(&disk_with(&files, 0), open).unwrap();
    for nth in 1.. {
        let world = disk_with(&files, nth);
        world.end_after(nth, End::PowerCut);
        if run(&world, open).is_some() {
            break;
        }
        assert!(run(&world, open).unwrap() == expected, "after {nth} operations");
    }
    node.assert_serves("later");
}

#[test]
fn damage_that_no_snapshot_covers_stops_the_start() {
    let node = Node::served();
    node.start().kill();
    let segments = node.metadata_files("log");
    common::flip(segments.last().unwrap(), 70, 1);

    common::assert_contains(
        &common::refused(node.command("start")),
        &["damaged or missing from offset", "the only voter"],
    );
    let (_, report, _) = common::verify(&node.data);
    assert!(report.contains("restore the whole log directory") && !report.contains("empty log directory"), "{report}");
    assert_eq!(node.metadata_files("log"), segments);
}

#[test]
fn recovery_without_a_backup_keeps_journaled_records() {
    let node = Node::served();
    let broker = node.start();
    // Concurrent flushes start a journal, however slow the machine is.
    let (mut client, batch, mut written) = (broker.client_with_topic("many", 32), common::batch_of(&["a"]), 0);
    let mut rounds_with_journal = 0;
    let write = || {
        let frames = Vec::from_iter((0..32).map(|index| client.produce_frame(9, "many", index, &batch)));
        client.stream.write_all(&frames.concat()).unwrap();
        frames.iter().for_each(|_| assert_eq!(client.produced(9), (0, written)));
        written += 1;
        rounds_with_journal += usize::from(!files_with_extension(&node.data.join(".ringlog"), "rjnl").is_empty());
        rounds_with_journal == 5
    };
    common::until(write, "a journal");
    broker.kill();

    fs::remove_dir_all(node.data.join(FOLDER)).unwrap();
    common::assert_contains(&common::refused(node.command("start")), &["ringlog rebuild-metadata"]);
    succeeds(&mut node.command("rebuild-metadata"));

    let broker = node.start();
    for index in 0..32 {
        assert_eq!(broker.client().fetch_all("many", index).len() as i64, written);
        assert_eq!(broker.client().produce("many", index, &["b"]), (0, written));
    }
}

#[test]
fn hand_back_refuses_a_missing_partition() {
    let node = Node::served();
    fs::remove_dir_all(node.data.join("t-0")).unwrap();
    let (code, _, error) = common::output(&mut node.command("hand-back"));
    assert!(code == 1 && error.contains("the directory of t-0 is missing"), "{error}");
}

#[test]
fn hand_back_makes_min_insync_replicas_cluster_wide() {
    let node = Node::served();
    fs::write(&node.file, fs::read_to_string(&node.file).unwrap() + "min.insync.replicas=2\n").unwrap();
    succeeds(&mut node.command("hand-back"));
    let image = node::stopped::metadata_of_member(&node.data).unwrap();
    assert_eq!(image.layers().cluster["min.insync.replicas"], "2");
}

#[test]
fn partitions_that_are_copied_in_are_served() {
    const SEGMENT: &str = "00000000000000000000.log";
    let (source, node) = (Node::served(), Node::formatted());
    for topic in ["before-the-first-start", "afterwards"] {
        let dir = node.data.join(format!("{topic}-0"));
        fs::create_dir(&dir).unwrap();
        fs::copy(source.data.join("t-0").join(SEGMENT), dir.join(SEGMENT)).unwrap();
        node.assert_serves(topic);
    }
}

#[test]
fn a_node_with_a_new_directory_id_starts_without_the_listener() {
    let node = Node::served();
    fs::write(node.data.join("meta.properties"), "version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n").unwrap();
    for name in [".ringlog/meta.properties.rcpy", ".ringlog/log-dirs"] {
        fs::remove_file(node.data.join(name)).unwrap();
    }
    node.assert_serves("t");
    let broker = node.start();
    let line = broker.logged("stays closed");
    assert!(line.contains("directory.id") && !line.contains("--join"), "{line}");
    broker.stop();

    succeeds(program(&["cluster", "recover", "--yes"]).arg(&node.file));
    assert!(node.start().started.iter().any(|line| line.trim().starts_with("controller")));
}

#[test]
fn a_lost_member_file_is_restored() {
    let node = Node::served();
    let path = node.data.join(".ringlog/member");
    let before = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    assert!(succeeds(node.command("hand-back").arg("--dry-run")).contains("as node 1 of its cluster"));
    node.assert_serves("t");
    assert_eq!(fs::read(&path).unwrap(), before);

    // Release 19c43844 wrote no fence.
    [&path, &node.data.join(".ringlog/cluster")].iter().for_each(|file| fs::remove_file(file).unwrap());
    common::assert_contains(&common::refused(node.command("hand-back")), &["member is missing"]);
    common::assert_contains(
        &common::refused(node.command("start")),
        &["member is missing", "version=1 and joined=true"],
    );
    fs::write(path, "version=1\njoined=true\n").unwrap();
    node.assert_serves("t");
}

#[test]
fn the_metadata_log_is_read_again_only_if_it_has_changed() {
    let node = Node::served();
    let earlier = stopped::inspect(&node.data).unwrap();
    let version = earlier.image(Default::default()).unwrap().end_offset();
    let same = stopped::reinspect(&node.data, Some(earlier)).unwrap();
    assert!(same.restored().is_some(), "it is still decoded");

    node.start().kill();
    assert!(stopped::reinspect(&node.data, Some(same)).unwrap().end().offset > version);
}

#[test]
fn a_changed_node_id_is_refused() {
    let node = Node::served();
    fs::remove_file(node.data.join(".ringlog/meta.properties.rcpy")).unwrap();
    let change = |from, to| {
        for file in [&node.file, &node.data.join("meta.properties")] {
            fs::write(file, fs::read_to_string(file).unwrap().replace(from, to)).unwrap();
        }
    };
    change("node.id=1", "node.id=2");
    common::assert_contains(&common::refused(node.command("start")), &["set node.id=1"]);
    change("node.id=2", "node.id=1");
    node.assert_serves("t");
}

#[test]
fn format_says_that_a_standalone_broker_needs_none() {
    let temp = temp_dir();
    let (data, file) = (temp.path().join("data"), temp.path().join("server.properties"));
    fs::write(&file, format!("log.dirs={}\n", data.display())).unwrap();

    let (code, _, stderr) = common::output(program(&["format"]).arg(&file));
    assert_eq!(code, 1, "{stderr}");
    common::assert_contains(&stderr, &["start a standalone broker without it"]);
}
