//! A leader that has lost records follows the bucket before it serves.

use super::*;
use crate::io::Timer;
use crate::metadata::image::RECOVERING;
use crate::metadata::restore::{Restore, Stage};
use crate::store::LogStorage;
use tiering::task::Task;

const DAY_MS: i64 = 86_400_000;

impl Shard {
    /// Lets this shard read the bucket of `source`, whose backup is completed first. It cannot write there.
    fn replace(&mut self, mut source: Shard) {
        source.advance(60_000);
        (self.service, self.is_bucket_down) = (source.service, true);
    }

    fn drive_repairs(&mut self) {
        assert!(self.partitions.drive_repairs(self.now, &self.image, &mut Timer::new(self.now)).is_empty());
    }

    fn is_catching_up(&self) -> bool {
        self.partitions.table[&KEY].status.is_catching_up()
    }

    /// Returns the log's offsets after the catch-up.
    fn finish_catch_up(&mut self) -> std::ops::Range<i64> {
        assert!(self.is_catching_up());
        for _ in 0..100 {
            self.drive_repairs();
            self.advance(10);
        }
        assert!(!self.is_catching_up());
        self.log_start()..self.partitions.table[&KEY].offsets.log_end().0
    }

    /// Fails the next request of the catch-up, and waits for the retry.
    fn fail_task(&mut self) -> Task {
        self.drive_repairs();
        let (ticket, task) = self.partitions.bucket.poll_task().unwrap();
        self.partitions.handle_remote_reply(self.now, ticket, Err(Failure::Unavailable("down".into())));
        self.drive_repairs();
        self.advance(500);
        task
    }
}

fn unclean_election(replicas: &[i32]) -> Record {
    let mut election = record::partition(KEY.topic, 0, replicas.to_vec(), 1);
    let Record::Partition(state) = &mut election else { unreachable!() };
    (state.isr, state.leader_recovery_state) = (vec![1], RECOVERING);
    election
}

/// An empty leader, elected uncleanly. The bucket has the offsets 0 to 3 in extents.
fn empty_tiered_leader() -> Shard {
    let mut old = Shard::new(MemoryBucket::new(), 0);
    old.write_segments(2);
    Shard::with_metadata(old.bucket.clone(), 0, vec![config(ENABLE, "true"), unclean_election(&[1])])
}

#[test]
fn a_slow_search_after_a_failed_one_does_not_end_the_catch_up() {
    let mut shard = empty_tiered_leader();
    shard.fail_task();

    shard.drive_repairs();
    let (ticket, task) = shard.partitions.bucket.poll_task().unwrap();
    shard.advance(40_000);
    let result = complete(shard.service.handle_task(task));
    shard.partitions.handle_remote_reply(shard.now, ticket, result);

    // The first turn reads a batch, and the second requests the restart.
    for _ in 0..2 {
        shard.drive_repairs();
        shard.advance(0);
    }
    assert_eq!(shard.finish_catch_up(), 0..4);
}

#[test]
fn a_failed_read_is_repeated_without_another_search() {
    let mut shard = empty_tiered_leader();
    shard.drive_repairs();
    shard.advance(0);
    for _ in 0..2 {
        assert!(matches!(shard.fail_task(), Task::ReadReplica { .. }));
    }
    assert_eq!(shard.finish_catch_up(), 0..4);
}

#[test]
fn an_empty_leader_waits_for_the_bucket_only_if_its_summary_has_records() {
    let mut old = Shard::new(MemoryBucket::new(), 0);
    old.write_segments(2);

    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.is_bucket_down = true;
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    assert!(shard.partitions.table[&KEY].is_serving());

    let summary = old.partitions.table[&KEY].tiered().unwrap().summary().cloned();
    shard.partitions.table.get_mut(&KEY).unwrap().remote.as_mut().unwrap().file.summary = summary;
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 2)]);
    assert!(!shard.partitions.table[&KEY].is_serving());

    (shard.service, shard.is_bucket_down) = (old.service, false);
    assert_eq!(shard.finish_catch_up(), 0..4);
}

#[test]
fn a_catch_up_does_not_count_as_the_silence_of_followers() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    let mut election = unclean_election(&[1, 2]);
    let Record::Partition(state) = &mut election else { unreachable!() };
    state.isr = vec![1, 2];
    shard.apply(&[election]);

    shard.advance(20_000);
    assert!(!shard.partitions.has_silent_followers(5_000));
    shard.finish_catch_up();
    assert!(!shard.partitions.has_silent_followers(5_000));
    shard.advance(5_000);
    assert!(shard.partitions.has_silent_followers(5_000));
}

