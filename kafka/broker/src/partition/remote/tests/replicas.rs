//! A tiered replica beside one on broker 2, which exists only in the metadata.

use super::{Rig, manifest};
use crate::io::Offset;
use crate::metadata::MetadataImage;
use crate::metadata::record::{self, Record};
use crate::partition::produce::compressed::CompressedBatchRules;
use crate::replication::report::Kind;
use tiering::request::{Operation, Request, Response, Resumed};
use tiering::summary::Summary;
use tiering::task::Reply;

impl Rig {
    /// Gives the partition a new state, in which only the first replica is in sync.
    fn assign(&mut self, replicas: [i32; 2], removing: &[i32]) -> MetadataImage {
        let mut change = record::partition(self.key.topic, 0, replicas.to_vec(), 3);
        let Record::Partition(state) = &mut change else { unreachable!() };
        (state.isr, state.removing_replicas) = (vec![replicas[0]], removing.to_vec());

        let old = self.world.brokers[0].image();
        let image = old.with(&[change], old.end_offset() + 1).unwrap();
        let (partitions, topic) = (&mut self.world.brokers[0].partitions, image.topic_by_id(self.key.topic).unwrap());
        partitions.apply_partition_state(self.key, topic, CompressedBatchRules::of(&image, topic));
        image
    }

    fn reports_intact(&mut self, image: &MetadataImage) -> bool {
        let partitions = &mut self.world.brokers[0].partitions;
        partitions.recheck_all_replicas();
        partitions.replica_reports(image, image.settings().cluster()).0.iter().any(|report| report.kind == Kind::Intact)
    }
}

#[test]
fn a_reassignment_removes_no_replica_until_the_manifest_reaches_the_local_log() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    let image = rig.assign([1, 2], &[2]);
    assert!(!rig.reports_intact(&image));

    assert_eq!(rig.describe(&manifest(0, 4)), 1);
    assert!(rig.reports_intact(&image));
}

#[test]
fn a_leader_reports_its_tiered_end_in_place_of_the_last_stable_offset() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    assert_eq!(rig.partition().tiered_end_for_followers(), Offset(0));
    assert!(
        rig.world.brokers[0]
            .partitions
            .with_tiering(|tiering| tiering.accept_summary(rig.key, manifest(0, 4).unwrap()))
    );
    assert_eq!(rig.partition().tiered_end_for_followers(), Offset(4));
}

#[test]
fn a_follower_whose_bucket_lacks_the_leaders_manifest_reports_it() {
    let mut rig = Rig::new();
    rig.assign([2, 1], &[]);
    let broker = &mut rig.world.brokers[0];
    broker.partitions.with_tiering(|tiering| tiering.restart_from_remote_tier(rig.key, Offset(100)));

    let (ticket, _) = std::iter::from_fn(|| broker.poll_remote_request())
        .find(|(_, request)| matches!(request, Request::Partition(_, Operation::FindFollowerStart { .. })))
        .unwrap();
    let absent = Resumed { summary: Summary::default(), offset: 0, producers: Vec::new() };
    broker.partitions.handle_remote_reply(rig.world.now, ticket, Ok(Reply::Response(Response::Resumed(absent))));
    assert!(broker.remote_stats().failing.unwrap().cause.contains("remote.log.storage.url"));
}

#[test]
fn a_follower_that_local_retention_has_overtaken_restarts_at_once_at_the_tiered_end() {
    let mut rig = Rig::new();
    rig.delete_locally(6);
    rig.assign([2, 1], &[]);
    let partitions = &mut rig.world.brokers[0].partitions;

    // No time passes between the attempts.
    for offset in [100, 200] {
        partitions.with_tiering(|tiering| tiering.restart_from_remote_tier(rig.key, Offset(offset - 10)));
        let (ticket, _) = std::iter::from_fn(|| partitions.bucket.poll_request())
            .find(|(_, it)| matches!(it, Request::Partition(_, Operation::FindFollowerStart { at_least: None })))
            .unwrap();
        let resumed = Resumed { summary: manifest(0, offset).unwrap(), offset, producers: Vec::new() };
        partitions.handle_remote_reply(rig.world.now, ticket, Ok(Reply::Response(Response::Resumed(resumed))));

        // The test store never makes the state file durable, so the restart is ended here.
        let partition = partitions.table.get_mut(&rig.key).unwrap();
        assert!(partition.is_restarting_at_tiered_offset());
        partition.reload_remote_state(&mut partitions.store);
    }
}
