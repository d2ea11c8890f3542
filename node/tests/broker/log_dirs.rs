//! Several log directories, through the real binary: partition moves under load with a SIGKILL at any point, and an
//! offline directory. If this breaks, moving a partition or losing a disk loses unrelated records.

use crate::common::{Broker, Client, KAFKA_STORAGE_ERROR, assert_contains, program, refused, retry, temp_dir};
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

fn command(dirs: &[PathBuf], driver: &str) -> Command {
    let listed: Vec<_> = dirs.iter().map(|dir| dir.display().to_string()).collect();
    let listed = format!("log.dirs={}", listed.join(","));
    program(&["--listen", "127.0.0.1:0", "--shards", "2", "--io", driver, "--override", &listed])
}

/// For each log directory: its error code, and the topic, partition and `is_future_key` of each replica.
type Described = Vec<(i16, Vec<(String, i32, bool)>)>;

fn describe(client: &mut Client) -> Described {
    let version = 5;
    let request = DescribeLogDirsRequest { topics: None };
    let reply = client.ask(version, &request);
    let response = reply.read();
    let dirs = response.results.iter().map(|dir| {
        assert!(dir.error_code != 0 || (dir.total_bytes > dir.usable_bytes && dir.usable_bytes > 0));
        let replicas = dir.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|p| (topic.name.to_string(), p.partition_index, p.is_future_key))
        });
        (dir.error_code, replicas.collect())
    });
    dirs.collect()
}

fn alter(client: &mut Client, topic: &str, partition: i32, to: &Path) -> i16 {
    let version = 2;
    let topics = vec![AlterReplicaLogDirTopic { name: topic.to_owned().into(), partitions: vec![partition] }];
    let dirs = vec![AlterReplicaLogDir { path: to.display().to_string().into(), topics }];
    let request = AlterReplicaLogDirsRequest { dirs };
    client.ask(version, &request).read().results[0].partitions[0].error_code
}

/// Waits until the partition is in log directory `to` and in no other.
fn until_moved(client: &mut Client, topic: &str, partition: i32, to: usize) {
    retry("the move", || {
        let described = describe(client);
        let of_it = |(name, index, _): &&(String, i32, bool)| name == topic && *index == partition;
        let places: Vec<(usize, bool)> = described
            .iter()
            .enumerate()
            .flat_map(|(at, (_, replicas))| replicas.iter().filter(of_it).map(move |replica| (at, replica.2)))
            .collect();
        if places == [(to, false)] { Ok(()) } else { Err(places) }
    });
}

/// Two log directories, and the temporary directory that holds them.
fn two_log_dirs() -> (tempfile::TempDir, Vec<PathBuf>) {
    let home = temp_dir();
    let path = fs::canonicalize(home.path()).expect("it exists");
    (home, vec![path.join("a"), path.join("b")])
}

/// The existing partition directories with this name.
fn partition_dirs(dirs: &[PathBuf], log: &str) -> Vec<PathBuf> {
    dirs.iter().map(|dir| dir.join(log)).filter(|path| path.is_dir()).collect()
}

#[test]
fn partitions_move_while_they_are_used() {
    for driver in crate::common::DRIVERS {
        let (_home, dirs) = two_log_dirs();
        let broker = Broker::spawn(command(&dirs, driver));
        let mut client = broker.client_with_topic("t", 1);
        let mut sent = 0;
        let mut produce = |client: &mut Client| {
            client.produce_each("t", sent..sent + 30, |_| "v".repeat(10_000));
            sent += 30;
        };
        for round in 0..4 {
            produce(&mut client);
            let to = round % 2;
            assert_eq!(alter(&mut client, "t", 0, &dirs[to]), 0);
            produce(&mut client);
            until_moved(&mut client, "t", 0, to);
            assert_eq!(partition_dirs(&dirs, "t-0"), [dirs[to].join("t-0")]);
        }
        assert_eq!(client.fetch_all("t", 0).len() as i64, sent);
        broker.stop();
        let broker = Broker::spawn(command(&dirs, driver));
        assert_eq!(broker.client().fetch_all("t", 0).len() as i64, sent);
        assert_eq!(describe(&mut broker.client())[1].1, [("t".to_owned(), 0, false)]);
    }
}

