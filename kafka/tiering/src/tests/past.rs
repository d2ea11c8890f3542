//! A log as it was at a restore point, whatever has become of it since.

use super::journal::Leader;
use super::restore_points::{Password, WRITER};
use super::rig::{Rig, extent, partition, summary};
use crate::backup::{
    Checkpoint, Claim, NewPoint, Operation as HeadOperation, PartitionCheckpoint, Snapshot, Topic, Writer,
};
use crate::bucket::Condition;
use crate::journal::Downloaded;
use crate::past::{LogPosition, PastLog, Window};
use crate::request::{NewExtent, Operation, Request};
use crate::restore::BackupRead;
use crate::task::Task;
use records::batch::iter_batches;
use std::ops::Range;
use std::sync::Arc;

/// Later than every footer and record of these tests.
const LATE_MS: i64 = 100_000;

fn topic() -> Topic {
    let (name, id, configs) = ("orders".to_owned(), partition().topic.id, Vec::new());
    Topic { name, id, remote_id: id, partition_count: 1, replication_factor: 1, is_compacted: false, configs }
}

impl Rig {
    fn write_head(&self, operation: HeadOperation, window: Window) {
        // The point is written just after the footers so far.
        let names = self.keys(".journal").into_iter().filter_map(|key| crate::keys::journal_name("cluster", &key));
        let writer = Writer { now_ms: names.map(|(_, sequence)| sequence as i64).max().unwrap_or(0), ..WRITER };
        let task = Task::RestorePoint { directory: "cluster".into(), writer, operation, window };
        self.world.run(self.service.handle_task(task)).unwrap();
    }

    /// Takes a restore point of a log with these offsets.
    fn take_point(&self, taken_ms: i64, leader_epoch: i32, offsets: Range<i64>, start_ms: Option<i64>) {
        let (topic_id, index, high_watermark) = (topic().id, 0, offsets.end);
        let partition =
            PartitionCheckpoint { topic_id, index, high_watermark, scan_from: 0, settled_below: 0, is_waived: false };
        self.write_point(
            taken_ms,
            partition,
            LogPosition { topic_id, index, leader_epoch, log_start: offsets.start },
            start_ms,
        );
    }

    fn write_point(&self, taken_ms: i64, partition: PartitionCheckpoint, position: LogPosition, start_ms: Option<i64>) {
        let point = NewPoint {
            taken_ms,
            checkpoint: Some(Arc::new(Checkpoint { partitions: vec![partition], groups: Vec::new() })),
            snapshot: self
                .keys(".snapshot")
                .is_empty()
                .then(|| Arc::new(Snapshot { topics: vec![topic()], ..Snapshot::default() })),
            cipher: Arc::new(Password(7)),
        };
        let positions = vec![position];
        self.write_head(HeadOperation::Begin, Window::default());
        self.write_head(HeadOperation::Write(Some(point)), Window { positions, start_ms });
    }

    fn past_log(&self, at_ms: i64) -> PastLog {
        self.world.run(async {
            let past = self.service.read_backup_at("cluster", at_ms, &Password(7)).await.unwrap().unwrap();
            let index = self.service.read_past_journal("cluster", &past, &[topic()]).await.unwrap();
            self.service.find_past_log(&index, partition()).await.unwrap()
        })
    }

    /// The offset and the leader epoch of each batch.
    fn restore_at(&self, at_ms: i64) -> Vec<(i64, i32)> {
        let (past, mut found) = (self.past_log(at_ms), Vec::<(i64, i32)>::new());
        assert_eq!(past.log.plan.missing, []);
        loop {
            let offsets = found.last().map_or(0, |(offset, _)| offset + 1)..i64::MAX;
            match self.world.run(self.service.read_past_range(&past, offsets, &Downloaded::default())).unwrap() {
                BackupRead::Batches(read) => {
                    found.extend(iter_batches(&read).flatten().map(|it| (it.base_offset(), it.leader_epoch())));
                }
                BackupRead::End => return found,
                lost => panic!("{lost:?}"),
            }
        }
    }

    fn retire(&self, now_ms: i64, window_start_ms: i64) {
        let task = Task::RetireJournal { directory: "cluster".into(), overdue_before_ms: 0, now_ms, window_start_ms };
        self.world.run(self.service.handle_task(task)).unwrap();
    }
}

fn batches(offsets: Range<i64>, epoch: i32) -> Vec<(i64, i32)> {
    offsets.map(|offset| (offset, epoch)).collect()
}

