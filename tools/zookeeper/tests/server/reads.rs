//! Legacy tools must read the cluster correctly, and their writes must not appear to succeed.

use crate::rig::*;
use std::sync::Arc;
use zookeeper::{Chroot, Reason, Server};

/// The expected data was written by Kafka 3.9.1. Ids, hosts and timestamps are shortened.
#[test]
fn znodes_have_kafkas_bytes() {
    let broker = concat!(
        r#"{"features":{},"listener_security_protocol_map":{"PLAINTEXT":"PLAINTEXT"},"endpoints":["PLAINTEXT://h:9092"],"#,
        r#""rack":"r","jmx_port":-1,"port":9092,"host":"h","version":5,"timestamp":"99"}"#
    );
    let topic =
        r#"{"partitions":{"0":[1],"1":[1]},"topic_id":"i","adding_replicas":{},"removing_replicas":{},"version":3}"#;
    for chroot in ["", "/a/kafka"] {
        let mut rig = Rig::new(chroot);
        for (path, expected) in [
            ("/cluster/id", r#"{"version":"1","id":"c"}"#),
            ("/controller", r#"{"version":2,"brokerid":1,"timestamp":"99","kraftControllerEpoch":-1}"#),
            ("/controller_epoch", "1"),
            ("/brokers/ids/1", broker),
            ("/brokers/topics/t", topic),
            (STATE, r#"{"controller_epoch":1,"leader":1,"version":1,"leader_epoch":0,"isr":[1]}"#),
            ("/config/topics/t", r#"{"version":1,"config":{"retention.ms":"5000"}}"#),
        ] {
            assert_eq!(rig.data(&format!("{chroot}{path}")), expected);
        }
    }
}

#[test]
fn a_topic_leaves_nothing_behind_and_takes_nothing_of_a_similar_name() {
    let mut rig = Rig::new("");
    let count = rig.ask(104, "/", &[]);
    rig.change(|cluster| {
        let copy = topic(cluster).clone();
        Arc::make_mut(&mut cluster.topics).insert("t-1".into(), copy);
    });
    assert_eq!(rig.children("/brokers/topics/t"), ["partitions"]);
    rig.change(|cluster| drop(Arc::make_mut(&mut cluster.topics).remove("t")));
    assert_eq!(rig.children("/config/topics"), ["t-1"]);
    assert_eq!(rig.children("/brokers/topics/t-1/partitions"), ["0", "1"]);
    assert_eq!(rig.ask(104, "/", &[]), count);
    for path in [STATE, "", "brokers", "/brokers/", "//", "/é"] {
        assert_eq!(rig.ask(CHILDREN, path, &[0]), Err(-101), "{path}");
    }
}

#[test]
fn a_write_gets_a_code_and_one_line_for_the_log() {
    let mut rig = Rig::new("");
    assert_eq!((rig.ask(1, "/brokers", &[]), rig.reason()), (Err(-110), None));
    assert_eq!((rig.ask(999, "", &[]), rig.reason()), (Err(-6), Some(Reason::Operation(999))));
    for operation in [1, 2, 5, 7, 15, 16, 19, 21] {
        assert_eq!(rig.ask(operation, &"/é\n".repeat(999), &[]), Err(-102));
        let line = rig.reason().unwrap().to_string();
        assert!(line.starts_with("may not") && line.len() < 999 && !line.contains('\n'), "{line}");
    }
}

#[test]
fn a_session_of_another_node_goes_on_until_it_is_closed() {
    let mut rig = Rig::new("");
    assert_eq!(rig.connect(&greeting(77))[12..20], 77_i64.to_be_bytes());
    assert_eq!(pieces(&rig.exchange(&[frame(-11, &[]), frame(PING, &[])].concat())).count(), 1);
    assert!(!rig.is_open());
}

#[test]
fn no_client_sees_an_empty_cluster_during_a_start() {
    let mut rig = Rig { server: Server::default(), ..Rig::new("") };
    assert_eq!(rig.connect(b"ruok\n"), b"imok");
    assert!(rig.connect(b"srvr").ends_with(b"not currently serving requests\n"));
    assert!(rig.connect(&greeting(0)).is_empty() && !rig.is_open());
}

#[test]
fn a_chroot_is_a_path() {
    assert_eq!(Rig::new("/a/b").children("/"), ["a", "zookeeper"]);
    for wrong in ["kafka", "/kafka/", "//a", "/a/..", "/a b"] {
        assert!(wrong.parse::<Chroot>().is_err(), "{wrong}");
    }
}
