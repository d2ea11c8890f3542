//! Failures without a failed request: a fenced leader, a backlog, and objects that the bucket has lost.

use super::*;
use crate::partition::remote::RemoteStats;

const DAY_MS: u64 = 86_400_000;

impl Shard {
    fn stats(&self) -> RemoteStats {
        self.partitions.tiering_status().stats()
    }

    fn failure(&self) -> String {
        self.stats().failing.map(|failure| failure.cause).unwrap_or_default()
    }

    /// Deletes the first object with this suffix.
    fn delete_object(&mut self, suffix: &str) {
        let key = self.bucket.keys().into_iter().find(|key| key.ends_with(suffix)).unwrap();
        self.bucket.delete_now(&[key]);
    }

    /// Also runs until the audit has found that. A leader that has a session replaces the object before that shows.
    fn lose(&mut self, suffix: &str) {
        self.delete_object(suffix);
        let is_found = (0..DAY_MS / 1000).any(|_| {
            self.advance(1000);
            self.stats().damaged_objects > 0
        });
        assert!(is_found, "{suffix}");
    }
}

#[test]
fn a_fenced_leader_is_reported_until_the_next_leader_epoch() {
    let mut later = Shard::new(MemoryBucket::new(), 5);
    later.write_segments(1);
    let mut shard = Shard::new(later.bucket.clone(), 0);
    shard.write_segments(2);
    assert_eq!(shard.failure(), "", "the metadata may only be late");

    shard.advance(DAY_MS);
    assert!(shard.failure().contains("it leads t-0, but uploads nothing"), "{}", shard.failure());
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 6)]);
    shard.advance(60_000);
    assert_eq!(shard.failure(), "");
}

#[test]
fn a_backlog_is_reported_although_no_request_fails() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.read_fault = Some(ReadFault::Io("slow".into()));
    shard.write_segments(2);
    shard.advance(590_000);
    assert_eq!((shard.failure().as_str(), shard.extents()), ("", vec![]));
    shard.advance(20_000);
    assert!(shard.failure().contains("backlog of t-0"), "{}", shard.failure());

    shard.read_fault = None;
    shard.advance(60_000);
    assert_eq!((shard.failure().as_str(), shard.extents()), ("", vec![0, 2]));
}

#[test]
fn an_idle_partition_is_audited_once_per_day_and_its_new_leader_replaces_a_lost_extent() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.apply(&[config("retention.ms", "-1")]);
    shard.write_segments(3);
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    shard.advance(DAY_MS);
    let before = shard.audit_count;
    shard.advance(3 * DAY_MS);
    assert_eq!(shard.audit_count - before, 3);

    shard.lose(".extent");
    shard.advance(60_000);
    assert_eq!((shard.stats().damage, shard.extents()), (None, vec![0, 2, 4]));
    assert_eq!(shard.read_remote(0).offsets, 0..2);
}

#[test]
fn a_backup_recovers_from_the_loss_of_any_object() {
    for suffix in [".extent", "manifest", ".journal"] {
        let mut shard = Shard::with_backup();
        let audit = record::config(ResourceType::Broker, "", "remote.log.audit.interval.ms", Some("60000"));
        shard.apply(&[audit]);
        shard.write_segments(2);
        shard.advance(if suffix == ".journal" { 31_000 } else { DAY_MS / 4 + 60_000 });

        shard.delete_object(suffix);
        shard.advance(240_000);
        let plan = shard.restore_plan();
        assert_eq!((shard.stats().damage, plan.offsets), (None, 0..4), "{suffix}");
        assert!(plan.extents.is_empty() || shard.read_remote(0).offsets.start == 0, "{suffix}");
    }
}