#[test]
fn deleted_records_stay_in_garbage_and_in_retired_objects_until_the_window_has_passed() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.cut(&rig, 0..4);
    leader.write(&rig, [6, 8]);
    rig.take_point(1, 1, 2..6, None);

    rig.trim(1, Some(4), 0).unwrap();
    leader.progress.cover(8, 0);
    leader.write(&rig, [9]);
    rig.retire(500, 0);
    assert_eq!((rig.plan().offsets, rig.keys(".journal").len()), (8..9, 4));
    assert_eq!(rig.restore_at(LATE_MS), batches(2..9, 1));

    for (window_start_ms, journal_count, marker_count) in [(499, 4, 1), (500, 1, 0)] {
        rig.retire(900, window_start_ms);
        assert_eq!((rig.keys(".journal").len(), rig.keys(".retired").len()), (journal_count, marker_count));
    }
}

#[test]
fn the_log_ends_at_the_time_but_never_below_the_checkpoint() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.write(&rig, [3]);
    leader.sequence = 200;
    leader.write(&rig, [9]);
    // The journal lags behind the log.
    (leader.sequence, leader.progress.log_end) = (2_000, 14);
    leader.write(&rig, [12, 14]);
    leader.sequence = 4_000;
    leader.write(&rig, [16]);
    rig.take_point(10, 1, 0..4, None);
    for (at_ms, end) in [(10, 4), (59, 6), (60, 7), (200, 14), (2_002, 16)] {
        assert_eq!(rig.restore_at(at_ms), batches(0..end, 1), "{at_ms}");
    }
}

#[test]
fn a_point_without_a_log_start_offset_does_not_follow_a_later_deletion() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.write(&rig, [6]);
    rig.take_point(10, 1, -1..6, None);
    leader.sequence = 200;
    leader.progress.cover(4, 0);
    leader.write(&rig, [6]);
    assert_eq!(rig.restore_at(100), batches(0..6, 1));
}

/// The point has read the log start offset 0 before a deletion up to 7, which the window has passed since.
#[test]
fn expired_records_are_missing_only_if_they_were_deleted_after_the_time() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.cut(&rig, 0..4);
    leader.write(&rig, [6, 9]);
    leader.sequence = 199;
    leader.progress.cover(7, 0);
    leader.write(&rig, [10]);
    rig.take_point(100, 1, 0..10, None);
    assert_eq!(rig.restore_at(200), batches(0..10, 1));

    [0, LATE_MS].into_iter().for_each(|now_ms| _ = rig.trim(1, Some(7), now_ms).unwrap());
    rig.retire(300, 0);
    rig.retire(900, 300);
    assert_eq!(rig.past_log(199).log.plan.missing.last().map(|gap| gap.end), Some(6));
    assert_eq!(rig.restore_at(200), batches(6..10, 1));

    // The loss of records that were not deleted is still reported.
    rig.world.store().delete_now(&rig.keys(".journal")[..1]);
    assert_eq!(rig.past_log(200).log.plan.missing, Vec::from_iter(Some(7..9)));
}

#[test]
fn extents_replace_the_expired_objects_of_an_old_base() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.write(&rig, [3]);
    let expired = rig.keys(".journal");
    leader.write(&rig, [6]);
    // A leader's deletion has reached the journal, but not the log of its successor.
    leader.progress.cover(1, 0);
    leader.cut(&rig, 0..6);
    rig.world.store().delete_now(&expired);
    rig.take_point(10, 1, 0..6, None);
    assert_eq!(rig.restore_at(10), batches(0..6, 1));
}

/// The checkpoint has no high watermark for a topic that is newer than it.
#[test]
fn its_leaders_extents_replace_expired_objects_above_the_checkpoint() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.write(&rig, [3]);
    let expired = rig.keys(".journal");
    leader.write(&rig, [6]);
    leader.cut(&rig, 0..6);
    rig.world.store().delete_now(&expired);
    rig.take_point(10, 1, 0..0, None);
    assert_eq!(rig.restore_at(LATE_MS), batches(0..6, 1));
}

#[test]
fn a_waived_log_that_no_footer_lists_is_restored_from_its_extents() {
    let rig = Rig::new();
    rig.append(1, 0..6).unwrap();
    let (topic_id, index) = (topic().id, 0);
    let partition =
        PartitionCheckpoint { topic_id, index, high_watermark: 6, scan_from: 0, settled_below: 0, is_waived: true };
    rig.write_point(10, partition, LogPosition { topic_id, index, leader_epoch: 1, log_start: 0 }, None);
    assert_eq!(rig.restore_at(LATE_MS), batches(0..6, 1));
}