#[test]
fn a_kill_in_the_middle_of_a_move_loses_nothing() {
    let (_home, dirs) = two_log_dirs();
    let mut sent: i64 = 0;
    for round in 0..24 {
        let broker = Broker::spawn(command(&dirs, "auto"));
        let mut client = if round == 0 { broker.client_with_topic("t", 1) } else { broker.client() };
        let found = client.fetch_all("t", 0);
        assert!(found.len() as i64 >= sent, "round {round}: {} of {sent}", found.len());
        assert!(found.iter().enumerate().all(|(at, value)| value.starts_with(&format!("{at}:"))), "round {round}");
        sent = found.len() as i64;
        // A move that the last kill interrupted resumes. The direction alternates between rounds.
        assert_eq!(alter(&mut client, "t", 0, &dirs[round % 2]), 0);
        let end = Instant::now() + Duration::from_millis(3 + 9 * round as u64);
        while Instant::now() < end {
            let value = format!("{sent}:{}", "v".repeat(3_000));
            assert_eq!(client.produce("t", 0, &[&value]), (0, sent));
            sent += 1;
        }
        broker.kill();
    }
    let broker = Broker::spawn(command(&dirs, "auto"));
    assert!(broker.client().fetch_all("t", 0).len() as i64 >= sent);
    assert_eq!(partition_dirs(&dirs, "t-0").len(), 1);
}

#[test]
fn an_offline_log_directory_affects_only_its_own_partitions() {
    let (home, dirs) = two_log_dirs();
    let broker = Broker::spawn(command(&dirs, "auto"));
    broker.client().seed_topic("t", 8, &["v"]);
    let lost: Vec<i32> = (0..8).filter(|partition| dirs[1].join(format!("t-{partition}")).is_dir()).collect();
    assert!(!lost.is_empty() && lost.len() < 8, "both directories have some: {lost:?}");
    broker.stop();
    let aside = home.path().join("aside");
    fs::rename(&dirs[1], &aside).expect("it is there");
    fs::write(&dirs[1], "a disk that cannot be mounted").expect("writable");
    for _ in 0..2 {
        let broker = Broker::spawn(command(&dirs, "auto"));
        let mut client = broker.client();
        for partition in 0..8 {
            let code = client.produce("t", partition, &["w"]).0;
            assert_eq!(code, if lost.contains(&partition) { KAFKA_STORAGE_ERROR } else { 0 }, "partition {partition}");
        }
        let described = describe(&mut client);
        assert_eq!((described[0].0, described[0].1.len()), (0, 8 - lost.len()));
        assert_eq!(described[1], (KAFKA_STORAGE_ERROR, vec![]));
        broker.stop();
    }
    fs::remove_file(&dirs[1]).expect("it is there");
    fs::rename(&aside, &dirs[1]).expect("repaired");
    let broker = Broker::spawn(command(&dirs, "auto"));
    for partition in 0..8 {
        let records = broker.client().fetch_all("t", partition).len();
        assert_eq!(records, if lost.contains(&partition) { 1 } else { 3 }, "partition {partition}");
    }
}

#[test]
fn a_directory_removed_from_log_dirs_stops_the_start() {
    let (_home, dirs) = two_log_dirs();
    let broker = Broker::spawn(command(&dirs, "auto"));
    broker.client().seed_topic("t", 4, &["v"]);
    broker.stop();
    assert_contains(&refused(command(&dirs[..1], "auto")), &["does not list", "/b"]);
    let swapped = [dirs[1].clone(), dirs[0].clone()];
    let broker = Broker::spawn(command(&swapped, "auto"));
    (0..4).for_each(|partition| assert_eq!(broker.client().fetch_all("t", partition), ["v"], "in any order"));
}
