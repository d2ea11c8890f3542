//! Taking, fetching and recovering snapshots. If these tests fail, a new or lagging replica gets the wrong state, or
//! none.

use crate::support::*;

/// Node 1 is the leader and has only a snapshot. Node 2, an observer, starts behind it and fetches 50 bytes at a time.
fn behind_a_snapshot() -> (Cluster, OffsetAndEpoch) {
    let mut cluster = Cluster::new(1, 1);
    cluster.kill(2).0.fetch_bytes_max = 50;
    cluster.append(1).unwrap();
    cluster.settle();
    let id = cluster.on(1, Node::compact).unwrap();
    cluster.run(10);
    cluster.start(2);
    (cluster, id)
}

#[test]
fn a_snapshot_is_fetched_in_chunks_and_includes_the_voter_set() {
    let (mut cluster, id) = behind_a_snapshot();
    cluster.wipe(2);
    cluster.start(2);
    cluster.settle();
    assert_eq!(cluster[2].files.snapshots, cluster[1].files.snapshots);
    assert_eq!(cluster[2].files.chunk_count, cluster[1].files.snapshots[&id].len().div_ceil(50));
    assert_eq!((cluster.voter_ids(2), cluster[2].quorum.kraft_version()), (vec![1], 1));
}

#[test]
fn a_download_switches_to_the_newer_snapshot_if_its_own_is_deleted() {
    let (mut cluster, old) = behind_a_snapshot();
    cluster.append(1).unwrap();
    cluster.until(|it| it[2].files.chunk_count == 2);
    assert!(cluster.on(1, Node::compact).unwrap() > old);
    assert!(cluster.until(|it| it[2].files.snapshots == it[1].files.snapshots) < 500);
}

#[test]
fn a_damaged_snapshot_is_not_installed() {
    let (mut cluster, id) = behind_a_snapshot();
    cluster.on(1, |node, _| *node.files.snapshots.get_mut(&id).unwrap().iter_mut().nth_back(80).unwrap() ^= 1);
    cluster.run(300);
    assert!(matches!(cluster[2].alarms[..], [Alarm::Records(_)]) && cluster[2].files.snapshots.is_empty());
}

#[test]
fn an_unrequested_chunk_is_not_written() {
    let (mut cluster, id) = behind_a_snapshot();
    let request = cluster.next_request(2, 1, ApiKey::FetchSnapshot);
    cluster.isolate(2);
    let reply = cluster.round_trip(1, &fetch_snapshot(1, id, 7));
    cluster.respond(2, request, reply.response());
    assert!(matches!(cluster[2].alarms[..], [Alarm::Malformed(_)]) && cluster[2].op.is_none());
}

#[test]
fn the_log_that_a_snapshot_replaces_is_never_applied() {
    let mut cluster = Cluster::new(3, 0);
    cluster.isolate(1);
    cluster.append(1).unwrap();
    cluster.until(|it| it.leader().is_some_and(|id| id != 1));
    let id = cluster.on(cluster.leader().unwrap(), Node::compact).unwrap();
    cluster.heal();
    cluster.settle();
    assert!(cluster[1].files.start_offset == id.offset && cluster[1].values.is_empty());
}

#[test]
fn kafka_14618_the_id_of_a_snapshot_is_its_exclusive_end() {
    let (mut cluster, id) = behind_a_snapshot();
    assert_eq!(id, cluster[1].quorum.log_end());
    let end_offset = cluster.on(1, |node, now| node.append(now, &[vec![1], vec![2]])).unwrap();
    assert_eq!(cluster[1].quorum.snapshot_header(end_offset, 0), None, "not committed");
    cluster.settle();
    assert_eq!(cluster[1].quorum.snapshot_header(end_offset - 1, 0), None, "within a batch");
    assert_eq!((cluster[2].files.log[0].base_offset, &cluster[2].values), (id.offset, &cluster[1].values));
}

#[test]
fn kafka_14240_a_log_that_starts_above_its_snapshots_is_refused() {
    let (mut cluster, id) = behind_a_snapshot();
    let (_, files) = cluster.kill(1);
    files.snapshots.clear();
    let expected = StartError::MissingSnapshot { log_start_offset: id.offset, snapshot_end_offset: 0 };
    assert_eq!(files.recover().unwrap_err(), expected);
}

/// The host is responsible for the other half: it must flush before the rename.
#[test]
fn kafka_15312_a_power_cut_right_after_the_rename() {
    let (mut cluster, id) = behind_a_snapshot();
    cluster.until(|it| it[2].files.snapshots.contains_key(&id));
    assert!(!cluster[2].files.log.is_empty(), "the log goes only after the snapshot is durable");
    cluster.crash(2);
    cluster.start(2);
    cluster.append(1).unwrap();
    cluster.settle();
    assert_eq!(cluster[2].files.log, cluster[1].files.log);
    let whole = &cluster[2].files.snapshots[&id];
    for size in 0..whole.len() {
        assert!(SnapshotReader::new(id).read(&whole[..size]).and_then(SnapshotReader::finish).is_err(), "{size}");
    }
}