#[test]
fn a_later_leader_may_reach_the_checkpoint_by_an_extent() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [3]);
    first.successor(2, 3).cut(&rig, 0..3);
    rig.append(2, 3..6).unwrap();
    rig.take_point(10, 1, 0..6, None);
    assert_eq!(rig.restore_at(LATE_MS).len(), 6);
}

#[test]
fn the_newest_point_stands_in_for_a_head_that_is_corrupt_or_missing() {
    for is_corrupt in [true, false] {
        let (rig, key) = (Rig::new(), "backups/cluster/head".to_owned());
        Leader::new(1).write(&rig, [3]);
        [10, 20].into_iter().for_each(|taken_ms| rig.take_point(taken_ms, 1, 0..3, None));
        if is_corrupt {
            let mut bytes = rig.world.store().object(&key).unwrap().to_vec();
            bytes[20] ^= 1;
            rig.world.store().put_now(&key, bytes.into(), &Condition::None).unwrap();
        } else {
            rig.world.store().delete_now(&[key]);
        }

        assert_eq!(rig.world.run(rig.service.list_backups()).unwrap(), ["cluster"]);
        let backup = rig.world.run(rig.service.read_backup("cluster", &Password(7))).unwrap().unwrap();
        assert_eq!((backup.taken_ms, rig.restore_at(15)), (20, batches(0..3, 1)));

        let claim = Claim { cluster_id: "heir".to_owned(), claimed_ms: 30 };
        let claimed = rig.world.run(rig.service.claim_backup("cluster", &backup.head, &claim)).unwrap();
        assert_eq!(rig.world.run(rig.service.read_backup_head("cluster")).unwrap(), Some(claimed));
    }
}

#[test]
fn each_side_of_an_unclean_election_has_its_own_records() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.cut(&rig, 0..6);
    first.write(&rig, [8]);
    rig.take_point(10, 1, 0..8, None);

    let mut second = Leader::new(2);
    rig.resume(2, 0..3, &[(1, 0)]).unwrap();
    second.cut(&rig, 3..5);
    second.write(&rig, [10]);
    rig.take_point(LATE_MS, 2, 0..7, None);
    rig.retire(500, 0);

    assert_eq!(rig.restore_at(LATE_MS - 1), batches(0..8, 1));
    assert_eq!(rig.restore_at(LATE_MS), [batches(0..3, 1), batches(3..10, 2)].concat());
}

#[test]
fn records_that_were_deleted_before_their_upload_leave_a_gap_and_take_no_others_with_them() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.write(&rig, [3]);
    rig.take_point(10, 1, 0..3, None);

    let append = Operation::Append { leader_epoch: 1, log_start: 5, now_ms: 0, extent: extent(5..7, 1, 1) };
    rig.run(append).unwrap();
    leader.progress.cover(5, 7);
    leader.write(&rig, [9]);

    assert_eq!(rig.past_log(LATE_MS).deleted, Vec::from_iter(Some(3..5)));
    let gap_marker = vec![(4, 1)];
    assert_eq!(rig.restore_at(LATE_MS), [batches(0..3, 1), gap_marker, batches(5..9, 1)].concat());
}

#[test]
fn the_log_of_an_offline_partition_is_that_of_its_last_leader() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [5]);
    rig.take_point(10, 2, 0..5, None);
    first.successor(3, 2).write(&rig, [7]);
    assert_eq!(rig.restore_at(LATE_MS), batches(0..5, 1));
}

#[test]
fn a_restart_without_a_new_epoch_replaces_no_records_of_an_earlier_point() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [5]);
    rig.take_point(10, 1, 0..5, None);

    let mut second = first.successor(1, 2);
    (second.progress.writer.stream.number, second.sequence) = (2, 20);
    second.write(&rig, [3, 7]);
    let pieces = rig.past_log(15).log.plan.pieces;
    assert!(matches!(&pieces[..], [only] if only.offsets == (0..5)), "{pieces:?}");
}

#[test]
fn a_damaged_page_of_deleted_records_is_a_loss() {
    let (rig, mut leader) = (Rig::new(), Leader::new(0));
    leader.write(&rig, [2]);
    rig.fill(150);
    rig.take_point(10, 0, 0..290, None);
    rig.trim(0, Some(300), 0).unwrap();
    leader.progress.cover(300, 300);
    leader.write(&rig, [0]);

    rig.world.store().delete_now(&rig.keys(".page"));
    let past = rig.other_broker().past_log(10);
    assert_eq!((past.log.plan.missing, past.deleted), (Vec::from_iter(Some(2..256)), Vec::new()));
}