#[test]
fn records_that_the_lost_leader_has_deleted_do_not_return() {
    let (mut old, mut shard) = (Shard::with_backup(), Shard::with_backup());
    old.write_segments(3);
    old.partitions.advance_log_start(KEY, 2);
    shard.write_segments(2);

    shard.replace(old);
    shard.apply(&[unclean_election(&[1])]);
    assert_eq!(shard.finish_catch_up(), 2..6);
}

#[test]
fn the_buckets_log_start_waits_for_the_high_watermark() {
    let (mut old, mut shard) = (Shard::with_backup(), Shard::with_backup());
    old.append(&records(old.now.wall_ms, &["a", "b", "c"]));
    old.advance(0);
    old.partitions.advance_log_start(KEY, 2);

    shard.replace(old);
    shard.apply(&[config("min.insync.replicas", "2"), unclean_election(&[1, 2])]);
    assert_eq!(shard.finish_catch_up(), 0..3);

    shard.apply(&[config("min.insync.replicas", "1")]);
    assert_eq!(shard.log_start(), 2);
}

#[test]
fn a_log_that_may_have_missed_a_tombstone_is_copied_again() {
    let size_bytes = |shard: &Shard| shard.partitions.store.size_bytes(shard.partitions.table[&KEY].log);
    for (age_ms, is_copied_again) in [(0, false), (2 * DAY_MS, true)] {
        let (mut old, mut shard) = (Shard::with_backup(), Shard::with_backup());
        // The sizes show whose first batch the log has in the end.
        old.append(&records(old.now.wall_ms - age_ms, &["value"]));
        shard.append(&records(shard.now.wall_ms - age_ms, &["a longer value"]));
        shard.advance(0);

        let mut compacted = BatchBuilder::new();
        compacted.append_at(2, old.now.wall_ms, None, Some(&b"value"[..]), &[]);
        old.append(&compacted.build());
        let old_size_bytes = size_bytes(&old);

        shard.replace(old);
        shard.apply(&[unclean_election(&[1])]);
        assert_eq!(shard.finish_catch_up(), 0..4);
        assert_eq!(size_bytes(&shard) == old_size_bytes, is_copied_again);
    }
}

#[test]
fn during_a_restore_a_leader_that_knows_only_its_log_start_offset_adopts_the_manifest() {
    let mut old = Shard::new(MemoryBucket::new(), 0);
    old.write_segments(2);

    let mut shard = Shard::new(old.bucket.clone(), 0);
    shard.is_bucket_down = true;
    shard.apply(&[Restore { source: "old", generation: 1, stage: Stage::Copying }.record()]);
    shard.partitions.with_regions(|regions| regions.apply_role(&shard.image));
    let (store, partition) = (&mut shard.partitions.store, shard.partitions.table.get_mut(&KEY).unwrap());
    store.truncate_fully_and_start_at(partition.log, 1).unwrap();
    partition.save_start_for_truncation(store, Offset(1));
    partition.status.begin_truncation();
    partition.offsets.begin_full_truncation(Offset(1));
    shard.advance(0);

    shard.is_bucket_down = false;
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    shard.advance(60_000);
    assert_eq!((shard.partitions.table[&KEY].offsets.log_end(), shard.extents()), (Offset(4), vec![0, 2]));
}

#[test]
fn an_extent_that_a_deposed_leader_adds_after_the_resume_is_trimmed_too() {
    // The new leader's session begins before the late write, or only after the deletion.
    for resumes_early in [true, false] {
        let mut old = Shard::new(MemoryBucket::new(), 0);
        old.write_segments(1);
        let mut shard = Shard::new(old.bucket.clone(), 1);
        shard.advance(1_000);
        shard.take_operations();
        if resumes_early {
            shard.is_disk_stalled = true;
            shard.partitions.advance_log_start(KEY, 1);
            shard.advance(60_000);
            assert_eq!(shard.take_operations(), "resume");
        }
        old.write_segments(1);
        assert_eq!(shard.extents(), [0, 2]);

        let batch = records(shard.now.wall_ms, &["value"]);
        (0..2).for_each(|_| shard.append(&batch));
        shard.advance(0);
        shard.partitions.advance_log_start(KEY, 4);
        shard.is_disk_stalled = false;
        shard.advance(2 * 3_600_000);
        assert_eq!((shard.log_start(), shard.extents()), (4, vec![]), "{resumes_early}: {}", shard.take_operations());

        shard.write_segments(1);
        assert_eq!(shard.extents(), [4]);
    }
}
