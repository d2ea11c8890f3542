//! Replication and commits. If these tests fail, acknowledged records are lost, or replicas learn of commits late.

use protocol::batch::BatchView;

use crate::support::*;

#[test]
fn the_leader_counts_only_what_it_has_flushed() {
    let mut cluster = Cluster::new(2, 0);
    cluster.run(10);
    cluster.stalls.insert(1, |op| *op == DiskOp::Flush);
    let end_offset = cluster.append(1).unwrap();
    cluster.run(1000);
    assert!(cluster[2].files.durable_offset == end_offset && cluster[2].committed < end_offset);
    cluster.heal();
    cluster.until(|it| it[2].committed == end_offset);
}

#[test]
fn appends_that_come_during_a_flush_share_the_next() {
    let mut cluster = Cluster::new(1, 0);
    let effects = cluster.on(1, |node, now| {
        (0..10).for_each(|value| assert!(node.append(now, &[vec![value]]).is_ok()));
        node.drain(now)
    });
    assert!(matches!(effects[..], [Effect::Committed(4), Effect::Committed(13)]), "{effects:?}");
}

#[test]
fn a_deposed_leader_truncates_its_uncommitted_records_and_voter_set() {
    let mut cluster = Cluster::new(3, 0);
    cluster.isolate(1);
    cluster.append(1).unwrap();
    let reply_to = cluster.submit(1, &remove_voter(key(3)));
    assert_eq!(cluster.voter_ids(1), [1, 2]);
    cluster.until(|it| it.leader().is_some_and(|id| id != 1));
    cluster.heal();
    cluster.settle();
    assert_eq!((cluster.voter_ids(1), &cluster[1].files.log), (vec![1, 2, 3], &cluster[2].files.log));
    assert!(cluster[1].values.is_empty() && error_in(&cluster.replies[&reply_to]) != ErrorCode::None);
}

#[test]
fn kafka_12619_old_records_are_not_committed_before_the_leader_change() {
    let mut cluster = Cluster::new(3, 0);
    cluster.isolate(1);
    cluster.append(1).unwrap();
    let (committed, old_end) = (cluster[1].committed, cluster[1].quorum.log_end());
    for epoch in [2, 3] {
        let request = cluster.next_request(1, 2, ApiKey::Vote);
        cluster.respond(1, request, granted(epoch));
    }
    let reply = cluster.round_trip(1, &fetch(key(2), 3, old_end, -1));
    assert_eq!((error_in(&reply), fetched_in(&reply).high_watermark), (ErrorCode::None, -1));
    assert_eq!(cluster[1].committed, committed);
    assert_eq!(error_in(&cluster.round_trip(1, &remove_voter(key(3)))), ErrorCode::RequestTimedOut);
    assert_eq!(cluster.voter_ids(1), [1, 2, 3], "no change of voters before the first commit");
}

#[test]
fn kafka_12331_control_batches_begin_at_the_end_of_the_log() {
    let mut cluster = Cluster::new(1, 0);
    let end_offset = cluster.append(1).unwrap();
    cluster.settle();
    cluster.crash(1);
    cluster.start(1);
    cluster.settle();
    let (last, _) = BatchView::parse(&cluster[1].files.log.last().unwrap().bytes).unwrap();
    assert_eq!((last.is_control(), last.base_offset(), last.leader_epoch()), (true, end_offset, 2));
}

#[test]
fn kafka_12181_a_voter_that_fetches_from_zero_again_no_longer_counts() {
    let mut cluster = Cluster::formatted(0, 5, 0).led_by_first();
    cluster.isolate(1);
    cluster.append(1).unwrap();
    let (committed, end) = (cluster[1].committed, cluster[1].quorum.log_end());
    for (id, end) in [(2, end), (2, OffsetAndEpoch::default()), (3, end)] {
        assert_eq!(fetched_in(&cluster.round_trip(1, &fetch(key(id), 1, end, -1))).high_watermark, committed);
        cluster.run(10);
    }
    assert_eq!(fetched_in(&cluster.round_trip(1, &fetch(key(4), 1, end, -1))).high_watermark, end.offset);
    for id in 2..=5 {
        let reply = cluster.round_trip(1, &fetch(key(id), 1, OffsetAndEpoch::default(), -1));
        assert_eq!(fetched_in(&reply).high_watermark, end.offset, "it never falls");
    }
}

#[test]
fn kafka_10677_waiting_fetches_fail_when_the_leader_resigns() {
    let mut cluster = Cluster::new(3, 0);
    let end = cluster[1].quorum.log_end();
    let reply_to = cluster.submit(1, &fetch(key(9), 1, end, end.offset));
    assert!(cluster.replies.is_empty());
    cluster.on(1, |node, now| node.quorum.resign(now));
    assert_eq!(error_in(&cluster.replies[&reply_to]), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn kafka_13959_an_observer_learns_the_high_watermark_immediately() {
    let mut cluster = Cluster::new(3, 1);
    let end_offset = cluster.append(1).unwrap();
    assert!(cluster.until(|it| it[4].committed == end_offset) < 20);
    let reply_to = cluster.submit(1, &fetch(key(9), 1, cluster[1].quorum.log_end(), end_offset - 1));
    assert_eq!(fetched_in(&cluster.replies[&reply_to]).high_watermark, end_offset);
}

#[test]
fn kafka_15100_a_fetch_that_times_out_changes_nothing() {
    let mut cluster = Cluster::new(3, 0);
    cluster.isolate(1);
    let end = cluster[1].quorum.log_end();
    let reply_to = cluster.submit(1, &fetch(key(2), 1, end, end.offset));
    assert_eq!(cluster.until(|it| it.replies.contains_key(&reply_to)), 500);
    assert_eq!(fetched_in(&cluster.replies[&reply_to]).high_watermark, end.offset);
    assert_eq!(cluster.until(|it| !it[1].leads()), 2500, "check quorum counts from when the fetch came");
}

#[test]
fn kafka_17332_an_observer_flushes_before_it_fetches_again() {
    let mut cluster = Cluster::new(1, 1);
    cluster.stalls.insert(2, |op| *op == DiskOp::Flush);
    let end_offset = cluster.append(1).unwrap();
    cluster.until(|it| it[2].quorum.log_end().offset == end_offset);
    let sent_count = cluster.sent.len();
    cluster.run(3000);
    assert_eq!(cluster.sent.len(), sent_count);
}

#[test]
fn kafka_18723_batches_of_a_later_epoch_are_not_appended() {
    let mut cluster = Cluster::new(1, 1);
    let request = cluster.next_request(2, 1, ApiKey::Fetch);
    let offset = cluster[2].committed;
    let records = [batch(offset, 1, 0, &[vec![1]]), batch(offset + 1, 2, 0, &[vec![2]])].concat();
    cluster.respond(2, request, fetched(&records, |_| {}));
    assert_eq!(cluster[2].quorum.log_end(), OffsetAndEpoch { epoch: 1, offset: offset + 1 });
}

/// The host is responsible for the other half: the metadata image must skip the record.
#[test]
fn kafka_18979_a_feature_level_record_does_not_set_kraft_version() {
    let mut cluster = Cluster::formatted(0, 1, 1).led_by_first();
    cluster.on(1, |node, now| node.append(now, &[b"\x01\x0c\x00\x0ekraft.version\x00\x01\x00".to_vec()])).unwrap();
    cluster.settle();
    assert_eq!((cluster[1].quorum.kraft_version(), cluster[2].quorum.kraft_version()), (0, 0));
}