#[test]
fn the_next_restore_point_keeps_out_later_records_with_old_timestamps() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.write(&rig, [3]);
    rig.take_point(500, 1, 0..3, None);
    rig.take_point(600, 1, 0..3, None);
    leader.sequence = 900;
    leader.write(&rig, [6]);
    assert_eq!(rig.restore_at(550), batches(0..3, 1));
}

#[test]
fn garbage_that_a_restore_has_claimed_is_not_deleted_on_the_word_of_a_cached_manifest() {
    let old = Rig::new();
    old.fill(3);
    old.trim(0, Some(4), 0).unwrap();
    let restore = old.other_broker();
    restore.world.run(restore.service.claim_manifest(&partition())).unwrap();
    assert!(old.trim(0, Some(4), LATE_MS).is_err());
    assert_eq!(old.keys(".extent").len(), 3);
}

#[test]
fn a_clean_election_continues_the_log() {
    let (rig, mut first) = (Rig::new(), Leader::new(1));
    first.write(&rig, [3]);
    rig.take_point(10, 1, 0..3, None);
    first.write(&rig, [5]);
    first.successor(2, 5).write(&rig, [7]);
    assert_eq!(rig.restore_at(LATE_MS), [batches(0..5, 1), batches(5..7, 2)].concat());
}

#[test]
fn a_later_compaction_takes_nothing_away() {
    let (rig, mut leader) = (Rig::new(), Leader::new(1));
    leader.cut(&rig, 0..4);
    leader.cut(&rig, 4..8);
    rig.take_point(10, 1, 0..8, None);

    let compacted = NewExtent { offsets: 0..6, ..extent(5..6, 1, 1) };
    rig.run(Operation::Rewrite { leader_epoch: 1, now_ms: 50, extent: compacted }).unwrap();
    leader.sequence = 60;
    leader.write(&rig, [9]);
    rig.take_point(LATE_MS, 1, 0..9, None);

    assert_eq!(rig.restore_at(20), batches(0..8, 1));
    assert_eq!(rig.restore_at(LATE_MS), batches(5..9, 1));
}

#[test]
fn garbage_moves_to_pages_and_an_heir_gets_it_back_with_its_epochs() {
    let (rig, mut leader) = (Rig::new(), Leader::new(3));
    for index in 0..300 {
        let epoch = if index < 170 { 1 } else { 3 };
        rig.append(epoch, 2 * index..2 * index + 2).unwrap();
        rig.trim(epoch, Some(2 * index), 0).unwrap();
    }
    assert_eq!(rig.keys(".page").len(), 2);
    leader.progress.cover(0, 600);
    leader.write(&rig, [0]);
    rig.take_point(10, 3, 1..600, None);

    let mut heir = partition();
    heir.topic.cluster_id = "heir".into();
    rig.world.run(rig.service.inherit_past_manifest(&rig.past_log(10), "heir", 599)).unwrap();
    let inherited = summary(rig.request(Request::Partition(heir, Operation::Describe)).unwrap());
    assert_eq!((inherited.offsets, inherited.epochs), (1..598, super::rig::history(&[(1, 1), (3, 340)])));

    rig.trim(3, Some(598), LATE_MS).unwrap();
    let own = |suffix| rig.keys(suffix).iter().filter(|key| key.starts_with("cluster/")).count();
    assert_eq!((own(".extent"), own(".page")), (1, 0));
}

#[test]
fn expired_points_go_with_their_checkpoints_but_a_snapshot_stays_while_it_is_named() {
    let rig = Rig::new();
    for taken_ms in [10, 20, 30] {
        rig.take_point(taken_ms, 0, 0..0, None);
    }
    for (taken_ms, start_ms, expected) in [(40, 20, vec![20, 30, 40]), (50, 60, vec![50])] {
        rig.take_point(taken_ms, 0, 0..0, Some(start_ms));
        let points = rig.world.run(rig.service.list_points("cluster")).unwrap();
        assert_eq!(Vec::from_iter(points.iter().map(|point| point.taken_ms)), expected);
        assert_eq!((rig.keys(".checkpoint").len(), rig.keys(".snapshot").len()), (expected.len(), 1));
        assert_eq!(rig.restore_at(expected[0]), []);
    }
    assert!(rig.world.run(rig.service.read_backup_at("cluster", 49, &Password(7))).unwrap().is_none());
}
