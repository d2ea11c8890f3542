//! Watches must report every change, and no change that did not happen.

use crate::rig::*;

#[test]
fn a_watch_fires_once_and_for_its_own_znode() {
    let mut rig = Rig::new("");
    rig.ask(DATA, STATE, &[1]).unwrap();
    assert!(rig.change(|cluster| cluster.controller_epoch = 2).is_empty());
    assert!(rig.change(|cluster| topic(cluster).partitions[1].leader = 2).is_empty());
    assert_eq!(rig.change(|cluster| topic(cluster).partitions[0].leader = 2), [format!("data {STATE}")]);
    assert!(rig.change(|cluster| topic(cluster).partitions[0].leader = 3).is_empty());
}

#[test]
fn only_exists_watches_a_missing_znode() {
    for (operation, expected) in [(EXISTS, &["created /brokers/ids/2"][..]), (DATA, &[]), (CHILDREN, &[])] {
        let mut rig = Rig::new("");
        assert_eq!(rig.ask(operation, "/brokers/ids/2", &[1]), Err(-101));
        assert_eq!(rig.change(|cluster| drop(cluster.brokers.insert(2, Default::default()))), expected);
    }
}

#[test]
fn a_znode_recreated_between_two_versions_is_reported_as_deleted() {
    let mut rig = Rig::new("");
    rig.ask(CHILDREN, "/brokers/ids", &[1]).unwrap();
    rig.ask(DATA, STATE, &[1]).unwrap();
    assert_eq!(rig.change(|cluster| cluster.brokers.get_mut(&1).unwrap().epoch = 2), ["children /brokers/ids"]);
    assert_eq!(rig.change(|cluster| topic(cluster).id = "j".into()), [format!("deleted {STATE}")]);
}

#[test]
fn persistent_watches_stay_until_they_are_removed() {
    for (mode, expected) in
        [(0, ["children /brokers/ids"; 2]), (1, ["deleted /brokers/ids/1", "created /brokers/ids/1"])]
    {
        let mut rig = Rig::new("");
        rig.ask(ADD_WATCH, "/brokers/ids", &[0, 0, 0, mode]).unwrap();
        assert_eq!(rig.change(|cluster| cluster.brokers.get_mut(&1).unwrap().epoch = 2), expected);
        rig.ask(18, "/brokers/ids", &[0, 0, 0, 3]).unwrap();
        assert_eq!(rig.ask(17, "/brokers/ids", &[0, 0, 0, 3]), Err(-121));
        assert!(rig.change(|cluster| cluster.brokers.clear()).is_empty());
    }
}

#[test]
fn a_client_that_returns_hears_what_it_missed() {
    let list = |path| [vec![0, 0, 0, 1], sized(path)].concat();
    let (data, children) = ("data /controller_epoch", "children /brokers/ids");
    for (seen, at_once, later) in
        [(10_i64, &[children][..], &[data][..]), (11, &[], &[data]), (12, &[data, children], &[])]
    {
        let mut rig = Rig::new("");
        rig.change(|cluster| cluster.brokers.clear());
        let body = [seen.to_be_bytes().to_vec(), list("/controller_epoch"), list("/none"), list("/brokers/ids")];
        assert_eq!(rig.events_after(&frame(101, &body.concat())), at_once);
        assert_eq!(rig.change(|cluster| cluster.controller_epoch = 2), later);
    }
    let body = [10_i64.to_be_bytes().to_vec(), list("/a"), list("/admin"), list("/b")].concat();
    assert_eq!(Rig::new("").events_after(&frame(101, &body)), ["deleted /a", "created /admin", "deleted /b"]);
}

#[test]
fn a_change_under_the_same_version_is_not_missed() {
    let mut rig = Rig::new("");
    rig.change(|cluster| (cluster.version, cluster.controller) = (10, Some(2)));
    let body = [&10_i64.to_be_bytes()[..], &[0, 0, 0, 1], &sized("/controller"), &[0; 8]].concat();
    assert_eq!(rig.events_after(&frame(101, &body)), ["data /controller"]);
}
