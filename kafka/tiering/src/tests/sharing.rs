//! Brokers with different buckets. A failure here splits a partition's history between them.

use super::rig::{Rig, append, extent};
use super::world::World;
use crate::clock::Clock;
use crate::request::{Failure, Members, Operation, Request};
use futures_util::future::join;

fn start(bucket: &World, node_id: i32, brokers: &[i32]) -> Rig {
    let rig = Rig::unprobed(bucket);
    rig.service.set_members(Members { version: 0, node_id, brokers: brokers.to_vec() });
    rig.request(Request::Probe { cluster_id: "cluster".into() }).unwrap();
    rig
}

fn assert_refused(rig: &Rig, absent: &str) {
    for failure in [rig.append(0, 0..1).err(), rig.run(Operation::Describe).err()] {
        assert!(matches!(&failure, Some(Failure::Refused(cause)) if cause.contains(absent)), "{failure:?}");
    }
    assert!(rig.keys(".extent").is_empty());
}

#[test]
fn nothing_is_uploaded_until_all_brokers_have_the_same_bucket() {
    let (own, other) = (World::default(), World::default());
    let (first, second) = (start(&own, 1, &[1, 2]), start(&other, 2, &[1, 2]));
    assert_refused(&first, "brokers [2]");
    assert_refused(&second, "brokers [1]");

    start(&own, 2, &[1, 2]);
    first.append(0, 0..1).unwrap();
}

#[test]
fn later_brokers_with_another_bucket_stop_only_themselves() {
    let (own, other) = (World::default(), World::default());
    start(&own, 1, &[1]).append(0, 0..1).unwrap();

    start(&other, 2, &[1, 2, 3]);
    assert_refused(&start(&other, 3, &[1, 2, 3]), "brokers [1]");
    start(&own, 1, &[1, 2, 3]).append(0, 1..2).unwrap();
}

#[test]
fn a_broker_whose_probe_ends_after_its_registration_causes_no_failure() {
    let bucket = World::default();
    let (first, second) = (start(&bucket, 1, &[1, 2]), Rig::unprobed(&bucket));
    second.service.set_members(Members { version: 0, node_id: 2, brokers: vec![1, 2] });
    let late_probe = async {
        bucket.sleep_until(bucket.now_ms() + 3_000).await;
        second.service.handle(Request::Probe { cluster_id: "cluster".into() }).await
    };

    let (appended, probed) = bucket.run(join(first.submit(append(0, extent(0..1, 0, 10))), late_probe));
    assert_eq!((appended.err(), probed.err()), (None, None));
}
