//! The released text of each call. Other releases send and expect these lines, so a test here may only gain cases.

use super::{PrivateCall, PrivateStep, catalog, clients, salts, strays, traffic};
use crate::region::{PartitionLag, Report};
use crate::strays::Stray;
use crate::traffic::Traffic;
use crate::{Str, Uuid, damage, tiers};

fn owned(lines: &[&str]) -> Vec<String> {
    lines.iter().map(|line| (*line).to_owned()).collect()
}

fn keys(lines: &[&'static str]) -> Vec<Str<'static>> {
    lines.iter().copied().map(Str::Borrowed).collect()
}

#[test]
fn each_call_has_its_own_released_name() {
    let names: Vec<&str> = PrivateCall::ALL.iter().map(|call| call.name()).collect();
    assert_eq!(names.join(" "), "catalog clients salts report status balancer strays damage tiers traffic zones");

    // Of two calls with one name, the second would be taken for the first.
    for &call in PrivateCall::ALL {
        let mut resource = call.resource(None);
        assert_eq!((resource.resource_type, PrivateCall::of(&resource)), (70, Some(call)));
        resource.resource_type = 2;
        assert_eq!(PrivateCall::of(&resource), None);
    }
}

#[test]
fn a_step_is_recognized_by_its_type_and_first_word() {
    let mut resource = PrivateStep::Restore.resource("cut 9", Vec::new());
    assert_eq!((resource.resource_type, &*resource.resource_name), (70, "restore cut 9"));
    assert_eq!((PrivateStep::Restore.text(&resource), PrivateStep::Bucket.text(&resource)), (Some("cut 9"), None));
    resource.resource_type = 2;
    assert_eq!(PrivateStep::Restore.text(&resource), None);
}

#[test]
fn catalog_text() {
    use catalog::{Line, Request};
    let (request, text) = (Request { version: 7, digests: vec![0, 12] }, ["7", "0", "12"]);
    assert_eq!(request.encode(), text);
    assert_eq!((Request::decode(&keys(&text)), Request::decode(&[])), (Some(request), None));

    for (line, text) in [
        (Line::Cluster("a b"), "cluster a b"),
        (Line::Version(7), "version 7"),
        (Line::Undescribed, "undescribed"),
        (Line::Round(3), "round 3"),
        (Line::Hidden("__consumer_offsets"), "hidden __consumer_offsets"),
        (Line::Bucket(63), "bucket 63"),
        (Line::Factor(3), "factor 3"),
        (Line::Topic { id: Uuid::ZERO, digest: 12, name: "t" }, "topic AAAAAAAAAAAAAAAAAAAAAA 12 t"),
    ] {
        assert_eq!(line.encode(), text);
        assert_eq!(Line::decode(text), Some(line));
    }
    for text in ["", "bucket 64", "topic x y z", "future 1"] {
        assert_eq!(Line::decode(text), None, "{text}");
    }
}

#[test]
fn clients_text() {
    use clients::{Line, Request};
    for (kinds, text) in [(owned(&["acls", "users"]), ["acls,users", "12"]), (Vec::new(), ["", "12"])] {
        let request = Request { kinds, digests: vec![12] };
        assert_eq!(request.encode(), text);
        assert_eq!(Request::decode(&keys(&text)), request);
    }

    for (line, text) in [
        (Line::Cluster("east"), "cluster east"),
        (Line::Version(7), "version 7"),
        (Line::Kind("acls"), "kind acls"),
        (Line::Local("User:a b"), "local User:a b"),
        (Line::Bucket(63), "bucket 63"),
        (Line::Data("01ff,"), "data 01ff,"),
        (Line::More, "more"),
    ] {
        assert_eq!(line.encode(), text);
        assert_eq!(Line::decode(text), Some(line));
    }
}

#[test]
fn salts_text() {
    let (salt, text) = (salts::Salt { mechanism: 2, hash: 0xab, user: "a b" }, "2 ab a b");
    assert_eq!(salt.encode(), text);
    assert_eq!(salts::Salt::decode(text), Some(salt));
}

#[test]
fn region_report_text() {
    let stall = Some("no leader".to_owned());
    let report = Report {
        follower: "west".to_owned(),
        age_ms: 1,
        offsets_lag_ms: 2,
        partitions: 3,
        stalled: 4,
        lag_records: 5,
        lag_ms: 6,
        lagging: vec![PartitionLag {
            topic: "t".to_owned(),
            partition: 0,
            primary_end: 9,
            lag_records: 5,
            lag_ms: 6,
            stall,
        }],
        problems: owned(&["a b"]),
        notes: owned(&["c"]),
        extra_topics: owned(&["u"]),
        round: Some(7),
    };
    let text = [
        "follower west",
        "totals 1 2 3 4 5 6",
        "round 7",
        "lag t 0 9 5 6 no leader",
        "problem a b",
        "note c",
        "extra u",
    ];
    assert_eq!(report.encode(usize::MAX), text);
    assert_eq!(Report::decode(text.into_iter()), [report]);
}

#[test]
fn strays_text() {
    let path = "/my logs/t-0.01-stray";
    for (request, text) in [(strays::Request::List, None), (strays::Request::Delete(path), Some(path))] {
        assert_eq!(request.encode().as_deref(), text);
        assert_eq!(strays::Request::decode(text), request);
    }
    assert_eq!(Stray::new(path, 7).unwrap().encode(), "stray 7 /my logs/t-0.01-stray");
}

#[test]
fn damage_text() {
    use damage::{Damage, InBucket, Listing, Request, Step};
    let replica = |step| Request::Replica { topic: "t".to_owned(), partition: 2, step };
    for (request, text) in [
        (Request::List(1), "list 1"),
        (Request::Bucket { topic: "t".to_owned(), partition: 2 }, "bucket t 2"),
        (replica(Step::Inspect), "inspect t 2"),
        (replica(Step::Poll), "poll t 2"),
        (replica(Step::Skip(vec![3..5, 9..10])), "skip t 2 3..5 9..10"),
    ] {
        assert_eq!(request.encode(), text);
    }

    assert_eq!(Listing { shards: 4, replicas: vec![("t".to_owned(), 2)] }.encode(), ["replica t 2", "shards 4"]);
    let (error, ranges) = (Some("a b".to_owned()), vec![3..5, 9..10]);
    assert_eq!(
        Damage { is_busy: false, error: error.clone(), is_damaged: true, offsets: 1..20, unreadable: ranges.clone() }
            .encode(),
        ["busy false", "damaged true", "offsets 1..20", "error a b", "unreadable 3..5", "unreadable 9..10"]
    );
    assert_eq!(
        InBucket { is_used: true, is_busy: false, error, offsets: ranges }.encode(),
        ["used true", "busy false", "error a b", "offsets 3..5", "offsets 9..10"]
    );
}

#[test]
fn tiers_text() {
    use tiers::{BackupStatus, Outage, PartitionTiers, PointRequests, Request, Scope};
    for (scope, text) in [(Scope::Totals, "3 totals"), (Scope::Topic("t"), "3 topic t"), (Scope::AllTopics, "3 topics")]
    {
        assert_eq!(Request::new(3, scope).encode(), text);
    }

    let partition = PartitionTiers {
        topic: "t".to_owned(),
        partition: 1,
        local_bytes: 2,
        remote_bytes: 3,
        set_aside_bytes: 4,
        local_start: 5,
        tiered_end: None,
        remote_id: Uuid::ZERO,
    };
    let report = tiers::Report {
        shards: 2,
        outage: Some(Outage::new(7, "a b")),
        remote_bytes: 10,
        pending_upload_bytes: 20,
        set_aside_bytes: 30,
        damaged_objects: 1,
        damage: Some("c d".to_owned()),
        disk_full_in_ms: Some(8),
        partitions: vec![partition],
        backup: Some(BackupStatus { has_restore_point: true, age_ms: 40, is_stale: false, problem: None }),
        directory: Some("east".to_owned()),
        tiered_partition_count: 6,
        point_requests: Some(PointRequests { requested: 3, served: 2, taken_ms: 9, delay: Some("e f".to_owned()) }),
        is_history_unconfirmed: false,
    };
    let text = [
        "shards 2",
        "remote 10",
        "pending 20",
        "set-aside 30",
        "full-in 8",
        "outage 7 a b",
        "damaged 1",
        "damage c d",
        "backup true 40 false ",
        "directory east",
        "tiered 6",
        "point-requests 3 2 9 e f",
        "partition t 1 2 3 4 5 -1 AAAAAAAAAAAAAAAAAAAAAA",
    ];
    assert_eq!(report.encode(), text);
    assert_eq!(tiers::Report::decode(&owned(&text)), report);
}

#[test]
fn traffic_text() {
    use traffic::{Request, Response};
    assert_eq!(Request { shard: 3 }.encode(), "3");
    assert_eq!((Request::decode("3"), Request::decode("x")), (Some(Request { shard: 3 }), None));

    let response = Response { shards: 4, topics: vec![("t", Traffic { bytes_in: 1, bytes_out: 2, records_in: 3 })] };
    let text = owned(&["4", "t 1 2 3"]);
    assert_eq!(response.encode(), text);
    assert_eq!(Response::decode(&text), response);
}

#[test]
fn zones_text() {
    use super::zones::{Fallback, Response, ZoneTraffic};
    let traffic =
        ZoneTraffic { cross_zone_bytes: 1, other_client_bytes: 2, uploaded_bytes: 3, micro_puts: 4, micro_gets: 5 };
    let fallback = Some(Fallback { for_ms: 900, cause: "503 Slow Down".to_owned() });
    let response = Response { shards: 4, fallback, topics: vec![("t".to_owned(), traffic)] };
    let text = owned(&["shards 4", "fallback 900 503 Slow Down", "topic t 1 2 3 4 5"]);
    assert_eq!(response.encode(), text);
    assert_eq!(Response::decode(&[text, owned(&["later 1", "topic u 1"])].concat()), response);
}
